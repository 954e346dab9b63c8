//! The released functions for usage without contexts and doubts.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};

use uuid::Uuid;

use crate::usage::head::{PartDetails, PartHead};
use crate::usage::part::{Increment, PartReader, PartWriter};
use crate::usage::record::PartIncrement;
use crate::usage::report::{ReportPlace, ReportQuery, UsageGroup, UsagePeriod, UsageSum};
use tidegate_counters::usage::compat::{entry_of, line_of};
use tidegate_counters::usage::entry::UsageEntry;
use tidegate_counters::usage::line::UsageLine;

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

fn entries_of(lines: Vec<UsageLine>) -> Vec<UsageEntry> {
    lines.into_iter().filter(|line| !line.is_note()).map(entry_of).collect()
}
