//! The status of a gRPC call: that of the service, and that of a request which a plugin refuses.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};
use serde_json::json;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{PluginResponse, Step};

pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub(crate) const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

pub(crate) const OK: u16 = 0;
const UNKNOWN: u16 = 2;
const INVALID_ARGUMENT: u16 = 3;
const RESOURCE_EXHAUSTED: u16 = 8;
const UNIMPLEMENTED: u16 = 12;
pub(super) const INTERNAL: u16 = 13;

/// Kong's HTTP status for each gRPC status.
const HTTP_STATUSES: [u16; 17] = [200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 500, 500, 503, 500, 401];

/// The ASCII characters that are percent-encoded in `grpc-message`.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
/// Maximum number of characters in the `grpc-message` of a refusal, which may quote the request.
const DETAIL_CHARS_MAX: usize = 200;

/// Returns the HTTP status for a gRPC status.
pub(super) fn http_status(code: u16) -> StatusCode {
    let known = HTTP_STATUSES.get(usize::from(code)).and_then(|status| StatusCode::from_u16(*status).ok());
    known.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Returns the JSON object that reports the error in `fields`.
pub(super) fn error_object(code: u16, fields: &HeaderMap) -> String {
    let message = percent_decode(fields.get(GRPC_MESSAGE).map_or(&[], HeaderValue::as_bytes)).decode_utf8_lossy();
    json!({"error": {"code": code, "message": message}}).to_string()
}

/// Returns the gRPC status in `fields`; `None` if they have none. One that is not a number is `UNKNOWN`, and of several
/// the first failure counts.
pub(crate) fn code(fields: &HeaderMap) -> Option<u16> {
    let parse = |value: &HeaderValue| {
        let digits = value.to_str().ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        digits.and_then(|digits| digits.parse().ok()).unwrap_or(UNKNOWN)
    };
    fields.get_all(GRPC_STATUS).iter().map(parse).reduce(|first, next| if first == OK { next } else { first })
}

/// The response to a request that cannot become a call.
#[derive(Debug)]
pub(crate) struct CallRefusal {
    status: StatusCode,
    code: u16,
    /// The body, which is Kong's text where Kong has one.
    text: String,
    /// The `grpc-message`, if it says more than `text`.
    detail: Option<String>,
}

impl CallRefusal {
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self { status: StatusCode::BAD_REQUEST, code: INVALID_ARGUMENT, text: text.into(), detail: None }
    }

    pub(crate) fn unknown_call(text: impl Into<String>) -> Self {
        Self { code: UNIMPLEMENTED, ..Self::invalid(text) }
    }

    pub(crate) fn without_proto() -> Self {
        Self::unknown_call("transcoding requests require a .proto file defining the service")
    }

    pub(crate) fn too_large(text: impl Into<String>) -> Self {
        Self { status: StatusCode::PAYLOAD_TOO_LARGE, code: RESOURCE_EXHAUSTED, ..Self::invalid(text) }
    }

    pub(crate) fn unsupported_type(text: impl Into<String>) -> Self {
        Self { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, ..Self::invalid(text) }
    }

    pub(super) fn with_detail(self, detail: String) -> Self {
        Self { detail: Some(detail), ..self }
    }
}

impl From<CallRefusal> for Step {
    fn from(CallRefusal { status, code, text, detail }: CallRefusal) -> Self {
        let message: String = detail.as_ref().unwrap_or(&text).chars().take(DETAIL_CHARS_MAX).collect();
        let message = utf8_value(utf8_percent_encode(message.trim(), ESCAPED).to_string());
        let mut headers = vec![(GRPC_STATUS, HeaderValue::from(code))];
        headers.extend(message.ok().map(|message| (GRPC_MESSAGE, message)));
        Self::Respond(PluginResponse::Exit { status, headers, body: text.into() })
    }
}
