//! Builds messages from JSON and from the parameters of a URL.
//!
//! Both dialects accept the names of the file and their lowerCamelCase form, numbers in strings, and enums by name or
//! number. Both ignore unknown members.

use std::fmt;

use jiff::Timestamp;
use jiff::civil::DateTime;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};
use serde_json::Value as Json;
use tidegate_base::memory::step::StepMemory;
use tidegate_plugin_kit::decode::lenient_base64;

use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::message_memory::reading_bytes;
use crate::transform::transcoding::status::CallRefusal;

/// Maximum number of values in a JSON document. Each takes over 100 bytes of memory during the conversion, however
/// short its text is.
const VALUES_MAX: usize = 250_000;

/// The error for a JSON value that cannot be converted to the type of its protobuf field.
struct Mismatch {
    /// The names of the field and of its parents, innermost first.
    names: Vec<String>,
    expected: String,
}

/// Parses the JSON of a request.
pub(crate) fn parse_json(text: &[u8]) -> Result<Json, CallRefusal> {
    if count_values(text) > VALUES_MAX {
        return Err(CallRefusal::too_large(format!("the JSON has more than {VALUES_MAX} values")));
    }
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    serde_json::from_slice(text).map_err(|error| CallRefusal::invalid(format!("decode json err: {error}")))
}

/// Reserves the memory for converting the JSON of a request to a message.
pub(super) fn reserve_message(descriptor: &MessageDescriptor, text: &[u8]) -> Result<StepMemory, CallRefusal> {
    // `parse_json` refuses a longer one with its own reason.
    let values = Some(count_values(text)).filter(|values| *values <= VALUES_MAX).unwrap_or(0);
    StepMemory::reserve(reading_bytes(descriptor, values))
        .map_err(|shortage| CallRefusal::too_large(format!("the JSON has too many values: {shortage}")))
}

/// Converts a JSON document to a message.
pub(crate) fn read_message(
    descriptor: &MessageDescriptor,
    json: &Json,
    dialect: JsonDialect,
) -> Result<DynamicMessage, CallRefusal> {
    message(descriptor, json, dialect).map_err(|mismatch| match json {
        Json::Object(_) => mismatch.into(),
        _ => CallRefusal::invalid("body must be a table").with_detail(mismatch.to_string()),
    })
}

/// Converts the text of a parameter to one value of the field with these names, outermost first.
pub(super) fn read_text<'n>(
    kind: &Kind,
    text: &str,
    dialect: JsonDialect,
    names: impl DoubleEndedIterator<Item = &'n str>,
) -> Result<Value, CallRefusal> {
    let is_bool =
        *kind == Kind::Bool || kind.as_message().is_some_and(|inner| inner.full_name() == "google.protobuf.BoolValue");
    let json = if is_bool { Json::Bool(text != "0" && !text.eq_ignore_ascii_case("false")) } else { text.into() };
    single(kind, &json, dialect).map_err(|mismatch| names.rev().fold(mismatch, Mismatch::within).into())
}

/// Converts a text to a key of the map with these entries.
pub(super) fn read_key(entry: &MessageDescriptor, text: &str) -> Option<MapKey> {
    // The dialects differ only for `bytes`, which no key can be.
    scalar(&entry.map_entry_key_field().kind(), &text.into(), JsonDialect::Kong)?.into_map_key()
}

/// Returns the number of values in the arrays and objects of a JSON text. An empty array or object counts as one.
fn count_values(text: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

pub(super) fn field_named(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name))
}

/// A well-known type is read in its standard form. In Kong's dialect, it may be an ordinary message, too.
fn message(descriptor: &MessageDescriptor, json: &Json, dialect: JsonDialect) -> Result<DynamicMessage, Mismatch> {
    let is_field = |name: &String| {
        descriptor.get_field_by_name(name).is_some() || descriptor.oneofs().any(|oneof| oneof.name() == name)
    };
    let is_ordinary =
        || dialect == JsonDialect::Kong && json.as_object().is_some_and(|object| object.keys().all(is_field));
    if descriptor.package_name() != "google.protobuf" || descriptor.name() == "Empty" {
        return ordinary_message(descriptor, json, dialect);
    }
    let read = match (descriptor.name(), json) {
        ("Timestamp", Json::String(text)) => timestamp(descriptor, text),
        ("BytesValue", Json::String(_)) => {
            ordinary_message(descriptor, &serde_json::json!({ "value": json }), dialect).ok()
        }
        _ => {
            let ordinary = is_ordinary().then(|| ordinary_message(descriptor, json, dialect).ok()).flatten();
            ordinary.or_else(|| DynamicMessage::deserialize(descriptor.clone(), json).ok())
        }
    };
    read.ok_or_else(|| Mismatch::expected(descriptor.full_name()))
}

fn ordinary_message(
    descriptor: &MessageDescriptor,
    json: &Json,
    dialect: JsonDialect,
) -> Result<DynamicMessage, Mismatch> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, json) in json.as_object().ok_or_else(|| Mismatch::expected("an object"))? {
        let Some(field) = field_named(descriptor, name) else { continue };
        match field_value(&field, json, dialect) {
            Ok(value) => message.set_field(&field, value),
            Err(_) if json.is_null() && dialect == JsonDialect::Standard => {}
            Err(mismatch) => return Err(mismatch.within(name)),
        }
    }
    Ok(message)
}

/// Reads a time in ISO 8601. Without an offset it is in UTC, which is how Kong's dialect writes it.
fn timestamp(descriptor: &MessageDescriptor, text: &str) -> Option<DynamicMessage> {
    let read = |text: String| DynamicMessage::deserialize(descriptor.clone(), Json::String(text)).ok();
    let has_offset = text.get("2000-01-01".len()..)?.contains(['+', '-']);
    read(text.to_owned()).or_else(|| match has_offset {
        true => read(text.parse::<Timestamp>().ok()?.to_string()),
        false => read(format!("{}Z", text.trim_end_matches(['Z', 'z']).parse::<DateTime>().ok()?)),
    })
}

fn field_value(field: &FieldDescriptor, json: &Json, dialect: JsonDialect) -> Result<Value, Mismatch> {
    let kind = field.kind();
    if let Some(entry) = kind.as_message().filter(|_| field.is_map()) {
        let key_kind = entry.map_entry_key_field().kind();
        let value_kind = entry.map_entry_value_field().kind();
        let read = |(key, value): (&String, &Json)| {
            let key =
                read_key(entry, key).ok_or_else(|| Mismatch::expected(format!("keys of the type {key_kind:?}")))?;
            Ok((key, single(&value_kind, value, dialect)?))
        };
        return match json {
            Json::Object(entries) => entries.iter().map(read).collect::<Result<_, Mismatch>>().map(Value::Map),
            _ => Err(Mismatch::expected("an object")),
        };
    }
    match json {
        _ if !field.is_list() => single(&kind, json, dialect),
        Json::Array(items) => {
            items.iter().map(|item| single(&kind, item, dialect)).collect::<Result<_, _>>().map(Value::List)
        }
        // Lua has one type for both, so clients of Kong may send an empty object for an empty list.
        Json::Object(members) if members.is_empty() => Ok(Value::List(Vec::new())),
        _ => Err(Mismatch::expected("an array")),
    }
}

/// Reads one value of a field, of a list or of a map.
fn single(kind: &Kind, json: &Json, dialect: JsonDialect) -> Result<Value, Mismatch> {
    match kind {
        Kind::Message(descriptor) => message(descriptor, json, dialect).map(Value::Message),
        _ => scalar(kind, json, dialect).ok_or_else(|| Mismatch::expected(format!("{kind:?}"))),
    }
}

fn scalar(kind: &Kind, json: &Json, dialect: JsonDialect) -> Option<Value> {
    let float = || json.as_f64().or_else(|| json.as_str()?.parse().ok());
    Some(match kind {
        Kind::Bool => Value::Bool(json.as_bool().or_else(|| json.as_str()?.parse().ok())?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer(json)?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer(json)?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer(json)?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer(json)?),
        Kind::Float => Value::F32(float()? as f32),
        Kind::Double => Value::F64(float()?),
        Kind::String => Value::String(json.as_str()?.to_owned()),
        Kind::Bytes => Value::Bytes(bytes(json.as_str()?.as_bytes(), dialect)?.into()),
        Kind::Enum(values) => {
            let named = json.as_str().and_then(|name| values.get_value_by_name(name));
            Value::EnumNumber(named.map(|value| value.number()).or_else(|| integer(json))?)
        }
        Kind::Message(_) => return None,
    })
}

fn integer<T: TryFrom<i128>>(json: &Json) -> Option<T> {
    /// Larger floating-point numbers may have been rounded.
    const EXACT_MAX: f64 = (1_u64 << 53) as f64;
    let whole =
        || json.as_f64().filter(|float| float.fract() == 0.0 && float.abs() <= EXACT_MAX).map(|float| float as i128);
    match json {
        Json::Number(number) => number.as_i128().or_else(whole)?.try_into().ok(),
        _ => json.as_str()?.parse::<i128>().ok()?.try_into().ok(),
    }
}

fn bytes(text: &[u8], dialect: JsonDialect) -> Option<Vec<u8>> {
    let decode = |engine| lenient_base64::decode::<[u8; 0]>(engine, text).map(|bytes| bytes.into_vec());
    match dialect {
        JsonDialect::Kong => Some(text.to_vec()),
        JsonDialect::Standard => decode(&lenient_base64::STANDARD).or_else(|| decode(&lenient_base64::URL_SAFE)),
    }
}

impl Mismatch {
    fn expected(expected: impl Into<String>) -> Self {
        Self { names: Vec::new(), expected: expected.into() }
    }

    fn within(mut self, name: &str) -> Self {
        self.names.push(name.to_owned());
        self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.names.iter().rev().map(String::as_str).collect();
        let place = if names.is_empty() { "body".to_owned() } else { names.join(".") };
        write!(f, "{place}: expected {}", self.expected)
    }
}

impl From<Mismatch> for CallRefusal {
    fn from(mismatch: Mismatch) -> Self {
        Self::invalid("failed to encode payload").with_detail(mismatch.to_string())
    }
}
