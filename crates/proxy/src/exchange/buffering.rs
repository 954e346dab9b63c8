//! Says which bodies of an exchange are buffered, and counts their memory. `crate::buffering` holds the bodies.

use std::hint::cold_path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Context;

use futures_util::TryFutureExt;
use tidegate_core::http1::framing::Framing;
use tidegate_core::log_throttled;
use tidegate_snapshot::plan::RoutePlan;

use crate::buffering::request_body::BufferedBody;
use crate::buffering::upload::QueuedUpload;
use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::plan;
use crate::exchange::handover::AccelBuffering;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::shedding::waiting::Awaited;
use crate::upstream::body_source::{BodySource, ClientFault};

const STALLED_BODY: &str = "the request body has stalled; if the client waits for the response within its body, set \
                            request_buffering of the route to false";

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
        return Ok(Some(BufferedBody::Bytes(body)));
    }
    if client.framing() == Framing::None {
        return Ok(Some(BufferedBody::Empty));
    }

    let plan = plan(record)?;
    let is_buffered = plan.request_buffering && !is_call(record, plan);
    let is_short = client.read_ahead(if is_buffered { short_bytes_max } else { 0 }).await;
    if is_short.map_err(|fault| incomplete(record, fault))? {
        return Ok(Some(client.take_body()));
    }
    if !is_buffered {
        return Ok(None);
    }
    // Boxed, because this future is rarely needed and would enlarge that of every exchange.
    Ok(Some(Box::pin(queue_body(client, record, plan)).await?))
}

async fn queue_body<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    plan: &RoutePlan,
) -> Result<BufferedBody, EarlyEnd> {
    let connection = &record.facts.connection;
    let worker = &connection.worker;
    // The request counts for its service, so that a shortage gives it a 503 and does not close its connection.
    let listed = record.begin_wait(Some(plan), Awaited::Other, client.park_body());
    let framing = client.framing();
    let receiving = QueuedUpload::receive(client, framing, &worker.spool, || connection.open.plentiful_bytes());
    let receiving = pin!(receiving.map_err(|fault| incomplete(record, fault)));
    let upload = listed.unless_shed(receiving, |shortage| Err(EarlyEnd::Shed(shortage))).await?;

    if upload.has_lacked_room {
        worker.traffic.unbuffered().requests.fetch_add(1, Relaxed);
    }
    Ok(BufferedBody::Queued(Rc::new(upload.counted(|bytes| HeldMemory::new(connection, bytes)))))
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
        if body.holds_up_service() && *self.is_buffered.get_or_insert_with(|| buffers_response(record)) {
            body.queue_in(&connection.worker.spool);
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
