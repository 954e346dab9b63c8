//! Estimates the memory of a parsed JSON object that a cache or a queue keeps. Short values take ten times the length of their text.

use serde_json::Value;

use crate::Doc;

/// Memory in bytes of a member without its text: its name, its value and its hash, in a table that may be half empty.
const MEMBER_BYTES: usize = 2 * size_of::<(String, Value, u64)>();
/// Memory in bytes that the allocator may add to a text.
const ROUNDING_BYTES: usize = 16;

pub fn document_bytes(document: &Doc) -> usize {
    document.iter().map(|(name, value)| MEMBER_BYTES + text_bytes(name) + value_bytes(value)).sum()
}

pub fn text_bytes(text: &str) -> usize {
    text.len() + ROUNDING_BYTES
}

fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(text) => text_bytes(text),
        Value::Array(items) => items.capacity() * size_of::<Value>() + items.iter().map(value_bytes).sum::<usize>(),
        Value::Object(members) => document_bytes(members),
    }
}
