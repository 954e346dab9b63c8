//! Reserves the memory of a long payload that a plugin will send to another server.

use tidegate_core::plugin::exchange::payload_demand::PayloadDemand;

use crate::buffering::loads::LoadKind;
use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::{turn, waiting};
use crate::shedding::cpu::turns::id_of_client;
use crate::shedding::shortage::{Shortage, service_of};

/// In the data of plugins: counts what they keep of their payloads for the log.
#[derive(Default)]
struct LoggedPayloads(Vec<HeldMemory>);

/// Waits for the memory, and then for a turn to build the payload.
pub(super) async fn serve<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    demand: PayloadDemand,
) -> Result<(), EarlyEnd> {
    let worker = &record.facts.connection.worker;
    let service = service_of(record.plugins.plan());
    let client_id = id_of_client(record.facts.client_ip);
    let reserving = worker.client_memory.reserve(LoadKind::Payload, service, client_id, demand.bytes);
    let reservation = waiting::wait(client, record, reserving, true).await?.ok_or(EarlyEnd::Shed(Shortage::Memory))?;

    if demand.logged_bytes > 0 {
        let mut logged: LoggedPayloads = record.plugins.take().unwrap_or_default();
        logged.0.push(HeldMemory::new(&record.facts.connection, demand.logged_bytes));
        record.plugins.keep(logged);
    }

    turn::wait_for_long_step(record).await;
    demand.grant(reservation);
    Ok(())
}
