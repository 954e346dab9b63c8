//! Endpoints that add up what each node has for itself: the course of its traffic, its fullest counters, and the state
//! of its upstreams. Each module has the answer of one node, and the endpoint that collects the answers.

pub(crate) mod counters;
mod reports;
pub(crate) mod timeline;
pub(crate) mod upstreams;

use std::sync::{Arc, OnceLock, Weak};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use serde::Serialize;

use crate::handles::node_queries::Topic;
use tidegate_cluster::core::view::{Cluster, QueryResponder};
use tidegate_core::traffic::Traffic;
use tidegate_snapshot::live::LiveSnapshot;

/// Answers the queries of peers for these endpoints, and passes other queries on.
pub struct OverviewQueries {
    traffic: Arc<Traffic>,
    live: Arc<LiveSnapshot>,
    /// Weak, because the cluster owns its responder.
    cluster: OnceLock<Weak<dyn Cluster>>,
    others: Arc<dyn QueryResponder>,
}

impl OverviewQueries {
    pub fn new(traffic: Arc<Traffic>, live: Arc<LiveSnapshot>, others: Arc<dyn QueryResponder>) -> Self {
        Self { traffic, live, cluster: OnceLock::new(), others }
    }

    /// Sets the cluster, which starts after its responder.
    pub fn use_cluster(&self, cluster: Arc<dyn Cluster>) {
        self.cluster.get_or_init(|| Arc::downgrade(&cluster));
    }
}

impl QueryResponder for OverviewQueries {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        let parts = if topic == Topic::Timeline.name() {
            serde_json::from_slice(arguments).ok().map(|query| encoded([timeline::answer(&self.traffic, &query)]))
        } else if topic == Topic::Counters.name() {
            let asked = self.cluster.get().and_then(Weak::upgrade).zip(serde_json::from_slice(arguments).ok());
            asked.map(|(cluster, size)| encoded([counters::answer(&*cluster, size)]))
        } else if topic == Topic::Upstreams.name() {
            Some(encoded(upstreams::answer(&self.live)))
        } else {
            return self.others.answer(topic, arguments);
        };
        stream::iter(parts.unwrap_or_default()).boxed()
    }
}

fn encoded(parts: impl IntoIterator<Item = impl Serialize>) -> Vec<Vec<u8>> {
    parts.into_iter().filter_map(|part| serde_json::to_vec(&part).ok()).collect()
}
