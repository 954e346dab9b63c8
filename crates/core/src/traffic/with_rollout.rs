//! Marks the requests that were served with the changes of a rollout.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A request, or an event of the feed, with one more member in its JSON. Older nodes ignore that member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WithRollout<T> {
    #[serde(flatten)]
    pub item: T,
    /// The id of the rollout. The Admin API replaces it with the name, if the caller sees the rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<String>,
}

impl<T> WithRollout<T> {
    pub(super) fn new(item: T, rollout: Option<Uuid>) -> Self {
        Self { item, rollout: rollout.map(|id| id.to_string()) }
    }
}
