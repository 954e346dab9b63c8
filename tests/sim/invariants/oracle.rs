//! The invariants, and the record of what was admitted against which they are checked.
//!
//! The oracle does not look at the copies that the nodes have. It follows the copies that they owe: after 5 s the own
//! disk, the connected peers and the database have a request, and after 15 s without faults everyone has.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_counters::usage::entry::UsageCounts;
use tidegate_limits::counter::consumption::credits::Credit;
use tidegate_limits::counter::{AnyWindow, Consistency, Verdict};

use crate::invariants::customers::{Customer, Plan};

/// Time in ms in which a node passes on what it has admitted, and in which all agree once the faults have ended.
pub const REPORT_MS: u64 = 5_000;
pub const CALM_MS: u64 = 15_000;
/// Time in ms for which a request may wait, and by which corrected clocks may differ.
const LATE_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// A counter never shows more than was admitted.
    NeverTwice,
    /// Every node shows all requests of long windows of which a copy was owed and not destroyed.
    NothingLost,
    /// A connected cluster does not refuse a client whose requests stay below its limit.
    BelowTheLimitMeansServed,
    StrictIsNeverExceeded,
    /// A strict counter loses at most a lease in a crash, and nothing in a regular stop.
    ACrashCostsLittle,
    /// All nodes show the same counts, credits and slots, and decide by them.
    AnswersAreTrue,
    /// A report of a final period never gains a request, and a final statement never changes.
    FinalNeverChanges,
    /// A statement has the units of the report, and the plan and the credits at the end of its period.
    StatementsAreTrue,
    /// What the others presuppose: a stop ends, and nodes without faults find each other.
    NodesStartAndStop,
}

#[derive(Debug)]
pub struct Violation {
    pub invariant: Invariant,
    pub text: String,
}

/// Where a count is kept: in a process with this number, on the disk of a node, or in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    Process(usize),
    Disk(usize),
    Database,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    pub customer: Customer,
    pub window: AnyWindow,
    pub plan: Plan,
    /// The key of the subject hash.
    pub key: [u8; 16],
    pub process: usize,
    pub node: usize,
    /// True time.
    pub at_ms: u64,
}

/// Admitted requests with the same decision.
pub struct Admission {
    pub decision: Decision,
    pub count: u64,
    pub holders: BTreeSet<Holder>,
    /// Whether all nodes owe them: the policy was `cluster`, or has become that.
    pub is_shared: bool,
}

/// A credit or reset that was stored.
pub struct Correction {
    pub customer: Customer,
    pub window: AnyWindow,
    pub credit: Credit,
    pub is_revoked: bool,
}

#[derive(Default)]
pub struct Oracle {
    pub admissions: Vec<Admission>,
    /// What `metering` has recorded. Its copies are owed like those of the admissions.
    pub metered: Vec<(Admission, UsageCounts)>,
    pub violation: Option<Violation>,
    /// True time until which the network, or a clock, was faulty.
    pub faulty_until_ms: u64,
    /// Whether a disk was copied or set back, or a clock was wrong when a node was lost: the proof of strict limits
    /// assumes otherwise.
    pub is_proof_void: bool,
    /// Whether a fault such as a lost disk may have cost a strict limit more than one lease for each crash.
    pub may_lack_permits: bool,
    pub crashes: u64,
    /// Number of starts with local counts of which another node or disk may have a copy.
    pub copied_local: u64,
    /// By node: the latest cluster time at which it has served. It does not reopen the windows that ended before.
    pub reached_ms: BTreeMap<usize, u64>,
    pub has_slots: bool,
    pub has_disk_failed: bool,
    pub has_database_failed: bool,
    /// The customers whose plan was changed, with the greatest limit.
    pub changed: BTreeMap<Customer, u64>,
    pub corrections: Vec<Correction>,
    /// The requests that a reclaim may have issued again, because no copy of their counts was owed.
    unreported: BTreeMap<(Customer, AnyWindow), u64>,
    /// True times of all requests.
    offered: BTreeMap<Customer, Vec<u64>>,
    processes: usize,
}

impl Oracle {
    pub fn require(&mut self, holds: bool, invariant: Invariant, text: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(Violation { invariant, text: text() });
        }
    }

    /// Returns the number of a process that starts with the disk of `node`.
    pub fn started(&mut self, node: usize) -> usize {
        let id = self.processes;
        self.processes += 1;
        self.copy(|it| it.holders.contains(&Holder::Disk(node)), &[Holder::Process(id)]);
        id
    }

    /// Records that copies of the selected admissions are owed. Only the node itself has those of a local limit.
    pub fn copy(&mut self, is_selected: impl Fn(&Admission) -> bool, holders: &[Holder]) {
        self.all_mut().filter(|it| is_selected(it)).for_each(|it| it.holders.extend(holders));
    }

    pub fn destroy(&mut self, holder: Holder) {
        self.all_mut().for_each(|admission| _ = admission.holders.remove(&holder));
    }

    /// Records which requests a reclaim by a node with this key of the subject hash need not know.
    pub fn excuse_unreported(&mut self, key: [u8; 16]) {
        self.unreported.clear();
        for Admission { decision, count, holders, .. } in &self.admissions {
            if holders.is_empty() || decision.key != key {
                *self.unreported.entry((decision.customer, decision.window)).or_default() += count;
            }
        }
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Admission> {
        self.admissions.iter_mut().chain(self.metered.iter_mut().map(|(admission, _)| admission))
    }

    /// Returns the sum of the selected corrections of a window.
    pub fn credited(&self, customer: Customer, window: AnyWindow, is_selected: impl Fn(&Correction) -> bool) -> u64 {
        let of_window = self.corrections.iter().filter(|it| (it.customer, it.window) == (customer, window));
        of_window.filter(|it| is_selected(it)).map(|it| it.credit.amount).sum()
    }

    pub fn offered(&mut self, customer: Customer, at_ms: u64) {
        self.offered.entry(customer).or_default().push(at_ms);
    }

    /// Returns the number of the selected requests that were admitted in a window.
    pub fn admitted(&self, customer: Customer, window: AnyWindow, is_selected: impl Fn(&Admission) -> bool) -> u64 {
        let of_window =
            self.admissions.iter().filter(|it| (it.decision.customer, it.decision.window) == (customer, window));
        of_window.filter(|it| is_selected(it)).map(|it| it.count).sum()
    }

    /// Returns what a counter may show beyond the admitted requests: a local count that several nodes continue is in
    /// the total of each, once the policy is `cluster`.
    pub fn copies(&self, customer: Customer, window: AnyWindow) -> u64 {
        let local = self.admitted(customer, window, |it| it.decision.plan.consistency == Consistency::Local);
        self.copied_local * local
    }

    pub fn decided(&mut self, decision: Decision, verdict: &Verdict, is_connected: bool) {
        let Decision { customer, window, plan, at_ms, node, .. } = decision;
        if !verdict.admitted {
            let first = if window.period.is_sliding() { window.previous() } else { window };
            let since_ms = (first.start_s() * 1_000).saturating_sub(LATE_MS);
            let copies = self.copies(customer, window) + self.copies(customer, first) * u64::from(first != window);
            let offered = self.offered[&customer].iter().filter(|at_ms| **at_ms >= since_ms).count() as u64;
            let is_calm = is_connected && at_ms >= self.faulty_until_ms.saturating_add(CALM_MS);
            let is_below = offered + copies <= plan.limit && plan.consistency != Consistency::Strict;
            return self.require(!(is_calm && is_below), Invariant::BelowTheLimitMeansServed, || {
                format!("node {node} refuses {customer:?} after {offered} requests, with {plan:?}")
            });
        }
        match self.admissions.last_mut().filter(|last| last.decision == decision) {
            Some(last) => last.count += 1,
            None => self.admissions.push(Admission {
                decision,
                count: 1,
                is_shared: plan.consistency == Consistency::Cluster,
                holders: [Holder::Process(decision.process)].into(),
            }),
        }
        if plan.consistency == Consistency::Strict && !self.is_proof_void {
            let strict = self.admitted(customer, window, |it| it.decision.plan.consistency == Consistency::Strict);
            let limit = customer.first_plan().limit.max(self.changed.get(&customer).copied().unwrap_or(0));
            let limit = limit + self.credited(customer, window, |_| true);
            let limit = limit + self.unreported.get(&(customer, window)).unwrap_or(&0);
            self.require(strict <= limit, Invariant::StrictIsNeverExceeded, || {
                format!("{customer:?} got {strict} of {limit}")
            });
        }
    }
}
