//! Shows finished requests to operators who watch them: `GET /cluster/tail`.
//!
//! While nobody watches, an exchange costs one read of a flag. Each watcher gets at most `EVENTS_PER_S` requests per
//! second and learns how many were left out. Credentials in the query are masked, and headers and bodies are not shown.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;
use tidegate_entity::kinds::block::AddressRange;
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::traffic::cause::RequestCause;
use crate::traffic::with_rollout::WithRollout;

/// Maximum number of requests per second that a watcher gets from this node.
const EVENTS_PER_S: u32 = 200;
/// Maximum number of requests that wait to be read by a watcher.
const WAITING_MAX: usize = 256;
/// Maximum number of watchers. Further ones get a receiver that is closed.
pub const WATCHERS_MAX: usize = 16;
/// Number of watchers from which those of some routes are refused, so that teams leave room for operators.
pub const ROUTE_WATCHERS_MAX: usize = 12;
/// Values of query arguments that are longer than this number of bytes are masked.
const SHOWN_VALUE_MAX: usize = 15;
/// Parts of the names of query arguments whose values are masked.
const SECRET_NAMES: [&str; 10] =
    ["key", "token", "secret", "pass", "auth", "sig", "session", "code", "credential", "jwt"];

/// Passes finished requests to watchers.
#[derive(Debug, Default)]
pub struct RequestFeed {
    is_watched: AtomicBool,
    watchers: ArcSwap<Vec<Arc<Watcher>>>,
}

/// Which requests a watcher wants. A field that is `None` selects all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestFilter {
    /// Id or name.
    pub route: Option<String>,
    pub service: Option<String>,
    /// Also selects a user, by its subject or its id.
    pub consumer: Option<String>,
    /// A status such as `404`, or a class such as `5xx`.
    pub status: Option<String>,
    pub min_latency_ms: Option<u64>,
    /// Part of the requests that is shown, from 0 to 1.
    pub sample: Option<f64>,
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub struct FinishedRequest<'a> {
    /// Start of the request in Unix milliseconds.
    pub time_ms: u64,
    pub method: &'a str,
    pub host: &'a str,
    /// Path and query as the client sent them.
    pub target: &'a [u8],
    pub status: u16,
    pub duration: Duration,
    pub client_ip: IpAddr,
    pub route: Option<NamedId<'a>>,
    pub service: Option<NamedId<'a>>,
    pub consumer: Option<NamedId<'a>>,
    /// The target of the last try.
    pub upstream: Option<SocketAddr>,
    pub request_id: &'a str,
}

/// What is reported about a request besides its `FinishedRequest`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestExtras<'a> {
    /// The rollout with whose changes the request was served.
    pub rollout: Option<Uuid>,
    /// The id and the subject of the user that another system has authenticated.
    pub user: Option<NamedId<'a>>,
}

/// Id and name of an entity.
#[derive(Clone, Copy, Debug)]
pub struct NamedId<'a> {
    pub id: Uuid,
    pub name: Option<&'a str>,
}

/// What a watcher gets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum FeedEvent {
    Request(Box<ReportedRequest>),
    /// Number of requests that were left out since the last event.
    LeftOut {
        left_out: u64,
    },
}

/// A request with the cause of its response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportedRequest {
    #[serde(flatten)]
    pub request: ShownRequest,
    /// `None` if a node of the first build of 0.2.0 has reported the request.
    #[serde(flatten)]
    pub cause: Option<RequestCause>,
}

/// A `FeedEvent` without the cause.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RequestEvent {
    Request(Box<ShownRequest>),
    /// Number of requests that were left out since the last event.
    LeftOut {
        left_out: u64,
    },
}

/// A request as operators see it. Entities have their name, or else their id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShownRequest {
    pub time_ms: u64,
    pub method: String,
    pub host: String,
    /// Path and query, with masked credentials.
    pub uri: String,
    pub status: u16,
    pub latency_ms: f64,
    pub client_ip: IpAddr,
    pub route: Option<String>,
    pub service: Option<String>,
    pub consumer: Option<String>,
    pub upstream: Option<SocketAddr>,
    pub request_id: String,
}

#[derive(Debug)]
struct Watcher {
    filter: RequestFilter,
    /// `None`: all requests.
    routes: Option<BTreeSet<Uuid>>,
    /// `None`: all clients.
    clients: Option<AddressRange>,
    events: Outlet,
    pace: Mutex<Pace>,
}

/// The channel to a watcher.
#[derive(Debug)]
enum Outlet {
    Complete(mpsc::Sender<WithRollout<FeedEvent>>),
    WithCauses(mpsc::Sender<FeedEvent>),
    WithoutCauses(mpsc::Sender<RequestEvent>),
}

/// Limits the requests that a watcher gets.
#[derive(Debug, Default)]
struct Pace {
    /// Unix time in seconds to which `shown` refers.
    second: u64,
    /// Number of requests shown in this second.
    shown: u32,
    left_out: u64,
    /// Sum of `RequestFilter::sample` over the selected requests; one is shown each time that it passes a whole number.
    sampled: f64,
}

impl RequestFeed {
    /// Whether anybody watches. `report` has no effect otherwise.
    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Starts to watch, only `routes` if they are given. Ends when the receiver is dropped.
    pub fn follow_routes(
        &self,
        filter: RequestFilter,
        routes: Option<BTreeSet<Uuid>>,
    ) -> mpsc::Receiver<WithRollout<FeedEvent>> {
        self.follow_clients(filter, routes, None)
    }

    /// As `follow_routes`, only for the client IPs in `clients` if they are given.
    pub fn follow_clients(
        &self,
        filter: RequestFilter,
        routes: Option<BTreeSet<Uuid>>,
        clients: Option<AddressRange>,
    ) -> mpsc::Receiver<WithRollout<FeedEvent>> {
        let (events, receiver) = mpsc::channel(WAITING_MAX);
        self.add_watcher(filter, routes, clients, Outlet::Complete(events));
        receiver
    }

    /// As `follow_routes`, for all routes and without rollouts.
    pub fn follow(&self, filter: RequestFilter) -> mpsc::Receiver<FeedEvent> {
        let (events, receiver) = mpsc::channel(WAITING_MAX);
        self.add_watcher(filter, None, None, Outlet::WithCauses(events));
        receiver
    }

    /// As `follow`, without causes.
    #[doc(hidden)]
    pub fn watch(&self, filter: RequestFilter) -> mpsc::Receiver<RequestEvent> {
        let (events, receiver) = mpsc::channel(WAITING_MAX);
        self.add_watcher(filter, None, None, Outlet::WithoutCauses(events));
        receiver
    }

    fn add_watcher(
        &self,
        filter: RequestFilter,
        routes: Option<BTreeSet<Uuid>>,
        clients: Option<AddressRange>,
        events: Outlet,
    ) {
        let watchers_max = if routes.is_some() { ROUTE_WATCHERS_MAX } else { WATCHERS_MAX };
        let watcher = Arc::new(Watcher { filter, routes, clients, events, pace: Mutex::default() });
        self.watchers.rcu(|watchers| {
            let mut living: Vec<_> = watchers.iter().filter(|other| !other.events.is_closed()).cloned().collect();
            if living.len() < watchers_max {
                living.push(Arc::clone(&watcher));
            }
            living
        });
        self.is_watched.store(true, Ordering::Relaxed);
    }

    /// As `report`, without a cause.
    #[doc(hidden)]
    pub fn publish(&self, request: &FinishedRequest<'_>) {
        self.report(request, &|| None);
    }

    /// Passes a request to the watchers that want it. `cause` is called for each watcher that gets it.
    pub fn report(&self, request: &FinishedRequest<'_>, cause: &dyn Fn() -> Option<RequestCause>) {
        self.report_with_rollout(request, None, cause);
    }

    /// As `report`. `rollout`: the one with whose changes the request was served.
    pub fn report_with_rollout(
        &self,
        request: &FinishedRequest<'_>,
        rollout: Option<Uuid>,
        cause: &dyn Fn() -> Option<RequestCause>,
    ) {
        self.report_with(request, RequestExtras { rollout, user: None }, cause);
    }

    /// As `report`, with all that a watcher can get.
    pub fn report_with(
        &self,
        request: &FinishedRequest<'_>,
        extras: RequestExtras<'_>,
        cause: &dyn Fn() -> Option<RequestCause>,
    ) {
        let watchers = self.watchers.load();
        if watchers.iter().all(|watcher| watcher.events.is_closed()) {
            self.forget_watchers();
        }
        for watcher in watchers.iter().filter(|watcher| watcher.selects(request, extras.user)) {
            watcher.offer(request, extras, cause);
        }
    }

    /// Removes the watchers that have ended. One that begins meanwhile is kept.
    fn forget_watchers(&self) {
        self.is_watched.store(false, Ordering::Relaxed);
        let living = |watchers: &Arc<Vec<Arc<Watcher>>>| -> Vec<_> {
            watchers.iter().filter(|watcher| !watcher.events.is_closed()).cloned().collect()
        };
        self.watchers.rcu(|watchers| living(watchers));
        if !self.watchers.load().is_empty() {
            self.is_watched.store(true, Ordering::Relaxed);
        }
    }
}

impl RequestFilter {
    fn selects(&self, request: &FinishedRequest<'_>, user: Option<NamedId<'_>>) -> bool {
        self.selects_parts([request.route, request.service, request.consumer, user], request.status, request.duration)
    }

    pub(super) fn selects_parts(
        &self,
        [route, service, consumer, user]: [Option<NamedId<'_>>; 4],
        status: u16,
        duration: Duration,
    ) -> bool {
        let is_entity = |wanted: &Option<String>, found: Option<NamedId<'_>>| match wanted {
            None => true,
            Some(wanted) => found
                .is_some_and(|found| found.name == Some(wanted) || wanted.parse().is_ok_and(|id: Uuid| id == found.id)),
        };
        let has_status = |wanted: &str| match wanted.strip_suffix("xx") {
            Some(class) => class.parse() == Ok(status / 100),
            None => wanted.parse() == Ok(status),
        };
        is_entity(&self.route, route)
            && is_entity(&self.service, service)
            && (is_entity(&self.consumer, consumer) || is_entity(&self.consumer, user))
            && self.status.as_deref().is_none_or(has_status)
            && self.min_latency_ms.is_none_or(|least| duration >= Duration::from_millis(least))
    }
}

impl Watcher {
    fn selects(&self, request: &FinishedRequest<'_>, user: Option<NamedId<'_>>) -> bool {
        let has_route = |routes: &BTreeSet<Uuid>| request.route.is_some_and(|route| routes.contains(&route.id));
        self.routes.as_ref().is_none_or(has_route)
            && self.clients.is_none_or(|clients| clients.has(request.client_ip))
            && self.filter.selects(request, user)
    }

    /// Sends a request, unless the watcher has got too many in this second.
    fn offer(
        &self,
        request: &FinishedRequest<'_>,
        extras: RequestExtras<'_>,
        cause: &dyn Fn() -> Option<RequestCause>,
    ) {
        let mut pace = self.pace.locked();
        let sampled = pace.sampled + self.filter.sample.unwrap_or(1.0).clamp(0.0, 1.0);
        pace.sampled = sampled.fract();
        if sampled < 1.0 {
            return;
        }
        let second = request.time_ms / 1_000;
        if pace.second != second {
            pace.second = second;
            pace.shown = 0;
        }
        if pace.shown >= EVENTS_PER_S {
            pace.left_out += 1;
            return;
        }
        pace.shown += 1;
        if pace.left_out > 0
            && self.events.send(FeedEvent::LeftOut { left_out: pace.left_out }, RequestExtras::default())
        {
            pace.left_out = 0;
        }
        let report = ReportedRequest { request: request.shown(), cause: cause() };
        if !self.events.send(FeedEvent::Request(Box::new(report)), extras) {
            pace.left_out += 1;
        }
    }
}

impl Outlet {
    fn is_closed(&self) -> bool {
        match self {
            Self::Complete(events) => events.is_closed(),
            Self::WithCauses(events) => events.is_closed(),
            Self::WithoutCauses(events) => events.is_closed(),
        }
    }

    /// Returns whether the channel had room for the event.
    fn send(&self, event: FeedEvent, RequestExtras { rollout, user }: RequestExtras<'_>) -> bool {
        match self {
            Self::Complete(events) => {
                events.try_send(WithRollout::new(event, rollout, user.and_then(|it| it.name))).is_ok()
            }
            Self::WithCauses(events) => events.try_send(event).is_ok(),
            Self::WithoutCauses(events) => {
                let event = match event {
                    FeedEvent::Request(report) => RequestEvent::Request(Box::new(report.request)),
                    FeedEvent::LeftOut { left_out } => RequestEvent::LeftOut { left_out },
                };
                events.try_send(event).is_ok()
            }
        }
    }
}

impl FinishedRequest<'_> {
    pub(super) fn shown(&self) -> ShownRequest {
        let name = |entity: Option<NamedId<'_>>| {
            entity.map(|entity| entity.name.map_or_else(|| entity.id.to_string(), str::to_owned))
        };
        ShownRequest {
            time_ms: self.time_ms,
            method: self.method.to_owned(),
            host: self.host.to_owned(),
            uri: masked(&String::from_utf8_lossy(self.target)),
            status: self.status,
            latency_ms: self.duration.as_micros() as f64 / 1e3,
            client_ip: self.client_ip,
            route: name(self.route),
            service: name(self.service),
            consumer: name(self.consumer),
            upstream: self.upstream,
            request_id: self.request_id.to_owned(),
        }
    }
}

/// Masks the values of query arguments that may be credentials: those with a telling name, and all long ones.
fn masked(target: &str) -> String {
    let Some((path, query)) = target.split_once('?') else { return target.to_owned() };
    let argument = |argument: &str| match argument.split_once('=') {
        Some((name, value)) => format!("{name}={}", if is_secret_argument(name, value) { "***" } else { value }),
        None if argument.len() > SHOWN_VALUE_MAX => "***".to_owned(),
        None => argument.to_owned(),
    };
    let arguments: Vec<_> = query.split('&').map(argument).collect();
    format!("{path}?{}", arguments.join("&"))
}

/// Whether the value of a query argument is masked.
pub(crate) fn is_secret_argument(name: &str, value: &str) -> bool {
    value.len() > SHOWN_VALUE_MAX || suggests_secret(name)
}

/// Whether the name of an argument or a header suggests a credential.
pub fn suggests_secret(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|part| lower.contains(part))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn request(status: u16, time_ms: u64) -> FinishedRequest<'static> {
        FinishedRequest {
            time_ms,
            method: "GET",
            host: "a.test",
            target: b"/x?apikey=1&page=2",
            status,
            duration: Duration::from_millis(20),
            client_ip: Ipv4Addr::LOCALHOST.into(),
            route: Some(NamedId { id: Uuid::from_u128(7), name: Some("r") }),
            service: None,
            consumer: None,
            upstream: None,
            request_id: "1f",
        }
    }

    #[test]
    fn watchers_get_the_requests_that_they_want() {
        let feed = RequestFeed::default();
        assert!(!feed.is_watched());
        let filter =
            RequestFilter { status: Some("5xx".to_owned()), route: Some("r".to_owned()), ..Default::default() };
        let mut events = feed.watch(filter);
        assert!(feed.is_watched());
        feed.publish(&request(200, 0));
        feed.publish(&request(503, 0));
        let RequestEvent::Request(shown) = events.try_recv().unwrap() else { panic!("no request") };
        assert_eq!((shown.status, shown.uri.as_str()), (503, "/x?apikey=***&page=2"));
        assert!(events.try_recv().is_err());
        drop(events);
        feed.publish(&request(503, 0));
        assert!(!feed.is_watched());
    }

    #[test]
    fn adjacent_releases_read_the_events_of_each_other() {
        let cause = RequestCause {
            scheme: "http".to_owned(),
            port: 80,
            answered_by: crate::traffic::cause::Responder::Plugin,
            plugin: Some("acl".to_owned()),
            plugin_id: Some(Uuid::from_u128(1)),
            reason: None,
            tries: Vec::new(),
        };
        let feed = RequestFeed::default();
        let (mut new, mut old) = (feed.follow(RequestFilter::default()), feed.watch(RequestFilter::default()));
        feed.report(&request(403, 0), &|| Some(cause.clone()));
        let (new, old) = (new.try_recv().unwrap(), old.try_recv().unwrap());
        let (new_text, old_text) = (serde_json::to_string(&new).unwrap(), serde_json::to_string(&old).unwrap());
        assert_eq!(serde_json::from_str::<FeedEvent>(&new_text).unwrap(), new);
        assert_eq!(serde_json::from_str::<RequestEvent>(&new_text).unwrap(), old);
        let without_cause = ReportedRequest { request: request(403, 0).shown(), cause: None };
        assert_eq!(serde_json::from_str::<FeedEvent>(&old_text).unwrap(), FeedEvent::Request(Box::new(without_cause)));
    }

    #[test]
    fn requests_beyond_the_rate_are_counted() {
        let feed = RequestFeed::default();
        let mut events = feed.watch(RequestFilter::default());
        (0..=EVENTS_PER_S).for_each(|_| feed.publish(&request(200, 5)));
        feed.publish(&request(200, 1_005));
        let received: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).collect();
        assert_eq!(received.len(), EVENTS_PER_S as usize + 2);
        assert_eq!(received[EVENTS_PER_S as usize], RequestEvent::LeftOut { left_out: 1 });
    }

    #[test]
    fn filters_compare_ids_names_and_latencies() {
        let id = Uuid::from_u128(7).to_string();
        let filter = |route: &str, least| RequestFilter {
            route: Some(route.to_owned()),
            min_latency_ms: Some(least),
            ..RequestFilter::default()
        };
        let selects = |filter: RequestFilter| filter.selects(&request(200, 0), None);
        assert!(selects(filter(&id, 20)) && selects(filter("r", 0)));
        assert!(!selects(filter("other", 0)) && !selects(filter("r", 21)));
    }

    #[test]
    fn a_sample_is_a_part_of_the_requests() {
        let feed = RequestFeed::default();
        let mut events = feed.watch(RequestFilter { sample: Some(0.25), ..RequestFilter::default() });
        (0..100).for_each(|_| feed.publish(&request(200, 0)));
        assert_eq!(std::iter::from_fn(|| events.try_recv().ok()).count(), 25);
    }

    #[test]
    fn values_that_may_be_credentials_are_masked() {
        let long = "x".repeat(16);
        let table = [
            ("/a", "/a"),
            ("/a?b=c&d", "/a?b=c&d"),
            ("/a?Access_Token=1&k=", "/a?Access_Token=***&k="),
            (&format!("/a?b={long}&{long}"), "/a?b=***&***"),
        ];
        for (target, expected) in table {
            assert_eq!(masked(target), expected);
        }
    }
}
