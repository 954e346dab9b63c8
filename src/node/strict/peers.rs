//! Exchanges the state of strict limits with the peers: by gossip, and by a call where it has to be current.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::view::{Member, MemberState, Reachability};
use tidegate_limits::counter::strict::InheritedShare;
use tidegate_limits::escrow::weights::NODES_MAX;
use tidegate_limits::escrow::{EscrowPeer, Roster, StrictFacts};
use tidegate_proto::call::{Call, CallError, topics};

use crate::node::strict::context::{FACTS, StrictContext};

/// Key under which a node publishes its `EscrowState`, as JSON.
const STANDING: &str = "strict_standing";

pub(super) const SHARES: Call<(), Option<Vec<InheritedShare>>> = topics::strict_shares();

/// The answers of the connected peers to `SHARES`.
#[derive(Default)]
pub(super) struct PeerShares {
    pub shares: BTreeMap<String, Vec<InheritedShare>>,
    /// The peers that have not answered, or whose disk fails.
    unfit: Vec<String>,
}

/// Passes the peers to `Escrow`, and publishes the state of this node. A peer with another database gets no share from
/// this node's weights, but may hold the permits that this node needs while the cluster moves.
pub(super) fn exchange(context: &StrictContext) {
    let standings = context.cluster.published(STANDING);
    let described = |(peer, facts): (Member, Option<StrictFacts>)| EscrowPeer {
        incarnation: peer.incarnation,
        is_direct: peer.reachable == Reachability::Direct,
        is_stopping: peer.draining,
        facts,
        standing: standings.get(&peer.node_id).and_then(|text| serde_json::from_str(text).ok()),
        node_id: peer.node_id,
    };
    let peers: Vec<EscrowPeer> = context.peers().into_iter().map(described).collect();

    let (mut facts, standing) = context.escrow.change(|escrow, now| {
        escrow.set_peers(peers, now);
        (escrow.facts(now), escrow.standing())
    });
    if !context.ledger.store().writable() || !context.may_join.load(Ordering::Relaxed) {
        facts.term = None;
    }
    context.cluster.publish(STANDING, serde_json::to_string(&standing).unwrap_or_default());
    context.cluster.publish(FACTS, serde_json::to_string(&facts).unwrap_or_default());
    record_silences(context);
}

pub(super) async fn survey(context: &StrictContext) -> PeerShares {
    let mut peers = context.peers();
    peers.retain(|(peer, _)| peer.is_callable());
    let calls: Vec<_> = peers.iter().map(|(peer, _)| context.cluster.call(SHARES, &peer.node_id, &())).collect();
    let answers = join_all(calls).await;

    let standings = context.cluster.published(STANDING);
    let mut survey = PeerShares::default();
    for ((peer, _), answer) in peers.into_iter().zip(answers) {
        match answer {
            Ok(Some(shares)) => survey.shares.extend([(peer.node_id, shares)]),
            // Release 0.2.0 lacks the call.
            Err(error) if error == CallError::Unknown || !standings.contains_key(&peer.node_id) => {}
            Ok(None) | Err(_) => survey.unfit.push(peer.node_id),
        }
    }
    survey
}

/// Returns the roster without the members that could not promise new weights now. A node that has just been killed
/// still counts as alive for some seconds, and weights that wait for it would block all shares.
pub(super) async fn answering_roster(context: &StrictContext) -> Roster {
    let unfit = survey(context).await.unfit;
    exchange(context);
    let mut roster = context.roster();
    roster.members.retain(|node, _| !unfit.contains(node));
    roster
}

/// Keeps the times for `tidegate limits reclaim`, which comes after the removal of the members.
fn record_silences(context: &StrictContext) {
    let members = context.cluster.attendance().view.nodes;
    let mut silent_since_s = context.silent_since_s.locked();
    for member in members {
        if matches!(member.state, MemberState::Alive | MemberState::Left) {
            silent_since_s.remove(&member.node_id);
        } else if silent_since_s.len() < NODES_MAX {
            silent_since_s
                .entry(member.node_id)
                .or_insert(unix_ms().saturating_sub(member.since_last_heard_ms) / 1_000);
        }
    }
}
