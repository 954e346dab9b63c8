//! Gives plugins the body of the request.
//!
//! A short body is copied at once. A long one waits in the buffer of all uploads, and is loaded when a plugin demands it
//! and its memory is reserved. Plugins get one shared copy, whose part of the reservation ends with its last reference.
//! After `access` the service is sent the buffered body, so a request that waits for its service holds no reservation.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use tidegate_base::memory::json_values::JsonValues;
use tidegate_base::memory::{free_bytes, limit_bytes};
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::log_throttled;
use tidegate_core::plugin::Plugin;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::body_demand::{BodyDemand, BodyOutcome, BodyPurpose, UnreadBody};
use tidegate_core::plugin::exchange::body_members::MemberUse;

use crate::buffering::loads::{LoadKind, LoadReservation, LoadedBody, RESERVED_COPIES, WorkingMemory};
use crate::buffering::request_body::SHORT_BODY_BYTES_MAX;
use crate::buffering::room::{Appetite, BodyMemoryRoom};
use crate::buffering::upload::{QueuedUpload, UploadProgress};
use crate::exchange::buffering;
use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::LocalResponse;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::{turn, waiting};
use crate::shedding::cpu::turns::id_of_client;
use crate::shedding::shortage::{Shortage, service_of};

/// Maximum size in bytes of a tree that is built without a look at the free memory.
const SMALL_TREE_BYTES_MAX: usize = 8 << 20;
/// The node's memory divided by this number must stay free beside a large tree, for other requests.
const MARGIN_PARTS: u64 = 12;
/// The allocator returns freed memory over one second. A body waits for that until a pause frees fewer than these bytes.
const RETURNING_PAUSE: Duration = Duration::from_millis(300);
const RETURNING_BYTES_MIN: u64 = 1 << 20;
/// Maximum length in bytes of a copy that the estimate for each exchange covers.
const UNCOUNTED_BYTES_MAX: usize = 4 * 1024;

const LONGER_THAN_LIMIT: &str =
    "a plugin reads the request body, which is longer than client_memory_max: raise that setting";
const TOO_MANY_VALUES: &str =
    "a plugin translates the request body, which has too many values for the free memory: add memory";

/// In the data of plugins: counts the copy of a short body.
struct ShortCopy {
    _memory: HeldMemory,
}

/// Prepares `access` of a chain whose plugins read bodies of up to `bytes_max`.
pub(super) async fn prepare<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    bytes_max: usize,
) -> Result<(), EarlyEnd> {
    if !copy_if_short(client, record, bytes_max).await? {
        record.plugins.keep(UnreadBody);
    }
    Ok(())
}

/// Does what a plugin demands, and lets the plugin continue.
pub(super) async fn serve<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    mut demand: BodyDemand,
) -> Result<(), EarlyEnd> {
    // A plugin such as `aws-lambda` sends the body itself, so the limit of an earlier plugin applies from here on.
    if let Some(bytes_max) = record.plugins.request_edits().body_bytes_max {
        client.limit_body(bytes_max)?;
    }
    if let BodyPurpose::Buffer = demand.purpose {
        return buffering::receive_early(client, record).await;
    }
    if copy_if_short(client, record, demand.bytes_max).await? {
        return Ok(());
    }
    let bytes_max = demand.bytes_max as u64;
    let is_too_long = matches!(client.framing(), Framing::Length(length) if length > bytes_max);
    if is_too_long || (demand.bytes_max <= SHORT_BODY_BYTES_MAX && !buffering::has_upload(record)) {
        return Ok(());
    }

    // Other readers get a body beyond their own limit if it is loaded anyway. What they make of a request must not depend
    // on the free memory, or on whether it has files.
    if record.plugins.phases().request_body_max > 0 {
        demand.purpose = BodyPurpose::Load;
    }

    let mut upload = buffering::upload_of(record, Appetite::Whole);
    if upload.progress == UploadProgress::Partial {
        buffering::receive(client, record, &mut upload, bytes_max, || buffering::memory_room(record)).await?;
    }
    let outcome = match &mut demand.purpose {
        _ if upload.length() > bytes_max => BodyOutcome::Served,
        BodyPurpose::Scan(scanner) if upload.has_all_data() => {
            upload.read(scanner).await.map_err(|error| unreadable(record, &error))?;
            BodyOutcome::Scanned
        }
        BodyPurpose::Scan(_) | BodyPurpose::Buffer => BodyOutcome::Served,
        BodyPurpose::LoadIfRoom => load_if_room(record, &upload).await?,
        BodyPurpose::Load => {
            wait_and_load(client, record, &mut upload, bytes_max).await?;
            BodyOutcome::Served
        }
    };
    record.plugins.keep(upload);
    demand.conclude(outcome);
    Ok(())
}

/// Copies the body for plugins if it is within `bytes_max` and `SHORT_BODY_BYTES_MAX`. Returns whether they now have it.
async fn copy_if_short<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    bytes_max: usize,
) -> Result<bool, EarlyEnd> {
    if record.plugins.state().body.is_some() {
        return Ok(true);
    }
    client.hold_body_for_plugins();
    // What the client has left of a long body is no body of its own.
    if buffering::has_upload(record) || !client.read_ahead(bytes_max.min(SHORT_BODY_BYTES_MAX)).await? {
        return Ok(false);
    }

    let mut slices = Slices::new();
    client.slices(&mut slices);
    let body = Bytes::from(slices.concat());
    if body.len() > UNCOUNTED_BYTES_MAX {
        record.plugins.keep(ShortCopy { _memory: HeldMemory::new(&record.facts.connection, body.len()) });
    }
    record.plugins.set_body(body);
    Ok(true)
}

async fn load_if_room(record: &ExchangeRecord, upload: &QueuedUpload) -> Result<BodyOutcome, EarlyEnd> {
    let memory = &record.facts.connection.worker.client_memory;
    let line = memory.line_of(LoadKind::Request, service_of(record.plugins.plan()));
    if upload.has_all_data()
        && let Some(reservation) =
            line.try_reserve(RESERVED_COPIES * upload.length() as usize, memory.load_room_bytes(LoadKind::Request))
    {
        load(record, upload, reservation).await?;
        return Ok(BodyOutcome::Served);
    }
    record.facts.connection.worker.traffic.unbuffered().unchecked.fetch_add(1, Relaxed);
    Ok(BodyOutcome::NoRoom)
}

async fn wait_and_load<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    upload: &mut QueuedUpload,
    bytes_max: u64,
) -> Result<(), EarlyEnd> {
    let memory = &record.facts.connection.worker.client_memory;
    if upload.length() > memory.limit_bytes() as u64 {
        return Err(beyond_memory(record, upload.length(), LONGER_THAN_LIMIT));
    }
    // A tree grows with the number of values, so it is counted from the whole body.
    let translates =
        has_plugin(record, |plugin| plugin.diverts() || matches!(plugin.member_use(), MemberUse::Translates));
    let builds_tree = translates || has_plugin(record, may_build_tree);
    if builds_tree && !upload.has_all_data() {
        reserve_and_complete(client, record, upload, bytes_max, 0).await?;
    }
    let mut values = JsonValues::default();
    if builds_tree && upload.length() <= bytes_max {
        upload.read(|piece| values.push(piece)).await.map_err(|error| unreadable(record, &error))?;
    }
    if upload.length() > bytes_max {
        return Ok(());
    }

    // A tree that may never be built refuses no request. Lua code, and a translation that parses a string, fail later if
    // they find no memory.
    let certain_bytes = if translates { values.translation_bytes() } else { 0 };
    let tree_bytes = certain_bytes + if translates { values.embedded_bytes() } else { values.parsing_bytes() };
    let reservation = reserve_and_complete(client, record, upload, bytes_max, tree_bytes).await?;

    // A reservation knows neither that the previous tree may still be resident, nor whether one beyond the limit fits.
    if tree_bytes > SMALL_TREE_BYTES_MAX {
        let copies_bytes = RESERVED_COPIES as u64 * upload.length();
        let spare_bytes = wait_for_spare(copies_bytes + tree_bytes as u64).await;
        let needed_bytes = copies_bytes + certain_bytes as u64;
        if certain_bytes > SMALL_TREE_BYTES_MAX && needed_bytes > spare_bytes {
            if certain_bytes <= memory.limit_bytes() {
                return Err(EarlyEnd::Shed(Shortage::Memory));
            }
            return Err(beyond_memory(record, needed_bytes, TOO_MANY_VALUES));
        }
    }
    if upload.length() <= bytes_max {
        load(record, upload, reservation).await?;
    }
    Ok(())
}

/// Returns the memory that the node can spare. If that is less than wanted, first waits until the allocator has returned
/// what earlier bodies took.
async fn wait_for_spare(wanted_bytes: u64) -> u64 {
    let measure = || free_bytes().saturating_sub(limit_bytes() / MARGIN_PARTS);
    let mut spare = measure();
    while spare < wanted_bytes {
        tokio::time::sleep(RETURNING_PAUSE).await;
        let before = std::mem::replace(&mut spare, measure());
        if spare < before + RETURNING_BYTES_MIN {
            break;
        }
    }
    spare
}

/// Whether a plugin gets the whole body with each request, or runs code that may ask for it.
fn may_build_tree(plugin: &dyn Plugin) -> bool {
    plugin.phases().request_body_max > 0 || matches!(plugin.member_use(), MemberUse::Code { request: true, .. })
}

fn has_plugin(record: &ExchangeRecord, test: impl Fn(&dyn Plugin) -> bool) -> bool {
    let Some(plan) = record.plugins.plan() else { return false };
    let consumer = record.plugins.state().consumer;
    plan.chain.applicable(consumer).any(|instance| test(&*instance.plugin))
}

/// Waits for the memory of a body and of its tree. Then receives what the buffer had no room for.
async fn reserve_and_complete<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    upload: &mut QueuedUpload,
    bytes_max: u64,
    tree_bytes: usize,
) -> Result<LoadReservation, EarlyEnd> {
    let length = match client.framing() {
        _ if upload.has_all_data() => upload.length(),
        Framing::Length(length) => length,
        _ => bytes_max,
    };
    let memory = &record.facts.connection.worker.client_memory;
    let service = service_of(record.plugins.plan());
    let bytes = RESERVED_COPIES.saturating_mul(length as usize).saturating_add(tree_bytes);
    let reserving = memory.reserve(LoadKind::Request, service, id_of_client(record.facts.client_ip), bytes);
    // Detecting a closed connection would read the rest of the body into memory.
    let reserved = waiting::wait(client, record, reserving, upload.has_all_data()).await?;
    let reservation = reserved.ok_or(EarlyEnd::Shed(Shortage::Memory))?;

    // The rest goes into the memory that is reserved for the copies of plugins.
    if !upload.has_all_data() {
        buffering::receive(client, record, upload, bytes_max, || BodyMemoryRoom::Reserved).await?;
    }
    Ok(reservation)
}

async fn load(
    record: &ExchangeRecord,
    upload: &QueuedUpload,
    mut reservation: LoadReservation,
) -> Result<(), EarlyEnd> {
    let length = upload.length() as usize;
    let mut data = Vec::with_capacity(length);
    upload.read(|piece| data.extend_from_slice(piece)).await.map_err(|error| unreadable(record, &error))?;

    // Parsing it is long work, and many such bodies can be complete in one round.
    if length >= LONG_BODY_BYTES {
        turn::wait_for_long_step(record).await;
    }
    record.plugins.set_body(LoadedBody::shared(data, &mut reservation));
    record.plugins.keep(WorkingMemory { reservation });
    Ok(())
}

#[cold]
fn beyond_memory(record: &ExchangeRecord, needed_bytes: u64, reason: &'static str) -> EarlyEnd {
    let route = record.plugins.plan().map(|plan| plan.route_id).unwrap_or_default();
    log_throttled!(warn, by: route, %route, needed_bytes, "responding with status 413: {reason}");
    record.cause.gateway_answers(reason);
    LocalResponse::server_error(StatusCode::PAYLOAD_TOO_LARGE).into()
}

#[cold]
fn unreadable(record: &ExchangeRecord, error: &io::Error) -> EarlyEnd {
    tracing::error!(%error, request_id = record.facts.id.as_str(), "cannot read the temporary file of a request body");
    record.cause.gateway_answers(format!("cannot read the temporary file of the request body: {error}"));
    LocalResponse::unexpected().into()
}
