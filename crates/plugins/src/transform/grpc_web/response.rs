//! Converts the body of a gRPC response to gRPC-Web, which carries the trailers in a last frame.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::{BodyFilter, Exchange};

use crate::transform::grpc_web::format::WebFormat;
use crate::transform::transcoding::call_end::{CallProgress, GrpcEnd, is_of_call};
use crate::transform::transcoding::frames::{Frame, TRAILERS};
use crate::transform::transcoding::json_messages::{JsonMessages, JsonOutput};
use crate::transform::transcoding::status::{self, GRPC_MESSAGE, GRPC_STATUS, OK};

/// The filter for the body of one response.
pub(super) struct WebResponse {
    format: WebFormat,
    json: Option<JsonMessages>,
    /// `None` after an error of HTTP, whose body passes as it is.
    progress: Option<CallProgress>,
    /// Whether the body ends with a frame of trailers. It does not if the head is the whole response, because clients
    /// would then report the status twice.
    sends_trailers: bool,
    /// Why the message of a unary call cannot be converted.
    unconverted: Option<&'static str>,
    failure: Option<&'static str>,
}

impl WebResponse {
    /// Leaves a status in the head only if clients can rely on it.
    pub(super) fn new(
        format: WebFormat,
        is_unary: bool,
        json: Option<JsonOutput>,
        exchange: &mut Exchange<'_>,
        head: &mut ResponseHead,
    ) -> Self {
        let progress = is_of_call(head).then(|| CallProgress::new(is_unary, &head.headers));
        let json = json.filter(|_| progress.is_some()).map(|output| JsonMessages::new(output, exchange, &head.headers));
        match status::code(&head.headers) {
            Some(OK) if is_unary || progress.is_none() => drop(head.headers.remove(GRPC_STATUS)),
            Some(code) => drop(head.headers.insert(GRPC_STATUS, code.into())),
            None => {}
        }
        if head.status == StatusCode::NO_CONTENT {
            head.status = StatusCode::OK;
        }
        let sends_trailers = !head.headers.contains_key(GRPC_STATUS);
        Self { format, json, progress, sends_trailers, unconverted: None, failure: None }
    }

    /// Each piece of text has its own padding, so that the end of a message does not wait for the next one.
    fn write(&self, bytes: &[u8], out: &mut Vec<u8>) {
        match self.format.is_text {
            true => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
            false => out.extend_from_slice(bytes),
        }
    }
}

/// Returns the frame of the trailers. As in Kong, it begins with the status and its message.
fn trailer_frame(trailers: &HeaderMap) -> Vec<u8> {
    let status =
        ["grpc-status", "grpc-message"].map(|name| (name, trailers.get(name).map_or(&[][..], HeaderValue::as_bytes)));
    let metadata = trailers.iter().filter(|(name, _)| *name != GRPC_STATUS && *name != GRPC_MESSAGE);
    let fields = status.into_iter().chain(metadata.map(|(name, value)| (name.as_str(), value.as_bytes())));
    let lines: Vec<u8> = fields.flat_map(|(name, value)| [name.as_bytes(), b":", value, b"\r\n"].concat()).collect();
    let mut frame = Vec::new();
    Frame { flags: TRAILERS, payload: &lines }.write(&mut frame);
    frame
}

impl BodyFilter for WebResponse {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        let Some(progress) = &mut self.progress else { return self.write(chunk, out) };
        self.sends_trailers |= !chunk.is_empty();
        let mut frames = progress.advance(chunk);
        let mut converted = Vec::new();
        if let Some(json) = &mut self.json {
            // A unary call ends after its message, so its trailers can report the error. A stream may go on for long.
            let reason = if progress.is_unary { &mut self.unconverted } else { &mut self.failure };
            if reason.is_none() {
                *reason = json.convert(frames, &mut converted).err();
            }
            frames = &converted;
        } else if is_last && progress.is_within_message() {
            // The client would take the frame of the trailers for the rest of the message.
            self.failure = Some("the gRPC call ended within a message");
        }
        let ends = is_last && self.sends_trailers && self.failure.is_none();
        let end = ends.then(|| self.unconverted.map_or_else(|| progress.end(), GrpcEnd::broken));
        self.write(frames, out);
        if let Some(end) = end {
            self.write(&trailer_frame(&end.fields), out);
        }
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        if let Some(progress) = &mut self.progress {
            self.sends_trailers |= trailers.is_some();
            progress.set_trailers(trailers.take());
        }
    }

    fn failure(&self) -> Option<&'static str> {
        self.failure
    }

    fn buffered_bytes(&self) -> usize {
        self.json.as_ref().map_or(0, JsonMessages::buffered_bytes)
    }
}
