//! The course of a started rollout: its stages, the regions on the map, and the figures of the guard.

use maud::{Html, html};
use tidegate_base::clock::unix_s;
use tidegate_proto::rollout::RolloutState;

use crate::answers::rollouts::{ComparedRequests, RolloutView};
use crate::console::pages::cluster;
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// The rise of a share of failures that is pointed out. The guard decides by more than that.
const NOTABLE_RISE: f64 = 0.05;

/// Returns the map; nothing for a visitor who may not see the cluster.
pub(super) async fn map(visit: &Visit, rollout: &RolloutView) -> Html {
    let caption = "Which clients get the changes, and how many of their requests fail.";
    let map = cluster::labelled_map(visit, caption, |region| in_region(rollout, region)).await;
    html! { @if let Ok(map) = map { section #map .card.flush aria-label="Map" { (map) } } }
}

pub(super) fn stages(rollout: &RolloutView) -> Html {
    let summary = &rollout.summary;
    let current = summary.stage.unwrap_or(1);
    let lasted_s = unix_s().unsigned_abs().saturating_sub(summary.stage_started_at.unwrap_or_default());
    let rows = html! {
        @for (number, stage) in (1_usize..).zip(&summary.stages) {
            @let left_s = u64::from(stage.seconds).saturating_sub(lasted_s);
            tr {
                th scope="row" {
                    (number) ". "
                    @if stage.regions.is_empty() { "All regions" } @else { (parts::text(&stage.regions.join(", "))) }
                }
                td.num { (stage.percent) " %" }
                td.num { (units::span(stage.seconds.into())) }
                td {
                    @match summary.state.known() {
                        _ if number < current => { (parts::badge(Tone::Good, "Passed")) }
                        Some(RolloutState::Running) if number > current => { span.muted { "To come" } }
                        _ if number > current => { span.muted { "Not run" } }
                        Some(RolloutState::Aborted) => { (parts::badge(Tone::Bad, "Aborted")) }
                        Some(RolloutState::Committed) => { (parts::badge(Tone::Good, "Committed")) }
                        _ if left_s == 0 => { (parts::badge(Tone::Warn, "Waiting")) }
                        _ => { (parts::badge(Tone::Warn, &format!("{} left", units::span(left_s)))) }
                    }
                }
            }
        }
    };
    html! { section #stages .card { h2 { "Stages" } (parts::table("Stages", &["Regions", ">Clients", ">Time", "State"], rows)) } }
}

pub(super) fn guard(rollout: &RolloutView) -> Html {
    let rows = html! {
        @if let Some((all, outcomes)) = rollout.outcomes.split_first() {
            tr {
                th scope="row" { "Requests" }
                @for count in [all.old, all.new] { td.num { (units::count(count)) } }
            }
            @for outcome in outcomes {
                tr {
                    th.nowrap scope="row" { (parts::text(&outcome.outcome)) }
                    td.num { (share(outcome.old, all.old)) }
                    td.num { (new_share([outcome.old, outcome.new], [all.old, all.new])) }
                }
            }
        }
    };
    html! {
        section #guard .card {
            h2 { "Guard" }
            @if !rollout.outcomes.is_empty() {
                (parts::table("Requests that the guard compares", &["Outcome", ">Without changes", ">With them"], rows))
            } @else if rollout.summary.state == RolloutState::Running {
                p.muted { "No request has been served with the changes yet." }
            } @else {
                p.muted { "The rollout has ended without figures of the guard." }
            }
        }
    }
}

/// Returns the label of a region on the map.
fn in_region(rollout: &RolloutView, region: &str) -> (Tone, String) {
    let summary = &rollout.summary;
    let stage = summary.stage.and_then(|number| summary.stages.get(number.checked_sub(1)?));
    match (summary.state.known(), stage.filter(|stage| stage.includes(region))) {
        (Some(RolloutState::Committed), _) => (Tone::Good, "all clients".to_owned()),
        (Some(RolloutState::Aborted), Some(_)) => (Tone::Bad, "taken back".to_owned()),
        (Some(RolloutState::Running), Some(stage)) => {
            let sums = |count: fn(ComparedRequests) -> u64| {
                let nodes = rollout.nodes.iter().filter(|node| node.region == region);
                nodes.fold([0, 0], |[old, new], node| {
                    [count(node.old).saturating_add(old), count(node.new).saturating_add(new)]
                })
            };
            let requests = sums(|it| it.requests);
            let slow = sums(|it| it.slow);
            let failed = sums(|it| it.failed);
            let (tone, [_, count], word) = match [failed, slow].map(|counts| has_risen(counts, requests)) {
                [true, _] => (Tone::Warn, failed, "failed"),
                [false, true] => (Tone::Warn, slow, "slow"),
                [false, false] => (Tone::Good, failed, "failed"),
            };
            let [count, requests] = [count, requests[1]].map(units::count);
            (tone, format!("{} % of clients · {count} of {requests} {word}", stage.percent))
        }
        _ => (Tone::Neutral, "unchanged".to_owned()),
    }
}

pub(super) fn share(count: u64, requests: u64) -> String {
    format!("{} ({})", units::count(count), units::percent(part(count, requests)))
}

/// Returns the share with the changes, which is pointed out if it has risen. Both pairs begin with the old number.
pub(super) fn new_share(counts: [u64; 2], requests: [u64; 2]) -> Html {
    let text = share(counts[1], requests[1]);
    html! { @if has_risen(counts, requests) { (parts::badge(Tone::Warn, &text)) } @else { (text) } }
}

fn has_risen([old, new]: [u64; 2], [old_requests, new_requests]: [u64; 2]) -> bool {
    part(new, new_requests) > part(old, old_requests) + NOTABLE_RISE
}
