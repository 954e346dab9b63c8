//! The parts of limits that nodes exchange by queries, outside the exchange of counts.

pub(super) mod places;

use std::sync::Arc;

use futures_util::stream::BoxStream;
use tokio_util::sync::CancellationToken;

use crate::cluster::core::view::{IN_PROGRESS_TOPIC, QueryResponder};
use crate::counter::Counters;
use crate::node::limits::places::PlaceFeed;

/// Answers the queries of peers about limits, and passes other queries on.
pub(super) struct LimitQueries {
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
        Arc::new(Self { places, others })
    }
}

impl QueryResponder for LimitQueries {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        match topic {
            IN_PROGRESS_TOPIC => self.places.subscribe(),
            _ => self.others.answer(topic, arguments),
        }
    }
}
