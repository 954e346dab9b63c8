//! Estimates how much memory a message takes while it is converted to or from JSON. That can be two hundred times its
//! length.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Value};

/// A message of at most this many bytes is estimated by its length alone.
const SHORT_MESSAGE_BYTES_MAX: usize = 4 << 10;
/// Number of copies of the texts in a message: decoded, as JSON, and in the response.
const TEXT_COPIES: usize = 3;
/// Memory in bytes of the first node of a message's map of fields, and the number of fields that it holds.
const NODE_BYTES: usize = 768;
const NODE_FIELDS: usize = 11;
/// Memory in bytes of a field beyond the first node, of an element of a list, and of an entry of a map.
const FIELD_BYTES: usize = 128;
const ELEMENT_BYTES: usize = size_of::<Value>() + 8;
const ENTRY_BYTES: usize = 256;
/// Length in bytes of a member in JSON. Fields that are not set are written too.
const MEMBER_BYTES: usize = 16;
/// Memory in bytes of a JSON value that becomes a `google.protobuf.Value`, which is a message, or two.
const DYNAMIC_VALUE_BYTES: usize = 1_500;
/// A request with at most this many JSON values needs no reservation.
const FEW_VALUES_MAX: usize = 500;
/// The depth from which prost refuses a message.
const DEPTH_MAX: usize = 100;

/// Returns the memory in bytes that a message of this many JSON values can take beyond what is reserved for any request.
pub(super) fn reading_bytes(descriptor: &MessageDescriptor, values: usize) -> usize {
    if values > FEW_VALUES_MAX && can_hold_any_json(descriptor) { values * DYNAMIC_VALUE_BYTES } else { 0 }
}

fn can_hold_any_json(descriptor: &MessageDescriptor) -> bool {
    let mut reached = vec![descriptor.clone()];
    let mut position = 0;
    while let Some(message) = reached.get(position).cloned() {
        for inner in message.fields().filter_map(|field| field.kind().as_message().cloned()) {
            if !reached.contains(&inner) {
                reached.push(inner);
            }
        }
        position += 1;
    }
    reached.iter().any(|message| matches!(message.full_name(), "google.protobuf.Value" | "google.protobuf.Any"))
}

/// Returns the memory in bytes for writing a message as JSON. Of an invalid message, the valid start counts.
pub(super) fn translation_bytes(descriptor: &MessageDescriptor, encoded: &[u8]) -> usize {
    let mut bytes = TEXT_COPIES * encoded.len();
    if encoded.len() > SHORT_MESSAGE_BYTES_MAX {
        add_message(&mut bytes, descriptor, encoded, 0);
    }
    bytes
}

fn add_message(bytes: &mut usize, descriptor: &MessageDescriptor, mut encoded: &[u8], depth: usize) -> Option<()> {
    let is_any = descriptor.full_name() == "google.protobuf.Any";
    *bytes += match encoded {
        _ if descriptor.is_map_entry() => ENTRY_BYTES,
        [] => descriptor.fields().len() * MEMBER_BYTES,
        _ => descriptor.fields().len() * MEMBER_BYTES + NODE_BYTES,
    };

    let mut single_fields = 0;
    let mut type_of_any = None;
    while !encoded.is_empty() && depth < DEPTH_MAX {
        let (number, content) = take_field(&mut encoded)?;
        let field = descriptor.get_field(number);
        *bytes += match &field {
            None => FIELD_BYTES,
            Some(field) if field.is_list() => elements(field, content) * ELEMENT_BYTES,
            Some(field) if field.is_map() => 0,
            Some(_) => {
                single_fields += 1;
                if single_fields > NODE_FIELDS { FIELD_BYTES } else { 0 }
            }
        };

        // `Any` has the URL of a type, and then a message of that type.
        let inner = match field.map(|field| field.kind()) {
            Some(Kind::Message(inner)) => Some(inner),
            Some(Kind::String) if is_any => {
                let name = str::from_utf8(content?).ok()?.rsplit('/').next()?;
                type_of_any = descriptor.parent_pool().get_message_by_name(name);
                None
            }
            _ => type_of_any.take(),
        };
        if let Some(inner) = inner {
            add_message(bytes, &inner, content.unwrap_or_default(), depth + 1);
        }
    }
    Some(())
}

/// Removes the first field. Returns its number, and its content if it has a length.
fn take_field<'a>(encoded: &mut &'a [u8]) -> Option<(u32, Option<&'a [u8]>)> {
    let (number, wire_type) = decode_key(encoded).ok()?;
    let length = match wire_type {
        WireType::Varint => decode_varint(encoded).map(|_| 0).ok()?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(decode_varint(encoded).ok()?).ok()?,
        WireType::StartGroup | WireType::EndGroup => 0,
    };
    let content = encoded.split_off(..length)?;
    Some((number, (wire_type == WireType::LengthDelimited).then_some(content)))
}

/// Returns the number of elements in one occurrence of a repeated field. Numbers can be packed into one.
fn elements(field: &FieldDescriptor, content: Option<&[u8]>) -> usize {
    let Some(packed) = content else { return 1 };
    match field.kind() {
        Kind::String | Kind::Bytes | Kind::Message(_) => 1,
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => packed.len() / 4,
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => packed.len() / 8,
        // The last byte of a varint has no high bit.
        _ => packed.iter().filter(|byte| byte.is_ascii()).count(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use prost::Message;
    use prost_reflect::DynamicMessage;
    use serde_json::json;

    use super::*;
    use crate::transform::transcoding::tests::load;

    const PROTO: &str = r#"syntax = "proto3"; import "google/protobuf/any.proto";
        message Row { int32 id = 1; }
        message Page { repeated Row rows = 1; repeated int32 numbers = 2; string text = 3; google.protobuf.Any any = 4; }
        service Pages { rpc Get(Row) returns (Page); }"#;
    const COUNT: usize = 10_000;

    #[test]
    fn values_of_a_request_count_only_if_they_can_become_messages() {
        let file = load(&[("pages.proto", PROTO)]).unwrap();
        let method = file.method(b"/Pages/Get").unwrap();
        let bytes = [method.input(), method.output()].map(|message| reading_bytes(&message, COUNT));
        assert_eq!(bytes, [0, COUNT * DYNAMIC_VALUE_BYTES]);
    }

    #[test]
    fn messages_and_numbers_count_wherever_they_are_and_text_only_by_its_length() {
        let file = load(&[("pages.proto", PROTO)]).unwrap();
        let page = file.method(b"/Pages/Get").unwrap().output();
        let bytes_for_each = |members: serde_json::Value| {
            let encoded = DynamicMessage::deserialize(page.clone(), members).unwrap().encode_to_vec();
            translation_bytes(&page, &encoded) / COUNT
        };

        let rows = vec![json!({"id": 1}); COUNT];
        assert!((NODE_BYTES..2 * NODE_BYTES).contains(&bytes_for_each(json!({"rows": rows}))));
        assert!(bytes_for_each(json!({"any": {"@type": "type.googleapis.com/Page", "rows": rows}})) > NODE_BYTES);
        assert_eq!(bytes_for_each(json!({"numbers": vec![300; COUNT]})), ELEMENT_BYTES + 2 * TEXT_COPIES);
        assert_eq!(bytes_for_each(json!({"text": "x".repeat(COUNT)})), TEXT_COPIES);
    }
}
