//! Route expressions: what is valid compiles, and the index of the router never changes what matches.
//!
//! An input is an expression, a path, a host and the value of a header, separated by zeros.

#![no_main]

use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderMap, HeaderValue};
use tidegate_core::router::expression::compile::{ExpressionRule, compile};
use tidegate_core::router::expression::validate;
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_core::router::{RequestOrigin, RouteQuery, Router};
use tidegate_fuzz::files;
use uuid::Uuid;

struct Origin<'a> {
    query: &'a str,
}

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    let mut parts = text.split('\0');
    let [expression, target, host, header] = [(); 4].map(|()| parts.next().unwrap_or_default());
    if validate(expression, false).is_err() {
        let for_streams = validate(expression, true);
        assert!(for_streams.is_err() || validate(&format!(" {expression}\n"), true).is_ok(), "blanks matter");
        return;
    }

    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = format!("/{path}");
    let mut headers = HeaderMap::new();
    for value in header.split(',').filter_map(|value| HeaderValue::from_bytes(value.as_bytes()).ok()) {
        headers.append("x-a", value);
    }
    let origin = Origin { query };
    let request = RouteQuery {
        method: "GET",
        host,
        path: path.as_bytes(),
        headers: &headers,
        sni: Some(host),
        port: 443,
        origin: Some(&origin),
    };

    let is_match = matches(expression.to_owned(), &request).unwrap();
    // The index has no keys for a negation, so that is always evaluated.
    match matches(format!("!({expression})"), &request) {
        Ok(is_other) => assert_ne!(is_match, is_other, "{expression} and its negation agree on {request:?}"),
        Err(reason) => assert!(reason.contains("nested parentheses"), "{reason}"),
    }
}

fn matches(expression: String, request: &RouteQuery<'_>) -> Result<bool, String> {
    let rule = ExpressionRule { id: Uuid::nil(), expression, priority: 0, protocols: Vec::new() };
    let rule = compile(&rule).map_err(|error| error.reason)?;
    let router = Router::new(RouterFlavor::Expressions).with_changes(&[(0, Some(Arc::new(rule)))]);
    Ok(router.find(request).is_some())
}

/// Returns the literals of the unit tests that name a field.
fn first_inputs() -> Vec<Vec<u8>> {
    let source = String::from_utf8(files("crates/core/src/router/expression").concat()).unwrap();
    let raw = source.split("r#\"").filter_map(|rest| Some(rest.split_once("\"#")?.0));
    let literals = raw.chain(source.split('"')).filter(|text| !text.contains('\n'));
    let expressions = literals.filter(|text| ["http.", "net.", "tls."].iter().any(|field| text.contains(field)));
    expressions.map(|expression| [expression, "a/b?a=1", "a.x", "1,A"].join("\0").into_bytes()).collect()
}

impl RequestOrigin for Origin<'_> {
    fn is_https(&self) -> bool {
        true
    }

    fn source_address(&self) -> IpAddr {
        [10, 0, 0, 1].into()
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
