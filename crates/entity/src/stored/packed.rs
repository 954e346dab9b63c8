//! A compact encoding of documents in memory.
//!
//! A route has about 500 bytes of JSON, of which four fifths are field names, nulls and defaults. In the packed
//! encoding each member begins with one byte that has the field's position in the declaration and the encoding of the
//! value. Null and the field's default need no further bytes, a UUID needs 16, and other values are JSON text. Decoding
//! gives exactly the original JSON text. Only this process uses the encoding: stores and peers receive JSON.
//!
//! A general compression algorithm would need a trained dictionary and far more time.

use std::borrow::Cow;
use std::fmt::Write;

use serde_json::Value;
use siphasher::sip128::SipHasher13;
use uuid::Uuid;

use crate::declare::{Field, FieldType, Literal};
use crate::doc::Doc;
use crate::kind::Kind;

// The first byte of a member is 4 × the field's position in the declaration + one of these four encodings.

/// The value is null.
const NULL: u8 = 0;
/// The value is the default of the field.
const DEFAULT: u8 = 1;
/// The value follows as JSON text, terminated by `END`.
const TEXT: u8 = 2;
/// The value is a UUID, or a foreign key `{"id": …}`. The 16 bytes of the UUID follow.
const ID: u8 = 3;

/// First byte of a member that the kind does not declare. Name and value follow as JSON text, terminated by `END`.
const UNDECLARED: u8 = u8::MAX;
/// Terminator of JSON text, which never contains this byte.
const END: u8 = 0;
/// Number of fields whose position fits into the first byte. Further fields are encoded as undeclared members.
const FIELDS_MAX: usize = 63;

/// Encodes a document.
pub(crate) fn pack(kind: Kind, doc: &Doc) -> Box<[u8]> {
    let mut packed = Vec::with_capacity(256);
    for (name, value) in doc {
        let field = kind.fields.iter().take(FIELDS_MAX).enumerate().find(|(_, field)| field.name == name);
        let Some((Ok(position), field)) = field.map(|(at, field)| (u8::try_from(at), field)) else {
            packed.push(UNDECLARED);
            push_json(&mut packed, name);
            packed.push(b':');
            push_json(&mut packed, value);
            packed.push(END);
            continue;
        };
        let mut start_member = |encoding: u8| packed.push(position * 4 + encoding);
        if value.is_null() {
            start_member(NULL);
        } else if field.default.is_some_and(|default| equals(default, value)) {
            start_member(DEFAULT);
        } else if let Some(id) = as_id(field, value) {
            start_member(ID);
            packed.extend(id.as_bytes());
        } else {
            start_member(TEXT);
            push_json(&mut packed, value);
            packed.push(END);
        }
    }
    packed.into()
}

/// Decodes a document to JSON text.
pub(crate) fn to_json(kind: Kind, packed: &[u8]) -> String {
    let mut text = String::with_capacity(4 * packed.len() + 256);
    text.push('{');
    for (at, member) in (Members { kind, packed }).enumerate() {
        if at > 0 {
            text.push(',');
        }
        match member {
            Member::Declared(field, value) => {
                let _ = write!(text, "\"{}\":", field.name);
                value.write(&mut text, field);
            }
            Member::Undeclared(member) => text.push_str(member),
        }
    }
    text.push('}');
    text
}

/// Decodes the declared members for which `is_selected` returns true, and all undeclared members.
pub(crate) fn select(kind: Kind, packed: &[u8], is_selected: impl Fn(&Field) -> bool) -> Doc {
    let mut doc = Doc::new();
    let mut text = String::new();
    for member in (Members { kind, packed }) {
        text.clear();
        match member {
            Member::Declared(field, value) if is_selected(field) => {
                value.write(&mut text, field);
                doc.insert(field.name.to_owned(), serde_json::from_str(&text).unwrap_or_default());
            }
            Member::Declared(..) => {}
            Member::Undeclared(member) => {
                let _ = write!(text, "{{{member}}}");
                doc.extend(serde_json::from_str::<Doc>(&text).unwrap_or_default());
            }
        }
    }
    doc
}

/// Returns the JSON text of a declared member that is neither null, nor its default, nor a UUID. Decodes no other member.
pub(crate) fn text_of<'p>(kind: Kind, mut packed: &'p [u8], name: &str) -> Option<&'p str> {
    let fields = kind.declaration().fields;
    loop {
        let (&first, rest) = packed.split_first()?;
        packed = rest;
        match first % 4 {
            NULL | DEFAULT => {}
            ID if first != UNDECLARED => packed = packed.get(16..)?,
            TEXT if fields.get(usize::from(first / 4))?.name == name => return Some(take_text(&mut packed)),
            _ => packed = packed.get(memchr::memchr(END, packed)? + 1..)?,
        }
    }
}

/// Returns the encoding of each member that is not one of the `ignored` fields.
pub(crate) fn members_except<'p>(
    kind: Kind,
    packed: &'p [u8],
    ignored: &'p [&'p str],
) -> impl Iterator<Item = &'p [u8]> {
    let mut rest = Members { kind, packed };
    let next = move || {
        let start = rest.packed;
        let is_ignored = matches!(rest.next()?, Member::Declared(field, _) if ignored.contains(&field.name));
        Some((!is_ignored).then(|| &start[..start.len() - rest.packed.len()]))
    };
    std::iter::from_fn(next).flatten()
}

/// Returns a hash of a document. It does not depend on the order of members, which PostgreSQL changes.
pub(crate) fn digest(kind: Kind, packed: &[u8]) -> u128 {
    let mut rest = Members { kind, packed };
    let mut members: Vec<Cow<'_, [u8]>> = Vec::with_capacity(32);
    loop {
        let start = rest.packed;
        let Some(member) = rest.next() else { break };
        let encoded = &start[..start.len() - rest.packed.len()];
        members.push(match member {
            Member::Declared(_, PackedValue::Text(value)) if value.contains('{') => {
                Cow::Owned([&encoded[..1], sorted(value).as_bytes()].concat())
            }
            Member::Undeclared(member) => Cow::Owned(sorted(&format!("{{{member}}}")).into_bytes()),
            Member::Declared(..) => Cow::Borrowed(encoded),
        });
    }
    members.sort_unstable();
    SipHasher13::new().hash(&members.concat()).as_u128()
}

/// Returns a JSON text with the members of all objects in alphabetical order.
fn sorted(text: &str) -> String {
    let mut value: Value = serde_json::from_str(text).unwrap_or_default();
    value.sort_all_objects();
    value.to_string()
}

/// Iterator over the members of an encoded document.
struct Members<'p> {
    kind: Kind,
    packed: &'p [u8],
}

/// A member of an encoded document.
enum Member<'p> {
    Declared(&'static Field, PackedValue<'p>),
    /// Name and value as JSON text.
    Undeclared(&'p str),
}

/// The encoded value of a declared member.
enum PackedValue<'p> {
    Null,
    Default,
    Id(Uuid),
    Text(&'p str),
}

impl<'p> Iterator for Members<'p> {
    type Item = Member<'p>;

    fn next(&mut self) -> Option<Member<'p>> {
        let (&first, rest) = self.packed.split_first()?;
        self.packed = rest;
        if first == UNDECLARED {
            return Some(Member::Undeclared(take_text(&mut self.packed)));
        }
        let field = self.kind.declaration().fields.get(usize::from(first / 4))?;
        let value = match first % 4 {
            NULL => PackedValue::Null,
            DEFAULT => PackedValue::Default,
            ID => {
                let (bytes, rest) = self.packed.split_first_chunk()?;
                self.packed = rest;
                PackedValue::Id(Uuid::from_bytes(*bytes))
            }
            _ => PackedValue::Text(take_text(&mut self.packed)),
        };
        Some(Member::Declared(field, value))
    }
}

impl PackedValue<'_> {
    /// Writes the value as JSON text.
    fn write(&self, text: &mut String, field: &Field) {
        let _ = match (self, field.field_type) {
            (PackedValue::Null, _) => write!(text, "null"),
            (PackedValue::Default, _) => field.default.map_or(Ok(()), |default| write_literal(text, default)),
            (PackedValue::Id(id), FieldType::Foreign { .. }) => write!(text, "{{\"id\":\"{id}\"}}"),
            (PackedValue::Id(id), _) => write!(text, "\"{id}\""),
            (PackedValue::Text(value), _) => write!(text, "{value}"),
        };
    }
}

fn push_json(packed: &mut Vec<u8>, value: &(impl serde::Serialize + ?Sized)) {
    // Writing a JSON value to memory cannot fail.
    let _ = serde_json::to_writer(packed, value);
}

/// Removes the text up to the next `END` from `packed` and returns it.
fn take_text<'p>(packed: &mut &'p [u8]) -> &'p str {
    let len = memchr::memchr(END, packed).unwrap_or(packed.len());
    let (taken, rest) = packed.split_at(len);
    *packed = rest.get(1..).unwrap_or_default();
    std::str::from_utf8(taken).unwrap_or_default()
}

/// Returns the UUID in a string or in a foreign key `{"id": …}`. Returns `None` when decoding would not give the same
/// text: for another spelling of the UUID, and for a foreign key with more members.
fn as_id(field: &Field, value: &Value) -> Option<Uuid> {
    let text = match (&field.field_type, value) {
        (FieldType::Foreign { .. }, Value::Object(doc)) if doc.len() == 1 => doc.get("id")?.as_str()?,
        (FieldType::String, Value::String(text)) => text,
        _ => return None,
    };
    let id = Uuid::try_parse(text).ok()?;
    (*id.hyphenated().encode_lower(&mut Uuid::encode_buffer()) == *text).then_some(id)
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

fn write_literal(text: &mut String, literal: Literal) -> std::fmt::Result {
    match literal {
        Literal::Int(number) => write!(text, "{number}"),
        Literal::Bool(flag) => write!(text, "{flag}"),
        other => write!(text, "{}", other.value()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Encodes and decodes a document, compares the results, and returns the encoded length.
    fn check(kind: Kind, doc: &Value) -> usize {
        let packed = pack(kind, doc.as_object().unwrap());
        assert_eq!(to_json(kind, &packed), doc.to_string());
        let tree: Doc = serde_json::from_str(&doc.to_string()).unwrap();
        assert_eq!(select(kind, &packed, |_| true), tree);
        let unnamed = tree.into_iter().filter(|(name, _)| name != "name" || kind.field("name").is_none());
        assert_eq!(select(kind, &packed, |field| field.name != "name"), unnamed.collect());
        packed.len()
    }

    #[test]
    fn decoding_gives_the_original_json_text() {
        let id = "00000000-0000-0000-0000-00000000000a";
        for doc in [
            json!({}),
            json!({"id": id, "name": "a\u{0}\"b", "paths": ["/a", "/é"], "hosts": null}),
            json!({"service": {"id": id}, "methods": [], "strip_path": true, "preserve_host": true}),
            json!({"service": {"id": id, "name": "x"}, "protocols": ["http", "https"], "name": id}),
            json!({"id": "00000000-0000-0000-0000-00000000000A", "name": "00000000000000000000000000000001"}),
            json!({"protocols": ["https", "http"], "https_redirect_status_code": 426, "regex_priority": 0.0}),
            json!({"newer \"field\"": {"a": [1.5, null]}, "name": "after it", "": 1e300}),
        ] {
            for kind in Kind::all() {
                check(*kind, &doc);
            }
            check(Kind::named_or_unknown("things_of_a_newer_program").unwrap(), &doc);
        }
    }

    #[test]
    fn the_digest_does_not_depend_on_the_order_of_members() {
        let digest = |text: &str| {
            let packed = pack(Kind::PLUGINS, &serde_json::from_str(text).unwrap());
            super::digest(Kind::PLUGINS, &packed)
        };
        let document =
            digest(r#"{"name": "a", "tags": ["x", "y"], "config": {"b": 1, "c": [{"d": 2, "e": 3}]}, "new": 4}"#);
        let same = r#"{"new": 4, "config": {"c": [{"e": 3, "d": 2}], "b": 1}, "tags": ["x", "y"], "name": "a"}"#;
        assert_eq!(digest(same), document);
        for (from, to) in [("4", "5"), ("3", "4"), (r#""x", "y""#, r#""y", "x""#), (r#""a""#, "null"), ("b", "f")] {
            assert_ne!(digest(&same.replacen(from, to, 1)), document, "{from}");
        }
    }

    #[test]
    fn nulls_and_defaults_take_one_byte() {
        let mut doc = Doc::new();
        for field in Kind::ROUTES.fields {
            doc.insert(field.name.to_owned(), field.default.map_or(Value::Null, |default| default.value()));
        }
        assert_eq!(check(Kind::ROUTES, &Value::Object(doc)), Kind::ROUTES.fields.len());
    }

    proptest! {
        #[test]
        fn decoding_gives_any_original_document(
            members in prop::collection::vec((0..80_usize, ".{0,3}", any::<i64>(), any::<f64>(), 0..8_u8), 0..12),
        ) {
            for kind in Kind::all() {
                let mut doc = Doc::new();
                for (at, string, integer, number, form) in &members {
                    let field = kind.fields.get(*at);
                    let value = match form {
                        0 => Value::Null,
                        1 => json!(integer),
                        2 => json!(number),
                        3 => json!([string]),
                        4 => json!({ "id": Uuid::from_u128(integer.unsigned_abs().into()) }),
                        5 => json!(Uuid::from_u128(integer.unsigned_abs().into())),
                        6 => field.and_then(|field| field.default).map_or(Value::Null, |default| default.value()),
                        _ => json!(string),
                    };
                    doc.insert(field.map_or_else(|| string.clone(), |field| field.name.to_owned()), value);
                }
                check(*kind, &Value::Object(doc));
            }
        }
    }
}
