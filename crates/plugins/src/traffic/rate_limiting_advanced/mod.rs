//! The plugins `rate-limiting-advanced` and `service-protection`: limits in sliding or fixed windows of any length.
//!
//! The first counts by an identifier such as the consumer. The second counts all requests of a service, and runs later,
//! so that requests which a client's own limit refuses do not use up that of the service.
//!
//! A request is counted once: when it is admitted, when it is finally refused if the penalty applies, or with
//! `count_statuses` when its response has one of these statuses or its client leaves before. Until then it takes no room,
//! unless `hold_until_response` is set. With `shadow`, a request that would be refused is recorded and passes, and clients
//! see nothing of the limit.
//!
//! Departures from Kong: the strategies `cluster` and `redis` both use the counts that nodes exchange, whatever
//! `sync_rate` says except -1.

mod config;
mod declaration;
pub(crate) mod facts;
pub(crate) mod small_limits;
mod throttling;
pub(crate) mod tiers;

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use http::StatusCode;
use serde::Deserialize;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::limit_headers::room::LimitLabel;
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::rates::SubjectRates;
use tidegate_core::plugin::limit_reports::report_refusal;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Scope, Step};
use tidegate_counters::counter::attempt::{CountHold, Ruling};
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::verdict::{LimitEffect, LimitRule};
use tidegate_counters::counter::{AnyLimit, Charge, Consistency, CounterName, Counters, LimitHit, Period};
use tidegate_entity::Entity;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, PluginLayer};
use tokio::time::Instant;
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::has_shared_queue;
use tidegate_plugin_kit::limiting::selector::CounterSelector;
use tidegate_plugin_kit::limiting::windows::WindowLimits;
use tidegate_plugin_kit::limiting::{header_names, strict};
use tidegate_plugin_kit::steps::{refuse, wait_then};

use crate::traffic::rate_limiting_advanced::config::AdvancedConfig;
use crate::traffic::rate_limiting_advanced::throttling::{Throttling, Waiter};

/// The definition of `rate-limiting-advanced`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &declaration::ADVANCED, credentials: None, build: Some(|input| build(input, "")) };

/// The definition of `service-protection`.
pub static SERVICE_PROTECTION: PluginDefinition = PluginDefinition {
    declaration: &declaration::SERVICE_PROTECTION,
    credentials: None,
    build: Some(|input| build(input, "service-")),
};

/// An instance of either plugin. Waiting requests share its rules.
struct AdvancedLimit(Arc<LimitRules>);

/// The config in the form that requests need.
struct LimitRules {
    id: Uuid,
    scope: Scope,
    windows: WindowLimits,
    /// In the order of the limits.
    labels: Box<[LimitLabel]>,
    identifier: CounterSelector,
    consistency: Consistency,
    /// How a request counts when it is decided.
    charge: Charge,
    /// Whether a refused request counts. With throttling, `charge` has no penalty, because a request has several tries.
    has_penalty: bool,
    /// The statuses of the responses that count; `None`: requests count when they are admitted.
    count_statuses: Option<Box<[u16]>>,
    /// Whether an admitted request takes room until its response shows whether it counts.
    holds_until_response: bool,
    throttling: Option<Throttling>,
    has_client_headers: bool,
    jitter_max_s: u64,
    error_code: StatusCode,
    error_message: Cow<'static, str>,
}

/// The requests that `header_filter` has to settle, one for each instance with `count_statuses`.
struct OpenCounts(Vec<OpenCount>);

/// An admitted request under `count_statuses`. It counts if the value is dropped before a response, as when the client
/// leaves: the service may have done the work, and the client may have what it wanted.
struct OpenCount {
    rules: Arc<LimitRules>,
    counters: Arc<Counters>,
    subject: u64,
    /// The time of the admission, as Unix ms and on the monotonic clock.
    admitted: (u64, Instant),
    /// The unit of the request, with `hold_until_response`.
    hold: Option<Box<CountHold>>,
    is_settled: bool,
}

/// `policy_prefix` begins the names of the limits in the IETF fields.
fn build(build: BuildContext<'_>, policy_prefix: &'static str) -> BuildResult {
    let config = AdvancedConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let limits = config.limits()?;
    let source = ConfigView(build.config);
    let is_shadow = PluginLayer::unstacked(source).is_shadow;
    let consistency = CountSharing::ByStrategy.consistency(source);
    let has_penalty = config.has_penalty();
    let is_shared = consistency != Consistency::Local;
    let throttling = config.throttling.as_ref().filter(|_| !is_shadow).and_then(|config| config.enabled(is_shared));
    let holds_until_response = config.hold_until_response == Some(true) && config.count_statuses.is_some();
    let amount = u64::from(config.count_statuses.is_none() || holds_until_response);
    let identifier = config.identifier(strict::namespace_of(source, build.id))?;
    let has_client_headers = config.hide_client_headers != Some(true);
    let label = |limit: &AnyLimit| {
        label(limit, policy_prefix, has_client_headers).with_ietf_fields(config.ietf_headers == Some(true))
    };
    let labels = limits.iter().map(label).collect();
    Ok(Box::new(AdvancedLimit(Arc::new(LimitRules {
        id: build.id,
        scope: build.scope,
        windows: WindowLimits {
            limits: limits[..].into(),
            strict: (CounterFamily::of(identifier.namespace, Uuid::nil()), strict::wait_of(config.strict_wait_ms)),
        },
        identifier,
        consistency,
        charge: Charge { amount, has_penalty: has_penalty && throttling.is_none(), is_shadow },
        has_penalty,
        throttling,
        has_client_headers,
        jitter_max_s: config.retry_after_jitter_max.unwrap_or(0.0) as u64,
        error_code: StatusCode::from_u16(config.error_code.unwrap_or(429)).map_err(|error| error.to_string())?,
        error_message: config.error_message.map_or(Cow::Borrowed("API rate limit exceeded"), Cow::Owned),
        count_statuses: config.count_statuses,
        holds_until_response,
        labels,
    }))))
}

/// Returns the label of a limit. A window that is no calendar unit has names such as `X-RateLimit-Limit-30`.
fn label(limit: &AnyLimit, policy_prefix: &'static str, is_shown: bool) -> LimitLabel {
    let length_s = limit.period.length_s();
    let names = match Period::ALL.into_iter().find(|period| period.length_s() == length_s) {
        Some(period) => Some(header_names::of_period(period)),
        None => header_names::spelled_limit_and_remaining("X-RateLimit", &length_s.to_string()),
    };
    LimitLabel::of_requests(names, limit.max_requests() as f64, length_s, policy_prefix, is_shown)
}

impl Plugin for AdvancedLimit {
    fn limits(&self) -> DeclaredLimits {
        let LimitRules { windows, consistency, throttling, .. } = &*self.0;
        windows.declared(*consistency).with_places(throttling.is_some() && *consistency != Consistency::Local)
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: self.0.count_statuses.is_some(), ..Phases::default() }
    }

    fn may_refuse(&self) -> bool {
        !self.is_shadow()
    }

    fn is_shadow(&self) -> bool {
        self.0.charge.is_shadow
    }

    fn set_label(&mut self, label: &str) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.identifier.namespace = strict::labelled(rules.identifier.namespace, label);
            rules.windows.strict.0 = CounterFamily::of(rules.identifier.namespace, Uuid::nil());
        }
    }

    fn set_consumer_group(&mut self, id: Uuid) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.identifier.set_consumer_group(id);
        }
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let LimitRules { identifier, consistency, windows, .. } = &*self.0;
        let meter = Meter::new(identifier.subject(exchange), identifier.display_name(exchange), *consistency, 0);
        Meter { limit_by: identifier.kinds(exchange), family: windows.strict.0, ..meter }.for_limits(&windows.limits)
    }

    fn limit_rule(&self, _: &Meter, _: &Entity) -> LimitRule {
        LimitRule::ONE
            .with_effect(LimitEffect::unless_shadow(self.is_shadow()))
            .with_permit_wait(self.0.windows.strict.1)
            .with_patience(self.0.throttling.as_ref().map(Throttling::patience).unwrap_or_default())
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.access(exchange, false)
    }

    fn access_before_checks(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.access(exchange, true)
    }

    fn report_room(&self, exchange: &mut Exchange<'_>) {
        self.0.report_counts(exchange, self.0.identifier.subject(exchange), exchange.now_ms);
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let rules = &*self.0;
        let Some(OpenCounts(open)) = exchange.extensions.find_mut() else { return };
        let Some(at) = open.iter().position(|count| count.rules.id == rules.id) else { return };
        let mut count = open.swap_remove(at);

        let counts = rules.count_statuses.as_ref().is_some_and(|statuses| statuses.contains(&head.status.as_u16()));
        if count.settle(counts) {
            exchange.counters.set_name(count.subject, &rules.windows.limits, || rules.name(exchange));
        }
        // The report at the admission has left this request out.
        if counts {
            rules.report_counts(exchange, count.subject, count.now_ms());
        }
    }
}

impl OpenCount {
    fn now_ms(&self) -> u64 {
        self.admitted.0 + self.admitted.1.elapsed().as_millis() as u64
    }

    /// Only the first call counts. Returns whether the counters need a name.
    fn settle(&mut self, counts: bool) -> bool {
        let rules = &self.rules;
        let now_ms = self.now_ms();
        let hold = self.hold.take();
        if std::mem::replace(&mut self.is_settled, true) || !counts {
            return false;
        }

        if let Some(hold) = hold {
            hold.settle(now_ms);
            return false;
        }
        self.counters.charge(self.subject, rules.consistency, &rules.windows.limits, Charge::spent(1), now_ms)
    }
}

impl Drop for OpenCount {
    fn drop(&mut self) {
        self.settle(true);
    }
}

impl LimitRules {
    fn access(self: &Arc<Self>, exchange: &mut Exchange<'_>, is_held: bool) -> Step {
        self.identifier.forward_only_subject(exchange);
        let subject = self.identifier.subject(exchange);
        let is_held = is_held || self.holds_until_response;
        self.decide(exchange, LimitHit { subject, consistency: self.consistency, charge: self.charge, is_held }, None)
    }

    /// Decides one try of a request. `waiter`: its slot in the queue, after the first try.
    fn decide(self: &Arc<Self>, exchange: &mut Exchange<'_>, hit: LimitHit, waiter: Option<Waiter>) -> Step {
        self.windows.decide_holding(self, exchange, &hit, move |rules, exchange, ruling| {
            rules.conclude(exchange, hit, waiter, ruling)
        })
    }

    /// Lets a request pass, wait or fail, as the ruling says.
    fn conclude(
        self: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        hit: LimitHit,
        waiter: Option<Waiter>,
        ruling: &mut Ruling,
    ) -> Step {
        let hold = ruling.hold.take();
        let subject = hit.subject;
        let verdict = &ruling.verdict;
        let counters = exchange.counters;
        if verdict.needs_name {
            counters.set_name(subject, &self.windows.limits, || self.name(exchange));
        }
        if verdict.admitted {
            if self.count_statuses.is_some() {
                let rules = Arc::clone(self);
                let counters = Arc::clone(counters);
                let admitted = (exchange.now_ms, Instant::now());
                let count = OpenCount { rules, counters, subject, admitted, hold, is_settled: false };
                Self::defer(exchange, count);
            } else if let Some(hold) = hold {
                HeldCounts::add(exchange, hold);
            }
            if !self.charge.is_shadow {
                self.rates(subject).report_ruling(exchange, ruling, self.count_statuses.is_none());
            }
            return Step::Continue;
        }
        if self.charge.is_shadow {
            counters.shadow().record(self.id, subject, exchange.now_ms, || self.name(exchange));
            return Step::Continue;
        }
        let Some(throttling) = self.throttling.as_ref().filter(|_| waiter.is_none()) else {
            return self.retry_or_refuse(exchange, hit, waiter, ruling);
        };
        match throttling.join(exchange, subject) {
            Ok(taken) => self.retry_or_refuse(exchange, hit, throttling.waiter(taken), ruling),
            Err(wait) => {
                let rules = Arc::clone(self);
                let ruling = Ruling { verdict: verdict.clone(), hold: None, ..*ruling };
                wait_then(wait.finish(), move |exchange, taken| {
                    let waiter = rules.throttling.as_ref().and_then(|throttling| throttling.waiter(taken));
                    rules.retry_or_refuse(exchange, hit, waiter, &ruling)
                })
            }
        }
    }

    /// Decides a request again after a pause, if it has a place in the queue and a try left. Otherwise refuses it.
    fn retry_or_refuse(
        self: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        hit: LimitHit,
        waiter: Option<Waiter>,
        ruling: &Ruling,
    ) -> Step {
        if let Some(throttling) = &self.throttling {
            if let Some(waiter) = waiter.and_then(Waiter::next_try) {
                let rules = Arc::clone(self);
                let pause = tokio::time::sleep(throttling.interval);
                return wait_then(pause, move |exchange, ()| rules.decide(exchange, hit, Some(waiter)));
            }
            // The tries were decided without the penalty, so that it counts only once.
            if self.has_penalty && !ruling.is_provisional {
                exchange.counters.penalize(&hit, &self.windows.limits, &ruling.verdict, exchange.now_ms);
            }
        }
        report_refusal(exchange, self.refusal(exchange, hit.subject, ruling));
        self.rates(hit.subject).report_ruling(exchange, ruling, false);
        refuse(self.error_code, self.error_message.clone())
    }

    fn rates(&self, subject: u64) -> SubjectRates<'_> {
        SubjectRates::new(&self.labels, &self.windows.limits, subject, self.consistency)
    }

    fn report_counts(&self, exchange: &mut Exchange<'_>, subject: u64, unix_ms: u64) {
        if !self.charge.is_shadow {
            self.rates(subject).report_counts(exchange, self.windows.strict.0, unix_ms);
        }
    }

    /// Returns what a final refusal says about the retry.
    fn refusal(&self, exchange: &Exchange<'_>, subject: u64, ruling: &Ruling) -> LimitRefusal {
        let mut refusal = LimitRefusal::new(self.has_client_headers);
        refusal.jitter_s = RandomState::new().hash_one(subject) % self.jitter_max_s.saturating_add(1);
        for (limit, usage) in self.windows.limits.iter().zip(&ruling.verdict.usage) {
            if self.has_penalty && !ruling.is_provisional && *usage >= limit.max_requests() {
                let turn_ms = exchange.counters.turn_wait_ms(subject, limit, exchange.now_ms);
                refusal.turn_s = refusal.turn_s.max(turn_ms.div_ceil(1_000));
            }
        }
        refusal
    }

    fn defer(exchange: &mut Exchange<'_>, count: OpenCount) {
        match exchange.extensions.find_mut() {
            Some(OpenCounts(open)) => open.push(count),
            None => exchange.extensions.insert(OpenCounts(vec![count])),
        }
    }

    /// Returns the name under which the Admin API shows the subject.
    fn name(&self, exchange: &Exchange<'_>) -> CounterName {
        let (limit_by, identifier) = self.identifier.display_name(exchange);
        CounterName { limit_by, identifier, route: self.scope.route, service: self.scope.service }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
