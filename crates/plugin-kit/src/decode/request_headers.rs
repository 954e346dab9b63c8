//! Reads request headers as services do, and makes a service read the value that a plugin has judged.
//!
//! A service can read another value than the first one of a name in three ways: it takes a later line, it treats `_` in
//! names as `-`, as CGI and WSGI do, or it gets no value because the client lists the name in `Connection`.

use http::header::{CONNECTION, COOKIE, EXPECT, HOST, HeaderName, HeaderValue};
use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::fields::members;
use tidegate_core::http1::header_name::{bloom_bit, is_same_name};
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::Exchange;

use crate::decode::header_config::is_changeable;
use crate::identity::{lines_of_plugins, remove_received};

/// The request headers with the id, the time or the trace of a request. Cache keys leave them out.
///
/// Not `baggage` or `x-azure-fdid`: the first can name a user or a tenant, and servers admit requests by the second.
const PER_REQUEST: &[&str] = &[
    "b3",
    "cf-ray",
    "fly-request-id",
    "fly-traceparent",
    "fly-tracestate",
    "kong-request-id",
    "postman-token",
    "sentry-trace",
    "traceparent",
    "tracestate",
    "uber-trace-id",
    "x-amz-cf-id",
    "x-amz-date",
    "x-amzn-trace-id",
    "x-azure-ref",
    "x-cloud-trace-context",
    "x-correlation-id",
    "x-kong-request-id",
    "x-request-id",
    "x-request-start",
];
const PER_REQUEST_PREFIXES: &[&str] = &["ot-tracer-", "x-b3-", "x-datadog-", "x-ratelimit-remaining-"];

/// Whether a request header has another value in each request, whoever sends it.
pub fn is_per_request(name: &HeaderName) -> bool {
    PER_REQUEST.contains(&name.as_str()) || PER_REQUEST_PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix))
}

/// Returns the values of a header with the edits of plugins, followed by those of its `other_spellings`.
pub fn spelled_values<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> impl Iterator<Item = &'e [u8]> {
    exchange.header_bytes(name).chain(other_spellings(exchange, name).map(|line| line.value))
}

/// Returns the client's headers that are forwarded, and whose names differ from `name` by `_` and `-`.
pub fn other_spellings<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> impl Iterator<Item = FieldLine<'e>> {
    received_lines(exchange, name).filter(|line| !line.name.eq_ignore_ascii_case(name.as_str().as_bytes()))
}

/// Whether the client lists a header in `Connection`, so that its own values are not forwarded.
pub fn is_hop_by_hop(exchange: &Exchange<'_>, name: &HeaderName) -> bool {
    let connection = CONNECTION;
    let mut listed = exchange.request.fields().values(&connection).flat_map(members);
    listed.any(|listed| is_same_name(listed, name.as_ref()))
}

/// Forwards exactly one of the client's values of a header: the first of `spelled_values`.
pub fn forward_only_first(exchange: &mut Exchange<'_>, name: &HeaderName) {
    let count = received_lines(exchange, name).count();
    let is_ambiguous = count > 1 || (count == 1 && is_hop_by_hop(exchange, name));
    // The proxy never forwards these headers as received.
    if !is_ambiguous || !is_changeable(name) || [HOST, EXPECT].contains(name) || *name == "proxy" {
        return;
    }
    let owned = |line: FieldLine<'_>| {
        let spelled = SpelledName::new(HeaderName::from_bytes(line.name).ok()?, line.name);
        Some((spelled, HeaderValue::from_bytes(line.value).ok()?))
    };
    let mut lines: Vec<_> = received_lines(exchange, name).filter_map(owned).collect();
    lines.sort_by_key(|(spelling, _)| spelling.header() != name);
    let edits = &mut exchange.request_edits.headers;
    let Some((kept, value)) = lines.first() else { return };
    let appended = lines_of_plugins(edits, kept);
    lines.iter().for_each(|(spelling, _)| remove_received(edits, spelling));
    edits.set_trusted_spelled(kept, Some(value.clone()));
    for (name, value) in appended {
        edits.append_spelled(name, value);
    }
}

/// Removes a header and its `other_spellings`.
pub fn remove_all_spellings(exchange: &mut Exchange<'_>, name: &HeaderName) {
    let others: Vec<_> =
        other_spellings(exchange, name).filter_map(|line| HeaderName::from_bytes(line.name).ok()).collect();
    others.iter().chain([name]).for_each(|name| exchange.request_edits.headers.remove(name));
}

/// Returns the value of the first cookie with this name, with the edits of plugins. As in nginx, case does not matter in
/// the name.
pub fn first_cookie<'e>(exchange: &'e Exchange<'_>, name: &str) -> Option<&'e [u8]> {
    cookies(exchange).find_map(|cookie| value_if_named(cookie, name))
}

/// Removes the cookies of this name whose value is not `kept`. Browsers send several if their paths or domains differ.
pub fn remove_other_cookies(exchange: &mut Exchange<'_>, name: &str, kept: &[u8]) {
    remove_cookies(exchange, |cookie| {
        value_if_named(cookie, name).is_some_and(|value| !value.is_empty() && value != kept)
    });
}

/// Removes the cookies with one of these names from the request for the upstream.
pub fn remove_named_cookies(exchange: &mut Exchange<'_>, names: &[String]) {
    remove_cookies(exchange, |cookie| {
        let found = cookie.split(|byte| *byte == b'=').next().unwrap_or_default();
        names.iter().any(|name| found.eq_ignore_ascii_case(name.as_bytes()))
    });
}

fn remove_cookies(exchange: &mut Exchange<'_>, is_removed: impl Fn(&[u8]) -> bool) {
    if !cookies(exchange).any(&is_removed) {
        return;
    }
    let rest: Vec<_> = cookies(exchange).filter(|cookie| !cookie.is_empty() && !is_removed(cookie)).collect();
    match HeaderValue::from_bytes(&rest.join(&b"; "[..])).ok().filter(|rest| !rest.is_empty()) {
        Some(rest) => exchange.request_edits.headers.set(&COOKIE, rest),
        None => exchange.request_edits.headers.remove(&COOKIE),
    }
}

/// Returns the cookies in the form `NAME=VALUE`, with the edits of plugins.
pub fn cookies<'e>(exchange: &'e Exchange<'_>) -> impl Iterator<Item = &'e [u8]> {
    static NAME: HeaderName = COOKIE;
    exchange.header_bytes(&NAME).flat_map(|line| line.split(|byte| *byte == b';')).map(<[u8]>::trim_ascii)
}

fn value_if_named<'c>(cookie: &'c [u8], name: &str) -> Option<&'c [u8]> {
    let (found, rest) = cookie.split_at_checked(name.len())?;
    rest.trim_ascii_start().strip_prefix(b"=").filter(|_| found.eq_ignore_ascii_case(name.as_bytes()))
}

/// Returns the client's headers of this name in all spellings, unless a plugin has replaced or removed them.
fn received_lines<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> impl Iterator<Item = FieldLine<'e>> {
    let edits = &exchange.request_edits.headers;
    let bit = bloom_bit(name.as_str().as_bytes());
    let lines = exchange.request.fields().lines();
    lines.filter(move |line| {
        line.bloom_bit == bit && is_same_name(line.name, name.as_ref()) && !edits.replaces_spelled(line.name, bit)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::testing::ExchangeFixture;

    #[test]
    fn only_the_value_that_is_judged_is_forwarded() {
        let check = |name: &'static str, sent: &[(&'static str, &str)], expected: &[(&str, &str)]| {
            let name = HeaderName::from_static(name);
            let mut fixture =
                sent.iter().fold(ExchangeFixture::get("/"), |all, (name, value)| all.with_header(name, value));
            let mut exchange = fixture.exchange();
            assert_eq!(spelled_values(&exchange, &name).next(), Some(expected[0].1.as_bytes()), "{sent:?}");
            forward_only_first(&mut exchange, &name);
            let headers = exchange.headers();
            let left: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.to_str().unwrap())).collect();
            assert_eq!(left, expected);
        };
        check("x-a", &[("x-a", "1"), ("x-a", "2")], &[("x-a", "1")]);
        check("x-a", &[("x_a", "1"), ("x-a", "2")], &[("x-a", "2")]);
        check("x-a", &[("x_a", "1"), ("x_a", "2")], &[("x_a", "1")]);
        check("x_a", &[("x-a", "1"), ("x_a", "2")], &[("x_a", "2")]);
        check("x_a", &[("x-a", "1")], &[("x-a", "1")]);
    }

    #[test]
    fn a_judged_header_is_forwarded_although_connection_lists_it() {
        let fixture = ExchangeFixture::get("/").with_header("connection", "X-A, Host");
        let mut fixture = fixture.with_header("x-a", "1").with_header("host", "h");
        let name = HeaderName::from_static("x-a");
        fixture.request_edits.headers.append(&name, HeaderValue::from_static("2"));
        [name, HOST].iter().for_each(|name| forward_only_first(&mut fixture.exchange(), name));
        let set = fixture.request_edits.headers.lines().map(|(name, value)| (name.as_str(), value.to_str().unwrap()));
        assert_eq!(set.collect::<Vec<_>>(), [("x-a", "1"), ("x-a", "2")]);
    }
}
