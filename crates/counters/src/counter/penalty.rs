//! The penalty of sliding windows: a refused request counts in the limits that it exceeds, and in no other.
//!
//! The penalty must spare clients that obey `Retry-After`. All threads of such a client return when the limit has room
//! again; one takes the room, and the others are refused once more. If those refusals counted, they would use up all
//! later room. So the first `FREE_REFUSALS` of each *interval* have no penalty. The interval is the time in which the
//! limit gains room for one request, but at least a second, which is the shortest `Retry-After`.
//!
//! Two auxiliary counters exist only for subjects that are refused. One has this node's free refusals in the interval.
//! The other has the penalties, so that they can be shown apart from the admitted requests.

use crate::counter::any_period::AnyPeriod;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::keys::{key_of, penalties_of};
use crate::counter::limit::{AnyLimit, Charge, LimitHit};
use crate::counter::period::Consistency;

/// Number of refusals without a penalty, per interval and node. Enough for 32 threads that obey `Retry-After`: each can
/// be refused just before the limit gains room, and again after another thread has taken that room.
const FREE_REFUSALS: u64 = 64;
/// Exclusive or of the key of a counter and the subject that counts its free refusals.
const FREE_REFUSALS_MASK: u64 = 0x5d2e_c846_a71f_39b7;

impl EstimatedCounters {
    /// Counts a refused request in a limit that it exceeds, unless the refusal is free.
    pub(crate) fn penalize(&self, request: &LimitHit, limit: &AnyLimit, amount: u64, unix_ms: u64) {
        if self.take_free_refusal(request.subject, limit, unix_ms) {
            return;
        }
        self.add(request.subject, request.consistency, &[*limit], Charge::spent(amount), unix_ms);

        // Nodes exchange the separate count only if it is stored. The Admin API asks each node for the others.
        let consistency = if limit.period.is_lasting() { request.consistency } else { Consistency::Local };
        self.add_auxiliary(penalties_of(request.subject), consistency, limit.period, amount, unix_ms);
    }

    /// Uses one of the free refusals of the current interval. Returns `false` if none is left.
    fn take_free_refusal(&self, subject: u64, limit: &AnyLimit, unix_ms: u64) -> bool {
        let refusals = key_of(subject, limit.period) ^ FREE_REFUSALS_MASK;
        let interval_s = (limit.period.length_s() / limit.max_requests().max(1)).max(1);
        let interval = AnyPeriod::fixed(interval_s).unwrap_or(limit.period);

        let is_free = self.counts(refusals, Consistency::Local, interval, unix_ms).current < FREE_REFUSALS;
        if is_free {
            self.add_auxiliary(refusals, Consistency::Local, interval, 1, unix_ms);
        }
        is_free
    }
}
