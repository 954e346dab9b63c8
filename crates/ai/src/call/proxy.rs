//! What `ai-proxy` and `ai-proxy-advanced` do: divert the request of a client to a target, and pass the answer back.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, RETRY_AFTER, UPGRADE};
use http::{HeaderName, Method, StatusCode};
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::diversion::{Diversion, TryOutcome};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, ResponseBuffering, ResponseInPhase, ResponseOverride,
};
use tidegate_core::plugin::limit_reports::report_wait;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, Step};
use tidegate_plugin_kit::fields::null_as_default;
use tidegate_plugin_kit::unfiltered_headers::UnfilteredHeaders;

use crate::budget::admission::ExchangeBudgets;
use crate::budget::policy::CallNames;
use crate::call::answer::{AnswerFilter, AnswerPlan, retry_delay_s};
use crate::call::balancer::Balancer;
use crate::call::prepare::{Draft, PreparedCall};
use crate::call::record::{CallEnd, Caller};
use crate::chat::event::ModelError;
use crate::client::body::{ADVANCED_KONG_DEFAULT, BodyLimit, is_plain};
use crate::client::error::{ClientFormat, JSON, Refusal};
use crate::client::model_list;
use crate::client::request::{Api, ModelRequest, ReceivedBody, RouteType};
use crate::model::auth::CLIENT_CREDENTIALS;
use crate::model::target::{ModelTarget, TargetConfig};
use crate::provider::Dialect;

static MODEL_HEADER: StaticHeaderName = header_name!(exactly "X-Kong-LLM-Model");
static DROPPED_HEADER: StaticHeaderName = header_name!("x-tidegate-dropped");
/// The headers with which a `GET` can generate tokens.
static NO_READ: [HeaderName; 2] = [UPGRADE, HeaderName::from_static("x-http-method-override")];
/// Selects the members of Google's responses, and so can leave out the usage.
static FIELD_MASK: HeaderName = HeaderName::from_static("x-goog-fieldmask");

/// The members that the configs of both plugins have.
#[derive(Deserialize)]
struct ProxyOptions {
    #[serde(default, deserialize_with = "null_as_default")]
    llm_format: ClientFormat,
    response_streaming: Option<String>,
    max_request_body_size: BodyLimit,
    model_name_header: Option<bool>,
}

struct ModelProxy {
    caller: Caller,
    options: ProxyOptions,
    targets: Box<[Arc<ModelTarget>]>,
    /// `None` for `ai-proxy`.
    balancer: Option<Balancer>,
}

/// An instance of either plugin. Its calls share the rules.
struct ProxyPlugin(Arc<ModelProxy>);

/// The tries of one exchange.
struct Tries {
    proxy: Arc<ModelProxy>,
    received: ReceivedBody,
    /// The path that earlier plugins have set, which each try replaces.
    edited_path: Option<Vec<u8>>,
    format: ClientFormat,
    /// The positions of the targets that were not tried, the next one last.
    untried: SmallVec<[u32; 8]>,
    /// Number of requests that were sent.
    sent: usize,
    /// Why the first target has not taken the request.
    refusal: Option<Refusal>,
}

/// In `Exchange::extensions`: the latest call, until its response begins.
struct ProxiedCall {
    plan: AnswerPlan,
    /// `None` until the request was tried.
    outcome: Option<TryOutcome>,
}

/// In `Exchange::extensions`: the body for the client, if the whole response was in memory.
pub(crate) struct ReadAnswer(pub Bytes);

/// Builds an instance for these targets.
pub(crate) fn build(build: &BuildContext<'_>, targets: Vec<TargetConfig>, balancer: Option<Balancer>) -> BuildResult {
    let mut options = ProxyOptions::deserialize(build.config).map_err(|error| error.to_string())?;
    if balancer.is_some() && options.max_request_body_size.0 == ADVANCED_KONG_DEFAULT {
        options.max_request_body_size = BodyLimit::from(None);
    }
    let targets = targets.into_iter().map(|config| ModelTarget::new(config, build.tools));
    let targets = targets.collect::<Result<Vec<_>, _>>()?;
    let price_list: Arc<[_]> = targets.iter().filter_map(ModelTarget::listed_prices).collect();
    let with_prices = |mut target: ModelTarget| {
        target.price_list = Arc::clone(&price_list);
        Arc::new(target)
    };
    let caller = Caller { id: build.id, log_name: "ai.proxy" };
    let targets = targets.into_iter().map(with_prices).collect();
    Ok(Box::new(ProxyPlugin(Arc::new(ModelProxy { caller, options, targets, balancer }))))
}

impl Plugin for ProxyPlugin {
    fn calls_models(&self) -> bool {
        true
    }

    fn diverts(&self) -> bool {
        true
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn phases(&self) -> Phases {
        let request_body_max = self.0.options.max_request_body_size.0;
        Phases { header_filter: true, body_filter: true, request_body_max, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        // Of both plugins on one route, the first makes the call.
        if exchange.extensions.find::<ProxiedCall>().is_some() {
            return Step::Continue;
        }
        let proxy = Arc::clone(&self.0);
        let format = self.0.options.llm_format.or_detected(exchange);
        if model_list::is_requested(exchange) && proxy.targets.iter().all(|it| it.route_type != RouteType::Preserve) {
            return model_list::respond(&proxy.model_names(), format, exchange);
        }
        let text = match proxy.options.max_request_body_size.text(exchange) {
            Ok(text) => Some(text),
            Err(_) if proxy.targets.iter().all(|target| target.route_type == RouteType::Preserve) => None,
            Err(refusal) => return refusal.respond(format),
        };
        let is_read = matches!(*exchange.method(), Method::GET | Method::HEAD | Method::OPTIONS | Method::DELETE);
        let edited_path = exchange.request_edits.path.clone();
        let path = edited_path.as_deref().unwrap_or(exchange.path);
        let is_read = is_read
            && text.as_ref().is_some_and(Bytes::is_empty)
            && NO_READ.iter().all(|name| exchange.header_values(name).next().is_none());
        let mut received = ReceivedBody::new(text, &String::from_utf8_lossy(path), is_read);
        received.object.take_if(|_| !is_plain(exchange));
        match proxy.candidates(received.model.as_deref(), exchange) {
            Ok(untried) => {
                Tries { proxy, received, edited_path, format, untried, sent: 0, refusal: None }.next(exchange)
            }
            Err(refusal) => refusal.respond(format),
        }
    }

    /// Reports the wait for the first target whose budgets are not used up. The body of a refused request is not read, so
    /// a large prompt may have to wait longer.
    fn report_room(&self, exchange: &mut Exchange<'_>) {
        let Some(budgets) = exchange.extensions.find::<ExchangeBudgets>() else { return };
        // Budgets do not apply to a request without a body, such as one for the list of models.
        if exchange.method() != Method::POST {
            return;
        }
        let wait_s = |target: &Arc<ModelTarget>| {
            let Ok(model) = target.model(exchange) else { return 0 };
            let own = model.name.as_deref().filter(|_| target.route_type != RouteType::Preserve);
            if own.is_none() && budgets.lists_models() {
                return 0;
            }
            let alias = target.alias.as_deref();
            let asked = alias.or(own).unwrap_or_default();
            budgets
                .wait_s(exchange, CallNames { provider: model.provider.name(), model: asked, aliased: alias.and(own) })
        };
        if let Some(wait_s @ 1..) = self.0.targets.iter().map(wait_s).min() {
            report_wait(exchange, wait_s, true);
        }
    }

    fn response(&self, exchange: &mut Exchange<'_>) -> Step {
        if let Some(ResponseInPhase(mut head)) = exchange.extensions.remove() {
            self.0.receive(exchange, &mut head);
            exchange.extensions.insert(ResponseInPhase(head));
        }
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        if exchange.details.response_source() == Some(ResponseSource::Service) {
            self.0.receive(exchange, head);
            if let Some(ReadAnswer(body)) = exchange.extensions.remove() {
                exchange.extensions.insert(ResponseOverride::Body(body));
            }
            return;
        }
        // Another plugin may have replaced an answer, which still has to be counted.
        if exchange.extensions.find::<BufferedResponse>().is_some() {
            return self.0.receive(exchange, &mut ResponseHead::default());
        }
        let Some(ProxiedCall { plan, outcome }) = exchange.extensions.remove() else { return };
        if outcome.is_none() {
            plan.record.end(CallEnd::NotServed);
        } else if matches!(outcome, Some(TryOutcome::Failure { .. })) && head.status.is_server_error() {
            let is_timeout = head.status == StatusCode::GATEWAY_TIMEOUT;
            let message =
                if is_timeout { "the provider did not answer in time" } else { "the provider cannot be reached" };
            head.headers.insert(CONTENT_TYPE, JSON);
            let body = plan.format.error(head.status, &ModelError::new(message)).to_string();
            exchange.extensions.insert(ResponseOverride::Body(body.into()));
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, _: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        exchange.extensions.remove::<Box<dyn BodyFilter>>()
    }
}

impl ModelProxy {
    /// Returns the names under which clients ask for the models of the targets, each once.
    fn model_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for name in self.targets.iter().filter_map(|target| target.alias.as_deref().or(target.name())) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Returns the positions of the targets for the model that a client has asked for, the first to try last.
    fn candidates(&self, asked: Option<&str>, exchange: &Exchange<'_>) -> Result<SmallVec<[u32; 8]>, Refusal> {
        let those = |is_candidate: &dyn Fn(&ModelTarget) -> bool| {
            let positions = (0..).zip(&self.targets).filter(|(_, target)| is_candidate(target));
            let mut positions: SmallVec<[u32; 8]> = positions.map(|(position, _)| position).collect();
            self.balancer.iter().for_each(|balancer| balancer.sort(&mut positions, exchange));
            positions
        };
        let has_name = |target: &ModelTarget| {
            let templated = || Some(&*target.model(exchange).ok()?.name.clone()? == asked?);
            target.route_type == RouteType::Preserve
                || target.name().map_or_else(|| templated() != Some(false), |it| Some(it) == asked)
        };
        let mut positions = those(&|target| asked.is_none() || target.alias.as_deref() == asked);
        if positions.is_empty() {
            positions = those(&has_name);
            if positions.is_empty() {
                let names = self.model_names();
                let names =
                    if names.is_empty() { "the one that the route selects".to_owned() } else { names.join(", ") };
                return Err(Refusal::bad_request(format!("cannot use own model - must be: {names}")));
            }
            // Targets without an alias stand in for each other.
            if positions.iter().any(|position| self.targets[*position as usize].alias.is_none()) {
                positions.extend(those(&|target| target.alias.is_none() && !has_name(target)));
            }
        }
        if let Some(balancer) = &self.balancer {
            positions.sort_by_key(|position| balancer.is_paused(*position, exchange.now_ms));
        }
        positions.reverse();
        Ok(positions)
    }

    fn draft(&self, position: u32, tries: &Tries, exchange: &Exchange<'_>) -> Result<Draft, Refusal> {
        let target = &self.targets[position as usize];
        let mut received = tries.received.clone();
        // A budget must count the operation that the provider runs, whichever the client's path names.
        if target.route_type == RouteType::Preserve
            && let Some(path) = &target.model(exchange)?.options.upstream_path
        {
            received = received.sent_to(path);
        }
        let mut request = ModelRequest::new(received, target.route_type, tries.format)?;
        match self.options.response_streaming.as_deref() {
            Some("deny") if request.is_stream => {
                return Err(Refusal::bad_request("response streaming is not enabled for this LLM"));
            }
            Some("always") if request.api.has_output() && !request.is_preserved => request.is_stream = true,
            _ => {}
        }
        let has_count = || target.model(exchange).is_ok_and(|model| model.counts_tokens(tries.format));
        if request.api == Api::Free && !request.is_preserved && !has_count() {
            return Err(Refusal::new(StatusCode::NOT_FOUND, "the provider of this model cannot count tokens"));
        }
        Draft::new(self.caller, Arc::clone(target), request, Some(tries.format), exchange)
    }

    /// Begins to read the provider's response, unless that was done. Leaves a `ReadAnswer` or a body filter.
    fn receive(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(ProxiedCall { mut plan, outcome: Some(TryOutcome::Response(status)) }) = exchange.extensions.remove()
        else {
            return;
        };
        let facts = &plan.record.facts;
        let names_model =
            status.is_success() && self.options.model_name_header != Some(false) && !facts.name.is_empty();
        let model = names_model.then(|| [facts.model.provider.name(), "/", &facts.name].concat());
        let model = model.and_then(|name| utf8_value(name).ok());
        let own = [(&MODEL_HEADER, model), (&DROPPED_HEADER, plan.dropped.take())];
        let mut filter = AnswerFilter::new(plan, status, head);
        let is_of_provider = exchange.details.response_source() == Some(ResponseSource::Service);
        if let Some(UnfilteredHeaders(stored)) = exchange.extensions.find_mut() {
            if is_of_provider {
                filter.fit_headers(stored);
            }
            stored.extend(own.iter().filter_map(|(name, value)| Some((name.header.clone(), value.clone()?))));
        }
        exchange.response_headers.extend(own.into_iter().filter_map(|(name, value)| Some((name, value?))));
        let Some(BufferedResponse { body, .. }) = exchange.extensions.find() else {
            return exchange.extensions.insert::<Box<dyn BodyFilter>>(Box::new(filter));
        };
        let mut answer = Vec::new();
        filter.filter(body, true, &mut answer);
        if filter.error.is_some() {
            head.status = StatusCode::INTERNAL_SERVER_ERROR;
        }
        if let Some(delay_s) = (status == StatusCode::TOO_MANY_REQUESTS).then(|| retry_delay_s(body)).flatten() {
            head.headers.entry(RETRY_AFTER).or_insert(delay_s.into());
        }
        exchange.extensions.insert(ReadAnswer(answer.into()));
    }
}

impl Tries {
    /// Diverts the request to the next target that takes it. If none does, the outcome of the last try stays.
    fn next(mut self, exchange: &mut Exchange<'_>) -> Step {
        while let Some(position) = self.untried.pop() {
            match self.proxy.draft(position, &self, exchange) {
                Ok(draft) => {
                    exchange.request_edits.path.clone_from(&self.edited_path);
                    let then = move |exchange: &mut Exchange<'_>, prepared| match prepared {
                        Ok(prepared) => self.divert(position, prepared, exchange),
                        Err(refusal) => self.refused(refusal).next(exchange),
                    };
                    return draft.prepare(exchange, Box::new(then));
                }
                Err(refusal) => self = self.refused(refusal),
            }
        }
        match self.refusal {
            Some(refusal) if self.sent == 0 => refusal.respond_to_call(self.format, exchange),
            _ => Step::Continue,
        }
    }

    /// Keeps the first refusal, or that of a budget, which says more than that a target has another route type.
    fn refused(mut self, refusal: Refusal) -> Self {
        if self.refusal.as_ref().is_none_or(|first| first.limit.is_none() && refusal.limit.is_some()) {
            self.refusal = Some(refusal);
        }
        self
    }

    fn divert(mut self, position: u32, PreparedCall { call, plan }: PreparedCall, exchange: &mut Exchange<'_>) -> Step {
        let auth = &self.proxy.targets[position as usize].auth;
        let edits = &mut *exchange.request_edits;
        let (path, query) = call.target.split_once('?').unwrap_or((&call.target, ""));
        let destination = edits.destination.get_or_insert_default();
        destination.target = Some(TargetEdit::Host { host: (*call.remote.host).into(), port: call.remote.port });
        destination.uses_tls = Some(call.remote.is_encrypted());
        if let Some(balancer) = &self.proxy.balancer {
            destination.retries = Some(0);
            destination.timeouts_ms = Some(balancer.timeouts_ms);
        }
        (edits.method, edits.path) = (Some(call.method), Some(path.into()));
        let has_secret_body = auth.parameter.as_ref().is_some_and(|parameter| parameter.is_in_body);
        let body = self.received.text.as_ref().map(|_| call.body);
        edits.body = if has_secret_body { self.received.text.clone() } else { body.clone() };
        // With the edits, because `openid-connect` puts the token of the user into `Authorization`.
        let is_sent = |name: &&HeaderName| exchange.header_values(name).next().is_some();
        let hidden = CLIENT_CREDENTIALS.iter().filter(|name| auth.hides_client_credentials() && is_sent(name));
        let hidden = hidden.chain(Some(&FIELD_MASK).filter(|name| plan.record.is_budgeted() && is_sent(name)));
        let own = call.headers.iter().filter(|(name, _)| ![HOST, CONTENT_LENGTH].contains(name));
        let headers =
            hidden.map(|name| (name.clone(), None)).chain(own.map(|(name, value)| (name.clone(), Some(value.clone()))));
        let headers = headers.collect();
        for name in &auth.spelled_names {
            exchange.extensions.spelling.add(name);
        }
        let query = query.to_owned();
        let verifies_certificate = plan.record.facts.model.options.upstream_url.is_none();
        if plan.translation.is_some() && !plan.record.facts.is_stream {
            ResponseBuffering::enable(exchange.extensions);
        }
        exchange.extensions.insert(ProxiedCall { plan, outcome: None });
        self.sent += 1;
        // Only another target needs the client's body, whose memory is free for other requests once it is dropped.
        if self.proxy.balancer.is_none() || self.untried.is_empty() {
            self.received.text = None;
            self.received.object = None;
        }
        let clock = (exchange.now_ms, Instant::now());
        let after_try =
            Box::new(move |exchange: &mut Exchange<'_>, outcome| self.after_try(position, clock, outcome, exchange));
        let body = body.filter(|_| has_secret_body);
        exchange.extensions.insert(Diversion { headers, query, body, verifies_certificate, after_try });
        Step::Continue
    }

    /// `clock`: a Unix time in ms, and the same moment on the monotonic clock.
    fn after_try(self, position: u32, clock: (u64, Instant), outcome: TryOutcome, exchange: &mut Exchange<'_>) -> Step {
        let Some(call) = exchange.extensions.find_mut::<ProxiedCall>() else { return Step::Continue };
        call.outcome = Some(outcome);
        match outcome {
            TryOutcome::Response(status) if status.is_success() => {}
            TryOutcome::Failure { was_sent: true, .. } => _ = call.plan.record.end(CallEnd::BrokenOff),
            TryOutcome::Response(_) | TryOutcome::Failure { .. } => _ = call.plan.record.end(CallEnd::NotServed),
        }
        // The delay that Gemini asks for is in the body, and becomes a header.
        let has_delay = matches!(outcome, TryOutcome::Response(StatusCode::TOO_MANY_REQUESTS))
            && call.plan.dialect == Dialect::Gemini;
        exchange.now_ms = clock.0 + clock.1.elapsed().as_millis() as u64;
        exchange.now_s = exchange.now_ms / 1_000;
        let fails_over = |it: &Balancer| it.fails_over(position, outcome, exchange.now_ms) && self.sent <= it.retries;
        // A body that was too long to be read cannot be sent again.
        if self.proxy.balancer.as_ref().is_some_and(fails_over)
            && self.received.text.is_some()
            && !self.untried.is_empty()
        {
            return self.next(exchange);
        }
        if has_delay {
            ResponseBuffering::enable(exchange.extensions);
        }
        Step::Continue
    }
}
