//! Stamped changes: updates of the catalog in a cluster where several nodes write.
//!
//! A stamp is the time and the origin of a change. Conflicts about one entity are settled before a change arrives here
//! (`tidegate_cluster::core::registers`). Two entities can still have the same unique key, such as a name, so the catalog
//! keeps their stamps to decide which one owns it.

use tidegate_proto::Revision;

use crate::catalog::{Catalog, KindTable};
use crate::stored::{Change, StampedChange};

impl Catalog {
    /// Creates a catalog by applying changes in the given order.
    pub fn from_stamped(changes: impl IntoIterator<Item = StampedChange>, revision: Revision) -> Self {
        let mut catalog = Self::empty(revision);
        catalog.merge(changes, revision);
        catalog
    }

    /// Applies the newest changes of entities, and sets the revision.
    pub fn merge(&mut self, changes: impl IntoIterator<Item = StampedChange>, revision: Revision) {
        for StampedChange { change, stamp } in changes {
            self.remove(change.kind, change.id);
            if let Some(entity) = change.entity {
                let table = self.tables.entry(change.kind.name).or_insert_with(|| KindTable::of(change.kind));
                // `put` needs the new stamp to decide whether this entity owns its unique keys.
                table.stamps.insert(change.id, stamp);
                self.put(entity);
            }
        }
        self.revision = revision;
    }

    /// Returns all entities with their stamps, as `from_stamped` accepts them.
    pub fn stamped(&self) -> Vec<StampedChange> {
        let stamped = |table: &'_ KindTable| -> Vec<_> {
            let stamped = table.entities.iter().map(|(id, entity)| StampedChange {
                change: Change { kind: table.kind, id: *id, entity: Some(entity.clone()) },
                stamp: table.stamps.of(*id),
            });
            stamped.collect()
        };
        self.tables.values().flat_map(stamped).collect()
    }
}
