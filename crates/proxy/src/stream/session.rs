//! The record of one stream, and the steps that decide where it goes: global plugins, route, plugins of the route.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tidegate_base::clock::unix_ms;
use tidegate_core::plugin::chain::blocked::BlockRefusal;
use tidegate_core::plugin::entry::tls::LoggedTls;
use tidegate_core::plugin::trace::report::{ExchangeClock, TryRecord};
use tidegate_core::plugin::{PluginResponse, Step};
use tidegate_core::router::stream::{StreamProtocol, StreamQuery};
use tidegate_core::traffic::streams::SessionCounts;
use tidegate_entity::kinds::streams::ProxyProtocol;
use tidegate_snapshot::affinity::{TargetKey, stream_key};
use tidegate_snapshot::plan::{RoutePlan, ServiceBackend};

use crate::cause_notes::CauseNotes;
use crate::client::proxy_header::ProxiedAddresses;
use crate::exchange::connection::open_connections::OpenConnection;
use crate::relay::ByteCounts;
use crate::shedding::shortage::service_of;
use crate::shedding::waiting::{Awaited, Waiter};
use crate::stream::context::StreamContext;
use crate::stream::phases::{StreamFacts, StreamPhases};
use crate::upstream::dial::StreamTries;
use crate::upstream::failure::UpstreamFailure;
use crate::upstream::origin::Origin;

/// Number of streams that were opened in this process.
static OPENED: AtomicU64 = AtomicU64::new(0);

/// One stream. Dropping the record reports the stream to plugins and logs, also if its task was aborted.
pub(super) struct StreamRecord {
    pub context: Rc<StreamContext>,
    pub facts: StreamFacts,
    pub phases: StreamPhases,
    /// The stream's entry in the worker's list of connections.
    pub open: Rc<OpenConnection>,
    pub clock: ExchangeClock,
    /// The addresses in the PROXY protocol header, whether or not the peer is trusted.
    pub proxied: Option<ProxiedAddresses>,
    /// `None`: TLS does not end at this node.
    pub tls: Option<LoggedTls>,
    /// The status for logs, as in Kong: 200 once the stream is forwarded, otherwise the reason why it was closed.
    pub status: Cell<u16>,
    pub tries: RefCell<Vec<TryRecord>>,
    pub cause: CauseNotes,
    /// From the client to the service.
    pub upload: ByteCounts,
    pub download: ByteCounts,
    /// The written bytes of `upload` and `download` that the node's counts include.
    counted_bytes: Cell<[u64; 2]>,
    is_in_history: Cell<bool>,
    /// Whether the stream has one of `StreamContext::exemptions_left`.
    is_exempt: Cell<bool>,
}

/// How a stream is forwarded.
pub(super) struct Dispatch {
    origin: Rc<Origin>,
    key: TargetKey,
    /// Whether the TLS of the client ends at the service.
    pub is_passthrough: bool,
    /// Whether the service gets the client's server name.
    pub preserves_name: bool,
    pub proxy_protocol: ProxyProtocol,
    /// As in Kong, the longer one of the service's `read_timeout` and `write_timeout`.
    pub idle_timeout: Duration,
}

/// The reason why a stream is closed before it is forwarded: its status.
pub(super) struct Refused(pub u16);

impl StreamRecord {
    /// Begins the record. Returns `None` before the first snapshot is published, when no listener is open.
    pub(super) fn start(
        context: Rc<StreamContext>,
        protocol: StreamProtocol,
        (peer, local): (SocketAddr, SocketAddr),
        open: Rc<OpenConnection>,
    ) -> Option<Self> {
        let worker = &context.worker;
        let phases = StreamPhases::new(&*worker.snapshot()?);
        let [peer, local] = [peer, local].map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        let facts = StreamFacts {
            id: worker.request_ids.next(),
            number: OPENED.fetch_add(1, Relaxed) + 1,
            protocol,
            peer,
            is_peer_trusted: worker.real_ip.trusts(peer.ip()),
            client: peer,
            local,
            server_name: None,
            plan: None,
        };
        let session = Self {
            facts,
            phases,
            open,
            clock: ExchangeClock { started: Instant::now(), started_at: tidegate_base::clock::now() },
            proxied: None,
            tls: None,
            status: Cell::new(499),
            tries: RefCell::default(),
            cause: CauseNotes::default(),
            upload: ByteCounts::default(),
            download: ByteCounts::default(),
            counted_bytes: Cell::default(),
            is_in_history: Cell::new(false),
            is_exempt: Cell::new(false),
            context,
        };
        session.counts().total.fetch_add(1, Relaxed);
        session.gauges().for_each(|gauge| _ = gauge.fetch_add(1, Relaxed));
        Some(session)
    }

    /// Runs the plugins and finds the route.
    pub(super) async fn admit(&mut self) -> Result<Dispatch, Refused> {
        let worker = Rc::clone(&self.context.worker);
        if worker.wake_gate.is_closed(self.clock.started_at) {
            Box::pin(worker.wake_gate.opened()).await;
        }
        self.check_address()?;
        let step = self.phases.rewrite(&worker, &self.facts).await;
        self.check(step)?;
        let StreamFacts { protocol, client: source, local: destination, .. } = self.facts;
        let query = StreamQuery { protocol, server_name: self.facts.server_name.as_deref(), source, destination };
        self.facts.plan = worker.snapshot().and_then(|snapshot| snapshot.streams.find(&query).cloned());
        let plan = self.facts.plan.clone().ok_or_else(|| self.unrouted(500, "no Route found with those values"))?;
        if let Some(reason) = &plan.route.build_error {
            return Err(self.unrouted(500, reason));
        }
        let step = self.phases.access(&worker, &self.facts, &plan).await;
        self.check(step)?;
        let no_service = || self.unrouted(503, "no Service found with those values");
        let destination = plan.route.service.as_ref().ok_or_else(no_service)?;
        let service = plan.service.filter(|_| !(destination.tls && protocol == StreamProtocol::Udp));
        let service =
            service.ok_or_else(|| self.unrouted(503, "the protocol of the service does not fit the stream"))?;
        Ok(Dispatch {
            origin: worker.origins.origin_of(destination).map_err(|failure| self.failed(&failure))?,
            key: match &destination.backend {
                ServiceBackend::Host { .. } => TargetKey::default(),
                ServiceBackend::Group(group) => stream_key(source.ip(), group),
            },
            is_passthrough: plan.is_passthrough,
            preserves_name: plan.route.preserve_host,
            proxy_protocol: service.proxy_protocol.unwrap_or(self.context.options.proxy_protocol),
            idle_timeout: Duration::from_millis(destination.read_timeout_ms.max(destination.write_timeout_ms)),
        })
    }

    /// Begins the tries to reach a target of the service.
    pub(super) fn begin_tries<'a>(&'a self, dispatch: &'a Dispatch) -> StreamTries<'a> {
        StreamTries::new(&self.context.worker.connector, &dispatch.origin, dispatch.key, (&self.tries, &self.cause))
    }

    /// Waits for the connection to the service. Meanwhile the stream can be shed like a request.
    pub(super) async fn unless_shed<T>(
        &self,
        connecting: impl Future<Output = Result<T, UpstreamFailure>>,
    ) -> Result<T, Refused> {
        let plan = self.facts.plan.as_ref().map(|plan| -> &RoutePlan { &plan.route });
        let listed = self.open.waiting().add(Waiter {
            service: service_of(plan),
            since: self.clock.started,
            connection: self.open.slot(),
            awaited: Awaited::Socket,
            body: None,
        });
        tokio::select! {
            biased;
            shortage = listed.until_shed() => {
                self.context.worker.open_connections.report_shed(shortage, plan);
                Err(self.refusal(503, shortage.cause()))
            }
            connected = connecting => connected.map_err(|failure| self.failed(&failure)),
        }
    }

    /// Records the stream in the traffic of the last minutes, unless it is there. Its duration is the time until its
    /// last try ended: that of the whole stream would say nothing about the service. Returns the number of streams
    /// with its route and status in this second, or 1 if it was recorded before.
    pub(super) fn record_history(&self) -> u32 {
        if self.is_in_history.replace(true) {
            return 1;
        }
        let ended = self.tries.borrow().last().map_or_else(Instant::now, |tried| tried.ended);
        let route = self.facts.plan.as_ref().map(|plan| plan.route.route_id);
        let duration = ended.saturating_duration_since(self.clock.started);
        self.context.worker.history.count(route, self.status.get(), duration, unix_ms() / 1_000)
    }

    /// Updates the node's counts after bytes were moved, and the order in which connections are closed for new ones. A
    /// connection is exempt from that once its client has sent bytes, like one with a request in progress.
    pub(super) fn note_transfer(&self) {
        let counts = self.counts();
        let exemptions = &self.context.exemptions_left;
        let now = [self.upload.written.get(), self.download.written.get()];
        let before = self.counted_bytes.replace(now);
        for (total, (now, before)) in [&counts.received_bytes, &counts.sent_bytes].iter().zip(now.iter().zip(before)) {
            if *now > before {
                total.fetch_add(now - before, Relaxed);
            }
        }
        if self.is_exempt.get() {
            return;
        }
        self.open.set_busy();
        if self.facts.protocol != StreamProtocol::Udp && self.upload.read.get() > 0 && exemptions.get() > 0 {
            exemptions.set(exemptions.get() - 1);
            self.is_exempt.set(true);
        } else {
            self.open.set_idle();
        }
    }

    /// Removes the stream from the counts of open ones.
    pub(super) fn release(&self) {
        let exemptions = &self.context.exemptions_left;
        exemptions.set(exemptions.get() + usize::from(self.is_exempt.get()));
        self.gauges().for_each(|gauge| _ = gauge.fetch_sub(1, Relaxed));
    }

    /// Logs why the stream is closed. Clients can cause this at will, so the level is low.
    pub(super) fn refusal(&self, status: u16, reason: impl Display) -> Refused {
        tracing::debug!(client = %self.facts.client, port = self.facts.local.port(), status, %reason, "stream is closed");
        self.cause.gateway_answers(reason.to_string());
        Refused(status)
    }

    /// Returns the refusal for a service that cannot be reached, with Kong's status.
    pub(super) fn failed(&self, failure: &UpstreamFailure) -> Refused {
        match failure {
            UpstreamFailure::BadResponse { .. } | UpstreamFailure::Timeout { .. } => {
                self.refusal(502, self.cause.reason_for(failure))
            }
            UpstreamFailure::Overload => self.refusal(503, failure),
            _ => self.unrouted(500, failure),
        }
    }

    /// As `refusal`, for a reason that an operator has to remove.
    fn unrouted(&self, status: u16, reason: impl Display) -> Refused {
        if !self.context.report_unrouted.is_due() {
            return self.refusal(status, reason);
        }
        let StreamFacts { protocol, client, local, server_name, .. } = &self.facts;
        let protocol = protocol.name();
        let port = local.port();
        let server_name = server_name.as_deref();
        tracing::warn!(protocol, %client, port, server_name, "stream is closed: {reason}");
        self.cause.gateway_answers(reason.to_string());
        Refused(status)
    }

    /// Returns an error if the client IP is blocked.
    fn check_address(&self) -> Result<(), Refused> {
        let snapshot = self.context.worker.snapshot();
        let Some(blocks) = snapshot.as_ref().and_then(|snapshot| snapshot.directory.blocks()) else { return Ok(()) };
        let Some(id) = blocks.of_address(self.facts.client.ip(), unix_ms() / 1_000) else { return Ok(()) };
        let refusal = BlockRefusal(id);
        if let Some(count) = blocks.count_refusal(id, &self.context.worker.traffic) {
            tracing::info!(count, client = %self.facts.client, "stream refused: {refusal}");
        }
        Err(self.refusal(403, refusal))
    }

    /// Returns an error if the result of a plugin phase ends the stream.
    fn check(&self, step: Step) -> Result<(), Refused> {
        let checked = match &step {
            Step::Continue => return Ok(()),
            Step::Respond(PluginResponse::Error { status, message, .. }) => Err(self.refusal(status.as_u16(), message)),
            Step::Respond(
                PluginResponse::Exit { status, .. }
                | PluginResponse::Relayed { status, .. }
                | PluginResponse::Stored { status, .. }
                | PluginResponse::Stream { status, .. },
            ) => Err(self.refusal(status.as_u16(), "a plugin has responded")),
            Step::Fail(reason) => Err(self.unrouted(500, format_args!("a plugin failed: {reason}"))),
            // Not expected: `StreamPhases` waits.
            Step::Wait(_) => Err(Refused(500)),
        };
        self.cause.plugin_answers(None, &step);
        checked
    }

    fn counts(&self) -> &SessionCounts {
        let streams = self.context.worker.traffic.streams();
        if self.facts.protocol == StreamProtocol::Udp { &streams.udp } else { &streams.tcp }
    }

    /// Returns the counts that include the stream while it is open. As in Kong, it counts as an active connection.
    fn gauges(&self) -> impl Iterator<Item = &AtomicU64> {
        let traffic = &self.context.worker.traffic;
        [&self.counts().open, &traffic.active, &traffic.writing].into_iter()
    }
}
