//! The folder in which a node keeps the parts of the usage, one file for each.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use tidegate_base::bounded_writes::BoundedWrites;
use tidegate_base::{appended_file, durable_file, write_watch};
use tidegate_limits::usage::files::{PartSource, UsageFiles};
use tidegate_limits::usage::part::PartId;

/// The ending of the copy of a damaged file. The copy of a file that was gone is empty.
const DAMAGED: &str = ".damaged";
/// The ending of a stub. A release without stubs ignores such a file, and so takes no stub for the whole part.
const STUB: &str = ".stub";

/// The folder `usage`. It is created with the first part.
pub struct UsageFolder {
    folder: PathBuf,
    /// Empty for the files of parts.
    ending: &'static str,
    /// While the disk hangs, usage still has to reach the peers and the database.
    writes: BoundedWrites,
}

impl UsageFolder {
    pub fn new(prefix: &Path) -> Self {
        Self { folder: prefix.join("usage"), ending: "", writes: BoundedWrites::default() }
    }

    /// Returns the stubs of the evicted parts, which are in the same folder.
    pub fn stubs(prefix: &Path) -> Self {
        Self { ending: STUB, ..Self::new(prefix) }
    }

    fn path(&self, id: PartId) -> PathBuf {
        self.folder.join(id.file_name() + self.ending)
    }

    fn damaged_path(&self, id: PartId) -> PathBuf {
        self.folder.join(id.file_name() + self.ending + DAMAGED)
    }

    /// Returns the parts that have a file with this ending.
    fn ids(&self, ending: &str) -> io::Result<Vec<PartId>> {
        let names: Vec<OsString> = write_watch::watch(&self.folder, || match fs::read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
        })?;
        Ok(names.iter().filter_map(|name| PartId::from_file_name(name.to_str()?.strip_suffix(ending)?)).collect())
    }
}

impl UsageFiles for UsageFolder {
    fn list(&self) -> io::Result<Vec<PartId>> {
        self.ids(self.ending)
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        Ok(Box::new(File::open(self.path(id))?))
    }

    fn append(&self, id: PartId, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.writes.run(self.path(id), move |path| appended_file::append_to(path, &bytes, is_durable))
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.writes.run(self.path(id), move |path| durable_file::replace_in_folder(path, &bytes))
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        self.remove_damaged(id)?;
        self.writes.run(self.path(id), durable_file::remove)
    }

    fn keep_damaged(&self, id: PartId) -> io::Result<()> {
        // Neither a failed append to this file nor a failed copy is repeated, so their problems would never end.
        write_watch::dismiss(&self.path(id));
        let copy = self.damaged_path(id);
        if copy.exists() {
            return Ok(());
        }

        let bytes = match fs::read(self.path(id)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        durable_file::replace_in_folder(&copy, &bytes).inspect_err(|_| write_watch::dismiss(&copy))
    }

    fn list_damaged(&self) -> io::Result<Vec<PartId>> {
        self.ids(&[self.ending, DAMAGED].concat())
    }

    fn remove_damaged(&self, id: PartId) -> io::Result<()> {
        self.writes.run(self.damaged_path(id), durable_file::remove)
    }
}
