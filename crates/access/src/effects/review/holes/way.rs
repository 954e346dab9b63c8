//! `Way`: how the requests of a route reach its server. The router and `UpstreamPath` compute each path.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_core::router::flavor::RouteOrder;
use tidegate_core::router::{RouteRule, Router};
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::syntax::path;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_snapshot::upstream_path::{RequestPath, UpstreamPath};
use uuid::Uuid;

use crate::area::{RouteArea, host_covers};
use crate::effects::harm::Harm;
use crate::effects::request_set::{MATCH_FIELDS, RequestSet};
use crate::effects::review::analysis::Analysis;
use crate::effects::review::example::{ExampleRequest, needs_tls};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::variants::replace_expression;
use crate::effects::transition::{STEP_COST, ScopedWrite, WriteSide};

pub(super) struct Way {
    pub route: Arc<Entity>,
    pub intent: RouteIntent,
    /// For an expression, the fields that it requires at least.
    pub rule: RouteRule,
    pub is_expression: bool,
    pub needs_tls: bool,
    /// One set for each alternative of each path. They all have the first host.
    pub paths: Vec<RequestSet>,
    pub joining: Joining,
    /// Paths of the route that the conditions of its plugins may tell apart.
    pub tested_paths: Vec<String>,
    side: WriteSide,
    /// A router with only this route.
    router: OnceCell<Router>,
}

/// How the path of a request becomes the path at the server.
#[derive(Clone)]
pub(super) struct Joining {
    service_path: Option<Rc<str>>,
    pub strips: bool,
    is_v1: bool,
    /// The path that a plugin gives all requests.
    fixed: Option<Rc<str>>,
}

impl Way {
    /// `None` if the route is for streams, or has no service.
    pub(super) fn read(
        write: &ScopedWrite<'_>,
        side: WriteSide,
        id: Uuid,
        path: &ForwardedPath,
    ) -> Result<Option<Self>, Harm> {
        let state = write.state(side);
        let Some(route) = state.get(Kind::ROUTES, id) else { return Ok(None) };
        let Some(service) = route.reference("service").and_then(|id| state.get(Kind::SERVICES, id)) else {
            return Ok(None);
        };
        let mut members = route.members(&[MATCH_FIELDS, &["id", "strip_path", "path_handling"]].concat());
        let is_expression = replace_expression(&mut members);
        let Some(area) = RouteArea::of(&members) else { return Ok(None) };

        let first_host = area.rule.hosts.first().map(String::as_str);
        let sets = RequestSet::of_route(&members, RouteOrder::ByPriority);
        let paths = Vec::from_iter(sets.take_while(|set| set.host.as_deref() == first_host));
        write.spend(STEP_COST * (1 + paths.len()))?;

        let joining = Joining::of(&members, &service, write.order).with_path(path);
        let intent = RouteIntent::of(&route);
        Ok(Some(Self {
            route,
            intent,
            rule: area.rule,
            is_expression,
            needs_tls: needs_tls(&members),
            paths,
            joining,
            tested_paths: Vec::new(),
            side,
            router: OnceCell::new(),
        }))
    }

    pub(super) fn id(&self) -> Uuid {
        self.route.id()
    }

    /// Returns the path with which a request reaches the server if this route gets it. `None` if the route does not match.
    pub(super) fn arrival(&self, analysis: &Analysis<'_>, request: &ExampleRequest) -> Result<Option<String>, Harm> {
        analysis.write.spend(STEP_COST / 10)?;
        let router = match self.router.get() {
            Some(router) => router,
            None => {
                let router = analysis.examples.router_of(self.side, &[self.id()])?;
                self.router.get_or_init(|| router)
            }
        };
        let found = request.ask(|query| router.find(query));
        Ok(found.map(|found| self.joining.apply(request.path.as_bytes(), found.matched_len)))
    }

    /// Whether this route has the hosts, headers and server names of each request of `other`.
    pub(super) fn admits_clients_of(&self, other: &Self) -> bool {
        let [own, others] = [&self.rule, &other.rule];
        let has_hosts = !others.hosts.is_empty() && others.hosts.iter().all(|host| self.has_host(host));
        !self.is_expression
            && (own.hosts.is_empty() || has_hosts)
            && (own.headers.is_empty() || own.headers == others.headers)
            && (own.snis.is_empty() || own.snis == others.snis)
    }

    pub(super) fn has_host(&self, host: &str) -> bool {
        self.rule.hosts.is_empty() || self.rule.hosts.iter().any(|own| host_covers(own, host))
    }
}

impl Joining {
    /// `route` has at least the members `strip_path` and `path_handling`.
    pub(super) fn of(route: &Doc, service: &Entity, order: RouteOrder) -> Self {
        // As in `RoutePlan::strips_path` and `Snapshot::has_path_handling_v1`.
        let is_grpc = service.text_member("protocol").is_some_and(|protocol| protocol.starts_with("grpc"));
        Self {
            service_path: service.text_member("path").map(Rc::from),
            strips: *value_at(route, "strip_path") != false && !is_grpc,
            is_v1: order == RouteOrder::Traditional && *value_at(route, "path_handling") == "v1",
            fixed: None,
        }
    }

    /// Returns the joining of a route whose plugins do this to the path.
    pub(super) fn with_path(&self, path: &ForwardedPath) -> Self {
        let ForwardedPath::Fixed(fixed) = path else { return self.clone() };
        Self { fixed: Some(path::escape(fixed.as_bytes()).into()), ..self.clone() }
    }

    /// Returns the joining with `strip_path` turned off.
    pub(super) fn unstripped(&self) -> Self {
        Self { strips: false, ..self.clone() }
    }

    /// Returns the text that begins all paths at the server, without a final slash.
    pub(super) fn stem(&self) -> String {
        self.beginning(b"/")
    }

    /// Returns the same for the requests that match a path which begins with `literal`.
    pub(super) fn beginning(&self, literal: &[u8]) -> String {
        let path = if literal.is_empty() { b"/" } else { literal };
        let mut beginning = self.apply(path, path.len());
        beginning.truncate(beginning.trim_end_matches('/').len());
        beginning
    }

    /// Whether the server receives the whole path of each request of a set, after the `stem`.
    pub(super) fn keeps_path(&self, set: &RequestSet) -> bool {
        let strips_only_slash = set.regex_priority.is_none() && set.literal.len() <= 1;
        self.fixed.is_none() && (!self.strips || strips_only_slash)
    }

    /// Whether all requests of a set reach one path at the server, apart from a final slash.
    pub(super) fn has_one_arrival(&self, set: &RequestSet) -> bool {
        self.fixed.is_some() || if self.strips { set.matches_whole_path() } else { set.has_one_path() }
    }

    /// Whether two joinings that both keep a path give it the same path at the server.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.is_v1 == other.is_v1 && self.stem() == other.stem()
    }

    fn apply(&self, path: &[u8], matched_len: usize) -> String {
        let request = RequestPath {
            path,
            matched_len,
            replaced: self.fixed.as_deref().map(str::as_bytes),
            query: None,
            is_query_replaced: false,
        };
        let mut arrival = Vec::new();
        if let Some(upstream_path) = UpstreamPath::new(self.service_path.as_deref(), self.strips, request) {
            upstream_path.with_v1(self.is_v1).write(&mut arrival);
        }
        String::from_utf8_lossy(&arrival).into_owned()
    }
}
