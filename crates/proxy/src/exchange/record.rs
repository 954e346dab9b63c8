//! The state of one exchange: the request, the run of its plugins, and data about the response.
//!
//! The record is dropped when the exchange ends: after the last byte of the response, or when the client closes the
//! connection. Its `Drop` implementation in `finish` runs the log plugins and writes the access-log line. The status is
//! 499 until a response is started.

use std::borrow::Cow;
use std::hint::cold_path;
use std::rc::Rc;
use std::time::{Instant, SystemTime};

use http::{HeaderValue, StatusCode};
use tidegate_core::balancer::selector::TargetLease;
use tidegate_core::http1::fields::{HopByHop, RequestFields};
use tidegate_core::http1::request::RequestHead;
use tidegate_core::log_throttled;
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::entry::redaction::RequestRedaction;
use tidegate_core::plugin::exchange::external_consumers::ExternalConsumers;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_entity::syntax::path_readings::request_path;
use tidegate_snapshot::affinity::AffinityRequest;
use tidegate_snapshot::compiled::MatchedRoute;
use tidegate_snapshot::live::SnapshotHandle;
use tidegate_snapshot::plan::{Destination, RoutePlan};
use tidegate_snapshot::upstream_path::{RequestPath, UpstreamPath, stripped_prefix};

use crate::cause_notes::CauseNotes;
use crate::exchange::connection::ClientConnection;
use crate::exchange::facts::ExchangeFacts;
use crate::exchange::local_response::LocalResponse;
use crate::exchange::log_capture::{CaptureNeeds, ResponseCapture};
use crate::exchange::phase_state::PhaseStateCell;
use crate::exchange::plugin_run::PluginRun;
use crate::exchange::request::admission::RequestHost;
use crate::exchange::request::fly_proxy;
use crate::exchange::request::forwarded::ForwardedFacts;
use crate::exchange::request_view::RequestView;
use crate::exchange::response_body::ResponseBody;
use crate::grpc::GrpcStatus;
use crate::hint::rarely;
use crate::shedding::shortage::{Shortage, service_of};
use crate::shedding::waiting::{Awaited, BodyMemory, ListedWait, Waiter};
use crate::upstream::failure::{ResponseFault, UpstreamFailure, UpstreamTiming};

/// Status that nginx logs when the client closes the connection before a response.
pub(super) const CLIENT_CLOSED_REQUEST: u16 = 499;

/// The state of one exchange.
pub struct ExchangeRecord {
    pub facts: ExchangeFacts,
    /// The request's head as the client sent it.
    pub head: Rc<RequestHead>,
    /// The normalised path, if it differs from the one that the client sent.
    changed_path: Option<Box<[u8]>>,
    pub plugins: PluginRun,
    status: u16,
    /// The status with which a gRPC server has ended the call.
    pub grpc_status: Option<GrpcStatus>,
    response_body_bytes: u64,
    /// Whether the whole response was passed to the client's connection.
    pub(crate) is_complete: bool,
    /// Set if an upstream was tried.
    pub timing: Option<UpstreamTiming>,
    /// Number of received bytes of the request's body.
    pub request_body_bytes: u64,
    pub capture: ResponseCapture,
    pub(crate) cause: CauseNotes,
    /// Counts the request as in progress at the target of an upstream.
    pub target_lease: Option<TargetLease>,
    /// Time of the service's last byte, if the client took longer.
    pub(super) service_ended_at: Option<Instant>,
    /// Whether the record only fills the cache for another one, and is neither counted nor logged.
    pub(super) is_twin: bool,
}

impl ExchangeRecord {
    /// Starts the record of a request whose head was just received. `fields`: the parsed fields of `head`.
    #[inline(always)]
    pub fn start(
        connection: &Rc<ClientConnection>,
        mut head: Rc<RequestHead>,
        mut fields: RequestFields,
        snapshot: SnapshotHandle,
        started_at: SystemTime,
    ) -> Self {
        connection.begin_exchange();
        // Copies nothing, because this is the only reference.
        let own = Rc::make_mut(&mut head);
        if connection.worker.header_screen.may_remove(fields.bloom_filter) {
            connection.worker.header_screen.remove_from(&mut own.fields_mut());
        }
        if connection.worker.is_behind_fly && connection.worker.real_ip.trusts(connection.peer_ip) {
            fly_proxy::correct_headers(&mut own.fields_mut(), &mut fields);
        }
        if rarely(snapshot.unmatched.reads_request_map()) {
            own.fill_map();
        }
        Self {
            facts: ExchangeFacts::new(Rc::clone(connection), &head, fields, started_at),
            changed_path: match request_path(head.target.path()) {
                Cow::Borrowed(_) => None,
                Cow::Owned(path) => {
                    cold_path();
                    Some(path.into())
                }
            },
            head,
            plugins: PluginRun::new(snapshot, PhaseStateCell::new(&connection.worker.phase_states)),
            status: CLIENT_CLOSED_REQUEST,
            grpc_status: None,
            response_body_bytes: 0,
            is_complete: false,
            timing: None,
            request_body_bytes: 0,
            capture: ResponseCapture::default(),
            cause: CauseNotes::default(),
            target_lease: None,
            service_ended_at: None,
            is_twin: false,
        }
    }

    /// Returns a record that sends the same request to the upstream.
    pub(super) fn twin(&mut self) -> Self {
        let connection = Rc::clone(&self.facts.connection);
        Self {
            plugins: self.plugins.twin(PhaseStateCell::new(&connection.worker.phase_states)),
            facts: ExchangeFacts { connection, external_consumers: ExternalConsumers::default(), ..self.facts },
            head: Rc::clone(&self.head),
            changed_path: self.changed_path.clone(),
            capture: ResponseCapture { needs: Some(self.capture_needs()), ..ResponseCapture::default() },
            cause: CauseNotes::default(),
            target_lease: None,
            service_ended_at: None,
            is_twin: true,
            ..*self
        }
    }

    /// Returns the normalised path.
    pub fn path(&self) -> &[u8] {
        self.changed_path.as_deref().unwrap_or_else(|| self.head.target.path())
    }

    /// Sets the matched route, whose plugins run in the following phases.
    #[inline(always)]
    pub fn set_route(&mut self, found: &MatchedRoute<'_>) {
        if found.plan.chain.reads_request_map() {
            Rc::make_mut(&mut self.head).fill_map();
        }
        self.plugins.set_route(found);
    }

    /// Returns the plugin run and the view of the request that its methods take.
    pub fn plugins_and_request(&self) -> (&PluginRun, RequestView<'_>) {
        (&self.plugins, self.request_view())
    }

    /// Returns the view of the request for plugins.
    pub fn request_view(&self) -> RequestView<'_> {
        RequestView { facts: &self.facts, head: &self.head, path: self.path(), variables: self }
    }

    /// Returns the parts of the request that can determine its target.
    pub fn affinity_request(&self) -> AffinityRequest<'_> {
        let state = self.plugins.state();
        AffinityRequest {
            headers: self.head.header_map(),
            path: self.path(),
            query: self.head.target.query(),
            client_ip: self.facts.client_ip,
            identity: state.consumer.or(state.credential.map(|credential| credential.id)),
            snapshot: self.plugins.snapshot(),
            matched: self.plugins.matched(),
        }
    }

    /// Returns the consumer that a plugin identified.
    pub fn consumer(&self) -> Option<&Principal> {
        let id = self.plugins.state().consumer?;
        self.facts.consumer(&self.plugins.snapshot().directory, id)
    }

    /// Returns the data that plugins and the access log need of this exchange. Call it after the route is determined.
    #[inline]
    pub fn capture_needs(&mut self) -> CaptureNeeds {
        self.capture.needs.unwrap_or_else(|| self.determine_needs())
    }

    #[inline(never)]
    fn determine_needs(&mut self) -> CaptureNeeds {
        let phases = self.plugins.phases();
        let is_observed = self.plugins.is_observed();
        let worker = &self.facts.connection.worker;
        let access_log = &worker.options.access_log;
        let has_details = access_log.needs_details();
        let variables = self.plugins.reads_response_variables();
        let needs = CaptureNeeds {
            head: variables || phases.measure || phases.log || is_observed || has_details,
            headers: phases.log || (has_details && access_log.format().needs.sent_headers),
            body_sizes: has_details && access_log.format().needs.body_sizes,
            variables,
            tries: variables || phases.log || is_observed || access_log.needs_tries(),
        };
        self.capture.needs = Some(needs);
        needs
    }

    /// Notes why the service gave no usable response, and returns the response for the client.
    #[cold]
    pub(super) fn upstream_failed(&self, failure: UpstreamFailure) -> LocalResponse {
        self.cause.gateway_answers(self.cause.reason_for(&failure));
        failure.into()
    }

    /// Lists the request as waiting, so that it can be shed. `plan`: that of its route.
    #[inline(always)]
    pub(super) fn begin_wait(
        &self,
        plan: Option<&RoutePlan>,
        awaited: Awaited,
        body: Option<Rc<BodyMemory>>,
    ) -> ListedWait<'_> {
        self.facts.connection.open.waiting().add(self.waiter(plan, awaited, body))
    }

    #[inline(always)]
    pub(super) fn waiter(&self, plan: Option<&RoutePlan>, awaited: Awaited, body: Option<Rc<BodyMemory>>) -> Waiter {
        let connection = self.facts.connection.open.slot();
        Waiter { service: service_of(plan), since: self.facts.started, connection, awaited, body }
    }

    /// Reports that the request was shed, and returns the response for the client.
    #[cold]
    pub(super) fn shed(&mut self, shortage: Shortage) -> LocalResponse {
        self.facts.connection.worker.open_connections.report_shed(shortage, self.plugins.plan());
        self.cause.gateway_answers(shortage.cause());
        self.facts.fields.close |= shortage == Shortage::Connections;
        let refusal = LocalResponse::error(StatusCode::SERVICE_UNAVAILABLE, shortage.message());
        refusal.with(http::header::RETRY_AFTER, HeaderValue::from_static("1"))
    }

    /// Logs and notes why the body that the client is receiving breaks off.
    #[cold]
    pub(crate) fn body_failed(&self, fault: &ResponseFault) {
        let request_id = self.facts.id.as_str();
        log_throttled!(info, by: fault.to_string(), %fault, request_id, "response body is incomplete");
        if !matches!(fault, ResponseFault::Client(_)) {
            self.note_break(fault);
        }
    }

    /// Ends the service's part if it has sent its last byte. Call it whenever the transfer of the body waits for the client.
    #[cold]
    pub(crate) fn end_service_if_done(&mut self, body: &ResponseBody) {
        if self.service_ended_at.is_none() && body.is_service_done() {
            self.service_ended_at = Some(Instant::now());
            self.target_lease = None;
        }
    }

    /// Whether `drop_customers` is due, for an exchange whose response has begun.
    #[inline]
    pub(crate) fn should_drop_customers(&self) -> bool {
        rarely(self.facts.connection.worker.shutdown.has_successor()) && self.has_needless_customers()
    }

    /// Whether the exchange keeps all customers in memory, although its remaining phases need only its own.
    #[cold]
    fn has_needless_customers(&self) -> bool {
        let snapshot = self.plugins.snapshot();
        let Some(plan) = self.plugins.plan() else { return false };
        let state = self.plugins.state();
        let mut instances = plan.chain.selected_instances(&state.run);
        // The guard of a rollout follows the exchange through its snapshot.
        snapshot.has_customers() && !snapshot.is_in_trial() && !instances.any(|it| it.plugin.reads_customers_late())
    }

    /// Lets a draining process free its customers while this response goes on.
    #[cold]
    pub(crate) fn drop_customers(&mut self) {
        // From this call on, `facts` has the consumer.
        let _ = self.consumer();
        let credential = self.plugins.state().credential;
        let redaction = RequestRedaction { directory: &self.plugins.snapshot().directory, credential };
        let directory = redaction.needed_directory(&self.head);
        self.plugins.snapshot = self.plugins.snapshot.with_only(directory);
    }

    /// Takes the status of a gRPC call from its body, whose transfer has ended.
    #[inline]
    pub(crate) fn end_body(&mut self, body: &ResponseBody) {
        self.grpc_status = body.grpc_status();
        if let Some(fault) = self.grpc_status.and_then(|_| body.call_fault()) {
            self.note_break(fault);
        }
    }

    #[cold]
    fn note_break(&self, fault: &ResponseFault) {
        match fault {
            ResponseFault::Plugin(_) => self.cause.plugin_breaks_off(self.plugins.filtering(), fault),
            ResponseFault::Timeout | ResponseFault::Broken(_) | ResponseFault::Client(_) => {
                self.cause.breaks_off(fault)
            }
        }
    }

    pub fn status(&self) -> u16 {
        self.status
    }

    /// Returns the status for statistics. A failed gRPC call has the HTTP status 200, and counts as the one that means
    /// the same.
    pub fn outcome(&self) -> u16 {
        self.grpc_status.filter(|_| self.status == 200).map_or(self.status, GrpcStatus::http_status)
    }

    pub fn response_body_bytes(&self) -> u64 {
        self.response_body_bytes
    }

    pub fn set_status(&mut self, status: StatusCode) {
        self.status = status.as_u16();
    }

    /// Counts bytes of the response's body that were passed to the client's connection.
    pub fn add_response_bytes(&mut self, length: usize) {
        self.response_body_bytes += length as u64;
    }

    /// Returns the data from which the headers `X-Forwarded-*` are built.
    #[inline(always)]
    pub fn forwarded_facts<'a>(&'a self, plan: &RoutePlan, hop_by_hop: &'a HopByHop) -> ForwardedFacts<'a> {
        let facts = &self.facts;
        let connection = &self.facts.connection;
        ForwardedFacts {
            is_peer_trusted: facts.is_peer_trusted,
            peer_text: &connection.peer_text,
            peer_ip: connection.peer_ip,
            client_ip: facts.client_ip,
            is_tls: connection.is_tls(),
            port: &connection.listener.port_value,
            host: RequestHost::of(&self.head).0,
            path: self.head.target.path(),
            prefix: stripped_prefix(plan.strips_path(), self.path(), self.plugins.matched_len()),
            via: connection.worker.identity_headers.via(facts.version),
            request_id: connection.worker.options.request_id_upstream.then_some(&facts.id),
            fields: facts.fields,
            hop_by_hop,
        }
    }

    /// Returns the path and query of the request to the upstream, or `None` if a plugin set one with invalid
    /// characters.
    #[inline(always)]
    pub fn upstream_path<'a>(
        &'a self,
        plan: &RoutePlan,
        destination: &'a Destination,
        request_edits: &'a RequestEdits,
    ) -> Option<UpstreamPath<'a>> {
        let request_path = RequestPath {
            path: self.path(),
            matched_len: self.plugins.matched_len(),
            replaced: request_edits.path.as_deref(),
            query: request_edits.query.as_deref().map(str::as_bytes).or(self.head.target.query()),
            is_query_replaced: request_edits.query.is_some(),
        };
        let path = UpstreamPath::new(destination.path.as_deref(), plan.strips_path(), request_path)?;
        Some(path.with_v1(self.plugins.snapshot().has_path_handling_v1(plan)))
    }
}
