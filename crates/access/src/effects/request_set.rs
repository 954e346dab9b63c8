//! The requests that one host and one path of a route match, in a form that can be compared without a request.
//!
//! `overlaps` may be true, and `covers` false, although the opposite holds. Neither errs the other way.

use std::rc::Rc;

use serde_json::Value;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_core::router::ranked_paths::RankedPath;
use tidegate_entity::Doc;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kinds::streams::has_stream_protocol;

use crate::area::{RouteArea, has_host, host_covers, hosts_overlap, split_port, strings};
use crate::effects::regex_paths;
use crate::effects::traditional_place::{TraditionalPlace, TraditionalRoute};
use crate::token::TokenScope;

/// The fields that decide which requests a route gets.
pub(super) const MATCH_FIELDS: &[&str] = &[
    "protocols",
    "methods",
    "hosts",
    "paths",
    "headers",
    "snis",
    "sources",
    "destinations",
    "regex_priority",
    "expression",
    "priority",
];

/// The ends of regexes that are understood after a plain text, each with the alternatives that it stands for.
const REGEX_ENDS: [(&str, &[(&str, PathRest)]); 9] = [
    ("", &[("", PathRest::Any)]),
    (".*", &[("", PathRest::Any)]),
    ("(.*)", &[("", PathRest::Any)]),
    (".*$", &[("", PathRest::Text)]),
    ("(.*)$", &[("", PathRest::Text)]),
    ("$", &[("", PathRest::Nothing)]),
    ("/?$", &[("", PathRest::Nothing), ("/", PathRest::Nothing)]),
    ("(/|$)", &[("", PathRest::Nothing), ("/", PathRest::Any)]),
    ("(/.*)?$", &[("", PathRest::Nothing), ("/", PathRest::Text)]),
];

pub(super) struct RequestSet {
    /// As `RankedPath::rank`. In the flavor `traditional`, a set with a lower rank can win; see `RouteMap::can_overtake`.
    pub rank: u64,
    /// The rank in the default flavor.
    pub default_rank: u64,
    /// Only in the flavor `traditional`, and not for an opaque set.
    pub traditional: Option<TraditionalPlace>,
    pub host: Option<Rc<str>>,
    /// The text with which all paths begin.
    pub literal: Rc<[u8]>,
    rest: PathRest,
    /// `None` for a plain path.
    pub regex_priority: Option<i64>,
    conditions: Rc<OtherConditions>,
}

/// What can follow the literal of a path.
#[derive(Clone, PartialEq, Eq)]
enum PathRest {
    Any,
    /// Anything that is UTF-8.
    Text,
    Nothing,
    /// Depends on this regex, or on the expression or stream route with this id.
    Unknown(Rc<str>),
}

struct OtherConditions {
    is_stream: bool,
    methods: Vec<String>,
    /// Conditions that are compared only for equality; `None` matches all requests.
    opaque: [Option<Value>; 5],
}

impl RequestSet {
    /// Returns the sets whose union a route matches.
    pub(super) fn of_route(route: &Doc, order: RouteOrder) -> impl Iterator<Item = Self> + use<> {
        let conditions = Rc::new(OtherConditions::of(route));
        let mut hosts = Vec::from_iter(strings(route, "hosts").map(|host| Some(Rc::<str>::from(host))));
        hosts.extend(hosts.is_empty().then_some(None));

        let mut texts = strings(route, "paths");
        let priority = value_at(route, "regex_priority").as_i64().unwrap_or_default();
        let of_path = |(number, path): (usize, &RankedPath)| {
            let text = texts.next();
            let regex_priority = text.is_some_and(|text| text.starts_with('~')).then_some(priority);
            alternatives(text, path).into_iter().map(move |alternative| (alternative, regex_priority, number))
        };
        let area = RouteArea::of(route);
        let paths: Rc<[_]> = match &area {
            Some(area) => area.paths.iter().enumerate().flat_map(of_path).collect(),
            None => {
                let rest = PathRest::Unknown(value_at(route, "id").to_string().into());
                // Expressions precede all other routes.
                [((u64::MAX, Rc::default(), rest), None, 0)].into()
            }
        };
        let traditional = area.filter(|_| order == RouteOrder::Traditional);
        let traditional = traditional.map(|area| Rc::new(TraditionalRoute::of(area.rule)));

        (0..hosts.len() * paths.len()).map(move |at| {
            let ((default_rank, literal, rest), regex_priority, number) = paths[at % paths.len()].clone();
            let host = hosts[at / paths.len()].clone();
            let traditional = traditional.as_ref().map(|route| TraditionalPlace::new(route, host.clone(), number));
            let rank = traditional.as_ref().map_or(default_rank, TraditionalPlace::rank);
            Self {
                rank,
                default_rank,
                traditional,
                host,
                literal,
                rest,
                regex_priority,
                conditions: Rc::clone(&conditions),
            }
        })
    }

    pub(super) fn is_approximate(&self) -> bool {
        matches!(self.rest, PathRest::Unknown(_))
    }

    /// Whether the set is that of an expression or of a route for streams, which hosts and paths do not describe.
    pub(super) fn is_opaque(&self) -> bool {
        self.rank == u64::MAX
    }

    /// Whether the set has all paths that begin with its literal.
    pub(super) fn is_prefix(&self) -> bool {
        matches!(self.rest, PathRest::Any | PathRest::Text)
    }

    pub(super) fn has_one_path(&self) -> bool {
        self.rest == PathRest::Nothing
    }

    /// Whether the route's path matches each path of the set up to its end, so that `strip_path` leaves nothing.
    pub(super) fn matches_whole_path(&self) -> bool {
        match &self.rest {
            PathRest::Any => false,
            PathRest::Text | PathRest::Nothing => true,
            PathRest::Unknown(regex) => regex.ends_with('$'),
        }
    }

    /// Whether the path of this set looks like a beginning of the path of `other`, with which it overlaps. Of two
    /// regexes that are anchored at their ends, neither does.
    pub(super) fn is_shorter_than(&self, other: &Self) -> bool {
        let has_shorter_literal = self.literal.len().max(1) < other.literal.len();
        match (&self.rest, &other.rest) {
            (PathRest::Unknown(own), _) if own.ends_with('$') => has_shorter_literal && other.is_prefix(),
            (PathRest::Unknown(own), PathRest::Unknown(longer)) => {
                let adds_segment = |more: &str| more.starts_with('/') || (own.ends_with('/') && !more.is_empty());
                has_shorter_literal || longer.strip_prefix(&**own).is_some_and(adds_segment)
            }
            _ => has_shorter_literal,
        }
    }

    /// Returns the regex of an approximate set if it ends with `$`. Such a set is shorter only than a prefix.
    pub(super) fn closed_regex(&self) -> Option<&Rc<str>> {
        match &self.rest {
            PathRest::Unknown(regex) => Some(regex).filter(|regex| regex.ends_with('$')),
            PathRest::Any | PathRest::Text | PathRest::Nothing => None,
        }
    }

    pub(super) fn has_same_path(&self, other: &Self) -> bool {
        self.literal == other.literal && self.rest == other.rest
    }

    /// Empty if the set has all methods.
    pub(super) fn methods(&self) -> &[String] {
        &self.conditions.methods
    }

    /// Returns paths that are probably in the set.
    pub(super) fn sample_paths(&self) -> Vec<String> {
        let of_regex = match &self.rest {
            PathRest::Unknown(regex) => regex_paths::samples(regex, &self.literal),
            PathRest::Any | PathRest::Text | PathRest::Nothing => Vec::new(),
        };
        if of_regex.is_empty() { vec![String::from_utf8_lossy(&self.literal).into_owned()] } else { of_regex }
    }

    /// Returns paths that the regex of this set probably matches, and that begin with a path of `other`.
    pub(super) fn sample_paths_within(&self, other: &Self) -> Vec<String> {
        let beginnings = other.sample_paths().into_iter().take(1).flat_map(|path| [format!("{path}/x"), path]);
        beginnings.flat_map(|beginning| self.sample_paths_after(&beginning)).collect()
    }

    /// Returns paths with this beginning that the regex of this set probably matches.
    pub(super) fn sample_paths_after(&self, beginning: &str) -> Vec<String> {
        let PathRest::Unknown(regex) = &self.rest else { return Vec::new() };
        regex_paths::samples(regex, beginning.as_bytes())
    }

    /// Whether a path can be in both sets.
    pub(super) fn can_share_path(&self, other: &Self) -> bool {
        let reaches = |short: &Self, long: &Self| {
            long.literal.starts_with(&short.literal)
                && (short.rest != PathRest::Nothing || short.literal == long.literal)
        };
        reaches(self, other) || reaches(other, self)
    }

    /// Whether a request can be in both sets.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let have_common_host = |(one, other): (&str, &str)| {
            hosts_overlap(one, other) && split_port(one).1.zip(split_port(other).1).is_none_or(|(a, b)| a == b)
        };
        let own = &self.conditions.methods;
        let others = &other.conditions.methods;
        self.can_share_path(other)
            && self.conditions.is_stream == other.conditions.is_stream
            && self.host.as_deref().zip(other.host.as_deref()).is_none_or(have_common_host)
            && (own.is_empty() || others.is_empty() || own.iter().any(|method| others.contains(method)))
    }

    /// Whether this set has each request that is in both `sets`.
    pub(super) fn covers(&self, sets: [&Self; 2]) -> bool {
        let OtherConditions { is_stream, methods, opaque } = &*self.conditions;
        let has_path = |set: &&Self| match self.rest {
            PathRest::Any => set.literal.starts_with(&self.literal),
            PathRest::Text | PathRest::Nothing | PathRest::Unknown(_) => self.has_same_path(set),
        };
        let has_host = |own: &str| sets.iter().filter_map(|set| set.host.as_deref()).any(|it| host_covers(own, it));
        let has_methods = |others: &[String]| !others.is_empty() && others.iter().all(|it| methods.contains(it));
        let is_met = |at: usize| opaque[at].is_none() || sets.iter().any(|set| set.conditions.opaque[at] == opaque[at]);
        sets.iter().any(has_path)
            && *is_stream == sets[0].conditions.is_stream
            && self.host.as_deref().is_none_or(has_host)
            && (methods.is_empty() || sets.iter().any(|set| has_methods(&set.conditions.methods)))
            && (0..opaque.len()).all(is_met)
    }

    /// Whether this set of a foreign route is only the default for the part of the scope in which `own` lies, like `/`
    /// for `/orders`. Granting that part has made its requests the team's.
    pub(super) fn is_default_for(&self, own: &Self, scope: &TokenScope) -> bool {
        if !self.is_prefix() {
            return false;
        }
        if scope.paths.is_empty() || scope.paths.iter().any(|path| path == "/") {
            let is_wider = self.host.as_deref().is_none_or(|host| !has_host(scope, host));
            return !scope.hosts.is_empty() && is_wider && self.literal.len() <= 1;
        }
        scope.paths.iter().any(|path| own.literal.starts_with(path.as_bytes()) && self.literal.len() < path.len())
    }
}

impl OtherConditions {
    fn of(route: &Doc) -> Self {
        let condition = |field: &str| match value_at(route, field) {
            Value::Null => None,
            Value::Array(values) if values.is_empty() => None,
            Value::Object(members) if members.is_empty() => None,
            value => Some(value.clone()),
        };
        // A route for `https` also gets unencrypted requests, to redirect them.
        let has_all_protocols = strings(route, "protocols").any(|protocol| protocol == "https");
        let protocols = condition("protocols").filter(|_| !has_all_protocols);
        Self {
            is_stream: has_stream_protocol(route),
            methods: strings(route, "methods").map(str::to_owned).collect(),
            opaque: [
                protocols,
                condition("headers"),
                condition("snis"),
                condition("sources"),
                condition("destinations"),
            ],
        }
    }
}

/// Returns the rank, the literal and the rest of each alternative of a path. `text` is `None` for a route without paths.
fn alternatives(text: Option<&str>, path: &RankedPath) -> Vec<(u64, Rc<[u8]>, PathRest)> {
    let with = |more: &str, rest| (path.rank, [&path.literal[..], more.as_bytes()].concat().into(), rest);
    let Some(regex) = text.and_then(|text| text.strip_prefix('~')) else { return vec![with("", PathRest::Any)] };

    let is_literal = |head: &str| head.replace("\\.", ".").replace("\\-", "-").as_bytes() == path.literal;
    match REGEX_ENDS.iter().find(|(end, _)| regex.strip_suffix(end).is_some_and(is_literal)) {
        Some((_, known)) => known.iter().map(|(more, rest)| with(more, rest.clone())).collect(),
        None => {
            let rest = PathRest::Unknown(regex.into());
            let beginnings = regex_paths::beginnings(regex, &path.literal).into_iter();
            beginnings.map(|beginning| (path.rank, beginning.into(), rest.clone())).collect()
        }
    }
}
