//! The plugin `response-ratelimiting`: limits requests by units that the service counts and returns in a header, such
//! as `X-Kong-Limit: video=2`.
//!
//! The option `policy` selects whose requests count, as for `rate-limiting`. As in Kong, a reached limit does not stop
//! requests: only the responses that use more of the unit are replaced by status 429. With `block_on_first_violation`,
//! requests are refused as well.
//!
//! Departure from Kong: both refusals have `Retry-After`, unless `hide_client_headers` is set.

pub(crate) mod facts;

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::Value;
use smallvec::SmallVec;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::exchange::response_control::ReplayedResponse;
use tidegate_core::plugin::limit_headers::room::{LimitLabel, LimitRoom, amount_value};
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::{report, report_refusal, report_wait};
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::verdict::{LimitEffect, LimitRule};
use tidegate_counters::counter::{Charge, Consistency, CounterName, Counters, Limit, Window};
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::CountSharing;
use tidegate_entity::{Doc, Entity};
use tidegate_plugin_kit::decode::header_config::{header_name, spelled_header};
use tidegate_plugin_kit::fields::redis::{self};
use tidegate_plugin_kit::fields::{TEXT, flag};
use tidegate_plugin_kit::limiting::header_names::spelled_limit_and_remaining;
use tidegate_plugin_kit::limiting::strict;
use tidegate_plugin_kit::limiting::subject::{IPV6_PREFIX_FIELD, Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::steps::{refuse, wait_then};
use tokio::time::Instant;
use uuid::Uuid;

use crate::old_fields::redis_aliases;
use crate::traffic::quota::bill::Bill;
use crate::traffic::rate_limiting::declaration::decreasing_limit;
use crate::traffic::rate_limiting::period_limits;

/// The definition of `response-ratelimiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "response-ratelimiting",
    priority: 900,
    config: RecordSchema {
        shorthands: redis_aliases!("response-ratelimiting"),
        ..RecordSchema::of(&[
            Field::string("header_name").default(Literal::Str("x-kong-limit")),
            Field::string("limit_by").default(Literal::Str("consumer")).checks(&[Check::OneOf(&[
                "consumer",
                "credential",
                "ip",
            ])]),
            Field::string("policy")
                .default(Literal::Str("local"))
                .checks(&[Check::OneOf(&["local", "cluster", "redis"])]),
            flag("fault_tolerant", true).required(),
            Field::record("redis", &redis::RECORD).required(),
            flag("block_on_first_violation", false).required(),
            flag("hide_client_headers", false).required(),
            Field::map("limits", &TEXT, &Field::record("", &LIMITS).checks(&[Check::Custom(check_order)]))
                .required()
                .checks(&[Check::LenMin(1)]),
            IPV6_PREFIX_FIELD,
        ])
    },
    rules: &[
        DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.host", FieldMatch::Required),
        DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.port", FieldMatch::Required),
        DocumentRule::when("config.policy", FieldMatch::Eq("redis"), "config.redis.timeout", FieldMatch::Required),
    ],
    notices: &[ConfigNotice {
        field: "policy",
        when: FieldMatch::Eq("redis"),
        text: "response-ratelimiting: redis is not contacted, the policy redis works like cluster",
    }],
    ..PluginDeclaration::EMPTY
};

/// The limits of one unit, by period.
static LIMITS: RecordSchema = RecordSchema {
    rules: &[DocumentRule::AtLeastOneOf(&["second", "minute", "hour", "day", "month", "year"])],
    ..RecordSchema::of(&[
        Field::number("second").checks(&[Check::GreaterThan(0)]),
        Field::number("minute").checks(&[Check::GreaterThan(0)]),
        Field::number("hour").checks(&[Check::GreaterThan(0)]),
        Field::number("day").checks(&[Check::GreaterThan(0)]),
        Field::number("month").checks(&[Check::GreaterThan(0)]),
        Field::number("year").checks(&[Check::GreaterThan(0)]),
    ])
};

/// Rejects a limit that is lower than the limit of a shorter period.
fn check_order(limits: &Value) -> Result<(), String> {
    let decreasing = limits.as_object().and_then(decreasing_limit);
    decreasing.map_or(Ok(()), |text| Err(format!("the {text}")))
}

#[derive(Deserialize)]
struct Config {
    header_name: Option<String>,
    limit_by: Option<String>,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
    block_on_first_violation: bool,
    hide_client_headers: bool,
    limits: Doc,
}

/// An instance of the plugin.
struct ResponseRateLimiting(Arc<UnitRules>);

/// The config of an instance, in the form that requests need.
struct UnitRules {
    /// The response header in which the service reports the units that a request used.
    header: HeaderName,
    limit_by: LimitBy,
    ipv6_prefix: Ipv6Prefix,
    consistency: Consistency,
    /// Stands for the route and the label in the subjects.
    namespace: Uuid,
    /// The route that the instance is scoped to; nil if none.
    route: Uuid,
    /// The service that the instance is scoped to; nil if none.
    service: Uuid,
    block_on_first_violation: bool,
    hide_client_headers: bool,
    limits: Box<[UnitLimits]>,
}

/// The limits of one unit, such as `video`.
struct UnitLimits {
    unit: Box<str>,
    /// The request header in which the service receives the number of remaining units.
    upstream_header: SpelledName,
    /// Shortest period first.
    limits: SmallVec<[Limit; 6]>,
    /// In the order of `limits`.
    labels: Box<[LimitLabel]>,
}

/// The instances that have admitted a request, in their order. They judge its response together, because they may read
/// one header, and because a response that one of them refuses counts in none.
struct AdmittingInstances(SmallVec<[LimitsBefore; 1]>);

/// The state of the limits of one instance before a request.
struct LimitsBefore {
    rules: Arc<UnitRules>,
    /// The remaining units of all limits, in the order of the config.
    remaining: Vec<f64>,
    /// The time of the reading, as Unix ms and on the monotonic clock.
    read_at: (u64, Instant),
}

/// Marks an exchange whose response is replaced, because it exceeds a limit.
struct LimitExceeded;

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let unit = |(unit, limits): (&String, &Value)| UnitLimits::new(unit, limits, !config.hide_client_headers);
    Ok(Box::new(ResponseRateLimiting(Arc::new(UnitRules {
        header: header_name(config.header_name.as_deref().unwrap_or("x-kong-limit"))?,
        limit_by: LimitBy::named(config.limit_by.as_deref().unwrap_or("consumer"), None, None)?,
        ipv6_prefix: config.ipv6_prefix,
        consistency: CountSharing::ByPolicy.consistency(ConfigView(build.config)),
        namespace: build.scope.route.unwrap_or_default(),
        route: build.scope.route.unwrap_or_default(),
        service: build.scope.service.unwrap_or_default(),
        block_on_first_violation: config.block_on_first_violation,
        hide_client_headers: config.hide_client_headers,
        limits: config.limits.iter().map(unit).collect::<Result<_, _>>()?,
    }))))
}

/// Returns the identifier under which the units of a subject are counted.
pub(super) fn unit_identifier(unit: &str, subject: &[u8]) -> Vec<u8> {
    [&b"u"[..], unit.as_bytes(), b"\0", subject].concat()
}

impl UnitLimits {
    fn new(unit: &str, config: &Value, is_shown: bool) -> Result<Self, String> {
        let limits = config.as_object().map(period_limits).unwrap_or_default();
        // This also checks that the unit is valid in the other names.
        let upstream_header = spelled_header(&format!("X-RateLimit-Remaining-{unit}"))?;
        let label = |limit: &Limit| {
            let names = spelled_limit_and_remaining("X-RateLimit", &format!("{unit}-{}", limit.period.name()));
            LimitLabel::new(names, limit.limit, is_shown)
        };
        let labels = limits.iter().map(label).collect();
        Ok(Self { unit: unit.into(), upstream_header, limits, labels })
    }
}

impl LimitsBefore {
    fn now_ms(&self) -> u64 {
        self.read_at.0 + self.read_at.1.elapsed().as_millis() as u64
    }

    /// Returns the first needed unit with a reached limit, and a refusal until all such limits have a new window. `None`
    /// if there is no such unit. `is_needed` gets the position of a unit.
    fn refusal(&self, counters: &Counters, is_needed: impl Fn(usize) -> bool) -> Option<(&str, LimitRefusal)> {
        let mut remaining = self.remaining.iter();
        let mut first = None;
        let mut refusal = LimitRefusal::new(!self.rules.hide_client_headers);
        for (position, unit) in self.rules.limits.iter().enumerate() {
            for (limit, available) in unit.limits.iter().zip(&mut remaining) {
                if *available <= 0.0 && is_needed(position) {
                    first = first.or(Some(&*unit.unit));
                    refusal.wait_s = refusal.wait_s.max(self.left_s(counters, limit));
                }
            }
        }
        Some((first?, refusal))
    }

    /// Returns the least that remains under the limits of a unit; infinite if the instance has none.
    fn least_of(&self, name: &str) -> f64 {
        let units = self.rules.limits.iter().flat_map(|unit| unit.limits.iter().map(move |_| &*unit.unit));
        let own = units.zip(&self.remaining).filter(|(unit, _)| *unit == name);
        own.map(|(_, remaining)| *remaining).fold(f64::INFINITY, f64::min)
    }

    /// Returns the seconds until the end of the window in which a limit was read, at least 1.
    fn left_s(&self, counters: &Counters, limit: &Limit) -> u64 {
        let end_s = Window::at(limit.period, counters.cluster_ms(self.read_at.0) / 1_000).end_s();
        end_s.saturating_sub(counters.cluster_ms(self.now_ms()) / 1_000).max(1)
    }
}

impl Plugin for ResponseRateLimiting {
    fn limits(&self) -> DeclaredLimits {
        let limits = self.0.limits.iter().flat_map(|unit| &unit.limits);
        DeclaredLimits::of(self.0.consistency, limits.map(|limit| (CounterFamily::UNKNOWN, limit.any())))
    }

    fn may_refuse(&self) -> bool {
        self.0.block_on_first_violation
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: true, body_filter: true, ..Phases::default() }
    }

    fn set_label(&mut self, label: &str) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.namespace = strict::labelled(rules.namespace, label);
        }
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let of_unit = |unit: &UnitLimits| {
            let subject = self.0.subject(exchange, &unit.unit);
            let name = self.0.limit_by.display_name_with(exchange, self.0.ipv6_prefix);
            let meter = Meter { unit: Some(unit.unit.to_string()), ..Meter::new(subject, name, self.0.consistency, 0) };
            meter.for_limits(&unit.limits)
        };
        self.0.limits.iter().flat_map(of_unit).collect()
    }

    fn limit_rule(&self, _: &Meter, _: &Entity) -> LimitRule {
        let effect = if self.may_refuse() { LimitEffect::Refusal } else { LimitEffect::RefusalOfResponse };
        LimitRule::ONE.with_effect(effect)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.await_peers(exchange, (exchange.now_ms, Instant::now()))
    }

    fn report_room(&self, exchange: &mut Exchange<'_>) {
        let rules = &*self.0;
        // Otherwise only the response shows whether a request needs a unit that is used up.
        if !rules.block_on_first_violation {
            return;
        }
        let now_s = exchange.counters.cluster_ms(exchange.now_ms) / 1_000;
        for unit in &rules.limits {
            let subject = rules.subject(exchange, &unit.unit);
            let usage = exchange.counters.usage(subject, rules.consistency, &unit.limits, exchange.now_ms);
            for (limit, _) in unit.limits.iter().zip(usage).filter(|(limit, usage)| *usage >= limit.max_requests()) {
                let end_s = Window::at(limit.period, now_s).end_s();
                report_wait(exchange, end_s.saturating_sub(now_s), !rules.hide_client_headers);
            }
        }
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(AdmittingInstances(instances)) = exchange.extensions.remove() else { return };
        // The units of a stored response were counted when the service sent it.
        let is_stored = exchange.extensions.find::<ReplayedResponse>().is_some();
        let used_under = |LimitsBefore { rules, .. }: &LimitsBefore| -> SmallVec<[u64; 4]> {
            rules.limits.iter().map(|unit| if is_stored { 0 } else { used(head, &rules.header, &unit.unit) }).collect()
        };
        let uses: SmallVec<[_; 1]> = instances.iter().map(|before| (before, used_under(before))).collect();
        for before in &instances {
            head.headers.remove(&before.rules.header);
        }

        let refusals = uses.iter().filter_map(|(before, used)| before.refusal(exchange.counters, |at| used[at] > 0));
        if let Some((_, refusal)) = refusals.max_by_key(|(_, refusal)| refusal.wait_s) {
            report_refusal(exchange, refusal);
            // The other limits report their waits from this time.
            exchange.now_ms = instances[0].now_ms();
            head.status = StatusCode::TOO_MANY_REQUESTS;
            head.reason.clear();
            [CONTENT_TYPE, CONTENT_LENGTH, CONTENT_ENCODING].iter().for_each(|name| _ = head.headers.remove(name));
            exchange.extensions.insert(LimitExceeded);
            Bill::refuse(exchange, false);
        } else {
            for (before, used) in &uses {
                before.rules.count(exchange, used);
            }
        }
        for (before, used) in &uses {
            before.rules.report(exchange, before, used);
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, _: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        exchange.extensions.remove::<LimitExceeded>().map(|_| Box::new(EmptyBody) as Box<dyn BodyFilter>)
    }
}

impl UnitRules {
    /// Decides a request, after a wait if this node has used up its part of a shared limit. `arrival` is the time of the
    /// first try, in Unix ms and on the monotonic clock.
    fn await_peers(self: &Arc<Self>, exchange: &mut Exchange<'_>, arrival: (u64, Instant)) -> Step {
        if self.consistency != Consistency::Cluster {
            return self.read_usage(exchange, Vec::new());
        }
        let limits = self.limits.iter().flat_map(|unit| {
            let subject = self.subject(exchange, &unit.unit);
            unit.limits.iter().map(move |limit| (subject, limit.any()))
        });
        let wait = exchange.counters.await_confirmation(limits, exchange.now_ms);
        let Some(mut wait) = wait.filter(|wait| arrival.1.elapsed() < wait.time_limit(Duration::ZERO)) else {
            return self.read_usage(exchange, Vec::new());
        };

        let rules = Arc::clone(self);
        wait_then(async move { wait.changed().await }, move |exchange, ()| {
            exchange.now_ms = arrival.0 + arrival.1.elapsed().as_millis() as u64;
            rules.await_peers(exchange, arrival)
        })
    }

    /// Reads the usage of each unit that `usages` lacks, and then decides the request.
    fn read_usage(self: &Arc<Self>, exchange: &mut Exchange<'_>, mut usages: Vec<SmallVec<[u64; 6]>>) -> Step {
        while let Some(unit) = self.limits.get(usages.len()) {
            let subject = self.subject(exchange, &unit.unit);
            match exchange.counters.read_usage(subject, self.consistency, &unit.limits, exchange.now_ms) {
                Ok(usage) => usages.push(usage),
                Err(wait) => {
                    let rules = Arc::clone(self);
                    return wait_then(wait.finish(), move |exchange, usage| {
                        usages.push(usage);
                        rules.read_usage(exchange, usages)
                    });
                }
            }
        }
        self.decide(exchange, usages)
    }

    fn decide(self: &Arc<Self>, exchange: &mut Exchange<'_>, usages: Vec<SmallVec<[u64; 6]>>) -> Step {
        let limits = self.limits.iter().zip(usages).flat_map(|(unit, usage)| unit.limits.iter().zip(usage));
        let remaining = Vec::from_iter(limits.map(|(limit, usage)| limit.limit - usage as f64));
        let before = LimitsBefore { rules: Arc::clone(self), remaining, read_at: (exchange.now_ms, Instant::now()) };
        let earlier = exchange.extensions.find::<AdmittingInstances>().map_or(&[][..], |instances| &instances.0);
        for unit in &self.limits {
            let least = earlier.iter().chain([&before]).map(|it| it.least_of(&unit.unit)).fold(f64::INFINITY, f64::min);
            exchange.request_edits.headers.set_spelled(&unit.upstream_header, amount_value(least.max(0.0)));
        }

        if self.block_on_first_violation
            && let Some((unit, refusal)) = before.refusal(exchange.counters, |_| true)
        {
            report_refusal(exchange, refusal);
            return refuse(StatusCode::TOO_MANY_REQUESTS, format!("API rate limit exceeded for '{unit}'"));
        }
        if before.remaining.iter().any(|available| *available <= 0.0) {
            Bill::await_verdict(exchange);
        }
        match exchange.extensions.find_mut() {
            Some(AdmittingInstances(instances)) => instances.push(before),
            None => exchange.extensions.insert(AdmittingInstances(SmallVec::from_buf([before]))),
        }
        Step::Continue
    }

    /// Returns the subject of the counters for one unit. Its first byte differs from those of `rate-limiting`, so the
    /// plugins do not share counters.
    fn subject(&self, exchange: &Exchange<'_>, unit: &str) -> u64 {
        let identifier = unit_identifier(unit, &self.limit_by.identifier_with(exchange, self.ipv6_prefix));
        exchange.counters.subject(self.namespace, self.service, &identifier)
    }

    /// Reports the remaining units of each limit. `used`: the units of the request, in the order of `limits`.
    fn report(&self, exchange: &mut Exchange<'_>, before: &LimitsBefore, used: &[u64]) {
        let counters = exchange.counters;
        let mut first = 0;
        for (unit, used) in self.limits.iter().zip(used) {
            report(exchange, &unit.labels, &|at| {
                let remaining = (before.remaining[first + at] - *used as f64).max(0.0);
                // Without blocking, another request passes if it does not need the unit.
                if remaining > 0.0 || !self.block_on_first_violation {
                    LimitRoom::unenforced(remaining, 0)
                } else {
                    LimitRoom::full(remaining, before.left_s(counters, &unit.limits[at]))
                }
            });
            first += unit.limits.len();
        }
    }

    /// Counts the units that a request used. `used`: their numbers, in the order of `limits`.
    fn count(&self, exchange: &Exchange<'_>, used: &[u64]) {
        for (unit, used) in self.limits.iter().zip(used).filter(|(_, used)| **used > 0) {
            let subject = self.subject(exchange, &unit.unit);
            let now_ms = exchange.now_ms;
            let charge = Charge { amount: *used, ..Charge::ONE };
            if exchange.counters.charge(subject, self.consistency, &unit.limits, charge, now_ms) {
                exchange.counters.set_name(subject, &unit.limits, || self.name(exchange, &unit.unit));
            }
        }
    }

    /// Returns the name under which the Admin API shows the counters of a unit.
    fn name(&self, exchange: &Exchange<'_>, unit: &str) -> CounterName {
        let (limit_by, identifier) = self.limit_by.display_name_with(exchange, self.ipv6_prefix);
        let scope = |id: Uuid| Some(id).filter(|id| !id.is_nil());
        let identifier = format!("{identifier} ({unit})");
        CounterName { limit_by, identifier, route: scope(self.route), service: scope(self.service) }
    }
}

/// Returns how many units of this name the request used, according to the response's header. If the header has several
/// values for the unit, the last valid one counts.
fn used(head: &ResponseHead, header: &HeaderName, unit: &str) -> u64 {
    let values = head.headers.get_all(header).iter().filter_map(|value| HeaderValue::to_str(value).ok());
    let pairs = values.flat_map(|value| value.split(',')).filter_map(|pair| pair.split_once('='));
    let mut numbers =
        pairs.filter(|(name, _)| name.trim() == unit).filter_map(|(_, number)| number.trim().parse().ok());
    numbers.next_back().unwrap_or(0)
}

/// Removes the whole body.
struct EmptyBody;

impl BodyFilter for EmptyBody {
    fn filter(&mut self, _: &[u8], _: bool, _: &mut Vec<u8>) {}
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
