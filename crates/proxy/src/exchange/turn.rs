//! Lets a request wait for its turn while its worker is short of CPU time; see `crate::shedding::cpu`.

use std::future::poll_fn;

use tidegate_core::http1::framing::Framing;

use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::record::ExchangeRecord;
use crate::shedding::cpu::turns::AwaitedTurn;
use crate::shedding::shortage::Shortage;
use crate::shedding::waiting::Awaited;

/// Returns when the request may be routed.
pub(super) async fn wait<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    turn: AwaitedTurn,
) -> Result<(), EarlyEnd> {
    // A hand-over has to wait for this request as for one that is in a plugin.
    let _wait = record.facts.connection.worker.shutdown.begin_plugin_wait();
    let listed = record.begin_wait(None, Awaited::Other, client.park_body());
    // Detecting a closed connection would read the body into memory.
    let has_body = client.framing() != Framing::None;
    let shortage = tokio::select! {
        biased;
        shortage = listed.until_shed() => shortage,
        () = poll_fn(|cx| client.poll_disconnect(cx)), if !has_body => return Err(EarlyEnd::ClientGone),
        is_served = turn.wait() => {
            if is_served {
                return Ok(());
            }
            Shortage::Cpu
        }
    };
    record.plugins.skip_all();
    Err(EarlyEnd::Shed(shortage))
}
