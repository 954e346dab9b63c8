//! The answers of `GET /rollouts` and `GET /rollouts/{name}`.

use serde::Serialize;
use tidegate_proto::rollout::{GuardFigures, RolloutStage, RolloutState};
use uuid::Uuid;

use crate::history::shown::ShownChange;

/// The answer of `GET /rollouts`: the newest rollout comes first.
#[derive(Serialize)]
pub(crate) struct RolloutList {
    pub data: Vec<RolloutSummary>,
    /// Always `None`, because there are few rollouts.
    pub next: Option<String>,
}

/// What a node knows about a rollout without asking its peers. Times are Unix seconds.
#[derive(Serialize)]
pub(crate) struct RolloutSummary {
    pub id: Uuid,
    pub name: String,
    pub state: RolloutState,
    /// Why the rollout was aborted. In a `RolloutView` also what its stage waits for.
    pub reason: Option<String>,
    /// Who has created the rollout.
    pub actor: String,
    pub created_at: u64,
    pub ended_at: Option<u64>,
    pub change_count: usize,
    /// Empty before the start.
    pub stages: Vec<RolloutStage>,
    /// The number of the current or last stage, from 1.
    pub stage: Option<usize>,
    pub stage_started_at: Option<u64>,
}

/// The answer of `GET /rollouts/{name}`, and of the calls that change a rollout.
#[derive(Serialize)]
pub(crate) struct RolloutView {
    #[serde(flatten)]
    pub summary: RolloutSummary,
    /// Whether the stage needs more than time to end; `reason` says what.
    pub waiting: bool,
    /// The sum over `nodes`. After the end, the figures that have led to it.
    pub guard: GuardFigures,
    /// The nodes that have answered; empty unless the rollout runs.
    pub nodes: Vec<RolloutNodeView>,
    /// Ids of the nodes that did not answer.
    pub missing: Vec<String>,
    pub changes: Vec<ShownChange>,
}

#[derive(Serialize)]
pub(crate) struct RolloutNodeView {
    pub node: String,
    pub region: String,
    /// The share of its clients that the node serves with the changes; 0 outside of the stage.
    pub percent: u8,
    pub guard: GuardFigures,
}
