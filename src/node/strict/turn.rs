//! Waits for this node's turn to change the weights. Only the embedded store needs turns: a database orders all changes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_limits::escrow::Roster;
use tidegate_limits::escrow::writer_queue::{Ticket, TurnPurpose, WriterReport};
use tidegate_proto::call::{Call, CallError, topics};

use crate::node::strict::context::StrictContext;
use crate::node::strict::peers;

pub(super) const TURN: Call<u64, WriterReport> = topics::strict_turn();

/// Pause between two rounds of calls to the peers.
const PAUSE: Duration = Duration::from_millis(20);

/// Makes other nodes wait with their changes of the weights until it is dropped.
pub(super) struct Turn<'a> {
    context: &'a StrictContext,
    ticket: Ticket,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.context.escrow.change(|escrow, _| escrow.return_ticket(self.ticket));
    }
}

/// Waits until this node may change the weights. Returns the turn, if the store needs one, and the members that
/// answer at that time.
pub(super) async fn wait(context: &StrictContext, purpose: TurnPurpose) -> (Option<Turn<'_>>, Roster) {
    if context.has_database() {
        return (None, peers::answering_roster(context).await);
    }

    let turn = Turn { context, ticket: context.escrow.change(|escrow, now| escrow.take_ticket(purpose, now)) };
    loop {
        let (reports, mut roster) = tokio::join!(ask_peers(context, turn.ticket), peers::answering_roster(context));
        let stored = context.stored_weights().automatic;
        if context.escrow.change(|escrow, now| escrow.is_turn(turn.ticket, &reports, stored.as_ref(), now)) {
            roster.remove_unavailable(&reports);
            return (Some(turn), roster);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Answers the call `TURN`.
pub(super) fn answer(context: &StrictContext, number: u64) -> WriterReport {
    let report = context.escrow.change(|escrow, _| escrow.answer_writer(number));
    report.with_stored(context.stored_weights().automatic.as_ref())
}

async fn ask_peers(context: &StrictContext, ticket: Ticket) -> BTreeMap<String, Option<WriterReport>> {
    let peers = context.peers().into_iter().map(|(peer, _)| peer).filter(|peer| peer.is_callable());
    let calls = peers.map(async |peer| {
        match context.cluster.call(TURN, &peer.node_id, &ticket.number).await {
            // Releases before 0.6.0 lack the call, and take no tickets.
            Err(CallError::Unknown) => None,
            answer => Some((peer.node_id, answer.ok())),
        }
    });
    join_all(calls).await.into_iter().flatten().collect()
}
