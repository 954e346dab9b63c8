//! Well-behaved clients notice nothing of their limits: the scenarios of `clients::table`, and a search for others.
//!
//! `ROW=strict-5/day SEEDS=20 cargo test --test sim limits_well_behaved -- --nocapture` prints the scenarios whose name
//! contains that text, for 20 seeds.

use tidegate_base::random::Random;
use tidegate_limits::counter::quota::QuotaMode;
use tidegate_limits::counter::{AnyPeriod, Period};

use crate::limits::clients::outcome::CLIENT_TABLE_HEAD;
use crate::limits::clients::plugin::{LimitPlugin, LimitRule};
use crate::limits::clients::run::run_clients;
use crate::limits::clients::scenario::{ClientScenario, Itinerary, Series};
use crate::limits::clients::{bursts, table};
use crate::network::Delays;
use crate::random::Seeds;

/// Prints a row for each scenario and seed, and then asserts that all bounds are met.
fn check(seeds: impl IntoIterator<Item = u64>, scenarios: impl Fn(u64) -> Vec<ClientScenario>) {
    let selected = std::env::var("ROW").unwrap_or_default();
    let mut failures = Vec::new();
    println!("\n{CLIENT_TABLE_HEAD}");
    for seed in seeds {
        for scenario in scenarios(seed).iter().filter(|scenario| scenario.name.contains(&selected)) {
            let outcome = run_clients(scenario, seed);
            println!("{}", outcome.row(scenario));
            if !outcome.violations(scenario).is_empty() {
                failures.push(format!("SEED={seed} ROW={}", scenario.name));
            }
        }
    }
    assert!(failures.is_empty(), "{} rows miss their bounds:\n{}", failures.len(), failures.join("\n"));
}

/// Checks the client that `generate` returns for each seed, and prints it if `SEED` selects one.
fn check_random(generate: fn(u64) -> ClientScenario) {
    check(Seeds::search(0..12), |seed| {
        let client = generate(seed);
        if std::env::var_os("SEED").is_some() {
            println!("{client:?}");
        }
        vec![client]
    });
}

fn check_table(scenarios: fn() -> Vec<ClientScenario>) {
    check(Seeds::search(1..2), |_| scenarios());
}

/// Returns a client that sends in rounds of at most its limit, so far apart that no window counts two of them.
fn random_client(seed: u64) -> ClientScenario {
    let mut random = Random(seed ^ 0x7765_6c6c);
    let nodes = random.pick(&[2, 3, 3, 5]);
    let rule = random_rule(&mut random);
    let rounds = if rule.period.length_s() < 60 { 3 } else { 1 };

    let mut script = Vec::new();
    let mut now_ms = 0;
    for _ in 0..rounds {
        let mut left = if random.chance(0.7) { rule.limit } else { random.between(1, rule.limit) };
        while left > 0 {
            let count = if random.chance(0.4) { left } else { random.between(1, left) };
            let away = Itinerary::Away(random.below(nodes));
            let route = random.pick(&[Itinerary::Home, away, Itinerary::InTurn, Itinerary::AtRandom]);
            let over_ms = random.pick(&[0, 0, 100, 1_000, 3_000]);
            script.push(Series { from_ms: now_ms, count, over_ms, route });
            now_ms += over_ms + random.pick(&[0, 0, 50, 200, 1_500]);
            left -= count;
        }
        // Strict limits and sliding windows count a request when its wait ends, which may be in the next second.
        let is_sliding = rule.period.is_sliding();
        let spills = (rule.plugin == LimitPlugin::Strict || is_sliding) && rule.period.length_s() == 1;
        now_ms += rule.window_ms() * (1 + u64::from(is_sliding) + u64::from(spills));
    }
    let delays = random.pick(&[Delays::Distant, Delays::Distant, bursts::NEAR, Delays::Grouped { nodes: 2 }]);
    ClientScenario { delays, ..table::scripted("random", nodes, rule, &format!("seed{seed}"), script) }
}

/// Returns a client that sends a part of its limit anywhere, and then several times the limit, within one window.
fn random_burst(seed: u64) -> ClientScenario {
    let mut random = Random(seed ^ 0x6275_7273);
    let any_limit = random.between(1, 300);
    let limit = random.pick(&[1, 6, 25, any_limit]);
    let rule = random.pick(&bursts::rules(limit));
    let (nodes, delays, most) = match random.chance(0.5) {
        true => (random.between(2, 8) as usize, bursts::NEAR, limit + 1),
        false => (3, random.pick(&[bursts::FAR, Delays::Distant]), bursts::distant_max(limit)),
    };

    let row = table::scripted("burst", nodes, rule, &format!("seed{seed}"), burst_script(&mut random, limit, nodes));
    // In a sliding window refused requests count too, and may use up the last tenth of the limit.
    let least = if rule.period.is_sliding() { limit - limit / 10 } else { limit };
    ClientScenario { delays, bounds: bursts::admits(least, most), ..row }
}

/// Like `random_burst`, with a window below 10 s. The requests may then span several windows.
fn random_brief_burst(seed: u64) -> ClientScenario {
    let mut random = Random(seed ^ 0x6272_6965);
    let nodes = random.between(2, 4) as usize;
    let limit = random.between(10 * nodes as u64, 400);
    let window = random.pick(&[AnyPeriod::fixed, AnyPeriod::sliding]);
    let rule = table::rule(LimitPlugin::Shared, limit, window(random.pick(&[1, 1, 2, 5, 9])).unwrap());
    let delays = random.pick(&[bursts::NEAR, bursts::FAR, Delays::Distant]);

    let row = table::scripted("brief", nodes, rule, &format!("seed{seed}"), burst_script(&mut random, limit, nodes));
    ClientScenario { delays, bounds: bursts::admits(0, 2 * limit), ..row }
}

fn burst_script(random: &mut Random, limit: u64, nodes: usize) -> Vec<Series> {
    let mut script = Vec::new();
    let mut from_ms = 0;
    for count in [random.between(0, limit / 2), random.between(0, limit / 2), 4 * limit] {
        let away = Itinerary::Away(random.below(nodes));
        let route = random.pick(&[Itinerary::Home, away, Itinerary::InTurn, Itinerary::AtRandom]);
        let over_ms = random.pick(&[0, 0, 30, 300, 3_000]);
        script.push(Series { from_ms, count, over_ms, route });
        from_ms += over_ms + random.pick(&[0, 50, 200, 1_500]);
    }
    script
}

fn random_rule(random: &mut Random) -> LimitRule {
    let slow_ms = random.pick(&[10, 300, 5_000]);
    let plugin = random.pick(&[
        LimitPlugin::Shared,
        LimitPlugin::Shared,
        LimitPlugin::Strict,
        LimitPlugin::Held { check_ms: slow_ms.min(1_000) },
        LimitPlugin::Quota { mode: QuotaMode::Hard, service_ms: slow_ms },
        LimitPlugin::Quota { mode: QuotaMode::Strict, service_ms: slow_ms },
    ]);
    let period = match plugin {
        LimitPlugin::Shared if random.chance(0.3) => AnyPeriod::sliding(random.pick(&[1, 5, 60])).unwrap(),
        LimitPlugin::Quota { .. } => random.pick(&[Period::Minute, Period::Day, Period::Month]).into(),
        _ => random.pick(&[Period::Second, Period::Minute, Period::Hour, Period::Day]).into(),
    };
    let any_limit = random.between(1, 300);
    let limit = random.pick(&[5, 100, 1_000, any_limit]);
    // Strict limits per second begin at 100.
    let limit_min = if plugin == LimitPlugin::Strict && period.length_s() == 1 { 100 } else { 1 };
    LimitRule { plugin, period, limit: limit.max(limit_min) }
}

#[test]
fn a_client_at_home_is_served_without_a_wait() {
    check_table(table::at_home);
}

#[test]
fn a_roaming_client_is_served_up_to_its_last_request() {
    check_table(table::roaming);
}

#[test]
fn bursts_that_sum_to_the_limit_are_served() {
    check_table(table::bursts);
}

#[test]
fn a_client_leaving_home_gets_at_most_twice_its_limit() {
    check_table(table::leaving_home);
}

#[test]
fn slow_services_neither_raise_nor_lower_a_limit() {
    check_table(table::slow_services);
}

#[test]
fn threads_that_obey_retry_after_get_most_of_their_limit() {
    check_table(table::threads);
}

#[test]
fn threads_that_return_to_several_regions_at_once_get_little_more_than_their_limit() {
    check_table(table::returning);
}

#[test]
fn a_client_that_was_refused_in_several_regions_is_served_below_its_limit() {
    check_table(table::reformed);
}

#[test]
fn random_clients_below_their_limit_are_never_refused() {
    check_random(random_client);
}

#[test]
fn a_burst_at_near_nodes_gets_the_limit_or_one_more() {
    check_table(bursts::near);
}

#[test]
fn a_burst_in_three_regions_gets_little_more_than_the_limit() {
    check_table(bursts::distant);
}

#[test]
fn a_burst_in_a_brief_window_gets_little_more_than_the_limit() {
    check_table(bursts::in_brief_windows);
}

#[test]
fn a_later_burst_in_a_brief_window_gets_at_most_twice_the_limit() {
    // These clients burst at the start of a sliding window, after a pause, or on all nodes although they have a home.
    check([25, 249, 2_495, 2_790, 1_799_143_667], |seed| vec![random_brief_burst(seed)]);
}

#[test]
fn a_home_gives_a_burst_in_all_regions_little_more_than_the_limit() {
    check_table(bursts::after_a_warm_up);
}

#[test]
#[ignore = "suite sim: simulates 35 nodes"]
fn a_burst_gets_at_most_a_quarter_of_the_limit_in_each_of_many_regions() {
    check_table(bursts::in_many_regions);
}

#[test]
#[ignore = "suite sim: simulates 35 nodes"]
fn the_first_page_of_a_new_client_waits_for_no_other_region() {
    check_table(bursts::first_pages);
}

#[test]
fn a_client_that_has_used_one_region_gets_its_whole_rest_without_waiting_for_another() {
    check_table(bursts::settled);
}

#[test]
fn new_requests_do_not_overtake_one_that_waits() {
    check_table(bursts::last_in_a_stream);
}

#[test]
fn random_bursts_get_the_limit_once() {
    check_random(random_burst);
}

#[test]
fn random_bursts_in_brief_windows_get_at_most_twice_the_limit() {
    check_random(random_brief_burst);
}

#[test]
fn names_of_scenarios_are_unique() {
    let scenarios = table::client_scenarios();
    let names = std::collections::BTreeSet::from_iter(scenarios.iter().map(|scenario| &scenario.name));
    assert_eq!(names.len(), scenarios.len());
}
