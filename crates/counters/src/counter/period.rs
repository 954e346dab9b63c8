//! Window lengths, and the consistency of a limit between nodes.

use serde::{Deserialize, Serialize};

/// Length of a window, as in the config of Kong's rate-limiting plugin. Windows begin at the start of the calendar
/// unit, in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Period {
    Second,
    Minute,
    Hour,
    Day,
    Month,
    Year,
}

/// Which counts decide about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// The count of this node alone.
    Local,
    /// The counts of all nodes, plus a forecast of requests that peers have not reported yet. May exceed the limit
    /// slightly.
    Cluster,
    /// The part of the limit that was assigned to this node. All nodes together never exceed the limit.
    Strict,
}

impl Period {
    pub const ALL: [Period; 6] =
        [Period::Second, Period::Minute, Period::Hour, Period::Day, Period::Month, Period::Year];

    /// Length in seconds; months have 30 days and years 365. Kong computes `RateLimit-Reset` from these values.
    pub fn length_s(self) -> u64 {
        match self {
            Period::Second => 1,
            Period::Minute => 60,
            Period::Hour => 3_600,
            Period::Day => 86_400,
            Period::Month => 2_592_000,
            Period::Year => 31_536_000,
        }
    }

    /// Time in seconds for which a counter is kept after its window ended: for late requests and reports, and to
    /// forecast the next window.
    pub fn grace_s(self) -> u64 {
        self.length_s().clamp(10, 60)
    }

    /// The name in the plugin's config, for example `second`.
    pub fn name(self) -> &'static str {
        match self {
            Period::Second => "second",
            Period::Minute => "minute",
            Period::Hour => "hour",
            Period::Day => "day",
            Period::Month => "month",
            Period::Year => "year",
        }
    }
}
