//! Results of a phase that many plugins return.

use std::borrow::Cow;

use http::header::RETRY_AFTER;
use http::{HeaderName, HeaderValue, StatusCode};
use tidegate_core::plugin::{Exchange, PluginResponse, Resume, Step};

/// The message of status 503 for a request whose work has found no background thread in time.
pub const OVERLOADED: &str = "the gateway is overloaded";

/// Returns the headers that accompany `OVERLOADED`.
pub fn overload_headers() -> Vec<(HeaderName, HeaderValue)> {
    vec![(RETRY_AFTER, HeaderValue::from_static("1"))]
}

/// Ends the exchange with `OVERLOADED`.
pub fn refuse_overloaded() -> Step {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    Step::Respond(PluginResponse::Error { status, message: OVERLOADED.into(), headers: overload_headers() })
}

/// Ends the exchange with an error message. An empty one stands for the usual text of the status.
pub fn refuse(status: StatusCode, message: impl Into<Cow<'static, str>>) -> Step {
    Step::Respond(PluginResponse::Error { status, message: message.into(), headers: Vec::new() })
}

/// Waits for `work`, which has no access to the exchange, and continues the phase with `then`.
pub fn wait_then<T: 'static>(
    work: impl Future<Output = T> + 'static,
    then: impl FnOnce(&mut Exchange<'_>, T) -> Step + 'static,
) -> Step {
    Step::Wait(Box::pin(async move {
        let result = work.await;
        Box::new(move |exchange: &mut Exchange<'_>| then(exchange, result)) as Resume
    }))
}
