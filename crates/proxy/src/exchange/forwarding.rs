//! The last step of a request: builds its head for the upstream, and sends it.

use std::borrow::Cow;
use std::future::poll_fn;
use std::hint::cold_path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use http::{HeaderValue, StatusCode};
use tidegate_base::clock::unix_ms;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::fields::HopByHop;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::write::{write_line, write_request_line};
use tidegate_core::log_throttled;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_snapshot::affinity::{TargetKey, has_affinity, sticky_cookie, target_key};
use tidegate_snapshot::plan::{Destination, RoutePlan, ServiceBackend};

use crate::buffering::request_body::BufferedBody;
use crate::exchange::client::ClientExchange;
use crate::exchange::diverted::DivertedRequest;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::local_response::LocalResponse;
use crate::exchange::log_capture::{LogCapture, SentRequest};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::admission::RequestHost;
use crate::exchange::request::fly_proxy;
use crate::exchange::request::forwarded::{ForwardedHeaders, passed_fields};
use crate::grpc::GrpcStatus;
use crate::interim::InterimAllowance;
use crate::shedding::waiting::Awaited;
use crate::upstream::failure::{LISTEN_ADVICE, UpstreamFailure};
use crate::upstream::http2::request::{GrpcCall, Http2Head, Http2Request};
use crate::upstream::received_body::ReceivedBody;
use crate::upstream::tries::{self, RequestBody, UpstreamRequest, UpstreamResponse};

pub(super) fn plan(record: &ExchangeRecord) -> Result<&RoutePlan, EarlyEnd> {
    record.plugins.plan().ok_or_else(|| LocalResponse::unexpected().into())
}

/// Returns the service with the changes that plugins have made to its destination.
#[inline]
pub(super) fn destination<'a>(
    record: &ExchangeRecord,
    service: &'a Arc<Destination>,
    edits: &RequestEdits,
    verifies_certificate: bool,
) -> Cow<'a, Arc<Destination>> {
    let Some(edits) = &edits.destination else { return Cow::Borrowed(service) };
    cold_path();
    let cache = &record.facts.connection.worker.edited_destinations;
    let upstreams = &record.plugins.snapshot().upstreams;
    Cow::Owned(cache.find(service, (edits, verifies_certificate), upstreams))
}

/// Sends the request to the upstream and waits for the head of the response.
#[expect(clippy::await_holding_refcell_ref, reason = "no plugin phase borrows the state during a try")]
pub(super) async fn forward<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    diverted: Option<&DivertedRequest>,
    buffered_body: Option<&BufferedBody>,
    log_capture: Option<&mut LogCapture>,
) -> Result<UpstreamResponse, EarlyEnd> {
    let plan = plan(record)?;
    let facts = &record.facts;
    let head = &record.head;
    let no_service = || LocalResponse::error(StatusCode::SERVICE_UNAVAILABLE, "no Service found with those values");
    let service = plan.service.as_ref().ok_or_else(no_service)?;
    let connection = &facts.connection;
    let worker = &connection.worker;
    if let Some(shortage) = worker.open_connections.refusal(&service.id, worker.connector.sockets()) {
        return Err(EarlyEnd::Shed(shortage));
    }
    let state = record.plugins.state();
    let mut unreached = state.extensions.settlement.as_ref();
    let request_edits = diverted.map_or(&state.request_edits, |request| &request.edits);
    let destination = destination(record, service, request_edits, diverted.is_some_and(|it| it.verifies_certificate));
    let destination = &*destination;
    let unsteered = fly_proxy::without_steering(&facts.fields, request_edits, &destination.backend);
    let request_edits = unsteered.as_deref().unwrap_or(request_edits);
    let has_own_host = request_edits.destination.as_ref().is_some_and(|edits| edits.has_own_host());
    let path = record
        .upstream_path(plan, destination, request_edits)
        .ok_or_else(|| LocalResponse::server_error(StatusCode::BAD_REQUEST))?;

    let hop_by_hop = HopByHop::of(head.fields(), &facts.fields);
    let mut added = ForwardedHeaders::new(head.fields(), &record.forwarded_facts(plan, &hop_by_hop));
    if let Some(edits) = state.extensions.find::<VariableEdits>() {
        added.apply_edits(edits);
    }
    let method = request_edits.method.as_ref().unwrap_or(&head.method);
    let framing = client.framing();
    if matches!(buffered_body, None | Some(BufferedBody::Queued(_))) && !plan.chain.is_empty() {
        // Trailers arrive after the plugins have judged and edited the header fields.
        client.withhold_trailers();
    }
    let mut slices = Slices::new();
    let mut received = None;
    let streamed = || match framing {
        Framing::Length(length) => (RequestBody::Length, Some(length)),
        _ => (RequestBody::Chunked, None),
    };
    let (body, length) = match buffered_body {
        Some(BufferedBody::Queued(upload)) => {
            received = Some(&**upload as &dyn ReceivedBody);
            upload.whole_length().map_or_else(streamed, |length| (RequestBody::Length, Some(length)))
        }
        Some(buffered) => {
            buffered.slices(&mut slices);
            let length = slices.iter().map(|slice| slice.len() as u64).sum();
            let has_length = facts.fields.announces_body() || length > 0 || framing == Framing::Chunked;
            (RequestBody::Buffered(&slices), has_length.then_some(length))
        }
        None => streamed(),
    };
    let (try_log, sent_request) = match log_capture {
        Some(capture) => {
            cold_path();
            capture.capture_request(&worker.options.access_log, destination.tls, &added);
            if worker.options.access_log.format().needs.request_body || record.plugins.reads_response_variables() {
                match diverted.filter(|request| request.hides_body) {
                    None => capture.capture_body(&slices),
                    Some(_) => capture.capture_body(state.body.as_deref().as_slice()),
                }
            }
            (Some(&mut capture.tries), Some(&capture.sent_request))
        }
        None => (None, None),
    };
    let replaces = |line: FieldLine<'_>| added.replaces(line);
    let passed = passed_fields(&hop_by_hop, &request_edits.headers, &replaces);
    let write_head = |out: &mut Vec<u8>, host: &HeaderValue| {
        write_request_line(out, method, |out| path.write(out), host);
        passed.write(out, head);
        added.write(out);
        match (length, body) {
            (Some(length), _) => write_line(out, b"Content-Length", itoa::Buffer::new().format(length).as_bytes()),
            (None, RequestBody::Chunked) => write_line(out, b"Transfer-Encoding", b"chunked"),
            (None, RequestBody::Buffered(_) | RequestBody::Length) => {}
        }
        out.extend_from_slice(b"\r\n");
        if let Some(sent_request) = sent_request {
            sent_request.replace(Some(SentRequest { host: host.clone(), head_bytes: out.len() }));
        }
    };
    let (key, cookie) = match &destination.backend {
        ServiceBackend::Group(group) if has_affinity(group) => target_key(&record.affinity_request(), group),
        ServiceBackend::Group(_) | ServiceBackend::Host { .. } => (TargetKey::default(), None),
    };
    let preserved_host = if plan.preserve_host && !has_own_host { RequestHost::of(head).to_value() } else { None };
    let request = UpstreamRequest {
        method,
        write_head,
        host: request_edits.host.as_ref().or(preserved_host.as_ref()),
        body,
        wants_upgrade: facts.fields.upgrades_to_websocket,
        key,
    };
    let into_early_end = |failure: UpstreamFailure| {
        cold_path();
        early_end(record, destination, failure)
    };
    let origin = worker.origins.origin_of(destination).map_err(into_early_end)?;
    // HTTP/2 has no protocol upgrade.
    let http2 = (origin.uses_http2 && (destination.grpc || !request.wants_upgrade)).then(|| {
        cold_path();
        let received = head.header_map();
        let call = (destination.grpc || facts.is_grpc).then(|| GrpcCall::new(received, passed.edits, facts.started));
        let head = Http2Head {
            method,
            is_tls: destination.tls,
            path: &path,
            received,
            passed,
            added: added.lines().collect(),
            length,
            call,
        };
        // Logs state the size of a head in the format of HTTP/1.1.
        let measure = sent_request.map(|_| &request.write_head);
        Http2Request::new(head, move |host| measure.into_iter().for_each(|write| write(&mut Vec::new(), host)))
    });
    client.allow_interim(interim_allowance(record, plan, origin.interim_tag));
    let mut deadline = client.lend_deadline();
    let awaited = if http2.is_some() { Awaited::SharedSocket } else { Awaited::Socket };
    let listed = record.begin_wait(Some(plan), awaited, client.park_body());
    let outcome = {
        let mut sending = pin!(tries::send_from(
            &worker.connector,
            (&origin, diverted.and_then(|request| request.only.as_ref())),
            (&request, http2.as_deref()),
            (client, received),
            &mut deadline,
            (try_log, &record.cause),
        ));
        let sending = pin!(poll_fn(|cx| {
            let polled = sending.as_mut().poll(cx);
            // After the poll, in which the write to a closed connection fails.
            if let Some(settlement) = unreached.take_if(|_| record.cause.is_under_way.get()) {
                settlement.reached(unix_ms());
            }
            polled
        }));
        listed.unless_shed(sending, |_| Err(UpstreamFailure::Overload)).await
    };
    client.return_deadline(deadline);
    if outcome.is_err()
        && let Some(shortage) = listed.shortage()
    {
        record.cause.failed("no response before the request was shed", Instant::now());
        return Err(EarlyEnd::Shed(shortage));
    }
    let mut response = outcome.map_err(|failure| match into_early_end(failure) {
        // Not `UNAVAILABLE`, which tells clients to repeat the call.
        EarlyEnd::Respond(local) if http2.as_ref().is_some_and(|request| request.is_call_reset.get()) => {
            LocalResponse { grpc_status: Some(GrpcStatus::INTERNAL), ..local }.into()
        }
        end => end,
    })?;
    connection.open.waiting().record_response(&service.id);
    if let ServiceBackend::Group(group) = &destination.backend {
        response.target.cookie = cookie.or_else(|| sticky_cookie(group, response.target.new_token?));
    }
    Ok(response)
}

/// Returns the interim responses that the client gets. `tag`: the service's `interim-responses`.
#[inline(always)]
fn interim_allowance(record: &ExchangeRecord, plan: &RoutePlan, tag: Option<bool>) -> InterimAllowance {
    let facts = &record.facts;
    // Clients of gRPC and WebSocket expect one head.
    if !InterimAllowance::applies(tag, facts.version) || facts.is_grpc || facts.fields.upgrades_to_websocket {
        return InterimAllowance::default();
    }
    let may_hide_links = plan.chain.phases().header_filter || record.plugins.buffering().is_some();
    InterimAllowance::new(tag == Some(true) || !may_hide_links)
}

/// Logs and notes why a destination gave no response.
#[cold]
fn early_end(record: &ExchangeRecord, destination: &Destination, failure: UpstreamFailure) -> EarlyEnd {
    let reason = match failure {
        UpstreamFailure::Client(fault) => return fault.into(),
        UpstreamFailure::NoTarget if has_never_listened(&destination.backend) => {
            format!("{failure}: no Machine has ever accepted a connection: {LISTEN_ADVICE}")
        }
        _ => failure.to_string(),
    };
    let service = destination.id;
    let request_id = record.facts.id.as_str();
    log_throttled!(info, by: (service, &reason), reason, request_id, %service, "upstream request failed");
    record.cause.gateway_answers(record.cause.reason_for(&reason));
    EarlyEnd::Respond(failure.into())
}

/// Whether a backend is an app on Fly.io whose Machines run, but have all failed each of their checks to connect.
fn has_never_listened(backend: &ServiceBackend) -> bool {
    let ServiceBackend::Group(group) = backend else { return false };
    let pool = group.pool.current();
    let mut used = pool.addresses.iter().filter(|address| address.priority().is_some()).peekable();
    pool.tracks_readiness() && used.peek().is_some() && used.all(|address| address.health.connect_time().is_none())
}
