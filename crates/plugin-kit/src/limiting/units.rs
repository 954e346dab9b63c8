//! The options that decide what a request costs. `quota` and `metering` both have them.

use std::sync::LazyLock;

use http::HeaderName;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::listen::log_interval::LogInterval;
use tidegate_core::plugin::Exchange;
use tidegate_entity::declare::check::WORDS;
use tidegate_entity::declare::{Check, DescribedCheck, Field, Literal, format};
use tidegate_entity::kinds::billing_tags::{self, COST_MAX};
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_entity::{Doc, Entity};

use crate::decode::header_config::changeable_response_header;

pub const COST_HEADER_FIELD: Field = Field::string("cost_header").checks(HEADER_CHECKS);
const HEADER_CHECKS: &[Check] = &[Check::Format(&format::HEADER_NAME)];

pub const COUNT_STATUSES_FIELD: Field =
    Field::set("count_statuses", &Field::integer("").checks(&[Check::Described(&STATUS)])).checks(&[Check::LenMin(1)]);
const CLASSES: &[&str] = &["1xx", "2xx", "3xx", "4xx", "5xx"];
const STATUS: DescribedCheck = DescribedCheck {
    members: &[("between", Literal::Ints(&[100, 599])), (WORDS, Literal::Strs(CLASSES))],
    check: |value| parse_statuses(value).map(drop),
};

/// The options `cost_header` and `count_statuses` of an instance.
pub struct UnitRules {
    header: Option<HeaderName>,
    statuses: Option<Box<[StatusRange]>>,
}

type StatusRange = std::ops::RangeInclusive<u16>;

#[derive(Deserialize)]
struct UnitConfig {
    cost_header: Option<String>,
    count_statuses: Option<Vec<Value>>,
}

/// Returns the units of a request before its response: 1, or the number in the tag `cost:N` of its route.
pub fn route_units(exchange: &Exchange<'_>) -> u64 {
    exchange.details.route().map_or(1, |route| units_on(route))
}

/// As `route_units`, for any request of this route.
#[inline]
pub fn units_on(route: &Entity) -> u64 {
    route.cost().unwrap_or(1)
}

/// Returns the units in the values of a cost header. A fraction is rounded up.
pub fn stated_units<'v>(name: &HeaderName, mut values: impl Iterator<Item = &'v [u8]>) -> Option<u64> {
    static LOGGED: LazyLock<LogInterval> = LazyLock::new(LogInterval::default);
    let value = values.next()?;
    let units = str::from_utf8(value).ok().and_then(parse_units).filter(|_| values.next().is_none());
    if units.is_none() && LOGGED.is_due() {
        tracing::warn!(
            value = ?shorten(&String::from_utf8_lossy(value)),
            "the service's header {name} must be one number from 0 to {COST_MAX}: counting the route's cost"
        );
    }
    units
}

impl UnitRules {
    /// Returns `None` if the config has neither option.
    pub fn new(config: &Doc) -> Result<Option<Self>, String> {
        let UnitConfig { cost_header, count_statuses } =
            UnitConfig::deserialize(config).map_err(|error| error.to_string())?;
        let header = cost_header.as_deref().map(Self::parse_header).transpose()?;
        let statuses = count_statuses.map(|values| values.iter().map(parse_statuses).collect()).transpose()?;
        Ok((header.is_some() || statuses.is_some()).then_some(Self { header, statuses }))
    }

    pub fn parse_header(name: &str) -> Result<HeaderName, String> {
        changeable_response_header(name)?
            .ok_or_else(|| format!("cost_header cannot be {name}, which clients need: use a name such as X-Cost"))
    }

    pub fn header(&self) -> Option<&HeaderName> {
        self.header.as_ref()
    }

    /// Whether a request counts whose response has this status; `None` without `count_statuses`.
    pub fn counts(&self, status: u16) -> Option<bool> {
        Some(self.statuses.as_ref()?.iter().any(|range| range.contains(&status)))
    }
}

fn parse_statuses(value: &Value) -> Result<StatusRange, String> {
    if let Some(status @ 100..=599) = value.as_u64() {
        return Ok(status as u16..=status as u16);
    }
    let class = CLASSES.iter().position(|class| value == class);
    let first = 100 * (1 + class.ok_or("value should be between 100 and 599, or a class such as 2xx")? as u16);
    Ok(first..=first + 99)
}

fn parse_units(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let units = billing_tags::parse_cost(whole)? + u64::from(fraction.bytes().any(|digit| digit != b'0'));
    (units <= COST_MAX && fraction.bytes().all(|digit| digit.is_ascii_digit())).then_some(units)
}
