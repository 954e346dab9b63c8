//! One form that publishes a service: with a route, a consumer's key, and a limit for the whole cluster.
//!
//! `plan` turns the entries into the operations of one `POST /batch`, so a mistake leaves nothing behind. The review
//! shows what that batch creates, and the warnings of its dry run.

mod plan;

use http::{Method, StatusCode};
use maud::{Html, html};
use serde_json::Value;
use tidegate_admin_http::reply;
use tidegate_entity::Kind;
use tidegate_entity::validate::foreign_id;

use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::config::form::controls::FormView;
use crate::console::pages::config::form::entries::FormEntries;
use crate::console::pages::config::form::model::FormField;
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::pages::config::kinds::CONFIG_PATH;
use crate::console::pages::config::progress::require_writable;
use crate::console::pages::config::publish::plan::Publication;
use crate::console::pages::config::stored::{StoredEntities, new_key};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// The headings of the form, each with its fields.
const CARDS: [(&str, &[&str]); 3] = [
    ("Service and route", &["name", "url", "path", "strip_path", "host"]),
    ("Key and limit", &["consumer", "limit", "period"]),
    ("Tags", &["tags"]),
];

/// The step that publishes in spite of warnings.
const ANYWAY: &str = "publish-anyway";

/// `/console/config/publish`
pub(super) async fn respond(visit: &Visit) -> Outcome {
    require_writable(visit)?;
    let form = plan::form();
    let entries = match visit.is_post() {
        true => FormEntries::of_pairs(visit.form.pairs().iter().map(|(name, text)| (name, text))),
        false => {
            let mut begun = form.initial();
            begun["tags"] = StoredEntities(visit).needed_tags();
            FormEntries::of_document(&form, &begun)
        }
    };
    let with_problems = |problems: &FormProblems| form_page(visit, &form, &entries, problems);
    let step = visit.field("_step");
    if !matches!(step, Some("review" | "publish" | ANYWAY)) {
        return Ok(with_problems(&FormProblems::default()));
    }
    let publication = match Publication::of(&form, &entries) {
        Ok(publication) => publication,
        Err(problems) => return Ok(with_problems(&problems).status(StatusCode::BAD_REQUEST)),
    };
    let stored = StoredEntities(visit);
    let routes = stored.all(Kind::ROUTES);
    if routes.iter().any(|route| route.contains(&publication.path) && publication.repeats(&route.doc().into())) {
        let mut problems = FormProblems::default();
        problems.add("path", "another route has this path and host: choose another path, or another host");
        return Ok(with_problems(&problems).status(StatusCode::CONFLICT));
    }
    let consumer = stored.find(Kind::CONSUMERS, &publication.consumer).map(|consumer| consumer.id());
    let operations = publication.operations(consumer);
    let batch = plan::batch(&operations);
    if step != Some(ANYWAY) {
        let tried = visit.call(Method::POST, "/batch?dry_run=1", Some(&batch)).await;
        if !tried.status.is_success() {
            return Ok(with_problems(&plan::problems(&operations, &tried.body)).status(tried.status));
        }
        let warnings = Vec::from_iter(reply::notices(&tried.headers).map(without_operation));
        if step == Some("review") || !warnings.is_empty() {
            return Ok(review_page(visit, &entries, &publication, consumer.is_some(), &warnings));
        }
    }
    let answer = visit.call(Method::POST, "/batch", Some(&batch)).await;
    if !answer.status.is_success() {
        return Ok(with_problems(&plan::problems(&operations, &answer.body)).status(answer.status));
    }
    let created = |kind: Kind| {
        let position = operations.iter().rposition(|operation| operation.kind == kind);
        position.map_or(&Value::Null, |position| &answer.body[position]["body"])
    };
    let link = |kind: Kind| foreign_id(created(kind)).or(consumer).map(|id| stored.link(kind, id)).unwrap_or_default();
    let key = created(Kind::KEYAUTH_CREDENTIALS)["key"].as_str().unwrap_or_default();
    let node = visit.document("/").await.unwrap_or_default();
    let content = html! {
        @for warning in reply::notices(&answer.headers) { (parts::notice(Tone::Warn, parts::text(without_operation(warning)))) }
        (new_key(key, true))
        (parts::card("Try it", html! {
            (parts::copyable("command", "the command", &publication.curl(&node["configuration"]["proxy_listeners"], key)))
            p.hint { "The address is that of this node's proxy, as seen from its own machine." }
        }))
        (parts::card("Created", html! {
            dl.facts {
                dt { "Service" } dd { (link(Kind::SERVICES)) }
                dt { "Route" } dd { (link(Kind::ROUTES)) " at " code { (parts::text(&publication.path)) } }
                dt { "Your app receives" }
                dd { (received_path(&publication)) }
                dt { "Consumer" }
                dd { (link(Kind::CONSUMERS)) @if consumer.is_some() { " existed already, and has got another key" } }
                dt { "Limit" }
                dd {
                    (link(Kind::PLUGINS)) ": " (publication.limit) " per " (publication.period)
                    " for each consumer, on all nodes together"
                }
            }
        }))
    };
    Ok(page("The service is published", html! { div.stack.question { (content) } }))
}

/// Removes the number of the batch's operation from a warning, because the form does not show the batch.
fn without_operation(warning: &str) -> &str {
    warning.strip_prefix("operation ").and_then(|rest| rest.split_once(": ")).map_or(warning, |(_, text)| text)
}

/// `warnings`: those that publishing the entries would cause.
fn review_page(
    visit: &Visit,
    entries: &FormEntries,
    publication: &Publication,
    has_consumer: bool,
    warnings: &[&str],
) -> Page {
    let Publication { name, url, path, host, consumer, limit, period, .. } = publication;
    let content = html! {
        form.stack.question method="post" action={ (CONFIG_PATH) "/publish" } {
            (visit.csrf_field())
            @for (name, text) in entries.pairs().filter(|(name, _)| !name.starts_with('_') && *name != "csrf") {
                input type="hidden" name=(name) value=(text);
            }
            @for warning in warnings { (parts::notice(Tone::Warn, parts::text(warning))) }
            (parts::card("Nothing is published yet", html! {
                dl.facts {
                    dt { "Service" } dd { (parts::name(name)) " at " code { (parts::text(url)) } }
                    dt { "Clients call" }
                    dd { code { (parts::text(path)) } " on " (parts::name(host.as_deref().unwrap_or("any host"))) }
                    dt { "Your app receives" } dd { (received_path(publication)) }
                    dt { "First key" }
                    dd { "For the " @if has_consumer { "existing" } @else { "new" } " consumer " (parts::name(consumer)) }
                    dt { "Limit" } dd { (limit) " per " (period) " for each consumer, on all nodes together" }
                }
            }))
            div.row.buttons {
                @if warnings.is_empty() { button.primary name="_step" value="publish" data-saves { "Publish" } }
                @else { button name="_step" value=(ANYWAY) data-saves { "Publish anyway" } }
                button name="_step" value="edit" { "Back to the form" }
            }
        }
    };
    page("Publish a service", content).lead("Check what will be created.")
}

fn received_path(publication: &Publication) -> Html {
    html! {
        @if publication.strip_path { "The path without " code { (parts::text(&publication.path)) } }
        @else { "The whole path that the client sent" }
    }
}

fn form_page(visit: &Visit, form: &FormField, entries: &FormEntries, problems: &FormProblems) -> Page {
    let shown = FormView { entries, problems, focus: None };
    let content = html! {
        form.stack.editor method="post" action={ (CONFIG_PATH) "/publish" } data-draft=(if visit.is_post() { "posted" } else { "opened" }) {
            (visit.csrf_field())
            (shown.summary())
            @for (heading, names) in CARDS {
                (parts::card(heading, shown.members("", form.members().iter().filter(|field| names.contains(&field.name)))))
            }
            div.row.buttons {
                button.primary name="_step" value="review" { "Review" }
                a.button.quiet href=(CONFIG_PATH) { "Cancel" }
            }
        }
    };
    page("Publish a service", content).lead("Creates a service with a route, a key and a limit in one change.")
}

fn page(title: &str, content: Html) -> Page {
    Page::new(Section::Services, title, content).parent("Configuration", CONFIG_PATH)
}
