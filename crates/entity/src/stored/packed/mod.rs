//! A compact encoding of documents in memory.
//!
//! A route has about 500 bytes of JSON, of which four fifths are field names, nulls and defaults. In the packed
//! encoding each member begins with one byte that has the field's position in the declaration and the encoding of the
//! value. Null, the field's default and the entity's own id need no further bytes, an integer needs 4, a UUID 16, and
//! other values are JSON text. Decoding gives exactly the original JSON text. Only this process uses the encoding: stores
//! and peers receive JSON.
//!
//! A general compression algorithm would need a trained dictionary and far more time.

mod digest;
pub(crate) mod pack;

use std::fmt::Write;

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
/// The value follows as the `BinaryForm` of the field.
const BINARY: u8 = 3;

/// First byte of a member that the kind does not declare. Name and value follow as JSON text, terminated by `END`.
const UNDECLARED: u8 = u8::MAX;
/// Terminator of JSON text, which never contains this byte.
const END: u8 = 0;
/// Number of fields whose position fits into the first byte. Further fields are encoded as undeclared members.
const FIELDS_MAX: usize = 63;

/// An encoded document. It is an iterator over its members.
#[derive(Clone, Copy)]
pub(crate) struct Packed<'p> {
    pub(crate) kind: Kind,
    pub(crate) id: Uuid,
    pub(crate) bytes: &'p [u8],
}

/// A member of an encoded document.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Member<'p> {
    /// The position of the field in the declaration, and the value.
    Declared(u8, PackedValue<'p>),
    /// Name and value as JSON text.
    Undeclared(&'p [u8]),
}

/// The encoded value of a declared member.
#[derive(Clone, Copy, Hash, PartialEq)]
pub(crate) enum PackedValue<'p> {
    Null,
    Default,
    /// A UUID, or a foreign key `{"id": …}`.
    Id(Uuid),
    Integer(u32),
    /// JSON text. Bytes, so that only the members that are read are checked for UTF-8.
    Text(&'p [u8]),
}

/// What the encoding `BINARY` means for a field.
enum BinaryForm {
    /// The id of the entity, which is kept outside the document.
    OwnId,
    /// Four bytes.
    Integer,
    /// The 16 bytes of a UUID.
    Id,
}

impl<'p> Packed<'p> {
    /// Decodes the document to JSON text.
    pub(crate) fn to_json(self) -> String {
        let mut text = String::with_capacity(4 * self.bytes.len() + 256);
        text.push('{');
        for (at, member) in self.enumerate() {
            if at > 0 {
                text.push(',');
            }
            match member {
                Member::Declared(position, value) => {
                    let field = self.field(position);
                    text.extend(["\"", field.name, "\":"]);
                    value.write(&mut text, field);
                }
                Member::Undeclared(member) => text.push_str(as_text(member)),
            }
        }
        text.push('}');
        text
    }

    /// Decodes the declared members for which `is_selected` returns true, and all undeclared members.
    pub(crate) fn select(self, is_selected: impl Fn(&Field) -> bool) -> Doc {
        let mut doc = Doc::new();
        let mut text = String::new();
        for member in self {
            text.clear();
            match member {
                Member::Declared(position, value) if is_selected(self.field(position)) => {
                    let field = self.field(position);
                    value.write(&mut text, field);
                    doc.insert(field.name.to_owned(), serde_json::from_str(&text).unwrap_or_default());
                }
                Member::Declared(..) => {}
                Member::Undeclared(member) => {
                    text.extend(["{", as_text(member), "}"]);
                    doc.extend(serde_json::from_str::<Doc>(&text).unwrap_or_default());
                }
            }
        }
        doc
    }

    /// Returns the field and the value of a declared member.
    #[inline]
    pub(crate) fn member(mut self, name: &str) -> Option<(&'static Field, PackedValue<'p>)> {
        let (wanted, field) = declared_field(self.kind, name)?;
        self.find_map(|member| match member {
            Member::Declared(position, value) if position == wanted => Some((field, value)),
            Member::Declared(..) | Member::Undeclared(_) => None,
        })
    }

    /// Returns the JSON text of an undeclared member. The name must need no escapes.
    pub(crate) fn undeclared(self, name: &str) -> Option<&'p [u8]> {
        memchr::memchr(UNDECLARED, self.bytes)?;
        self.into_iter().find_map(|member| match member {
            Member::Declared(..) => None,
            Member::Undeclared(member) => member.get(1..)?.strip_prefix(name.as_bytes())?.strip_prefix(b"\":"),
        })
    }

    /// Whether the document has no value for a member, declared or not.
    pub(crate) fn is_absent_or_null(self, name: &str) -> bool {
        match self.member(name) {
            Some((_, value)) => value == PackedValue::Null,
            None => self.undeclared(name).is_none_or(|value| value == b"null"),
        }
    }

    /// Returns the members that are not one of the `ignored` fields.
    pub(crate) fn members_except(self, ignored: &[&str]) -> impl Iterator<Item = Member<'p>> {
        self.filter(move |member| !matches!(member, Member::Declared(at, _) if ignored.contains(&self.field(*at).name)))
    }

    /// Returns the field of a member that the iterator has returned.
    fn field(&self, position: u8) -> &'static Field {
        &self.kind.declaration().fields[usize::from(position)]
    }

    fn take_bytes<const LEN: usize>(&mut self) -> Option<[u8; LEN]> {
        let (taken, rest) = self.bytes.split_first_chunk()?;
        self.bytes = rest;
        Some(*taken)
    }

    /// Removes the text up to the next `END`, and returns it.
    fn take_text(&mut self) -> Option<&'p [u8]> {
        let (taken, rest) = self.bytes.split_at(memchr::memchr(END, self.bytes)?);
        self.bytes = rest.get(1..)?;
        Some(taken)
    }
}

impl<'p> Iterator for Packed<'p> {
    type Item = Member<'p>;

    #[inline(always)]
    fn next(&mut self) -> Option<Member<'p>> {
        let [first] = self.take_bytes()?;
        if first == UNDECLARED {
            return self.take_text().map(Member::Undeclared);
        }
        let field = self.kind.declaration().fields.get(usize::from(first / 4))?;
        let value = match first % 4 {
            NULL => PackedValue::Null,
            DEFAULT => PackedValue::Default,
            TEXT => PackedValue::Text(self.take_text()?),
            _ => match BinaryForm::of(field) {
                BinaryForm::OwnId => PackedValue::Id(self.id),
                BinaryForm::Integer => PackedValue::Integer(u32::from_le_bytes(self.take_bytes()?)),
                BinaryForm::Id => PackedValue::Id(Uuid::from_bytes(self.take_bytes()?)),
            },
        };
        Some(Member::Declared(first / 4, value))
    }
}

impl<'p> PackedValue<'p> {
    /// Returns the JSON text of a value that is encoded as such.
    pub(crate) fn text(self) -> Option<&'p str> {
        match self {
            Self::Text(text) => Some(as_text(text)),
            Self::Null | Self::Default | Self::Id(_) | Self::Integer(_) => None,
        }
    }

    /// Writes the value as JSON text.
    pub(crate) fn write(self, text: &mut String, field: &Field) {
        match self {
            Self::Null => text.push_str("null"),
            Self::Default => write_literal(text, field.default),
            Self::Id(id) => {
                let is_foreign = matches!(field.field_type, FieldType::Foreign { .. });
                text.push_str(if is_foreign { "{\"id\":\"" } else { "\"" });
                text.push_str(id.hyphenated().encode_lower(&mut Uuid::encode_buffer()));
                text.push_str(if is_foreign { "\"}" } else { "\"" });
            }
            Self::Integer(number) => _ = write!(text, "{number}"),
            Self::Text(value) => text.push_str(as_text(value)),
        }
    }
}

impl BinaryForm {
    #[inline]
    fn of(field: &Field) -> Self {
        match field.field_type {
            FieldType::Integer => Self::Integer,
            FieldType::String if field.name == "id" => Self::OwnId,
            _ => Self::Id,
        }
    }
}

/// Returns the position and the declaration of a field that is encoded by its position.
#[inline]
fn declared_field(kind: Kind, name: &str) -> Option<(u8, &'static Field)> {
    (0..).zip(kind.declaration().fields).take(FIELDS_MAX).find(|(_, field)| field.name == name)
}

fn as_text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap_or_default()
}

fn write_literal(text: &mut String, literal: Option<Literal>) {
    let _ = match literal {
        Some(Literal::Int(number)) => write!(text, "{number}"),
        Some(Literal::Bool(flag)) => write!(text, "{flag}"),
        Some(other) => write!(text, "{}", other.value()),
        None => Ok(()),
    };
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
