//! The store of a node without a database: the configuration comes from a declarative file or from `POST /config`, and
//! is always replaced as a whole.
//!
//! The latest configuration is saved under `prefix`, so that a restart without a file can load it. The revision number
//! counts replacements.

use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_entity::Entity;
use tidegate_proto::Revision;

use crate::local_snapshot::LocalSnapshot;
use crate::{Store, StoreContents, StoreError, StoreUpdates, Transaction};

/// Holds the declarative configuration in memory and saves it on disk.
pub struct DeclarativeStore {
    contents: Mutex<StoreContents>,
    local: LocalSnapshot,
    writer: FileWriter,
}

impl DeclarativeStore {
    /// Opens the store with the `entities` of a declarative file; if `None`, with the configuration that was saved last
    /// under `prefix`, or without entities. Blocking. Also returns warnings about saved files that cannot be read, and
    /// about a configuration that cannot be saved.
    pub fn open(prefix: &Path, entities: Option<Vec<Arc<Entity>>>) -> (Self, Vec<String>) {
        let local = LocalSnapshot::new(prefix, "declarative", "off");
        let (found, _) = local.load_with_instances();
        let mut warnings = found.skipped;
        let saved = found.contents.unwrap_or_default();
        let contents = match entities {
            None => saved,
            Some(entities) if entities == saved.entities => saved,
            Some(entities) => {
                StoreContents { revision: next_revision(saved.revision), entities, ..StoreContents::default() }
            }
        };

        let writer = FileWriter::default();
        if contents.revision != Revision::default() {
            let file = local.clone();
            let saved = contents.clone();
            let write = move || file.save_entities(saved.revision, &saved.entities);
            if let Err(error) = writer.submit(local.path().to_owned(), write).wait_blocking(HANG_TIME) {
                warnings.push(format!("cannot save the configuration for the next start: {error}"));
            }
        }
        (Self { contents: Mutex::new(contents), local, writer }, warnings)
    }

    fn contents(&self) -> StoreContents {
        self.contents.locked().clone()
    }
}

impl Store for DeclarativeStore {
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
        Box::pin(async { Ok(self.contents()) })
    }

    fn begin(&self, _seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        Box::pin(async { Err(StoreError::ReadOnly) })
    }

    fn since(&self, seen: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
        let contents = self.contents();
        let updates = match contents.revision == seen {
            true => StoreUpdates::Changes { changes: Vec::new(), revision: seen },
            false => StoreUpdates::Full(contents),
        };
        Box::pin(async { Ok(updates) })
    }

    /// Saves the configuration twice, so that it also replaces the previous snapshot.
    fn remove_leftovers(&self, _erasures: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        // Locked until the write is submitted, so that it cannot overtake that of a later configuration.
        let contents = self.contents.locked();
        let saved = contents.clone();
        let local = self.local.clone();
        let write = move || (0..2).try_for_each(|_| local.save_entities(saved.revision, &saved.entities));
        let written = self.writer.submit(self.local.path().to_owned(), write);
        Box::pin(async { written.wait(HANG_TIME).await.map_err(|error| StoreError::Unavailable(error.to_string())) })
    }

    fn name(&self) -> &'static str {
        "off"
    }

    fn writable(&self) -> bool {
        false
    }

    /// Like Kong, accepts the configuration even if it cannot be saved on disk.
    fn replace(&self, mut entities: Vec<Arc<Entity>>) -> BoxFuture<'_, Result<Revision, StoreError>> {
        Box::pin(async move {
            let saved = pace::clone_all(&entities);
            let (revision, old) = {
                let mut contents = self.contents.locked();
                let revision = next_revision(contents.revision);
                let new = StoreContents { revision, entities: saved, ..StoreContents::default() };
                (revision, std::mem::replace(&mut *contents, new))
            };
            pace::drop_all(old.entities);

            let local = self.local.clone();
            let write = move || {
                pace::lower_priority();
                local.save_entities(revision, &entities).map(|()| pace::drop_all(entities.drain(..)))
            };
            let _ = self.writer.submit(self.local.path().to_owned(), write).wait(HANG_TIME).await;
            Ok(revision)
        })
    }
}

/// Returns the revision of a configuration that replaces the one with `revision`.
fn next_revision(revision: Revision) -> Revision {
    Revision::new(revision.epoch.max(1), revision.number + 1)
}
