//! Takes the steps by which a process that stops passes its rights on; `tidegate_limits::rights` lists them.

use std::time::Duration;

use tidegate_cluster::core::view::Member;
use tidegate_limits::rights::{Rights, StrictFacts};

use crate::node::strict::context::StrictContext;
use crate::node::strict::{bequest, weights};

/// Time limits for the departure from the weights, and for a write of the file.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the end of a write is checked.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Bounds of the time in which peers that stop at the same time learn of each other.
const NOTICE_MIN: Duration = Duration::from_millis(100);
const NOTICE_MAX: Duration = Duration::from_secs(1);

/// `is_for_good`: whether an operator has told the node to leave.
pub(super) async fn pass_on(context: &StrictContext, is_for_good: bool) {
    if context.has_mesh && *context.is_needed.borrow() {
        let rtt_ms = context.peers().iter().filter_map(|(peer, _)| peer.rtt_ms).reduce(f64::max);
        if let Some(rtt_ms) = rtt_ms {
            // Otherwise two nodes would give their rights to each other, and both would be gone before they arrive.
            tokio::time::sleep(Duration::from_millis((2.0 * rtt_ms) as u64).clamp(NOTICE_MIN, NOTICE_MAX)).await;
        }
        let peers = context.peers();
        let stopping: Vec<String> =
            peers.iter().filter(|(peer, _)| peer.draining).map(|(peer, _)| peer.node_id.clone()).collect();
        let heir = choose_heir(context, &peers, is_for_good);
        if heir.is_none() {
            context.rights.change(|rights, now| rights.hand_over(&stopping, now));
        }
        let has_departed = tokio::time::timeout(DEPARTURE_TIMEOUT, depart(context, heir.is_some())).await == Ok(true);
        match heir {
            Some(heir) if has_departed => bequest::send(context, &heir).await,
            Some(_) => context.rights.change(|rights, now| rights.hand_over(&stopping, now)),
            None => {}
        }
    }
    context.rights.change(Rights::save);
    if tokio::time::timeout(WRITE_TIMEOUT, until(context, |rights| rights.is_saved().then_some(()))).await.is_err() {
        tracing::error!("cannot save the rights of strict limits: they are lost in the current windows");
    }
}

/// Takes this node out of the automatic weights, if it can come back in the same way. Returns whether it has.
async fn depart(context: &StrictContext, has_heir: bool) -> bool {
    let (roster, stored) = (context.roster(), context.stored_weights());
    let may_depart = !stored.is_manual() && stored.automatic.is_some_and(|weights| roster.may_depart(&weights));
    let is_reachable = may_depart && (!context.has_database() || context.ledger.catch_up().await.is_ok());
    if !is_reachable || !context.rights.change(|rights, _| rights.depart(has_heir)) {
        return false;
    }
    let departure_s = until(context, Rights::departure_s).await;
    let has_departed =
        weights::write(context, |stored| roster.without_me(stored.automatic.as_ref()?, departure_s)).await;
    // With the embedded store, nobody else has the write.
    let _ = context.cluster.wait_until_applied(context.ledger.vector(), NOTICE_MAX).await;
    has_departed
}

/// Returns the peer that gets all rights of this node: one that lacks a share in a window in which this node has one,
/// and so may replace it. A node that leaves for good takes any peer otherwise. Nodes that stop together choose
/// different heirs.
fn choose_heir(context: &StrictContext, peers: &[(Member, Option<StrictFacts>)], is_for_good: bool) -> Option<String> {
    let (own, me) = (context.rights.read(Rights::facts), context.cluster.view().me);
    let members = context.roster().members;
    let is_candidate = |peer: &Member| !peer.draining && members.contains_key(&peer.node_id);
    let staying = || peers.iter().filter(|(peer, _)| is_candidate(peer));
    let newcomers: Vec<_> =
        staying().filter(|(_, facts)| facts.as_ref().is_some_and(|facts| facts.lacks(&own))).collect();
    let heirs = if newcomers.is_empty() && is_for_good { staying().collect() } else { newcomers };
    let rank = peers.iter().filter(|(peer, _)| peer.draining && peer.node_id < me).count();
    Some(heirs.get(rank.checked_rem(heirs.len())?)?.0.node_id.clone())
}

/// Waits until `read` returns a value.
async fn until<T>(context: &StrictContext, read: impl Fn(&Rights) -> Option<T>) -> T {
    loop {
        if let Some(value) = context.rights.read(|rights, _| read(rights)) {
            return value;
        }
        tokio::time::sleep(WRITE_CHECK_INTERVAL).await;
    }
}
