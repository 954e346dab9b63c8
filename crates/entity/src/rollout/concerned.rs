//! Finds the routes that a rollout affects. Kept only for the released interface; the program uses the module `plan`.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::catalog::references;
use crate::declare::EntityLookup;
use crate::declare::rules::value_at;
use crate::kind::Kind;
use crate::stored::Entity;

/// Returns the routes of `draft`, which lacks the `edits`, that these change: directly, or by a plugin, the service, or its
/// upstream. Empty if they only add routes, or change what all routes share.
pub fn routes(draft: &Draft<'_>, edits: &[EntityEdit]) -> BTreeSet<Uuid> {
    let states = edits.iter().flat_map(|edit| edit.before.iter().chain(&edit.after));
    let changed: BTreeSet<(Kind, Uuid)> = states.flat_map(|entity| subjects(entity)).collect();
    let of_kind = |kind: Kind| changed.iter().filter(move |(of, _)| *of == kind).map(|(_, id)| *id);
    let upstreams = of_kind(Kind::UPSTREAMS).filter_map(|id| draft.get(Kind::UPSTREAMS, id));
    let services = of_kind(Kind::SERVICES).chain(upstreams.flat_map(|upstream| services_of(draft, &upstream)));
    let of_services = services.flat_map(|id| draft.children(Kind::ROUTES, "service", id));
    let direct = of_kind(Kind::ROUTES).filter_map(|id| draft.get(Kind::ROUTES, id));
    direct.chain(of_services).map(|route| route.id()).collect()
}

/// Returns the entities whose requests change with this one. A plugin on a route leaves the other routes of a service alone.
fn subjects(entity: &Entity) -> Vec<(Kind, Uuid)> {
    if ![Kind::PLUGINS, Kind::TARGETS].contains(&entity.kind()) {
        return vec![(entity.kind(), entity.id())];
    }
    let parents = references(entity.kind(), &entity.doc());
    let has_route = parents.iter().any(|(_, kind, _)| *kind == Kind::ROUTES);
    let parents = parents.into_iter().filter(|(_, kind, _)| !has_route || *kind == Kind::ROUTES);
    parents.map(|(_, kind, id)| (kind, id)).collect()
}

fn services_of(draft: &Draft<'_>, upstream: &Entity) -> Vec<Uuid> {
    let upstream = upstream.doc();
    let name = value_at(&upstream, "name").as_str().unwrap_or_default();
    let services = draft.containing(Kind::SERVICES.name, name);
    let using = services.iter().filter(|service| *value_at(service, "host") == name);
    using.filter_map(|service| value_at(service, "id").as_str()?.parse().ok()).collect()
}
