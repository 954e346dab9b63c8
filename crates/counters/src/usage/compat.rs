//! Released functions: for usage without contexts and doubts, and to keep an hour open.

use xxhash_rust::xxh3::xxh3_64;

use crate::usage::context::UsageContext;
use crate::usage::entry::{UsageCounts, UsageEntry, UsageKey};
use crate::usage::line::UsageLine;
use crate::usage::{MeteredRequest, MeteredStart, UsageMeter};

/// A dummy request that keeps its hour open, and adds no usage when it is dropped.
struct HeldHour(MeteredRequest);

impl UsageEntry {
    pub fn add(&mut self, hour: u8, counts: &UsageCounts) {
        let mut line = line_of(std::mem::take(self));
        line.add(hour, &(*counts).into());
        *self = entry_of(line);
    }
}

#[doc(hidden)]
impl UsageMeter {
    /// Like `start`, without a route and limits.
    pub fn begin(
        &self,
        key: UsageKey,
        [username, custom_id]: [Option<&str>; 2],
        service: impl FnOnce() -> Option<String>,
        units: u64,
        now_ms: u64,
    ) -> MeteredRequest {
        let start = MeteredStart { key, username, custom_id, variant: xxh3_64(key.service.as_bytes()), units, now_ms };
        self.start(start, || (service(), UsageContext::default()))
    }

    /// Keeps the present hour from closing, as an unsettled request does, until the result is dropped.
    pub fn hold_hour(&self, now_ms: u64) -> impl Send + use<> {
        HeldHour(self.start(MeteredStart { now_ms, ..MeteredStart::default() }, Default::default))
    }
}

impl Drop for HeldHour {
    fn drop(&mut self) {
        self.0.ignore();
    }
}

#[doc(hidden)]
impl MeteredRequest {
    pub fn add(&self, counts: &UsageCounts) {
        self.add_totals(&(*counts).into());
    }
}

pub fn line_of(UsageEntry { key, names, hours }: UsageEntry) -> UsageLine {
    let hours = hours.into_iter().map(|(hour, counts)| (hour, counts.into())).collect();
    UsageLine { key, names, hours, ..UsageLine::default() }
}

pub fn entry_of(UsageLine { key, names, hours, .. }: UsageLine) -> UsageEntry {
    UsageEntry { key, names, hours: hours.into_iter().map(|(hour, totals)| (hour, totals.counts)).collect() }
}
