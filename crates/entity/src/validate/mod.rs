//! Merges a client's input with defaults or with the stored document, and validates the result against the declaration.
//!
//! The result has all declared fields in the order of their declaration. Merging and checking are one recursive
//! function, because defaults are checked like sent values, and a PATCH can make a stored value invalid by changing
//! another field. All invalid fields are reported, each with its first error. The recursion follows the declaration, so
//! its depth does not depend on the input.

pub mod form;
pub mod recheck;
pub mod rejection;
pub mod shorthand;

use serde_json::Value;
use uuid::Uuid;

use crate::declare::check::{self, REQUIRED, UNKNOWN};
use crate::declare::rules;
use crate::declare::violations::Violations;
use crate::declare::{
    Check, Declaration, DocumentRule, Field, FieldType, ForbiddenValue, Literal, Override, PluginFields, RecordSchema,
    Variants,
};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::PluginDeclaration;

/// Error text for a foreign key without an `id`.
const MISSING_KEY: &str = "missing primary key";

/// The fields and rules that apply to one document, after the changes by a variant or a plugin's declaration.
#[derive(Clone, Copy, Debug)]
pub struct EffectiveSchema {
    fields: &'static [Field],
    rules: &'static [DocumentRule],
    /// Rules of the variant or plugin, which run after `rules`.
    additional_rules: &'static [DocumentRule],
    overrides: &'static [Override],
    /// For an entity that configures a plugin: the plugin's declaration and the fields that it describes.
    plugin: Option<(&'static PluginFields, &'static PluginDeclaration)>,
}

/// A field after the changes by a variant or a plugin's declaration.
#[derive(Clone, Copy)]
struct EffectiveField {
    field: Field,
    /// Allowed elements of a set. Replaces the checks of the set's element type.
    allowed: Option<&'static [&'static str]>,
    /// Forbidden value and its error text.
    forbidden: Option<(ForbiddenValue, &'static str)>,
}

impl EffectiveSchema {
    /// Returns the schema for the result of merging `doc` into `stored`. The schema depends on one field, such as the
    /// name of a plugin; when that field is invalid, the error is about this field only.
    pub fn of(
        kind: Kind,
        doc: &Doc,
        stored: Option<&Doc>,
        plugin: Option<&'static PluginDeclaration>,
    ) -> Result<Self, Violations> {
        let kind: &'static Declaration = kind.declaration();
        let base = Self { fields: kind.fields, rules: kind.rules, additional_rules: &[], overrides: &[], plugin: None };
        match kind.variants {
            Variants::None => Ok(base),
            Variants::Known { field, values, unknown } => match value_of(field, doc, stored, kind) {
                Value::String(value) if values.contains(&value.as_str()) => Ok(base),
                Value::String(value) => Err(Violations::field(field, unknown(&value))),
                Value::Null => Err(Violations::field(field, REQUIRED)),
                // Validation of the field reports the wrong type.
                _ => Ok(base),
            },
            Variants::ByPlugin(names) => match plugin {
                Some(plugin) => Ok(Self { additional_rules: plugin.rules, plugin: Some((names, plugin)), ..base }),
                None => Err(invalid_plugin_name(names, &value_of(names.name, doc, stored, kind))),
            },
            Variants::BySet { field, variants } => {
                let set = value_of(field, doc, stored, kind);
                let names: Vec<&Value> = set.as_array().map_or_else(|| vec![&set], |list| list.iter().collect());
                let variant_of = |name: &&Value| {
                    variants.iter().find(|variant| name.as_str().is_some_and(|name| variant.names.contains(&name)))
                };
                match (names.iter().find_map(variant_of), names.first()) {
                    (Some(variant), _) => {
                        Ok(Self { additional_rules: variant.rules, overrides: variant.overrides, ..base })
                    }
                    (None, Some(Value::String(name))) => Err(Violations::field(field, format!("unknown type: {name}"))),
                    (None, Some(Value::Null)) => Err(Violations::field(field, REQUIRED)),
                    // The set is empty or has an element of the wrong type. Validation of the field reports the error.
                    (None, _) => Ok(base),
                }
            }
        }
    }

    /// Returns the schema of an object inside a document.
    fn record(record: &'static RecordSchema) -> Self {
        Self { fields: record.fields, rules: record.rules, additional_rules: &[], overrides: &[], plugin: None }
    }

    /// Applies the variant's or plugin's changes to `field`.
    fn field(&self, field: &Field) -> EffectiveField {
        let mut effective = EffectiveField::unchanged(field);
        if let Some(changed) = self.overrides.iter().find(|changed| changed.field == field.name) {
            effective.field.default = changed.default.or(field.default);
            effective.forbidden = Some((changed.forbidden, changed.message));
        }
        if let Some((names, plugin)) = self.plugin {
            if field.name == names.config {
                effective.field.field_type = FieldType::Record(&plugin.config);
            } else if field.name == names.protocols {
                effective.allowed = Some(plugin.protocols);
                effective.field.default = Some(Literal::Strs(plugin.default_protocols));
            } else if names.scopes.contains(&field.name) && !plugin.scopes.contains(&field.name) {
                effective.forbidden = Some((ForbiddenValue::NonNull, "value must be null"));
            }
        }
        effective
    }
}

impl EffectiveField {
    /// Returns a field to which no variant or plugin applies.
    fn unchanged(field: &Field) -> Self {
        Self { field: *field, allowed: None, forbidden: None }
    }
}

/// Merges `sent` with `stored` (for a PATCH) or with the defaults, and validates the result. Returns the complete
/// document and its violations.
pub fn merge_and_check(
    schema: &EffectiveSchema,
    mut sent: Doc,
    stored: Option<&Doc>,
    updating: bool,
) -> (Doc, Violations) {
    let mut doc = Doc::new();
    let mut violations = Violations::default();
    for field in schema.fields {
        let effective = schema.field(field);
        let stored_value = stored.and_then(|stored| stored.get(field.name));
        let mut value = match sent.remove(field.name) {
            Some(value) => value,
            None => value_if_absent(&effective.field, stored_value),
        };
        if let Err(problem) = validate_field(&effective, &mut value, stored_value, updating) {
            violations.fields.insert(field.name.to_owned(), problem);
        }
        if !(field.tidegate_only && value.is_null()) {
            doc.insert(field.name.to_owned(), value);
        }
    }
    // Kong accepts and ignores `updated_at` in every object.
    for name in sent.keys().filter(|name| *name != "updated_at") {
        violations.fields.insert(name.clone(), UNKNOWN.into());
    }
    rules::run(schema.rules, &doc, updating, &mut violations);
    rules::run(schema.additional_rules, &doc, updating, &mut violations);
    (doc, violations)
}

/// Converts a value to the field's type in place and checks it. `stored` is the field's stored value, for a PATCH. The
/// error is a text, or a tree of texts for a value with members or elements.
fn validate_field(
    effective: &EffectiveField,
    value: &mut Value,
    stored: Option<&Value>,
    updating: bool,
) -> Result<(), Value> {
    let field = &effective.field;
    match effective.forbidden {
        Some((ForbiddenValue::NonNull, message)) if !value.is_null() => return Err(message.into()),
        Some((ForbiddenValue::True, message)) if *value == Value::Bool(true) => return Err(message.into()),
        _ => {}
    }
    if value.is_null() {
        // The server generates a missing value of a field with `auto`.
        return if field.required && field.auto.is_none() { Err(REQUIRED.into()) } else { Ok(()) };
    }
    if field.referenceable && rules::is_vault_reference(value) {
        return Ok(());
    }
    coerce(effective, value, stored, updating)?;
    check::all(field, value).map_err(Value::from)?;
    if field.checks.iter().any(|check| matches!(check, Check::Uuid))
        && let Some(id) = check::uuid(value)
    {
        *value = id.to_string().into();
    }
    Ok(())
}

/// Converts one value to the type of `field` in place and checks it, without variants or a stored value.
pub fn validate_value(field: &Field, value: &mut Value, updating: bool) -> Result<(), Value> {
    validate_field(&EffectiveField::unchanged(field), value, None, updating)
}

/// Converts a value to the field's type in place; validates members and elements.
fn coerce(effective: &EffectiveField, value: &mut Value, stored: Option<&Value>, updating: bool) -> Result<(), Value> {
    let expected = |ok: bool, what: &str| if ok { Ok(()) } else { Err(Value::from(format!("expected {what}"))) };
    match effective.field.field_type {
        FieldType::String => match value.as_str() {
            // PostgreSQL cannot store U+0000. Kong responds with an internal error in this case.
            Some(text) if text.contains('\0') => expected(false, "a string without null characters"),
            text => expected(text.is_some(), "a string"),
        },
        FieldType::Boolean => expected(value.is_boolean(), "a boolean"),
        FieldType::Integer if value.is_string() && !check::words(&effective.field).is_empty() => Ok(()),
        FieldType::Integer => {
            *value = check::integer(value).ok_or("expected an integer")?.into();
            Ok(())
        }
        FieldType::Number => {
            expected(value.is_number(), "a number")?;
            if let Some(whole) = check::integer(value) {
                *value = whole.into();
            }
            Ok(())
        }
        FieldType::Array(element) => {
            let items = as_array_mut(value).ok_or("expected an array")?;
            validate_elements(&element_field(effective, element), items, updating)
        }
        FieldType::Set(element) => {
            let items = as_array_mut(value).ok_or("expected a set")?;
            validate_elements(&element_field(effective, element), items, updating)?;
            remove_duplicates(items);
            Ok(())
        }
        FieldType::Map { keys, values } => {
            // As in Kong, a list is a map whose keys are the numbers from 1.
            if value.as_array().is_some_and(|list| !list.is_empty()) {
                validate_value(keys, &mut Value::from(1), updating)?;
            }
            validate_map(keys, values, as_object_mut(value).ok_or("expected a map")?, updating)
        }
        FieldType::Record(record) => {
            let sent = std::mem::take(as_object_mut(value).ok_or("expected a record")?);
            let stored = stored.and_then(Value::as_object);
            let (doc, violations) = merge_and_check(&EffectiveSchema::record(record), sent, stored, updating);
            *value = Value::Object(doc);
            if violations.is_empty() { Ok(()) } else { Err(Value::Object(violations.into_doc())) }
        }
        FieldType::Foreign { kind, .. } => coerce_foreign_key(Kind::named(kind), value).map_err(Value::Object),
    }
}

/// Returns the value of a field that the client did not send: the stored value, or the default.
fn value_if_absent(field: &Field, stored: Option<&Value>) -> Value {
    match (field.field_type, stored) {
        // Validation of the record fills in its stored members one by one.
        (FieldType::Record(_), Some(Value::Object(_))) => Value::Object(Doc::new()),
        (_, Some(stored)) => stored.clone(),
        (FieldType::Record(_), None) if field.required && field.default.is_none() => Value::Object(Doc::new()),
        (_, None) => field.default.as_ref().map_or(Value::Null, Literal::value),
    }
}

/// Returns the field that describes the elements of a list.
fn element_field(list: &EffectiveField, element: &Field) -> EffectiveField {
    // Kong accepts null elements in some lists. They have no meaning, so they are rejected here.
    let mut element = EffectiveField::unchanged(&element.required());
    if list.allowed.is_some() {
        element.allowed = list.allowed;
        element.field.checks = &[];
    }
    element
}

/// Validates the elements of a list. The error has the text of each invalid element at its index, and null elsewhere.
fn validate_elements(element: &EffectiveField, items: &mut [Value], updating: bool) -> Result<(), Value> {
    let mut problems: Vec<Value> = Vec::new();
    for (at, item) in items.iter_mut().enumerate() {
        let validated = validate_field(element, item, None, updating).and_then(|()| match element.allowed {
            Some(allowed) => check::one(&Check::OneOf(allowed), item).map_err(Value::from),
            None => Ok(()),
        });
        if let Err(problem) = validated {
            problems.resize(at, Value::Null);
            problems.push(problem);
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(Value::Array(problems)) }
}

/// Validates the keys and values of a map. As in Kong, the first error of a key or value is the error of the whole map.
fn validate_map(keys: &Field, values: &Field, map: &mut Doc, updating: bool) -> Result<(), Value> {
    for (name, value) in map.iter_mut() {
        validate_value(keys, &mut Value::from(name.as_str()), updating)?;
        validate_value(&values.required(), value, updating)?;
    }
    Ok(())
}

fn remove_duplicates(items: &mut Vec<Value>) {
    let mut seen = std::collections::HashSet::new();
    // As in Kong, records and lists are never duplicates.
    items.retain(|item| item.is_object() || item.is_array() || seen.insert(item.to_string()));
}

/// Returns the value as an array. Accepts `{}` as an empty array, because Kong's Lua tables do not distinguish the two.
fn as_array_mut(value: &mut Value) -> Option<&mut Vec<Value>> {
    if value.as_object().is_some_and(Doc::is_empty) {
        *value = Value::Array(Vec::new());
    }
    value.as_array_mut()
}

/// Returns the value as an object. Accepts `[]` as an empty object, as `as_array_mut` does with `{}`.
fn as_object_mut(value: &mut Value) -> Option<&mut Doc> {
    if value.as_array().is_some_and(Vec::is_empty) {
        *value = Value::Object(Doc::new());
    }
    value.as_object_mut()
}

/// Returns the value of a field: the sent value, else the stored one, else the default.
fn value_of(name: &str, doc: &Doc, stored: Option<&Doc>, kind: &Declaration) -> Value {
    let given = doc.get(name).or_else(|| stored?.get(name));
    given.cloned().unwrap_or_else(|| {
        kind.field(name).and_then(|field| field.default.as_ref()).map_or(Value::Null, Literal::value)
    })
}

/// Returns the violation for a missing or unknown plugin name.
fn invalid_plugin_name(fields: &PluginFields, name: &Value) -> Violations {
    let text = match name {
        Value::Null => REQUIRED.to_owned(),
        Value::String(name) => (fields.unknown_plugin)(name),
        _ => "expected a string".to_owned(),
    };
    Violations::field(fields.name, text)
}

/// Reduces a foreign key to `{"id": …}`. The error has a text for each invalid member of the key. `target` is the
/// referenced kind; when tidegate does not declare that kind (`None`), only `id` is checked.
fn coerce_foreign_key(target: Option<Kind>, value: &mut Value) -> Result<(), Doc> {
    if let Some(id) = foreign_id(value) {
        *value = foreign_key(id);
        return Ok(());
    }
    let id_error = match value.get("id") {
        None | Some(Value::Null) => MISSING_KEY,
        Some(Value::String(_)) => "expected a valid UUID",
        Some(_) => "expected a string",
    };
    // As in Kong, the error of `id` is only reported when the other members are valid.
    let mut problems = match (target, &*value) {
        (Some(target), Value::Object(doc)) => foreign_key_errors(target, doc),
        _ => Doc::new(),
    };
    if problems.is_empty() {
        problems.insert("id".to_owned(), id_error.into());
    }
    Err(problems)
}

/// Returns the errors of a foreign key's members, each checked as a field of the referenced kind.
fn foreign_key_errors(target: Kind, doc: &Doc) -> Doc {
    let mut problems = Doc::new();
    for (name, value) in doc {
        let problem = match target.field(name) {
            None if name == "updated_at" => continue,
            None => UNKNOWN.into(),
            Some(field) if value.is_null() && field.required => REQUIRED.into(),
            Some(field) => match validate_value(field, &mut value.clone(), true) {
                Ok(()) => continue,
                Err(problem) => problem,
            },
        };
        problems.insert(name.clone(), problem);
    }
    problems
}

/// Returns the id in a foreign key `{"id": …}`.
pub fn foreign_id(value: &Value) -> Option<Uuid> {
    check::uuid(value.get("id")?)
}

/// Returns the foreign key `{"id": …}` for an id.
pub fn foreign_key(id: Uuid) -> Value {
    Value::Object(Doc::from_iter([("id".to_owned(), id.to_string().into())]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A part of Kong's `healthchecks` of upstreams: nested records with defaults.
    static HEALTHCHECKS: RecordSchema = RecordSchema {
        fields: &[Field::record("active", &ACTIVE).required(), Field::record("passive", &ACTIVE)],
        shorthands: &[],
        rules: &[],
    };
    static ACTIVE: RecordSchema = RecordSchema {
        fields: &[
            Field::number("timeout").default(Literal::Int(1)).checks(&[Check::Between(0, 65535)]),
            Field::record("healthy", &HEALTHY).required(),
        ],
        shorthands: &[],
        rules: &[],
    };
    static HEALTHY: RecordSchema = RecordSchema {
        fields: &[
            Field::number("interval").default(Literal::Int(0)),
            Field::array("http_statuses", &STATUS).default(Literal::Ints(&[200, 302])),
        ],
        shorthands: &[],
        rules: &[],
    };
    static STATUS: Field = Field::integer("").checks(&[Check::Between(100, 999)]);

    /// Returns the merged document and its violations.
    fn merge(sent: Value, stored: Option<Value>) -> (Value, Value) {
        let Value::Object(sent) = sent else { panic!("not an object") };
        let stored = stored.as_ref().and_then(Value::as_object);
        let schema = EffectiveSchema::record(&HEALTHCHECKS);
        let (doc, violations) = merge_and_check(&schema, sent, stored, stored.is_some());
        (Value::Object(doc), Value::Object(violations.into_doc()))
    }

    #[test]
    fn required_records_are_filled_with_nested_defaults() {
        let healthy = json!({"interval": 0, "http_statuses": [200, 302]});
        let whole = json!({"active": {"timeout": 1, "healthy": healthy}, "passive": null});
        assert_eq!(merge(json!({}), None), (whole, json!({})));
        let (doc, _) = merge(json!({"passive": {"timeout": 2.5}}), None);
        assert_eq!(doc["passive"], json!({"timeout": 2.5, "healthy": healthy}));
    }

    #[test]
    fn errors_have_the_structure_of_the_document() {
        let sent = json!({"active": {"healthy": {"interval": "x", "http_statuses": [200, "y"]}, "timeout": -1}});
        let expected = json!({"active": {
            "timeout": "value should be between 0 and 65535",
            "healthy": {"interval": "expected a number", "http_statuses": [null, "expected an integer"]},
        }});
        assert_eq!(merge(sent, None).1, expected);
    }

    #[test]
    fn stored_values_remain_where_an_update_sends_none() {
        let healthy = json!({"interval": 7, "http_statuses": []});
        let stored = json!({"active": {"timeout": 3, "healthy": healthy}, "passive": null});
        let (doc, problems) = merge(json!({"active": {"healthy": {"interval": 8}}}), Some(stored));
        let expected =
            json!({"active": {"timeout": 3, "healthy": {"interval": 8, "http_statuses": []}}, "passive": null});
        assert_eq!((doc, problems), (expected, json!({})));
    }

    #[test]
    fn updated_at_inside_a_record_is_ignored() {
        assert_eq!(merge(json!({"active": {"updated_at": 1}, "updated_at": 2}), None).1, json!({}));
    }
}
