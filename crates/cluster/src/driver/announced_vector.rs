//! The version vector that heartbeats announce: the newest one whose configuration is in use for requests. So a write
//! that waits for all nodes is in effect everywhere when it completes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tidegate_core::serving::ServedConfig;
use tidegate_proto::{Revision, VersionVector};
use tokio::sync::watch;

/// Maximum number of version vectors that wait for their snapshot. At the bound, the newest one is replaced.
const WAITING_MAX: usize = 64;

/// The announced version vector, and those that follow it.
pub struct AnnouncedVector {
    live: Arc<dyn ServedConfig>,
    /// Changes with each new snapshot.
    pub published: watch::Receiver<(Revision, Duration)>,
    announced: VersionVector,
    /// Version vectors that this node has applied since, oldest first.
    waiting: VecDeque<VersionVector>,
}

impl AnnouncedVector {
    pub fn new(live: Arc<dyn ServedConfig>, applied: VersionVector) -> Self {
        Self { published: live.revisions(), live, announced: applied, waiting: VecDeque::new() }
    }

    pub fn vector(&self) -> &VersionVector {
        &self.announced
    }

    /// Whether the node has a snapshot.
    pub(super) fn serves(&self) -> bool {
        self.live.is_serving()
    }

    /// Announces a version vector that may be smaller than the previous ones.
    pub fn reset(&mut self, applied: VersionVector) {
        self.waiting.clear();
        self.announced = applied;
    }

    /// Records the version vector of the storage, and returns whether the announced one has changed. Before the first
    /// snapshot the node serves no requests, so it announces what it has applied.
    pub fn update(&mut self, applied: &VersionVector) -> bool {
        if self.waiting.back().unwrap_or(&self.announced) != applied {
            self.waiting.truncate(WAITING_MAX - 1);
            self.waiting.push_back(applied.clone());
        }
        let revision = self.published.borrow().0;
        let serves = self.serves();
        let in_use = self.waiting.iter().take_while(|vector| !serves || vector.revision() <= revision).count();
        let newest = self.waiting.drain(..in_use).next_back();
        newest.map(|vector| self.announced = vector).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::one_upstream::OneUpstream;

    #[test]
    fn a_vector_is_announced_once_its_snapshot_is_in_use() {
        let live = Arc::<OneUpstream>::default();
        let vector = |number| VersionVector::of_database(Revision::new(1, number));
        let publish = |number| live.publish(Revision::new(1, number));
        let mut announced = AnnouncedVector::new(live.clone(), VersionVector::default());
        assert!(announced.update(&vector(1)), "the node serves no requests yet");
        publish(1);
        for number in 2..=100 {
            assert!(!announced.update(&vector(number)));
        }
        publish(40);
        assert!(announced.update(&vector(101)));
        assert_eq!(announced.vector(), &vector(40));
        publish(101);
        assert!(announced.update(&vector(101)) && !announced.update(&vector(101)));
        assert_eq!(announced.vector(), &vector(101));
    }
}
