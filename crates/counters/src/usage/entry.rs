//! The usage of one consumer with one credential at one service.

use prost::Message;
use uuid::Uuid;

pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;
/// Cost is counted as an integer in billionths of the currency's unit, so that sums are exact.
pub const COST_SCALE: f64 = 1e9;
/// Greatest total: that of PostgreSQL's `bigint`.
pub const TOTAL_MAX: u64 = i64::MAX as u64;

/// The entities by which usage is grouped. An id is nil if the request has no such entity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UsageKey {
    pub consumer: Uuid,
    pub credential: Uuid,
    pub service: Uuid,
}

/// The names that the entities of a `UsageKey` had at its last request.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UsageNames {
    #[prost(string, optional, tag = "1")]
    pub username: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub custom_id: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub service: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UsageCounts {
    #[prost(uint64, tag = "1")]
    pub requests: u64,
    #[prost(uint64, tag = "2")]
    pub refused: u64,
    #[prost(uint64, tag = "3")]
    pub units: u64,
    #[prost(uint64, tag = "4")]
    pub prompt_tokens: u64,
    #[prost(uint64, tag = "5")]
    pub completion_tokens: u64,
    /// Multiplied by `COST_SCALE`.
    #[prost(uint64, tag = "6")]
    pub cost: u64,
}

/// The counts of a `UsageLine`.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageEntry {
    pub key: UsageKey,
    pub names: UsageNames,
    /// By hour of the day in UTC, ascending.
    pub hours: Vec<(u8, UsageCounts)>,
}

impl UsageNames {
    /// Removes the names of the customer. Returns whether there were any.
    pub fn erase(&mut self) -> bool {
        self.username.take().is_some() | self.custom_id.take().is_some()
    }
}

impl UsageCounts {
    #[inline]
    pub fn add(&mut self, more: &Self) {
        add_to(&mut self.requests, more.requests);
        add_to(&mut self.refused, more.refused);
        add_to(&mut self.units, more.units);
        add_to(&mut self.prompt_tokens, more.prompt_tokens);
        add_to(&mut self.completion_tokens, more.completion_tokens);
        add_to(&mut self.cost, more.cost);
    }
}

#[inline]
pub fn add_to(total: &mut u64, amount: u64) {
    *total = total.saturating_add(amount).min(TOTAL_MAX);
}
