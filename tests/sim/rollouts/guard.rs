//! The guard of one node under 50 requests a second: it finds bad changes soon, and leaves harmless ones alone.

use tidegate_base::random::Random;
use tidegate_cluster::core::rollout::guard::{GuardVerdict, RolloutGuard};
use tidegate_proto::rollout::{GuardFigures, OutcomeCounts};
use uuid::Uuid;

/// The statuses that the guard compares.
const ERRORS: [u16; 4] = [503, 401, 404, 429];

#[derive(Clone, Copy, Debug)]
struct Scenario {
    percent: u64,
    /// Number of requests before the start; 0 for a node that has just started.
    earlier: u64,
    /// The share of random errors, and their statuses.
    errors: (f64, &'static [u16]),
    /// The share of the requests for the route that the change concerns. Three other routes have the rest.
    route_share: f64,
    /// The status of that route with the changes, from the request with this number on.
    fault: Option<(u16, u64)>,
    requests: u64,
}

impl Scenario {
    fn request(&self, random: &mut Random) -> (u128, u16) {
        let route = if random.chance(self.route_share) { 0 } else { 1 + random.below(3) as u128 };
        let (share, statuses) = self.errors;
        (route, if random.chance(share) { statuses[random.below(statuses.len())] } else { 200 })
    }

    /// Returns the number of requests that the fault has hit when the guard finds a rise; `None` if it finds none.
    fn run(&self, seed: u64) -> Option<u64> {
        let mut random = Random(seed);
        let mut before = [OutcomeCounts::default(); 4];
        for _ in 0..self.earlier {
            let (route, status) = self.request(&mut random);
            before[route as usize].count(status, 1);
        }
        let mut guard = RolloutGuard::new((0..).map(|route| Some(Uuid::from_u128(route))).zip(before).collect());
        let (mut failed, mut verdict) = (0, None);
        for number in 0..self.requests {
            let ((route, mut status), mut figures) = (self.request(&mut random), GuardFigures::default());
            if verdict != Some(GuardVerdict::NeedsOld) && random.between(0, 99) < self.percent {
                if let Some((fault, _)) = self.fault.filter(|(_, from)| route == 0 && number >= *from) {
                    (status, failed) = (fault, failed + 1);
                }
                figures.new.count(status, 1);
            } else {
                figures.old.count(status, 1);
            }
            guard.observe(&[(Some(Uuid::from_u128(route)), figures)], number * 20);
            verdict = guard.finding().map(|finding| finding.verdict);
            if verdict == Some(GuardVerdict::Rise) {
                return Some(failed);
            }
        }
        None
    }
}

/// Returns one of 48 kinds of traffic.
fn harmless(seed: u64) -> Scenario {
    Scenario {
        percent: [10, 50, 99, 100][seed as usize % 4],
        earlier: [0, 20, 3_000][seed as usize / 4 % 3],
        errors: (0.02, if (seed / 12).is_multiple_of(2) { &ERRORS } else { &ERRORS[..1] }),
        route_share: [0.25, 0.01][seed as usize / 24 % 2],
        fault: None,
        requests: 1_500,
    }
}

#[test]
#[ignore = "suite sim: simulates 240 rollouts"]
fn a_bad_change_is_found_after_at_most_200_failed_requests() {
    let mut most = 0;
    for seed in 0..48 {
        // The last fault begins after three minutes without one.
        for fault in [(502, 0), (404, 0), (401, 0), (429, 0), (502, 9_000)] {
            let scenario = Scenario { fault: Some(fault), requests: 300_000, ..harmless(seed) };
            let failed = scenario.run(seed).unwrap_or_else(|| panic!("no rise is found in {scenario:?}"));
            assert!((1..=200).contains(&failed), "{failed} requests failed in {scenario:?}");
            most = most.max(failed);
        }
    }
    println!("at most {most} requests failed");
}

#[test]
fn an_outage_under_both_configurations_is_no_rise_and_an_earlier_one_hides_none() {
    let of = |status, requests| {
        let mut counts = OutcomeCounts::default();
        counts.count(status, requests);
        counts
    };
    let verdict = |before, steps: &[GuardFigures]| {
        let mut guard = RolloutGuard::new(vec![(None, before)]);
        steps.iter().for_each(|figures| guard.observe(&[(None, *figures)], 0));
        guard.finding().map(|finding| finding.verdict)
    };
    let only_new = GuardFigures { new: of(502, 100), ..GuardFigures::default() };
    let only_old = |status| GuardFigures { old: of(status, 30), ..GuardFigures::default() };
    assert_eq!(verdict(of(200, 1_000), &[only_old(502), only_new]), None);
    assert_eq!(verdict(of(502, 1_000), &[only_new]), Some(GuardVerdict::NeedsOld));
    assert_eq!(verdict(of(502, 1_000), &[only_new, only_old(502)]), None);
    assert_eq!(verdict(of(502, 1_000), &[only_new, only_old(200)]), Some(GuardVerdict::Rise));
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: simulates 1,100 rollouts"]
    fn at_most_one_percent_of_harmless_changes_abort() {
        for share in [0.02, 0.3] {
            let scenario = |seed| Scenario { errors: (share, harmless(seed).errors.1), ..harmless(seed) };
            let runs = if share < 0.1 { 1_000 } else { 100 };
            let aborted = (0..runs).filter(|seed| scenario(*seed).run(*seed).is_some()).count() as u64;
            println!("{aborted} of {runs} harmless changes abort under a share of {share} of random errors");
            assert!(aborted * 100 <= runs, "{aborted} of {runs}");
        }
    }
}
