//! Decides how a gRPC call has ended. It has succeeded only if the service says so after whole messages.

use http::{HeaderMap, HeaderValue, StatusCode};
use tidegate_core::http1::response::ResponseHead;

use crate::transform::transcoding::frames::{COMPRESSED, FramePosition, PLAIN};
use crate::transform::transcoding::status::{self, GRPC_MESSAGE, GRPC_STATUS, INTERNAL, OK};

/// Follows the response to a call, without keeping its messages.
pub(crate) struct CallProgress {
    /// Whether the method returns exactly one message.
    pub(crate) is_unary: bool,
    /// Whether the body begins as a frame does; `None` before its first byte.
    is_grpc: Option<bool>,
    position: FramePosition,
    /// The status in the head, which counts only for an empty body.
    head_code: Option<u16>,
    trailers: HeaderMap,
}

/// The end of a call.
pub(crate) struct GrpcEnd {
    pub(crate) code: u16,
    /// The trailers, with `code` as their status.
    pub(crate) fields: HeaderMap,
    /// Whether the status is the gateway's, because the response is invalid.
    is_broken: bool,
}

/// Whether a response must be that of a gRPC call. Other ones are errors of HTTP, which pass unchanged.
pub(crate) fn is_of_call(head: &ResponseHead) -> bool {
    head.status.is_success() || status::code(&head.headers).is_some_and(|code| code != OK)
}

impl CallProgress {
    /// `headers`: those of the response.
    pub(crate) fn new(is_unary: bool, headers: &HeaderMap) -> Self {
        let position = FramePosition::default();
        let head_code = status::code(headers);
        Self { is_unary, is_grpc: None, position, head_code, trailers: HeaderMap::new() }
    }

    /// Returns the next chunk of the body if that consists of frames, and otherwise nothing.
    pub(crate) fn advance<'c>(&mut self, chunk: &'c [u8]) -> &'c [u8] {
        self.is_grpc = self.is_grpc.or(chunk.first().map(|flags| matches!(*flags, PLAIN | COMPRESSED)));
        let chunk = if self.is_grpc == Some(true) { chunk } else { &[] };
        self.position.advance(chunk);
        chunk
    }

    pub(crate) fn is_within_message(&self) -> bool {
        !self.position.is_between_frames()
    }

    pub(crate) fn set_trailers(&mut self, trailers: Option<HeaderMap>) {
        self.trailers = trailers.unwrap_or_default();
    }

    /// Returns the end of the call, after all of its response.
    pub(crate) fn end(&mut self) -> GrpcEnd {
        let reason = match status::code(&self.trailers).or(self.head_code.filter(|_| self.is_grpc.is_none())) {
            Some(code) if code != OK => return GrpcEnd::stated(code, std::mem::take(&mut self.trailers)),
            _ if self.is_grpc == Some(false) => "the response of the service is not gRPC",
            _ if self.is_within_message() => "the response of the gRPC service ends within a message",
            None => "the gRPC service has ended the call without a status",
            Some(_) if self.is_unary && self.position.frames == 0 => "the gRPC service has sent no message",
            Some(_) if self.is_unary && self.position.frames > 1 => "the gRPC service has sent more than one message",
            Some(code) => return GrpcEnd::stated(code, std::mem::take(&mut self.trailers)),
        };
        GrpcEnd::broken(reason)
    }
}

impl GrpcEnd {
    /// Returns the end with the status that the service has stated in `fields`.
    pub(super) fn stated(code: u16, mut fields: HeaderMap) -> Self {
        fields.insert(GRPC_STATUS, code.into());
        Self { code, fields, is_broken: false }
    }

    /// Returns the end of a call whose response is invalid, and logs the reason.
    pub(crate) fn broken(reason: &'static str) -> Self {
        tracing::warn!(reason, "invalid response to a gRPC call; reporting the status INTERNAL");
        let fields = HeaderMap::from_iter([(GRPC_MESSAGE, HeaderValue::from_static(reason))]);
        Self { is_broken: true, ..Self::stated(INTERNAL, fields) }
    }

    /// Makes a head report this end.
    pub(super) fn write_to(&self, head: &mut ResponseHead) {
        head.status = if self.is_broken { StatusCode::BAD_GATEWAY } else { status::http_status(self.code) };
        head.reason.clear();
        for name in ["grpc-status", "grpc-message", "grpc-status-details-bin"] {
            if let Some(value) = self.fields.get(name) {
                head.headers.insert(name, value.clone());
            }
        }
    }
}
