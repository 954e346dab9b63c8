//! Replacement of shorthands: members that clients can send in place of other fields, such as `url` of a service or the
//! deprecated name of a field. Input is expanded before validation; responses contain the deprecated names again.

use serde_json::Value;

use crate::declare::{Field, FieldType, RecordSchema, Replacement, Shorthand};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::PluginDeclaration;
use crate::validate;

/// Replaces all shorthands in `doc`, including those in nested records. The error is a tree with the structure of the
/// document that has the error text of each invalid shorthand.
pub fn expand(kind: Kind, plugin: Option<&'static PluginDeclaration>, doc: &mut Doc) -> Result<(), Doc> {
    let mut problems = Doc::new();
    expand_members(kind.declaration().shorthands, doc, &mut problems);
    for (name, record) in records(kind.declaration().fields, plugin_config(kind, plugin)) {
        expand_record(name, record, doc, &mut problems);
    }
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

/// Adds the deprecated names of fields to `doc`, each with the value of the field.
pub fn add_aliases(kind: Kind, plugin: Option<&'static PluginDeclaration>, doc: &mut Doc) {
    add_member_aliases(kind.declaration().shorthands, doc);
    for (name, record) in records(kind.declaration().fields, plugin_config(kind, plugin)) {
        add_record_aliases(name, record, doc);
    }
}

fn expand_record(name: &str, record: &'static RecordSchema, doc: &mut Doc, problems: &mut Doc) {
    let Some(Value::Object(inner)) = doc.get_mut(name) else { return };
    let mut inner_problems = Doc::new();
    expand_members(record.shorthands, inner, &mut inner_problems);
    for (name, record) in records(record.fields, None) {
        expand_record(name, record, inner, &mut inner_problems);
    }
    if !inner_problems.is_empty() {
        problems.insert(name.to_owned(), Value::Object(inner_problems));
    }
}

fn expand_members(shorthands: &'static [Shorthand], doc: &mut Doc, problems: &mut Doc) {
    for shorthand in shorthands {
        let Some(mut value) = doc.remove(shorthand.name) else { continue };
        let checks = match shorthand.replacement {
            Replacement::Alias { checks, .. } => checks,
            Replacement::Expand(_) | Replacement::Renamed { .. } => &[],
        };
        let field = Field { field_type: shorthand.field_type, checks, ..Field::string(shorthand.name) };
        let taken = validate::validate_value(&field, &mut value, false).and_then(|()| match &shorthand.replacement {
            Replacement::Expand(_) if value.is_null() => Ok(()),
            Replacement::Expand(expand) => {
                expand(&value, doc);
                Ok(())
            }
            Replacement::Renamed { name, .. } => {
                if doc.get(*name).is_none_or(Value::is_null) {
                    doc.insert((*name).to_owned(), value);
                }
                Ok(())
            }
            Replacement::Alias { path, .. } => rename(shorthand.name, path, value, doc).map_err(Value::from),
        });
        if let Err(problem) = taken {
            problems.insert(shorthand.name.to_owned(), problem);
        }
    }
}

/// Moves the value of a deprecated field to the new field at `path`. Null does not replace a value that the new field
/// has. Returns an error when both fields have different values.
fn rename(old: &str, path: &[&str], value: Value, doc: &mut Doc) -> Result<(), String> {
    match value_at(doc, path) {
        Some(Value::Null) | None => {}
        Some(_) if value.is_null() => return Ok(()),
        Some(new) if *new != value => {
            let new_text = display(new);
            let old_text = display(&value);
            let path = path.join(".");
            return Err(format!(
                "both deprecated and new field are used but their values mismatch: \
                 {old} = {old_text} vs {path} = {new_text}"
            ));
        }
        Some(_) => return Ok(()),
    }
    put(doc, path, value);
    Ok(())
}

fn add_record_aliases(name: &str, record: &'static RecordSchema, doc: &mut Doc) {
    let Some(Value::Object(inner)) = doc.get_mut(name) else { return };
    add_member_aliases(record.shorthands, inner);
    for (name, record) in records(record.fields, None) {
        add_record_aliases(name, record, inner);
    }
}

fn add_member_aliases(shorthands: &[Shorthand], doc: &mut Doc) {
    for shorthand in shorthands {
        if let Replacement::Alias { path, .. } = shorthand.replacement {
            let value = value_at(doc, path).cloned().unwrap_or(Value::Null);
            doc.insert(shorthand.name.to_owned(), value);
        }
    }
}

/// The name of a record field, and the record's schema.
type RecordField = (&'static str, &'static RecordSchema);

/// Returns the `config` field of a plugin entity, with the schema from the plugin's declaration.
fn plugin_config(kind: Kind, plugin: Option<&'static PluginDeclaration>) -> Option<RecordField> {
    Some((kind.plugin_fields()?.config, &plugin?.config))
}

/// Returns the record fields among `fields`. `config` replaces the declared record of the same name.
fn records(fields: &'static [Field], config: Option<RecordField>) -> impl Iterator<Item = RecordField> {
    fields.iter().filter_map(move |field| match field.field_type {
        FieldType::Record(record) => {
            Some(config.filter(|(name, _)| *name == field.name).unwrap_or((field.name, record)))
        }
        _ => None,
    })
}

fn value_at<'a>(doc: &'a Doc, path: &[&str]) -> Option<&'a Value> {
    let (first, rest) = path.split_first()?;
    rest.iter().try_fold(doc.get(*first)?, |value, name| value.get(name))
}

/// Sets the value at `path`. Does nothing when a value on the path is not an object; validation reports this error.
fn put(doc: &mut Doc, path: &[&str], value: Value) {
    match path {
        [] => {}
        [name] => {
            doc.insert((*name).to_owned(), value);
        }
        [first, rest @ ..] => {
            let inner = doc.entry(*first).or_insert(Value::Null);
            if inner.is_null() {
                *inner = Value::Object(Doc::new());
            }
            if let Value::Object(inner) = inner {
                put(inner, rest, value);
            }
        }
    }
}

fn display(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
