//! The plugin `rate-limiting`: limits the number of requests that a subject, such as a consumer, may make in fixed
//! windows.
//!
//! `Counters` checks and counts a request in one atomic step, so concurrent requests cannot exceed a limit together.
//! The option `policy` selects whose requests count: `local` only those to this node, `cluster` those to all nodes.
//! With `cluster`, the option `guarantee` selects how this node accounts for requests to other nodes that were not
//! reported yet. `forecast` estimates their number, and a request that only the estimate refuses waits for the
//! reports. `strict` divides the limit among the nodes in advance, and each
//! node admits only its own part; a request may wait for the part of another node.
//!
//! Departures from Kong: Kong's policy `cluster` queries the database for each request, and `redis` a Redis server.
//! Here neither is contacted, and `redis` means `cluster`. Reading a counter cannot fail, so `fault_tolerant` has no
//! effect.

pub(crate) mod declaration;
pub(crate) mod facts;

use std::borrow::Cow;
use std::sync::Arc;

use http::StatusCode;
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::plugin::limit_headers::room::LimitLabel;
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::rates::SubjectRates;
use tidegate_core::plugin::limit_reports::report_refusal;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_counters::counter::attempt::Ruling;
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::verdict::LimitRule;
use tidegate_counters::counter::{Charge, Consistency, CounterName, Limit, LimitHit, Period};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::CountSharing;
use tidegate_entity::{Doc, Entity};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::{is_strict, strict_limits};
use tidegate_plugin_kit::limiting::subject::{Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::limiting::windows::WindowLimits;
use tidegate_plugin_kit::limiting::{header_names, strict};
use tidegate_plugin_kit::steps::refuse;

use crate::traffic::rate_limiting::declaration::DECLARATION;

/// The definition of `rate-limiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

#[derive(Deserialize)]
struct Config {
    limit_by: Option<String>,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
    header_name: Option<String>,
    path: Option<String>,
    strict_wait_ms: Option<u64>,
    hide_client_headers: bool,
    error_code: Option<f64>,
    error_message: Option<String>,
}

/// An instance of the plugin. Waiting requests share its rules.
struct RateLimiting(Arc<PeriodRules>);

/// The config in the form that requests need.
struct PeriodRules {
    windows: WindowLimits,
    /// Shortest period first.
    limits: SmallVec<[Limit; 6]>,
    /// In the order of `limits`.
    labels: Box<[LimitLabel]>,
    limit_by: LimitBy,
    ipv6_prefix: Ipv6Prefix,
    consistency: Consistency,
    /// Stands for the route and the label. Instances with the same namespace and service share their counters.
    namespace: Uuid,
    /// The route that the instance is scoped to; nil if none.
    route: Uuid,
    /// The service that the instance is scoped to; nil if none.
    service: Uuid,
    hide_client_headers: bool,
    /// `None` if the configured `error_code` is not an HTTP status; refused requests then fail with 500.
    error_code: Option<StatusCode>,
    error_message: Cow<'static, str>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let scope = build.scope;
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let limits = period_limits(build.config);
    let limit_by = config.limit_by.as_deref().unwrap_or("ip");
    let route = scope.route.unwrap_or_default();
    let service = scope.service.unwrap_or_default();
    let strict = (CounterFamily::of(route, service), strict::wait_of(config.strict_wait_ms));
    let label = |&Limit { period, limit }: &Limit| {
        let names = Some(header_names::of_period(period));
        LimitLabel::of_requests(names, limit, period.length_s(), "", !config.hide_client_headers)
    };
    Ok(Box::new(RateLimiting(Arc::new(PeriodRules {
        windows: WindowLimits { limits: limits.iter().map(Limit::any).collect(), strict },
        labels: limits.iter().map(label).collect(),
        limits,
        limit_by: LimitBy::named(limit_by, config.header_name.as_deref(), config.path.as_deref())?,
        ipv6_prefix: config.ipv6_prefix,
        consistency: CountSharing::ByPolicy.consistency(ConfigView(build.config)),
        namespace: route,
        route,
        service,
        hide_client_headers: config.hide_client_headers,
        error_code: config.error_code(),
        error_message: config.error_message.map_or(Cow::Borrowed("API rate limit exceeded"), Cow::Owned),
    }))))
}

/// Returns the limits in the members `second` to `year`, shortest period first.
pub(crate) fn period_limits(config: &Doc) -> SmallVec<[Limit; 6]> {
    let limit = |period: Period| Some(Limit { period, limit: config.get(period.name())?.as_f64()? });
    Period::ALL.into_iter().filter_map(limit).collect()
}

impl Plugin for RateLimiting {
    fn limits(&self) -> DeclaredLimits {
        self.0.windows.declared(self.0.consistency)
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn set_label(&mut self, label: &str) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.namespace = strict::labelled(rules.namespace, label);
            rules.windows.strict.0 = CounterFamily::of(rules.namespace, rules.service);
        }
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let rules = &*self.0;
        let meter = Meter::new(
            rules.subject(exchange),
            rules.limit_by.display_name_with(exchange, rules.ipv6_prefix),
            rules.consistency,
            0,
        );
        Meter { family: rules.windows.strict.0, ..meter }.for_limits(&rules.limits)
    }

    fn limit_rule(&self, _: &Meter, _: &Entity) -> LimitRule {
        LimitRule::ONE.with_permit_wait(self.0.windows.strict.1)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.decide(exchange, false)
    }

    fn access_before_checks(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.decide(exchange, true)
    }

    fn report_room(&self, exchange: &mut Exchange<'_>) {
        let rules = &*self.0;
        rules.rates(rules.subject(exchange)).report_counts(exchange, rules.windows.strict.0, exchange.now_ms);
    }
}

impl PeriodRules {
    #[inline]
    fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        exchange.counters.subject(
            self.namespace,
            self.service,
            &self.limit_by.identifier_with(exchange, self.ipv6_prefix),
        )
    }

    #[inline]
    fn rates(&self, subject: u64) -> SubjectRates<'_> {
        SubjectRates::new(&self.labels, &self.windows.limits, subject, self.consistency)
    }

    fn decide(self: &Arc<Self>, exchange: &mut Exchange<'_>, is_held: bool) -> Step {
        self.limit_by.forward_only_subject(exchange);
        let subject = self.subject(exchange);
        let hit = LimitHit { subject, consistency: self.consistency, charge: Charge::ONE, is_held };
        self.windows.decide(self, exchange, &hit, move |rules, exchange, ruling| rules.apply(exchange, subject, ruling))
    }

    /// Reports a ruling for the response headers, and refuses the request unless it is admitted.
    #[inline]
    fn apply(&self, exchange: &mut Exchange<'_>, subject: u64, ruling: &Ruling) -> Step {
        let verdict = &ruling.verdict;
        if verdict.needs_name {
            exchange.counters.set_name(subject, &self.limits, || self.name(exchange));
        }
        if !verdict.admitted {
            report_refusal(exchange, LimitRefusal::new(!self.hide_client_headers));
        }
        self.rates(subject).report_ruling(exchange, ruling, verdict.admitted);
        match (verdict.admitted, self.error_code) {
            (true, _) => Step::Continue,
            (false, Some(status)) => refuse(status, self.error_message.clone()),
            (false, None) => Step::Fail(Cow::Borrowed("error_code is not an HTTP status")),
        }
    }

    /// Returns the name under which the Admin API shows the counter: that of the subject, and the scope of the limit.
    fn name(&self, exchange: &Exchange<'_>) -> CounterName {
        let (limit_by, identifier) = self.limit_by.display_name_with(exchange, self.ipv6_prefix);
        let scope = |id: Uuid| Some(id).filter(|id| !id.is_nil());
        CounterName { limit_by, identifier, route: scope(self.route), service: scope(self.service) }
    }
}

impl Config {
    /// Returns `error_code` as an HTTP status; `None` if it is not a whole number between 100 and 599.
    fn error_code(&self) -> Option<StatusCode> {
        let code = self.error_code.unwrap_or(429.0);
        let code = Some(code as u16).filter(|whole| f64::from(*whole) == code)?;
        StatusCode::from_u16(code).ok().filter(|status| status.as_u16() < 600)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
