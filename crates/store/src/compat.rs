//! Items of earlier releases that the program no longer uses.

use std::io;
use std::path::Path;

use crate::embedded::EmbeddedStore;
use crate::ledger::Ledger;
use crate::ledger::catalog_state::PreparedUpdates;
use crate::local_snapshot::{LoadedSnapshot, LocalSnapshot};
use crate::{StoreContents, StoreError, StoreUpdates};

#[doc(hidden)]
impl EmbeddedStore {
    /// Like `open_and_load`, without the contents.
    pub fn open(directory: &Path, node_id: &str) -> Result<Self, StoreError> {
        Self::open_and_load(directory, node_id).map(|(store, _)| store)
    }
}

#[doc(hidden)]
impl LocalSnapshot {
    /// Like `load_with_instances`, without the instances.
    pub fn load(&self) -> LoadedSnapshot {
        self.load_with_instances().0
    }

    /// Like `save_with_instances`, without instances.
    pub fn save(&self, contents: &StoreContents) -> io::Result<()> {
        self.save_with_instances(contents, &[])
    }
}

#[doc(hidden)]
impl Ledger {
    /// Applies updates that do not come from this node's store. Updates that are not newer than the catalog are
    /// ignored.
    pub fn apply_updates(&self, updates: StoreUpdates) {
        self.state.apply_if_newer(PreparedUpdates::new(updates));
    }
}
