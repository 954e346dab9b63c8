//! Decides which node sends the webhook (the *message*) when a payer crosses a threshold of a quota, and when.
//!
//! Each node that sees the crossing in its counts keeps the message. The nodes coordinate through a *mark*: a counter
//! of delivery attempts that they exchange and store like any other counter. Each attempt adds 1 to the mark, and a
//! delivery adds `ATTEMPTS_MAX`, at which all nodes drop the message. The node whose request crossed the threshold
//! sends at once. Each other node waits for its *turn*, and waits again whenever the mark grows, so it sends only if
//! the sender has gone. Nodes that cross a threshold together, or cannot reach each other, may each send the message.
//!
//! The *terms* are the limit and the credits at the time of the crossing. A threshold has one message for each set of
//! terms under which it is crossed. Nodes of 0.2.0 use one mark and one id for all terms. To agree with them, the first
//! terms use that mark and id, and a second counter records which terms were first.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use tokio::sync::Notify;
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::estimated::EstimatedCounters;
use crate::counter::period::{Consistency, Period};

/// Number of attempts of all nodes after which a message is given up: about three days.
const ATTEMPTS_MAX: u64 = 100;
/// Number of attempts, about 20 s of retries, from which `lasting_failure` reports a message.
const LASTING_ATTEMPTS: u64 = 8;
/// First and longest pause in ms between two attempts, and the factor of the exponential backoff.
const PAUSE_MIN_MS: f64 = 1_000.0;
const PAUSE_MAX_MS: f64 = 3_600_000.0;
const PAUSE_GROWTH: f64 = 1.3;
/// Time in ms within which peers see an attempt: the batching interval of the counter sync plus the network delay.
const REPORT_MS: u64 = 5_000;
/// Interval in ms at which a waiting message checks whether a peer has attempted or delivered it.
pub const CHECK_MS: u64 = 1_000;
/// Maximum number of pending messages on a node. A dropped message is created again by a later request in its window.
const PENDING_MAX: usize = 10_000;
/// Time in seconds after the end of its window at which a message is given up if its receiver is still not ready.
const WAITING_MAX_S: u64 = 3 * 86_400;
/// Lower bound of the hash codes that `claim_first` gives to a limit and its credits; all codes are below twice this
/// value. The sum of 1,000 codes fits the 32 bits in which the count of a previous window is kept.
const TERMS_CODE_MIN: u64 = 1 << 21;

/// One threshold of one counter in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threshold {
    /// The subject of the mark: the shared counter of delivery attempts for this threshold.
    mark: u64,
    window: AnyWindow,
}

/// The webhook message that reports a crossed threshold.
#[derive(Debug)]
pub struct Crossing {
    pub threshold: Threshold,
    /// The plugin entity whose config has the receiver.
    pub plugin: Uuid,
    /// The id of the message; the same on all nodes.
    pub id: String,
    pub body: String,
}

/// The messages of one node that are not known to be delivered.
pub struct Outbox {
    /// The counters in which the nodes count their delivery attempts.
    counters: Arc<EstimatedCounters>,
    /// The pending messages, by `Threshold::mark`.
    pending: Mutex<BTreeMap<u64, Pending>>,
    added: Notify,
    /// Grows when the result of `saved` changes.
    version: AtomicU64,
    changed: Notify,
}

/// A pending message, in the form in which it is saved to the disk for the next process.
#[derive(Debug, Serialize, Deserialize)]
pub struct SavedMessage {
    mark: u64,
    /// `AnyPeriod::code`, and the number of the window.
    period: u32,
    window: u32,
    plugin: Uuid,
    id: String,
    body: String,
}

/// The inputs of `Outbox::poll`: the clocks, this node's identity, and a bound on new attempts.
#[derive(Clone, Copy, Debug)]
pub struct OutboxPoll {
    pub mono_ms: u64,
    pub unix_ms: u64,
    /// A number that differs between nodes. It is hashed into a delay, so that nodes do not send at the same time.
    pub node: u64,
    /// Maximum number of attempts to begin.
    pub attempts_max: usize,
}

/// An undelivered message and the state of its attempts. Times are of the monotonic clock.
#[derive(Debug)]
struct Pending {
    crossing: Arc<Crossing>,
    turn: Turn,
    /// The value of the shared attempt counter when it was last read. `check_ms` is the time of the next read.
    mark: u64,
    check_ms: u64,
    /// Number of attempts of all nodes. It exceeds `mark` if the shared counter has expired meanwhile.
    attempts: u64,
    /// Why the last attempt of this node has failed.
    failure: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// A request to this node has crossed the threshold, so this node sends at once.
    First,
    /// This node only found the crossing in the counts, and has not scheduled an attempt yet.
    Found,
    At(u64),
    Sending,
}

impl Threshold {
    /// Returns the threshold at `percent` of the limit, for the quota counter of `subject` in `window`.
    pub fn new(subject: u64, window: AnyWindow, percent: u16) -> Self {
        let parts = [subject, window.period.unshifted().code().into(), window.start_s(), percent.into()];
        Self { mark: xxh3_64(parts.map(u64::to_le_bytes).as_flattened()), window }
    }

    /// Returns the number of units at which a percentage of a limit is crossed.
    pub fn units(limit: u64, percent: u16) -> u64 {
        limit.saturating_mul(percent.into()).div_ceil(100).max(1)
    }

    /// Returns a variant of this threshold for `terms`, such as the limit and the credits. Each variant has its own
    /// attempt counter, and so its own message.
    #[must_use]
    pub fn under(self, terms: &[u64]) -> Self {
        let mix = |mark: u64, term: &u64| xxh3_64([mark, *term].map(u64::to_le_bytes).as_flattened());
        Self { mark: terms.iter().fold(self.mark, mix), ..self }
    }

    /// Returns the periods in which attempts are counted at `now_s`. One is the window's own period while the window
    /// runs, if that period is stored. From an hour before the window's end, the other is a sliding hour, which is
    /// stored even for a window of a minute, and outlasts the window.
    fn periods(self, now_s: u64) -> impl Iterator<Item = AnyPeriod> {
        let period = self.window.period;
        let end_s = self.window.end_s();
        let hour_s = Period::Hour.length_s();
        let own = (period.is_lasting() && (self.window.start_s()..end_s).contains(&now_s)).then_some(period);
        own.into_iter().chain(AnyPeriod::sliding(hour_s).filter(|_| now_s + hour_s >= end_s))
    }

    fn read(self, counters: &EstimatedCounters, unix_ms: u64) -> u64 {
        let periods = self.periods(counters.parameters.cluster_ms(unix_ms) / 1_000);
        let counts = periods.map(|period| counters.counts(self.mark, Consistency::Cluster, period, unix_ms));
        counts.map(|counts| counts.current + counts.previous).max().unwrap_or(0)
    }

    fn add(self, counters: &EstimatedCounters, amount: u64, unix_ms: u64) {
        for period in self.periods(counters.parameters.cluster_ms(unix_ms) / 1_000) {
            counters.add_auxiliary(self.mark, Consistency::Cluster, period, amount, unix_ms);
        }
    }
}

impl Outbox {
    pub(crate) fn new(counters: Arc<EstimatedCounters>) -> Self {
        Self {
            counters,
            pending: Mutex::default(),
            added: Notify::new(),
            version: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    /// Whether `terms`, the limit and the credits, are the first under which a threshold is crossed. Records them if no
    /// terms were recorded before.
    ///
    /// A node that finds no recorded terms adds a hash code of its terms to a shared counter. If nodes add different
    /// codes at the same time, the sum is a multiple of neither code. Then neither is first, and each gets its own
    /// message.
    pub fn claim_first(&self, threshold: Threshold, terms: [u64; 2], unix_ms: u64) -> bool {
        let code = TERMS_CODE_MIN + threshold.under(&terms).mark % TERMS_CODE_MIN;
        let claims = threshold.under(&[u64::MAX]);
        let sum = claims.read(&self.counters, unix_ms);
        if sum == 0 {
            claims.add(&self.counters, code, unix_ms);
        }
        sum.is_multiple_of(code)
    }

    /// Queues a message, unless it is already queued, delivered or given up. `is_own` is whether a request to this node
    /// crossed the threshold. `message` returns the plugin, the id and the body.
    pub fn add(
        &self,
        (threshold, is_own): (Threshold, bool),
        unix_ms: u64,
        message: impl FnOnce() -> (Uuid, String, String),
    ) {
        if threshold.read(&self.counters, unix_ms) < ATTEMPTS_MAX {
            self.keep((threshold, is_own), message);
        }
    }

    fn keep(&self, (threshold, is_own): (Threshold, bool), message: impl FnOnce() -> (Uuid, String, String)) {
        let mut pending = self.pending.locked();
        if pending.len() < PENDING_MAX && !pending.contains_key(&threshold.mark) {
            let (plugin, id, body) = message();
            let turn = if is_own { Turn::First } else { Turn::Found };
            let crossing = Arc::new(Crossing { threshold, plugin, id, body });
            pending
                .insert(threshold.mark, Pending { crossing, turn, mark: 0, check_ms: 0, attempts: 0, failure: None });
            self.added.notify_one();
            self.note_change();
        }
    }

    /// Returns the pending messages, to be saved for the next process. That process could not recreate the messages of
    /// ended windows from its counts.
    pub fn saved(&self) -> Vec<SavedMessage> {
        let crossings = Vec::from_iter(self.pending.locked().values().map(|it| Arc::clone(&it.crossing)));
        let save = |crossing: &Arc<Crossing>| SavedMessage {
            mark: crossing.threshold.mark,
            period: crossing.threshold.window.period.code(),
            window: crossing.threshold.window.number,
            plugin: crossing.plugin,
            id: crossing.id.clone(),
            body: crossing.body.clone(),
        };
        crossings.iter().map(save).collect()
    }

    /// Adds the messages of an earlier process.
    pub fn restore(&self, messages: Vec<SavedMessage>) {
        for SavedMessage { mark, period, window, plugin, id, body } in messages {
            if let Some(period) = AnyPeriod::from_code(period) {
                let threshold = Threshold { mark, window: AnyWindow { period, number: window } };
                self.keep((threshold, false), || (plugin, id, body));
            }
        }
    }

    /// Drops the messages about an erased customer, because their bodies contain the customer's names.
    pub fn erase(&self, customer: Uuid) {
        let id = customer.to_string();
        self.retain(|it| !it.crossing.body.contains(&id));
    }

    /// Returns a number that changes with the result of `saved`.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns after the next change of `version`, or at once if there was one since the last call. For one task only.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns after the next new message, or at once if there was one since the last call. For one task only.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    pub fn is_empty(&self) -> bool {
        self.pending.locked().is_empty()
    }

    /// Drops the messages that are delivered or given up, and returns those to send now. The caller must pass each to
    /// `finish` or `withdraw`.
    pub fn poll(&self, poll: OutboxPoll) -> Vec<Arc<Crossing>> {
        self.poll_ready(poll, |_| true)
    }

    /// As `poll`. The messages of a plugin wait while `is_ready` returns false for it.
    pub fn poll_ready(&self, poll: OutboxPoll, is_ready: impl Fn(Uuid) -> bool) -> Vec<Arc<Crossing>> {
        let OutboxPoll { mono_ms, unix_ms, .. } = poll;
        let mut due = Vec::new();
        self.retain(|it| {
            let is_ready = is_ready(it.crossing.plugin);
            let may_begin = is_ready && due.len() < poll.attempts_max;
            let is_due = |turn| may_begin && matches!(turn, Turn::At(at_ms) if at_ms <= mono_ms);
            if it.turn == Turn::Sending || (mono_ms < it.check_ms && !is_due(it.turn)) {
                return true;
            }
            it.follow_mark(&self.counters, poll);
            if it.attempts >= ATTEMPTS_MAX {
                return false;
            }
            let Crossing { threshold, plugin, id, .. } = &*it.crossing;
            if !is_ready && unix_ms / 1_000 > threshold.window.end_s() + WAITING_MAX_S {
                tracing::error!(%plugin, id, "a quota webhook is given up three days after its window");
                return false;
            }
            if is_due(it.turn) {
                it.crossing.threshold.add(&self.counters, 1, unix_ms);
                (it.turn, it.mark, it.attempts) = (Turn::Sending, it.mark + 1, it.attempts + 1);
                due.push(Arc::clone(&it.crossing));
            }
            true
        });
        due
    }

    /// Records the end of an attempt. The error is the reason of its failure.
    pub fn finish(&self, crossing: &Crossing, result: Result<(), String>, poll: OutboxPoll) {
        let threshold = crossing.threshold;
        let mut pending = self.pending.locked();
        let Some(it) = pending.get_mut(&threshold.mark) else { return };
        if let Err(reason) = result {
            let plugin = crossing.plugin;
            let id = &crossing.id;
            if it.failure.is_none() {
                tracing::warn!(%plugin, id, reason, "cannot deliver a quota webhook; it will be sent again");
            }
            if it.attempts < ATTEMPTS_MAX {
                it.turn = Turn::At(poll.mono_ms + pause_ms(it.attempts));
                it.failure = Some(reason);
                return;
            }
            tracing::error!(%plugin, id, reason, "a quota webhook is given up after {ATTEMPTS_MAX} attempts");
        }
        threshold.add(&self.counters, ATTEMPTS_MAX, poll.unix_ms);
        pending.remove(&threshold.mark);
        self.note_change();
    }

    /// Drops a message that has no receiver any more.
    pub fn withdraw(&self, crossing: &Crossing) {
        self.pending.locked().remove(&crossing.threshold.mark);
        self.note_change();
    }

    /// Returns the plugin and the last error of a message that is undelivered after `LASTING_ATTEMPTS` attempts, if
    /// any.
    pub fn lasting_failure(&self) -> Option<(Uuid, String)> {
        let pending = self.pending.locked();
        let mut lasting = pending.values().filter(|it| it.attempts >= LASTING_ATTEMPTS);
        lasting.find_map(|it| Some((it.crossing.plugin, it.failure.clone()?)))
    }

    fn retain(&self, mut keeps: impl FnMut(&mut Pending) -> bool) {
        let mut pending = self.pending.locked();
        let len = pending.len();
        pending.retain(|_, it| keeps(it));
        if pending.len() < len {
            self.note_change();
        }
    }

    fn note_change(&self) {
        self.version.fetch_add(1, Ordering::Release);
        self.changed.notify_one();
    }
}

impl Pending {
    /// Reads the shared attempt counter, and schedules this node's next attempt. If a peer has made an attempt
    /// meanwhile, this node waits until after the peer's next retry is due.
    fn follow_mark(&mut self, counters: &EstimatedCounters, OutboxPoll { mono_ms, unix_ms, node, .. }: OutboxPoll) {
        let threshold = self.crossing.threshold;
        let mark = threshold.read(counters, unix_ms);
        let of_peers = mark.saturating_sub(std::mem::replace(&mut self.mark, mark));
        self.attempts = mark.max(self.attempts + of_peers);
        self.check_ms = mono_ms + CHECK_MS;
        // Spread the nodes' attempts so that they are on average `REPORT_MS` apart, the time in which peers see an
        // attempt.
        let turns_ms = REPORT_MS * u64::from(counters.parameters.nodes());
        let spread_ms = || xxh3_64(&(node ^ threshold.mark).to_le_bytes()) % turns_ms;
        self.turn = match self.turn {
            _ if of_peers > 0 => Turn::At(mono_ms + pause_ms(self.attempts) + 2 * REPORT_MS + spread_ms()),
            Turn::First => Turn::At(mono_ms),
            Turn::Found => Turn::At(mono_ms + REPORT_MS + spread_ms()),
            turn @ (Turn::At(_) | Turn::Sending) => turn,
        };
    }
}

/// Returns the pause in ms after this number of attempts.
fn pause_ms(attempts: u64) -> u64 {
    let growth = PAUSE_GROWTH.powi(attempts.clamp(1, ATTEMPTS_MAX) as i32 - 1);
    (PAUSE_MIN_MS * growth).min(PAUSE_MAX_MS) as u64
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    #[test]
    fn the_first_terms_have_the_mark_of_earlier_releases_unless_two_claim_it_at_once() {
        for period in [Period::Minute, Period::Month] {
            let outbox = Outbox::new(Arc::new(EstimatedCounters::new(1_024)));
            let threshold = Threshold::new(7, AnyWindow::at(period.into(), NOW_MS / 1_000), 100);
            let are_first = || [[100, 0], [1_000, 0], [100, 50]].map(|it| outbox.claim_first(threshold, it, NOW_MS));
            let claim_at_peer = |terms: [u64; 2]| {
                let code = TERMS_CODE_MIN + threshold.under(&terms).mark % TERMS_CODE_MIN;
                threshold.under(&[u64::MAX]).add(&outbox.counters, code, NOW_MS);
            };
            assert_eq!(are_first(), [true, false, false]);
            claim_at_peer([100, 0]);
            assert_eq!(are_first(), [true, false, false]);
            claim_at_peer([1_000, 0]);
            assert_eq!(are_first(), [false; 3]);
        }
    }

    #[test]
    fn saved_messages_are_read_and_those_of_an_erased_customer_are_dropped() {
        let outbox = Outbox::new(Arc::new(EstimatedCounters::new(1_024)));
        let sample = include_str!("../../../../../tests/releases/quota-messages-1.json");
        outbox.restore(serde_json::from_str(sample).unwrap());
        outbox.erase(Uuid::from_u128(8));
        assert_eq!(serde_json::to_string(&outbox.saved()).unwrap(), sample.trim());
        let version = outbox.version();
        outbox.erase(Uuid::from_u128(7));
        assert!(outbox.is_empty() && outbox.version() != version);
    }
}
