//! The steps of an exchange, from the checks of the request's head to the head of the upstream's response.

use std::hint::cold_path;

use futures_util::future::LocalBoxFuture;
use http::{StatusCode, Version};
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::Selected;
use tidegate_core::plugin::chain::blocked::BlockRefusal;
use tidegate_core::plugin::chain::responders::RefusedBy;
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::exchange::body_demand::BodyDemand;
use tidegate_core::plugin::trace::recorder::{ExchangePart, TracedPhase};
use tidegate_core::plugin::{Resume, Step};
use tidegate_snapshot::evaded_route;

use crate::buffering::request_body::{BufferedBody, SHORT_BODY_BYTES_MAX};
use crate::exchange::buffering::buffer_body;
use crate::exchange::client::ClientExchange;
use crate::exchange::diverted::{self, DivertedRequest};
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::{forward, plan};
use crate::exchange::grpc_response::LocalCall;
use crate::exchange::local_response::{LocalResponse, grpc_tls_required, http2_required, https_required};
use crate::exchange::log_capture::LogCapture;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::admission::{InvalidRequest, RequestHost, admit};
use crate::exchange::request::forwarded;
use crate::exchange::routing::route_query;
use crate::exchange::{fill, made_bodies, payload_memory, plugin_body, replay, turn, waiting};
use crate::grpc;
use crate::hint::rarely;
use crate::upstream::tries::UpstreamResponse;

/// Runs the steps in order.
pub(super) async fn run<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
) -> Result<UpstreamResponse, EarlyEnd> {
    let turns = &record.facts.connection.worker.turns;
    if rarely(turns.is_due(record.facts.started))
        && let Some(turn) = turns.join(record.facts.client_ip, record.facts.started)
    {
        // Boxed, because this future is rarely needed and would enlarge that of every exchange.
        Box::pin(turn::wait(client, record, turn)).await?;
    }
    record.facts.connection.worker.turns.begin(record.facts.client_ip);
    admit(&record.head, record.facts.fields.host_count).map_err(|reason| refuse_invalid(record, reason))?;
    if rarely(record.plugins.snapshot().blocks_addresses) {
        check_address(record)?;
    }
    check_body_length(record)?;
    if rarely(record.plugins.snapshot().is_observed) {
        begin_in_trial(record);
    }
    if rarely(record.plugins.snapshot().unmatched.phases().rewrite) {
        record.plugins.begin(ExchangePart::Phase(TracedPhase::Rewrite));
        rewrite(client, record).await?;
        record.plugins.end();
    }
    record.plugins.begin(ExchangePart::Router);
    let routed = route(record);
    record.plugins.end();
    routed?;
    check_protocol(record)?;
    read_body_for_plugins(client, record).await?;
    record.plugins.begin(ExchangePart::Phase(TracedPhase::Access));
    access(client, record).await?;
    record.plugins.end();
    if let Some(bytes_max) = record.plugins.request_edits().body_bytes_max {
        cold_path();
        client.limit_body(bytes_max)?;
    }
    if let Some(diversion) = record.plugins.take() {
        cold_path();
        // Boxed, because this future is rarely needed and would enlarge that of every exchange.
        return Box::pin(divert(client, record, diversion)).await;
    }
    if rarely(record.plugins.snapshot().has_cache)
        && let Some(missing) = record.plugins.take()
    {
        // Boxed for the same reason.
        return Box::pin(fill::run(client, record, missing)).await;
    }
    if rarely(record.plugins.settlement().is_some_and(|settlement| settlement.awaits_cost())) {
        // Boxed for the same reason.
        return Box::pin(fill::run_for_cost(client, record)).await;
    }
    if rarely(replay::is_followed(record)) {
        // Boxed for the same reason.
        return Box::pin(replay::follow(client, record)).await;
    }
    let body = buffer_body(client, record, SHORT_BODY_BYTES_MAX).await?;
    let mut log_capture = record.capture_needs().tries.then(Box::<LogCapture>::default);
    let outcome = forward(client, record, None, body.as_ref(), log_capture.as_deref_mut()).await;
    if let Some(body) = body {
        client.recycle_body(body);
    }
    record.capture.log = log_capture;
    outcome
}

/// Forwards a request that a plugin has diverted, and those with which the plugin replaces it after a failure.
async fn divert<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    mut diversion: Diversion,
) -> Result<UpstreamResponse, EarlyEnd> {
    let mut capture = Box::<LogCapture>::default();
    let is_captured = record.capture_needs().tries;
    // What was taken from the client for a long body, and is still needed after a failure.
    let mut queued = None;
    let outcome = loop {
        if let Some(body) = diversion.body.take() {
            // `buffer_body` takes it out of the edits again, so no plugin and no log gets it.
            record.plugins.edit_request(|edits| edits.body = Some(body));
        }
        let is_replaced = record.plugins.request_edits().body.is_some();
        let body = match queued.take() {
            Some(kept) if !is_replaced => Some(kept),
            _ => buffer_body(client, record, SHORT_BODY_BYTES_MAX).await?,
        };
        let request = DivertedRequest::new(
            &record.plugins.request_edits(),
            &mut diversion,
            &record.plugins.state().extensions.spelling,
        );
        let earlier = capture.tries.len();
        let outcome = forward(client, record, Some(&request), body.as_ref(), Some(&mut capture)).await;
        match body {
            Some(BufferedBody::Queued(_)) if !is_replaced => queued = body,
            Some(body) => client.recycle_body(body),
            None => {}
        }
        let Some(tried) = diverted::try_outcome(&outcome, &capture.tries[earlier..]) else { break outcome };
        let after_try = diversion.after_try;
        let mut step = record.plugins.call(record.request_view(), |exchange| after_try(exchange, tried));
        while let Step::Wait(wait) = step {
            let resume = wait_for_plugin(client, record, wait).await?;
            step = record.plugins.call(record.request_view(), resume);
        }
        match (phase_result(step, record, || record.plugins.diverter()), record.plugins.take()) {
            (Ok(()), Some(next)) => diversion = next,
            (ended, _) => break ended.and(outcome),
        }
        record.cause.begin_again();
    };
    record.capture.log = is_captured.then_some(capture);
    record.plugins.drop_body();
    let mut response = outcome?;
    response.head.fields_mut().remove(&http::header::SET_COOKIE);
    Ok(response)
}

/// Returns the end of an exchange whose request is invalid. Clients get no reason, but operators do.
#[cold]
pub(super) fn refuse_invalid(record: &ExchangeRecord, invalid: InvalidRequest) -> EarlyEnd {
    match invalid {
        InvalidRequest::BadRequest(reason) => record.cause.gateway_answers(reason),
        InvalidRequest::BadPath => record.cause.gateway_answers("the path is invalid"),
        _ => {}
    }
    invalid.into()
}

/// Rejects a request whose client IP is blocked.
#[inline(never)]
fn check_address(record: &ExchangeRecord) -> Result<(), EarlyEnd> {
    let blocks = record.plugins.snapshot().directory.blocks();
    let found = blocks.and_then(|blocks| blocks.of_address(record.facts.client_ip, record.facts.now_ms / 1_000));
    let Some(id) = found else { return Ok(()) };
    let step = record.plugins.call(record.request_view(), |exchange| BlockRefusal(id).respond(exchange));
    phase_result(step, record, || None)
}

/// Rejects a request whose `Content-Length` is over `client_max_body_size`. Chunked bodies are measured while they are
/// received.
#[inline(always)]
fn check_body_length(record: &ExchangeRecord) -> Result<(), EarlyEnd> {
    let limit = record.facts.connection.worker.options.client_max_body_size;
    let length = record.facts.fields.content_length.unwrap_or(0);
    if limit > 0 && length > limit {
        record.cause.gateway_answers("the body is longer than client_max_body_size");
        return Err(LocalResponse::server_error(StatusCode::PAYLOAD_TOO_LARGE).into());
    }
    Ok(())
}

/// Shows the exchange to the guard of a rollout, until `finish::trial` ends that.
#[inline(never)]
fn begin_in_trial(record: &ExchangeRecord) {
    let snapshot = record.plugins.snapshot();
    if snapshot.is_in_trial()
        && let Some(watched) =
            snapshot.begin_in_trial(Some(&route_query(record)), Some(record.facts.client_ip), record.facts.started)
    {
        record.plugins.keep(watched);
    }
}

/// Finds the route that matches the request.
#[inline(always)]
fn route(record: &mut ExchangeRecord) -> Result<(), EarlyEnd> {
    let query = route_query(record);
    let snapshot = record.plugins.snapshot().clone();
    let found = snapshot.find(&query);
    let found =
        found.ok_or_else(|| LocalResponse::error(StatusCode::NOT_FOUND, "no Route matched with those values"))?;
    if let Some(reason) = &found.plan.build_error {
        cold_path();
        let route = found.plan.route_id;
        log_throttled!(error, by: route, %route, reason = &**reason, "cannot serve route: invalid configuration");
        record.cause.gateway_answers(format!("cannot serve the route {route}: {reason}"));
        return Err(LocalResponse::unexpected().into());
    }
    if let Some(other) = snapshot.evaded_route(&query, &found) {
        cold_path();
        let route = other.route_id;
        let request_id = record.facts.id.as_str();
        log_throttled!(
            info, by: route, %route, request_id,
            "request refused: its decoded path belongs to a route with other plugins"
        );
        return Err(LocalResponse::error(StatusCode::BAD_REQUEST, evaded_route::REFUSAL).into());
    }
    record.set_route(&found);
    Ok(())
}

/// Checks that the request uses one of the route's protocols. Runs before the route's plugins.
#[inline(always)]
fn check_protocol(record: &ExchangeRecord) -> Result<(), EarlyEnd> {
    let plan = plan(record)?;
    let facts = &record.facts;
    let head = &record.head;
    let https = forwarded::is_https(head.fields(), facts.is_peer_trusted, facts.connection.is_tls());
    if rarely(plan.protocols.https_only() && !https) {
        let host = forwarded::host(head.fields(), facts.is_peer_trusted, RequestHost::of(head).as_str());
        let location = [b"https://", host.as_bytes(), head.target.as_bytes()].concat();
        record.cause.gateway_answers("the route accepts only HTTPS");
        let is_call = LocalCall::of(head).is_some();
        return Err(https_required(plan.https_redirect_status_code, &location, is_call).into());
    }
    if !plan.protocols.any_grpc() {
        return Ok(());
    }
    cold_path();
    if !grpc::has_grpc_type(head.header_map()) {
        let message = "Non-gRPC request matched gRPC route";
        return Err(LocalResponse::error(StatusCode::UNSUPPORTED_MEDIA_TYPE, message).into());
    }
    if facts.version != Version::HTTP_2 {
        return Err(http2_required().into());
    }
    if plan.protocols.grpcs && !plan.protocols.grpc && !https {
        record.cause.gateway_answers("the route accepts only gRPC with TLS");
        return Err(grpc_tls_required().into());
    }
    Ok(())
}

async fn rewrite<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord) -> Result<(), EarlyEnd> {
    let mut next = 0;
    let mut resume = None;
    loop {
        let (plugins, request) = record.plugins_and_request();
        match plugins.rewrite(request, &mut next, resume) {
            Step::Wait(wait) => resume = Some(wait_for_plugin(client, record, wait).await?),
            step => return phase_result(step, record, || Selected::of_rewrite(next)),
        }
    }
}

/// Reads a short body for the plugins that need it. A long one is received when the first of them has its turn.
async fn read_body_for_plugins<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord) -> Result<(), EarlyEnd> {
    let chain = &plan(record)?.chain;
    let bytes_max = chain.phases().request_body_max;
    if rarely(bytes_max > 0 && (!grpc::is_native(record.head.header_map()) || chain.reads_raw_body())) {
        plugin_body::prepare(client, record, bytes_max).await?;
    }
    Ok(())
}

async fn access<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord) -> Result<(), EarlyEnd> {
    let mut resume = None;
    loop {
        let (plugins, request) = record.plugins_and_request();
        match plugins.access(request, resume) {
            Step::Wait(wait) => {
                cold_path();
                record.plugins.suspend_access();
                resume = Some(wait_for_plugin(client, record, wait).await?);
            }
            step => return phase_result(step, record, || record.plugins.state().run.ended_by()),
        }
    }
}

/// Waits for the future of a plugin that returned `Step::Wait`, until the client closes the connection, or until the
/// time for a shutdown is over. First serves the plugin's demand for the request's body, or for memory.
pub(super) async fn wait_for_plugin<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    wait: LocalBoxFuture<'static, Resume>,
) -> Result<Resume, EarlyEnd> {
    let _wait = record.facts.connection.worker.shutdown.begin_plugin_wait();
    let edited_bytes = record.plugins.request_edits().body.as_ref().map(|body| body.len());
    let _edited_memory = edited_bytes.map(|bytes| made_bodies::hold(record, bytes)).transpose()?;
    if let Some(demand) = record.plugins.take::<BodyDemand>() {
        // Boxed, because this future is rarely needed and would enlarge that of every exchange.
        Box::pin(plugin_body::serve(client, record, demand)).await?;
    }
    if let Some(demand) = record.plugins.take() {
        // Boxed for the same reason.
        Box::pin(payload_memory::serve(client, record, demand)).await?;
    }
    waiting::wait(client, record, wait, true).await
}

/// Returns an error if the result of a plugin phase ends the exchange. `plugin` returns the instance that has run last.
#[inline]
pub(super) fn phase_result(
    step: Step,
    record: &ExchangeRecord,
    plugin: impl FnOnce() -> Option<Selected>,
) -> Result<(), EarlyEnd> {
    match step {
        Step::Continue => Ok(()),
        step => Err(plugin_response(step, record, plugin()).into()),
    }
}

/// Returns the instance to which a response is attributed: the one that has `responded`, unless that has passed on the
/// refusal of another one.
pub(super) fn responsible(record: &ExchangeRecord, responded: Option<Selected>) -> Option<Selected> {
    let Some(RefusedBy(id)) = record.plugins.take() else { return responded };
    plan(record).ok().and_then(|plan| plan.chain.selected_with_id(&record.plugins.state().run, id)).or(responded)
}

#[cold]
fn plugin_response(step: Step, record: &ExchangeRecord, plugin: Option<Selected>) -> LocalResponse {
    let blocks = record.plugins.snapshot().directory.blocks();
    match blocks.and_then(|blocks| Some((blocks, record.plugins.take::<BlockRefusal>()?))) {
        Some((blocks, refusal)) => {
            let request_id = record.facts.id.as_str();
            match blocks.count_refusal(refusal.0, &record.facts.connection.worker.traffic) {
                Some(count) => tracing::info!(count, request_id, "request refused: {refusal}"),
                None => tracing::debug!(request_id, "request refused: {refusal}"),
            }
            record.cause.gateway_answers(refusal.to_string());
            // A block holds with and without the changes of a rollout, so its refusals show nothing about them.
            if let Some(watched) = record.plugins.take() {
                record.plugins.snapshot().withdraw_from_trial(watched);
            }
        }
        None => record.cause.plugin_answers(responsible(record, plugin), &step),
    }
    match step {
        Step::Respond(response) => response.into(),
        Step::Fail(reason) => {
            let request_id = record.facts.id.as_str();
            let reason = &*reason;
            log_throttled!(error, by: reason, reason, request_id, "plugin failed: responding with status 500");
            LocalResponse::unexpected()
        }
        // Not expected: the callers handle these.
        Step::Continue | Step::Wait(_) => LocalResponse::unexpected(),
    }
}
