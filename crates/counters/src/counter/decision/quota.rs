//! Decides a request under the limits of one instance of the plugin `quota`. An earlier instance on the same request
//! may already hold its units in some of these limits, which are then called *shared*.

use std::sync::Arc;

use crate::counter::Counters;
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;
use crate::counter::quota::{QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};

/// A bit set of positions in `QuotaRequest::limits`: the limits in which an earlier instance of the plugin already
/// holds the request's units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SharedLimits(pub(super) u16);

/// The decision about a quota request, made by the successor process after a zero-downtime restart.
#[derive(Debug)]
pub struct QuotaAnswer {
    outcome: QuotaOutcome,
    uses: Vec<QuotaUse>,
}

impl Counters {
    /// Makes one attempt to admit a request. `uses` has one element per limit, and receives the usage after the
    /// decision.
    ///
    /// The limits in `shared` are checked but not charged, and so are all limits if the request costs nothing. In a
    /// draining process, returns `Err` with a wait for the successor's decision.
    #[inline]
    pub fn decide_quota(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        shared: SharedLimits,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> Result<QuotaOutcome, Box<SuccessorWait<QuotaAnswer>>> {
        if self.has_successor() {
            return Err(self.ask_quota(request, shared, unix_ms));
        }
        let outcome = if request.units > 0 && shared == SharedLimits::default() {
            self.take_quota(request, uses, unix_ms)
        } else {
            self.take_partly(request, shared, uses, unix_ms)
        };

        // A restart may have moved the permits to the successor during the call. If so, ask the successor instead.
        if matches!(outcome, QuotaOutcome::Refused { .. }) && self.has_successor() {
            return Err(self.ask_quota(request, shared, unix_ms));
        }
        Ok(outcome)
    }

    #[inline(never)]
    fn take_partly(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        shared: SharedLimits,
        uses: &mut [QuotaUse],
        unix_ms: u64,
    ) -> QuotaOutcome {
        let QuotaRequest { payer, limits, units, .. } = *request;
        for (at, (limit, state)) in limits.iter().zip(&mut *uses).enumerate() {
            *state = self.quota_use(payer, limit, unix_ms);
            if shared.contains(at) && limit.mode != QuotaMode::Soft {
                // An earlier plugin instance already holds this request's units in the counter. Raise the limit by
                // these units, so that they do not count against the request itself.
                let without_own = QuotaLimit { limit: limit.limit + units, mode: QuotaMode::Hard, ..*limit };
                let room = self.quota_use(payer, &without_own, unix_ms).remaining;
                state.refuses = room < units;
                state.remaining = room.checked_sub(units).unwrap_or(room);
            }
        }
        if uses.iter().any(|state| state.refuses) {
            let has_room =
                |(limit, state): (&QuotaLimit, &QuotaUse)| !state.refuses || state.used + units <= limit.limit;
            return QuotaOutcome::Refused { is_provisional: limits.iter().zip(&*uses).all(has_room) };
        }

        let positions = || (0..limits.len()).filter(|at| units > 0 && !shared.contains(*at));
        let own = Vec::from_iter(positions().map(|at| limits[at]));
        if own.is_empty() {
            return QuotaOutcome::Admitted(None);
        }
        let mut own_uses = vec![QuotaUse::default(); own.len()];
        let outcome = self.take_quota(&QuotaRequest { limits: &own, ..*request }, &mut own_uses, unix_ms);
        for (at, state) in positions().zip(own_uses) {
            uses[at] = state;
        }
        outcome
    }

    #[cold]
    fn ask_quota(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        SharedLimits(shared): SharedLimits,
        unix_ms: u64,
    ) -> Box<SuccessorWait<QuotaAnswer>> {
        let QuotaRequest { payer, limits, units, is_held, is_shadow, rights_wait, .. } = *request;
        let wait_ms = rights_wait.as_millis() as u64;
        let question = Question::Quota { payer, limits: limits.to_vec(), shared, units, is_held, is_shadow, wait_ms };

        Box::new(self.ask(question, move |Grant { answer, hold, .. }| {
            let outcome = if answer.is_admitted {
                QuotaOutcome::Admitted((!hold.parts.is_empty()).then(|| QuotaHold::new(hold, unix_ms)))
            } else {
                QuotaOutcome::Refused { is_provisional: !answer.is_used_up }
            };
            QuotaAnswer { outcome, uses: answer.uses }
        }))
    }
}

impl QuotaAnswer {
    /// Returns the outcome, and fills `uses` as `Counters::decide_quota` does.
    pub fn into_outcome(self, uses: &mut [QuotaUse]) -> QuotaOutcome {
        for (at, state) in uses.iter_mut().enumerate() {
            // If the successor did not answer, report every limit as refusing.
            *state = self.uses.get(at).copied().unwrap_or(QuotaUse { refuses: true, ..QuotaUse::default() });
        }
        self.outcome
    }
}

impl SharedLimits {
    /// Builds the set from one flag per limit, in the order of the limits. There are at most 16 limits.
    pub fn of(are_shared: impl DoubleEndedIterator<Item = bool>) -> Self {
        Self(are_shared.rfold(0, |bits, is_shared| bits << 1 | u16::from(is_shared)))
    }

    #[inline]
    pub fn contains(self, at: usize) -> bool {
        self.0.unbounded_shr(at as u32) & 1 == 1
    }
}
