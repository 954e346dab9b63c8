//! Checks of the fields that several plugins with limits have.

use serde_json::Value;
use tidegate_counters::counter::AnyPeriod;
use tidegate_entity::declare::{DescribedCheck, Literal, format};

/// Minimum limit per second for `guarantee: strict`. A strict limit is divided among the nodes before requests arrive.
/// With a lower limit, too large a part would be at nodes that receive no requests.
pub const STRICT_SECOND_MIN: f64 = 100.0;

/// Largest limit of a sliding window: a counter has 32 bits for the count of the previous window.
pub const SLIDING_LIMIT_MAX: f64 = u32::MAX as f64;

pub static PATH: DescribedCheck = DescribedCheck {
    members: &[
        ("starts_with", Literal::Str("/")),
        (
            "match_none",
            Literal::Records(&[&[
                ("err", Literal::Str("must not have empty segments")),
                ("pattern", Literal::Str("//")),
            ]]),
        ),
    ],
    check: |path| (format::PATH.check)(path.as_str().unwrap_or_default()),
};

pub fn check_not_negative(number: &Value) -> Result<(), String> {
    if number.as_f64() >= Some(0.0) { Ok(()) } else { Err(format!("value must be 0 or greater: it is {number}")) }
}

pub fn check_size(size: &Value) -> Result<(), String> {
    size.as_u64().and_then(AnyPeriod::sliding).map(drop).ok_or_else(|| {
        format!(
            "value must be a whole number of seconds from 1 to {}, and above {} a multiple of 60: it is {size}",
            AnyPeriod::LENGTH_MAX_S,
            AnyPeriod::SECONDS_MAX
        )
    })
}

pub(crate) fn check_sync_rate(rate: &Value) -> Result<(), String> {
    match rate.as_f64() {
        Some(-1.0 | 0.0 | 0.02..) => Ok(()),
        _ => Err(format!("value must be -1, 0, or at least 0.02: it is {rate}")),
    }
}

pub(crate) fn check_status(code: &Value) -> Result<(), String> {
    match code.as_u64() {
        Some(200..=599) => Ok(()),
        _ => Err(format!("value must be an HTTP status from 200 to 599: it is {code}")),
    }
}
