//! Results of a phase that many plugins return.

use std::borrow::Cow;

use http::StatusCode;
use tidegate_core::plugin::{Exchange, PluginResponse, Resume, Step};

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
