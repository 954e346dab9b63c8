//! Writes the automatic weights that `WeightsWriter` decides.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::weights_entity;
use tidegate_limits::escrow::writer_queue::TurnPurpose;
use tidegate_limits::escrow::{Roster, WeightsChange, WeightsWriter};
use tidegate_store::ledger::WriteError;
use tokio::time::{Instant, sleep, sleep_until};

use crate::node::strict::context::{StoredWeights, StrictContext};
use crate::node::strict::{peers, turn};

/// Longest time between two comparisons of the weights with the members. Promises and freed shares cause no event.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// Pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keeps the automatic weights current while the configuration needs them.
pub(super) async fn maintain(context: &StrictContext) {
    let mut is_needed = context.is_needed.subscribe();
    let mut members = context.cluster.member_changes();
    let mut due_since: Option<Instant> = None;
    while context.ledger.store().writable() && is_needed.wait_for(|is_needed| *is_needed).await.is_ok() {
        peers::exchange(context);
        let roster = context.roster();
        let stored = context.stored_weights();
        let writer = context.escrow.read(|escrow, _| escrow.writer(roster.clone()));
        let is_due = next_weights(context, &writer, &stored).is_some();
        due_since = is_due.then(|| due_since.unwrap_or_else(Instant::now));
        let write_at = due_since.map(|since| since + write_delay(context, &roster, &stored));
        if write_at.is_some_and(|at| at <= Instant::now()) {
            due_since = None;
            if !write_next(context).await {
                sleep(RETRY_PAUSE).await;
            }
            continue;
        }
        let next_check = Instant::now() + context.remaining_discovery().unwrap_or(CHECK_INTERVAL_MAX);
        tokio::select! {
            _ = is_needed.changed() => {}
            () = members.next() => {}
            () = sleep_until(write_at.map_or(next_check, |at| at.min(next_check))) => {}
        }
    }
}

fn write_delay(context: &StrictContext, roster: &Roster, stored: &StoredWeights) -> Duration {
    let stored = stored.automatic.as_ref();
    // An operator has asked this node for the first weights, so no other node writes them.
    if stored.is_some_and(|weights| weights.listed.number == 0) {
        return Duration::ZERO;
    }
    Duration::from_millis(context.escrow.read(|escrow, _| escrow.write_delay_ms(roster, stored)))
}

/// Replaces the automatic weights with those that `decide` returns for the latest ones. Returns whether it has.
pub(super) async fn write(
    context: &StrictContext,
    decide: impl Fn(&StoredWeights) -> Option<WeightsChange> + Send + Sync,
) -> bool {
    let now_s = unix_s();
    let written = context.ledger.write_from_anywhere(now_s, |draft| {
        let stored = context.weights_in(draft);
        let Some(next) = decide(&stored).filter(|_| !stored.is_manual()) else { return Ok(None) };
        weights_entity::write_whole(draft, &next.weights, now_s).map(|()| Some(next))
    });
    let (next, error) = match written.await {
        Ok((next, _)) => (next, None),
        Err(WriteError::Rejected(rejection)) => (None, Some(rejection.message())),
        Err(WriteError::Store(error)) => (None, Some(error.to_string())),
    };
    if let Some(next) = &next {
        context.escrow.change(|escrow, _| escrow.weights_written(next));
        let nodes: Vec<&String> = next.weights.listed.nodes.keys().collect();
        tracing::info!(number = next.weights.listed.number, ?nodes, "wrote the weights of strict limits");
    }
    let before = std::mem::replace(&mut *context.write_error.locked(), error.clone());
    if let (Some(error), None) = (error, before) {
        tracing::warn!(error, "cannot write the weights of strict limits");
    }
    next.is_some()
}

/// Writes the change that is due for the members that answer. Returns whether it has.
async fn write_next(context: &StrictContext) -> bool {
    let is_first = context.stored_weights().in_force.is_none();
    // Freed shares stay returnable while the database is away.
    if !is_first && context.has_database() && context.ledger.catch_up().await.is_err() {
        return false;
    }
    let (_turn, roster) =
        if is_first { (None, context.roster()) } else { turn::wait(context, TurnPurpose::Change).await };
    let stored = context.stored_weights();
    let writer = context.escrow.change(|escrow, now| {
        let can_promise = is_first || escrow.held_shares(now).is_some();
        let is_due = next_weights(context, &escrow.writer(roster.clone()), &stored).is_some();
        (can_promise && is_due).then(|| escrow.begin_write(roster))
    });
    let Some(writer) = writer else { return false };
    write(context, |stored| next_weights(context, &writer, stored)).await
}

fn next_weights(context: &StrictContext, writer: &WeightsWriter, stored: &StoredWeights) -> Option<WeightsChange> {
    // A node without a mesh only records that limits were used, for later disks and later peers.
    let is_first = stored.automatic.as_ref().is_none_or(|weights| weights.listed.number == 0);
    let is_member = context.may_join.load(Ordering::Relaxed) && !context.is_stopping.load(Ordering::Relaxed);
    let may_write = is_member && !stored.is_manual() && (context.has_mesh || is_first);
    may_write.then(|| writer.next(stored.automatic.as_ref())).flatten()
}
