//! The invariants of reports: they have what was served, and a final one never changes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use tidegate_counters::usage::entry::{DAY_S, HOUR_S, UsageCounts};
use tidegate_limits::counter::{Consistency, Period, Window};
use tidegate_limits::usage::report::{ReportQuery, UsageGroup, UsagePeriod};

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::moves::REGIONS;
use crate::invariants::oracle::{Admission, Decision, Holder, Invariant, REPORT_MS};
use crate::invariants::statements::StatementRecord;

/// Number of rows on a page.
const PAGE_ROWS: usize = 7;
/// Time in ms for which a node that is no deputy may lack the usage of a peer, unless a report asks for it.
const ANNOUNCEMENT_MS: u64 = 120_000;

thread_local! {
    /// Number of rows in the final reports of a test's runs, which shows that their invariant had something to check.
    pub static FINAL_ROWS: Cell<usize> = const { Cell::new(0) };
}

/// Requests, refused ones and units, by group.
type Rows = BTreeMap<UsageGroup, [u64; 3]>;

#[derive(Default)]
pub struct Invoices {
    pub is_metered: bool,
    /// Unix time in seconds of the day before the start.
    pub first_s: u64,
    /// Whether requests may count in a later hour than their own, because a clock has jumped or a node was suspended.
    pub has_late_requests: bool,
    /// Whether a backup may bring usage back that had no other copy.
    pub has_backups: bool,
    /// The node and the incarnation of each process that has counted, by its number.
    processes: BTreeMap<usize, (String, u64)>,
    /// The processes of which the node of a final report had never heard.
    pub strangers: BTreeSet<usize>,
    /// The first final report of each period, by its end.
    finals: BTreeMap<u64, Rows>,
    /// Whether the reports that end now have to be complete, and final.
    pub expects: (bool, bool),
    /// Time in ms, beyond `REPORT_MS`, after which a complete report has a request.
    delay_ms: u64,
    pub statements: StatementRecord,
    /// Bytes of the questions and answers about usage between nodes.
    pub peer_bytes: u64,
}

impl Invoices {
    pub fn metered(start_ms: u64) -> Self {
        Self { is_metered: true, first_s: (start_ms / 1_000 / DAY_S - 1) * DAY_S, ..Self::default() }
    }

    /// The exceptions that the manual names.
    pub fn may_final_usage_grow(&self) -> bool {
        self.has_backups || self.has_late_requests || !self.strangers.is_empty()
    }
}

impl LimitCluster {
    /// Records a request that was admitted or refused at this cluster time, and is settled now.
    pub fn note_usage(&mut self, node: usize, customer: Customer, cluster_ms: u64, counts: UsageCounts) {
        let (process, window) = (self.process(node), Window::at(Period::Hour.into(), cluster_ms / 1_000));
        let (id, identity) = (process.id, (self.world.nodes[node].name.clone(), process.incarnation));
        let mut plan = customer.first_plan();
        plan.consistency = Consistency::Cluster;
        let decision = Decision { customer, window, plan, key: [0; 16], process: id, node, at_ms: self.true_ms() };
        self.invoices.processes.insert(id, identity);
        match self.oracle.metered.last_mut().filter(|(last, _)| last.decision == decision) {
            Some((_, total)) => total.add(&counts),
            None => {
                let holders = [Holder::Process(id)].into();
                self.oracle.metered.push((Admission { decision, count: 1, is_shared: true, holders }, counts));
            }
        }
    }

    /// Asks a region for the hours that have ended.
    pub fn report(&mut self, region: usize) {
        if let Some(node) = self.serving(region) {
            self.begin_report(node, self.now(node).cluster_ms / 1_000 / HOUR_S * HOUR_S);
        }
    }

    /// Whether each node is a deputy of all others, and so gets their usage at once.
    fn are_all_deputies(&self) -> bool {
        self.used_regions <= 3
    }

    /// Records that peers owe no copy of the usage that a running process has not announced yet. `usage_traffic` checks
    /// that its deputies have one.
    pub fn excuse_unannounced_usage(&mut self) {
        if self.are_all_deputies() {
            return;
        }
        let since_ms = self.true_ms().saturating_sub(ANNOUNCEMENT_MS + REPORT_MS);
        for (Admission { decision, holders, .. }, _) in &mut self.oracle.metered {
            let runs = self.processes[decision.node].as_ref().is_some_and(|process| process.id == decision.process);
            if runs && decision.at_ms > since_ms {
                let owing = [Holder::Process(decision.process), Holder::Disk(decision.node), Holder::Database];
                holders.retain(|holder| owing.contains(holder));
            }
        }
    }

    /// Checks that each node of a calm cluster has all usage on its disk, without asking for it.
    pub fn check_usage(&mut self) {
        self.invoices.expects = (true, false);
        self.invoices.delay_ms = if self.are_all_deputies() { 0 } else { ANNOUNCEMENT_MS };
        for node in self.running().into_iter().filter(|_| self.invoices.is_metered).collect::<Vec<_>>() {
            let (now, from_s) = (self.now(node), self.invoices.first_s);
            let persister = &self.process(node).metering.persister;
            let period = persister.period(&persister.unrefreshed(from_s..now.cluster_ms / 1_000 + DAY_S, now), now);
            self.check_invoice(node, &period);
        }
        self.invoices.delay_ms = 0;
        self.invoices.expects = (false, false);
    }

    /// Removes the nodes that are gone. Checks that reports have all usage, and that the earlier hours become final at all
    /// nodes.
    pub fn check_finality(&mut self) {
        let (first, to_s) = (self.running()[0], (self.true_ms() / 1_000 - 130) / HOUR_S * HOUR_S);
        for gone in (0..self.processes.len()).filter(|node| self.processes[*node].is_none()).collect::<Vec<_>>() {
            let name = self.world.nodes[gone].name.clone();
            if self.world.nodes[gone].incarnation > 0 {
                let (process, now) = self.enter(first);
                process.metering.persister.remove_node(&name, now);
            }
        }
        self.invoices.expects = (true, false);
        for node in self.running() {
            self.begin_report(node, to_s + DAY_S);
        }
        self.run_ms(REPORT_MS);
        self.invoices.expects = (true, true);
        self.running().into_iter().for_each(|node| self.begin_report(node, to_s));
        self.run_ms(REPORT_MS);
        self.invoices.expects = (false, false);
    }

    pub fn check_invoice(&mut self, node: usize, period: &UsagePeriod) {
        let (shown, standing, (is_calm, is_settled)) = (self.rows(period), &period.standing, self.invoices.expects);
        let served = self.served(period, |_| true);
        let extra = exceeding(&shown, &served);
        let is_exact = !self.invoices.has_late_requests || period.range.end > self.true_ms() / 1_000 + HOUR_S;
        self.oracle
            .require(extra.is_none() || !is_exact, Invariant::NeverTwice, || format!("node {node} reports {extra:?}"));
        self.oracle.require(standing.is_final || !is_settled, Invariant::AnswersAreTrue, || {
            format!("node {node}: {standing:?}")
        });

        let is_lost = |it: &Admission| {
            let (name, incarnation) = &self.invoices.processes[&it.decision.process];
            standing.missing.iter().any(|lost| (&lost.node_id, lost.started_ms) == (name, *incarnation))
        };
        let is_due = |it: &Admission| it.decision.at_ms + REPORT_MS + self.invoices.delay_ms <= self.true_ms();
        let is_owed = |it: &Admission| {
            let is_known = !self.invoices.strangers.contains(&it.decision.process);
            !it.holders.is_empty() && (is_calm && is_due(it) || standing.is_final && is_known && !is_lost(it))
        };
        let strangers = self.strangers(node).into_iter().filter(|_| standing.is_final).collect::<Vec<_>>();
        let owed = self.served(period, |it| is_owed(it) && (is_calm || !strangers.contains(&it.decision.process)));
        let lacking = exceeding(&owed, &shown).filter(|_| is_exact);
        self.oracle.require(lacking.is_none(), Invariant::NothingLost, || {
            format!("node {node} lacks {lacking:?} with {standing:?}")
        });

        self.invoices.strangers.extend(strangers);
        if let Some(first) = self.invoices.finals.get(&period.range.end) {
            let added = exceeding(&shown, first).filter(|_| !self.invoices.may_final_usage_grow());
            self.oracle
                .require(added.is_none(), Invariant::FinalNeverChanges, || format!("node {node} adds {added:?}"));
        } else if standing.is_final {
            FINAL_ROWS.set(FINAL_ROWS.get() + shown.len());
            self.invoices.finals.insert(period.range.end, shown);
        }
    }

    /// Returns the processes of which a node has neither a part nor a member: they have reached none of its copies.
    pub fn strangers(&self, node: usize) -> Vec<usize> {
        let (volume, view) = (self.volumes[node].lock().unwrap(), self.world.view(node));
        let is_known = |(name, incarnation): &(String, u64)| {
            let id = tidegate_limits::checkpoint::CountingProcess::id_of(name, *incarnation);
            volume.usage.keys().any(|part| part.process == id)
                || view.nodes.iter().any(|member| (&member.node_id, member.incarnation) == (name, *incarnation))
        };
        let running = self
            .running()
            .into_iter()
            .map(|it| (self.process(it).id, (self.world.nodes[it].name.clone(), self.process(it).incarnation)));
        self.invoices
            .processes
            .clone()
            .into_iter()
            .chain(running)
            .filter(|(_, it)| !is_known(it))
            .map(|(id, _)| id)
            .collect()
    }

    /// Reads all pages of a report.
    fn rows(&self, period: &UsagePeriod) -> Rows {
        let query = ReportQuery {
            by_consumer: true,
            by_credential: true,
            by_region: true,
            step_s: self.step_s(),
            ..ReportQuery::default()
        };
        let mut rows = Rows::new();
        loop {
            let page = period.page(&query, rows.last_key_value().map(|(group, _)| group), PAGE_ROWS).unwrap();
            let is_last = page.len() < PAGE_ROWS;
            rows.extend(
                page.into_iter().map(|(group, it)| (group, [it.counts.requests, it.counts.refused, it.counts.units])),
            );
            if is_last {
                return rows;
            }
        }
    }

    fn served(&self, period: &UsagePeriod, is_selected: impl Fn(&Admission) -> bool) -> Rows {
        let mut rows = Rows::new();
        for (it, counts) in
            self.oracle.metered.iter().filter(|(it, _)| period.range.contains(&it.decision.window.start_s()))
        {
            let (key, start_s) =
                (it.decision.customer.usage_key(), self.step_s().map_or(0, |_| it.decision.window.start_s()));
            let region = (it.decision.node % REGIONS).to_string();
            let group = UsageGroup {
                consumer: key.consumer,
                credential: key.credential,
                start_s,
                region,
                ..UsageGroup::default()
            };
            if is_selected(it) {
                let more = [counts.requests, counts.refused, counts.units];
                rows.entry(group).or_default().iter_mut().zip(more).for_each(|(total, more)| *total += more);
            }
        }
        rows
    }

    /// Reports are by hour, unless requests may be late or hours may be folded.
    fn step_s(&self) -> Option<u64> {
        (!self.invoices.has_late_requests).then_some(HOUR_S)
    }
}

/// Returns a row of `some` with a greater number than in `all`, and both numbers.
fn exceeding(some: &Rows, all: &Rows) -> Option<(UsageGroup, [u64; 3], [u64; 3])> {
    let rows = some.iter().map(|(group, counts)| (group.clone(), *counts, all.get(group).copied().unwrap_or_default()));
    rows.into_iter().find(|(_, counts, bounds)| counts.iter().zip(bounds).any(|(count, bound)| count > bound))
}
