//! Turns a hanging disk into a failing one, for code that blocks on its writes and has other copies to serve.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;
use std::{io, thread};

use crate::lock::Lock;
use crate::write_watch::{self, HANG_TIME};

/// Interval at which a waiting caller checks the progress of its write.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Performs one write at a time. Unlike a `FileWriter` it repeats none, so it can append.
#[derive(Default)]
pub struct BoundedWrites {
    /// The result of a write that hangs.
    hanging: Mutex<Option<Receiver<io::Result<()>>>>,
}

impl BoundedWrites {
    /// Runs `write` on the file at `path`. Fails if it hangs, and at once while an earlier one does. A write that has
    /// failed in this way may still take effect, but not after a later one.
    pub fn run(&self, path: PathBuf, write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let mut hanging = self.hanging.locked();
        hanging.take_if(|result| !matches!(result.try_recv(), Err(TryRecvError::Empty)));
        if hanging.is_some() {
            return Err(io::ErrorKind::TimedOut.into());
        }

        let (sender, result) = mpsc::channel();
        let written = path.clone();
        let watched = move || sender.send(write_watch::watch(&written, || write(&written)));
        thread::Builder::new().name("file writer".into()).spawn(watched)?;
        while write_watch::time_without_progress(&path) < HANG_TIME {
            match result.recv_timeout(CHECK_INTERVAL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(io::ErrorKind::Interrupted.into()),
            }
        }
        *hanging = Some(result);
        Err(io::ErrorKind::TimedOut.into())
    }
}
