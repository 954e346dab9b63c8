//! The cluster page: what is wrong, where the nodes are, and whether they agree.
//!
//! It waits for no other node, so it opens at once when some are far away or have just failed.

mod map;
mod places;

use std::collections::BTreeMap;

use http::Method;
use maud::{Markup, html};
use serde_json::Value;

use crate::console::page::{Outcome, Page, Section};
use crate::console::pages::cluster::map::RegionSummary;
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, items, number, segment, string};
use crate::console::visit::Visit;

/// Stands for a figure that is not known.
const UNKNOWN: &str = "–";

/// A member of `GET /cluster`, with its traffic.
struct ClusterNode<'a> {
    id: &'a str,
    region: &'a str,
    state: &'a str,
    is_own: bool,
    /// Epoch and number.
    revision: (u64, u64),
    /// Requests per second in the last minute.
    rate: Option<f64>,
    shown: &'a Value,
}

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let traffic = visit.recent("/cluster/traffic/timeline?window=60").await;
    let cluster = visit.get("/cluster").await?;
    let nodes = nodes(&cluster, traffic.as_deref());
    let regions = regions(&nodes);
    let content = html! {
        div #cluster .stack data-live {
            @for (tone, sentence) in problems(&cluster, &nodes) { (parts::notice(tone, parts::text(&sentence))) }
            (stats(&cluster, &nodes, regions.len(), traffic.as_deref()))
            section #map .card.flush aria-label="Map" { (map::render(&regions)) }
            section #nodes .card {
                h2 { "Nodes" }
                (table(visit, &nodes))
                @if nodes.len() == 1 {
                    p.hint {
                        "This node is alone. To form a cluster, set " code { "cluster_listen" } ", "
                        code { "cluster_seeds" } " and " code { "cluster_secret" } " on each node."
                    }
                }
            }
        }
    };
    Ok(Page::new(Section::Cluster, "Cluster", content).live())
}

/// Removes a node that has ended from the list of members.
pub(crate) async fn remove(visit: &Visit, node: &str) -> Outcome {
    visit.call(Method::DELETE, &format!("/cluster/nodes/{}", segment(node)), None).await.ok()?;
    Ok(Page::redirect("/console").notice(Tone::Good, &format!("The node {node} was removed.")))
}

/// Returns the nodes: those that need attention first, and then by region.
fn nodes<'a>(cluster: &'a Value, traffic: Option<&Value>) -> Vec<ClusterNode<'a>> {
    let rate_of = |id: &str| {
        let reported = items(&traffic?["nodes"]).iter().find(|node| node["node"] == id)?;
        Some(part(number(&reported["requests"]), number(&traffic?["recorded_s"])))
    };
    let node = |shown: &'a Value| ClusterNode {
        id: string(&shown["node_id"]),
        region: string(&shown["region"]),
        state: string(&shown["state"]),
        is_own: shown["node_id"] == cluster["self"],
        revision: (number(&shown["revision"]["epoch"]), number(&shown["revision"]["number"])),
        rate: rate_of(string(&shown["node_id"])).filter(|_| shown["state"] == "alive"),
        shown,
    };
    let mut nodes: Vec<_> = items(&cluster["nodes"]).iter().map(node).collect();
    nodes.sort_by_key(|node| (node.state == "left", node.is_alive(), node.region, node.id));
    nodes
}

fn regions<'a>(nodes: &[ClusterNode<'a>]) -> Vec<RegionSummary<'a>> {
    let mut regions = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.state != "left") {
        let new = RegionSummary { name: node.region, nodes: 0, alive: 0, rate: None, rtt_ms: None, is_own: false };
        let region = regions.entry(node.region).or_insert(new);
        region.nodes += 1;
        region.alive += u64::from(node.is_alive());
        region.is_own |= node.is_own;
        region.rate = region.rate.into_iter().chain(node.rate).reduce(|sum, rate| sum + rate);
        region.rtt_ms = region.rtt_ms.into_iter().chain(node.rtt_ms()).reduce(f64::min);
    }
    regions.into_values().collect()
}

/// Returns what an operator should know, in sentences.
fn problems(cluster: &Value, nodes: &[ClusterNode<'_>]) -> Vec<(Tone, String)> {
    let reported = items(&cluster["problems"]).iter().map(|problem| (Tone::Bad, sentence(string(&problem["message"]))));
    let listed = |words: &str, is_meant: fn(&ClusterNode<'_>) -> bool| {
        let ids: Vec<_> = nodes.iter().filter(|node| is_meant(node)).map(|node| node.id).collect();
        (!ids.is_empty()).then(|| format!("{words}: {}.", ids.join(", ")))
    };
    let silent = listed("Nothing has arrived from these nodes for some seconds", |node| node.state == "suspect");
    let indirect = listed("This node reaches these nodes only through others; check the network", |node| {
        node.is_alive() && node.shown["reachable"] == "indirect"
    });
    let degraded = cluster["limits"]["reason"].as_str();
    let degraded = degraded.map(|reason| format!("Rate limits use estimates for some nodes: {reason}."));
    reported.chain([silent, indirect, degraded].into_iter().flatten().map(|text| (Tone::Warn, text))).collect()
}

/// Turns a message of the Admin API into a sentence.
fn sentence(message: &str) -> String {
    let mut characters = message.trim_end_matches('.').chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).chain(['.']).collect()
}

fn stats(cluster: &Value, nodes: &[ClusterNode<'_>], regions: usize, traffic: Option<&Value>) -> Markup {
    let members = nodes.iter().filter(|node| node.state != "left").count();
    let alive = nodes.iter().filter(|node| node.is_alive()).count();
    let agreement = if cluster["converged"] == true { "In sync" } else { "Spreading" };
    let revision = format!("Revision {}.{}", cluster["revision"]["epoch"], cluster["revision"]["number"]);
    let figure = |of: fn(&Value) -> Option<String>| traffic.and_then(of).unwrap_or_else(|| UNKNOWN.to_owned());
    let rate = figure(|all| Some(units::rate(part(number(&all["total"]["requests"]), number(&all["recorded_s"])))));
    let errors = figure(|all| {
        Some(units::percent(part(number(&all["total"]["server_errors"]), number(&all["total"]["requests"]))))
    });
    let [p50, p99] = [
        figure(|all| all["p50_ms"].as_f64().map(units::millis)),
        figure(|all| all["p99_ms"].as_f64().map(units::millis)),
    ];
    html! {
        div #figures .stats {
            (parts::stat("Nodes alive", format!("{alive} of {members}"), format!("In {}", units::counted(regions as u64, "region"))))
            (parts::stat("Configuration", agreement, revision))
            (parts::stat("Requests, last minute", rate, format!("{errors} with status 5xx")))
            (parts::stat("Latency, p99", p99, format!("Median {p50}")))
        }
    }
}

fn table(visit: &Visit, nodes: &[ClusterNode<'_>]) -> Markup {
    let newest = nodes.iter().filter(|node| node.is_alive()).map(|node| node.revision).max().unwrap_or_default();
    let has_addresses = !visit.is_anonymous() && nodes.len() > 1;
    let has_buttons = visit.may_write() && nodes.iter().any(ClusterNode::has_ended);
    let mut columns = vec!["Node", "State", "Region", ">Requests", ">Round trip", ">Revision", "Lag", "Version"];
    columns.extend([has_addresses.then_some("Address"), has_buttons.then_some("Action")].into_iter().flatten());
    let rows = html! {
        @for node in nodes {
            tr id={ "node-" (segment(node.id)) } {
                th.nowrap scope="row" { (parts::name(node.id)) @if node.is_own { " " span.tag { "this node" } } }
                td.nowrap { (node.state_badge()) }
                td.nowrap {
                    (parts::name(node.region))
                    @if let Some(place) = places::find(node.region) { " " span.muted { (place.city) } }
                }
                td.num { (node.rate.map(units::rate).as_deref().unwrap_or(UNKNOWN)) }
                td.num { (node.rtt_ms().map(units::millis).as_deref().unwrap_or(UNKNOWN)) }
                td.num { (node.revision.0) "." (node.revision.1) }
                td.nowrap { (node.lag(newest)) }
                td title=[node.shown["build"].as_str()] { (parts::name(string(&node.shown["version"]))) }
                @if has_addresses { td.mono.muted { (parts::name(string(&node.shown["address"]))) } }
                @if has_buttons { td { @if node.has_ended() { (remove_button(visit, node.id)) } } }
            }
        }
    };
    parts::table("Nodes", &columns, rows)
}

fn remove_button(visit: &Visit, id: &str) -> Markup {
    let question = format!("Remove the node {}? Do this only if it is gone for good.", parts::visible(id));
    html! {
        form method="post" action={ "/console/nodes/" (segment(id)) "/remove" } data-confirm=(question) {
            (visit.csrf_field())
            button.small.danger { "Remove" }
        }
    }
}

impl ClusterNode<'_> {
    fn is_alive(&self) -> bool {
        self.state == "alive"
    }

    fn has_ended(&self) -> bool {
        matches!(self.state, "dead" | "left")
    }

    fn rtt_ms(&self) -> Option<f64> {
        self.shown["rtt_ms"].as_f64().filter(|_| self.is_alive() && !self.is_own)
    }

    fn state_badge(&self) -> Markup {
        let silence = units::span(number(&self.shown["last_heard_ms"]) / 1000);
        match self.state {
            "alive" if self.shown["draining"] == true => parts::badge(Tone::Warn, "Draining"),
            "alive" => parts::badge(Tone::Good, "Alive"),
            "suspect" => html! { (parts::badge(Tone::Warn, "Suspect")) span.muted { " silent for " (silence) } },
            "dead" => html! { (parts::badge(Tone::Bad, "Dead")) span.muted { " silent for " (silence) } },
            _ => parts::badge(Tone::Neutral, "Left"),
        }
    }

    /// Returns how far the node's configuration is behind the newest one.
    fn lag(&self, (epoch, number): (u64, u64)) -> Markup {
        match number.saturating_sub(self.revision.1) {
            _ if self.state == "left" => html! { (UNKNOWN) },
            _ if self.shown["database"] == "other" => parts::badge(Tone::Bad, "Other database"),
            _ if self.revision.0 != epoch && number > 0 => parts::badge(Tone::Warn, "Other epoch"),
            0 => html! { span.muted { "None" } },
            behind => parts::badge(Tone::Warn, &format!("{} behind", units::counted(behind, "change"))),
        }
    }
}
