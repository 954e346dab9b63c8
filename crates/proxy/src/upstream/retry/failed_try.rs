//! The facts about a failed try, and whether the rules allow another one after it.

use http::Method;

use crate::next_upstream::{NextUpstream, TryOutcome};

/// Progress of a try when it failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::upstream) enum TryProgress {
    /// There was no connection, or nothing was sent over it.
    NothingSent,
    /// At least a part of the request was sent, but no byte of a response was received.
    RequestSent,
    /// At least a part of a response was received.
    ResponseStarted,
}

/// Facts about a failed try that determine whether it is retried.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct FailedTry {
    pub progress: TryProgress,
    pub outcome: TryOutcome,
    /// Whether the request can be sent again: no part of a streamed body was consumed.
    pub is_resendable: bool,
}

impl FailedTry {
    /// Returns a try that ended without the head of a response.
    pub fn unanswered(progress: TryProgress, is_timeout: bool, is_resendable: bool) -> Self {
        let outcome = match progress {
            _ if is_timeout => TryOutcome::Timeout,
            TryProgress::ResponseStarted => TryOutcome::InvalidHead,
            TryProgress::NothingSent | TryProgress::RequestSent => TryOutcome::Error,
        };
        Self { progress, outcome, is_resendable }
    }

    pub fn unconnected(is_timeout: bool) -> Self {
        Self::unanswered(TryProgress::NothingSent, is_timeout, true)
    }

    pub fn answered(status: u16, is_resendable: bool) -> Self {
        Self { progress: TryProgress::ResponseStarted, outcome: TryOutcome::Status(status), is_resendable }
    }

    pub fn is_timeout(self) -> bool {
        self.outcome == TryOutcome::Timeout
    }

    /// Whether the server may have received a part of the request.
    pub fn was_sent(self) -> bool {
        self.progress != TryProgress::NothingSent
    }

    /// Whether the rules allow another try of a request with this method.
    pub fn is_repeatable(self, method: &Method, rules: &NextUpstream) -> bool {
        let is_slow_response = self.is_timeout() && self.progress == TryProgress::ResponseStarted;
        let is_harmless = !self.was_sent() || rules.repeats_any_method || is_idempotent(method);
        self.is_resendable && is_harmless && !is_slow_response && rules.after.contains(&self.outcome)
    }
}

/// Whether a request with this method may be sent twice. As in Kong, these are all methods except POST, LOCK and PATCH.
fn is_idempotent(method: &Method) -> bool {
    *method != Method::POST && *method != Method::PATCH && method.as_str() != "LOCK"
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn another_try_depends_on_the_rules_the_method_and_the_progress() {
        let refused = FailedTry::unconnected(false);
        let closed = FailedTry::unanswered(TryProgress::RequestSent, false, true);
        let silent = FailedTry::unanswered(TryProgress::RequestSent, true, true);
        let invalid = FailedTry::unanswered(TryProgress::ResponseStarted, false, true);
        let stalled = FailedTry::unanswered(TryProgress::ResponseStarted, true, true);
        // The last two columns: whether idempotent methods are repeated, and whether the others are.
        let table = [
            ("error timeout", refused, true, true),
            ("error timeout", FailedTry::unconnected(true), true, true),
            ("error timeout", closed, true, false),
            ("error timeout", silent, true, false),
            ("error timeout", invalid, false, false),
            ("error timeout", stalled, false, false),
            ("error timeout", FailedTry::answered(502, true), false, false),
            ("error timeout", FailedTry { is_resendable: false, ..closed }, false, false),
            ("error timeout", FailedTry { is_resendable: false, ..refused }, false, false),
            ("error", silent, false, false),
            ("timeout", refused, false, false),
            ("error off", refused, false, false),
            ("error non_idempotent", closed, true, true),
            ("invalid_header", invalid, true, false),
            ("http_502", FailedTry::answered(502, true), true, false),
            ("http_502", FailedTry::answered(503, true), false, false),
        ];
        for (arguments, failed, idempotent, others) in table {
            let rules = NextUpstream::parse(arguments.split(' ')).unwrap();
            for (methods, expected) in [("GET HEAD PUT DELETE OPTIONS PURGE", idempotent), ("POST PATCH LOCK", others)]
            {
                for method in methods.split(' ') {
                    let is_repeatable = failed.is_repeatable(&method.parse().unwrap(), &rules);
                    assert_eq!(is_repeatable, expected, "{arguments}: {method} {failed:?}");
                }
            }
        }
    }
}
