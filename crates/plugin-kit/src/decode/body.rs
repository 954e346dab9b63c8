//! Fields of a request body, which is a form, JSON or multipart. For plugins that look up a parameter in the body.
//!
//! A body that cannot be parsed has no fields and is sent to the upstream unchanged. Removing a field from a multipart
//! body keeps all other parts byte for byte.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use memchr::memmem;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::entry::document::LoggedArguments;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value, form_without};
use tidegate_entity::Doc;

use crate::decode::content_coding::ContentCoding;
use crate::decode::json_object::{JsonObject, has_json_suffix};

/// The beginnings of the names of charsets in which ASCII characters have no other encoding and no other meaning.
const CHARSETS: [&str; 8] = ["utf-8", "utf8", "us-ascii", "ascii", "iso-8859-", "iso8859", "latin", "windows-125"];

/// Maximum length in bytes to which a body is decompressed. A longer one has no fields.
const DECODED_BYTES_MAX: usize = 1 << 20;

/// A parsed request body.
pub enum BodyFields {
    /// `application/x-www-form-urlencoded`, still encoded.
    Form(Bytes),
    /// `application/json`, if the body is an object.
    Json(Doc),
    /// `multipart/form-data`: the whole body and the positions of its parts.
    Multipart(Bytes, Vec<MultipartPart>),
}

/// One part of a multipart body, as byte ranges of the body.
pub struct MultipartPart {
    pub name: Vec<u8>,
    /// The whole part: from the start of its delimiter to the start of the next delimiter.
    pub whole: Range<usize>,
    /// The content, without headers and without the line break before the next delimiter.
    pub value: Range<usize>,
}

impl BodyFields {
    /// Parses `body`. `content_type` is the value of the `Content-Type` header. Returns `None` if bodies of this type
    /// have no fields or the body is malformed.
    pub fn parse(content_type: &[u8], body: &Bytes) -> Option<Self> {
        let content_type = String::from_utf8_lossy(content_type);
        let (media_type, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
        match media_type.trim().to_ascii_lowercase().as_str() {
            "application/x-www-form-urlencoded" => Some(Self::Form(body.clone())),
            "application/json" => serde_json::from_slice(body).ok().map(Self::Json),
            "multipart/form-data" => Some(Self::Multipart(body.clone(), split_multipart(parameters, body)?.1)),
            _ => None,
        }
    }

    /// Parses the body for the upstream, for calls of `value`. Of a JSON object only the strings at the top level are
    /// decoded, so that no other value, however deep, hides them. A repeated member is `Multiple`.
    pub fn of(exchange: &Exchange<'_>) -> Option<Self> {
        let body = &decompressed(exchange).or_else(|| forwarded_body(exchange).cloned())?;
        let content_type = exchange.header_bytes(&CONTENT_TYPE).next()?.to_vec();
        if !is_json(&content_type) {
            return Self::parse(&content_type, body);
        }
        let mut doc = Doc::new();
        for (name, text) in JsonObject::parse_tolerantly(body)?.members() {
            let Ok(name) = str::from_utf8(name) else { continue };
            let value = match &text[..] {
                _ if doc.contains_key(name) => Value::Array(Vec::new()),
                [b'[' | b'{', ..] => Value::Array(Vec::new()),
                _ => serde_json::from_slice(text).unwrap_or(Value::Bool(true)),
            };
            doc.insert(name.to_owned(), value);
        }
        Some(Self::Json(doc))
    }

    /// Returns the value of the field `name`.
    pub fn value(&self, name: &str) -> ParameterValue<'_> {
        match self {
            Self::Form(body) => form_value(body, name),
            Self::Json(doc) => match doc.get(name) {
                None | Some(Value::Null) => ParameterValue::Missing,
                Some(Value::String(text)) => ParameterValue::Text(Cow::Borrowed(text.as_bytes())),
                Some(Value::Bool(_) | Value::Number(_)) => ParameterValue::NotText,
                Some(Value::Array(_) | Value::Object(_)) => ParameterValue::Multiple,
            },
            Self::Multipart(body, parts) => {
                let named = parts.iter().filter(|part| part.name == name.as_bytes());
                ParameterValue::from_occurrences(
                    named.map(|part| ParameterValue::Text(Cow::Borrowed(&body[part.value.clone()]))),
                )
            }
        }
    }

    /// Returns all fields as a JSON object.
    pub fn into_json(self) -> Value {
        match self {
            Self::Form(body) => json!(LoggedArguments(&body)),
            Self::Json(doc) => Value::Object(doc),
            Self::Multipart(body, parts) => {
                let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
                parts.iter().map(|part| (text(&part.name[..]), text(&body[part.value.clone()]))).collect()
            }
        }
    }

    /// Returns the body without the field `name`, in its original format. JSON is encoded anew.
    pub fn without(self, name: &str) -> Bytes {
        match self {
            Self::Form(body) => form_without(&body, name).into(),
            Self::Json(mut doc) => {
                doc.shift_remove(name);
                Value::Object(doc).to_string().into()
            }
            Self::Multipart(body, parts) => {
                let mut rest = Vec::with_capacity(body.len());
                let mut kept_to = 0;
                for part in parts.iter().filter(|part| part.name == name.as_bytes()) {
                    rest.extend_from_slice(&body[kept_to..part.whole.start]);
                    kept_to = part.whole.end;
                }
                rest.extend_from_slice(&body[kept_to..]);
                rest.into()
            }
        }
    }
}

/// Returns the boundary of a multipart body and its parts. `parameters` is the part of the `Content-Type` header after
/// the media type, such as `boundary=x`. Returns `None` if the body is malformed. An empty body has no parts.
pub fn split_multipart<'a>(parameters: &'a str, body: &[u8]) -> Option<(Cow<'a, str>, Vec<MultipartPart>)> {
    let boundary = multipart_boundary(parameters)?;
    let parts = if body.is_empty() { Vec::new() } else { split_parts(body, &boundary)? };
    Some((boundary, parts))
}

/// Returns the boundary in the parameters of a `Content-Type`; `None` if the upstream might find another one there.
pub fn multipart_boundary(parameters: &str) -> Option<Cow<'_, str>> {
    let lower = parameters.to_ascii_lowercase();
    let is_name = |rest: &&str| rest.trim_start().starts_with(['=', '*']);
    parameter(parameters, "boundary").filter(|_| lower.split("boundary").skip(1).filter(is_name).count() == 1)
}

/// Returns the body for the upstream, with the edits of earlier plugins; `None` if it is too long for plugins.
pub fn forwarded_body<'e>(exchange: &'e Exchange<'_>) -> Option<&'e Bytes> {
    exchange.request_edits.body.as_ref().or(exchange.body.as_ref())
}

/// Whether a `Content-Type` states a charset in which a name may have another encoding than in ASCII.
pub fn has_foreign_charset(content_type: &[u8]) -> bool {
    let content_type = String::from_utf8_lossy(content_type).to_ascii_lowercase();
    let stated = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let mut charsets =
        stated.filter(|(name, _)| name.trim() == "charset").map(|(_, value)| value.trim().trim_matches('"'));
    charsets.any(|charset| !CHARSETS.iter().any(|known| charset.starts_with(known)))
}

/// Removes a field from the body for the upstream. The other members of a JSON object keep their text. A compressed body
/// that has the field is sent uncompressed.
pub fn remove_field(exchange: &mut Exchange<'_>, name: &str) {
    let content_type = exchange.header_bytes(&CONTENT_TYPE).next().map(<[u8]>::to_vec);
    let decoded = decompressed(exchange);
    let Some((body, content_type)) = decoded.as_ref().or(forwarded_body(exchange)).zip(content_type) else { return };
    let rest = if is_json(&content_type) {
        JsonObject::parse_tolerantly(body).and_then(|mut object| object.remove(name).map(|_| object.encode()))
    } else {
        BodyFields::parse(&content_type, body).map(|fields| fields.without(name))
    };
    if let Some(rest) = rest.filter(|rest| rest != body) {
        exchange.request_edits.body = Some(rest);
        if decoded.is_some() {
            exchange.request_edits.headers.remove(&CONTENT_ENCODING);
        }
    }
}

/// Returns the body for the upstream without its coding; `None` if it has none that can be removed.
fn decompressed(exchange: &Exchange<'_>) -> Option<Bytes> {
    let coding = ContentCoding::named(exchange.header_bytes(&CONTENT_ENCODING).next()?)?;
    coding.decode(forwarded_body(exchange)?, DECODED_BYTES_MAX).ok()?.map(Bytes::from)
}

fn is_json(content_type: &[u8]) -> bool {
    let media_type = content_type.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    has_json_suffix(media_type)
}

/// Splits a multipart body into its parts. Returns `None` if the closing delimiter is missing or a part has no name. Also
/// if the delimiter occurs anywhere else, such as after the closing one, or if the text before or after all parts names a
/// field: the upstream might find a further part there.
fn split_parts(body: &[u8], boundary: &str) -> Option<Vec<MultipartPart>> {
    let delimiter = ["--", boundary].concat();
    let mut parts = Vec::new();
    // The positions at which the current part's delimiter and headers start. `None` before the first delimiter.
    let mut open: Option<(usize, usize)> = None;
    let mut start = 0;
    // Delimiters start at the beginning of a line, so scanning line by line takes linear time, whatever the boundary
    // is.
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        let end = start + line.len();
        if let Some(rest) = line.strip_prefix(delimiter.as_bytes()) {
            let rest = rest.trim_ascii();
            if rest.is_empty() || rest == b"--" {
                if let Some((whole, content)) = open {
                    parts.push(read_part(body, whole, content, start)?);
                }
                if !rest.is_empty() {
                    let preamble = &body[..parts.first().map_or(start, |first| first.whole.start)];
                    let has_other_part = names_field(preamble) || names_field(&body[end..]);
                    let delimiters = memmem::find_iter(body, &delimiter).count();
                    return (!has_other_part && delimiters == parts.len() + 1).then_some(parts);
                }
                open = Some((start, end));
            }
        }
        start = end;
    }
    None
}

/// Whether a text has the header that makes a part a field. Django reads the text around the parts as further parts.
fn names_field(text: &[u8]) -> bool {
    const HEADER: &[u8] = b"content-disposition";
    text.windows(HEADER.len()).any(|window| window.eq_ignore_ascii_case(HEADER))
}

/// Reads the part whose delimiter starts at `whole` and whose headers start at `content`. The next delimiter starts at
/// `next`. Returns `None` unless the part has exactly one name: of several, the upstream might use another one.
fn read_part(body: &[u8], whole: usize, content: usize, next: usize) -> Option<MultipartPart> {
    let line_end = if body[..content].ends_with(b"\r\n") { "\r\n" } else { "\n" };
    let head_len = memmem::find(&body[content..next], line_end.repeat(2).as_bytes())?;
    let at = content + head_len + 2 * line_end.len();
    let head = String::from_utf8_lossy(&body[content..content + head_len]);
    let unfolded =
        [" ", "\t"].iter().fold(head.into_owned(), |head, blank| head.replace(&[line_end, blank].concat(), " "));
    let mut name = None;
    for line in unfolded.split(line_end) {
        // Parsers differ in whether a single CR or LF ends a line.
        if line.is_empty() || line.contains(['\r', '\n']) {
            return None;
        }
        if let Some((header, value)) = line.split_once(':')
            && header.trim().eq_ignore_ascii_case("content-disposition")
        {
            let parameters = value.split_once(';')?.1;
            let names = all_parameters(parameters)
                .filter(|(key, _)| key.split('*').next().is_some_and(|key| key.eq_ignore_ascii_case("name")));
            if name.is_some() || names.count() != 1 {
                return None;
            }
            // Beside a `filename`, some parsers replace an empty name by that.
            let is_only_empty_name = parameters.trim() == "name=\"\"";
            name = Some(if is_only_empty_name { Cow::Borrowed("") } else { parameter(parameters, "name")? });
        }
    }
    let value = body[at..next].strip_suffix(b"\n").unwrap_or_default();
    let value = value.strip_suffix(b"\r").unwrap_or(value);
    Some(MultipartPart { name: name?.into_owned().into_bytes(), whole: whole..next, value: at..at + value.len() })
}

/// Returns the value of the parameter `wanted` of a header value such as `; a=b; c="d"`. Returns `None` if it is
/// missing or empty.
fn parameter<'a>(parameters: &'a str, wanted: &str) -> Option<Cow<'a, str>> {
    let is_wanted = |(name, value): &(&str, Cow<'_, str>)| name.eq_ignore_ascii_case(wanted) && !value.is_empty();
    all_parameters(parameters).find(is_wanted).map(|(_, value)| value)
}

/// Returns the names and values of the parameters of a header value, up to the first malformed one.
fn all_parameters(mut parameters: &str) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
    std::iter::from_fn(move || {
        let (name, rest) = parameters.split_once('=')?;
        // A parameter without a value may precede the name.
        let name = name.rsplit(';').next().unwrap_or(name).trim();
        let (value, rest) = match rest.trim_start().strip_prefix('"') {
            Some(quoted) => unquote(quoted)?,
            None => {
                let end = rest.find(';').unwrap_or(rest.len());
                (Cow::Borrowed(rest[..end].trim()), &rest[end..])
            }
        };
        parameters = rest;
        Some((name, value))
    })
}

/// Returns the unescaped text before the closing quote, and the rest after the quote. `quoted` begins after the opening
/// quote. Returns `None` if the closing quote is missing.
fn unquote(quoted: &str) -> Option<(Cow<'_, str>, &str)> {
    let end = quoted.find(['"', '\\'])?;
    if quoted.as_bytes()[end] == b'"' {
        return Some((Cow::Borrowed(&quoted[..end]), &quoted[end + 1..]));
    }
    let mut text = String::new();
    let mut characters = quoted.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Some((Cow::Owned(text), &quoted[at + 1..])),
            '\\' => text.extend(characters.next().map(|(_, escaped)| escaped)),
            _ => text.push(character),
        }
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const MULTIPART: &str = "multipart/form-data; boundary=\"b b\"";

    fn text(value: &str) -> ParameterValue<'_> {
        ParameterValue::Text(Cow::Borrowed(value.as_bytes()))
    }

    fn multipart(parts: &[(&str, &str)]) -> Bytes {
        let parts = parts.iter().map(|(name, value)| {
            format!("--b b\r\nContent-Disposition: form-data; name=\"{name}\"\r\nX: y\r\n\r\n{value}\r\n")
        });
        (parts.collect::<String>() + "--b b--\r\n").into()
    }

    #[test]
    fn each_format_has_its_fields() {
        let check = |content_type: &str, body: &str, expected: ParameterValue| {
            let fields = BodyFields::parse(content_type.as_bytes(), &body.to_owned().into());
            let given = fields.as_ref().map_or(ParameterValue::Missing, |fields| fields.value("k"));
            assert_eq!(given, expected, "{content_type} {body}");
        };
        check("application/x-www-form-urlencoded", "a=1&k=v", text("v"));
        check("Application/JSON; charset=utf-8", r#"{"k":"v"}"#, text("v"));
        check("application/json", r#"{"k":["v"]}"#, ParameterValue::Multiple);
        check("application/json", r#"{"k":7}"#, ParameterValue::NotText);
        check("application/json", r#"{"k":null}"#, ParameterValue::Missing);
        check("application/json", "[1]", ParameterValue::Missing);
        check("application/json", "{broken", ParameterValue::Missing);
        check("text/plain", "k=v", ParameterValue::Missing);
        check(MULTIPART, str::from_utf8(&multipart(&[("a", "x\r\ny"), ("k", "v")])).unwrap(), text("v"));
        check(MULTIPART, str::from_utf8(&multipart(&[("k", "v"), ("k", "v")])).unwrap(), ParameterValue::Multiple);
        check(MULTIPART, "--b b\r\nContent-Disposition: form-data; name=k\r\n\r\nv", ParameterValue::Missing);
        check("multipart/form-data", "--\r\n", ParameterValue::Missing);
    }

    #[test]
    fn a_field_is_removed_in_the_format_of_the_body() {
        let check = |content_type: &str, body: Bytes, expected: Bytes| {
            assert_eq!(BodyFields::parse(content_type.as_bytes(), &body).unwrap().without("k"), expected);
        };
        check("application/x-www-form-urlencoded", "a=1&k=v&b".into(), "a=1&b=".into());
        check("application/json", r#"{"b":1,"k":"v","a":[2]}"#.into(), r#"{"b":1,"a":[2]}"#.into());
        check(MULTIPART, multipart(&[("a", "1"), ("k", "v"), ("b", "")]), multipart(&[("a", "1"), ("b", "")]));
        check(MULTIPART, multipart(&[("k", "v")]), multipart(&[]));
        check(MULTIPART, multipart(&[("a", "1")]), multipart(&[("a", "1")]));
    }

    #[test]
    fn a_hidden_credential_leaves_the_other_json_members_unchanged() {
        let body = r#"{"id":123456789012345678901234567890,"k":"v","x":1e400}"#;
        let mut fixture = crate::testing::ExchangeFixture::get("/").with_body("application/json", body);
        remove_field(&mut fixture.exchange(), "k");
        assert_eq!(fixture.request_edits.body.unwrap(), r#"{"id":123456789012345678901234567890,"x":1e400}"#);
    }

    #[test]
    fn all_fields_are_returned_as_json() {
        let check = |content_type: &str, body: Bytes, expected: Value| {
            assert_eq!(BodyFields::parse(content_type.as_bytes(), &body).unwrap().into_json(), expected);
        };
        check("application/x-www-form-urlencoded", "a=1&k&a=%32".into(), json!({"a": ["1", "2"], "k": true}));
        check("application/json", r#"{"a":[1]}"#.into(), json!({"a": [1]}));
        check(MULTIPART, multipart(&[("a", "1"), ("b", "")]), json!({"a": "1", "b": ""}));
    }

    #[test]
    fn quoted_parameters_are_unescaped() {
        let check = |parameters: &str, expected: Option<&str>| {
            assert_eq!(parameter(parameters, "name").as_deref(), expected, "{parameters}");
        };
        check(" no-value; NAME = \"a\"; x=1", Some("a"));
        check(" NAME=\"a\\\"b\"; x=1", Some("a\"b"));
        check(" filename=\"x; name=y\"; name=z", Some("z"));
        check(" name=\"open", None);
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bodies_do_not_panic(content_type in ".{0,40}", body in proptest::collection::vec(0u8..=255, 0..200)) {
            let body = Bytes::from(body);
            for content_type in [content_type.as_str(), "multipart/form-data; boundary=-", "application/json"] {
                if let Some(fields) = BodyFields::parse(content_type.as_bytes(), &body) {
                    fields.value("k");
                    fields.without("k");
                }
            }
        }
    }
}
