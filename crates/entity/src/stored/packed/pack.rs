//! Encodes a document, from a JSON tree or directly from its text.

use std::fmt;

use serde::Deserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::declare::{Field, FieldType, Literal};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::stored::packed::{BINARY, BinaryForm, DEFAULT, END, NULL, PackedValue, TEXT, UNDECLARED, declared_field};

/// Collects the encoded members of one document.
struct Packer {
    kind: Kind,
    bytes: Vec<u8>,
}

/// Encodes a document.
pub(crate) fn pack(kind: Kind, doc: &Doc) -> Box<[u8]> {
    let mut packer = Packer::new(kind);
    for (name, value) in doc {
        packer.add(name, value);
    }
    packer.finish()
}

/// Returns the id of a JSON text and what `pack` returns for it, several times faster than by way of a tree.
///
/// Returns `None` for an invalid text, and for an unusual one: with an escape in a name or in the id, or with a name that
/// occurs twice.
pub(crate) fn pack_text(kind: Kind, text: &str) -> Option<(Uuid, Box<[u8]>)> {
    let mut input = serde_json::Deserializer::from_str(text);
    let packed = input.deserialize_map(Packer::new(kind)).ok()?;
    input.end().ok().and(packed)
}

impl<'t> Visitor<'t> for Packer {
    type Value = Option<(Uuid, Box<[u8]>)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<M: MapAccess<'t>>(mut self, mut members: M) -> Result<Self::Value, M::Error> {
        let mut id = None;
        let mut declared_seen = 0_u64;
        let mut undeclared_seen = Vec::new();
        while let Some((name, value)) = members.next_entry::<&str, &RawValue>()? {
            let text = value.get();
            let declared = declared_field(self.kind, name);
            match declared {
                Some((position, _)) if declared_seen & (1 << position) == 0 => declared_seen |= 1 << position,
                None if !undeclared_seen.contains(&name) => undeclared_seen.push(name),
                Some(_) | None => return Ok(None),
            }

            let plain = declared.and_then(|(position, field)| Some((position, field, plain_value(field, text)?)));
            if name == "id" {
                id = match plain {
                    Some((.., PackedValue::Id(id))) if text.starts_with('"') => Some(id),
                    Some(_) | None => plain_string(text).and_then(|text| text.parse().ok()),
                };
            }
            match plain {
                Some((position, field, plain)) => self.push(position, field, plain),
                None => self.add(name, &serde_json::from_str(text).map_err(M::Error::custom)?),
            }
        }
        Ok(id.map(|id| (id, self.finish())))
    }
}

impl Packer {
    fn new(kind: Kind) -> Self {
        Self { kind, bytes: Vec::with_capacity(256) }
    }

    fn finish(self) -> Box<[u8]> {
        self.bytes.as_slice().into()
    }

    fn add(&mut self, name: &str, value: &Value) {
        let Some((position, field)) = declared_field(self.kind, name) else {
            self.bytes.push(UNDECLARED);
            self.push_json(name);
            self.bytes.push(b':');
            self.push_json(value);
            return self.bytes.push(END);
        };
        match short_value(field, value) {
            Some(short) => self.push(position, field, short),
            None => {
                self.bytes.push(position * 4 + TEXT);
                self.push_json(value);
                self.bytes.push(END);
            }
        }
    }

    fn push(&mut self, position: u8, field: &Field, value: PackedValue<'_>) {
        let first = position * 4;
        match value {
            PackedValue::Null => self.bytes.push(first + NULL),
            PackedValue::Default => self.bytes.push(first + DEFAULT),
            PackedValue::Id(_) if matches!(BinaryForm::of(field), BinaryForm::OwnId) => self.bytes.push(first + BINARY),
            PackedValue::Id(id) => {
                self.bytes.push(first + BINARY);
                self.bytes.extend_from_slice(id.as_bytes());
            }
            PackedValue::Integer(number) => {
                self.bytes.push(first + BINARY);
                self.bytes.extend_from_slice(&number.to_le_bytes());
            }
            PackedValue::Text(text) => {
                self.bytes.push(first + TEXT);
                self.bytes.extend_from_slice(text);
                self.bytes.push(END);
            }
        }
    }

    fn push_json(&mut self, value: &(impl serde::Serialize + ?Sized)) {
        // Writing a JSON value to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.bytes, value);
    }
}

/// Returns the compact encoding of null, a default, an integer or a UUID. Other values are stored as JSON text.
fn short_value(field: &Field, value: &Value) -> Option<PackedValue<'static>> {
    match (&field.field_type, value) {
        (_, Value::Null) => Some(PackedValue::Null),
        _ if field.default.is_some_and(|default| equals(default, value)) => Some(PackedValue::Default),
        (FieldType::Integer, Value::Number(number)) => Some(PackedValue::Integer(number.as_u64()?.try_into().ok()?)),
        (FieldType::Foreign { .. }, Value::Object(doc)) if doc.len() == 1 => as_id(doc.get("id")?.as_str()?),
        (FieldType::String, Value::String(text)) => as_id(text),
        _ => None,
    }
}

/// Returns the encoding of valid JSON text, for the values that need no parser.
fn plain_value<'t>(field: &Field, text: &'t str) -> Option<PackedValue<'t>> {
    match field.field_type {
        _ if text == "null" => Some(PackedValue::Null),
        _ if field.default.is_some() => None,
        FieldType::Integer => text.parse().ok().map(PackedValue::Integer),
        FieldType::Foreign { .. } => {
            as_id(unquoted(text.strip_prefix("{\"id\":")?.strip_suffix('}')?.trim_ascii_start())?)
        }
        FieldType::String => {
            as_id(unquoted(text)?).or_else(|| plain_string(text).map(|_| PackedValue::Text(text.as_bytes())))
        }
        _ => None,
    }
}

/// Returns the content of a JSON string without escapes.
pub(crate) fn plain_string(text: &str) -> Option<&str> {
    unquoted(text).filter(|content| !content.as_bytes().contains(&b'\\'))
}

fn unquoted(text: &str) -> Option<&str> {
    text.strip_prefix('"')?.strip_suffix('"')
}

/// Returns the encoding of a UUID. Returns `None` for another spelling, because decoding would not give the same text.
fn as_id(text: &str) -> Option<PackedValue<'static>> {
    let hyphenated: &[u8; 36] = text.as_bytes().try_into().ok()?;
    // Of the characters of a UUID, only upper-case letters lack this bit.
    let is_lower_case = hyphenated.iter().fold(0x20, |bit, byte| bit & byte) != 0;
    Uuid::try_parse_ascii(hyphenated).ok().filter(|_| is_lower_case).map(PackedValue::Id)
}

/// Whether a value has the same JSON text as a default. False for all floats, because equal floats can have different
/// texts.
fn equals(literal: Literal, value: &Value) -> bool {
    let all = |values: &[Value], count: usize, same: &dyn Fn(usize, &Value) -> bool| {
        values.len() == count && values.iter().enumerate().all(|(at, value)| same(at, value))
    };
    match (literal, value) {
        (Literal::Str(text), Value::String(value)) => text == value,
        (Literal::Int(number), Value::Number(value)) => value.as_i64() == Some(number),
        (Literal::Bool(flag), Value::Bool(value)) => flag == *value,
        (Literal::Strs(texts), Value::Array(values)) => {
            all(values, texts.len(), &|at, value| value.as_str() == texts.get(at).copied())
        }
        (Literal::Ints(numbers), Value::Array(values)) => {
            all(values, numbers.len(), &|at, value| value.as_i64() == numbers.get(at).copied())
        }
        _ => false,
    }
}
