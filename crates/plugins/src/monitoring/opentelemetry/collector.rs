//! Interprets the responses of a collector as [OTLP/HTTP](https://opentelemetry.io/docs/specs/otlp/#otlphttp-response)
//! specifies.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply};
use tidegate_plugin_kit::refusal::shown_text;

use crate::delivery::export_sink::{ExportSink, refusal};
use crate::delivery::queue::driver::{DeliveryOutcome, Sink};

/// Sends each batch to a collector.
pub(super) struct CollectorSink(pub(super) ExportSink);

/// `ExportTraceServiceResponse` or `ExportLogsServiceResponse`.
#[derive(Clone, PartialEq, Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct PartialSuccess {
    /// Number of rejected spans or log records.
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

/// `google.rpc.Status`, the body of an error.
#[derive(Clone, PartialEq, Message)]
struct ErrorStatus {
    #[prost(string, tag = "2")]
    message: String,
}

impl Sink<Bytes> for CollectorSink {
    fn deliver(&self, batch: Arc<[Bytes]>) -> BoxFuture<'static, Result<(), String>> {
        self.attempt(batch).map(DeliveryOutcome::into_result).boxed()
    }

    fn attempt(&self, batch: Arc<[Bytes]>) -> BoxFuture<'static, DeliveryOutcome> {
        let is_accepted = self.0.is_accepted;
        self.0.export(&batch, move |reply, call| match is_accepted(reply.status) {
            true => acceptance(reply, call),
            false => {
                let is_retryable = matches!(reply.status.as_u16(), 429 | 502 | 503 | 504);
                refusal(reply, &error_message(reply, call), is_retryable)
            }
        })
    }
}

/// Returns the outcome for a successful response. An empty `partial_success` is the same as none.
fn acceptance(reply: &HttpReply, call: &HttpCall) -> DeliveryOutcome {
    let response = ExportResponse::decode(&reply.body[..]).unwrap_or_default();
    let PartialSuccess { rejected, error_message } = response.partial_success.unwrap_or_default();
    let message = shown_text(error_message.as_bytes(), call);
    match usize::try_from(rejected).unwrap_or_default() {
        0 if message.is_empty() => DeliveryOutcome::Accepted,
        rejected => DeliveryOutcome::PartlyAccepted { rejected, message },
    }
}

/// Returns the message of an error. A proxy before the collector sends text instead of protobuf.
fn error_message(reply: &HttpReply, call: &HttpCall) -> String {
    let status = ErrorStatus::decode(&reply.body[..]).ok().filter(|status| !status.message.is_empty());
    shown_text(status.as_ref().map_or(&reply.body[..], |status| status.message.as_bytes()), call)
}
