//! The plugin `connection-limiting`: limits the new and the open streams of a client, a route or a service. Kong has no
//! such plugin, and its `rate-limiting` accepts no protocols of streams.
//!
//! New streams are counted as `rate-limiting` counts requests. An open stream holds a place, as a request does in
//! `concurrency-limiting`.

use std::net::IpAddr;

use http::StatusCode;
use serde::Deserialize;
use smallvec::SmallVec;
use tidegate_core::entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::entity::kinds::streams::STREAM_PROTOCOLS;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Scope, Step};
use tidegate_limits::counter::usage::Meter;
use tidegate_limits::counter::{Charge, Consistency, CounterName, Limit};
use tidegate_limits::places::{PlaceLimit, PlaceOutcome};
use uuid::Uuid;

#[doc(hidden)]
pub use crate::compat::shares_streams as is_shared;
use crate::limiting::subject::LimitBy;
use crate::steps::refuse;
use crate::traffic::rate_limiting::period_limits;

/// The definition of `connection-limiting`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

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
    policy: String,
}

/// An instance of the plugin.
struct ConnectionLimiting {
    /// Id of the plugin entity. Each entity has counters of its own.
    id: Uuid,
    scope: Scope,
    open: Option<PlaceLimit>,
    /// The limits of new streams, shortest period first.
    rates: SmallVec<[Limit; 6]>,
    limit_by: LimitBy,
    consistency: Consistency,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let is_shared = config.policy == "cluster";
    Ok(Box::new(ConnectionLimiting {
        id: build.id,
        scope: build.scope,
        open: config.open.map(|places| PlaceLimit { places, queue_len: 0, is_shared }),
        rates: period_limits(build.config),
        limit_by: match LimitBy::named(&config.limit_by, None, None)? {
            LimitBy::Service => LimitBy::ServiceOrNone,
            other => other,
        },
        consistency: if is_shared { Consistency::Cluster } else { Consistency::Local },
    }))
}

impl Plugin for ConnectionLimiting {
    fn limits(&self) -> DeclaredLimits {
        let rates =
            if self.rates.is_empty() { DeclaredLimits::default() } else { DeclaredLimits::windows(self.consistency) };
        rates.with_places(self.open.is_some_and(|open| open.is_shared))
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let places = self.open.map(|open| open.places.into());
        let name = self.limit_by.display_name(exchange);
        let open = Meter::new(self.subject(exchange), name, self.consistency, places.unwrap_or(0));
        let mut meters = open.for_limits(&self.rates);
        meters.extend(places.map(|_| open));
        meters
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let (counters, subject) = (exchange.counters, self.subject(exchange));
        // The place is taken first, because it can be returned and a count cannot.
        let place = match self.open.map(|open| counters.in_progress().take(subject, open)) {
            None => None,
            Some(PlaceOutcome::Taken(place, _)) => Some(place),
            Some(PlaceOutcome::Refused | PlaceOutcome::Queued(_)) => {
                return refuse(StatusCode::TOO_MANY_REQUESTS, "too many open connections");
            }
        };
        if !self.rates.is_empty() {
            let verdict = counters.hit_any(subject, self.consistency, &self.rates, Charge::ONE, exchange.now_ms);
            if verdict.needs_name {
                counters.set_name(subject, &self.rates, || {
                    let (limit_by, identifier) = self.limit_by.display_name(exchange);
                    CounterName { limit_by, identifier, route: self.scope.route, service: self.scope.service }
                });
            }
            if !verdict.admitted {
                return refuse(StatusCode::TOO_MANY_REQUESTS, "too many new connections");
            }
        }
        if let Some(place) = place {
            exchange.extensions.insert(place);
        }
        Step::Continue
    }
}

impl ConnectionLimiting {
    /// Not `LimitBy::identifier`: stored counts and the nodes of earlier versions have these subjects.
    fn subject(&self, exchange: &Exchange<'_>) -> u64 {
        let subject = |entity: Option<Uuid>, address: &[u8]| {
            exchange.counters.subject(self.id, entity.unwrap_or_default(), address)
        };
        match (&self.limit_by, exchange.client_ip.to_canonical()) {
            (LimitBy::Route, _) => subject(exchange.route_id, &[]),
            (LimitBy::ServiceOrNone, _) => subject(exchange.service_id, &[]),
            (_, IpAddr::V4(address)) => subject(None, &address.octets()),
            (_, IpAddr::V6(address)) => subject(None, &address.octets()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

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
