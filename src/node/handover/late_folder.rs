//! The folder `late-counts`, through which a process that has handed over reaches whichever process has the node next.
//!
//! Each draining process holds a shared lock on the folder, and writes two kinds of file:
//!
//! - A *batch* is named by its time. Whoever removes it adopts it, so none counts twice.
//! - Its file `*.held` has its amounts in flight and its questions, and is replaced when they change. The process locks each
//!   version, so the amounts end with the process, however that ends.
//!
//! The owner of the node writes the file `*.held.answers` beside it. The next owner continues that file.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tidegate_base::write_watch;
use uuid::Uuid;

pub(in crate::node) const FOLDER: &str = "late-counts";
const HELD: &str = "held";
/// Contains `HELD`, so that no release takes the file for a batch.
const ANSWERS: &str = "held.answers";

/// The end of a draining process.
pub(super) struct LateFolderWriter {
    folder: PathBuf,
    /// The batches that are not written yet, each with its file.
    unwritten: VecDeque<(PathBuf, Vec<u8>)>,
    held_path: PathBuf,
    /// The locked file at `held_path`, and its content.
    held: Option<(File, Vec<u8>)>,
    _lock: File,
}

/// What the node finds in the folder at one moment.
pub(super) struct LateFolderReading {
    /// Whether a process still drains, so that more may follow.
    pub has_writers: bool,
    /// The contents of the files `*.held` of those processes, by their names, which sort by age.
    pub held: BTreeMap<String, Vec<u8>>,
    /// In the order of their writing. They include the counts of all requests that `held` no longer has.
    pub batches: Vec<PathBuf>,
}

impl LateFolderWriter {
    pub(super) fn open(prefix: &Path) -> io::Result<Self> {
        let folder = prefix.join(FOLDER);
        fs::create_dir_all(&folder)?;
        let lock = File::open(&folder)?;
        lock.lock_shared()?;

        let held_path = folder.join(Uuid::now_v7().to_string()).with_extension(HELD);
        Ok(Self { folder, unwritten: VecDeque::new(), held_path, held: None, _lock: lock })
    }

    pub(super) fn queue(&mut self, batch: Vec<u8>) {
        self.unwritten.push_back((self.folder.join(Uuid::now_v7().to_string()), batch));
    }

    /// Writes the queued batches. Not with `durable_file`, which can fail after the file has appeared. A retry would then
    /// count it twice.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        while let Some((path, batch)) = self.unwritten.front() {
            replace_locked(path, batch)?;
            self.unwritten.pop_front();
        }
        Ok(())
    }

    pub(super) fn set_held(&mut self, content: Vec<u8>) -> io::Result<()> {
        if self.held.as_ref().is_none_or(|(_, written)| *written != content) {
            self.held = Some((replace_locked(&self.held_path, &content)?, content));
        }
        Ok(())
    }

    pub(super) fn answers(&self) -> Option<Vec<u8>> {
        fs::read(self.held_path.with_extension(ANSWERS)).ok()
    }
}

impl LateFolderReading {
    /// Reads the folder, and removes the amounts of processes that have ended.
    pub(super) fn of(prefix: &Path) -> Self {
        let folder = prefix.join(FOLDER);
        let has_writers = File::open(&folder).is_ok_and(|lock| is_locked(&lock));

        let mut held = BTreeMap::new();
        for path in list(&folder).iter().filter(|path| is_of_amounts(path)) {
            if path.extension().is_some_and(|extension| extension == HELD) {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                held.extend(read_held(path).map(|content| (name, content)));
            } else if !has_writers {
                let _ = fs::remove_file(path);
            }
        }

        // A temporary file is in use, unless its writer has crashed.
        let mut batches = list(&folder);
        batches.retain(|path| !is_of_amounts(path) && (path.extension().is_none() || !has_writers));
        Self { has_writers, held, batches }
    }
}

/// Returns the content of a batch, and removes its file.
pub(super) fn take_batch(path: &Path) -> io::Result<Vec<u8>> {
    let batch = fs::read(path)?;
    fs::remove_file(path)?;
    Ok(batch)
}

/// Returns what owners of the node have answered to the process with this name.
pub(super) fn read_answers(prefix: &Path, name: &str) -> Option<Vec<u8>> {
    fs::read(answers_path(prefix, name)).ok()
}

pub(super) fn write_answers(prefix: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    replace_locked(&answers_path(prefix, name), content).map(drop)
}

fn answers_path(prefix: &Path, name: &str) -> PathBuf {
    prefix.join(FOLDER).join(name).with_extension(ANSWERS)
}

/// Writes a file in one step. It is locked until the result is dropped.
fn replace_locked(path: &Path, content: &[u8]) -> io::Result<File> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    write_watch::watch(path, || {
        let mut file = File::create(&temporary)?;
        file.lock_shared()?;
        file.write_all(content)?;
        fs::rename(&temporary, path)?;
        Ok(file)
    })
}

/// Returns the content of a file `*.held`, or removes the file if its process has ended.
fn read_held(path: &Path) -> Option<Vec<u8>> {
    let mut file = File::open(path).ok()?;
    // A version loses its lock also when the next one has replaced it.
    if !is_locked(&file) && file.metadata().ok()?.nlink() > 0 {
        let _ = fs::remove_file(path);
        let _ = fs::remove_file(path.with_extension(ANSWERS));
        return None;
    }
    let mut content = Vec::new();
    file.read_to_end(&mut content).ok()?;
    Some(content)
}

fn is_locked(file: &File) -> bool {
    matches!(file.try_lock(), Err(TryLockError::WouldBlock))
}

/// Whether this is a file `*.held`, its answers, or the temporary file of either.
fn is_of_amounts(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().contains(HELD))
}

fn list(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.sort_unstable();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_outlast_their_process_and_amounts_do_not() {
        let prefix = tempfile::tempdir().unwrap();
        let [mut first, mut second] = [(); 2].map(|()| LateFolderWriter::open(prefix.path()).unwrap());
        for (writer, content) in [(&mut first, b"a"), (&mut second, b"b")] {
            writer.set_held(b"earlier".to_vec()).unwrap();
            writer.set_held(content.to_vec()).unwrap();
            writer.queue(content.to_vec());
            writer.flush().unwrap();
        }
        let read = || LateFolderReading::of(prefix.path());
        let names = Vec::from_iter(read().held.into_keys());
        assert_eq!(Vec::from_iter(read().held.into_values()), [b"a", b"b"]);
        for name in &names {
            write_answers(prefix.path(), name, name.as_bytes()).unwrap();
        }
        assert_eq!(second.answers().unwrap(), names[1].as_bytes());

        drop(first);
        let reading = read();
        assert!(reading.has_writers);
        assert_eq!(Vec::from_iter(reading.held.values()), [b"b"]);
        assert_eq!(Vec::from_iter(reading.batches.iter().map(|path| take_batch(path).unwrap())), [b"a", b"b"]);

        drop(second);
        assert!(!read().has_writers);
        assert!(list(&prefix.path().join(FOLDER)).is_empty());
    }
}
