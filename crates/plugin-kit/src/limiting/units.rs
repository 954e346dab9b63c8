//! What a request costs. `quota` and `metering` share the answer, so that a limit and an invoice agree.

use std::sync::LazyLock;

use http::{HeaderName, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::listen::log_interval::LogInterval;
use tidegate_core::plugin::Exchange;
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, Field, format};
use tidegate_entity::kinds::billing_tags::{self, COST_MAX};
use tidegate_entity::syntax::excerpt::shorten;

use crate::decode::header_config::changeable_response_header;

pub const COST_HEADER_FIELD: Field = Field::string("cost_header").checks(HEADER_CHECKS);
const HEADER_CHECKS: &[Check] = &[Check::Format(&format::HEADER_NAME)];

pub const COUNT_STATUSES_FIELD: Field =
    Field::set("count_statuses", &Field::integer("").checks(&[Check::Between(100, 599)])).checks(&[Check::LenMin(1)]);

/// The options `cost_header` and `count_statuses` of an instance.
pub struct UnitRules {
    header: Option<HeaderName>,
    statuses: Option<Box<[u16]>>,
}

/// In `Exchange::extensions`: the units in the service's response, whose header an earlier plugin has removed.
struct SettledUnits(u64);

#[derive(Deserialize)]
struct UnitConfig {
    cost_header: Option<String>,
    count_statuses: Option<Box<[u16]>>,
}

/// Returns the units of a request before its response: 1, or the number in the tag `cost:N` of its route.
pub fn route_units(exchange: &Exchange<'_>) -> u64 {
    exchange.details.route().and_then(|route| route.cost()).unwrap_or(1)
}

impl UnitRules {
    pub fn new(config: &Doc) -> Result<Self, String> {
        let UnitConfig { cost_header, count_statuses } =
            UnitConfig::deserialize(config).map_err(|error| error.to_string())?;
        let header = |name: String| {
            changeable_response_header(&name)?
                .ok_or_else(|| format!("cost_header cannot be {name}, which clients need: use a name such as X-Cost"))
        };
        Ok(Self { header: cost_header.map(header).transpose()?, statuses: count_statuses })
    }

    /// Whether the response decides what a request costs.
    pub fn needs_response(&self) -> bool {
        self.header.is_some() || self.statuses.is_some()
    }

    /// Whether a request counts whose response has this status.
    pub fn counts(&self, status: StatusCode) -> bool {
        self.statuses.as_ref().is_none_or(|statuses| statuses.contains(&status.as_u16()))
    }

    /// Removes the cost header from a response, and returns its units. Those that an earlier plugin has found apply too.
    pub fn take_units(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) -> Option<u64> {
        static LOGGED: LazyLock<LogInterval> = LazyLock::new(LogInterval::default);
        if let Some(name) = &self.header
            && let Some(value) = head.fields().first(name)
        {
            let units = str::from_utf8(value).ok().and_then(billing_tags::parse_cost);
            match units.filter(|_| !head.fields().is_repeated(name)) {
                Some(units) => exchange.extensions.insert(SettledUnits(units)),
                None if LOGGED.is_due() => tracing::warn!(
                    value = ?shorten(&String::from_utf8_lossy(value)),
                    "the service's header {name} must be one whole number from 0 to {COST_MAX}: counting the route's cost"
                ),
                None => {}
            }
            head.fields_mut().remove(name);
        }
        exchange.extensions.find().map(|SettledUnits(units)| *units)
    }
}
