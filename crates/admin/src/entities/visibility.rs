//! Keeps the entities that a caller does not see out of paths and lists.

use std::sync::Arc;

use http::{Method, StatusCode};
use tidegate_access::scope::is_part;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_core::traffic::redaction::ADDRESSED_BY_SECRET;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::{CatalogPage, ListFilter, TagFilter};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::entities::writer::{ChildInPath, ParentInPath};
use crate::paths::AdminEndpoint;

/// Number of entities that are taken from the catalog at a time, to find those of a scope.
const SCAN_LEN: usize = 1_000;

/// Refuses a request whose path names an entity that the caller does not see. A write that changes nothing has no edits to
/// refuse, and its response would show the entity.
pub(crate) fn check_path(
    caller: &Caller,
    method: &Method,
    endpoint: &AdminEndpoint<'_>,
    draft: &Draft<'_>,
) -> Result<(), Reply> {
    let find = |kind: Kind, key: &str| -> Result<Option<Arc<Entity>>, Reply> {
        let Ok(address) = EntityAddress::parse(kind, key) else { return Ok(None) };
        if is_guess(caller, kind, &address) {
            let text = format!("this token may not look up {kind} by their secret: use the id");
            return Err(reply::message(StatusCode::FORBIDDEN, &text));
        }
        Ok(address.find(kind, draft))
    };
    let named = match endpoint {
        AdminEndpoint::Collection(_) | AdminEndpoint::Extra(..) => Vec::new(),
        AdminEndpoint::Single(kind, key) => vec![find(*kind, key)?],
        AdminEndpoint::Children(nested) => vec![find(nested.parent, &nested.key)?],
        AdminEndpoint::Child(nested, key) => {
            let addresses = ParentInPath::parse_with_child(nested, key).ok();
            let below = addresses.and_then(|(parent, address)| parent.child(nested.child, &address, draft));
            // A PUT also moves the child of another parent.
            vec![find(nested.parent, &nested.key)?, find(nested.child, key)?, below]
        }
        AdminEndpoint::Parent { child, key, field, parent } => {
            let address = EntityAddress::parse(*child, key).ok();
            let id = address.and_then(|address| ChildInPath { kind: *child, address, field }.parent(draft));
            vec![find(*child, key)?, id.and_then(|id| draft.get(*parent, id))]
        }
    };
    if named.iter().flatten().all(|entity| caller.sees(entity, draft)) {
        return Ok(());
    }
    let text =
        format!("the path names an entity outside the scope of the token '{}': use another name", caller.actor());
    Err(if method == Method::PUT { reply::message(StatusCode::FORBIDDEN, &text) } else { reply::not_found() })
}

/// Whether finding the entity would confirm a secret that the caller may not read.
pub(crate) fn is_guess(caller: &Caller, kind: Kind, address: &EntityAddress) -> bool {
    ADDRESSED_BY_SECRET.contains(&kind) && !matches!(address, EntityAddress::Id(_)) && !caller.sees_secrets(kind)
}

/// As `Draft::page`, with only the entities that the caller sees. The position of the next page is one of these, too.
pub(crate) fn page(
    caller: &Caller,
    draft: &Draft<'_>,
    kind: Kind,
    filter: &ListFilter,
    mut after: Option<Uuid>,
    size: usize,
) -> CatalogPage {
    let Some(scope) = caller.identity.scope() else { return draft.page(kind, filter, after, size) };
    let needed = (!scope.tags.is_empty() && !is_part(kind)).then(|| TagFilter::All(scope.tags.clone()));
    let filter = ListFilter { parent: filter.parent, tags: filter.tags.clone().or(needed) };
    let mut entities = Vec::new();
    loop {
        let scanned = draft.page(kind, &filter, after, SCAN_LEN);
        let seen = scanned.entities.into_iter().filter(|entity| caller.sees(entity, draft));
        entities.extend(seen.take(size + 1 - entities.len()));
        after = scanned.next;
        if entities.len() > size || after.is_none() {
            break;
        }
    }
    let has_more = entities.len() > size;
    entities.truncate(size);
    CatalogPage { next: entities.last().map(|last| last.id()).filter(|_| has_more), entities }
}
