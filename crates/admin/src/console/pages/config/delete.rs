//! Deletes an entity, after a page that lists what is deleted with it.

use std::collections::BTreeMap;

use http::{Method, StatusCode};
use maud::{Html, html};
use serde_json::Value;
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Kind};
use uuid::Uuid;

use crate::console::page::Outcome;
use crate::console::pages::config::effects;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::progress::{after_write, require_writable};
use crate::console::pages::config::stored::{OpenedEntity, StoredEntities, if_match};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// Number of the entities of one kind that the confirmation names.
const NAMED_MAX: usize = 10;

/// Name of the hidden field that has the `ETag` of the entity when the confirmation was shown.
const TAG: &str = "_tag";

/// GET of `/console/config/{kind}/{id}/delete`.
pub(super) async fn confirm(visit: &Visit, view: &'static KindView, key: &str) -> Outcome {
    require_writable(visit)?;
    confirmation(visit, &StoredEntities(visit).open(view, key)?, None).await
}

/// POST of `/console/config/{kind}/{id}/delete`. Leads to the owner, such as the consumer of a key, or to the list.
pub(super) async fn execute(visit: &Visit, view: &'static KindView, key: &str) -> Outcome {
    require_writable(visit)?;
    let entity = StoredEntities(visit).open(view, key)?;
    let before = visit.handles().ledger.vector();
    let condition = if view.is_membership() { "*" } else { visit.field(TAG).unwrap_or_default() };
    let answer = visit.call_with(Method::DELETE, &view.api_entity(&entity.doc), if_match(condition), None).await;
    if !answer.status.is_success() {
        let changed = "Somebody has changed it since you were asked. Look at it again before you delete it.";
        let reason = if answer.status == StatusCode::PRECONDITION_FAILED { changed } else { answer.message() };
        return Ok(confirmation(visit, &entity, Some(reason)).await?.status(answer.status));
    }
    let is_owner =
        |field: &str| view.kind.field(field).is_some_and(|field| field.required) || view.kind == Kind::BLOCKS;
    let owner = view.references().filter(|(field, _)| is_owner(field)).find_map(|(field, owner)| {
        let id = foreign_id(&entity.doc[field])?;
        StoredEntities(visit).entity(owner.kind, id).map(|_| owner.page_path(id))
    });
    let path = owner.unwrap_or_else(|| view.list_path());
    Ok(after_write(visit, &before, &path, &format!("The {} was deleted.", view.singular)).await)
}

/// Returns the warnings that the deletion would cause. For a group with a long list of members, it leaves out the
/// entities that are deleted with the group.
fn warnings(visit: &Visit, kind: Kind, id: Uuid, has_long_list: bool) -> Vec<String> {
    let catalog = visit.handles().ledger.view();
    let mut draft = Draft::new(&catalog, unix_s());
    if has_long_list {
        draft.apply(&[Change { kind, id, entity: None }]);
    } else if draft.delete(kind, id).is_err() {
        return Vec::new();
    }
    visit.caller.review_edits(&draft.edits(), &draft)
}

async fn confirmation(visit: &Visit, entity: &OpenedEntity, failure: Option<&str>) -> Outcome {
    let stored = StoredEntities(visit);
    let kind = entity.view.kind;
    let id = entity.id;
    let has_long_list = stored.long_list(kind, &id.to_string()).is_some();
    let warnings = visit.in_background(move |visit| warnings(visit, kind, id, has_long_list)).await?;
    let others = match has_long_list {
        true => Ok(visit.in_background(move |visit| deleted_with_group(StoredEntities(visit), kind, id)).await?),
        false => deleted_with(stored, entity),
    };

    let singular = entity.view.singular;
    let subject = html! { (singular) " " strong { (parts::name(&entity.title)) } (owners(stored, entity)) };
    let back = |text: &str| html! { a.button href=(entity.path()) { (text) } };
    let body = match others {
        Ok(others) => html! {
            p { "This deletes the " (subject) " on all nodes." }
            @for warning in &warnings { (parts::notice(Tone::Warn, parts::text(warning))) }
            (effects::of_write(stored, entity.view, &entity.doc, &Value::Null))
            @if others.is_empty() {
                p.muted { "Nothing else is deleted with it." }
            } @else {
                h2 { "Deleted with it" }
                dl.facts { @for (kind, ids) in &others { (named(stored, *kind, ids)) } }
            }
            (visit.post_form(&format!("{}/delete", entity.path()), html! {
                input type="hidden" name=(TAG) value=(entity.tag);
                div.row { button.danger { (entity.view.removal()) " " (singular) } (back("Cancel")) }
            }))
        },
        Err(rejection) => html! {
            p {
                "The " (subject) " cannot be deleted, because "
                @match (&rejection, by_kind(&rejection)) {
                    (_, Some(by)) => {
                        (by.several()) " still refer to it. Change or delete them first; its page lists them."
                    }
                    (other, None) => { "it is in use: " (parts::text(&other.message())) }
                }
            }
            div.row { (back("Back")) }
        },
    };
    let content = html! {
        @if let Some(reason) = failure {
            (parts::notice(Tone::Bad, html! { "Nothing was deleted. " (parts::text(reason)) }))
        }
        div.card.stack.question { (body) }
    };
    Ok(entity.action_page(entity.view.removal(), content))
}

/// Names the consumer and the group of an entity, whose own title may be the same for all customers.
fn owners(stored: StoredEntities<'_>, entity: &OpenedEntity) -> Html {
    html! {
        @for (field, kind, word) in [("consumer", Kind::CONSUMERS, " of "), ("consumer_group", Kind::CONSUMER_GROUPS, " in ")] {
            @if let Some(id) = foreign_id(&entity.doc[field]) { (word) (stored.link(kind, id)) }
        }
    }
}

/// Returns the other entities that a deletion would remove now, or the reason for which it would be rejected.
fn deleted_with(stored: StoredEntities<'_>, entity: &OpenedEntity) -> Result<BTreeMap<Kind, Vec<Uuid>>, Rejection> {
    let changes = stored.0.handles().ledger.read(|catalog| {
        let mut draft = Draft::new(catalog, unix_s());
        draft.delete(entity.view.kind, entity.id).map(|_| draft.into_changes())
    })?;
    let mut others: BTreeMap<Kind, Vec<Uuid>> = BTreeMap::new();
    for change in changes.iter().filter(|change| (change.kind, change.id) != (entity.view.kind, entity.id)) {
        others.entry(change.kind).or_default().push(change.id);
    }
    Ok(others)
}

/// As `deleted_with`, without trying the deletion, which would lock the catalog for long. All that refers to a group is
/// deleted with it.
fn deleted_with_group(stored: StoredEntities<'_>, kind: Kind, id: Uuid) -> BTreeMap<Kind, Vec<Uuid>> {
    let referrers = KindView::enabled(&stored.0.handles().plugins).filter_map(|view| {
        let (field, _) = view.references().find(|(_, parent)| parent.kind == kind)?;
        Some((view.kind, Vec::from_iter(stored.children(view.kind, field, id).iter().map(|child| child.id()))))
    });
    referrers.filter(|(_, ids)| !ids.is_empty()).collect()
}

fn by_kind(rejection: &Rejection) -> Option<&'static KindView> {
    if let Rejection::StillReferenced { by, .. } = rejection { KindView::of(*by) } else { None }
}

fn named(stored: StoredEntities<'_>, kind: Kind, ids: &[Uuid]) -> Html {
    let view = KindView::of(kind);
    let shown = if view.is_some() { ids.len().min(NAMED_MAX) } else { 0 };
    html! {
        dt { (view.map_or(kind.name, |view| view.plural)) }
        dd.values {
            @for id in &ids[..shown] { span { (stored.link(kind, *id)) } " " }
            @if ids.len() > shown { span { (units::count((ids.len() - shown) as u64)) @if shown > 0 { " more" } } }
        }
    }
}
