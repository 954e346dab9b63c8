//! The released functions for usage without contexts and doubts.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::meter::context::UsageContext;
use crate::meter::entry::{UsageCounts, UsageEntry, UsageKey};
use crate::meter::line::UsageLine;
use crate::meter::{MeteredRequest, MeteredStart, UsageMeter};
use crate::metering::head::{PartDetails, PartHead};
use crate::metering::part::{Increment, PartReader, PartWriter};
use crate::metering::record::PartIncrement;
use crate::metering::report::{ReportPlace, ReportQuery, UsageGroup, UsagePeriod, UsageSum};

impl UsageEntry {
    pub fn add(&mut self, hour: u8, counts: &UsageCounts) {
        let mut line = line_of(std::mem::take(self));
        line.add(hour, &(*counts).into());
        *self = entry_of(line);
    }
}

impl Increment {
    pub fn encode(self) -> Vec<u8> {
        let lines = self.entries.into_iter().map(line_of).collect();
        PartIncrement { after: self.after, head: self.head, details: PartDetails::default(), lines }.encode()
    }

    pub fn decode(bytes: &mut &[u8]) -> io::Result<Self> {
        let PartIncrement { after, head, lines, .. } = PartIncrement::decode(bytes)?;
        Ok(Self { after, head, entries: entries_of(lines) })
    }
}

#[doc(hidden)]
impl<R: Read + Seek> PartReader<R> {
    pub fn blocks(&mut self, first: Uuid) -> impl Iterator<Item = io::Result<Vec<UsageEntry>>> {
        self.blocks_from(first).map(|block| block.map(entries_of))
    }
}

#[doc(hidden)]
impl PartWriter {
    pub fn add_later(&mut self, entries: impl IntoIterator<Item = UsageEntry>) {
        self.add_unsorted(entries.into_iter().map(line_of));
    }

    pub fn push(&mut self, entry: UsageEntry) {
        self.add_sorted([line_of(entry)]);
    }

    pub fn finish(self, head: PartHead) -> Vec<u8> {
        self.into_bytes(head, PartDetails::default())
    }
}

#[doc(hidden)]
impl UsagePeriod {
    /// Like `rows`, without routes.
    pub fn page(
        &self,
        query: &ReportQuery,
        after: Option<&UsageGroup>,
        size: usize,
    ) -> Result<BTreeMap<UsageGroup, UsageSum>, String> {
        let after = after.map(|group| ReportPlace { group: group.clone(), route: Uuid::nil() });
        let rows = self.rows(&(*query).into(), after.as_ref(), size)?;
        Ok(rows.into_iter().map(|(place, sum)| (place.group, sum)).collect())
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
}

#[doc(hidden)]
impl MeteredRequest {
    pub fn add(&self, counts: &UsageCounts) {
        self.add_totals(&(*counts).into());
    }
}

fn line_of(UsageEntry { key, names, hours }: UsageEntry) -> UsageLine {
    let hours = hours.into_iter().map(|(hour, counts)| (hour, counts.into())).collect();
    UsageLine { key, names, hours, ..UsageLine::default() }
}

fn entry_of(UsageLine { key, names, hours, .. }: UsageLine) -> UsageEntry {
    UsageEntry { key, names, hours: hours.into_iter().map(|(hour, totals)| (hour, totals.counts)).collect() }
}

fn entries_of(lines: Vec<UsageLine>) -> Vec<UsageEntry> {
    lines.into_iter().filter(|line| !line.is_note()).map(entry_of).collect()
}
