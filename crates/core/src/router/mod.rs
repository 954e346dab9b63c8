//! Finds the route of a request by the rules of Kong's router flavors `traditional_compatible` and `expressions`.
//!
//! Kong tries all routes in the order of their priority, and the first that matches wins. [`Router`] returns the same
//! route without trying all of them. Each route is split into matchers, and the matchers are indexed by host and then
//! by path. The result is the same because of three rules:
//!
//! - A matcher that can match a request is in at least one index entry that the search visits.
//! - The search skips an entry or the rest of a list only if nothing in it can have a higher priority than the best
//!   match so far.
//! - A matcher counts as a match only if each of its conditions was checked or follows from the index entry.
//!
//! A route with an expression is one matcher; see [`expression`]. The flavor [`traditional`] has a search of its own.
//!
//! A router is built from an existing one and a list of changes; it shares all unchanged parts, so the cost depends on
//! the size of the change. Matchers do not store their position in the order of all matchers, because one new route
//! would change the positions of the others. The lists of a request are few and short, so merging them in a priority
//! queue would cost more than it saves.

pub mod chunked_vec;
pub mod compiled;
pub(crate) mod condition;
pub mod explain;
pub mod expression;
pub mod flavor;
mod header;
mod host;
mod host_index;
mod inline_bytes;
mod list;
mod literal;
mod matcher;
mod order;
mod path_index;
mod path_regex;
mod prefix_hash;
mod priority;
pub mod ranked_paths;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod reference;
mod rule;
pub mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub mod traditional;

use std::sync::Arc;

use tidegate_base::pace;
use tidegate_entity::syntax::bounded_regex::SearchBudget;

use crate::router::chunked_vec::to_u32;
use crate::router::compiled::CompiledRule;
use crate::router::compiled::MethodSet;
use crate::router::compiled::PathCaptures;
use crate::router::compiled::PathGroup;
use crate::router::condition::EvaluatedRequest;
use crate::router::flavor::RouteOrder;
use crate::router::flavor::RouterFlavor;
use crate::router::host::NamePattern;
use crate::router::host_index::HostIndex;
use crate::router::matcher::Matcher;
use crate::router::matcher::PendingChecks;
use crate::router::order::CompiledRules;
use crate::router::order::compare;
use crate::router::path_index::MatcherSet;
use crate::router::path_index::PathIndex;
use crate::router::prefix_hash::PrefixHashes;
use crate::router::rule::PathHit;
use crate::router::traditional::index::TraditionalIndex;
use crate::router::traditional::search::TraditionalSearch;

pub use crate::router::rule::RequestOrigin;
pub use crate::router::rule::RouteMatch;
pub use crate::router::rule::RouteQuery;
pub use crate::router::rule::RouteRule;
pub use crate::router::rule::RouteRuleError;

/// Maximum number of index entries (hosts times paths) of a group with several paths. A group with more is indexed by
/// its hosts only, and its paths are tried one by one. Tests use a low value, so that random routes are indexed both
/// ways.
const INDEX_ENTRIES_MAX: usize = if cfg!(test) { 3 } else { 1024 };

/// An immutable index of route rules; cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Router {
    selection: Selection,
    rules: CompiledRules,
    hosts: HostIndex,
}

/// How a router selects among its rules. One field has the flavor and the order, so that a search tests only one.
#[derive(Clone, Debug, Default)]
enum Selection {
    #[default]
    TraditionalCompatible,
    Expressions,
    /// `Router::hosts` is empty.
    Traditional(Arc<TraditionalIndex>),
}

/// The state of one search.
struct Search<'r, 'q> {
    router: &'r Router,
    query: &'q RouteQuery<'q>,
    /// The request's host without its port.
    host: &'q str,
    /// The port in the Host header, or else the listening port.
    port: u32,
    /// The bit of the request's method in a `MethodSet`.
    method: u16,
    /// The match with the highest priority so far.
    best: Option<Matcher>,
    /// The path that matched for `best`.
    hit: PathHit,
    budget: SearchBudget,
}

/// A router that is being changed.
struct RouterBuilder {
    router: Router,
    /// Host and path prefix of the index entries whose matchers have to be sorted.
    unsorted: Vec<(Option<NamePattern>, Box<[u8]>)>,
}

/// Maximum number of changes that are applied to an existing router; with more, the router is built from scratch.
const INCREMENTAL_CHANGES_MAX: usize = if cfg!(test) { 4 } else { 2_000 };

impl Router {
    /// Returns a router without rules.
    pub fn new(flavor: RouterFlavor) -> Router {
        let selection = match flavor {
            RouterFlavor::TraditionalCompatible => Selection::TraditionalCompatible,
            RouterFlavor::Expressions => Selection::Expressions,
        };
        Router { selection, ..Router::default() }
    }

    /// Returns a router without rules, for those that [`RouteOrder::compile`] returns.
    pub fn in_order(order: RouteOrder) -> Router {
        match order {
            RouteOrder::ByPriority => Router::default(),
            RouteOrder::Traditional => Router::traditional(CompiledRules::default()),
        }
    }

    #[inline]
    pub fn order(&self) -> RouteOrder {
        match self.selection {
            Selection::TraditionalCompatible | Selection::Expressions => RouteOrder::ByPriority,
            Selection::Traditional(_) => RouteOrder::Traditional,
        }
    }

    /// For the flavor `traditional`, this is `TraditionalCompatible`; see [`Router::order`].
    pub fn flavor(&self) -> RouterFlavor {
        match self.selection {
            Selection::TraditionalCompatible | Selection::Traditional(_) => RouterFlavor::TraditionalCompatible,
            Selection::Expressions => RouterFlavor::Expressions,
        }
    }

    fn traditional(rules: CompiledRules) -> Router {
        let compiled = rules.iter().filter_map(|(position, rule)| Some((position, rule.traditional.as_ref()?)));
        let selection = Selection::Traditional(Arc::new(TraditionalIndex::new(compiled)));
        Router { selection, rules, hosts: HostIndex::default() }
    }

    /// Returns a copy of this router with other rules at some positions; `None` removes a rule. Unchanged parts are
    /// shared.
    pub fn with_changes(&self, changes: &[(usize, Option<Arc<CompiledRule>>)]) -> Router {
        if changes.len() > INCREMENTAL_CHANGES_MAX || self.order() == RouteOrder::Traditional {
            let mut rules = self.rules.clone();
            changes.iter().for_each(|(position, rule)| rules.set(*position, rule.clone()));
            return self.rebuild(rules.iter().map(|(position, rule)| (position, Arc::clone(rule))));
        }
        let mut builder = RouterBuilder { router: self.clone(), unsorted: Vec::new() };
        changes.iter().for_each(|(position, rule)| builder.set(*position, rule.clone()));
        builder.finish()
    }

    /// Builds a router of the same flavor with other rules.
    pub(crate) fn rebuild(&self, rules: impl Iterator<Item = (usize, Arc<CompiledRule>)>) -> Router {
        if self.order() == RouteOrder::Traditional {
            let mut all = CompiledRules::default();
            rules.for_each(|(position, rule)| all.set(position, Some(rule)));
            return Router::traditional(all);
        }
        let mut builder = RouterBuilder { router: Router::new(self.flavor()), unsorted: Vec::new() };
        rules.for_each(|(position, rule)| builder.set(position, Some(rule)));
        builder.finish()
    }

    /// Returns the matching route with the highest priority. Does not allocate, except for the regex engine's cache per
    /// thread, for regexes that backtrack, and for header lines of more than 512 bytes with capital letters.
    ///
    /// Returns `None` as well if the regexes would take too long on this request (see [`SearchBudget`]). If the search
    /// skipped those regexes, a long path would bypass a route that requires authentication.
    #[inline]
    pub fn find(&self, query: &RouteQuery<'_>) -> Option<RouteMatch> {
        match &self.selection {
            Selection::TraditionalCompatible => self.search(query, query.host),
            Selection::Traditional(index) => find_traditional(index, query),
            // As in Kong, no route of this flavor matches a path that is not UTF-8, and the request's host is converted
            // to lower case.
            Selection::Expressions if std::str::from_utf8(query.path).is_err() => None,
            Selection::Expressions => header::in_lower_case(query.host.as_bytes(), |host| {
                self.search(query, std::str::from_utf8(host).unwrap_or_default())
            }),
        }
    }

    /// Returns the best match of a request whose host is `host`, with its port.
    fn search(&self, query: &RouteQuery<'_>, host: &str) -> Option<RouteMatch> {
        let (host, port) = host::split_port(host);
        let mut search = Search {
            router: self,
            query,
            host,
            port: port.unwrap_or(u32::from(query.port)),
            method: MethodSet::bit(query.method),
            best: None,
            hit: PathHit { path: None, len: 0 },
            budget: SearchBudget::default(),
        };
        let mut hashes = PrefixHashes::new(query.path);
        self.hosts.for_each(host, |paths| search.search_paths(paths, &mut hashes));
        let best = search.best.filter(|_| !search.budget.is_exceeded())?;
        Some(RouteMatch { rule: best.rule as usize, matched_len: search.hit.len, path: search.hit.path })
    }

    /// Returns the capture groups of the route's regex in `path`, for which `found` was returned. Runs the regex again.
    /// `None` if the path that matched is not a regex or has no groups.
    pub fn captures<'a>(&'a self, found: &RouteMatch, path: &'a [u8]) -> Option<PathCaptures<'a>> {
        self.rules.get(found.rule)?.captures(found, path)
    }
}

impl RouterBuilder {
    /// Replaces the rule at a position, and its matchers in the index.
    fn set(&mut self, position: usize, rule: Option<Arc<CompiledRule>>) {
        pace::yield_point();
        if let Some(before) = self.router.rules.get(position).cloned() {
            for (name, prefix) in before.groups.iter().flat_map(|group| index_keys(&before, group)) {
                self.update(name, prefix, |paths| paths.remove(prefix, to_u32(position)));
            }
        }
        if let Some(rule) = &rule {
            for (at, group) in rule.groups.iter().enumerate() {
                let matcher = Matcher::new(rule, position, at);
                for (name, prefix) in index_keys(rule, group) {
                    self.update(name, prefix, |paths| paths.add(prefix, matcher));
                }
            }
        }
        self.router.rules.set(position, rule);
    }

    /// Changes the path index of a host. `change` returns whether it left the list of `prefix` unsorted.
    fn update(&mut self, name: Option<&NamePattern>, prefix: &[u8], change: impl FnOnce(&mut PathIndex) -> bool) {
        if self.router.hosts.update(name, change) {
            self.unsorted.push((name.cloned(), prefix.into()));
        }
    }

    /// Sorts the lists that have changed.
    fn finish(self) -> Router {
        let Router { selection, rules, mut hosts } = self.router;
        for (name, prefix) in self.unsorted {
            hosts.update(name.as_ref(), |paths| paths.finish(&prefix, &rules));
        }
        Router { selection, rules, hosts }
    }
}

impl Search<'_, '_> {
    fn search_paths(&mut self, paths: &PathIndex, hashes: &mut PrefixHashes<'_>) {
        let query = self.query;
        paths.search(hashes, query.path, self.min_sort_key(), |matchers, prefix_len| {
            match matchers {
                MatcherSet::One(matcher) => self.try_each(&[*matcher], prefix_len),
                MatcherSet::Several(list) => list.visit(query, |matchers| self.try_each(matchers, prefix_len)),
            }
            self.min_sort_key()
        });
    }

    /// Returns the lowest sort key that a matcher can have to replace the best match.
    fn min_sort_key(&self) -> u64 {
        self.best.map_or(0, |best| best.sort_key)
    }

    /// Tries matchers in descending order of priority, until one matches or no further one can replace the best match.
    fn try_each(&mut self, matchers: &[Matcher], prefix_len: usize) {
        for matcher in matchers {
            if self.best.is_some_and(|best| compare(&self.router.rules, matcher, &best).is_le()) {
                return;
            }
            if let Some(hit) = self.check(matcher, prefix_len) {
                self.best = Some(*matcher);
                self.hit = hit;
                return;
            }
        }
    }

    /// Checks the conditions that do not follow from the index entry; the cheap ones first, regexes last.
    fn check(&self, matcher: &Matcher, prefix_len: usize) -> Option<PathHit> {
        if matcher.methods & self.method == 0 {
            return None;
        }
        let checks = matcher.checks;
        let by_index = PathHit { path: matcher.path(), len: prefix_len };
        if checks.is_none() {
            return Some(by_index);
        }
        let compiled = self.router.rules.get(matcher.rule as usize)?;
        if let Some(condition) = &compiled.condition {
            let hit = condition.find(EvaluatedRequest {
                query: self.query,
                host: self.host,
                port: self.port,
                budget: &self.budget,
            })?;
            if compiled.is_expression {
                return Some(hit);
            }
        }
        let fields = !checks.has(PendingChecks::FIELDS)
            || compiled.methods.contain(self.method, self.query.method)
                && compiled.snis_match(self.query.sni)
                && compiled.headers.iter().all(|condition| condition.matches(self.query.header_map(), &self.budget));
        let hosts = || {
            !checks.has(PendingChecks::HOSTS) || compiled.hosts.iter().any(|host| host.matches(self.host, self.port))
        };
        if !fields || !hosts() {
            return None;
        }
        if !checks.has(PendingChecks::PATHS) {
            return Some(by_index);
        }
        compiled.first_path(compiled.groups.get(matcher.group as usize)?, self.query.path, &self.budget)
    }
}

/// Not inlined, so that the state of this search does not enlarge the stack frame of the other flavors.
#[inline(never)]
fn find_traditional(index: &TraditionalIndex, query: &RouteQuery<'_>) -> Option<RouteMatch> {
    TraditionalSearch::new(index, query).find()
}

/// Returns the index keys of a path group: each host of its rule with the literal prefix of each of its paths. The host
/// is `None` if the rule has no hosts, and the prefix is empty if the group is not indexed by path.
fn index_keys<'c>(
    compiled: &'c CompiledRule,
    group: &'c PathGroup,
) -> impl Iterator<Item = (Option<&'c NamePattern>, &'c [u8])> {
    let entries = group.paths.len() * compiled.hosts.len();
    let by_path = !group.paths.is_empty() && (group.paths.len() == 1 || entries <= INDEX_ENTRIES_MAX);
    let paths = if by_path { &group.paths[..] } else { &[] };
    let prefixes = move || {
        let literals = paths.iter().map(|&at| compiled.paths[at].literal_prefix());
        literals.chain((!by_path).then_some(&[][..]))
    };
    let without_hosts = compiled.hosts.is_empty().then_some(None);
    let names = compiled.hosts.iter().map(|host| Some(&host.name)).chain(without_hosts);
    names.flat_map(move |name| prefixes().map(move |prefix| (name, prefix)))
}
