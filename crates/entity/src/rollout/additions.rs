//! Finds the new entities that no present client meets. They can break nothing that works, and get no requests before
//! their clients exist.

use std::collections::{BTreeSet, HashSet};

use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::declare::rules::value_at;
use crate::kind::Kind;
use crate::rollout::changes::states;
use crate::stored::Entity;
use crate::validate::foreign_id;

/// The foreign keys that confine an entity to the requests of another one.
const OWNERS: [(&str, Kind); 4] = [
    ("consumer", Kind::CONSUMERS),
    ("route", Kind::ROUTES),
    ("service", Kind::SERVICES),
    ("upstream", Kind::UPSTREAMS),
];

/// Returns the new consumers, the `separate_routes`, the new services and upstreams that only those use, and all that
/// is created for one of these. `before` lacks the edits.
pub(super) fn of(before: &Draft<'_>, edits: &[EntityEdit], separate_routes: &BTreeSet<Uuid>) -> HashSet<(Kind, Uuid)> {
    let mut after = before.without(&[]);
    after.apply(&states(edits.to_vec()));
    let created = Vec::from_iter(edits.iter().filter(|edit| edit.before.is_none()).filter_map(|it| it.after.as_ref()));
    let created_of = |kind: Kind| created.iter().filter(move |entity| entity.kind() == kind);
    let key = |entity: &Entity| (entity.kind(), entity.id());

    let mut found = HashSet::from_iter(separate_routes.iter().map(|id| (Kind::ROUTES, *id)));
    found.extend(created_of(Kind::CONSUMERS).map(|consumer| key(consumer)));
    for service in created_of(Kind::SERVICES) {
        if after.children(Kind::ROUTES, "service", service.id()).iter().all(|route| found.contains(&key(route))) {
            found.insert(key(service));
        }
    }
    for upstream in created_of(Kind::UPSTREAMS) {
        let name = upstream.members(&["name"]);
        let is_user = |service: &Entity| value_at(&service.members(&["host"]), "host") == value_at(&name, "name");
        if after.peek_all(Kind::SERVICES).filter(|it| is_user(it)).all(|service| found.contains(&key(service))) {
            found.insert(key(upstream));
        }
    }

    let is_confined = |entity: &Entity| {
        let members = entity.indexed_members();
        let mut owners =
            OWNERS.into_iter().filter_map(|(field, kind)| Some((kind, foreign_id(value_at(&members, field))?)));
        owners.any(|owner| found.contains(&owner))
    };
    let confined = Vec::from_iter(created.iter().filter(|entity| is_confined(entity)).map(|entity| key(entity)));
    found.extend(confined);
    found
}
