//! What the tasks for strict limits share: the parts of the node, and what follows from their state.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::member_record::MemberFate;
use tidegate_cluster::core::view::{Cluster, Member, MemberState};
use tidegate_cluster::core::weights_entity;
use tidegate_cluster::driver::escrow_handle::EscrowHandle;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::EntityLookup;
use tidegate_entity::{Doc, Kind};
use tidegate_limits::counter::Counters;
use tidegate_limits::escrow::weights::ClusterWeights;
use tidegate_limits::escrow::{Escrow, EscrowInput, Now, Roster, ShareAssignment, StrictFacts};
use tidegate_store::ledger::Ledger;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// Key under which a node publishes its `StrictFacts`, as JSON.
pub(super) const FACTS: &str = "strict";
/// Time in ms after the start in which a node finds its peers, so that the first weights list them.
const DISCOVERY_MS: u64 = 2_000;
/// Interval at which the end of a write to the disk is checked.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The parts of the node that the tasks use.
pub(super) struct StrictContext {
    pub ledger: Arc<Ledger>,
    pub counters: Arc<Counters>,
    pub cluster: Arc<dyn Cluster>,
    pub escrow: EscrowHandle,
    pub has_mesh: bool,
    pub has_seeds: bool,
    /// Whether the configuration has strict limits or automatic weights. Notified after each change of either.
    pub is_needed: watch::Sender<bool>,
    /// Why the last write of automatic weights failed; `None` if it did not.
    pub write_error: Mutex<Option<String>>,
    /// Whether weights may list this node. Not before it has tried to read them from the database or the peers.
    pub may_join: AtomicBool,
    pub is_stopping: AtomicBool,
    /// Has a permit unless a parcel is on its way to or from this node. A stop takes it for good.
    pub transit: Semaphore,
    /// For each member that is neither alive nor has left, the Unix time in seconds of its last frame.
    pub silent_since_s: Mutex<BTreeMap<String, u64>>,
}

/// The weights in a state of the configuration.
pub(super) struct StoredWeights {
    pub automatic: Option<ClusterWeights>,
    pub in_force: Option<ShareAssignment>,
}

impl StrictContext {
    /// Returns the running peers with the facts that they have published.
    pub fn peers(&self) -> Vec<(Member, Option<StrictFacts>)> {
        let published = self.cluster.published(FACTS);
        let alive = self.cluster.view().nodes.into_iter().skip(1).filter(|node| node.state == MemberState::Alive);
        let with_facts = |node: Member| {
            let facts = published.get(&node.node_id).and_then(|text| serde_json::from_str(text).ok());
            (node, facts)
        };
        alive.map(with_facts).collect()
    }

    /// Returns what this node knows for a decision about the weights.
    pub fn roster(&self) -> Roster {
        let mut roster = self.escrow.read(|escrow, now| escrow.roster(now));
        let databases = self.cluster.database_relations();
        for (peer, facts) in self.peers() {
            let is_elsewhere = databases.get(&peer.node_id) == Some(&DatabaseRelation::Other);
            match facts.and_then(|facts| facts.term).filter(|_| !is_elsewhere) {
                Some(term) => roster.members.extend([(peer.node_id, term)]),
                None => roster.has_strangers = true,
            }
        }
        let is_alone = !self.has_mesh || !self.has_seeds && self.cluster.view().nodes.len() == 1;
        let may_begin = is_alone || self.has_database() && self.remaining_discovery().is_none();
        // The records also have the removals that were made before this process started.
        let records = self.cluster.member_records().into_iter().filter(|record| record.fate == MemberFate::Removed);
        let removed =
            records.map(|record| (record.node_id, record.incarnation)).chain(self.cluster.removed()).collect();
        Roster { removed, may_begin, ..roster }
    }

    /// Returns the time that the node still has to find its peers, or `None` if it is over.
    pub fn remaining_discovery(&self) -> Option<Duration> {
        let uptime_ms = self.escrow.read(|_, now| now.mono_ms);
        (uptime_ms < DISCOVERY_MS).then(|| Duration::from_millis(DISCOVERY_MS - uptime_ms))
    }

    pub fn has_database(&self) -> bool {
        self.ledger.store().name() == "postgres"
    }

    pub fn stored_weights(&self) -> StoredWeights {
        self.ledger.read(|catalog| self.weights_in(&Draft::new(catalog, 0)))
    }

    pub fn weights_in(&self, draft: &Draft<'_>) -> StoredWeights {
        let is_writable = self.ledger.store().writable();
        let assignment = |doc: Doc| {
            // The entities of a declarative file have the time at which it was loaded.
            let written_s = doc.get("updated_at").and_then(Value::as_u64).filter(|_| is_writable).unwrap_or(0);
            Some(ShareAssignment::new(&serde_json::from_value(Value::Object(doc)).ok()?).written_at(written_s))
        };
        let written = draft.entities(Kind::STRICT_WEIGHTS.name).into_iter().filter_map(assignment);
        let automatic = weights_entity::read_whole(draft);
        let in_force = ShareAssignment::in_force_with(written.max_by_key(ShareAssignment::version), automatic.as_ref());
        StoredWeights { automatic, in_force }
    }

    /// Passes the stored weights to `Escrow`, without waiting for the task that follows the configuration.
    pub fn apply_weights(&self) {
        let assignment = self.stored_weights().in_force;
        self.escrow.change(|escrow, now| escrow.on(EscrowInput::Assignment(assignment), now));
    }

    /// Waits until `take` returns a value, which usually needs a write to the disk. `None` after the time `limit`.
    pub async fn until<T>(&self, limit: Duration, mut take: impl FnMut(&mut Escrow, Now) -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + limit;
        loop {
            let value = self.escrow.change(&mut take);
            if value.is_some() || Instant::now() >= deadline {
                return value;
            }
            tokio::time::sleep(WRITE_CHECK_INTERVAL).await;
        }
    }
}

impl StoredWeights {
    /// Whether an operator's weights are in force, so that the automatic ones do not change.
    pub fn is_manual(&self) -> bool {
        self.in_force.as_ref().is_some_and(|assignment| !assignment.is_automatic())
    }
}
