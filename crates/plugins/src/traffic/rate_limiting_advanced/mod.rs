//! The plugins `rate-limiting-advanced` and `service-protection`: limits in sliding or fixed windows of any length.
//!
//! The first counts by an identifier such as the consumer. The second counts all requests of a service, and runs later,
//! so that requests which a client's own limit refuses do not use up that of the service.
//!
//! A request is counted once: when it is admitted, when it is finally refused if the penalty applies, or with
//! `count_statuses` when its response has one of these statuses. With `shadow`, a request that would be refused is
//! recorded and passes, and clients see nothing of the limit.
//!
//! Departures from Kong: the strategies `cluster` and `redis` both use the counts that nodes exchange, whatever
//! `sync_rate` says except -1.

mod config;
mod declaration;
mod headers;
mod throttling;

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderValue, StatusCode};
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::values::short_value;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Scope, Step};
use tidegate_limits::counter::strict::{CounterFamily, StrictSubject};
use tidegate_limits::counter::usage::Meter;
use tidegate_limits::counter::{AnyLimit, Charge, Consistency, CounterName, Verdict, Window};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::has_shared_queue;
use crate::limiting::identifier::SubjectSelector;
use crate::limiting::strict;
use crate::steps::{refuse, wait_then};
use crate::traffic::rate_limiting::response_headers::RETRY_AFTER;
use crate::traffic::rate_limiting_advanced::config::AdvancedConfig;
use crate::traffic::rate_limiting_advanced::headers::{IETF_POLICY, IETF_STATE, WindowHeaders};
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
    /// Shortest window first.
    limits: SmallVec<[AnyLimit; 2]>,
    /// In the order of `limits`.
    headers: Box<[WindowHeaders]>,
    identifier: SubjectSelector,
    consistency: Consistency,
    family: CounterFamily,
    /// Longest wait for a right; `None` unless the limits are strict.
    strict_wait: Option<Duration>,
    /// How a request counts when it is decided.
    charge: Charge,
    /// Whether a refused request counts. With throttling, `charge` has no penalty, because a request has several tries.
    has_penalty: bool,
    /// The statuses of the responses that count; `None`: requests count when they are admitted.
    count_statuses: Option<Box<[u16]>>,
    throttling: Option<Throttling>,
    has_client_headers: bool,
    /// The value of `RateLimit-Policy`; `None` without the IETF fields.
    ietf_policy: Option<HeaderValue>,
    jitter_max_s: u64,
    error_code: StatusCode,
    error_message: Cow<'static, str>,
}

/// What `header_filter` has to do for an exchange, by the id of the instance: both plugins may run for one exchange.
struct ResponseTasks(Vec<(Uuid, ResponseTask)>);

enum ResponseTask {
    /// Count the request if the response has a listed status. The times are those of the admission.
    Count { subject: u64, unix_ms: u64, since: Instant },
    /// Append the IETF fields, with this value of `RateLimit`.
    Report(HeaderValue),
}

/// `policy_prefix` begins the names of the limits in the IETF fields.
fn build(build: BuildContext<'_>, policy_prefix: &str) -> BuildResult {
    let config = AdvancedConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let limits = config.limits()?;
    let headers: Box<[_]> = limits.iter().map(|limit| WindowHeaders::new(limit, policy_prefix)).collect();
    let (is_shadow, has_penalty) = (config.shadow == Some(true), config.has_penalty());
    let is_shared = config.consistency() != Consistency::Local;
    let throttling = config.throttling.as_ref().filter(|_| !is_shadow).and_then(|config| config.enabled(is_shared));
    let amount = u64::from(config.count_statuses.is_none());
    let identifier = config.identifier(build.id)?;
    Ok(Box::new(AdvancedLimit(Arc::new(LimitRules {
        id: build.id,
        scope: build.scope,
        family: CounterFamily::of(identifier.namespace, Uuid::nil()),
        identifier,
        consistency: config.consistency(),
        strict_wait: (config.consistency() == Consistency::Strict).then(|| strict::wait_of(config.strict_wait_ms)),
        charge: Charge { amount, has_penalty: has_penalty && throttling.is_none(), is_shadow },
        has_penalty,
        throttling,
        has_client_headers: config.hide_client_headers != Some(true) && !is_shadow,
        ietf_policy: headers::ietf_policy(&limits, &headers)
            .filter(|_| config.ietf_headers == Some(true) && !is_shadow),
        jitter_max_s: config.retry_after_jitter_max.unwrap_or(0.0) as u64,
        error_code: StatusCode::from_u16(config.error_code.unwrap_or(429)).map_err(|error| error.to_string())?,
        error_message: config.error_message.map_or(Cow::Borrowed("API rate limit exceeded"), Cow::Owned),
        count_statuses: config.count_statuses,
        limits,
        headers,
    }))))
}

impl Plugin for AdvancedLimit {
    fn limits(&self) -> DeclaredLimits {
        let LimitRules { limits, consistency, family, throttling, .. } = &*self.0;
        let declared = DeclaredLimits::of(*consistency, limits.iter().map(|limit| (*family, *limit)));
        declared.with_places(throttling.is_some() && *consistency != Consistency::Local)
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: self.0.count_statuses.is_some() || self.0.ietf_policy.is_some(), ..Phases::default() }
    }

    fn set_consumer_group(&mut self, id: Uuid) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.identifier.set_consumer_group(id);
        }
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let LimitRules { identifier, consistency, limits, .. } = &*self.0;
        let meter = Meter::new(identifier.subject(exchange), identifier.display_name(exchange), *consistency, 0);
        Meter { limit_by: identifier.kinds(exchange), family: self.0.family, ..meter }.for_limits(&limits[..])
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.identifier.forward_only_subject(exchange);
        let subject = self.0.identifier.subject(exchange);
        self.0.decide(exchange, subject, None)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let rules = &*self.0;
        let Some(ResponseTasks(tasks)) = exchange.extensions.find_mut::<ResponseTasks>() else { return };
        let own: SmallVec<[_; 2]> = tasks.extract_if(.., |(id, _)| *id == rules.id).collect();
        for (_, task) in own {
            match (task, &rules.count_statuses, &rules.ietf_policy) {
                (ResponseTask::Count { subject, unix_ms, since }, Some(statuses), _)
                    if statuses.contains(&head.status.as_u16()) =>
                {
                    rules.count(exchange, subject, unix_ms + since.elapsed().as_millis() as u64);
                }
                // Appended, because the service may have limits of its own.
                (ResponseTask::Report(state), _, Some(policy)) => {
                    head.headers.append(IETF_POLICY, policy.clone());
                    head.headers.append(IETF_STATE, state);
                }
                (ResponseTask::Count { .. } | ResponseTask::Report(_), ..) => {}
            }
        }
    }
}

impl LimitRules {
    /// Decides one try of a request. `waiter`: its place in the queue, after the first try.
    fn decide(self: &Arc<Self>, exchange: &mut Exchange<'_>, subject: u64, waiter: Option<Waiter>) -> Step {
        let (counters, limits, now_ms) = (exchange.counters, &self.limits[..], exchange.now_ms);
        let verdict = match self.strict_wait {
            None => counters.hit_any(subject, self.consistency, limits, self.charge, now_ms),
            Some(timeout) => {
                match strict::decide(exchange, StrictSubject { hash: subject, family: self.family }, limits, timeout) {
                    Ok(verdict) => verdict,
                    Err(wait) => {
                        let rules = Arc::clone(self);
                        return strict::wait_for_right(
                            Arc::clone(counters),
                            wait,
                            timeout,
                            move |exchange, verdict| rules.conclude(exchange, subject, waiter, verdict),
                        );
                    }
                }
            }
        };
        self.conclude(exchange, subject, waiter, &verdict)
    }

    /// Lets a request pass, wait or fail, as the verdict says.
    fn conclude(
        self: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        subject: u64,
        waiter: Option<Waiter>,
        verdict: &Verdict,
    ) -> Step {
        if verdict.needs_name {
            exchange.counters.set_name(subject, &self.limits[..], || self.name(exchange));
        }
        if verdict.admitted {
            if self.count_statuses.is_some() {
                let task = ResponseTask::Count { subject, unix_ms: exchange.now_ms, since: Instant::now() };
                self.defer(exchange, task);
            }
            self.report(exchange, subject, verdict);
            return Step::Continue;
        }
        if self.charge.is_shadow {
            exchange.counters.shadow().record(self.id, subject, exchange.now_ms, || self.name(exchange));
            return Step::Continue;
        }
        if let Some(throttling) = &self.throttling {
            if let Some(waiter) = throttling.next_try(exchange, subject, waiter) {
                let (rules, pause) = (Arc::clone(self), tokio::time::sleep(throttling.interval));
                return wait_then(pause, move |exchange, ()| rules.decide(exchange, subject, Some(waiter)));
            }
            if self.has_penalty {
                self.count(exchange, subject, exchange.now_ms);
            }
        }
        self.report(exchange, subject, verdict);
        refuse(self.error_code, self.error_message.clone())
    }

    /// Counts one request in all windows, without a decision.
    fn count(&self, exchange: &Exchange<'_>, subject: u64, unix_ms: u64) {
        if exchange.counters.charge(subject, self.consistency, &self.limits, Charge::spent(1), unix_ms) {
            exchange.counters.set_name(subject, &self.limits[..], || self.name(exchange));
        }
    }

    /// Adds the response headers for a final verdict.
    fn report(&self, exchange: &mut Exchange<'_>, subject: u64, verdict: &Verdict) {
        if !self.has_client_headers && self.ietf_policy.is_none() {
            return;
        }
        let counted = if verdict.admitted { self.charge.amount } else { u64::from(self.has_penalty) };
        let remaining = |at: usize| {
            let usage = verdict.usage.get(at).copied().unwrap_or(0);
            (self.limits[at].limit as u64).saturating_sub(usage.saturating_add(counted))
        };
        // The tightest window has the fewest remaining requests, and of several such the one that is reset last.
        let (mut tightest, mut fewest, mut reset_s) = (0, u64::MAX, 0);
        for (at, limit) in self.limits.iter().enumerate().filter(|(at, _)| verdict.admitted || remaining(*at) == 0) {
            let its_reset_s = self.reset_s(exchange, subject, limit, verdict);
            if remaining(at) < fewest || (remaining(at) == fewest && its_reset_s >= reset_s) {
                (tightest, fewest, reset_s) = (at, remaining(at), its_reset_s);
            }
        }
        let reset_s = reset_s.max(1);
        if self.has_client_headers {
            exchange.response_headers.reserve(2 * self.limits.len() + 4);
            for (at, headers) in self.headers.iter().enumerate() {
                headers.add(remaining(at), (at == tightest).then_some(reset_s), exchange.response_headers);
            }
            if !verdict.admitted {
                let jitter_s = RandomState::new().hash_one(subject) % self.jitter_max_s.saturating_add(1);
                exchange.response_headers.push((&RETRY_AFTER, short_value::number(reset_s.saturating_add(jitter_s))));
            }
        }
        if self.ietf_policy.is_some()
            && let Some(state) = self.headers[tightest].ietf_state(remaining(tightest), reset_s)
        {
            self.defer(exchange, ResponseTask::Report(state));
        }
    }

    /// Returns the seconds until the window ends; after a refusal, until a sliding window has room for a request.
    fn reset_s(&self, exchange: &Exchange<'_>, subject: u64, limit: &AnyLimit, verdict: &Verdict) -> u64 {
        if verdict.admitted || !limit.period.is_sliding() {
            let now_s = verdict.at_ms / 1000;
            return Window::at(limit.period, now_s).end_s().saturating_sub(now_s);
        }
        let counts = exchange.counters.window_counts(subject, self.consistency, limit.period, exchange.now_ms);
        counts.wait_ms(limit.max_requests()).div_ceil(1000)
    }

    fn defer(&self, exchange: &mut Exchange<'_>, task: ResponseTask) {
        match exchange.extensions.find_mut::<ResponseTasks>() {
            Some(tasks) => tasks.0.push((self.id, task)),
            None => exchange.extensions.insert(ResponseTasks(vec![(self.id, task)])),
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
