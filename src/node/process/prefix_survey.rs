//! Finds the node's files in its prefix. They are recognized by their names, because the folder may also hold other
//! files, such as those of Kong or of a user's project.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tidegate_base::node_files::NodeFile;

/// Maximum number of entries that are read from each folder, so that a huge one does not delay the start.
const ENTRIES_MAX: usize = 100_000;
/// The sticky bit of a file mode. It marks folders that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// What belongs to the node in a prefix.
#[derive(Default)]
pub(in crate::node) struct PrefixSurvey {
    pub files: Vec<PathBuf>,
    /// These belong to the node only if `is_shared` is false, because Kong uses the same names.
    pub folders_and_logs: Vec<PathBuf>,
    /// Whether other programs or users may also use the prefix.
    pub is_shared: bool,
}

impl PrefixSurvey {
    /// `root` is the metadata of `prefix`. Symbolic links are not followed.
    pub(in crate::node) fn of(prefix: &Path, root: &Metadata, logs: &[&Path]) -> Self {
        let mut survey = Self::default();
        survey.add_folder(prefix, root, prefix, logs);
        survey
    }

    fn add_folder(&mut self, folder: &Path, metadata: &Metadata, prefix: &Path, logs: &[&Path]) {
        let listed = fs::read_dir(folder);
        self.is_shared |= listed.is_err() || metadata.uid() != geteuid().as_raw() || metadata.mode() & STICKY != 0;
        self.folders_and_logs.push(folder.to_owned());

        let mut entries = listed.into_iter().flatten().flatten();
        for entry in entries.by_ref().take(ENTRIES_MAX) {
            let Ok(found) = entry.metadata() else { continue };
            let path = entry.path();
            let name = path.strip_prefix(prefix).unwrap_or(&path).to_string_lossy().into_owned();

            if found.is_dir() && (NodeFile::in_folder(&name).is_some() || logs.iter().any(|log| log.starts_with(&path)))
            {
                self.add_folder(&path, &found, prefix, logs);
            } else if found.is_file() && NodeFile::named(&name).is_some() {
                self.files.push(path);
            } else if found.is_file() && logs.contains(&path.as_path()) {
                self.folders_and_logs.push(path);
            } else {
                // The file system of a volume creates this directory.
                self.is_shared |= name != "lost+found";
            }
        }
        self.is_shared |= entries.next().is_some();
    }
}
