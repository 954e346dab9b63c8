//! The answer to the question why a client is refused.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::answers::keys::KeySummary;
use crate::answers::usage::{ConsumptionRow, CountingPlugin};

/// The answer to `GET /usage/diagnosis`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Diagnosis")]
#[non_exhaustive]
pub struct ClientDiagnosis {
    /// What refuses the client now, in sentences, in the order in which a request meets it.
    pub reasons: Vec<String>,
    /// What the limits do without refusing the client, in sentences: overage, shadow mode, queues and absent permits.
    pub notes: Vec<String>,
    /// The counters of the client, as in `GET /usage`.
    pub data: Vec<ConsumptionRow>,
    /// The counters in which the client's requests count together with those of others.
    pub shared: Vec<ConsumptionRow>,
    /// The limits whose counters cannot be found with these arguments.
    pub left_out: Vec<UnreadLimit>,
    /// The blocks in force for this consumer or user, or for its IP address.
    pub blocks: Vec<ClientBlock>,
    /// The API keys of the consumer that have expired lately.
    pub expired_keys: Vec<KeySummary>,
    /// The latest refusals on all nodes, the newest first; none for a token that may not read traffic.
    pub refusals: Vec<ClientRefusal>,
    /// The nodes that did not answer.
    pub missing: Vec<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct UnreadLimit {
    /// The plugin entity with the limit. If there are too many, one element with an id of zeros stands for all.
    pub plugin: CountingPlugin,
    /// The argument that would select its counter, such as `ip` or `header`.
    pub needs: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ClientBlock {
    /// The id of the block.
    pub id: Uuid,
    /// The blocked addresses; null for the block of a consumer or a user.
    pub ip: Option<String>,
    /// The reason that the block states.
    pub reason: Option<String>,
    /// The end of the block in Unix seconds; null if it lasts until it is lifted.
    pub expires_at: Option<u64>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct ClientRefusal {
    /// The start of the request in Unix milliseconds.
    pub time_ms: u64,
    /// The region of the node.
    pub region: String,
    /// The status of the response.
    pub status: u16,
    /// The method of the request.
    pub method: String,
    /// Path and query, with masked credentials.
    pub uri: String,
    /// The client IP.
    pub client_ip: String,
    /// The plugin that refused the request; null if the gateway itself did.
    pub plugin: Option<String>,
    /// The id of that plugin entity.
    pub plugin_id: Option<Uuid>,
    /// The reason as in the error log, or the message of the plugin.
    pub reason: Option<String>,
    /// The id of the request.
    pub request_id: String,
}
