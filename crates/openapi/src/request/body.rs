//! Reads the fields of a body that is a form.

use jsonschema::JsonType;
use tidegate_plugin_kit::decode::body::{MultipartPart, has_foreign_charset, split_multipart};

use crate::request::form_outline::FormGap;
use crate::request::rules::MediaRule;
use crate::request::sent::{SentValue, Unreadable, base_name, bounded, form_pairs};
use crate::schema::work::charge;
use crate::schema::{SchemaSet, ValueShape};

/// The field in which a form states the charset of its other fields (RFC 7578 §4.6).
const CHARSET_FIELD: &str = "_charset_";
/// Minimum length in bytes of the text that stands for a longer file.
const STAND_IN_BYTES_MIN: usize = 16;
const FOREIGN_TEXT: &str = "has a field in another charset than UTF-8, or with a transfer encoding";

pub(super) fn urlencoded(body: &[u8], rule: &MediaRule, shape: &ValueShape<'_>) -> Result<SentValue, Unreadable> {
    form(form_pairs(body)?, rule, shape)
}

/// `parameters`: those of the `Content-Type`. `gaps`: those of an outline for which `has_gaps_only_in_files` holds.
pub(super) fn multipart(
    body: &[u8],
    gaps: &[FormGap],
    parameters: &str,
    rule: &MediaRule,
    shape: &ValueShape<'_>,
    schemas: &SchemaSet,
) -> Result<SentValue, Unreadable> {
    let (_, parts) = split_multipart(parameters, body).ok_or("is not valid multipart/form-data")?;
    let mut fields = Vec::new();
    for (position, part) in bounded(parts.iter())?.into_iter().enumerate() {
        let name = String::from_utf8_lossy(&part.name).into_owned();
        let own = shape_of_field(shape, &name);
        let text = if is_file(&own) {
            let omitted_bytes: usize = gaps.iter().filter(|gap| is_within(gap, part)).map(|gap| gap.length).sum();
            stand_in(position, part.value.len() + omitted_bytes, schemas)
        } else if own.is_untyped() || is_plain_text(&body[part.whole.start..part.value.start]) {
            String::from_utf8_lossy(&body[part.value.clone()]).into_owned()
        } else {
            return Err(FOREIGN_TEXT);
        };
        fields.push((name, text));
    }
    form(fields, rule, shape)
}

/// Whether an outline is valid, and lacks nothing but the contents of files.
pub(super) fn has_gaps_only_in_files(
    outline: &[u8],
    gaps: &[FormGap],
    parameters: &str,
    shape: &ValueShape<'_>,
) -> bool {
    let Some((_, parts)) = split_multipart(parameters, outline) else { return false };
    gaps.iter().all(|gap| {
        let part = parts.iter().find(|part| is_within(gap, part));
        part.is_some_and(|part| is_file(&shape_of_field(shape, &String::from_utf8_lossy(&part.name))))
    })
}

fn is_within(gap: &FormGap, part: &MultipartPart) -> bool {
    (part.value.start..=part.value.end).contains(&gap.at)
}

fn shape_of_field<'s>(shape: &ValueShape<'s>, name: &str) -> ValueShape<'s> {
    shape.member(if shape.declares(name) { name } else { base_name(name) })
}

fn is_file(shape: &ValueShape<'_>) -> bool {
    shape.is_file() || (shape.expects(JsonType::Array) && shape.items().is_file())
}

/// Returns a short text that the schemas judge like a file. Only the length of a file can be wrong, and that counts bytes.
fn stand_in(position: usize, length: usize, schemas: &SchemaSet) -> String {
    if length <= STAND_IN_BYTES_MIN {
        return "x".repeat(length);
    }
    let length = schemas.shortest_like(length).max(STAND_IN_BYTES_MIN);
    charge(length / 16);

    // The position keeps two files apart for `uniqueItems`.
    let name = format!("x{position}");
    let padding = "x".repeat(length - name.len());
    name + &padding
}

fn form(fields: Vec<(String, String)>, rule: &MediaRule, shape: &ValueShape<'_>) -> Result<SentValue, Unreadable> {
    let mut form = SentValue::Members([].into());
    for (name, text) in fields {
        if name == CHARSET_FIELD && has_foreign_charset(format!("charset={text}").as_bytes()) {
            return Err(FOREIGN_TEXT);
        }
        form.add_field(shape, &name, text)?;
    }
    if let SentValue::Members(members) = &mut form {
        for (name, delimiter) in &rule.delimiters {
            members.get_mut(name).map_or(Ok(()), |value| value.split(&shape.member(name), *delimiter, false))?;
        }
    }
    Ok(form)
}

/// Whether the head of a part asks for no decoding, which some services would do and others not.
fn is_plain_text(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head).to_ascii_lowercase().replace("\r\n", "\n");
    let unfolded = head.replace("\n ", " ").replace("\n\t", " ");
    unfolded.lines().filter_map(|line| line.split_once(':')).all(|(name, value)| match name.trim() {
        "content-transfer-encoding" => matches!(value.trim(), "7bit" | "8bit" | "binary"),
        "content-type" => !has_foreign_charset(value.as_bytes()),
        _ => true,
    })
}
