//! Conditions on requests that the ordinary match fields do not express, and their evaluation.
//!
//! No step allocates, except `lower()` of a value that is not ASCII or longer than 512 bytes, and query arguments that
//! have to be decoded.

pub(crate) mod field;

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use tidegate_entity::syntax::bounded_regex::BoundedRegex;
use tidegate_entity::syntax::bounded_regex::SearchBudget;

use crate::router::condition::field::RequestField;
use crate::router::header;
use crate::router::rule::PathHit;
use crate::router::rule::RouteQuery;

/// A condition on requests.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    All(Box<[Condition]>),
    Any(Box<[Condition]>),
    Not(Box<Condition>),
    Predicate(Predicate),
}

/// A condition on one field. It is false if the request does not have the field.
#[derive(Clone, Debug)]
pub(crate) struct Predicate {
    pub field: RequestField,
    /// Whether one of several values is enough. Otherwise all have to pass the test.
    pub any: bool,
    /// Whether the test gets the value in lower case.
    pub lower: bool,
    pub test: ValueTest,
}

/// A test of one value: a text, a number or an IP address, depending on the field.
#[derive(Clone, Debug)]
pub(crate) enum ValueTest {
    Equal(Box<str>),
    NotEqual(Box<str>),
    StartsWith(Box<str>),
    EndsWith(Box<str>),
    Contains(Box<str>),
    Matches {
        regex: BoundedRegex,
        /// Number of the regular expression in its route, from 0.
        number: usize,
    },
    Number {
        /// Results of comparing the value with `number` that pass the test.
        accepted: &'static [Ordering],
        number: i64,
    },
    Address {
        /// Whether the value must equal `address`; otherwise it must differ.
        equal: bool,
        address: IpAddr,
    },
    Network {
        /// Whether the value must be in `network`; otherwise it must be outside.
        inside: bool,
        network: IpNet,
    },
}

/// The request that a condition is evaluated for, with the name and the port of its host.
#[derive(Clone, Copy)]
pub(crate) struct EvaluatedRequest<'q> {
    pub query: &'q RouteQuery<'q>,
    pub host: &'q str,
    /// The port in the Host header, or else the listening port.
    pub port: u32,
    pub budget: &'q SearchBudget,
}

impl Condition {
    /// Returns the match of the last predicate on the path that was true, or `None` if the condition is false.
    pub(crate) fn find(&self, subject: EvaluatedRequest<'_>) -> Option<PathHit> {
        let mut hit = PathHit { path: None, len: 0 };
        self.holds(subject, &mut hit).then_some(hit)
    }

    /// Whether the condition is true. Sets `hit` for each true predicate on the path, as Kong does, also if the part of
    /// the expression around it is false.
    fn holds(&self, subject: EvaluatedRequest<'_>, hit: &mut PathHit) -> bool {
        match self {
            Condition::All(parts) => parts.iter().all(|part| part.holds(subject, hit)),
            Condition::Any(parts) => parts.iter().any(|part| part.holds(subject, hit)),
            Condition::Not(part) => !part.holds(subject, hit),
            Condition::Predicate(predicate) => predicate.holds(subject, hit),
        }
    }
}

impl Predicate {
    fn holds(&self, EvaluatedRequest { query, host, port, budget }: EvaluatedRequest<'_>, hit: &mut PathHit) -> bool {
        let origin = query.origin;
        let text = |value: &[u8]| self.accepts(value, budget, &mut PathHit { path: None, len: 0 });
        match &self.field {
            RequestField::Path => self.accepts(query.path, budget, hit),
            RequestField::Host => !host.is_empty() && text(host.as_bytes()),
            RequestField::Method => text(query.method.as_bytes()),
            RequestField::ServerName => query.sni.is_some_and(|name| !name.is_empty() && text(name.as_bytes())),
            RequestField::Protocol => origin.is_some_and(|origin| text(origin.protocol().as_bytes())),
            RequestField::Segments { first, last } => segments(query.path, *first, *last).is_some_and(text),
            RequestField::Header(name) => self.quantify(budget, |visit| {
                header::any_line(query.header_map(), name, |line| {
                    visit(line);
                    false
                });
            }),
            RequestField::QueryArgument(name) => self.quantify(budget, |visit| {
                let arguments = form_urlencoded::parse(origin.map_or(&b""[..], |origin| origin.query_string()));
                let values = arguments.filter(|(other, _)| **other == **name);
                values.for_each(|(_, value)| visit(value.as_bytes()));
            }),
            RequestField::SegmentCount => self.test.accepts_number(segment_count(query.path) as i64),
            RequestField::DestinationPort => self.test.accepts_number(port.into()),
            RequestField::SourcePort => {
                origin.is_some_and(|origin| self.test.accepts_number(origin.source_port().into()))
            }
            RequestField::SourceAddress => {
                origin.is_some_and(|origin| self.test.accepts_address(origin.source_address()))
            }
            RequestField::DestinationAddress => origin
                .and_then(|origin| origin.destination_address())
                .is_some_and(|address| self.test.accepts_address(address)),
        }
    }

    /// Tests the values that `each` passes to its argument. Returns whether all of them pass, or with `any()` at least
    /// one; `false` if there are no values.
    fn quantify(&self, budget: &SearchBudget, each: impl FnOnce(&mut dyn FnMut(&[u8]))) -> bool {
        let mut values = 0_usize;
        let mut accepted = 0_usize;
        each(&mut |value| {
            values += 1;
            accepted += usize::from(self.accepts(value, budget, &mut PathHit { path: None, len: 0 }));
        });
        accepted > 0 && (self.any || accepted == values)
    }

    fn accepts(&self, value: &[u8], budget: &SearchBudget, hit: &mut PathHit) -> bool {
        if !self.lower {
            self.test.accepts_text(value, budget, hit)
        } else if value.is_ascii() {
            header::in_lower_case(value, |lower| self.test.accepts_text(lower, budget, hit))
        } else {
            self.test.accepts_text(String::from_utf8_lossy(value).to_lowercase().as_bytes(), budget, hit)
        }
    }
}

impl ValueTest {
    /// Whether a text passes the test. Sets `hit` to the matched part, if the test has one.
    fn accepts_text(&self, value: &[u8], budget: &SearchBudget, hit: &mut PathHit) -> bool {
        // As in Kong, the capture groups remain those of the last regex that matched.
        let mut hit_if = |is_match: bool, text: &str| {
            if is_match {
                hit.len = text.len();
            }
            is_match
        };
        match self {
            ValueTest::Equal(text) => hit_if(*value == *text.as_bytes(), text),
            ValueTest::StartsWith(text) => hit_if(value.starts_with(text.as_bytes()), text),
            ValueTest::NotEqual(text) => *value != *text.as_bytes(),
            ValueTest::EndsWith(text) => value.ends_with(text.as_bytes()),
            ValueTest::Contains(text) => memchr::memmem::find(value, text.as_bytes()).is_some(),
            ValueTest::Matches { regex, number } => {
                let found = regex.first_match(value, budget);
                if let Some(found) = &found {
                    *hit = PathHit { path: Some(*number), len: found.len() };
                }
                found.is_some()
            }
            ValueTest::Number { .. } | ValueTest::Address { .. } | ValueTest::Network { .. } => false,
        }
    }

    fn accepts_number(&self, value: i64) -> bool {
        matches!(self, ValueTest::Number { accepted, number } if accepted.contains(&value.cmp(number)))
    }

    fn accepts_address(&self, value: IpAddr) -> bool {
        match self {
            ValueTest::Address { equal, address } => (value == *address) == *equal,
            ValueTest::Network { inside, network } => network.contains(&value) == *inside,
            ValueTest::Equal(_)
            | ValueTest::NotEqual(_)
            | ValueTest::StartsWith(_)
            | ValueTest::EndsWith(_)
            | ValueTest::Contains(_)
            | ValueTest::Matches { .. }
            | ValueTest::Number { .. } => false,
        }
    }
}

/// Returns the path without its first and its last slash. `None` if nothing is left.
fn trimmed(path: &[u8]) -> Option<&[u8]> {
    let path = path.strip_prefix(b"/")?;
    Some(path.strip_suffix(b"/").unwrap_or(path)).filter(|path| !path.is_empty())
}

fn segment_count(path: &[u8]) -> usize {
    trimmed(path).map_or(0, |path| memchr::memchr_iter(b'/', path).count() + 1)
}

/// Returns the segments from `first` to `last`, with the slashes between them. `None` if the path has fewer.
fn segments(path: &[u8], first: usize, last: usize) -> Option<&[u8]> {
    let path = trimmed(path)?;
    let mut ends = memchr::memchr_iter(b'/', path).chain([path.len()]);
    let start = match first.checked_sub(1) {
        Some(before) => ends.nth(before)? + 1,
        None => 0,
    };
    path.get(start..ends.nth(last.checked_sub(first)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_counted_without_a_trailing_slash() {
        for (path, count, first, last, expected) in [
            ("/", 0, 0, 0, None),
            ("/a/", 1, 0, 0, Some("a")),
            ("/a/bc/d", 3, 1, 1, Some("bc")),
            ("/a/bc/d", 3, 0, 2, Some("a/bc/d")),
            ("/a/bc/d", 3, 1, 2, Some("bc/d")),
            ("/a/bc/d", 3, 2, 3, None),
            ("/a", 1, 1, 1, None),
            ("*", 0, 0, 0, None),
        ] {
            assert_eq!(segment_count(path.as_bytes()), count, "{path}");
            assert_eq!(segments(path.as_bytes(), first, last), expected.map(str::as_bytes), "{path} {first} {last}");
        }
    }
}
