//! The review of a rollout: the changes that may open access, and the new routes that concern no other.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::rollout::changes::states;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::harm::Harm;
use crate::effects::reordering;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::{find_losses, holes, wording};
use crate::effects::transition::WriteSide::Before;
use crate::effects::transition::{Attachment, ScopedWrite};

#[derive(Default)]
#[non_exhaustive]
pub struct RolloutReview {
    /// How changed entities may open access, as the ends of sentences.
    pub openings: BTreeMap<(Kind, Uuid), String>,
    /// The new routes that take no request from another, and evade no protection.
    pub separate_routes: BTreeSet<Uuid>,
}

/// `before` lacks the `edits`.
pub fn of(order: RouteOrder, before: &Draft<'_>, edits: &[EntityEdit]) -> RolloutReview {
    let mut after = before.without(&[]);
    after.apply(&states(edits.to_vec()));
    let write = ScopedWrite::by(None, [before, &after], edits).in_order(order);
    let analysis = Analysis::new(&write, Purpose::Rollout);

    let outcome = find_losses(&analysis).and_then(|()| holes::find_new(&analysis));
    let separate_routes = match outcome.and_then(|()| separate_routes(&analysis)) {
        Ok(routes) => routes,
        Err(harm) => {
            let reason = match harm {
                Harm::AmbiguousPath => "a plain path and a regex near it have the same text",
                _ => "there are too many routes to compare",
            };
            let suspect = |edit: &EntityEdit| ((edit.kind, edit.id), reason.to_owned());
            return RolloutReview { openings: edits.iter().map(suspect).collect(), ..RolloutReview::default() };
        }
    };
    let findings = analysis.findings.borrow();
    let openings = findings.iter().rev().map(|finding| (finding.cause, wording::opening(finding))).collect();
    RolloutReview { openings, separate_routes }
}

fn separate_routes(analysis: &Analysis<'_>) -> Result<BTreeSet<Uuid>, Harm> {
    let mut separate = BTreeSet::new();
    let created = analysis.write.edits(Kind::ROUTES).filter(|edit| edit.before.is_none());
    for route in created.filter_map(|edit| edit.after.as_ref()) {
        if !evades_protection(analysis, Attachment::of_route(route))? {
            separate.insert(route.id());
        }
    }

    analysis.routes.for_each_move(|from, to| {
        if separate.contains(&to.route.id()) && !analysis.routes.is_outranked(from, to)? {
            separate.remove(&to.route.id());
        }
        Ok(())
    })?;
    // Only one cause of each move is found, so no new route is known to be without effect on others.
    reordering::for_each(&analysis.routes, &mut |_, _, _| {
        separate.clear();
        Ok(())
    })?;
    Ok(separate)
}

/// Whether a new route lacks a protection of the earlier routes and services that lead to its server.
fn evades_protection(analysis: &Analysis<'_>, route: Attachment) -> Result<bool, Harm> {
    let write = analysis.write;
    let server = |service: &Entity| service.members(&["host", "port"]);
    let Some(own) = route.service.and_then(|id| write.after.draft.get(Kind::SERVICES, id)) else { return Ok(false) };
    let own = server(&own);
    let host = own.get("host").and_then(|host| host.as_str()).unwrap_or_default();

    let before = write.before.draft;
    for service in before.visible(Kind::SERVICES) {
        write.spend(1)?;
        if !service.contains(host) || server(service) != own {
            continue;
        }
        let routes = before.children(Kind::ROUTES, "service", service.id());
        let without_route = Attachment { route: None, service: Some(service.id()) };
        for way in routes.iter().map(|it| Attachment::of_route(it)).chain([without_route]) {
            if analysis.gaps_on_move((Before, way), route)?.iter().any(|gap| analysis.counts(gap)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
