//! Runs the plugins of a stream. They get an exchange with an empty request.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tidegate_base::clock::unix_ms;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::chain::{ChainRun, Instance, PluginChain};
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::exchange::details::{ExchangeDetails, ResponseSource};
use tidegate_core::plugin::exchange::summary::ExchangeSummary;
use tidegate_core::plugin::{Exchange, Resume, Step};
use tidegate_core::router::compiled::PathCaptures;
use tidegate_core::router::stream::StreamProtocol;
use tidegate_entity::Entity;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::stream_routes::StreamPlan;

use crate::exchange::connection::context::WorkerContext;
use crate::exchange::phase_state::PhaseState;
use crate::exchange::request::request_id::RequestId;

/// What is known about a stream before it is forwarded.
pub(super) struct StreamFacts {
    pub id: RequestId,
    /// Number of the stream since the start of the process; the first one has the number 1.
    pub number: u64,
    pub protocol: StreamProtocol,
    /// The other end of the connection, which may be a load balancer.
    pub peer: SocketAddr,
    pub is_peer_trusted: bool,
    /// The peer, or the address that a trusted peer has stated by the PROXY protocol.
    pub client: SocketAddr,
    /// The address of this node, with the port after `port_maps` was applied.
    pub local: SocketAddr,
    /// The TLS server name in lower case.
    pub server_name: Option<Box<str>>,
    /// The matched route. A stream does not keep its snapshot, because it can outlive many of them.
    pub plan: Option<Arc<StreamPlan>>,
}

/// The plugins of one stream.
pub(super) struct StreamPhases {
    /// The global plugins, and from the start of `access` those of the route.
    chain: Arc<PluginChain>,
    state: PhaseState,
}

/// The data with which `ExchangeDetails` is implemented.
struct StreamDetails<'a> {
    facts: &'a StreamFacts,
    snapshot: &'a Snapshot,
}

impl StreamPhases {
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        let chain = Arc::clone(&snapshot.streams.unmatched);
        Self { state: PhaseState { run: chain.select_without_access(), ..PhaseState::default() }, chain }
    }

    /// Runs `rewrite` of the global plugins. The result is not `Step::Wait`.
    pub(super) async fn rewrite(&mut self, worker: &WorkerContext, facts: &StreamFacts) -> Step {
        if !self.chain.phases().rewrite {
            return Step::Continue;
        }
        let mut next = 0;
        let rewrite =
            |chain: &PluginChain, exchange: &mut Exchange<'_>, _: &mut ChainRun, resume: Option<Resume>| match resume
                .map_or(Step::Continue, |resume| resume(exchange))
            {
                Step::Continue => chain.rewrite(exchange, &mut next),
                step => step,
            };
        self.run_to_end(worker, facts, rewrite).await
    }

    /// Runs `access` of the plugins of a route. The result is not `Step::Wait`.
    pub(super) async fn access(&mut self, worker: &WorkerContext, facts: &StreamFacts, plan: &StreamPlan) -> Step {
        self.chain = Arc::clone(&plan.route.chain);
        self.state.run.clear();
        let access =
            |chain: &PluginChain, exchange: &mut Exchange<'_>, run: &mut ChainRun, resume: Option<Resume>| match resume
            {
                None => chain.access(exchange, run),
                Some(resume) => chain.resume(resume, exchange, run),
            };
        self.run_to_end(worker, facts, access).await
    }

    /// Returns the instance that has ended `access` early.
    pub(super) fn ended_by(&self) -> Option<&Instance> {
        self.chain.instance(self.state.run.ended_by()?)
    }

    /// Runs `measure_session` and `log`. `entry` is called only if a plugin logs.
    pub(super) fn finish(
        &mut self,
        worker: &WorkerContext,
        facts: &StreamFacts,
        summary: &ExchangeSummary<'_>,
        entry: impl FnOnce() -> LogEntry,
    ) {
        if self.chain.phases().measure {
            self.chain.measure_session(&self.state.run, summary);
        }
        if self.chain.phases().log {
            let mut entry = entry();
            self.state.log_members.iter().for_each(|(name, value)| entry.set_member(name, value.clone()));
            self.with_exchange(worker, facts, |chain, exchange, run| chain.log(run, exchange, &mut Arc::new(entry)));
        }
    }

    /// Runs a phase, and continues it after each wait of a plugin.
    async fn run_to_end(
        &mut self,
        worker: &WorkerContext,
        facts: &StreamFacts,
        mut phase: impl FnMut(&PluginChain, &mut Exchange<'_>, &mut ChainRun, Option<Resume>) -> Step,
    ) -> Step {
        let mut resume = None;
        loop {
            match self.with_exchange(worker, facts, |chain, exchange, run| phase(chain, exchange, run, resume.take())) {
                Some(Step::Wait(waiting)) => resume = Some(waiting.await),
                Some(step) => return step,
                None => return Step::Fail("no configuration is published".into()),
            }
        }
    }

    fn with_exchange<T>(
        &mut self,
        worker: &WorkerContext,
        facts: &StreamFacts,
        run: impl FnOnce(&PluginChain, &mut Exchange<'_>, &mut ChainRun) -> T,
    ) -> Option<T> {
        let snapshot = worker.snapshot()?;
        let state = &mut self.state;
        let now_ms = unix_ms();
        let route = facts.plan.as_ref().map(|plan| &plan.route);
        let mut exchange = Exchange {
            request: &RequestHead::default(),
            path: b"",
            body: None,
            route_id: route.map(|route| route.route_id),
            service_id: route.and_then(|route| Some(route.service.as_ref()?.id)),
            client_ip: facts.client.ip(),
            now_s: now_ms / 1_000,
            now_ms,
            consumer: None,
            credential: None,
            request_edits: &mut state.request_edits,
            response_headers: &mut state.response_headers,
            extensions: &mut state.extensions,
            trace: &mut state.trace,
            log_members: &mut state.log_members,
            is_logged: self.chain.phases().log,
            directory: &snapshot.directory,
            counters: &worker.counters,
            details: &StreamDetails { facts, snapshot: &snapshot },
        };
        Some(run(&self.chain, &mut exchange, &mut state.run))
    }
}

impl StreamFacts {
    pub(super) fn route(&self) -> Option<&Arc<Entity>> {
        Some(&self.plan.as_ref()?.route.entity)
    }

    pub(super) fn service(&self) -> Option<&Arc<Entity>> {
        Some(&self.plan.as_ref()?.route.service.as_ref()?.entity)
    }
}

impl ExchangeDetails for StreamDetails<'_> {
    fn scheme(&self) -> &'static str {
        self.facts.protocol.name()
    }

    fn peer_ip(&self) -> IpAddr {
        self.facts.peer.ip()
    }

    fn peer_port(&self) -> u16 {
        self.facts.peer.port()
    }

    fn is_peer_trusted(&self) -> bool {
        self.facts.is_peer_trusted
    }

    fn host(&self) -> String {
        self.facts.server_name.as_deref().unwrap_or_default().to_owned()
    }

    fn external_port(&self) -> u16 {
        self.facts.local.port()
    }

    fn local_ip(&self) -> Option<IpAddr> {
        Some(self.facts.local.ip())
    }

    fn connection_and_request_numbers(&self) -> (u64, u32) {
        (self.facts.number, 1)
    }

    fn request_id(&self) -> &str {
        self.facts.id.as_str()
    }

    fn upstream_path(&self) -> Option<Vec<u8>> {
        None
    }

    fn route(&self) -> Option<&Arc<Entity>> {
        self.facts.route()
    }

    fn service(&self) -> Option<&Arc<Entity>> {
        self.facts.service()
    }

    fn has_upstream(&self, name: &str) -> bool {
        self.snapshot.upstreams.named(name).is_some()
    }

    fn response_source(&self) -> Option<ResponseSource> {
        None
    }

    fn captures(&self) -> Option<PathCaptures<'_>> {
        None
    }
}
