//! Selects the seeds of random simulations. Equal seeds give equal runs.

use std::ops::RangeInclusive;

/// Runs `scenario` with the seeds 1 to `count`, or with `$SEED` only. Prints the seed of a run that fails.
pub fn seeds(count: u64, scenario: impl Fn(u64)) {
    some_seeds(1..=count, count, scenario);
}

/// Like [`seeds`], but runs only the `usual` seeds unless `$ALL_SEEDS` is set.
pub fn some_seeds(usual: RangeInclusive<u64>, count: u64, scenario: impl Fn(u64)) {
    let all = match std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        Some(seed) => seed..=seed,
        None if std::env::var_os("ALL_SEEDS").is_some() => 1..=count,
        None => usual,
    };
    for seed in all {
        let run = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| scenario(seed)));
        if let Err(panic) = run {
            eprintln!("repeat with SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
