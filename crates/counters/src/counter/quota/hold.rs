//! Counts the price of a request that quotas have admitted.

use crate::counter::Counters;
use crate::counter::admission::held::HoldTerm;
use crate::counter::calendar::Window;
use crate::counter::quota::{QuotaHold, QuotaLimit};
use crate::counter::reserved::hold::{Hold, HoldClaim};

impl QuotaHold {
    #[inline]
    pub(crate) fn new(hold: Hold, admitted_ms: u64) -> Box<Self> {
        Box::new(Self { hold, marks: Default::default(), admitted_ms })
    }

    /// Counts `spent` in the windows that admitted the request, even if that exceeds their limits.
    pub fn settle_as_admitted(&mut self, spent: u64, unix_ms: u64) {
        let Hold { counters, parts } = &mut self.hold;
        let Some((first, _)) = parts.first() else { return };
        let mut shard = counters.reservations.of(first.owner);
        let is_simple = spent == 1 && unix_ms / 1_000 == self.admitted_ms / 1_000;

        for (at, (claim, term)) in parts.iter().enumerate() {
            let mark = self.marks.get(at).copied().flatten().filter(|_| is_simple);
            if mark.is_some_and(|mark| counters.estimated.count_marked(mark, claim.limit.period)) {
                shard.held.settle(claim.subject, claim.limit.period, *term, (claim.units, spent));
            } else {
                counters.settle_claim(&mut shard.held, claim, *term, spent, unix_ms);
            }
        }
        parts.clear();
    }

    /// Like `settle_as_admitted`, for a request that ends so late that the usage report books it at the present time.
    ///
    /// To match the report, limits of an hour and longer whose window has ended count `spent` in their present window.
    /// `current` has the payer's limits with their present periods.
    pub fn settle(mut self, current: &[QuotaLimit], spent: u64, unix_ms: u64) {
        let Hold { counters, parts } = &self.hold;
        for (claim, term) in parts {
            if let HoldTerm::Window(window) | HoldTerm::Rights(window) = *term
                && window.period.is_lasting()
                && counters.has_ended(window, unix_ms)
                && let Some(limit) = current.iter().find(|limit| limit.subject == claim.subject)
            {
                counters.spend_quota(claim.owner, limit, spent, unix_ms);
            }
        }
        self.settle_as_admitted(spent, unix_ms);
    }
}

impl Counters {
    /// Counts `units` in the present window of a limit without an earlier hold, even if that exceeds the limit.
    pub fn spend_quota(&self, payer: u64, limit: &QuotaLimit, units: u64, unix_ms: u64) {
        if units == 0 {
            return;
        }
        let _shard = self.reservations.of(payer);
        let subject = limit.subject;
        if limit.is_strict() {
            // Reserving 0 permits opens the window. If the node has too few permits, `release` records the rest as a
            // debt.
            drop(self.strict.reserve(limit.strict_subject(), limit.any(), 0, unix_ms));
            let window = Window::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
            self.strict.release(subject, (limit.any(), window), (0, units), unix_ms);
        } else {
            let claim =
                HoldClaim { owner: payer, subject, consistency: limit.consistency(), limit: limit.any(), units };
            self.estimated.count(&self.spending_hit(&claim, unix_ms));
        }
    }
}
