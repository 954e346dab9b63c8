//! What the stages have shown about each change, and what an aborted rollout has cost the customers.

use maud::{Html, html};
use tidegate_cluster::core::rollout::judgement::ChangeVerdict;
use tidegate_proto::rollout::RolloutState;

use crate::answers::rollouts::{ChangeEvidence, RolloutView};
use crate::console::pages::rollouts::course::{new_share, share};
use crate::console::parts::{self, Tone, units};

/// Maximum number of rows in each table.
const ROWS_MAX: usize = 50;

pub(super) fn of_changes(rollout: &RolloutView) -> Html {
    let rows = html! {
        @for change @ ChangeEvidence { old, new, .. } in rollout.evidence.iter().take(ROWS_MAX) {
            @let requests = [old.requests, new.requests];
            tr {
                th scope="row" { (parts::text(&change.label)) }
                td title=[&change.reason] { (badge(change)) }
                td.num { (units::count(change.tried)) }
                td.num { (new_share([old.failed, new.failed], requests)) }
                td.num { (new_share([old.slow, new.slow], requests)) }
                td.num.muted { (share(old.failed, old.requests)) }
            }
        }
    };
    let columns = ["Change", "Verdict", ">Good requests", ">Failed", ">Slow", ">Failed without it"];
    html! {
        @if !rollout.evidence.is_empty() {
            section #evidence .card {
                h2 { "Evidence" }
                (parts::table("What the last stage has shown about each change", &columns, rows))
                (rest(rollout.evidence.len(), "change"))
            }
        }
    }
}

/// Names the changes that no number of requests lets pass, except for the one in the rollout's own reason.
pub(super) fn cautions(rollout: &RolloutView) -> Html {
    let summary = &rollout.summary;
    let reasons = rollout.evidence.iter().filter_map(ChangeEvidence::caution);
    let is_news =
        |reason: &&str| summary.ended_at.is_none() && summary.reason.as_ref().is_none_or(|it| !it.contains(reason));
    html! {
        @for reason in reasons.filter(is_news).take(ROWS_MAX) { (parts::notice(Tone::Warn, parts::text(&parts::sentence(reason)))) }
    }
}

pub(super) fn charged(rollout: &RolloutView) -> Html {
    let rows = html! {
        @for row in rollout.charged.iter().take(ROWS_MAX) {
            tr {
                th scope="row" { (parts::name(&row.name())) }
                @for count in [row.requests, row.units] { td.num { (units::count(count)) } }
            }
        }
    };
    html! {
        @if rollout.summary.state == RolloutState::Aborted && !rollout.charged.is_empty() {
            section #charged .card {
                h2 { "Charged with the changes" }
                p.hint { "These units stay in quotas and statements. If they are wrong, give the consumers a credit." }
                (parts::table("Units by consumer", &["Consumer", ">Requests", ">Units"], rows))
                (rest(rollout.charged.len(), "consumer"))
            }
        }
    }
}

fn badge(change: &ChangeEvidence) -> Html {
    let (tone, text) = match change.verdict.known() {
        Some(ChangeVerdict::Opening) => (Tone::Bad, "May open access"),
        Some(ChangeVerdict::Doubtful) => (Tone::Warn, "Doubtful"),
        Some(ChangeVerdict::Untried) => (Tone::Warn, "Too few requests"),
        Some(ChangeVerdict::Untriable) => (Tone::Warn, "No stage can try it"),
        Some(ChangeVerdict::Accepted) => (Tone::Neutral, "Accepted"),
        Some(ChangeVerdict::Passed) => (Tone::Good, "Passed"),
        Some(_) | None => (Tone::Neutral, change.verdict.as_str()),
    };
    parts::badge(tone, text)
}

fn rest(count: usize, noun: &str) -> Html {
    html! {
        @if count > ROWS_MAX { p.muted { code { "tidegate rollout show" } " lists all " (units::counted(count as u64, noun)) "." } }
    }
}
