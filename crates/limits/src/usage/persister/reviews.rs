//! Decides when this process runs a *review*: it compares the customers' plans and credits with the recorded ones, and
//! writes a note into the usage for each difference (`usage::terms`).
//!
//! The oldest node reviews soon after a change. Each other node waits one *turn* for each older node, so that the notes
//! of the older nodes arrive first and are seldom written twice. No node waits beyond the end of a period, its own
//! stop, or a request for statements.

use std::sync::Arc;

use uuid::Uuid;

use crate::counter::Counters;
use crate::process::Now;
use crate::usage::persister::stock::Stock;
use crate::usage::terms::{PlanSource, TermsReview};
use tidegate_counters::usage::cuts::QUARTER_S;

/// The pause after a review is `PAUSE_MIN_MS`, plus 1 ms for every `TERMS_PER_MS` recorded terms. Reviews of all
/// customers then take less than 1 % of a processor, and the notes of many sign-ups are written together.
const PAUSE_MIN_MS: u64 = 200;
const TERMS_PER_MS: u64 = 2;
/// Time in ms, in addition to the pause, that a node waits for the notes of each older node before it reviews itself.
const TURN_MS: u64 = 20_000;
/// Maximum number of older nodes for whose notes a node waits before it reviews.
pub(super) const TURNS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Reviews {
    source: Option<Arc<dyn PlanSource>>,
    /// Fingerprints of the counters' credits, hash key and earlier billing dates. When one changes, all customers are
    /// reviewed.
    of_counters: [u64; 3],
    /// Cluster times in Unix ms of the last change of plans or credits, and of the last call of `observe`.
    as_of_ms: u64,
    observed_ms: u64,
    /// Monotonic time in ms since which a review is needed.
    needed_ms: Option<u64>,
    /// Monotonic time in ms of the last review, and the pause after it.
    reviewed_ms: u64,
    pause_ms: u64,
}

impl Reviews {
    /// Replaces the source of plans, and requests a review of the customers whose plans may differ. Call `observe`
    /// first.
    pub(super) fn set_source(&mut self, source: Arc<dyn PlanSource>, stock: &mut Stock, now: Now) {
        if self.source.as_ref().is_none_or(|known| known.identity() != source.identity()) {
            let terms = &mut stock.segments.index.terms;
            match self.source.as_ref().and_then(|known| source.changed_since(known.position()?)) {
                Some(customers) => terms.outdate(customers),
                None => terms.outdate_all(),
            }
            self.source = Some(source);
            self.on_change(now);
        }
    }

    /// Requests a review if the credits have changed or a period has ended. A period can end at any quarter of an hour,
    /// so a pending review runs then, and records its changes in the ending period.
    pub(super) fn observe(&mut self, stock: &mut Stock, counters: &Counters, now: Now) {
        let key = counters.subject(Uuid::nil(), Uuid::nil(), b"");
        let of_counters = [counters.credits().digest(), key, counters.anchors().version()];
        if std::mem::replace(&mut self.of_counters, of_counters) != of_counters {
            stock.segments.index.terms.outdate_all();
            self.on_change(now);
        }

        let before_s = std::mem::replace(&mut self.observed_ms, now.cluster_ms) / 1_000;
        let now_s = now.cluster_ms / 1_000;
        if before_s / QUARTER_S != now_s / QUARTER_S {
            self.review(stock, counters, before_s, now);
            if stock.segments.index.terms.periods().any(|period| period.contains(before_s) && !period.contains(now_s)) {
                self.request(now);
            }
        }
    }

    pub(super) fn request(&mut self, now: Now) {
        if self.source.is_some() {
            self.needed_ms.get_or_insert(now.mono_ms);
        }
    }

    /// Returns the monotonic time in ms of the next review; `u64::MAX` if none is needed. `turns` returns the number of
    /// nodes that should review before this one.
    pub(super) fn due_ms(&self, turns: impl FnOnce() -> usize) -> u64 {
        let Some(needed_ms) = self.needed_ms else { return u64::MAX };
        let turn_ms = needed_ms + turns().min(TURNS_MAX) as u64 * (TURN_MS + self.pause_ms);
        turn_ms.max(self.reviewed_ms + self.pause_ms)
    }

    /// Runs the pending review, if there is one, for the periods that contain `at_s` (Unix seconds).
    pub(super) fn review(&mut self, stock: &mut Stock, counters: &Counters, at_s: u64, now: Now) {
        let (Some(source), Some(_)) = (self.source.as_deref(), self.needed_ms.take()) else { return };
        if stock.own.next.has_ended {
            return;
        }

        let index = &mut stock.segments.index;
        let erased = &index.erasures.all;
        let review = TermsReview { source, counters, erased, at_s, as_of_ms: self.as_of_ms, now_ms: now.cluster_ms };
        index.terms.review(&review, |note| {
            self.as_of_ms = self.as_of_ms.max(note.as_of_ms);
            stock.own.add_note(note, at_s);
        });

        for period in Vec::from_iter(index.terms.periods().cloned()) {
            index.add_period(&period);
        }
        self.reviewed_ms = now.mono_ms;
        self.pause_ms = PAUSE_MIN_MS + index.terms.len() as u64 / TERMS_PER_MS;
    }

    fn on_change(&mut self, now: Now) {
        self.as_of_ms = now.cluster_ms.max(self.as_of_ms + 1);
        self.request(now);
    }
}
