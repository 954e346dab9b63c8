//! Items of earlier releases that the program no longer uses.

use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_proto::Revision;

use crate::build::SnapshotBuilder;
use crate::compiled::{BuildError, EntityList, Snapshot};

#[doc(hidden)]
impl SnapshotBuilder {
    /// Like `update` with all entities.
    pub fn build(&mut self, entities: EntityList, revision: Revision) -> (Snapshot, Vec<BuildError>) {
        self.update(EntitiesInForce::All(entities), revision)
    }
}
