//! Converts the body of a gRPC response to gRPC-Web, which carries the trailers in a last frame.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::BodyFilter;

use crate::transform::grpc_web::format::WebFormat;
use crate::transform::transcoding::frames::{Frame, FramePosition, TRAILERS};
use crate::transform::transcoding::json_response::JsonResponse;
use crate::transform::transcoding::status::{GRPC_MESSAGE, GRPC_STATUS};

/// The filter for the body of one response.
pub(super) struct WebResponse {
    format: WebFormat,
    json: Option<JsonResponse>,
    /// The status in the head, until the trailers replace it.
    trailers: HeaderMap,
    /// Whether the body ends with a frame of trailers. It does not after an HTTP error, and not if the head is the whole
    /// response, because clients would then report the status twice.
    sends_trailers: bool,
    is_http_error: bool,
    /// The position in the frames that pass without conversion to JSON.
    position: FramePosition,
    failure: Option<&'static str>,
}

impl WebResponse {
    pub(super) fn new(format: WebFormat, json: Option<JsonResponse>, head: &ResponseHead) -> Self {
        let of_head = |name| head.headers.get(&name).cloned().map(|value| (name, value));
        let trailers: HeaderMap = [GRPC_STATUS, GRPC_MESSAGE].into_iter().filter_map(of_head).collect();
        let is_http_error = head.status != StatusCode::OK;
        let sends_trailers = trailers.is_empty() && !is_http_error;
        Self {
            format,
            json,
            trailers,
            sends_trailers,
            is_http_error,
            position: FramePosition::default(),
            failure: None,
        }
    }

    /// Returns the frame of the trailers. As in Kong, it begins with the status, which is 0 if the service sent none.
    fn trailer_frame(&self) -> Vec<u8> {
        let value =
            |name, default: &'static str| self.trailers.get(name).map_or(default.as_bytes(), HeaderValue::as_bytes);
        let status = [("grpc-status", value(GRPC_STATUS, "0")), ("grpc-message", value(GRPC_MESSAGE, ""))];
        let metadata = self.trailers.iter().filter(|(name, _)| *name != GRPC_STATUS && *name != GRPC_MESSAGE);
        let fields = status.into_iter().chain(metadata.map(|(name, value)| (name.as_str(), value.as_bytes())));
        let lines: Vec<u8> =
            fields.flat_map(|(name, value)| [name.as_bytes(), b":", value, b"\r\n"].concat()).collect();
        let mut frame = Vec::new();
        Frame { flags: TRAILERS, payload: &lines }.write(&mut frame);
        frame
    }

    /// Each piece of text has its own padding, so that the end of a message does not wait for the next one.
    fn write(&self, bytes: &[u8], out: &mut Vec<u8>) {
        match self.format.is_text {
            true => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
            false => out.extend_from_slice(bytes),
        }
    }
}

impl BodyFilter for WebResponse {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        self.sends_trailers |= !chunk.is_empty() && !self.is_http_error;
        match &mut self.json {
            Some(json) => {
                let mut converted = Vec::new();
                json.filter(chunk, is_last, &mut converted);
                self.write(&converted, out);
            }
            None => {
                self.position.advance(chunk);
                self.write(chunk, out);
            }
        }
        if is_last && self.format.is_framed && self.sends_trailers {
            self.write(&self.trailer_frame(), out);
        }
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        if !self.format.is_framed {
            self.json.iter_mut().for_each(|json| json.trailers(trailers));
        } else if let Some(trailers) = trailers.take() {
            self.trailers.extend(trailers);
            self.sends_trailers = true;
            // The client would take the frame of the trailers for the rest of the message.
            self.failure = (!self.position.is_between_frames()).then_some("the gRPC call ended within a message");
        }
    }

    fn failure(&self) -> Option<&'static str> {
        self.failure.or_else(|| self.json.as_ref()?.failure())
    }

    fn buffered_bytes(&self) -> usize {
        self.json.as_ref().map_or(0, JsonResponse::buffered_bytes)
    }
}
