//! Describes an expression by ordinary match fields, so that it can be compared with other routes without a request.

use crate::router::condition::field::RequestField;
use crate::router::condition::{Predicate, ValueTest};
use crate::router::expression::{check, index_keys};
use crate::router::header::HeaderPattern;
use crate::router::host::NamePattern;
use crate::router::rule::RouteRule;

/// Returns a rule with the methods, hosts, paths and headers that a request needs to match `expression`. The expression
/// may demand more. `None` if it is invalid.
pub fn outline(expression: &str) -> Option<RouteRule> {
    let condition = check::check(expression, false).ok()?.condition;
    let host = |name: NamePattern| match name {
        NamePattern::Plain(name) => name.into_string(),
        NamePattern::Suffix(suffix) => format!("*{suffix}"),
        NamePattern::Prefix(prefix) => format!("{prefix}*"),
    };
    let text = |value: &HeaderPattern| match value {
        HeaderPattern::Text(text) => Some(String::from_utf8_lossy(text).into_owned()),
        HeaderPattern::Regex(_) => None,
    };
    let headers = index_keys::headers(&condition).into_iter();
    Some(RouteRule {
        methods: index_keys::methods(&condition),
        hosts: index_keys::hosts(&condition).into_iter().map(host).collect(),
        paths: index_keys::keys(&condition, &path).unwrap_or_default(),
        headers: headers.map(|it| (it.name.to_string(), it.values.iter().filter_map(text).collect())).collect(),
        ..RouteRule::default()
    })
}

/// Returns a comparison of the path as an element of a route's `paths`.
fn path(predicate: &Predicate) -> Option<String> {
    match (&predicate.field, &predicate.test) {
        _ if predicate.lower => None,
        (RequestField::Path, ValueTest::StartsWith(prefix)) => Some(prefix.to_string()),
        (RequestField::Path, ValueTest::Equal(path)) => Some(format!("~{}$", regex_syntax::escape(path))),
        (RequestField::Path, ValueTest::Matches { regex, .. }) => {
            let pattern = regex.as_str();
            Some(
                pattern
                    .strip_prefix('^')
                    .map_or_else(|| format!("~.*(?:{pattern})"), |anchored| format!("~{anchored}")),
            )
        }
        (RequestField::Segments { first: 0, .. }, ValueTest::Equal(segments) | ValueTest::StartsWith(segments)) => {
            Some(format!("/{segments}"))
        }
        _ => None,
    }
}
