//! The file `peers.json`: the members that the last process of this node had.
//!
//! Without it, a node that is its own only seed would take itself for the whole cluster after a restart.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidegate_base::durable_file;
use tidegate_base::file_writer::{FileWriter, PendingWrite};
use tidegate_base::order::Order;
use tidegate_cluster::core::view::{ClusterView, Member, MemberState};

/// Maximum number of peers in the file. One that responds is enough.
const PEERS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EarlierPeer {
    pub node_id: String,
    pub address: SocketAddr,
    pub has_left: bool,
}

#[derive(Serialize, Deserialize)]
struct PeerFile {
    seeds: Vec<String>,
    peers: Vec<EarlierPeer>,
}

/// Returns the stored peers, unless the node has got other seeds, which may belong to another cluster.
pub(super) fn load(path: &Path, seeds: &[String]) -> Vec<EarlierPeer> {
    let read = || -> io::Result<PeerFile> { Ok(serde_json::from_slice(&std::fs::read(path)?)?) };
    match read() {
        Ok(file) if file.seeds == seeds => return file.peers.into_iter().take(PEERS_MAX).collect(),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "cannot read {}: this start waits only for the seeds", path.display());
        }
        Ok(_) | Err(_) => {}
    }
    Vec::new()
}

/// Replaces the file in the background.
pub(super) fn store(writer: &FileWriter, path: &Path, seeds: &[String], peers: &[EarlierPeer]) -> PendingWrite {
    let file = PeerFile { seeds: seeds.to_vec(), peers: peers.to_vec() };
    let path = path.to_owned();
    writer.submit(path.clone(), move || durable_file::replace(&path, &serde_json::to_vec(&file)?))
}

pub(super) fn of_view(view: &ClusterView) -> Vec<EarlierPeer> {
    let peer = |member: &Member| {
        let has_left = member.state == MemberState::Left;
        Some(EarlierPeer { node_id: member.node_id.clone(), address: member.address.parse().ok()?, has_left })
    };
    let mut peers: Vec<_> = view.nodes.iter().skip(1).filter_map(peer).collect();
    peers.order_by_key(|peer| peer.has_left);
    peers.truncate(PEERS_MAX);
    peers
}
