//! Which consumers differ between two snapshots, so that work on the plans of customers can follow the change.

use std::collections::VecDeque;
use std::sync::Arc;

use uuid::Uuid;

/// Maximum number of changes that a journal keeps. A build copies them, and readers look after each build.
const CHANGES_MAX: usize = 512;

/// The consumers whose entity or groups changed last, since the last change that may concern all consumers.
#[derive(Clone)]
pub struct ConsumerJournal {
    /// Counts the changes from a random start, so that the positions of two journals lie far apart.
    position: u64,
    /// Oldest change first.
    consumers: Arc<VecDeque<Uuid>>,
}

impl ConsumerJournal {
    /// Creates a journal that reaches back to no position of another one.
    pub(crate) fn new() -> Self {
        Self { position: Uuid::new_v4().as_u64_pair().1, consumers: Arc::default() }
    }

    /// Returns the position after the latest change.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the consumers that changed after the position of an earlier snapshot. `None`: routes, services or plugins
    /// have changed, or more consumers than the journal keeps.
    pub fn since(&self, position: u64) -> Option<Vec<Uuid>> {
        let count = usize::try_from(self.position.wrapping_sub(position)).ok()?;
        let seen = self.consumers.len().checked_sub(count)?;
        Some(self.consumers.range(seen..).copied().collect())
    }

    pub(crate) fn record(&mut self, changed: impl IntoIterator<Item = Uuid>) {
        for consumer in changed {
            let consumers = Arc::make_mut(&mut self.consumers);
            if consumers.len() == CHANGES_MAX {
                consumers.pop_front();
            }
            consumers.push_back(consumer);
            self.position = self.position.wrapping_add(1);
        }
    }
}
