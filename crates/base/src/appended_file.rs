//! A file of a header and records, to which changes are appended until a rewrite compacts them.
//!
//! No failure loses earlier content: a failed append is cut off, and a rewrite replaces the file atomically. A crash
//! can leave a part of the last record, which the checksums of `record` reveal. All writes wait for the disk, and
//! `write_watch` records their failures.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::durable_file;
use crate::write_watch::watch;

/// Number of appended bytes below which a file is not rewritten, however small it was.
const APPENDED_MIN: u64 = 256 << 10;

/// The only writer of a file. Its first write is a rewrite, because an earlier process may have left a torn record.
#[derive(Debug)]
pub struct AppendedFile {
    path: PathBuf,
    /// Number of bytes that may be appended until a rewrite is due. `None` before the first rewrite, and after a failure.
    room: Option<u64>,
    /// Length of the file after the latest write.
    len: u64,
}

impl AppendedFile {
    /// Does not access the disk.
    pub fn new(path: PathBuf) -> Self {
        Self { path, room: None, len: 0 }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the latest write has succeeded, so that `append` can be called.
    pub fn can_append(&self) -> bool {
        self.room.is_some()
    }

    /// Whether the next write should be a rewrite: appending is impossible or has doubled the file, or another program
    /// has changed its length. Accesses the disk.
    pub fn needs_rewrite(&self) -> bool {
        self.room.is_none_or(|room| room == 0) || !self.is_unchanged()
    }

    /// Whether appending is possible, and a rewrite to `rewritten_len` bytes would not halve the file. Accesses the
    /// disk.
    pub fn is_compact(&self, rewritten_len: u64) -> bool {
        self.can_append() && self.len / 2 < rewritten_len && self.is_unchanged()
    }

    /// Appends whole records. They are durable when this function returns.
    pub fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let room = self.room.take().ok_or_else(|| io::Error::other("the file has to be rewritten first"))?;
        append_to(&self.path, records, true)?;
        self.len += records.len() as u64;
        self.room = Some(room.saturating_sub(records.len() as u64));
        Ok(())
    }

    /// Atomically replaces the file.
    pub fn rewrite(&mut self, header: &[u8], records: &[u8]) -> io::Result<()> {
        self.rewrite_with(|file| file.write_all(header).and_then(|()| file.write_all(records)))
    }

    /// As `rewrite`, with the content that `write` puts into an empty file.
    pub fn rewrite_with(&mut self, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
        self.room = None;
        let file = durable_file::replace_with(&self.path, write)?;
        self.len = file.metadata()?.len();
        self.room = Some(self.len.max(APPENDED_MIN));
        Ok(())
    }

    fn is_unchanged(&self) -> bool {
        self.path.metadata().is_ok_and(|file| file.len() == self.len)
    }
}

/// Appends whole records to an existing file, for a caller that decides itself when to replace the file.
pub fn append_to(path: &Path, records: &[u8], is_durable: bool) -> io::Result<()> {
    watch(path, || {
        // Not kept open, because appends to a deleted file would succeed.
        let mut file = File::options().append(true).open(path)?;
        let earlier_len = file.metadata()?.len();

        if let Err(error) = file.write_all(records) {
            let _ = file.set_len(earlier_len);
            return Err(error);
        }
        if is_durable { file.sync_data() } else { Ok(()) }
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_rewrite_is_due_at_first_and_when_the_file_has_doubled() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = AppendedFile::new(folder.path().join("a"));
        assert!(file.needs_rewrite() && file.append(b"early").is_err());

        let records = vec![7; 2 * APPENDED_MIN as usize];
        file.rewrite(b"h", &records).unwrap();
        file.append(&records).unwrap();
        assert!(!file.needs_rewrite());
        file.append(b"x").unwrap();
        assert!(file.needs_rewrite() && file.can_append());
        assert!(file.is_compact(3 * APPENDED_MIN) && !file.is_compact(2 * APPENDED_MIN));
    }

    #[test]
    fn a_failed_rewrite_keeps_the_appended_records() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = AppendedFile::new(folder.path().join("a"));
        file.rewrite(b"header ", b"first ").unwrap();
        file.append(b"second").unwrap();

        file.rewrite_with(|_| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert_eq!(fs::read(file.path()).unwrap(), b"header first second");
        assert!(!file.can_append());
    }

    #[test]
    fn a_deleted_file_is_rewritten() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = AppendedFile::new(folder.path().join("a"));
        file.rewrite(b"header ", b"first").unwrap();
        fs::remove_file(file.path()).unwrap();
        assert!(file.append(b"second").is_err() && file.needs_rewrite());
    }
}
