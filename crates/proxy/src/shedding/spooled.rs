//! The waiting requests whose bodies are in temporary files. All workers share the disk, and so this list.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use slab::Slab;
use tidegate_base::lock::Lock;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::shedding::choice::{Holding, ResourceUse, SheddingOrder};

#[derive(Default)]
pub struct SpooledRequests(Mutex<Slab<(Holding, CancellationToken)>>);

/// Keeps a request in the list until it is dropped.
pub struct ListedFile {
    list: Arc<SpooledRequests>,
    key: usize,
    /// Cancelled when the request must be shed.
    pub shed: CancellationToken,
}

/// The outcome for a body that finds no space.
#[derive(Clone, Copy)]
pub enum SpaceVerdict {
    /// A request of another service is being shed.
    Wait,
    /// The body's own service holds most.
    Shed,
    /// Waiting requests are not the cause.
    NoRoom,
}

impl SpooledRequests {
    pub fn add(self: &Arc<Self>, service: Uuid, bytes: u64, since: Instant) -> ListedFile {
        let shed = CancellationToken::new();
        let mut files = self.0.locked();
        let key = files.vacant_key();
        let holding = Holding { is_refusable: true, amount: bytes as usize, connection_bytes: 0, since, service, key };
        files.insert((holding, shed.clone()));
        ListedFile { list: Arc::clone(self), key, shed }
    }

    /// Makes room for a body for `service` that needs `own_bytes` so far. `used_bytes`: the size of all files.
    pub fn make_room(&self, service: Uuid, own_bytes: u64, used_bytes: u64) -> SpaceVerdict {
        let files = self.0.locked();
        if files.iter().any(|(_, (_, shed))| shed.is_cancelled()) {
            return SpaceVerdict::Wait;
        }

        let usage = ResourceUse { total: used_bytes as usize, without_request: own_bytes as usize };
        let first = SheddingOrder::new(files.iter().map(|(_, (holding, _))| *holding), usage).next();
        match first.and_then(|holding| files.get(holding.key)) {
            None => SpaceVerdict::NoRoom,
            Some((holding, _)) if holding.service == service => SpaceVerdict::Shed,
            Some((_, shed)) => {
                shed.cancel();
                SpaceVerdict::Wait
            }
        }
    }
}

impl Drop for ListedFile {
    fn drop(&mut self) {
        self.list.0.locked().try_remove(self.key);
    }
}
