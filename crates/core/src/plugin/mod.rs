//! The plugin interface: how a plugin is declared and built, the phases in which it runs, and its view of an exchange.
//!
//! Each plugin is a file or a folder. For each request, the phases `rewrite`, `access`, `header_filter`, `body_filter`
//! and `log` run in this order, as in Kong 3.9. A phase must not block its worker thread: consumers and credentials are
//! looked up in the in-memory `Directory`, and `Counters` decides rate limits in memory. A plugin that has to wait for
//! I/O returns `Step::Wait` with a future. The modules `scoped_instances` and `chain` determine which plugin instances
//! run for an exchange, and in which order.
//!
//! A TCP, TLS or UDP stream is an exchange with an empty request and without a response. Instances whose `protocols`
//! include one of streams run `rewrite` and `access` before it is forwarded, and `measure_session` and `log` at its end.
//! A plugin that responds closes the stream.

mod accessors;
pub mod body_filter;
pub mod cache_fill;
pub mod chain;
pub mod directory;
pub mod diversion;
pub mod endpoint;
pub mod entry;
pub mod exchange;
pub mod limit_headers;
pub mod limit_reports;
pub mod limits;
mod phases;
mod response;
pub mod stand_in;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing;
pub mod tools;
pub mod trace;
pub mod values;

use std::any::Any;
use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::HeaderValue;
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::verdict::{LimitEffect, LimitRule};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::{StreamSession, may_hide_any, may_hide_fields};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::{Doc, Entity};

use crate::http1::header_name::StaticHeaderName;
use crate::http1::request::RequestHead;
use crate::http1::response::ResponseHead;
#[doc(hidden)]
pub use crate::plugin::body_filter::BodyFilter;
use crate::plugin::directory::{CredentialKind, CredentialRef, Directory, Principal};
use crate::plugin::entry::LogEntry;
use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::exchange::body_members::MemberUse;
use crate::plugin::exchange::details::ExchangeDetails;
use crate::plugin::exchange::extensions::Extensions;
use crate::plugin::exchange::request_edits::RequestEdits;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::limits::DeclaredLimits;
pub use crate::plugin::phases::Phases;
pub use crate::plugin::response::{PluginResponse, ResponseStream};
use crate::plugin::stand_in::StandIn;
use crate::plugin::tools::Tools;
use crate::plugin::trace::recorder::TraceRecorder;
use crate::plugin::trace::report::TraceReport;
use crate::traffic::models::ModelCall;

/// An instance of a plugin, built from one plugin entity. Its phases are methods, which do nothing by default.
pub trait Plugin: Send + Sync {
    /// Returns the phases that this instance implements besides `access`, and how much of the request body it reads.
    /// Must return the same value each time. Set the flag of a phase only if the type implements its method, and give
    /// each implemented method its flag. `tests/tidy.rs` checks both for the bundled plugins.
    fn phases(&self) -> Phases {
        Phases::default()
    }

    /// Whether the instance uses a request body only if it is a form or JSON. A gRPC call then does not wait for the end
    /// of its body, which may come only after a response.
    fn reads_only_body_fields(&self) -> bool {
        false
    }

    /// Whether the instance reads variables of the response, such as `upstream_addr`, from
    /// `ExchangeDetails::variables`. The proxy records their values, and keeps a long `BufferedResponse` after
    /// `header_filter`, only then.
    fn reads_response_variables(&self) -> bool {
        false
    }

    /// Whether the instance reads `RequestHead::headers`. The proxy fills that map only if an instance does, which
    /// costs about 500 instructions for each field. Others use `Exchange::header_bytes`, `RequestHead::fields` or
    /// `RequestHead::header_map`.
    fn reads_request_map(&self) -> bool {
        true
    }

    /// Whether `header_filter` uses `ResponseHead::headers`. Otherwise it uses `ResponseHead::fields` or
    /// `Exchange::response_map`, and what earlier plugins have requested may still be in `Exchange::response_headers`.
    fn reads_response_map(&self) -> bool {
        true
    }

    /// Whether `body_filter` or `log` looks up other customers than the one of the exchange. Otherwise a draining process
    /// leaves them out of `Exchange::directory` once the response has begun.
    fn reads_customers_late(&self) -> bool {
        false
    }

    /// Returns what the instance does with the named members of bodies and queries.
    fn member_use(&self) -> MemberUse {
        MemberUse::None
    }

    /// Whether `access` may respond with a stored response of the service. It then runs after that of all other
    /// plugins, so that they check and edit each request, whether it reaches the service or not.
    fn stands_in_for_service(&self) -> bool {
        false
    }

    /// Returns the rest of the interface of an instance that `stands_in_for_service`.
    fn as_stand_in(&self) -> Option<&dyn StandIn> {
        None
    }

    /// Returns the rest of the interface of an instance that reads credentials from requests.
    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        None
    }

    /// Whether `access` may leave a `Diversion`.
    fn diverts(&self) -> bool {
        false
    }

    /// Whether `access` may refuse a request. Earlier limits then count a request only after it has passed this plugin.
    fn may_refuse(&self) -> bool {
        matches!(self.member_use(), MemberUse::RestrictsRequest(_) | MemberUse::Code { request: true, .. })
    }

    /// Whether the instance only observes. It then runs after the one of the same plugin that acts, not in its place.
    fn is_shadow(&self) -> bool {
        false
    }

    /// Returns a key. Instances of a plugin with different keys all run, in the order of their keys.
    fn stack_key(&self) -> &str {
        ""
    }

    /// Whether the instance charges the cost of the route.
    fn charges(&self) -> bool {
        false
    }

    /// Returns a normalised path for which `answer_own_path` runs, even if the request selects another instance or none.
    fn own_path(&self) -> Option<&[u8]> {
        None
    }

    /// Runs before `access` of the plugin. `selected`: its instances that apply to the request. Must not wait.
    fn answer_own_path(&self, exchange: &mut Exchange<'_>, selected: &[&dyn Plugin]) -> Step {
        let _ = (exchange, selected);
        Step::Continue
    }

    /// Receives the head of the response before any `header_filter` runs, if `stands_in_for_service` is true.
    fn unfiltered_head(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) {
        let _ = (exchange, head);
    }

    /// Receives the consumer group that the instance is scoped to, if it has one, before any phase runs.
    fn set_consumer_group(&mut self, id: Uuid) {
        let _ = id;
    }

    /// Receives the label in the name of the instance, if it has one, before any other method is called. A limit must
    /// then share no counter with an instance that has another label or none.
    fn set_label(&mut self, label: &str) {
        let _ = label;
    }

    /// Receives the plugin entity for the settings in its tags, before any phase runs.
    fn read_tags(&mut self, entity: &Entity) {
        let _ = entity;
    }

    /// Runs before routing. Only instances that are not scoped to a route, service or consumer run.
    fn rewrite(&self, exchange: &mut Exchange<'_>) -> Step {
        let _ = exchange;
        Step::Continue
    }

    /// Runs after routing. May edit the request for the upstream, set the consumer, respond, or wait.
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let _ = exchange;
        Step::Continue
    }

    /// Runs instead of `access` if a later plugin `may_refuse`. A limit leaves its count in `HeldCounts`.
    fn access_before_checks(&self, exchange: &mut Exchange<'_>) -> Step {
        self.access(exchange)
    }

    /// Sets the CORS header of a plugin that translates bodies. Runs at its priority if its `access` is put off until
    /// after the checks, so that a web page can read their refusals.
    fn allow_origin(&self, exchange: &mut Exchange<'_>) {
        let _ = exchange;
    }

    /// Runs if a plugin has refused the request or failed in `access`, whether or not the turn of this one had come.
    fn access_refused(&self, exchange: &mut Exchange<'_>) {
        let _ = exchange;
    }

    /// Reports the room under the limits of the instance to `limit_reports`, and counts nothing. Runs if another plugin
    /// has refused the request, whether or not the turn of this one had come. Every limit with windows implements this.
    fn report_room(&self, exchange: &mut Exchange<'_>) {
        let _ = exchange;
    }

    /// Runs when the upstream's whole response is in memory, if a plugin has requested
    /// `ResponseBuffering::ForResponsePhase`. May change `ResponseInPhase`, respond, or wait.
    fn response(&self, exchange: &mut Exchange<'_>) -> Step {
        let _ = exchange;
        Step::Continue
    }

    /// Runs before the response head is sent, whether the response is the upstream's or the gateway's own. May change
    /// the head.
    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let _ = (exchange, head);
    }

    /// Returns a filter for the body of this response; `None` leaves the body unchanged.
    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let _ = (exchange, head);
        None
    }

    /// Reports the trace of an exchange after the last byte of the response was sent. Runs only if a plugin called
    /// `TraceRecorder::keep`, or if the exchange ended before `access`. Must not block.
    fn trace(&self, exchange: &mut Exchange<'_>, report: &TraceReport<'_>) {
        let _ = (exchange, report);
    }

    /// Runs after the last byte of the response was sent, before `log`. Must not block.
    fn measure(&self, summary: &ExchangeSummary<'_>) {
        let _ = summary;
    }

    /// Runs before `measure`, for each call to a language model that a plugin has made.
    fn measure_model_call(&self, call: &ModelCall, consumer: Option<&Principal>) {
        let _ = (call, consumer);
    }

    /// Runs beside `measure_model_call`, with what the earlier phases have left.
    fn model_call_ended(&self, call: &ModelCall, extensions: &Extensions) {
        let _ = (call, extensions);
    }

    /// Runs instead of `measure` when a stream has ended. The request of `summary` stands for the bytes from the
    /// client, and its response for those to the client.
    fn measure_session(&self, summary: &ExchangeSummary<'_>) {
        let _ = summary;
    }

    /// Runs after the last byte of the response was sent. Must not block. `entry` is built once per exchange and shared
    /// by its log plugins. A plugin that replaces it changes what the following plugins receive.
    fn log(&self, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        let _ = (exchange, entry);
    }

    /// A released name. Nothing runs this phase: streams run `access`.
    #[doc(hidden)]
    fn preread(&self, session: &mut StreamSession<'_>) -> Step {
        let _ = session;
        Step::Continue
    }

    /// Declares the limits of the instance. Every plugin that uses `Exchange::counters` has to implement this.
    fn limits(&self) -> DeclaredLimits {
        DeclaredLimits::default()
    }

    /// Returns the counters in which this instance would count a request, without counting it. The Admin API calls this
    /// to show and correct the usage of a client.
    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let _ = exchange;
        Vec::new()
    }

    /// Returns how the instance applies one of its `meters` to the requests of a route. The Admin API calls this to say
    /// whether the next request would be refused.
    fn limit_rule(&self, meter: &Meter, route: &Entity) -> LimitRule {
        let _ = (meter, route);
        LimitRule::ONE.with_effect(LimitEffect::unless_shadow(self.is_shadow()))
    }

    /// Whether the instance calls language models, so that budgets apply to its requests.
    fn calls_models(&self) -> bool {
        false
    }

    /// Returns state, such as caches and queues, that the next build of the same instance receives in
    /// `BuildContext::previous_state`.
    fn state(&self) -> Option<PluginState> {
        None
    }
}

/// What a login, a plugin that reads credentials, does for each request of its routes, even if its condition is false.
pub trait LoginPlugin {
    /// Adds the names under which the instance looks for credentials, so that logs redact their values.
    fn add_credential_names(&self, names: &mut CredentialNames) {
        let _ = names;
    }

    /// Whether the instance needs `access_skipped`. It then has its `Plugin::phases` on routes that skip it, too.
    fn acts_if_skipped(&self) -> bool {
        false
    }

    /// Runs instead of `access` if the condition is false. Answers the requests that are meant for the login itself, such
    /// as a logout; only these get the later phases. From other requests, it removes the credentials that its config hides.
    ///
    /// A value that another reader may need is removed only if it is a valid credential. That is any value if
    /// `has_later_login`, and otherwise `Authorization`. A login that cannot verify without a server judges that header
    /// by its scheme or its issuer.
    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        let _ = (exchange, has_later_login);
        Step::Continue
    }
}

/// State of an instance that survives a configuration reload.
pub type PluginState = Arc<dyn Any + Send + Sync>;

/// Result of a phase.
pub enum Step {
    Continue,
    /// Ends the phase: the client receives this response. The `access` of later plugins does not run, but their
    /// `header_filter`, `body_filter` and `log` do.
    Respond(PluginResponse),
    /// The plugin failed. The client receives 500 `An unexpected error occurred`; the text is logged.
    Fail(Cow<'static, str>),
    /// Suspends the exchange until the future completes; its result continues the phase. The worker serves other
    /// exchanges meanwhile. The future is dropped if the client disconnects.
    Wait(LocalBoxFuture<'static, Resume>),
}

/// The result of the future in `Step::Wait`. It is called with the exchange and returns the next step of the phase.
pub type Resume = Box<dyn FnOnce(&mut Exchange<'_>) -> Step>;

impl Step {
    /// Returns a `Wait` for a future that computes the result of the phase without access to the exchange.
    pub fn wait_for(step: impl Future<Output = Step> + 'static) -> Self {
        Self::Wait(Box::pin(async move {
            let step = step.await;
            let resume: Resume = Box::new(move |_| step);
            resume
        }))
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Continue => f.write_str("Continue"),
            Self::Respond(answer) => f.debug_tuple("Respond").field(answer).finish(),
            Self::Fail(reason) => f.debug_tuple("Fail").field(reason).finish(),
            Self::Wait(_) => f.write_str("Wait"),
        }
    }
}

/// One request and its response, as plugins see it.
pub struct Exchange<'a> {
    /// The request as received from the client, without the edits of plugins.
    pub request: &'a RequestHead,
    /// The normalised path of the request, without the query: unreserved characters are percent-decoded, `.` and `..`
    /// segments are resolved, and repeated slashes are merged.
    pub path: &'a [u8],
    /// The request body, if a plugin of the chain reads it and it is not longer than `Phases::request_body_max`. A long
    /// one is there from the turn of that plugin to the end of `access`, and later only if an instance
    /// `reads_response_variables`.
    pub body: Option<Bytes>,
    /// `None`: no route matched.
    pub route_id: Option<Uuid>,
    /// `None`: the route has no service.
    pub service_id: Option<Uuid>,
    /// The client's address, after the settings `trusted_ips` and `real_ip_header` were applied.
    pub client_ip: IpAddr,
    /// Current Unix time in seconds, read at the start of the exchange, and in `access` again after a wait.
    pub now_s: u64,
    /// The same time in milliseconds.
    pub now_ms: u64,
    /// The consumer that an authentication plugin identified; may be the anonymous consumer.
    pub consumer: Option<&'a Principal>,
    /// The credential that authenticated the request; `None` for the anonymous consumer.
    pub credential: Option<CredentialRef>,
    /// Edits to the request that is sent to the upstream.
    pub request_edits: &'a mut RequestEdits,
    /// Headers for the response to the client, proxied or not. They are set in this order; each one replaces a header
    /// of the same name. In `header_filter`, this costs less than a change of the head.
    pub response_headers: &'a mut Vec<(&'static StaticHeaderName, HeaderValue)>,
    /// Data that plugins pass from one phase to a later phase of the same exchange.
    pub extensions: &'a mut Extensions,
    /// The times of the exchange, for the plugins that report traces.
    pub trace: &'a mut TraceRecorder,
    /// Members that plugins add to the exchange's log document; see `LogEntry::set_member`.
    pub log_members: &'a mut Doc,
    /// Whether a plugin of the chain logs the exchange, so that `log_members` are read.
    pub is_logged: bool,
    /// Index of the consumers, their credentials and their groups.
    pub directory: &'a Directory,
    /// Counters of rate limits.
    pub counters: &'a Arc<Counters>,
    /// Properties that few plugins read, such as the entity of the matched route.
    pub details: &'a dyn ExchangeDetails,
}

/// A plugin that is compiled into this program: its declaration and the function that builds instances.
pub struct PluginDefinition {
    pub declaration: &'static PluginDeclaration,
    /// The kind of credentials that the plugin accepts; `None` for a plugin without authentication.
    pub credentials: Option<&'static CredentialKind>,
    /// `None`: this version accepts and stores entities of the plugin, but cannot run it.
    pub build: Option<fn(BuildContext<'_>) -> BuildResult>,
}

impl PluginDefinition {}

/// Input for building an instance.
pub struct BuildContext<'a> {
    /// Id of the plugin entity.
    pub id: Uuid,
    /// The plugin config, already validated against the declaration.
    pub config: &'a Doc,
    pub scope: Scope,
    /// Access to other servers, entity writes and background tasks.
    pub tools: &'a Tools,
    /// `Plugin::state` of the instance that was built before from the same entity and for the same plugin name.
    pub previous_state: Option<PluginState>,
}

impl BuildContext<'_> {
    /// Returns `previous_state` if it has the type `T`.
    pub fn previous_state<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.previous_state.clone()?.downcast().ok()
    }
}

/// The built instance, or the reason why its config cannot be used.
pub type BuildResult = Result<Box<dyn Plugin>, String>;

/// The entities that an instance is scoped to. A global instance has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub route: Option<Uuid>,
    pub service: Option<Uuid>,
    pub consumer: Option<Uuid>,
}
