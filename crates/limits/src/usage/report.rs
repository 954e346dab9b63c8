//! Builds usage reports: sums the lines of a period into rows, grouped as the query asks, one page at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::usage::head::{PartDetails, PartId, PartRank};
use crate::usage::month_sums::MonthSums;
pub use crate::usage::reading::UsagePeriod;
use crate::usage::reading::{ListedPart, OpenPage};
use crate::usage::statements::StatementSheet;
use tidegate_counters::usage::day_of;
use tidegate_counters::usage::entry::{DAY_S, HOUR_S, UsageCounts, UsageNames};
use tidegate_counters::usage::line::{UsageDoubts, UsageLine, UsageTotals};

/// The interface through which the Admin API reads and manages the cluster's usage.
pub trait UsageArchive: Send + Sync {
    /// Fetches new usage from the peers and the database, and returns the usage between two Unix times in seconds.
    /// `None` if the node is stopping, or its disk hangs.
    fn period(self: Arc<Self>, period: Range<u64>) -> Awaited<Option<UsagePeriod>>;

    /// Like `period`, for the statements of the periods that contain any of these Unix times in seconds.
    fn statements(self: Arc<Self>, _times: RangeInclusive<u64>) -> Awaited<Option<StatementSheet>> {
        Box::pin(async { None })
    }

    /// Erases the names of customers from the usage on all nodes and in the database. Returns whether the erasure is
    /// recorded on this node's disk.
    fn erase(self: Arc<Self>, _customers: Vec<Uuid>) -> Awaited<bool> {
        Box::pin(async { false })
    }

    /// Returns the customers whose names are erased.
    fn erased(self: Arc<Self>) -> Awaited<Vec<Uuid>> {
        Box::pin(async { Vec::new() })
    }

    /// Whether the stored usage has a part from a process of this node id.
    fn has_node(self: Arc<Self>, node_id: String) -> Awaited<bool>;

    /// Records that an operator has removed a node, so that no period waits for it.
    fn remove_node(self: Arc<Self>, node_id: String) -> Awaited<()>;
}

pub type Awaited<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// How the rows of a report are grouped, and which usage they include.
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

/// A `ReportQuery`, extended with grouping and filtering by route, a filter for several consumers, and a team's scope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportSelection {
    pub query: ReportQuery,
    pub by_route: bool,
    pub route: Option<Uuid>,
    /// If set, only these consumers are included. `query.consumer` is ignored in favour of this field.
    pub consumers: Option<BTreeSet<Uuid>>,
    /// `None`: the usage of all routes and services.
    pub scope: Option<UsageScope>,
}

/// The usage that one team may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageScope {
    /// For each route that currently exists, whether it belongs to the team.
    pub routes: BTreeMap<Uuid, bool>,
    /// The services of the team. Usage of a route that is not in `routes` is visible if its service is listed here.
    pub services: BTreeSet<Uuid>,
}

/// The key by which the rows of a report are grouped and sorted: a `UsageGroup` and a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReportPlace {
    #[serde(flatten)]
    pub group: UsageGroup,
    #[serde(default)]
    pub route: Uuid,
}

/// The values by which a report groups and sorts a row. Fields that the query does not group by are nil, 0 or empty.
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
    /// The consumer and service names from the row's last hour with requests. Only set if the query groups by that
    /// entity.
    pub names: UsageNames,
    pub counts: UsageCounts,
    pub doubts: UsageDoubts,
    pub route_name: Option<String>,
    named_s: u64,
}

struct ReportPage<'a> {
    selection: &'a ReportSelection,
    after: Option<&'a ReportPlace>,
    size: usize,
    sums: BTreeMap<ReportPlace, UsageSum>,
    /// The start of the day that is being read, and the report's range rounded down to the times at which that day's
    /// part splits its totals. Unix seconds.
    day_s: u64,
    range: Range<u64>,
    /// The row key of the current line. It is reused, so that the region is not cloned for each line.
    place: ReportPlace,
}

/// Adds all lines of one part to the sums of a month.
struct MonthPage<'a> {
    sums: &'a mut MonthSums,
    day: u32,
    /// The rank of the version of the part that was actually read.
    rank: PartRank,
}

impl UsageScope {
    fn contains(&self, route: Uuid, service: Uuid) -> bool {
        self.routes.get(&route).copied().unwrap_or_else(|| self.services.contains(&service))
    }
}

impl From<ReportQuery> for ReportSelection {
    fn from(query: ReportQuery) -> Self {
        Self { query, consumers: query.consumer.map(|id| [id].into()), ..Self::default() }
    }
}

impl UsagePeriod {
    /// Returns the start, in Unix seconds, of the last day for which the query needs hourly totals that were already
    /// summed up (folded); `None` if the query can be answered.
    pub fn folded_day(&self, query: &ReportQuery) -> Option<u64> {
        let mut folded = self.parts.iter().filter(|part| part.is_folded);
        folded.rfind(|part| self.needs_hours(query, part.id, &part.details)).map(|part| part.id.start_s())
    }

    /// Returns the first `size` rows whose keys follow `after`.
    pub fn rows(
        &self,
        selection: &ReportSelection,
        after: Option<&ReportPlace>,
        size: usize,
    ) -> Result<BTreeMap<ReportPlace, UsageSum>, String> {
        let by_day = ReportQuery { step_s: Some(DAY_S), ..ReportQuery::default() };
        if *selection == ReportSelection::from(by_day) && self.has_month_sums() {
            let rows = self.sum_month()?.days.into_iter().map(row_of_day);
            return Ok(rows.filter(|(place, _)| after.is_none_or(|after| place > after)).take(size).collect());
        }

        let place = ReportPlace::default();
        let mut page = ReportPage { selection, after, size, sums: BTreeMap::new(), day_s: 0, range: 0..0, place };
        for part in &self.parts {
            if !page.may_have_day(part.id.day) {
                continue;
            }
            page.day_s = part.id.start_s();
            page.range = part.details.floor(self.range.start)..part.details.floor(self.range.end);
            if selection.query.by_region {
                page.place.group.region.clone_from(&part.region);
            }
            let folded = self.fill(part, &mut page)?;
            if folded.is_some_and(|details| self.needs_hours(&selection.query, part.id, &details)) {
                return Err(format!("the hours of {} were just folded into its day: ask again", part.id.date()));
            }
        }
        Ok(page.sums)
    }

    /// Narrows `selection`, keeping at least its `size` largest rows, ranked by units and then by requests. The result
    /// is small only if the cached sums of a month cover the selection.
    #[doc(hidden)]
    pub fn narrow_to_largest(&self, selection: &ReportSelection, size: usize) -> Result<ReportSelection, String> {
        let by_consumer = ReportQuery { by_consumer: true, ..ReportQuery::default() };
        let mut narrowed = selection.clone();
        if *selection == ReportSelection::from(by_consumer) && self.has_month_sums() {
            narrowed.consumers = self.sum_month()?.largest(size);
        }
        Ok(narrowed)
    }

    /// Whether the cache of month sums is used: the period must consist of 28 to 31 whole days. Other periods would
    /// only displace the cached month.
    fn has_month_sums(&self) -> bool {
        let Range { start, end } = self.range;
        start.is_multiple_of(DAY_S)
            && end.is_multiple_of(DAY_S)
            && (28..=31).contains(&(end.saturating_sub(start) / DAY_S))
    }

    /// Returns the sums of all parts. Reads only the parts that may still grow, and the parts that the cache lacks.
    fn sum_month(&self) -> Result<MonthSums, String> {
        let (past, open) = self.parts.split_at(self.parts.partition_point(|part| part.id.day < self.first_open_day));
        let ranks = BTreeMap::from_iter(past.iter().map(|part| (part.id, part.rank())));

        let mut kept = self.month_sums.locked();
        // Take the sums out of the cache, so that an error leaves it empty, and not with a half-added part.
        let mut sums = std::mem::take(&mut *kept);
        if sums.parts.iter().any(|(id, rank)| ranks.get(id) != Some(rank)) {
            sums = MonthSums::default();
        }
        self.add_missing(past, &mut sums)?;
        *kept = sums.clone();
        drop(kept);

        self.add_missing(open, &mut sums)?;
        Ok(sums)
    }

    fn add_missing(&self, parts: &[ListedPart], sums: &mut MonthSums) -> Result<(), String> {
        for part in parts {
            if !sums.parts.contains_key(&part.id) {
                let mut page = MonthPage { sums: &mut *sums, day: part.id.day, rank: part.rank() };
                self.fill(part, &mut page)?;
                page.sums.parts.insert(part.id, page.rank);
            }
        }
        Ok(())
    }

    fn needs_hours(&self, query: &ReportQuery, id: PartId, details: &PartDetails) -> bool {
        let is_uncut = |bound_s: u64| day_of(bound_s) == id.day && !details.day_cuts().has(details.floor(bound_s));
        query.step_s == Some(HOUR_S) || is_uncut(self.range.start) || is_uncut(self.range.end)
    }
}

impl OpenPage for ReportPage<'_> {
    fn consumers(&self) -> (Option<&BTreeSet<Uuid>>, Uuid) {
        (self.selection.consumers.as_ref(), self.after.map(|after| after.group.consumer).unwrap_or_default())
    }

    fn last_consumer(&self) -> Option<Uuid> {
        self.last().filter(|_| self.selection.query.by_consumer).map(|last| last.group.consumer)
    }

    fn add(&mut self, line: &UsageLine) {
        let ReportSelection { query, by_route, route, scope, .. } = self.selection;
        let own_route = || line.context.as_ref().and_then(|context| context.route()).unwrap_or_default();
        if query.service.is_some_and(|id| id != line.key.service) || route.is_some_and(|id| id != own_route()) {
            return;
        }
        if scope.as_ref().is_some_and(|scope| !scope.contains(own_route(), line.key.service)) {
            return;
        }
        let pick = |is_picked: bool, id: Uuid| if is_picked { id } else { Uuid::nil() };
        self.place.group.consumer = pick(query.by_consumer, line.key.consumer);
        self.place.group.credential = pick(query.by_credential, line.key.credential);
        self.place.group.service = pick(query.by_service, line.key.service);
        self.place.route = if *by_route { own_route() } else { Uuid::nil() };

        for (start_s, totals) in line.totals(self.day_s) {
            self.place.group.start_s = query.step_s.map_or(0, |step_s| start_s - start_s % step_s);
            let place = &self.place;
            let is_outside = self.after.is_some_and(|after| place <= after) || self.last().is_some_and(|it| place > it);
            if is_outside || !self.range.contains(&start_s) {
                continue;
            }
            match self.sums.get_mut(place) {
                Some(sum) => sum.add(self.selection, line, start_s, totals),
                None => self.sums.entry(place.clone()).or_default().add(self.selection, line, start_s, totals),
            }
            if self.sums.len() > self.size {
                self.sums.pop_last();
            }
        }
    }
}

impl OpenPage for MonthPage<'_> {
    fn consumers(&self) -> (Option<&BTreeSet<Uuid>>, Uuid) {
        (None, Uuid::nil())
    }

    fn last_consumer(&self) -> Option<Uuid> {
        None
    }

    fn add(&mut self, line: &UsageLine) {
        self.sums.add(self.day, line);
    }

    fn end_file(&mut self, rank: PartRank) {
        self.rank = rank;
    }
}

impl ReportPage<'_> {
    /// Returns the position of the last row if the page is full.
    fn last(&self) -> Option<&ReportPlace> {
        self.sums.last_key_value().filter(|_| self.sums.len() >= self.size).map(|(place, _)| place)
    }

    /// Whether usage of `day` can fall on this page. Unless rows are grouped by consumer, they are sorted by time
    /// first, so days outside the page can be skipped.
    fn may_have_day(&self, day: u32) -> bool {
        let query = &self.selection.query;
        let day_at = |place: &ReportPlace| day_of(place.group.start_s);
        let days = self.after.map_or(0, day_at)..=self.last().map_or(u32::MAX, day_at);
        query.by_consumer || query.step_s.is_none() || days.contains(&day)
    }
}

impl UsageSum {
    fn add(&mut self, selection: &ReportSelection, line: &UsageLine, start_s: u64, totals: &UsageTotals) {
        self.counts.add(&totals.counts);
        self.doubts.add(&totals.doubts);
        if start_s < self.named_s {
            return;
        }

        self.named_s = start_s;
        if selection.query.by_consumer {
            self.names.username.clone_from(&line.names.username);
            self.names.custom_id.clone_from(&line.names.custom_id);
        }
        if selection.query.by_service {
            self.names.service.clone_from(&line.names.service);
        }
        if let Some(context) = line.context.as_ref().filter(|_| selection.by_route) {
            self.route_name.clone_from(&context.route_name);
        }
    }
}

fn row_of_day((day, UsageTotals { counts, doubts }): (u32, UsageTotals)) -> (ReportPlace, UsageSum) {
    let group = UsageGroup { start_s: u64::from(day) * DAY_S, ..UsageGroup::default() };
    (ReportPlace { group, route: Uuid::nil() }, UsageSum { counts, doubts, ..UsageSum::default() })
}
