//! Reads the fields of a body that is a form.

use jsonschema::JsonType;
use tidegate_plugin_kit::decode::body::{has_foreign_charset, split_multipart};

use crate::request::rules::MediaRule;
use crate::request::sent::{SentValue, Unreadable, base_name, bounded, form_pairs};
use crate::schema::ValueShape;

/// The field in which a form states the charset of its other fields (RFC 7578 §4.6).
const CHARSET_FIELD: &str = "_charset_";
const FOREIGN_TEXT: &str = "has a field in another charset than UTF-8, or with a transfer encoding";

pub(super) fn urlencoded(body: &[u8], rule: &MediaRule, shape: &ValueShape<'_>) -> Result<SentValue, Unreadable> {
    form(form_pairs(body)?, rule, shape)
}

/// `parameters`: those of the `Content-Type`.
pub(super) fn multipart(
    body: &[u8],
    parameters: &str,
    rule: &MediaRule,
    shape: &ValueShape<'_>,
) -> Result<SentValue, Unreadable> {
    let (_, parts) = split_multipart(parameters, body).ok_or("is not valid multipart/form-data")?;
    let mut fields = Vec::new();
    for part in bounded(parts.iter())? {
        let name = String::from_utf8_lossy(&part.name).into_owned();
        let own = shape.member(if shape.declares(&name) { &name } else { base_name(&name) });
        let text = if own.is_file() || (own.expects(JsonType::Array) && own.items().is_file()) {
            // Only the length of a file can be wrong, and that counts bytes.
            "x".repeat(part.value.len())
        } else if own.is_untyped() || is_plain_text(&body[part.whole.start..part.value.start]) {
            String::from_utf8_lossy(&body[part.value.clone()]).into_owned()
        } else {
            return Err(FOREIGN_TEXT);
        };
        fields.push((name, text));
    }
    form(fields, rule, shape)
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
