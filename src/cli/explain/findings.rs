//! Compares what Kong has logged with what the node would do, and groups equal findings in bounded memory.

use std::collections::BTreeMap;

use serde::Serialize;
use tidegate_admin::answers::route_probes::{ProbeOutcome, RouteProbe};
use tidegate_core::traffic::redaction::{REDACTED, proxy_path};

use crate::cli::explain::kong_log::{LoggedRequest, LoggedRoute, RouteLabel};
use crate::cli::terminal::shortened;

/// Maximum number of groups of each verdict. Further findings share one group.
const GROUPS_MAX: usize = 500;
/// Maximum number of characters of a text from the log.
const TEXT_CHARS_MAX: usize = 200;
/// Number of leading path segments by which requests without any route are grouped.
const GROUPED_SEGMENTS: usize = 2;
/// Minimum length of a segment with digits that is taken for an id.
const ID_LEN_MIN: usize = 8;
/// The statuses with which Kong answers before it has a route. A service can send them too.
const STATUSES_WITHOUT_ROUTE: [u16; 6] = [400, 404, 408, 414, 494, 497];

/// Of the verdicts for several possible hosts, the first in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RouteVerdict {
    /// The same route, or none in both gateways.
    Same,
    /// A route matches, and the log does not name that of Kong.
    Routed,
    /// No route matches, and the status in the log does not show that Kong had one.
    Undecided,
    /// A route outside the scope of the token matches.
    Hidden,
    OtherRoute,
    NewRoute,
    Refused,
    NoRoute,
}

/// What the requests of a group have in common. Nothing in the group beyond `GROUPS_MAX`.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct FindingKey {
    pub kong_route: Option<RouteLabel>,
    pub route: Option<RouteLabel>,
    /// The status with which tidegate refuses the requests.
    pub status: Option<u16>,
    /// The method, the host and the beginning of the path, if there is no route.
    pub pattern: Option<String>,
}

#[derive(Serialize)]
pub(super) struct FindingGroup {
    pub count: u64,
    /// The number of the first line, and its request without credentials.
    pub line: u64,
    pub example: String,
}

#[derive(Default)]
pub(super) struct LogFindings {
    pub verdicts: BTreeMap<RouteVerdict, u64>,
    pub groups: BTreeMap<RouteVerdict, BTreeMap<FindingKey, FindingGroup>>,
    /// Whether the log lacks this part of any request.
    pub lacks_routes: bool,
    pub lacks_hosts: bool,
    pub lacks_headers: bool,
}

impl RouteVerdict {
    pub(super) fn is_difference(self) -> bool {
        matches!(self, Self::OtherRoute | Self::NewRoute | Self::Refused | Self::NoRoute)
    }

    fn of(logged: &LoggedRequest, outcome: &ProbeOutcome) -> Self {
        let may_lack_route = logged.status.is_some_and(|status| STATUSES_WITHOUT_ROUTE.contains(&status))
            || (logged.status == Some(405) && logged.probe.method == "TRACE");
        let is_refused = outcome.status.is_some();
        match (&logged.route, &outcome.route) {
            _ if outcome.hidden => Self::Hidden,
            (LoggedRoute::Unmatched, None) => Self::Same,
            (LoggedRoute::Unknown, None) if may_lack_route => Self::Undecided,
            _ if is_refused => Self::Refused,
            (LoggedRoute::Matched(_) | LoggedRoute::Unknown, None) => Self::NoRoute,
            (LoggedRoute::Unmatched, Some(_)) => Self::NewRoute,
            (LoggedRoute::Unknown, Some(_)) => Self::Routed,
            // An import keeps the ids, and decK keeps only the names.
            (LoggedRoute::Matched(old), Some(new)) if old.id == Some(new.id) => Self::Same,
            (LoggedRoute::Matched(old), Some(new)) if old.name.is_some() && old.name == new.name => Self::Same,
            (LoggedRoute::Matched(_), Some(_)) => Self::OtherRoute,
        }
    }
}

impl LogFindings {
    /// `outcomes` has one element for each possible host.
    pub(super) fn add<'a>(
        &mut self,
        line: u64,
        logged: &LoggedRequest,
        outcomes: impl Iterator<Item = &'a ProbeOutcome>,
    ) {
        let judged = outcomes.map(|outcome| (RouteVerdict::of(logged, outcome), outcome));
        let Some((verdict, outcome)) = judged.min_by_key(|(verdict, _)| *verdict) else { return };
        *self.verdicts.entry(verdict).or_default() += 1;
        self.lacks_routes |= logged.route == LoggedRoute::Unknown;
        self.lacks_hosts |= logged.probe.host.is_empty();
        self.lacks_headers |= !logged.has_headers;
        if !verdict.is_difference() && verdict != RouteVerdict::Hidden {
            return;
        }

        let groups = self.groups.entry(verdict).or_default();
        let key =
            Some(FindingKey::of(logged, outcome)).filter(|key| groups.len() < GROUPS_MAX || groups.contains_key(key));
        let first = || FindingGroup { count: 0, line, example: example(&logged.probe) };
        groups.entry(key.unwrap_or_default()).or_insert_with(first).count += 1;
    }

    pub(super) fn requests(&self) -> u64 {
        self.verdicts.values().sum()
    }

    pub(super) fn differences(&self) -> u64 {
        self.verdicts.iter().filter(|(verdict, _)| verdict.is_difference()).map(|(_, count)| count).sum()
    }
}

impl FindingKey {
    fn of(logged: &LoggedRequest, outcome: &ProbeOutcome) -> Self {
        let label = |id, name: Option<&str>| RouteLabel { id, name: name.map(|name| shortened(name, TEXT_CHARS_MAX)) };
        let kong_route = match &logged.route {
            LoggedRoute::Matched(route) => Some(label(route.id, route.name.as_deref())),
            LoggedRoute::Unmatched | LoggedRoute::Unknown => None,
        };
        let route = outcome.route.as_ref().map(|route| label(Some(route.id), route.name.as_deref()));
        let pattern = (kong_route.is_none() && route.is_none()).then(|| pattern(&logged.probe));
        Self { kong_route, route, status: outcome.status, pattern }
    }
}

fn pattern(probe: &RouteProbe) -> String {
    let is_id = |segment: &str| {
        let digits = segment.bytes().filter(u8::is_ascii_digit).count();
        digits > 0 && (digits == segment.len() || segment.len() >= ID_LEN_MIN)
    };
    let path = redacted_path(probe);
    let segments =
        path.split('/').skip(1).take(GROUPED_SEGMENTS).map(|segment| if is_id(segment) { "*" } else { segment });
    shortened(&format!("{} {}/{}", probe.method, probe.host, Vec::from_iter(segments).join("/")), TEXT_CHARS_MAX)
}

/// Redacts all values of the query, because the log does not say which arguments Kong's plugins took as credentials.
fn example(probe: &RouteProbe) -> String {
    let mut text = format!("{} {}{}", probe.method, probe.host, redacted_path(probe));
    if let Some((_, query)) = probe.target.split_once('?') {
        let names = query.split('&').map(|argument| argument.find('=').map_or("", |at| &argument[..=at]));
        let arguments = names.take(TEXT_CHARS_MAX).map(|name| format!("{name}{REDACTED}"));
        text += &format!("?{}", Vec::from_iter(arguments).join("&"));
    }
    shortened(&text, TEXT_CHARS_MAX)
}

fn redacted_path(probe: &RouteProbe) -> String {
    let path = probe.target.split(['?', '#']).next().unwrap_or_default();
    String::from_utf8_lossy(&proxy_path(path.as_bytes())).into_owned()
}
