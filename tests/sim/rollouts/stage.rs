//! One stage on one node under 50 requests a second, with errors and noisy durations.
//!
//! Laws: a harmless change commits, a harmful one never does, and a grave harm is aborted soon.

use tidegate_base::random::Random;
use tidegate_cluster::core::rollout::guard::{GuardVerdict, RolloutGuard};
use tidegate_cluster::core::rollout::judgement::JudgedStage;
use tidegate_proto::trial::{Concern, PlannedChange, TrialBatch, TrialCohort, TrialEvidence, TrialOutcome, TrialSide};
use uuid::Uuid;

const TICK_MS: u64 = 200;
const REQUESTS_PER_TICK: u64 = 10;
const REVIEW_MS: u64 = 600;
const STAGE_MS: u64 = 20_000;
/// The time after which a stage counts as waiting for good.
const PATIENCE_MS: u64 = 600_000;
pub const CHANGE: Uuid = Uuid::from_u128(9);
const FOREVER_MS: u64 = 1 << 40;

#[derive(Clone, Copy, Debug)]
struct Traffic {
    percent: u64,
    /// Number of requests before the start.
    earlier: u64,
    /// The share of random errors.
    errors: f64,
    median_ms: f64,
    /// The share of the requests for the changed route. Another route has the rest.
    changed: f64,
    concern: Concern,
}

#[derive(Clone, Copy)]
struct Request {
    is_changed: bool,
    is_chosen: bool,
    is_new: bool,
    begun_ms: u64,
    /// The age up to which it is counted.
    age_ms: u64,
    status: u16,
    duration_ms: u64,
    /// A random number below 1.
    lot: f64,
}

#[derive(Debug, PartialEq)]
enum End {
    Committed,
    Aborted { at_ms: u64 },
    Waits(String),
}

impl Request {
    fn side(&self) -> TrialSide {
        match self.is_new {
            true => TrialSide::New,
            false if self.is_chosen && self.begun_ms > 0 => TrialSide::Withheld,
            false => TrialSide::Old,
        }
    }

    fn meets_change(&self) -> bool {
        self.is_new && self.is_changed
    }
}

impl Traffic {
    fn of(seed: u64) -> Self {
        let mut random = Random(!seed);
        Self {
            percent: random.pick(&[10, 50, 99, 100]),
            earlier: random.pick(&[0, 20, 1_000]),
            errors: 0.02,
            median_ms: random.pick(&[5.0, 50.0, 300.0, 800.0]),
            changed: random.pick(&[0.25, 1.0]),
            concern: random.pick(&[Concern::Direct, Concern::Global]),
        }
    }

    /// Durations are log-normal. One in 50 takes up to 3 s more, and all do for 400 ms in each 15 s.
    fn request(&self, random: &mut Random, is_open: bool, begun_ms: u64) -> Request {
        let is_chosen = random.between(0, 99) < self.percent;
        let normal = 2.0 * (random.unit() + random.unit() + random.unit() - 1.5);
        let is_stalled = random.chance(0.02) || begun_ms % 15_000 >= 14_600;
        let stall_ms = if is_stalled { random.between(0, 3_000) } else { 0 };
        Request {
            is_changed: random.chance(self.changed),
            is_chosen,
            is_new: is_open && is_chosen,
            begun_ms,
            age_ms: 0,
            status: if random.chance(self.errors) { random.pick(&[503, 400, 401, 404, 429, 499]) } else { 200 },
            duration_ms: (self.median_ms * (0.7 * normal).exp()) as u64 + stall_ms,
            lot: random.unit(),
        }
    }

    fn cohorts(&self, request: &Request) -> Vec<(TrialCohort, Concern)> {
        let route = TrialCohort::Route(Some(Uuid::from_u128(1 + u128::from(request.is_changed))));
        let all = (TrialCohort::All, Concern::None);
        match request.is_changed {
            true => vec![all, (route, self.concern), (TrialCohort::Change(CHANGE), self.concern)],
            false => vec![all, (route, Concern::None)],
        }
    }

    /// Counts what a request has done by `now_ms`. Returns whether it still runs.
    fn count(&self, batch: &mut TrialBatch, request: &mut Request, now_ms: u64) -> bool {
        let age_ms = (now_ms - request.begun_ms).min(request.duration_ms);
        for (cohort, concern) in self.cohorts(request) {
            let tally = batch.tally(cohort, concern, request.side());
            tally.begun += u64::from(request.age_ms == 0);
            tally.count_aging(request.age_ms, age_ms);
            if age_ms == request.duration_ms {
                tally.count_end(TrialOutcome::of(request.status), age_ms);
                tally.tried += u64::from(request.status == 200);
                tally.rechecked += u64::from(request.is_new && self.concern == Concern::Global);
            }
        }
        request.age_ms = age_ms;
        age_ms < request.duration_ms && age_ms < 40_000
    }

    /// `effect` is applied to each request, also to the earlier ones, which begin at 0.
    fn run(&self, seed: u64, effect: impl Fn(&mut Request)) -> End {
        let mut random = Random(seed);
        let mut before = TrialBatch::default();
        for _ in 0..self.earlier {
            let mut request = self.request(&mut random, false, 0);
            effect(&mut request);
            if request.duration_ms < FOREVER_MS {
                self.count(&mut before, &mut request, FOREVER_MS);
            }
        }

        let mut guard = RolloutGuard::after(before);
        let mut running = Vec::new();
        let mut lack = None;
        for now_ms in (TICK_MS..PATIENCE_MS).step_by(TICK_MS as usize) {
            let is_open = guard.finding().is_none_or(|finding| finding.verdict == GuardVerdict::Doubt);
            for _ in 0..REQUESTS_PER_TICK {
                let begun_ms = now_ms - random.between(1, TICK_MS - 1);
                let mut request = self.request(&mut random, is_open, begun_ms);
                effect(&mut request);
                running.push(request);
            }
            let mut batch = TrialBatch::default();
            running.retain_mut(|request| self.count(&mut batch, request, now_ms));
            guard.add(&batch, (now_ms >= STAGE_MS).then_some(now_ms), now_ms);

            if guard.finding().is_some_and(|finding| finding.verdict == GuardVerdict::Rise) {
                return End::Aborted { at_ms: now_ms };
            }
            if now_ms >= STAGE_MS && now_ms.is_multiple_of(REVIEW_MS) {
                lack = review(&guard, now_ms);
                if lack.is_none() {
                    break;
                }
            }
        }
        lack.map_or(End::Committed, End::Waits)
    }
}

fn review(guard: &RolloutGuard, lasted_ms: u64) -> Option<String> {
    let mut evidence = guard.evidence();
    evidence.doubt = guard.doubt().map(|finding| finding.describe(|id| id.to_string()));
    lack_of(&evidence, lasted_ms)
}

/// Judges a stage whose only change is `CHANGE`.
pub fn lack_of(evidence: &TrialEvidence, lasted_ms: u64) -> Option<String> {
    let mut change = PlannedChange::default();
    change.id = CHANGE;
    change.is_triable = true;
    JudgedStage { plan: &[change], evidence, lasted_ms, name_of: &|id| id.to_string() }.lack(true)
}

/// At most 1 % of the runs may abort, and at least 95 % have to commit.
fn assert_harmless(name: &str, runs: u64, traffic: impl Fn(u64) -> Traffic, effect: impl Fn(&mut Request)) {
    let ends = (0..runs).map(|seed| (seed, traffic(seed), traffic(seed).run(seed, &effect)));
    let others = Vec::from_iter(ends.filter(|(.., end)| *end != End::Committed));
    let aborted = others.iter().filter(|(.., end)| matches!(end, End::Aborted { .. })).count() as u64;
    let committed = runs - others.len() as u64;
    println!("{name}: of {runs} changes, {committed} commit and {aborted} abort");
    assert!(aborted * 100 <= runs && committed * 100 >= 95 * runs, "{name}: {others:?}");
}

#[test]
#[ignore = "suite sim: simulates 1,040 rollouts"]
fn harmless_changes_commit_under_sporadic_errors_and_noisy_durations() {
    assert_harmless("2 % of errors", 1_000, Traffic::of, |_| {});
    assert_harmless("30 % of errors", 40, |seed| Traffic { errors: 0.3, changed: 1.0, ..Traffic::of(seed) }, |_| {});
}

#[test]
fn a_change_that_mends_a_service_commits_although_that_has_errors_and_is_slower() {
    assert_harmless("a mended port", 40, Traffic::of, |request| match request.is_new {
        false if request.is_changed => (request.status, request.duration_ms) = (502, 1),
        true if request.is_changed && request.lot < 0.25 => request.status = 404,
        _ => {}
    });
}

#[test]
fn the_outage_of_an_unchanged_service_aborts_nothing() {
    for until_ms in [1_900, 5_000, FOREVER_MS] {
        let traffic = |seed| Traffic { changed: 0.25, ..Traffic::of(seed) };
        assert_harmless("an outage", 40, traffic, |request| {
            if !request.is_changed && (1_000..until_ms).contains(&request.begun_ms) {
                request.status = 502;
            }
        });
    }
}

#[test]
fn strangers_among_only_the_chosen_clients_or_only_the_others_are_no_harm() {
    let traffic = |seed| Traffic { percent: [10, 50][seed as usize % 2], changed: 1.0, ..Traffic::of(seed) };
    for are_chosen in [true, false] {
        assert_harmless("strangers", 20, traffic, |request| {
            if request.is_chosen == are_chosen && request.lot < 0.25 {
                request.status = 401;
            }
        });
    }
}

#[test]
fn streams_that_never_end_are_no_harm() {
    assert_harmless(
        "endless streams",
        12,
        |seed| Traffic { changed: 1.0, ..Traffic::of(seed) },
        |request| {
            if request.lot < 0.2 {
                request.duration_ms = FOREVER_MS;
            }
        },
    );
}

#[test]
fn a_service_that_hangs_or_takes_2_s_more_is_aborted_within_10_s() {
    let mut latest_ms = 0;
    for (seed, delay_ms) in (0..200).zip([FOREVER_MS, 2_000].into_iter().cycle()) {
        let traffic = Traffic { changed: 1.0, ..Traffic::of(seed) };
        let end = traffic.run(seed, |request| request.duration_ms += if request.is_new { delay_ms } else { 0 });
        let End::Aborted { at_ms: at_ms @ ..=10_000 } = end else { panic!("{seed}: {end:?} in {traffic:?}") };
        latest_ms = latest_ms.max(at_ms);
    }
    println!("the last abort came after {latest_ms} ms");
}

#[test]
#[ignore = "suite sim: simulates 76 rollouts"]
fn no_change_that_fails_delays_or_opens_a_tenth_of_the_requests_commits() {
    type Effect = fn(&mut Request);
    let effects: [(Effect, u64); 3] = [
        (|it| it.status = if it.meets_change() && it.lot < 0.103 { 400 } else { it.status }, 60),
        (|it| it.duration_ms += if it.meets_change() && it.lot < 0.103 { 60_000 } else { 0 }, 10),
        (|it| it.status = if it.is_changed && !it.is_new && it.lot < 0.103 { 401 } else { it.status }, 6),
    ];
    for (number, (effect, runs)) in effects.into_iter().enumerate() {
        for seed in 0..runs {
            let traffic = Traffic { concern: Concern::Global, changed: 1.0, ..Traffic::of(seed) };
            assert_ne!(traffic.run(seed, effect), End::Committed, "effect {number}, seed {seed}, {traffic:?}");
        }
    }
}

#[test]
fn the_first_streams_of_a_route_raise_a_doubt_only_if_a_change_concerns_it() {
    for (concern, has_doubt) in [(Concern::None, false), (Concern::Global, true), (Concern::Direct, true)] {
        let mut batch = TrialBatch::default();
        let streams = batch.tally(TrialCohort::Route(Some(Uuid::max())), concern, TrialSide::New);
        streams.begun = 20;
        for _ in 0..20 {
            streams.count_aging(0, 40_000);
        }

        let mut guard = RolloutGuard::default();
        guard.add(&batch, None, 40_000);
        assert_eq!(guard.doubt().is_some(), has_doubt, "{concern:?}");
    }
}
