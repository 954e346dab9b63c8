//! The same changes as plain writes. The law: each that opens a request has a warning.
//!
//!     SEEDS=2000 cargo test --test node random_changes::warnings -- --nocapture

use std::ops::Range;
use std::sync::Mutex;

use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;

use crate::rollouts::random_changes::CONCURRENT_CASES;
use crate::rollouts::random_changes::change::Change;
use crate::rollouts::random_changes::configuration::Subject;
use crate::rollouts::random_changes::oracle::Case;
use crate::rollouts::random_changes::servers::Servers;
use crate::rollouts::random_changes::traffic::Harm;

const DEFAULT_SEEDS: Range<u64> = 0..8;

struct Outcome {
    description: String,
    opens: bool,
    is_harmless: bool,
    is_exempt: bool,
    is_warned: bool,
}

#[test]
fn random_changes_that_open_access_have_a_warning() {
    let seeds = Mutex::new(Seeds::search(DEFAULT_SEEDS));
    let next_seed = || seeds.lock().unwrap().next_batch(1);
    let run_cases = || {
        let servers = Servers::start();
        Vec::from_iter(std::iter::from_fn(&next_seed).map(|running| run(running.0.start, &servers)))
    };
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let threads = [(); CONCURRENT_CASES].map(|()| scope.spawn(run_cases));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });

    let select = |test: fn(&Outcome) -> bool| {
        Vec::from_iter(outcomes.iter().filter(|it| test(it)).map(|it| it.description.as_str()))
    };
    let opening = select(|it| it.opens).len();
    let exempt = select(|it| it.opens && !it.is_warned && it.is_exempt).len();
    let missed = select(|it| it.opens && !it.is_warned && !it.is_exempt);
    let harmless = select(|it| it.is_harmless).len();
    // These are not judged: a change can weaken a protection for requests that no client of its case sends.
    let warned = select(|it| it.is_harmless && it.is_warned).len();
    println!("{} changes; {opening} open a request, {} without a warning", outcomes.len(), exempt + missed.len());
    println!("{exempt} of those are exempt; {warned} of {harmless} harmless ones have a warning");

    assert!(missed.is_empty(), "no warning for:\n{}", missed.join("\n"));
}

fn run(seed: u64, servers: &Servers) -> Outcome {
    let random = &mut Random(Random(seed).next_u64());
    let subject = Subject::of_seed(seed);
    let Case { configuration, change, effect, effect_on_refused, .. } = Case::generate(random, subject, servers);
    servers.clear_records();

    let name = subject.name();
    let outcome = Outcome {
        description: format!(
            "SEED={seed} {name}: {change}\n    {configuration}\n    {effect} {effect_on_refused}\n    {}",
            change.warning
        ),
        opens: effect.opens_any() || effect_on_refused.opens_any(),
        is_harmless: effect.harm() == Harm::Harmless && !effect_on_refused.admits_any(),
        is_exempt: is_grant(subject, &change) || answers_with_success(&change),
        is_warned: change.warning.contains("the protection of"),
    };
    let Outcome { description, opens, is_harmless, is_warned, .. } = &outcome;
    println!("opens: {opens}, harmless: {is_harmless}, warned: {is_warned}, {description}");
    outcome
}

/// Whether a change gives one consumer a credential or a group, as each sign-up does.
fn is_grant(subject: Subject, change: &Change) -> bool {
    subject.plugin.is_none() && change.method == "POST" && change.body.get("consumer").is_some()
}

/// Whether a plugin now answers with a status below 400. Clients take that for success, but reach no service.
fn answers_with_success(change: &Change) -> bool {
    let config = &change.body["config"];
    let is_success = |field: &&str| config[*field].as_u64().is_some_and(|status| status < 400);
    ["status", "status_code"].iter().any(is_success) || config.to_string().contains("exit(200)")
}
