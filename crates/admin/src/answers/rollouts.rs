//! The answers about rollouts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_proto::rollout::{GuardFigures, RolloutStage, RolloutState};
use uuid::Uuid;

use crate::answers::history::ShownChange;
use crate::answers::proto_schemas::{GuardFiguresSchema, RolloutStageSchema};
use crate::answers::word::{Vocabulary, Word};

/// The answer to `GET /rollouts`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RolloutList {
    /// The rollouts.
    pub data: Vec<RolloutSummary>,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
}

/// What a node can show of a rollout without asking its peers.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct RolloutSummary {
    /// The id of the rollout.
    pub id: Uuid,
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: Word<RolloutState>,
    /// Why it was aborted. For a single rollout also what its stage waits for.
    pub reason: Option<String>,
    /// Who has created it.
    pub actor: String,
    /// When it was created, in Unix seconds.
    pub created_at: u64,
    /// When it was committed or aborted.
    pub ended_at: Option<u64>,
    /// The number of entities that it changes.
    pub change_count: usize,
    /// Empty before the start.
    #[schemars(with = "Vec<RolloutStageSchema>")]
    pub stages: Vec<RolloutStage>,
    /// The number of the current or last stage, from 1.
    pub stage: Option<usize>,
    /// When that stage began.
    pub stage_started_at: Option<u64>,
}

/// The answer to `GET /rollouts/{name}`, and to the calls that change a rollout.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Rollout")]
#[non_exhaustive]
pub struct RolloutView {
    #[serde(flatten)]
    pub summary: RolloutSummary,
    /// Whether the stage needs more than time to end.
    pub waiting: bool,
    /// The sum over all nodes. After the end, the figures that have led to it.
    #[schemars(with = "GuardFiguresSchema")]
    pub guard: GuardFigures,
    /// The nodes that have answered, while it runs.
    pub nodes: Vec<RolloutNodeView>,
    /// The nodes that have not. After an abort, those that may still serve the changes.
    pub missing: Vec<String>,
    /// The changes that the token may see.
    pub changes: Vec<ShownChange>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "RolloutNode")]
#[non_exhaustive]
pub struct RolloutNodeView {
    /// The id of the node.
    pub node: String,
    /// Its region.
    pub region: String,
    /// The share of its clients that get the changes; 0 outside of the stage.
    pub percent: u8,
    /// The figures of its guard.
    #[schemars(with = "GuardFiguresSchema")]
    pub guard: GuardFigures,
}

impl Vocabulary for RolloutState {
    const KNOWN: &[Self] = &Self::ALL;

    fn word(self) -> &'static str {
        self.name()
    }
}
