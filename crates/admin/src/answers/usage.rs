//! The answers about the usage of limits, and about credits.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::answers::shared::EntityId;
use crate::answers::word::{Vocabulary, Word};

/// The answer to `GET /usage`, to a reset and to a credit.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Usage")]
#[non_exhaustive]
pub struct ConsumptionList {
    /// One element for each counter.
    pub data: Vec<ConsumptionRow>,
    /// The nodes that did not answer; their requests may not be included.
    pub missing: Vec<String>,
    /// In the answer to a credit: its id.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Uuid")]
    pub id: Option<Uuid>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "UsageOfLimit")]
#[non_exhaustive]
pub struct ConsumptionRow {
    /// The plugin entity with the limit.
    pub plugin: CountingPlugin,
    /// The route of the plugin entity.
    pub route: Option<EntityId>,
    /// The service of the plugin entity.
    pub service: Option<EntityId>,
    /// What the counted requests have in common; several attributes are joined by `+`.
    pub limit_by: String,
    /// The values of these attributes; of a header only the first characters.
    pub identifier: String,
    /// The subject of the identity provider's user whose id is in `identifier`; absent if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub user: Option<String>,
    /// What `response-ratelimiting` counts, or the name of a limit of `quota`.
    pub unit: Option<String>,
    /// With `local`, the numbers are of the busiest node.
    pub policy: Word<Consistency>,
    /// Whether the limit is in shadow mode, and refuses nothing.
    pub shadow: bool,
    /// Whether the limit is soft: requests above it pass as overage.
    pub soft: bool,
    /// Such as `month` or `30s sliding`; null for requests in progress.
    pub period: Option<String>,
    /// Start of the current window in Unix seconds.
    pub window_start: Option<u64>,
    /// End of the current window in Unix seconds.
    pub window_end: Option<u64>,
    /// The configured limit.
    pub limit: u64,
    /// The admitted requests or units, without corrections.
    pub counted: u64,
    /// The refused requests that count in a sliding window.
    pub penalty: u64,
    /// The amount that credits and resets have given back.
    pub credit: u64,
    /// The units that running requests hold, and that are not counted yet.
    pub held: u64,
    /// The unspent permits of a strict limit that none of the answering nodes has.
    pub absent: u64,
    /// What further requests can take: `limit` plus `credit`, minus `counted`, `penalty`, `held` and `absent`.
    #[schemars(with = "u64")]
    pub free: Option<u64>,
    /// `counted` plus `penalty` minus `credit`, but at least 0. For a strict limit, `limit` minus `remaining`.
    pub used: u64,
    /// The number of requests or units that are still allowed. Unless the limit is strict, it includes `held`.
    pub remaining: u64,
    /// The requests in the queues of `concurrency-limiting`.
    pub waiting: Option<u64>,
    /// `used` of each node, if the policy is `local`.
    pub nodes: Option<BTreeMap<String, u64>>,
    /// The room that a request needs on the dearest selected route; for an LLM budget, what the latest call needed. Null
    /// if that is unknown, and after a correction.
    pub cost: Option<u64>,
    /// The nodes on which the limit would refuse such a request now; null after a correction.
    pub refused_on: Option<Vec<String>>,
}

impl ConsumptionRow {
    /// Returns the use that people are shown: all that counts against the limit and its credits.
    pub fn spent(&self) -> u64 {
        self.counted.saturating_add(self.penalty)
    }

    /// Returns the room that people are shown. A node before 0.6.0 sends no `free`.
    pub fn room(&self) -> u64 {
        self.free.unwrap_or(self.remaining)
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct CountingPlugin {
    /// The id of the entity.
    pub id: Uuid,
    /// The name of the plugin.
    pub name: Box<str>,
    /// The name of the entity.
    pub instance_name: Option<String>,
    /// The condition under which a request counts, if the entity has one and the token may read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub condition: Option<String>,
}

/// The answer to `GET /usage/credits`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub(crate) struct CreditPage {
    /// The credits, the newest first.
    pub data: Vec<CreditRow>,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Credit")]
#[non_exhaustive]
pub struct CreditRow {
    /// The id of the credit.
    pub id: Uuid,
    /// The number of further requests or units.
    pub amount: u64,
    /// Only an `active` credit has an effect. `detached`: it was imported into a cluster with other counters.
    pub state: Word<CreditState>,
    /// When the credit was given, in Unix seconds; null if its node did not record that.
    pub created_at: Option<u64>,
    /// The hash that identifies the counter on all nodes.
    pub key: String,
    /// Start of the window in Unix seconds.
    pub window_start: u64,
    /// The subject of the identity provider's user whose id is in `identifier`; absent if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub user: Option<String>,
    #[serde(flatten)]
    pub counter: CreditedCounter,
}

/// The counter of a credit, as `/usage` showed it. Stored records contain it; those of version 0.2.0 do not.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct CreditedCounter {
    /// The plugin entity with the limit.
    pub plugin: Option<EntityId>,
    /// What the counted requests have in common.
    pub limit_by: Option<String>,
    /// The client, as `/usage` showed it.
    pub identifier: Option<String>,
    /// What is counted, if not requests, or the name of a limit of `quota`.
    pub unit: Option<String>,
    /// Such as `month` or `30s sliding`.
    pub period: Option<String>,
    /// End of the window in Unix seconds.
    pub window_end: Option<u64>,
}

/// The answer to `POST /erasures`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Erasure")]
#[non_exhaustive]
pub struct ErasureReport {
    /// The ids of the customers, under which their usage stays.
    pub erased: Vec<Uuid>,
    /// Those of them whose consumers still existed.
    pub deleted: Vec<Uuid>,
    /// Set if only the usage can have this id, which is not checked.
    pub warning: Option<String>,
}

/// Whether a credit has an effect, or why it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CreditState {
    Active,
    Revoked,
    Ended,
    Detached,
}

impl Vocabulary for CreditState {
    const KNOWN: &[Self] = &[Self::Active, Self::Revoked, Self::Ended, Self::Detached];

    fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Revoked => "revoked",
            Self::Ended => "ended",
            Self::Detached => "detached",
        }
    }
}
