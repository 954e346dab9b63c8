//! Gives a successor the configuration while this process still owns the store, if memory has room for both processes.

use std::io::{self, BufWriter};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};
use std::thread;

use tidegate_base::lock::Lock;
use tidegate_base::{memory, pace};
use tidegate_entity::catalog::Catalog;
use tidegate_store::ledger::Ledger;
use tidegate_store::ledger::copy::LedgerCopier;

use crate::node::handover::protocol::{LentState, StoreIdentity};
use crate::node::hanging_database;

/// Memory in bytes that a successor needs besides its configuration.
const SUCCESSOR_BYTES: u64 = 32 << 20;

pub(crate) struct Lender {
    pub ledger: Arc<Ledger>,
    keeps_configuration: bool,
    /// `None` until the successor has asked.
    copier: Option<Arc<Mutex<LedgerCopier>>>,
    /// Whether the database hangs; `None` until the successor has asked.
    is_hanging: Option<bool>,
}

impl Lender {
    pub(crate) fn new(ledger: Arc<Ledger>, keeps_configuration: bool) -> Self {
        Self { ledger, keeps_configuration, copier: None, is_hanging: None }
    }

    /// Returns the answer to `SuccessorNews::CheckingDatabase`. A successor asks for each of its checks, and waits only once.
    pub(super) async fn is_hanging(&mut self, store: &StoreIdentity) -> bool {
        // Another address may be a mistake, so the successor has to try it.
        if *store != StoreIdentity::of(&**self.ledger.store()) {
            return false;
        }
        if self.is_hanging.is_none() {
            self.is_hanging = Some(hanging_database::is_hanging(&self.ledger).await);
        }
        self.is_hanging == Some(true)
    }

    /// Returns the answer to `SuccessorNews::Loading`, and its pipe.
    pub(super) fn lend(&mut self, store: &StoreIdentity) -> Result<(LentState, Option<OwnedFd>), String> {
        let is_first = self.copier.is_none();
        if is_first {
            let entity_bytes = self.ledger.read(Catalog::memory_bytes) as u64;
            check_memory(self.ledger.configuration_bytes(), entity_bytes, memory::free_bytes())?;
        }

        let copier = self.copier.get_or_insert_default().clone();
        let state = LentState {
            is_same_store: *store == StoreIdentity::of(&**self.ledger.store()),
            revision: self.ledger.read(Catalog::revision),
            keeps_configuration: self.keeps_configuration,
        };
        let is_copied = state.is_same_store && self.ledger.store().writable();
        let pipe = is_copied.then(|| self.write_update(copier, is_first)).transpose();
        Ok((state, pipe.map_err(|error| format!("cannot copy the configuration: {error}"))?))
    }

    /// The thread ends with the update, or with the successor.
    fn write_update(&self, copier: Arc<Mutex<LedgerCopier>>, is_long: bool) -> io::Result<OwnedFd> {
        let (reader, writer) = io::pipe()?;
        let ledger = self.ledger.clone();
        thread::Builder::new().name("copy-config".to_owned()).spawn(move || {
            if is_long {
                pace::lower_priority();
            }
            // The successor finds that the update is incomplete.
            let _ = copier.locked().write_update(&ledger, &mut BufWriter::new(writer));
        })?;
        Ok(reader.into())
    }
}

/// Fails unless a second process with this configuration fits. `entity_bytes`: its part without the compiled forms.
fn check_memory(configuration_bytes: u64, entity_bytes: u64, free_bytes: u64) -> Result<(), String> {
    // While the configuration is copied and compiled, both processes also hold lists of all its entities.
    let needed_bytes = SUCCESSOR_BYTES + configuration_bytes + entity_bytes / 2;
    if needed_bytes <= free_bytes {
        return Ok(());
    }
    Err(format!(
        "both processes would not fit into memory, as the new one needs about {} MB and {} MB are free: add memory, wait \
         for earlier processes to drain, or stop the node and start it again",
        needed_bytes >> 20,
        free_bytes >> 20
    ))
}
