//! The cluster page: what is wrong, where the nodes are, and whether they agree.
//!
//! It waits for no other node, so it opens at once when some are far away or have just failed.

mod map;
mod places;

use std::collections::BTreeMap;

use http::Method;
use maud::{Html, html};
use tidegate_base::order::Order;
use tidegate_base::problem_codes::CONFIGURATIONS_DIFFER;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{MemberState, Reachability};
use tidegate_entity::Kind;
use tidegate_proto::Revision;

use crate::answers::cluster::{ClusterReport, PerNodeLimits, ShownMember};
use crate::answers::timeline::TimelineReport;
use crate::answers::word::Word;
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::cluster::map::RegionSummary;
use crate::console::pages::running_rollout;
use crate::console::parts::units::{self, UNKNOWN, or_unknown, part};
use crate::console::parts::{self, Tone, segment, sentence};
use crate::console::visit::Visit;

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let traffic = visit.recent::<TimelineReport>("/cluster/traffic/timeline?window=60").await?;
    let cluster = visit.get::<ClusterReport>("/cluster").await?;
    let traffic = traffic.as_deref();
    // The nodes that need attention come first.
    let mut nodes: Vec<_> = cluster.nodes.iter().collect();
    nodes.order_by_key(|&node| (node.state == MemberState::Left, is_alive(node), &node.region, &node.node_id));
    let regions = regions(&nodes, &cluster.me, traffic);
    let content = html! {
        (first_step(visit))
        div #cluster .stack data-live {
            @for (tone, sentence) in problems(&cluster, &nodes) { (parts::notice(tone, parts::text(&sentence))) }
            @if let Some(rollout) = &cluster.rollout { (running_rollout::banner(visit, rollout)) }
            (stats(&cluster, regions.len(), traffic))
            section #map .card.flush aria-label="Map" { (map::render(&regions, "Marks grow with the traffic. Lines are round trips from this node.")) }
            section #nodes .card {
                h2 { "Nodes" }
                (table(visit, &nodes, &cluster.me, traffic))
                @if nodes.len() == 1 {
                    p.hint {
                        "This node is alone. To form a cluster, set " code { "cluster_listen" } ", "
                        code { "cluster_seeds" } " and " code { "cluster_secret" } " on each node."
                    }
                }
            }
            @if !cluster.per_node_limits.plugins.is_empty() { (per_node_limits(&cluster.per_node_limits)) }
        }
    };
    Ok(Page::new(Section::Cluster, "Cluster", content).live())
}

/// Leads from an empty gateway to its first service.
fn first_step(visit: &Visit) -> Html {
    const PUBLISH: &str = "/console/config/publish";
    let is_empty =
        visit.handles().ledger.read(|catalog| catalog.count(Kind::SERVICES) + catalog.count(Kind::ROUTES) == 0);
    html! {
        @if is_empty && visit.may_configure() && visit.may_open(PUBLISH) {
            (parts::card("This gateway has no service yet", html! {
                div.stack {
                    p { "Put your app behind an API key and a rate limit, with one form." }
                    div.row { a.button.primary href=(PUBLISH) { "Publish a service" } }
                }
            }))
        }
    }
}

/// Returns the map for another page: without lines, and with a label of that page for each region.
pub(super) async fn labelled_map(
    visit: &Visit,
    caption: &str,
    label_of: impl Fn(&str) -> (Tone, String),
) -> Result<Html, ApiAnswer> {
    let cluster = visit.get::<ClusterReport>("/cluster").await?;
    let mut regions = regions(&Vec::from_iter(&cluster.nodes), &cluster.me, None);
    for region in &mut regions {
        (region.is_own, region.label) = (false, Some(label_of(region.name)));
    }
    Ok(map::render(&regions, caption))
}

/// Removes a node that has ended from the list of members.
pub(crate) async fn remove(visit: &Visit, node: &str) -> Outcome {
    visit.call(Method::DELETE, &format!("/cluster/nodes/{}", segment(node)), None).await.ok()?;
    Ok(Page::redirect("/console").notice(Tone::Good, &format!("The node {node} was removed.")))
}

fn regions<'a>(nodes: &[&'a ShownMember], me: &str, traffic: Option<&TimelineReport>) -> Vec<RegionSummary<'a>> {
    let mut regions = BTreeMap::new();
    for &node in nodes.iter().filter(|node| node.state != MemberState::Left) {
        let new = RegionSummary {
            name: &node.region,
            nodes: 0,
            alive: 0,
            rate: None,
            rtt_ms: None,
            is_own: false,
            label: None,
        };
        let region = regions.entry(&node.region).or_insert(new);
        region.nodes += 1;
        region.alive += u64::from(is_alive(node));
        region.is_own |= node.node_id == me;
        region.rate = region.rate.into_iter().chain(rate(node, traffic)).reduce(|sum, rate| sum + rate);
        region.rtt_ms = region.rtt_ms.into_iter().chain(rtt_ms(node, me)).reduce(f64::min);
    }
    regions.into_values().collect()
}

/// Returns the problems of the cluster, in sentences.
fn problems(cluster: &ClusterReport, nodes: &[&ShownMember]) -> Vec<(Tone, String)> {
    let reported = cluster.problems.iter().map(|problem| (Tone::Bad, sentence(&problem.message)));
    let listed = |words: &str, is_meant: fn(&ShownMember) -> bool| {
        let ids: Vec<_> = nodes.iter().filter(|node| is_meant(node)).map(|node| node.node_id.as_str()).collect();
        (!ids.is_empty()).then(|| format!("{words}: {}.", ids.join(", ")))
    };
    let silent =
        listed("Nothing has arrived from these nodes for some seconds", |node| node.state == MemberState::Suspect);
    let indirect = listed("This node reaches these nodes only through others; check the network", |node| {
        is_alive(node) && node.reachable == Reachability::Indirect
    });
    let degraded =
        cluster.limits.reason.as_ref().map(|reason| format!("Rate limits use estimates for some nodes: {reason}."));
    reported.chain([silent, indirect, degraded].into_iter().flatten().map(|text| (Tone::Warn, text))).collect()
}

fn per_node_limits(limits: &PerNodeLimits) -> Html {
    let rows = html! {
        @for limit in &limits.plugins {
            tr {
                th scope="row" { a href={ "/console/config/plugins/" (limit.id) } { (parts::name(&limit.name)) } }
                td { (parts::text(&limit.scope)) }
                td { (parts::text(&limit.remedy)) }
            }
        }
    };
    html! {
        section #per-node-limits .card {
            h2 { "Limits that count per node" }
            p.hint { "A client gets the whole limit from each node." }
            (parts::table("Limits that count per node", &["Plugin", "Applies to", "To count together"], rows))
            @if limits.has_more { p.hint { "More limits count per node than are listed here." } }
        }
    }
}

fn stats(cluster: &ClusterReport, regions: usize, traffic: Option<&TimelineReport>) -> Html {
    let members = cluster.nodes.iter().filter(|node| node.state != MemberState::Left).count();
    let alive = cluster.nodes.iter().filter(|node| is_alive(node)).count();
    let agreement = match cluster.converged {
        false if cluster.problems.iter().any(|problem| problem.code == CONFIGURATIONS_DIFFER) => "Differs",
        false => "Spreading",
        true if cluster.rollout.is_some() => "In a rollout",
        true => "In sync",
    };
    let rate = or_unknown(traffic.map(|all| part(all.total.requests, all.recorded_s)), units::rate);
    let errors = or_unknown(traffic.map(|all| part(all.total.server_errors, all.total.requests)), units::percent);
    let p50 = or_unknown(traffic.and_then(|all| all.p50_ms), units::millis);
    let p99 = or_unknown(traffic.and_then(|all| all.p99_ms), units::millis);
    html! {
        div #figures .stats {
            (parts::stat("Nodes alive", format!("{alive} of {members}"), format!("In {}", units::counted(regions as u64, "region"))))
            (parts::stat("Configuration", agreement, format!("Revision {}", cluster.revision)))
            (parts::stat("Requests, last minute", rate, format!("{errors} with status 5xx")))
            (parts::stat("Latency, p99", p99, format!("Median {p50}")))
        }
    }
}

fn table(visit: &Visit, nodes: &[&ShownMember], me: &str, traffic: Option<&TimelineReport>) -> Html {
    let newest = nodes.iter().filter(|node| is_alive(node)).map(|node| node.revision).max().unwrap_or_default();
    let has_addresses = !visit.is_anonymous() && nodes.len() > 1;
    let has_buttons = visit.may_write() && nodes.iter().any(|node| has_ended(node));
    let mut columns = vec!["Node", "State", "Region", ">Requests", ">Round trip", ">Revision", "Lag", "Version"];
    columns.extend([has_addresses.then_some("Address"), has_buttons.then_some("Action")].into_iter().flatten());
    let rows = html! {
        @for node in nodes {
            tr id={ "node-" (segment(&node.node_id)) } {
                th.nowrap scope="row" { (parts::name(&node.node_id)) @if node.node_id == me { " " span.tag { "this node" } } }
                td.nowrap { (state_badge(node)) }
                td.nowrap {
                    (parts::name(&node.region))
                    @if let Some(place) = places::find(&node.region) { " " span.muted { (place.city) } }
                }
                td.num { (or_unknown(rate(node, traffic), units::rate)) }
                td.num { (or_unknown(rtt_ms(node, me), units::millis)) }
                td.num { (node.revision) }
                td.nowrap { (lag(node, newest)) }
                td title=[&node.build] { (parts::name(&node.version)) }
                @if has_addresses { td.mono.muted { (parts::name(&node.address)) } }
                @if has_buttons { td { @if has_ended(node) { (remove_button(visit, &node.node_id)) } } }
            }
        }
    };
    parts::table("Nodes", &columns, rows)
}

fn remove_button(visit: &Visit, id: &str) -> Html {
    let question = format!("Remove the node {}? Do this only if it is gone for good.", parts::visible(id));
    html! {
        form method="post" action={ "/console/nodes/" (segment(id)) "/remove" } data-confirm=(question) {
            (visit.csrf_field())
            button.small.danger { "Remove" }
        }
    }
}

fn is_alive(node: &ShownMember) -> bool {
    node.state == MemberState::Alive
}

fn has_ended(node: &ShownMember) -> bool {
    matches!(node.state.known(), Some(MemberState::Dead | MemberState::Left))
}

/// Returns the requests per second of an alive node.
fn rate(node: &ShownMember, traffic: Option<&TimelineReport>) -> Option<f64> {
    let reported = traffic?.nodes.iter().find(|reported| reported.node == node.node_id && is_alive(node))?;
    Some(part(reported.requests, traffic?.recorded_s))
}

fn rtt_ms(node: &ShownMember, me: &str) -> Option<f64> {
    node.rtt_ms.filter(|_| is_alive(node) && node.node_id != me)
}

fn state_badge(node: &ShownMember) -> Html {
    let silence = html! { span.muted { " silent for " (units::span(node.last_heard_ms / 1000)) } };
    match node.state.known() {
        Some(MemberState::Alive) if node.draining => parts::badge(Tone::Warn, "Draining"),
        Some(MemberState::Alive) => parts::badge(Tone::Good, "Alive"),
        Some(MemberState::Suspect) => html! { (parts::badge(Tone::Warn, "Suspect")) (silence) },
        Some(MemberState::Dead) => html! { (parts::badge(Tone::Bad, "Dead")) (silence) },
        Some(MemberState::Left) => parts::badge(Tone::Neutral, "Left"),
        None => html! { (UNKNOWN) },
    }
}

/// Returns how far the node's configuration is behind the newest one.
fn lag(node: &ShownMember, newest: Revision) -> Html {
    match newest.number.saturating_sub(node.revision.number) {
        _ if node.state == MemberState::Left => html! { (UNKNOWN) },
        _ if node.database == Some(Word::Known(DatabaseRelation::Other)) => parts::badge(Tone::Bad, "Other database"),
        _ if node.revision.epoch != newest.epoch && newest.number > 0 => parts::badge(Tone::Warn, "Other epoch"),
        0 => html! { span.muted { "None" } },
        behind => parts::badge(Tone::Warn, &format!("{} behind", units::counted(behind, "change"))),
    }
}
