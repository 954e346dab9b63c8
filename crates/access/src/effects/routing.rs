//! Finds the requests that a write moves to another route or service, or leaves without a route.
//!
//! A request moves from one set to another only if the sets overlap, one of them is changed, and no set of a higher
//! rank covers their overlap: above the first before the write, or above the second after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_core::router::{RouteRule, ranked_paths};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::area::strings;
use crate::effects::attached::PluginIndex;
use crate::effects::harm::Harm;
use crate::effects::replacement::lost_on_move;
use crate::effects::request_set::{MATCH_FIELDS, RequestSet};
use crate::effects::transition::WriteSide::{self, After, Before};
use crate::effects::transition::{Attachment, ScopedWrite, changes};

/// The number of comparisons that building a set or judging a move counts as. It also bounds the memory of the sets.
pub(super) const STEP_COST: usize = 100;

pub(super) struct RoutedSet {
    requests: RequestSet,
    route: Arc<Entity>,
    pub attachment: Attachment,
    is_foreign: bool,
}

pub(super) struct RouteComparison<'a> {
    write: &'a ScopedWrite<'a>,
    plugins: &'a PluginIndex<'a>,
    /// The sets of the changed routes, before and after the write.
    old: Vec<RoutedSet>,
    new: Vec<RoutedSet>,
    /// The sets of all other routes that overlap those.
    kept: Vec<RoutedSet>,
}

pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    let changed = changed_routes(write);
    if changed.iter().any(|id| write.is_foreign(Kind::ROUTES, *id)) {
        return Err(Harm::DisablesRoute);
    }

    let routes = RouteComparison::new(write, plugins, &changed)?;
    routes.old.iter().try_for_each(|from| routes.check_still_routed(from))?;
    routes.overlaps().try_for_each(|(from, to)| routes.check_move(from, to))
}

impl<'a> RouteComparison<'a> {
    pub(super) fn new(
        write: &'a ScopedWrite<'a>,
        plugins: &'a PluginIndex<'a>,
        changed: &BTreeSet<Uuid>,
    ) -> Result<Self, Harm> {
        let old = sets_of(write, Before, changed)?;
        let new = sets_of(write, After, changed)?;
        let changed_sets = Vec::from_iter(old.iter().chain(&new).map(|set| &set.requests));
        let overlapping = sets_of(write, After, &overlapping_routes(write, changed, &changed_sets)?)?;
        write.spend(old.len() * new.len() + changed_sets.len() * overlapping.len())?;

        // Of several harms, the refusal names that to a foreign route.
        let (mut kept, own): (Vec<_>, Vec<_>) = overlapping.into_iter().partition(|set| set.is_foreign);
        kept.extend(own);
        Ok(Self { write, plugins, old, new, kept })
    }

    /// Returns the pairs of sets from the first to the second of which requests move, unless one `is_outranked`.
    pub(super) fn overlaps(&self) -> impl Iterator<Item = (&RoutedSet, &RoutedSet)> {
        let below = |rank| self.kept.iter().filter(move |kept| kept.requests.rank <= rank);
        let given = self
            .old
            .iter()
            .flat_map(move |from| self.new.iter().chain(below(from.requests.rank)).map(move |to| (from, to)));
        let taken = self.new.iter().flat_map(move |to| below(to.requests.rank).map(move |from| (from, to)));
        given.chain(taken).filter(|(from, to)| from.attachment != to.attachment && from.requests.overlaps(&to.requests))
    }

    pub(super) fn is_outranked(&self, from: &RoutedSet, to: &RoutedSet) -> Result<bool, Harm> {
        self.write.spend(self.old.len() + self.new.len() + 2 * self.kept.len())?;
        let is_below = |set: &RoutedSet, changed: &[RoutedSet]| {
            let mut higher = changed.iter().chain(&self.kept).filter(|it| it.requests.rank > set.requests.rank);
            higher.any(|it| it.requests.covers([&from.requests, &to.requests]))
        };
        Ok(is_below(from, &self.old) || is_below(to, &self.new))
    }

    /// Requests with a foreign plugin of their route or service must keep a route. A later write could otherwise give
    /// them one without the plugin.
    fn check_still_routed(&self, from: &RoutedSet) -> Result<(), Harm> {
        let plugins = self.plugins.at(Before, from.attachment)?;
        let Some(guard) = plugins.iter().find(|it| it.is_foreign) else { return Ok(()) };
        if self.new.iter().chain(&self.kept).any(|it| it.requests.covers([&from.requests; 2])) {
            return Ok(());
        }
        Err(from.blame(Harm::Bypasses(guard.name.clone()), from.requests.is_approximate()))
    }

    fn check_move(&self, from: &RoutedSet, to: &RoutedSet) -> Result<(), Harm> {
        self.write.spend(STEP_COST)?;
        let Some(harm) = self.harm_of_move(from, to)? else { return Ok(()) };
        if self.is_outranked(from, to)? {
            return Ok(());
        }
        let own = if to.is_foreign { from } else { to };
        Err(own.blame(harm, from.requests.is_approximate() || to.requests.is_approximate()))
    }

    fn harm_of_move(&self, from: &RoutedSet, to: &RoutedSet) -> Result<Option<Harm>, Harm> {
        if from.is_foreign {
            let is_granted = from.requests.is_default_for(&to.requests, self.write.after.scope);
            return Ok((!is_granted).then_some(Harm::TakesRequests));
        }
        let is_given_up = to.is_foreign && !self.plugins.at(Before, from.attachment)?.iter().any(|it| it.is_foreign);
        if is_given_up {
            return Ok(None);
        }
        Ok(lost_on_move(self.write, self.plugins, from.attachment, to.attachment)?.map(Harm::Bypasses))
    }
}

impl RoutedSet {
    fn blame(&self, harm: Harm, is_undecided: bool) -> Harm {
        let members = self.route.members(&["name"]);
        let route = value_at(&members, "name").as_str().map_or_else(|| self.route.id().to_string(), str::to_owned);
        Harm::ByRoute { route, harm: harm.into(), is_undecided }
    }
}

/// Returns the routes that match other requests or have another service, also because their service is turned on or off.
pub(super) fn changed_routes(write: &ScopedWrite<'_>) -> BTreeSet<Uuid> {
    let written = write.edits(Kind::ROUTES).filter(|edit| changes(edit, MATCH_FIELDS) || changes(edit, &["service"]));
    let switched = write.edits(Kind::SERVICES).filter(|edit| changes(edit, &["enabled"]));
    let of_services = switched.flat_map(|edit| write.attachments_of(edit.id)).filter_map(|it| it.route);
    written.map(|edit| edit.id).chain(of_services).collect()
}

/// Returns the sets of those routes that the router has: their service must not be disabled.
fn sets_of(write: &ScopedWrite<'_>, side: WriteSide, routes: &BTreeSet<Uuid>) -> Result<Vec<RoutedSet>, Harm> {
    let state = write.state(side);
    let mut sets = Vec::new();
    for route in routes.iter().filter_map(|id| state.get(Kind::ROUTES, *id)) {
        let attachment = Attachment::of_route(&route);
        let service = attachment.service.and_then(|id| state.get(Kind::SERVICES, id));
        if service.is_some_and(|service| *value_at(&service.members(&["enabled"]), "enabled") == false) {
            continue;
        }
        let is_foreign = write.is_foreign(Kind::ROUTES, route.id());
        for requests in RequestSet::of_route(&route.doc()) {
            write.spend(STEP_COST)?;
            sets.push(RoutedSet { requests, route: Arc::clone(&route), attachment, is_foreign });
        }
    }
    Ok(sets)
}

/// Returns the unchanged routes that can have a request in common with one of `sets`. Of most routes, it reads only the
/// paths.
fn overlapping_routes(
    write: &ScopedWrite<'_>,
    changed: &BTreeSet<Uuid>,
    sets: &[&RequestSet],
) -> Result<BTreeSet<Uuid>, Harm> {
    let mut found = BTreeSet::new();
    let Some(common) = sets.iter().map(|set| &*set.literal).reduce(common_prefix) else { return Ok(found) };
    let is_near = |route: &Entity| {
        let paths = strings(&route.members(&["paths"]), "paths").map(str::to_owned).collect();
        let ranked = ranked_paths::of_rule(&RouteRule { paths, ..RouteRule::default() });
        ranked.iter().any(|path| path.literal.starts_with(common) || common.starts_with(&path.literal))
    };

    for route in write.after.draft.visible(Kind::ROUTES).filter(|it| !changed.contains(&it.id()) && is_near(it)) {
        for requests in RequestSet::of_route(&route.members(&["protocols", "hosts", "paths"])) {
            write.spend(sets.len())?;
            if sets.iter().any(|set| set.overlaps(&requests)) {
                found.insert(route.id());
                break;
            }
        }
    }
    Ok(found)
}

fn common_prefix<'a>(one: &'a [u8], other: &'a [u8]) -> &'a [u8] {
    &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()]
}
