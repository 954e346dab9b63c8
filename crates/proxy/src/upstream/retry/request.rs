//! Counts the tries of one request or stream, and charges those that add load to the budget of its service.

use std::cell::Cell;
use std::time::Instant;

use http::Method;
use tidegate_core::traffic::Traffic;

use crate::cause_notes::CauseNotes;
use crate::next_upstream::{NextUpstream, TryOutcome};
use crate::upstream::retry::budget::ServiceBudget;
use crate::upstream::retry::failed_try::FailedTry;

/// What limits the retries of one request.
pub(in crate::upstream) struct RetryLimits<'a> {
    pub method: &'a Method,
    pub rules: &'a NextUpstream,
    /// Maximum number of tries after the first.
    pub retries: u32,
    pub budget: &'a ServiceBudget,
}

/// The tries that one request has made.
pub(in crate::upstream) struct RequestRetries<'a> {
    limits: RetryLimits<'a>,
    tries: u32,
    first_try_at: Option<Instant>,
    /// Whether the request was sent a second time because a reused connection had ended.
    has_reconnected: Cell<bool>,
    /// Whether the budget has paid for a retry.
    is_charged: Cell<bool>,
}

impl<'a> RequestRetries<'a> {
    #[inline(always)]
    pub fn new(limits: RetryLimits<'a>) -> Self {
        Self { limits, tries: 0, first_try_at: None, has_reconnected: Cell::new(false), is_charged: Cell::new(false) }
    }

    /// Counts a try that begins now, and returns its number, from 1.
    #[inline(always)]
    pub fn begin_try(&mut self, now: Instant) -> u32 {
        self.tries += 1;
        if self.tries == 1 {
            self.first_try_at = Some(now);
            self.limits.budget.record_request(now);
        }
        self.tries
    }

    pub fn has_tries_left(&self) -> bool {
        self.tries <= self.limits.retries && self.limits.rules.tries_max.is_none_or(|max| self.tries < max)
    }

    /// Whether another try may follow this failure, if the budget agrees.
    pub fn allows(&self, failed: FailedTry, now: Instant) -> bool {
        self.has_tries_left() && self.is_repeatable(failed, now)
    }

    /// Whether a connect timeout at the time `at` would be followed by a try at an untried one of `addresses`.
    pub fn has_alternative(&self, addresses: usize, at: Instant) -> bool {
        (self.tries as usize) < addresses && self.allows(FailedTry::unconnected(true), at)
    }

    /// Whether the request is sent to the same address again after a reused connection has failed. Servers close idle
    /// connections at any time, so that does not count as a try. But the request itself may have caused the close, so
    /// one that was sent reconnects only once, and the budget pays.
    pub fn reconnects_after(&self, failed: FailedTry, traffic: &Traffic, now: Instant) -> bool {
        if failed.outcome != TryOutcome::Error {
            return false;
        }
        if !failed.was_sent() {
            return failed.is_resendable;
        }
        if self.has_reconnected.get() || !self.is_repeatable(failed, now) || !self.charge(now) {
            return false;
        }
        self.has_reconnected.set(true);
        self.limits.budget.report(true, traffic, now);
        true
    }

    /// Pays for a retry from the budget. Returns false if that is used up.
    pub fn charge(&self, now: Instant) -> bool {
        let is_paid = self.limits.budget.withdraw(now);
        self.is_charged.set(self.is_charged.get() || is_paid);
        is_paid
    }

    /// Shows operators that an allowed retry is made, or that the budget has refused it.
    pub fn report(&self, is_made: bool, traffic: &Traffic, notes: &CauseNotes, now: Instant) {
        self.limits.budget.report(is_made, traffic, now);
        if !is_made {
            notes.budget_refuses_retry();
            let address = notes.last_address().map(tracing::field::display);
            tracing::warn!(address, "request is not retried: the retry budget of the service is used up");
        }
    }

    /// Records the status of the last try. A retry that has served the client costs nothing, so one broken target does
    /// not use up the budget while others work.
    #[inline(always)]
    pub fn end(&self, status: u16) {
        if self.is_charged.take() && status < 500 && !self.limits.rules.after.contains(&TryOutcome::Status(status)) {
            self.limits.budget.refund();
        }
    }

    fn is_repeatable(&self, failed: FailedTry, now: Instant) -> bool {
        let RetryLimits { method, rules, .. } = self.limits;
        let spent = now.saturating_duration_since(self.first_try_at.unwrap_or(now));
        failed.is_repeatable(method, rules) && rules.time_max.is_none_or(|max| spent < max)
    }
}
