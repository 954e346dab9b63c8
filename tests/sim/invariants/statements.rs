//! The invariants of statements: they have the units of the report and the last terms, and a final row never changes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use tidegate_counters::usage::context::{LimitPeriod, LimitTerms};
use tidegate_counters::usage::entry::DAY_S;
use tidegate_limits::counter::{Counters, Window};
use tidegate_limits::usage::message::PartVersion;
use tidegate_limits::usage::report::ReportQuery;
use tidegate_limits::usage::statements::{Statement, StatementSheet};
use tidegate_limits::usage::terms::{PlanCustomer, PlanSource};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::oracle::Invariant;

/// Number of rows on a page.
const PAGE_ROWS: usize = 2;
/// Time in ms before the end of a period in which every running process is polled.
const LAST_MS: u64 = 1_000;

thread_local! {
    /// Number of final rows that a test's runs have read again, which shows that their invariant had something to
    /// check.
    pub static COMPARED_ROWS: Cell<usize> = const { Cell::new(0) };
}

/// The included and the credited units.
type Allowance = (u64, u64);

#[derive(Default)]
pub struct StatementRecord {
    /// The first final rows of each period, and the parts that they were made from.
    finals: BTreeMap<LimitPeriod, (Vec<Statement>, Vec<PartVersion>)>,
    /// What each process that ran at the end of a period had then, by the id of its parts.
    at_end: BTreeMap<LimitPeriod, BTreeMap<u64, Allowance>>,
}

/// The limit of each customer.
struct Limits([u64; Customer::ALL.len()]);

impl PlanSource for Limits {
    fn identity(&self) -> usize {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(self.0) as usize
    }

    fn list(&self, _: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms)) {
        for (customer, limit) in Customer::ALL.into_iter().zip(self.0) {
            if let Some(terms) = customer.terms(limit, unix_s) {
                visit(PlanCustomer { id: customer.usage_key().consumer, ..PlanCustomer::default() }, terms);
            }
        }
    }

    fn subject(&self, counters: &Counters, _: Uuid, limit_name: &str) -> u64 {
        Customer::with_limit(limit_name).subject(counters).hash
    }
}

impl Customer {
    pub fn terms(self, limit: u64, unix_s: u64) -> Option<LimitTerms> {
        Some(LimitTerms::new(self.limit_period(unix_s)?, Some(&format!("plan of {limit}")), limit))
    }

    /// Each customer has a limit with its own name.
    fn limit_period(self, unix_s: u64) -> Option<LimitPeriod> {
        let period = || LimitPeriod::new(&format!("{self:?}"), Window::at(self.period(), unix_s));
        LimitPeriod::has_statements(self.period()).then(period)
    }

    fn with_limit(name: &str) -> Self {
        Self::ALL.into_iter().find(|it| format!("{it:?}") == name).unwrap()
    }
}

impl LimitCluster {
    /// Passes the plans to the persister, and checks the statements that are ready.
    pub fn poll_statements(&mut self, node: usize) {
        let now_ms = self.now_ms();
        let (process, now) = self.enter(node);
        if !process.is_serving() {
            return;
        }
        let limits = Limits(Customer::ALL.map(|it| process.plan(it).limit));
        let persister = &mut process.metering.persister;
        persister.set_plans(Arc::new(limits), now);

        let waiting = &mut process.metering.statements;
        let ready = Vec::from_iter(
            waiting.extract_if(.., |(limit_ms, _, it)| *limit_ms <= now_ms || persister.is_refreshed(it)),
        );
        for sheet in
            Vec::from_iter(ready.iter().map(|(_, at_s, refresh)| persister.statements(refresh, *at_s..=*at_s, now)))
        {
            self.check_sheet(node, sheet);
        }
        if (now.cluster_ms + LAST_MS) % (DAY_S * 1_000) < LAST_MS {
            self.note_last_terms(node, now.cluster_ms / 1_000);
        }
    }

    fn allowance(&self, node: usize, customer: Customer) -> Allowance {
        (self.process(node).plan(customer).limit, self.credited(node, customer).on_node(None))
    }

    fn note_last_terms(&mut self, node: usize, now_s: u64) {
        let (name, incarnation) = (&self.world.nodes[node].name, self.process(node).incarnation);
        let id = tidegate_limits::checkpoint::CountingProcess::id_of(name, incarnation);
        for customer in Customer::ALL {
            if let Some(period) = customer.limit_period(now_s).filter(|period| period.end_s <= now_s + 1) {
                let allowance = self.allowance(node, customer);
                self.invoices.statements.at_end.entry(period).or_default().insert(id, allowance);
            }
        }
    }

    fn check_sheet(&mut self, node: usize, mut sheet: StatementSheet) {
        let (mut all, mut after) = sheet.page(None, None, PAGE_ROWS).unwrap();
        while after.is_some() {
            let (rows, next) = sheet.page(None, after.as_ref(), PAGE_ROWS).unwrap();
            all.extend(rows);
            after = next;
        }

        let now_s = self.now(node).cluster_ms / 1_000;
        for (period, standing) in sheet.periods.clone() {
            let rows = Vec::from_iter(all.iter().filter(|row| row.period == period).cloned());
            sheet.usage.range = period.start_s..period.end_s;
            self.check_used(node, &sheet, &period, &rows);
            if standing.is_final {
                self.check_last_terms(node, &sheet, &period, &rows);
                self.check_unchanged(node, &sheet, period, rows);
            } else if self.invoices.expects.1 && (period.start_s..period.end_s).contains(&now_s) {
                let customer = Customer::with_limit(&period.name);
                let present = self.running().into_iter().map(|it| self.allowance(it, customer)).collect();
                self.check_terms(node, &rows, &present);
            }
        }
    }

    /// Reports are compared with what was served.
    fn check_used(&mut self, node: usize, sheet: &StatementSheet, period: &LimitPeriod, rows: &[Statement]) {
        let query = ReportQuery { by_consumer: true, by_credential: true, ..ReportQuery::default() };
        let credential = Customer::with_limit(&period.name).usage_key().credential;
        let report = sheet.usage.page(&query, None, usize::MAX).unwrap();
        let units =
            report.iter().find(|(group, _)| group.credential == credential).map_or(0, |(_, it)| it.counts.units);
        let is_true = rows.len() <= 1 && rows.first().map_or(0, |row| row.used) == units;
        self.oracle
            .require(is_true, Invariant::StatementsAreTrue, || format!("node {node} reports {units} for {rows:?}"));
    }

    fn check_last_terms(&mut self, node: usize, sheet: &StatementSheet, period: &LimitPeriod, rows: &[Statement]) {
        let Some(at_end) = self.invoices.statements.at_end.get(period) else { return };
        let has_parts = at_end.keys().all(|id| sheet.usage.versions().iter().any(|part| part.process == *id));
        if has_parts && sheet.periods[period].missing.is_empty() && !self.invoices.has_late_requests {
            self.check_terms(node, rows, &at_end.values().copied().collect());
        }
    }

    /// Nodes that are cut off from each other may have different terms.
    fn check_terms(&mut self, node: usize, rows: &[Statement], expected: &BTreeSet<Allowance>) {
        let is_true = |row: &Statement| {
            expected.contains(&(row.included, row.credited)) && row.plan == Some(format!("plan of {}", row.included))
        };
        let text = || format!("node {node} has {rows:?}, and the nodes allow {expected:?}");
        self.oracle.require(rows.iter().all(is_true), Invariant::StatementsAreTrue, text);
    }

    fn check_unchanged(&mut self, node: usize, sheet: &StatementSheet, period: LimitPeriod, rows: Vec<Statement>) {
        let strangers = self.strangers(node);
        self.invoices.strangers.extend(strangers);
        let parts = sheet.usage.versions();
        let Some((first, first_parts)) = self.invoices.statements.finals.get(&period) else {
            self.invoices.statements.finals.insert(period, (rows, parts));
            return;
        };

        // `Invariant::NothingLost` decides whether a part may be gone.
        let is_kept = |old: &PartVersion| parts.iter().any(|new| new.id() == old.id() && new.version >= old.version);
        if first_parts.iter().all(is_kept) && !self.invoices.may_final_usage_grow() {
            COMPARED_ROWS.set(COMPARED_ROWS.get() + first.len());
            self.oracle.require(rows == *first, Invariant::FinalNeverChanges, || {
                format!("node {node}: {first:?} is {rows:?}")
            });
        }
    }
}
