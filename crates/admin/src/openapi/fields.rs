//! Converts the declarations of fields to JSON Schema.
//!
//! Checks that are functions, and rules over several fields, have no equivalent. So the node may reject a document
//! that the schema accepts.

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, Field, FieldType, Literal, RecordSchema, Replacement, Shorthand};
use tidegate_entity::validate::validate_value;

use crate::contract::shape::EntityForm;

/// Name of the schema of a foreign key in requests.
pub(super) const REFERENCE_INPUT: &str = "ReferenceInput";

/// Converts the fields of one kind or plugin config.
#[derive(Clone, Copy)]
pub(super) struct FieldSchemas<'a> {
    pub form: EntityForm,
    /// Returns the description of the field at a dotted path.
    pub describe: &'a dyn Fn(&str) -> Option<&'static str>,
}

impl FieldSchemas<'_> {
    /// Returns the schema of an object. `prefix` is its dotted path with a final dot; empty for the document.
    pub(super) fn object(&self, fields: &[Field], shorthands: &[Shorthand], prefix: &str) -> Value {
        let mut properties: Doc =
            fields.iter().map(|field| (field.name.to_owned(), self.member(field, prefix))).collect();
        properties.extend(shorthands.iter().filter_map(|shorthand| self.shorthand(shorthand, prefix)));
        let is_required = |field: &&Field| match self.form {
            EntityForm::Shown => !field.tidegate_only,
            EntityForm::Input => !expands(shorthands) && must_be_sent(field),
            EntityForm::Patch => false,
        };
        let mut schema = object(properties, fields.iter().filter(is_required).map(|field| field.name).collect());
        // Responses stay open, so that clients accept the fields of later versions.
        if self.form != EntityForm::Shown {
            schema["additionalProperties"] = false.into();
        }
        schema
    }

    fn member(&self, field: &Field, prefix: &str) -> Value {
        let path = format!("{prefix}{}", field.name);
        let is_nullable = match self.form {
            EntityForm::Shown => !field.required && field.auto.is_none(),
            EntityForm::Input | EntityForm::Patch => !field.required || field.auto.is_some(),
        };
        let schema = self.value(field, &path);
        let mut schema = if is_nullable { nullable(schema) } else { schema };
        if let Some(default) = default(field).filter(|_| self.form == EntityForm::Input) {
            schema["default"] = default;
        }
        if field.deprecation.is_some() {
            schema["deprecated"] = true.into();
        }
        described(schema, (self.describe)(&path).unwrap_or_default())
    }

    /// Returns the name and schema of a shorthand; `None` if this form does not have it.
    fn shorthand(&self, shorthand: &Shorthand, prefix: &str) -> Option<(String, Value)> {
        let new_name = match shorthand.replacement {
            Replacement::Alias { path, .. } => Some(path.join(".")),
            Replacement::Expand(_) | Replacement::Renamed { .. } if self.form == EntityForm::Shown => return None,
            Replacement::Renamed { name, .. } => Some(name.to_owned()),
            Replacement::Expand(_) => None,
        };
        let checks = if let Replacement::Alias { checks, .. } = shorthand.replacement { checks } else { &[] };
        let field = Field { field_type: shorthand.field_type, checks, ..Field::string(shorthand.name) };
        let mut schema = self.member(&field, prefix);
        if let Some(new_name) = new_name {
            schema["deprecated"] = true.into();
            schema["description"] = format!("Another name of `{new_name}`.").into();
        }
        Some((shorthand.name.to_owned(), schema))
    }

    /// Returns the schema of a field's value other than null.
    fn value(&self, field: &Field, path: &str) -> Value {
        // A PATCH replaces lists and maps as a whole, so their elements get defaults.
        let whole = Self { form: if self.form == EntityForm::Patch { EntityForm::Input } else { self.form }, ..*self };
        let mut schema = match field.field_type {
            FieldType::String if self.form == EntityForm::Shown => json!({ "type": "string" }),
            FieldType::String => json!({ "type": "string", "minLength": 1 }),
            FieldType::Integer => integer(),
            FieldType::Number => json!({ "type": "number" }),
            FieldType::Boolean => json!({ "type": "boolean" }),
            FieldType::Array(element) | FieldType::Set(element) => list(whole.value(element, path)),
            FieldType::Map { values, .. } => {
                json!({ "type": "object", "additionalProperties": whole.value(values, path) })
            }
            FieldType::Record(record) => self.object(record.fields, record.shorthands, &format!("{path}.")),
            FieldType::Foreign { .. } if self.form == EntityForm::Shown => reference("Reference"),
            FieldType::Foreign { .. } => reference(REFERENCE_INPUT),
        };
        let keywords = field.checks.iter().flat_map(|check| keywords(check, field.field_type));
        for (name, value) in
            keywords.filter(|(name, _)| self.form != EntityForm::Shown || matches!(*name, "enum" | "format"))
        {
            schema[name] = value;
        }
        let words = tidegate_entity::declare::check::words(field);
        if !words.is_empty() {
            return json!({ "anyOf": [schema, { "type": "string", "enum": words }] });
        }
        let is_any_text = matches!(field.field_type, FieldType::String) && schema.get("enum").is_none();
        if field.referenceable && !is_any_text {
            return json!({ "anyOf": [schema, { "type": "string", "pattern": "^\\{vault://" }] });
        }
        schema
    }
}

/// Whether a record cannot be left out of a new entity, because one of its fields cannot.
pub(super) fn needs_input(record: &RecordSchema) -> bool {
    !expands(record.shorthands) && record.fields.iter().any(must_be_sent)
}

fn must_be_sent(field: &Field) -> bool {
    let is_completed = matches!(field.field_type, FieldType::Record(record) if !needs_input(record));
    field.required && field.default.is_none() && field.auto.is_none() && !is_completed
}

/// Whether a shorthand can take the place of required fields, as `url` does in a service.
fn expands(shorthands: &[Shorthand]) -> bool {
    shorthands.iter().any(|shorthand| matches!(shorthand.replacement, Replacement::Expand(_)))
}

/// Returns the default that a client may send. A secret of the process is not published, and client generators reject
/// defaults of objects.
fn default(field: &Field) -> Option<Value> {
    let literal = field.default.filter(|literal| !matches!(literal, Literal::ProcessSecret))?;
    let mut value = literal.value();
    validate_value(field, &mut value, false).ok()?;
    (!value.is_object()).then_some(value)
}

/// Returns the keywords of JSON Schema that express a check.
fn keywords(check: &Check, field_type: FieldType) -> Vec<(&'static str, Value)> {
    let (min, max) = match field_type {
        FieldType::Array(_) | FieldType::Set(_) => ("minItems", "maxItems"),
        FieldType::Map { .. } => ("minProperties", "maxProperties"),
        _ => ("minLength", "maxLength"),
    };
    match *check {
        Check::Uuid => vec![("format", "uuid".into())],
        Check::Between(low, high) => vec![("minimum", low.into()), ("maximum", high.into())],
        Check::GreaterThan(low) => vec![("exclusiveMinimum", low.into())],
        Check::OneOf(words) => vec![("enum", words.into())],
        Check::OneOfOrNewer(words, newer) => vec![("enum", [words, newer].concat().into())],
        Check::OneOfInt(numbers) => vec![("enum", numbers.into())],
        Check::LenMin(least) => vec![(min, least.into())],
        Check::LenMax(most) => vec![(max, most.into())],
        Check::LenEq(exact) => vec![(min, exact.into()), (max, exact.into())],
        Check::Timestamp
        | Check::NotOneOf(_)
        | Check::Contains(_)
        | Check::MutuallyExclusiveSubsets(_)
        | Check::Format(_)
        | Check::Custom(_)
        | Check::Regex
        | Check::Described(_) => Vec::new(),
    }
}

pub(super) fn object(properties: Doc, required: Vec<&str>) -> Value {
    let mut schema = json!({ "type": "object", "properties": properties });
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    schema
}

pub(super) fn list(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

/// Without `format`, generators choose 32 bits, which times in milliseconds exceed.
pub(super) fn integer() -> Value {
    json!({ "type": "integer", "format": "int64" })
}

pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

pub(super) fn nullable(mut schema: Value) -> Value {
    match schema.get("type").cloned() {
        Some(name) if schema.get("enum").is_none() => {
            schema["type"] = json!([name, "null"]);
            schema
        }
        _ => json!({ "anyOf": [schema, { "type": "null" }] }),
    }
}

/// Adds a description, unless it is empty.
pub(super) fn described(mut schema: Value, text: &str) -> Value {
    if !text.is_empty() {
        schema["description"] = text.into();
    }
    schema
}
