//! Access to the `Escrow` of this process for other tasks than the one that polls them.

use std::sync::Arc;

use tidegate_limits::escrow::{Escrow, Now};

use crate::driver::limit_sync::LimitSync;
use crate::driver::strict::StandaloneEscrow;

#[doc(hidden)]
pub use crate::driver::escrow_handle::EscrowHandle as RightsHandle;

/// The permits of a node with or without peers.
#[derive(Clone)]
pub struct EscrowHandle(Holder);

#[derive(Clone)]
enum Holder {
    Cluster(Arc<LimitSync>),
    Standalone(Arc<StandaloneEscrow>),
}

impl EscrowHandle {
    pub(super) fn of_cluster(limit_sync: Arc<LimitSync>) -> EscrowHandle {
        EscrowHandle(Holder::Cluster(limit_sync))
    }

    pub fn standalone(rights: Arc<StandaloneEscrow>) -> EscrowHandle {
        EscrowHandle(Holder::Standalone(rights))
    }

    pub fn read<T>(&self, read: impl FnOnce(&Escrow, Now) -> T) -> T {
        self.with(|rights, now| read(rights, now))
    }

    /// Changes the permits, and has them polled.
    pub fn change<T>(&self, change: impl FnOnce(&mut Escrow, Now) -> T) -> T {
        let result = self.with(change);
        match &self.0 {
            Holder::Cluster(limit_sync) => limit_sync.rights_changed.notify_one(),
            Holder::Standalone(rights) => rights.changed.notify_one(),
        }
        result
    }

    fn with<T>(&self, f: impl FnOnce(&mut Escrow, Now) -> T) -> T {
        match &self.0 {
            Holder::Cluster(limit_sync) => limit_sync.with_rights(|rights| f(rights, limit_sync.now())),
            Holder::Standalone(rights) => rights.with(f),
        }
    }
}
