//! The requests that a route can match, compared with the hosts and paths of a scope and with other routes.

use tidegate_core::router::RouteRule;
use tidegate_core::router::ranked_paths::{self, RankedPath};
use tidegate_entity::Doc;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kinds::streams::has_stream_protocol;

use crate::access::token::TokenScope;

/// What may follow a prefix of the scope in a regex without a slash in between. Each ends the segment.
const SEGMENT_ENDS: [&str; 4] = ["$", "/?$", "(/.*)?$", "(/|$)"];

/// The match fields of a route for HTTP or gRPC.
pub(super) struct RouteArea {
    rule: RouteRule,
    paths: Vec<RankedPath>,
}

impl RouteArea {
    /// Returns `None` for a route that has an expression or is for streams: hosts and paths do not describe it.
    pub(super) fn of(route: &Doc) -> Option<Self> {
        if has_stream_protocol(route) || !value_at(route, "expression").is_null() {
            return None;
        }
        let list = |name: &str| strings(route, name).map(str::to_owned).collect();
        let headers = value_at(route, "headers").as_object().into_iter().flatten();
        let rule = RouteRule {
            methods: list("methods"),
            hosts: list("hosts"),
            paths: list("paths"),
            snis: list("snis"),
            headers: headers.map(|(name, _)| (name.clone(), Vec::new())).collect(),
            regex_priority: value_at(route, "regex_priority").as_i64().unwrap_or(0),
            ..RouteRule::default()
        };
        Some(Self { paths: ranked_paths::of_rule(&rule), rule })
    }

    pub(super) fn is_within_hosts(&self, scope: &TokenScope) -> bool {
        let RouteRule { hosts, snis, .. } = &self.rule;
        scope.hosts.is_empty() || (!hosts.is_empty() && hosts.iter().chain(snis).all(|host| has_host(scope, host)))
    }

    pub(super) fn is_within_paths(&self, scope: &TokenScope) -> bool {
        let is_within = |(text, path): (&String, &RankedPath)| {
            scope.paths.iter().any(|prefix| {
                let is_whole_segment = || match text.strip_prefix('~') {
                    Some(pattern) => pattern.strip_prefix(prefix).is_some_and(|end| SEGMENT_ENDS.contains(&end)),
                    None => true,
                };
                is_below(&path.literal, prefix) || (path.literal == prefix.as_bytes() && is_whole_segment())
            })
        };
        scope.paths.is_empty()
            || (!self.rule.paths.is_empty() && self.rule.paths.iter().zip(&self.paths).all(is_within))
    }

    /// Whether the route names a host that `name` can match.
    pub(super) fn names_host(&self, name: &str) -> bool {
        self.rule.hosts.iter().chain(&self.rule.snis).any(|host| hosts_overlap(host, name))
    }

    /// Whether this route of the scope can win a request that `other`, which is outside the scope, would get without it.
    ///
    /// A scope with the path `/orders` may take requests from a wider route, such as one for `/`. It may not take them from
    /// a route for `/orders/old`, nor from one for `/orders-admin`, which the prefix `/orders` also matches.
    pub(super) fn takes_from(&self, other: &Self, scope: &TokenScope) -> bool {
        let overlap = |own: &[String], others: &[String], is_shared: fn(&str, &str) -> bool| {
            own.is_empty() || others.is_empty() || own.iter().any(|a| others.iter().any(|b| is_shared(a, b)))
        };
        let is_on_granted_host = scope.hosts.is_empty() || other.rule.hosts.iter().any(|host| has_host(scope, host));
        let counts = |path: &&RankedPath| {
            let mut begun = scope.paths.iter().filter(|prefix| path.literal.starts_with(prefix.as_bytes()));
            let is_beside = |prefix: &String| path.literal != prefix.as_bytes() && !is_below(&path.literal, prefix);
            (scope.paths.is_empty() && is_on_granted_host)
                || begun.any(|prefix| is_on_granted_host || is_beside(prefix))
        };
        let wins = |own: &RankedPath, path: &RankedPath| {
            own.rank >= path.rank && (own.literal.starts_with(&path.literal) || path.literal.starts_with(&own.literal))
        };
        overlap(&self.rule.hosts, &other.rule.hosts, hosts_overlap)
            && overlap(&self.rule.methods, &other.rule.methods, |a, b| a == b)
            && other.paths.iter().filter(counts).any(|path| self.paths.iter().any(|own| wins(own, path)))
    }
}

/// Whether all names that a host of a route or a server name can match are hosts of the scope.
pub(super) fn has_host(scope: &TokenScope, host: &str) -> bool {
    let (name, port) = split_port(host);
    scope.hosts.iter().map(|granted| split_port(granted)).any(|(granted, granted_port)| {
        let is_below = granted.strip_prefix('*').is_some_and(|suffix| name.ends_with(suffix));
        (granted == name || is_below) && (granted_port.is_none() || granted_port == port)
    })
}

/// Returns the strings of a list at a dotted path.
pub(super) fn strings<'a>(doc: &'a Doc, path: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    value_at(doc, path).as_array().into_iter().flatten().filter_map(|element| element.as_str())
}

/// Whether the path continues the prefix after the end of a segment.
fn is_below(path: &[u8], prefix: &str) -> bool {
    path.strip_prefix(prefix.as_bytes()).is_some_and(|rest| prefix.ends_with('/') || rest.starts_with(b"/"))
}

/// Whether a name can match both hosts. Ports are not compared.
fn hosts_overlap(one: &str, other: &str) -> bool {
    let matches = |pattern: &str, name: &str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(suffix), _) => name.ends_with(suffix) || name.ends_with('*'),
        (None, Some(prefix)) => name.starts_with(prefix),
        (None, None) => pattern == name,
    };
    let one = split_port(one).0;
    let other = split_port(other).0;
    matches(one, other) || matches(other, one)
}

fn split_port(host: &str) -> (&str, Option<&str>) {
    match host.split_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => (name, Some(port)),
        _ => (host, None),
    }
}
