//! The room that one node finds for a request, read with the functions that decide its requests.

use serde::{Deserialize, Serialize};

use crate::counter::Counters;
use crate::counter::admission::check::RefusalReason;
use crate::counter::admission::held::HeldAmounts;
use crate::counter::admission::hit::CounterHit;
use crate::counter::admission::needs::CallNeed;
use crate::counter::any_period::AnyPeriod;
use crate::counter::budget::BudgetClaim;
use crate::counter::calendar::Window;
use crate::counter::consumption::{CountQuery, Meter, NodeCounts};
use crate::counter::keys::key_of;
use crate::counter::limit::Limit;
use crate::counter::period::Consistency;
use crate::counter::quota::QuotaLimit;

/// A request to a node for its counts and its room. A node before 0.6.0 reads it as a `CountQuery`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RoomQuery {
    #[serde(flatten)]
    counts: CountQuery,
    /// The limit of each counter. A node before 0.6.0 sends none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    limits: Vec<(u64, Consistency)>,
}

/// The answer of one node for one counter. A node before 0.6.0 reads it as `NodeCounts`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct NodeReading {
    #[serde(flatten)]
    pub(super) counts: NodeCounts,
    /// `None` from a node before 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) room: Option<NodeRoom>,
}

/// What a request to one node would find at one counter.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct NodeRoom {
    /// The limit plus its credits, minus the counts that this node has. For concurrency slots, the limit.
    pub left: u64,
    /// The part of `left` that the running requests of all nodes take, as far as this node has their reports.
    pub taken: u64,
    /// The units that the running requests of this node hold, and that are not counted yet.
    pub held: u64,
    /// The units that peers are expected to have admitted since their last reports.
    pub forecast: u64,
    /// Whether the node spends no permit of a strict limit in this window.
    pub is_closed: bool,
    /// Whether the node expects no permit from a peer.
    pub is_cut_off: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub need: Option<CallNeed>,
}

impl RoomQuery {
    /// `at_ms` is cluster time.
    pub fn new<'a>(meters: impl Iterator<Item = &'a Meter> + Clone, at_ms: u64) -> Self {
        let limits = meters.clone().map(|meter| (meter.limit, meter.consistency)).collect();
        Self { counts: CountQuery::new(meters, at_ms), limits }
    }
}

impl Counters {
    /// Returns the counts of this node, without credits, in the order of the query.
    pub fn node_usage(&self, query: &CountQuery) -> Vec<NodeCounts> {
        query.answer(&self.estimated, &self.strict, &self.in_progress, |_| 0)
    }

    /// Returns the counts and the room of this node, in the order of the query.
    pub fn node_readings(&self, query: &RoomQuery) -> Vec<NodeReading> {
        let unix_ms = self.estimated.parameters.unix_ms(query.counts.at_ms);
        let read = |(&(subject, code, _), &(limit, consistency)): (&(u64, Option<u32>, _), &(u64, Consistency))| {
            let Some(code) = code else { return Some((self.slot_room(subject, consistency, limit), 0)) };
            Some(self.window_room(subject, consistency, (AnyPeriod::from_code(code)?, limit), unix_ms))
        };
        let rooms = Vec::from_iter(query.counts.counters.iter().zip(&query.limits).map(read));
        let found = |at: usize| rooms.get(at).copied().flatten();

        let held_permits = |at: usize| found(at).map_or(0, |(_, permits)| permits);
        let counts = query.counts.answer(&self.estimated, &self.strict, &self.in_progress, held_permits);
        let reading = |(at, counts)| NodeReading { counts, room: found(at).map(|(room, _)| room) };
        counts.into_iter().enumerate().map(reading).collect()
    }

    /// Records the least room that a call needs of its budgets, whether it is then admitted or not.
    pub fn note_needs(&self, claims: &[BudgetClaim], unix_ms: u64) {
        let at_ms = self.cluster_ms(unix_ms);
        for BudgetClaim { budget, needed, .. } in claims {
            self.reservations
                .needs
                .record(key_of(budget.subject, budget.limit.period), CallNeed { at_ms, units: *needed });
        }
    }

    /// Returns the units of a quota that are neither counted nor remaining: those that running requests hold, and the
    /// permits that this node cannot obtain.
    pub fn quota_withheld(&self, payer: u64, limit: &QuotaLimit, unix_ms: u64) -> (u64, u64) {
        let (room, _) = self.window_room(limit.subject, limit.consistency(), (limit.period, limit.limit), unix_ms);
        if limit.consistency() != Consistency::Strict {
            return (room.taken, 0);
        }
        let remaining = self.quota_use(payer, limit, unix_ms).remaining;
        (room.taken, room.left.saturating_sub(room.taken).saturating_sub(remaining))
    }

    fn slot_room(&self, subject: u64, consistency: Consistency, limit: u64) -> NodeRoom {
        let slots = u32::try_from(limit).unwrap_or(u32::MAX);
        let free = self.in_progress.free(subject, slots, consistency != Consistency::Local);
        NodeRoom { left: limit, taken: limit.saturating_sub(free.into()), ..NodeRoom::default() }
    }

    /// Also returns the permits of a strict limit that running requests may still return.
    fn window_room(
        &self,
        subject: u64,
        consistency: Consistency,
        (period, limit): (AnyPeriod, u64),
        unix_ms: u64,
    ) -> (NodeRoom, u64) {
        // The holds of a quota are under the lock of its payer, which the subject does not reveal.
        let with_holds = self.reservations.each().find(|shard| !shard.held.of(subject, period).is_empty());
        let shard = with_holds.unwrap_or_else(|| self.reservations.of(subject));
        let (room, held_permits) = if consistency == Consistency::Strict {
            self.permit_room(&shard.held, subject, (period, limit), unix_ms)
        } else {
            (self.count_room(&shard.held, (subject, consistency), (period, limit), unix_ms), 0)
        };
        drop(shard);

        (NodeRoom { need: self.reservations.needs.of(key_of(subject, period)), ..room }, held_permits)
    }

    fn count_room(
        &self,
        holds: &HeldAmounts,
        (subject, consistency): (u64, Consistency),
        (period, limit): (AnyPeriod, u64),
        unix_ms: u64,
    ) -> NodeRoom {
        let counts = self.estimated.counts(subject, consistency, period, unix_ms);
        let raised = self.raised(subject, consistency, (period, limit), unix_ms);
        let held = self.with_peers(holds).of(subject, consistency, period, counts.at_ms);
        let hit = CounterHit { held, ..self.estimated.hit_at(subject, consistency, (period, raised), counts.at_ms) };
        let (outcome, forecast) = self.estimated.foresee(&hit);

        let is_reached = outcome.refusal == Some(RefusalReason::LimitReached);
        NodeRoom {
            left: if is_reached { 0 } else { outcome.room.max(1) },
            taken: held.beyond(&counts),
            held: held.own().beyond(&counts),
            forecast: forecast.round() as u64,
            ..NodeRoom::default()
        }
    }

    fn permit_room(
        &self,
        holds: &HeldAmounts,
        subject: u64,
        (period, limit): (AnyPeriod, u64),
        unix_ms: u64,
    ) -> (NodeRoom, u64) {
        let key = key_of(subject, period);
        let window = Window::at(period, self.cluster_ms(unix_ms) / 1_000);
        let holds = holds.of(subject, period);
        let without_permits = holds.without_rights(window);
        let with_permits = holds.in_window(window) - without_permits;

        // Requests in draining processes hold permits too, so the counter is asked for those that may return.
        let admitted = self.strict.rights(key, window).map_or(0, |permits| permits.admitted);
        let held_permits = admitted.saturating_sub(self.strict.spent_here(key, window, with_permits));
        let held = held_permits + without_permits;
        let left = self.strict.unspent(subject, Limit { period, limit: limit as f64 }, with_permits, unix_ms);
        let (is_closed, is_cut_off) = self.strict.hindrances(subject, window);
        (NodeRoom { left, taken: held, held, is_closed, is_cut_off, ..NodeRoom::default() }, held_permits)
    }
}
