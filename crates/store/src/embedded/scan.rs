//! Reads the entities of the file one at a time, for commands that must not hold them all, such as an export.

use std::io;
use std::path::Path;

use redb::{Database, ReadableDatabase, ReadableTable, TableError};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::embedded::disk::{self, ENTITIES};
use crate::embedded::{EmbeddedStore, STORE_FILE, file};

impl EmbeddedStore {
    /// Calls `visit` with the entities of each of the `kinds` in the store in `directory`, in ascending order of id.
    /// Ends with the first error of the file or of `visit`.
    pub fn scan(directory: &Path, kinds: &[Kind], mut visit: impl FnMut(&Entity) -> io::Result<()>) -> io::Result<()> {
        let path = directory.join(STORE_FILE);
        let failed = |error: redb::Error| io::Error::other(disk::store_error(&path, &error).to_string());
        let database = open(&path).map_err(failed)?;
        let reading = database.begin_read().map_err(|error| failed(error.into()))?;
        let entities = match reading.open_table(ENTITIES) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(()),
            opened => opened.map_err(|error| failed(error.into()))?,
        };

        for kind in kinds {
            let rows = entities.range((kind.name, 0)..=(kind.name, u128::MAX)).map_err(|error| failed(error.into()))?;
            for row in rows {
                let (key, value) = row.map_err(|error| failed(error.into()))?;
                let change = disk::change(kind.name, Uuid::from_u128(key.value().1), Some(value.value()));
                if let Some(entity) = change.and_then(|change| change.entity) {
                    visit(&entity)?;
                }
            }
        }
        Ok(())
    }
}

/// Opens the file, or a copy in memory if the disk is full or read-only.
fn open(path: &Path) -> Result<Database, redb::Error> {
    match file::open(path) {
        Err(error @ (redb::Error::Io(_) | redb::Error::PreviousIo)) if !file::is_damage(&error) => {
            file::open_copy(path)
        }
        opened => opened,
    }
}
