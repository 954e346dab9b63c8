//! The upstreams pages: the health of targets as all nodes see it, circuit breakers and retry budgets.

use std::collections::BTreeSet;

use futures_util::future::join;
use http::Method;
use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_base::order::Order;
use tidegate_core::traffic::cause::Responder;
use tidegate_proto::call::messages::TargetProblem;
use uuid::Uuid;

use crate::answers::traffic::FailureList;
use crate::answers::upstreams::{ShownTarget, ShownUpstream, UpstreamReport};
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::request_rows::FAILURES_PATH;
use crate::console::parts::{self, Tone, chart, segment, units};
use crate::console::visit::Visit;

const PATH: &str = "/console/upstreams";
/// Number of upstreams in the list, and of targets that it shows of each.
const UPSTREAMS_MAX: &str = "20";
const TARGETS_MAX: usize = 8;
/// Number of targets on the page of one upstream.
const ALL_TARGETS_MAX: usize = 500;

/// The states in which a node does not use a target fully, the gravest first, with their names.
const PROBLEMS: [(TargetProblem, &str); 4] = [
    (TargetProblem::DnsError, "DNS error"),
    (TargetProblem::Unhealthy, "Unhealthy"),
    (TargetProblem::Paused, "Breaker open"),
    (TargetProblem::Degraded, "Degraded"),
];

pub(crate) async fn list(visit: &Visit) -> Outcome {
    let search = visit.argument("q");
    let path = link("/cluster/upstreams", &[("size", Some(UPSTREAMS_MAX)), ("search", search)]);
    let failures = visit.shared::<FailureList>("/cluster/failures?status=5xx");
    let (answer, failures) = join(visit.shared::<UpstreamReport>(&path), failures).await;
    let answer = answer?;
    let upstreams = &answer.data;
    let total = answer.total;
    let content = html! {
        @if total > 0 || search.is_some() {
            form.row role="search" {
                input type="search" name="q" value=[search] aria-label="Name of an upstream" placeholder="Search upstreams";
                button { "Search" }
            }
        }
        div #upstreams .stack data-live {
            (parts::missing_nodes(&answer.missing))
            @for upstream in upstreams { (card(visit, upstream, answer.nodes, false)) }
            @if upstreams.is_empty() { div.card { (nothing_found(visit, search.is_some())) } }
            @if total > upstreams.len() {
                p.hint { "These are " (upstreams.len()) " of " (units::count(total as u64)) " upstreams, those with problems first. Search for the others." }
            }
            @if let (Ok(failures), None) = (&failures, search) { (last_errors(failures)) }
        }
    };
    Ok(Page::new(Section::Upstreams, "Upstreams", content).live())
}

pub(crate) async fn show(visit: &Visit, key: &str) -> Outcome {
    let answer = visit.shared::<UpstreamReport>(&link("/cluster/upstreams", &[("upstream", Some(key))])).await?;
    let upstream = answer.data.first().ok_or_else(ApiAnswer::not_found)?;
    let content = html! {
        div #upstreams .stack data-live {
            (parts::missing_nodes(&answer.missing))
            (card(visit, upstream, answer.nodes, true))
        }
    };
    let actions = html! { a.button.small href={ "/console/config/upstreams/" (upstream.id) } { "Configuration" } };
    Ok(Page::new(Section::Upstreams, &*upstream.name, content).parent("Upstreams", PATH).actions(actions).live())
}

/// Marks a target as `healthy` or `unhealthy` on all nodes.
pub(crate) async fn set_health(visit: &Visit, upstream: &str, target: &str, health: &str) -> Outcome {
    let path = format!("/upstreams/{}/targets/{}", segment(upstream), segment(target));
    let entity = visit.document(&path).await?;
    visit.call(Method::PUT, &format!("{path}/{health}"), None).await.ok()?;
    let back = if visit.field("alone").is_some() { format!("{PATH}/{}", segment(upstream)) } else { PATH.to_owned() };
    let name = entity["target"].as_str().unwrap_or(target);
    let sentence = format!("{name} is marked {health} on all nodes, until a health check finds otherwise.");
    Ok(Page::redirect(&back).notice(Tone::Good, &sentence))
}

fn nothing_found(visit: &Visit, is_search: bool) -> Html {
    if is_search {
        return parts::empty("No upstream has such a name", html! { a href=(PATH) { "Show all upstreams" } });
    }
    let next_step = html! {
        "Your " a href="/console/config/services" { "services" } " send requests straight to their hosts, without health "
        "checks. If one fails, the " a href=(FAILURES_PATH) { "last failures" } " say why. "
        "An upstream spreads the requests of a service over several targets, and checks their health. "
        @if visit.may_configure() { a href="/console/config/upstreams/new" { "Create an upstream" } "." }
    };
    parts::empty("There are no upstreams", next_step)
}

/// Returns the last error of each service, whether or not it has an upstream. Errors of plugins are left out.
fn last_errors(failures: &FailureList) -> Html {
    let mut seen = BTreeSet::new();
    let errors = failures.data.iter().filter_map(|failure| {
        let request = &failure.event.item.request;
        let cause = failure.event.item.cause.as_ref()?;
        let service = request.service.as_deref().filter(|_| cause.answered_by != Responder::Plugin)?;
        seen.insert(service).then_some((service, request, cause))
    });
    let errors: Vec<_> = errors.take(TARGETS_MAX).collect();
    let rows = html! {
        @for (service, request, cause) in &errors {
            tr {
                th scope="row" { a href=(link(FAILURES_PATH, &[("service", Some(*service))])) { (parts::name(service)) } }
                td.nowrap.muted { (parts::time(request.time_ms)) }
                td { (parts::badge(Tone::Bad, &request.status.to_string())) }
                td.mono { @if let Some(address) = request.upstream { (address) } @else { (units::UNKNOWN) } }
                td { (parts::text(cause.reason.as_deref().unwrap_or_default())) }
            }
        }
    };
    let title = "Last errors of services";
    let columns = ["Service", "Time", "Status", "Target", "Reason"];
    html! { @if !errors.is_empty() { section #errors .card.wrapping { h2 { (title) } (parts::table(title, &columns, rows)) } } }
}

/// Returns an upstream with its targets. `nodes`: how many have reported; `is_alone`: whether the page has no others.
fn card(visit: &Visit, upstream: &ShownUpstream, nodes: usize, is_alone: bool) -> Html {
    let id = upstream.id;
    let mut targets: Vec<_> = upstream.targets.iter().collect();
    // Problems come first only if not all targets fit, so that a row stays in its place when its button is pressed.
    let shown_max = if is_alone { ALL_TARGETS_MAX } else { TARGETS_MAX };
    let is_cut = targets.len() > shown_max;
    targets.order_by_key(|&target| (is_cut && target.problems.is_empty(), target.region.as_deref()));
    let is_checked = upstream.is_checked;
    let has_buttons = is_checked && visit.may_write();
    let mut columns = vec!["Target", "Health", "Region", ">Weight", "Seen from"];
    columns.extend(has_buttons.then_some(">Mark as"));
    let rows = html! {
        @for target in targets.iter().take(shown_max) {
            tr id={ "target-" (target.id) } {
                th.mono scope="row" { (parts::name(&target.target)) }
                td { (health(target, nodes, is_checked)) }
                td { (parts::name(target.region.as_deref().unwrap_or("–"))) }
                td.num { (units::count(target.weight.into())) }
                td.muted { (witnesses(target, nodes)) }
                @if has_buttons { td { (buttons(visit, id, target, is_alone)) } }
            }
        }
    };
    html! {
        section.card.upstream.wrapping id={ "upstream-" (id) } {
            div.row.apart {
                div.row {
                    h2 { @if is_alone { "Targets" } @else { a href={ (PATH) "/" (id) } { (parts::name(&upstream.name)) } } }
                    (availability(&upstream.targets, nodes))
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

fn availability(targets: &[ShownTarget], nodes: usize) -> Html {
    let available = targets.iter().filter(|target| !is_down(target, nodes) && target.weight != 0).count();
    let tone = match available {
        0 => Tone::Bad,
        _ if targets.iter().all(|target| target.problems.is_empty()) => Tone::Good,
        _ => Tone::Warn,
    };
    parts::badge(tone, &format!("{available} of {} available", targets.len()))
}

/// Returns the state of what protects the targets: the circuit breaker and the retry budget.
fn protection(upstream: &ShownUpstream) -> Html {
    let used = upstream.retry_budget_used;
    let refused = upstream.refused_retries;
    html! {
        dl.inline {
            div {
                dt { "Circuit breaker" }
                dd { @if let Some(percent) = upstream.circuit_breaker { "above " (percent) " % failures" } @else { "off" } }
            }
            div {
                dt { "Retry budget" }
                dd { (chart::bar([(used, if used < 1.0 { "accent" } else { "bad" })])) (units::percent(used)) " used" }
            }
            div {
                dt { "Retries" }
                dd { (units::count(upstream.retries)) @if refused > 0 { ", " (units::count(refused)) " refused" } }
            }
        }
    }
}

fn buttons(visit: &Visit, upstream: Uuid, target: &ShownTarget, is_alone: bool) -> Html {
    let button = |health: &str, text: &str| {
        let label = format!("Mark {} as {health}", parts::visible(&target.target));
        let button = html! { button.small name=[is_alone.then_some("alone")] value="1" aria-label=(label) { (text) } };
        visit.post_form(&format!("{PATH}/{upstream}/{}/{health}", target.id), button)
    };
    html! { div.buttons { (button("healthy", "Healthy")) (button("unhealthy", "Unhealthy")) } }
}

/// Whether no node uses the target.
fn is_down(target: &ShownTarget, nodes: usize) -> bool {
    target.problems.iter().filter(|problem| problem.state != TargetProblem::Degraded).count() >= nodes
}

fn health(target: &ShownTarget, nodes: usize, is_checked: bool) -> Html {
    match PROBLEMS.iter().find(|(state, _)| target.problems.iter().any(|problem| problem.state == *state)) {
        Some((_, name)) => parts::badge(if is_down(target, nodes) { Tone::Bad } else { Tone::Warn }, name),
        None if target.weight == 0 => parts::badge(Tone::Neutral, "Disabled"),
        None if is_checked => parts::badge(Tone::Good, "Healthy"),
        None => parts::badge(Tone::Neutral, "Not checked"),
    }
}

/// Returns the nodes for which the health holds, by their regions.
fn witnesses(ShownTarget { problems, .. }: &ShownTarget, nodes: usize) -> Html {
    if problems.is_empty() || problems.len() >= nodes {
        return html! { span.nowrap { "All nodes" } };
    }
    let regions: BTreeSet<_> = problems.iter().map(|problem| problem.region.as_str()).collect();
    let regions = Vec::from_iter(regions).join(", ");
    html! { span.nowrap { (problems.len()) " of " (nodes) " nodes: " (parts::name(&regions)) } }
}
