//! Calls that reserve many permits, and later spend a part of them. What is reserved or spent on all nodes together may
//! never exceed a limit.

use std::sync::Arc;

use tidegate_limits::counter::budget::{Budget, BudgetClaim, Reservation};
use tidegate_limits::counter::strict::ReservationWait;
use tidegate_limits::counter::{Consistency, Counters, Limit, Period, Window};

use crate::random::Seeds;
use crate::strict::faults::{NODES, SUBJECTS, plan};
use crate::strict::run::{CounterWindow, StrictRun, TICK_MS, WAIT_MS, Writer, strict_subject};
use crate::strict::{SHORT_MS, admitted};

/// Makes one call after the other.
struct Caller {
    node: usize,
    subject: usize,
    amount: u64,
    /// The end of the current state.
    until_ms: u64,
    state: CallState,
}

enum CallState {
    Idle,
    Waiting(ReservationWait),
    /// With the counters of the process that has admitted it, and the windows in which it counts.
    Running(Reservation, Arc<Counters>, Vec<CounterWindow>),
}

impl Caller {
    fn new(node: usize, subject: usize, amount: u64) -> Self {
        Self { node, subject, amount, until_ms: 0, state: CallState::Idle }
    }

    fn step(&mut self, world: &mut StrictRun, may_begin: bool) {
        let has_changed = matches!(&self.state, CallState::Waiting(wait) if wait.has_changed());
        if world.now_ms() < self.until_ms && !has_changed {
            return;
        }
        match std::mem::replace(&mut self.state, CallState::Idle) {
            CallState::Idle if may_begin => {
                self.until_ms = world.now_ms() + WAIT_MS;
                self.reserve(world);
            }
            CallState::Idle => {}
            CallState::Waiting(_wait) => self.reserve(world),
            CallState::Running(reservation, _, windows) => {
                // A third of the clients hang up early.
                let most = if world.random().chance(0.33) { self.amount / 4 } else { self.amount };
                let spent = world.random().between(0, most.max(1)).min(self.amount);
                reservation.settle(|_| spent, world.cluster.unix_ms(self.node));
                if world.takes_requests(self.node) {
                    world.cluster.enter(self.node);
                }
                for window in windows {
                    world.windows.entry(window).or_default().0 -= self.amount - spent;
                }
            }
        }
    }

    fn reserve(&mut self, world: &mut StrictRun) {
        if !world.takes_requests(self.node) {
            return;
        }
        let (counters, limits) = (
            Arc::clone(&world.cluster.enter(self.node).0.counters),
            world.nodes[self.node].limits[self.subject].clone(),
        );
        let (unix_ms, subject) = (world.cluster.unix_ms(self.node), strict_subject(self.subject));
        let claim = |limit: &Limit| {
            let limit = Limit { period: limit.period.into(), limit: limit.limit };
            let budget =
                Budget { subject: subject.hash, family: subject.family, consistency: Consistency::Strict, limit };
            BudgetClaim { budget, amount: self.amount, needed: self.amount }
        };
        let claims: Vec<_> = limits.iter().map(claim).collect();
        match counters.reserve(&claims, unix_ms) {
            Ok(reservation) => {
                let mut windows = Vec::new();
                for (limit, latest) in limits.iter().zip(&world.greatest_limits[self.subject]) {
                    let window = (self.subject, Window::at(limit.period, unix_ms / 1000));
                    let (sum, greatest) = world.windows.entry(window).or_default();
                    (*sum, *greatest) = (*sum + self.amount, (*greatest).max(*latest));
                    assert!(*sum <= *greatest, "{sum} reserved or spent in {window:?}, limit {greatest}");
                    windows.push(window);
                }
                world.admitted += 1;
                self.until_ms = world.now_ms() + world.random().between(50, 3_000);
                self.state = CallState::Running(reservation, counters, windows);
            }
            Err(shortage) => match shortage.wait.filter(|_| world.now_ms() < self.until_ms) {
                Some(wait) => self.state = CallState::Waiting(wait),
                None => {
                    counters.refuse(&claims[shortage.position], unix_ms);
                    self.until_ms = world.now_ms() + world.random().between(200, 1_000);
                }
            },
        }
    }
}

fn run_until(world: &mut StrictRun, callers: &mut [Caller], until_ms: u64, may_begin: bool) {
    while world.now_ms() < until_ms {
        world.run_until(world.now_ms() + TICK_MS);
        callers.iter_mut().for_each(|caller| caller.step(world, may_begin));
    }
}

/// Lets all calls end, and checks that no process keeps a reservation.
fn finish(world: &mut StrictRun, callers: &mut [Caller]) {
    let running = callers.iter().filter_map(|caller| match &caller.state {
        CallState::Running(_, counters, _) => Some(Arc::clone(counters)),
        _ => None,
    });
    let mut counters: Vec<_> = running.collect();
    let until_ms = world.now_ms() + 5_000;
    run_until(world, callers, until_ms, false);
    counters.extend(world.cluster.processes.iter().flatten().map(|process| Arc::clone(&process.counters)));
    assert!(counters.iter().all(|counters| counters.open_reservations() == 0));
}

/// Requests that take one permit each use the same counters.
#[test]
fn reservations_never_exceed_limits_under_random_faults() {
    let defaults = 1..2;
    for seed in Seeds::search(defaults.clone()) {
        let writer = [Writer::Database, Writer::Embedded, Writer::Database, Writer::Operator][seed as usize % 4];
        let mut world = StrictRun::new(seed, writer, 0.02);
        let caller = |at: usize| {
            let subject = at / NODES % SUBJECTS;
            Caller::new(at % NODES, subject, [20, 400, 15, 900, 3][subject % 5])
        };
        let mut callers: Vec<_> = (0..NODES * SUBJECTS * 3).map(caller).collect();
        for (at_ms, fault) in plan(seed, SHORT_MS) {
            run_until(&mut world, &mut callers, at_ms, true);
            world.apply_fault(&fault);
        }
        run_until(&mut world, &mut callers, SHORT_MS, true);
        finish(&mut world, &mut callers);
        assert!(world.admitted > 200 || !defaults.contains(&seed), "{} admitted", world.admitted);
    }
}

#[test]
#[ignore = "suite sim: simulates 200 callers in three clusters"]
fn reservations_can_use_up_a_budget() {
    let month = Limit { period: Period::Month, limit: 100_000.0 };
    for (nodes, amount) in [(5, 300), (5, 4_000), (1, 300)] {
        let mut world = StrictRun::quiet(Writer::Database, month, &[0; 5], 0.0);
        let mut callers: Vec<_> = (0..200).map(|at| Caller::new(4 - at % nodes, 0, amount)).collect();
        world.run_until(5_000);
        run_until(&mut world, &mut callers, 45_000, true);
        finish(&mut world, &mut callers);
        let spent = admitted(&world, 0);
        println!("200 callers in {nodes} of 5 regions reserve {amount} each: {spent} of 100,000 spent");
        assert!(spent >= 90_000, "{spent}");
    }
}
