//! The pages below `/console/config`: lists, details, forms and deletions of all kinds of entities.
//!
//! Pages read the catalog, because the Admin API can neither search nor sort. All writes are requests to the Admin API.

mod acme;
mod certificate;
mod customer;
mod delete;
mod detail;
mod edit;
mod effects;
mod exceptions;
pub(super) mod form;
pub(super) mod kinds;
mod labels;
mod leaked_key;
mod list;
mod listing;
mod plugin_choice;
mod progress;
mod publish;
pub(super) mod route_cards;
pub(super) mod stored;

use crate::console::page::{ApiAnswer, Outcome};
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::visit::Visit;
use crate::entities::linked;

/// Responds to a request whose path has these segments after `/console/config`.
pub(crate) async fn respond(visit: &Visit, segments: &[&str]) -> Outcome {
    let Some((kind, rest)) = segments.split_first() else { return list::overview(visit).await };
    if segments == ["publish"] {
        return publish::respond(visit).await;
    }
    let is_named = |view: &&KindView| view.kind.name == *kind || view.kind.path == Some(*kind);
    let view = KindView::enabled(&visit.handles().plugins).find(is_named).ok_or_else(ApiAnswer::not_found)?;
    if let Some(list) = rest.first().and_then(|key| StoredEntities(visit).long_list(view.kind, key)) {
        linked::prepare_digest(&visit.handles().ledger, list).await;
    }
    match (visit.is_post(), rest) {
        (false, []) => list::of_kind(visit, view).await,
        (_, ["new"]) => edit::create(visit, view).await,
        (true, ["find"]) if view.kind.has_hashable_key() => leaked_key::find(visit, view).await,
        (_, [key, "rotate"]) if view.kind.has_hashable_key() => leaked_key::rotate(visit, view, key).await,
        (false, [key]) => detail::show(visit, view, key).await,
        (_, [key, "edit"]) => edit::change(visit, view, key).await,
        (false, [key, "delete"]) => delete::confirm(visit, view, key).await,
        (true, [key, "delete"]) => delete::execute(visit, view, key).await,
        _ => Err(ApiAnswer::not_found()),
    }
}
