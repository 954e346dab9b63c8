//! Delivers the events of `kong.cluster_events` and the invalidations of `kong.cache` to all peers.
//!
//! Each peer gets the events in order, as queries that are repeated until it confirms them or leaves the cluster. They
//! are not entities, because they can be as frequent as requests, and because nodes without a store need them too. A
//! node of a release without the topic never confirms, and is otherwise unaffected.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tidegate_core::lock::Lock;
use tidegate_plugins::lua::node::LuaNode;
use tidegate_plugins::lua::node::events::LuaClusterEvent;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::node::lua::outbox::{EventBatch, EventInbox, EventOutbox};
use tidegate_cluster::core::view::{Cluster, MemberState, QueryResponder};

const TOPIC: &str = "lua_events";
/// Pause between two looks for new peers while events arrive. It also collects events into batches.
const PAUSE: Duration = Duration::from_millis(10);
/// Time limit for a peer's confirmation.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed delivery doubles up to this one.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The sending side; clones share the events.
#[derive(Clone)]
pub(in crate::node) struct EventRelay {
    process: Uuid,
    outbox: watch::Sender<EventOutbox>,
}

/// The receiving side. Passes queries with other topics on.
pub(in crate::node) struct EventResponder {
    node: Arc<LuaNode>,
    inbox: Mutex<EventInbox>,
    others: Arc<dyn QueryResponder>,
}

impl Default for EventRelay {
    fn default() -> Self {
        Self { process: Uuid::now_v7(), outbox: watch::Sender::default() }
    }
}

impl EventRelay {
    pub(super) fn push(&self, event: &LuaClusterEvent) {
        self.outbox.send_modify(|outbox| outbox.push(event));
    }

    /// Runs one delivery for each peer, from the first event after the peer became a member. Never ends.
    pub(in crate::node) async fn run(self, cluster: Arc<dyn Cluster>) {
        let (mut outbox, mut next) = (self.outbox.subscribe(), 0);
        let (mut served, mut deliveries) = (BTreeSet::new(), JoinSet::new());
        while let Ok(end) = outbox.wait_for(|outbox| outbox.end() > next).await.map(|outbox| outbox.end()) {
            while let Some(ended) = deliveries.try_join_next() {
                served.retain(|peer| ended.as_ref().ok() != Some(peer));
            }
            for peer in members(&*cluster).filter(|peer| served.insert(peer.clone())) {
                deliveries.spawn(self.clone().deliver(cluster.clone(), peer, next));
            }
            next = end;
            sleep(PAUSE).await;
        }
    }

    /// Sends a peer all events from the number `next` on. Returns the peer when it is no longer a member.
    async fn deliver(self, cluster: Arc<dyn Cluster>, peer: String, mut next: u64) -> String {
        let (mut outbox, mut pause) = (self.outbox.subscribe(), PAUSE);
        while let Ok(batch) = outbox.wait_for(|it| it.end() > next).await.map(|it| it.batch(self.process, next)) {
            if is_confirmed(&*cluster, &peer, &batch).await {
                (next, pause) = (batch.end(), PAUSE);
            } else if members(&*cluster).any(|member| member == peer) {
                pause = RETRY_PAUSE_MAX.min(2 * pause);
            } else {
                break;
            }
            sleep(pause).await;
        }
        peer
    }
}

/// Returns the ids of the peers that may run.
fn members(cluster: &dyn Cluster) -> impl Iterator<Item = String> + use<> {
    let peers = cluster.view().nodes.into_iter().skip(1);
    peers.filter(|peer| peer.state != MemberState::Left).map(|peer| peer.node_id)
}

async fn is_confirmed(cluster: &dyn Cluster, peer: &str, batch: &EventBatch) -> bool {
    let arguments = serde_json::to_vec(batch).unwrap_or_default();
    let Some(mut answer) = cluster.query_peer(peer, TOPIC, arguments) else { return false };
    matches!(timeout(CONFIRMATION_TIMEOUT, answer.next()).await, Ok(Some(_)))
}

impl EventResponder {
    pub(in crate::node) fn new(node: Arc<LuaNode>, others: Arc<dyn QueryResponder>) -> Self {
        Self { node, inbox: Mutex::default(), others }
    }
}

impl QueryResponder for EventResponder {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        if topic != TOPIC {
            return self.others.answer(topic, arguments);
        }
        let Ok(batch) = serde_json::from_slice(arguments) else { return stream::empty().boxed() };
        let (has_gap, events) = self.inbox.locked().accept(batch);
        if has_gap {
            tracing::warn!("events of Lua code on another node were lost; kong.cache is emptied");
            self.node.purge_caches();
        }
        events.into_iter().for_each(|event| self.node.receive(event));
        stream::iter([b"true".to_vec()]).boxed()
    }
}
