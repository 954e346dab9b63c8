//! The other processes that use the memory of the node around a zero-downtime restart.
//!
//! Their memory is read from `/proc` each time it is needed, because it changes quickly. What they are about to allocate
//! cannot be read, so a thread locks a common file before it allocates much. While it holds that lock, it has the *turn*.

use std::cell::Cell;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::lock::Lock;

/// Maximum wait for a turn. A process that keeps it longer is stopped, and so allocates nothing.
const TURN_WAIT_MAX: Duration = Duration::from_secs(20);
const TURN_PAUSE: Duration = Duration::from_millis(5);

static IDS: Mutex<Vec<u32>> = Mutex::new(Vec::new());
static TURN_FILE: Mutex<TurnFile> = Mutex::new(TurnFile { file: None, is_locked: false });

thread_local! {
    /// When this thread locked the file; `None` while it does not hold the lock.
    static TURN_BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Holds the file lock until it is dropped. At most one exists in all processes of the node.
pub(super) struct NodeTurn(());

struct TurnFile {
    file: Option<File>,
    /// The lock of a file belongs to all threads of a process.
    is_locked: bool,
}

/// Sets the file or folder to lock before a large allocation. All processes of the node must open the same one.
pub fn take_turns_by(file: File) {
    TURN_FILE.locked().file.get_or_insert(file);
}

/// Adds the memory of the process with this id to the node's, until the process ends or `remove` is called.
pub fn add(id: u32) {
    let mut ids = IDS.locked();
    if id != std::process::id() && !ids.contains(&id) {
        ids.push(id);
    }
}

pub fn remove(id: u32) {
    IDS.locked().retain(|other| *other != id);
}

/// Returns the ids of the processes that have not ended.
pub(super) fn running() -> Vec<u32> {
    let mut ids = IDS.locked();
    ids.retain(|id| Path::new(&format!("/proc/{id}")).exists());
    ids.clone()
}

impl NodeTurn {
    /// Blocks until the thread has the turn. `None` if it has it already, or if this process is alone.
    pub(super) fn take() -> Option<Self> {
        let deadline = Instant::now() + TURN_WAIT_MAX;
        while TURN_BEGAN.get().is_none() && !IDS.locked().is_empty() && Instant::now() < deadline {
            // Also before the first try, so that a thread with many steps lets the others go first.
            std::thread::sleep(TURN_PAUSE);
            let mut turn_file = TURN_FILE.locked();
            if !turn_file.is_locked && !matches!(turn_file.file.as_ref()?.try_lock(), Err(TryLockError::WouldBlock)) {
                turn_file.is_locked = true;
                TURN_BEGAN.set(Some(Instant::now()));
                return Some(Self(()));
            }
        }
        None
    }

    /// Returns how long this thread has held the lock; `None` if it does not hold it.
    pub(super) fn age() -> Option<Duration> {
        TURN_BEGAN.get().map(|began| began.elapsed())
    }
}

impl Drop for NodeTurn {
    fn drop(&mut self) {
        let mut turn_file = TURN_FILE.locked();
        let _ = turn_file.file.as_ref().map(File::unlock);
        turn_file.is_locked = false;
        TURN_BEGAN.set(None);
    }
}
