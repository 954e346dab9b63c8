//! Reports about this process's shares and permits, for peers, metrics and the Admin API.

use std::collections::BTreeMap;

use crate::counter::strict::share::SHARE_PLACES;
use crate::counter::strict::{CounterFamily, WindowPermits};
use crate::counter::{AnyPeriod, Counters, Window};
use crate::escrow::Escrow;
use crate::escrow::assignment::ShareAssignment;
use crate::escrow::automatic::Roster;
use crate::escrow::lease_log::LeaseOutcome;
use crate::escrow::problems::{StrictCondition, StrictFacts};
use crate::escrow::status::StrictStatus;
use crate::escrow::transfer::TransferStats;
use crate::process::Now;
use crate::report::{CounterSummary, MostUsed};

impl Escrow {
    /// Returns a `Roster` with the fields that follow from this node's promises, and with this node as the only member.
    /// The caller adds the peers.
    pub fn roster(&self, now: Now) -> Roster {
        let persisted = self.shares.persisted();
        let with_term = |node: &String| (node.clone(), persisted.history.terms.get(node).copied().unwrap_or(0));
        Roster {
            me: self.me.clone(),
            now_s: now.cluster_ms / 1000,
            members: [(self.me.clone(), persisted.history.term)].into(),
            promised: persisted.promised.map(|promise| promise.version),
            required: persisted.nodes.iter().map(with_term).collect(),
            has_peer_promise: self.shares.has_peer_promise(),
            ..Roster::default()
        }
    }

    pub fn status(&self) -> StrictStatus {
        self.shares.status()
    }

    /// Returns this node's share of every limit in windows that start now, 0 to 1.
    pub fn share(&self, now: Now) -> f64 {
        self.shares.share(now.cluster_ms / 1000).fraction()
    }

    pub fn stats(&self) -> TransferStats {
        self.transfers.stats
    }

    /// Returns the report for the peers: this node's term, and the size of its shares in the current window of each
    /// period.
    pub fn facts(&self, now: Now) -> StrictFacts {
        let lost = self.counters.strict().lost();
        let inherited = self.counters.strict().inherited();
        let recorded = &self.shares.persisted().history.families;
        let held = |(period, families): (&AnyPeriod, &BTreeMap<CounterFamily, u64>)| {
            let window = Window::at(*period, now.cluster_ms / 1000);
            let is_lost = lost.contains(window) || families.keys().any(|family| recorded.is_lost(*family, window));
            let own = (!is_lost).then(|| self.shares.share(window.start_s()));
            let shares = inherited.iter().map(|share| share.in_window(window)).chain(own);
            (period.code(), shares.map(|share| share.bounds().1 - share.bounds().0).fold(0, u32::saturating_add))
        };
        let term = Some(self.shares.persisted().history.term);
        StrictFacts { term, held: self.transfers.history.families.iter().map(held).collect() }
    }

    /// Returns the state from which `StrictCondition::problems` derives the warnings for operators.
    pub fn condition(&self, now: Now) -> StrictCondition {
        let assignment = self.shares.assignment();
        let persisted = self.shares.persisted();
        let assigned = |assignment: &ShareAssignment| match assignment.is_automatic() {
            true => SHARE_PLACES,
            false => assignment.places(),
        };
        let listed = assignment.into_iter().flat_map(ShareAssignment::nodes);
        StrictCondition {
            status: self.shares.status(),
            is_automatic: assignment.is_none_or(ShareAssignment::is_automatic),
            facts: self.facts(now),
            periods: self.transfers.history.families.keys().copied().collect(),
            assigned: if persisted.standalone { SHARE_PLACES } else { assignment.map_or(0, assigned) },
            listed: listed.filter(|node| !self.is_continued(node)).cloned().collect(),
            is_unconfirmed: self.needs_confirmation() || self.needs_verification(),
            has_disk_failed: self.has_disk_failed
                || self.leases.as_ref().and_then(|leases| leases.outcome).is_some_and(|it| it != LeaseOutcome::Written),
        }
    }

    /// Returns the strict counters that have used the largest part of their limit, at most `max`.
    pub fn most_used_any(&self, max: usize, now: Now) -> Vec<CounterSummary<AnyPeriod>> {
        let mut rows = strict_usage(&self.counters, max, now.cluster_ms);
        for row in &mut rows {
            let window = Window::at(row.period, row.window_start_s);
            // After a limit was lowered, this node's unspent permits may be needed to cover what peers have overspent.
            // So `remaining` is capped by what the cluster's counts leave of the limit.
            row.remaining = row.remaining.min(self.counters.strict().left(row.key, window, row.limit, now.cluster_ms));
            row.sources = u32::try_from(self.transfers.partners(row.key, window)).unwrap_or(u32::MAX);
        }
        rows
    }
}

/// Returns the usage of strict counters in current windows: those that have used the largest part of their limit, at
/// most `max`. `own` is the number of requests admitted here, `remote` the permits given to peers, and `remaining` the
/// unspent permits of this node.
fn strict_usage(counters: &Counters, max: usize, now_ms: u64) -> Vec<CounterSummary<AnyPeriod>> {
    let mut fullest = MostUsed::new(max);
    counters.strict().for_each_any(|reading| {
        let is_current =
            |permits: &&WindowPermits<AnyPeriod>| permits.window == Window::at(permits.window.period, now_ms / 1000);
        // A window that a reclaim has opened has no limit before its next request.
        if let Some(permits) = reading.windows.iter().find(is_current).filter(|permits| permits.limit > 0)
            && fullest.has_room_for(reading.key, permits.admitted + permits.given, permits.limit)
        {
            fullest.add(CounterSummary {
                key: reading.key,
                period: permits.window.period,
                window_start_s: permits.window.start_s(),
                limit: permits.limit,
                own: permits.admitted,
                remote: permits.given,
                forecast: 0.0,
                remaining: permits.spare(),
                sources: 1,
                strict: true,
                name: reading.name.clone(),
            });
        }
        true
    });
    fullest.into_rows()
}
