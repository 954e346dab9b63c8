//! A zero-downtime restart moves no request into another period. Slow requests run across the end of a period while their
//! nodes restart at random. Counters, budgets, reports and statements must be those of nodes that did not restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::entry::{DAY_S, HOUR_S, UsageKey};
use tidegate_counters::usage::{MeteredRequest, MeteredStart, UsageMeter};
use tidegate_limits::counter::budget::{Budget, BudgetClaim, Reservation};
use tidegate_limits::counter::quota::{QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};
use tidegate_limits::counter::strict::CounterFamily;
use tidegate_limits::counter::{AnyLimit, AnyPeriod, AnyWindow, Consistency, Counters, Period, Window};
use tidegate_limits::usage::report::ReportQuery;
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::{Customer, Plan};
use crate::invariants::draining::LateFolder;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

const MOVES: usize = 24;
const STEP_MS: u64 = 100;
const SUBJECT: u64 = 0x9e37_79b9_7f4a_7c15;
/// So high that no request is refused.
const LIMIT: u64 = 1_000_000;
const PRICE: u64 = 7;
/// Time in ms for which a report waits for the other copies.
const REFRESH_MS: u64 = 3_000;

/// A request at its service. It has a quota, a sliding budget as for the tokens of an LLM, and usage.
struct SlowRequest {
    node: usize,
    /// Those of the process that has admitted the request.
    counters: Arc<Counters>,
    /// Cluster time of the admission, and virtual time of the response.
    admitted_ms: u64,
    due_ms: u64,
    hold: Box<QuotaHold>,
    reservation: Reservation,
    usage: MeteredRequest,
}

struct PeriodRun {
    cluster: LimitCluster,
    random: Random,
    /// The window of the quota that ends during the run.
    ending: AnyWindow,
    budget: Budget,
    folders: Vec<LateFolder>,
    requests: Vec<SlowRequest>,
    /// The units that belong to the ending window and to the next one: under the quota, and by node under the budget.
    billed: [u64; 2],
    spent: Vec<[u64; 2]>,
    /// The units that nodes have called final for the ending window.
    finals: BTreeSet<u64>,
}

/// Returns a window of an hour, a day or a month; of a month from a billing day; or of a day or a month in India.
fn some_window(number: u64) -> AnyWindow {
    let at_s = EPOCH_MS / 1_000 + 40 * DAY_S;
    let in_india = |period: Period| AnyPeriod::from(period).in_zone(at_s, |_| 19_800);
    let periods = [
        Period::Hour.into(),
        Period::Day.into(),
        Period::Month.into(),
        AnyPeriod::from(Period::Month).beginning_on(1, 17),
        in_india(Period::Day),
        in_india(Period::Month),
    ];
    Window::at(periods[number as usize % periods.len()], at_s)
}

impl PeriodRun {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed ^ 0x656e_6473);
        let nodes = random.pick(&[1, 3]);
        let ending = some_window(seed);
        let start_s = ending.end_s() - random.between(15, 30);
        let mut cluster = LimitCluster::unstarted(nodes, seed, random.chance(0.5), start_s * 1_000);
        cluster.options.strict_limits = Some(vec![BTreeSet::new(); nodes]);
        cluster.start_all();
        for node in 0..nodes {
            cluster.enter(node).0.metering.persister.start_metering();
        }
        cluster.run_ms(10_000);

        // Peers owe each other exact counts only in windows of an hour and longer.
        let length_s = if ending.end_s().is_multiple_of(HOUR_S) { HOUR_S } else { HOUR_S / 4 };
        let consistency = if nodes > 1 && length_s == HOUR_S { Consistency::Cluster } else { Consistency::Local };
        let limit = AnyLimit { period: AnyPeriod::sliding(length_s).unwrap(), limit: LIMIT as f64 };
        // A node shares its local counts unless a limit of their period has that policy.
        let plan = Plan { limit: LIMIT, consistency };
        assert!(cluster.world.commit(0, &[(Customer::Hourly.entity(), Some(plan.to_text()))]));
        cluster.run_ms(1_000);

        Self {
            cluster,
            random,
            ending,
            budget: Budget { subject: !SUBJECT, family: CounterFamily(2), consistency, limit },
            folders: (0..nodes).map(|_| LateFolder::default()).collect(),
            requests: Vec::new(),
            billed: [0; 2],
            spent: vec![[0; 2]; nodes],
            finals: BTreeSet::new(),
        }
    }

    fn quota(&self) -> QuotaLimit {
        let period = self.ending.period;
        QuotaLimit { subject: SUBJECT, family: CounterFamily(1), period, limit: LIMIT, mode: QuotaMode::Hard }
    }

    fn period_at(&self, cluster_ms: u64) -> LimitPeriod {
        LimitPeriod::new("calls", Window::at(self.ending.period, cluster_ms / 1_000))
    }

    /// Returns 0 for a time in the ending window, and 1 for a later one.
    fn position(&self, cluster_ms: u64) -> usize {
        usize::from(cluster_ms / 1_000 >= self.ending.end_s())
    }

    fn random_move(&mut self) {
        let node = self.random.below(self.folders.len());
        match self.random.below(5) {
            0 | 1 => self.send(node),
            2 | 3 => self.restart(node),
            _ => _ = self.read(node),
        }
        let pause_ms = self.random.pick(&[0, 300, 1_000, 4_000]);
        self.run_ms(pause_ms);
    }

    fn send(&mut self, node: usize) {
        let unix_ms = self.cluster.unix_ms(node);
        let (process, now) = self.cluster.enter(node);
        let counters = process.counters.clone();
        let admitted_ms = now.cluster_ms;

        let quota = QuotaRequest {
            payer: SUBJECT,
            limits: &[self.quota()],
            units: 1,
            is_held: true,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };
        let outcome = counters.take_quota(&quota, &mut [QuotaUse::default()], unix_ms);
        let QuotaOutcome::Admitted(Some(hold)) = outcome else { panic!("far below the quota: {outcome:?}") };
        let claim = BudgetClaim { budget: self.budget, amount: PRICE, needed: 1 };
        let reservation = counters.reserve(&[claim], unix_ms).unwrap();

        let key = UsageKey { consumer: Uuid::max(), ..UsageKey::default() };
        let terms = LimitTerms::new(self.period_at(admitted_ms), None, LIMIT);
        let limits = Vec::from_iter(LimitPeriod::has_statements(self.ending.period).then_some(terms));
        let start = MeteredStart { key, units: 1, now_ms: admitted_ms, ..MeteredStart::default() };
        let usage = counters.meter().start(start, || (None, UsageContext::new(None, None, limits)));

        let due_ms = self.cluster.now_ms() + self.random.pick(&[0, 2_000, 8_000, 20_000, 45_000, 90_000]);
        self.requests.push(SlowRequest { node, counters, admitted_ms, due_ms, hold, reservation, usage });
    }

    /// Counts the price as the bill of the plugin `quota` does.
    fn respond(&mut self, request: SlowRequest) {
        let SlowRequest { node, counters, admitted_ms, mut hold, reservation, mut usage, .. } = request;
        let unix_ms = self.cluster.unix_ms(node);
        let now_ms = counters.cluster_ms(unix_ms);
        self.cluster.enter(node);

        if UsageMeter::is_late(admitted_ms, now_ms) {
            counters.meter().renew(&mut usage, &[(self.period_at(admitted_ms), self.period_at(now_ms))], now_ms);
            hold.settle(&[self.quota()], PRICE, unix_ms);
            self.billed[self.position(now_ms)] += PRICE;
        } else {
            hold.settle_as_admitted(PRICE, unix_ms);
            self.billed[self.position(admitted_ms)] += PRICE;
        }
        usage.admit(Some(PRICE));

        reservation.settle(|_| PRICE, unix_ms);
        let window = self.position(admitted_ms);
        self.spent[node][window] += PRICE;
    }

    fn restart(&mut self, node: usize) {
        self.folders[node].begin_release(&mut self.cluster, node, true);
        self.run_ms(STEP_MS);
        self.folders[node].hand_over(&mut self.cluster, node);
        self.cluster.enter(node).0.metering.persister.start_metering();
        self.folders[node].read(&mut self.cluster, node, true);
    }

    fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.cluster.run_ms(STEP_MS);
            let now_ms = self.cluster.now_ms();
            for request in Vec::from_iter(self.requests.extract_if(.., |request| request.due_ms <= now_ms)) {
                self.respond(request);
            }

            // The two sides look at the folder at their own times.
            for (node, folder) in self.folders.iter_mut().enumerate().filter(|(_, folder)| !folder.is_idle()) {
                if self.random.chance(0.3) {
                    folder.write(self.cluster.unix_ms(node));
                    folder.end_drained(|counters| self.requests.iter().any(|it| Arc::ptr_eq(&it.counters, counters)));
                }
                if self.random.chance(0.6) {
                    folder.read(&mut self.cluster, node, true);
                }
            }
        }
    }

    /// Returns the units of the ending window and of the next one, and whether the ending one is final. They are from the
    /// statements if the period has any, and else from reports.
    fn read(&mut self, node: usize) -> ([u64; 2], bool) {
        let end_s = self.ending.end_s();
        let (process, now) = self.cluster.enter(node);
        let refresh = process.metering.persister.refresh_statements(end_s, now);
        let limit_ms = self.cluster.now_ms() + REFRESH_MS;
        while self.cluster.now_ms() < limit_ms && !self.cluster.process(node).metering.persister.is_refreshed(&refresh)
        {
            self.run_ms(STEP_MS);
        }

        let (process, now) = self.cluster.enter(node);
        let mut sheet = process.metering.persister.statements(&refresh, end_s - 1..=end_s, now);
        let mut units = [0; 2];
        let is_final = if LimitPeriod::has_statements(self.ending.period) {
            for row in sheet.page(None, None, 9).unwrap().0 {
                units[self.position(row.period.start_s * 1_000)] += row.used;
            }
            sheet.periods.get(&self.period_at(end_s * 1_000 - 1)).is_some_and(|it| it.is_final)
        } else {
            sheet.usage.range = end_s - HOUR_S..end_s + HOUR_S;
            let by_hour = ReportQuery { step_s: Some(HOUR_S), ..ReportQuery::default() };
            for (group, sum) in sheet.usage.page(&by_hour, None, 9).unwrap() {
                units[self.position(group.start_s * 1_000)] += sum.counts.units;
            }
            let (process, now) = self.cluster.enter(node);
            process.metering.persister.statements(&refresh, end_s - 1..=end_s - 1, now).usage.standing.is_final
        };

        if is_final {
            self.finals.insert(units[0]);
        }
        (units, is_final)
    }

    /// Lets all requests end, and returns what differs from nodes that did not restart.
    fn differences(&mut self) -> Vec<String> {
        while !self.requests.is_empty() || !self.folders.iter().all(LateFolder::is_idle) {
            self.run_ms(STEP_MS);
        }
        self.run_ms(15_000);

        let mut differences = Vec::new();
        for node in 0..self.folders.len() {
            let (billed, is_final) = self.read(node);
            if billed != self.billed || !is_final {
                differences.push(format!("node {node} bills {billed:?} of {:?}; final: {is_final}", self.billed));
            }

            let counters = &self.cluster.process(node).counters;
            let unix_ms = self.cluster.unix_ms(node);
            let used = counters.quota_use(SUBJECT, &self.quota(), unix_ms).used;
            if used != self.billed[1] {
                differences.push(format!("the quota of node {node} has {used} of {}", self.billed[1]));
            }

            let Budget { subject, consistency, limit, .. } = self.budget;
            let counts = counters.window_counts(subject, consistency, limit.period, unix_ms);
            let sharing = if consistency == Consistency::Local { &self.spent[node..=node] } else { &self.spent[..] };
            let spent: [u64; 2] = [0, 1].map(|window| sharing.iter().map(|spent| spent[window]).sum());
            if [counts.previous, counts.current] != spent {
                differences.push(format!("the budget of node {node} has {counts:?} of {spent:?}"));
            }
        }
        if self.finals.len() > 1 {
            differences.push(format!("the period was final with {:?}", self.finals));
        }
        differences
    }
}

#[test]
fn random_restarts_move_no_request_into_another_period() {
    let mut broken = BTreeMap::new();
    for seed in Seeds::search(0..24) {
        let mut run = PeriodRun::new(seed);
        // A period without requests has no statement.
        run.send(0);
        run.requests[0].due_ms = 0;
        for _ in 0..MOVES {
            run.random_move();
        }

        let differences = run.differences();
        if !differences.is_empty() {
            broken.insert(seed, differences);
        }
    }
    assert!(broken.is_empty(), "the seeds with differences: {broken:#?}");
}
