//! The tags that `quota` and `metering` read. They are no fields, because Kong's tools remove unknown fields.

use crate::entity::stored::Entity;

/// Maximum number of units of one request.
pub const COST_MAX: u64 = 1_000_000_000;

/// Returns the units in the tag `cost:N` of a route.
pub fn cost(route: &Entity) -> Option<u64> {
    parse_cost(route.tag_value("cost:")?)
}

/// Parses a number of units: digits only, at most `COST_MAX`.
pub fn parse_cost(text: &str) -> Option<u64> {
    text.parse().ok().filter(|units| *units <= COST_MAX && !text.starts_with('+'))
}
