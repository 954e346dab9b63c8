//! Follows the replays that a service with the tag `fly-replay:follow` asks for. Only the forwarding is repeated: the
//! plugins have run before it, and get the last response.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use http::{HeaderValue, StatusCode};
use tidegate_base::clock;
use tidegate_core::balancer::pool::AddressPool;
use tidegate_core::balancer::replay::{ReplayChain, ReplayPlan};
use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::plugin::diversion::TryOutcome;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_entity::syntax::fly_replay::Replay;
use tidegate_snapshot::plan::ServiceBackend;

use crate::exchange::buffered_body::BufferedBody;
use crate::exchange::client::ClientExchange;
use crate::exchange::diverted::{DivertedRequest, try_outcome};
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::{buffer_body, destination, forward};
use crate::exchange::handover;
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::log_capture::LogCapture;
use crate::exchange::record::ExchangeRecord;
use crate::header_names::{FLY_INSTANCE_UNAVAILABLE, FLY_REPLAY_CACHE_STATUS, FLY_REPLAY_FAILED, FLY_REPLAY_SRC};
use crate::upstream::tries::{ListedAddresses, UpstreamResponse};

/// Maximum size in bytes of a body that is repeated, as on Fly.io.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// The headers from which a service learns that a request was replayed. Those of clients are removed.
static REPLAY_HEADERS: [&StaticHeaderName; 4] =
    [&FLY_REPLAY_SRC, &FLY_REPLAY_FAILED, &FLY_INSTANCE_UNAVAILABLE, &FLY_REPLAY_CACHE_STATUS];

/// One request with its replays.
struct Replays<'a, C> {
    client: &'a mut C,
    record: &'a ExchangeRecord,
    /// `None`: the body is streamed, so the first try consumes it.
    body: Option<&'a BufferedBody>,
    capture: &'a mut LogCapture,
    chain: ReplayChain,
    /// Whether the last response is that to a fallback, which must not ask for a replay again.
    has_fallen_back: bool,
}

/// Whether the service of an exchange has the tag.
#[inline(always)]
pub(super) fn is_followed(record: &ExchangeRecord) -> bool {
    let service = || Some(record.plugins.plan()?.service.as_ref()?.id);
    record.plugins.snapshot().upstreams.follows_replays(service)
}

/// Forwards a request, and repeats it until a response is no replay.
pub(super) async fn follow<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
) -> Result<UpstreamResponse, EarlyEnd> {
    record.plugins.edit_request(|edits| REPLAY_HEADERS.iter().for_each(|name| edits.headers.remove(&name.header)));
    let body = buffer_body(client, record, BODY_BYTES_MAX).await?;
    let mut capture = Box::<LogCapture>::default();
    let chain = ReplayChain::new(xxhash32(&record.facts.id.0));
    let replays = Replays { client, record, body: body.as_ref(), capture: &mut capture, chain, has_fallen_back: false };
    let outcome = replays.run().await;
    body.into_iter().for_each(|body| client.recycle_body(body));
    record.capture.log = record.capture_needs().tries.then_some(capture);
    outcome
}

impl<C: ClientExchange> Replays<'_, C> {
    async fn run(mut self) -> Result<UpstreamResponse, EarlyEnd> {
        let mut response = forward(self.client, self.record, None, self.body, Some(self.capture)).await?;
        while let Some(instruction) = handover::instruction(self.client, self.record, &mut response).await? {
            // A sticky client stays with the address that it came to.
            let timing = response.timing;
            let cookie = response.target.cookie.take();
            drop(response);
            let planned = instruction.and_then(|replay| Ok((self.plan(&replay)?, replay)));
            let (plan, replay) = planned.map_err(|cause| {
                let message = format!("cannot follow the replay that the service asked for: {cause}");
                tracing::warn!(
                    reason = message,
                    request_id = self.record.facts.id.as_str(),
                    "responding with status 502"
                );
                self.record.cause.gateway_answers(message.clone());
                let refusal = LocalResponse::error(StatusCode::BAD_GATEWAY, message);
                LocalResponse { origin: LocalOrigin::Upstream(timing), ..refusal }
            })?;
            response = self.repeat(&replay, plan).await?;
            response.target.cookie = cookie;
            response.timing.target_chosen_at = timing.target_chosen_at;
            response.timing.tries += timing.tries;
        }
        Ok(response)
    }

    /// Plans the replay that the last try has asked for. The error is the cause.
    fn plan(&mut self, replay: &Replay) -> Result<ReplayPlan, String> {
        if self.has_fallen_back {
            return Err("it is a loop: the answer to a fallback is a replay again".to_owned());
        }
        if self.body.is_none_or(|body| body.length() > BODY_BYTES_MAX as u64) {
            return Err(
                "the request's body is over 1 MiB, or is streamed because of gRPC or request_buffering".to_owned()
            );
        }
        let no_regions = "the host of the service is neither an upstream nor an app such as my-app.internal";
        let (pool, asker) = self.pool().zip(self.capture.tries.last()).ok_or(no_regions)?;
        self.chain.plan(replay, asker.address, &pool)
    }

    fn pool(&self) -> Option<Arc<AddressPool>> {
        let service = self.record.plugins.plan()?.service.as_ref()?;
        let edits = self.record.plugins.request_edits();
        match &destination(self.record, service, &edits, false).backend {
            ServiceBackend::Group(group) => Some(group.pool.current()),
            ServiceBackend::Host { .. } => None,
        }
    }

    /// Tries the lists of a plan in turn, until the request has reached an address.
    async fn repeat(&mut self, replay: &Replay, plan: ReplayPlan) -> Result<UpstreamResponse, EarlyEnd> {
        let began = Instant::now();
        let (instance, region) = &plan.source;
        let unix_us = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let source = (&FLY_REPLAY_SRC, replay.source_header((instance, region), unix_us));
        let missed = replay.prefer_instance.clone().map(|instance| (&FLY_INSTANCE_UNAVAILABLE, instance));
        let mut failure = None;
        let mut reason = "no_candidate";
        for (addresses, missed) in [(plan.preferred, None), (plan.fitting, missed)] {
            if addresses.is_empty() {
                continue;
            }
            let request = self.request(replay, addresses, std::iter::once(source.clone()).chain(missed));
            let earlier = self.capture.tries.len();
            self.record.cause.begin_again();
            let outcome = forward(self.client, self.record, Some(&request), self.body, Some(self.capture)).await;
            let Some(TryOutcome::Failure { is_timeout, was_sent: false }) =
                try_outcome(&outcome, &self.capture.tries[earlier..])
            else {
                return outcome;
            };
            failure = outcome.err();
            reason = if is_timeout { "timeout" } else { "retries_exhausted" };
        }
        if let Some(failure) = failure.filter(|_| plan.fallback.is_empty()) {
            return Err(failure);
        }
        self.has_fallen_back = true;
        self.record.cause.begin_again();
        let failed = (&FLY_REPLAY_FAILED, replay.failure_header(instance, reason, began.elapsed()));
        let request = self.request(replay, plan.fallback, [failed].into_iter());
        forward(self.client, self.record, Some(&request), self.body, Some(self.capture)).await
    }

    /// Returns the request for these addresses, with additional headers.
    fn request(
        &self,
        replay: &Replay,
        addresses: Vec<SocketAddr>,
        headers: impl Iterator<Item = (&'static StaticHeaderName, String)>,
    ) -> DivertedRequest {
        let mut edits = RequestEdits::clone(&self.record.plugins.request_edits());
        for (name, value) in headers {
            edits.headers.set_trusted(&name.header, HeaderValue::try_from(value).ok());
        }
        let only = Some(ListedAddresses { addresses, connect_timeout: replay.timeout });
        DivertedRequest { edits, verifies_certificate: false, only }
    }
}
