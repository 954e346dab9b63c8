//! Decides when this process runs a *review*: it compares the customers' plans and credits with the recorded ones, and
//! writes a note into the usage for each difference (`usage::terms`).
//!
//! One node writes the notes: the oldest that runs, soon after a change. It may lack a change, so the other nodes review
//! too, after one *turn* for each older node. They write only the notes that are still missing after as many turns again.
//!
//! The notes of a period cannot wait beyond its end. A node that misses any then keeps the period open, and writes those
//! that are still missing when all older nodes have closed it. A node that stops, or is asked for statements, writes at
//! once.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use crate::checkpoint::persister::PersisterPeer;
use crate::counter::Counters;
use crate::process::Now;
use crate::usage::finality::may_run;
use crate::usage::head::PartHead;
use crate::usage::persister::stock::Stock;
use crate::usage::terms::{NoteWriting, PlanSource, TermsReview};
use tidegate_counters::usage::cuts::QUARTER_S;
use tidegate_counters::usage::{PATIENCE_S, day_of};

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
    /// The incarnations and ids of the older peers that may be running, the oldest first.
    older: Vec<(u64, String)>,
    closing: Option<ClosingReview>,
}

/// The review of the periods that have just ended, while it waits for the notes of older nodes.
struct ClosingReview {
    /// The plans at the end of these periods.
    plans: DatedPlans,
    /// The oldest node that had not closed the periods at the last attempt.
    awaited: Option<String>,
}

/// The plans and the periods of one review. The times are as in `TermsReview`.
struct DatedPlans {
    source: Arc<dyn PlanSource>,
    as_of_ms: u64,
    at_s: u64,
    until_s: u64,
}

impl Reviews {
    pub(super) fn set_peers(&mut self, peers: &[PersisterPeer], me: &PartHead) {
        let is_older = |peer: &&PersisterPeer| (peer.incarnation, &peer.node_id) < (me.incarnation, &me.node_id);
        let older = peers.iter().filter(is_older).filter(|peer| may_run(peer));
        self.older =
            BTreeSet::from_iter(older.map(|peer| (peer.incarnation, peer.node_id.clone()))).into_iter().collect();
    }

    pub(super) fn older_nodes(&self) -> usize {
        self.older.len()
    }

    /// Returns a Unix time in seconds whose hour has to stay open, because its periods may need further notes.
    pub(super) fn open_s(&self) -> Option<u64> {
        self.closing.as_ref().map(|closing| closing.plans.at_s)
    }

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

    /// Requests a review if the credits have changed or a period has ended, and records pending changes in the periods
    /// that have ended. A period can end at any quarter of an hour, and only a review finds the periods of a new plan.
    pub(super) fn observe(&mut self, stock: &mut Stock, counters: &Counters, now: Now) {
        self.continue_closing(stock, counters, true, now);

        let key = counters.subject(Uuid::nil(), Uuid::nil(), b"");
        let of_counters = [counters.credits().digest(), key, counters.anchors().version()];
        if std::mem::replace(&mut self.of_counters, of_counters) != of_counters {
            stock.segments.index.terms.outdate_all();
            self.on_change(now);
        }

        let before_s = std::mem::replace(&mut self.observed_ms, now.cluster_ms) / 1_000;
        let now_s = now.cluster_ms / 1_000;
        if before_s / QUARTER_S == now_s / QUARTER_S {
            return;
        }

        if let Some(source) = self.source.clone()
            && self.needed_ms.is_some()
            && before_s < now_s
        {
            let plans = DatedPlans { source, as_of_ms: self.as_of_ms, at_s: before_s, until_s: now_s };
            self.closing = Some(ClosingReview { plans, awaited: None });
            self.continue_closing(stock, counters, true, now);
        }
        if stock.segments.index.terms.periods().any(|period| period.contains(before_s) && !period.contains(now_s)) {
            self.request(now);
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

    /// Runs the pending review of the running periods, if there is one.
    pub(super) fn review(&mut self, stock: &mut Stock, counters: &Counters, writing: NoteWriting, now: Now) {
        let (Some(source), Some(_)) = (self.source.clone(), self.needed_ms.take()) else { return };
        let at_s = now.cluster_ms / 1_000;
        let plans = DatedPlans { source, as_of_ms: self.as_of_ms, at_s, until_s: u64::MAX };
        if self.compare(&plans, stock, counters, writing, now) {
            self.request(now);
        }
        self.reviewed_ms = now.mono_ms;
    }

    /// Reviews the periods that have just ended, if the node that this one waits for has changed. Without `may_wait`,
    /// writes their missing notes at once.
    pub(super) fn continue_closing(&mut self, stock: &mut Stock, counters: &Counters, may_wait: bool, now: Now) {
        let Some(ClosingReview { plans, awaited: awaited_before }) = self.closing.take() else { return };
        let end_s = (plans.at_s / QUARTER_S + 1) * QUARTER_S;
        let may_wait = may_wait && now.cluster_ms / 1_000 < end_s + PATIENCE_S;
        let awaited = if may_wait { self.oldest_open(stock, end_s) } else { None };

        let is_missing = match &awaited {
            None => self.compare(&plans, stock, counters, NoteWriting::All, now),
            Some(_) if awaited == awaited_before => true,
            Some(_) => self.compare(&plans, stock, counters, NoteWriting::Nothing, now),
        };
        if is_missing {
            self.closing = Some(ClosingReview { plans, awaited });
        }
    }

    /// Returns the oldest of the older nodes that still record usage before `end_s`. The notes of a node arrive before
    /// the head that closes their period.
    fn oldest_open(&self, stock: &Stock, end_s: u64) -> Option<String> {
        let day = day_of(end_s - 1);
        let heads = || stock.segments.heads(day).map(|(_, head)| head).take_while(|head| head.day == day);
        let is_open = |(incarnation, node_id): &&(u64, String)| {
            let mut own = heads().filter(|head| head.node_id == *node_id && head.incarnation >= *incarnation);
            own.any(|head| !head.has_ended && head.closed_s < end_s)
        };
        self.older.iter().find(is_open).map(|(_, node_id)| node_id.clone())
    }

    /// Compares plans with the notes, and queues the new notes. Returns whether a note is still missing.
    fn compare(
        &mut self,
        plans: &DatedPlans,
        stock: &mut Stock,
        counters: &Counters,
        writing: NoteWriting,
        now: Now,
    ) -> bool {
        if stock.own.next.has_ended {
            return false;
        }

        let DatedPlans { ref source, as_of_ms, at_s, until_s } = *plans;
        let index = &mut stock.segments.index;
        let erased = &index.erasures.all;
        let now_ms = now.cluster_ms;
        let review = TermsReview { source: &**source, counters, erased, at_s, until_s, writing, as_of_ms, now_ms };
        let is_missing = index.terms.review(&review, |note| {
            self.as_of_ms = self.as_of_ms.max(note.as_of_ms);
            stock.own.add_note(note, at_s);
        });

        for period in Vec::from_iter(index.terms.periods().cloned()) {
            index.add_period(&period);
        }
        self.pause_ms = PAUSE_MIN_MS + index.terms.len() as u64 / TERMS_PER_MS;
        is_missing
    }

    fn on_change(&mut self, now: Now) {
        self.as_of_ms = now.cluster_ms.max(self.as_of_ms + 1);
        self.request(now);
    }
}
