//! Derives the keys by which the router finds an expression: values of which a matching request must have one.
//!
//! Keys can only narrow the search. The router evaluates the whole expression for each rule that it finds, so a missing
//! key costs time and never a match.

use crate::router::condition::Condition;
use crate::router::condition::Predicate;
use crate::router::condition::ValueTest;
use crate::router::condition::field::RequestField;
use crate::router::header::HeaderCondition;
use crate::router::header::HeaderPattern;
use crate::router::host::NamePattern;
use crate::router::literal::leading_literal;

/// Maximum number of keys of one type. An expression with more is not indexed by them.
const KEYS_MAX: usize = 64;
/// Maximum number of header names by which an expression is indexed.
const HEADERS_MAX: usize = 4;

/// Returns the host patterns of which a request must match one. Empty: any host.
pub(crate) fn hosts(condition: &Condition) -> Vec<NamePattern> {
    let keys = keys(condition, &|predicate| {
        if predicate.lower {
            return None;
        }
        let name = match (&predicate.field, &predicate.test) {
            (RequestField::Host, ValueTest::Equal(name)) => NamePattern::Plain(name.clone()),
            (RequestField::Host, ValueTest::EndsWith(suffix)) => NamePattern::Suffix(suffix.clone()),
            (RequestField::Host, ValueTest::StartsWith(prefix)) => NamePattern::Prefix(prefix.clone()),
            _ => return None,
        };
        name.is_indexed().then_some(name)
    });
    keys.unwrap_or_default()
}

/// Returns the prefixes of which the path of a request must have one. Empty: any path.
pub(crate) fn paths(condition: &Condition) -> Vec<Box<[u8]>> {
    let keys = keys(condition, &|predicate| {
        if predicate.lower {
            return None;
        }
        match (&predicate.field, &predicate.test) {
            (RequestField::Path, ValueTest::Equal(path) | ValueTest::StartsWith(path)) => Some(path.as_bytes().into()),
            (RequestField::Path, ValueTest::Matches { regex, .. }) => {
                Some(leading_literal(regex.as_str())).filter(|literal| !literal.is_empty()).map(Into::into)
            }
            (RequestField::Segments { first: 0, .. }, ValueTest::Equal(segments) | ValueTest::StartsWith(segments)) => {
                Some([b"/", segments.as_bytes()].concat().into())
            }
            _ => None,
        }
    });
    keys.unwrap_or_default()
}

/// Returns the methods of which a request must have one. Empty: any method.
pub(crate) fn methods(condition: &Condition) -> Vec<String> {
    let keys = keys(condition, &|predicate| match (&predicate.field, &predicate.test) {
        (RequestField::Method, ValueTest::Equal(method)) if !predicate.lower => Some(method.to_string()),
        _ => None,
    });
    keys.unwrap_or_default()
}

/// Returns the server names of which a request must have one. Empty: any server name, or none.
pub(crate) fn server_names(condition: &Condition) -> Vec<NamePattern> {
    let keys = keys(condition, &|predicate| match (&predicate.field, &predicate.test) {
        (RequestField::ServerName, ValueTest::Equal(name)) if !predicate.lower => {
            Some(NamePattern::Plain(name.clone()))
        }
        _ => None,
    });
    keys.unwrap_or_default()
}

/// Returns header names with values. A matching request has one of the values of each name, in lower or upper case.
pub(crate) fn headers(condition: &Condition) -> Vec<HeaderCondition> {
    let mut names = Vec::new();
    collect_headers(condition, &mut names);
    let by_name = names.into_iter().filter_map(|name| {
        let values = keys(condition, &|predicate| match (&predicate.field, &predicate.test) {
            (RequestField::Header(other), ValueTest::Equal(value))
                if *other == name && value.is_ascii() && !(predicate.lower && value.contains('k')) =>
            {
                // The index converts only ASCII letters to lower case, while `lower()` also converts the Kelvin sign to
                // `k`. No other character becomes an ASCII letter.
                Some(HeaderPattern::Text(value.to_ascii_lowercase().into_bytes().into()))
            }
            _ => None,
        })?;
        Some(HeaderCondition { name, values: values.into() })
    });
    by_name.collect()
}

/// Adds the names of the headers that the condition compares, up to `HEADERS_MAX`.
fn collect_headers(condition: &Condition, names: &mut Vec<http::HeaderName>) {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().for_each(|part| collect_headers(part, names)),
        Condition::Predicate(Predicate { field: RequestField::Header(name), .. })
            if names.len() < HEADERS_MAX && !names.contains(name) =>
        {
            names.push(name.clone());
        }
        Condition::Not(_) | Condition::Predicate(_) => {}
    }
}

/// Returns the keys of a condition: for `All` those of the part with the fewest keys, for `Any` those of all parts.
/// `None` if a request can match without having any of the keys. `key` returns the key of a predicate.
pub(super) fn keys<K>(condition: &Condition, key: &impl Fn(&Predicate) -> Option<K>) -> Option<Vec<K>> {
    match condition {
        Condition::All(parts) => parts.iter().filter_map(|part| keys(part, key)).min_by_key(Vec::len),
        Condition::Any(parts) => {
            let mut all = Vec::new();
            for part in parts {
                all.extend(keys(part, key)?);
                if all.len() > KEYS_MAX {
                    return None;
                }
            }
            Some(all)
        }
        Condition::Not(_) => None,
        Condition::Predicate(predicate) => Some(vec![key(predicate)?]),
    }
}
