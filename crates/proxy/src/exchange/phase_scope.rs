//! Builds the `Exchange` that the plugins of one phase receive.

use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::chain::{ChainRun, PluginChain};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::router::RouteMatch;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;

use crate::exchange::phase_state::PhaseState;
use crate::exchange::request_view::{RequestDetails, RequestView};

/// The matched route and its plugins. Without a matched route, and in later phases if `access` has not run, the global
/// plugins.
pub(super) struct PhaseScope<'a> {
    pub snapshot: &'a Snapshot,
    pub matched: Option<RouteMatch>,
    pub plan: Option<&'a RoutePlan>,
    pub chain: &'a PluginChain,
    pub response_source: Option<ResponseSource>,
}

impl<'a> PhaseScope<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, matched: Option<RouteMatch>) -> Self {
        let plan = matched.and_then(|matched| snapshot.plan(&matched));
        let chain = plan.map_or(&*snapshot.unmatched, |plan| &*plan.chain);
        Self { snapshot, matched, plan, chain, response_source: None }
    }
}

/// Runs one phase: builds the `Exchange` that plugins receive, and stores the consumer and credential they set.
pub(super) fn phase<T>(
    state: &mut PhaseState,
    scope: &PhaseScope<'_>,
    request: RequestView<'_>,
    run: impl FnOnce(&mut Exchange<'_>, &mut ChainRun) -> T,
) -> T {
    let RequestView { facts, head, path, .. } = request;
    let PhaseScope { snapshot, matched, plan, chain, response_source } = *scope;
    let directory = &*snapshot.directory;
    let mut exchange = Exchange {
        request: head,
        path,
        body: state.body.clone(),
        route_id: plan.map(|plan| plan.route_id),
        service_id: plan.and_then(|plan| Some(plan.service.as_ref()?.id)),
        client_ip: facts.client_ip,
        now_s: facts.now_ms / 1_000,
        now_ms: facts.now_ms,
        consumer: state.consumer.and_then(|id| facts.consumer(directory, id)),
        credential: state.credential,
        request_edits: &mut state.request_edits,
        response_headers: &mut state.response_headers,
        extensions: &mut state.extensions,
        trace: &mut state.trace,
        log_members: &mut state.log_members,
        is_logged: chain.phases().log,
        directory,
        counters: &facts.connection.worker.counters,
        details: &RequestDetails { request, snapshot, matched, plan, response_source },
    };
    let outcome = run(&mut exchange, &mut state.run);
    state.consumer = exchange.consumer.map(|consumer| consumer.id);
    state.credential = exchange.credential;
    outcome
}
