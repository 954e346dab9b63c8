//! The answers about the fullest rate-limit counters.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::answers::shared::EntityId;
use crate::answers::word::{Vocabulary, Word};

/// The answer to `POST /cluster/strict/reclaim`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ReclaimReport {
    /// For each period of an hour or more, the part of every strict limit that no node had, from 0 to 1.
    pub shares: BTreeMap<String, f64>,
    /// For each node that ended without a last report, the Unix time from which its requests may not be counted.
    pub unknown_since: BTreeMap<String, u64>,
}

/// The answer to `GET /cluster/limits`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct CounterList {
    /// The id of the node that responded.
    #[serde(rename = "self")]
    pub me: String,
    /// The state of all limits.
    pub summary: LimitSummary,
    /// The counters, the fullest first.
    pub data: Vec<NodeCounter>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct LimitSummary {
    #[serde(flatten)]
    pub mode: LimitMode,
    /// The number of counters on this node.
    pub counters: u64,
    /// The number of counters that are busy or near their limit, so that the node follows them closely.
    pub tracked: u64,
    /// The number of peers whose counts are out of date.
    pub stale_peers: u32,
    /// The time of the cluster minus the time of this machine.
    pub offset_ms: i64,
}

/// A counter as one node has it.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Counter")]
#[non_exhaustive]
pub struct NodeCounter {
    /// The number of requests that a window admits.
    pub limit: u64,
    /// The length of a window, such as `minute`, `30s` or `30s sliding`.
    pub period: String,
    /// What is counted, such as `consumer`; null if the node has no name for the counter.
    pub limit_by: Option<String>,
    /// The consumer, address or header value that is counted.
    pub identifier: Option<String>,
    /// The subject of the identity provider's user whose id is in `identifier`; absent if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub user: Option<String>,
    /// The hash that identifies the counter on all nodes.
    pub key: String,
    /// The route of the limit.
    pub route: Option<EntityId>,
    /// The service of the limit.
    pub service: Option<EntityId>,
    /// The start of the window in Unix seconds.
    pub window_start: u64,
    /// The end of the window in Unix seconds.
    pub window_end: u64,
    /// The requests that this node admitted.
    pub own: u64,
    /// The requests that peers reported; for a strict limit, the rights given to peers.
    pub remote: u64,
    /// The requests that peers are expected to have admitted since their reports.
    pub forecast: f64,
    /// The requests that the window still admits; for a strict limit, on this node.
    pub remaining: u64,
    /// The number of processes that contribute to the counter.
    pub sources: u32,
    /// Whether the limit is strict.
    pub strict: bool,
}

/// A row of `GET /cluster/limits/fullest`: one counter and window on all nodes.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "ClusterCounter")]
#[non_exhaustive]
pub struct FullCounter {
    /// The hash that identifies the counter on all nodes.
    pub key: String,
    /// What is counted; null if no node has a name for the counter.
    pub limit_by: Option<String>,
    /// The consumer, address or header value that is counted.
    pub identifier: Option<String>,
    /// The subject of the identity provider's user whose id is in `identifier`; absent if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub user: Option<String>,
    /// The route of the limit; null also if `limit_by` is null.
    pub route: Option<EntityId>,
    /// The service of the limit; null also if `limit_by` is null.
    pub service: Option<EntityId>,
    /// The length of a window, such as `minute`, `30s` or `30s sliding`.
    pub period: String,
    /// The end of the window in Unix seconds.
    pub window_end: u64,
    /// Whether the limit is strict.
    pub strict: bool,
    /// With `local`, the numbers are of the busiest node. Null if no plugin declares the limit.
    pub policy: Option<Word<Consistency>>,
    /// Whether the limit is in shadow mode, and refuses nothing.
    pub shadow: bool,
    /// The limit that is configured now.
    pub limit: u64,
    /// The requests that all nodes admitted in the window, and the penalties.
    pub counted: u64,
    /// These requests without credits and resets.
    pub used: u64,
    /// The counted requests by region, without those of ended processes.
    pub regions: BTreeMap<String, u64>,
    /// The amount that credits and resets have given back.
    pub credit: u64,
}

/// The rows of one subject and instance together. Times are Unix seconds.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ShadowRefusals")]
pub(crate) struct ShadowedClient {
    /// The plugin that would have refused the requests.
    pub plugin: EntityId,
    /// What is counted, such as `consumer`.
    pub limit_by: String,
    /// The consumer, address or header value that is counted.
    pub identifier: String,
    /// The subject of the identity provider's user whose id is in `identifier`; absent if no node has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub user: Option<String>,
    /// The operation or the route whose requests were invalid; absent for a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub operation: Option<String>,
    /// What was wrong with the last of these requests; absent for a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub reason: Option<String>,
    /// The number of requests that would have been refused.
    pub requests: u64,
    /// These requests by region.
    pub regions: BTreeMap<String, u64>,
    /// The time of the first of them in Unix seconds.
    pub first_at: u64,
    /// The time of the last of them in Unix seconds.
    pub last_at: u64,
}

#[derive(Debug, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct LimitMode {
    /// Whose counts decide limits: only this node's, those of all members, or those of some members.
    pub mode: Word<CountCoverage>,
    /// Why the mode is `degraded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub reason: Option<String>,
}

/// Whose counts a node has: only its own, those of all members, or those of some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CountCoverage {
    Solo,
    Whole,
    Degraded,
}

impl Vocabulary for CountCoverage {
    const KNOWN: &[Self] = &[Self::Solo, Self::Whole, Self::Degraded];

    fn word(self) -> &'static str {
        match self {
            Self::Solo => "solo",
            Self::Whole => "whole",
            Self::Degraded => "degraded",
        }
    }
}

impl Vocabulary for Consistency {
    const KNOWN: &[Self] = &[Self::Local, Self::Cluster, Self::Strict];

    fn word(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Cluster => "cluster",
            Self::Strict => "strict",
        }
    }
}

/// Returns the member `identifier` of a row as people read it: with the member `user` in place of the user's id.
pub fn with_subject(identifier: &str, user: Option<&str>) -> String {
    match credential_in(identifier).zip(user) {
        Some((id, subject)) => identifier.replacen(&id.to_string(), subject, 1),
        None => identifier.to_owned(),
    }
}

/// Returns the id in an identifier that may be that of a credential. An identifier is a value, a list of values or a list
/// of `KIND=VALUE`, and may end with a unit.
pub(crate) fn credential_in(identifier: &str) -> Option<Uuid> {
    identifier.split([',', ' ']).find_map(|part| part.strip_prefix("credential=").unwrap_or(part).parse().ok())
}

#[test]
fn a_subject_replaces_only_the_id_of_the_credential() {
    let [route, user] = [1, 2].map(Uuid::from_u128);
    for (identifier, expected) in [
        (format!("{user}"), "ann".to_owned()),
        (format!("{user} (monthly)"), "ann (monthly)".to_owned()),
        (format!("route={route}, credential={user}"), format!("route={route}, credential=ann")),
        ("192.0.2.1".to_owned(), "192.0.2.1".to_owned()),
    ] {
        assert_eq!(with_subject(&identifier, Some("ann")), expected);
        assert_eq!(with_subject(&identifier, None), identifier);
    }
}
