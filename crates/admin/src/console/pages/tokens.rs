//! The page of named tokens: their list, and the form for a new one, whose secret only the response to the form shows.

use http::{Method, StatusCode};
use maud::{Html, html};
use serde_json::{Value, json};
use tidegate_access::token::Role;
use tidegate_admin_http::query::link;
use tidegate_base::order::Order;

use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::{self, Tone, segment, units};
use crate::console::visit::Visit;

const PATH: &str = "/console/tokens";

/// The choices of `ttl`, in seconds.
const LIFETIMES: [(&str, &str); 5] = [
    ("", "Never"),
    ("86400", "In a day"),
    ("2592000", "In 30 days"),
    ("7776000", "In 90 days"),
    ("31536000", "In a year"),
];

/// The lists of a scope: name, label and example.
const SCOPE: [(&str, &str, &str); 3] =
    [("tags", "Tags", "team-orders"), ("hosts", "Hosts", "orders.example.com"), ("paths", "Paths", "/orders")];

/// `/console/tokens`. A POST creates a token.
pub(crate) async fn page(visit: &Visit) -> Outcome {
    let answer = match visit.is_post() {
        true => Some(visit.call(Method::POST, "/admin_tokens", Some(&submitted(visit))).await.ok()),
        false => None,
    };
    let target = link("/admin_tokens", &[("size", Some("1000")), ("offset", visit.argument("offset"))]);
    let listed = visit.document(&target).await?;
    let failure = answer.as_ref().and_then(|answer| answer.as_ref().err());
    let content = html! {
        @if visit.is_open() {
            (parts::notice(Tone::Warn, html! {
                "This node has no " code { "admin_token" } ", so a request without a token has all permissions. \
                Set it on every node before you rely on named tokens."
            }))
        }
        @if let Some(Ok(created)) = &answer { (secret(&created.body)) }
        @if let Some(failure) = failure {
            div role="alert" { (parts::notice(Tone::Bad, html! { "No token was created: " (parts::text(failure.message())) })) }
        }
        (table(visit, &listed))
        @if visit.may_configure() { (form(visit, failure.is_some())) }
    };
    let page = Page::new(Section::Tokens, "Tokens", content).status(failure.map_or(StatusCode::OK, |it| it.status));
    Ok(page.lead("Give each person, team or CI job a token of its own. The history shows its name."))
}

pub(crate) async fn delete(visit: &Visit, id: &str) -> Outcome {
    Ok(match visit.call(Method::DELETE, &format!("/admin_tokens/{}", segment(id)), None).await.ok() {
        Ok(_) => Page::redirect(PATH).notice(Tone::Good, "The token was deleted, and its sessions have ended."),
        Err(answer) => Page::redirect(PATH).notice(Tone::Bad, answer.message()),
    })
}

fn submitted(visit: &Visit) -> Value {
    let list = |name: &str| Some(visit.field(name)?.split(',').map(str::trim).collect::<Vec<_>>());
    let scope: serde_json::Map<_, _> =
        SCOPE.iter().filter_map(|(name, ..)| Some(((*name).to_owned(), json!(list(name)?)))).collect();
    let ttl = visit.field("ttl").map(|text| text.parse::<u64>().map_or(json!(text), Value::from));
    json!({ "name": visit.field("name"), "role": visit.field("role"), "ttl": ttl, "scope": (!scope.is_empty()).then_some(scope) })
}

fn secret(token: &Value) -> Html {
    html! {
        section.card {
            h2 { "The token " (parts::name(text(&token["name"]))) }
            (parts::notice(Tone::Warn, "Copy it now. Only its hash is stored, so no page can show it again."))
            (parts::copyable("new-token", "the token", text(&token["token"])))
            p.hint { "Clients send it in " code { "Kong-Admin-Token" } " or " code { "Authorization: Bearer" } "." }
        }
    }
}

fn table(visit: &Visit, listed: &Value) -> Html {
    let mut tokens: Vec<&Value> = listed["data"].as_array().into_iter().flatten().collect();
    if tokens.is_empty() {
        let way = match visit.handles().ledger.store().writable() {
            true => html! { "A token has a role, and can be limited to the entities of one team." },
            false => html! { "A node with " code { "database = off" } " cannot store them." },
        };
        return parts::empty("No named tokens", way);
    }
    tokens.order_by_key(|token| text(&token["name"]).to_lowercase());
    let mut columns = vec!["Name", "Role", "Scope", "Lifetime", "Created"];
    columns.extend(visit.may_write().then_some(">Revoke"));
    html! {
        div.card.tokens {
            (parts::table("Tokens", &columns, html! { @for token in &tokens { (row(visit, token)) } }))
            @if let Some(offset) = listed["offset"].as_str() {
                nav.paging aria-label="Pages" { a href=(link(PATH, &[("offset", Some(offset))])) { "More tokens" } }
            }
        }
    }
}

fn row(visit: &Visit, token: &Value) -> Html {
    let name = text(&token["name"]);
    let question = format!("Delete the token {}? Its clients lose their access at once.", parts::visible(name));
    html! {
        tr {
            th scope="row" { (parts::name(name)) }
            td { (text(&token["role"])) }
            td {
                @if token["scope"].is_null() { span.muted { "Not limited" } }
                @for (list, label, _) in SCOPE {
                    @if let Some(values) = token["scope"][list].as_array().filter(|values| !values.is_empty()) {
                        div.values.granted {
                            span.muted { (label) } " "
                            @for value in values { span.tag { (parts::name(text(value))) } " " }
                        }
                    }
                }
            }
            td.nowrap {
                @match token["ttl"].as_u64() {
                    Some(left_s) => { "Expires in " (units::span(left_s)) }
                    None => { span.muted { "Never expires" } }
                }
            }
            td.minor.muted.nowrap { (parts::time(token["created_at"].as_u64().unwrap_or_default().saturating_mul(1_000))) }
            @if visit.may_write() {
                td.num {
                    form method="post" action={ (PATH) "/" (text(&token["id"])) "/delete" } data-confirm=(question) {
                        (visit.csrf_field())
                        button.small.danger { "Delete" span.visually-hidden { " " (parts::visible(name)) } }
                    }
                }
            }
        }
    }
}

/// `keeps_entries`: whether the form shows what was submitted.
fn form(visit: &Visit, keeps_entries: bool) -> Html {
    let entry = |name: &str| visit.field(name).filter(|_| keeps_entries);
    let content = html! {
        div.token-fields {
            div.field { label for="name" { "Name" } input #name type="text" name="name" required value=[entry("name")]; }
            div.field {
                label for="role" { "Role" }
                select #role name="role" {
                    @for role in Role::ALL.into_iter().rev() {
                        option value=(role.name()) selected[entry("role") == Some(role.name())] { (role.name()) ": " (purpose(role)) }
                    }
                }
            }
            div.field {
                label for="ttl" { "Expires" }
                select #ttl name="ttl" {
                    @for (ttl, label) in LIFETIMES { option value=(ttl) selected[entry("ttl") == Some(ttl)] { (label) } }
                }
            }
            @for (name, label, example) in SCOPE {
                div.field {
                    label for=(name) { (label) }
                    input id=(name) type="text" name=(name) value=[entry(name)] placeholder={ "such as " (example) } aria-describedby="scope-hint";
                }
            }
        }
        p #scope-hint .hint {
            "Tags, hosts and paths are optional, and limit the token: it sees and writes only entities with all these tags, \
            and only routes within these hosts and paths. Separate values by commas."
        }
        div.row { button.primary { "Create token" } }
    };
    parts::card("New token", visit.post_form(PATH, html! { div.stack { (content) } }))
}

fn purpose(role: Role) -> &'static str {
    match role {
        Role::Admin => "everything",
        Role::Write => "entities, but no code or files",
        Role::Consumers => "consumers, keys and credits",
        Role::Read => "look, without secrets",
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
