//! Data that only one node has, for the endpoints that show it for the whole cluster: its traffic, its requests, and the
//! changes that it received. Peers ask for it over the connections between nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use tidegate_base::clock::unix_s;
use tidegate_cluster::core::calls::{CallTable, Handlers};
use tidegate_cluster::core::view::QueryResponder;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::history::RouteTraffic;
use tidegate_core::traffic::models::ModelUse;
use tidegate_core::traffic::requests::{FeedEvent, ReportedRequest, RequestFilter};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_entity::kinds::block::AddressRange;
use tidegate_proto::call::messages::{NodeEvent, NodeTraffic, OfRoutes, TrafficQuery};
use tidegate_proto::call::{Call, CallError, topics};
use uuid::Uuid;

use crate::handles::audit_log::{AuditLog, AuditRow};

pub(crate) const TRAFFIC: Call<TrafficQuery, NodeTraffic<Vec<RouteTraffic>>> = topics::traffic();
pub(crate) const REQUESTS: Call<OfClients<RequestFilter>, NodeEvent<WithRollout<FeedEvent>>> = topics::requests();
pub(crate) const FAILURES: Call<OfClients<FailureQuery>, Vec<WithRollout<ReportedRequest>>> = topics::failures();
pub(crate) const ROUTE_REQUESTS: Call<OfRoutes<OfClients<RequestFilter>>, NodeEvent<WithRollout<FeedEvent>>> =
    topics::route_requests();
pub(crate) const ROUTE_FAILURES: Call<OfRoutes<OfClients<FailureQuery>>, Vec<WithRollout<ReportedRequest>>> =
    topics::route_failures();
pub(crate) const AUDIT: Call<(), Vec<AuditRow>> = topics::audit();
pub(crate) const MODELS: Call<u64, Vec<ModelUse>> = topics::models();

/// A query about requests that may be limited to some client IPs. A node of an earlier release ignores `ip`, so the
/// caller has to apply it too.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OfClients<T> {
    #[serde(flatten)]
    pub query: T,
    /// An address or a CIDR network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
}

impl<T> OfClients<T> {
    pub(crate) fn range(&self) -> Option<AddressRange> {
        self.ip.as_ref()?.parse().ok()
    }
}

/// Answers calls with the data of this node.
#[derive(Clone)]
pub struct NodeQueries {
    pub node_id: String,
    pub region: String,
    pub traffic: Arc<Traffic>,
    pub audit: Arc<AuditLog>,
}

impl NodeQueries {
    pub(crate) fn add_handlers(&self, handlers: &mut Handlers) {
        handlers.on_read(TRAFFIC, self, Self::routes);
        handlers.on_read(AUDIT, self, |node, ()| node.audit.all());
        handlers.on_read(FAILURES, self, |node, query| node.failures(&query, &|_| true));
        handlers.on_read(MODELS, self, Self::models);
        handlers.on_read(ROUTE_FAILURES, self, |node, request| node.failures_of(&request));
        let node = self.clone();
        let follow = move |filter, routes| {
            let events = node.requests(filter, routes).map(|events| events.map(Ok)).ok_or(CallError::Busy);
            stream::iter([events]).try_flatten()
        };
        let follow_all = follow.clone();
        handlers.on_stream(REQUESTS, move |filter| follow_all(filter, None));
        handlers.on_stream(ROUTE_REQUESTS, move |OfRoutes { routes, query }| follow(query, Some(routes)));
    }

    pub(crate) fn failures_of(
        &self,
        OfRoutes { routes, query }: &OfRoutes<OfClients<FailureQuery>>,
    ) -> Vec<WithRollout<ReportedRequest>> {
        self.failures(query, &|route| route.is_some_and(|id| routes.contains(&id)))
    }

    pub(crate) fn failures(
        &self,
        request: &OfClients<FailureQuery>,
        has_route: &dyn Fn(Option<Uuid>) -> bool,
    ) -> Vec<WithRollout<ReportedRequest>> {
        let Some(clients) = request.range() else {
            return self.traffic.failures().find_of_routes(&request.query, has_route);
        };
        let all = FailureQuery { size: usize::MAX, ..request.query.clone() };
        let found = self.traffic.failures().find_of_routes(&all, has_route).into_iter();
        found.filter(|it| clients.has(it.item.request.client_ip)).take(request.query.size).collect()
    }

    pub(crate) fn routes(&self, query: TrafficQuery) -> NodeTraffic<Vec<RouteTraffic>> {
        let routes = self.traffic.history.routes(unix_s().unsigned_abs(), query.window_s, query.route);
        NodeTraffic { region: self.region.clone(), routes }
    }

    pub(crate) fn models(&self, hours: u64) -> Vec<ModelUse> {
        self.traffic.models().uses(unix_s().unsigned_abs(), hours)
    }

    /// Returns requests as they end; `None` if too many watch them.
    pub(crate) fn requests(
        &self,
        filter: OfClients<RequestFilter>,
        routes: Option<BTreeSet<Uuid>>,
    ) -> Option<BoxStream<'static, NodeEvent<WithRollout<FeedEvent>>>> {
        let clients = filter.range();
        let mut events = Some(self.traffic.feed.follow_clients(filter.query, routes, clients))
            .filter(|events| !events.is_closed())?;
        let node = self.node_id.clone();
        let region = self.region.clone();
        let with_node = move |event| NodeEvent { event, node: node.clone(), region: region.clone() };
        Some(stream::poll_fn(move |cx| events.poll_recv(cx)).map(with_node).boxed())
    }
}

/// For programs that start the cluster layer with only these answers.
#[doc(hidden)]
impl QueryResponder for NodeQueries {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        let table = CallTable::default();
        let mut handlers = Handlers::default();
        self.add_handlers(&mut handlers);
        table.open(handlers);
        table.answer(topic, arguments)
    }
}
