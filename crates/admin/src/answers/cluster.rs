//! The answers about the members of the cluster.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::{MemberState, Reachability};
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::answers::counters::LimitMode;
use crate::answers::proto_schemas::RevisionSchema;
use crate::answers::rollout_notice::RolloutNotice;
use crate::answers::word::{Vocabulary, Word};

/// Time that a check gives a change to reach all nodes, and the pause between its reports meanwhile.
const CONVERGENCE_WAIT: Duration = Duration::from_secs(5);
const CONVERGENCE_PAUSE: Duration = Duration::from_millis(100);

/// The answer to `GET /cluster`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "Cluster")]
#[non_exhaustive]
pub struct ClusterReport {
    /// The id that all members share.
    pub cluster_id: String,
    /// The id of the node that responded.
    #[serde(rename = "self")]
    pub me: String,
    /// Whether all alive nodes have the same configuration.
    pub converged: bool,
    /// The revision of this node's configuration.
    #[schemars(with = "RevisionSchema")]
    pub revision: Revision,
    /// The members, with this node and all others that should run.
    pub nodes: Vec<ShownMember>,
    /// How this node decides limits.
    pub limits: LimitMode,
    /// What is wrong on this node and on its alive peers, with one element for each code.
    pub problems: Vec<NodeProblem>,
    /// The running rollout, whose clients get another configuration.
    pub rollout: Option<RolloutNotice>,
    /// The limits that each node counts alone. They are not a problem, because they may be intended.
    pub per_node_limits: PerNodeLimits,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "ClusterPerNodeLimits")]
#[non_exhaustive]
pub struct PerNodeLimits {
    /// The first 10 of the enabled plugins; empty on a node without a cluster.
    pub plugins: Vec<PerNodeLimit>,
    /// Whether there are more such plugins.
    pub has_more: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "ClusterPerNodeLimit")]
#[non_exhaustive]
pub struct PerNodeLimit {
    /// The id of the plugin entity.
    pub id: Uuid,
    /// The name of the plugin, such as `rate-limiting`.
    pub name: String,
    /// The requests that it applies to, such as `route login` or `all requests`. Consumers and groups are not named.
    pub scope: String,
    /// How to make the nodes count together, such as `set policy to cluster`.
    pub remedy: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "ClusterNode")]
#[non_exhaustive]
pub struct ShownMember {
    /// The id of the node.
    pub node_id: String,
    /// The region of the node.
    pub region: String,
    /// The address at which peers connect to the node.
    pub address: String,
    /// The liveness of the node.
    pub state: Word<MemberState>,
    /// A number that is greater after each restart.
    pub incarnation: u64,
    /// The version of tidegate that the node runs.
    pub version: String,
    /// The build of that version; null if the node reports none.
    pub build: Option<String>,
    /// The revision of the node's configuration.
    #[schemars(with = "RevisionSchema")]
    pub revision: Revision,
    /// The digest of the document that the node has loaded in DB-less mode; null with a database, and unless the node is alive.
    pub configuration_hash: Option<String>,
    /// The round-trip time; null before the first measurement, and while frames arrive only through others.
    pub rtt_ms: Option<f64>,
    /// The time since a member last received a frame from the node.
    pub last_heard_ms: u64,
    /// How frames of the node arrive here.
    pub reachable: Word<Reachability>,
    /// The ids of the alive nodes that the node reaches only through other members.
    pub broken_links: Vec<String>,
    /// Whether the node asks load balancers to send it no requests.
    pub draining: bool,
    /// Whether the node uses the same PostgreSQL database as this node; null without PostgreSQL or a cluster.
    pub database: Option<Word<DatabaseRelation>>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "ClusterProblem")]
#[non_exhaustive]
pub struct NodeProblem {
    /// The stable name of the problem, such as `nodes_dead`.
    pub code: String,
    /// The cause and the way out.
    pub message: String,
    /// The ids of the nodes that report the problem.
    pub nodes: Vec<String>,
}

/// The answer to `GET /cluster/check`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ClusterCheck {
    /// How many nodes are alive, and whether they have the same configuration.
    pub message: String,
    /// What is wrong on this node and on its alive peers, with one element for each code.
    pub problems: Vec<NodeProblem>,
}

/// The error of `DELETE /cluster/nodes/{node_id}`.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemovalRefusal {
    pub message: String,
    /// The node that cannot be removed. Other errors, such as that of an unknown path, have none.
    pub node_id: Option<String>,
}

impl RemovalRefusal {
    /// Whether the error is about the node, and not about the request.
    pub fn is_about_node(&self) -> bool {
        // Nodes before 0.3.0 send only the message.
        self.node_id.is_some() || self.message.starts_with("cannot remove")
    }
}

impl ClusterReport {
    /// Returns the number of members in a state.
    pub fn count(&self, state: MemberState) -> usize {
        self.nodes.iter().filter(|node| node.state == state).count()
    }

    /// Whether all nodes that have not left are alive and have the same configuration, and there is no problem. This
    /// decides `tidegate cluster status --check` and `GET /cluster/check`.
    pub fn passes_check(&self) -> bool {
        let (alive, expected) = self.alive_and_expected();
        alive == expected && self.converged && self.problems.is_empty()
    }

    /// Returns the pause before a check that has taken `elapsed` reads another report; `None` if this report decides.
    /// A check waits while it would fail without a known reason, as it would just after a write or a start.
    pub fn pause_of_check(&self, elapsed: Duration) -> Option<Duration> {
        let is_converging = !self.passes_check() && self.problems.is_empty();
        (is_converging && elapsed < CONVERGENCE_WAIT).then_some(CONVERGENCE_PAUSE)
    }

    /// Returns a line such as `2 of 3 alive, converged, revision 1.42`.
    pub fn summary(&self) -> String {
        let count = match self.alive_and_expected() {
            (1, 1) => "1 node".to_owned(),
            (alive, expected) if alive == expected => format!("{alive} nodes"),
            (alive, expected) => format!("{alive} of {expected} alive"),
        };
        let agreed = if self.converged { "converged" } else { "not converged" };
        format!("{count}, {agreed}, revision {}", self.revision)
    }

    /// Returns the number of alive nodes, and of all nodes that have not left.
    fn alive_and_expected(&self) -> (usize, usize) {
        (self.count(MemberState::Alive), self.nodes.len() - self.count(MemberState::Left))
    }
}

impl Vocabulary for MemberState {
    const KNOWN: &[Self] = &[Self::Alive, Self::Suspect, Self::Dead, Self::Left];

    fn word(self) -> &'static str {
        self.name()
    }
}

impl Vocabulary for Reachability {
    const KNOWN: &[Self] = &[Self::Direct, Self::Indirect, Self::None];

    fn word(self) -> &'static str {
        self.name()
    }
}

impl Vocabulary for DatabaseRelation {
    const KNOWN: &[Self] = &[Self::Same, Self::Other, Self::Unknown];

    fn word(self) -> &'static str {
        self.name()
    }
}
