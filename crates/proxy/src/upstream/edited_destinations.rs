//! The destinations of requests for which a plugin changed the target, the protocol, the retries or the timeouts.
//!
//! Such changes are often the same for many requests. So the changed destinations are cached, and their connections and
//! round-robin positions are shared like those of services.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};
use tidegate_entity::kinds::service::TlsSans;
use tidegate_snapshot::plan::{Destination, ServiceBackend};
use tidegate_snapshot::target_groups::TargetGroups;
use tidegate_snapshot::upstream_tls::UpstreamTls;

/// Maximum number of cached destinations. When it is reached, the cache is cleared.
const DESTINATIONS_MAX: usize = 1_024;
/// Maximum number of intermediate certificates of a public server. Cross-signed roots make such chains long.
const PUBLIC_CHAIN_MAX: u32 = 5;

/// Cache of one worker's changed destinations.
#[derive(Default)]
pub struct EditedDestinations {
    known: RefCell<HashTable<EditedDestination>>,
    hasher: RandomState,
}

struct EditedDestination {
    hash: u64,
    /// The destination of the service.
    base: Arc<Destination>,
    edits: DestinationEdits,
    verifies: bool,
    /// The upstreams of the snapshot for which `destination` was made.
    upstreams: Arc<TargetGroups>,
    destination: Arc<Destination>,
}

impl EditedDestinations {
    /// Returns the destination `base` with these changes. An upstream that no longer exists leaves the backend
    /// unchanged.
    pub fn edited(
        &self,
        base: &Arc<Destination>,
        edits: &DestinationEdits,
        upstreams: &Arc<TargetGroups>,
    ) -> Arc<Destination> {
        self.find(base, (edits, false), upstreams)
    }

    /// As `edited`. With `verifies`, the server needs a certificate of an authority that the node trusts.
    pub(crate) fn find(
        &self,
        base: &Arc<Destination>,
        (edits, verifies): (&DestinationEdits, bool),
        upstreams: &Arc<TargetGroups>,
    ) -> Arc<Destination> {
        let hash = self.hasher.hash_one((Arc::as_ptr(base).addr(), edits));
        let mut known = self.known.borrow_mut();
        let is_same = |found: &EditedDestination| {
            Arc::ptr_eq(&found.base, base)
                && Arc::ptr_eq(&found.upstreams, upstreams)
                && (&found.edits, found.verifies) == (edits, verifies)
        };
        if let Some(found) = known.find(hash, is_same) {
            return Arc::clone(&found.destination);
        }
        if known.len() >= DESTINATIONS_MAX {
            known.clear();
        }
        let mut destination = edited(base, edits, upstreams);
        if verifies {
            let settings = UpstreamTls::new((Some(true), Some(PUBLIC_CHAIN_MAX)), None, TlsSans::default(), None);
            destination.tls_settings = Some(Arc::new(settings));
        }
        let destination = Arc::new(destination);
        let base = Arc::clone(base);
        let upstreams = Arc::clone(upstreams);
        let edits = edits.clone();
        let new = EditedDestination { hash, base, edits, verifies, upstreams, destination: Arc::clone(&destination) };
        known.insert_unique(hash, new, |known| known.hash);
        destination
    }
}

fn edited(base: &Destination, edits: &DestinationEdits, upstreams: &TargetGroups) -> Destination {
    let mut destination = base.clone();
    match &edits.target {
        Some(TargetEdit::Host { host, port }) => {
            destination.backend = ServiceBackend::Host { host: host.clone(), port: *port };
            destination.host_header = None;
        }
        Some(TargetEdit::Upstream(name)) => {
            if let Some(backend) = upstreams.named(name) {
                destination.backend = backend.clone();
                destination.host_header = match backend {
                    ServiceBackend::Group(group) => group.settings.host_header.clone(),
                    ServiceBackend::Host { .. } => None,
                };
            }
        }
        None => {}
    }
    destination.tls = edits.uses_tls.unwrap_or(destination.tls);
    destination.retries = edits.retries.unwrap_or(destination.retries);
    if let Some([connect, write, read]) = edits.timeouts_ms {
        destination.connect_timeout_ms = connect;
        destination.write_timeout_ms = write;
        destination.read_timeout_ms = read;
    }
    destination
}
