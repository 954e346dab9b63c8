//! Access to the `Rights` of this process for other tasks than the one that polls them.

use std::sync::Arc;

use tidegate_limits::escrow::{Now, Rights};

use crate::driver::limit_sync::LimitSync;
use crate::driver::strict::StandaloneRights;

/// The rights of a node with or without peers.
#[derive(Clone)]
pub struct RightsHandle(Holder);

#[derive(Clone)]
enum Holder {
    Cluster(Arc<LimitSync>),
    Standalone(Arc<StandaloneRights>),
}

impl RightsHandle {
    pub(super) fn of_cluster(limit_sync: Arc<LimitSync>) -> RightsHandle {
        RightsHandle(Holder::Cluster(limit_sync))
    }

    pub fn standalone(rights: Arc<StandaloneRights>) -> RightsHandle {
        RightsHandle(Holder::Standalone(rights))
    }

    pub fn read<T>(&self, read: impl FnOnce(&Rights, Now) -> T) -> T {
        self.with(|rights, now| read(rights, now))
    }

    /// Changes the rights, and has them polled.
    pub fn change<T>(&self, change: impl FnOnce(&mut Rights, Now) -> T) -> T {
        let result = self.with(change);
        match &self.0 {
            Holder::Cluster(limit_sync) => limit_sync.rights_changed.notify_one(),
            Holder::Standalone(rights) => rights.changed.notify_one(),
        }
        result
    }

    fn with<T>(&self, f: impl FnOnce(&mut Rights, Now) -> T) -> T {
        match &self.0 {
            Holder::Cluster(limit_sync) => limit_sync.with_rights(|rights| f(rights, limit_sync.now())),
            Holder::Standalone(rights) => rights.with(f),
        }
    }
}
