//! Delivers the events of `kong.cluster_events` and the invalidations of `kong.cache` to all peers.
//!
//! Each peer gets the events in order, as calls that are repeated until it confirms them or leaves the cluster. They
//! are not entities, because they can be as frequent as requests, and because nodes without a store need them too. A
//! node of a release without the topic never confirms, and is otherwise unaffected.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::{Supervisor, retry_pauses};
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_lua::node::LuaNode;
use tidegate_lua::node::events::LuaClusterEvent;
use tidegate_proto::call::messages::EventBatch;
use tidegate_proto::call::topics::LUA_EVENTS;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use uuid::Uuid;

use crate::node::lua::outbox::{EventInbox, EventOutbox};

/// Pause between two looks for new peers while events arrive. It also collects events into batches.
const PAUSE: Duration = Duration::from_millis(10);
/// The pauses after failed deliveries.
const RETRIES: ExponentialBuilder = retry_pauses(PAUSE, Duration::from_secs(5));

/// The sending side; clones share the events.
#[derive(Clone)]
pub(in crate::node) struct EventRelay {
    process: Uuid,
    outbox: watch::Sender<EventOutbox>,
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

    /// Starts to send the events of `node`, and to pass it those of peers.
    pub(in crate::node) fn start(
        self,
        node: &Arc<LuaNode>,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
        supervisor: &Supervisor,
    ) {
        handlers
            .on_read(LUA_EVENTS, &(node.clone(), Arc::default()), |(node, inbox), batch| receive(node, inbox, batch));
        supervisor.spawn("lua events", (self, cluster.clone()), |(relay, cluster)| Box::pin(relay.run(cluster)));
    }

    /// Runs one delivery for each peer, from the first event after the peer became a member. Never ends.
    async fn run(&self, cluster: &Arc<dyn Cluster>) {
        let mut outbox = self.outbox.subscribe();
        let mut next = 0;
        let mut served = BTreeSet::new();
        let mut deliveries = JoinSet::new();
        while let Ok(end) = outbox.wait_for(|outbox| outbox.end() > next).await.map(|outbox| outbox.end()) {
            while let Some(ended) = deliveries.try_join_next() {
                served.retain(|peer| ended.as_ref().ok() != Some(peer));
            }
            for peer in cluster.peer_ids().into_iter().filter(|peer| served.insert(peer.clone())) {
                deliveries.spawn(self.clone().deliver(cluster.clone(), peer, next));
            }
            next = end;
            sleep(PAUSE).await;
        }
    }

    /// Sends a peer all events from the number `next` on. Returns the peer when it is no longer a member.
    async fn deliver(self, cluster: Arc<dyn Cluster>, peer: String, mut next: u64) -> String {
        let mut outbox = self.outbox.subscribe();
        let mut pauses = RETRIES.build();
        while let Ok(batch) = outbox.wait_for(|it| it.end() > next).await.map(|it| it.batch(self.process, next)) {
            if cluster.call(LUA_EVENTS, &peer, &batch).await.is_ok() {
                (next, pauses) = (batch.end(), RETRIES.build());
            } else if !cluster.peer_ids().contains(&peer) {
                break;
            }
            sleep(pauses.next().unwrap_or(PAUSE)).await;
        }
        peer
    }
}

fn receive(node: &Arc<LuaNode>, inbox: &Arc<Mutex<EventInbox>>, batch: EventBatch) -> bool {
    let (has_gap, events) = inbox.locked().accept(batch);
    if has_gap {
        tracing::warn!("events of Lua code on another node were lost; kong.cache is emptied");
        node.purge_caches();
    }
    events.into_iter().for_each(|event| node.receive(event));
    true
}
