//! Runs the plugin phases of one exchange.
//!
//! Between two phases, the state of an exchange contains no references into the snapshot. It keeps the snapshot alive
//! by its reference count, and stores the position of the route's plan, the id of the consumer, and the positions of
//! plugin instances in the chain.

use std::cell::{Cell, Ref};
use std::rc::Rc;
use std::sync::Arc;

use crate::exchange::phase_scope::{PhaseScope, phase};
use crate::exchange::phase_state::{PhaseState, PhaseStateCell};
use crate::exchange::request_view::RequestView;
use crate::grpc::GrpcStatus;
use crate::hint::rarely;
use bytes::Bytes;
use http::StatusCode;
use tidegate_base::clock::unix_ms;
use tidegate_core::http1::added::{AddedHeaders, AddedValue};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelling::GivenSpelling;
use tidegate_core::plugin::chain::{BodyFilters, Instance, Selected};
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::model_calls::OpenModelCall;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::exchange::response_control::{BufferedResponse, ResponseBuffering};
use tidegate_core::plugin::exchange::settlement::{SettledHead, Settlement};
use tidegate_core::plugin::exchange::summary::ExchangeSummary;
use tidegate_core::plugin::trace::recorder::{ExchangePart, TracedPhase};
use tidegate_core::plugin::trace::report::TraceReport;
use tidegate_core::plugin::{Exchange, Phases, Resume, Step};
use tidegate_core::router::RouteMatch;
use tidegate_core::traffic::models::ModelCall;
use tidegate_snapshot::compiled::MatchedRoute;
use tidegate_snapshot::live::SnapshotHandle;
use tidegate_snapshot::plan::RoutePlan;

/// The plugin phases of one exchange.
pub struct PluginRun {
    pub(super) snapshot: SnapshotHandle,
    /// The matched route; `None` before a route has matched.
    matched: Option<RouteMatch>,
    access: Cell<AccessProgress>,
    /// The origin of the response; `None` before there is one.
    response_source: Cell<Option<ResponseSource>>,
    state: PhaseStateCell,
}

/// How far the phase `access` has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AccessProgress {
    /// If the exchange ends now, only global plugins process the response.
    NotBegun,
    /// A plugin waits. If the exchange ends now, the later plugins are not selected yet.
    Suspended,
    Ended,
}

impl PluginRun {
    #[inline(always)]
    pub fn new(snapshot: SnapshotHandle, state: PhaseStateCell) -> Self {
        if rarely(snapshot.is_traced) {
            state.borrow_mut().trace.start();
        }
        let access = Cell::new(AccessProgress::NotBegun);
        Self { snapshot, matched: None, access, response_source: Cell::new(None), state }
    }

    pub fn snapshot(&self) -> &SnapshotHandle {
        &self.snapshot
    }

    /// Sets the matched route, whose plugins run in the following phases.
    pub fn set_route(&mut self, found: &MatchedRoute<'_>) {
        self.matched = Some(found.found);
        if rarely(self.snapshot.is_traced) && !found.plan.chain.phases().trace {
            self.state.borrow_mut().trace.stop();
        }
    }

    /// Records the start of a part of the exchange, if a plugin reports traces.
    #[inline(always)]
    pub fn begin(&self, part: ExchangePart<usize>) {
        if rarely(self.snapshot.is_traced) {
            self.state.borrow_mut().trace.begin(part);
        }
    }

    /// Records the end of the part that was begun last.
    #[inline(always)]
    pub fn end(&self) {
        if rarely(self.snapshot.is_traced) {
            self.state.borrow_mut().trace.end();
        }
    }

    /// Whether the times of the exchange are recorded.
    pub fn is_traced(&self) -> bool {
        self.snapshot.is_traced && self.state.borrow().trace.is_recording()
    }

    /// Whether the exchange is traced, or counts for the guard of a rollout.
    pub(super) fn is_observed(&self) -> bool {
        self.snapshot.is_observed && (self.snapshot.is_in_trial() || self.is_traced())
    }

    /// Returns the length in bytes of the part of the normalised path that the route's path matched.
    pub fn matched_len(&self) -> usize {
        self.matched.map_or(0, |matched| matched.matched_len)
    }

    /// Returns the plan of the matched route.
    pub fn plan(&self) -> Option<&RoutePlan> {
        self.snapshot.plan(self.matched.as_ref()?)
    }

    /// Returns the matched route.
    pub fn matched(&self) -> Option<RouteMatch> {
        self.matched
    }

    /// Makes the request's body available to plugins.
    pub fn set_body(&self, body: Bytes) {
        self.state.borrow_mut().body = Some(body);
    }

    /// Returns the results of the phases that have run.
    pub fn state(&self) -> Ref<'_, PhaseState> {
        self.state.borrow()
    }

    /// Returns the changes that plugins made to the request.
    pub fn request_edits(&self) -> Ref<'_, RequestEdits> {
        Ref::map(self.state.borrow(), |state| &state.request_edits)
    }

    /// Changes the request further, after the plugins.
    pub(super) fn edit_request(&self, edit: impl FnOnce(&mut RequestEdits)) {
        edit(&mut self.state.borrow_mut().request_edits);
    }

    /// Returns the body with which a plugin replaced the request's body, if any.
    #[inline(always)]
    pub fn take_body(&mut self) -> Option<Bytes> {
        self.state.filled()?.request_edits.body.take()
    }

    /// Runs the phase `rewrite` of the global plugins from position `next` on. `resume`: continues a plugin that
    /// returned `Step::Wait`.
    pub fn rewrite(&self, request: RequestView<'_>, next: &mut usize, resume: Option<Resume>) -> Step {
        let Self { snapshot, state, .. } = self;
        phase(&mut state.borrow_mut(), &PhaseScope::new(snapshot, None), request, |exchange, _| {
            match resume.map_or(Step::Continue, |resume| resume(exchange)) {
                Step::Continue => snapshot.unmatched.rewrite(exchange, next),
                step => step,
            }
        })
    }

    /// Runs the phase `access` of the route's plugins. `resume`: continues a plugin that returned `Step::Wait`.
    #[inline(always)]
    pub fn access(&self, request: RequestView<'_>, resume: Option<Resume>) -> Step {
        self.access.set(AccessProgress::Ended);
        let scope = PhaseScope::new(&self.snapshot, self.matched);
        if scope.chain.is_empty() {
            return Step::Continue;
        }
        if rarely(scope.chain.phases().skips_access) {
            self.state.borrow_mut().run = scope.chain.select_without_access();
            return Step::Continue;
        }
        let step = phase(&mut self.state.borrow_mut(), &scope, request, |exchange, run| {
            // Limits must not count in a window that ended while the exchange waited for a plugin or for its body.
            if rarely(resume.is_some() || exchange.body.is_some()) {
                exchange.now_ms += request.facts.started.elapsed().as_millis() as u64;
                exchange.now_s = exchange.now_ms / 1_000;
            }
            match resume {
                None => scope.chain.access(exchange, run),
                Some(resume) => scope.chain.resume(resume, exchange, run),
            }
        });
        if rarely(self.snapshot.is_traced) && !matches!(step, Step::Wait(_)) {
            self.state.borrow_mut().trace.stop_unless_kept();
        }
        step
    }

    /// Call it when `access` has returned `Step::Wait`.
    pub fn suspend_access(&self) {
        self.access.set(AccessProgress::Suspended);
    }

    /// Returns how the plugins have requested the upstream's response to be buffered.
    pub fn buffering(&self) -> Option<ResponseBuffering> {
        self.state.borrow().extensions.find().copied()
    }

    /// Adds a value to the data that plugins keep for later phases.
    pub fn keep<T: 'static>(&self, value: T) {
        self.state.borrow_mut().extensions.insert(value);
    }

    /// Records the spelling of header names for a response that replaces that of the upstream.
    pub(super) fn keep_spelling(&self, spelling: &GivenSpelling) {
        self.state.borrow_mut().extensions.spelling.add_all(spelling);
    }

    /// Returns the status that the upstream sent, if its response was buffered.
    pub(super) fn buffered_status(&self) -> Option<StatusCode> {
        self.state.borrow().extensions.find::<BufferedResponse>().map(|response| response.status)
    }

    /// Returns the length of the buffered response that plugins hold, or 0.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.state.borrow().extensions.find::<BufferedResponse>().map_or(0, |response| response.body.len())
    }

    /// Removes a value from the data that plugins keep for later phases.
    #[inline(always)]
    pub fn take<T: 'static>(&self) -> Option<T> {
        self.state.filled()?.extensions.remove()
    }

    /// Calls a function that a plugin has left for the time after `access`.
    pub fn call<T>(&self, request: RequestView<'_>, function: impl FnOnce(&mut Exchange<'_>) -> T) -> T {
        phase(&mut self.state.borrow_mut(), &self.scope(), request, |exchange, _| function(exchange))
    }

    /// Frees the request's body, which later phases then lack.
    pub fn drop_body(&self) {
        self.state.borrow_mut().body = None;
    }

    /// Ends a call to a language model, and passes it to the plugins that count it.
    pub fn finish_model_call(&self, open: &dyn OpenModelCall, consumer: Option<&Principal>) -> Option<ModelCall> {
        let chain = self.scope().chain;
        let state = &mut *self.state.borrow_mut();
        let call = open.finish(chain.phases().log.then_some(&mut state.log_members))?;
        if let Some(settlement) = &state.extensions.settlement {
            settlement.model_call_ended(&open.invoiced(&call));
        }
        chain.measure_model_call(&state.run, &call, consumer);
        chain.model_call_ended(&state.run, &call, &state.extensions);
        Some(call)
    }

    /// Runs the phase `response` of the selected plugins from number `next` on. `resume`: continues a plugin that
    /// returned `Step::Wait`.
    pub fn response(&self, request: RequestView<'_>, next: &mut usize, resume: Option<Resume>) -> Step {
        let scope = PhaseScope { response_source: Some(ResponseSource::Service), ..self.scope() };
        phase(&mut self.state.borrow_mut(), &scope, request, |exchange, run| {
            let step = match resume.map_or(Step::Continue, |resume| resume(exchange)) {
                Step::Continue => scope.chain.response(run, exchange, next),
                step => step,
            };
            scope.chain.report_limits_after_response(run, exchange);
            step
        })
    }

    /// Sets the response headers that plugins requested in earlier phases, runs the phase `header_filter`, and returns
    /// the filters for the response's body.
    ///
    /// If no later phase reads the head, the requested headers go to `added`, which is cheaper than inserting them into
    /// the map.
    #[inline(always)]
    pub fn filter_head(
        &self,
        request: RequestView<'_>,
        source: ResponseSource,
        head: &mut ResponseHead,
        added: &mut AddedHeaders<'_>,
    ) -> BodyFilters {
        self.response_source.set(Some(source));
        let scope = self.scope();
        let chain = scope.chain;
        if chain.is_empty() {
            return BodyFilters::new();
        }
        let state = &mut *self.state.borrow_mut();
        if self.access.get() != AccessProgress::Ended {
            self.select_remaining(state, request);
        }
        state.extensions.limits.fit_to_response(&mut state.response_headers, head);
        let phases = chain.phases();
        if phases.header_filter {
            state.trace.begin(ExchangePart::Phase(TracedPhase::HeaderFilter));
            phase(state, &scope, request, |exchange, run| chain.header_filter(run, exchange, head));
            state.trace.end();
        }
        for (name, value) in state.response_headers.drain(..) {
            // Only the map tells logs that a value is a secret.
            if rarely(phases.body_filter || (phases.log && value.is_sensitive())) {
                head.set_header(&name.into(), value);
            } else {
                added.set(name, AddedValue::Owned(value));
            }
        }
        let mut filters = BodyFilters::new();
        if rarely(phases.body_filter) {
            head.header_map();
            filters = phase(state, &scope, request, |exchange, run| chain.body_filters(run, exchange, head));
        }
        if let Some(settlement) = state.extensions.settlement.as_ref().filter(|it| it.awaits_response()) {
            let is_call =
                request.facts.is_grpc || scope.plan.and_then(|it| it.service.as_ref()).is_some_and(|it| it.grpc);
            settle_head(Rc::clone(settlement), is_call, head, &mut filters);
        }
        filters
    }

    /// Returns what charges the request.
    #[inline(always)]
    pub(super) fn settlement(&self) -> Option<Rc<dyn Settlement>> {
        self.state.filled()?.extensions.settlement.clone()
    }

    /// Drops the data that plugins kept for later phases. Other exchanges may wait for that.
    pub fn drop_extensions(&self) {
        if let Some(mut state) = self.state.filled() {
            state.extensions.clear();
        }
    }

    /// Returns the phases that at least one plugin of the phases after `access` implements.
    pub fn phases(&self) -> Phases {
        self.scope().chain.phases()
    }

    /// Whether a plugin of the phases after `access` reads variables of the response.
    pub fn reads_response_variables(&self) -> bool {
        self.scope().chain.reads_response_variables()
    }

    /// Runs the phase `trace`. If `access` has not run, the global plugins are selected here.
    pub fn trace<'a>(&'a self, request: RequestView<'a>, mut report: TraceReport<'a>) {
        let scope = self.scope();
        let state = &mut *self.state.borrow_mut();
        if self.access.get() != AccessProgress::Ended {
            self.select_remaining(state, request);
        }
        let named = state.trace.steps().iter().map(|step| {
            step.named(|phase, position| match phase {
                TracedPhase::Rewrite => self.snapshot.unmatched.plugin_name(position),
                TracedPhase::Access | TracedPhase::HeaderFilter => scope.chain.plugin_name(position),
            })
        });
        report.steps = named.collect();
        phase(state, &scope, request, |exchange, run| scope.chain.trace(run, exchange, &report));
    }

    /// Runs the phase `measure`. If `access` has not run, the global plugins are selected here.
    pub fn measure<'r>(&self, request: impl FnOnce() -> RequestView<'r>, summary: &ExchangeSummary<'_>) {
        let chain = self.scope().chain;
        let state = &mut *self.state.borrow_mut();
        if self.access.get() != AccessProgress::Ended {
            self.select_remaining(state, request());
        }
        chain.measure(&state.run, summary);
    }

    /// Runs the phase `log`. If `access` has not run, the global plugins are selected here.
    pub fn log(&self, request: RequestView<'_>, entry: &mut Arc<LogEntry>) {
        let scope = self.scope();
        let state = &mut *self.state.borrow_mut();
        if self.access.get() != AccessProgress::Ended {
            self.select_remaining(state, request);
        }
        phase(state, &scope, request, |exchange, run| scope.chain.log(run, exchange, entry));
    }

    /// Selects the instances for an exchange that has ended before or during `access`. Further calls change nothing.
    #[cold]
    fn select_remaining(&self, state: &mut PhaseState, request: RequestView<'_>) {
        let scope = self.scope();
        phase(state, &scope, request, |exchange, run| scope.chain.select_remaining(exchange, run));
    }

    /// Returns the instance that stands in for the service.
    pub(super) fn stand_in(&self) -> Option<Selected> {
        self.scope().chain.selected_stand_in(&self.state.borrow().run)
    }

    /// Whether the plugins treat a response in `twin` as they would in this run.
    pub(super) fn allows_twin(&self) -> bool {
        self.buffering().is_none() && self.scope().chain.filters_without_state(&self.state.borrow().run)
    }

    /// Returns a run with the same instances, edits, consumer and settlement, but without the other data of plugins.
    pub(super) fn twin(&self, state: PhaseStateCell) -> Self {
        let own = self.state.borrow();
        let mut copy = state.borrow_mut();
        copy.run.clone_from(&own.run);
        copy.request_edits.clone_from(&own.request_edits);
        copy.response_headers.clone_from(&own.response_headers);
        copy.extensions.settlement.clone_from(&own.extensions.settlement);
        copy.consumer = own.consumer;
        copy.credential = own.credential;
        drop(copy);

        let snapshot = self.snapshot.clone();
        Self {
            snapshot,
            matched: self.matched,
            access: Cell::new(AccessProgress::Ended),
            response_source: Cell::new(None),
            state,
        }
    }

    /// Hides the consumer from later phases, so that no plugin begins a session for it.
    pub(super) fn drop_consumer(&self) {
        let mut state = self.state.borrow_mut();
        state.consumer = None;
        state.credential = None;
    }

    /// Ends `access` without a route and with no instance selected, so that not even global plugins run.
    pub(super) fn skip_all(&self) {
        self.access.set(AccessProgress::Ended);
    }

    /// Whether `skip_all` was called.
    pub(super) fn is_skipped(&self) -> bool {
        self.matched.is_none() && self.access.get() == AccessProgress::Ended
    }

    /// Returns the instance that has diverted the request.
    pub fn diverter(&self) -> Option<Selected> {
        self.scope().chain.diverter(&self.state.borrow().run)
    }

    /// Returns an instance of the chain that has run: the global one, unless `access` has begun.
    pub fn instance(&self, selected: Selected) -> Option<&Instance> {
        self.scope().chain.instance(selected)
    }

    /// Returns the ids of the instances that take part in the exchange.
    pub(crate) fn selected_ids(&self) -> Vec<uuid::Uuid> {
        self.scope().chain.selected_instances(&self.state().run).map(|instance| instance.id).collect()
    }

    /// Returns the instances that can change the body of the response.
    pub(crate) fn filtering(&self) -> Vec<Selected> {
        self.scope().chain.filtering(&self.state().run)
    }

    /// Returns the plugins of the phases after `access`.
    #[inline(always)]
    fn scope(&self) -> PhaseScope<'_> {
        let matched = if self.access.get() == AccessProgress::NotBegun { None } else { self.matched };
        let scope = PhaseScope::new(&self.snapshot, matched);
        PhaseScope { response_source: self.response_source.get(), ..scope }
    }
}

/// Passes the filtered head of a response to a settlement, and adds the filter of that.
#[inline(never)]
fn settle_head(settlement: Rc<dyn Settlement>, is_call: bool, head: &mut ResponseHead, filters: &mut BodyFilters) {
    let call_status = is_call.then(|| GrpcStatus::of(head.header_map())).flatten().map(GrpcStatus::http_status);
    if let Some(filter) = settlement.responded(SettledHead { is_call, call_status }, unix_ms()) {
        filters.insert(0, filter);
    }
}
