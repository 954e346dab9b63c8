//! The benchmarks: each prepares its data once, and then runs rounds of operations.

use std::hint::black_box;
use std::net::Ipv4Addr;
use std::sync::Arc;

use http::header::HeaderMap;
use tidegate_bench::BenchResult;
use tidegate_bench::random;
use tidegate_core::http1::request::{HeadScan, RequestHead};
use tidegate_core::http1::{HeadLimits, ParsedHead};
use tidegate_core::plugin::chain::ChainRun;
use tidegate_core::plugin::exchange::details::WithoutConnection;
use tidegate_core::plugin::exchange::extensions::Extensions;
use tidegate_core::plugin::exchange::request_edits::RequestEdits;
use tidegate_core::plugin::trace::recorder::TraceRecorder;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_core::router::{RouteQuery, Router};
use tidegate_entity::Doc;
use tidegate_limits::counter::strict::ShareSchedule;
use tidegate_limits::counter::strict::share::Share;
use tidegate_limits::counter::{Consistency, CounterName, CounterOptions, Counters, Limit, Period};
use tidegate_proxy::benchmark::HeadRewriter;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::compiled::EntityList;
use uuid::Uuid;

use crate::configuration::{self, ChangingConfiguration};
use crate::requests::{self, RoutedRequest};

pub struct Microbenchmark {
    pub name: &'static str,
    /// Number of rounds in the first counted run. The second has twice as many.
    pub rounds: u64,
    /// Number of operations per round.
    pub operations: u64,
    pub prepare: fn() -> BenchResult<RoundFunction>,
}

pub type RoundFunction = Box<dyn FnMut()>;

pub const MATCH_FEW: &str = "route match among 10";
pub const MATCH_THOUSANDS: &str = "route match among 10,000";
pub const MATCH_MANY: &str = "route match among 100,000";
pub const MATCH_EXPRESSIONS: &str = "expression match among 10,000";

pub static MICROBENCHMARKS: &[Microbenchmark] = &[
    Microbenchmark {
        name: MATCH_FEW,
        rounds: 10,
        operations: MATCHES as u64,
        prepare: || Ok(prepare_route_match(requests::router(10)?, 10)),
    },
    Microbenchmark {
        name: MATCH_THOUSANDS,
        rounds: 10,
        operations: MATCHES as u64,
        prepare: || Ok(prepare_route_match(requests::router(10_000)?, 10_000)),
    },
    Microbenchmark {
        name: MATCH_MANY,
        rounds: 10,
        operations: MATCHES as u64,
        prepare: || Ok(prepare_route_match(requests::router(100_000)?, 100_000)),
    },
    Microbenchmark {
        name: MATCH_EXPRESSIONS,
        rounds: 10,
        operations: MATCHES as u64,
        prepare: || Ok(prepare_route_match(requests::expression_router(10_000)?, 10_000)),
    },
    Microbenchmark {
        name: "plugins: key-auth, rate-limiting",
        rounds: 10,
        operations: REPEATS,
        // The rate-limiting plugin sets the response headers.
        prepare: || prepare_plugins(configuration::limited()?, 5),
    },
    Microbenchmark { name: "plugins: pre-function", rounds: 10, operations: REPEATS, prepare: prepare_lua },
    Microbenchmark {
        name: "counter hit",
        rounds: 10,
        operations: REPEATS,
        prepare: || prepare_counter_hits(Consistency::Cluster),
    },
    Microbenchmark {
        name: "counter hit, strict",
        rounds: 10,
        operations: REPEATS,
        prepare: || prepare_counter_hits(Consistency::Strict),
    },
    Microbenchmark { name: "request head forwarded", rounds: 10, operations: REPEATS, prepare: prepare_forwarding },
    Microbenchmark { name: "snapshot of 100,000 routes", rounds: 1, operations: 1, prepare: prepare_snapshot },
    Microbenchmark { name: "snapshot after one change", rounds: 5, operations: 1, prepare: prepare_next_snapshot },
    // With fewer rounds, the random seeds of the hash tables in the preparation would decide the result.
    Microbenchmark { name: "snapshot after a new key", rounds: 4_000, operations: 1, prepare: prepare_new_keys },
];

/// Number of requests per round, spread evenly over all routes.
const MATCHES: usize = 999;
/// Number of operations per round in the benchmarks that repeat one operation.
const REPEATS: u64 = 1_000;
/// Unix time of all requests in ms.
const NOW_MS: u64 = 1_796_083_020_000;
/// Options of the counters. The hash key is constant, so that runs are reproducible.
const COUNTERS: CounterOptions = CounterOptions { capacity: 1 << 16, key: *b"of every run the" };

/// Request head of a browser with twelve headers.
const HEAD: &[u8] = b"GET /api/items/17?page=2&sort=name HTTP/1.1\r\n\
    Host: shop.example.com\r\n\
    Connection: keep-alive\r\n\
    Cache-Control: max-age=0\r\n\
    User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0\r\n\
    Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8\r\n\
    Accept-Language: en-GB,en;q=0.7,de;q=0.3\r\n\
    Accept-Encoding: gzip, deflate, br, zstd\r\n\
    Referer: https://shop.example.com/start\r\n\
    Cookie: session=4b1f0c7e9d2a4f6bb8c3; theme=dark; seen=1\r\n\
    Sec-Fetch-Dest: document\r\n\
    Sec-Fetch-Mode: navigate\r\n\
    Sec-Fetch-Site: same-origin\r\n\r\n";

fn prepare_route_match(router: Router, routes: usize) -> RoundFunction {
    let order = random::order(routes);
    let numbers = (0..MATCHES).map(|step| order[step * routes / MATCHES.min(routes) % routes]);
    let requests: Vec<RoutedRequest> = numbers.map(RoutedRequest::of).collect();
    Box::new(move || {
        for request in &requests {
            let found = router.find(&black_box(request).query());
            assert!(found.is_some_and(|found| found.rule == request.number));
        }
    })
}

/// Prepares the phase `access` of a pre-function that copies a request header.
fn prepare_lua() -> BenchResult<RoundFunction> {
    prepare_plugins(configuration::with_lua()?, 0)
}

/// Prepares the phase `access` of the plugins in a configuration. They set `response_headers_len` response headers.
fn prepare_plugins(entities: EntityList, response_headers_len: usize) -> BenchResult<RoundFunction> {
    let snapshot = configuration::build(&mut SnapshotBuilder::default(), entities)?;
    let counters = Arc::new(Counters::new(COUNTERS));
    counters.set_peers(35, 0, 0);
    let request = format!("GET /items?page=2 HTTP/1.1\r\nApikey: {}\r\nAccept: */*\r\n\r\n", configuration::KEY);
    let mut head = RequestHead::default();
    let parsed = head.parse(request.as_bytes(), &HeadLimits::default(), &mut HeadScan::default());
    if parsed != ParsedHead::Complete(request.len()) {
        return Err("the request is not valid".into());
    }
    let round = move || {
        let headers = HeaderMap::new();
        let query = RouteQuery {
            method: "GET",
            host: "h",
            path: b"/items",
            headers: &headers,
            sni: None,
            port: 80,
            origin: None,
        };
        let found = snapshot.find(&query);
        for _ in 0..REPEATS {
            let Some(plan) = found.as_ref().map(|found| found.plan) else { continue };
            let (mut request_edits, mut response_headers) = (RequestEdits::default(), Vec::new());
            let mut exchange = Exchange {
                request: &head,
                path: b"/items",
                body: None,
                route_id: Some(plan.route_id),
                service_id: plan.service.as_ref().map(|service| service.id),
                client_ip: Ipv4Addr::LOCALHOST.into(),
                now_s: NOW_MS / 1_000,
                now_ms: NOW_MS,
                consumer: None,
                credential: None,
                request_edits: &mut request_edits,
                response_headers: &mut response_headers,
                extensions: &mut Extensions::default(),
                trace: &mut TraceRecorder::default(),
                log_members: &mut Doc::new(),
                is_logged: false,
                directory: &snapshot.directory,
                counters: &counters,
                details: &WithoutConnection,
            };
            let step = plan.chain.access(&mut exchange, &mut ChainRun::default());
            assert!(matches!(step, Step::Continue) && exchange.response_headers.len() == response_headers_len);
        }
    };
    round();
    Ok(Box::new(round))
}

/// Prepares rate-limit decisions on one counter, which stays in the CPU cache. Includes hashing the client's
/// identifier. The first round, which is not measured, also stores the counter's display name.
fn prepare_counter_hits(consistency: Consistency) -> BenchResult<RoundFunction> {
    let counters = Counters::new(COUNTERS);
    counters.set_peers(35, 0, 0);
    counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
    let limits = [Limit { period: Period::Minute, limit: 1e9 }];
    let round = move || {
        for _ in 0..REPEATS {
            let subject = counters.subject(Uuid::nil(), Uuid::max(), black_box(b"0123456789abcdef"));
            let verdict = counters.hit(subject, consistency, &limits, NOW_MS);
            assert!(verdict.admitted);
            if verdict.needs_name {
                let name = || CounterName { limit_by: "ip", identifier: String::new(), route: None, service: None };
                counters.set_name(subject, &limits, name);
            }
        }
    };
    round();
    Ok(Box::new(round))
}

/// Prepares parsing a request head and writing the head for the upstream.
fn prepare_forwarding() -> BenchResult<RoundFunction> {
    let mut rewriter = HeadRewriter::default();
    let mut round = move || {
        for _ in 0..REPEATS {
            assert!(rewriter.rewrite(black_box(HEAD), "/api".len()).is_some());
        }
    };
    round();
    Ok(Box::new(round))
}

fn prepare_snapshot() -> BenchResult<RoundFunction> {
    let entities = configuration::large()?;
    let mut snapshots = Vec::new();
    Ok(Box::new(move || {
        let mut builder = SnapshotBuilder::default();
        let snapshot = configuration::build(&mut builder, entities.clone());
        assert!(snapshot.is_ok());
        // Kept, because freeing the snapshot is not part of the benchmark.
        snapshots.push((builder, snapshot.ok()));
    }))
}

/// Prepares building the next snapshot after one route has changed. Includes dropping the previous snapshot, because a
/// node does so for each change.
fn prepare_next_snapshot() -> BenchResult<RoundFunction> {
    let mut configuration = ChangingConfiguration::new(configuration::large()?)?;
    let mut changes = 0;
    Ok(Box::new(move || {
        changes += 1;
        let route = configuration::route(changes * 7_919 % configuration::ROUTES, &format!("/moved{changes}"));
        assert!(route.is_ok_and(|route| configuration.write(route).is_ok()));
    }))
}

/// Prepares building the next snapshot after one consumer of 20,000 got another key.
fn prepare_new_keys() -> BenchResult<RoundFunction> {
    const CONSUMERS: usize = 20_000;
    let mut configuration = ChangingConfiguration::new(configuration::consumers(CONSUMERS)?)?;
    let mut keys = 0;
    Ok(Box::new(move || {
        keys += 1;
        let key = configuration::key(CONSUMERS + keys, keys * 7_919 % CONSUMERS);
        assert!(key.is_ok_and(|key| configuration.write(key).is_ok()));
    }))
}
