//! Writes files on a thread of their own, and repeats a failed write until it succeeds or a newer one replaces it.
//!
//! A hanging disk occupies one thread for each writer, however many writes are submitted.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::lock::Lock;
use crate::write_watch;

/// Maximum number of queued writes of one `FileWriter`. When the queue is full, a new write evicts the oldest.
const QUEUED_MAX: usize = 256;
/// The pause before a retry is this multiple of the failed write's duration, so that retries take 5 % of the time.
/// It is clamped to `PAUSE_MIN` and `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Number of writers in this process that have writes left.
static BUSY: AtomicUsize = AtomicUsize::new(0);

/// Whether no writer of this process has a write left.
pub fn are_all_done() -> bool {
    BUSY.load(Ordering::SeqCst) == 0
}

/// Performs one write at a time. Its thread runs while writes remain, also after the writer was dropped.
#[derive(Default)]
pub struct FileWriter(Arc<SharedQueue>);

/// The first attempt of a submitted write.
pub struct PendingWrite {
    result: Receiver<io::Result<()>>,
    shared: Arc<SharedQueue>,
}

#[derive(Default)]
struct SharedQueue {
    queue: Mutex<WriteQueue>,
    submitted: Condvar,
}

#[derive(Default)]
struct WriteQueue {
    waiting: VecDeque<QueuedWrite>,
    /// The file of the latest attempt. `None` while there is no thread.
    current: Option<PathBuf>,
}

struct QueuedWrite {
    path: PathBuf,
    write: Box<dyn FnMut() -> io::Result<()> + Send>,
    due: Instant,
    first_result: Option<Sender<io::Result<()>>>,
}

impl FileWriter {
    /// Queues `write`, which writes the file at `path`, in place of a waiting write of that file.
    pub fn submit(&self, path: PathBuf, write: impl FnMut() -> io::Result<()> + Send + 'static) -> PendingWrite {
        let (sender, result) = mpsc::channel();
        self.0.add(QueuedWrite { path, write: Box::new(write), due: Instant::now(), first_result: Some(sender) });
        PendingWrite { result, shared: Arc::clone(&self.0) }
    }
}

impl PendingWrite {
    /// Blocks until the attempt has ended, or until the writer has made no progress for `patience`.
    pub fn wait_blocking(self, patience: Duration) -> io::Result<()> {
        loop {
            let current = self.shared.queue.locked().current.clone();
            let stalled = current.as_deref().map_or(patience, write_watch::time_without_progress);

            match self.result.recv_timeout(patience.saturating_sub(stalled)) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) if stalled < patience => {}
                Err(RecvTimeoutError::Timeout) => return Err(io::ErrorKind::TimedOut.into()),
                Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("a newer write has replaced it")),
            }
        }
    }

    /// As `wait_blocking`, for async code.
    pub async fn wait(self, patience: Duration) -> io::Result<()> {
        tokio::task::spawn_blocking(move || self.wait_blocking(patience)).await?
    }
}

impl SharedQueue {
    fn add(self: &Arc<Self>, next: QueuedWrite) {
        let mut queue = self.queue.locked();
        queue.waiting.retain(|waiting| waiting.path != next.path);
        if queue.waiting.len() >= QUEUED_MAX
            && let Some(dropped) = queue.waiting.pop_front()
        {
            write_watch::dismiss(&dropped.path);
        }

        if queue.current.is_none() {
            let shared = Arc::clone(self);
            match thread::Builder::new().name("file writer".into()).spawn(move || shared.run()) {
                Ok(_) => {
                    BUSY.fetch_add(1, Ordering::SeqCst);
                    queue.current = Some(next.path.clone());
                }
                Err(error) => tracing::error!(%error, "cannot start a thread to write {}", next.path.display()),
            }
        }
        queue.waiting.push_back(next);
        self.submitted.notify_one();
    }

    fn run(&self) {
        while let Some(mut next) = self.next_due() {
            if next.attempt() {
                continue;
            }

            let mut queue = self.queue.locked();
            if queue.waiting.iter().all(|newer| newer.path != next.path) {
                queue.waiting.push_back(next);
            }
        }
    }

    /// Waits until a write is due. Returns `None` if none remains, and the thread has to end.
    fn next_due(&self) -> Option<QueuedWrite> {
        let mut queue = self.queue.locked();
        loop {
            let Some((due, index)) = queue.waiting.iter().map(|waiting| waiting.due).zip(0_usize..).min() else {
                queue.current = None;
                BUSY.fetch_sub(1, Ordering::SeqCst);
                return None;
            };

            let pause = due.saturating_duration_since(Instant::now());
            if pause.is_zero() {
                queue.current = Some(queue.waiting[index].path.clone());
                return queue.waiting.remove(index);
            }
            queue = self.submitted.wait_timeout(queue, pause).unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl QueuedWrite {
    /// Returns whether the file is written.
    fn attempt(&mut self) -> bool {
        let begun = Instant::now();
        let result = catch_unwind(AssertUnwindSafe(|| write_watch::watch(&self.path, &mut self.write)));
        let result = result.unwrap_or_else(|_| Err(io::Error::other("the write has panicked")));
        self.due = Instant::now() + (begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);

        let is_written = result.is_ok();
        if let Some(sender) = self.first_result.take() {
            let _ = sender.send(result);
        }
        is_written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    #[test]
    fn a_failed_write_is_repeated_until_it_succeeds() {
        let (attempted, attempts) = mpsc::channel();
        let mut results = vec![Ok(()), Err(io::ErrorKind::StorageFull.into())];
        let pending = FileWriter::default().submit("/repeated/a".into(), move || {
            attempted.send(()).unwrap();
            results.pop().unwrap()
        });
        assert_eq!(pending.wait_blocking(LONG).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(attempts.iter().count(), 2);
    }

    #[test]
    fn only_the_latest_write_of_each_file_follows_one_that_hangs() {
        let writer = FileWriter::default();
        let (release, released) = mpsc::channel::<()>();
        let hanging = writer.submit("/latest/0".into(), move || released.recv().map_err(io::Error::other));
        assert_eq!(hanging.wait_blocking(Duration::from_millis(1)).unwrap_err().kind(), io::ErrorKind::TimedOut);

        let (sender, written) = mpsc::channel();
        for (number, sender) in std::iter::repeat_n(sender, 100).enumerate() {
            let write = move || sender.send(number).map_err(io::Error::other);
            writer.submit(format!("/latest/{}", number % 2).into(), write);
        }
        drop(release);
        assert_eq!(Vec::from_iter(written), [98, 99]);
    }
}
