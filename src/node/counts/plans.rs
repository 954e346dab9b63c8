//! Gives the usage persister the plans of a snapshot, which it records for statements.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_counters::usage::context::LimitTerms;
use tidegate_limits::counter::Counters;
use tidegate_limits::usage::terms::{PlanCustomer, PlanSource};
use tidegate_plugins::traffic::quota::{ListedPlans, PLUGIN};
use tidegate_snapshot::compiled::Snapshot;
use uuid::Uuid;

/// Keeps the snapshot only if the snapshot has quotas.
pub(super) struct SnapshotPlans(Option<Arc<Snapshot>>);

impl SnapshotPlans {
    pub(super) fn new(snapshot: Arc<Snapshot>) -> Self {
        Self(snapshot.plugin_names.contains(PLUGIN.declaration.name).then_some(snapshot))
    }
}

impl PlanSource for SnapshotPlans {
    fn identity(&self) -> usize {
        self.0.as_ref().map_or(0, |snapshot| Arc::as_ptr(snapshot).addr())
    }

    fn list(&self, counters: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms)) {
        let Some(snapshot) = &self.0 else { return };
        listed_plans(snapshot).list(&snapshot.directory, counters, unix_s, visit);
    }

    fn list_some(
        &self,
        customers: &BTreeSet<Uuid>,
        counters: &Counters,
        unix_s: u64,
        visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms),
    ) {
        let Some(snapshot) = &self.0 else { return };
        let consumers = Vec::from_iter(customers.iter().filter_map(|id| snapshot.directory.find_consumer(*id)));
        let entities = consumers.iter().map(|consumer| &consumer.entity);
        listed_plans(snapshot).list_consumers(entities, &snapshot.directory, counters, unix_s, visit);
    }

    fn position(&self) -> Option<u64> {
        Some(self.0.as_ref()?.consumer_journal.position())
    }

    fn changed_since(&self, position: u64) -> Option<Vec<Uuid>> {
        self.0.as_ref()?.consumer_journal.since(position)
    }

    fn subject(&self, counters: &Counters, customer: Uuid, limit_name: &str) -> u64 {
        ListedPlans::subject(counters, customer, limit_name)
    }
}

fn listed_plans(snapshot: &Snapshot) -> ListedPlans {
    ListedPlans::of(snapshot.plans().flat_map(|plan| plan.chain.selections(PLUGIN.declaration.name)))
}
