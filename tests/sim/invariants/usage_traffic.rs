//! The bytes that nodes send to each other for usage: after a change of a plan, and under steady requests.
//!
//! Each customer has a monthly quota and stays at one node. The bytes are those of all questions and answers of the usage
//! persisters to their peers. The runs have a tenth of 20,000 customers and of 50 requests a second on each node, unless
//! the variable `CUSTOMERS` gives another number.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_base::random::{Random, mix};
use tidegate_counters::usage::MeteredStart;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::cuts::QUARTER_S;
use tidegate_counters::usage::entry::{DAY_S, UsageKey};
use tidegate_limits::counter::{Counters, Period, Window};
use tidegate_limits::usage::persister::UsageRefresh;
use tidegate_limits::usage::report::ReportQuery;
use tidegate_limits::usage::statements::Statement;
use tidegate_limits::usage::terms::{PlanCustomer, PlanSource};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::network::Delays;
use crate::node::EPOCH_MS;

const STEP_MS: u64 = 50;
/// A node gets one request a second for this many customers of the cluster.
const CUSTOMERS_PER_REQUEST: u64 = 400;
/// Time in ms for which a report waits for the other copies.
const REFRESH_MS: u64 = 3_000;

/// One configuration.
#[derive(Clone, Copy)]
struct Plans {
    customers: u64,
    limit: u64,
}

struct TrafficRun {
    cluster: LimitCluster,
    random: Random,
    plans: Plans,
    /// The nodes that receive no further configuration.
    stale: Vec<usize>,
    /// Each node serves one of this many equal groups of customers.
    groups: usize,
    requests: u64,
}

fn id_of(number: u64) -> Uuid {
    Uuid::from_u64_pair(mix(number + 1), mix(!number))
}

fn month_end_s() -> u64 {
    Window::at(Period::Month, EPOCH_MS / 1_000).end_s()
}

impl Plans {
    fn terms(self, unix_s: u64) -> LimitTerms {
        LimitTerms::new(LimitPeriod::new("calls", Window::at(Period::Month.into(), unix_s)), None, self.limit)
    }
}

impl PlanSource for Plans {
    fn identity(&self) -> usize {
        (self.limit << 32 | self.customers) as usize
    }

    fn list(&self, _: &Counters, unix_s: u64, visit: &mut dyn FnMut(PlanCustomer<'_>, LimitTerms)) {
        let terms = self.terms(unix_s);
        for number in 0..self.customers {
            let username = format!("customer-{number}");
            visit(PlanCustomer { id: id_of(number), username: Some(&username), custom_id: None }, terms.clone());
        }
    }

    fn subject(&self, _: &Counters, _: Uuid, _: &str) -> u64 {
        0
    }
}

impl TrafficRun {
    /// Starts nodes that are 120 ms apart. Node 0 is the oldest.
    fn new(nodes: usize, has_database: bool, start_s: u64) -> Self {
        let mut cluster = LimitCluster::unstarted(nodes, 1, has_database, start_s * 1_000);
        cluster.world.network.delays = Delays::Fixed { rtt_us: 120_000 };
        cluster.options.strict_limits = Some(vec![BTreeSet::new(); nodes]);
        for node in 0..nodes {
            cluster.start_process(node);
            cluster.run_ms(10);
        }
        cluster.run_ms(10_000);

        let customers = std::env::var("CUSTOMERS").map_or(2_000, |text| text.parse().unwrap());
        let plans = Plans { customers, limit: 1_000 };
        let mut run = Self { cluster, random: Random(1), plans, stale: Vec::new(), groups: nodes, requests: 0 };
        run.configure(plans);
        run
    }

    fn configure(&mut self, plans: Plans) {
        self.plans = plans;
        for node in self.cluster.running().into_iter().filter(|node| !self.stale.contains(node)) {
            let (process, now) = self.cluster.enter(node);
            process.metering.persister.start_metering();
            process.metering.persister.set_plans(Arc::new(plans), now);
        }
    }

    /// Lets the customers send requests until a Unix time in ms.
    fn serve_until(&mut self, until_ms: u64) {
        let per_step = (self.plans.customers * STEP_MS) as f64 / (CUSTOMERS_PER_REQUEST * 1_000) as f64;
        while self.cluster.true_ms() < until_ms {
            for node in self.cluster.running() {
                for _ in 0..(per_step + self.random.unit()) as u64 {
                    self.request(node);
                }
            }
            self.cluster.run_ms(STEP_MS);
        }
    }

    fn serve_ms(&mut self, ms: u64) {
        self.serve_until(self.cluster.true_ms() + ms);
    }

    fn request(&mut self, node: usize) {
        let number = (self.random.below(self.plans.customers as usize / self.groups) * self.groups + node) as u64;
        let key = UsageKey { consumer: id_of(number), credential: id_of(number + (1 << 32)), service: id_of(1 << 40) };
        let username = format!("customer-{number}");
        let now_ms = self.cluster.now(node).cluster_ms;
        let variant = self.plans.limit;
        let start = MeteredStart { key, username: Some(&username), custom_id: None, variant, units: 1, now_ms };

        let context = || UsageContext::new(Some(id_of(1 << 41)), None, vec![self.plans.terms(now_ms / 1_000)]);
        self.cluster.process(node).counters.meter().start(start, || (Some("shop".to_owned()), context())).admit(None);
        self.requests += 1;
    }

    /// Adds a customer, and doubles the limit while the nodes pause after that review, shortly before a Unix time in
    /// seconds. With 20,000 customers, these changes come 9 s and 6 s before it.
    fn change_plan_before(&mut self, unix_s: u64) {
        let third_ms = self.plans.customers * 3 / 20;
        self.serve_until(unix_s * 1_000 - 3 * third_ms);
        self.configure(Plans { customers: self.plans.customers + 1, ..self.plans });
        self.serve_ms(third_ms);
        self.configure(Plans { limit: 2 * self.plans.limit, ..self.plans });
    }

    /// Asks the peers and the database for the usage around a Unix time in seconds, and waits as a report does.
    fn refresh(&mut self, node: usize, at_s: u64) -> UsageRefresh {
        let (process, now) = self.cluster.enter(node);
        let refresh = process.metering.persister.refresh_statements(at_s, now);
        let is_refreshed = |cluster: &LimitCluster| cluster.process(node).metering.persister.is_refreshed(&refresh);
        assert!(self.cluster.run_until(REFRESH_MS, is_refreshed), "the report of node {node} is incomplete");
        refresh
    }

    fn statements(&mut self, node: usize, at_s: u64) -> Vec<Statement> {
        let refresh = self.refresh(node, at_s);
        let (process, now) = self.cluster.enter(node);
        process.metering.persister.statements(&refresh, at_s..=at_s, now).page(None, None, usize::MAX).unwrap().0
    }

    fn expect_present_plan(&mut self, node: usize, at_s: u64) {
        let rows = self.statements(node, at_s);
        let with_limit = rows.iter().filter(|row| row.included == self.plans.limit).count();
        assert_eq!([rows.len() as u64, with_limit as u64], [self.plans.customers; 2]);
    }

    /// Returns the requests that a node has stored, without asking for more.
    fn stored_requests(&self, node: usize) -> u64 {
        let persister = &self.cluster.process(node).metering.persister;
        let now = self.cluster.now(node);
        let period = persister.period(&persister.unrefreshed(0..month_end_s() + DAY_S, now), now);
        period.page(&ReportQuery::default(), None, 9).unwrap().values().map(|sum| sum.counts.requests).sum()
    }

    /// Checks that a report has every request that any node has served before it.
    fn expect_all_requests(&mut self, node: usize) {
        self.refresh(node, self.cluster.true_ms() / 1_000);
        assert_eq!(self.stored_requests(node), self.requests, "at node {node}");
    }

    /// Lets one node serve a request, and returns the nodes that have it 5 s later.
    fn holders_of_request(&mut self, node: usize) -> Vec<usize> {
        self.request(node);
        self.cluster.run_ms(5_000);
        self.cluster.running().into_iter().filter(|node| self.stored_requests(*node) == self.requests).collect()
    }
}

/// Returns the bytes of 12 nodes around `boundary_s`, if the plan changes `lead_s` before it.
fn bytes_of_change(has_database: bool, boundary_s: u64, lead_s: u64, is_oldest_lost: bool) -> u64 {
    let mut run = TrafficRun::new(12, has_database, boundary_s - 130);
    run.serve_until((boundary_s - 50) * 1_000);
    run.cluster.invoices.peer_bytes = 0;

    run.change_plan_before(boundary_s - lead_s);
    if is_oldest_lost {
        run.cluster.end_process(0, false);
    }
    run.serve_until((boundary_s + 30) * 1_000);
    let bytes = run.cluster.invoices.peer_bytes;
    run.expect_present_plan(5, boundary_s - 1);
    bytes
}

#[test]
fn a_change_of_a_plan_costs_as_much_just_before_a_quarter_or_the_end_of_a_period_as_at_another_time() {
    let quarter_s = month_end_s() - 10 * DAY_S + QUARTER_S;
    let mut ratios = Vec::new();
    for (has_database, boundary_s) in [(true, quarter_s), (false, month_end_s())] {
        let usual = bytes_of_change(has_database, boundary_s, 30, false);
        for is_oldest_lost in [false, true] {
            let bytes = bytes_of_change(has_database, boundary_s, 0, is_oldest_lost);
            println!("before {boundary_s}, oldest node lost: {is_oldest_lost}: {bytes} bytes, and else {usual}");
            ratios.push(bytes as f64 / usual as f64);
        }
    }
    assert!(ratios.iter().all(|ratio| *ratio <= 1.3), "{ratios:?}");
}

#[test]
fn a_period_ends_with_the_last_plan_although_the_oldest_nodes_lack_it() {
    let mut run = TrafficRun::new(5, false, month_end_s() - 30);
    run.stale = vec![0, 1];
    run.change_plan_before(month_end_s());
    run.serve_until((month_end_s() + 20) * 1_000);
    run.expect_present_plan(0, month_end_s() - 1);

    // Younger nodes also write the notes of a running period, if these stay missing.
    run.serve_ms(120_000);
    run.expect_present_plan(0, month_end_s());
}

#[test]
fn two_deputies_have_a_request_after_5_s_and_all_nodes_after_two_minutes() {
    let mut run = TrafficRun::new(7, false, month_end_s() - 10 * DAY_S - 1_800);
    run.cluster.run_ms(10_000);
    assert_eq!(run.holders_of_request(5), [0, 5, 6]);
    run.cluster.run_ms(120_000);
    assert!((0..7).all(|node| run.stored_requests(node) == 1));

    run.cluster.end_process(6, false);
    run.cluster.run_ms(10_000);
    assert_eq!(run.holders_of_request(5), [0, 1, 5]);

    // The last deputy passes on what the others lack, also without a report.
    run.cluster.end_process(5, false);
    run.cluster.end_process(0, false);
    run.cluster.run_ms(20_000);
    assert!((1..5).all(|node| run.stored_requests(node) == 2));
}

#[test]
fn the_deputies_are_the_nodes_near_the_database_also_when_these_change() {
    let mut run = TrafficRun::new(7, true, month_end_s() - 10 * DAY_S - 1_800);
    run.cluster.run_ms(10_000);
    assert_eq!(run.holders_of_request(5), [0, 1, 2, 5]);
    assert_eq!(run.cluster.counts.usage.requests(), 1);

    for node in 0..3 {
        run.cluster.end_process(node, false);
    }
    run.cluster.run_ms(15_000);
    assert_eq!(run.holders_of_request(4), [3, 4, 5]);
    assert_eq!(run.cluster.counts.usage.requests(), 2);
    run.expect_all_requests(6);
}

mod large {
    use super::*;

    /// Compares the bytes with those of offering each increment to all peers, which follow from a cluster of two nodes. The
    /// variable `REPORT_S` sets the seconds between two reports.
    #[test]
    #[ignore = "suite accuracy: simulates 24 nodes for ten minutes"]
    fn usage_costs_24_nodes_at_most_a_third_of_a_broadcast_and_their_reports_are_complete() {
        const NODES: usize = 24;
        let report_s = std::env::var("REPORT_S").map_or(60, |text| text.parse().unwrap());
        // The ten minutes contain the end of an hour.
        let bytes_per_s = |nodes: usize, has_database: bool| {
            let mut run = TrafficRun::new(nodes, has_database, month_end_s() - 10 * DAY_S - 3_600 - 330);
            run.groups = NODES;
            run.serve_ms(20_000);
            run.cluster.invoices.peer_bytes = 0;
            for number in 0..600 / report_s {
                run.serve_ms(report_s * 1_000);
                run.expect_all_requests(nodes - 1 - number as usize % nodes);
            }
            run.cluster.invoices.peer_bytes / 600
        };

        let broadcast = bytes_per_s(2, false) * (NODES * (NODES - 1) / 2) as u64;
        for has_database in [true, false] {
            let bytes = bytes_per_s(NODES, has_database);
            println!("with a database: {has_database}: {bytes} bytes a second, and a broadcast {broadcast}");
            assert!(3 * bytes <= broadcast);
        }
    }
}
