//! The tables about the requests of a rollout. Each is empty if it has nothing to show, or begins with an empty line.

use tidegate_admin::answers::rollouts::{ChangeEvidence, RolloutView};
use tidegate_cluster::core::rollout::judgement::ChangeVerdict;
use tidegate_proto::rollout::{OutcomeCounts, RolloutState};

use crate::cli::terminal::{printable, table};

/// Maximum number of changes that `awaited` names.
const AWAITED_MAX: usize = 5;

pub(super) fn figures(rollout: &RolloutView) -> String {
    let row = |outcome: &str, old: u64, new: u64| [printable(outcome), old.to_string(), new.to_string()];
    let mut rows = Vec::from_iter(rollout.outcomes.iter().map(|it| row(&it.outcome, it.old, it.new)));

    // An older node has only these.
    let [old, new] = [rollout.guard.old, rollout.guard.new];
    if rows.is_empty() && new.requests > 0 {
        rows.push(row("requests", old.requests, new.requests));
        let counts = old.failures().into_iter().zip(new.failures());
        rows.extend(OutcomeCounts::STATUSES.into_iter().zip(counts).map(|(status, (old, new))| row(status, old, new)));
    }

    if rows.is_empty() {
        return String::new();
    }
    format!("\n{}", table(["OUTCOME", "WITHOUT THE CHANGES", "WITH THEM"], 1, rows))
}

pub(super) fn of_changes(rollout: &RolloutView) -> String {
    let mut text = String::new();
    if rollout.summary.stage.is_some() && !rollout.evidence.is_empty() {
        let rows = rollout.evidence.iter().map(|ChangeEvidence { label, verdict, tried, old, new, .. }| {
            [
                printable(label),
                printable(verdict.as_str()),
                tried.to_string(),
                format!("{} of {}", new.failed, new.requests),
                new.slow.to_string(),
                format!("{} of {}", old.failed, old.requests),
            ]
        });
        text = format!("\n{}", table(["CHANGE", "VERDICT", "TRIED", "FAILED", "SLOW", "FAILED WITHOUT IT"], 2, rows));
    }

    for change in rollout.evidence.iter().filter(|_| rollout.summary.ended_at.is_none()) {
        let Some(caution) = change.caution() else { continue };
        text += &format!("\nNeeds a commit by hand: {}.\n", printable(caution));
        if rollout.summary.state == RolloutState::Draft {
            text += &format!("Or start the rollout with --accept {}/{}\n", printable(&change.kind), change.id);
        }
    }
    text
}

/// Returns what a rollout that has just started waits for beside its time, and how to commit it without that.
pub(super) fn awaited(rollout: &RolloutView) -> String {
    let is_awaited = |it: &&ChangeEvidence| it.caution().is_some() || it.verdict == ChangeVerdict::Untried;
    let awaited = Vec::from_iter(rollout.evidence.iter().filter(is_awaited));
    let Some(first) = awaited.first() else { return String::new() };

    let mut text = String::new();
    for change in awaited.iter().take(AWAITED_MAX) {
        text += &match change.caution() {
            Some(caution) => format!("Waits for a commit by hand: {}.\n", printable(caution)),
            None => format!("Waits for good requests with the change of {}.\n", printable(&change.label)),
        };
    }
    let name = printable(&rollout.summary.name);
    if awaited.len() > AWAITED_MAX {
        text += &format!("'tidegate rollout show {name}' lists all {} such changes.\n", awaited.len());
    }
    format!(
        "{text}To commit without waiting, run 'tidegate rollout commit {name}'. A job can accept a change at the start, \
         as in '--accept {}/{}'.\n",
        printable(&first.kind),
        first.id
    )
}

/// Returns the units that an abort does not take back.
pub(super) fn charged(rollout: &RolloutView) -> String {
    if rollout.summary.state != RolloutState::Aborted || rollout.charged.is_empty() {
        return String::new();
    }

    let rows = rollout.charged.iter().map(|it| [printable(&it.name()), it.requests.to_string(), it.units.to_string()]);
    format!(
        "\nThese units were charged with the changes, and stay. If they are wrong, give the consumers a credit.\n{}",
        table(["CONSUMER", "REQUESTS", "UNITS"], 1, rows)
    )
}
