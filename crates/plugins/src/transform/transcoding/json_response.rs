//! Turns the response to a call into plain JSON.
//!
//! The head of a unary call waits for the trailers, so that its status is that of the call. A stream is sent as it
//! arrives, and reports a late failure in a last object.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::exchange::body_members::{EditorsApplied, MemberEdits};
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, BufferedTrailers, ResponseBuffering, ResponseOverride,
};
use tidegate_core::plugin::{BodyFilter, Exchange};

use crate::transform::transcoding::call_end::{CallProgress, GrpcEnd, is_of_call};
use crate::transform::transcoding::json_messages::{JsonMessages, JsonOutput};
use crate::transform::transcoding::status::{self, OK};

/// The filter for a stream of messages.
struct JsonStream {
    messages: JsonMessages,
    progress: CallProgress,
    failure: Option<&'static str>,
}

/// Prepares the response in `access`.
pub(crate) fn prepare(output: &JsonOutput, exchange: &mut Exchange<'_>) {
    if !output.method.is_server_streaming() {
        ResponseBuffering::enable(exchange.extensions);
    }
}

/// Converts the head of the service's response, and replaces its body or leaves a filter for `take_filter`.
pub(crate) fn convert(output: JsonOutput, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    if !is_of_call(head) || is_replaced(exchange) {
        return;
    }
    if head.status == StatusCode::NO_CONTENT {
        head.status = StatusCode::OK;
    }
    let progress = CallProgress::new(!output.method.is_server_streaming(), &head.headers);
    let messages = JsonMessages::new(output, exchange, &head.headers);
    head.headers.insert(CONTENT_TYPE, messages.output.dialect.content_type());
    head.headers.append(VARY, HeaderValue::from_static("Accept, Content-Type"));
    let body = match status::code(&head.headers) {
        Some(code) if code != OK => Err(GrpcEnd::stated(code, HeaderMap::new())),
        _ if progress.is_unary => unary_body(messages, progress, exchange),
        _ => return exchange.extensions.insert(JsonStream { messages, progress, failure: None }),
    };
    let body = body.inspect_err(|end| end.write_to(head)).unwrap_or_default();
    exchange.extensions.insert(ResponseOverride::Body(body));
}

/// Withholds the response with which the phase `response` has replaced that of the service, if it still has the type of
/// gRPC. It may contain the messages, and no plugin could edit them.
pub(crate) fn check_replacement(exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    let has_editors = exchange.extensions.find::<MemberEdits>().is_some_and(MemberEdits::changes_response);
    let is_grpc = head.headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
    if has_editors && is_grpc && head.status.is_success() && exchange.extensions.find::<BufferedResponse>().is_some() {
        GrpcEnd::broken("a plugin has replaced the response of the gRPC service, but not by JSON").write_to(head);
        exchange.extensions.insert(ResponseOverride::Body(Bytes::new()));
    }
}

/// Returns the filter that `convert` has left.
pub(crate) fn take_filter(exchange: &mut Exchange<'_>) -> Option<Box<dyn BodyFilter>> {
    let stream = exchange.extensions.remove::<JsonStream>()?;
    if is_replaced(exchange) {
        exchange.extensions.remove::<EditorsApplied>();
        return None;
    }
    Some(Box::new(stream))
}

/// Whether a plugin has replaced the body of the service.
pub(crate) fn is_replaced(exchange: &Exchange<'_>) -> bool {
    exchange.extensions.find::<ResponseOverride>().is_some()
}

/// Returns the JSON of the only message, or the end of a call that has failed.
fn unary_body(
    mut messages: JsonMessages,
    mut progress: CallProgress,
    exchange: &Exchange<'_>,
) -> Result<Bytes, GrpcEnd> {
    let too_long = || GrpcEnd::broken("the response of the gRPC service is longer than 4 MiB, the limit for JSON");
    let frames = progress.advance(&exchange.extensions.find::<BufferedResponse>().ok_or_else(too_long)?.body);
    progress.set_trailers(exchange.extensions.find::<BufferedTrailers>().map(|trailers| trailers.0.clone()));
    let end = progress.end();
    let mut json = Vec::new();
    if end.code != OK {
        return Err(end);
    }
    messages.convert(frames, &mut json).map_err(GrpcEnd::broken)?;
    Ok(json.into())
}

impl BodyFilter for JsonStream {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        if self.failure.is_none() {
            self.failure = self.messages.convert(self.progress.advance(chunk), out).err();
        }
        if let Some(end) = (is_last && self.failure.is_none()).then(|| self.progress.end()).filter(|end| end.code != OK)
        {
            self.messages.write(status::error_object(end.code, &end.fields).as_bytes(), out);
        }
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        self.progress.set_trailers(trailers.clone());
    }

    fn stage(&self) -> FilterStage {
        FilterStage::Translation
    }

    fn failure(&self) -> Option<&'static str> {
        self.failure
    }

    fn buffered_bytes(&self) -> usize {
        self.messages.buffered_bytes()
    }
}
