//! The answers about rollouts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_cluster::core::rollout::judgement::ChangeVerdict;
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
    /// What the current or last stage has shown about each of `changes`, the most urgent first.
    pub evidence: Vec<ChangeEvidence>,
    /// The requests of `guard` that have failed in each way, and those that were slow.
    pub outcomes: Vec<ComparedOutcome>,
    /// What `quota` and `metering` have charged for requests that met a change, the most first. An abort refunds nothing.
    pub charged: Vec<ChargedConsumer>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ChangeEvidence {
    /// The kind of the changed entity.
    pub kind: String,
    /// Its id.
    pub id: Uuid,
    /// The entity in words.
    pub label: String,
    /// A rollout commits by itself only if all are `passed` or `accepted`.
    pub verdict: Word<ChangeVerdict>,
    /// The reason for any other verdict.
    pub reason: Option<String>,
    /// The good requests on which the change has acted.
    pub tried: u64,
    /// The requests that it concerns, without the changes.
    pub old: ComparedRequests,
    /// Those with the changes.
    pub new: ComparedRequests,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ComparedRequests {
    /// Those that have begun.
    pub requests: u64,
    /// Those that have ended without a complete response below 400.
    pub failed: u64,
    /// Those that took over 0.75 s, or still run after that time.
    pub slow: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ComparedOutcome {
    /// The outcome in words. The first one, `requests`, counts all that have begun.
    pub outcome: String,
    /// Its number without the changes.
    pub old: u64,
    /// Its number with them.
    pub new: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ChargedConsumer {
    /// The id of the consumer. Null for all others: those beyond the first 1,000, and those that the token may not see.
    pub consumer: Option<Uuid>,
    /// Its name.
    pub username: Option<String>,
    /// The charged requests.
    pub requests: u64,
    /// Their units.
    pub units: u64,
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
    /// All its requests without the changes.
    pub old: ComparedRequests,
    /// Those with the changes.
    pub new: ComparedRequests,
}

impl ChangeEvidence {
    /// Returns the reason if no number of requests lets the change pass.
    pub fn caution(&self) -> Option<&str> {
        self.reason
            .as_deref()
            .filter(|_| self.verdict == ChangeVerdict::Opening || self.verdict == ChangeVerdict::Untriable)
    }
}

impl ChargedConsumer {
    pub fn name(&self) -> String {
        self.username.clone().or(self.consumer.map(|id| id.to_string())).unwrap_or_else(|| "(others)".to_owned())
    }
}

impl Vocabulary for ChangeVerdict {
    const KNOWN: &[Self] = &Self::ALL;

    fn word(self) -> &'static str {
        self.name()
    }
}

impl Vocabulary for RolloutState {
    const KNOWN: &[Self] = &Self::ALL;

    fn word(self) -> &'static str {
        self.name()
    }
}
