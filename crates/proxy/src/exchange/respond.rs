//! Starts the response to the client: runs the response phases of the plugins, adds the gateway's headers, determines
//! the framing, and sends the head.

use std::hint::cold_path;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, SET_COOKIE};
use http::{StatusCode, Version};
use tidegate_base::clock::unix_ms;
use tidegate_core::http1::added::{AddedHeaders, AddedValue};
use tidegate_core::http1::framing::{Framing, is_bodiless};
use tidegate_core::http1::parse_decimal;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::Step;
use tidegate_core::plugin::chain::BodyFilters;
use tidegate_core::plugin::entry::LogSource;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, BufferedTrailers, ReplayedResponse, ResponseOverride, StoredRange,
};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::traffic::cause::Responder;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::cache::body::CachedBody;
use crate::cause_notes::NotedReason;
use crate::exchange::client::{ClientExchange, ResponseParams};
use crate::exchange::compressor::Compressor;
use crate::exchange::facts::ExchangeFacts;
use crate::exchange::grpc_response::{CallEnding, LocalCall};
use crate::exchange::handover;
use crate::exchange::local_response::{LocalBody, LocalOrigin, LocalResponse};
use crate::exchange::made_bodies::take_override;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::exchange::response_headers::{self, ProxiedResponse};
use crate::exchange::response_memory::ResponseMemory;
use crate::exchange::response_phase::ReceivedPart;
use crate::exchange::response_source::ResponseBodySource;
use crate::exchange::whole_response::is_sent_as_head;
use crate::grpc;
use crate::gzip::{self, GzipOptions};
use crate::header_names::{REQUEST_ID, ROUTE_ID, ROUTE_NAME, SERVICE_ID, SERVICE_NAME};
use crate::hint::rarely;
use crate::representation;
use crate::upstream::download::Download;
use crate::upstream::failure::UpstreamFailure;
use crate::upstream::tries::UpstreamResponse;

/// Initial and maximum size in bytes of one read of a long response body for an HTTP/1 client. Up to this many bytes
/// stay in memory while the client is slow. Smaller reads cost more CPU time per MiB.
const HTTP1_READ_BYTES: (usize, usize) = (128 * 1024, 256 * 1024);
/// Initial and maximum size in bytes of one read of a long response body for an HTTP/2 stream. It is small, because a
/// connection can have many streams.
const HTTP2_READ_BYTES: (usize, usize) = (16 * 1024, 16 * 1024);
/// Maximum length in bytes of a stored body that counts as memory of its client, which saves an allocation.
const SHORT_BODY_BYTES: usize = 16 * 1024;

/// A response whose head was passed to the client's connection, and whose body is still to be sent.
pub(super) enum StartedResponse {
    Body(ResponseBody),
    /// The upstream has accepted a protocol upgrade (status 101).
    Tunnel(ResponseBody),
    /// No head was passed to the connection: the client is gone, or a plugin has failed or withheld the response.
    Aborted,
}

/// Starts the response that an upstream sent.
#[inline(always)]
pub(super) fn start_upstream_response<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    response: UpstreamResponse,
) -> StartedResponse {
    let UpstreamResponse { mut head, mut download, timing, target } = response;
    let received = record.plugins.take::<ReceivedPart>();
    let mut is_upgrade = head.status == StatusCode::SWITCHING_PROTOCOLS && received.is_none();
    let of_head = || Framing::of_response(&head, is_upgrade || is_sent_as_head(record));
    let mut framing = match received.as_ref().map_or_else(of_head, |received| Ok(received.framing)) {
        Ok(framing) => framing,
        Err(reason) => {
            cold_path();
            tracing::info!(reason, request_id = record.facts.id.as_str(), "invalid response head from upstream");
            drop(download);
            let local = record.upstream_failed(UpstreamFailure::BadResponse { reason: reason.into(), timing });
            return start_local_response(client, record, local);
        }
    };
    record.timing = Some(timing);
    record.target_lease = target.lease;
    if let Some(capture) = &mut record.capture.log
        && (record.capture.needs.is_some_and(|needs| needs.variables)
            || record.facts.connection.worker.options.access_log.format().needs.upstream_headers)
    {
        cold_path();
        capture.upstream_headers = Some(head.header_map().clone());
    }
    // The phase `response` may have changed the status of a buffered response already.
    let sent_status = received.as_ref().and_then(|_| record.plugins.buffered_status()).unwrap_or(head.status);
    let version = std::mem::replace(&mut head.version, Version::HTTP_11);
    let mut added = AddedHeaders::default();
    response_headers::remove_hop_by_hop(head.fields_mut(), is_upgrade, record.facts.fields.accepts_trailers);
    handover::remove_instructions(record, head.fields_mut());
    let (plugins, request) = record.plugins_and_request();
    let mut filters = plugins.filter_head(request, ResponseSource::Service, &mut head, &mut added);
    // The status with which a plugin has replaced the response. A gRPC client gets another one.
    let mut refusal = None;
    let replacement = match take_override(record, &mut head, &mut filters) {
        // A plugin has changed the method or the status, so that the client expects a body which the upstream lacks.
        None if framing == Framing::None && expects_body(head.status, &record.facts) => Some(Bytes::new()),
        None if is_upgrade && head.status != StatusCode::SWITCHING_PROTOCOLS => Some(Bytes::new()),
        None => None,
        Some(ResponseOverride::Abort) => return abort(record),
        Some(ResponseOverride::Body(body)) if !head.status.is_success() => {
            cold_path();
            refusal = Some(head.status);
            let ending = finish_call(LocalCall::of(&record.head), &mut head, &body, &mut added, &mut filters);
            Some(if matches!(ending, CallEnding::Head) { Bytes::new() } else { body })
        }
        Some(ResponseOverride::Body(body)) => Some(body),
    };
    let unread_framing = (!is_upgrade && received.is_none()).then_some(framing);
    if let Some(body) = &replacement {
        cold_path();
        head.header_map().insert(CONTENT_LENGTH, body.len().into());
        framing = Framing::Length(body.len() as u64);
        is_upgrade = false;
    }
    let has_source = framing != Framing::None;
    drop_filters_of_ended_call(&record.facts, &mut head, &mut filters);
    if rarely(replacement.is_some() || !filters.is_empty()) {
        let capture = record.capture.log.as_ref().filter(|_| record.plugins.reads_response_variables());
        let original = capture.and_then(|capture| capture.upstream_headers.as_ref());
        describe_filtered_body(&mut head, original, replacement.is_some(), &filters);
    }
    response_headers::add_charset(&record.facts.connection.worker.charset, head.status, head.fields_mut());
    if let Some(cookie) = target.cookie {
        cold_path();
        head.header_map().append(SET_COOKIE, *cookie);
    }
    record.set_status(refusal.unwrap_or(head.status));
    let compressor = match &record.facts.connection.worker.gzip {
        Some(options) => start_compression(options, record, &mut head, &mut added, (framing, &filters)),
        None => None,
    };

    let needs = record.capture_needs();
    let facts = &record.facts;
    let worker = &record.facts.connection.worker;
    let proxied = ProxiedResponse { version, started: facts.started, timing: &timing, status: Some(sent_status) };
    let enabled = &worker.options.response_headers;
    response_headers::add_proxied_headers(&mut added, head.fields(), enabled, &worker.identity_headers, &proxied);
    add_common_headers(facts, record.plugins.plan(), &mut added);
    if let Some(framing) = unread_framing {
        let read_bytes = if facts.version == Version::HTTP_2 { HTTP2_READ_BYTES } else { HTTP1_READ_BYTES };
        download.begin(framing, read_bytes);
    }
    let framing = if compressor.is_some() { Framing::Chunked } else { framing };
    let framing = client_framing(framing, head.status, facts, &filters);
    if framing == Framing::None {
        // A filter could write a body, although it gets none.
        filters.clear();
    }
    if needs.body_sizes {
        record.capture.count_body(&mut filters, compressor.is_some());
    }
    framing.correct_length_field(head.status, head.fields_mut());
    let closes = (facts.is_last() || head.status.is_informational()) && !is_upgrade;
    let mut body = if rarely(has_source && framing == Framing::None) {
        // For example, a plugin has set a status that forbids a body.
        drop(source_of(download, record));
        ResponseBody::empty()
    } else if let Some(body) = replacement {
        cold_path();
        drop(source_of(download, record));
        ResponseBody::new(ResponseBodySource::Bytes(body), filters, compressor)
    } else {
        if let Some(received) = received.filter(|received| !received.is_empty()) {
            cold_path();
            filters.insert(0, Box::new(received));
        }
        ResponseBody::new(source_of(download, record), filters, compressor)
    };
    body.report_to(|| ResponseMemory::for_filters(facts, &record.plugins));
    let is_uploading = !body.is_upload_finished();
    record.capture.capture_head(needs, LogSource::Upstream, head.fields(), &added, framing);
    let params = ResponseParams { added: &mut added, framing, closes, is_local: false, is_uploading };
    client.send_head(record, &mut head, params);
    if rarely(is_upgrade) {
        return StartedResponse::Tunnel(body);
    }
    body.recycle(head);
    StartedResponse::Body(body)
}

/// Starts a response that is not streamed from an upstream.
pub(super) fn start_local_response<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    local: LocalResponse,
) -> StartedResponse {
    let replayed = record.plugins.state().extensions.find::<ReplayedResponse>().map(|replayed| replayed.0);
    if !record.cause.has_answer() {
        record.cause.answer(Responder::Gateway, None, local.message().map_or(NotedReason::None, NotedReason::Text));
    }
    let mut head = record.facts.connection.worker.buffers.take_head();
    head.version = Version::HTTP_11;
    let origin = local.origin;
    let source = replayed.unwrap_or(local.source());
    let closes_connection = local.closes();
    head.status = local.status;
    head.given_spelling().add_all(&record.plugins.state().extensions.spelling);
    let sent_status = replayed.map(|_| head.status).or_else(|| record.plugins.buffered_status());
    if let Some(settlement) = record.plugins.settlement()
        && (replayed.is_some() || stands_for_service(&local, record.plugins.plan()))
    {
        settlement.reached(unix_ms());
    }
    let facts = &record.facts;
    let options = &record.facts.connection.worker.options;
    let mut call = LocalCall::of(&record.head).map(|call| call.answered_by(&local));
    let templates = &record.facts.connection.worker.error_templates;
    let mut body = local.render(&record.head, &options.error_default_type, templates, &facts.id, head.header_map());
    if let LocalOrigin::Function(timing) = origin
        && let Err(refusal) = handover::check_function(record, &mut head, &mut body, timing)
    {
        return start_local_response(client, record, refusal);
    }
    if replayed.is_none() && call.as_mut().is_some_and(|call| call.begin(&mut head, body.bytes())) {
        body = LocalBody::Bytes(Bytes::new());
    }
    let mut added = AddedHeaders::default();
    let (plugins, request) = record.plugins_and_request();
    if let (Some(ResponseSource::Service), LocalBody::Bytes(body)) = (replayed, &body)
        && (plugins.reads_response_variables() || plugins.buffering().is_some())
    {
        plugins.keep(BufferedResponse { status: head.status, headers: head.header_map().clone(), body: body.clone() });
    }
    let original = replayed.filter(|_| plugins.reads_response_variables()).map(|_| head.header_map().clone());
    let mut filters = plugins.filter_head(request, source, &mut head, &mut added);
    let mut is_replaced = false;
    let mut trailers = replayed.and_then(|_| record.plugins.take::<BufferedTrailers>());
    match take_override(record, &mut head, &mut filters) {
        None => {}
        Some(ResponseOverride::Abort) => return abort(record),
        Some(ResponseOverride::Body(replacement)) => {
            head.header_map().insert(CONTENT_LENGTH, replacement.len().into());
            body = LocalBody::Bytes(replacement);
            trailers = None;
            is_replaced = true;
        }
    }
    if let (Some(StoredRange(range)), LocalBody::Bytes(bytes)) = (record.plugins.take(), &mut body)
        && head.status == StatusCode::OK
        && !is_replaced
        && filters.is_empty()
    {
        representation::select_range(&mut head, bytes, range);
    }
    record.set_status(head.status);
    let call = call.filter(|_| replayed.is_none() || is_replaced);
    match finish_call(call, &mut head, body.bytes(), &mut added, &mut filters) {
        CallEnding::Head => body = LocalBody::Bytes(Bytes::new()),
        CallEnding::Trailers(fields) => trailers = Some(BufferedTrailers(fields)),
        CallEnding::Unchanged => {}
    }
    drop_filters_of_ended_call(&record.facts, &mut head, &mut filters);
    describe_filtered_body(&mut head, original.as_ref(), is_replaced, &filters);
    response_headers::add_charset(&record.facts.connection.worker.charset, head.status, head.fields_mut());
    record.timing = origin.timing();
    let (body, framing) = match body {
        LocalBody::Bytes(bytes) => {
            let framing = if trailers.is_some() { Framing::Chunked } else { Framing::Length(bytes.len() as u64) };
            let is_shared = replayed.is_some() && !is_replaced && bytes.len() > SHORT_BODY_BYTES;
            let source = if is_shared {
                ResponseBodySource::Cached(CachedBody::stored(bytes))
            } else {
                ResponseBodySource::Bytes(bytes)
            };
            (source, framing)
        }
        LocalBody::Stream(stream) => (ResponseBodySource::Stream(Some(stream), Bytes::new()), Framing::Chunked),
    };
    if let Some(BufferedTrailers(trailers)) = trailers {
        filters.insert(0, Box::new(ReceivedPart::of_trailers(trailers)));
    }
    let gzip = record.facts.connection.worker.gzip.as_ref();
    let compressor =
        gzip.and_then(|options| start_compression(options, record, &mut head, &mut added, (framing, &filters)));

    let needs = record.capture_needs();
    let facts = &record.facts;
    let worker = &record.facts.connection.worker;
    let enabled = &worker.options.response_headers;
    let identity = &worker.identity_headers;
    match &origin {
        LocalOrigin::Upstream(timing) => {
            let proxied =
                ProxiedResponse { version: Version::HTTP_11, started: facts.started, timing, status: sent_status };
            response_headers::add_proxied_headers(&mut added, head.fields(), enabled, identity, &proxied);
        }
        LocalOrigin::Gateway => {
            response_headers::add_local_headers(&mut added, enabled, identity, facts.started.elapsed());
        }
        LocalOrigin::Function(timing) => {
            response_headers::add_function_via(&mut added, head.fields(), enabled, identity);
            let latency = facts.started.elapsed().saturating_sub(timing.responded_at - timing.target_chosen_at);
            response_headers::add_local_headers(&mut added, enabled, identity, latency);
        }
    }
    add_common_headers(facts, record.plugins.plan(), &mut added);
    let framing = if compressor.is_some() { Framing::Chunked } else { framing };
    let framing = client_framing(framing, head.status, facts, &filters);
    if needs.body_sizes {
        record.capture.count_body(&mut filters, compressor.is_some());
    }
    framing.correct_length_field(head.status, head.fields_mut());
    // After an interim status, the client would wait for a final one.
    let closes = closes_connection
        || facts.is_last()
        || head.status.is_informational()
        || head.fields().first(&CONNECTION) == Some(b"close");
    let mut body = match framing {
        Framing::None => ResponseBody::empty(),
        _ => ResponseBody::new(body, filters, compressor),
    };
    body.report_to(|| ResponseMemory::for_filters(facts, &record.plugins));
    record.capture.capture_head(needs, LogSource::Kong, head.fields(), &added, framing);
    let params = ResponseParams { added: &mut added, framing, closes, is_local: true, is_uploading: false };
    client.send_head(record, &mut head, params);
    worker.buffers.put_head(head);
    StartedResponse::Body(body)
}

/// Whether a response is that of a function, or the answer of a plugin on a route that has no service.
fn stands_for_service(local: &LocalResponse, plan: Option<&RoutePlan>) -> bool {
    matches!(local.origin, LocalOrigin::Function(_))
        || (local.status.as_u16() < 400 && plan.is_some_and(|plan| plan.service.is_none()))
}

/// Returns the body of an upstream. If the cache stores it, that goes on after the body is dropped.
#[inline(always)]
fn source_of(download: Download, record: &ExchangeRecord) -> ResponseBodySource {
    if rarely(record.plugins.snapshot().has_cache)
        && let Some(copy) = record.plugins.take()
    {
        let fills = record.facts.connection.worker.detached_fills.clone();
        return ResponseBodySource::Cached(CachedBody::arriving(download, copy, Some(fills)));
    }
    ResponseBodySource::Upstream(download)
}

/// Ends an exchange whose plugin has failed in `header_filter`.
#[cold]
fn abort(record: &mut ExchangeRecord) -> StartedResponse {
    record.cause.plugin_answers(None, &Step::Fail("a plugin has failed in header_filter: see the error log".into()));
    record.set_status(StatusCode::INTERNAL_SERVER_ERROR);
    StartedResponse::Aborted
}

/// Makes a response that plugins have filtered the end of the call, if the request is one.
#[inline(never)]
fn finish_call(
    call: Option<LocalCall>,
    head: &mut ResponseHead,
    body: &[u8],
    added: &mut AddedHeaders<'_>,
    filters: &mut BodyFilters,
) -> CallEnding {
    let Some(call) = call else { return CallEnding::Unchanged };
    added.drain_into_head(head);
    let ending = call.finish(head, body);
    if matches!(ending, CallEnding::Head) {
        filters.clear();
    }
    ending
}

/// Removes the body filters if the head has the status of a gRPC call. The head must then end the stream.
#[inline(always)]
fn drop_filters_of_ended_call(facts: &ExchangeFacts, head: &mut ResponseHead, filters: &mut BodyFilters) {
    if rarely(facts.is_grpc && !filters.is_empty() && grpc::is_trailers_only(head.header_map())) {
        filters.clear();
    }
}

/// Decides whether a response is compressed, and changes its head accordingly. `framing`: that of the body's source.
/// Returns the compressor if there is a body for it.
#[inline(never)]
fn start_compression(
    options: &GzipOptions,
    record: &ExchangeRecord,
    head: &mut ResponseHead,
    added: &mut AddedHeaders<'_>,
    (framing, filters): (Framing, &BodyFilters),
) -> Option<Box<Compressor>> {
    let facts = &record.facts;
    let status = head.status;
    // The decision depends on headers that plugins can have set, and `Vary` is added to theirs.
    added.drain_into_head(head);
    let headers = head.header_map();
    let length = match framing {
        _ if !filters.iter().all(|filter| filter.keeps_length()) => None,
        Framing::Length(length) => Some(length),
        Framing::None => headers.get(CONTENT_LENGTH).and_then(|length| parse_decimal(length.as_bytes())),
        Framing::Chunked | Framing::UntilClose => None,
    };
    if facts.is_grpc || !options.applies_to(status, headers, length) {
        return None;
    }
    options.add_vary(headers);
    if !options.is_accepted(&record.head, headers, facts.started_at) {
        return None;
    }
    let compressor =
        if facts.is_head_request { None } else { Some(Box::new(Compressor::new(options.level, &facts.connection)?)) };
    gzip::mark_compressed(headers);
    compressor
}

/// Corrects the headers that describe the body, if plugins change it. `original`: the headers before the plugins, if
/// Lua code may have set its own. A response to HEAD, and a 304, must not state the length of the unchanged body.
#[inline(never)]
fn describe_filtered_body(
    head: &mut ResponseHead,
    original: Option<&HeaderMap>,
    is_replaced: bool,
    filters: &BodyFilters,
) {
    let keeps_length = filters.iter().all(|filter| filter.keeps_length());
    if !keeps_length {
        head.header_map().remove(CONTENT_LENGTH);
    }
    if is_replaced || !keeps_length {
        representation::mark_changed(head.header_map(), original);
    }
}

/// Whether the client reads a body after a head with this status (RFC 9112 §6.3).
#[inline]
fn expects_body(status: StatusCode, facts: &ExchangeFacts) -> bool {
    !(facts.is_head_request || is_bodiless(status) || status.is_informational())
}

/// Returns the framing of the response to the client. `framing`: the framing of the body's source. With body filters
/// that change the length, it is unknown until the body ends, so the body is sent in chunks.
#[inline(always)]
fn client_framing(framing: Framing, status: StatusCode, facts: &ExchangeFacts, filters: &BodyFilters) -> Framing {
    let keeps_length = filters.iter().all(|filter| filter.keeps_length());
    match framing {
        _ if !expects_body(status, facts) => Framing::None,
        Framing::Length(_) if keeps_length => framing,
        Framing::None | Framing::Length(_) | Framing::Chunked | Framing::UntilClose => Framing::Chunked,
    }
}

/// Adds the headers that both kinds of responses get: the request id and, for requests with `Kong-Debug`, ids and names
/// of the route and its service.
#[inline(always)]
fn add_common_headers<'a>(facts: &'a ExchangeFacts, plan: Option<&'a RoutePlan>, added: &mut AddedHeaders<'a>) {
    if facts.connection.worker.options.response_headers.request_id {
        added.push(&REQUEST_ID, facts.id.value());
    }
    let Some(plan) = plan.filter(|_| facts.sends_debug_headers) else { return };
    cold_path();
    let id = |id: Uuid| utf8_value(id.to_string()).ok().map(AddedValue::Owned);
    let name = |name: &'a Option<Box<str>>| name.as_ref().and_then(|name| AddedValue::text(name.as_bytes()));
    let service = plan.service.as_ref();
    let headers = [
        (&ROUTE_ID, id(plan.route_id)),
        (&ROUTE_NAME, name(&plan.route_name)),
        (&SERVICE_ID, service.and_then(|service| id(service.id))),
        (&SERVICE_NAME, service.and_then(|service| name(&service.name))),
    ];
    for (name, value) in headers {
        if let Some(value) = value {
            added.push(name, value);
        }
    }
}
