//! Finds the holes of a configuration: a request arrives at a server like one that a protection would have checked.
//!
//! What a server receives is a method and a path, after `strip_path` and the path of the service. So an open route `/docs`
//! that strips its path offers all of the server, whatever the other routes demand: `/docs/admin` arrives as `/admin`.
//!
//! - `way` computes that path for one route, and `servers` says which routes lead to the same server.
//! - `search` finds the routes to compare, with the index that `classes` fills.
//! - `pair` searches two routes for a request to each that arrive alike.
//! - `affected` says which routes a write concerns.

mod affected;
mod classes;
mod pair;
pub(super) mod search;
mod servers;
mod way;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::effects::attached::PluginAudience;
use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::finding::{Finding, Loss, RouteTrap};
use crate::effects::review::holes::search::{Evidence, FoundHole, HoleSearch, Role, Selection};
use crate::effects::review::intent::RouteIntent;

/// Finds all holes of the later state.
pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    if !can_exist(analysis) {
        return Ok(());
    }
    let search = HoleSearch::new(analysis);
    for route in analysis.write.after.draft.visible(Kind::ROUTES) {
        report(analysis, (Kind::ROUTES, route.id()), search.holes(route.id(), Role::Open, Selection::default())?)?;
    }
    Ok(())
}

/// Finds the holes of the routes that a write concerns.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    if !can_exist(analysis) {
        return Ok(());
    }
    let mut routes = affected::routes(analysis)?;
    let changes_servers =
        [Kind::TARGETS, Kind::UPSTREAMS].iter().any(|kind| analysis.write.edits(*kind).next().is_some());
    if routes.is_empty() && !changes_servers {
        return Ok(());
    }
    let search = HoleSearch::new(analysis);
    for (upstream, cause) in affected::joined_upstreams(analysis, &search.arrivals) {
        routes.extend(affected::routes_at(&search.arrivals, upstream).map(|route| (route, cause)));
    }

    // A new login beside an open route makes a hole, but opens nothing. So a rollout asks only what newly passes.
    let (roles, selection): (&[Role], _) = match analysis.purpose {
        Purpose::Warning => (&[Role::Open, Role::Protected], Selection::default()),
        Purpose::Rollout => {
            (&[Role::Open], Selection { only_new: true, includes_possible: true, ..Selection::default() })
        }
    };
    for (route, cause) in routes {
        for role in roles {
            report(analysis, cause, search.holes(route, *role, selection)?)?;
        }
    }
    Ok(())
}

/// Refuses the write of a token with a scope if a tag of the team's would excuse a new hole in a foreign protection. The
/// operator's `routes --check` would otherwise accept that hole.
pub(super) fn check_intentions(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let write = analysis.write;
    let mut routes = affected::routes(analysis)?;
    routes.retain(|id, _| {
        let is_tagged =
            write.after.draft.get(Kind::ROUTES, *id).is_some_and(|route| RouteIntent::of(&route).is_stated());
        is_tagged && !write.is_foreign(Kind::ROUTES, *id)
    });
    if routes.is_empty() || !can_exist(analysis) {
        return Ok(());
    }

    // The index of arrivals records no lookups. With these, a write that was decided before its transaction is decided
    // again if a route leads elsewhere by then.
    for kind in [Kind::ROUTES, Kind::SERVICES, Kind::PLUGINS] {
        write.after.draft.digest(kind);
    }
    let search = HoleSearch::new(analysis);
    for route in routes.into_keys() {
        let is_retagged = write.edits(Kind::ROUTES).any(|edit| edit.id == route && affected::changes_intent(edit));
        let selection =
            Selection { ignores_tags: true, only_new: !is_retagged, only_foreign: true, includes_possible: true };
        if let Some(found) = search.holes(route, Role::Open, selection)?.first() {
            return Err(Harm::Excuses(found.lost.name.clone()));
        }
    }
    Ok(())
}

/// Whether routes can differ in who passes them.
pub(super) fn can_exist(analysis: &Analysis<'_>) -> bool {
    let state = analysis.write.after.draft;
    let places = [PluginPlace::Attached, PluginPlace::Consumer, PluginPlace::Group];
    let conditional = analysis.plugins.conditional().iter().map(|it| it.name.as_str());
    let mut names = places.into_iter().flat_map(|place| state.plugin_names(place)).chain(conditional);
    names.any(|name| installed::facts(name).protection_kind().is_some_and(|kind| kind != ProtectionKind::Limit))
}

fn report(analysis: &Analysis<'_>, cause: (Kind, Uuid), holes: Vec<FoundHole>) -> Result<(), Harm> {
    for FoundHole { open, protected, lost, is_wide_open, evidence } in holes {
        let (example, loss) = match evidence {
            Evidence::Arrivals(hole) => {
                (Some(hole.example.clone()), Loss::Exposed { by: open, is_wide_open, hole: Some(hole) })
            }
            Evidence::Outranking(request) => {
                (Some(request), Loss::Rerouted { to: open, trap: Some(RouteTrap::Expression), is_exception: false })
            }
            Evidence::None => (None, Loss::Exposed { by: open, is_wide_open, hole: None }),
        };
        analysis.add(Finding { cause, lost, loss, clients: PluginAudience::All, routes: vec![protected], example })?;
    }
    Ok(())
}
