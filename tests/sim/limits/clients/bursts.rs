//! The scenarios of sudden bursts under shared limits, and of the clients that the rule for bursts must not delay.

use tidegate_limits::counter::quota::QuotaMode;
use tidegate_limits::counter::{AnyPeriod, Period};

use crate::limits::clients::plugin::LimitPlugin::{Budget, Held, Quota, Shared, Slots};
use crate::limits::clients::plugin::LimitRule;
use crate::limits::clients::scenario::Itinerary::{Away, Home, InRegion, InTurn};
use crate::limits::clients::scenario::{ClientBounds, ClientScenario, Series};
use crate::limits::clients::table::{SERVED, rule, scripted};
use crate::network::Delays;

pub const NEAR: Delays = Delays::Fixed { rtt_us: 2_000 };
pub const FAR: Delays = Delays::Fixed { rtt_us: 200_000 };
/// Longest wait in ms that involves no other region: a few tries, and a round trip within the region.
const LOCAL_WAIT_MS: u64 = 50;

/// Among near nodes, a burst gets the limit, or one more.
pub fn near() -> Vec<ClientScenario> {
    [3, 8].into_iter().flat_map(|nodes| sudden("near", (nodes, NEAR), &[], |limit| limit + 1)).collect()
}

pub fn distant() -> Vec<ClientScenario> {
    sudden("distant", (3, FAR), &[], distant_max)
}

/// The client has used one node before, which may have become its home.
pub fn after_a_warm_up() -> Vec<ClientScenario> {
    let warm_up = [Series::paced(0, 3, 1, Home)];
    let near = sudden("warm-near", (3, NEAR), &warm_up, |limit| limit + 1);
    let distant = sudden("warm-distant", (3, FAR), &warm_up, distant_max);
    near.into_iter().chain(distant).filter(|row| row.name.ends_with("at-once")).collect()
}

/// New clients that send five times their limit to all nodes, in a window below 10 s.
pub fn in_brief_windows() -> Vec<ClientScenario> {
    let fixed = [1, 2, 9].map(|seconds| AnyPeriod::fixed(seconds).unwrap());
    let sliding = [1, 2, 5, 9].map(|seconds| AnyPeriod::sliding(seconds).unwrap());
    let mut rows = Vec::new();
    for (kind, nodes, delays) in [("near", 3, NEAR), ("far", 3, FAR), ("far", 4, FAR), ("regions", 4, Delays::Distant)]
    {
        for period in fixed.into_iter().chain(sliding) {
            for over_ms in [0, 30, 150, 400] {
                let script = vec![Series { from_ms: 0, count: 500, over_ms, route: InTurn }];
                let row = scripted(
                    &format!("brief-{kind}"),
                    nodes,
                    rule(Shared, 100, period),
                    &format!("{over_ms}ms"),
                    script,
                );
                rows.push(ClientScenario { delays, bounds: admits(0, distant_max(100)), ..row });
            }
        }
    }
    rows
}

/// With more than four regions, each admits at most a quarter of the limit, however many nodes it has.
pub fn in_many_regions() -> Vec<ClientScenario> {
    let row = |(nodes, delays, regions): (usize, Delays, u64)| {
        let script = vec![Series::burst(0, 400 * nodes as u64, InTurn)];
        let row = scripted("everywhere", nodes, rule(Shared, 400, Period::Minute), "at-once", script);
        ClientScenario { delays, bounds: admits(400, 100 * regions), ..row }
    };
    [(35, Delays::Regions, 35), (8, Delays::Regions, 8), (12, Delays::Grouped { nodes: 2 }, 6)].map(row).into()
}

/// New clients whose first page makes ten calls at once.
pub fn first_pages() -> Vec<ClientScenario> {
    let mut rows = Vec::new();
    for (nodes, delays, wait_max_ms) in
        [(3, Delays::Distant, 0), (35, Delays::Regions, 0), (12, Delays::Grouped { nodes: 2 }, LOCAL_WAIT_MS)]
    {
        for rule in rules(60) {
            for over_ms in [0, 20] {
                let script = vec![Series { from_ms: 0, count: 10, over_ms, route: Home }];
                let row = scripted("page", nodes, rule, &format!("{over_ms}ms"), script);
                rows.push(ClientScenario { delays, bounds: served_within(wait_max_ms), ..row });
            }
        }
    }
    rows.retain(|row| row.nodes < 35 || row.rule.period == Period::Minute);
    rows
}

/// Clients that have used one node for a while, and then send the whole rest of their limit at once.
pub fn settled() -> Vec<ClientScenario> {
    let mut rows = Vec::new();
    for (nodes, delays, wait_max_ms) in [(3, Delays::Distant, 0), (6, Delays::Grouped { nodes: 2 }, 2 * LOCAL_WAIT_MS)]
    {
        let mut add = |rule, sending: &str, before: Series, burst: Series| {
            let row = scripted("settled", nodes, rule, sending, vec![before, burst]);
            rows.push(ClientScenario { delays, warm_up_ms: burst.from_ms, bounds: served_within(wait_max_ms), ..row });
        };
        for rule in rules(60) {
            add(rule, "same-window", Series::paced(0, 6, 1, Home), Series::burst(7_000, 54, Home));
        }
        for rule in rules(60).into_iter().filter(|_| nodes == 6) {
            add(rule, "two-nodes", Series::paced(0, 10, 1, InRegion), Series::burst(12_000, 50, InRegion));
        }
        let minute = rule(Shared, 60, Period::Minute);
        add(minute, "next-window", Series::paced(0, 6, 1, Home), Series::burst(70_000, 60, Home));
    }

    // In a new sliding window, even the home first admits only an even part. The rest passes at its next try.
    for (seconds, pause_ms) in [(1, 2_500), (1, 3_000), (5, 11_000), (5, 40_000)] {
        let script = vec![Series::burst(0, 90, Home), Series::burst(pause_ms, 90, Home)];
        let sliding = rule(Shared, 100, AnyPeriod::sliding(seconds).unwrap());
        let row = scripted("settled", 3, sliding, &format!("after-{pause_ms}ms"), script);
        rows.push(ClientScenario { delays: FAR, warm_up_ms: pause_ms, bounds: served_within(LOCAL_WAIT_MS), ..row });
    }
    rows
}

/// A client whose last requests arrive as a steady stream, while each of them needs a confirmation or a distant permit.
pub fn last_in_a_stream() -> Vec<ClientScenario> {
    let script = vec![
        Series { from_ms: 0, count: 571, over_ms: 1_000, route: InTurn },
        Series { from_ms: 1_050, count: 314, over_ms: 100, route: InTurn },
        Series { from_ms: 1_350, count: 115, over_ms: 3_000, route: Home },
    ];
    let quota = rule(Quota { mode: QuotaMode::Hard, service_ms: 5_000 }, 1_000, Period::Month);
    let row = scripted("stream", 5, quota, "last", script);
    let confirmed = ClientScenario { delays: Delays::Grouped { nodes: 2 }, bounds: served_within(750), ..row };

    // The burst takes the permits of all nodes to the home.
    let script =
        vec![Series::burst(0, 100, Home), Series { from_ms: 1_500, count: 80, over_ms: 6_000, route: Away(2) }];
    let strict = rule(Quota { mode: QuotaMode::Strict, service_ms: 5_000 }, 180, Period::Month);
    let row = scripted("stream", 5, strict, "last", script);
    vec![confirmed, ClientScenario { delays: FAR, ..row }]
}

/// Returns a limit of each kind, with windows of 10 s and more.
pub fn rules(limit: u64) -> Vec<LimitRule> {
    vec![
        rule(Shared, limit, Period::Minute),
        rule(Shared, limit, Period::Year),
        rule(Shared, limit, AnyPeriod::sliding(60).unwrap()),
        rule(Shared, limit, AnyPeriod::fixed(20).unwrap()),
        rule(Held { check_ms: 300 }, limit, Period::Hour),
        rule(Quota { mode: QuotaMode::Hard, service_ms: 5 }, limit, Period::Month),
        rule(Quota { mode: QuotaMode::Hard, service_ms: 3_000 }, limit, Period::Day),
        rule(Budget { service_ms: 500 }, limit, Period::Minute),
        rule(Slots { service_ms: 30_000 }, limit, Period::Minute),
    ]
}

pub fn distant_max(limit: u64) -> u64 {
    limit * 6 / 5 + 2
}

pub fn admits(least: u64, most: u64) -> ClientBounds {
    ClientBounds { burst: Some((least, most)), ..ClientBounds::default() }
}

/// Returns clients that send `before`, and then four times their limit to the nodes in turn.
fn sudden(kind: &str, cluster: (usize, Delays), before: &[Series], most: fn(u64) -> u64) -> Vec<ClientScenario> {
    let (nodes, delays) = cluster;
    let from_ms = before.iter().map(|series| series.over_ms + 2_000).max().unwrap_or(0);
    let mut rows = Vec::new();
    for rule in [6, 25, 90].into_iter().flat_map(rules) {
        let count = 4 * rule.limit;
        for (sending, apart_ms) in [("at-once", 0), ("1ms-apart", 1), ("25ms-apart", 25)] {
            let script = [before, &[Series { from_ms, count, over_ms: count * apart_ms, route: InTurn }]].concat();
            let bounds = admits(rule.limit, most(rule.limit));
            rows.push(ClientScenario { delays, bounds, ..scripted(kind, nodes, rule, sending, script) });
        }
    }
    rows
}

fn served_within(wait_max_ms: u64) -> ClientBounds {
    ClientBounds { wait_max_ms: Some(wait_max_ms), ..SERVED }
}
