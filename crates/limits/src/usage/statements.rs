//! Statements: for each customer and each limit of a day and longer, what a period included and what was used of it.
//!
//! A row depends only on the parts of its period, and not on their order. So it is the same on all nodes, and never
//! changes once those parts are final. The view `usage_statements` in PostgreSQL follows the same rules, but lacks
//! `earlier_plans`.
//!
//! Two kinds of lines contribute. Lines of requests have the units used and the *terms* (plan and included units) under
//! which they were admitted. *Notes* have no usage, and record the configured terms and the credits (`usage::terms`).

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::usage::finality::UsageStanding;
use crate::usage::reading::{ListedPart, OpenPage, UsagePeriod};
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms};
use tidegate_counters::usage::entry::{HOUR_S, add_to};
use tidegate_counters::usage::line::UsageLine;
use tidegate_counters::usage::{day_of, hour_of};

/// Length in seconds of the longest calendar day: the one on which daylight saving time ends.
const LONGEST_DAY_S: u64 = 25 * HOUR_S;

/// The periods for which statements are requested, and the usage recorded in them.
#[non_exhaustive]
pub struct StatementSheet {
    /// The periods that get rows, each with its finality. A caller may remove periods to filter the rows.
    pub periods: BTreeMap<LimitPeriod, UsageStanding>,
    pub usage: UsagePeriod,
}

/// The sort key of a statement: its customer and its period.
pub type StatementPlace = (Uuid, LimitPeriod);

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statement {
    pub customer: Uuid,
    pub period: LimitPeriod,
    /// The last names that were recorded in the period.
    pub username: Option<String>,
    pub custom_id: Option<String>,
    pub plan: Option<String>,
    /// The other plans that the customer had in the period. The plan that applied last comes last.
    pub earlier_plans: Vec<String>,
    pub included: u64,
    pub credited: u64,
    pub used: u64,
}

struct StatementPage<'a> {
    sheet: &'a StatementSheet,
    customers: Option<&'a BTreeSet<Uuid>>,
    after: Option<(Uuid, &'a LimitPeriod)>,
    size: usize,
    rows: BTreeMap<(Uuid, &'a LimitPeriod), OpenStatement>,
    /// Set during the second pass, to the part being read. That pass adds the lines that a release without statements
    /// has recorded or copied. They name no limit, so they count in every row of their customer whose period covers
    /// their hour.
    earlier_release: Option<&'a ListedPart>,
}

/// A row whose lines are still being added. Each field that keeps a latest value begins with the time of that value's
/// line, so that `max` picks the later one.
#[derive(Default)]
struct OpenStatement {
    names: (u64, Option<String>, Option<String>),
    /// The terms of the latest request, and of the latest note in which the customer had this limit in the
    /// configuration.
    requested: Option<DatedTerms>,
    configured: Option<DatedTerms>,
    /// From the latest note: its time, the credits, and whether the customer had this limit in the configuration.
    noted: (u64, u64, bool),
    plans: PlanHistory,
    used: u64,
}

/// The plans that the lines of one row name.
#[derive(Default)]
struct PlanHistory {
    /// The time and the plan of the latest note dated before the period. Older notes are ignored: a node with an
    /// outdated configuration may have written one about a plan that had already ended.
    at_start: (u64, Option<String>),
    /// For each plan, the time of its last line within the period.
    last_ms: BTreeMap<String, u64>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DatedTerms {
    as_of_ms: u64,
    included: u64,
    plan: Option<String>,
    is_unlisted: bool,
}

impl StatementSheet {
    /// Returns up to `size` rows after the position `after`, and the position after which further rows may follow.
    /// Blocks.
    pub fn page(
        &self,
        customers: Option<&BTreeSet<Uuid>>,
        after: Option<&StatementPlace>,
        size: usize,
    ) -> Result<(Vec<Statement>, Option<StatementPlace>), String> {
        let after = after.map(|(customer, period)| (*customer, period));
        let rows = BTreeMap::new();
        let mut page = StatementPage { sheet: self, customers, after, size, rows, earlier_release: None };
        for part in self.parts() {
            self.usage.fill(part, &mut page)?;
        }
        for part in self.parts().filter(|part| !part.details.are_complete) {
            page.earlier_release = Some(part);
            self.usage.fill(part, &mut page)?;
        }

        let last = page.last().map(|(customer, period)| (customer, period.clone()));
        Ok((page.rows.into_iter().filter_map(|((customer, period), row)| row.finish(customer, period)).collect(), last))
    }

    /// Whether a release without statements has recorded some days of the periods.
    pub fn has_earlier_release(&self) -> bool {
        self.parts().any(|part| !part.details.are_complete)
    }

    /// Returns the time at which recording began (Unix ms) if that is after the start of one of the periods, whose
    /// statements are then incomplete. `None` if recording began earlier, or the cluster has older usage.
    pub fn recorded_since_ms(&self) -> Option<u64> {
        let first_day = self.parts().map(|part| part.id.day).min()?;
        let has_older_usage = self.parts().any(|part| part.details.first_day.is_some_and(|day| day < first_day));
        let since_ms = self.parts().map(|part| part.incarnation).min()?;
        let began_earlier = self.periods.keys().any(|period| period.start_s < since_ms / 1_000);
        (began_earlier && !has_older_usage).then_some(since_ms)
    }

    fn parts(&self) -> impl Iterator<Item = &ListedPart> {
        let first = self.periods.keys().map(|period| day_of(period.start_s)).min().unwrap_or(u32::MAX);
        let last = self.periods.keys().map(|period| day_of(period.end_s - 1)).max().unwrap_or(0);
        self.usage.parts.iter().filter(move |part| (first..=last).contains(&part.id.day))
    }
}

impl Statement {
    pub fn excess(&self) -> u64 {
        self.used.saturating_sub(self.included).saturating_sub(self.credited)
    }
}

impl OpenPage for StatementPage<'_> {
    fn consumers(&self) -> (Option<&BTreeSet<Uuid>>, Uuid) {
        (self.customers, self.after.map(|(customer, _)| customer).unwrap_or_default())
    }

    fn last_consumer(&self) -> Option<Uuid> {
        self.last().map(|(last, _)| last)
    }

    fn add(&mut self, line: &UsageLine) {
        match self.earlier_release {
            Some(part) if line.context.is_none() => self.add_by_time(line, part),
            None if !line.key.consumer.is_nil() => self.add_by_terms(line),
            Some(_) | None => {}
        }
    }
}

impl<'a> StatementPage<'a> {
    /// Returns the position of the last row if the page is full.
    fn last(&self) -> Option<(Uuid, &'a LimitPeriod)> {
        self.rows.last_key_value().filter(|_| self.rows.len() >= self.size).map(|(place, _)| *place)
    }

    fn add_by_terms(&mut self, line: &UsageLine) {
        for terms in line.limits() {
            let Some((period, _)) = self.sheet.periods.get_key_value(&terms.period) else { continue };
            let place = (line.key.consumer, period);
            if self.after.is_some_and(|after| place <= after) || self.last().is_some_and(|last| place > last) {
                continue;
            }
            self.rows.entry(place).or_default().add(line, terms);
            if self.rows.len() > self.size {
                self.rows.pop_last();
            }
        }
    }

    fn add_by_time(&mut self, line: &UsageLine, part: &ListedPart) {
        let periods = self.sheet.periods.keys();
        let Some((first, last)) = periods.clone().next().zip(periods.last()) else { return };
        for ((_, period), row) in self.rows.range_mut((line.key.consumer, first)..=(line.key.consumer, last)) {
            let hours = hour_of(period.start_s)..hour_of(period.end_s);
            for (_, totals) in line.totals(part.id.start_s()).filter(|(start_s, _)| hours.contains(start_s)) {
                add_to(&mut row.used, totals.counts.units);
            }
        }
    }
}

impl OpenStatement {
    fn add(&mut self, line: &UsageLine, terms: &LimitTerms) {
        let UsageLine { as_of_ms, ref names, .. } = *line;
        if as_of_ms >= self.names.0 && (names.username.is_some() || names.custom_id.is_some()) {
            self.names = (as_of_ms, names.username.clone(), names.custom_id.clone());
        }

        let LimitTerms { included, credited, is_unlisted, .. } = *terms;
        let dated = Some(DatedTerms { as_of_ms, included, plan: terms.plan.clone(), is_unlisted });
        if line.is_note() {
            self.noted = self.noted.max((as_of_ms, credited, !is_unlisted));
            self.configured = self.configured.take().max(dated.filter(|_| !is_unlisted));
        } else {
            self.requested = self.requested.take().max(dated);
        }

        self.plans.add(line, terms);
        for (_, totals) in &line.hours {
            add_to(&mut self.used, totals.counts.units);
        }
    }

    /// Returns the finished row. A row without requests or credits is dropped (`None`) if its period is a day, or if
    /// the customer no longer has the limit and had it through no plan.
    fn finish(self, customer: Uuid, period: &LimitPeriod) -> Option<Statement> {
        let Self { names: (_, username, custom_id), noted: (_, credited, is_listed), used, .. } = self;
        let mut earlier_plans = self.plans.into_names();
        let is_idle = used == 0 && credited == 0 && self.requested.is_none();
        let is_day = period.end_s - period.start_s <= LONGEST_DAY_S;
        if is_idle && (is_day || !is_listed && earlier_plans.is_empty()) {
            return None;
        }

        let (plan, included) = if is_idle && !is_listed {
            // The customer has left without using the plan. A job that invoices by `plan` must not charge for it.
            (None, 0)
        } else {
            let is_from_token = self.requested.as_ref().is_some_and(|terms| terms.is_unlisted);
            let terms = self.configured.filter(|_| !is_from_token).or(self.requested)?;
            (terms.plan, terms.included)
        };
        earlier_plans.retain(|name| Some(name) != plan.as_ref());
        let period = period.clone();
        Some(Statement { customer, period, username, custom_id, plan, earlier_plans, included, credited, used })
    }
}

impl PlanHistory {
    fn add(&mut self, line: &UsageLine, terms: &LimitTerms) {
        let as_of_ms = line.as_of_ms;
        if as_of_ms / 1_000 < terms.period.start_s {
            if line.is_note() {
                self.at_start = std::mem::take(&mut self.at_start).max((as_of_ms, terms.plan.clone()));
            }
        } else if let Some(plan) = &terms.plan {
            let last_ms = self.last_ms.entry(plan.clone()).or_default();
            *last_ms = as_of_ms.max(*last_ms);
        }
    }

    /// Returns each plan once, in the order of their last lines.
    fn into_names(mut self) -> Vec<String> {
        if let (as_of_ms, Some(plan)) = self.at_start {
            self.last_ms.entry(plan).or_insert(as_of_ms);
        }
        let by_time = BTreeSet::from_iter(self.last_ms.into_iter().map(|(plan, last_ms)| (last_ms, plan)));
        by_time.into_iter().map(|(_, plan)| plan).collect()
    }
}
