//! The values of a client's input that validation leaves out: inert fields, and old names of fields.
//!
//! decK compares each config in its file with the response, and writes the plugin again while they differ. So a plugin
//! entity keeps these values in one internal member, and responses and exports show them where they were sent. They are
//! not stored in place, because the plugins must not see them and nodes of earlier versions would refuse some.

use serde_json::Value;

use crate::declare::inert::{InertFields, InertValues, is_blank};
use crate::declare::violations::Violations;
use crate::declare::{FieldType, RecordSchema, Replacement};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::{PluginDeclaration, Plugins};
use crate::kinds::enterprise::INERT_FIELDS;
use crate::kinds::plugin::CONDITION;

/// The internal member. It is JSON text, because PostgreSQL cannot store every value that was not validated.
const MEMBER: &str = "as_sent";

/// Values by their JSON pointers from the entity.
#[derive(Default)]
pub(super) struct SentValues(Doc);

impl SentValues {
    /// Removes the inert values from `input`, and notes its old names. `bundled`: the bundled plugin that the entity
    /// configures. The error names the values that ask for a missing feature.
    pub(super) fn take(
        kind: Kind,
        bundled: Option<&PluginDeclaration>,
        plugins: &Plugins,
        input: &mut Doc,
    ) -> Result<Self, Violations> {
        let mut sent = Self::default();
        let mut refusals = Value::Null;
        let mut entity = Value::Object(std::mem::take(input));
        let of_plugin = bundled.map(|plugin| (plugin.name, plugins.inert_fields()));
        for (owner, table) in [(kind.declaration().name, INERT_FIELDS)].into_iter().chain(of_plugin) {
            for fields in table {
                for pointer in pointers(fields, owner, &entity) {
                    if let Err(lack) = sent.take_value(fields.accepted, &pointer, &mut entity) {
                        *place(&mut refusals, &pointer) = format!("tidegate does not support {lack}").into();
                    }
                }
            }
        }
        if let Some((fields, plugin)) = kind.plugin_fields().zip(bundled) {
            sent.note_old_names(&plugin.config, &entity[fields.config], &format!("/{}", fields.config));
        }
        // An empty condition is none. It stays in the input as null, so that a PATCH removes the stored one.
        if kind.plugin_fields().is_some()
            && let Some(empty) = entity.get_mut(CONDITION).filter(|value| is_blank(value) || **value == false)
        {
            sent.0.insert(format!("/{CONDITION}"), empty.take());
        }
        *input = into_doc(entity);
        // A node of an earlier version shows the member to its clients.
        input.shift_remove(MEMBER);
        if refusals.is_null() { Ok(sent) } else { Err(Violations { entity: Vec::new(), fields: into_doc(refusals) }) }
    }

    /// Adds the values of a stored entity that are in members which the input of a PATCH does not have.
    pub(super) fn inherit(&mut self, stored: &Doc, input: &Doc) {
        let is_untouched = |pointer: &str| {
            pointer.split('/').nth(1).is_some_and(|name| stored.contains_key(name) && !input.contains_key(name))
        };
        self.0.extend(parse(stored.get(MEMBER)).into_iter().filter(|(pointer, _)| is_untouched(pointer)));
    }

    pub(super) fn store_in(self, doc: &mut Doc) {
        if !self.0.is_empty() {
            doc.insert(MEMBER.to_owned(), Value::Object(self.0).to_string().into());
        }
    }

    /// The error is the feature that the value asks for.
    fn take_value(&mut self, accepted: InertValues, pointer: &str, entity: &mut Value) -> Result<(), &'static str> {
        let Some((members, name)) = parent(entity, pointer) else { return Ok(()) };
        let Some(value) = members.get_mut(name) else { return Ok(()) };
        let kept = match accepted {
            InertValues::Unset(lack) if !is_blank(value) && *value != false => return Err(lack),
            InertValues::When(is_inert, lack) if !is_blank(value) && !is_inert(value) => return Err(lack),
            InertValues::Any | InertValues::Unset(_) | InertValues::When(..) => members.shift_remove(name),
            InertValues::Declared => value.is_null().then_some(Value::Null),
            InertValues::Elements { elements, beside, lack } => {
                let is_in = |names: &[&str], element: &Value| {
                    names.iter().any(|name| element == name || element["name"] == *name)
                };
                let listed = value.as_array().map(Vec::as_slice).unwrap_or_default();
                if !listed.iter().any(|element| is_in(elements, element)) {
                    return Ok(());
                }
                if !listed.iter().any(|element| is_in(beside, element)) {
                    return Err(lack);
                }
                let others = listed.iter().filter(|element| !is_in(elements, element)).cloned().collect();
                Some(std::mem::replace(value, others))
            }
        };
        self.0.extend(kept.map(|value| (pointer.to_owned(), value)));
        Ok(())
    }

    /// Responses have the aliases in any case.
    fn note_old_names(&mut self, record: &RecordSchema, sent: &Value, pointer: &str) {
        for old in record.shorthands.iter().filter(|old| !matches!(old.replacement, Replacement::Alias { .. })) {
            self.0.extend(sent.get(old.name).map(|value| (format!("{pointer}/{}", old.name), value.clone())));
        }
        for field in record.fields {
            if let (FieldType::Record(inner), Some(sent)) = (field.field_type, sent.get(field.name)) {
                self.note_old_names(inner, sent, &format!("{pointer}/{}", field.name));
            }
        }
    }
}

/// Returns a stored document with the values that were sent in place of the internal member.
pub(super) fn restored(mut doc: Doc) -> Doc {
    let Some(text) = doc.shift_remove(MEMBER) else { return doc };
    let mut sent = parse(Some(&text));
    // A merge with Kong's row or an edit with SQL can set a condition after an empty one was sent.
    if doc.get(CONDITION).is_some_and(Value::is_string) {
        sent.shift_remove(&format!("/{CONDITION}"));
    }

    let mut entity = Value::Object(doc);
    for (pointer, value) in sent {
        if let Some((members, name)) = parent(&mut entity, &pointer) {
            members.insert(name.to_owned(), value);
        }
    }
    into_doc(entity)
}

/// Returns the JSON pointers of those fields that an entity of the kind or plugin `owner` has.
fn pointers(fields: &InertFields, owner: &str, entity: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for (_, object) in fields.places.iter().filter(|(name, _)| *name == owner) {
        for name in fields.names {
            let steps: Vec<&str> = object.split('.').chain(name.split('.')).filter(|step| !step.is_empty()).collect();
            find(entity, &steps, String::new(), &mut found);
        }
    }
    found
}

fn find(value: &Value, steps: &[&str], pointer: String, found: &mut Vec<String>) {
    let Some((step, rest)) = steps.split_first() else { return found.push(pointer) };
    match (step.strip_suffix("[]"), value.get(step)) {
        (Some(list), _) => {
            for (at, element) in value[list].as_array().into_iter().flatten().enumerate() {
                find(element, rest, format!("{pointer}/{list}/{at}"), found);
            }
        }
        (None, Some(member)) => find(member, rest, format!("{pointer}/{step}"), found),
        (None, None) => {}
    }
}

/// Returns the object that has the member at `pointer`, and the member's name.
fn parent<'a, 'p>(entity: &'a mut Value, pointer: &'p str) -> Option<(&'a mut Doc, &'p str)> {
    let (object, name) = pointer.rsplit_once('/')?;
    Some((entity.pointer_mut(object)?.as_object_mut()?, name))
}

/// Returns the place in a tree of errors for a result of `pointers`, and creates the objects and lists around it.
fn place<'a>(errors: &'a mut Value, pointer: &str) -> &'a mut Value {
    pointer.split('/').skip(1).fold(errors, |at, step| {
        let Ok(index) = step.parse::<usize>() else { return &mut at[step] };
        let mut elements = at.as_array_mut().map(std::mem::take).unwrap_or_default();
        elements.resize(elements.len().max(index + 1), Value::Null);
        *at = elements.into();
        &mut at[index]
    })
}

fn parse(member: Option<&Value>) -> Doc {
    member.and_then(|text| serde_json::from_str(text.as_str()?).ok()).unwrap_or_default()
}

fn into_doc(mut object: Value) -> Doc {
    object.as_object_mut().map(std::mem::take).unwrap_or_default()
}
