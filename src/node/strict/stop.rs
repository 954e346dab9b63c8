//! Takes the steps by which a process that stops passes its rights on; `tidegate_limits::rights` lists them.

use std::time::Duration;

use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_limits::rights::{Now, Rights, StrictFacts};
use tokio::time::timeout;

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

pub(super) async fn pass_on(context: &StrictContext) {
    if context.has_mesh && *context.is_needed.borrow() {
        let rtt_ms = context.peers().iter().filter_map(|(peer, _)| peer.rtt_ms).reduce(f64::max);
        if let Some(rtt_ms) = rtt_ms {
            // Otherwise two nodes would give their rights to each other, and both would be gone before they arrive.
            tokio::time::sleep(Duration::from_millis((2.0 * rtt_ms) as u64).clamp(NOTICE_MIN, NOTICE_MAX)).await;
        }
        let _ = timeout(DEPARTURE_TIMEOUT, depart(context)).await;
        let heirs = heirs(context);
        let stopping = context.cluster.view().stopping_or_gone();
        if heirs.is_empty() || !context.rights.change(|rights, _| rights.give_up()) {
            context.rights.change(|rights, now| rights.hand_over(&stopping, now));
        } else if let Ok(estate) = timeout(WRITE_TIMEOUT, until(context, Rights::bequest)).await {
            bequest::send(context, estate, &heirs).await;
        }
    }
    context.rights.change(Rights::save);
    if timeout(WRITE_TIMEOUT, until(context, |rights, _| rights.is_saved().then_some(()))).await.is_err() {
        tracing::error!("cannot save the rights of strict limits: they may be lost in the current windows");
    }
}

/// Takes this node out of the automatic weights, if it can come back in the same way.
async fn depart(context: &StrictContext) {
    let roster = context.roster();
    let stored = context.stored_weights();
    let may_depart = !stored.is_manual() && stored.automatic.is_some_and(|weights| roster.may_depart(&weights));
    let is_reachable = may_depart && (!context.has_database() || context.ledger.catch_up().await.is_ok());
    if !is_reachable || !context.rights.change(|rights, _| rights.depart(false)) {
        return;
    }
    let departure_s = until(context, |rights, _| rights.departure_s()).await;
    weights::write(context, |stored| roster.without_me(stored.automatic.as_ref()?, departure_s)).await;
    // With the embedded store, nobody else has the write.
    let _ = context.cluster.wait_until_applied(context.ledger.vector(), NOTICE_MAX).await;
}

/// Returns the peers that can take all rights of this node, in the order in which they are asked.
fn heirs(context: &StrictContext) -> Vec<String> {
    let me = context.cluster.view().me;
    let databases = context.cluster.database_relations();
    let (stopping, staying): (Vec<_>, Vec<_>) = context.peers().into_iter().partition(|(peer, _)| peer.draining);
    let staying = staying.into_iter().filter_map(|(peer, facts)| Some((peer.node_id, facts?)));
    let staying = staying.filter(|(peer, _)| databases.get(peer) != Some(&DatabaseRelation::Other));
    StrictFacts::heirs(staying.collect(), stopping.iter().filter(|(peer, _)| peer.node_id < me).count())
}

/// Waits until `take` returns a value.
async fn until<T>(context: &StrictContext, take: impl Fn(&mut Rights, Now) -> Option<T>) -> T {
    loop {
        if let Some(value) = context.rights.change(&take) {
            return value;
        }
        tokio::time::sleep(WRITE_CHECK_INTERVAL).await;
    }
}
