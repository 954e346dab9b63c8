//! Reads a row of Kong's tables as Kong does. Its rows can be older than its schemas, so it mends them at each read.

use std::borrow::Cow;

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::declare::{Check, Field, FieldType};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;

/// Takes the fields of `kind` from a row. Derived columns such as `cache_key` remain in the row.
pub(super) fn input_of(kind: Kind, row: &mut Doc, plugins: &Plugins) -> Doc {
    let mut input = Doc::new();
    for field in kind.fields {
        let is_foreign_key = matches!(field.field_type, FieldType::Foreign { .. });
        let column = if is_foreign_key { Cow::Owned(format!("{}_id", field.name)) } else { field.name.into() };
        let Some(value) = row.remove(&*column) else { continue };
        let value = match field.field_type {
            FieldType::Foreign { .. } if !value.is_null() => json!({ "id": value }),
            FieldType::Integer => unix_time(&value).map_or(value, |time| time.as_second().into()),
            FieldType::Number => unix_time(&value).map_or(value, |time| (time.as_millisecond() as f64 / 1000.0).into()),
            _ => value,
        };
        input.insert(field.name.to_owned(), value);
    }

    mend_record(kind.fields, &mut input);
    if let Some(fields) = kind.plugin_fields()
        && let Some(plugin) = input.get(fields.name).and_then(|name| plugins.named(name.as_str()?))
        && let Some(Value::Object(config)) = input.get_mut(fields.config)
    {
        mend_record(plugin.config.fields, config);
    }
    input
}

/// Parses a time in the form in which PostgreSQL writes it to JSON, such as `2026-12-01T10:00:00.5+00:00`.
pub(super) fn unix_time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}

/// Reads an empty text as null where it is not valid, and gives a required field its default in place of null.
fn mend_record(fields: &[Field], record: &mut Doc) {
    for field in fields {
        let Some(value) = record.get_mut(field.name) else { continue };
        let may_be_empty = field.checks.iter().any(|check| matches!(check, Check::LenMin(0)));
        if *value == "" && matches!(field.field_type, FieldType::String) && !may_be_empty {
            *value = Value::Null;
        }
        mend_parts(field, value);
        if value.is_null() && field.required {
            record.shift_remove(field.name);
        }
    }
}

fn mend_parts(field: &Field, value: &mut Value) {
    match (&field.field_type, value) {
        (FieldType::Record(record), Value::Object(members)) => mend_record(record.fields, members),
        (FieldType::Array(element) | FieldType::Set(element), Value::Array(elements)) => {
            elements.iter_mut().for_each(|value| mend_parts(element, value));
        }
        (FieldType::Map { values, .. }, Value::Object(members)) => {
            members.values_mut().for_each(|value| mend_parts(values, value));
        }
        _ => {}
    }
}
