//! Tests of route precedence, as tables.

use std::sync::Arc;

use http::HeaderMap;
use uuid::Uuid;

use crate::router::RouteMatch;
use crate::router::RouteQuery;
use crate::router::RouteRule;
use crate::router::Router;
use crate::router::compiled::compile;

/// Parses `METHOD,METHOD host,host /path,/path header,header sni,sni regex_priority`, with `-` for an empty field. Ids
/// are positions, so of equal priorities the later rule wins.
fn rule(at: usize, text: &str) -> RouteRule {
    let mut fields = text.split(' ').map(|field| {
        let values = field.split(',').filter(|value| *value != "-");
        values.map(str::to_owned).collect::<Vec<_>>()
    });
    let mut next = || fields.next().unwrap_or_default();
    RouteRule {
        id: Uuid::from_u128(at as u128 + 1),
        methods: next(),
        hosts: next(),
        paths: next(),
        headers: next().into_iter().map(|name| (name, vec!["1".to_owned()])).collect(),
        snis: next(),
        regex_priority: next().first().map_or(0, |priority| priority.parse().unwrap()),
    }
}

fn router(rules: &[&str]) -> Router {
    let rules = rules.iter().enumerate().map(|(at, text)| compile(&rule(at, text)).unwrap());
    Router::build(&rules.map(Arc::new).collect::<Vec<_>>())
}

/// Finds the route of `METHOD host /path`, sent without TLS and with the headers `x-a` and `x-b`.
fn find(router: &Router, request: &str) -> Option<RouteMatch> {
    let mut parts = request.split(' ');
    let mut headers = HeaderMap::new();
    headers.insert("x-a", "1".parse().unwrap());
    headers.insert("x-b", "1".parse().unwrap());
    router.find(&RouteQuery {
        method: parts.next().unwrap(),
        host: parts.next().unwrap(),
        path: parts.next().unwrap().as_bytes(),
        headers: &headers,
        sni: None,
        port: 80,
        origin: None,
    })
}

/// Checks that the first rule wins whatever the ids are, which decide only between equal priorities.
fn check(case: &str, request: &str, first: &str, second: &str) {
    assert_eq!(find(&router(&[first, second]), request).map(|found| found.rule), Some(0), "{case}");
    assert_eq!(find(&router(&[second, first]), request).map(|found| found.rule), Some(1), "{case}, ids swapped");
}

#[test]
fn the_first_rule_of_each_pair_has_precedence() {
    for (case, request, first, second) in [
        ("plain host, then anything", "GET h /very/long/prefix", "- h /", "- - /very/long/prefix"),
        ("plain host over more fields", "GET h /x", "- h -", "GET - /x"),
        ("more fields over length", "GET h /a/b", "GET - /a", "- - /a/b"),
        ("regex over more fields", "GET h /a", "- - ~/a", "GET - /a"),
        ("plain host over length under a wildcard", "GET a.x.com /longer", "- a.x.com /", "- *.x.com /longer"),
        ("regex over length", "GET h /x/y/z", "- - ~/x", "- - /x/y/z"),
        ("plain host over regex", "GET h /x", "- h -", "- - ~/x"),
        ("plain host over wildcard host", "GET a.x /", "- a.x -", "- *.x -"),
        ("a wildcard among the hosts makes none plain", "GET a.x /", "- - ~/", "- a.x,*.y /"),
        ("longer prefix", "GET h /a/b", "- - /a/b", "- - /a"),
        ("one more header", "GET h /a/b", "- - /a x-a,x-b", "- - /a/b x-a"),
        ("four fields over a plain host", "GET h.x /a", "GET *.x /a x-a", "- h.x /a x-a"),
        ("regex_priority", "GET h /a", "- - ~/a - - 2", "- - ~/.+ - - 1"),
        ("regex_priority does not help a prefix", "GET h /ab", "- - /ab", "- - /a - - 9"),
        ("each path of a route ranks for itself", "GET h /a/b", "- - /a/b", "- - /a,/a/b/c"),
    ] {
        check(case, request, first, second);
    }
}

#[test]
fn routes_that_do_not_match_are_skipped() {
    for (request, rules, expected) in [
        ("POST h /a/b", &["GET - /a", "- - /a/b"][..], Some(1)),
        ("GET h /a", &["POST h /a", "- - ~/ab", "- - /a"], Some(2)),
        ("GET h /a", &["- - /b"], None),
        ("GET other /", &["- h /"], None),
        ("GET h /A", &["- - /a"], None),
        ("get h /a", &["GET - /a"], None),
        ("PURGE h /a", &["GET,PURGE - /a"], Some(0)),
        ("GET h /", &[], None),
    ] {
        assert_eq!(find(&router(rules), request).map(|found| found.rule), expected, "{request} {rules:?}");
    }
}

#[test]
fn equal_priority_goes_to_the_greater_id() {
    for (request, tied) in [
        ("GET h /a", ["- - /a", "- - /a"]),
        ("GET a.x.b /", ["- *.b /", "- a.* /"]),
        ("GET b.a.x /", ["- *.a.x /", "- *.x /"]),
        ("GET h /abc", ["- - ~/abc", "- - ~/a"]),
        ("GET h /a", ["- - ~/a - - 1024", "- - ~/a"]),
    ] {
        for rules in [tied, [tied[1], tied[0]]] {
            assert_eq!(find(&router(&rules), request).map(|found| found.rule), Some(1), "{request} {rules:?}");
        }
    }
}

#[test]
fn a_match_has_the_path_and_the_matched_length() {
    for (request, rule, matched_len, path) in [
        ("GET h /a/b", "- h -", 0, None),
        ("GET h /apix", "- - /b,/api", 4, Some(1)),
        ("GET h /a/b", "- - /a/b,/b,/a", 4, Some(0)),
        ("GET h /v12/items/7", "- - ~/(?<v>v[0-9]+)/items", 10, Some(0)),
        ("GET h /ab", "- - ~/abc,~/a,~/ab", 2, Some(1)),
        ("GET h /x/b", "- - ~/a|/b", 2, Some(0)),
    ] {
        let found = find(&router(&[rule]), request);
        assert_eq!(found, Some(RouteMatch { rule: 0, matched_len, path }), "{request} {rule}");
    }
}

#[test]
fn captures_are_returned_if_the_regex_has_groups() {
    let router = router(&["- - ~/(?<version>v[0-9]+)(/x)?/items", "- - ~/plain", "- - /p"]);
    let path = "/v12/items/7";
    let found = find(&router, &format!("GET h {path}")).unwrap();
    let captures = router.captures(&found, path.as_bytes()).unwrap();
    assert_eq!(captures.by_name("version"), Some(&b"v12"[..]));
    assert_eq!((captures.names().count(), captures.by_number(2)), (2, None));
    for path in ["/plain", "/p"] {
        let found = find(&router, &format!("GET h {path}")).unwrap();
        assert!(router.captures(&found, path.as_bytes()).is_none(), "{path}");
    }
}

#[test]
fn a_long_path_does_not_bypass_an_expensive_regex() {
    let router = router(&["- - ~/a.*1[01]{100}", "- - /"]);
    let find = |digits: usize| find(&router, &format!("GET h /a{}", "1".repeat(digits))).map(|found| found.rule);
    assert_eq!(find(200), Some(0));
    assert_eq!(find(50), Some(1));
    assert_eq!(find(8_000), None, "the route `/` must not get requests that may belong to the other one");
}

#[test]
fn paths_with_look_around_have_captures_and_cannot_be_bypassed() {
    let router = router(&["- - ~/api/(?!public)(?<name>[a-z]+)(/x)?", "- - ~/b/(a|aa)+(?!a)b", "- - /"]);
    let found = find(&router, "GET h /api/orders/7").unwrap();
    assert_eq!(found, RouteMatch { rule: 0, matched_len: 11, path: Some(0) });
    let captures = router.captures(&found, b"/api/orders/7").unwrap();
    assert_eq!((captures.by_name("name"), captures.by_number(2)), (Some(&b"orders"[..]), None));
    assert_eq!(Vec::from_iter(captures.names()), [Some("name"), None]);
    assert_eq!(find(&router, "GET h /api/public").map(|found| found.rule), Some(2));
    assert_eq!(find(&router, &format!("GET h /b/{}", "a".repeat(60))), None);
}
