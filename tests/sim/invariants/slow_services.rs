//! Units that stay in flight while a slow service responds, on nodes that are 90 to 250 ms apart.

use std::collections::BTreeSet;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_limits::counter::budget::{Budget, BudgetClaim, Reservation};
use tidegate_limits::counter::quota::{QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};
use tidegate_limits::counter::strict::CounterFamily;
use tidegate_limits::counter::{AnyPeriod, Consistency, Period};

use crate::invariants::cluster::LimitCluster;
use crate::limits::run::START_MS;
use crate::network::{Delays, cuts_between};
use crate::random::Seeds;

const SUBJECT: u64 = 0x9e37_79b9_7f4a_7c15;
/// Time in ms within which all nodes have a change: a review, the pause of the sender, and a round trip.
const TRIP_MS: u64 = 550;
/// Time in ms within which the units of a silent peer lapse.
const LAPSE_MS: u64 = 6_500;

/// One client under one shared limit.
struct SlowRun {
    cluster: LimitCluster,
    limit: QuotaLimit,
}

enum OpenPrice {
    Quota(Box<QuotaHold>),
    Budget(Reservation),
}

impl SlowRun {
    fn new(nodes: usize, seed: u64, period: AnyPeriod, limit: u64) -> Self {
        let mut cluster = LimitCluster::unstarted(nodes, seed, true, START_MS + 3_600_000);
        cluster.world.network.delays = Delays::Distant;
        cluster.options.strict_limits = Some(vec![BTreeSet::new(); nodes]);
        (0..nodes).for_each(|node| cluster.start_process(node));
        cluster.run_ms(8_000);

        let limit = QuotaLimit { subject: SUBJECT, family: CounterFamily(1), period, limit, mode: QuotaMode::Hard };
        Self { cluster, limit }
    }

    fn budget(&self) -> Budget {
        Budget {
            subject: SUBJECT,
            family: self.limit.family,
            consistency: Consistency::Cluster,
            limit: self.limit.any(),
        }
    }

    /// Sends a request that does not wait. A sliding window stands for an LLM budget, and a fixed one for a quota.
    fn admit(&mut self, node: usize, units: u64) -> Option<OpenPrice> {
        let unix_ms = self.cluster.unix_ms(node);
        let claim = BudgetClaim { budget: self.budget(), amount: units, needed: units };
        let counters = &self.cluster.enter(node).0.counters;
        if self.limit.period.is_sliding() {
            return counters.reserve(&[claim], unix_ms).ok().map(OpenPrice::Budget);
        }

        let request = QuotaRequest {
            payer: SUBJECT,
            limits: &[self.limit],
            units,
            is_held: true,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };
        match counters.take_quota(&request, &mut [QuotaUse::default()], unix_ms) {
            QuotaOutcome::Admitted(hold) => hold.map(OpenPrice::Quota),
            QuotaOutcome::Refused { .. } | QuotaOutcome::Waits(_) => None,
        }
    }

    fn settle(&mut self, node: usize, open: OpenPrice, spent: u64) {
        let unix_ms = self.cluster.unix_ms(node);
        match open {
            OpenPrice::Quota(mut hold) => hold.settle_as_admitted(spent, unix_ms),
            OpenPrice::Budget(reservation) => reservation.settle(|_| spent, unix_ms),
        }
        self.cluster.enter(node);
    }

    /// Returns the units that are neither counted nor held, as a node sees them.
    fn free(&self, node: usize) -> u64 {
        self.cluster.process(node).counters.balance(&self.budget(), self.cluster.unix_ms(node)).free
    }
}

#[test]
fn all_nodes_together_admit_about_the_quota_while_the_service_is_slow() {
    for (nodes, stagger_ms) in [(3, 0), (3, 40), (3, 500), (5, 0), (5, 40), (5, 300)] {
        let mut run = SlowRun::new(nodes, stagger_ms, Period::Month.into(), 20);
        let mut open = Vec::new();
        let mut served = 0;
        for now_ms in (0..30_000).step_by(20) {
            for (_, node, price) in open.extract_if(.., |(due_ms, _, _)| *due_ms <= now_ms) {
                run.settle(node, price, 1);
            }
            for node in (0..nodes).filter(|node| now_ms % 1_500 == *node as u64 * stagger_ms) {
                if let Some(price) = run.admit(node, 1) {
                    served += 1;
                    open.push((now_ms + 5_000, node, price));
                }
            }
            run.cluster.run_ms(20);
        }
        assert!((20..=22).contains(&served), "{nodes} nodes, {stagger_ms} ms apart: {served} served");
    }
}

/// The limit is so small that every unit is near it. Each request ends with its price, with less, or with nothing.
#[test]
fn random_settlements_show_each_unit_exactly_once_on_all_nodes() {
    for seed in Seeds::search(0..12) {
        let mut random = Random(seed);
        let nodes = random.pick(&[3, 5]);
        let period = random.pick(&[Period::Month.into(), Period::Hour.into(), AnyPeriod::sliding(3_600).unwrap()]);
        let mut run = SlowRun::new(nodes, seed, period, 12);
        let mut free = 12;
        let mut open = Vec::new();

        for _ in 0..20 {
            let before = free;
            if open.is_empty() || random.chance(0.5) {
                let node = random.below(nodes);
                let units = random.between(1, 3);
                let price = run.admit(node, units);
                assert!(price.is_none() || units <= free, "{units} units are admitted where {free} are free");
                free -= if price.is_some() { units } else { 0 };
                open.extend(price.map(|price| (node, units, price)));
            } else {
                let (node, units, price) = open.swap_remove(random.below(open.len()));
                let spent = random.pick(&[units, units, units - 1, 0]);
                run.settle(node, price, spent);
                free += units - spent;
            }

            let expected = before.min(free)..=before.max(free);
            for _ in 0..TRIP_MS {
                run.cluster.run_ms(1);
                let seen = Vec::from_iter((0..nodes).map(|node| run.free(node)));
                assert!(seen.iter().all(|seen| expected.contains(seen)), "{seen:?} are free, and not {expected:?}");
            }
            assert_eq!(Vec::from_iter((0..nodes).map(|node| run.free(node))), vec![free; nodes]);
        }
    }
}

#[test]
fn units_far_below_the_limit_cause_no_message_until_peers_use_up_the_room() {
    let mut run = SlowRun::new(3, 1, AnyPeriod::sliding(3_600).unwrap(), 10_000);
    let _open = run.admit(0, 100).unwrap();
    run.cluster.run_ms(10_000);
    assert_eq!((run.cluster.in_flight_parts_sent, run.free(1)), (0, 10_000));

    let fast = run.admit(1, 9_500).unwrap();
    run.settle(1, fast, 9_500);
    run.cluster.run_ms(TRIP_MS);
    assert_eq!([0, 1, 2].map(|node| run.free(node)), [400; 3]);
}

#[test]
fn units_last_as_long_as_their_request_and_lapse_if_their_node_is_lost() {
    for crashes in [true, false] {
        let mut run = SlowRun::new(3, 1, Period::Month.into(), 10);
        let _open = run.admit(0, 10).unwrap();
        run.cluster.run_ms(30_000);
        assert_eq!([run.free(1), run.free(2)], [0; 2]);

        if crashes {
            run.cluster.end_process(0, false);
        } else {
            run.cluster.world.network.faults.cuts.extend(cuts_between(&[&[0], &[1, 2]]));
        }
        run.cluster.run_ms(LAPSE_MS);
        assert_eq!([run.free(1), run.free(2)], [10; 2]);

        run.cluster.heal();
        run.cluster.run_ms(15_000);
        assert_eq!([run.free(1), run.free(2)], [if crashes { 10 } else { 0 }; 2]);
    }
}
