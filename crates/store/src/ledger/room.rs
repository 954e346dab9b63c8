//! Refuses a write that would make the configuration larger than the smallest member of the cluster can hold.
//!
//! Every node holds all entities, so such a write would stop all nodes of that size at once, and keep them from starting.
//! Only the node that decides on a write checks it. A change that was committed is always applied.
//!
//! A write that compiles schemas also needs room for the peak of that compilation, beside the versions that it replaces.
//! Every member repeats the compilation, so the smallest one decides here too.

use std::sync::Arc;

use tidegate_base::lock::Lock;
use tidegate_base::memory::compilation::CompilationRoom;
use tidegate_base::memory::{CompiledMemory, ConfigurationRoom};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::syntax::compiled_texts;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, Entity};

use crate::ledger::Ledger;
use crate::ledger::catalog_state::WriteMode;
use crate::ledger::comparison::{difference, in_catalog_order};
use crate::ledger::smallest_member::{SmallestMember, configuration_bytes};

/// The room that the smallest member has for the compilations of one write. Their results stay in memory until this is
/// dropped, so keep it until the write is in effect.
#[derive(Clone)]
pub struct WriteRoom {
    smallest: SmallestMember,
    entity_bytes: u64,
    compilations: Arc<CompilationRoom>,
}

impl WriteRoom {
    /// Returns the result of `validate`, unless a compilation in it lacked room.
    pub fn admit<T>(&self, validate: impl FnOnce() -> T) -> Result<T, Rejection> {
        let validated = self.compilations.run(validate);
        validated.map_err(|shortage| {
            compiled_texts::release_waiting();
            self.smallest.compilation_refusal(self.entity_bytes + shortage.needed_bytes)
        })
    }

    /// Whether the write has compiled nothing.
    pub fn is_empty(&self) -> bool {
        self.compilations.is_empty()
    }
}

impl Ledger {
    /// Returns the room for the compilations of a write that begins now.
    pub fn write_room(&self) -> WriteRoom {
        let smallest = self.smallest.locked().clone();
        let entity_bytes = self.read(Catalog::memory_bytes) as u64;
        let room = smallest.room;
        let mut max_bytes = room.max_bytes_with_reserve().saturating_sub(entity_bytes);
        // A node that has got less memory must still be able to replace a large document by a small one.
        if CompiledMemory::total_bytes() > max_bytes {
            max_bytes = CompiledMemory::total_bytes() + (room.max_bytes_with_reserve() - room.max_bytes);
        }
        WriteRoom { smallest, entity_bytes, compilations: CompilationRoom::new(max_bytes) }
    }

    /// Sets the room that writes have to fit into, and the node that has no more than that.
    pub fn set_room(&self, node_id: String, room: ConfigurationRoom) {
        *self.smallest.locked() = SmallestMember { node_id: Some(node_id), room };
    }

    pub fn room(&self) -> ConfigurationRoom {
        self.smallest.locked().room
    }

    /// Returns the estimated memory of all entities and their compiled forms, which has to fit into the room.
    pub fn configuration_bytes(&self) -> u64 {
        self.read(configuration_bytes)
    }

    /// Returns the estimated memory of the records of deleted entities, which include entries of the history. It takes
    /// nothing from the room, because no write could free it.
    pub fn tombstone_bytes(&self) -> u64 {
        self.state.read(|state| match &state.write_mode {
            WriteMode::SingleLeader(_) => 0,
            WriteMode::MultiLeader(merge) => merge.tombstone_bytes(),
        })
    }

    /// Checks that there is room for a configuration that is to replace the present one by `replace_all`.
    pub fn check_room_for_all(&self, entities: &[Arc<Entity>]) -> Result<(), Rejection> {
        let new_bytes: usize = entities.iter().map(|entity| entity.memory_bytes()).sum();
        if self.configuration_bytes() + new_bytes as u64 <= self.room().max_bytes {
            return Ok(());
        }

        let entities = in_catalog_order(entities.into());
        self.read(|catalog| self.check_room(catalog, &[], &difference(catalog, &entities)))
    }

    /// Refuses an import of `entities` that is certain to lack room, at a fraction of the cost of its transaction.
    pub fn check_room_for_import(&self, entities: &[Arc<Entity>]) -> Result<(), Rejection> {
        let room = self.room();
        self.read(|catalog| {
            // In a store that is too full already, the import may pass because old history expires.
            if catalog.memory_bytes() as u64 > room.max_bytes || !exceed(entities, room) {
                return Ok(());
            }
            let put = |it: &Arc<Entity>| Change { kind: it.kind(), id: it.id(), entity: Some(Arc::clone(it)) };
            self.check_room(catalog, &[], &Vec::from_iter(entities.iter().map(put)))
        })
    }

    /// Whether `entities` alone take more than the room of this machine, including the reserve.
    pub fn are_too_large_for_this_machine(entities: &[Arc<Entity>]) -> bool {
        exceed(entities, SmallestMember::this_machine().room)
    }

    /// Checks that there is room for a write. `changes` include the `earlier` ones of other writers in its transaction.
    pub(super) fn check_room(
        &self,
        catalog: &Catalog,
        earlier: &[Change],
        changes: &[Change],
    ) -> Result<(), Rejection> {
        let smallest = self.smallest.locked().clone();
        let verdict = smallest.check(catalog, earlier, changes);
        if verdict.is_err() {
            compiled_texts::release_waiting();
        }
        verdict
    }
}

fn exceed(entities: &[Arc<Entity>], room: ConfigurationRoom) -> bool {
    let bytes: usize = entities.iter().map(|entity| entity.memory_bytes()).sum();
    bytes as u64 > room.max_bytes_with_reserve()
}
