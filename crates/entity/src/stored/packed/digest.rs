//! The hash of a packed document.
//!
//! Stored rollouts contain it, and peers compare it, so its input is a format of its own that never changes: the members
//! in sorted order, each encoded as in a packed document, but with integers as text and with the entity's own id.

use std::ops::Range;

use serde_json::Value;
use siphasher::sip128::SipHasher13;
use smallvec::SmallVec;

use crate::stored::packed::{BINARY, DEFAULT, END, Member, NULL, Packed, PackedValue, TEXT, as_text};

impl Packed<'_> {
    /// Returns a hash of the document. It does not depend on the order of members, which PostgreSQL changes.
    pub(crate) fn digest(self) -> u128 {
        // Room for the members in their order, and again in sorted order.
        let mut bytes = Vec::with_capacity(2 * self.bytes.len() + 128);
        let mut members = SmallVec::<[Range<usize>; 32]>::new();
        for member in self {
            let start = bytes.len();
            write_member(&mut bytes, member);
            members.push(start..bytes.len());
        }

        // The first bytes differ, unless both members are undeclared.
        members.sort_unstable_by(|one, other| {
            bytes[one.start].cmp(&bytes[other.start]).then_with(|| bytes[one.clone()].cmp(&bytes[other.clone()]))
        });
        let start = bytes.len();
        for member in members {
            bytes.extend_from_within(member);
        }
        SipHasher13::new().hash(&bytes[start..]).as_u128()
    }
}

fn write_member(bytes: &mut Vec<u8>, member: Member<'_>) {
    let (first, value) = match member {
        Member::Declared(position, value) => (position * 4, value),
        Member::Undeclared(member) => return write_sorted(bytes, &format!("{{{}}}", as_text(member))),
    };
    match value {
        PackedValue::Null => bytes.push(first + NULL),
        PackedValue::Default => bytes.push(first + DEFAULT),
        PackedValue::Id(id) => {
            bytes.push(first + BINARY);
            bytes.extend_from_slice(id.as_bytes());
        }
        PackedValue::Integer(number) => {
            bytes.push(first + TEXT);
            let _ = serde_json::to_writer(&mut *bytes, &number);
            bytes.push(END);
        }
        PackedValue::Text(text) if text.contains(&b'{') => {
            bytes.push(first + TEXT);
            write_sorted(bytes, as_text(text));
        }
        PackedValue::Text(text) => {
            bytes.push(first + TEXT);
            bytes.extend_from_slice(text);
            bytes.push(END);
        }
    }
}

/// Writes a JSON text with the members of all objects in alphabetical order.
fn write_sorted(bytes: &mut Vec<u8>, text: &str) {
    let mut value: Value = serde_json::from_str(text).unwrap_or_default();
    value.sort_all_objects();
    let _ = serde_json::to_writer(bytes, &value);
}
