//! Lets a request wait for its turn while its worker is short of CPU time; see `crate::shedding::cpu`.

use std::future::poll_fn;

use tidegate_core::http1::framing::Framing;

use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::record::ExchangeRecord;
use crate::shedding::cpu::turns::{AwaitedTurn, id_of_client};
use crate::shedding::shortage::Shortage;
use crate::shedding::waiting::{Awaited, Waiter};

/// Returns when the request may be routed.
pub(super) async fn wait<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    turn: AwaitedTurn,
) -> Result<(), EarlyEnd> {
    let Some(shortage) = refusal(client, record, turn).await? else { return Ok(()) };
    record.facts.fields.close |= shortage == Shortage::Connections;
    record.plugins.skip_all();
    // Whatever has run out, the waiting requests have taken it because CPU time is lacking.
    Err(EarlyEnd::Shed(Shortage::Cpu))
}

/// Waits for the turn. Returns the shortage for which the request is refused, if it is.
async fn refusal<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    turn: AwaitedTurn,
) -> Result<Option<Shortage>, EarlyEnd> {
    // A hand-over has to wait for this request as for one that is in a plugin.
    let _wait = record.facts.connection.worker.shutdown.begin_plugin_wait();
    let waiter = record.waiter(None, Awaited::Other, client.park_body());
    let service = id_of_client(record.facts.client_ip);
    let listed = record.facts.connection.open.waiting().add(Waiter { service, ..waiter });
    // Detecting a closed connection would read the body into memory.
    let has_body = client.framing() != Framing::None;
    tokio::select! {
        biased;
        shortage = listed.until_shed() => Ok(Some(shortage)),
        () = poll_fn(|cx| client.poll_disconnect(cx)), if !has_body => Err(EarlyEnd::ClientGone),
        is_served = turn => Ok((!is_served).then_some(Shortage::Cpu)),
    }
}

/// Waits until the exchange may take a step that is likely to be long. That needs a turn only while the worker lags.
pub(super) async fn wait_for_long_step(record: &ExchangeRecord) {
    if let Some(turn) = record.facts.connection.worker.turns.join_long(record.facts.client_ip) {
        turn.await;
    }
}
