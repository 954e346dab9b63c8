//! Compares what the nodes show with the oracle, and works out which copies of the counts they owe.

use std::collections::BTreeSet;

use tidegate_limits::counter::Consistency;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::moves::{Action, Ending, Move, REGIONS};
use crate::invariants::oracle::{Admission, CALM_MS, Holder, Invariant, REPORT_MS, Violation};
use crate::invariants::traffic::SLOTS;

/// Time limit in ms in which the nodes find each other after the faults.
const FORMING_MS: u64 = 90_000;

impl LimitCluster {
    /// Records the copies that are owed by now. To be called before the nodes or the faults change.
    pub fn owe_copies(&mut self) {
        let (quiet_ms, true_ms) = (self.now_ms() - self.changed_ms, self.true_ms());
        let is_old = |it: &Admission, age_ms: u64| it.decision.at_ms + age_ms <= true_ms;
        for node in self.running().into_iter().filter(|_| quiet_ms >= REPORT_MS) {
            let (id, holders) = (self.process(node).id, self.reached_from(node));
            self.oracle.copy(|it| it.decision.process == id && is_old(it, REPORT_MS), &holders);
        }
        if quiet_ms >= CALM_MS + REPORT_MS && self.is_faultless(CALM_MS) && self.is_formed() {
            let all: Vec<Holder> = self.running().into_iter().flat_map(|node| self.reached_from(node)).collect();
            let is_known = |it: &Admission| all.iter().any(|holder| it.holders.contains(holder));
            self.oracle.copy(|it| it.is_shared && is_known(it) && is_old(it, CALM_MS), &all);
        }
        self.excuse_unannounced_usage();
    }

    /// Records the copies that a process owes when it stops.
    pub fn owe_last_copies(&mut self, node: usize) {
        let (id, mut holders) = (self.process(node).id, self.reached_from(node));
        // A peer that stops or starts at the same time may miss the last frames.
        let steady: Vec<Holder> =
            self.processes.iter().flatten().filter(|it| it.is_serving()).map(|it| Holder::Process(it.id)).collect();
        holders.retain(|holder| !matches!(holder, Holder::Process(_)) || steady.contains(holder));
        // In a zero-downtime restart, the successor passes the last counts on.
        if self.process(node).stopping.is_none() {
            holders.retain(|holder| *holder == Holder::Disk(node));
        }
        self.oracle.copy(|it| it.decision.process == id, &holders);
    }

    pub fn check_never_twice(&mut self) {
        for (node, customer) in self.running().into_iter().flat_map(|node| Customer::ALL.map(|it| (node, it))) {
            let (shown, window) = (self.usage(node, customer).total[0], self.window(node, customer));
            // A counter that a faster clock has moved on shows the next window.
            let allowed = [window, window.next()]
                .map(|it| self.oracle.admitted(customer, it, |_| true) + self.oracle.copies(customer, it));
            self.oracle.require(shown <= allowed[0].max(allowed[1]), Invariant::NeverTwice, || {
                format!("node {node} shows {shown} of {customer:?}, who had {}", allowed[0])
            });
        }
    }

    /// Checks that connected nodes show each other's requests after 5 s, whatever their clocks say.
    pub fn check_reports(&mut self) {
        let (true_ms, is_quiet) = (self.true_ms(), self.now_ms() - self.changed_ms >= REPORT_MS);
        for customer in Customer::ALL.into_iter().filter(|it| is_quiet && it.period().is_lasting()) {
            let nodes = self.owing(customer, Consistency::Cluster);
            for node in nodes.iter().copied() {
                let (me, key) = (Holder::Process(self.process(node).id), self.process(node).counters.hash_key());
                let owed =
                    self.oracle.admitted(customer, self.window(node, customer), |Admission { decision, .. }| {
                        (decision.key, decision.plan.consistency) == (key, Consistency::Cluster)
                            && decision.at_ms + REPORT_MS <= true_ms
                            && nodes.contains(&decision.node)
                            && self.process(decision.node).id == decision.process
                            && self.reached_from(decision.node).contains(&me)
                    });
                let shown = self.usage(node, customer).total[0];
                self.oracle.require(shown >= owed, Invariant::NothingLost, || {
                    format!("node {node} shows {shown} of {customer:?}, and its peers have admitted {owed}")
                });
            }
        }
    }

    /// Ends all faults, and checks the counts 15 s after the nodes have found each other.
    pub fn calm(&mut self) {
        self.heal();
        self.changed_ms = self.now_ms();
        let is_formed = self.run_until(FORMING_MS, Self::is_formed);
        self.oracle.require(is_formed, Invariant::NodesStartAndStop, || "the cluster does not form".to_owned());
        let since_ms = self.true_ms();
        self.run_ms(CALM_MS);
        self.owe_local_counts();
        self.check_usage();
        for customer in Customer::ALL.into_iter().filter(|it| it.period().is_lasting()) {
            self.check_nothing_lost(customer, since_ms);
        }
    }

    /// Checks the invariants that need a calm cluster, also by further requests.
    pub fn finish(&mut self) -> Result<(), Violation> {
        self.calm();
        self.check_never_twice();
        Customer::ALL
            .into_iter()
            .filter(|it| it.period().is_lasting())
            .for_each(|customer| self.check_answers(customer));
        if self.oracle.has_slots {
            self.check_slots();
        }
        if !self.oracle.may_lack_permits {
            Customer::ALL.into_iter().for_each(|customer| self.check_credits(customer));
            self.check_rights();
        }
        if self.oracle.has_database_failed {
            // Only new nodes show whether the database has all counts again.
            self.run_ms(REPORT_MS);
            self.make(&Move { action: Action::ReplaceAll { ending: Ending::Crash }, pause_ms: 0 })?;
            self.calm();
        }
        self.check_finality();
        self.oracle.violation.take().map_or(Ok(()), Err)
    }

    /// Records that nodes owe each other their local counts, in the periods that have no local limit any more.
    fn owe_local_counts(&mut self) {
        for node in self.running() {
            let (id, periods) = (self.process(node).id, self.process(node).periods());
            for Admission { decision, holders, is_shared, .. } in &mut self.oracle.admissions {
                let has_it = decision.process == id || decision.node == node && holders.contains(&Holder::Disk(node));
                let was_local = !*is_shared && decision.plan.consistency == Consistency::Local;
                if was_local && has_it && periods.is_only_shared(decision.window.period) {
                    (*is_shared, *holders) = (true, [Holder::Process(id)].into());
                }
            }
        }
    }

    /// Returns the nodes with this policy, but not those whose time has gone back into a window that had ended.
    fn owing(&self, customer: Customer, consistency: Consistency) -> Vec<usize> {
        let reached_ms = |node: &usize| self.oracle.reached_ms.get(node).copied().unwrap_or(0);
        let is_open = |node: &usize| self.window(*node, customer).end_s() * 1_000 > reached_ms(node);
        self.with_policy(customer, consistency).into_iter().filter(is_open).collect()
    }

    /// Whether all nodes serve and are connected.
    fn is_formed(&self) -> bool {
        let nodes = self.running();
        let is_ready = |node: &usize| nodes.iter().all(|peer| peer == node || self.can_call(*node, *peer));
        nodes.iter().all(|node| self.process(*node).is_serving() && is_ready(node))
    }

    fn is_faultless(&self, for_ms: u64) -> bool {
        self.oracle.faulty_until_ms.saturating_add(for_ms) <= self.true_ms() && self.is_storage_sound(for_ms)
    }

    fn is_storage_sound(&self, for_ms: u64) -> bool {
        self.failing_until_ms == 0 || self.failing_until_ms.saturating_add(for_ms) <= self.now_ms()
    }

    /// Returns the holders to which a process can pass its counts.
    fn reached_from(&self, node: usize) -> Vec<Holder> {
        let was_awake = |node: usize| self.world.nodes[node].stopped_until_us / 1_000 + REPORT_MS <= self.now_ms();
        let is_reliable = self.world.network.faults.loss == 0.0 && was_awake(node);
        let is_reached = |peer: &usize| {
            let is_settled = self.process(node).linked_ms.get(peer).is_some_and(|ms| ms + REPORT_MS <= self.now_ms());
            *peer == node || is_reliable && is_settled && was_awake(*peer) && self.can_call(node, *peer)
        };
        let mut holders: Vec<Holder> =
            self.running().iter().filter(|it| is_reached(it)).map(|it| Holder::Process(self.process(*it).id)).collect();
        let is_sound = self.is_storage_sound(CALM_MS);
        if was_awake(node) && (is_sound || !self.oracle.has_disk_failed) {
            holders.push(Holder::Disk(node));
        }
        if was_awake(node) && is_sound && self.is_database_up() {
            holders.push(Holder::Database);
        }
        holders
    }

    fn check_nothing_lost(&mut self, customer: Customer, since_ms: u64) {
        for node in self.owing(customer, Consistency::Cluster) {
            let (key, window) = (self.process(node).counters.hash_key(), self.window(node, customer));
            let owed = self.oracle.admitted(customer, window, |Admission { decision, holders, is_shared, .. }| {
                let is_due = decision.at_ms + REPORT_MS <= since_ms + CALM_MS && decision.key == key;
                *is_shared && is_due && !holders.is_empty()
            });
            let shown = self.usage(node, customer).total[0];
            self.oracle.require(shown >= owed, Invariant::NothingLost, || {
                format!("node {node} shows {shown} of {owed} of {customer:?}")
            });
        }
        let is_unchanged = !self.oracle.changed.contains_key(&customer);
        for node in self.owing(customer, Consistency::Local).into_iter().filter(|_| is_unchanged) {
            let (process, window) = (self.process(node), self.window(node, customer));
            let owed = self.oracle.admitted(customer, window, |Admission { decision, holders, .. }| {
                let is_own = decision.node == node && decision.key == process.counters.hash_key();
                is_own && (decision.process == process.id || holders.contains(&Holder::Disk(node)))
            });
            let shown = self.usage(node, customer).own[0];
            self.oracle.require(shown >= owed, Invariant::NothingLost, || {
                format!("node {node} has {shown} of its {owed} of {customer:?}")
            });
        }
    }

    /// Checks that all nodes show the same, and that a request is decided by it.
    fn check_answers(&mut self, customer: Customer) {
        let nodes = self.owing(customer, Consistency::Cluster);
        let Some(node) = nodes.first().copied() else { return };
        let window = self.window(node, customer);
        let is_mixed = |it: &Admission| {
            it.decision.plan.consistency != Consistency::Cluster || it.decision.at_ms + REPORT_MS > self.true_ms()
        };
        let is_ending = window.end_s() * 1_000 < self.true_ms() + REPORT_MS;
        if self.oracle.admitted(customer, window, is_mixed) > 0 || is_ending {
            return;
        }
        let shown: BTreeSet<(u64, u64)> = nodes
            .iter()
            .map(|it| (self.usage(*it, customer).total[0], self.credited(*it, customer).on_node(None)))
            .collect();
        self.oracle.require(shown.len() == 1, Invariant::AnswersAreTrue, || {
            format!("counts and credits of {customer:?}: {shown:?}")
        });
        // What remains of the previous window changes with time.
        let previous =
            self.usage(node, customer).total[1] + self.oracle.credited(customer, window.previous(), |_| true);
        if window.period.is_sliding() && previous > 0 {
            return;
        }
        let ((count, credit), before) = (*shown.first().unwrap(), self.oracle.admitted(customer, window, |_| true));
        self.request(customer, node % REGIONS);
        self.run_until(REPORT_MS, |cluster| cluster.process(node).waiting.is_empty());
        let has_room = count < self.process(node).plan(customer).limit + credit;
        let is_admitted = self.oracle.admitted(customer, window, |_| true) > before;
        self.oracle.require(is_admitted == has_room, Invariant::AnswersAreTrue, || {
            format!("{customer:?} has {count} with a credit of {credit}, and is admitted: {is_admitted}")
        });
    }

    /// Checks that each node has exactly the credits that were not revoked.
    fn check_credits(&mut self, customer: Customer) {
        for node in self.running() {
            let (granted, window) = (self.credited(node, customer).granted, self.window(node, customer));
            let expected = self.oracle.credited(customer, window, |it| !it.is_revoked && !it.credit.is_reset);
            self.oracle.require(granted == expected, Invariant::AnswersAreTrue, || {
                format!("node {node} has a credit of {granted} for {customer:?} instead of {expected}")
            });
        }
    }

    /// Checks that requests which come one after the other get exactly the free slots.
    fn check_slots(&mut self) {
        let held = self.processes.iter().flatten().map(|process| process.slots.len()).sum::<usize>();
        let mut take = |region: &usize| {
            self.run_ms(2_000);
            self.hold(*region)
        };
        let (taken, free) =
            ((0..REGIONS).filter(|region| take(region)).count(), (SLOTS.places as usize).saturating_sub(held));
        self.oracle
            .require(taken == free, Invariant::AnswersAreTrue, || format!("{taken} of {free} free slots were taken"));
    }

    /// Uses up a strict quota, and checks that only the leases of crashed processes are missing.
    fn check_rights(&mut self) {
        let (customer, first) = (Customer::Loyal, self.running()[0]);
        let (limit, window) = (customer.first_plan().limit, self.window(first, customer));
        let admitted = |cluster: &Self| cluster.oracle.admitted(customer, window, |_| true);
        let mut before = u64::MAX;
        while admitted(self) < limit && std::mem::replace(&mut before, admitted(self)) != before {
            (0..150).for_each(|at| self.request_after(at * 10, customer, at as usize % REGIONS));
            self.run_ms(4_000);
        }
        let (admitted, least) = (admitted(self), limit.saturating_sub(self.oracle.crashes * limit / 100));
        // The weights for a window are decided before it begins, when other nodes may have run.
        let is_first_window =
            window.start_s() * 1_000 + self.now_ms() < self.true_ms() && self.window(first, customer) == window;
        self.oracle.require(admitted >= least || !is_first_window, Invariant::ACrashCostsLittle, || {
            format!("{admitted} of {limit} are served")
        });
    }
}
