//! Decides whether a failed request is sent again. A pure function.
//!
//! The rules are those of `proxy_next_upstream error timeout` in Kong's nginx configuration. A request is never retried
//! because of the response's status, nor after the first byte of a response was received.

use http::Method;

/// Progress of a try when it failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TryProgress {
    /// There was no connection, or nothing was sent over it.
    NothingSent,
    /// At least a part of the request was sent, but no byte of a response was received.
    RequestSent,
    /// At least a part of a response was received.
    ResponseStarted,
}

/// Facts about a failed try that determine whether it is retried.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedTry {
    pub(super) progress: TryProgress,
    /// Whether a timeout caused the failure.
    pub(super) timeout: bool,
    /// Whether the connection was taken from the keep-alive pool, or was ended in order before the request.
    pub(super) reused: bool,
}

/// What to do after a failed try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetryDecision {
    GiveUp,
    /// Send the request to the same address over another connection. Does not count as a retry.
    Reconnect,
    /// Send the request to the next address.
    NextAddress,
}

/// Decides what to do after a failed try. `resendable`: whether the request body can be sent again; `retries_left`:
/// number of retries that remain.
pub(super) fn decide_retry(method: &Method, resendable: bool, failed: FailedTry, retries_left: u32) -> RetryDecision {
    if failed.progress == TryProgress::ResponseStarted || !resendable {
        return RetryDecision::GiveUp;
    }
    if failed.progress == TryProgress::RequestSent && !is_repeatable(method) {
        return RetryDecision::GiveUp;
    }
    // An upstream may close an idle connection at any time. That does not indicate a failure of the upstream.
    if failed.reused && !failed.timeout {
        return RetryDecision::Reconnect;
    }
    if retries_left > 0 { RetryDecision::NextAddress } else { RetryDecision::GiveUp }
}

/// Whether a request with this method may be sent twice. As in Kong, these are all methods except POST, LOCK and PATCH.
fn is_repeatable(method: &Method) -> bool {
    *method != Method::POST && *method != Method::PATCH && method.as_str() != "LOCK"
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn failed_try(progress: TryProgress, timeout: bool, reused: bool) -> FailedTry {
        FailedTry { progress, timeout, reused }
    }

    /// Checks the decision for methods that may be sent twice (`repeatable`), and for the others (`once`).
    fn check(failed: FailedTry, repeatable: RetryDecision, once: RetryDecision) {
        for method in ["GET", "HEAD", "PUT", "DELETE", "OPTIONS", "PURGE"] {
            assert_eq!(decide_retry(&method.parse().unwrap(), true, failed, 1), repeatable, "{method} {failed:?}");
        }
        for method in ["POST", "PATCH", "LOCK"] {
            assert_eq!(decide_retry(&method.parse().unwrap(), true, failed, 1), once, "{method} {failed:?}");
        }
    }

    #[test]
    fn the_decision_depends_on_method_progress_and_connection() {
        for timeout in [false, true] {
            check(
                failed_try(TryProgress::NothingSent, timeout, false),
                RetryDecision::NextAddress,
                RetryDecision::NextAddress,
            );
            check(
                failed_try(TryProgress::RequestSent, timeout, false),
                RetryDecision::NextAddress,
                RetryDecision::GiveUp,
            );
            for reused in [false, true] {
                check(
                    failed_try(TryProgress::ResponseStarted, timeout, reused),
                    RetryDecision::GiveUp,
                    RetryDecision::GiveUp,
                );
            }
        }
        check(failed_try(TryProgress::NothingSent, false, true), RetryDecision::Reconnect, RetryDecision::Reconnect);
        check(failed_try(TryProgress::RequestSent, false, true), RetryDecision::Reconnect, RetryDecision::GiveUp);
        check(failed_try(TryProgress::RequestSent, true, true), RetryDecision::NextAddress, RetryDecision::GiveUp);
    }

    #[test]
    fn a_closed_idle_connection_does_not_count_as_a_retry() {
        let refused = failed_try(TryProgress::NothingSent, false, false);
        assert_eq!(decide_retry(&Method::GET, true, refused, 0), RetryDecision::GiveUp);
        let closed = failed_try(TryProgress::RequestSent, false, true);
        assert_eq!(decide_retry(&Method::GET, true, closed, 0), RetryDecision::Reconnect);
    }

    #[test]
    fn a_consumed_body_prevents_retries() {
        for progress in [TryProgress::NothingSent, TryProgress::RequestSent] {
            assert_eq!(decide_retry(&Method::PUT, false, failed_try(progress, false, true), 5), RetryDecision::GiveUp);
        }
    }
}
