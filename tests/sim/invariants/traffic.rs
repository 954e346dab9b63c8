//! Requests of customers, and requests in progress.

use tidegate_counters::in_flight::{SlotLimit, SlotOutcome};
use tidegate_limits::counter::attempt::{HitAttempt, ReportWait};
use tidegate_limits::counter::consumption::{CountQuery, Meter, NodeCounts};
use tidegate_limits::counter::strict::PermitWait;
use tidegate_limits::counter::{Charge, Consistency, Limit, LimitHit, Period, Verdict, Window};

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::{Customer, Plan};
use crate::invariants::moves::REGIONS;
use crate::invariants::oracle::Decision;
use crate::invariants::process::CAPACITY;

/// Time in ms for which a request waits for a permit.
const PERMIT_WAIT_MS: u64 = 1_000;
/// The limit of requests in progress.
pub const SLOTS: SlotLimit = SlotLimit { places: 3, queue_len: 0, is_shared: true };

/// A request that is not decided yet.
pub struct Waiting {
    customer: Customer,
    /// A request keeps the configuration with which it has arrived.
    plan: Plan,
    until_ms: u64,
    wait: Wait,
}

enum Wait {
    Right(Box<PermitWait>),
    Reports(Box<ReportWait>),
}

impl LimitCluster {
    /// Returns the node that serves a region: its own, or else the next one.
    pub fn serving(&self, region: usize) -> Option<usize> {
        let nodes = (0..REGIONS).map(|step| self.regions[(region + step) % REGIONS]);
        nodes.into_iter().find(|node| self.is_awake(*node) && self.process(*node).is_serving())
    }

    pub fn request(&mut self, customer: Customer, region: usize) {
        if let Some(node) = self.serving(region) {
            self.oracle.offered(customer, self.true_ms());
            self.decide(node, (customer, self.process(node).plan(customer)), self.now_ms() + PERMIT_WAIT_MS);
        }
    }

    pub fn retry_waiting(&mut self, node: usize) {
        let (now_ms, process) = (self.now_ms(), self.processes[node].as_mut().unwrap());
        let is_due =
            |it: &mut Waiting| it.until_ms <= now_ms || matches!(&it.wait, Wait::Right(wait) if wait.has_changed());
        for Waiting { customer, plan, until_ms, wait } in Vec::from_iter(process.waiting.extract_if(.., is_due)) {
            match wait {
                Wait::Right(_) => self.decide(node, (customer, plan), until_ms),
                Wait::Reports(wait) => self.on_attempt(node, (customer, plan), wait.retry(self.unix_ms(node))),
            }
        }
    }

    fn decide(&mut self, node: usize, (customer, plan): (Customer, Plan), until_ms: u64) {
        let (unix_ms, may_wait) = (self.unix_ms(node), self.now_ms() < until_ms);
        let (process, _) = self.enter(node);
        let counters = &process.counters;
        let (subject, limits) =
            (customer.subject(counters), [Limit { period: customer.period(), limit: plan.limit as f64 }]);
        let decided = match plan.consistency {
            Consistency::Strict if may_wait => counters.strict().hit_or_wait(subject, &limits, unix_ms),
            Consistency::Strict => Ok(counters.strict().hit(subject, &limits, unix_ms)),
            consistency => {
                let hit = LimitHit { subject: subject.hash, consistency, charge: Charge::ONE, is_held: false };
                let attempt = counters.try_hit(&hit, &limits, unix_ms);
                return self.on_attempt(node, (customer, plan), attempt);
            }
        };
        match decided {
            Ok(verdict) => self.record(node, (customer, plan), &verdict),
            Err(wait) => process.waiting.push(Waiting { customer, plan, until_ms, wait: Wait::Right(wait) }),
        }
    }

    fn on_attempt(&mut self, node: usize, (customer, plan): (Customer, Plan), attempt: HitAttempt) {
        match attempt {
            Ok(ruling) => self.record(node, (customer, plan), &ruling.verdict),
            Err(wait) => {
                let until_ms = self.now_ms() + wait.pause_ms;
                self.enter(node).0.waiting.push(Waiting { customer, plan, until_ms, wait: Wait::Reports(wait) });
            }
        }
    }

    fn record(&mut self, node: usize, (customer, plan): (Customer, Plan), verdict: &Verdict) {
        let process = self.process(node);
        let decision = Decision {
            customer,
            window: Window::at(customer.period(), verdict.at_ms / 1_000),
            plan,
            key: process.counters.hash_key(),
            process: process.id,
            node,
            at_ms: self.true_ms(),
        };
        let is_connected = self.running().iter().all(|node| self.is_awake(*node));
        self.oracle.decided(decision, verdict, is_connected);
        self.meter(node, customer, verdict.admitted, 0);
    }

    /// Returns what a node answers when `/usage` asks for its counts.
    pub fn usage(&self, node: usize, customer: Customer) -> NodeCounts {
        let (counters, plan) = (&self.process(node).counters, self.process(node).plan(customer));
        let meter =
            Meter::new(customer.subject(counters).hash, ("consumer", String::new()), plan.consistency, plan.limit);
        let meter = Meter { period: Some(customer.period()), family: customer.family(), ..meter };
        counters.node_usage(&CountQuery::new([&meter].into_iter(), self.now(node).cluster_ms))[0]
    }

    pub fn flood(&mut self, region: usize) {
        let Some(node) = self.serving(region) else { return };
        for _ in 0..3 * CAPACITY {
            let (subject, unix_ms) = (self.world.network.random.next_u64(), self.unix_ms(node));
            let limits = [Limit { period: Period::Minute, limit: 10.0 }];
            self.enter(node).0.counters.hit(subject, Consistency::Cluster, &limits, unix_ms);
        }
    }

    /// Begins a request that stays in progress. Returns whether it got a slot.
    pub fn hold(&mut self, region: usize) -> bool {
        let Some(node) = self.serving(region) else { return false };
        let (process, _) = self.enter(node);
        let SlotOutcome::Taken(slot, _) = process.counters.in_progress().take(1, SLOTS) else { return false };
        process.slots.push(slot);
        true
    }
}
