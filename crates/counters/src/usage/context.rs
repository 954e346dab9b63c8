//! The *context* that many usage lines share: a route, and the *terms* of a plan, which are its limits in their
//! periods.
//!
//! The types are protocol buffers in files and between nodes, and JSON in PostgreSQL, whose views read their members.

use prost::Message;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::usage::entry::TOTAL_MAX;

/// The end of the year 9999, in Unix seconds.
const END_MAX_S: u64 = 253_402_300_800;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct UsageContext {
    #[prost(string, optional, tag = "1")]
    pub route_id: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub route_name: Option<String>,
    /// The usage begins this many quarters of an hour after its hour. Not 0 only where a period begins within the hour.
    #[prost(uint32, tag = "3")]
    pub quarter: u32,
    /// The quota limits from which the units were taken. In a line without usage: the terms that the line records.
    #[prost(message, repeated, tag = "4")]
    pub limits: Vec<LimitTerms>,
    /// Whether the line records that the names of its customer are erased.
    #[prost(bool, tag = "5")]
    pub is_erasure: bool,
}

/// One billing period of a quota limit, which is identified by its name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitPeriod {
    /// Start of the period in Unix seconds.
    #[prost(uint64, tag = "1")]
    pub start_s: u64,
    #[prost(uint64, tag = "2")]
    pub end_s: u64,
    #[prost(string, tag = "3")]
    pub name: String,
    /// `AnyPeriod::code` of the counters.
    #[prost(uint32, tag = "4")]
    pub code: u32,
}

/// A customer who has a plan.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct PlanCustomer<'a> {
    pub id: Uuid,
    pub username: Option<&'a str>,
    pub custom_id: Option<&'a str>,
}

/// What one limit allows a customer in one period.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitTerms {
    #[prost(message, required, tag = "1")]
    pub period: LimitPeriod,
    #[prost(string, optional, tag = "2")]
    pub plan: Option<String>,
    #[prost(uint64, tag = "3")]
    pub included: u64,
    /// The units that credits add in the period. Set only in a line without usage.
    #[prost(uint64, tag = "4")]
    pub credited: u64,
    /// Whether the configuration does not assign this limit to the customer. A request then got the limit from its
    /// token, and a line without usage records only `credited`.
    #[prost(bool, tag = "5")]
    pub is_unlisted: bool,
}

impl UsageContext {
    /// Creates a context. `limits` are the quota limits of a day and longer from which the requests take their units.
    pub fn new(route_id: Option<Uuid>, route_name: Option<String>, mut limits: Vec<LimitTerms>) -> Self {
        limits.sort_unstable();
        limits.dedup_by(|a, b| a.period == b.period);
        Self { route_id: route_id.map(|id| id.to_string()), route_name, limits, ..Self::default() }
    }

    pub fn route(&self) -> Option<Uuid> {
        self.route_id.as_ref()?.parse().ok()
    }

    /// Whether PostgreSQL can store the context, and its views can read it.
    pub fn is_valid(&self) -> bool {
        let is_text = |name: &String| !name.contains('\0');
        let are_valid = |terms: &LimitTerms| {
            terms.period.is_valid() && terms.included.max(terms.credited) <= TOTAL_MAX && terms.plan.iter().all(is_text)
        };
        self.quarter < 4
            && self.route_id == self.route().map(|id| id.to_string())
            && self.route_name.iter().all(is_text)
            && self.limits.iter().all(are_valid)
    }
}

impl LimitPeriod {
    pub fn contains(&self, unix_s: u64) -> bool {
        (self.start_s..self.end_s).contains(&unix_s)
    }

    pub fn is_valid(&self) -> bool {
        self.start_s < self.end_s && self.end_s <= END_MAX_S && !self.name.contains('\0')
    }
}

impl LimitTerms {
    /// `plan`: the name of the consumer group that has the limit.
    pub fn new(period: LimitPeriod, plan: Option<&str>, included: u64) -> Self {
        Self { period, plan: plan.map(|name| name.replace('\0', "\u{fffd}")), included, ..Self::default() }
    }

    /// Sets `is_unlisted`, for a request whose customer is not a consumer, or whose plan comes from its token.
    #[must_use]
    pub fn unlisted(self) -> Self {
        Self { is_unlisted: true, ..self }
    }
}
