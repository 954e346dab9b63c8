//! Reports exchanges to the trial of a snapshot, with their routes in both configurations.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use tidegate_core::plugin::directory::groups::GroupDirectory;
use tidegate_core::router::{RouteMatch, RouteQuery};
use tidegate_proto::trial::{Concern, ExchangeTally, TrialBatch, TrialOutcome, TrialSide};
use tokio::sync::watch;
use uuid::Uuid;

use crate::compiled::{Snapshot, TrialRole};
use crate::plan::RoutePlan;
use crate::trial::Trial;
use crate::trial::changes::{RequestDepth, TrialChanges, TriedRequest};
use crate::trial::counts::{CountedEnd, TrialTicket};

/// An exchange that the guard watches.
pub struct WatchedExchange {
    ticket: TrialTicket,
    /// In the old and the new configuration.
    routes: [Option<RouteMatch>; 2],
}

/// How such an exchange has ended.
pub struct WatchedEnd {
    pub status: u16,
    /// Whether the response has not broken off. A client that leaves during its body is no failure.
    pub is_whole: bool,
    pub depth: RequestDepth,
    /// The addresses of its tries that got no response, or 5xx.
    pub failed: Vec<SocketAddr>,
    pub consumer: Option<Uuid>,
    /// The units that it was charged.
    pub units: u64,
}

struct TrialSnapshots<'a> {
    trial: &'a Trial,
    old: &'a Snapshot,
    new: &'a Snapshot,
    /// Whether `new` serves the exchange.
    is_new: bool,
}

impl Snapshot {
    /// Returns `None` if the snapshot is in no trial. `query`: `None` for a request that cannot be routed.
    pub fn begin_in_trial(
        &self,
        query: Option<&RouteQuery<'_>>,
        client: Option<IpAddr>,
        started: Instant,
    ) -> Option<WatchedExchange> {
        let sides = self.sides()?;
        let routes = [sides.old, sides.new].map(|snapshot| Some(snapshot.find(query?)?.found));
        let parts = sides.trial.changes.cohorts(sides.request(&routes));
        let side = match (self.role.as_ref()?, client) {
            (TrialRole::New { .. }, _) => TrialSide::New,
            (TrialRole::Old { trial, percent, .. }, Some(client)) if trial.is_chosen(client, *percent) => {
                TrialSide::Withheld
            }
            (TrialRole::Old { .. }, _) => TrialSide::Old,
        };
        Some(WatchedExchange { ticket: sides.trial.counts.begin(parts, side, started), routes })
    }

    /// As `end_in_trial_with`, for an exchange that has met no condition.
    pub fn end_in_trial(&self, exchange: WatchedExchange, end: &WatchedEnd, now: Instant) {
        self.end_in_trial_with(exchange, end, &[], now);
    }

    /// Counts an exchange in which the `selected` plugin instances have taken part.
    pub fn end_in_trial_with(&self, exchange: WatchedExchange, end: &WatchedEnd, selected: &[Uuid], now: Instant) {
        let Some(sides @ TrialSnapshots { trial, is_new, .. }) = self.sides() else { return };
        let request = TriedRequest {
            consumer: end.consumer,
            depth: end.depth,
            failed: &end.failed,
            selected,
            ..sides.request(&exchange.routes)
        };
        let parts = trial.changes.cohorts(request);
        let is_changed = is_new && parts.iter().any(|part| part.concern > Concern::None);
        let counted = CountedEnd {
            outcome: match TrialOutcome::of(end.status) {
                TrialOutcome::Good if !end.is_whole => TrialOutcome::Incomplete,
                outcome => outcome,
            },
            parts,
            is_rechecked: is_changed && trial.changes.rechecks(request),
            is_unguarded: is_changed && request.is_unguarded(),
            charge: (is_changed && end.units > 0).then(|| (end.consumer.unwrap_or_default(), end.units)),
        };
        trial.counts.end(exchange.ticket, &counted, now);
    }

    /// Ends an exchange that is no evidence for or against the changes.
    pub fn withdraw_from_trial(&self, exchange: WatchedExchange) {
        if let Some(sides) = self.sides() {
            sides.trial.counts.withdraw(exchange.ticket);
        }
    }

    /// Returns the id of the rollout if this is the snapshot with its changes.
    pub fn tried_rollout(&self) -> Option<Uuid> {
        self.sides().filter(|sides| sides.is_new).map(|sides| sides.trial.rollout)
    }

    /// Returns a channel that becomes true with the abort of the rollout, if the request may have met a change.
    pub fn recall_of(
        &self,
        query: &RouteQuery<'_>,
        consumer: Option<Uuid>,
        credential: Option<Uuid>,
    ) -> Option<watch::Receiver<bool>> {
        let TrialSnapshots { trial, old, .. } = self.sides().filter(|sides| sides.is_new)?;
        let plans = [old, self].map(|snapshot| Some(snapshot.find(query)?.plan));
        let request = TriedRequest::new(plans.map(|plan| plan.map(Arc::as_ref)), groups_of(old, self));
        let parts = trial.changes.cohorts(TriedRequest { consumer, ..request });

        // Both snapshots share a plan unless something that it uses differs, such as a certificate.
        let has_own_plan = plans[0].map(Arc::as_ptr) != plans[1].map(Arc::as_ptr);
        let untriable = &trial.changes.untriable;
        let has_met_change = parts.iter().any(|part| part.concern > Concern::None)
            || credential.is_some_and(|id| untriable.contains(&id))
            || (has_own_plan && !untriable.is_empty());
        has_met_change.then(|| trial.is_recalled.subscribe())
    }

    /// Sorts the earlier requests of this snapshot's routes into the cohorts of a trial of `new`.
    pub fn before_trial(
        &self,
        new: &Self,
        changes: &TrialChanges,
        by_route: &BTreeMap<Option<Uuid>, ExchangeTally>,
    ) -> TrialBatch {
        let mut batch = TrialBatch::default();
        // The requests that a plugin refuses before routing are missing from their routes.
        if self.unmatched.phases().rewrite {
            return batch;
        }

        let groups = groups_of(self, new);
        let [old, new] = [self, new].map(|snapshot| -> BTreeMap<_, &RoutePlan> {
            snapshot
                .plans()
                .map(|plan| (Some(plan.route_id), plan))
                .filter(|(id, _)| by_route.contains_key(id))
                .collect()
        });
        for (route, tally) in by_route.iter().filter(|(route, _)| route.is_none() || old.contains_key(route)) {
            let plans = [&old, &new].map(|plans| plans.get(route).copied());
            for part in changes.cohorts(TriedRequest::new(plans, groups)) {
                batch.tally(part.cohort, part.concern, TrialSide::Old).add(tally);
            }
        }
        batch
    }

    fn sides(&self) -> Option<TrialSnapshots<'_>> {
        Some(match self.role.as_ref()? {
            TrialRole::Old { trial, new, .. } => TrialSnapshots { trial, old: self, new, is_new: false },
            TrialRole::New { trial, old } => TrialSnapshots { trial, old, new: self, is_new: true },
        })
    }
}

impl<'a> TrialSnapshots<'a> {
    /// Returns a request at its beginning.
    fn request(&self, [old, new]: &[Option<RouteMatch>; 2]) -> TriedRequest<'a> {
        let old = old.as_ref().and_then(|found| self.old.plan(found));
        let new = new.as_ref().and_then(|found| self.new.plan(found));
        TriedRequest::new([old, new], groups_of(self.old, self.new))
    }
}

fn groups_of<'a>(old: &'a Snapshot, new: &'a Snapshot) -> [&'a GroupDirectory; 2] {
    [&old.directory.groups, &new.directory.groups]
}
