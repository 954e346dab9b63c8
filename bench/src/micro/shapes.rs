//! Measures the time to find a route and to build a router, by kind and number of routes.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use http::HeaderMap;
use http::HeaderValue;
use tidegate_bench::BenchResult;
use tidegate_core::router::RouteQuery;
use tidegate_core::router::RouteRule;
use tidegate_core::router::Router;
use tidegate_core::router::compiled::compile;
use tidegate_core::router::expression;
use tidegate_core::router::expression::compile::ExpressionRule;
use tidegate_core::router::flavor::RouterFlavor;
use uuid::Uuid;

const REQUESTS: usize = 20_000;
const ROUNDS: usize = 20;

/// A kind of route that can be created in any number; `rule` receives the route's number.
struct Shape {
    name: &'static str,
    rule: fn(usize) -> RouteRule,
}

const SHAPES: &[Shape] = &[
    Shape { name: "hosts", rule: |n| RouteRule { hosts: vec![host(n)], ..RouteRule::default() } },
    Shape { name: "prefixes", rule: |n| RouteRule { paths: vec![prefix(n)], ..RouteRule::default() } },
    Shape {
        name: "hosts, methods, prefixes",
        rule: |n| RouteRule {
            hosts: vec![host(n / 8)],
            methods: vec!["GET".to_owned()],
            paths: vec![prefix(n)],
            ..RouteRule::default()
        },
    },
    Shape {
        name: "wildcard hosts",
        rule: |n| RouteRule {
            hosts: vec![format!("*.{}", host(n))],
            paths: vec!["/".to_owned()],
            ..RouteRule::default()
        },
    },
    Shape {
        name: "regexes",
        rule: |n| RouteRule { paths: vec![format!("~{}/(?<item>[0-9]+)$", prefix(n))], ..RouteRule::default() },
    },
    Shape {
        name: "headers on one path",
        rule: |n| RouteRule {
            paths: vec!["/".to_owned()],
            headers: vec![("x-tenant".to_owned(), vec![n.to_string()])],
            ..RouteRule::default()
        },
    },
    Shape {
        name: "server names on one path",
        rule: |n| RouteRule { paths: vec!["/".to_owned()], snis: vec![host(n)], ..RouteRule::default() },
    },
];

fn host(n: usize) -> String {
    format!("shop{n}.example.com")
}

fn prefix(n: usize) -> String {
    format!("/tenant-{n}/api")
}

/// Prints the times for each shape with few and with many routes.
pub fn measure() -> BenchResult<()> {
    for Shape { name, rule } in SHAPES {
        for routes in [10, 10_000, 100_000] {
            let rules: Vec<RouteRule> =
                (0..routes).map(|n| RouteRule { id: Uuid::from_u128(n as u128), ..rule(n) }).collect();
            let start = Instant::now();
            let compiled: Result<Vec<_>, _> = rules.iter().map(|rule| compile(rule).map(Arc::new)).collect();
            let compiled = compiled.map_err(|uncompiled| uncompiled.reason)?;
            let compiling = start.elapsed();
            let start = Instant::now();
            let router = Router::build(&compiled);
            let building = start.elapsed();
            let find_ns = find_ns(&router, &rules);
            println!(
                "{name:26} {routes:7} routes: compile {compiling:9.1?} build {building:9.1?} find {find_ns:6.0} ns"
            );
            let mut expressions = Vec::new();
            for (at, rule) in rules.iter().enumerate() {
                let compiled = expression::compile::compile(&as_expression(rule));
                expressions.push((at, Some(Arc::new(compiled.map_err(|uncompiled| uncompiled.reason)?))));
            }
            let router = Router::new(RouterFlavor::Expressions).with_changes(&expressions);
            println!("{name:26} {routes:7} expressions: find {:6.0} ns", self::find_ns(&router, &rules));
        }
    }
    Ok(())
}

/// Returns an expression that matches the same requests as the rule.
fn as_expression(rule: &RouteRule) -> ExpressionRule {
    let any = |values: &[String], one: &dyn Fn(&str) -> String| {
        let all: Vec<String> = values.iter().map(|value| one(value)).collect();
        (!all.is_empty()).then(|| format!("({})", all.join(" || ")))
    };
    let headers = rule.headers.iter().map(|(name, values)| {
        let name = name.replace('-', "_");
        any(values, &|value| format!(r#"http.headers.{name} == "{value}""#))
    });
    let parts = [
        any(&rule.methods, &|method| format!(r#"http.method == "{method}""#)),
        any(&rule.hosts, &|host| match host.strip_prefix('*') {
            Some(suffix) => format!(r#"http.host =^ "{suffix}""#),
            None => format!(r#"http.host == "{host}""#),
        }),
        any(&rule.paths, &|path| match path.strip_prefix('~') {
            Some(regex) => format!(r##"http.path ~ r#"^{regex}"#"##),
            None => format!(r#"http.path ^= "{path}""#),
        }),
        any(&rule.snis, &|name| format!(r#"tls.sni == "{name}""#)),
    ];
    let parts: Vec<String> = parts.into_iter().chain(headers).flatten().collect();
    ExpressionRule { id: rule.id, expression: parts.join(" && "), priority: 0, protocols: Vec::new() }
}

/// A request that matches one route.
struct Request {
    host: String,
    path: String,
    headers: HeaderMap,
    sni: String,
}

impl Request {
    fn of(rule: &RouteRule, n: usize) -> Request {
        let mut headers = HeaderMap::new();
        headers.insert("accept", HeaderValue::from_static("*/*"));
        headers.insert("user-agent", HeaderValue::from_static("measure"));
        headers.insert("x-tenant", n.into());
        Request {
            host: rule.hosts.first().map_or_else(|| "any.test".to_owned(), |host| host.replace('*', "a")),
            path: format!("{}/{n}", prefix(n)),
            headers,
            sni: rule.snis.first().cloned().unwrap_or_default(),
        }
    }

    fn query(&self) -> RouteQuery<'_> {
        let Request { host, path, headers, sni } = self;
        RouteQuery { method: "GET", host, path: path.as_bytes(), headers, sni: Some(sni), port: 80, origin: None }
    }
}

/// Returns the time per search in ns, of the fastest of several rounds. The requests are created before the
/// measurement.
fn find_ns(router: &Router, rules: &[RouteRule]) -> f64 {
    let numbers = (0..REQUESTS).map(|step| step * 7_919 % rules.len());
    let requests: Vec<Request> = numbers.map(|n| Request::of(&rules[n], n)).collect();
    let rounds = (0..ROUNDS).map(|_| {
        let start = Instant::now();
        for request in &requests {
            assert!(black_box(router.find(&black_box(request).query())).is_some());
        }
        start.elapsed().as_secs_f64()
    });
    rounds.fold(f64::INFINITY, f64::min) * 1e9 / REQUESTS as f64
}
