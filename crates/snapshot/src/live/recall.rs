//! Which exchanges belong to a rollout, and the signal that ends the long ones after its abort.

use std::sync::Arc;

use tidegate_core::router::RouteQuery;
use tokio::sync::watch;
use uuid::Uuid;

use crate::compiled::{Snapshot, TrialRole};
use crate::plan::{RoutePlan, ServiceBackend};

impl Snapshot {
    /// Returns the id of the rollout if this is the snapshot with its changes.
    pub fn tried_rollout(&self) -> Option<Uuid> {
        if let Some(TrialRole::New { trial, .. }) = &self.role { Some(trial.rollout) } else { None }
    }

    /// Returns a channel that becomes true with the abort of the rollout, unless the request would be served in the same
    /// way without its changes. Both snapshots share the parts that are the same, so a part of its own counts as changed.
    pub fn recall_of(&self, query: &RouteQuery<'_>, has_consumer: bool) -> Option<watch::Receiver<bool>> {
        let Some(TrialRole::New { trial, old, .. }) = &self.role else { return None };
        let plans = self.find(query).zip(old.find(query));
        let has_same_plan =
            plans.is_some_and(|(new, old)| Arc::ptr_eq(new.plan, old.plan) && !self.has_tried_targets(new.plan));
        let has_same_consumer = !has_consumer || Arc::ptr_eq(&self.directory, &old.directory);
        (!has_same_plan || !has_same_consumer).then(|| trial.is_recalled.subscribe())
    }

    fn has_tried_targets(&self, plan: &RoutePlan) -> bool {
        match plan.service.as_ref().map(|service| &service.backend) {
            Some(ServiceBackend::Group(group)) => self.rollout_changing(group.id).is_some(),
            Some(ServiceBackend::Host { .. }) | None => false,
        }
    }
}
