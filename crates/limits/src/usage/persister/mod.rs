//! Keeps the usage of all processes on this node's disk, and exchanges it with the peers and the database.
//!
//! The persister is a state machine: the results of calls and the time are inputs, and calls are outputs. Every 4 s it
//! *collects*: it takes the new counts from the meter and turns them into increments. It then pushes the increments to
//! a few peers in an *offer*; the others get them later (`deputies`). To repair missed offers, it lists the versions of
//! another node or the database with a *survey*, and fetches the newer parts (`calls`). Before a report, a *refresh*
//! surveys all of them.
//!
//! A node that has neither the plugin `metering` nor stored usage makes no calls until a peer or a report asks it.

mod backlog;
mod calls;
mod database;
mod deputies;
mod errand;
mod gaps;
mod reviews;
mod stock;

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use tidegate_proto::call::CallError;
use uuid::Uuid;

use crate::checkpoint::persister::PersisterPeer;
use crate::counter::Counters;
use crate::database_poll::DatabasePoll;
use crate::node_name;
use crate::pacing::next_save_ms;
use crate::process::Now;
use crate::usage::copies::UsageCopy;
use crate::usage::erasures::Erasures;
use crate::usage::eviction::UsageEviction;
use crate::usage::files::UsageFiles;
use crate::usage::finality::{Evidence, UsageStanding};
use crate::usage::message::{PartVersion, UsageAnswer, UsageQuestion};
use crate::usage::own::OwnParts;
use crate::usage::part::PartHead;
use crate::usage::persister::backlog::UsageBacklog;
use crate::usage::persister::calls::CallPlanner;
pub use crate::usage::persister::errand::{UsageCall, UsageErrand};
use crate::usage::persister::reviews::{Reviews, TURNS_MAX};
use crate::usage::persister::stock::{PERIOD_DAYS_MAX, Stock};
use crate::usage::reading::{ListedPart, UsagePeriod};
use crate::usage::segments::{EncodedIncrement, SegmentStore};
use crate::usage::statements::StatementSheet;
use crate::usage::terms::{NoteWriting, PlanSource};
use tidegate_counters::usage::entry::{DAY_S, HOUR_S};
use tidegate_counters::usage::{PATIENCE_S, day_of, hour_of};

#[doc(hidden)]
pub use crate::usage::persister::UsagePersister as UsageKeeper;

/// Interval in ms at which the oldest expired day is deleted. Only one day is deleted at a time, so that a wrong clock
/// does not delete all usage at once.
const EXPIRY_INTERVAL_MS: u64 = 600_000;

pub struct UsageOptions {
    pub node_id: String,
    pub incarnation: u64,
    pub region: String,
    pub retention_days: u32,
    pub has_database: bool,
}

/// The state machine that stores and replicates usage. Each process has one.
pub struct UsagePersister {
    counters: Arc<Counters>,
    stock: Stock,
    calls: CallPlanner,
    reviews: Reviews,
    /// Whether an instance of `metering` was configured since the start.
    is_metered: bool,
    /// Whether earlier processes of this node may still pass on usage.
    has_draining: bool,
    /// Monotonic times in ms at which the meter is next collected, and at which the next expired day is deleted.
    tick_ms: u64,
    expiry_ms: u64,
}

/// Handle of a refresh: a request to the peers and the database for their latest usage in a range of time.
pub struct UsageRefresh {
    number: u64,
    range: Range<u64>,
}

impl UsagePersister {
    /// Creates a persister that never evicts parts. Reads the heads of all usage files.
    pub fn new(options: UsageOptions, counters: Arc<Counters>, files: Arc<dyn UsageFiles>, now: Now) -> Self {
        Self::with_eviction(options, counters, files, None, now)
    }

    /// Like `new`. With `eviction`, the persister may delete old parts from the disk once the database has them.
    pub fn with_eviction(
        options: UsageOptions,
        counters: Arc<Counters>,
        files: Arc<dyn UsageFiles>,
        eviction: Option<UsageEviction>,
        now: Now,
    ) -> Self {
        let UsageOptions { node_id, incarnation, region, retention_days, has_database } = options;
        let me =
            PartHead { node_id, incarnation, region, closed_s: hour_of(now.cluster_ms / 1_000), ..PartHead::default() };
        let mut segments = SegmentStore::load(files, eviction.as_ref().map(|eviction| eviction.stubs.clone()), &me);
        if !has_database {
            segments.check_stubs(0, |_| PartVersion::default());
        }
        let mut own = OwnParts::new(me);
        let is_metered = own.begin(&segments, false, now.cluster_ms / 1_000);
        Self {
            counters,
            stock: Stock { segments, own, backlog: UsageBacklog::default(), retention_days, eviction },
            calls: CallPlanner::new(has_database),
            reviews: Reviews::default(),
            is_metered,
            has_draining: false,
            tick_ms: now.mono_ms,
            expiry_ms: now.mono_ms + EXPIRY_INTERVAL_MS,
        }
    }

    /// Keeps the hours open that the previous process has left open, after a zero-downtime restart. To be called first.
    pub fn continue_predecessor(&mut self, now: Now) {
        // Only a part of this process shows other nodes that these hours are open.
        self.is_metered |= self.stock.own.begin(&self.stock.segments, true, now.cluster_ms / 1_000);
    }

    /// Sets whether earlier processes of this node may still add usage to the meter. Their requests can belong to any
    /// hour, so each hour then stays open for as long as it would for an unsettled request.
    pub fn set_draining(&mut self, has_draining: bool) {
        self.has_draining = has_draining;
    }

    /// Reports that the configuration has an instance of `metering`.
    pub fn start_metering(&mut self) {
        self.is_metered = true;
    }

    /// Replaces the source of the customers' plans. Call it only after the counters have received the cluster's credits
    /// and hash key. Call `poll` afterwards.
    pub fn set_plans(&mut self, source: Arc<dyn PlanSource>, now: Now) {
        self.reviews.observe(&mut self.stock, &self.counters, now);
        self.reviews.set_source(source, &mut self.stock, now);
    }

    /// Replaces the list of the other members of the cluster.
    pub fn set_peers(&mut self, peers: Vec<PersisterPeer>) {
        if peers != self.calls.members {
            self.reviews.set_peers(&peers, &self.stock.own.next);
            self.calls.set_peers(peers);
        }
    }

    /// Sets whether a peer that is nearer to the database stores the usage there.
    pub fn set_standby(&mut self, is_standby: bool) {
        self.calls.set_standby(is_standby);
    }

    /// Applies the result of a call. `poll` has to follow.
    pub fn on_answer(&mut self, errand: UsageErrand, answer: Result<UsageAnswer, CallError>, now: Now) {
        self.calls.on_answer(errand, answer, &mut self.stock, now);
    }

    /// Records the node's latest poll of the database. After the first call, periodic surveys of the database run only
    /// after a poll, so that they do not wake an idle database.
    pub fn on_database_poll(&mut self, poll: DatabasePoll, now: Now) {
        self.calls.on_polled(poll, now);
    }

    /// Does everything that is due, and returns the calls to begin. `is_near`: whether the node keeps connections to
    /// the database.
    pub fn poll(&mut self, is_near: bool, now: Now) -> Vec<UsageCall> {
        if !self.is_active() {
            return Vec::new();
        }
        self.reviews.observe(&mut self.stock, &self.counters, now);
        if self.review_ms(now) <= now.mono_ms {
            self.review(if self.turns(now) == 0 { NoteWriting::All } else { NoteWriting::Overdue }, now);
        }
        if self.tick_ms <= now.mono_ms {
            self.tick_ms = next_save_ms(now);
            self.collect(now);
            self.maintain(now);
            self.calls.tick(is_near, &self.stock, now);
        }
        self.calls.evict(&mut self.stock, now);
        self.calls.begin(&mut self.stock, now)
    }

    /// Returns the monotonic time at which `poll` has to be called at the latest.
    pub fn wake_ms(&self, now: Now) -> u64 {
        if !self.is_active() {
            return u64::MAX;
        }
        self.tick_ms.min(self.calls.wake_ms(now.mono_ms)).min(self.review_ms(now))
    }

    /// Answers the question of a peer. `poll` has to follow.
    pub fn answer(&mut self, peer: &str, question: UsageQuestion, now: Now) -> UsageAnswer {
        match question {
            UsageQuestion::Offer(offer) => {
                let is_behind = self.calls.on_offer(peer, &offer, &mut self.stock, now);
                UsageAnswer { is_behind, ..UsageAnswer::default() }.with_can_wait(self.calls.can_wait)
            }
            UsageQuestion::Survey(survey) => {
                if survey.is_for_report {
                    self.collect(now);
                }
                self.stock.answer_survey(&survey).with_can_wait(self.calls.can_wait)
            }
            UsageQuestion::Fetch(fetch) => self.stock.answer_fetch(&fetch),
        }
    }

    /// Starts a refresh, which asks the peers and the database for their new usage in `period` (Unix seconds). An hour
    /// belongs to the period in which it begins. Call `poll` afterwards.
    pub fn refresh(&mut self, period: Range<u64>, now: Now) -> UsageRefresh {
        let UsageRefresh { range, .. } = self.unrefreshed(period, now);
        self.refresh_exactly(range, now)
    }

    /// Like `refresh`, but keeps a bound of `period` exact if the period of a quota begins at that time of day. Other
    /// bounds are rounded down to an hour, so that no hour is billed twice. The exception is an end in the current hour
    /// or later, which is rounded up.
    pub fn refresh_exactly(&mut self, period: Range<u64>, now: Now) -> UsageRefresh {
        self.collect(now);
        UsageRefresh { number: self.calls.refresh(day_of(period.start)), range: period }
    }

    /// Like `refresh`, for a range that covers every quota period that can contain `at_s` (Unix seconds).
    pub fn refresh_statements(&mut self, at_s: u64, now: Now) -> UsageRefresh {
        let longest_s = u64::from(PERIOD_DAYS_MAX) * DAY_S;
        self.refresh_exactly(at_s.saturating_sub(longest_s)..at_s.saturating_add(longest_s), now)
    }

    /// Returns a handle like `refresh`, but asks neither the peers nor the database. The period is therefore final only
    /// on a node that has neither.
    pub fn unrefreshed(&self, period: Range<u64>, _now: Now) -> UsageRefresh {
        let [start, end] = [period.start, period.end].map(|unix_s| hour_of(unix_s.saturating_add(HOUR_S - 1)));
        UsageRefresh { number: u64::MAX, range: start..end }
    }

    /// Whether the refresh is over: each reachable peer and the database has either failed, or has answered and its new
    /// usage is stored here.
    pub fn is_refreshed(&self, refresh: &UsageRefresh) -> bool {
        self.calls.connected().all(|copy| {
            copy.failed_refresh >= refresh.number || copy.is_older || self.closed_by(copy, refresh).is_some()
        })
    }

    /// Whether this node still fetches the usage of the open hours from a copy that has answered the refresh. A report
    /// should wait for that, because only deputies have this usage without asking.
    pub fn is_fetching(&self, refresh: &UsageRefresh) -> bool {
        let days = day_of(self.stock.own.next.closed_s.max(refresh.range.start))..=*refresh.days().end();
        let mut answered = self.calls.connected().filter(|copy| copy.answered_refresh >= refresh.number);
        answered.any(|copy| copy.failed_refresh < refresh.number && copy.has_more(&self.stock.segments, &days))
    }

    /// Returns a reader for the period of `refresh`, over the parts that are stored now.
    pub fn period(&self, refresh: &UsageRefresh, now: Now) -> UsagePeriod {
        let segments = &self.stock.segments;
        let first_day = self.stock.first_day(now);
        let kept = refresh.of(self.stock.readable(&refresh.range, now));
        let days = kept.days();
        let ids = segments.ranks(*days.start()).map(|(id, _)| id).take_while(|id| days.contains(&id.day));

        let had_usage = segments.index.first_day.is_some_and(|day| day <= first_day);
        UsagePeriod {
            standing: self.standing(&kept, now),
            has_expired: had_usage && day_of(refresh.range.start) < first_day,
            parts: ids.filter_map(|id| ListedPart::of(segments, id)).collect(),
            range: kept.range,
            files: segments.files.clone(),
            database: self.stock.eviction.as_ref().and_then(|eviction| eviction.database.clone()),
            suspects: Arc::clone(&segments.suspects),
            erased: segments.index.erasures.all.clone(),
            month_sums: Arc::clone(&segments.month_sums),
            first_open_day: day_of((now.cluster_ms / 1_000).saturating_sub(HOUR_S)),
        }
    }

    /// Returns the data for the statements of all quota periods that contain any of `times` (Unix seconds). `refresh`
    /// comes from `refresh_statements`. Call `poll` afterwards.
    pub fn statements(&mut self, refresh: &UsageRefresh, times: RangeInclusive<u64>, now: Now) -> StatementSheet {
        self.review(NoteWriting::All, now);

        let (first_s, last_s) = times.into_inner();
        let mut all = hour_of(first_s)..hour_of(last_s).saturating_add(HOUR_S);
        let mut periods = BTreeMap::new();
        for period in
            self.stock.segments.index.periods.iter().filter(|period| period.start_s <= last_s && first_s < period.end_s)
        {
            all = all.start.min(period.start_s)..all.end.max(period.end_s);
            periods.insert(period.clone(), self.standing(&refresh.of(period.start_s..period.end_s), now));
        }
        StatementSheet { periods, usage: self.period(&refresh.of(all), now) }
    }

    /// Returns the end, in Unix seconds, of the latest quota period to which this process will add no more usage.
    pub fn last_closed_period(&self) -> Option<u64> {
        let ends = self.stock.segments.index.periods.iter().map(|period| period.end_s);
        ends.filter(|end_s| *end_s <= self.stock.own.next.closed_s).max()
    }

    /// Starts to erase the names of customers from the usage on all nodes and in the database. Returns whether the
    /// erasure is recorded on this node's disk. Call `poll` afterwards.
    pub fn erase(&mut self, customers: &[Uuid], now: Now) -> bool {
        for customer in customers {
            self.stock.own.add_note(Erasures::note(*customer), now.cluster_ms / 1_000);
        }
        self.collect(now);
        let _ = self.stock.segments.erase_some();
        self.stock.own.is_written() && self.disk_problem().is_none()
    }

    /// Returns the customers whose names are erased.
    pub fn erased(&self) -> Vec<Uuid> {
        self.stock.segments.index.erasures.all.ids()
    }

    pub fn has_node(&self, node_id: &str) -> bool {
        self.stock.segments.heads(0).any(|(_, head)| head.node_id == node_id)
    }

    /// Records that the processes of a node have ended. `poll` has to follow.
    pub fn remove_node(&mut self, node_id: &str, now: Now) {
        if !self.stock.segments.is_empty() && node_name::is_valid(node_id) {
            let known = self.stock.segments.heads(0).filter(|(_, head)| head.node_id == node_id);
            let last_ms = known.map(|(_, head)| head.incarnation).fold(now.cluster_ms, u64::max);
            self.stock.own.record_removal(node_id, last_ms);
            self.is_metered = true;
            self.collect(now);
        }
    }

    /// Writes the last usage, compacts this process's latest files, and starts to hand the parts to the peers and the
    /// database. The connections to the peers must still be open. Call `poll` afterwards.
    pub fn stop(&mut self, now: Now) {
        self.retire(now);
        for part in self.stock.own.latest_versions() {
            self.stock.segments.seal(part.id());
        }
        if self.stock.has_parts() {
            self.calls.stop();
        }
    }

    /// Saves the usage, and records which customers have changed their plan. A later `retire` saves only what is newer.
    pub fn save_with_notes(&mut self, now: Now) {
        self.collect(now);
        self.reviews.continue_closing(&mut self.stock, &self.counters, false, now);
        self.review(NoteWriting::All, now);
    }

    /// Appends the last usage to the files, for a successor on the same disk. Unlike `stop`, it does not compact them,
    /// which is slow with many customers. The successor does that while it serves.
    pub fn retire(&mut self, now: Now) {
        self.save_with_notes(now);
        self.stock.own.next.has_ended = true;
        self.collect(now);
    }

    /// Whether the process may exit: it has written its last usage and, after `stop`, each peer and the database has
    /// either received this node's parts or failed.
    pub fn is_finished(&self) -> bool {
        self.stock.own.next.has_ended && self.calls.is_handed_over()
    }

    /// Returns a problem text for the operator while writes to the disk fail.
    pub fn disk_problem(&self) -> Option<String> {
        gaps::disk_problem(&self.stock.segments)
    }

    /// Returns a problem text for the operator while a damaged file has not been replaced, or while the database lacks
    /// a part that this node has evicted.
    pub fn damage_problem(&self) -> Option<String> {
        gaps::damage_problem(&self.stock)
    }

    /// Whether usage cannot be stored in the database because calls to it keep failing.
    pub fn is_blocked(&self) -> bool {
        self.calls
            .database()
            .is_some_and(|copy| copy.offer.has_failed() && copy.survey.has_failed() || copy.offer.failures() > 2)
    }

    fn standing(&self, refresh: &UsageRefresh, now: Now) -> UsageStanding {
        let closed_s = |peer: &PersisterPeer| {
            let copy = self.calls.copy_of(peer).filter(|_| peer.presence.is_reached())?;
            if copy.is_older { Some(u64::MAX) } else { self.closed_by(copy, refresh) }
        };
        let mut pending = gaps::in_days(&self.stock, &self.calls, &refresh.days());
        if self.calls.database().is_some_and(|copy| self.closed_by(copy, refresh).is_none()) {
            pending.push("the database has not answered: ask again".to_owned());
        }
        self.evidence(closed_s, now).standing(&refresh.range, pending)
    }

    fn is_active(&self) -> bool {
        self.is_metered || self.stock.has_parts() || self.calls.is_asked || self.stock.segments.list_failure.is_some()
    }

    /// Returns the monotonic time in ms of the next review of the customers' plans.
    fn review_ms(&self, now: Now) -> u64 {
        self.reviews.due_ms(|| self.turns(now))
    }

    /// Returns the number of nodes that review before this one. A node that is still fetching earlier days waits longest.
    fn turns(&self, now: Now) -> usize {
        if self.calls.is_catching_up(&self.stock, now) { TURNS_MAX } else { self.reviews.older_nodes() }
    }

    fn review(&mut self, writing: NoteWriting, now: Now) {
        self.reviews.observe(&mut self.stock, &self.counters, now);
        self.reviews.review(&mut self.stock, &self.counters, writing, now);
        if self.stock.own.has_notes() {
            self.collect(now);
        }
    }

    fn collect(&mut self, now: Now) {
        self.reviews.observe(&mut self.stock, &self.counters, now);
        let now_s = now.cluster_ms / 1_000;
        let draining_s = if self.has_draining { now_s.saturating_sub(PATIENCE_S) } else { now_s };
        let open_s = self.reviews.open_s().map_or(draining_s, |open_s| open_s.min(draining_s));

        let Stock { segments, own, backlog, .. } = &mut self.stock;
        let increments = own.collect(self.counters.meter(), &mut segments.index, self.is_metered, open_s, now_s);
        if std::mem::take(&mut own.needs_review) {
            self.reviews.request(now);
        }
        segments.files.save();
        own.write(segments);

        let is_urgent = std::mem::take(&mut own.has_news) || self.calls.connected().all(|copy| !copy.can_wait);
        let is_announced = backlog.add(&increments, is_urgent, now.mono_ms);
        self.calls.on_collected(increments.iter().map(EncodedIncrement::piece).collect(), is_announced);
    }

    fn maintain(&mut self, now: Now) {
        if self.stock.segments.list_failure.is_some() {
            self.stock.segments.scan();
        }
        self.stock.segments.tidy(day_of(now.cluster_ms / 1_000));
        // The error can be ignored: the next tick repeats the step, and `disk_problem` reports a failing disk.
        let _ = self.stock.segments.erase_some();
        if self.expiry_ms <= now.mono_ms {
            let first_day = self.stock.first_day(now);
            self.expiry_ms = now.mono_ms + EXPIRY_INTERVAL_MS;
            self.stock.segments.expire(first_day);
            self.stock.own.expire(first_day);
            for (node_id, incarnation) in self.evidence(|_| None, now).silent() {
                self.stock.own.record_removal(&node_id, incarnation);
                self.is_metered = true;
            }
        }
    }

    fn evidence(&self, closed_s: impl Fn(&PersisterPeer) -> Option<u64>, now: Now) -> Evidence<'_> {
        Evidence {
            me: &self.stock.own.next,
            heads: self.stock.segments.heads(0).map(|(_, head)| head).collect(),
            peers: self.calls.members.iter().map(|peer| (peer, closed_s(peer))).collect(),
            now_s: now.cluster_ms / 1_000,
        }
    }

    /// Returns the Unix time in seconds before which a peer adds no more usage. `None` until the peer, or the database,
    /// has answered `refresh` and this node has fetched its newer parts of the period.
    fn closed_by(&self, copy: &UsageCopy, refresh: &UsageRefresh) -> Option<u64> {
        let is_merged =
            copy.answered_refresh >= refresh.number && !copy.has_more(&self.stock.segments, &refresh.days());
        is_merged.then_some(copy.closed_s)
    }
}

impl UsageRefresh {
    /// Returns a handle of the same refresh with another range of time.
    fn of(&self, range: Range<u64>) -> Self {
        Self { number: self.number, range }
    }

    fn days(&self) -> RangeInclusive<u32> {
        day_of(self.range.start)..=day_of(self.range.end.saturating_sub(1))
    }
}
