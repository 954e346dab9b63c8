//! The parts of limits that nodes exchange by queries, outside the exchange of counts.

pub(super) mod credits;
pub(super) mod places;

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::node::limits::places::PlaceFeed;
use tidegate_admin::endpoints::shadow;
use tidegate_admin::handles::node_queries::Topic;
use tidegate_cluster::core::view::{IN_PROGRESS_TOPIC, QueryResponder, USAGE_TOPIC};
use tidegate_limits::counter::Counters;

/// Answers the queries of peers about limits, and passes other queries on.
pub(super) struct LimitQueries {
    counters: Arc<Counters>,
    places: PlaceFeed,
    others: Arc<dyn QueryResponder>,
}

impl LimitQueries {
    /// Starts the task that reports the requests in progress; it ends when `stop` is cancelled.
    pub(super) fn start(
        node_id: &str,
        counters: &Arc<Counters>,
        others: Arc<dyn QueryResponder>,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let places = PlaceFeed::new(node_id, counters.in_progress().clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(places.clone().run()));
        Arc::new(Self { counters: counters.clone(), places, others })
    }
}

impl QueryResponder for LimitQueries {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        match topic {
            IN_PROGRESS_TOPIC => self.places.subscribe(),
            USAGE_TOPIC => {
                let usage = serde_json::from_slice(arguments).ok().map(|query| self.counters.node_usage(&query));
                stream::iter(usage.map(|usage| json!(usage).to_string().into_bytes())).boxed()
            }
            _ if topic == Topic::Shadow.name() => {
                stream::iter(shadow::answer(&self.counters)).map(|part| part.to_string().into_bytes()).boxed()
            }
            credits::TOPIC => credits::answer(&self.counters),
            _ => self.others.answer(topic, arguments),
        }
    }
}
