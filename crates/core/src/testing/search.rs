//! Selects the seeds of random tests. A search has the same few seeds in each run, unless the environment selects others:
//!
//! | variable | effect |
//! |---|---|
//! | `SEED` | Only this seed runs, whatever the other variables say |
//! | `FIRST_SEED` | The first of the consecutive seeds |
//! | `SEEDS` | The number of seeds |
//! | `SEARCH_SECONDS` | After that number, further seeds begin until the test has run for this time |
//!
//! `tests/run.sh` finds searches by name: the path of such a test contains `random`, or `laws` beside a parser.
//!
//! `tests/sim/random.rs` is a link to this file, so it uses only the standard library.

#![allow(clippy::print_stderr)]

use std::ops::Range;
use std::time::{Duration, Instant};

/// A search with this many times the default number of seeds does not miss by chance what the default seeds reach.
const REPRESENTATIVE_FACTOR: u64 = 10;

/// Yields the seeds of one test. Prints the current seed if the test fails, and the number of seeds at the end.
pub struct Seeds {
    defaults: Range<u64>,
    taken: Range<u64>,
    count_min: u64,
    deadline: Instant,
    current: Option<RunningSeeds>,
}

/// Seeds whose cases are running. Prints how to repeat them if its thread panics.
pub struct RunningSeeds(pub Range<u64>);

impl Seeds {
    /// Returns the seeds of a test whose assertions hold for any seed. Each call has its own `SEARCH_SECONDS`, so the
    /// seeds must be the outermost loop.
    pub fn search(defaults: Range<u64>) -> Self {
        Self::select(defaults, variable)
    }

    /// Returns the seeds 1 to `count`, for a test whose bounds need not hold for others. Only `SEED` applies.
    pub fn fixed(count: u64) -> Self {
        Self::select(1..count + 1, |name| variable(name).filter(|_| name == "SEED"))
    }

    /// Takes up to `count_max` seeds, for a test that runs several at once.
    pub fn next_batch(&mut self, count_max: u64) -> Option<RunningSeeds> {
        let first = self.taken.end;
        let required = self.count_min.saturating_sub(self.taken_count());
        let count = if Instant::now() < self.deadline { count_max } else { count_max.min(required) };
        self.taken.end += count;
        (count > 0).then(|| RunningSeeds(first..first + count))
    }

    /// Whether all these seeds were taken.
    pub fn has_run(&self, seeds: &Range<u64>) -> bool {
        self.taken.start <= seeds.start && seeds.end <= self.taken.end
    }

    /// Whether the test may assert its coverage: it has run its default seeds, or many more.
    pub fn is_representative(&self) -> bool {
        let default_count = self.defaults.end - self.defaults.start;
        self.has_run(&self.defaults) || self.taken_count() >= REPRESENTATIVE_FACTOR * default_count
    }

    pub(super) fn select(defaults: Range<u64>, variable: impl Fn(&str) -> Option<u64>) -> Self {
        let (first, count_min, seconds) = match variable("SEED") {
            Some(seed) => (seed, 1, 0),
            None => (
                variable("FIRST_SEED").unwrap_or(defaults.start),
                variable("SEEDS").unwrap_or(defaults.end - defaults.start),
                variable("SEARCH_SECONDS").unwrap_or(0),
            ),
        };
        assert!(count_min > 0, "SEEDS must be at least 1");

        let deadline = Instant::now() + Duration::from_secs(seconds);
        Self { defaults, taken: first..first, count_min, deadline, current: None }
    }

    fn taken_count(&self) -> u64 {
        self.taken.end - self.taken.start
    }
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        self.current = self.next_batch(1);
        self.current.as_ref().map(|running| running.0.start)
    }
}

impl Drop for Seeds {
    fn drop(&mut self) {
        eprintln!("ran FIRST_SEED={} SEEDS={}", self.taken.start, self.taken_count());
    }
}

impl Drop for RunningSeeds {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Range { start, end } = self.0;
            match end - start {
                1 => eprintln!("repeat this test with SEED={start}"),
                count => eprintln!("repeat this test with FIRST_SEED={start} SEEDS={count}"),
            }
        }
    }
}

/// Reads a number from the environment. An empty variable counts as absent.
fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a whole number, not '{text}'")))
}
