//! The page Explain: what the gateway would do with a request, as a chain of steps.

use maud::{Markup, html};
use serde_json::Value;

use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::config::form::entries::text_of;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::message::query::link;
use tidegate_core::entity::Kind;
use tidegate_core::entity::validate::foreign_id;

/// Optional arguments of `GET /debug/match` that have one line, each with its label and its default.
const OPTIONS: [(&str, &str, &str); 3] = [
    ("consumer", "Consumer", "none"),
    ("client_ip", "Client address", "127.0.0.1"),
    ("sni", "TLS server name", "the host of the URL"),
];

/// `/console/explain`
pub(crate) async fn page(visit: &Visit) -> Outcome {
    let explained = match visit.argument("url") {
        Some(url) => Some(visit.get(&api_path(visit, url)).await),
        None => None,
    };
    let refusal = explained.as_ref().and_then(|explained| explained.as_ref().err());
    let message = refusal.map(|refusal| refusal.message());
    let content = html! {
        (form(visit, message))
        @match &explained {
            Some(Ok(explanation)) => { (chain(StoredEntities(visit.handles()), explanation)) }
            Some(Err(_)) => {}
            None => { (parts::empty("Enter a URL", html! { "You will see its route, plugins and targets." })) }
        }
    };
    let page = Page::new(Section::Explain, "Explain", content)
        .lead("What this node would do with a request. Nothing is sent.");
    Ok(match refusal {
        Some(refusal) => page.status(refusal.status),
        None => page,
    })
}

fn api_path(visit: &Visit, url: &str) -> String {
    let url = if url.starts_with('/') || url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let mut arguments = vec![("url", Some(url.as_str())), ("method", visit.argument("method"))];
    arguments.extend(OPTIONS.map(|(name, ..)| (name, visit.argument(name))));
    let headers = visit.argument("header").unwrap_or_default().lines().filter(|line| !line.trim().is_empty());
    arguments.extend(headers.map(|line| ("header", Some(line))));
    link("/debug/match", &arguments)
}

/// `message` is the error of the Admin API, which begins with the name of the argument that it is about.
fn form(visit: &Visit, message: Option<&str>) -> Markup {
    let about = message.and_then(|message| message.split_once(": "));
    let invalid = |name: &str| about.filter(|(argument, _)| *argument == name).map(|_| "true");
    let error = |name: &str| {
        let text = about.filter(|_| invalid(name).is_some()).map(|(_, text)| text);
        html! { @if let Some(text) = text { p.error id="error" { (parts::text(text)) } } }
    };
    let field = |name: &str, label: &str, placeholder: &str| {
        html! {
            div.field.(name) {
                label for=(name) { (label) }
                input type="text" id=(name) name=(name) value=[visit.argument(name)] placeholder=(placeholder)
                    autocapitalize="off" spellcheck="false" aria-invalid=[invalid(name)]
                    aria-describedby=[invalid(name).map(|_| "error")];
                (error(name))
            }
        }
    };
    let has_options =
        OPTIONS.iter().map(|(name, ..)| *name).chain(["header"]).any(|name| visit.argument(name).is_some());
    html! {
        form.card.stack.explain action="/console/explain" {
            div.line {
                (field("method", "Method", "GET"))
                (field("url", "URL", "https://example.com/orders?page=2"))
                button.primary { "Explain" }
            }
            details open[has_options] {
                summary { "Headers, consumer and client" }
                div.options {
                    div.field.header {
                        label for="header" { "Headers, one on each line" }
                        textarea id="header" name="header" rows="3" placeholder="X-Version: 2" spellcheck="false"
                            aria-invalid=[invalid("header")] aria-describedby=[invalid("header").map(|_| "error")] {
                            (visit.argument("header").unwrap_or_default())
                        }
                        (error("header"))
                    }
                    @for (name, label, default) in OPTIONS { (field(name, label, default)) }
                }
            }
        }
        @if let Some(message) = message.filter(|_| about.is_none()) { (parts::notice(Tone::Bad, parts::text(message))) }
    }
}

fn chain(stored: StoredEntities<'_>, explanation: &Value) -> Markup {
    let entity = |kind: Kind, value: &Value| foreign_id(value).map(|id| stored.link(kind, id));
    let text = |value: &Value| parts::text(&text_of(value));
    let list = |name: &str| parts::items(&explanation[name]);
    let (request, upstream, result) =
        (&explanation["request"], &explanation["upstream"], text_of(&explanation["result"]));
    let is_forwarded = result.starts_with("forwarded");
    html! {
        ol.card.chain aria-label="Steps of the request" {
            li {
                h2 { "Request" }
                p.mono {
                    strong { (text(&request["method"])) } " " (text(&request["host"])) (text(&request["path"]))
                    @if !request["query"].is_null() { "?" (text(&request["query"])) }
                }
            }
            li {
                h2 { "Route" }
                p { (entity(Kind::ROUTES, &explanation["route"]).unwrap_or_else(|| html! { "No route matches." })) }
                @if !list("candidates").is_empty() {
                    details.passed open[explanation["route"].is_null()] {
                        summary { "Why not another route?" }
                        ul {
                            @for other in list("candidates") {
                                li {
                                    "Not " (entity(Kind::ROUTES, &other["route"]).unwrap_or_default()) ": "
                                    @if other["lost"] == "priority" { "it matches too, but has a lower priority" }
                                    @else { "the request does not match its " code { (text(&other["lost"])) } }
                                }
                            }
                        }
                    }
                }
            }
            li {
                h2 { "Plugins" }
                @if list("plugins").is_empty() { p.muted { "None applies." } } @else {
                    (parts::table("Plugins", &["In this order", "Scope", ">Priority"], html! {
                        @for plugin in list("plugins") {
                            tr {
                                td { (entity(Kind::PLUGINS, plugin).unwrap_or_default()) }
                                td { (text(&plugin["scope"])) }
                                td.num { (text(&plugin["priority"])) }
                            }
                        }
                    }))
                }
            }
            @if let Some(service) = entity(Kind::SERVICES, &explanation["service"]) {
                li { h2 { "Service" } p { (service) " receives " code { (text(&upstream["uri"])) } } }
                li { h2 { "Targets" } (targets(entity(Kind::UPSTREAMS, upstream), upstream)) }
            }
            li {
                h2 { "Result" }
                (parts::notice(if is_forwarded { Tone::Good } else { Tone::Warn }, html! {
                    @if is_forwarded { "The request is " } @else { "The client gets " } (parts::text(&result)) "."
                }))
            }
        }
    }
}

/// `name`: the link to the upstream; `None` if the service has a host of its own.
fn targets(name: Option<Markup>, upstream: &Value) -> Markup {
    let targets = parts::items(&upstream["targets"]);
    let text = |value: &Value| parts::text(&text_of(value));
    let Some(name) = name else {
        return html! { p { @for host in targets { code { (text(host)) } } ", the host of the service" } };
    };
    html! {
        p { "The upstream " (name) " selects a target: " (text(&upstream["selection"])) "." }
        @if targets.is_empty() { (parts::notice(Tone::Bad, "No target is available now.")) } @else {
            (parts::table("Targets in the order of tries", &["Try", "Target", "Address", "Region", ">Weight"], html! {
                @for (number, target) in (1_usize..).zip(targets) {
                    tr {
                        td { (number) }
                        @for field in ["target", "address", "region"] { td { (text(&target[field])) } }
                        td.num { (text(&target["weight"])) }
                    }
                }
            }))
        }
    }
}
