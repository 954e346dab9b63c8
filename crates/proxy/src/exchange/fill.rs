//! Requests a response for the cache or for its cost header, so that the request outlasts its client.
//!
//! A second record, the *twin*, makes the request. The client's exchange drives the twin and takes its result, so a miss
//! needs no task. Only if the client leaves, or has got a stale response, does the twin move to a task of its own.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::StatusCode;
use tidegate_core::http1::added::AddedHeaders;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::cache_fill::{CacheFill, EarlierFill};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::exchange::variables::VariableEdits;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use tidegate_core::traffic::cause::Responder;
use tidegate_snapshot::plan::ServiceBackend;
use tokio::time::timeout;

use crate::buffering::request_body::{BufferedBody, SHORT_BODY_BYTES_MAX};
use crate::cache::body::CachedBody;
use crate::cache::detached::{DetachedFills, NoClient};
use crate::cause_notes::NotedReason;
use crate::exchange::buffering::buffer_body;
use crate::exchange::client::{ClientExchange, ResponseParams};
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::{forward, plan};
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::log_capture::LogCapture;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::exchange::whole_response::is_sent_as_head;
use crate::exchange::{handover, replay, response_headers, writes};
use crate::interim::InterimAllowance;
use crate::io::deadline::Deadline;
use crate::shedding::waiting::BodyMemory;
use crate::upstream::body_source::ClientFault;
use crate::upstream::tries::UpstreamResponse;

/// Initial and maximum size in bytes of one read of a body that no client gets.
const READ_BYTES: (usize, usize) = (16 * 1024, 32 * 1024);

type FetchOutcome = Result<UpstreamResponse, EarlyEnd>;

/// The request of a twin.
struct TwinRequest {
    /// A set of one, for its waker: that stays valid when the request moves to another task, and timers keep their first.
    fetching: FuturesUnordered<LocalBoxFuture<'static, (ExchangeRecord, FetchOutcome)>>,
    fill: Box<dyn CacheFill>,
    interim: Rc<RefCell<Vec<ResponseHead>>>,
}

/// Detaches the request that it still has when it is dropped. An HTTP/2 client that leaves drops its whole exchange.
struct AttachedRequest {
    request: Option<TwinRequest>,
    /// `None`: the request ends with its client.
    fills: Option<DetachedFills>,
}

/// A fill that stores nothing, with the body of its request.
struct CostFill(Bytes);

pub(super) async fn run<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    fill: Box<dyn CacheFill>,
) -> FetchOutcome {
    if !fill.is_shared() || client.framing() != Framing::None || !record.plugins.allows_twin() {
        record.plugins.edit_request(|edits| fill.edit_request(edits));
        let outcome = Box::pin(fetch(client, record)).await;
        return conclude(record, fill, outcome);
    }
    run_twin(client, record, fill).await
}

/// Sends a request whose service states its price. Leaving before the response would otherwise lower that.
pub(super) async fn run_for_cost<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord) -> FetchOutcome {
    // A gRPC server expects to learn of a cancellation.
    let is_call = record.facts.is_grpc || plan(record)?.service.as_ref().is_some_and(|service| service.grpc);
    let needs_client = is_call || record.facts.fields.upgrades_to_websocket || replay::is_followed(record);
    let has_variables = record.plugins.state().extensions.find::<VariableEdits>().is_some();
    if needs_client || has_variables || !record.plugins.allows_twin() {
        return fetch(client, record).await;
    }

    let body = match buffer_body(client, record, SHORT_BODY_BYTES_MAX).await? {
        Some(BufferedBody::Bytes(long)) if long.len() > SHORT_BODY_BYTES_MAX => {
            return send(client, record, Some(BufferedBody::Bytes(long))).await;
        }
        Some(body @ (BufferedBody::Empty | BufferedBody::Buffer(..) | BufferedBody::Bytes(_))) => body,
        long => return send(client, record, long).await,
    };
    let mut slices = Slices::new();
    body.slices(&mut slices);
    let fill = Box::new(CostFill(slices.concat().into()));
    drop(slices);
    client.recycle_body(body);
    run_twin(client, record, fill).await
}

async fn run_twin<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    fill: Box<dyn CacheFill>,
) -> FetchOutcome {
    let fills = record.facts.connection.worker.detached_fills.clone();
    let mut request = TwinRequest::new(record, fill, client.park_body());
    if let Some(place) = fills.reserve()
        && let Some(stale) = record.plugins.call(record.request_view(), |exchange| request.fill.serve_stale(exchange))
    {
        place.run(request.complete());
        return Err(stored_response(record, stale, "a stale response, which is being refreshed").into());
    }

    let mut attached = AttachedRequest { request: None, fills: (!has_few_connections(record)).then_some(fills) };
    let request = attached.request.insert(request);
    let (mut twin, outcome) = tokio::select! {
        biased;
        fetched = poll_fn(|cx| request.poll_for(cx, client)) => fetched.ok_or(EarlyEnd::ClientGone)?,
        Some(stored) = response_of_earlier_fill(record) => {
            drop(attached.request.take());
            return Err(stored_response(record, stored, "a stored response").into());
        }
    };
    std::mem::swap(&mut record.cause, &mut twin.cause);
    record.capture.log = twin.capture.log.take();
    let Some(TwinRequest { fill, .. }) = attached.request.take() else { return outcome };
    conclude(record, fill, outcome)
}

async fn response_of_earlier_fill(record: &ExchangeRecord) -> Option<PluginResponse> {
    let EarlierFill(ended) = record.plugins.take()?;
    let resume = ended.await;
    let Step::Respond(stored) = record.plugins.call(record.request_view(), resume) else { return None };
    Some(stored)
}

/// Whether the service has `max-connections`. An abandoned request would keep a place from one whose client waits.
fn has_few_connections(record: &ExchangeRecord) -> bool {
    let backend = record.plugins.plan().and_then(|plan| Some(&plan.service.as_ref()?.backend));
    matches!(backend, Some(ServiceBackend::Group(group)) if group.settings.pool.max_connections.is_some())
}

async fn fetch<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord) -> FetchOutcome {
    if replay::is_followed(record) {
        return Box::pin(replay::follow(client, record)).await;
    }
    let body = buffer_body(client, record, SHORT_BODY_BYTES_MAX).await?;
    send(client, record, body).await
}

async fn send<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    body: Option<BufferedBody>,
) -> FetchOutcome {
    let mut capture = record.capture_needs().tries.then(Box::<LogCapture>::default);
    let outcome = forward(client, record, None, body.as_ref(), capture.as_deref_mut()).await;
    if let Some(body) = body {
        client.recycle_body(body);
    }
    record.capture.log = capture;
    outcome
}

/// Lets the cache replace an error or a 304 by its stored response.
fn conclude(record: &ExchangeRecord, fill: Box<dyn CacheFill>, mut outcome: FetchOutcome) -> FetchOutcome {
    let (head, timing) = match &mut outcome {
        Ok(response) => (Some(&mut *response.head), Some(response.timing)),
        Err(EarlyEnd::Respond(local)) if local.status.is_server_error() => (None, local.origin.timing()),
        Err(EarlyEnd::Shed(_)) => (None, None),
        Err(EarlyEnd::Respond(_) | EarlyEnd::OverPluginLimit | EarlyEnd::ClientGone) => return outcome,
    };
    let Some(stored) = offer_head(record, fill, head) else { return outcome };

    let reason = match &mut outcome {
        Ok(response) if response.head.status == StatusCode::NOT_MODIFIED => {
            // Returns the connection to its pool.
            response.download.begin(Framing::None, READ_BYTES);
            "a stored response that the service has confirmed"
        }
        _ => "a stale response, because the service has failed",
    };
    let local = stored_response(record, stored, reason);
    Err(LocalResponse { origin: timing.map_or(local.origin, LocalOrigin::Upstream), ..local }.into())
}

fn offer_head(
    record: &ExchangeRecord,
    fill: Box<dyn CacheFill>,
    mut head: Option<&mut ResponseHead>,
) -> Option<PluginResponse> {
    if let Some(head) = head.as_mut().filter(|head| head.status == StatusCode::NOT_MODIFIED) {
        clean(record, head);
    }
    record.plugins.call(record.request_view(), |exchange| fill.conclude(exchange, head))
}

fn stored_response(record: &ExchangeRecord, stored: PluginResponse, reason: &'static str) -> LocalResponse {
    record.cause.answer(Responder::Plugin, record.plugins.stand_in(), NotedReason::Text(reason.into()));
    stored.into()
}

/// Removes the headers that plugins and clients never get.
fn clean(record: &ExchangeRecord, head: &mut ResponseHead) {
    response_headers::remove_hop_by_hop(head.fields_mut(), false, record.facts.fields.accepts_trailers);
    handover::remove_instructions(record, head.fields_mut());
}

impl TwinRequest {
    fn new(record: &mut ExchangeRecord, fill: Box<dyn CacheFill>, parked: Option<Rc<BodyMemory>>) -> Self {
        let mut twin = record.twin();
        twin.plugins.edit_request(|edits| fill.edit_request(edits));
        let interim = Rc::default();
        let mut client = NoClient {
            has_fallback: fill.has_fallback(),
            interim: Some(Rc::clone(&interim)),
            parked,
            ..NoClient::default()
        };
        let fetching = async move {
            let outcome = fetch(&mut client, &mut twin).await;
            (twin, outcome)
        };
        Self { fetching: FuturesUnordered::from_iter([fetching.boxed_local()]), fill, interim }
    }

    /// Returns `None` if the client has left.
    fn poll_for<C: ClientExchange>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut C,
    ) -> Poll<Option<(ExchangeRecord, FetchOutcome)>> {
        let fetched = self.fetching.poll_next_unpin(cx);
        for head in self.interim.take() {
            client.allow_interim(InterimAllowance::new(true));
            client.pass_interim(cx, &head);
        }
        match fetched {
            Poll::Ready(fetched) => Poll::Ready(fetched),
            Poll::Pending => client.poll_disconnect(cx).map(|()| None),
        }
    }

    /// Passes the response through the plugins into the cache.
    async fn complete(mut self) {
        let fetched = timeout(self.fill.wait_without_client(), self.fetching.next()).await;
        let Ok(Some((twin, outcome))) = fetched else { return };
        if let Ok(response) = &outcome {
            writes::outdate_after_response(&twin, &response.head);
        }

        let usable = outcome.ok().filter(|response| !handover::applies(response.head.fields()));
        let framed = usable.and_then(|it| Some((Framing::of_response(&it.head, is_sent_as_head(&twin)).ok()?, it)));
        let Some((framing, UpstreamResponse { mut head, mut download, .. })) = framed else {
            return drop(offer_head(&twin, self.fill, None));
        };

        download.begin(framing, READ_BYTES);
        clean(&twin, &mut head);
        if let Some(PluginResponse::Stored { status, headers, .. }) = offer_head(&twin, self.fill, Some(&mut head)) {
            head.status = status;
            *head.header_map() = headers.into_iter().collect();
        }
        twin.plugins.drop_consumer();
        twin.plugins.filter_head(twin.request_view(), ResponseSource::Service, &mut head, &mut AddedHeaders::default());

        let copy = twin.plugins.take();
        drop(twin);
        if let Some(copy) = copy {
            CachedBody::copy_alone(download, copy).await;
        }
    }
}

impl Drop for AttachedRequest {
    fn drop(&mut self) {
        let Some(mut request) = self.request.take().filter(|_| !std::thread::panicking()) else { return };
        request.fill.lose_client();
        if let Some(place) = self.fills.as_ref().and_then(DetachedFills::reserve) {
            place.run(request.complete());
        }
    }
}

impl CacheFill for CostFill {
    fn edit_request(&self, edits: &mut RequestEdits) {
        edits.body = Some(self.0.clone());
    }

    fn is_shared(&self) -> bool {
        false
    }

    fn has_fallback(&self) -> bool {
        false
    }

    fn serve_stale(&mut self, _: &mut Exchange<'_>) -> Option<PluginResponse> {
        None
    }

    fn lose_client(&mut self) {}

    fn conclude(self: Box<Self>, _: &mut Exchange<'_>, _: Option<&mut ResponseHead>) -> Option<PluginResponse> {
        None
    }
}

impl ClientExchange for NoClient {
    fn framing(&self) -> Framing {
        Framing::None
    }

    async fn read_ahead(&mut self, _: usize) -> Result<bool, ClientFault> {
        Ok(true)
    }

    fn park_body(&mut self) -> Option<Rc<BodyMemory>> {
        self.parked.take()
    }

    fn received_bytes(&self) -> u64 {
        0
    }

    fn limit_body(&mut self, _: u64) -> Result<(), ClientFault> {
        Ok(())
    }

    fn withhold_trailers(&mut self) {}

    fn take_body(&mut self) -> BufferedBody {
        BufferedBody::Empty
    }

    fn recycle_body(&mut self, _: BufferedBody) {}

    fn lend_deadline(&mut self) -> Deadline {
        Deadline::default()
    }

    fn return_deadline(&mut self, _: Deadline) {}

    fn allow_interim(&mut self, allowance: InterimAllowance) {
        self.allowance = allowance;
    }

    fn send_head(&mut self, _: &ExchangeRecord, _: &mut ResponseHead, _: ResponseParams<'_, '_>) {}

    async fn send_body(&mut self, _: ResponseBody, _: &mut Option<ExchangeRecord>) {}

    async fn tunnel(&mut self, _: ResponseBody, _: &mut Option<ExchangeRecord>) {}

    fn abort(&mut self) {}
}
