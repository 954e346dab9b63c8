//! The folder in which a node keeps the parts of the usage, one file for each.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use tidegate_base::{appended_file, durable_file};
use tidegate_limits::metering::files::{PartSource, UsageFiles};
use tidegate_limits::metering::part::PartId;

/// The folder `usage`. It is created with the first part.
pub struct UsageFolder(PathBuf);

impl UsageFolder {
    pub fn new(prefix: &Path) -> Self {
        Self(prefix.join("usage"))
    }

    fn path(&self, id: PartId) -> PathBuf {
        self.0.join(id.file_name())
    }
}

impl UsageFiles for UsageFolder {
    fn list(&self) -> io::Result<Vec<PartId>> {
        let names = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?,
        };
        Ok(names.iter().filter_map(|name| PartId::from_file_name(name.to_str()?)).collect())
    }

    fn open(&self, id: PartId) -> io::Result<Box<dyn PartSource>> {
        Ok(Box::new(File::open(self.path(id))?))
    }

    fn append(&self, id: PartId, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        appended_file::append_to(&self.path(id), bytes, is_durable)
    }

    fn replace(&self, id: PartId, bytes: &[u8]) -> io::Result<()> {
        durable_file::replace_in_folder(&self.path(id), bytes)
    }

    fn remove(&self, id: PartId) -> io::Result<()> {
        durable_file::remove(&self.path(id))
    }
}
