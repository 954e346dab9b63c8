//! Windows of any length, sliding windows and the penalty.

use super::*;

/// A time at which the windows of all lengths in these tests begin.
const START_MS: u64 = 1_795_500_000_000;
const PENALTY: Charge = Charge { has_penalty: true, ..Charge::ONE };
/// Number of refusals in a burst that have no penalty, because they fit into the retry queue.
const TURNS: usize = 64;

fn sliding(length_s: u64, limit: f64) -> AnyLimit {
    Limit { period: AnyPeriod::sliding(length_s).expect("a period"), limit }
}

/// Returns how many of `hits` requests at `after_ms` are admitted.
fn admits(counters: &Counters, limits: &[AnyLimit], charge: Charge, after_ms: u64, hits: usize) -> usize {
    (0..hits)
        .filter(|_| counters.hit_any(1, Consistency::Cluster, limits, charge, START_MS + after_ms).admitted)
        .count()
}

#[test]
fn fixed_windows_begin_at_multiples_of_their_length() {
    let (counters, limits) = (small(9), [Limit { period: AnyPeriod::fixed(7).expect("a period"), limit: 3.0 }]);
    let found = [0, 6_999, 7_000, 13_999, 14_000].map(|at_ms| admits(&counters, &limits, Charge::ONE, at_ms, 5));
    assert_eq!(found, [3, 0, 3, 0, 3]);
}

#[test]
fn a_sliding_window_gives_no_second_limit_across_its_edge() {
    let (counters, limits) = (small(9), [sliding(60, 10.0)]);
    let times_ms = [59_000, 60_000, 65_999, 66_000, 90_000, 120_000, 240_000];
    assert_eq!(times_ms.map(|at_ms| admits(&counters, &limits, Charge::ONE, at_ms, 12)), [10, 0, 0, 1, 4, 5, 10]);
}

#[test]
fn the_penalty_counts_a_refused_request_only_in_the_limit_that_it_exceeds() {
    let (counters, limits) = (small(9), [sliding(10, 5.0), sliding(60, 100.0)]);
    assert_eq!(admits(&counters, &limits, PENALTY, 0, 20 + TURNS), 5);
    let count = |limit: AnyLimit| counters.window_counts(1, Consistency::Cluster, limit.period, START_MS).current;
    assert_eq!(limits.map(count), [20, 5]);
    let penalties =
        |limit: AnyLimit| counters.window_counts(keys::penalties_of(1), Consistency::Local, limit.period, START_MS);
    assert_eq!(limits.map(|limit| penalties(limit).current), [15, 0]);
    assert_eq!([15_000, 19_000].map(|at_ms| admits(&counters, &limits, PENALTY, at_ms, 1)), [0, 1]);
}

/// Returns the percentage of a limit that is served in ten windows, after the first one. Each thread sends until it is
/// refused, and then sleeps for `pause_ms` of the seconds in `Retry-After`.
fn served_percent(
    (limit, charge): (AnyLimit, Charge),
    threads: usize,
    start_ms: u64,
    mut pause_ms: impl FnMut(u64) -> u64,
) -> u64 {
    let counters = small(64);
    let length_ms = limit.period.length_s() * 1_000;
    let measured = start_ms + length_ms..start_ms + 11 * length_ms;
    let mut due_ms = vec![start_ms; threads];
    let mut served = 0;
    while let Some(now_ms) = due_ms.iter_mut().min().filter(|now_ms| **now_ms < measured.end) {
        if counters.hit_any(1, Consistency::Local, &[limit], charge, *now_ms).admitted {
            served += u64::from(measured.contains(now_ms));
        } else {
            let counts = counters.window_counts(1, Consistency::Local, limit.period, *now_ms);
            let wait_ms = counts.wait_ms(limit.max_requests()).max(counters.turn_wait_ms(1, &limit, *now_ms));
            *now_ms += pause_ms(wait_ms.div_ceil(1_000).max(1));
        }
        *now_ms += 7;
    }
    served * 10 / limit.max_requests()
}

#[test]
fn a_client_that_ignores_retry_after_is_locked_out() {
    for limit in [sliding(5, 10.0), sliding(10, 100.0)] {
        assert_eq!(served_percent((limit, PENALTY), 1, START_MS, |_| 0), 0, "{limit:?}");
    }
    for (limit, pause_ms) in [(sliding(60, 60.0), 200), (sliding(5, 10.0), 50), (sliding(300, 5.0), 1_000)] {
        assert_eq!(served_percent((limit, PENALTY), 1, START_MS, |_| pause_ms), 0, "{limit:?}");
    }
}

#[test]
fn the_previous_window_of_peers_counts_also_when_it_is_reported_late() {
    let (counters, limit) = (small(9), sliding(10, 100.0));
    let handle = counters.open(Counters::key(1, limit.period), limit.period, 100, START_MS).expect("room");
    let publish = |after_ms: u64, admitted: u64| {
        let window = Window::at(limit.period, (START_MS + after_ms) / 1000);
        let mode = AdmissionMode::Forecast;
        let usage = PeerCounts {
            window,
            admitted,
            rate_per_ms: 0.0,
            forecast_from_ms: 0,
            next_rate_per_ms: 0.0,
            mode,
            next_cap: 9,
        };
        assert!(counters.publish(handle, &usage, START_MS + after_ms));
        window
    };
    let usage = || counters.window_counts(1, Consistency::Cluster, limit.period, START_MS + 15_000).usage();
    publish(0, 60);
    assert_eq!(usage(), 30);
    let window = publish(15_000, 7);
    assert_eq!(usage(), 37);
    counters.publish_previous(handle, window, 80);
    publish(15_000, 8);
    assert_eq!(usage(), 48);
    assert_eq!(admits(&counters, &[limit], Charge::ONE, 15_000, 100), 52);
}

#[test]
fn a_sliding_counter_is_neither_evicted_nor_freed_while_its_previous_window_counts() {
    let (counters, limits) = (small(64), [sliding(600, 10.0)]);
    assert_eq!(admits(&counters, &limits, Charge::ONE, 0, 10), 10);
    for subject in 2..2_000_u64 {
        let subject = subject.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        counters.hit_any(subject, Consistency::Cluster, &limits, Charge::ONE, START_MS + 720_000);
    }
    counters.expire(&mut ScanCursor::default(), START_MS + 720_000, 1_000);
    assert_eq!(admits(&counters, &limits, Charge::ONE, 720_000, 10), 2);
    counters.expire(&mut ScanCursor::default(), START_MS + 1_860_000, 1_000);
    assert_eq!(counters.stats().counters, 0);
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(24))]

    #[test]
    fn threads_that_obey_retry_after_get_most_of_the_limit(
        (length_s, limit) in prop::sample::select(vec![(5_u64, 10.0), (60, 60.0), (60, 600.0), (3_600, 20.0)]),
        threads in 1_usize..=32, after_ms in 0_u64..3_600_000, has_jitter in any::<bool>(),
    ) {
        let jitter_max_s = if has_jitter { (length_s / 10).min(5) } else { 0 };
        let mut jitters_s = (0..=jitter_max_s).cycle();
        let pause_ms = |wait_s: u64| (wait_s + jitters_s.next().unwrap_or(0)) * 1_000;
        let with_penalty = served_percent((sliding(length_s, limit), PENALTY), threads, START_MS + after_ms, pause_ms);
        // A busy sliding window admits at most 9 of 10, and `Retry-After` in whole seconds can miss the ninth.
        prop_assert!(with_penalty >= if length_s == 5 { 78 } else { 85 }, "{} %", with_penalty);
    }
}

proptest! {
    #[test]
    fn decisions_are_those_of_the_formula(
        length_s in 1_u64..20, limit in 1_u64..12, has_penalty: bool,
        bursts in prop::collection::vec((0_u64..3_000, prop::sample::select(vec![1, 1, 1, 40])), 1..100),
    ) {
        let (counters, limits) = (small(9), [sliding(length_s, limit as f64)]);
        let (length_ms, mut now_ms, mut counts) = (length_s * 1000, START_MS, HashMap::<u64, u64>::new());
        for gap_ms in bursts.into_iter().flat_map(|(gap_ms, len)| (0..len).map(move |at| if at == 0 { gap_ms } else { 0 })) {
            now_ms += gap_ms;
            let (number, left_ms) = (now_ms / length_ms, length_ms - now_ms % length_ms);
            let previous = counts.get(&(number - 1)).copied().unwrap_or(0);
            let current = counts.entry(number).or_default();
            let expected = (*current + 1) * length_ms + previous * left_ms <= limit * length_ms;
            let verdict = counters.hit_any(1, Consistency::Local, &limits, Charge { has_penalty, ..Charge::ONE }, now_ms);
            prop_assert_eq!(verdict.admitted, expected);
            *current += u64::from(expected || has_penalty && counters.turn_wait_ms(1, &limits[0], now_ms) == 0);
        }
    }
}
