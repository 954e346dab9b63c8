//! Data that only one node has, for the endpoints that show it for the whole cluster: its traffic, its requests, and the
//! changes that it received. Peers ask for it over the connections between nodes.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_core::clock::unix_s;

use crate::handles::audit_log::AuditLog;
use tidegate_cluster::core::view::QueryResponder;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::requests::RequestFilter;

/// Number of elements in one part of an answer, which is at most 1 MB.
const PART_LEN: usize = 250;

/// What a query is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Traffic,
    Requests,
    Audit,
    /// Calls to language models. The argument is the number of hours.
    Models,
    /// Answered from the counters, by `endpoints::shadow`.
    Shadow,
    /// These three are answered by `endpoints::overview`.
    Timeline,
    Counters,
    Upstreams,
}

/// Arguments of `Topic::Traffic`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TrafficQuery {
    pub window_s: u64,
    /// `None`: all routes.
    pub route: Option<uuid::Uuid>,
}

/// Answers queries with the data of this node.
pub struct NodeQueries {
    pub node_id: String,
    pub region: String,
    pub traffic: Arc<Traffic>,
    pub audit: Arc<AuditLog>,
}

impl Topic {
    /// Returns the name in queries between nodes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Traffic => "traffic",
            Self::Requests => "requests",
            Self::Audit => "audit",
            Self::Models => "models",
            Self::Shadow => "shadow",
            Self::Timeline => "timeline",
            Self::Counters => "fullest_counters",
            Self::Upstreams => "upstream_states",
        }
    }
}

impl NodeQueries {
    pub(crate) fn stream(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Value> {
        let topics = [Topic::Traffic, Topic::Requests, Topic::Audit, Topic::Models];
        match topics.into_iter().find(|known| known.name() == topic) {
            Some(Topic::Traffic) => match serde_json::from_slice::<TrafficQuery>(arguments) {
                Ok(query) => self.traffic(&query),
                Err(_) => stream::empty().boxed(),
            },
            Some(Topic::Requests) => match serde_json::from_slice(arguments) {
                Ok(filter) => self.requests(filter),
                Err(_) => stream::empty().boxed(),
            },
            Some(Topic::Audit) => {
                let entries = self.audit.all();
                let parts: Vec<_> = entries.chunks(PART_LEN).map(|part| json!(part)).collect();
                stream::iter(parts).boxed()
            }
            Some(Topic::Models) => {
                let hours = serde_json::from_slice(arguments).unwrap_or(0);
                let uses = self.traffic.models().uses(unix_s().unsigned_abs(), hours);
                let parts: Vec<_> = uses.chunks(PART_LEN).map(|part| json!(part)).collect();
                stream::iter(parts).boxed()
            }
            Some(Topic::Shadow | Topic::Timeline | Topic::Counters | Topic::Upstreams) | None => {
                stream::empty().boxed()
            }
        }
    }

    /// Returns the traffic by route, in parts of the form `{"region": …, "routes": […]}`.
    fn traffic(&self, query: &TrafficQuery) -> BoxStream<'static, Value> {
        let routes = self.traffic.history.routes(unix_s().unsigned_abs(), query.window_s, query.route);
        let part = |part: &[_]| json!({ "region": self.region, "routes": part });
        let parts: Vec<_> = routes.chunks(PART_LEN).map(part).collect();
        stream::iter(parts).boxed()
    }

    /// Returns requests as they end, each with the node and its region.
    fn requests(&self, filter: RequestFilter) -> BoxStream<'static, Value> {
        let mut events = self.traffic.feed.watch(filter);
        let (node, region) = (self.node_id.clone(), self.region.clone());
        let shown = stream::poll_fn(move |cx| events.poll_recv(cx)).map(move |event| {
            let mut shown = json!(event);
            shown["node"] = node.as_str().into();
            shown["region"] = region.as_str().into();
            shown
        });
        shown.boxed()
    }
}

impl QueryResponder for NodeQueries {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        self.stream(topic, arguments).map(|part| part.to_string().into_bytes()).boxed()
    }
}
