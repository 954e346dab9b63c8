//! The plugin `connection-limiting`: limits the new and the open streams of a client, a route or a service. Kong has no
//! such plugin, and its `rate-limiting` accepts no protocols of streams.
//!
//! New streams are counted as `rate-limiting` counts requests. An open stream holds a slot, as a request does in
//! `concurrency-limiting`.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Scope, Step};
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{Charge, Consistency, CounterName, Limit, LimitHit};
use tidegate_counters::in_flight::{HeldSlot, SlotLimit};
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::counting::{CountSharing, Counting};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::streams::STREAM_PROTOCOLS;
use tidegate_plugin_kit::limiting::facts::{IPV6_PREFIX_RULE, looser_policy, other_subject, rates, subject, summary};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::shares_streams as is_shared;
use tidegate_plugin_kit::limiting::subject::{IPV6_PREFIX_FIELD, Ipv6Prefix, LimitBy};
use tidegate_plugin_kit::limiting::windows::WindowLimits;
use tidegate_plugin_kit::steps::{refuse, wait_then};

use crate::traffic::rate_limiting::facts::{exceeded_period, windows};
use crate::traffic::rate_limiting::period_limits;

/// The definition of `connection-limiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `connection-limiting`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Limits,
    keywords: "connections sockets layer 4 l4 throttle throttling ddos dos flood",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: Some(Protection {
        kind: ProtectionKind::Limit,
        summary: |config| {
            let mut amounts = rates(&windows(config));
            amounts.extend(config["open"].as_u64().map(|open| format!("{open} open")));
            summary(&amounts, &subject(config, "ip"), CountSharing::ByPolicy.consistency(config))
        },
        loophole: |_| None,
        stranger: StrangerFate::passes,
        rules: &[
            FieldRule::Maximum("open"),
            FieldRule::Custom(&["second", "minute", "hour", "day"], exceeded_period),
            FieldRule::Custom(&["limit_by"], other_subject),
            FieldRule::Custom(&["policy"], looser_policy),
            IPV6_PREFIX_RULE,
        ],
    }),
    counting: Some(Counting::BY_INSTANCE),
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "connection-limiting",
    // After `ip-restriction`, so that denied clients use up no limit.
    priority: 889,
    config: RecordSchema::of(&[
        Field::integer("open").checks(&[Check::Between(1, 1_000_000)]),
        new_streams("second"),
        new_streams("minute"),
        new_streams("hour"),
        new_streams("day"),
        Field::string("limit_by")
            .required()
            .default(Literal::Str("ip"))
            .checks(&[Check::OneOf(&["ip", "route", "service"])]),
        Field::string("policy")
            .required()
            .default(Literal::Str("cluster"))
            .checks(&[Check::OneOf(&["local", "cluster"])]),
        IPV6_PREFIX_FIELD,
    ]),
    rules: &[DocumentRule::AtLeastOneOf(&[
        "config.open",
        "config.second",
        "config.minute",
        "config.hour",
        "config.day",
    ])],
    scopes: PluginDeclaration::NO_CONSUMER,
    protocols: STREAM_PROTOCOLS,
    default_protocols: STREAM_PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

const fn new_streams(period: &'static str) -> Field {
    Field::integer(period).checks(&[Check::Between(1, 1_000_000_000)])
}

#[derive(Deserialize)]
struct Config {
    open: Option<u32>,
    limit_by: String,
    #[serde(default)]
    ipv6_prefix: Ipv6Prefix,
}

/// An instance of the plugin. Waiting streams share its rules.
struct ConnectionLimiting(Arc<StreamRules>);

struct StreamRules {
    /// Id of the plugin entity. Each entity has counters of its own.
    id: Uuid,
    scope: Scope,
    open: Option<SlotLimit>,
    /// The limits of new streams.
    rates: WindowLimits,
    limit_by: LimitBy,
    ipv6_prefix: Ipv6Prefix,
    consistency: Consistency,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let consistency = CountSharing::ByPolicy.consistency(ConfigView(build.config));
    let is_shared = consistency != Consistency::Local;
    let limits = period_limits(build.config).iter().map(Limit::any).collect();
    Ok(Box::new(ConnectionLimiting(Arc::new(StreamRules {
        id: build.id,
        scope: build.scope,
        open: config.open.map(|slots| SlotLimit { places: slots, queue_len: 0, is_shared }),
        rates: WindowLimits { limits, strict: (CounterFamily::UNKNOWN, Duration::ZERO) },
        limit_by: match LimitBy::named(&config.limit_by, None, None)? {
            LimitBy::Service => LimitBy::ServiceOrNone,
            other => other,
        },
        ipv6_prefix: config.ipv6_prefix,
        consistency,
    }))))
}

impl Plugin for ConnectionLimiting {
    fn limits(&self) -> DeclaredLimits {
        let StreamRules { rates, consistency, open, .. } = &*self.0;
        let rates = if rates.limits.is_empty() { DeclaredLimits::default() } else { rates.declared(*consistency) };
        rates.with_places(open.is_some_and(|open| open.is_shared))
    }

    fn may_refuse(&self) -> bool {
        true
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let rules = &*self.0;
        let slots = rules.open.map(|open| open.places.into());
        let name = rules.limit_by.display_name_with(exchange, rules.ipv6_prefix);
        let open = Meter::new(rules.subject(exchange), name, rules.consistency, slots.unwrap_or(0));
        let mut meters = open.for_limits(&rules.rates.limits);
        meters.extend(slots.map(|_| open));
        meters
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.decide(exchange, false)
    }

    fn access_before_checks(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.decide(exchange, true)
    }
}

impl StreamRules {
    fn decide(self: &Arc<Self>, exchange: &mut Exchange<'_>, is_held: bool) -> Step {
        let subject = self.subject(exchange);
        // The slot is taken first, because it can be returned and a count cannot.
        let Some(open) = self.open else { return self.decide_rates(exchange, subject, is_held, None) };
        let conclude = move |rules: &Arc<Self>, exchange: &mut Exchange<'_>, taken: Option<(HeldSlot, u32)>| match taken
        {
            Some((slot, _)) => rules.decide_rates(exchange, subject, is_held, Some(slot)),
            None => refuse(StatusCode::TOO_MANY_REQUESTS, "too many open connections"),
        };
        match exchange.counters.decide_slot(subject, open, Duration::ZERO) {
            Ok(taken) => conclude(self, exchange, taken),
            Err(wait) => {
                let rules = Arc::clone(self);
                wait_then(wait.finish(), move |exchange, taken| conclude(&rules, exchange, taken))
            }
        }
    }

    fn decide_rates(
        self: &Arc<Self>,
        exchange: &mut Exchange<'_>,
        subject: u64,
        is_held: bool,
        slot: Option<HeldSlot>,
    ) -> Step {
        let admit = move |exchange: &mut Exchange<'_>| {
            if let Some(slot) = slot {
                exchange.extensions.push(slot);
            }
            Step::Continue
        };
        if self.rates.limits.is_empty() {
            return admit(exchange);
        }
        let hit = LimitHit { subject, consistency: self.consistency, charge: Charge::ONE, is_held };
        self.rates.decide(self, exchange, &hit, move |rules, exchange, ruling| {
            if ruling.verdict.needs_name {
                exchange.counters.set_name(subject, &rules.rates.limits, || {
                    let (limit_by, identifier) = rules.limit_by.display_name_with(exchange, rules.ipv6_prefix);
                    CounterName { limit_by, identifier, route: rules.scope.route, service: rules.scope.service }
                });
            }
            if ruling.verdict.admitted {
                admit(exchange)
            } else {
                refuse(StatusCode::TOO_MANY_REQUESTS, "too many new connections")
            }
        })
    }

    /// Not `LimitBy::identifier`: stored counts and the nodes of earlier versions have these subjects.
    fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        let subject = |entity: Option<Uuid>, address: &[u8]| {
            exchange.counters.subject(self.id, entity.unwrap_or_default(), address)
        };
        match &self.limit_by {
            LimitBy::Route => subject(exchange.route_id, &[]),
            LimitBy::ServiceOrNone => subject(exchange.service_id, &[]),
            // Without the first byte, which is the kind of the identifier.
            _ => subject(None, &self.ipv6_prefix.identifier(exchange.client_ip)[1..]),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{ExchangeFixture, build_validated, describe};

    #[test]
    fn each_address_has_its_own_open_and_new_connections() {
        let plugin = build_validated("connection-limiting", json!({"open": 1, "day": 2})).unwrap();
        let counters = ExchangeFixture::get("/").counters;
        let connect = |last_octet: u8, expected: &str| {
            let mut fixture = ExchangeFixture::get("/");
            fixture.counters = Arc::clone(&counters);
            let mut exchange = Exchange { client_ip: [10, 0, 0, last_octet].into(), ..fixture.exchange() };
            assert_eq!(describe(&plugin.access(&mut exchange)), expected);
            fixture
        };
        let first = connect(1, "continue");
        connect(1, "429 too many open connections");
        connect(2, "continue");
        drop(first);
        connect(1, "continue");
        let _refused = connect(1, "429 too many new connections");
        assert_eq!(counters.in_progress().stats().held, 0);
    }
}
