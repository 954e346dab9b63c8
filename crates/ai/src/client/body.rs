//! The body of a request, as the plugins for language models read it and pass it on to each other.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use serde::Deserialize;
use tidegate_core::plugin::Exchange;
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::json_object::JsonObject;

use crate::client::error::Refusal;

/// The default of Kong 3.9, which is part of every config that does not set the option.
const KONG_DEFAULT: usize = 8_192;
/// The same for `ai-proxy-advanced`.
pub(crate) const ADVANCED_KONG_DEFAULT: usize = 1 << 20;
/// Maximum length in bytes in place of these defaults, which no conversation with a photo fits.
const DEFAULT_BYTES: usize = 8 << 20;
/// Maximum length in bytes with any config.
const BYTES_MAX: usize = 64 << 20;

/// The option `max_request_body_size`, in bytes.
#[derive(Clone, Copy, Deserialize)]
#[serde(from = "Option<usize>")]
pub(crate) struct BodyLimit(pub usize);

impl From<Option<usize>> for BodyLimit {
    fn from(bytes: Option<usize>) -> Self {
        Self(match bytes {
            None | Some(KONG_DEFAULT) => DEFAULT_BYTES,
            Some(bytes @ 1..BYTES_MAX) => bytes,
            Some(_) => BYTES_MAX,
        })
    }
}

impl BodyLimit {
    /// Returns the body with the edits of earlier plugins.
    pub(crate) fn text(self, exchange: &Exchange<'_>) -> Result<Bytes, Refusal> {
        let received = exchange.body.as_ref().filter(|body| body.len() <= self.0).ok_or_else(|| {
            Refusal::bad_request(format!("the request body is longer than {} bytes (max_request_body_size)", self.0))
        })?;
        Ok(exchange.request_edits.body.as_ref().unwrap_or(received).clone())
    }

    /// Returns the body, which must be a JSON object.
    pub(crate) fn object(self, exchange: &Exchange<'_>) -> Result<JsonObject, Refusal> {
        // A service would read a body of another type by other rules.
        let is_json = exchange.header_values(&CONTENT_TYPE).all(|value| {
            let media_type = value.as_bytes().split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
            media_type.eq_ignore_ascii_case(b"application/json")
        });
        let object = JsonObject::parse(&self.text(exchange)?).filter(|_| is_json && is_plain(exchange));
        object.ok_or_else(|| Refusal::bad_request("this LLM route only supports application/json requests"))
    }
}

/// Whether the headers let a server read the bytes of the body as they are: not decompressed, and in a character set
/// that agrees with ASCII.
pub(crate) fn is_plain(exchange: &Exchange<'_>) -> bool {
    let is_harmless = |parameter: &[u8]| {
        let mut parts = parameter.splitn(2, |byte| *byte == b'=').map(<[u8]>::trim_ascii);
        let name = parts.next().unwrap_or_default();
        let value = parts.next().unwrap_or_default();
        let value = value.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(value);
        !name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case(b"charset"))
            || ["utf-8", "utf8", "us-ascii", "iso-8859-1"].iter().any(|it| value.eq_ignore_ascii_case(it.as_bytes()))
    };
    ContentCoding::of(exchange.header_values(&CONTENT_ENCODING)) == Some(ContentCoding::Identity)
        && exchange
            .header_values(&CONTENT_TYPE)
            .all(|value| value.as_bytes().split(|byte| *byte == b';').all(is_harmless))
}
