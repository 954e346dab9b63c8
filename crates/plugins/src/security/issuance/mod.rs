//! What the plugin `acme` shares with the task of the node that orders certificates, and the decisions of that task.
//!
//! There is no lock between nodes. All nodes see the same `records`, and `schedule` tells each of them from these when
//! it is its turn.

pub mod config;
pub mod records;
pub mod schedule;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tidegate_base::lock::Lock;

use crate::security::issuance::config::AcmeConfig;

/// The `Plugin::state` of the instance of `acme`.
pub struct AcmeInstance {
    pub config: AcmeConfig,
    /// The answers to challenges by their token, on a node whose store accepts no writes.
    pub(super) challenges: Arc<Mutex<HashMap<String, Bytes>>>,
}

impl AcmeInstance {
    /// Replaces the challenges that are not entities.
    pub fn set_challenges(&self, challenges: HashMap<String, Bytes>) {
        *self.challenges.locked() = challenges;
    }

    pub(super) fn challenge(&self, token: &str) -> Option<Bytes> {
        self.challenges.locked().get(token).cloned()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
