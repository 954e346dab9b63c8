//! Facts that nodes publish about themselves as key-values of the gossip protocol, such as their distance to the
//! database. A copy is kept here, because the protocol's own state is behind an asynchronous lock.

use std::collections::BTreeMap;
use std::sync::Mutex;

use chitchat::{ChitchatId, NodeState};
use tidegate_base::lock::Lock;
use tokio::sync::watch;

/// Maximum length of a key and its value in bytes, and maximum number of keys of a node. Others are ignored.
const FACT_LEN_MAX: usize = 4_096;
const FACTS_MAX: usize = 16;

/// The facts about this node and its peers.
#[derive(Default)]
pub struct Facts {
    own: watch::Sender<BTreeMap<&'static str, String>>,
    /// By node id.
    peers: Mutex<BTreeMap<String, PeerFacts>>,
    /// Notified when the facts of a peer change, and by the driver when the members do.
    pub(crate) changed: watch::Sender<()>,
}

struct PeerFacts {
    /// Generation of the peer's protocol, and the version of its latest value.
    version: (u64, u64),
    values: BTreeMap<String, String>,
}

impl Facts {
    pub fn publish(&self, key: &'static str, value: String) {
        self.own.send_if_modified(|own| own.insert(key, value.clone()) != Some(value));
    }

    /// Returns the values of `key` by node id.
    pub fn of_peers(&self, key: &str) -> BTreeMap<String, String> {
        let peers = self.peers.locked();
        peers.iter().filter_map(|(node, facts)| Some((node.clone(), facts.values.get(key)?.clone()))).collect()
    }

    /// Returns the number of other nodes that the gossip protocol lists.
    pub(super) fn peer_count(&self) -> usize {
        self.peers.locked().len()
    }

    /// Returns a channel with this node's facts, in which the current ones count as new.
    pub(super) fn own(&self) -> watch::Receiver<BTreeMap<&'static str, String>> {
        let mut own = self.own.subscribe();
        own.mark_changed();
        own
    }

    /// Copies the facts of the latest generation of each node. `nodes` are in ascending order.
    pub(super) fn update_peers<'a>(&self, nodes: impl Iterator<Item = (&'a ChitchatId, &'a NodeState)>) {
        let latest: BTreeMap<&str, _> = nodes.map(|(id, node)| (&*id.node_id, (id.generation_id, node))).collect();
        let mut peers = self.peers.locked();
        peers.retain(|node, _| latest.contains_key(node.as_str()));
        for (id, (generation, node)) in latest {
            let version = (generation, node.max_version());
            if peers.get(id).is_none_or(|known| known.version != version) {
                let values = node.key_values().filter(|(key, value)| key.len() + value.len() <= FACT_LEN_MAX);
                let values = values.take(FACTS_MAX).map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
                peers.insert(id.to_owned(), PeerFacts { version, values });
                self.changed.send_replace(());
            }
        }
    }
}
