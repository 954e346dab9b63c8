//! Creates and opens the redb file, and detects damage.
//!
//! If the file is empty or damaged, the node must refuse to start instead of starting without a configuration. So a
//! file is only created if there is none. It gets its final name after its content is on the disk; otherwise a crash
//! could leave an empty file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use redb::backends::{FileBackend, InMemoryBackend};
use redb::{Builder, Database, StorageBackend};
use tidegate_base::durable_file;

use crate::StoreError;

/// Size of the page cache; redb's default is 1 GiB. Entities are read once and then kept in memory, so only writes use it.
const CACHE_BYTES: usize = 4 << 20;

/// Creates the file at `path`, unless it exists.
pub fn create_if_missing(path: &Path) -> Result<(), StoreError> {
    let format = |file: &mut File| {
        let backend = FileBackend::new(file.try_clone()?);
        Builder::new().create_with_backend(backend).map(drop).map_err(io::Error::other)
    };
    let create = || if path.try_exists()? { Ok(()) } else { durable_file::replace_with(path, format).map(drop) };
    create().map_err(|error| StoreError::Broken(format!("cannot create {}: {error}", path.display())))
}

/// Replaces the file at `path` by a new one with the same owner, and with the content that `fill` writes.
pub fn replace(path: &Path, fill: impl FnOnce(&Database) -> Result<(), redb::Error>) -> io::Result<()> {
    let old = fs::metadata(path)?;
    let path = fs::canonicalize(path)?;
    let write = |file: &mut File| {
        fchown(&*file, Some(old.uid()), None)?;
        let backend = FileBackend::new(file.try_clone()?);
        let database = Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend);
        fill(&database.map_err(io::Error::other)?).map_err(io::Error::other)
    };
    durable_file::replace_with(&path, write).map(drop)
}

/// Opens the file at `path`, and verifies the checksums of its content.
pub fn open(path: &Path) -> Result<Database, redb::Error> {
    if fs::metadata(path)?.len() == 0 {
        return Err(redb::Error::Corrupted("the file is empty".to_owned()));
    }
    Ok(Builder::new().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).open(path)?)
}

/// Opens a file that another process has used and closed a moment ago. Verifies nothing, which would read all of it.
pub(super) fn open_released(path: &Path) -> Result<Database, redb::Error> {
    Ok(Builder::new().set_cache_size(CACHE_BYTES).open(path)?)
}

/// Opens a copy in memory of the file at `path`, because opening the file itself writes to it.
pub(crate) fn open_copy(path: &Path) -> Result<Database, redb::Error> {
    let content = fs::read(path)?;
    let copy = InMemoryBackend::new();
    if content.is_empty() {
        return Err(redb::Error::Corrupted("the file is empty".to_owned()));
    }
    copy.set_len(content.len() as u64)?;
    copy.write(0, &content)?;
    Ok(Builder::new().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create_with_backend(copy)?)
}

/// Whether an error means that the content of the file is damaged.
pub fn is_damage(error: &redb::Error) -> bool {
    match error {
        redb::Error::Corrupted(_) => true,
        redb::Error::Io(error) => matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof),
        _ => false,
    }
}

/// Returns the error message for a damaged file, with the user's choices.
pub fn damage_message(path: &Path, error: &redb::Error) -> String {
    let path = path.display();
    format!(
        "the store file {path} is damaged: {error}: restore a copy of it, or run `mv {path} {path}.damaged` to start \
         with an empty configuration; in a cluster, the node then receives the configuration from its peers"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::embedded::EmbeddedStore;

    /// Creates a store and returns the content of its file after it was closed.
    fn store_file(directory: &Path) -> Vec<u8> {
        drop(EmbeddedStore::open(directory, "node").unwrap());
        let path = directory.join("tidegate.redb");
        // The thread of the store closes the file shortly after the last handle was dropped.
        while open(&path).is_err() {
            std::thread::yield_now();
        }
        fs::read(path).unwrap()
    }

    #[tokio::test]
    async fn a_damaged_file_is_refused_and_the_error_says_what_to_do() {
        let directory = tempfile::tempdir().unwrap();
        let good = store_file(directory.path());
        let path = directory.path().join("tidegate.redb");
        let flipped = |positions: &mut dyn Iterator<Item = usize>| {
            let mut content = good.clone();
            positions.for_each(|at| content[at] ^= 1);
            content
        };
        // Positions of the table entry `origin`, in all versions of its page. Only the checksums show a change there.
        let names = good.windows(6).enumerate().filter(|(_, bytes)| bytes == b"origin").map(|(at, _)| at);
        let damaged = [
            Vec::new(),
            good[..100].to_vec(),
            good[..good.len() / 2].to_vec(),
            vec![0; good.len()],
            vec![7; good.len()],
            flipped(&mut std::iter::once(3)),
            flipped(&mut names.clone()),
        ];
        for content in damaged {
            fs::write(&path, &content).unwrap();
            for attempt in 0..2 {
                let Err(StoreError::Broken(message)) = EmbeddedStore::open(directory.path(), "node") else {
                    panic!("a damaged file of {} bytes was opened at attempt {attempt}", content.len());
                };
                assert!(message.contains("is damaged") && message.contains("run `mv "), "{message}");
            }
        }
        fs::write(&path, &good).unwrap();
        let contents = EmbeddedStore::open(directory.path(), "node").unwrap().load().await.unwrap();
        assert!(contents.entities.is_empty());
    }

    #[test]
    fn an_unfinished_new_file_is_created_again() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("tidegate.redb.new"), b"").unwrap();
        EmbeddedStore::open(directory.path(), "node").unwrap();
        assert!(!directory.path().join("tidegate.redb.new").exists());
    }
}
