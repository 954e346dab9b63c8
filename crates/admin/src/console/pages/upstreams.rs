//! The upstreams pages: the health of targets as all nodes see it, circuit breakers and retry budgets.

use std::collections::BTreeSet;

use http::Method;
use maud::{Markup, html};
use serde_json::Value;

use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::{self, Tone, chart, items, number, segment, string, units};
use crate::console::visit::Visit;
use crate::message::query::link;

const PATH: &str = "/console/upstreams";
/// Number of upstreams in the list, and of targets that it shows of each.
const UPSTREAMS_MAX: &str = "20";
const TARGETS_MAX: usize = 8;
/// Number of targets on the page of one upstream.
const ALL_TARGETS_MAX: usize = 500;

/// The states in which a node does not use a target fully, the gravest first, with their names.
const PROBLEMS: [(&str, &str); 4] =
    [("dns_error", "DNS error"), ("unhealthy", "Unhealthy"), ("paused", "Breaker open"), ("degraded", "Degraded")];

/// A target of `GET /cluster/upstreams`.
struct TargetRow<'a> {
    shown: &'a Value,
    problems: &'a [Value],
    /// Whether no node uses the target.
    is_down: bool,
}

pub(crate) async fn list(visit: &Visit) -> Outcome {
    let search = visit.argument("q");
    let answer =
        visit.shared(&link("/cluster/upstreams", &[("size", Some(UPSTREAMS_MAX)), ("search", search)])).await?;
    let (upstreams, total) = (items(&answer["data"]), number(&answer["total"]));
    let content = html! {
        @if total > 0 || search.is_some() {
            form.row role="search" {
                input type="search" name="q" value=[search] aria-label="Name of an upstream" placeholder="Search upstreams";
                button { "Search" }
            }
        }
        div #upstreams .stack data-live {
            (parts::missing_nodes(&answer))
            @for upstream in upstreams { (card(visit, upstream, number(&answer["nodes"]), false)) }
            @if upstreams.is_empty() { div.card { (nothing_found(visit, search.is_some())) } }
            @if total > upstreams.len() as u64 {
                p.hint { "These are " (upstreams.len()) " of " (units::count(total)) " upstreams, those with problems first. Search for the others." }
            }
        }
    };
    Ok(Page::new(Section::Upstreams, "Upstreams", content).live())
}

pub(crate) async fn show(visit: &Visit, key: &str) -> Outcome {
    let answer = visit.shared(&link("/cluster/upstreams", &[("upstream", Some(key))])).await?;
    let upstream = &answer["data"][0];
    let content = html! {
        div #upstreams .stack data-live {
            (parts::missing_nodes(&answer))
            (card(visit, upstream, number(&answer["nodes"]), true))
        }
    };
    let actions =
        html! { a.button.small href={ "/console/config/upstreams/" (string(&upstream["id"])) } { "Configuration" } };
    Ok(Page::new(Section::Upstreams, string(&upstream["name"]), content)
        .parent("Upstreams", PATH)
        .actions(actions)
        .live())
}

/// Marks a target as `healthy` or `unhealthy` on all nodes.
pub(crate) async fn set_health(visit: &Visit, upstream: &str, target: &str, health: &str) -> Outcome {
    let path = format!("/upstreams/{}/targets/{}", segment(upstream), segment(target));
    let entity = visit.get(&path).await?;
    visit.call(Method::PUT, &format!("{path}/{health}"), None).await.ok()?;
    let back = if visit.field("alone").is_some() { format!("{PATH}/{}", segment(upstream)) } else { PATH.to_owned() };
    let sentence =
        format!("{} is marked {health} on all nodes, until a health check finds otherwise.", string(&entity["target"]));
    Ok(Page::redirect(&back).notice(Tone::Good, &sentence))
}

fn nothing_found(visit: &Visit, is_search: bool) -> Markup {
    if is_search {
        return parts::empty("No upstream has such a name", html! { a href=(PATH) { "Show all upstreams" } });
    }
    let next_step = html! {
        "An upstream spreads the requests of a service over several targets, and checks their health. "
        @if visit.may_configure() { a href="/console/config/upstreams/new" { "Create an upstream" } "." }
    };
    parts::empty("There are no upstreams", next_step)
}

/// Returns an upstream with its targets. `nodes`: how many have reported; `is_alone`: whether the page has no others.
fn card(visit: &Visit, upstream: &Value, nodes: u64, is_alone: bool) -> Markup {
    let id = string(&upstream["id"]);
    let mut targets: Vec<_> = items(&upstream["targets"]).iter().map(|target| TargetRow::new(target, nodes)).collect();
    // Problems come first only if not all targets fit, so that a row stays in its place when its button is pressed.
    let shown_max = if is_alone { ALL_TARGETS_MAX } else { TARGETS_MAX };
    let is_cut = targets.len() > shown_max;
    targets.sort_by_key(|target| (is_cut && target.problems.is_empty(), target.shown["region"].as_str()));
    let is_checked = upstream["is_checked"] == true;
    let has_buttons = is_checked && visit.may_write();
    let mut columns = vec!["Target", "Health", "Region", ">Weight", "Seen from"];
    columns.extend(has_buttons.then_some(">Mark as"));
    let rows = html! {
        @for target in targets.iter().take(shown_max) {
            tr id={ "target-" (string(&target.shown["id"])) } {
                th.mono scope="row" { (parts::name(string(&target.shown["target"]))) }
                td { (target.health(is_checked)) }
                td { (parts::name(target.shown["region"].as_str().unwrap_or("–"))) }
                td.num { (units::count(number(&target.shown["weight"]))) }
                td.muted { (target.witnesses(nodes)) }
                @if has_buttons { td { (buttons(visit, id, target.shown, is_alone)) } }
            }
        }
    };
    html! {
        section.card.upstream id={ "upstream-" (id) } {
            div.row.apart {
                div.row {
                    h2 { @if is_alone { "Targets" } @else { a href={ (PATH) "/" (id) } { (parts::name(string(&upstream["name"]))) } } }
                    (availability(&targets))
                }
                (protection(upstream))
            }
            @if targets.is_empty() {
                (parts::empty("No targets", html! {
                    "Requests get status 503 until you " a href={ "/console/config/upstreams/" (id) } { "add a target" } "."
                }))
            } @else {
                (parts::table("Targets", &columns, rows))
            }
            @if is_cut {
                p.hint {
                    (units::counted((targets.len() - shown_max) as u64, "more target")) ". "
                    @if !is_alone { a href={ (PATH) "/" (id) } { "Show all" } }
                }
            }
        }
    }
}

fn availability(targets: &[TargetRow<'_>]) -> Markup {
    let available = targets.iter().filter(|target| !target.is_down && target.shown["weight"] != 0).count();
    let tone = match available {
        0 => Tone::Bad,
        _ if targets.iter().all(|target| target.problems.is_empty()) => Tone::Good,
        _ => Tone::Warn,
    };
    parts::badge(tone, &format!("{available} of {} available", targets.len()))
}

/// Returns the state of what protects the targets: the circuit breaker and the retry budget.
fn protection(upstream: &Value) -> Markup {
    let (used, refused) =
        (upstream["retry_budget_used"].as_f64().unwrap_or_default(), number(&upstream["refused_retries"]));
    html! {
        dl.inline {
            div {
                dt { "Circuit breaker" }
                dd { @if let Some(percent) = upstream["circuit_breaker"].as_u64() { "above " (percent) " % failures" } @else { "off" } }
            }
            div {
                dt { "Retry budget" }
                dd { (chart::bar([(used, if used < 1.0 { "accent" } else { "bad" })])) (units::percent(used)) " used" }
            }
            div {
                dt { "Retries" }
                dd { (units::count(number(&upstream["retries"]))) @if refused > 0 { ", " (units::count(refused)) " refused" } }
            }
        }
    }
}

fn buttons(visit: &Visit, upstream: &str, target: &Value, is_alone: bool) -> Markup {
    let button = |health: &str, text: &str| {
        let label = format!("Mark {} as {health}", parts::visible(string(&target["target"])));
        let button = html! { button.small name=[is_alone.then_some("alone")] value="1" aria-label=(label) { (text) } };
        visit.post_form(&format!("{PATH}/{upstream}/{}/{health}", string(&target["id"])), button)
    };
    html! { div.buttons { (button("healthy", "Healthy")) (button("unhealthy", "Unhealthy")) } }
}

impl<'a> TargetRow<'a> {
    fn new(shown: &'a Value, nodes: u64) -> Self {
        let problems = items(&shown["problems"]);
        let unused_by = problems.iter().filter(|problem| problem["state"] != "degraded").count();
        Self { shown, problems, is_down: unused_by as u64 >= nodes }
    }

    fn health(&self, is_checked: bool) -> Markup {
        match PROBLEMS.iter().find(|(state, _)| self.problems.iter().any(|problem| problem["state"] == *state)) {
            Some((_, name)) => parts::badge(if self.is_down { Tone::Bad } else { Tone::Warn }, name),
            None if self.shown["weight"] == 0 => parts::badge(Tone::Neutral, "Disabled"),
            None if is_checked => parts::badge(Tone::Good, "Healthy"),
            None => parts::badge(Tone::Neutral, "Not checked"),
        }
    }

    /// Returns the nodes for which the health holds, by their regions.
    fn witnesses(&self, nodes: u64) -> Markup {
        if self.problems.is_empty() || self.problems.len() as u64 >= nodes {
            return html! { span.nowrap { "All nodes" } };
        }
        let regions: BTreeSet<_> = self.problems.iter().map(|problem| string(&problem["region"])).collect();
        let regions = Vec::from_iter(regions).join(", ");
        html! { span.nowrap { (self.problems.len()) " of " (nodes) " nodes: " (parts::name(&regions)) } }
    }
}
