//! `InertFields`: fields of Kong's Enterprise edition and of its later versions that tidegate does not have.
//!
//! Exports contain every field with its default. Such a value is accepted, because tidegate behaves as it demands. A
//! value that asks for the missing feature is refused. `entity::write::as_sent` applies the declarations.

use serde_json::Value;

/// Fields that are accepted under one condition.
#[derive(Clone, Copy, Debug)]
pub struct InertFields {
    /// Where the fields occur: pairs of an entity kind or plugin name, and the dotted path from the entity to the
    /// object that contains them. In a path, `list[]` means every element of `list`.
    pub places: &'static [(&'static str, &'static str)],
    /// Dotted paths within the object.
    pub names: &'static [&'static str],
    pub accepted: InertValues,
}

/// The values that are accepted. Each text ends the sentence "tidegate does not support", and names the way out.
#[derive(Clone, Copy, Debug)]
pub enum InertValues {
    /// No value has an effect here.
    Any,
    /// False, and the values of `is_blank`.
    Unset(&'static str),
    /// The values of `is_blank`, and those for which the function holds.
    When(fn(&Value) -> bool, &'static str),
    /// The field is a declared list, which may have `elements` if it also has one of `beside`. A record counts by its `name`.
    Elements { elements: &'static [&'static str], beside: &'static [&'static str], lack: &'static str },
    /// The field exists here, but responses omit it while it is null. A null that was sent is kept, and returned.
    Declared,
}

/// Whether a value is null, or a text, list or record without content.
pub fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(elements) => elements.is_empty(),
        Value::Object(members) => members.values().all(is_blank),
        Value::Bool(_) | Value::Number(_) => false,
    }
}
