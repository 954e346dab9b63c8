//! The scenarios of well-behaved clients, with their bounds.
//!
//! A name consists of the kind of client, the plugin, the limit, the number of nodes, and the way of sending, as in
//! `roaming-strict-5/day-3n-turn-5/s`.

use tidegate_limits::counter::quota::QuotaMode;
use tidegate_limits::counter::{AnyPeriod, Period};

use crate::limits::clients::bursts;
use crate::limits::clients::plugin::LimitPlugin::{Budget, Held, Local, Quota, Shared, Slots, Strict};
use crate::limits::clients::plugin::{LimitPlugin, LimitRule};
use crate::limits::clients::scenario::Itinerary::{AtRandom, Away, Home, InRegion, InTurn};
use crate::limits::clients::scenario::{Behaviour, ClientBounds, ClientScenario, Itinerary, Series};
use crate::network::Delays;

/// The bounds of every client below its limit.
pub const SERVED: ClientBounds = ClientBounds {
    is_never_refused: true,
    is_served_below_limit: false,
    never_waits: false,
    wait_max_ms: None,
    burst: None,
    served_min: None,
    served_max: None,
    admitted_max: None,
};

const CLUSTERS: [(usize, LimitPlugin); 4] = [(3, Shared), (5, Shared), (3, Strict), (5, Strict)];
/// Time in ms after which a client is at home in its region, and the interval of its bursts.
const SETTLED_MS: u64 = 2_000;

pub fn client_scenarios() -> Vec<ClientScenario> {
    let above = [bursts::near(), bursts::distant(), bursts::after_a_warm_up(), bursts::in_many_regions()].concat();
    let below = [at_home(), roaming(), bursts(), slow_services(), bursts::first_pages(), bursts::settled()].concat();
    [above, bursts::in_brief_windows(), below, leaving_home(), threads(), returning(), reformed()].concat()
}

/// Clients that use one region. With a strict limit, they may wait for the permits of the others.
pub fn at_home() -> Vec<ClientScenario> {
    let mut rows = Vec::new();
    for (nodes, plugin) in CLUSTERS {
        let mut add = |rule: LimitRule, sending: &str, script: Vec<Series>| {
            let bounds = ClientBounds { never_waits: plugin == Shared, ..SERVED };
            let row = scripted("home", nodes, rule, sending, script);
            rows.push(ClientScenario { warm_up_ms: SETTLED_MS, bounds, ..row });
        };
        for (limit, period, per_s) in [(5, Period::Day, 1), (100, Period::Hour, 20), (1_000, Period::Day, 300)] {
            add(rule(plugin, limit, period), &format!("{per_s}/s"), vec![Series::paced(0, limit, per_s, Home)]);
        }
        add(rule(plugin, 100, Period::Second), "80/s", vec![Series::paced(0, 400, 80, Home)]);
        // Strict limits per second begin at 100.
        for limit in [5, 100, 1_000].into_iter().filter(|limit| plugin == Shared || *limit == 100) {
            let count = limit * 4 / 5;
            add(rule(plugin, limit, Period::Second), &format!("{count}-at-once"), home_bursts(count, 4));
        }
    }
    rows
}

/// Clients that send exactly their limit, or most of a strict limit per second, and change the node with each request.
pub fn roaming() -> Vec<ClientScenario> {
    let whole_seconds = [(5, Period::Second, 50, 5, AtRandom), (100, Period::Second, 600, 100, AtRandom)];
    let mut rows = Vec::new();
    for (nodes, plugin) in CLUSTERS {
        for (limit, period, count, per_s, route) in [
            (5, Period::Day, 5, 5, InTurn),
            (5, Period::Minute, 5, 20, AtRandom),
            (100, Period::Hour, 100, 20, InTurn),
            (100, Period::Hour, 100, 20, AtRandom),
            (100, Period::Minute, 100, 300, AtRandom),
            (1_000, Period::Day, 1_000, 300, InTurn),
            (1_000, Period::Day, 1_000, 300, AtRandom),
            (100, Period::Second, 320, 80, AtRandom),
        ]
        .into_iter()
        .chain(whole_seconds.into_iter().filter(|_| plugin == Shared))
        {
            let sending = format!("{}-{per_s}/s", route_name(route));
            let script = vec![Series::paced(0, count, per_s, route)];
            rows.push(scripted("roaming", nodes, rule(plugin, limit, period), &sending, script));
        }
    }
    rows
}

/// Clients that send exactly their limit at once, to all regions.
pub fn bursts() -> Vec<ClientScenario> {
    let mut rows = Vec::new();
    for (nodes, plugin) in CLUSTERS {
        for (limit, period, route) in [
            (5, Period::Day, AtRandom),
            (100, Period::Second, InTurn),
            (100, Period::Hour, AtRandom),
            (1_000, Period::Day, AtRandom),
        ] {
            let script = vec![Series::burst(0, limit, route)];
            rows.push(scripted("burst", nodes, rule(plugin, limit, period), route_name(route), script));
        }
    }

    // The requests begin to wait while their counter is cold, and must be claimed all the same.
    for nodes in [2, 3, 5] {
        let sliding = rule(Shared, 1_000, AnyPeriod::sliding(5).unwrap());
        let row = scripted("burst", nodes, sliding, route_name(AtRandom), vec![Series::burst(0, 1_000, AtRandom)]);
        rows.push(ClientScenario { bounds: ClientBounds { wait_max_ms: Some(750), ..SERVED }, ..row });
    }
    rows
}

/// Clients that are at home in one region, and then send their whole limit to each region, in three windows.
pub fn leaving_home() -> Vec<ClientScenario> {
    let row = |nodes: usize| {
        let flood = |second: u64| Series::burst(3 * SETTLED_MS + second * 1_000, 100 * nodes as u64, InTurn);
        let script = [home_bursts(80, 3), (0..3).map(flood).collect()].concat();
        let bounds = ClientBounds { admitted_max: Some((200, 150)), ..ClientBounds::default() };
        ClientScenario { bounds, ..scripted("leaving", nodes, rule(Shared, 100, Period::Second), "everywhere", script) }
    };
    vec![row(3), row(5)]
}

/// Clients whose requests stay in flight for seconds before they count.
pub fn slow_services() -> Vec<ClientScenario> {
    let quota = |mode, service_ms, limit, period| rule(Quota { mode, service_ms }, limit, period);
    let below = |nodes, rule, series: Series| scripted("slow", nodes, rule, route_name(series.route), vec![series]);
    let two_minutes = |route| Series { from_ms: 0, count: 108, over_ms: 120_000, route };
    let held = rule(Held { check_ms: 1_000 }, 10, Period::Second);

    let whole_quota = |node: usize| Series::burst(1_500 * node as u64, 20, Away(node));
    let script = (0..3).map(whole_quota).collect();
    let above = scripted("slow", 3, quota(QuotaMode::Hard, 5_000, 20, Period::Month), "20-at-each", script);
    let bounds = ClientBounds { served_min: Some(100), admitted_max: Some((110, 110)), ..ClientBounds::default() };
    vec![
        ClientScenario { bounds, ..above },
        below(1, quota(QuotaMode::Hard, 25_000, 60, Period::Minute), two_minutes(Home)),
        below(3, quota(QuotaMode::Hard, 25_000, 60, Period::Minute), two_minutes(InTurn)),
        below(3, held, Series::paced(0, 42, 7, Home)),
        below(3, quota(QuotaMode::Hard, 5_000, 100, Period::Month), Series::paced(0, 100, 20, InTurn)),
        below(5, quota(QuotaMode::Hard, 5_000, 5, Period::Month), Series::paced(0, 5, 5, AtRandom)),
        below(3, quota(QuotaMode::Strict, 5_000, 100, Period::Month), Series::paced(0, 100, 20, InTurn)),
    ]
}

/// Clients that want more than their limit, and obey `Retry-After`. The first window is not measured.
pub fn threads() -> Vec<ClientScenario> {
    let sliding = |plugin, limit, length_s| rule(plugin, limit, AnyPeriod::sliding(length_s).unwrap());
    let fixed = |plugin| rule(plugin, 100, AnyPeriod::fixed(10).unwrap());
    let row = |nodes: usize, rule: LimitRule, count: u64, route: Itinerary| ClientScenario {
        name: name("threads", nodes, rule, &format!("{}-x{count}", route_name(route))),
        nodes,
        delays: Delays::Distant,
        rule,
        behaviour: Behaviour::Threads {
            count,
            route,
            windows: if rule.period.length_s() < 60 { 4 } else { 3 },
            turnaround_ms: 10,
        },
        warm_up_ms: rule.window_ms(),
        bounds: ClientBounds {
            served_min: Some(85),
            admitted_max: matches!(rule.plugin, Local | Strict).then_some((100, 100)),
            ..ClientBounds::default()
        },
    };

    let mut rows = Vec::from([1, 2, 4, 8, 32].map(|count| row(1, sliding(Local, 60, 60), count, Home)));
    rows.push(row(1, sliding(Local, 600, 60), 8, Home));
    rows.push(row(3, sliding(Shared, 60, 60), 8, InTurn));
    for (nodes, count, route) in [(3, 1, Home), (3, 4, InTurn), (5, 32, InTurn)] {
        for rule in [sliding(Shared, 100, 10), fixed(Shared), fixed(Strict)] {
            rows.push(row(nodes, rule, count, route));
        }
    }
    rows.push(row(3, rule(Quota { mode: QuotaMode::Hard, service_ms: 50 }, 60, Period::Minute), 8, InTurn));
    rows
}

/// Threads in three regions that obey `Retry-After`, and so all return when a fixed window begins. The first two windows
/// are not measured.
pub fn returning() -> Vec<ClientScenario> {
    let ten_seconds = AnyPeriod::fixed(10).unwrap();
    let quota = Quota { mode: QuotaMode::Hard, service_ms: 5 };
    let mut rows = Vec::new();
    for (nodes, count, rule, windows) in [
        (3, 3, rule(Shared, 30, ten_seconds), 14),
        (3, 12, rule(Shared, 30, ten_seconds), 8),
        (5, 3, rule(Shared, 30, ten_seconds), 8),
        (3, 3, rule(Shared, 300, ten_seconds), 8),
        (3, 3, rule(Held { check_ms: 5 }, 30, ten_seconds), 8),
        (3, 3, rule(Shared, 30, Period::Second), 42),
        (3, 3, rule(Shared, 30, AnyPeriod::fixed(3).unwrap()), 22),
        (3, 3, rule(Shared, 30, Period::Minute), 6),
        (3, 3, rule(quota, 30, Period::Minute), 6),
    ] {
        // `Retry-After: 1` reaches beyond the start of the next second, so the threads miss a part of such windows.
        let served_min = Some(if rule.period.length_s() == 1 { 80 } else { 85 });
        for turnaround_ms in [1, 10] {
            rows.push(ClientScenario {
                name: name("returning", nodes, rule, &format!("x{count}-{turnaround_ms}ms")),
                nodes,
                delays: Delays::Distant,
                rule,
                behaviour: Behaviour::Threads { count, route: InTurn, windows, turnaround_ms },
                warm_up_ms: 2 * rule.window_ms(),
                bounds: ClientBounds { served_min, served_max: Some(110), ..ClientBounds::default() },
            });
        }
    }
    rows
}

/// Clients that are refused in all regions, pause, and send exactly their limit in the next two windows.
pub fn reformed() -> Vec<ClientScenario> {
    let quota = Quota { mode: QuotaMode::Hard, service_ms: 50 };
    let mut rows = Vec::new();
    for rule in [
        rule(Shared, 30, Period::Second),
        rule(Shared, 30, AnyPeriod::fixed(10).unwrap()),
        rule(Shared, 5, AnyPeriod::fixed(10).unwrap()),
        rule(quota, 100, Period::Minute),
    ] {
        let window_ms = rule.window_ms();
        for (route, over_ms) in [(Home, 0), (Home, window_ms / 4), (AtRandom, 0), (AtRandom, window_ms / 4)] {
            let below = |window: u64| Series { from_ms: window * window_ms, count: rule.limit, over_ms, route };
            let script = vec![Series::burst(0, 6 * rule.limit, InTurn), below(1), below(2)];
            let row = scripted("reformed", 3, rule, &format!("{}-{over_ms}ms", route_name(route)), script);
            let bounds = ClientBounds { is_served_below_limit: true, ..ClientBounds::default() };
            rows.push(ClientScenario { warm_up_ms: window_ms, bounds, ..row });
        }
    }
    rows
}

/// Returns the scenario of a client that must be served.
pub fn scripted(kind: &str, nodes: usize, rule: LimitRule, sending: &str, script: Vec<Series>) -> ClientScenario {
    let name = name(kind, nodes, rule, sending);
    ClientScenario {
        name,
        nodes,
        delays: Delays::Distant,
        rule,
        behaviour: Behaviour::Script(script),
        warm_up_ms: 0,
        bounds: SERVED,
    }
}

fn home_bursts(count: u64, bursts: u64) -> Vec<Series> {
    (0..bursts).map(|number| Series::burst(number * SETTLED_MS, count, Home)).collect()
}

pub fn rule(plugin: LimitPlugin, limit: u64, period: impl Into<AnyPeriod>) -> LimitRule {
    LimitRule { plugin, period: period.into(), limit }
}

fn name(kind: &str, nodes: usize, LimitRule { plugin, period, limit }: LimitRule, sending: &str) -> String {
    let plugin = match plugin {
        Local => "local",
        Shared => "shared",
        Strict => "strict",
        Held { .. } => "held",
        Quota { mode: QuotaMode::Strict, .. } => "strictquota",
        Quota { .. } => "quota",
        Budget { .. } => "budget",
        Slots { .. } => "slots",
    };
    let window = match period.calendar() {
        Some(period) => period.name().to_owned(),
        None if period.is_sliding() => format!("sliding{}s", period.length_s()),
        None => format!("{}s", period.length_s()),
    };
    format!("{kind}-{plugin}-{limit}/{window}-{nodes}n-{sending}")
}

fn route_name(route: Itinerary) -> &'static str {
    match route {
        Home => "home",
        Away(_) => "away",
        InRegion => "region",
        InTurn => "turn",
        AtRandom => "any",
    }
}
