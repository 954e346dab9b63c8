//! Finds the route whose plugins a request would evade, because the service reads its path differently than the router.
//!
//! nginx serves `/%2Fadmin` as `/admin`, while the router selects the route of `/`. Paths such as `/projects/a%2Fb/issues`
//! are also ordinary for some APIs, so a request is refused only if that would skip a plugin or lower its price.

use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::router::RouteQuery;
use tidegate_entity::syntax::path_readings::other_readings;

use crate::compiled::{MatchedRoute, Snapshot};
use crate::plan::RoutePlan;

/// The message of the response to a request that evades a route.
pub const REFUSAL: &str =
    "The path belongs to another route once it is decoded: send it without encoded delimiters, backslashes and ';'";

impl Snapshot {
    /// Returns a route that matches another reading of the path, and has a plugin that `matched` would skip.
    #[inline(always)]
    pub fn evaded_route(&self, query: &RouteQuery<'_>, matched: &MatchedRoute<'_>) -> Option<&RoutePlan> {
        let readings = other_readings(query.path);
        if readings.is_empty() { None } else { self.first_evaded(&readings, query, matched) }
    }

    #[cold]
    fn first_evaded(
        &self,
        readings: &[Vec<u8>],
        query: &RouteQuery<'_>,
        matched: &MatchedRoute<'_>,
    ) -> Option<&RoutePlan> {
        readings.iter().find_map(|path| {
            let other = self.find(&RouteQuery { path, ..*query })?;
            evades(matched, &other).then_some(&**other.plan)
        })
    }
}

/// A route that matches more of the path protects a part of the matched one, so each of its instances counts. Another
/// route of the same service counts by the names of its plugins, because such routes often have an instance each.
fn evades(matched: &MatchedRoute<'_>, other: &MatchedRoute<'_>) -> bool {
    if matched.plan.entity.id() == other.plan.entity.id() {
        return false;
    }

    let runs_as_often =
        |own: &Instance, check: &Instance| includes(matched.plan.chain.on_route(own), other.plan.chain.on_route(check));
    let skips = |is_same: fn(&Instance, &Instance) -> bool| {
        let mut checks = other.plan.chain.applicable(None).filter(|check| !check.plugin.phases().skips_access);
        checks.any(|check| {
            !matched.plan.chain.applicable(None).any(|own| is_same(own, check) && runs_as_often(own, check))
        })
    };
    let service = |route: &MatchedRoute<'_>| route.plan.service.as_ref().map(|service| service.id);
    let cost = |route: &MatchedRoute<'_>| route.plan.entity.cost().unwrap_or(1);
    let charging = other.plan.chain.charging_digest();
    let is_dearer = charging.is_some() && cost(other) > cost(matched);
    if other.found.matched_len > matched.found.matched_len {
        let has_other_plans = charging.is_some() && charging != matched.plan.chain.charging_digest();
        is_dearer || has_other_plans || skips(|own, check| own.id == check.id)
    } else {
        service(matched) == service(other) && (is_dearer || skips(does_job_of))
    }
}

/// Whether an instance runs for each request for which one on another route would.
fn includes(own: OnRoute<'_>, check: OnRoute<'_>) -> bool {
    match (own, check) {
        (OnRoute::Runs, _) => true,
        (OnRoute::Pending(own), OnRoute::Pending(check)) => {
            own.condition().text() == check.condition().text() && !own.condition().reads_route()
        }
        (OnRoute::Pending(_) | OnRoute::Skipped(_), _) => false,
    }
}

fn does_job_of(own: &Instance, check: &Instance) -> bool {
    own.name == check.name
        && own.plugin.stack_key() == check.plugin.stack_key()
        && (check.plugin.is_shadow() || !own.plugin.is_shadow())
}
