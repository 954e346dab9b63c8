//! Requests that hold their units beside requests that count at once.

use std::collections::VecDeque;
use std::sync::{Arc, Barrier};
use std::time::Duration;

use proptest::prelude::*;

use crate::burst::RegionLayout;
use crate::counter::attempt::{CountHold, Ruling};
use crate::counter::budget::{Budget, BudgetClaim};
use crate::counter::period::Consistency::{self, Cluster, Local, Strict};
use crate::counter::period::Period;
use crate::counter::quota::{QuotaHold, QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse};
use crate::counter::strict::share::Share;
use crate::counter::strict::{CounterFamily, ShareSchedule, StrictSubject};
use crate::counter::{AnyLimit, AnyPeriod, Charge, CounterOptions, Counters, Limit, LimitHit, Window, WindowCounts};

/// The start of an hour.
const NOW_MS: u64 = 1_764_000_000_000;
const FAMILY: CounterFamily = CounterFamily(1);

/// One subject at the counters of a node.
#[derive(Clone)]
struct Sender {
    counters: Arc<Counters>,
    subject: u64,
    consistency: Consistency,
    limits: Vec<AnyLimit>,
    now_ms: u64,
}

impl Sender {
    fn new(consistency: Consistency, limits: &[AnyLimit]) -> Self {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 4_096, key: [7; 16] }));
        counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
        counters.strict().carry_counts_over();
        Self { counters, subject: 1, consistency, limits: limits.to_vec(), now_ms: NOW_MS }
    }

    fn other(&self, number: u64) -> Self {
        Self { subject: number.wrapping_mul(0x9e37_79b9_7f4a_7c15), ..self.clone() }
    }

    fn hit(&self, is_held: bool) -> LimitHit {
        LimitHit { subject: self.subject, consistency: self.consistency, charge: Charge::ONE, is_held }
    }

    /// Decides a request as the plugins do. `None`: it would wait.
    fn send(&self, is_held: bool) -> Option<Ruling> {
        let Self { counters, limits, .. } = self;
        if self.consistency != Strict {
            return counters.try_hit(&self.hit(is_held), limits, self.now_ms).ok();
        }

        let is_held = is_held || counters.has_holds_without_rights(self.subject, limits, self.now_ms);
        let subject = StrictSubject { hash: self.subject, family: FAMILY };
        let verdict = counters.strict().try_hit(subject, limits, (false, is_held), self.now_ms).ok()?;
        Some(counters.hold_rights(&self.hit(is_held), limits, verdict))
    }

    fn hold(&self, requests: usize) -> Vec<CountHold> {
        (0..requests).map(|_| *self.send(true).unwrap().hold.unwrap()).collect()
    }

    /// Returns how many of these requests pass, each of which is counted before the next.
    fn served(&self, requests: usize, is_held: bool) -> usize {
        let mut served = 0;
        for ruling in (0..requests).filter_map(|_| self.send(is_held)) {
            served += usize::from(ruling.verdict.admitted);
            if let Some(hold) = ruling.hold {
                hold.settle(self.now_ms);
            }
        }
        served
    }

    fn counted(&self, at: usize) -> u64 {
        self.counters.window_counts(self.subject, self.consistency, self.limits[at].period, self.now_ms).current
    }
}

fn fixed(length_s: u64, limit: u32) -> AnyLimit {
    Limit { period: AnyPeriod::fixed(length_s).unwrap(), limit: limit.into() }
}

fn sliding(length_s: u64, limit: u32) -> AnyLimit {
    Limit { period: AnyPeriod::sliding(length_s).unwrap(), limit: limit.into() }
}

#[derive(Clone, Debug)]
enum Move {
    /// A request under these limits, and whether it is held.
    Send(Vec<AnyLimit>, bool),
    /// Ends one of the held requests, and says whether it counts.
    End(prop::sample::Index, bool),
    Pass(u64),
}

fn any_move() -> impl Strategy<Value = Move> {
    let limits = prop::sample::subsequence(vec![fixed(1, 2), fixed(10, 4), sliding(10, 5), fixed(60, 12)], 1..=3);
    prop_oneof![
        6 => (limits, any::<bool>()).prop_map(|(limits, is_held)| Move::Send(limits, is_held)),
        2 => any::<(prop::sample::Index, bool)>().prop_map(|(index, counts)| Move::End(index, counts)),
        1 => (0..9_000_u64).prop_map(Move::Pass),
    ]
}

proptest! {
    /// The model counts a request when it is admitted, and removes it when it is given back.
    #[test]
    fn held_requests_use_a_limit_like_counted_ones(
        moves in prop::collection::vec(any_move(), 1..120),
        consistency in prop::sample::select(vec![Local, Cluster]),
    ) {
        let mut sender = Sender::new(consistency, &[]);
        let mut model = Vec::new();
        let mut holds = Vec::new();
        for (number, step) in moves.into_iter().enumerate() {
            let at_ms = sender.now_ms;
            match step {
                Move::Send(limits, is_held) => {
                    let windows: Vec<_> = limits.iter().map(|it| Window::at(it.period, at_ms / 1_000)).collect();
                    let count = |window| model.iter().filter(|(_, other)| *other == window).count() as u64;
                    let usage = Vec::from_iter(windows.iter().map(|&window| {
                        let previous = if window.period.is_sliding() { count(window.previous()) } else { 0 };
                        WindowCounts { window, current: count(window), previous, at_ms }.usage()
                    }));
                    let has_room = limits.iter().zip(&usage).all(|(limit, usage)| *usage < limit.max_requests());

                    sender.limits = limits;
                    let admitted = sender.send(is_held).filter(|ruling| ruling.verdict.admitted);
                    prop_assert_eq!(admitted.as_ref().map(|it| it.verdict.usage.to_vec()), has_room.then_some(usage));
                    if let Some(ruling) = admitted {
                        model.extend(windows.into_iter().map(|window| (number, window)));
                        holds.extend(ruling.hold.map(|hold| (number, hold)));
                    }
                }
                Move::End(..) if holds.is_empty() => {}
                Move::End(index, counts) => match holds.swap_remove(index.index(holds.len())) {
                    (_, hold) if counts => hold.settle(at_ms),
                    (request, _) => model.retain(|(other, _)| *other != request),
                },
                Move::Pass(ms) => sender.now_ms += ms,
            }
        }
    }
}

#[test]
fn threads_that_hold_and_threads_that_count_admit_exactly_the_limit() {
    for limits in [&[fixed(60, 40)][..], &[sliding(60, 40)], &[fixed(10, 50), fixed(60, 40)]] {
        let first = Sender::new(Local, limits);
        let senders: Vec<_> = (1..200).map(|number| first.other(number)).collect();
        let barrier = Barrier::new(3);
        let send = &|is_held| {
            let serve = |sender: &Sender| {
                barrier.wait();
                sender.served(40, is_held)
            };
            senders.iter().map(serve).sum::<usize>()
        };

        let served = std::thread::scope(|scope| {
            [true, false, false].map(|is_held| scope.spawn(move || send(is_held))).map(|it| it.join().unwrap())
        });
        assert_eq!(served.iter().sum::<usize>(), 40 * senders.len(), "{limits:?}");
        assert!(senders.iter().all(|sender| sender.counted(0) == 40), "{limits:?}");
    }
}

#[test]
fn held_units_outlast_the_eviction_of_their_counter() {
    // Counters at their limit are not evicted, so after such a flood the sketch decides.
    for flood_limit in [100, 1] {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 8, key: [7; 16] }));
        let sender = Sender { counters, ..Sender::new(Local, &[fixed(60, 10)]) };
        let _holds = sender.hold(7);
        for number in 1..1_000 {
            Sender { limits: vec![fixed(60, flood_limit)], ..sender.other(number) }.send(false);
        }

        assert!(sender.counters.find(Counters::key(1, sender.limits[0].period)).is_none());
        assert_eq!(sender.served(10, false), 3);
    }
}

#[test]
fn held_requests_outlast_a_change_of_the_limit_or_its_guarantee() {
    for before in [Local, Cluster, Strict] {
        for (consistency, limit) in [Local, Cluster, Strict].into_iter().flat_map(|it| [(it, 8), (it, 10), (it, 12)]) {
            let old = Sender::new(before, &[fixed(60, 10)]);
            assert_eq!(old.served(2, false), 2);
            let mut holds = old.hold(4);

            let new = Sender { consistency, limits: vec![fixed(60, limit)], ..old };
            assert_eq!(new.served(20, false), limit as usize - 6, "{before:?} to {consistency:?}");
            holds.pop();
            for hold in holds {
                hold.settle(NOW_MS);
            }
            assert_eq!(new.served(20, false), 1, "{before:?} to {consistency:?}");
        }
    }
}

#[test]
fn held_quotas_and_budgets_outlast_a_change_of_the_guarantee() {
    for (before, after) in [(Cluster, Strict), (Strict, Cluster)] {
        let counters = Sender::new(before, &[]).counters;
        let limit = fixed(60, 10);
        let reserve = |consistency, amount| {
            let budget = Budget { subject: 1, family: FAMILY, consistency, limit };
            counters.reserve(&[BudgetClaim { budget, amount, needed: amount }], NOW_MS)
        };
        let _reservation = reserve(before, 6).unwrap();
        assert_eq!([5, 4].map(|amount| reserve(after, amount).is_ok()), [false, true]);

        let take = |consistency, units| {
            let mode = if consistency == Strict { QuotaMode::Strict } else { QuotaMode::Hard };
            let limits = &[QuotaLimit { subject: 2, family: FAMILY, period: limit.period, limit: 10, mode }];
            let request = QuotaRequest {
                payer: 3,
                limits,
                units,
                is_held: true,
                is_shadow: false,
                waited: None,
                rights_wait: Duration::ZERO,
            };
            counters.take_quota(&request, &mut [QuotaUse::default()], NOW_MS)
        };
        let _hold = take(before, 6);
        assert_eq!([5, 4].map(|units| matches!(take(after, units), QuotaOutcome::Admitted(_))), [false, true]);
    }
}

#[test]
fn a_request_that_waits_for_held_units_passes_when_they_return_or_their_window_ends() {
    for returns in [true, false] {
        let sender = Sender::new(Cluster, &[fixed(60, 1)]);
        let mut holds = sender.hold(1);
        let wait = sender.counters.try_hit(&sender.hit(false), &sender.limits, NOW_MS + 59_000).unwrap_err();
        if returns {
            holds.clear();
        }
        assert!(wait.retry(NOW_MS + if returns { 59_100 } else { 60_300 }).unwrap().verdict.admitted);
    }
}

#[test]
fn a_strict_limit_whose_rights_are_only_held_does_not_look_used_up() {
    let sender = Sender::new(Strict, &[fixed(60, 3)]);
    let holds = sender.hold(3);
    assert!(sender.send(false).unwrap().is_provisional);

    drop(holds);
    assert_eq!([(); 3].map(|()| sender.send(false).unwrap().verdict.usage[0]), [0, 1, 2]);
    assert!(!sender.send(false).unwrap().is_provisional);
}

#[test]
fn a_request_that_outlasts_its_window_takes_no_room_in_the_next() {
    let mut sender = Sender::new(Cluster, &[fixed(60, 10)]);
    sender.counters.set_peers(2, 0, 0);
    let hold = sender.hold(1).remove(0);
    sender.now_ms += 60_000;
    assert_eq!(sender.served(5, false), 5);

    hold.settle(sender.now_ms);
    assert_eq!(sender.served(20, false), 5);
}

#[test]
fn a_client_below_a_short_quota_is_served_however_slow_its_service_is() {
    for (service_ms, price) in [(25_000, 1), (200_000, 1), (25_000, 9)] {
        let counters = Sender::new(Cluster, &[]).counters;
        let period = fixed(60, 0).period;
        let limits = &[QuotaLimit { subject: 2, family: FAMILY, period, limit: 60 * price, mode: QuotaMode::Hard }];
        let request = QuotaRequest {
            payer: 3,
            limits,
            units: 1,
            is_held: true,
            is_shadow: false,
            waited: None,
            rights_wait: Duration::ZERO,
        };

        let mut open = VecDeque::<(u64, Box<QuotaHold>)>::new();
        for now_ms in (0..600).map(|second| NOW_MS + second * 1_000) {
            if open.front().is_some_and(|(due_ms, _)| *due_ms <= now_ms) {
                open.pop_front().unwrap().1.settle_as_admitted(price, now_ms);
            }
            match counters.take_quota(&request, &mut [QuotaUse::default()], now_ms) {
                QuotaOutcome::Admitted(hold) => open.push_back((now_ms + service_ms, hold.unwrap())),
                outcome => panic!("{outcome:?} after {} ms", now_ms - NOW_MS),
            }
        }
    }
}

#[test]
fn peers_get_reports_only_near_the_limit() {
    let sender = Sender::new(Cluster, &[fixed(60, 100)]);
    sender.counters.set_peers(3, 0, 0);
    let reports = |is_review| {
        let reports = sender.counters.units_in_flight(is_review, NOW_MS);
        Vec::from_iter(reports.into_iter().map(|(_, report)| (report.held, report.counted)))
    };
    let mut holds = sender.hold(2);
    assert!(reports(true).is_empty());

    assert_eq!(sender.served(80, false), 80);
    assert_eq!([reports(false), reports(true)], [vec![], vec![(2, 80)]]);
    holds.remove(0).settle(NOW_MS);
    assert_eq!(reports(false), [(1, 81)]);

    drop(holds);
    assert!(reports(true).is_empty() && !sender.counters.in_progress().needs_review());
}

#[test]
fn a_final_refusal_of_a_quota_names_only_the_limits_that_are_used_up() {
    let counters = Arc::<Counters>::default();
    counters.set_layout(RegionLayout::new(3, 3, 1), std::iter::empty());
    let limit = |subject, period: Period, limit| QuotaLimit {
        subject,
        family: CounterFamily::UNKNOWN,
        period: period.into(),
        limit,
        mode: QuotaMode::Hard,
    };
    let limits = [limit(1, Period::Minute, 6), limit(2, Period::Month, 8)];
    let request = QuotaRequest {
        payer: 1,
        limits: &limits,
        units: 1,
        is_held: false,
        is_shadow: false,
        waited: None,
        rights_wait: Duration::ZERO,
    };
    let mut uses = [QuotaUse::default(); 2];

    // The node admits its part of both limits. Four more requests wait for the peers, and fill the minute.
    let outcomes = [(); 7].map(|()| counters.take_quota(&request, &mut uses, 1_800_000_000_000));
    assert_eq!(outcomes.iter().filter(|outcome| matches!(outcome, QuotaOutcome::Waits(_))).count(), 4);
    assert!(matches!(outcomes[6], QuotaOutcome::Refused { is_provisional: false }));
    assert_eq!(uses.map(|state| (state.refuses, state.remaining)), [(true, 0), (false, 6)]);
}
