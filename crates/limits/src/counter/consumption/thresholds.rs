//! Decides when a node sends the message that a payer has crossed a threshold of a quota.
//!
//! Each node that sees the crossing in its counts keeps the message. The nodes agree by a *mark*: a counter that they
//! exchange and store like any other. Each attempt adds 1 to it, and a delivery adds `ATTEMPTS_MAX`, at which all nodes
//! drop the message. The node whose request has crossed the threshold sends at once. The others wait, and wait again
//! whenever the mark grows, so they send only if the sender has gone. Nodes that cross a threshold together, or cannot
//! reach each other, may each send the message.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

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
/// Number of failed attempts from which a failure counts as lasting: about 20 s.
const LASTING_ATTEMPTS: u64 = 8;
/// First and longest pause in ms between two attempts, and its growth.
const PAUSE_MIN_MS: f64 = 1_000.0;
const PAUSE_MAX_MS: f64 = 3_600_000.0;
const PAUSE_GROWTH: f64 = 1.3;
/// Time in ms in which a mark reaches the peers: a batch of the tally, and its way.
const REPORT_MS: u64 = 5_000;
/// Interval in ms at which the mark of a waiting message is read.
pub const CHECK_MS: u64 = 1_000;
/// Maximum number of messages on a node. Further ones are found again while their window lasts.
const PENDING_MAX: usize = 10_000;

/// One threshold of one counter in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threshold {
    /// The subject of the mark.
    mark: u64,
    window: AnyWindow,
}

/// The message about a threshold.
#[derive(Debug)]
pub struct Crossing {
    pub threshold: Threshold,
    /// The plugin entity whose config has the receiver.
    pub plugin: Uuid,
    /// The same on all nodes.
    pub id: String,
    pub body: String,
}

/// The messages of one node that are not known to be delivered.
pub struct Outbox {
    /// They have the marks.
    counters: Arc<EstimatedCounters>,
    /// By the subject of the mark.
    pending: Mutex<BTreeMap<u64, Pending>>,
    added: Notify,
}

/// What a poll needs of its driver.
#[derive(Clone, Copy, Debug)]
pub struct OutboxPoll {
    pub mono_ms: u64,
    pub unix_ms: u64,
    /// A number that differs between nodes, and orders their turns.
    pub node: u64,
    /// Maximum number of attempts to begin.
    pub attempts_max: usize,
}

/// Times are monotonic.
#[derive(Debug)]
struct Pending {
    crossing: Arc<Crossing>,
    turn: Turn,
    /// The mark when it was last read, and the time of the next reading.
    mark: u64,
    check_ms: u64,
    /// Number of attempts of all nodes. It is more than the mark if that has expired meanwhile.
    attempts: u64,
    /// Why the last attempt of this node has failed.
    failure: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// A request to this node has crossed the threshold.
    First,
    /// The counts show the crossing, and no time is planned yet.
    Found,
    At(u64),
    Sending,
}

impl Threshold {
    /// `subject` is that of the counter.
    pub fn new(subject: u64, window: AnyWindow, percent: u16) -> Self {
        let parts = [subject, window.period.unshifted().code().into(), window.start_s(), percent.into()];
        Self { mark: xxh3_64(parts.map(u64::to_le_bytes).as_flattened()), window }
    }

    /// Returns the number of units at which a percentage of a limit is crossed.
    pub fn units(limit: u64, percent: u16) -> u64 {
        limit.saturating_mul(percent.into()).div_ceil(100).max(1)
    }

    /// Returns the periods in which the mark is counted now: that of the window while it lasts, and from shortly before
    /// its end a sliding hour. That is stored even for a window of a minute, and outlasts the window.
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
        Self { counters, pending: Mutex::default(), added: Notify::new() }
    }

    /// Keeps a message, unless it is here already, delivered or given up. `is_own`: whether a request to this node has
    /// crossed the threshold. `message` returns the plugin, the id and the body.
    pub fn add(
        &self,
        (threshold, is_own): (Threshold, bool),
        unix_ms: u64,
        message: impl FnOnce() -> (Uuid, String, String),
    ) {
        if threshold.read(&self.counters, unix_ms) >= ATTEMPTS_MAX {
            return;
        }
        let mut pending = self.pending.locked();
        if pending.len() < PENDING_MAX && !pending.contains_key(&threshold.mark) {
            let (plugin, id, body) = message();
            let turn = if is_own { Turn::First } else { Turn::Found };
            let crossing = Arc::new(Crossing { threshold, plugin, id, body });
            pending
                .insert(threshold.mark, Pending { crossing, turn, mark: 0, check_ms: 0, attempts: 0, failure: None });
            self.added.notify_one();
        }
    }

    /// Returns after the next new message, or at once if there was one since the last call. For one task only.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    pub fn is_empty(&self) -> bool {
        self.pending.locked().is_empty()
    }

    /// Drops the messages that are done, and returns those to send now. Each has to be passed to `finish` or `withdraw`.
    pub fn poll(&self, poll: OutboxPoll) -> Vec<Arc<Crossing>> {
        let (OutboxPoll { mono_ms, unix_ms, .. }, mut due) = (poll, Vec::new());
        self.pending.locked().retain(|_, it| {
            let is_due = |turn| due.len() < poll.attempts_max && matches!(turn, Turn::At(at_ms) if at_ms <= mono_ms);
            if it.turn == Turn::Sending || (mono_ms < it.check_ms && !is_due(it.turn)) {
                return true;
            }
            it.follow_mark(&self.counters, poll);
            if it.attempts >= ATTEMPTS_MAX {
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
                tracing::warn!(%plugin, id, reason, "cannot deliver a message about a quota; it will be sent again");
            }
            if it.attempts < ATTEMPTS_MAX {
                it.turn = Turn::At(poll.mono_ms + pause_ms(it.attempts));
                it.failure = Some(reason);
                return;
            }
            tracing::error!(%plugin, id, reason, "a message about a quota is given up after {ATTEMPTS_MAX} attempts");
        }
        threshold.add(&self.counters, ATTEMPTS_MAX, poll.unix_ms);
        pending.remove(&threshold.mark);
    }

    /// Drops a message that has no receiver any more.
    pub fn withdraw(&self, crossing: &Crossing) {
        self.pending.locked().remove(&crossing.threshold.mark);
    }

    /// Returns the plugin and the last reason of a message that has failed for long.
    pub fn lasting_failure(&self) -> Option<(Uuid, String)> {
        let pending = self.pending.locked();
        let mut lasting = pending.values().filter(|it| it.attempts >= LASTING_ATTEMPTS);
        lasting.find_map(|it| Some((it.crossing.plugin, it.failure.clone()?)))
    }
}

impl Pending {
    /// Reads the mark, and plans the next attempt of this node: after the one that a peer has begun, if there is one.
    fn follow_mark(&mut self, counters: &EstimatedCounters, OutboxPoll { mono_ms, unix_ms, node, .. }: OutboxPoll) {
        let threshold = self.crossing.threshold;
        let mark = threshold.read(counters, unix_ms);
        let of_peers = mark.saturating_sub(std::mem::replace(&mut self.mark, mark));
        self.attempts = mark.max(self.attempts + of_peers);
        self.check_ms = mono_ms + CHECK_MS;
        // On average, the turns of two nodes are as far apart as a mark needs to travel.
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
