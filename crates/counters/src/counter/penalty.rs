//! The penalty of sliding windows: a refused request counts in the limits that it exceeds, and in no other.
//!
//! The penalty spares clients that obey `Retry-After`. If all threads of such a client returned when one request fits, the
//! refusals of the others would use up all later room. So a refusal counts only if it finds its queue full
//! (`admission::retry_queues`).
//!
//! An auxiliary counter has the penalties alone, so that they can be shown apart from the admitted requests.

use crate::counter::Counters;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::keys::{key_of, penalties_of};
use crate::counter::limit::{AnyLimit, Charge, LimitHit};
use crate::counter::period::Consistency;

impl EstimatedCounters {
    /// Counts a refused request in a limit that it exceeds, unless the request gets a turn.
    pub(crate) fn penalize(&self, request: &LimitHit, limit: &AnyLimit, amount: u64, unix_ms: u64) {
        if limit.period.is_sliding() && self.take_turn(request, limit, unix_ms) {
            return;
        }
        self.add(request.subject, request.consistency, &[*limit], Charge::spent(amount), unix_ms);

        // Nodes exchange the separate count only if it is stored. The Admin API asks each node for the others.
        let consistency = if limit.period.is_lasting() { request.consistency } else { Consistency::Local };
        self.add_auxiliary(penalties_of(request.subject), consistency, limit.period, amount, unix_ms);
    }

    fn take_turn(&self, request: &LimitHit, limit: &AnyLimit, unix_ms: u64) -> bool {
        let counts = self.counts(request.subject, request.consistency, limit.period, unix_ms);
        let room_ms = counts.at_ms + counts.wait_ms(limit.max_requests());
        self.retry_queues.join(key_of(request.subject, limit.period), limit, room_ms, counts.at_ms)
    }
}

impl Counters {
    /// Returns the time in ms until the turn of the request that a limit with the penalty has just refused; 0 if that
    /// request has got none.
    pub fn turn_wait_ms(&self, subject: u64, limit: &AnyLimit, unix_ms: u64) -> u64 {
        let turn_ms = self.estimated.retry_queues.last_turn_ms(key_of(subject, limit.period));
        turn_ms.map_or(0, |turn_ms| turn_ms.saturating_sub(self.cluster_ms(unix_ms)))
    }
}
