//! Takes the steps by which a process that stops passes its permits on; `tidegate_limits::escrow` lists them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_base::backoff::Backoff;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_limits::escrow::writer_queue::TurnPurpose;
use tidegate_limits::escrow::{Escrow, Receipt, StrictFacts};
use tidegate_store::DepositTable;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::node::strict::context::StrictContext;
use crate::node::strict::handoff::HandoffReceiver;
use crate::node::strict::{deposits, handoff, peers, turn, weights};

/// Time limits for each exchange with the store, for a write of the file, and for permits that are on their way.
const STORE_TIMEOUT: Duration = Duration::from_secs(6);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const TRANSIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Bounds of the time in which peers that stop at the same time learn of each other.
const NOTICE_MIN: Duration = Duration::from_millis(100);
const NOTICE_MAX: Duration = Duration::from_secs(1);
/// Maximum number of times that the permits are offered to all recipients.
const OFFERS_MAX: u32 = 8;
/// Pauses between the offers. A peer refuses them just before it announces a zero-downtime restart, and just after it.
const OFFER_BACKOFF: Backoff = Backoff::from_ms(50, 400);
/// Polling interval while a stopping node waits for a restarting peer to reconnect.
const RETURN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Recipients that do not answer are asked again until `no_time_left` is cancelled.
pub(super) async fn pass_on(
    context: &StrictContext,
    receiver: &HandoffReceiver,
    peers_configured: impl Future<Output = ()>,
    no_time_left: &CancellationToken,
) {
    context.is_stopping.store(true, Ordering::Relaxed);
    if *context.is_needed.borrow() {
        let transit = timeout(TRANSIT_TIMEOUT, context.transit.acquire());
        let (_permit, ()) = tokio::join!(transit, depart(context, peers_configured, no_time_left));
        receiver.close().await;
        give_away(context, no_time_left).await;
    }
    save(context).await;
}

/// Takes only the last step, so that the next process has all permits at once.
pub(super) async fn leave_on_disk(context: &StrictContext, receiver: &HandoffReceiver) {
    context.is_stopping.store(true, Ordering::Relaxed);
    let _permit = timeout(TRANSIT_TIMEOUT, context.transit.acquire()).await;
    receiver.close().await;
    save(context).await;
}

async fn save(context: &StrictContext) {
    context.escrow.change(Escrow::save);
    if context.until(WRITE_TIMEOUT, |escrow, _| escrow.is_saved().then_some(())).await.is_none() {
        tracing::error!("cannot save the permits of strict limits: they may be lost in the current windows");
    }
}

/// Ends the term of this node, if it can take itself out of the automatic weights or leave that to another node.
async fn depart(context: &StrictContext, peers_configured: impl Future<Output = ()>, no_time_left: &CancellationToken) {
    context.escrow.change(|escrow, _| escrow.announce_exit());
    peers::exchange(context);
    let arrived = context.until(TRANSIT_TIMEOUT, |escrow, now| (!escrow.expects_permits(now)).then_some(()));
    no_time_left.run_until_cancelled(arrived).await;

    let rtt_ms = context.peers().iter().filter_map(|(peer, _)| peer.rtt_ms).reduce(f64::max);
    if let Some(rtt_ms) = rtt_ms {
        // Otherwise two nodes would give their permits to each other, and both would be gone before they arrive. The
        // grants that a peer repeats on a new connection arrive in this time too.
        tokio::time::sleep(Duration::from_millis((2.0 * rtt_ms) as u64).clamp(NOTICE_MIN, NOTICE_MAX)).await;
    }
    // A node that is just joining may be the only one that can take the permits.
    peers_configured.await;
    if !context.has_mesh || context.stored_weights().is_manual() {
        return;
    }

    let turn = turn::wait(context, TurnPurpose::Departure);
    let (is_reachable, (_turn, roster)) = tokio::join!(is_store_reachable(context), turn);
    let Some(stored) = context.stored_weights().automatic else { return };
    let has_trustee = !recipients(context).is_empty() || context.has_database() && is_reachable;
    let can_write = is_reachable
        && context.escrow.read(|escrow, _| !escrow.shares_turn() && escrow.writer(roster.clone()).can_depart(&stored));
    let departs =
        |escrow: &mut Escrow, _| (can_write || has_trustee && escrow.are_peers_current()) && escrow.depart(false);
    if !context.escrow.change(departs) {
        return;
    }

    let departure_s = context.until(WRITE_TIMEOUT, |escrow, _| escrow.departure_s()).await;
    if let Some(departure_s) = departure_s.filter(|_| can_write) {
        let writer = context.escrow.change(|escrow, _| escrow.begin_write(roster));
        let written = weights::write(context, |stored| writer.without_me(stored.automatic.as_ref()?, departure_s));
        let _ = timeout(STORE_TIMEOUT, written).await;
        // With the embedded store, nobody else has the write.
        let _ = context.cluster.wait_until_applied(context.ledger.vector(), NOTICE_MAX).await;
    }
}

async fn is_store_reachable(context: &StrictContext) -> bool {
    let limit = if context.ledger.reachable() { STORE_TIMEOUT } else { NOTICE_MAX };
    !context.has_database() || matches!(timeout(limit, context.ledger.catch_up()).await, Ok(Ok(_)))
}

/// Gives all permits to the first recipient that takes them, or else to the database. Otherwise they stay with this
/// node.
async fn give_away(context: &StrictContext, no_time_left: &CancellationToken) {
    if !context.has_mesh {
        return leave_copy(context).await;
    }

    let recipients = awaited_recipients(context, no_time_left).await;
    let has_sound_disk = context.escrow.read(|escrow, now| escrow.held_shares(now).is_some());
    let table = if has_sound_disk && recipients.is_empty() { deposits::open(context).await } else { None };
    let has_receiver = !recipients.is_empty() || table.is_some();
    if !(has_sound_disk && has_receiver && context.escrow.change(|escrow, _| escrow.give_up())) {
        let stopping = context.cluster.view().stopping_or_gone();
        return context.escrow.change(|escrow, now| escrow.hand_over(&stopping, now));
    }

    let Some(parcel) = context.until(WRITE_TIMEOUT, Escrow::last_parcel).await else { return };
    if let Some(packed) = parcel.to_bytes()
        && offer(context, &packed, table, no_time_left).await
    {
        return;
    }
    tracing::warn!("no peer has taken the permits of strict limits: they stay on this node's disk");
    context.escrow.change(|escrow, _| escrow.keep_parcel(parcel));
}

/// A node without a cluster keeps its permits on its disk, which works with any database and release. The database gets
/// a copy, in case the next process has another disk.
async fn leave_copy(context: &StrictContext) {
    let Some(table) = deposits::open(context).await else { return };
    if let Some(packed) = context.escrow.change(Escrow::copy_for_new_disk).and_then(|parcel| parcel.to_bytes()) {
        deposits::leave(table, &packed).await;
    }
}

/// Returns whether a recipient or the database may have taken the parcel. `table`: the result of an earlier
/// `deposits::open`.
async fn offer(
    context: &StrictContext,
    packed: &[u8],
    table: Option<&dyn DepositTable>,
    no_time_left: &CancellationToken,
) -> bool {
    for offers in 1.. {
        if handoff::send(context, packed, &recipients(context)).await != Receipt::Refused {
            return true;
        }
        let table = if table.is_some() { table } else { deposits::open(context).await };
        if let Some(table) = table {
            deposits::leave(table, packed).await;
            return true;
        }
        if offers == OFFERS_MAX
            || no_time_left.is_cancelled()
            || awaited_recipients(context, no_time_left).await.is_empty()
        {
            break;
        }
        tracing::info!("no peer has taken the permits of strict limits yet: offering them again");
        let pause = async {
            tokio::time::sleep(OFFER_BACKOFF.pause(offers - 1)).await;
            context.until(TRANSIT_TIMEOUT, |escrow, now| (!escrow.expects_reconnection(now)).then_some(())).await
        };
        no_time_left.run_until_cancelled(pause).await;
    }
    false
}

/// Returns the peers that can take over this node's permits. If no peer can, and no database can hold the permits, first
/// waits for any peer that is in a zero-downtime restart.
async fn awaited_recipients(context: &StrictContext, no_time_left: &CancellationToken) -> Vec<String> {
    let mut has_waited = false;
    loop {
        // Read first, because a peer that connects in between would be neither expected nor a recipient.
        let is_expected = context.escrow.read(|escrow, now| escrow.expects_late_reconnection(now));
        let recipients = recipients(context);
        if !recipients.is_empty() || !is_expected || context.has_database() || no_time_left.is_cancelled() {
            if has_waited && recipients.is_empty() {
                tracing::warn!(
                    "no restarting peer is back in time: the permits of strict limits stay on this node's disk"
                );
            }
            return recipients;
        }
        if !std::mem::replace(&mut has_waited, true) {
            tracing::info!("waiting for a restarting peer to take the permits of strict limits");
        }
        tokio::time::sleep(RETURN_CHECK_INTERVAL).await;
    }
}

/// Returns the peers that can take over this node's permits, in the order in which they are asked. Peers that use another
/// database and draining ones come last, unless they are needed to continue this node's share. The former are still
/// preferred to leaving the permits in this node's database, because the cluster may be moving away from that database,
/// and nobody would then claim them.
fn recipients(context: &StrictContext) -> Vec<String> {
    let me = context.cluster.view().me;
    let databases = context.cluster.database_relations();
    let (stopping, staying): (Vec<_>, Vec<_>) = context.peers().into_iter().partition(|(peer, _)| peer.draining);
    // A peer that has just connected has not sent its facts yet.
    let unknown = staying.iter().filter(|(_, facts)| facts.is_none()).map(|(peer, _)| peer.node_id.clone()).collect();
    let staying = staying.into_iter().filter_map(|(peer, facts)| Some((peer.node_id, facts?)));
    let (moved, others) = staying.partition(|(peer, _)| databases.get(peer) == Some(&DatabaseRelation::Other));
    let rank = stopping.iter().filter(|(peer, _)| peer.node_id < me).count();
    context.escrow.read(|escrow, _| {
        let heirs =
            [StrictFacts::heirs(others, rank), StrictFacts::heirs(moved, rank), unknown, escrow.draining_heirs()];
        escrow.choose_heirs(heirs.concat())
    })
}
