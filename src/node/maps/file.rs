//! Loads and saves the file of a map.
//!
//! A file is never written before it was read, and a damaged one is first copied to `NAME.damaged`. `write_watch` turns
//! a failed or hanging access into a problem.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use tidegate_base::appended_file::AppendedFile;
use tidegate_base::{damaged_file, write_watch};
use tokio::sync::Mutex;

/// The bytes of a map.
pub(in crate::node) trait StoredMap: Send + Sync {
    fn file(&self) -> &MapFile;

    /// Returns a number that changes with the entries.
    fn version(&self) -> u64;

    /// Merges the intact entries of a file. Returns false if the file is damaged.
    fn decode(&self, content: &[u8]) -> bool;

    /// Writes the whole file.
    fn encode(&self, file: &mut dyn Write) -> io::Result<()>;

    /// Returns the bytes to append to the file of an earlier version. `None`: the format does not permit appending.
    fn encode_since(&self, _version: u64) -> Option<Vec<u8>> {
        None
    }

    /// Returns the length of the whole file if that is known without encoding it, or else 0. It spares rewrites that
    /// would gain little.
    fn encoded_len(&self) -> u64 {
        0
    }

    /// Runs after each attempt to save a version. It may block.
    fn after_save(&self, _version: u64, _is_saved: bool) {}
}

pub(in crate::node) struct MapFile {
    pub(super) name: &'static str,
    /// Taken before a thread is, so that a hanging disk blocks only one thread.
    writer: Arc<Mutex<MapWriter>>,
}

struct MapWriter {
    file: AppendedFile,
    state: FileState,
}

#[derive(Clone, Copy, PartialEq)]
enum FileState {
    /// The file may have content that is neither merged nor copied.
    Unread,
    /// The file has to be rewritten.
    Outdated,
    /// The file has this version of the map.
    Saved(u64),
}

impl MapFile {
    pub(in crate::node) fn new(prefix: &Path, name: &'static str) -> Self {
        let writer = MapWriter { file: AppendedFile::new(prefix.join(name)), state: FileState::Unread };
        Self { name, writer: Arc::new(Mutex::new(writer)) }
    }
}

/// Fills an empty map from its file. Returns false if entries may be missing; `save` then reads the file again.
pub(in crate::node) fn load(map: &dyn StoredMap) -> bool {
    let Ok(mut writer) = map.file().writer.try_lock() else { return false };
    let is_whole = read(writer.file.path()).is_ok_and(|content| content.is_none_or(|content| map.decode(&content)));

    if is_whole {
        writer.state = FileState::Saved(map.version());
    }
    is_whole
}

/// Makes the current entries of a map durable.
pub(in crate::node) async fn save(map: Arc<dyn StoredMap>) -> io::Result<()> {
    let mut writer = map.file().writer.clone().lock_owned().await;
    if writer.state == FileState::Saved(map.version()) {
        return Ok(());
    }

    let save = move || {
        let path = writer.file.path().to_owned();
        let version = map.version();
        let result = write_watch::watch(&path, || writer.write(&*map, version));
        map.after_save(version, result.is_ok());
        result
    };
    tokio::task::spawn_blocking(save).await?
}

impl MapWriter {
    fn write(&mut self, map: &dyn StoredMap, version: u64) -> io::Result<()> {
        if self.state == FileState::Unread
            && let Some(content) = read(self.file.path())?
            && !map.decode(&content)
        {
            damaged_file::keep(self.file.path(), &content)?;
        }

        if let FileState::Saved(saved) = std::mem::replace(&mut self.state, FileState::Outdated)
            && (!self.file.needs_rewrite() || self.file.is_compact(map.encoded_len()))
            && let Some(changes) = map.encode_since(saved)
        {
            self.file.append(&changes)?;
        } else {
            self.file.rewrite_with(|file| {
                let mut buffered = BufWriter::new(file);
                map.encode(&mut buffered)?;
                buffered.flush()
            })?;
        }

        self.state = FileState::Saved(version);
        Ok(())
    }
}

/// Returns `None` if the file does not exist.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        content => content.map(Some),
    }
}
