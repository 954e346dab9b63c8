//! Parses request bodies into documents: JSON, URL-encoded forms and multipart forms.
//!
//! JSON values keep their types. The values of a form are text; the declaration of the entity converts them later
//! (`ParsedBody::into_entity_doc`). The number of form arguments is limited here, the size of bodies in `server.rs`.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::stream;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use multer::Multipart;
use serde_json::Value;
use tidegate_base::pace;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::syntax::bounded_tree::TreeReader;
use tidegate_entity::syntax::saved_text;
use tidegate_entity::validate::form::{self, FormPairs};
use tidegate_entity::{Doc, Kind};

use crate::query::ARGUMENTS_MAX;
use crate::raw_condition;
use crate::reply::{self, Reply};

/// Memory that the parsed JSON of an entity may take, in bytes for each byte of the text and in addition to
/// `TREE_BYTES_MIN`. The config of a plugin takes about three.
const TREE_BYTES_PER_BYTE: usize = 8;
/// Memory in bytes that any parsed JSON body may take, however short its text is.
const TREE_BYTES_MIN: usize = 4 * 1024 * 1024;

/// Maximum number of names that `ParsedBody::field_names` returns.
const FIELD_NAMES_MAX: usize = 100;

/// Media type of a request body. As in Kong, only the beginning of `Content-Type` is compared, and case matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaType {
    Json,
    Form,
    Multipart,
    /// Accepted by `/config` only.
    Yaml,
    /// The request has neither a `Content-Type` nor a body.
    Nothing,
}

/// A parsed request body. The values of a form are still strings.
#[derive(Clone, Debug, Default)]
pub struct ParsedBody {
    pub(crate) doc: Doc,
    is_form: bool,
}

/// Why a request body cannot be parsed.
#[derive(Debug, PartialEq, Eq)]
pub enum BodyError {
    Json,
    Form(String),
    TooManyArguments,
    /// The parsed JSON would take too much memory.
    TooManyValues,
}

impl MediaType {
    /// Returns the media type of a request, or `None` if the Admin API does not support it.
    pub fn of(headers: &HeaderMap, body: &[u8]) -> Option<Self> {
        let Some(value) = headers.get(CONTENT_TYPE) else { return body.is_empty().then_some(Self::Nothing) };
        let known = [
            (&b"application/json"[..], Self::Json),
            (b"application/x-www-form-urlencoded", Self::Form),
            (b"multipart/form-data", Self::Multipart),
            (b"application/yaml", Self::Yaml),
            (b"text/yaml", Self::Yaml),
        ];
        known.into_iter().find(|(prefix, _)| value.as_bytes().starts_with(prefix)).map(|(_, media)| media)
    }
}

impl ParsedBody {
    pub async fn read(media: MediaType, headers: &HeaderMap, body: Bytes) -> Result<Self, BodyError> {
        let pairs = match media {
            MediaType::Nothing => return Ok(Self::default()),
            MediaType::Json | MediaType::Yaml => return Ok(Self::of_doc(json_object(&body, TREE_BYTES_PER_BYTE)?)),
            MediaType::Form => urlencoded(&body)?,
            MediaType::Multipart => multipart(headers, body).await?,
        };
        Ok(Self { doc: form::expand(pairs).map_err(BodyError::Form)?, is_form: true })
    }

    /// Creates a body from a JSON object, for example for a request that is part of a batch.
    pub fn of_doc(doc: Doc) -> Self {
        Self { doc, is_form: false }
    }

    /// Returns the names of the members, for the audit log. Those of `config` are listed one by one, as `config.NAME`.
    pub fn field_names(&self) -> Vec<String> {
        let names = self.doc.iter().flat_map(|(name, value)| match value.as_object().filter(|_| name == "config") {
            Some(config) => config.keys().map(|member| format!("{name}.{member}")).collect(),
            None => vec![name.clone()],
        });
        names.take(FIELD_NAMES_MAX).collect()
    }

    pub fn has(&self, name: &str) -> bool {
        self.doc.contains_key(name)
    }

    /// Returns the body as the document of an entity. Form values are converted to the types that `kind` declares. If
    /// the entity is a plugin and the form does not contain its name, `plugin_name` determines the types of its
    /// `config`.
    pub fn into_entity_doc(self, kind: Kind, plugins: &Plugins, plugin_name: Option<&str>) -> Doc {
        if self.is_form { form::coerce(kind, self.doc, plugins, plugin_name) } else { self.doc }
    }

    /// Returns the body as a document if it does not describe an entity. The form values `true` and `false` become
    /// booleans.
    pub fn into_doc(self) -> Doc {
        if self.is_form { form::coerce_booleans(self.doc) } else { self.doc }
    }
}

impl BodyError {
    pub fn reply(&self) -> Reply {
        reply::bad_request(match self {
            Self::Json => "Cannot parse JSON body",
            Self::Form(why) => why,
            Self::TooManyArguments => "Too many arguments",
            Self::TooManyValues => "too many values for the length of the body",
        })
    }
}

/// Parses a JSON object. As in Kong, an empty array counts as an empty object. For other values Kong responds with
/// status 500, tidegate with 400.
fn json_object(body: &[u8], bytes_per_byte: usize) -> Result<Doc, BodyError> {
    match json(body, bytes_per_byte)? {
        Value::Object(doc) => Ok(doc),
        Value::Array(items) if items.is_empty() => Ok(Doc::new()),
        _ => Err(BodyError::Json),
    }
}

/// Parses JSON. Fails if the parsed value would take more memory than `TREE_BYTES_MIN` plus `bytes_per_byte` bytes for
/// each byte of the text.
pub fn json(body: &[u8], bytes_per_byte: usize) -> Result<Value, BodyError> {
    let reader = TreeReader::new(TREE_BYTES_MIN + bytes_per_byte * body.len());
    let text = saved_text::decode(body).map_err(|_| BodyError::Json)?;
    let mut document = serde_json::Deserializer::from_reader(pace::yielding_reader(text.as_bytes()));
    let parsed = reader.read(&mut document).and_then(|value| document.end().map(|()| value));
    parsed.map_err(|_| if reader.is_exhausted() { BodyError::TooManyValues } else { BodyError::Json })
}

fn urlencoded(body: &[u8]) -> Result<FormPairs, BodyError> {
    if body.is_empty() {
        return Ok(FormPairs::new());
    }
    if body.split(|byte| *byte == b'&').count() > ARGUMENTS_MAX {
        return Err(BodyError::TooManyArguments);
    }
    raw_condition::check(body).map_err(BodyError::Form)?;
    Ok(form_urlencoded::parse(body).into_owned().collect())
}

/// Parses a multipart form. Of several parts with the same name Kong keeps the last; tidegate keeps all, as for
/// URL-encoded forms.
async fn multipart(headers: &HeaderMap, body: Bytes) -> Result<FormPairs, BodyError> {
    let mut pairs = FormPairs::new();
    if body.is_empty() {
        return Ok(pairs);
    }
    let broken = |_| BodyError::Form("Cannot parse multipart body".to_owned());
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(content_type).map_err(broken)?;
    let mut parts = Multipart::new(stream::once(async { Ok::<_, Infallible>(body) }), boundary);
    while let Some(part) = parts.next_field().await.map_err(broken)? {
        if pairs.len() == ARGUMENTS_MAX {
            return Err(BodyError::TooManyArguments);
        }
        let Some(name) = part.name().map(str::to_owned) else { continue };
        let is_file = part.file_name().is_some();
        let bytes = part.bytes().await.map_err(broken)?;
        let value = match is_file {
            true => {
                saved_text::decode(&bytes).map_err(|why| BodyError::Form(format!("the file in '{name}': {why}")))?
            }
            false => String::from_utf8_lossy(&bytes),
        };
        pairs.push((name, value.into_owned()));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(content_type: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))])
    }

    #[test]
    fn media_type_is_matched_by_prefix() {
        let check = |content_type, expected| assert_eq!(MediaType::of(&headers(content_type), b"x"), expected);
        check("application/json", Some(MediaType::Json));
        check("application/jsonfoo; charset=x", Some(MediaType::Json));
        check("APPLICATION/JSON", None);
        check("text/plain", None);
        check("multipart/form-data; boundary=x", Some(MediaType::Multipart));
        assert_eq!(MediaType::of(&HeaderMap::new(), b""), Some(MediaType::Nothing));
        assert_eq!(MediaType::of(&HeaderMap::new(), b"x"), None);
    }

    #[test]
    fn only_json_objects_are_accepted() {
        let check = |text: &str, expected: Result<&str, BodyError>| {
            let got = json_object(text.as_bytes(), TREE_BYTES_PER_BYTE).map(|doc| Value::Object(doc).to_string());
            assert_eq!(got, expected.map(str::to_owned), "{text}");
        };
        check(r#"{"a":1}"#, Ok(r#"{"a":1}"#));
        check("[]", Ok("{}"));
        for text in ["", "{", "null", "5", "\"x\"", "[1]", "{}x"] {
            check(text, Err(BodyError::Json));
        }
    }

    #[tokio::test]
    async fn multipart_body_is_parsed_into_pairs() {
        let headers = headers("multipart/form-data; boundary=b");
        let body = "--b\r\nContent-Disposition: form-data; name=\"tags[]\"\r\n\r\nx\r\n\
            --b\r\nContent-Disposition: form-data; name=\"tags[]\"; filename=\"f\"\r\n\r\ny\r\nz\r\n--b--\r\n";
        let pairs = multipart(&headers, Bytes::from(body)).await;
        let expected = vec![("tags[]".to_owned(), "x".to_owned()), ("tags[]".to_owned(), "y\r\nz".to_owned())];
        assert_eq!(pairs, Ok(expected));
        assert_eq!(multipart(&headers, Bytes::new()).await, Ok(FormPairs::new()));
        let cut = multipart(&headers, Bytes::from("--b\r\nContent-Disp")).await;
        assert_eq!(cut, Err(BodyError::Form("Cannot parse multipart body".to_owned())));
    }

    #[test]
    fn form_arguments_are_limited() {
        assert_eq!(urlencoded("a=1&".repeat(1000).as_bytes()), Err(BodyError::TooManyArguments));
        assert_eq!(urlencoded(b"").map(|pairs| pairs.len()), Ok(0));
    }
}
