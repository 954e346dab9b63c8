//! Says which bodies of an exchange are buffered, and counts their memory. `crate::buffering` holds the bodies.

use std::hint::cold_path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Context;

use bytes::Bytes;
use futures_util::TryFutureExt;
use tidegate_core::http1::framing::Framing;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::body_demand::UndecoratedBody;
use tidegate_snapshot::plan::RoutePlan;

use crate::buffering::loads::{UnsentResponse, WorkingMemory};
use crate::buffering::request_body::{BufferedBody, SHORT_BODY_BYTES_MAX};
use crate::buffering::room::{Appetite, BodyMemoryRoom};
use crate::buffering::upload::{QueuedUpload, UploadProgress};
use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::plan;
use crate::exchange::handover::AccelBuffering;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::made_bodies;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::exchange::response_memory::ResponseMemory;
use crate::shedding::waiting::Awaited;
use crate::upstream::body_source::{BodySource, ClientFault};

/// Memory in bytes that an upload can take while it waits for the disk: a read buffer, and the pieces of its queue.
const UPLOAD_BYTES: usize = 512 * 1024;

const STALLED_BODY: &str = "the request body has stalled; if the client waits for the response within its body, set \
                            request_buffering of the route to false";
const STREAMED_CHUNKS: &str = "no room to buffer a chunked request body: the service gets it in chunks, which some servers \
                               read as an empty body; enlarge the disk of prefix, or have the client send Content-Length";

/// Lets the body of one response run ahead of its client.
#[derive(Default)]
pub struct RunAhead {
    /// `None` until the client first takes no data.
    is_buffered: Option<bool>,
    has_lacked_room: bool,
}

/// Receives the body of a request. Returns `None`, or the start, for a body that will be streamed. A body of at most
/// `short_bytes_max` stays in one buffer.
pub(super) async fn buffer_body<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    short_bytes_max: usize,
) -> Result<Option<BufferedBody>, EarlyEnd> {
    if let Some(body) = record.plugins.take_body() {
        cold_path();
        // Plugins can replace only a body that was received whole, so nothing of the original is left to read.
        drop(client.take_body());
        if body.len() <= SHORT_BODY_BYTES_MAX {
            drop(unload(record));
            return Ok(Some(BufferedBody::Bytes(body)));
        }
        // Boxed, because this future is rarely needed and would enlarge that of every exchange.
        return Ok(Some(Box::pin(queue_replacement(record, body)).await?));
    }
    if client.framing() == Framing::None {
        return Ok(Some(BufferedBody::Empty));
    }

    let is_buffered = buffers_request(record, plan(record)?);
    if !has_upload(record) {
        let is_short = client.read_ahead(if is_buffered { short_bytes_max } else { 0 }).await;
        if is_short.map_err(|fault| incomplete(record, fault))? {
            return Ok(Some(client.take_body()));
        }
        if !is_buffered {
            return Ok(None);
        }
    }
    // Boxed for the same reason.
    Ok(Some(Box::pin(queue_body(client, record, is_buffered)).await?))
}

/// Receives during `access` what `buffer_body` would wait for.
pub(super) async fn receive_early<C: ClientExchange>(client: &mut C, record: &ExchangeRecord) -> Result<(), EarlyEnd> {
    if !buffers_request(record, plan(record)?) {
        return Ok(());
    }
    if !has_upload(record) && client.read_ahead(SHORT_BODY_BYTES_MAX).await.map_err(|it| incomplete(record, it))? {
        return Ok(());
    }

    let mut upload = upload_of(record, appetite(client.framing()));
    if upload.progress == UploadProgress::Partial {
        receive(client, record, &mut upload, u64::MAX, || memory_room(record)).await?;
    }
    record.plugins.keep(upload);
    Ok(())
}

/// Whether a long body, or its start, was received during the phases of plugins.
pub(super) fn has_upload(record: &ExchangeRecord) -> bool {
    record.plugins.state().extensions.find::<QueuedUpload>().is_some()
}

/// Takes the upload out of the data of plugins, or else begins it.
pub(super) fn upload_of(record: &ExchangeRecord, appetite: Appetite) -> QueuedUpload {
    record.plugins.take().unwrap_or_else(|| QueuedUpload::new(&record.facts.connection.worker.spool, appetite))
}

/// As `QueuedUpload::receive`, and counts the memory of the body.
pub(super) async fn receive<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    upload: &mut QueuedUpload,
    bytes_max: u64,
    room: impl Fn() -> BodyMemoryRoom,
) -> Result<(), EarlyEnd> {
    // The request counts for its service, so that a shortage gives it a 503 and does not close its connection.
    let listed = record.begin_wait(record.plugins.plan(), Awaited::Other, client.park_body());
    let framing = client.framing();
    let received = {
        let _receiving = Rc::clone(&record.facts.connection.worker.uploads);
        let receiving = upload.receive(client, framing, bytes_max, room);
        let receiving = pin!(receiving.map_err(|fault| incomplete(record, fault)));
        listed.unless_shed(receiving, |shortage| Err(EarlyEnd::Shed(shortage))).await
    };
    count(record, upload);
    received
}

/// Returns the memory that the worker has free for uploads.
pub(super) fn memory_room(record: &ExchangeRecord) -> BodyMemoryRoom {
    let connection = &record.facts.connection;
    // Borrowed memory returns only at the pace of the disk, so the first uploads of a crowd must leave some to the others.
    let needed_bytes = Rc::strong_count(&connection.worker.uploads) * UPLOAD_BYTES;
    let borrowable_bytes = connection.open.spare_bytes().saturating_sub(needed_bytes);
    BodyMemoryRoom::Shared { plentiful_bytes: connection.open.plentiful_bytes(), borrowable_bytes }
}

/// Ends the memory that was reserved for plugins, and takes the upload out of their data.
pub(super) fn unload(record: &ExchangeRecord) -> Option<QueuedUpload> {
    if let Some(working_memory) = record.plugins.take::<WorkingMemory>() {
        drop(record.plugins.take::<UndecoratedBody>());
        // Code of later phases may read the body again.
        if !record.plugins.reads_response_variables() {
            record.plugins.drop_body();
        }
        drop(working_memory);
    }
    record.plugins.take()
}

/// Completes the upload, or begins it. Without `is_buffered`, only what plugins have received stays in the queue.
async fn queue_body<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    is_buffered: bool,
) -> Result<BufferedBody, EarlyEnd> {
    let worker = &record.facts.connection.worker;
    let mut upload = unload(record).unwrap_or_else(|| QueuedUpload::new(&worker.spool, appetite(client.framing())));
    if is_buffered && upload.progress == UploadProgress::Partial {
        receive(client, record, &mut upload, u64::MAX, || memory_room(record)).await?;
    }

    if is_buffered && upload.progress == UploadProgress::LacksRoom {
        worker.traffic.unbuffered().requests.fetch_add(1, Relaxed);
        if client.framing() == Framing::Chunked {
            let route = record.plugins.plan().map(|plan| plan.route_id).unwrap_or_default();
            let request_id = record.facts.id.as_str();
            log_throttled!(warn, by: route, %route, request_id, buffered_bytes = upload.length(), "{STREAMED_CHUNKS}");
        }
    }
    Ok(BufferedBody::Queued(Rc::new(upload)))
}

/// Puts a long body that a plugin has made into the buffer, where it waits for the service like that of a client.
async fn queue_replacement(record: &ExchangeRecord, body: Bytes) -> Result<BufferedBody, EarlyEnd> {
    drop(record.plugins.take::<QueuedUpload>());
    let memory = made_bodies::hold(record, body.len())?;
    let mut upload = QueuedUpload::new(&record.facts.connection.worker.spool, Appetite::Whole);
    upload.store(&body, || memory_room(record)).await;
    drop((body, memory));
    drop(unload(record));
    count(record, &mut upload);
    Ok(BufferedBody::Queued(Rc::new(upload)))
}

/// Counts the memory of an upload that has stopped growing, and its wait for the disk.
fn count(record: &ExchangeRecord, upload: &mut QueuedUpload) {
    let connection = &record.facts.connection;
    let waited_us = std::mem::take(&mut upload.disk_wait).as_micros() as u64;
    connection.worker.traffic.unbuffered().disk_wait_us.fetch_add(waited_us, Relaxed);
    upload.count_memory(|bytes| HeldMemory::new(connection, bytes));
}

fn appetite(framing: Framing) -> Appetite {
    if framing == Framing::Chunked { Appetite::Whole } else { Appetite::Part }
}

#[inline]
fn buffers_request(record: &ExchangeRecord, plan: &RoutePlan) -> bool {
    plan.request_buffering && !is_call(record, plan)
}

#[cold]
fn incomplete(record: &ExchangeRecord, fault: ClientFault) -> EarlyEnd {
    if fault == ClientFault::Timeout {
        let route = record.plugins.plan().map(|plan| plan.route_id).unwrap_or_default();
        let request_id = record.facts.id.as_str();
        log_throttled!(info, by: route, %route, request_id, "responding with status 408: {STALLED_BODY}");
        record.cause.gateway_answers(STALLED_BODY);
    }
    fault.into()
}

impl RunAhead {
    /// Call it whenever the transfer is pending because the client takes no data.
    #[cold]
    pub fn client_blocks<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        record: &mut ExchangeRecord,
        body: &mut ResponseBody,
        client: &mut B,
    ) {
        let connection = &record.facts.connection;
        let mut is_buffered = || *self.is_buffered.get_or_insert_with(|| buffers_response(record));
        if body.holds_up_service() && is_buffered() {
            body.queue_in(&connection.worker.spool);
        }
        if body.is_in_memory()
            && is_buffered()
            && body.move_out(cx, &connection.worker.spool, connection.open.plentiful_bytes())
            && record.plugins.buffered_bytes() <= LONG_BODY_BYTES
        {
            // The client no longer holds up the other long responses of its service.
            body.clear_memory();
            drop(record.plugins.take::<ResponseMemory>());
            drop(record.plugins.take::<UnsentResponse>());
        }
        let has_room = body.run_ahead(cx, client, connection.open.plentiful_bytes());
        if !has_room && !self.has_lacked_room {
            self.has_lacked_room = true;
            connection.worker.traffic.unbuffered().responses.fetch_add(1, Relaxed);
        }
        record.end_service_if_done(body);
    }
}

/// Whether the service's `X-Accel-Buffering`, or else the route's `response_buffering`, asks for buffering.
fn buffers_response(record: &ExchangeRecord) -> bool {
    const FIELD: &str = "response_buffering";
    let Some(plan) = record.plugins.plan() else { return false };
    if is_call(record, plan) {
        return false;
    }
    match record.plugins.take() {
        Some(AccelBuffering(is_on)) => is_on,
        // Read from the entity, because a further field of `RoutePlan` would break programs that construct one.
        None => plan.entity.members(&[FIELD]).get(FIELD).and_then(|value| value.as_bool()).unwrap_or(true),
    }
}

/// Whether the exchange is a gRPC call, in which each side may wait for a message of the other.
#[inline]
fn is_call(record: &ExchangeRecord, plan: &RoutePlan) -> bool {
    record.facts.is_grpc || plan.service.as_ref().is_some_and(|service| service.grpc)
}
