//! Passes requests and grants through a third node while the link between two nodes is broken.
//!
//! The third node only replaces the name of the receiver with that of the sender. The totals in the frames remain those
//! between the two ends, so it does not matter on which path, or how often, a frame arrives.

use std::collections::BTreeMap;

use tidegate_proto::frame::{Extensions, Frame};

use crate::escrow::events::{EscrowInput, EscrowOutput};
use crate::escrow::peers::EscrowPeer;

/// Extension number, in requests and grants, of the final receiver's node id. The original sender sets it.
const RELAY_TO: u16 = 8;
/// Extension number, in requests and grants, of the original sender's node id. The relaying node sets it.
const RELAYED_FROM: u16 = 9;

#[derive(Default)]
pub(super) struct Relays {
    /// The incarnations of the peers with a connection.
    pub connected: BTreeMap<String, u64>,
    /// The peers that are reached through another one.
    pub routes: BTreeMap<String, Route>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Route {
    pub via: String,
    /// Incarnation of the peer at the end of the route.
    pub incarnation: u64,
}

/// Whether an event is for this node, or is a frame that this node relays to `peer`.
pub(super) enum Arrival {
    Apply(EscrowInput),
    Forward { peer: String, frame: Frame },
}

impl Relays {
    /// Returns a route to each peer without a direct link, through a connected peer that has a link to it.
    pub fn find_routes(&self, peers: &[EscrowPeer]) -> BTreeMap<String, Route> {
        let route = |far: &EscrowPeer| {
            let links_both = |via: &&EscrowPeer| {
                via.is_direct && self.connected.contains_key(&via.node_id) && reaches(via, far) && reaches(far, via)
            };
            let via = peers.iter().filter(links_both).min_by_key(|via| via.is_stopping)?;
            Some((far.node_id.clone(), Route { via: via.node_id.clone(), incarnation: far.incarnation }))
        };
        peers.iter().filter(|peer| !peer.is_direct).filter_map(route).collect()
    }

    /// Readdresses the frames for peers without a direct link to the relaying node. Also sorts the extensions of every
    /// request and grant, because their numbers must ascend.
    pub fn send(&self, mut outputs: Vec<EscrowOutput>) -> Vec<EscrowOutput> {
        for output in &mut outputs {
            let (peer, extensions) = match output {
                EscrowOutput::Send { peer, frame: Frame::RightsRequest(request) } => (peer, &mut request.extensions),
                EscrowOutput::Send { peer, frame: Frame::RightsGrant(grant) } => (peer, &mut grant.extensions),
                _ => continue,
            };
            if let Some(route) = self.routes.get(peer) {
                let receiver = std::mem::replace(peer, route.via.clone());
                extensions.push((RELAY_TO, receiver.into_bytes()));
            }
            extensions.sort_unstable();
        }
        outputs
    }
}

/// Returns `Forward` for a frame that this node has to relay, and `Apply` for any other event. In a frame that was
/// relayed to this node, `peer` becomes the original sender.
pub(super) fn receive(mut input: EscrowInput) -> Arrival {
    let is_for_other = match &mut input {
        EscrowInput::RightsRequest { peer, request } => readdress(peer, &mut request.extensions),
        EscrowInput::RightsGrant { peer, grant } => readdress(peer, &mut grant.extensions),
        _ => false,
    };
    let (peer, frame) = match input {
        EscrowInput::RightsRequest { peer, request } if is_for_other => (peer, Frame::RightsRequest(request)),
        EscrowInput::RightsGrant { peer, grant } if is_for_other => (peer, Frame::RightsGrant(grant)),
        input => return Arrival::Apply(input),
    };
    Arrival::Forward { peer, frame }
}

/// Replaces `peer` with the node in the frame's relay extension, if there is one. Returns `true` if that node is the
/// final receiver, so that the frame has to be forwarded.
fn readdress(peer: &mut String, extensions: &mut Extensions) -> bool {
    let mut names = extensions.extract_if(.., |(number, _)| [RELAY_TO, RELAYED_FROM].contains(number));
    let Some((number, name)) = names.next() else { return false };
    names.for_each(drop);

    let neighbour = std::mem::replace(peer, String::from_utf8_lossy(&name).into_owned());
    if number == RELAY_TO {
        extensions.push((RELAYED_FROM, neighbour.into_bytes()));
    }
    number == RELAY_TO
}

fn reaches(from: &EscrowPeer, to: &EscrowPeer) -> bool {
    from.standing.as_ref().is_some_and(|standing| !standing.cut_from.contains(&to.node_id))
}
