//! The course of a started rollout: its stages, the regions on the map, and the figures of the guard.

use maud::{Markup, html};
use tidegate_base::clock::unix_s;
use tidegate_proto::rollout::{GuardFigures, OutcomeCounts, RolloutState};

use crate::answers::rollouts::RolloutView;
use crate::console::pages::cluster;
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// The rise of a share of failures that is pointed out. The guard decides by more than that.
const NOTABLE_RISE: f64 = 0.05;

/// Returns the map; nothing for a visitor who may not see the cluster.
pub(super) async fn map(visit: &Visit, rollout: &RolloutView) -> Markup {
    let caption = "Which clients get the changes, and how many of their requests fail.";
    let map = cluster::labelled_map(visit, caption, |region| in_region(rollout, region)).await;
    html! { @if let Ok(map) = map { section #map .card.flush aria-label="Map" { (map) } } }
}

pub(super) fn stages(rollout: &RolloutView) -> Markup {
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

pub(super) fn guard(rollout: &RolloutView) -> Markup {
    let old = &rollout.guard.old;
    let new = &rollout.guard.new;
    let rows = html! {
        tr {
            th scope="row" { "Requests" }
            @for counts in [old, new] { td.num { (units::count(counts.requests)) } }
        }
        @for (status, name) in OutcomeCounts::STATUSES.into_iter().enumerate() {
            tr {
                th.nowrap scope="row" { (name) }
                @for counts in [old, new] {
                    @let text = format!("{} ({})", units::count(counts.failures()[status]), units::percent(share(counts, status)));
                    td.num {
                        @if has_risen(old, counts, status) { (parts::badge(Tone::Warn, &text)) } @else { (text) }
                    }
                }
            }
        }
    };
    html! {
        section #guard .card {
            h2 { "Guard" }
            @if new.requests > 0 {
                (parts::table("Requests that the guard compares", &["Status", ">Without changes", ">With them"], rows))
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
            let guards = rollout.nodes.iter().filter(|node| node.region == region).map(|node| node.guard);
            let GuardFigures { old, new } = guards.fold(GuardFigures::default(), GuardFigures::plus);
            let failed = units::count(new.failures().into_iter().fold(0, u64::saturating_add));
            let tone = if (0..OutcomeCounts::STATUSES.len()).any(|status| has_risen(&old, &new, status)) {
                Tone::Warn
            } else {
                Tone::Good
            };
            (tone, format!("{} % of clients · {failed} of {} failed", stage.percent, units::count(new.requests)))
        }
        _ => (Tone::Neutral, "unchanged".to_owned()),
    }
}

/// `status` is an index of `OutcomeCounts::STATUSES`.
fn share(counts: &OutcomeCounts, status: usize) -> f64 {
    part(counts.failures()[status], counts.requests)
}

fn has_risen(old: &OutcomeCounts, new: &OutcomeCounts, status: usize) -> bool {
    share(new, status) > share(old, status) + NOTABLE_RISE
}
