//! Quotas under the faults of the random moves: requests of several units in several limits, billing periods across their
//! end, units that stay in flight during a fault, and messages about thresholds.
//!
//! The requests are made between the moves, so this module has its own record of what was admitted and delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_limits::counter::consumption::thresholds::{CHECK_MS, OutboxPoll, Threshold};
use tidegate_limits::counter::quota::{
    QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait,
};
use tidegate_limits::counter::strict::{ConfiguredLimit, CounterFamily};
use tidegate_limits::counter::{AnyPeriod, Period, Window};
use uuid::Uuid;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::generator::random_moves;
use crate::invariants::moves::{Action, Ending, Move, REGIONS};
use crate::node::EPOCH_MS;
use crate::random::Seeds;

const PERCENTS: [u16; 2] = [50, 100];
const FAMILY: CounterFamily = CounterFamily(77);
const STRICT_LIMIT: u64 = 200;
/// The payer whose plan has no strict limit, and the one whose plan has.
const PAYERS: [usize; 2] = [0, 1];

/// The payer, the position of a limit in its plan, and the start of a window.
type CounterId = (usize, usize, u64);

struct QuotaRun {
    seed: u64,
    cluster: LimitCluster,
    admitted: BTreeMap<CounterId, u64>,
    /// The part of `admitted` from a slow clock, after the time of a node had reached the next window. It may count in that one.
    late: BTreeMap<CounterId, u64>,
    /// The units of all requests, by payer.
    offered: [u64; 2],
    is_receiver_up: bool,
    /// The node and the message of each attempt, and the messages of those that have succeeded.
    attempts: Vec<(usize, String)>,
    delivered: Vec<String>,
    open: Vec<OpenRequest>,
}

/// A request of the first payer that is at its service.
struct OpenRequest {
    node: usize,
    process: usize,
    counters: Vec<CounterId>,
    hold: Box<QuotaHold>,
}

/// Each request has `units`. With `spent`, it is held, and then counts with that number.
#[derive(Clone, Copy)]
struct Burst {
    payer: usize,
    region: Option<usize>,
    count: usize,
    units: u64,
    spent: Option<u64>,
}

/// Returns months in a zone that differs from UTC except around the first end of a month, so that the code changes there.
fn zoned_month(now_s: u64) -> AnyPeriod {
    let end_s = Window::at(Period::Month, EPOCH_MS / 1_000).end_s();
    AnyPeriod::from(Period::Month).in_zone(now_s, |local_s| 3_600 * (end_s.cmp(&local_s) as i64))
}

/// Runs begin shortly before the last day of a month, before its end, or in its middle.
fn from_last_day() -> AnyPeriod {
    AnyPeriod::from(Period::Month).beginning_on(1, 31)
}

/// Returns the ids of a counter in the previous and the next window.
fn neighbours(limit: &QuotaLimit, (payer, at, start_s): CounterId) -> [CounterId; 2] {
    let window = Window::at(limit.period, start_s);
    [window.previous(), window.next()].map(|window| (payer, at, window.start_s()))
}

fn message(counter: CounterId, percent: u16) -> String {
    format!("{counter:?} {percent}")
}

impl QuotaRun {
    fn new(seed: u64) -> Self {
        let mut cluster = LimitCluster::new(seed);
        let strict =
            ConfiguredLimit { plugin: Uuid::nil(), family: FAMILY, period: from_last_day(), limit: STRICT_LIMIT };
        cluster.options.strict_limits = Some(vec![BTreeSet::from([strict]); cluster.processes.len()]);
        cluster.running().into_iter().for_each(|node| cluster.configure_escrow(node));
        let (admitted, late, attempts, delivered, open) = Default::default();
        Self { seed, cluster, admitted, late, offered: [0; 2], is_receiver_up: true, attempts, delivered, open }
    }

    /// Returns the subject of a payer on a node, and its limits with their counters.
    fn plan(&self, node: usize, payer: usize) -> (u64, Vec<QuotaLimit>, Vec<CounterId>) {
        let now_s = self.cluster.now(node).cluster_ms / 1_000;
        let subject = self.cluster.process(node).counters.subject(Uuid::max(), Uuid::nil(), &[payer as u8]);
        let (zoned, anchored) = (zoned_month(now_s), from_last_day());
        let plan = match payer {
            0 => [(zoned, 400, QuotaMode::Hard), (anchored, 300, QuotaMode::Hard), (zoned, 50, QuotaMode::Soft)],
            _ => [
                (anchored, STRICT_LIMIT, QuotaMode::Strict),
                (zoned, 250, QuotaMode::Hard),
                (anchored, 0, QuotaMode::Soft),
            ],
        };
        let limit = |(at, (period, limit, mode)): (usize, (AnyPeriod, u64, QuotaMode))| {
            let limit = QuotaLimit { subject: subject ^ (at as u64 + 1), family: FAMILY, period, limit, mode };
            (limit, (payer, at, Window::at(period, now_s).start_s()))
        };
        let (limits, counters) = plan.into_iter().enumerate().map(limit).unzip();
        (subject, limits, counters)
    }

    /// Sends the requests at the same moment, and runs until all are decided.
    fn send(&mut self, burst: Burst) {
        let nodes = (0..burst.count).filter_map(|at| self.cluster.serving(burst.region.unwrap_or(at % REGIONS)));
        let mut open: Vec<(usize, Option<Box<QuotaWait>>)> = nodes.map(|node| (node, None)).collect();
        self.offered[burst.payer] += burst.count as u64 * burst.units;
        let began_ms = self.cluster.now_ms();
        while !open.is_empty() {
            let waited = Duration::from_millis(self.cluster.now_ms() - began_ms);
            open.retain_mut(|(node, wait)| {
                let waited = wait.take().map(|_| waited);
                *wait = self.decide(*node, burst, waited);
                wait.is_some()
            });
            self.cluster.run_ms(25);
        }
    }

    fn decide(&mut self, node: usize, burst: Burst, waited: Option<Duration>) -> Option<Box<QuotaWait>> {
        let (Burst { units, spent, .. }, (payer, limits, ids)) = (burst, self.plan(node, burst.payer));
        let (is_held, rights_wait) = (spent.is_some(), Duration::from_secs(1));
        let request = QuotaRequest { payer, limits: &limits, units, is_held, is_shadow: false, waited, rights_wait };
        let (unix_ms, mut uses) = (self.cluster.unix_ms(node), [QuotaUse::default(); 3]);
        match self.cluster.enter(node).0.counters.take_quota(&request, &mut uses, unix_ms) {
            QuotaOutcome::Waits(wait) => return Some(wait),
            QuotaOutcome::Refused { .. } => {
                let is_below = burst.payer == 0 && self.offered[0] <= 300 && self.cluster.oracle.faulty_until_ms == 0;
                assert!(!is_below, "SEED={}: refused after {} units: {uses:?}", self.seed, self.offered[0]);
            }
            QuotaOutcome::Admitted(hold) => {
                let spent = spent.unwrap_or(units);
                hold.into_iter().for_each(|hold| hold.settle(&limits, spent, unix_ms));
                self.record(&limits, &ids, spent);
                let is_exceeded = burst.payer == 1 && self.admitted[&ids[0]] > STRICT_LIMIT;
                assert!(!is_exceeded || self.cluster.oracle.is_proof_void, "SEED={}: strict is exceeded", self.seed);
                self.notice(node, burst.payer, Some(spent));
            }
        }
        None
    }

    fn record(&mut self, limits: &[QuotaLimit], ids: &[CounterId], spent: u64) {
        let reached_ms = self.cluster.oracle.reached_ms.values().copied().max().unwrap_or(0);
        for (limit, id) in limits.iter().zip(ids) {
            let is_late = neighbours(limit, *id)[1].2 * 1_000 <= reached_ms;
            *self.late.entry(*id).or_default() += if is_late { spent } else { 0 };
            *self.admitted.entry(*id).or_default() += spent;
        }
    }

    /// Sends a request that stays at its service until `respond`. It does not wait for room.
    fn begin_slow(&mut self, region: usize, units: u64) {
        let Some(node) = self.cluster.serving(region) else { return };
        let (payer, limits, counters) = self.plan(node, 0);
        let request = QuotaRequest {
            payer,
            limits: &limits,
            units,
            is_held: true,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };
        self.offered[0] += units;

        let unix_ms = self.cluster.unix_ms(node);
        let (process, _) = self.cluster.enter(node);
        if let QuotaOutcome::Admitted(Some(hold)) =
            process.counters.take_quota(&request, &mut [QuotaUse::default(); 3], unix_ms)
        {
            self.open.push(OpenRequest { node, process: process.id, counters, hold });
        }
    }

    /// Ends the slow requests at this price. One whose process or period has ended is free.
    fn respond(&mut self, spent: u64) {
        for OpenRequest { node, process, counters, mut hold } in std::mem::take(&mut self.open) {
            if !self.serving().contains(&node) || self.cluster.process(node).id != process {
                continue;
            }
            let (_, limits, ids) = self.plan(node, 0);
            if ids == counters {
                hold.settle_as_admitted(spent, self.cluster.unix_ms(node));
                self.record(&limits, &ids, spent);
                self.notice(node, 0, Some(spent));
            }
            self.cluster.enter(node);
        }
    }

    /// Checks that no unit takes room any more, some time after the last request has ended.
    fn check_nothing_in_flight(&self) {
        for node in self.serving() {
            let has_units = self.cluster.process(node).counters.in_progress().has_peer_units();
            assert!(!has_units, "SEED={}: node {node} still has units of a peer", self.seed);
        }
    }

    /// Returns the limits of a payer that are not strict, each with the units that a node shows.
    fn shown(&self, node: usize, payer: usize) -> Vec<(QuotaLimit, CounterId, u64)> {
        let ((subject, limits, ids), counters) = (self.plan(node, payer), &self.cluster.process(node).counters);
        let limits = limits.into_iter().zip(ids).filter(|(limit, _)| limit.mode != QuotaMode::Strict);
        limits.map(|(it, id)| (it, id, counters.quota_use(subject, &it, self.cluster.unix_ms(node)).used)).collect()
    }

    /// Passes the thresholds of hard limits to the outbox: those that `added` units have crossed, or all that are reached.
    fn notice(&self, node: usize, payer: usize, added: Option<u64>) {
        let (counters, unix_ms) = (&self.cluster.process(node).counters, self.cluster.unix_ms(node));
        for (limit, id, used) in self.shown(node, payer).into_iter().filter(|(it, ..)| it.mode == QuotaMode::Hard) {
            let crossed = added.map_or(0, |added| used.saturating_sub(added)) + 1..=used;
            for percent in PERCENTS.into_iter().filter(|it| crossed.contains(&Threshold::units(limit.limit, *it))) {
                let threshold = Threshold::new(limit.subject, Window::at(limit.period, id.2), percent);
                let text = || (Uuid::nil(), message(id, percent), String::new());
                counters.outbox().add((threshold, added.is_some()), unix_ms, text);
            }
        }
    }

    fn serving(&self) -> Vec<usize> {
        let serves = |node: &usize| self.cluster.is_awake(*node) && self.cluster.process(*node).is_serving();
        self.cluster.running().into_iter().filter(serves).collect()
    }

    /// Lets time pass, in which the nodes review their counts and send their messages.
    fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(CHECK_MS) {
            for node in self.serving() {
                PAYERS.into_iter().for_each(|payer| self.notice(node, payer, None));
                let unix_ms = self.cluster.unix_ms(node);
                let (process, now) = self.cluster.enter(node);
                let poll = OutboxPoll { mono_ms: now.mono_ms, unix_ms, node: process.id as u64, attempts_max: 16 };
                for crossing in process.counters.outbox().poll(poll) {
                    self.attempts.push((node, crossing.id.clone()));
                    self.delivered.extend(self.is_receiver_up.then(|| crossing.id.clone()));
                    let result = if self.is_receiver_up { Ok(()) } else { Err("down".to_owned()) };
                    process.counters.outbox().finish(&crossing, result, poll);
                }
            }
            self.cluster.run_ms(ms.min(CHECK_MS));
        }
    }

    fn make(&mut self, action: Action, pause_ms: u64) {
        let made = self.cluster.make(&Move { action, pause_ms: 0 });
        made.unwrap_or_else(|violation| panic!("SEED={}: {violation:?}", self.seed));
        self.run_ms(pause_ms);
    }

    /// Checks that no node shows more than was admitted, and with `is_exact` no less.
    fn check_counts(&self, is_exact: bool) {
        for (node, payer) in self.serving().into_iter().flat_map(|node| PAYERS.map(|payer| (node, payer))) {
            for (limit, id, used) in self.shown(node, payer) {
                let [previous, next] = neighbours(&limit, id);
                let [admitted, later] = [id, next].map(|id| self.admitted.get(&id).copied().unwrap_or(0));
                let [moved_in, moved_on] = [previous, id].map(|id| self.late.get(&id).copied().unwrap_or(0));
                // A counter that a faster clock has moved on shows the next window.
                let holds =
                    if is_exact { used == admitted } else { used <= (admitted + moved_in).max(later + moved_on) };
                assert!(holds, "SEED={}: node {node} shows {used} of {admitted} in {id:?}", self.seed);
            }
        }
    }

    /// Ends all faults, and checks that each threshold which a node shows as reached gets its message.
    fn check_messages(&mut self) {
        self.is_receiver_up = true;
        self.make(Action::Calm, CHECK_MS);
        let is_done = |run: &Self| run.serving().iter().all(|it| run.cluster.process(*it).counters.outbox().is_empty());
        for _ in 0..900 {
            self.run_ms(if is_done(self) { 0 } else { CHECK_MS });
        }
        assert!(is_done(self), "SEED={}: messages still wait", self.seed);
        for (node, payer) in self.serving().into_iter().flat_map(|node| PAYERS.map(|payer| (node, payer))) {
            for (limit, id, used) in self.shown(node, payer).into_iter().filter(|it| it.0.mode == QuotaMode::Hard) {
                for percent in PERCENTS.into_iter().filter(|it| Threshold::units(limit.limit, *it) <= used) {
                    assert!(self.delivered.contains(&message(id, percent)), "SEED={}: {id:?} {percent}", self.seed);
                }
            }
        }
    }
}

fn run(seed: u64) {
    let (mut run, mut random, mut is_lossless) = (QuotaRun::new(seed), Random(seed ^ 0x7175_6f74), true);
    for Move { action, pause_ms } in random_moves(seed, 30) {
        match random.below(4) {
            0 => run.begin_slow(random.below(REGIONS), random.pick(&[1, 10, 40])),
            1 => run.respond(random.pick(&[0, 1])),
            _ => {}
        }
        match action {
            Action::Requests { region, count, .. } => {
                let units = [1, 1, 3, 10][random.below(4)];
                let spent = random.chance(0.3).then(|| random.below(units as usize + 1) as u64);
                run.send(Burst { payer: random.below(2), region, count: count.div_ceil(4) as usize, units, spent });
                run.run_ms(pause_ms);
            }
            Action::Plan { .. }
            | Action::Credit { .. }
            | Action::Reset { .. }
            | Action::Revoke { .. }
            | Action::Secret => {
                run.is_receiver_up = !run.is_receiver_up;
                run.run_ms(pause_ms);
            }
            // These moves send the requests of customers, and do not drain those of payers.
            Action::Reload { .. } | Action::Restarts { .. } | Action::Turns { .. } | Action::LongCut { .. } => {}
            // A reclaim admits again what was never reported, and this run does not record that.
            Action::Reclaim { .. } if !is_lossless || run.cluster.oracle.crashes > 0 => {
                run.make(Action::Calm, pause_ms)
            }
            action => {
                is_lossless &= !matches!(
                    action,
                    Action::Remove { .. }
                        | Action::Replace { .. }
                        | Action::ReplaceAll { .. }
                        | Action::Disk { .. }
                        | Action::Clock { .. }
                );
                run.make(action, pause_ms);
            }
        }
        run.check_counts(false);
    }
    run.respond(1);
    run.check_messages();
    run.check_nothing_in_flight();
    run.check_counts(is_lossless && run.cluster.oracle.crashes == 0);
}

#[test]
#[ignore = "suite sim: simulates 30 clusters"]
fn quotas_break_no_law_under_random_moves() {
    Seeds::search(0..30).for_each(run);
}

/// Returns runs with at least three nodes, in the middle of a month.
fn calm_runs() -> impl Iterator<Item = QuotaRun> {
    let is_mid_month = |run: &QuotaRun| {
        let now_s = run.cluster.true_ms() / 1_000;
        Window::at(Period::Month, now_s).end_s() > now_s + 2 * 86_400
    };
    (0..).map(QuotaRun::new).filter(move |run| run.serving().len() >= 3 && is_mid_month(run)).take(3)
}

#[test]
fn a_message_is_sent_once_although_all_nodes_see_its_threshold_and_restart() {
    for mut run in calm_runs() {
        run.send(Burst { payer: 0, region: Some(1), count: 16, units: 10, spent: None });
        run.run_ms(60_000);
        run.make(Action::Downtime { ending: Ending::Crash, hours: 0 }, 60_000);
        assert_eq!((run.attempts.len(), run.delivered.len()), (1, 1), "SEED={}: {:?}", run.seed, run.attempts);
    }
}

#[test]
fn a_message_outlasts_its_sender_and_a_minute_without_the_receiver() {
    for mut run in calm_runs() {
        run.is_receiver_up = false;
        // Only the sum of the regions reaches the threshold.
        run.send(Burst { payer: 0, region: None, count: 3, units: 50, spent: None });
        run.run_ms(40_000);
        let (sender, _) = *run.attempts.last().unwrap();
        run.make(Action::End { region: sender % REGIONS, ending: Ending::Crash, restarts: false }, 20_000);
        run.is_receiver_up = true;
        run.run_ms(90_000);
        let ids: BTreeSet<&String> = run.attempts.iter().map(|(_, id)| id).collect();
        assert!(ids.len() == 1 && !run.delivered.is_empty(), "SEED={}: {:?}", run.seed, run.attempts);
        assert!(run.attempts.len() < 20, "SEED={}: the nodes take turns: {:?}", run.seed, run.attempts);
    }
}

#[test]
fn a_strict_quota_from_a_billing_day_keeps_its_rights_through_a_deployment() {
    for mut run in calm_runs() {
        run.send(Burst { payer: 1, region: None, count: 5, units: 10, spent: None });
        run.make(Action::Deploy, 5_000);
        for region in 0..30 {
            run.send(Burst { payer: 1, region: Some(region % REGIONS), count: 1, units: 10, spent: None });
        }
        assert_eq!(Vec::from_iter(run.admitted.values().copied()), [STRICT_LIMIT; 3], "SEED={}", run.seed);
    }
}

#[test]
fn the_last_right_of_a_strict_quota_reaches_a_region_that_has_asked_for_it_in_vain() {
    for mut run in calm_runs() {
        let burst = |region| Burst { payer: 1, region: Some(region), count: 1, units: 1, spent: Some(1) };
        (1..STRICT_LIMIT).for_each(|_| run.send(burst(0)));
        run.send(Burst { spent: Some(0), ..burst(0) });

        let node = run.cluster.serving(0).unwrap();
        let ((payer, limits, _), unix_ms) = (run.plan(node, 1), run.cluster.unix_ms(node));
        let request = QuotaRequest {
            payer,
            limits: &limits,
            units: 1,
            is_held: true,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };
        let held = run.cluster.enter(node).0.counters.take_quota(&request, &mut [QuotaUse::default(); 3], unix_ms);
        assert!(matches!(held, QuotaOutcome::Admitted(_)), "SEED={}: {held:?}", run.seed);
        run.send(burst(1));
        drop(held);

        run.cluster.enter(node);
        run.send(burst(1));
        assert_eq!(run.admitted.values().next(), Some(&STRICT_LIMIT), "SEED={}", run.seed);
    }
}
