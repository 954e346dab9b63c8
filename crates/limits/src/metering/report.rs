//! Sums the parts of a period by groups, one page at a time.
//!
//! A page keeps the smallest groups after a given one, so its memory does not depend on the period. Groups and blocks
//! are both sorted by consumer, so all pages together read each block about once.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::meter::day_of;
use crate::meter::entry::{DAY_S, HOUR_S, UsageCounts, UsageEntry, UsageNames};
use crate::metering::files::UsageFiles;
use crate::metering::part::{PartId, PartReader};
use crate::metering::shelf::Suspects;
use crate::metering::standing::UsageStanding;

/// The usage of the cluster, as the Admin API reaches it.
pub trait UsageArchive: Send + Sync {
    /// Asks the other copies for news, and returns the usage between two Unix times in seconds; `None` if the node
    /// stops, or its disk hangs.
    fn period(self: Arc<Self>, period: Range<u64>) -> Awaited<Option<UsagePeriod>>;

    /// Whether a node has parts.
    fn has_node(self: Arc<Self>, node_id: String) -> Awaited<bool>;

    /// Records that an operator has removed a node, so that no period waits for it.
    fn remove_node(self: Arc<Self>, node_id: String) -> Awaited<()>;
}

pub type Awaited<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The parts of a period. Reading them needs no lock.
pub struct UsagePeriod {
    /// Whole hours in Unix seconds, without the days that have expired.
    pub range: Range<u64>,
    pub standing: UsageStanding,
    /// In ascending order, each with whether it is folded.
    pub(super) parts: Vec<(PartId, bool)>,
    pub(super) files: Arc<dyn UsageFiles>,
    pub(super) suspects: Suspects,
}

/// What the rows of a report differ in, and which usage they have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportQuery {
    pub by_consumer: bool,
    /// Needs `by_consumer`.
    pub by_credential: bool,
    pub by_service: bool,
    pub by_region: bool,
    /// `HOUR_S` or `DAY_S`.
    pub step_s: Option<u64>,
    pub consumer: Option<Uuid>,
    pub service: Option<Uuid>,
}

/// A row's place in a report. What the query does not group by is nil, 0 or empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsageGroup {
    pub consumer: Uuid,
    pub start_s: u64,
    pub credential: Uuid,
    pub service: Uuid,
    pub region: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageSum {
    /// Those of the last hour with requests, as far as the query groups by their entities.
    pub names: UsageNames,
    pub counts: UsageCounts,
    named_s: u64,
}

/// A page that is being summed.
struct OpenPage<'a> {
    query: &'a ReportQuery,
    range: &'a Range<u64>,
    after: Option<&'a UsageGroup>,
    size: usize,
    sums: BTreeMap<UsageGroup, UsageSum>,
}

impl UsagePeriod {
    /// Returns the start of a folded day whose hours a query would need.
    pub fn folded_day(&self, query: &ReportQuery) -> Option<u64> {
        let starts = self.parts.iter().rev().filter(|(_, is_folded)| *is_folded).map(|(id, _)| start_of(*id));
        starts.into_iter().find(|start_s| !self.takes_whole_day(query, *start_s))
    }

    /// Returns the first `size` rows after a group. Blocks while it reads files.
    pub fn page(
        &self,
        query: &ReportQuery,
        after: Option<&UsageGroup>,
        size: usize,
    ) -> Result<BTreeMap<UsageGroup, UsageSum>, String> {
        let mut page = OpenPage { query, range: &self.range, after, size, sums: BTreeMap::new() };
        for (id, _) in &self.parts {
            if page.may_have_day(start_of(*id)) {
                self.read(*id, &mut page).map_err(|error| {
                    self.suspects.locked().insert(*id);
                    format!("cannot read the file usage/{}: {error}: ask again, or ask another node", id.file_name())
                })?;
            }
        }
        Ok(page.sums)
    }

    fn read(&self, id: PartId, page: &mut OpenPage<'_>) -> io::Result<()> {
        let mut reader = PartReader::new(self.files.open(id)?)?;
        if reader.head.is_folded && !self.takes_whole_day(page.query, start_of(id)) {
            return Err(io::Error::other("its hours were just folded"));
        }
        let mut group = UsageGroup::default();
        if page.query.by_region {
            group.region.clone_from(&reader.head.region);
        }
        let first = page.query.consumer.or(page.after.map(|after| after.consumer)).unwrap_or_default();
        for block in reader.blocks(first) {
            let block = block?;
            for entry in &block {
                page.add(entry, start_of(id), &mut group);
            }
            if block.last().is_some_and(|last| page.ends_before(last.key.consumer)) {
                break;
            }
        }
        reader.increments(|entries| {
            for entry in &entries {
                page.add(entry, start_of(id), &mut group);
            }
        })?;
        Ok(())
    }

    fn takes_whole_day(&self, query: &ReportQuery, start_s: u64) -> bool {
        query.step_s != Some(HOUR_S) && self.range.start <= start_s && start_s + DAY_S <= self.range.end
    }
}

impl OpenPage<'_> {
    /// `group` has the region of the part, and saves an allocation for each row.
    fn add(&mut self, UsageEntry { key, names, hours }: &UsageEntry, day_s: u64, group: &mut UsageGroup) {
        let query = self.query;
        if query.consumer.is_some_and(|id| id != key.consumer) || query.service.is_some_and(|id| id != key.service) {
            return;
        }
        let pick = |is_picked: bool, id: Uuid| if is_picked { id } else { Uuid::nil() };
        group.consumer = pick(query.by_consumer, key.consumer);
        group.credential = pick(query.by_credential, key.credential);
        group.service = pick(query.by_service, key.service);

        for (hour_s, counts) in hours.iter().map(|(hour, counts)| (day_s + u64::from(*hour) * HOUR_S, counts)) {
            group.start_s = query.step_s.map_or(0, |step_s| hour_s - hour_s % step_s);
            let is_outside =
                self.after.is_some_and(|after| *group <= *after) || self.last().is_some_and(|last| *group > *last);
            if is_outside || !self.range.contains(&hour_s) {
                continue;
            }
            match self.sums.get_mut(group) {
                Some(sum) => sum.add(query, names, hour_s, counts),
                None => self.sums.entry(group.clone()).or_default().add(query, names, hour_s, counts),
            }
            if self.sums.len() > self.size {
                self.sums.pop_last();
            }
        }
    }

    /// Returns the last group if the page is full.
    fn last(&self) -> Option<&UsageGroup> {
        self.sums.last_key_value().filter(|_| self.sums.len() >= self.size).map(|(group, _)| group)
    }

    /// Whether neither this consumer nor a greater one can be on the page.
    fn ends_before(&self, consumer: Uuid) -> bool {
        let last = self.last().filter(|_| self.query.by_consumer).map(|last| last.consumer);
        self.query.consumer.or(last).is_some_and(|last| last < consumer)
    }

    /// Rows that do not differ in their consumer are sorted by time.
    fn may_have_day(&self, day_s: u64) -> bool {
        let day = |group: &UsageGroup| day_of(group.start_s);
        let days = self.after.map_or(0, day)..=self.last().map_or(u32::MAX, day);
        self.query.by_consumer || self.query.step_s.is_none() || days.contains(&day_of(day_s))
    }
}

impl UsageSum {
    fn add(&mut self, query: &ReportQuery, names: &UsageNames, hour_s: u64, counts: &UsageCounts) {
        self.counts.add(counts);
        if hour_s >= self.named_s {
            self.named_s = hour_s;
            if query.by_consumer {
                self.names.username.clone_from(&names.username);
                self.names.custom_id.clone_from(&names.custom_id);
            }
            if query.by_service {
                self.names.service.clone_from(&names.service);
            }
        }
    }
}

fn start_of(id: PartId) -> u64 {
    u64::from(id.day) * DAY_S
}
