//! Refuses a write that would make the configuration larger than the smallest member of the cluster can hold.
//!
//! Every node holds all entities, so such a write would stop all nodes of that size at once, and keep them from starting.
//! Only the node that decides on a write checks it. A change that was committed is always applied.

use std::sync::Arc;

use tidegate_base::lock::Lock;
use tidegate_base::memory::{self, ConfigurationRoom};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::revocation::AccessChange;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};

use crate::ledger::comparison::in_catalog_order;
use crate::ledger::{Ledger, difference};

/// Bytes that a write may add if it also revokes something, so that a key can be replaced by a longer one.
const REPLACEMENT_BYTES: i64 = 1_024;

/// The member that has the least room.
#[derive(Clone, Debug)]
pub(super) struct SmallestMember {
    /// `None` in a command, which knows only its own machine.
    node_id: Option<String>,
    room: ConfigurationRoom,
}

/// What changes add to the memory of a node, apart from revocations and from the node's own records.
#[derive(Default)]
struct Growth {
    bytes: i64,
    /// The part of `bytes` in consumers, credentials and memberships.
    customer_bytes: i64,
    revocations: usize,
}

impl Ledger {
    /// Sets the room that writes have to fit into, and the node that has no more than that.
    pub fn set_room(&self, node_id: String, room: ConfigurationRoom) {
        *self.smallest.locked() = SmallestMember { node_id: Some(node_id), room };
    }

    pub fn room(&self) -> ConfigurationRoom {
        self.smallest.locked().room
    }

    /// Checks that there is room for a configuration that is to replace the present one by `replace_all`.
    pub fn check_room_for_all(&self, entities: &[Arc<Entity>]) -> Result<(), Rejection> {
        let new_bytes: usize = entities.iter().map(|entity| entity.memory_bytes()).sum();
        if (self.read(Catalog::memory_bytes) + new_bytes) as u64 <= self.room().max_bytes {
            return Ok(());
        }

        let entities = in_catalog_order(entities.into());
        self.read(|catalog| self.check_room(catalog, &[], &difference(catalog, &entities)))
    }

    /// Checks that there is room for a write. `changes` include the `earlier` ones of other writers in its transaction.
    pub(super) fn check_room(
        &self,
        catalog: &Catalog,
        earlier: &[Change],
        changes: &[Change],
    ) -> Result<(), Rejection> {
        let smallest = self.smallest.locked().clone();
        let added: i64 = changes.iter().map(|change| added_bytes(catalog, change)).sum();
        let needed = (catalog.memory_bytes() as u64).saturating_add_signed(added);
        if needed <= smallest.room.max_bytes {
            return Ok(());
        }

        let own = Growth::of(catalog, changes).beyond(&Growth::of(catalog, earlier));
        let tolerated = if own.revocations > 0 { REPLACEMENT_BYTES } else { 0 };
        let fits_reserve = own.customer_bytes <= tolerated && needed <= smallest.room.max_bytes_with_reserve();
        if own.bytes <= tolerated || fits_reserve { Ok(()) } else { Err(smallest.refusal(needed)) }
    }
}

impl SmallestMember {
    pub(super) fn this_machine() -> Self {
        Self { node_id: None, room: ConfigurationRoom::planned(memory::limit_bytes()) }
    }

    fn refusal(&self, needed_bytes: u64) -> Rejection {
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let member = self.node_id.as_ref().map_or_else(|| "this machine".to_owned(), |id| format!("the node '{id}'"));
        Rejection::insufficient_memory(format!(
            "the configuration would take {:.1} MiB, but {member} has room for {:.1} MiB in its {} MiB of memory: give it \
             more memory, or delete entities",
            mebibytes(needed_bytes),
            mebibytes(self.room.max_bytes),
            self.room.limit_bytes >> 20,
        ))
    }
}

impl Growth {
    fn of(catalog: &Catalog, changes: &[Change]) -> Self {
        let mut growth = Self::default();
        for change in changes.iter().filter(|change| !change.kind.is_bookkeeping()) {
            let before = catalog.get(change.kind, change.id).map(|entity| &**entity);
            // At the time 0, so that all nodes come to the same result.
            let access = AccessChange::between(change.kind, before, change.entity.as_deref(), 0);
            let revokes = access.is_some_and(AccessChange::revokes);

            let added = added_bytes(catalog, change);
            let bytes = if revokes { added.min(0) } else { added };
            growth.bytes += bytes;
            growth.customer_bytes += if access.is_some() { bytes } else { 0 };
            growth.revocations += usize::from(revokes);
        }
        growth
    }

    fn beyond(&self, earlier: &Self) -> Self {
        Self {
            bytes: self.bytes - earlier.bytes,
            customer_bytes: self.customer_bytes - earlier.customer_bytes,
            revocations: self.revocations.saturating_sub(earlier.revocations),
        }
    }
}

/// Returns the memory that a change adds; negative if it frees some.
fn added_bytes(catalog: &Catalog, change: &Change) -> i64 {
    let bytes = |entity: Option<&Arc<Entity>>| entity.map_or(0, |entity| entity.memory_bytes() as i64);
    bytes(change.entity.as_ref()) - bytes(catalog.get(change.kind, change.id))
}
