//! The instances of `quota` that have `notify`, for the task of the node that delivers their messages.
//!
//! A request passes the thresholds that it crosses to the outbox. That misses those which only the sum of several nodes
//! crosses, and those of nodes that have ended. So each node also reviews the counts of all consumers from time to time.

use std::collections::HashMap;
use std::sync::Arc;

use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::selection::InstanceSelection;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::tools::outbound::Outbound;
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::consumption::thresholds::Crossing;
use uuid::Uuid;

use crate::traffic::quota::listed_plans::distinct;
use crate::traffic::quota::plan::QuotaPlan;

/// The plans of one configuration.
#[derive(Default)]
pub struct NotifyingPlans {
    by_id: HashMap<Uuid, Arc<QuotaPlan>>,
    /// The different ways in which routes select one of these for a consumer.
    selections: Vec<InstanceSelection>,
}

impl NotifyingPlans {
    /// Finds the plans that have `notify`. `selections` has, for each route, the instances of `quota` that can apply.
    pub fn of(selections: impl Iterator<Item = InstanceSelection>) -> Self {
        let notifying = |instance: &Instance| {
            let plan = instance.plugin.state()?.downcast::<QuotaPlan>().ok()?;
            plan.receiver.is_some().then_some((instance.id, plan))
        };
        let mut plans = Self::default();
        for selection in distinct(selections) {
            let own: HashMap<_, _> = selection.instances().filter_map(notifying).collect();
            if !own.is_empty() {
                plans.by_id.extend(own);
                plans.selections.push(selection);
            }
        }
        plans
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Passes the thresholds that any consumer has reached to the outbox of `counters`. `now_ms` returns the Unix time;
    /// `None` ends the review.
    pub fn review(&self, directory: &Directory, counters: &Counters, now_ms: impl Fn() -> Option<u64>) {
        for selection in &self.selections {
            for consumer in directory.consumer_entities() {
                let selected = selection.select_for(Some(consumer.id()), &directory.groups);
                if let Some(plan) = selected.and_then(|instance| self.by_id.get(&instance.id)) {
                    let Some(now_ms) = now_ms() else { return };
                    plan.review(counters, consumer, now_ms);
                }
            }
        }
    }

    /// Whether the messages of a plugin need not wait for its receiver.
    pub fn is_ready(&self, plugin: Uuid, now_s: i64) -> bool {
        let receiver = self.by_id.get(&plugin).and_then(|plan| plan.receiver.as_ref());
        receiver.is_none_or(|receiver| receiver.is_ready(now_s))
    }

    /// Returns a plugin whose messages wait for long, and the reason.
    pub fn problem(&self, now_s: i64) -> Option<(Uuid, &str)> {
        self.by_id.iter().filter_map(|(id, plan)| Some((*id, plan.receiver.as_ref()?.problem(now_s)?))).min()
    }

    /// Makes one attempt to deliver a message; `None` if its plugin has no receiver any more.
    pub fn send(
        &self,
        outbound: &dyn Outbound,
        crossing: &Crossing,
        now_s: i64,
    ) -> Option<impl Future<Output = Result<(), String>> + Send + use<>> {
        self.by_id.get(&crossing.plugin)?.receiver.as_ref()?.send(outbound, (&crossing.id, &crossing.body), now_s)
    }
}
