//! The error log: a queue and a thread that writes its lines. Logging never blocks. If the queue is full, lines are
//! dropped, and a later line reports their number.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tidegate_core::listen::access_log::{LogOutput, LogTarget};
use tracing_subscriber::fmt::MakeWriter;

/// Maximum number of lines in the queue.
const QUEUE_LINES: usize = 4_096;

/// A handle to the error log. Clones write to the same log.
#[derive(Clone, Debug)]
pub struct ErrorLog {
    /// `None`: the log is off.
    queue: Option<SyncSender<QueueItem>>,
    /// Number of dropped lines that were not reported in the log yet.
    dropped: Arc<AtomicU64>,
}

/// Writes to the error log. Each `write` must contain exactly one line.
pub struct LineWriter<'a>(&'a ErrorLog);

#[derive(Debug)]
enum QueueItem {
    Line(Box<[u8]>),
    Reopen,
    /// The sender receives a message once all preceding lines are written.
    Flush(SyncSender<()>),
}

impl ErrorLog {
    pub fn open(target: LogTarget) -> io::Result<Self> {
        let dropped = Arc::new(AtomicU64::new(0));
        let Some(output) = LogOutput::open(&target)? else {
            return Ok(Self { queue: None, dropped });
        };
        let (queue, items) = sync_channel(QUEUE_LINES);
        let counter = dropped.clone();
        thread::Builder::new()
            .name("error-log".to_owned())
            .spawn(move || write_all(target, output, &items, &counter))?;
        Ok(Self { queue: Some(queue), dropped })
    }

    pub fn reopen(&self) {
        self.put(QueueItem::Reopen);
    }

    /// Writes all queued lines, for at most `limit`. Returns at once if the queue is full.
    pub fn flush(&self, limit: Duration) {
        let (done, written) = sync_channel(1);
        if self.put(QueueItem::Flush(done)) {
            let _ = written.recv_timeout(limit);
        }
    }

    /// Adds an item to the queue. Returns `false` if the queue is full or the log is off.
    fn put(&self, item: QueueItem) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.try_send(item).is_ok())
    }
}

impl<'a> MakeWriter<'a> for ErrorLog {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter(self)
    }
}

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.0.queue.is_some() && !self.0.put(QueueItem::Line(line.into())) {
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the items of the queue until all handles to the log are dropped.
fn write_all(target: LogTarget, mut output: LogOutput, items: &Receiver<QueueItem>, dropped: &AtomicU64) {
    for item in items {
        // Errors are ignored, because a failure to write the log cannot be logged. The next line is written anyway.
        match item {
            QueueItem::Line(line) => {
                let _ = output.write(&line);
            }
            QueueItem::Reopen => {
                if let Ok(Some(reopened)) = LogOutput::open(&target) {
                    output = reopened;
                }
            }
            QueueItem::Flush(done) => {
                let _ = done.try_send(());
            }
        }
        let missing = dropped.swap(0, Ordering::Relaxed);
        if missing > 0 {
            let _ = output.write(format!("[error] {missing} lines of this log were dropped\n").as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FLUSH_LIMIT: Duration = Duration::from_secs(10);

    #[test]
    fn reopen_writes_to_the_new_file_after_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let (path, rotated) = (folder.path().join("error.log"), folder.path().join("error.log.1"));
        let log = ErrorLog::open(LogTarget::File(path.clone())).unwrap();
        log.make_writer().write_all(b"one\n").unwrap();
        log.flush(FLUSH_LIMIT);
        fs::rename(&path, &rotated).unwrap();
        log.reopen();
        log.make_writer().write_all(b"two\n").unwrap();
        log.flush(FLUSH_LIMIT);
        assert_eq!(fs::read(&rotated).unwrap(), b"one\n");
        assert_eq!(fs::read(&path).unwrap(), b"two\n");
    }

    #[test]
    fn off_discards_lines() {
        let log = ErrorLog::open(LogTarget::Off).unwrap();
        log.make_writer().write_all(b"one\n").unwrap();
        log.flush(FLUSH_LIMIT);
        assert_eq!(log.dropped.load(Ordering::Relaxed), 0);
    }
}
