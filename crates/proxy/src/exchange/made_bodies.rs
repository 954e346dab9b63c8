//! Admits the long bodies that plugins make: a response of their own, or another body for the request.
//!
//! Nothing can reserve them in advance. So each is checked before the next request runs, and refused if it has no room.
//! Counting it would not suffice: a connection that is closed for it frees its memory only after all requests that are
//! ready have made theirs.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderValue, StatusCode};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::BodyFilters;
use tidegate_core::plugin::exchange::response_control::{ReplayedResponse, ResponseOverride};
use uuid::Uuid;

use crate::buffering::loads::{LoadKind, WorkingMemory};
use crate::buffering::request_body::SHORT_BODY_BYTES_MAX;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_memory::ResponseMemory;

const NO_ROOM: &str =
    "a plugin has made a long body, and client_memory_max is reached: raise that setting, or add memory";

/// Counts a request body that a plugin has set as memory of the connection, or refuses the request. The part that the
/// request has reserved already is not counted again.
pub(super) fn hold(record: &ExchangeRecord, bytes: usize) -> Result<HeldMemory, LocalResponse> {
    let connection = &record.facts.connection;
    // A body that is admitted beyond the room must not close its own connection on its way to the disk.
    let counted_bytes = admit(record, bytes)?.min(connection.open.made_body_bytes());
    Ok(HeldMemory::new(connection, counted_bytes))
}

/// Frees a long request body that a plugin has set, when the request ends without being forwarded. A short one stays,
/// because later phases may read it.
pub(super) fn drop_long_edit(record: &mut ExchangeRecord) {
    if record.plugins.request_edits().body.as_ref().is_some_and(|body| body.len() > SHORT_BODY_BYTES_MAX) {
        drop(record.plugins.take_body());
    }
}

/// Returns the response, or a refusal if it has no room. A response to a loaded request, or a function's result, counts
/// in the line of such bodies until it is sent. Otherwise they would be loaded faster than their responses leave.
pub(super) fn admit_response(record: &ExchangeRecord, response: LocalResponse) -> LocalResponse {
    let bytes = response.given_bytes();
    // The cache counts the bodies that it has stored.
    if bytes <= SHORT_BODY_BYTES_MAX || record.plugins.state().extensions.find::<ReplayedResponse>().is_some() {
        return response;
    }

    // The result of a function has waited for its memory.
    if let LocalOrigin::Function(_) = response.origin {
        let replies = record.facts.connection.worker.client_memory.line_of(LoadKind::Reply, Uuid::nil());
        record.plugins.keep(replies.unsent(bytes));
        return response;
    }
    if let Err(refusal) = admit(record, bytes) {
        return refusal;
    }
    let unsent = record.plugins.state().extensions.find().map(|it: &WorkingMemory| it.reservation.unsent(bytes));
    if let Some(unsent) = unsent {
        record.plugins.keep(unsent);
    }
    response
}

/// Takes what `header_filter` has put in place of the response. If that has no room, the refusal replaces the head and
/// the body, and passes no plugin.
#[inline(always)]
pub(super) fn take_override(
    record: &ExchangeRecord,
    head: &mut ResponseHead,
    filters: &mut BodyFilters,
) -> Option<ResponseOverride> {
    record.plugins.take().map(|made| admit_override(record, made, head, filters))
}

#[cold]
fn admit_override(
    record: &ExchangeRecord,
    made: ResponseOverride,
    head: &mut ResponseHead,
    filters: &mut BodyFilters,
) -> ResponseOverride {
    let ResponseOverride::Body(body) = &made else { return made };
    let Err(refusal) = admit(record, body.len()) else { return made };

    filters.clear();
    head.status = refusal.status;
    head.header_map().clear();
    let worker = &record.facts.connection.worker;
    let default_type = &worker.options.error_default_type;
    let body = refusal.render(&record.head, default_type, &worker.error_templates, &record.facts.id, head.header_map());
    ResponseOverride::Body(Bytes::copy_from_slice(body.bytes()))
}

/// Returns the number of bytes that are not reserved, or the refusal if they have no room.
fn admit(record: &ExchangeRecord, bytes: usize) -> Result<usize, LocalResponse> {
    let of_request = record.plugins.state().extensions.find().map_or(0, |it: &WorkingMemory| it.reservation.bytes());
    let of_response = record.plugins.state().extensions.find().map_or(0, ResponseMemory::reserved_bytes);
    // Sending a buffered response takes a copy of it, so a replacement of the same length needs no more memory.
    let replaced = record.plugins.buffered_bytes();
    let unreserved_bytes = bytes.saturating_sub(of_request + of_response.max(replaced));
    if record.facts.connection.open.admits_made_body(unreserved_bytes) {
        return Ok(unreserved_bytes);
    }

    let route = record.plugins.plan().map(|plan| plan.route_id).unwrap_or_default();
    log_throttled!(warn, by: route, %route, bytes, "request refused: {NO_ROOM}");
    record.facts.connection.worker.traffic.shed().memory.fetch_add(1, Relaxed);
    record.cause.gateway_answers(NO_ROOM);
    let refusal = LocalResponse::error(StatusCode::SERVICE_UNAVAILABLE, "the gateway is short of memory");
    Err(refusal.with(RETRY_AFTER, HeaderValue::from_static("1")))
}
