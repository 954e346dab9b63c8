//! Writes messages as JSON.

use std::collections::BTreeMap;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::SignedDuration;
use jiff::civil::date;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, ReflectMessage, SerializeOptions, Syntax, Value};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;

use crate::transform::transcoding::json_dialect::JsonDialect;

/// Maximum length of the JSON of one message in bytes. With its default values, it can be many times as long as the
/// message.
const JSON_BYTES_MAX: usize = 32 << 20;

/// Returns the JSON of a message, or of one of its fields.
pub(super) fn write_message(
    message: &DynamicMessage,
    field: Option<&FieldDescriptor>,
    dialect: JsonDialect,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut serializer = serde_json::Serializer::new(BoundedJson(Vec::new()));
    match (dialect, field) {
        (JsonDialect::Kong, None) => KongMessage(message).serialize(&mut serializer)?,
        (JsonDialect::Kong, Some(field)) => {
            KongValue(&message.get_field(field), &field.kind()).serialize(&mut serializer)?
        }
        (JsonDialect::Standard, None) => message.serialize(&mut serializer)?,
        (JsonDialect::Standard, Some(field)) => return standard_field(message, field),
    }
    Ok(serializer.into_inner().0)
}

/// prost-reflect writes only whole messages, so the field is cut out of one.
fn standard_field(message: &DynamicMessage, field: &FieldDescriptor) -> Result<Vec<u8>, serde_json::Error> {
    let mut only = DynamicMessage::new(message.descriptor());
    only.set_field(field, message.get_field(field).into_owned());
    let mut serializer = serde_json::Serializer::new(BoundedJson(Vec::new()));
    only.serialize_with_options(&mut serializer, &SerializeOptions::new().skip_default_fields(only.has_field(field)))?;
    let json = serializer.into_inner().0;
    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(&json)?;
    Ok(members.get(field.json_name()).map_or("null", |member| member.get()).into())
}

struct BoundedJson(Vec<u8>);

impl Write for BoundedJson {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A message in Kong's dialect.
struct KongMessage<'a>(&'a DynamicMessage);

/// The value of a field in Kong's dialect, and the type of the field.
struct KongValue<'a>(&'a Value, &'a Kind);

impl Serialize for KongMessage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let message = self.0;
        let descriptor = self.0.descriptor();
        if descriptor.full_name() == "google.protobuf.Timestamp"
            && let Some(seconds) = message.get_field_by_name("seconds").and_then(|seconds| seconds.as_i64())
            // Not `jiff::Timestamp`, which lacks the last day of the year 9999, a common value for "never".
            && let Ok(time) = date(1970, 1, 1).at(0, 0, 0, 0).checked_add(SignedDuration::from_secs(seconds))
        {
            return serializer.collect_str(&time);
        }
        let is_proto3 = descriptor.parent_file().syntax() == Syntax::Proto3;
        let mut object = serializer.serialize_map(None)?;
        for field in descriptor.fields() {
            let has_default = field.is_list() || field.is_map() || (is_proto3 && !field.supports_presence());
            if !has_default && !message.has_field(&field) {
                continue;
            }
            // The member that is named after a `oneof` says which of its fields is set.
            if let Some(oneof) = field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
                object.serialize_entry(oneof.name(), field.name())?;
            }
            object.serialize_entry(field.name(), &KongValue(&message.get_field(&field), &field.kind()))?;
        }
        object.end()
    }
}

impl Serialize for KongValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(value, kind) = *self;
        match value {
            Value::Bool(value) => value.serialize(serializer),
            Value::I32(value) => value.serialize(serializer),
            Value::I64(value) => value.serialize(serializer),
            Value::U32(value) => value.serialize(serializer),
            Value::U64(value) => value.serialize(serializer),
            Value::F32(value) if value.is_finite() => value.serialize(serializer),
            Value::F64(value) if value.is_finite() => value.serialize(serializer),
            Value::F32(value) => serializer.serialize_str(not_finite(f64::from(*value))),
            Value::F64(value) => serializer.serialize_str(not_finite(*value)),
            Value::String(text) => text.serialize(serializer),
            Value::Bytes(bytes) => match str::from_utf8(bytes) {
                Ok(text) => text.serialize(serializer),
                // Kong writes the bytes as they are, which is not JSON.
                Err(_) => STANDARD.encode(bytes).serialize(serializer),
            },
            Value::EnumNumber(number) => match kind.as_enum().and_then(|values| values.get_value(*number)) {
                Some(value) => value.name().serialize(serializer),
                None => number.serialize(serializer),
            },
            Value::Message(message) => KongMessage(message).serialize(serializer),
            Value::List(values) => serializer.collect_seq(values.iter().map(|value| KongValue(value, kind))),
            Value::Map(entries) => {
                let kind = kind.as_message().map_or(kind.clone(), |entry| entry.map_entry_value_field().kind());
                let sorted: BTreeMap<_, _> = entries.iter().collect();
                serializer.collect_map(sorted.into_iter().map(|(key, value)| (key_text(key), KongValue(value, &kind))))
            }
        }
    }
}

fn not_finite(value: f64) -> &'static str {
    match value {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
