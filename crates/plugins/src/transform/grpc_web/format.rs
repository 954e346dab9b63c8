//! The formats of gRPC-Web requests, and the conversion of their bodies to gRPC.

use base64::Engine;
use http::HeaderValue;
use prost_reflect::MessageDescriptor;
use tidegate_core::plugin::Exchange;
use tidegate_plugin_kit::decode::lenient_base64;

use crate::transform::transcoding::frames::{Frame, MESSAGE_BYTES_MAX, PLAIN};
use crate::transform::transcoding::input_rules::InputRules;
use crate::transform::transcoding::json_dialect::{JsonDialect, media_types};
use crate::transform::transcoding::request;
use crate::transform::transcoding::status::CallRefusal;

/// Maximum length of a body in base64, in bytes; has room for the longest message.
pub(super) const TEXT_BYTES_MAX: usize = 6 << 20;

/// The format of a request and its response.
#[derive(Clone, Copy, Debug)]
pub(super) struct WebFormat {
    /// Whether the body is in base64.
    pub(super) is_text: bool,
    /// Whether messages are JSON; otherwise they are protobuf.
    pub(super) is_json: bool,
    /// Whether the body consists of frames; otherwise it is plain JSON.
    pub(super) is_framed: bool,
}

impl WebFormat {
    /// Returns the body format that `Content-Type` selects. A type other than those of gRPC means unframed JSON.
    pub(super) fn of(content_type: Option<&HeaderValue>) -> Result<Self, CallRefusal> {
        let framed = |is_text, is_json| Ok(Self { is_text, is_json, is_framed: true });
        let media_type = content_type.and_then(|value| media_types(value).next()).unwrap_or_default();
        match media_type.strip_prefix("application/grpc") {
            Some("-web" | "-web+proto") => framed(false, false),
            Some("-web-text" | "-web-text+proto") => framed(true, false),
            Some("-web+json") => framed(false, true),
            Some("-web-text+json") => framed(true, true),
            Some(_) => Err(CallRefusal::unsupported_type(format!(
                "this route does not serve {media_type}: send application/grpc-web with +proto or +json"
            ))),
            None => Ok(Self { is_text: false, is_json: true, is_framed: false }),
        }
    }

    /// Returns the body of the gRPC call; `None` if the request has it already. `json`: the type and the
    /// form of a message in JSON.
    pub(super) fn grpc_body(
        self,
        exchange: &Exchange<'_>,
        json: Option<(MessageDescriptor, JsonDialect)>,
    ) -> Result<Option<Vec<u8>>, CallRefusal> {
        let decoded = self.is_text.then(|| decode_text(&request::body(exchange, TEXT_BYTES_MAX)?)).transpose()?;
        let Some((input, dialect)) = json else { return Ok(decoded) };
        let body = match decoded {
            Some(decoded) => decoded.into(),
            None => request::body(exchange, MESSAGE_BYTES_MAX)?,
        };
        let text = if self.is_framed { only_message(&body)? } else { &body };
        let mut frames = Vec::new();
        request::write_frame(&InputRules::new(exchange, input, None, dialect).read_body(text)?, &mut frames);
        Ok(Some(frames))
    }
}

/// Decodes base64 that may have padding in the middle, because a client may encode each piece by itself.
fn decode_text(text: &[u8]) -> Result<Vec<u8>, CallRefusal> {
    let mut decoded = Vec::with_capacity(base64::decoded_len_estimate(text.len()));
    for piece in text.split(|byte| *byte == b'=' || byte.is_ascii_whitespace()) {
        let invalid = |_| CallRefusal::invalid("the body of application/grpc-web-text is not valid base64");
        lenient_base64::STANDARD.decode_vec(piece, &mut decoded).map_err(invalid)?;
    }
    Ok(decoded)
}

/// Returns the message of a body. gRPC-Web has no streams of requests.
fn only_message(mut body: &[u8]) -> Result<&[u8], CallRefusal> {
    match Frame::take(&mut body) {
        Ok(Some(Frame { flags: PLAIN, payload })) if body.is_empty() => Ok(payload),
        _ => Err(CallRefusal::invalid("the body is not one uncompressed gRPC-Web frame of at most 4 MiB")),
    }
}
