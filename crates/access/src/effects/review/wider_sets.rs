//! Finds the sets whose path can be shorter than that of a given set, or the same.
//!
//! The routes of an OpenAPI document often share their literal, as thousands of `/v1/{tenant}/…` do. Their regexes are
//! *closed*: they end with `$`. A closed regex is shorter only than a prefix, so these routes need not be compared in pairs.

use std::collections::BTreeMap;
use std::rc::Rc;

use tidegate_base::order::Order;

use crate::effects::harm::Harm;
use crate::effects::request_set::RequestSet;
use crate::effects::route_map::{RouteMap, RoutedSet, RoutedSets};
use crate::effects::transition::WriteSide::After;

/// Number of sets from which the result of a search is cached. A smaller search is cheap to repeat.
const CACHED_SEARCH_MIN: usize = 32;
/// Maximum number of cached sets; they take up to about 15 MB. A full cache is cleared.
const CACHED_SETS_MAX: usize = 100_000;

/// The host and the literal of a set.
type SetBeginning = (Option<Rc<str>>, Rc<[u8]>);
/// The result of a search by closed regex, with the position of each set in that result.
type SetsByRegex = BTreeMap<Option<Rc<str>>, Vec<(usize, Rc<RoutedSet>)>>;

pub(super) struct WiderSets<'r, 'a> {
    routes: &'r RouteMap<'a>,
    cache: BTreeMap<SetBeginning, SetsByRegex>,
    cached_sets: usize,
}

impl<'r, 'a> WiderSets<'r, 'a> {
    pub(super) fn new(routes: &'r RouteMap<'a>) -> Self {
        Self { routes, cache: BTreeMap::new(), cached_sets: 0 }
    }

    /// Returns each set of the later state that overlaps `own` and has a shorter or the same path, and some others.
    pub(super) fn of(&mut self, own: &RequestSet) -> Result<RoutedSets, Harm> {
        if own.is_prefix() {
            return self.search(own);
        }
        let beginning = (own.host.clone(), Rc::clone(&own.literal));
        if let Some(by_regex) = self.cache.get(&beginning) {
            let same = own.closed_regex().and_then(|regex| by_regex.get(&Some(Rc::clone(regex))));
            let mut sets = Vec::from_iter(by_regex.get(&None).into_iter().chain(same).flatten());
            self.routes.write.spend(sets.len())?;
            sets.order_by_key(|(position, _)| *position);
            return Ok(sets.into_iter().map(|(_, set)| Rc::clone(set)).collect());
        }

        let mut sets = self.search(own)?;
        let is_large = sets.len() >= CACHED_SEARCH_MIN;
        sets.retain(|set| set.requests.closed_regex().is_none() || set.requests.literal == own.literal);
        if is_large {
            self.insert(beginning, &sets);
        }
        Ok(sets)
    }

    fn search(&self, own: &RequestSet) -> Result<RoutedSets, Harm> {
        self.routes.sets(After, self.routes.write.after.draft.routes_for(own.host.as_deref(), &own.literal))
    }

    fn insert(&mut self, beginning: SetBeginning, sets: &RoutedSets) {
        if self.cached_sets + sets.len() > CACHED_SETS_MAX {
            self.cache.clear();
            self.cached_sets = 0;
        }
        self.cached_sets += sets.len();

        let by_regex = self.cache.entry(beginning).or_default();
        for (position, set) in sets.iter().enumerate() {
            by_regex.entry(set.requests.closed_regex().cloned()).or_default().push((position, Rc::clone(set)));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_core::router::flavor::RouteOrder;
    use tidegate_entity::declarative;
    use tidegate_plugins::bundled;

    use super::*;
    use crate::effects::review::files::ReviewedConfig;

    #[test]
    fn traps_are_found_among_many_routes_with_the_same_literal() {
        let count = 2 * CACHED_SEARCH_MIN;
        let path = |n: usize| format!("~/v1/(?<tenant>[^/]+)/a{n}/x$");
        let limit = json!({ "name": "rate-limiting", "config": { "minute": 1 } });
        let protected = |n| json!({ "name": format!("limited-{n}"), "paths": [path(n)], "plugins": [limit] });
        let open = |name: &str, path: String| json!({ "name": name, "paths": [path], "regex_priority": 1 });

        let mut routes = Vec::from_iter((0..count).map(protected));
        routes.extend([open("same-1", path(1)), open("same-2", path(2))]);
        routes.extend([3, 4].map(|n| open(&format!("shorter-{n}"), format!("~/v1/(?<tenant>[^/]+)/a{n}"))));
        let file = json!({ "_format_version": "3.0", "services": [{ "url": "http://app.test", "routes": routes }] });
        let loaded = declarative::load(file.to_string().as_bytes(), &bundled::declarations(), 1_000).unwrap();

        let config = ReviewedConfig::of(loaded.checked.iter().map(|checked| checked.entity()));
        let warnings = config.warnings(RouteOrder::ByPriority).join("\n");
        for name in ["same-1", "same-2", "shorter-3", "shorter-4"] {
            assert!(warnings.contains(name), "{name}: {warnings}");
        }
    }
}
