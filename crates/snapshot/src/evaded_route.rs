//! Finds the route whose plugins a request would evade, because the service reads its path differently than the router.
//!
//! nginx serves `/%2Fadmin` as `/admin`, while the router selects the route of `/`. Paths such as `/projects/a%2Fb/issues`
//! are also ordinary for some APIs, so a request is refused only if that would skip a plugin.

use tidegate_core::plugin::chain::Instance;
use tidegate_core::router::RouteQuery;
use tidegate_entity::syntax::path_readings::other_readings;

use crate::compiled::{MatchedRoute, Snapshot};
use crate::plan::RoutePlan;

/// The message of the response to a request that evades a route.
pub const REFUSAL: &str =
    "The path belongs to another route once it is decoded: send it without encoded delimiters, backslashes and ';'";

impl Snapshot {
    /// Returns a route that matches another reading of the path, and has a plugin that `matched` would skip.
    #[inline]
    pub fn evaded_route(&self, query: &RouteQuery<'_>, matched: &MatchedRoute<'_>) -> Option<&RoutePlan> {
        other_readings(query.path).iter().find_map(|path| {
            let other = self.find(&RouteQuery { path, ..*query })?;
            evades(matched, &other).then_some(&**other.plan)
        })
    }
}

/// A route that matches more of the path protects a part of the matched one, so each of its instances counts. Another
/// route of the same service counts by the names of its plugins, because such routes often have an instance each.
fn evades(matched: &MatchedRoute<'_>, other: &MatchedRoute<'_>) -> bool {
    let skips = |is_same: fn(&Instance, &Instance) -> bool| {
        let mut checks = other.plan.chain.applicable(None).filter(|check| !check.plugin.phases().skips_access);
        checks.any(|check| !matched.plan.chain.applicable(None).any(|own| is_same(own, check)))
    };
    let service = |route: &MatchedRoute<'_>| route.plan.service.as_ref().map(|service| service.id);
    if other.found.matched_len > matched.found.matched_len {
        skips(|own, check| own.id == check.id)
    } else {
        service(matched) == service(other)
            && skips(|own, check| own.name == check.name && (check.plugin.is_shadow() || !own.plugin.is_shadow()))
    }
}
