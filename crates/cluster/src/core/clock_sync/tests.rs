//! Single measurements, and clusters whose clocks are wrong or jump.

use super::*;

#[test]
fn the_first_sample_applies_at_once_and_later_ones_gradually() {
    let mut offsets = ClockSync::default();
    offsets.on_sample("a", 100, 10, 1_000);
    let first = offsets.offset_ms(1_000);
    assert!(first > 0);
    for peer in ["a", "b", "c", "d"] {
        offsets.on_sample(peer, 400, 5, 1_000);
    }
    let after = |ms: u64| offsets.offset_ms(1_000 + ms);
    assert_eq!(after(0), first);
    assert_eq!(after(1_000), first + SLEW_PER_S);
    assert!(after(600_000) <= OFFSET_MAX_MS);
}

#[test]
fn frequent_samples_do_not_stop_the_correction() {
    let mut clock = ClockSync::default();
    clock.on_sample("first", 0, 5, 0);
    for now_ms in (0..10_000).step_by(10) {
        clock.on_sample(&(now_ms % 1_000).to_string(), 400, 5, now_ms);
    }
    // The median changes with the second of these samples, at 10 ms.
    assert_eq!(clock.offset_ms(10_010), 10 * SLEW_PER_S);
}

#[test]
fn the_median_includes_the_own_clock_and_no_expired_samples() {
    let mut clock = ClockSync::default();
    let samples = [("a", -40, 0), ("b", 10, 0), ("c", 30, 0), ("d", 90, 0), ("a", -8, 2 * SAMPLE_MS)];
    let medians = samples.map(|(peer, offset_ms, now_ms)| {
        clock.on_sample(peer, offset_ms, 5, now_ms);
        clock.skew_ms()
    });
    assert_eq!(medians, [-20, 0, 5, 10, -4]);
}

#[test]
fn a_clock_beyond_the_correction_is_skewed_until_it_is_well_within() {
    let skewed = |offset_ms: i64, was: bool| {
        let mut offsets = ClockSync::default();
        for peer in ["a", "b"] {
            offsets.on_sample(peer, offset_ms, 5, 1_000);
        }
        offsets.is_skewed(was)
    };
    for sign in [-1, 1] {
        let results = [400, 401, 500, 501].map(|ms| (skewed(sign * ms, false), skewed(sign * ms, true)));
        assert_eq!(results, [(false, false), (false, true), (false, true), (true, true)]);
    }
    assert!(!ClockSync::default().is_skewed(true));
}

#[test]
fn the_sample_with_the_shortest_round_trip_is_used() {
    let mut offsets = ClockSync::default();
    for (offset_ms, rtt_ms) in [(70, 200), (10, 4), (-60, 300)] {
        offsets.on_sample("a", offset_ms, rtt_ms, 1_000);
        offsets.on_sample("b", offset_ms, rtt_ms, 1_000);
    }
    assert_eq!(offsets.skew_ms(), 10);
}

const START_MS: u64 = 1_764_000_000_000;

/// Connected nodes, each with the error of its clock.
#[derive(Default)]
struct Clocks {
    nodes: Vec<(ClockSync, i64)>,
    mono_ms: u64,
}

impl Clocks {
    /// Starts the nodes a minute after each other.
    fn of(errors_ms: &[i64]) -> Self {
        let mut clocks = Self::default();
        for error_ms in errors_ms {
            clocks.nodes.push((ClockSync::default(), *error_ms));
            clocks.run(60, true);
        }
        clocks
    }

    fn unix_ms(&self, node: usize) -> u64 {
        (START_MS + self.mono_ms).saturating_add_signed(self.nodes[node].1)
    }

    /// Lets time pass. Returns the errors of the nodes' cluster times after each second.
    fn run(&mut self, seconds: u64, has_heartbeats: bool) -> Vec<Vec<i64>> {
        let (count, mut errors) = (self.nodes.len(), Vec::new());
        for _ in 0..seconds {
            self.mono_ms += 1_000;
            let times: Vec<u64> = (0..count).map(|node| self.unix_ms(node)).collect();
            self.nodes.iter_mut().zip(&times).for_each(|((clock, _), now_ms)| _ = clock.on_time(self.mono_ms, *now_ms));
            let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
            for (from, to) in pairs.filter(|(from, to)| from != to && has_heartbeats) {
                let claim = ClockClaim::from_bytes(&self.nodes[from].0.claim(times[from]).to_bytes());
                let sample = ClockSample { offset_ms: self.nodes[from].1 - self.nodes[to].1, rtt_ms: 20 };
                self.nodes[to].0.on_measurement(&format!("n{from}"), sample, claim, times[to]);
            }
            errors
                .push(self.nodes.iter().zip(times).map(|((clock, error), now)| error + clock.offset_ms(now)).collect());
        }
        errors
    }

    fn stay_right(&mut self, seconds: u64, has_heartbeats: bool) -> bool {
        self.run(seconds, has_heartbeats).concat().iter().all(|error_ms| *error_ms == 0)
    }

    fn skewed(&self) -> Vec<bool> {
        self.nodes.iter().map(|(clock, _)| clock.is_skewed(false)).collect()
    }
}

#[test]
fn a_clock_that_jumps_changes_the_cluster_time_of_no_node() {
    for (count, by_ms) in [2, 3, 4].into_iter().flat_map(|count| [-60_000, 1_500, 1 << 32].map(|by_ms| (count, by_ms)))
    {
        for node in 0..count {
            let mut clocks = Clocks::of(&vec![0; count]);
            for error_ms in [by_ms, 0] {
                clocks.nodes[node].1 = error_ms;
                assert!(clocks.stay_right(100, true), "{count} nodes, n{node} by {by_ms}");
                assert_eq!(clocks.skewed(), Vec::from_iter((0..count).map(|other| other == node && error_ms != 0)));
            }
        }
    }
}

#[test]
fn a_node_that_joins_with_a_wrong_clock_takes_the_time_of_the_cluster() {
    for errors_ms in [&[0, -90_000][..], &[0, 90_000], &[0, 0, 90_000], &[0, 0, 90_000, 90_000]] {
        assert!(Clocks::of(errors_ms).stay_right(100, true), "{errors_ms:?}");
    }
}

#[test]
fn a_majority_outvotes_the_oldest_node_and_its_time_outlasts_it() {
    let mut clocks = Clocks::of(&[90_000, 0, 0]);
    assert!(clocks.stay_right(5, true));
    clocks.nodes.pop();
    clocks.nodes.iter_mut().for_each(|(clock, _)| clock.on_disconnected("n2"));
    assert!(clocks.stay_right(100, true));
}

#[test]
fn two_nodes_that_start_together_agree_on_one_clock() {
    let mut clocks = Clocks { nodes: vec![(ClockSync::default(), 0), (ClockSync::default(), -9_000)], mono_ms: 0 };
    assert!(clocks.stay_right(100, true));
}

#[test]
fn cluster_time_follows_at_once_when_all_clocks_jump() {
    for (count, by_ms) in [(2, 60_000), (2, -60_000), (3, 60_000), (4, -60_000)] {
        let mut clocks = Clocks::of(&vec![0; count]);
        clocks.nodes.iter_mut().for_each(|(_, error_ms)| *error_ms = by_ms);
        assert_eq!(clocks.run(1, true), [vec![by_ms; count]]);
    }
}

#[test]
fn a_node_without_peers_keeps_its_correction_for_a_while_unless_it_may_have_slept() {
    let mut clocks = Clocks::of(&[0, 0, 60_000]);
    clocks.nodes[1].1 = -60_000;
    assert!(clocks.stay_right(HOLD_MS / 1_000 - 1, false));
    assert_eq!(clocks.run(2, false)[1], [0, -60_000, 60_000]);
    let mut clocks = Clocks::of(&[0, 0]);
    clocks.nodes[1].1 = 3_600_000;
    assert_eq!(clocks.run(4, false)[3], [0, 3_600_000]);
}

#[test]
fn imprecise_and_impossible_measurements_are_ignored() {
    let mut clock = ClockSync::default();
    for peer in ["a", "b"] {
        clock.on_sample(peer, 30_000, 60_000, START_MS);
        clock.on_sample(peer, i64::MAX, 5, START_MS);
    }
    assert_eq!(clock.offset_ms(START_MS), 0);
    assert_eq!([&[0x7f; 9][..], &[0; 8]].map(ClockClaim::from_bytes), [None; 2]);
}

#[test]
fn every_node_names_the_clocks_that_are_off() {
    let clocks = Clocks::of(&[0, 0, 0, -60_000, 1_500]);
    for (node, (clock, _)) in clocks.nodes.iter().enumerate() {
        let sentence = clock.problem(&format!("n{node}")).unwrap();
        let named = ["n3 is 60 s behind", "n4 is 1.5 s ahead", "n0", "NTP"].map(|text| sentence.contains(text));
        assert_eq!(named, [true, true, false, true], "{sentence}");
    }
    assert_eq!(Clocks::of(&[0, 0, 400]).nodes[2].0.problem("n2"), None);
}
