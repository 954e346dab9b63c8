//! The pages beside the history: the last calls that have written through any node, and writes that contradict each other.

use maud::{Html, html};
use tidegate_access::right::Right;
use tidegate_access::secret_fields::is_secret_of;
use tidegate_entity::Kind;
use tidegate_entity::validate::foreign_id;
use uuid::Uuid;

use crate::answers::conflicts::{ConflictReport, ShownConflict, ShownReference};
use crate::answers::shared::ClusterRows;
use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::config::form::entries::text_of;
use crate::console::pages::config::form::leaves::MASK;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::pages::paging::{Paging, search_form};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::handles::audit_log::{AuditEntry, AuditRow};

const CHANGES: &str = "/console/audit";
const CONFLICTS: &str = "/console/audit/conflicts";

/// Maximum number of the fields of a change that are listed.
const FIELDS_SHOWN: usize = 6;

/// `/console/audit`
pub(crate) async fn changes(visit: &Visit) -> Outcome {
    let answer = visit.get::<ClusterRows<AuditRow>>("/audit?size=1000").await?;
    let stored = StoredEntities(visit);
    let search = visit.argument("q").unwrap_or_default().to_lowercase();
    let mut entries: Vec<_> = answer.data.iter().collect();
    if !search.is_empty() {
        entries.retain(|entry| {
            let text = searched_text(stored, entry);
            search.split_whitespace().all(|word| text.contains(word))
        });
    }
    let paging = Paging::of(visit, entries.len());
    let rows = html! { @for entry in paging.rows(&entries) { (change(stored, entry)) } };
    let content = html! {
        (tabs(visit, CHANGES))
        (parts::missing_nodes(&answer.missing))
        (search_form(visit, CHANGES, "Entity, field, client or node", &[]))
        @if !entries.is_empty() {
            div.card.audit.wrapping {
                @let columns = ["Time", "Call", "Fields", "Client", "Node", ">Revision"];
                (parts::table("Calls, newest first", &columns, rows))
                (paging.links(visit, CHANGES))
            }
        } @else if search.is_empty() {
            (parts::empty("No calls yet", html! { "Each write through the console or the Admin API appears here." }))
        } @else {
            (parts::empty("Nothing found", html! { "Try fewer words. Older calls are in the logs of the nodes." }))
        }
    };
    let lead = "The last 1,000 calls that wrote through the running nodes, also those that changed no configuration.";
    Ok(Page::new(Section::History, "Audit log", content).lead(lead))
}

/// `/console/audit/conflicts`
pub(crate) async fn conflicts(visit: &Visit) -> Outcome {
    let answer = visit.get::<ConflictReport>("/cluster/conflicts").await?;
    let stored = StoredEntities(visit);
    let keys = &answer.conflicts;
    let dangling = &answer.dangling;
    let paging = Paging::of(visit, keys.len().max(dangling.len()));
    let content = html! {
        (tabs(visit, CONFLICTS))
        @if keys.len() > paging.first() {
            (parts::card("Several entities have the same unique key", html! {
                p.hint { "The one that was written last has the key. Rename or delete the others." }
                @let rows = html! { @for key in paging.rows(keys) { (contested_key(stored, key)) } };
                (parts::table("Keys", &["Kind", "Key", "Has the key", "Lost it"], rows))
            }))
        }
        @if dangling.len() > paging.first() {
            (parts::card("Entities refer to deleted ones", html! {
                p.hint { "Such a reference has no effect. Change it, or delete the entity." }
                @let rows = html! { @for row in paging.rows(dangling) { (dangling_reference(stored, row)) } };
                (parts::table("References", &["Kind", "Entity", "Field", "Refers to"], rows))
            }))
        }
        (paging.links(visit, CONFLICTS))
        @if keys.is_empty() && dangling.is_empty() {
            (parts::empty("No conflicts", html! { "After a network partition, look here again." }))
        }
    };
    let lead = "With the embedded store, nodes accept writes independently, and such writes can contradict each other.";
    Ok(Page::new(Section::History, "Conflicts", content).lead(lead))
}

/// Returns the links between the history and these pages, if the visitor may open them.
pub(super) fn tabs(visit: &Visit, current: &str) -> Html {
    let tab = |(text, href): (&'static str, &str)| (text, href.to_owned(), href == current);
    let tabs = [("Changes", "/console/history"), ("Audit log", CHANGES), ("Conflicts", CONFLICTS)].map(tab);
    html! { @if visit.may_read(Right::CLUSTER) { (parts::tabs("History", &tabs)) } }
}

fn kind_of(entry: &AuditEntry) -> Option<Kind> {
    Kind::named(entry.kind.as_deref()?)
}

fn searched_text(stored: StoredEntities<'_>, AuditRow { entry, actor }: &AuditRow) -> String {
    let entity = kind_of(entry).zip(entry.id.as_deref().and_then(|id| id.parse().ok()));
    let title = entity.and_then(|(kind, id)| stored.title(kind, id));
    let optional = [title, actor.clone(), entry.id.clone(), entry.client.map(|client| client.to_string())];
    let texts =
        [&entry.method, &entry.path, &entry.node].into_iter().chain(&entry.fields).chain(optional.iter().flatten());
    texts.map(|text| text.to_lowercase()).collect::<Vec<_>>().join("\n")
}

fn change(stored: StoredEntities<'_>, AuditRow { entry, actor }: &AuditRow) -> Html {
    let (tone, verb) = match entry.method.as_str() {
        "POST" => (Tone::Good, "created"),
        "DELETE" => (Tone::Bad, "deleted"),
        _ => (Tone::Neutral, "changed"),
    };
    let hidden = entry.fields.len().saturating_sub(FIELDS_SHOWN);
    html! {
        tr {
            td.nowrap { (parts::time(entry.time_ms)) }
            td {
                @if let Some(view) = kind_of(entry).and_then(KindView::of) {
                    div.subject {
                        (parts::badge(tone, verb)) " " (view.singular) " "
                        @match entry.id.as_deref().map(|key| (key, key.parse::<Uuid>())) {
                            Some((_, Ok(id))) => { (stored.link(view.kind, id)) }
                            Some((name, Err(_))) => { (parts::name(name)) }
                            None => {}
                        }
                    }
                }
                div.mono.muted.nowrap { (entry.method) " " (parts::name(&entry.path)) }
            }
            td {
                div.values {
                    @for field in entry.fields.iter().take(FIELDS_SHOWN) { span.tag { (parts::name(field)) } " " }
                    @if hidden > 0 { span.muted.nowrap title=(entry.fields.join(", ")) { "and " (hidden) " more" } }
                }
            }
            td.nowrap {
                @if let Some(client) = entry.client { (client) }
                @if let Some(actor) = actor { div.muted { (parts::name(actor)) } }
            }
            td.narrow { (parts::name(&entry.node)) }
            td.num { (entry.revision.as_deref().unwrap_or_default()) }
        }
    }
}

fn contested_key(stored: StoredEntities<'_>, ShownConflict { kind, key, winner, losers }: &ShownConflict) -> Html {
    html! {
        tr {
            td { (kind_name(kind)) }
            td {
                @for (field, value) in key.iter().filter(|(_, value)| !value.is_null()) {
                    @let is_secret = Kind::named(kind).is_none_or(|kind| is_secret_of(kind, field));
                    @let text = foreign_id(value).map_or_else(|| text_of(value), |id| id.to_string());
                    div { code { (field) } " " (parts::name(if is_secret { MASK } else { &text })) }
                }
            }
            td { (entity(stored, kind, *winner)) }
            td { @for id in losers { div { (entity(stored, kind, *id)) } } }
        }
    }
}

fn dangling_reference(stored: StoredEntities<'_>, reference: &ShownReference) -> Html {
    html! {
        tr {
            td { (kind_name(reference.kind)) }
            td { (entity(stored, reference.kind, reference.id)) }
            td { code { (reference.field) } }
            td { (entity(stored, reference.to.kind, reference.to.id)) }
        }
    }
}

fn kind_name(name: &str) -> &str {
    Kind::named(name).and_then(KindView::of).map_or(name, |view| view.plural)
}

/// Returns a link to an entity, and its id: entities in a conflict have the same name.
fn entity(stored: StoredEntities<'_>, kind: &str, id: Uuid) -> Html {
    html! {
        @if let Some(view) = Kind::named(kind).and_then(KindView::of) { (stored.link(view.kind, id)) }
        div.mono.muted { (id) }
    }
}
