//! Replaces a file so that a crash or a power cut leaves either its old or its new content.
//!
//! The functions wait for the disk. Async code calls them on a thread for blocking operations. `write_watch` records
//! their failures.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, PoisonError};

use crate::lock::Lock;
use crate::write_watch::watch;

/// The paths that threads of this process are replacing.
static IN_PROGRESS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
/// Notified when a path is removed from `IN_PROGRESS`.
static ENDED: Condvar = Condvar::new();

/// The exclusive use of the temporary file of a path.
struct Reservation<'a>(&'a Path);

/// Creates or replaces the file at `path`. Only the user of this process can read it.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with(path, |file| file.write_all(content)).map(drop)
}

/// As `replace`, with the content that `write` puts into an empty file. Returns the open file.
///
/// The temporary file is `NAME.new`. Not a random name, because each crash would leave another file behind. After an
/// error, the temporary file is removed.
pub fn replace_with(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<File> {
    watch(path, || write_and_rename(path, write))
}

/// As `replace`, and creates the folder of the file if it is missing.
pub fn replace_in_folder(path: &Path, content: &[u8]) -> io::Result<()> {
    watch(path, || fs::create_dir_all(folder_of(path)).and_then(|()| replace(path, content)))
}

/// Removes the file at `path`, if it exists. A power cut may undo the removal.
pub fn remove(path: &Path) -> io::Result<()> {
    watch(path, || remove_if_present(path))
}

fn write_and_rename(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<File> {
    let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
    name.push(".new");
    let folder = folder_of(path);

    let _reservation = Reservation::wait_for(path);
    remove_if_present(&folder.join(&name))?;
    let mut temporary = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempfile_in(folder)?;
    write(temporary.as_file_mut())?;
    temporary.as_file().sync_all()?;
    let file = temporary.persist(path)?;
    // The new name is durable once the folder is synced.
    File::open(folder)?.sync_all()?;
    Ok(file)
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl<'a> Reservation<'a> {
    fn wait_for(path: &'a Path) -> Self {
        let waited = ENDED.wait_while(IN_PROGRESS.locked(), |paths| paths.contains(path));
        waited.unwrap_or_else(PoisonError::into_inner).insert(path.to_owned());
        Self(path)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        IN_PROGRESS.locked().remove(self.0);
        ENDED.notify_all();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn names(folder: &Path) -> Vec<String> {
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn the_new_file_is_private_and_a_leftover_of_a_crash_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        for name in ["a.json", "a.json.new"] {
            fs::write(folder.path().join(name), "a longer old text").unwrap();
            fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o666)).unwrap();
        }
        replace(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(names(folder.path()), ["a.json"]);
    }

    #[test]
    fn a_failed_write_keeps_the_old_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        replace(&path, b"old").unwrap();
        let failed = replace_with(&path, |file| file.write_all(b"ha").and(Err(io::ErrorKind::StorageFull.into())));
        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(names(folder.path()), ["a"]);
    }

    #[test]
    fn concurrent_writers_all_succeed_and_leave_a_complete_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("a");
        std::thread::scope(|threads| {
            for byte in 0..8_u8 {
                threads.spawn(move || {
                    replace_with(path, |file| (0..100).try_for_each(|_| file.write_all(&[byte]))).unwrap();
                    let read = fs::read(path).unwrap();
                    assert_eq!(read, [read[0]; 100]);
                });
            }
        });
    }
}
