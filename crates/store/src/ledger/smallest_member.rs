//! Decides whether the member with the least memory has room for a write.

use std::sync::Arc;

use tidegate_base::memory::{self, ConfigurationRoom};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::revocation;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};

/// Bytes that a write may add if it also revokes something, so that a key can be replaced by a longer one.
const REPLACEMENT_BYTES: i64 = 1_024;

/// Number of blocks for which there is always room. Unlike other revocations, blocks take memory, so further ones
/// count like routes.
const FREE_BLOCKS_MAX: usize = 1_000;

/// The member that has the least room.
#[derive(Clone, Debug)]
pub(super) struct SmallestMember {
    /// `None` in a command, which knows only its own machine.
    pub(super) node_id: Option<String>,
    pub(super) room: ConfigurationRoom,
}

/// What changes add to the memory of a node, apart from revocations and from the node's own records.
#[derive(Default)]
struct Growth {
    bytes: i64,
    /// The part of `bytes` in consumers, credentials and memberships.
    customer_bytes: i64,
    revocations: usize,
}

impl SmallestMember {
    pub(super) fn this_machine() -> Self {
        Self { node_id: None, room: ConfigurationRoom::planned(memory::limit_bytes()) }
    }

    /// `changes` include the `earlier` ones of other writers in the transaction.
    pub(super) fn check(&self, catalog: &Catalog, earlier: &[Change], changes: &[Change]) -> Result<(), Rejection> {
        let added: i64 = changes.iter().map(|change| added_bytes(catalog, change)).sum();
        // The validation of the write has already compiled its schemas, and every member will compile the same.
        let needed = configuration_bytes(catalog).saturating_add_signed(added);
        if needed <= self.room.max_bytes {
            return Ok(());
        }

        let own = Growth::of(catalog, changes).beyond(&Growth::of(catalog, earlier));
        let tolerated = if own.revocations > 0 { REPLACEMENT_BYTES } else { 0 };
        let fits_reserve = own.customer_bytes <= tolerated && needed <= self.room.max_bytes_with_reserve();
        if own.bytes <= tolerated || fits_reserve { Ok(()) } else { Err(self.refusal(needed)) }
    }

    pub(super) fn compilation_refusal(&self, needed_bytes: u64) -> Rejection {
        let shortage = self.shortage(needed_bytes);
        Rejection::insufficient_memory(format!(
            "while the new schemas or patterns are compiled beside the present ones, the configuration would take at least {shortage}: \
             give it more memory, make them smaller, or delete entities"
        ))
    }

    fn refusal(&self, needed_bytes: u64) -> Rejection {
        let shortage = self.shortage(needed_bytes);
        Rejection::insufficient_memory(format!(
            "the configuration would take {shortage}: give it more memory, or delete entities"
        ))
    }

    /// Returns the part of a refusal that has the numbers.
    fn shortage(&self, needed_bytes: u64) -> String {
        // Rounded away from each other, so that the two sizes never look equal.
        let tenths_of_mib = |bytes: u64| bytes as f64 * 10.0 / f64::from(1 << 20);
        let needed_mib = tenths_of_mib(needed_bytes).ceil() / 10.0;
        let room_mib = tenths_of_mib(self.room.max_bytes).floor() / 10.0;
        let member = self.node_id.as_ref().map_or_else(|| "this machine".to_owned(), |id| format!("the node '{id}'"));
        let limit_mib = self.room.limit_bytes >> 20;
        format!("{needed_mib:.1} MiB, but {member} has room for {room_mib:.1} MiB in its {limit_mib} MiB of memory")
    }
}

impl Growth {
    fn of(catalog: &Catalog, changes: &[Change]) -> Self {
        let mut growth = Self::default();
        let mut new_blocks = 0;
        for change in changes.iter().filter(|change| !change.kind.is_bookkeeping()) {
            let before = catalog.get(change.kind, change.id).map(|entity| &**entity);
            let is_new_block = change.kind.denies_access() && before.is_none();
            new_blocks += usize::from(is_new_block);
            let needs_room = is_new_block && catalog.count(change.kind) + new_blocks > FREE_BLOCKS_MAX;
            // At the time 0, so that all nodes come to the same result.
            let revokes = revocation::revokes(change.kind, before, change.entity.as_deref(), 0) && !needs_room;

            let added = added_bytes(catalog, change);
            let bytes = if revokes { added.min(0) } else { added };
            growth.bytes += bytes;
            growth.customer_bytes += if change.kind.gives_access() { bytes } else { 0 };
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

/// Returns the estimated memory of the entities in `catalog`, and of all that this process has compiled.
pub(super) fn configuration_bytes(catalog: &Catalog) -> u64 {
    catalog.memory_bytes() as u64 + memory::CompiledMemory::total_bytes()
}

/// Returns the memory that a change adds; negative if it frees some.
fn added_bytes(catalog: &Catalog, change: &Change) -> i64 {
    let bytes = |entity: Option<&Arc<Entity>>| entity.map_or(0, |entity| entity.memory_bytes() as i64);
    bytes(change.entity.as_ref()) - bytes(catalog.get(change.kind, change.id))
}
