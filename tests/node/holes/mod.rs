//! Judges the review by what apps receive. A configuration has a *hole* if a request without a credential arrives at an app
//! like an ordinary request that is refused without a credential and served with one: with the same address, method and path.
//!
//! The laws:
//!
//! 1. A file with a hole has a warning. So has a write that gives a configuration its first hole.
//! 2. The example of a warning gets 200 without a credential, and arrives like the protected request that the warning names.
//! 3. `GET /debug/routes` has an element in `exposes` exactly if there is a hole, and each element is true.
//!
//! The tests only send requests, and must share no code with routing, forwarding or the review. They also print how many
//! files without a hole have a warning:
//!
//!     SEEDS=2000 cargo test --test node holes::random_files -- --nocapture

mod claims;
mod configuration;
mod gateway;
mod probes;
mod replacements;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::json;
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;

use crate::holes::claims::{Claims, EXAMPLE, LIKE};
use crate::holes::configuration::Configuration;
use crate::holes::gateway::{Gateway, Hole};
use crate::holes::probes::probes;

const FILE_SEEDS: Range<u64> = 0..16;
const WRITE_SEEDS: Range<u64> = 0..3;

/// The sorts of files whose warnings are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Sort {
    HoleFoundByProbes,
    HoleShownOnlyByTheGateway,
    /// No probe needs a credential on some protected route, because other routes get all its requests.
    NoHoleButAShadowedRoute,
    NoHole,
}

#[derive(Default)]
struct Count {
    all: usize,
    warned: usize,
}

#[test]
fn random_files_with_a_hole_have_a_true_warning() {
    let mut gateway = Gateway::start("off");
    let mut counts = BTreeMap::<Sort, Count>::new();
    let mut failures = Vec::new();
    let mut seeds = Seeds::search(FILE_SEEDS);
    for seed in &mut seeds {
        let configuration = Configuration::generate(&mut random_of(seed));
        let file = configuration.file(&gateway.apps);
        // The change from the previous file would be reviewed too.
        gateway.write("POST", "/config", &json!({"config": r#"{"_format_version": "3.0"}"#}));
        let mut warnings = gateway.write("POST", "/config", &json!({"config": file.to_string()}));
        warnings.retain(|warning| warning.contains(EXAMPLE));

        let survey = gateway.survey(&configuration, &probes(&configuration));
        let mut claims = Claims::default();
        for warning in &warnings {
            claims.check_warning(&mut gateway, warning);
        }
        claims.check_list(&mut gateway);
        let hole = describe_hole(survey.hole.as_ref(), &claims);
        let faults = faults(hole.as_deref(), claims, warnings.is_empty());
        failures.extend(faults.iter().map(|fault| format!("SEED={seed} {fault}\n    {file}")));

        let mut protected = configuration.routes.iter().filter(|route| configuration.protects(route));
        let sort = match (survey.hole, &hole) {
            (Some(_), _) => Sort::HoleFoundByProbes,
            (None, Some(_)) => Sort::HoleShownOnlyByTheGateway,
            _ if protected.any(|route| !survey.refusing_routes.contains(&route.name)) => Sort::NoHoleButAShadowedRoute,
            _ => Sort::NoHole,
        };
        let count = counts.entry(sort).or_default();
        count.all += 1;
        count.warned += usize::from(!warnings.is_empty());
        if hole.is_none() && !warnings.is_empty() {
            println!("SEED={seed} {sort:?} has {warnings:?}\n    {file}");
        }
    }

    for (sort, Count { all, warned }) in &counts {
        println!("{sort:?}: {warned} of {all} files have a warning ({:.1} %)", 100.0 * *warned as f64 / *all as f64);
    }
    assert!(failures.is_empty(), "{} violations:\n{}", failures.len(), failures.join("\n"));
    if seeds.is_representative() {
        assert!(counts.contains_key(&Sort::HoleFoundByProbes) && counts.contains_key(&Sort::NoHole));
    }
}

#[test]
fn random_writes_that_make_a_hole_have_a_true_warning() {
    let mut gateway = Gateway::start("embedded");
    gateway.write("POST", "/consumers", &json!({"username": "guest"}));
    gateway.write("POST", "/consumers", &json!({"username": "ann"}));
    gateway.write("POST", "/consumers/ann/key-auth", &json!({"key": "ann"}));
    gateway.write("POST", "/consumers/ann/basic-auth", &json!({"username": "ann", "password": "ann"}));

    let mut counts = BTreeMap::new();
    let mut failures = Vec::new();
    let mut seeds = Seeds::search(WRITE_SEEDS);
    for seed in &mut seeds {
        failures.extend(run_writes(&mut gateway, seed, &mut counts));
    }

    for (sort, Count { all, warned }) in &counts {
        println!("{sort}: {warned} of {all} writes that make a hole have a warning");
    }
    assert!(failures.is_empty(), "{} violations:\n{}", failures.len(), failures.join("\n"));
    assert!(!seeds.is_representative() || !counts.is_empty(), "no write has made a hole");
}

/// Sends the writes of one seed, counts those that make a hole by method and kind, and returns the violations.
fn run_writes(gateway: &mut Gateway, seed: u64, counts: &mut BTreeMap<String, Count>) -> Vec<String> {
    let random = &mut random_of(seed);
    let goal = Configuration::generate(random);
    let writes = writes::plan(random, &goal, &gateway.apps);

    let mut failures = Vec::new();
    let mut had_hole = false;
    let mut proofs = BTreeSet::new();
    for (at, write) in writes.iter().enumerate() {
        let mut warnings = gateway.write(write.method, &write.path, &write.body);
        warnings.retain(|warning| warning.contains(EXAMPLE));

        let mut claims = Claims::default();
        // Other warnings compare with the previous configuration, and a second login may still refuse their example.
        for warning in warnings.iter().filter(|warning| warning.contains(LIKE)) {
            claims.check_warning(gateway, warning);
        }
        claims.check_list(gateway);
        proofs.extend(claims.proofs.iter().flatten().cloned());

        // With the probes of the next configuration too, so that a hole does not seem new only because the probes are.
        let mut requests = proofs.clone();
        if write.result.routes.len() > 1 && !write.result.logins.is_empty() {
            requests.extend(writes[at..].iter().take(2).flat_map(|write| probes(&write.result)));
        }
        let hole = describe_hole(gateway.survey(&write.result, &requests).hole.as_ref(), &claims);
        let is_first_hole = hole.is_some() && !had_hole;
        had_hole = hole.is_some();

        if is_first_hole {
            let kind = write.path.split('/').nth(1).unwrap();
            let count = counts.entry(format!("{} /{kind}", write.method)).or_default();
            count.all += 1;
            count.warned += usize::from(!warnings.is_empty());
        }
        for fault in faults(hole.as_deref(), claims, is_first_hole && warnings.is_empty()) {
            let call = format!("{} {} {}", write.method, write.path, write.body);
            failures.push(format!("SEED={seed} {fault}\n    after {call}\n    {}", write.result.file(&gateway.apps)));
        }
    }
    failures
}

fn random_of(seed: u64) -> Random {
    Random(Random(seed).next_u64())
}

/// Returns both requests of a hole that the probes have found, or else of one that a true claim shows.
fn describe_hole(found: Option<&Hole>, claims: &Claims) -> Option<String> {
    let shown = || claims.proofs.first().map(|[open, like]| format!("the open {open} arrives like {like}"));
    found.map(Hole::to_string).or_else(shown)
}

/// Returns the false claims, and a sentence for each place that omits the hole.
fn faults(hole: Option<&str>, claims: Claims, lacks_warning: bool) -> Vec<String> {
    let mut faults = claims.faults;
    if let Some(hole) = hole {
        if lacks_warning {
            faults.push(format!("no warning: {hole}"));
        }
        if !claims.is_listed {
            faults.push(format!("not in /debug/routes: {hole}"));
        }
    }
    faults
}
