//! The routes of TCP, TLS and UDP streams. They have a router and plugin chains of their own, so requests never pay for
//! them.

use std::collections::HashMap;
use std::sync::Arc;

use tidegate_core::plugin::chain::PluginChain;
use tidegate_core::plugin::chain::scoped_instances::ScopedInstances;
use tidegate_core::router::stream::{StreamQuery, StreamRouter};

use crate::compile::{CompiledRoute, CompiledService, RouteConditions, StreamService};
use crate::compile_cache::CompileCache;
use crate::plan::RoutePlan;
use crate::route_links::{destination, update_plan};

/// All routes of streams.
#[derive(Default)]
pub struct StreamRoutes {
    router: StreamRouter<Arc<StreamPlan>>,
    /// The global plugin instances that run for streams.
    pub unmatched: Arc<PluginChain>,
}

/// How streams that match a route are handled.
pub struct StreamPlan {
    pub route: Arc<RoutePlan>,
    /// Whether TLS ends at the service.
    pub is_passthrough: bool,
    /// `None`: the route has no service, or one for HTTP.
    pub service: Option<StreamService>,
}

impl StreamRoutes {
    /// Links the stream routes among `routes` to their services and plugins. `instances`: those that run for streams.
    pub(super) fn link<'a>(
        routes: impl Iterator<Item = &'a mut CompiledRoute>,
        services: &CompileCache<CompiledService>,
        instances: &ScopedInstances,
    ) -> Self {
        let mut chains = HashMap::new();
        let link = |route: &mut CompiledRoute| {
            tidegate_base::pace::yield_point();
            let RouteConditions::Stream { rule, is_passthrough } = &route.rule else { return None };
            let (linked, error) = destination(route.service, services)?;
            let scope = instances.route_scope(Some(route.plan.route_id), route.service);
            let chain = chains.entry(scope).or_insert_with(|| Arc::new(instances.chain(scope)));
            update_plan(&mut route.plan, linked, chain, error);
            let service = route.service.and_then(|id| services.get(id)?.compiled.as_ref()?.stream);
            let plan = StreamPlan { route: Arc::clone(&route.plan), is_passthrough: *is_passthrough, service };
            Some((Arc::clone(rule), Arc::new(plan)))
        };
        let router = StreamRouter::new(routes.filter_map(link).collect());
        Self { router, unmatched: Arc::new(instances.unmatched()) }
    }

    /// Returns the route that a stream matches.
    pub fn find(&self, stream: &StreamQuery<'_>) -> Option<&Arc<StreamPlan>> {
        self.router.find(stream)
    }

    pub(super) fn plans(&self) -> impl Iterator<Item = &RoutePlan> {
        self.router.values().map(|plan| &*plan.route)
    }
}
