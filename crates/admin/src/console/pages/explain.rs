//! The page Explain: what the gateway would do with a request, as a chain of steps.

use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_entity::Kind;

use crate::answers::explanation::{ExplainedUpstream, Explanation, HostOrTarget, RouteLoss};
use crate::answers::shared::NamedEntity;
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::config::route_cards::plugin_table;
use crate::console::pages::config::stored::StoredEntities;
use crate::console::pages::request_rows::SERVED_BY;
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::rollouts::header;

/// Optional arguments of `GET /debug/match` that have one line, each with its label and its default.
const OPTIONS: [(&str, &str, &str); 3] = [
    ("consumer", "Consumer", "none"),
    ("client_ip", "Client IP", "127.0.0.1"),
    ("sni", "TLS server name", "the host of the URL"),
];

/// `/console/explain`
pub(crate) async fn page(visit: &Visit) -> Outcome {
    let explained = match visit.argument("url") {
        Some(url) => Some(visit.get::<Explanation>(&api_path(visit, url, None)).await),
        None => None,
    };
    let refusal = explained.as_ref().and_then(|explained| explained.as_ref().err());
    let rollout = explained.as_ref().and_then(|explained| explained.as_ref().ok()?.rollout.as_ref()?.name.as_deref());
    let staged = with_rollout(visit, rollout).await;
    let content = html! {
        (form(visit, refusal))
        @match &explained {
            Some(Ok(explanation)) => {
                (other_route_notice(visit, explanation))
                @let live = chain(StoredEntities(visit), explanation);
                @if let Some(staged) = staged {
                    div.columns {
                        section #without-rollout .stack { h2 { "Without the rollout" } (live) }
                        section #with-rollout .stack { h2 { "For the clients of the rollout" } (staged) }
                    }
                } @else { (live) }
            }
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

/// Returns the steps for a client that gets the changes of a rollout; `None` if the rollout has ended meanwhile.
async fn with_rollout(visit: &Visit, name: Option<&str>) -> Option<Html> {
    let mut staged = visit.clone();
    staged.caller = header::reading(visit.handles(), &visit.caller, name?).ok()?;
    let explanation = visit.get::<Explanation>(&api_path(visit, visit.argument("url")?, name)).await.ok()?;
    Some(chain(StoredEntities(&staged), &explanation))
}

fn api_path(visit: &Visit, url: &str, rollout: Option<&str>) -> String {
    let url = if url.starts_with('/') || url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let mut arguments = vec![("url", Some(url.as_str())), ("method", visit.argument("method")), ("rollout", rollout)];
    arguments.extend(OPTIONS.map(|(name, ..)| (name, visit.argument(name))));
    let headers = visit.argument("header").unwrap_or_default().lines().filter(|line| !line.trim().is_empty());
    arguments.extend(headers.map(|line| ("header", Some(line))));
    link("/debug/match", &arguments)
}

/// `refusal` is the error of the Admin API. It is shown at the field of the argument that it is about.
fn form(visit: &Visit, refusal: Option<&ApiAnswer>) -> Html {
    let about = refusal.and_then(ApiAnswer::invalid_argument);
    let message = refusal.map(ApiAnswer::message);
    let invalid = |name: &str| (about == Some(name)).then_some("true");
    let error = |name: &str| {
        let text = invalid(name).and(message).map(|message| message.trim_start_matches(&format!("{name}: ")));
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
            @if let Some(route) = visit.argument(SERVED_BY) { input type="hidden" name=(SERVED_BY) value=(route); }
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

/// Warns if a recorded request was served by another route than the explained one.
fn other_route_notice(visit: &Visit, explanation: &Explanation) -> Html {
    let is_named = |route: &NamedEntity, key: &str| route.name.as_deref() == Some(key) || route.id.to_string() == key;
    let is_explained = |key: &str| explanation.route.as_ref().is_some_and(|route| is_named(route, key));
    let Some(served) = visit.argument(SERVED_BY).filter(|served| !is_explained(served)) else { return html! {} };
    let lost = explanation.candidates.iter().find(|other| is_named(&other.route, served)).map(|other| &other.lost);
    let needs_headers = matches!(lost, Some(RouteLoss::Mismatch(field)) if field == "headers");
    let sentence = html! {
        "The recorded request was served by the route "
        a href={ "/console/config/routes/" (parts::segment(served)) } { (parts::name(served)) }
        ", unlike the one below. "
        @if needs_headers { "That route matches on headers, which are not recorded: enter them above." }
        @else { "Headers and masked arguments are not recorded, and the configuration may have changed since." }
    };
    parts::notice(Tone::Warn, sentence)
}

fn chain(stored: StoredEntities<'_>, explanation: &Explanation) -> Html {
    let Explanation { request, route, service, consumer, note, result, candidates, plugins, upstream, .. } =
        explanation;
    html! {
        ol.card.chain aria-label="Steps of the request" {
            li {
                h2 { "Request" }
                p.mono {
                    strong { (parts::text(&request.method)) } " " (parts::text(&request.host)) (parts::text(&request.path))
                    @if let Some(query) = &request.query { "?" (parts::text(query)) }
                }
            }
            li {
                h2 { "Route" }
                p { @if let Some(route) = route { (stored.link(Kind::ROUTES, route.id)) } @else { "No route matches." } }
                @if !candidates.is_empty() {
                    details.passed open[route.is_none() || candidates.iter().any(|other| other.lost == RouteLoss::ServiceDisabled)] {
                        summary { "Why not another route?" }
                        ul {
                            @for other in candidates {
                                li {
                                    "Not " (stored.link(Kind::ROUTES, other.route.id)) ": "
                                    @match &other.lost {
                                        RouteLoss::LowerPriority => { "it matches too, but has a lower priority" }
                                        RouteLoss::ServiceDisabled => { "it matches, but its service is disabled" }
                                        RouteLoss::Mismatch(field) => { "the request does not match its " code { (field) } }
                                    }
                                }
                            }
                        }
                    }
                }
            }
            li {
                h2 { "Plugins" }
                @if let Some(consumer) = consumer { p { "For the consumer " (stored.link(Kind::CONSUMERS, consumer.id)) "." } }
                (plugin_table(stored, plugins, &explanation.skipped))
                @if let Some(cache) = &explanation.cache { p { "Cache: " (parts::text(cache)) "." } }
                @if let Some(note) = note { p.hint { "Note: " (parts::text(note)) "." } }
            }
            @if let (Some(service), Some(upstream)) = (service, upstream) {
                li { h2 { "Service" } p { (stored.link(Kind::SERVICES, service.id)) " receives " code { (parts::text(&upstream.uri)) } } }
                li { h2 { "Targets" } (targets(stored, upstream)) }
            }
            li {
                h2 { "Result" }
                @let (tone, subject) = match explanation.is_forwarded {
                    true => (Tone::Good, "The request is "),
                    false => (Tone::Warn, "The client gets "),
                };
                (parts::notice(tone, html! { (subject) (parts::text(result)) "." }))
            }
        }
    }
}

fn targets(stored: StoredEntities<'_>, upstream: &ExplainedUpstream) -> Html {
    let mut targets = Vec::new();
    for tried in &upstream.targets {
        match tried {
            HostOrTarget::Host(host) => return html! { p { code { (parts::text(host)) } ", the host of the service" } },
            HostOrTarget::Target(target) => targets.push(target),
        }
    }

    // The upstream of an app on Fly.io is no entity.
    let name = match upstream.id.filter(|id| stored.title(Kind::UPSTREAMS, *id).is_some()) {
        Some(id) => stored.link(Kind::UPSTREAMS, id),
        None => html! { (parts::name(upstream.name.as_deref().unwrap_or_default())) },
    };
    html! {
        p { "The upstream " (name) " selects a target: " (parts::text(&upstream.selection)) "." }
        @if targets.is_empty() { (parts::notice(Tone::Bad, "No target is available now.")) } @else {
            (parts::table("Targets in the order of tries", &["Try", "Target", "Address", "Region", ">Weight"], html! {
                @for (number, target) in (1_usize..).zip(&targets) {
                    tr {
                        td { (number) }
                        td.nowrap { (parts::name(target.target.as_deref().unwrap_or_default())) }
                        td { (target.address) }
                        td { (parts::text(target.region.as_deref().unwrap_or_default())) }
                        td.num { (target.weight.unwrap_or_default()) }
                    }
                }
            }))
        }
    }
}
