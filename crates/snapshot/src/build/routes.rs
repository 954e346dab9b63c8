//! Links the HTTP routes of a build, and gives each its slot in the router and in the list of plans.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_base::memory::CompiledMemory;
use tidegate_base::pace;
use tidegate_core::router::compiled::CompiledRule;

use crate::build::{Chains, SnapshotBuilder};
use crate::compile::{CompiledRoute, RouteConditions};
use crate::compiled::BuildError;
use crate::compiled_kind::CompiledKind;
use crate::plan::RoutePlan;
use crate::route_links::{destination, update_plan};

/// The new content of each slot that changes; `None` clears the slot.
type Changes = BTreeMap<usize, Option<(Arc<CompiledRule>, Arc<RoutePlan>)>>;

impl SnapshotBuilder {
    /// Links each HTTP route to its service and plugin chain, and updates the router and the plans. Routes that did
    /// not change are skipped unless services or plugins changed.
    pub(super) fn link_routes(&mut self, services_changed: bool, plugins_changed: bool) {
        let mut in_use = vec![false; self.slot_count];
        let mut new_routes = Vec::new();
        if plugins_changed {
            self.previous_chains = std::mem::take(&mut self.chains);
        }
        for compiled in self.routes.compiled_mut() {
            pace::yield_point();
            if let Some(slot) = compiled.slot.filter(|_| !services_changed && !plugins_changed) {
                in_use[slot] = true;
                continue;
            }
            let RouteConditions::Http(rule) = &compiled.rule else { continue };
            let Some((service, error)) = destination(compiled.service, self.services.cache()) else {
                compiled.slot = None;
                continue;
            };
            let scope = self.instances.route_scope(Some(compiled.plan.route_id), compiled.service);
            let settled = self.instances.settle(scope, &compiled.plan.entity, service.map(|it| &*it.entity));
            let chain = self.chains.entry((scope, settled)).or_insert_with_key(|key @ (_, settled)| {
                let chain = self.instances.settled_chain(scope, settled.clone());
                let previous =
                    self.previous_chains.get(key).filter(|previous| previous.has_same_instances(&chain)).cloned();
                previous.unwrap_or_else(|| Arc::new(chain))
            });
            update_plan(&mut compiled.plan, service, chain, error);
            match compiled.slot {
                Some(slot) => {
                    in_use[slot] = true;
                    if !self.plans.get(slot).is_some_and(|plan| Arc::ptr_eq(plan, &compiled.plan)) {
                        self.plans.set(slot, Some(Arc::clone(&compiled.plan)));
                    }
                }
                None => new_routes.push((Arc::clone(rule), compiled)),
            }
        }
        self.previous_chains = Chains::default();
        let chain_bytes = self.chains.values().map(|chain| chain.heap_bytes()).sum();
        self.chain_memory = Some(Arc::new(CompiledMemory::beside_schemas(chain_bytes)));

        let mut changes = Changes::new();
        for slot in (0..self.slot_count).filter(|slot| !in_use[*slot] && self.plans.get(*slot).is_some()) {
            pace::yield_point();
            changes.insert(slot, None);
            self.free_slots.push(slot);
        }
        for (rule, compiled) in new_routes {
            pace::yield_point();
            let slot = self.free_slots.pop().unwrap_or(self.slot_count);
            self.slot_count = self.slot_count.max(slot + 1);
            compiled.slot = Some(slot);
            changes.insert(slot, Some((rule, Arc::clone(&compiled.plan))));
        }
        self.apply_changes(changes);
        self.route_errors = route_errors(&self.routes);
    }

    /// Applies the changes to the plans and the router.
    fn apply_changes(&mut self, changes: Changes) {
        let mut rules = Vec::with_capacity(changes.len());
        for (slot, content) in changes {
            pace::yield_point();
            let (rule, plan) = content.unzip();
            rules.push((slot, rule));
            self.plans.set(slot, plan);
        }
        if !rules.is_empty() {
            self.router = Arc::new(self.router.with_changes(&rules));
        }
    }
}

/// Returns the errors of all routes that cannot be served.
fn route_errors(routes: &CompiledKind<CompiledRoute>) -> Vec<BuildError> {
    let plans = routes.compiled().inspect(|_| pace::yield_point()).map(|compiled| &compiled.plan);
    let error = |plan: &Arc<RoutePlan>| {
        Some(BuildError { kind: routes.kind(), id: plan.route_id, reason: plan.build_error.as_ref()?.to_string() })
    };
    plans.filter_map(error).collect()
}
