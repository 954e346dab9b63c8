//! The page History: who changed what, the differences of one entry, and going back after a dry run.

use http::Method;
use maud::{Html, html};
use serde_json::Value;
use tidegate_access::right::Right;
use tidegate_admin_http::query::link;
use tidegate_admin_http::reply;
use tidegate_entity::Kind;
use uuid::Uuid;

use crate::answers::history::{
    ChangeOperation, ChangedEntity, EntryPage, FieldDifference, HistoryPage, HistoryReturn, ShownChange, ShownEntry,
};
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::audit;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

const PATH: &str = "/console/history";
/// Number of entries on a page of the list, and of changes on the page of an entry.
const PAGE_SIZE: usize = 50;
/// Maximum number of changes in a row of the list, and of differences for each.
const ROW_LINES_MAX: usize = 3;
/// The fields of the forms that select what goes back. The Admin API has arguments with the same names.
const CHOICES: [&str; 5] = ["tag", "kind", "actor", "customers", "credentials"];
/// Those of them that are typed, each with its label and an example.
const TYPED_CHOICES: [(&str, &str, &str); 3] =
    [("tag", "Tags", "any"), ("kind", "Kinds", "such as routes, plugins"), ("actor", "Changed by", "anyone")];
const PERIODS: [(&str, &str); 5] =
    [("", "Any time"), ("15m", "15 minutes"), ("1h", "1 hour"), ("1d", "1 day"), ("7d", "7 days")];

/// `/console/history`
pub(crate) async fn list(visit: &Visit) -> Outcome {
    let filters = ["entity", "actor", "kind", "since"].map(|name| (name, visit.argument(name)));
    let with = |path, more: &[(&'static str, Option<&str>)]| link(path, &[&filters[..], more].concat());
    let size = PAGE_SIZE.to_string();
    let target = with("/history", &[("size", Some(&size)), ("offset", visit.argument("offset"))]);
    let page = visit.get::<HistoryPage>(&target).await?;
    let rows = html! { @for entry in &page.data { (row(entry)) } };
    let content = html! {
        (audit::tabs(visit, PATH))
        (filter_form(visit))
        @if !page.data.is_empty() {
            div.card.history {
                (parts::table("Changes, newest first", &["Time", "Who", "What", ">Revision"], rows))
                @if page.offset.is_some() || visit.argument("offset").is_some() {
                    nav.paging aria-label="Pages" {
                        @if visit.argument("offset").is_some() { a href=(with(PATH, &[])) { "Newest" } }
                        @if let Some(offset) = &page.offset {
                            a href=(with(PATH, &[("offset", Some(offset))])) rel="next" { "Older" }
                        }
                    }
                }
            }
        } @else if filters.iter().any(|(_, value)| value.is_some()) {
            (parts::empty("Nothing found", html! { "Enter a whole name or id. Deleted entities are found too." }))
        } @else {
            (parts::empty("No changes yet", html! { "Each change of the configuration appears here." }))
        }
    };
    Ok(Page::new(Section::History, "History", content).lead("Who changed what. Open a change to undo it."))
}

/// `/console/history/{id}`
pub(crate) async fn show(visit: &Visit, id: &str) -> Outcome {
    let path = format!("/history/{}", parts::segment(id));
    let size = PAGE_SIZE.to_string();
    let target = link(&path, &[("size", Some(&size)), ("offset", visit.argument("offset"))]);
    let page = visit.get::<EntryPage>(&target).await?;
    let entry = &page.entry;
    let path = format!("/console{path}");
    let content = html! {
        @if !entry.complete {
            (parts::notice(Tone::Warn, "This change was too large for the history, so it cannot be taken back."))
        }
        div.card { dl.inline {
            div { dt { "Time" } dd { (parts::time(entry.at * 1_000)) } }
            @for (name, value) in [("Actor", &entry.actor), ("Consumer", &entry.consumer), ("Client", &entry.client)] {
                @if let Some(value) = value { div { dt { (name) } dd { (parts::name(value)) } } }
            }
            @if let Some(name) = &entry.drafted_by { div { dt { "Drafted by" } dd { (parts::name(name)) } } }
            div { dt { "Entities" } dd { (units::count(entry.count as u64)) } }
            @if let Some(action) = &entry.action { div { dt { "Action" } dd { (parts::text(action)) } } }
        } }
        @if let Some(reason) = &entry.reason { (parts::notice(Tone::Warn, parts::text(&parts::sentence(reason)))) }
        @for change in &entry.changes { (change_card(visit, change, "Before", "After")) }
        @if let Some(offset) = &page.offset {
            nav.paging aria-label="Pages" { a href=(link(&path, &[("offset", Some(offset))])) rel="next" { "Next" } }
        }
    };
    let actions = html! {
        @if visit.may_configure() {
            @if visit.may_read(Right::ROUTING) {
                (visit.post_form(&format!("{path}/restore"), html! { button { "Restore to this point" } }))
            }
            @if entry.complete && entry.count > 0 {
                (visit.post_form(&format!("{path}/revert"), html! { button.primary { "Revert" } }))
            }
        }
    };
    let page = Page::new(Section::History, format!("Revision {}", entry.revision), content).parent("History", PATH);
    Ok(page.lead("Revert undoes this change alone. Restore undoes all later changes.").actions(actions))
}

/// POST of `/console/history/{id}/revert` and `/restore`. A form without the digest of a dry run gets the confirmation.
pub(crate) async fn go_back(visit: &Visit, id: &str, way: &str) -> Outcome {
    let entry = format!("/history/{}", parts::segment(id));
    let verb = if way == "revert" { "Revert" } else { "Restore" };
    let expect = visit.field("expect");
    let mut arguments = vec![("expect", expect), ("dry_run", expect.is_none().then_some("1"))];
    arguments.extend(CHOICES.map(|name| (name, visit.field(name))));
    let answer = visit.call(Method::POST, &link(&format!("{entry}/{way}"), &arguments), None).await;
    let entry = format!("/console{entry}");
    let outcome = answer.typed.as_deref().and_then(|it| it.downcast_ref());
    let content = match outcome {
        Some(HistoryReturn { count, .. }) if expect.is_some() => {
            let sentence = format!("Done: {} went back. You can take this change back, too.", entities(*count));
            return Ok(Page::redirect(PATH).notice(Tone::Good, &sentence));
        }
        Some(planned) => html! {
            @for warning in reply::notices(&answer.headers) { (parts::notice(Tone::Warn, parts::text(warning))) }
            (confirmation(visit, planned, (&entry, way, verb)))
        },
        None => refusal(&answer, &entry),
    };
    Ok(Page::new(Section::History, verb, content).parent("History", PATH).status(answer.status))
}

fn confirmation(visit: &Visit, planned: &HistoryReturn, (entry, way, verb): (&str, &str, &str)) -> Html {
    let action = format!("{entry}/{way}");
    let shown = planned.changes.len().min(PAGE_SIZE);
    html! {
        @for warning in &planned.warnings { (parts::notice(Tone::Warn, parts::text(warning))) }
        div.card.stack.question {
            @if planned.count == 0 {
                p { "There is nothing to change." }
                div.row { a.button href=(entry) { "Back" } }
            } @else {
                p {
                    "This undoes " (units::counted(planned.entries as u64, "change")) ", and writes "
                    strong { (entities(planned.count)) } " on all nodes. Nothing has been changed yet."
                }
                (visit.post_form(&action, html! {
                    input type="hidden" name="expect" value=(planned.digest);
                    (hidden_fields(visit, &CHOICES))
                    div.row { button.primary { (verb) " now" } a.button href=(entry) { "Cancel" } }
                }))
            }
        }
        @if planned.customer_count > 0 {
            (parts::card(&format!("Customers: {}", entities(planned.customer_count)), html! {
                p.hint { "Consumers are rolled back too. Those that have signed up since are deleted with their keys." }
                (visit.post_form(&action, html! {
                    (hidden_fields(visit, &CHOICES))
                    button name="customers" value="false" { "Leave customers out" }
                }))
            }))
        }
        @if way == "restore" { (parts::card("Restore only a part", selection_form(visit, &action))) }
        @if !planned.left_out.is_empty() { (left_out_card(visit, planned, &action)) }
        @for change in &planned.changes[..shown] { (change_card(visit, change, "Now", "Afterwards")) }
        @if planned.count > shown { p.muted { "And " (entities(planned.count - shown)) " more." } }
    }
}

fn selection_form(visit: &Visit, action: &str) -> Html {
    html! {
        form.toolbar method="post" action=(action) {
            (visit.csrf_field())
            (hidden_fields(visit, &["customers", "credentials"]))
            @for (name, label, example) in TYPED_CHOICES {
                div.field {
                    label for=(name) { (label) }
                    input id=(name) name=(name) value=[visit.field(name)] placeholder=(example);
                }
            }
            button { "Select" }
        }
    }
}

fn left_out_card(visit: &Visit, planned: &HistoryReturn, action: &str) -> Html {
    let more = planned.left_out_count.saturating_sub(PAGE_SIZE);
    let content = html! {
        @for left in planned.left_out.iter().take(PAGE_SIZE) { div { (subject(&left.entity)) ": " (left.why()) } }
        @if more > 0 { p.muted { "And " (entities(more)) " more." } }
        @if planned.keeps_revocations() {
            p.hint { "With the credentials, revoked keys and secrets work again, and bans are lifted." }
            (visit.post_form(action, html! {
                (hidden_fields(visit, &CHOICES))
                button.danger name="credentials" value="true" { "Include the credentials" }
            }))
        }
    };
    parts::card(&format!("Left out: {}", entities(planned.left_out_count)), content)
}

/// Passes fields of the posted form on to the next one.
fn hidden_fields(visit: &Visit, names: &[&str]) -> Html {
    html! {
        @for name in names {
            @if let Some(value) = visit.field(name) { input type="hidden" name=(name) value=(value); }
        }
    }
}

fn refusal(answer: &ApiAnswer, entry: &str) -> Html {
    let conflicts = answer.body["conflicts"].as_array().into_iter().flatten().take(PAGE_SIZE);
    html! {
        (parts::notice(Tone::Bad, parts::text(answer.message())))
        div.card.stack.question {
            @for conflict in conflicts {
                @let id = conflict["id"].as_str();
                a href=(link(PATH, &[("entity", id)])) {
                    "History of the " (singular(conflict["kind"].as_str().unwrap_or_default())) " "
                    (parts::name(conflict["name"].as_str().or(id).unwrap_or_default()))
                }
            }
            div.row { a.button href=(entry) { "Back" } }
        }
    }
}

fn filter_form(visit: &Visit) -> Html {
    let option = |name: &str, value: &str, text: &str| {
        html! { option value=(value) selected[visit.argument(name).unwrap_or_default() == value] { (text) } }
    };
    html! {
        form.toolbar role="search" action=(PATH) {
            @for (name, label, hint) in [("entity", "Entity", "Name or id"), ("actor", "Who", "Token, consumer or IP")] {
                div.field {
                    label for=(name) { (label) }
                    input id=(name) name=(name) value=[visit.argument(name)] placeholder=(hint);
                }
            }
            div.field {
                label for="kind" { "Kind" }
                select #kind name="kind" {
                    (option("kind", "", "All kinds"))
                    @for view in KindView::enabled(&visit.handles().plugins) { (option("kind", view.kind.name, view.plural)) }
                }
            }
            div.field {
                label for="since" { "Within" }
                select #since name="since" { @for (value, text) in PERIODS { (option("since", value, text)) } }
            }
            button { "Search" }
        }
    }
}

fn row(entry: &ShownEntry) -> Html {
    let hidden = entry.count.saturating_sub(entry.changes.len().min(ROW_LINES_MAX));
    html! {
        tr {
            td.nowrap { a href={ (PATH) "/" (entry.id) } { (parts::time(entry.at * 1_000)) } }
            td {
                (parts::name(entry.actor.as_deref().unwrap_or(units::UNKNOWN)))
                @for other in [&entry.consumer, &entry.client].into_iter().filter(|it| **it != entry.actor).flatten() {
                    span.below { (parts::name(other)) }
                }
                @if let Some(name) = entry.drafted_by.as_ref().filter(|_| entry.drafted_by != entry.actor) {
                    span.below { "drafted by " (parts::name(name)) }
                }
            }
            td {
                @if let Some(action) = &entry.action { div { span.tag { (parts::name(&without_ids(action))) } } }
                @for change in entry.changes.iter().take(ROW_LINES_MAX) {
                    div.subject { (operation(change)) " " (subject(&change.entity)) }
                    @if change.entity.kind == Kind::LIMIT_CREDITS.name {
                        div.mono.muted { "amount: " (text_of(&change.after["amount"])) }
                    }
                    @for it in change.differences.iter().take(ROW_LINES_MAX).filter(|_| change.operation == ChangeOperation::Changed) {
                        div.mono.muted {
                            (parts::name(&it.field)) ": " (parts::name(&text_of(&it.before))) " → "
                            (parts::name(&text_of(&it.after)))
                        }
                    }
                }
                @if let Some(reason) = &entry.reason { div.muted { (parts::text(reason)) } }
                @if hidden > 0 { div.muted { "and " (units::count(hidden as u64)) " more" } }
            }
            td.num { (entry.revision) }
        }
    }
}

/// Returns the differences of one entity. `before` and `after` are the headings of its two states.
pub(super) fn change_card(visit: &Visit, change: &ShownChange, before: &str, after: &str) -> Html {
    let entity = &change.entity;
    let stored = StoredEntities(visit);
    let view =
        Kind::named(&entity.kind).and_then(KindView::of).filter(|view| stored.title(view.kind, entity.id).is_some());
    let rows = html! { @for it in &change.differences { (difference(it)) } };
    html! {
        section.card {
            div.row.apart {
                h2.subject { (operation(change)) " " (subject(entity)) }
                div.row {
                    a href=(link(PATH, &[("entity", Some(&entity.id.to_string()))])) { "Its history" }
                    @if let Some(view) = view { a href=(view.page_path(entity.id)) { "Open" } }
                }
            }
            @if change.differences.is_empty() {
                p.muted { "No field has another value." }
            } @else {
                (parts::table(&format!("Differences of {}", entity.id), &["Field", before, after], rows))
            }
        }
    }
}

fn difference(FieldDifference { field, before, after }: &FieldDifference) -> Html {
    html! {
        tr.difference {
            th scope="row" { (parts::text(field)) }
            td { @if before.is_null() { span.muted { "not set" } } @else { del { (parts::text(&text_of(before))) } } }
            td { @if after.is_null() { span.muted { "not set" } } @else { ins { (parts::text(&text_of(after))) } } }
        }
    }
}

fn operation(change: &ShownChange) -> Html {
    let tone = match change.operation.known() {
        Some(ChangeOperation::Created) => Tone::Good,
        Some(ChangeOperation::Deleted) => Tone::Bad,
        _ => Tone::Neutral,
    };
    parts::badge(tone, change.operation.as_str())
}

fn subject(entity: &ChangedEntity) -> Html {
    html! {
        (singular(&entity.kind))
        @if let Some(name) = &entity.name { " " strong { (parts::name(name)) } }
        @if let Some(parent) = &entity.parent {
            " " span.muted { "of " (singular(&parent.kind)) " " (parts::name(&parent.name)) }
        } @else if entity.name.is_none() {
            " " span.mono.muted { (entity.id) }
        }
    }
}

fn singular(kind: &str) -> String {
    let view = Kind::named(kind).and_then(KindView::of);
    view.map_or_else(|| kind.trim_end_matches('s').replace('_', " "), |view| view.singular.to_owned())
}

fn without_ids(action: &str) -> String {
    action.split(' ').filter(|word| Uuid::try_parse(word).is_err()).collect::<Vec<_>>().join(" ")
}

fn entities(count: usize) -> String {
    format!("{} {}", units::count(count as u64), if count == 1 { "entity" } else { "entities" })
}

fn text_of(value: &Value) -> String {
    match value {
        Value::Null => "not set".to_owned(),
        Value::String(text) if !text.is_empty() => text.clone(),
        other => other.to_string(),
    }
}
