//! Compares the router with a plain evaluation of the syntax tree, on random expressions and requests. Only for tests.
//!
//! The plain evaluation tries every expression in the order of priority. It shares the parser with the router, and no
//! code for types, fields or the index.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use http::HeaderName;
use http::HeaderValue;
use proptest::prelude::*;
use proptest::sample::select;
use regex::Regex;
use uuid::Uuid;

use crate::router::RequestOrigin;
use crate::router::RouteMatch;
use crate::router::RouteQuery;
use crate::router::Router;
use crate::router::expression::compile::ExpressionRule;
use crate::router::expression::compile::compile;
use crate::router::expression::syntax::Comparison;
use crate::router::expression::syntax::Operator;
use crate::router::expression::syntax::SyntaxLiteral;
use crate::router::expression::syntax::SyntaxNode;
use crate::router::expression::syntax::parse;
use crate::router::flavor::RouterFlavor;

/// A request whose parts a [`RouteQuery`] can borrow.
#[derive(Clone, Debug)]
struct PlainRequest {
    method: &'static str,
    host: &'static str,
    path: String,
    headers: Vec<(&'static str, &'static str)>,
    sni: Option<&'static str>,
    https: bool,
    source: &'static str,
    query: &'static str,
}

impl RequestOrigin for PlainRequest {
    fn is_https(&self) -> bool {
        self.https
    }

    fn source_address(&self) -> IpAddr {
        self.source.parse().unwrap()
    }

    fn source_port(&self) -> u16 {
        4000
    }

    fn destination_address(&self) -> Option<IpAddr> {
        None
    }

    fn query_string(&self) -> &[u8] {
        self.query.as_bytes()
    }
}

/// Returns the values of a text field.
fn texts(request: &PlainRequest, field: &str) -> Vec<String> {
    let segments: Vec<&str> = request.path.trim_matches('/').split('/').collect();
    let present = |text: &str| if text.is_empty() { Vec::new() } else { vec![text.to_owned()] };
    match field {
        "http.host" => {
            present(request.host.split(':').next().unwrap()).iter().map(|host| host.to_lowercase()).collect()
        }
        "http.path" => vec![request.path.clone()],
        "http.method" => vec![request.method.to_owned()],
        "tls.sni" => present(request.sni.unwrap_or_default()),
        "net.protocol" => vec![if request.https { "https" } else { "http" }.to_owned()],
        "http.path.segments.0" => present(segments[0]),
        "http.path.segments.0_1" if segments.len() > 1 => present(&segments[..2].join("/")),
        "http.path.segments.0_1" => Vec::new(),
        "http.headers.x_a" => {
            let lines = request.headers.iter().filter(|(name, _)| name.replace('_', "-") == "x-a");
            lines.map(|(_, value)| (*value).to_owned()).collect()
        }
        "http.queries.q" => {
            let arguments = request.query.split('&').map(|argument| argument.split_once('=').unwrap_or((argument, "")));
            arguments.filter(|(name, _)| *name == "q").map(|(_, value)| value.replace("%41", "A")).collect()
        }
        other => panic!("{other}"),
    }
}

fn number(request: &PlainRequest, field: &str) -> i64 {
    match field {
        "http.path.segments.len" => request.path.split('/').filter(|segment| !segment.is_empty()).count() as i64,
        "net.dst.port" => request.host.split_once(':').map_or(80, |(_, port)| port.parse().unwrap()),
        "net.src.port" => 4000,
        other => panic!("{other}"),
    }
}

/// Returns the length of the first part of `value` that a regular expression matches.
fn matched_part(regex: &str, value: &str) -> Option<usize> {
    let regex = Regex::new(regex).unwrap();
    regex.find(value).map(|found| found.len())
}

fn comparison_holds(request: &PlainRequest, comparison: &Comparison, matched_len: &mut usize) -> bool {
    let has = |function: &str| comparison.functions.iter().any(|name| name == function);
    let field = comparison.field.as_str();
    let text = match &comparison.literal {
        SyntaxLiteral::Text(text) => text,
        SyntaxLiteral::Number(literal) => {
            let value = number(request, field);
            return match comparison.operator {
                Operator::Equal => value == *literal,
                Operator::NotEqual => value != *literal,
                Operator::Greater => value > *literal,
                Operator::GreaterOrEqual => value >= *literal,
                Operator::Less => value < *literal,
                Operator::LessOrEqual => value <= *literal,
                other => panic!("{other:?}"),
            };
        }
        SyntaxLiteral::Address(literal) => {
            return (request.source_address() == *literal) == (comparison.operator == Operator::Equal);
        }
        SyntaxLiteral::Network(literal) => {
            return literal.contains(&request.source_address()) == (comparison.operator == Operator::In);
        }
    };
    let mut accepts = |value: &String| {
        let value = if has("lower") { value.to_lowercase() } else { value.clone() };
        let part = match comparison.operator {
            Operator::Equal => (value == *text).then_some(text.len()),
            Operator::NotEqual => return value != *text,
            Operator::EndsWith => return value.ends_with(text),
            Operator::Contains => return value.contains(text),
            Operator::StartsWith => value.starts_with(text).then_some(text.len()),
            Operator::Matches => matched_part(text, &value),
            other => panic!("{other:?}"),
        };
        if field == "http.path" {
            *matched_len = part.unwrap_or(*matched_len);
        }
        part.is_some()
    };
    let values = texts(request, field);
    let accepted = values.iter().filter(|value| accepts(value)).count();
    accepted > 0 && (has("any") || accepted == values.len())
}

fn holds(request: &PlainRequest, node: &SyntaxNode, matched_len: &mut usize) -> bool {
    match node {
        SyntaxNode::And(nodes) => nodes.iter().all(|node| holds(request, node, matched_len)),
        SyntaxNode::Or(nodes) => nodes.iter().any(|node| holds(request, node, matched_len)),
        SyntaxNode::Not(node) => !holds(request, node, matched_len),
        SyntaxNode::Comparison(comparison) => comparison_holds(request, comparison, matched_len),
    }
}

/// Returns the position of the first rule that matches, and the matched length of the path.
fn find(rules: &[ExpressionRule], request: &PlainRequest) -> Option<(usize, usize)> {
    let mut order: Vec<usize> = (0..rules.len()).collect();
    order.sort_by_key(|&at| std::cmp::Reverse((rules[at].priority, rules[at].id)));
    order.into_iter().find_map(|at| {
        let mut matched_len = 0;
        let protocol = match rules[at].protocols[0].as_str() {
            "http" if rules[at].protocols.len() == 1 => !request.https,
            "grpcs" => request.https,
            _ => true,
        };
        let matches = holds(request, &parse(&rules[at].expression).unwrap(), &mut matched_len);
        (matches && protocol).then_some((at, matched_len))
    })
}

const COMPARISONS: &[&str] = &[
    r#"http.host == "a.x""#,
    r#"http.host == "b.a.x""#,
    r#"http.host == "A.x""#,
    r#"http.host =^ ".x""#,
    r#"http.host =^ "x""#,
    r#"http.host ^= "a.""#,
    r#"http.host != "a.x""#,
    r#"http.path == "/a""#,
    r#"http.path == "/a/b""#,
    r#"http.path ^= "/""#,
    r#"http.path ^= "/a""#,
    r#"http.path ^= "/b/""#,
    r#"http.path ~ "^/a(/b)?$""#,
    r##"http.path ~ r#"/b"#"##,
    r#"http.path =^ "b""#,
    r#"http.path contains "/b""#,
    r#"lower(http.path) ^= "/a""#,
    r#"http.path.segments.0 == "a""#,
    r#"http.path.segments.0_1 == "a/b""#,
    r#"http.path.segments.0 ^= "a""#,
    "http.path.segments.len == 2",
    "http.path.segments.len < 2",
    r#"http.method == "GET""#,
    r#"http.method == "PURGE""#,
    r#"http.method != "GET""#,
    r#"http.headers.x_a == "1""#,
    r#"any(http.headers.x_a) == "1""#,
    r#"any(lower(http.headers.x_a)) == "two""#,
    r#"lower(http.headers.x_a) != "two""#,
    r#"any(http.headers.x_a) ~ "^T""#,
    r#"http.queries.q == "A""#,
    r#"any(http.queries.q) == """#,
    r#"tls.sni == "a.x""#,
    r#"tls.sni =^ ".x""#,
    r#"net.protocol == "https""#,
    "net.dst.port == 80",
    "net.dst.port > 80",
    "net.src.port == 4000",
    "net.src.ip == 10.0.0.1",
    "net.src.ip in 10.0.0.0/8",
    "net.src.ip not in 10.0.0.0/8",
];

fn expression() -> impl Strategy<Value = String> {
    let comparison = select(COMPARISONS).prop_map(str::to_owned);
    comparison.prop_recursive(3, 10, 3, |inner| {
        prop_oneof![
            4 => prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join(" && "))),
            4 => prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join(" || "))),
            1 => prop::collection::vec(inner.clone(), 3..4)
                .prop_map(|parts| format!("({} || {} && {})", parts[0], parts[1], parts[2])),
            1 => inner.prop_map(|part| format!("!({part})")),
        ]
    })
}

/// Protocols of a rule. Most rules accept both HTTP and HTTPS.
const PROTOCOLS: &[&[&str]] = &[&["http", "https"], &["http", "https"], &["http"], &["https"], &["grpcs"]];

fn expression_rule() -> impl Strategy<Value = ExpressionRule> {
    let protocols = select(PROTOCOLS);
    (any::<u128>(), expression(), 0..3_u64, protocols).prop_map(|(id, expression, priority, protocols)| {
        let protocols = protocols.iter().map(|name| (*name).to_owned()).collect();
        ExpressionRule { id: Uuid::from_u128(id), expression, priority, protocols }
    })
}

fn request() -> impl Strategy<Value = PlainRequest> {
    let line = (select(&["x-a", "x_a", "x-b"][..]), select(&["1", "Two", "two", "3"][..]));
    (
        select(&["GET", "POST", "PURGE"][..]),
        select(&["", "a.x", "A.X", "b.a.x", "a.y:81", "x"][..]),
        "(/(a|b|ab|A)){0,3}/?",
        prop::collection::vec(line, 0..3),
        select(&[None, Some(""), Some("a.x"), Some("b.y")][..]),
        any::<bool>(),
        select(&["10.0.0.1", "10.2.0.1", "::1"][..]),
        select(&["", "q=%41", "q", "r=1&q=A&q=b"][..]),
    )
        .prop_map(|(method, host, path, headers, sni, https, source, query)| PlainRequest {
            method,
            host,
            path: if path.is_empty() { "/".to_owned() } else { path },
            headers,
            sni,
            https,
            source,
            query,
        })
}

fn query_router(router: &Router, request: &PlainRequest) -> Option<RouteMatch> {
    let mut headers = HeaderMap::new();
    for (name, value) in &request.headers {
        headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    router.find(&RouteQuery {
        method: request.method,
        host: request.host,
        path: request.path.as_bytes(),
        headers: &headers,
        sni: request.sni,
        port: 80,
        origin: Some(request),
    })
}

fn router(rules: &[ExpressionRule]) -> Router {
    let compiled = rules.iter().enumerate().map(|(at, rule)| (at, Some(Arc::new(compile(rule).unwrap()))));
    Router::new(RouterFlavor::Expressions).with_changes(&compiled.collect::<Vec<_>>())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_router_agrees_with_the_syntax_tree(
        rules in prop::collection::vec(expression_rule(), 1..32),
        requests in prop::collection::vec(request(), 24),
    ) {
        let router = router(&rules);
        for request in &requests {
            let found = query_router(&router, request).map(|found| (found.rule, found.matched_len));
            prop_assert_eq!(found, find(&rules, request), "{:?}\nof {:#?}", request, rules);
        }
    }
}

fn rule_of(expression: &str) -> ExpressionRule {
    let protocols = vec!["http".to_owned(), "https".to_owned()];
    ExpressionRule { id: Uuid::from_u128(1), expression: expression.to_owned(), priority: 0, protocols }
}

fn get(path: &str) -> PlainRequest {
    PlainRequest {
        method: "GET",
        host: "a.x",
        path: path.to_owned(),
        headers: Vec::new(),
        sni: None,
        https: false,
        source: "10.0.0.1",
        query: "",
    }
}

#[test]
fn captures_come_from_the_regex_that_matched_the_path() {
    let router = router(&[rule_of(r#"http.path ~ "^/x(.*)" || http.path ~ "^/(?<version>v[0-9]+)/""#)]);
    let path = "/v12/items";
    let found = query_router(&router, &get(path)).unwrap();
    assert_eq!(found, RouteMatch { rule: 0, matched_len: 5, path: Some(1) });
    let captures = router.captures(&found, path.as_bytes()).unwrap();
    assert_eq!((captures.by_name("version"), captures.by_number(1)), (Some(&b"v12"[..]), Some(&b"v12"[..])));
    assert_eq!((captures.by_name("other"), captures.by_number(2)), (None, None));
    assert_eq!(captures.by_number(0), Some(&b"/v12/"[..]));
    assert_eq!(captures.names().collect::<Vec<_>>(), [Some("version")]);
}

#[test]
fn an_equal_path_is_the_matched_part() {
    for (expression, matched_len, path) in [
        (r#"http.path == "/api/""#, 5, None),
        (r#"lower(http.path) == "/api/""#, 5, None),
        (r#"http.method == "GET" && http.path == "/api/""#, 5, None),
        (r#"http.path == "/other" || http.path == "/api/""#, 5, None),
        (r#"http.path ^= "/a" && http.path == "/api/""#, 5, None),
        (r#"http.path ~ "^/(a)" && http.path == "/api/""#, 5, Some(0)),
        (r#"http.path ~ "^/(a)" && http.path ^= "/ap""#, 3, Some(0)),
        (r#"http.path != "/other""#, 0, None),
        (r#"http.path.segments.0 == "api""#, 0, None),
    ] {
        let found = query_router(&router(&[rule_of(expression)]), &get("/api/"));
        assert_eq!(found, Some(RouteMatch { rule: 0, matched_len, path }), "{expression}");
    }
}

#[test]
fn expressions_come_before_ordinary_rules() {
    let ordinary = crate::router::RouteRule {
        id: Uuid::from_u128(9),
        methods: vec!["GET".to_owned()],
        hosts: vec!["a.x".to_owned()],
        paths: vec!["~/a".to_owned()],
        headers: vec![("x-a".to_owned(), vec!["1".to_owned()])],
        ..Default::default()
    };
    let ordinary = Arc::new(crate::router::compiled::compile(&ordinary).unwrap());
    let rules = router(&[rule_of(r#"http.path ^= "/a/b""#)]).with_changes(&[(1, Some(ordinary))]);
    let find = |path: &str| {
        let request = PlainRequest { headers: vec![("x-a", "1")], ..get(path) };
        query_router(&rules, &request).map(|found| found.rule)
    };
    assert_eq!((find("/a/b"), find("/a"), find("/b")), (Some(0), Some(1), None));
}
