//! Sends encoded spans and log records to a collector over HTTP.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError};
use tidegate_entity::Doc;
use tidegate_plugin_kit::decode::durations::timeout_ms;
use tidegate_plugin_kit::refusal::shown_text;

use crate::delivery::queue::driver::{DeliveryOutcome, Sink};

/// Sends each batch as one request.
pub struct ExportSink {
    pub outbound: Arc<dyn Outbound>,
    /// The request without its body.
    pub call: HttpCall,
    pub body: Box<BatchEncoder>,
    /// Whether the collector has accepted the batch.
    pub is_accepted: fn(StatusCode) -> bool,
}

/// Returns the body of a request for a batch of encoded items.
type BatchEncoder = dyn Fn(&[Bytes]) -> Bytes + Send + Sync;

/// The time limits in a plugin config.
#[derive(Deserialize)]
struct TimeLimits {
    #[serde(deserialize_with = "timeout_ms")]
    connect_timeout: Duration,
    #[serde(deserialize_with = "timeout_ms")]
    send_timeout: Duration,
    #[serde(deserialize_with = "timeout_ms")]
    read_timeout: Duration,
}

/// Returns the request to a collector, without its body. The certificate of the collector is verified. `config`: the
/// plugin config with the time limits.
pub fn call_to(endpoint: &str, content_type: &'static str, config: &Doc) -> Result<HttpCall, String> {
    let limits = TimeLimits::deserialize(config).map_err(|error| error.to_string())?;
    let url = HttpUrl::parse(endpoint, true)?;
    let target = url.target();
    let mut call = HttpCall::post(url.remote, target, "");
    call.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    call.headers.extend(url.authorization.map(|value| (AUTHORIZATION, value)));
    call.connect_timeout = limits.connect_timeout;
    call.timeout = limits.send_timeout + limits.read_timeout;
    Ok(call)
}

impl ExportSink {
    /// Sends a batch. `judge` returns the outcome for the response of the collector; it also gets the request.
    pub(crate) fn export(
        &self,
        batch: &[Bytes],
        judge: impl FnOnce(&HttpReply, &HttpCall) -> DeliveryOutcome + Send + 'static,
    ) -> BoxFuture<'static, DeliveryOutcome> {
        let reply = self.outbound.http(HttpCall { body: (self.body)(batch), ..self.call.clone() });
        let call = self.call.clone();
        Box::pin(async move {
            match reply.await {
                Ok(reply) => judge(&reply, &call),
                // The collector has responded, and may have accepted the batch.
                Err(error @ OutboundError::ReplyTooLarge { .. }) => {
                    DeliveryOutcome::Rejected { reason: error.to_string() }
                }
                Err(error) => {
                    let reason = format!("failed to send request: {error}");
                    DeliveryOutcome::Failed { reason, pause: Duration::ZERO }
                }
            }
        })
    }
}

impl Sink<Bytes> for ExportSink {
    fn deliver(&self, batch: Arc<[Bytes]>) -> BoxFuture<'static, Result<(), String>> {
        self.attempt(batch).map(DeliveryOutcome::into_result).boxed()
    }

    /// A batch is sent again after the statuses 408, 429 and 5xx. Zipkin responds with 500 while its storage fails.
    fn attempt(&self, batch: Arc<[Bytes]>) -> BoxFuture<'static, DeliveryOutcome> {
        let is_accepted = self.is_accepted;
        self.export(&batch, move |reply, call| match is_accepted(reply.status) {
            true => DeliveryOutcome::Accepted,
            false => {
                let is_retryable = matches!(reply.status.as_u16(), 408 | 429 | 500..);
                refusal(reply, &shown_text(&reply.body, call), is_retryable)
            }
        })
    }
}

/// Returns the outcome for a response that does not accept a batch. `message`: the explanation in its body.
pub(crate) fn refusal(reply: &HttpReply, message: &str, is_retryable: bool) -> DeliveryOutcome {
    let reason = format!("response error: {}, body: {message}", reply.status.as_u16());
    match is_retryable {
        true => DeliveryOutcome::Failed { reason, pause: reply.retry_after(SystemTime::now()) },
        false => DeliveryOutcome::Rejected { reason },
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::header::RETRY_AFTER;
    use serde_json::json;

    use super::*;
    use crate::testing::tools::{FakeTools, ToolScript, config_with_defaults, reply};

    fn call(config: serde_json::Value) -> HttpCall {
        call_to("http://h.test/spans", "application/json", &config_with_defaults("zipkin", config)).unwrap()
    }

    #[test]
    fn time_limits_of_zero_are_the_default_of_sockets() {
        let call = call(json!({"connect_timeout": 0, "send_timeout": 0, "read_timeout": 0}));
        assert_eq!((call.connect_timeout.as_secs(), call.timeout.as_secs()), (60, 120));
    }

    #[tokio::test]
    async fn only_temporary_errors_are_retried() {
        let outcome = async |status: u16| {
            let mut reply = reply(status, "no");
            reply.headers.insert(RETRY_AFTER, HeaderValue::from(30));
            let outbound = FakeTools::new(ToolScript { http: [Ok(reply)].into(), ..ToolScript::default() });
            let (call, body) = (call(json!({})), Box::new(|_: &[Bytes]| Bytes::new()));
            let sink = ExportSink { outbound, call, body, is_accepted: |status| status.is_success() };
            sink.attempt([Bytes::new()].into()).await
        };
        let reason = |status| format!("response error: {status}, body: no");
        assert_eq!(outcome(202).await, DeliveryOutcome::Accepted);
        for status in [301, 400, 401, 413] {
            assert_eq!(outcome(status).await, DeliveryOutcome::Rejected { reason: reason(status) });
        }
        for status in [408, 429, 500, 503] {
            let expected = DeliveryOutcome::Failed { reason: reason(status), pause: Duration::from_secs(30) };
            assert_eq!(outcome(status).await, expected);
        }
    }
}
