//! Finds the routes in which a write can have created a hole.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_entity::Kind;
use tidegate_entity::catalog::arrivals::Arrivals;
use tidegate_entity::catalog::draft::EntityEdit;
use uuid::Uuid;

use crate::effects::attached::PluginAudience;
use crate::effects::harm::Harm;
use crate::effects::request_set::MATCH_FIELDS;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::holes::classes::{Outline, can_matter};
use crate::effects::review::holes::servers::{
    Address, ServiceHost, hosts_beside_upstream, hosts_reaching, upstream_host,
};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::skips;
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::changes;

/// The members of a route besides `MATCH_FIELDS`, and those of a service, that decide where requests arrive. A route's
/// name counts because the tag `mirrors` refers to it.
const ROUTE_FIELDS: &[&str] = &["service", "strip_path", "path_handling", "name"];
const SERVICE_FIELDS: &[&str] = &["protocol", "host", "port", "path", "enabled"];

/// The written entity that concerns each route.
pub(super) type AffectedRoutes = BTreeMap<Uuid, (Kind, Uuid)>;

/// Returns the routes that a write of a route, a service or a plugin concerns.
pub(super) fn routes(analysis: &Analysis<'_>) -> Result<AffectedRoutes, Harm> {
    let write = analysis.write;
    let mut affected = AffectedRoutes::new();
    // A route that loses requests leaves them to others.
    for from in analysis.routes.sets(Before, analysis.routes.changed.iter().copied())? {
        for to in analysis.routes.overlapping(After, &from.requests)? {
            if !analysis.routes.surely_precedes(&to, &from)? {
                affected.insert(to.route.id(), analysis.cause_of_change(&from));
            }
        }
    }

    for edit in write.edits(Kind::PLUGINS) {
        let states = [&edit.before, &edit.after].map(|state| {
            let plugin = analysis.plugins.read(state.as_ref()?)?;
            (can_matter(plugin.facts) && plugin.audience == PluginAudience::All)
                .then(|| (plugin.attachment, Outline::of(&plugin)))
        });
        if states[0] != states[1] {
            let routes = states.iter().flatten().flat_map(|(place, _)| write.routes_within(*place));
            affected.extend(routes.filter_map(|it| Some((it.route?, (edit.kind, edit.id)))));
        }
    }
    for (edit, place) in skips::relabelled_routes(analysis)? {
        affected.extend(place.route.map(|route| (route, (edit.kind, edit.id))));
    }
    for edit in write.edits(Kind::SERVICES).filter(|edit| changes(edit, SERVICE_FIELDS)) {
        affected.extend(write.attachments_of(edit.id).filter_map(|it| Some((it.route?, (edit.kind, edit.id)))));
    }
    for edit in write.edits(Kind::ROUTES).filter(|edit| edit.after.is_some()) {
        if changes(edit, MATCH_FIELDS) || changes(edit, ROUTE_FIELDS) || changes_intent(edit) {
            affected.insert(edit.id, (edit.kind, edit.id));
        }
    }
    Ok(affected)
}

/// Returns the written upstreams and targets that give an upstream a server in common with other services, each with the
/// host of that upstream. The usual new target is a server of its own, and concerns no route.
pub(super) fn joined_upstreams(analysis: &Analysis<'_>, arrivals: &Arrivals) -> Vec<(ServiceHost, (Kind, Uuid))> {
    let state = analysis.write.after.draft;
    // The new addresses of each upstream, and the first of the targets that have them.
    let mut added = BTreeMap::<Uuid, (BTreeSet<Address>, &EntityEdit)>::new();
    for edit in analysis.write.edits(Kind::TARGETS) {
        let [old, new] = [&edit.before, &edit.after].map(|state| Address::of_target(state.as_ref()?));
        if old != new
            && let Some(upstream) = edit.after.as_ref().and_then(|target| target.reference("upstream"))
        {
            added.entry(upstream).or_insert((BTreeSet::new(), edit)).0.extend(new);
        }
    }

    let mut joined = Vec::new();
    for (upstream, (addresses, edit)) in added {
        let upstream = state.get(Kind::UPSTREAMS, upstream);
        joined.extend(upstream.map(|it| (upstream_host(&it), hosts_reaching(state, &addresses), edit)));
    }
    for edit in analysis.write.edits(Kind::UPSTREAMS).filter(|edit| changes(edit, &["name"])) {
        joined.extend(edit.after.as_ref().map(|it| (upstream_host(it), hosts_beside_upstream(state, it), edit)));
    }

    let has_routes = |(host, port): &ServiceHost| !arrivals.classes(*host, *port).is_empty();
    joined.retain(|(own, hosts, _)| hosts.iter().any(|host| host != own && has_routes(host)));
    joined.into_iter().map(|(own, _, edit)| (own, (edit.kind, edit.id))).collect()
}

/// Returns the routes whose services name a host.
pub(super) fn routes_at(arrivals: &Arrivals, (host, port): ServiceHost) -> impl Iterator<Item = Uuid> {
    arrivals.classes(host, port).into_iter().flat_map(|(class, _)| arrivals.below(class, b"", None))
}

pub(super) fn changes_intent(edit: &EntityEdit) -> bool {
    let [old, new] = [&edit.before, &edit.after].map(|route| route.as_deref().map(RouteIntent::of).unwrap_or_default());
    old != new
}
