//! A served configuration for tests.

use std::net::SocketAddr;
use std::time::Duration;

use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_core::balancer::shared_pool::SharedPool;
use tidegate_core::serving::ServedConfig;
use tidegate_proto::Revision;
use tokio::sync::watch;
use uuid::Uuid;

/// A configuration with one upstream. It serves from the first `publish` on.
#[derive(Default)]
pub struct OneUpstream {
    pub id: Uuid,
    pub pool: SharedPool,
    pub revision: watch::Sender<(Revision, Duration)>,
}

impl OneUpstream {
    pub fn publish(&self, revision: Revision) {
        self.revision.send_replace((revision, Duration::ZERO));
    }
}

impl ServedConfig for OneUpstream {
    fn is_serving(&self) -> bool {
        self.revision.borrow().0 != Revision::default()
    }

    fn revisions(&self) -> watch::Receiver<(Revision, Duration)> {
        self.revision.subscribe()
    }

    fn manual_health(&self) -> Vec<(Uuid, ManualHealth)> {
        self.pool.manual_changes().into_iter().map(|change| (self.id, change)).collect()
    }

    fn set_health(&self, upstream: Uuid, change: ManualHealth) {
        assert_eq!(upstream, self.id);
        self.pool.set_health(change);
    }

    fn suspect(&self, upstream: Uuid, address: SocketAddr) {
        assert_eq!(upstream, self.id);
        self.pool.suspect(address);
    }
}
