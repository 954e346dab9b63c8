//! The metrics of rollouts, and of this node's guard.

use tidegate_proto::rollout::RolloutState;
use tidegate_proto::trial::TrialOutcome;

use crate::endpoints::metrics::page::MetricsPage;
use crate::handles::AdminHandles;
use crate::rollouts::{evidence, show};

/// The values of the label `status`, in the order of `TrialOutcome::failures`.
const STATUSES: [&str; 7] = ["5xx", "401_403", "404", "429", "other_4xx", "499", "incomplete"];

pub(super) fn render(page: &mut MetricsPage, handles: &AdminHandles) {
    let all = show::all(handles);
    let in_state = |state| all.iter().filter(move |rollout| rollout.course.state() == state);
    page.gauge("tidegate_rollouts", "Stored rollouts.");
    page.by("state", RolloutState::ALL.map(|state| (state.name(), in_state(state).count())));
    let aborted_ms = in_state(RolloutState::Aborted).filter_map(|rollout| rollout.course.ended_ms()).max();
    page.gauge(
        "tidegate_rollout_last_abort_timestamp_seconds",
        "When a stored rollout was last aborted; 0 if none was.",
    )
    .value(aborted_ms.unwrap_or_default() / 1_000);
    let running = in_state(RolloutState::Running).next_back();
    let stage = running.and_then(|rollout| rollout.course.stage()).map_or(0, |(index, ..)| index + 1);
    page.gauge("tidegate_rollout_stage", "The stage of the running rollout, from 1; 0 if none runs.").value(stage);
    page.gauge("tidegate_rollout_percent", "The share of this node's clients that get the changes of a rollout.")
        .value(handles.live.load().map_or(0, |snapshot| snapshot.trial_percent()));
    let requests = running.map(|rollout| evidence::own(handles, rollout.id).all).unwrap_or_default();
    let sides = [("old", &requests.old), ("new", &requests.new)];
    page.gauge("tidegate_rollout_guard_requests", "Requests that this node's guard compares in the running rollout.");
    page.by("configuration", sides.map(|(side, counts)| (side, counts.ended())));
    page.gauge("tidegate_rollout_guard_failures", "Those of these requests that have failed.");
    for (side, counts) in sides {
        for (status, failures) in STATUSES.into_iter().zip(TrialOutcome::failures().map(|outcome| counts.of(outcome))) {
            page.sample(&format!("configuration=\"{side}\",status=\"{status}\""), failures);
        }
    }
}
