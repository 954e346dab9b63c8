//! Decides which held units this node reports to its peers, and adds the held units of peers to its own decisions.
//!
//! Held units are *withheld*, that is, not reported, while they are a small part of the remaining room. So a counter
//! far below its limit causes no message. Each admission checks this condition. Requests at peers also shrink the room,
//! so a periodic *review* repeats the check. Once reported, an amount is reported until its last request is settled.
//!
//! The counter sync sees only counts, so a counter whose room is all held may look far below its limit. Therefore the
//! counts of a counter with reported units are *expedited*: sent at once, and not with the next periodic round.

use std::collections::BTreeSet;

use tidegate_base::lock::Lock;

use crate::counter::Counters;
use crate::counter::admission::held::{ClusterHolds, HeldAmount, HeldAmounts, Visibility, unit_window};
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::keys::{key_of, subject_of};
use crate::counter::period::Consistency;
use crate::in_flight::{UnitReport, UnitWindow};

/// The unreported held units of all nodes together stay below the remaining room divided by this number.
const WITHHELD_DIVISOR: u64 = 4;
/// Maximum number of counters queued for sending at once. The counts of further ones go with the next periodic round.
const EXPEDITED_MAX: usize = 1 << 14;

impl Counters {
    /// Returns the held units that this node has to report to peers. With `is_review`, first checks whether unreported
    /// units have come near their limit.
    #[doc(hidden)]
    pub fn units_in_flight(&self, is_review: bool, unix_ms: u64) -> Vec<(UnitWindow, UnitReport)> {
        let signal = &self.in_progress.signal;
        let peers = &self.in_progress.peer_units;
        if is_review {
            signal.set_needs_review(false);
            peers.review();
        }

        let mut has_units = !peers.is_empty();
        let mut reports = Vec::new();
        for mut shard in self.reservations.each() {
            for (subject, window, amount) in shard.held.shared_mut() {
                has_units = true;
                if amount.visibility == Visibility::Withheld
                    && (peers.has(subject) || is_review && self.has_come_near(subject, window, amount, unix_ms))
                {
                    amount.visibility = Visibility::Reported;
                }
                if amount.visibility == Visibility::Reported
                    && let Some(counted) = self.own_count(subject, window, unix_ms)
                {
                    reports.push((unit_window(subject, window), UnitReport { held: amount.units, counted }));
                }
            }
        }

        if has_units {
            signal.set_needs_review(true);
        }
        reports
    }

    /// Returns this node's own count in a window; `None` if the window no longer counts towards the limit.
    #[doc(hidden)]
    pub fn own_count_in(&self, window: UnitWindow, unix_ms: u64) -> Option<u64> {
        let period = AnyPeriod::from_code(window.period)?;
        self.own_count(window.subject, Window { period, number: window.number }, unix_ms)
    }

    /// Makes the counter sync send this node's count of a window at once, instead of in the next periodic round.
    #[doc(hidden)]
    pub fn expedite(&self, window: UnitWindow) {
        let Some(period) = AnyPeriod::from_code(window.period) else { return };
        let key = key_of(window.subject, period);
        let Some((entry, _)) = self.estimated.table.find(key) else { return };

        let mut expedited = self.reservations.expedited.locked();
        let is_new = expedited.len() < EXPEDITED_MAX && expedited.insert(key);
        drop(expedited);
        if is_new {
            self.estimated.dirty.push(entry);
        }
    }

    /// Returns the keys of the counters that were passed to `expedite` since the last call.
    #[doc(hidden)]
    pub fn take_expedited(&self) -> BTreeSet<u64> {
        std::mem::take(&mut *self.reservations.expedited.locked())
    }

    /// Records that `count` of the peer `node_id` was merged into a counter, so that `PeerUnits` does not add it again.
    #[doc(hidden)]
    pub fn on_count_merged(&self, node_id: &str, key: u64, window: AnyWindow, count: u64) {
        self.in_progress.on_count_merged(node_id, unit_window(subject_of(key, window.period), window), count);
    }

    /// Combines the held units of this node, from a locked shard, with those that peers have reported.
    #[inline]
    pub(crate) fn with_peers<'a>(&'a self, here: &'a HeldAmounts) -> ClusterHolds<'a> {
        ClusterHolds { here, peers: &self.in_progress.peer_units }
    }

    /// Called after a request has added units to `amount` under a shared limit. Near the limit, requests a report to
    /// peers; otherwise only makes sure that the periodic check of unreported units runs.
    #[inline]
    pub(super) fn on_shared_hold(&self, amount: &mut HeldAmount) {
        if self.is_near_limit(amount.units, amount.spare) {
            amount.visibility = Visibility::Reported;
        }
        self.in_progress.signal.on_units(amount.visibility == Visibility::Reported);
    }

    #[inline]
    fn is_near_limit(&self, units: u64, room: u64) -> bool {
        let nodes = u64::from(self.estimated.parameters.nodes());
        nodes > 1 && units.saturating_mul(WITHHELD_DIVISOR * nodes) >= room
    }

    /// Like `is_near_limit`, with the room that the present counts leave.
    fn has_come_near(&self, subject: u64, window: AnyWindow, amount: &HeldAmount, unix_ms: u64) -> bool {
        let limit = self.raised(subject, Consistency::Cluster, (window.period, amount.limit), unix_ms);
        let usage = self.estimated.counts(subject, Consistency::Cluster, window.period, unix_ms).usage();
        self.is_near_limit(amount.units, limit.saturating_sub(usage).saturating_sub(amount.units))
    }

    fn own_count(&self, subject: u64, window: AnyWindow, unix_ms: u64) -> Option<u64> {
        let counts = self.estimated.counts(subject, Consistency::Local, window.period, unix_ms);
        let is_previous = window.period.is_sliding() && window.next() == counts.window;
        if window == counts.window { Some(counts.current) } else { is_previous.then_some(counts.previous) }
    }
}
