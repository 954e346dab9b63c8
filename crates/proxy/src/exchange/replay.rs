//! Follows the replays that a service with the tag `fly-replay:follow` asks for. Only the forwarding is repeated: the
//! plugins have run before it, and get the last response.
//!
//! A replay tries its addresses in rounds until its time is over. Another round follows only if nothing was sent.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use http::StatusCode;
use tidegate_base::backoff::Backoff;
use tidegate_base::clock;
use tidegate_core::balancer::replay::{ReplayChain, ReplayPlan};
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::balancer::steering::Steering;
use tidegate_core::balancer::xxhash32::xxhash32;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::plugin::diversion::TryOutcome;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::syntax::fly_replay::Replay;
use tidegate_snapshot::plan::ServiceBackend;

use crate::buffering::request_body::BufferedBody;
use crate::exchange::buffering::buffer_body;
use crate::exchange::client::ClientExchange;
use crate::exchange::diverted::{DivertedRequest, try_outcome};
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::forwarding::{destination, forward};
use crate::exchange::handover;
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::log_capture::LogCapture;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::fly_proxy;
use crate::header_names::{FLY_INSTANCE_UNAVAILABLE, FLY_REPLAY_CACHE_STATUS, FLY_REPLAY_FAILED, FLY_REPLAY_SRC};
use crate::shedding::waiting::Awaited;
use crate::upstream::failure::UpstreamTiming;
use crate::upstream::origin::MACHINE_CONNECT_TIMEOUT;
use crate::upstream::tries::{ListedAddresses, UpstreamResponse};
use crate::upstream::upstream_targets::wait_for_names;

/// Maximum size in bytes of a body that is repeated, as on Fly.io.
const BODY_BYTES_MAX: usize = 1024 * 1024;
/// The pauses between the rounds of a replay.
const PAUSES: Backoff = Backoff::from_ms(50, 400);
/// Maximum number of replays that wait for the addresses of one upstream. Further ones end at once.
const WAITING_MAX: u32 = 1_024;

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

/// One replay with the state of its rounds.
struct ReplayRounds<'a> {
    replay: &'a Replay,
    began: Instant,
    /// Shortens the service's time limit for each attempt to connect.
    connect_timeout: Option<Duration>,
    /// Time from `began` until the end of the last pause; `None` in the first round.
    waited: Option<Duration>,
    /// The failure of the last try.
    failure: Option<LocalResponse>,
}

/// Why a replay has ended without a response.
enum ReplayFailure {
    /// No address could be tried. The text is the cause.
    Refused(String),
    Ended(EarlyEnd),
}

impl From<EarlyEnd> for ReplayFailure {
    fn from(end: EarlyEnd) -> Self {
        Self::Ended(end)
    }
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
        let steering = fly_proxy::steering(self.record.head.fields(), &self.record.plugins.request_edits());
        let mut response = match steering {
            None => forward(self.client, self.record, None, self.body, Some(self.capture)).await?,
            // Boxed, because most requests are neither steered nor replayed.
            Some(steering) => Box::pin(self.steer(steering)).await?,
        };
        while let Some(instruction) = handover::instruction(self.client, self.record, &mut response).await? {
            // A sticky client stays with the address that it came to.
            let timing = response.timing;
            let cookie = response.target.cookie.take();
            drop(response);

            let replay = instruction.map_err(|cause| self.refuse_replay(&cause, timing))?;
            response = match Box::pin(self.repeat(&replay)).await {
                Ok(response) => response,
                Err(ReplayFailure::Refused(cause)) => return Err(self.refuse_replay(&cause, timing)),
                Err(ReplayFailure::Ended(end)) => return Err(end),
            };
            response.target.cookie = cookie;
            response.timing.target_chosen_at = timing.target_chosen_at;
            response.timing.tries += timing.tries;
        }
        Ok(response)
    }

    /// Sends the request where its headers ask. There is a single round, because the body may be streamed.
    async fn steer(&mut self, steering: Steering) -> Result<UpstreamResponse, EarlyEnd> {
        let Some((pool, _)) = self.upstream() else { return self.send(None).await };
        wait_for_names(&pool).await;
        let steered = steering.addresses(&pool.current(), xxhash32(&self.record.facts.id.0));
        let fits = !steered.addresses.is_empty();
        if !fits && steering.is_forced() {
            let message = "no available target of the service fits fly-force-instance-id or fly-force-region: use \
                           fly-prefer-instance-id or fly-prefer-region to accept another one";
            return Err(self.refuse(message.to_owned()).into());
        }

        let missed = steering.preferred_instance.filter(|_| !steered.has_preferred_instance);
        let only = fits.then_some(ListedAddresses { addresses: steered.addresses, connect_timeout: None });
        let request = self.request(only, missed.map(|instance| (&FLY_INSTANCE_UNAVAILABLE, instance)));
        let mut response = self.send(Some(&request)).await?;
        if fits {
            // The headers apply to this request only, so a sticky client keeps its address.
            response.target.cookie = None;
        }
        Ok(response)
    }

    /// Follows the replay that the last try has asked for.
    async fn repeat(&mut self, replay: &Replay) -> Result<UpstreamResponse, ReplayFailure> {
        let refused = |cause: &str| ReplayFailure::Refused(cause.to_owned());
        if self.has_fallen_back {
            return Err(refused("it is a loop: the answer to a fallback is a replay again"));
        }
        if self.body.and_then(BufferedBody::whole_length).is_none_or(|length| length > BODY_BYTES_MAX as u64) {
            return Err(refused(
                "the request's body is over 1 MiB, or is streamed because of gRPC or request_buffering: name the region \
                 in the request header fly-prefer-region",
            ));
        }
        let Some(((shared, connect_timeout), asker)) = self.upstream().zip(self.capture.tries.last()) else {
            return Err(refused("the host of the service is neither an upstream nor an app such as my-app.internal"));
        };
        let pool = shared.current();
        self.chain.begin(asker.address, &pool).map_err(ReplayFailure::Refused)?;

        let wait_max = self.chain.wait_max(replay, &pool, connect_timeout);
        let of_machines = pool.is_fly_app().then_some(MACHINE_CONNECT_TIMEOUT);
        let connect_timeout = replay.timeout.into_iter().chain(of_machines).min();
        let mut rounds = ReplayRounds { replay, began: Instant::now(), connect_timeout, waited: None, failure: None };
        let response = self.run_rounds(&mut rounds, &shared, wait_max).await?;
        if let Some(waited) = rounds.waited {
            self.chain.end_wait(waited);
        }
        Ok(response)
    }

    /// Tries the current addresses in rounds, until the request has reached one or `wait_max` is over.
    async fn run_rounds(
        &mut self,
        rounds: &mut ReplayRounds<'_>,
        shared: &SharedPool,
        mut wait_max: Duration,
    ) -> Result<UpstreamResponse, ReplayFailure> {
        let mut place = None;
        let mut pause = PAUSES.first;
        loop {
            let pool = shared.current();
            let is_last = rounds.began.elapsed() >= wait_max;
            shared.missing_machines.add(rounds.replay, &pool);
            match self.chain.plan_round(rounds.replay, &pool, is_last) {
                Ok(mut plan) => {
                    if let Some(response) = self.try_plan(rounds, &mut plan).await? {
                        return Ok(response);
                    }
                    if rounds.began.elapsed() >= wait_max {
                        return Ok(self.fall_back(rounds, plan).await?);
                    }
                }
                Err(refusal) if refusal.is_temporary && !is_last => {}
                Err(refusal) => return Err(ReplayFailure::Refused(refusal.cause)),
            }

            place = place.or_else(|| shared.waiting_replays.enter(WAITING_MAX));
            if place.is_none() {
                wait_max = Duration::ZERO;
                continue;
            }
            self.pause(pause.min(wait_max.saturating_sub(rounds.began.elapsed()))).await?;
            pause = PAUSES.after(pause);
            rounds.waited = Some(rounds.began.elapsed());
        }
    }

    /// Tries the preferred and the fitting addresses of a plan. Returns `None` if nothing was sent to any.
    async fn try_plan(
        &mut self,
        rounds: &mut ReplayRounds<'_>,
        plan: &mut ReplayPlan,
    ) -> Result<Option<UpstreamResponse>, EarlyEnd> {
        let (instance, region) = &plan.source;
        let unix_us = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let source = (&FLY_REPLAY_SRC, rounds.replay.source_header((instance, region), unix_us));
        let missed = rounds.replay.prefer_instance.clone().map(|instance| (&FLY_INSTANCE_UNAVAILABLE, instance));
        for (addresses, missed) in [(&mut plan.preferred, None), (&mut plan.fitting, missed)] {
            if addresses.is_empty() {
                continue;
            }
            let only = rounds.listed(std::mem::take(addresses));
            let request = self.request(Some(only), std::iter::once(source.clone()).chain(missed));
            let earlier = self.capture.tries.len();
            let outcome = self.send(Some(&request)).await;
            match (try_outcome(&outcome, &self.capture.tries[earlier..]), outcome) {
                // A try that ends with a fault of the body leaves no record, but may have been sent.
                (Some(TryOutcome::Failure { was_sent: false, .. }), Err(EarlyEnd::Respond(failure)))
                    if failure.status.is_server_error() =>
                {
                    rounds.failure = Some(failure);
                }
                (_, outcome) => return outcome.map(Some),
            }
        }
        Ok(None)
    }

    /// Sends the request to the fallback of a plan, or else returns the last failure.
    async fn fall_back(
        &mut self,
        rounds: &mut ReplayRounds<'_>,
        plan: ReplayPlan,
    ) -> Result<UpstreamResponse, EarlyEnd> {
        let reason = match rounds.failure.take() {
            Some(failure) if plan.fallback.is_empty() => return Err(failure.into()),
            Some(failure) if failure.status == StatusCode::GATEWAY_TIMEOUT => "timeout",
            Some(_) => "retries_exhausted",
            None => "no_candidate",
        };
        self.has_fallen_back = true;
        let (instance, _) = &plan.source;
        let failed = rounds.replay.failure_header(instance, reason, rounds.began.elapsed());
        let request = self.request(Some(rounds.listed(plan.fallback)), [(&FLY_REPLAY_FAILED, failed)]);
        self.send(Some(&request)).await
    }

    /// Waits for this time. Fails if the client leaves, so that its write is not made later.
    async fn pause(&mut self, time: Duration) -> Result<(), EarlyEnd> {
        let listed = self.record.begin_wait(self.record.plugins.plan(), Awaited::Other, self.client.park_body());
        tokio::select! {
            biased;
            () = poll_fn(|cx| self.client.poll_disconnect(cx)) => Err(EarlyEnd::ClientGone),
            shortage = listed.until_shed() => Err(EarlyEnd::Shed(shortage)),
            () = tokio::time::sleep(time) => Ok(()),
        }
    }

    async fn send(&mut self, request: Option<&DivertedRequest>) -> Result<UpstreamResponse, EarlyEnd> {
        self.record.cause.begin_again();
        forward(self.client, self.record, request, self.body, Some(self.capture)).await
    }

    /// Returns the pool and the connect timeout of the request's destination; `None` if that is a single host.
    fn upstream(&self) -> Option<(Arc<SharedPool>, Duration)> {
        let service = self.record.plugins.plan()?.service.as_ref()?;
        let edits = self.record.plugins.request_edits();
        let destination = destination(self.record, service, &edits, false);
        let ServiceBackend::Group(group) = &destination.backend else { return None };
        Some((Arc::clone(&group.pool), Duration::from_millis(destination.connect_timeout_ms)))
    }

    /// Returns the request for these addresses, with additional headers.
    fn request(
        &self,
        only: Option<ListedAddresses>,
        headers: impl IntoIterator<Item = (&'static StaticHeaderName, String)>,
    ) -> DivertedRequest {
        let mut edits = RequestEdits::clone(&self.record.plugins.request_edits());
        for (name, value) in headers {
            edits.headers.set_trusted(&name.header, utf8_value(value).ok());
        }
        DivertedRequest { edits, verifies_certificate: false, hides_body: false, only }
    }

    fn refuse_replay(&self, cause: &str, timing: UpstreamTiming) -> EarlyEnd {
        let refusal = self.refuse(format!("cannot follow the replay that the service asked for: {cause}"));
        LocalResponse { origin: LocalOrigin::Upstream(timing), ..refusal }.into()
    }

    /// Logs and notes a message, and returns it with status 502.
    fn refuse(&self, message: String) -> LocalResponse {
        tracing::warn!(reason = message, request_id = self.record.facts.id.as_str(), "responding with status 502");
        self.record.cause.gateway_answers(message.clone());
        LocalResponse::error(StatusCode::BAD_GATEWAY, message)
    }
}

impl ReplayRounds<'_> {
    fn listed(&self, addresses: Vec<SocketAddr>) -> ListedAddresses {
        ListedAddresses { addresses, connect_timeout: self.connect_timeout }
    }
}
