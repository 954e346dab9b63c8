//! Links the plan of a route to its service and its plugin chain.

use std::sync::Arc;

use tidegate_core::plugin::chain::PluginChain;

use crate::compile::CompiledService;
use crate::compile_cache::CompileCache;
use crate::plan::{Destination, RoutePlan};

/// Returns the destination of a route, or the reason why the route cannot be served. `None`: the service is disabled,
/// so the route is not routed.
pub(super) fn destination(
    id: Option<uuid::Uuid>,
    services: &CompileCache<CompiledService>,
) -> Option<(Option<&Arc<Destination>>, Option<&'static str>)> {
    let Some(id) = id else { return Some((None, None)) };
    match services.get(id).map(|item| &item.compiled) {
        Some(Some(service)) if !service.enabled => None,
        Some(Some(service)) => Some((Some(&service.destination), None)),
        Some(None) => Some((None, Some("its service cannot be used"))),
        None => Some((None, Some("its service does not exist"))),
    }
}

/// Updates the links of a plan. If nothing changed, the plan stays the same `Arc`.
pub(super) fn update_plan(
    plan: &mut Arc<RoutePlan>,
    service: Option<&Arc<Destination>>,
    chain: &Arc<PluginChain>,
    error: Option<&str>,
) {
    let same_service = match (&plan.service, service) {
        (Some(mine), Some(other)) => Arc::ptr_eq(mine, other),
        (mine, other) => mine.is_none() && other.is_none(),
    };
    if same_service && Arc::ptr_eq(&plan.chain, chain) && plan.build_error.as_deref() == error {
        return;
    }
    let plan = Arc::make_mut(plan);
    plan.service = service.cloned();
    plan.chain = Arc::clone(chain);
    plan.build_error = error.map(Box::from);
}
