//! Ensures that at most one node runs per prefix, with a file lock on `pids/tidegate.pid`. The kernel releases the lock
//! when the process ends.
//!
//! Kong's check whether a process with the recorded id exists would not do: in a container the id is often 1, and such
//! a process always exists.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidegate_base::file_writer::FileWriter;
use tidegate_base::write_watch::HANG_TIME;

use crate::node::process::ownership;

/// Number of further attempts to lock a prefix, and the pause before each.
const LOCK_RETRIES: usize = 10;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The lock on a prefix, held until the value is dropped or the process ends.
#[derive(Debug)]
pub struct PrefixLock {
    _file: Arc<File>,
}

/// Creates the prefix directory and locks it. The error is a message for the user.
pub fn lock(prefix: &Path) -> Result<PrefixLock, String> {
    let path = pid_file(prefix);
    let failed =
        |error: &io::Error| ownership::explain(prefix, format!("cannot use the prefix {}: {error}", prefix.display()));
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|error| failed(&error))?;
    }
    let file = open(&path).or_else(|error| File::open(&path).map_err(|_| failed(&error)))?;
    let mut locked = file.try_lock();
    // `running` holds a shared lock for a moment, for example in a health check beside the start.
    for _ in 0..LOCK_RETRIES {
        if matches!(locked, Err(TryLockError::WouldBlock)) {
            std::thread::sleep(LOCK_PAUSE);
            locked = file.try_lock();
        }
    }
    match locked {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(format!("tidegate is already running in {}", prefix.display())),
        Err(TryLockError::Error(error)) => return Err(failed(&error)),
    }

    let file = Arc::new(file);
    record_pid(&file, path).map_err(|error| failed(&error))?;
    Ok(PrefixLock { _file: file })
}

/// Returns the process id of the node that runs in `prefix`.
pub fn running(prefix: &Path) -> Option<u32> {
    let mut file = OpenOptions::new().read(true).open(pid_file(prefix)).ok()?;
    if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        return None;
    }
    let mut text = String::new();
    Read::by_ref(&mut file).take(32).read_to_string(&mut text).ok()?;
    text.lines().next()?.trim().parse().ok()
}

/// Like `running`, with the error `absence` if no node runs. If the prefix is another user's, the error says that instead.
pub(crate) fn require_running(prefix: &Path, absence: String) -> Result<u32, String> {
    running(prefix).ok_or_else(|| match ownership::unreadable(prefix, &pid_file(prefix)) {
        Some(cause) => format!("cannot tell whether a node runs in {}: {cause}", prefix.display()),
        None => absence,
    })
}

/// Sends `signal`, such as `TERM` or `HUP`, with the shell's `kill`, which requires neither unsafe code nor a
/// dependency.
pub fn signal(pid: u32, signal: &str) -> io::Result<()> {
    let status = Command::new("sh").arg("-c").arg(format!("kill -{signal} {pid}")).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("kill -{signal} {pid} failed"))) }
}

/// Writes the id of this process to the locked file. Until that succeeds, the file names another process, which must get
/// no signal. So the lock is shared meanwhile, which excludes only a second node.
fn record_pid(locked: &Arc<File>, path: PathBuf) -> io::Result<()> {
    let writer = FileWriter::default();
    let first_path = path.clone();
    if writer.submit(path.clone(), move || write_pid(&first_path)).wait_blocking(HANG_TIME).is_ok() {
        return Ok(());
    }

    let shared = Arc::downgrade(locked);
    let downgraded = locked.try_lock_shared();
    writer.submit(path.clone(), move || write_pid_and_lock(&shared, &path));
    Ok(downgraded?)
}

fn write_pid_and_lock(shared: &Weak<File>, path: &Path) -> io::Result<()> {
    let Some(file) = shared.upgrade() else { return Ok(()) };
    write_pid(path)?;

    let upgraded = file.try_lock();
    if upgraded.is_err() {
        // A failed conversion releases the shared lock; see flock(2).
        file.try_lock_shared()?;
    }
    Ok(upgraded?)
}

/// Overwrites the file, which needs no free space.
fn write_pid(path: &Path) -> io::Result<()> {
    let line = format!("{}\n", std::process::id());
    let file = open(path)?;
    file.write_all_at(line.as_bytes(), 0)?;
    file.set_len(line.len() as u64)
}

pub(crate) fn pid_file(prefix: &Path) -> PathBuf {
    prefix.join("pids").join("tidegate.pid")
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_can_be_locked_once() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(running(folder.path()), None);
        let held = lock(folder.path()).unwrap();
        assert_eq!(running(folder.path()), Some(std::process::id()));
        let again = lock(folder.path()).unwrap_err();
        assert!(again.starts_with("tidegate is already running in "), "{again}");
        drop(held);
        assert_eq!(running(folder.path()), None);
        lock(folder.path()).unwrap();
    }
}
