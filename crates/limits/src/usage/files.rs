//! The files of the parts. A file that cannot be written stays in memory until the disk works again.
//!
//! So a node with a full disk still works as a replica: it keeps the usage of a peer that stops or loses its disk, and
//! passes that usage on.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read, Seek};
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;

use crate::usage::part::PartId;

/// Maximum total bytes of the files that are kept in memory because the disk fails. Beyond it, writes fail.
const UNSAVED_LEN_MAX: usize = 32 << 20;

/// The storage of the usage files, one for each part. Calls block.
pub trait UsageFiles: Send + Sync {
    fn list(&self) -> io::Result<Vec<PartId>>;
    /// Opens the file of a part. The reader keeps seeing the old content if the file is replaced meanwhile.
    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>>;
    /// Adds bytes to an existing file. With `is_durable`, waits for the disk.
    fn append(&self, id: PartId, bytes: &[u8], is_durable: bool) -> io::Result<()>;
    /// Creates or replaces a file, atomically and durably.
    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()>;
    /// Removes a file, and its backup from `keep_damaged`.
    fn remove(&self, id: PartId) -> io::Result<()>;

    /// Backs up a damaged file, or records that it is missing, for the operator and for later processes.
    fn keep_damaged(&self, _id: PartId) -> io::Result<()> {
        Ok(())
    }

    /// Returns the parts for which `keep_damaged` has left a backup or a record. Their files may be intact by now.
    fn list_damaged(&self) -> io::Result<Vec<PartId>> {
        Ok(Vec::new())
    }

    /// Removes the backup or record that `keep_damaged` has left for a part.
    fn remove_damaged(&self, _id: PartId) -> io::Result<()> {
        Ok(())
    }
}

pub trait PartSource: Read + Seek {}

impl<T: Read + Seek> PartSource for T {}

/// Usage files that fall back to memory when the disk rejects a write. One thread writes, and any thread may read. The
/// lock is not held during disk I/O.
pub(super) struct BufferedFiles {
    disk: Arc<dyn UsageFiles>,
    unsaved: Mutex<BTreeMap<PartId, UnsavedFile>>,
}

#[derive(Clone)]
struct UnsavedFile {
    bytes: Arc<[u8]>,
    /// The error of the failed write.
    failure: String,
}

impl BufferedFiles {
    pub(super) fn new(disk: Arc<dyn UsageFiles>) -> Self {
        Self { disk, unsaved: Mutex::default() }
    }

    /// Returns the disk's error while a file is only in memory.
    pub(super) fn failure(&self) -> Option<String> {
        self.unsaved.locked().values().next().map(|file| file.failure.clone())
    }

    /// Writes the files in memory to the disk, until that fails.
    pub(super) fn save(&self) {
        let files = self.unsaved.locked().clone();
        for (id, _) in files.iter().take_while(|(id, file)| self.disk.replace(**id, &file.bytes).is_ok()) {
            self.unsaved.locked().remove(id);
        }
    }

    fn unsaved(&self, id: PartId) -> Option<UnsavedFile> {
        self.unsaved.locked().get(&id).cloned()
    }

    fn keep(&self, id: PartId, file: UnsavedFile) -> io::Result<()> {
        let mut unsaved = self.unsaved.locked();
        let others_len: usize = unsaved.iter().filter(|(other, _)| **other != id).map(|(_, it)| it.bytes.len()).sum();
        if others_len + file.bytes.len() > UNSAVED_LEN_MAX {
            return Err(io::Error::other(file.failure));
        }
        unsaved.insert(id, file);
        Ok(())
    }
}

impl UsageFiles for BufferedFiles {
    fn list(&self) -> io::Result<Vec<PartId>> {
        self.disk.list()
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        match self.unsaved(id) {
            Some(file) => Ok(Box::new(Cursor::new(file.bytes))),
            None => self.disk.open(id),
        }
    }

    /// A failed append is not buffered in memory, because the file may now end with some of the bytes. The caller then
    /// replaces the whole file.
    fn append(&self, id: PartId, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        match self.unsaved(id) {
            Some(file) => self.keep(id, UnsavedFile { bytes: [&file.bytes, bytes].concat().into(), ..file }),
            None => self.disk.append(id, bytes, is_durable),
        }
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        match self.disk.replace(id, bytes) {
            Ok(()) => _ = self.unsaved.locked().remove(&id),
            Err(error) => self.keep(id, UnsavedFile { bytes: bytes.into(), failure: error.to_string() })?,
        }
        Ok(())
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        self.unsaved.locked().remove(&id);
        self.disk.remove(id)
    }

    fn keep_damaged(&self, id: PartId) -> io::Result<()> {
        self.disk.keep_damaged(id)
    }

    fn list_damaged(&self) -> io::Result<Vec<PartId>> {
        self.disk.list_damaged()
    }

    fn remove_damaged(&self, id: PartId) -> io::Result<()> {
        self.disk.remove_damaged(id)
    }
}
