//! The penalty of sliding windows: a refused request counts in the limits that it exceeds, and in no other.
//!
//! Clients that obey `Retry-After` are exempt. If all threads of a client retried as soon as one request fits, the
//! penalties of the refused threads would use up all later room. So each refused request gets a *turn*, its own retry
//! time in a virtual queue, and is penalized only if that queue is full (`admission::retry_queues`).
//!
//! Penalties are also added to a separate counter, so that they can be shown apart from the admitted requests.

use crate::counter::Counters;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::keys::{key_of, penalties_of};
use crate::counter::limit::{AnyLimit, Charge, LimitHit};
use crate::counter::period::Consistency;

impl EstimatedCounters {
    /// Counts a refused request in a limit that it exceeds, unless the limit is sliding and its retry queue has room.
    pub(crate) fn penalize(&self, request: &LimitHit, limit: &AnyLimit, amount: u64, unix_ms: u64) {
        if limit.period.is_sliding() && self.take_turn(request, limit, unix_ms) {
            return;
        }
        self.add(request.subject, request.consistency, &[*limit], Charge::spent(amount), unix_ms);

        // The separate count of penalties is sent to peers only for periods that are stored. For shorter periods, the
        // Admin API queries each node.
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
    /// Returns the time in ms until the retry time assigned to the request that this limit has just refused, for
    /// `Retry-After`. Returns 0 if the request got no place in the retry queue.
    pub fn turn_wait_ms(&self, subject: u64, limit: &AnyLimit, unix_ms: u64) -> u64 {
        let turn_ms = self.estimated.retry_queues.last_turn_ms(key_of(subject, limit.period));
        turn_ms.map_or(0, |turn_ms| turn_ms.saturating_sub(self.cluster_ms(unix_ms)))
    }
}
