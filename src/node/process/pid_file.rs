//! Ensures that at most one node runs per prefix, with a file lock on `pids/tidegate.pid`. The kernel releases the lock
//! when the process ends.
//!
//! Kong's check whether a process with the recorded id exists would not do: in a container the id is often 1, and such
//! a process always exists.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Weak, mpsc};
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
    file: Arc<File>,
}

impl PrefixLock {
    /// Returns a copy for another process. The prefix stays locked until all copies are closed.
    pub(crate) fn share(&self) -> io::Result<OwnedFd> {
        self.file.try_clone().map(OwnedFd::from)
    }

    pub(crate) fn from_shared(copy: OwnedFd) -> Self {
        Self { file: Arc::new(copy.into()) }
    }

    /// Names this process as the node's, in place of one that has shared the lock.
    pub(crate) fn record(&self, prefix: &Path) -> io::Result<()> {
        record_pid(&self.file, pid_file(prefix))
    }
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
    Ok(PrefixLock { file })
}

/// Returns the process id of the node that runs in `prefix`.
pub fn running(prefix: &Path) -> Option<u32> {
    let file = File::open(pid_file(prefix)).ok()?;
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)).then(|| recorded(prefix))?
}

/// Whether it is certain that no process has the node.
pub(crate) fn is_free(prefix: &Path) -> bool {
    File::open(pid_file(prefix)).is_ok_and(|file| file.try_lock_shared().is_ok())
}

/// Returns a function like `is_free` that still works after the prefix has been deleted.
pub(crate) fn watch_lock(prefix: &Path) -> impl Fn() -> bool + use<> {
    let file = File::open(pid_file(prefix));
    move || {
        let Ok(file) = &file else { return false };
        let is_free = file.try_lock_shared().is_ok();
        // The lock would keep the next node from starting.
        let _ = file.unlock();
        is_free
    }
}

/// Opens the folder of the pid file. Locking the folder does not affect the lock on the file.
pub(crate) fn open_folder(prefix: &Path) -> Option<File> {
    File::open(pid_file(prefix).parent()?).ok()
}

/// Blocks until neither the node's process nor a successor has the prefix. Returns `false` after `limit`.
pub(crate) fn becomes_free(prefix: &Path, limit: Duration) -> bool {
    let Ok(file) = File::open(pid_file(prefix)) else { return true };
    let (sender, receiver) = mpsc::channel();
    // Not by polling, which would miss the moment before a supervisor starts the next node.
    std::thread::spawn(move || {
        let _ = file.lock_shared();
        drop(file);
        sender.send(())
    });
    receiver.recv_timeout(limit).is_ok()
}

/// Returns the id of the node's latest process, which may have ended.
pub(crate) fn recorded(prefix: &Path) -> Option<u32> {
    let text = io::read_to_string(File::open(pid_file(prefix)).ok()?.take(32)).ok()?;
    text.lines().next()?.trim().parse().ok()
}

/// Like `running`, with an error that begins with `absence`. If the prefix is another user's, the error says that instead.
pub(crate) fn require_running(prefix: &Path, absence: &str) -> Result<u32, String> {
    running(prefix).ok_or_else(|| match ownership::unreadable(prefix, &pid_file(prefix)) {
        Some(cause) => format!("cannot tell whether a node runs in {}: {cause}", prefix.display()),
        None => not_running(prefix, absence),
    })
}

/// Completes the sentence `absence`. The default prefix is relative, so another working directory is the usual cause.
pub(crate) fn not_running(prefix: &Path, absence: &str) -> String {
    let absolute = std::path::absolute(prefix).unwrap_or_else(|_| prefix.to_owned());
    format!("{absence} {}: name the prefix of the node with -p, or its settings with -c", absolute.display())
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
