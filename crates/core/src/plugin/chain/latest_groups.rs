//! The groups of consumers, for the methods that select instances by the id of a consumer alone.
//!
//! A chain outlives changes of memberships, so it cannot have those of one snapshot. Requests do not read this: they
//! pass the groups of their own snapshot.

use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;

use crate::plugin::directory::groups::GroupDirectory;

/// The groups in the snapshot that a builder has built last. Clones share them.
#[derive(Clone, Default)]
pub struct LatestGroups(Arc<Mutex<Arc<GroupDirectory>>>);

impl LatestGroups {
    pub fn set(&self, groups: &Arc<GroupDirectory>) {
        *self.0.locked() = Arc::clone(groups);
    }

    pub(super) fn current(&self) -> Arc<GroupDirectory> {
        Arc::clone(&self.0.locked())
    }
}
