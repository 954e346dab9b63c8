//! Access logs, written by a background thread so that requests never wait for the disk.
//!
//! Each worker formats its lines into a bounded batch of its own. The log thread takes the batches and writes them. When
//! a batch is full or a write fails, lines are dropped and counted, so a slow disk does not slow the proxy.

mod batch;
mod format;
mod formatter;
mod line;
mod stream_format;
pub mod values;
pub mod variable;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;

use crate::listen::access_log::batch::{Batch, FormattedLines};
use crate::listen::access_log::formatter::Formatter;
use crate::listen::access_log::values::LineValues;

pub use crate::listen::access_log::format::LogFormat;
pub use crate::listen::access_log::line::{AccessDetails, AccessLine, BorrowedLine, UpstreamTry};

/// Maximum number of lines of each worker that wait for the proxy's access log.
pub const PROXY_QUEUE_LINES: usize = 8_192;
/// Maximum number of waiting lines of the Admin API and of the status listener, which have little traffic.
pub const ADMIN_QUEUE_LINES: usize = 256;
/// Maximum number of messages that wait for the log thread.
const MESSAGES_MAX: usize = 16;
/// Pause of the log thread after each batch. It lets lines accumulate, so that a busy node wakes the thread once per
/// batch instead of once per line.
const BATCH_PAUSE: Duration = Duration::from_millis(20);

/// Destination of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogTarget {
    Off,
    Stdout,
    Stderr,
    File(PathBuf),
}

/// Handle to an access log; clones share the log. When the last handle is dropped, the log thread writes the queued
/// lines and ends.
#[derive(Clone, Debug)]
pub struct AccessLog {
    /// `None` if the log is switched off.
    queue: Option<SyncSender<LogMessage>>,
    batch: Arc<Mutex<Batch>>,
    shared: Arc<LogState>,
    format: LogFormat,
    lines_max: usize,
}

#[derive(Debug)]
enum LogMessage {
    /// Asks for a reply once all earlier lines are written.
    Flush(SyncSender<()>),
    /// Wakes the log thread, which then checks `LogState::reopen` and writes the batches.
    Wake,
}

/// State that the handles share with the log thread.
#[derive(Debug, Default)]
struct LogState {
    /// Number of lines that were dropped.
    dropped: AtomicU64,
    /// Whether the log file must be reopened before the next write.
    reopen: AtomicBool,
    batches: Mutex<Vec<Arc<Mutex<Batch>>>>,
}

impl LogState {
    fn add_batch(&self, format: &LogFormat, lines_max: usize) -> Arc<Mutex<Batch>> {
        let formatter = Formatter::new(format.clone(), jiff::tz::TimeZone::system());
        let batch = Arc::new(Mutex::new(Batch::new(formatter, lines_max)));
        self.batches.locked().push(Arc::clone(&batch));
        batch
    }

    /// Removes the lines of all batches, and the batches that have no handle any more.
    fn take_lines(&self) -> FormattedLines {
        let mut batches = self.batches.locked();
        let all = batches.clone();
        // Besides its handles, a batch now has a reference in each of the two lists.
        batches.retain(|batch| Arc::strong_count(batch) > 2);
        // All are locked at once, so that no line gets ahead of an earlier one of another worker.
        let locked: Vec<_> = all.iter().map(|batch| batch.locked()).collect();
        FormattedLines::merge(locked.into_iter().map(|mut batch| batch.take()).collect())
    }
}

impl AccessLog {
    /// Opens the target and starts the log thread; for `Off`, no thread is started. `lines_max` is the number of lines
    /// that can wait.
    pub fn open(target: LogTarget, format: LogFormat, lines_max: usize) -> io::Result<Self> {
        let mut log = Self::without_thread(format, lines_max);
        if let Some(output) = LogOutput::open(&target)? {
            let (queue, messages) = sync_channel(MESSAGES_MAX);
            let mut writer = Writer { target, output, shared: log.shared.clone() };
            thread::Builder::new().name("access-log".to_owned()).spawn(move || writer.run(&messages))?;
            log.queue = Some(queue);
        }
        Ok(log)
    }

    fn without_thread(format: LogFormat, lines_max: usize) -> Self {
        let shared = Arc::new(LogState::default());
        Self { queue: None, batch: shared.add_batch(&format, lines_max), shared, format, lines_max }
    }

    /// Returns a handle with a batch of its own, so that its thread does not wait for others that write lines.
    #[must_use]
    pub fn for_worker(&self) -> Self {
        match self.queue {
            Some(_) => Self { batch: self.shared.add_batch(&self.format, self.lines_max), ..self.clone() },
            None => self.clone(),
        }
    }

    /// Whether the log is switched off. Callers then need not create lines.
    pub fn is_off(&self) -> bool {
        self.queue.is_none()
    }

    /// Whether lines need their `details`.
    pub fn needs_details(&self) -> bool {
        !self.is_off() && self.format.has_details
    }

    /// Whether lines need the attempts to send the request.
    pub fn needs_tries(&self) -> bool {
        !self.is_off() && self.format.has_tries
    }

    pub fn format(&self) -> &LogFormat {
        &self.format
    }

    /// Adds a line with the values of further variables. If too many lines are waiting, it is dropped and counted.
    pub fn write_with(&self, line: AccessLine, values: Option<Box<LineValues>>) {
        self.write_borrowed(&line.borrowed(), values.as_deref(), Instant::now());
    }

    /// As `write_with`. `now` orders the lines of different workers.
    pub fn write_borrowed(&self, line: &BorrowedLine<'_>, values: Option<&LineValues>, now: Instant) {
        if self.is_off() {
            return;
        }
        let lines = self.batch.locked().push(line, values, now);
        match lines {
            None => _ = self.shared.dropped.fetch_add(1, Ordering::Relaxed),
            Some(1) => self.wake(),
            Some(_) => {}
        }
    }

    fn wake(&self) {
        if let Some(queue) = &self.queue {
            // If the queue is full, the log thread has other messages that wake it.
            let _ = queue.try_send(LogMessage::Wake);
        }
    }

    /// Reopens the log file before the next write. Called on SIGHUP, after log rotation.
    pub fn reopen(&self) {
        self.shared.reopen.store(true, Ordering::Release);
        self.wake();
    }

    /// Returns the number of lines dropped since the start, because too many were waiting or a write failed.
    pub fn dropped(&self) -> u64 {
        self.shared.dropped.load(Ordering::Relaxed)
    }

    /// Waits until all queued lines are written, at most for `limit`. Blocks the calling thread.
    pub fn flush(&self, limit: Duration) {
        let Some(queue) = &self.queue else { return };
        let deadline = Instant::now() + limit;
        let (done, written) = sync_channel(1);
        let mut message = LogMessage::Flush(done);
        while let Err(TrySendError::Full(unsent)) = queue.try_send(message) {
            if Instant::now() >= deadline {
                return;
            }
            message = unsent;
            thread::sleep(Duration::from_millis(1));
        }
        let _ = written.recv_timeout(deadline.saturating_duration_since(Instant::now()));
    }
}

/// State of the log thread.
struct Writer {
    target: LogTarget,
    output: LogOutput,
    shared: Arc<LogState>,
}

impl Writer {
    fn run(&mut self, messages: &Receiver<LogMessage>) {
        while let Ok(first) = messages.recv() {
            let others = messages.try_iter().take(MESSAGES_MAX);
            let received: Vec<_> = std::iter::once(first).chain(others).collect();
            self.write_lines();
            for message in received {
                if let LogMessage::Flush(done) = message {
                    let _ = done.try_send(());
                }
            }
            thread::sleep(BATCH_PAUSE);
        }
    }

    fn write_lines(&mut self) {
        let lines = self.shared.take_lines();
        if self.shared.reopen.swap(false, Ordering::AcqRel) {
            self.reopen();
        }
        if lines.count() > 0 && self.output.write(&lines.text).is_err() {
            self.shared.dropped.fetch_add(lines.count() as u64, Ordering::Relaxed);
        }
    }

    /// Reopens the target. If that fails, the old file stays in use.
    fn reopen(&mut self) {
        match LogOutput::open(&self.target) {
            Ok(Some(output)) => self.output = output,
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "cannot reopen the access log; the old file stays in use"),
        }
    }
}

/// An open log target; also used for the error log.
pub enum LogOutput {
    Stdout,
    Stderr,
    File(File),
}

impl LogOutput {
    /// Opens a target. Returns `None` for `Off`. Creates missing parent directories of a file.
    pub fn open(target: &LogTarget) -> io::Result<Option<Self>> {
        match target {
            LogTarget::Off => Ok(None),
            LogTarget::Stdout => Ok(Some(Self::Stdout)),
            LogTarget::Stderr => Ok(Some(Self::Stderr)),
            LogTarget::File(path) => append_to(path).map(Self::File).map(Some).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot open the log file {}: {error}", path.display()))
            }),
        }
    }

    /// Writes all of `batch` and flushes the buffers of this process.
    pub fn write(&mut self, batch: &[u8]) -> io::Result<()> {
        match self {
            Self::Stdout => {
                let mut stdout = io::stdout().lock();
                stdout.write_all(batch)?;
                stdout.flush()
            }
            Self::Stderr => io::stderr().lock().write_all(batch),
            Self::File(file) => file.write_all(batch),
        }
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    OpenOptions::new().append(true).create(true).open(path)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::SystemTime;

    use http::{Method, Version};

    use super::*;

    const WAIT_LIMIT: Duration = Duration::from_secs(10);

    fn line(path: &str) -> AccessLine {
        AccessLine {
            client_ip: "127.0.0.1".parse().unwrap(),
            time: SystemTime::UNIX_EPOCH,
            method: Method::GET,
            target: path.to_owned().into(),
            version: Version::HTTP_11,
            status: 200,
            body_bytes: 0,
            referer: None,
            user_agent: None,
            request_id: [b'0'; 32],
            details: None,
        }
    }

    #[test]
    fn lines_are_written_in_order_and_to_the_new_file_after_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let (path, rotated) = (folder.path().join("logs/access.log"), folder.path().join("logs/access.log.1"));
        let log = AccessLog::open(LogTarget::File(path.clone()), LogFormat::default(), PROXY_QUEUE_LINES).unwrap();
        log.write(line("/one"));
        log.write(line("/two"));
        log.flush(WAIT_LIMIT);
        fs::rename(&path, &rotated).unwrap();
        log.reopen();
        log.write(line("/three"));
        log.flush(WAIT_LIMIT);
        let paths = |file: &Path| {
            let text = fs::read_to_string(file).unwrap();
            text.lines().map(|line| line.split(' ').nth(6).unwrap().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(paths(&rotated), ["/one", "/two"]);
        assert_eq!(paths(&path), ["/three"]);
        assert_eq!(log.dropped(), 0);
    }

    #[test]
    fn the_lines_of_workers_are_in_the_order_of_their_times_and_outlive_their_handles() {
        let log = AccessLog { queue: Some(sync_channel(1).0), ..AccessLog::without_thread(LogFormat::default(), 9) };
        let (workers, start) = ([log.for_worker(), log.for_worker()], Instant::now());
        for (number, worker) in [1, 0, 0, 1].into_iter().enumerate() {
            let at = start + Duration::from_millis(number as u64);
            workers[worker].write_borrowed(&line(&format!("/{number}")).borrowed(), None, at);
        }
        drop(workers);
        let text = String::from_utf8(log.shared.take_lines().text).unwrap();
        assert_eq!(
            text.lines().map(|line| line.split(' ').nth(6).unwrap()).collect::<Vec<_>>(),
            ["/0", "/1", "/2", "/3"]
        );
        assert_eq!(log.shared.batches.locked().len(), 1);
    }

    #[test]
    fn failed_writes_are_counted_and_the_thread_survives() {
        let log =
            AccessLog::open(LogTarget::File("/dev/full".into()), LogFormat::default(), PROXY_QUEUE_LINES).unwrap();
        for round in 1..=2 {
            log.write(line("/lost"));
            log.flush(WAIT_LIMIT);
            assert_eq!(log.dropped(), round);
        }
    }

    #[test]
    fn lines_are_dropped_and_counted_if_the_queue_is_full() {
        let (queue, lines) = sync_channel(2);
        let log = AccessLog { queue: Some(queue), ..AccessLog::without_thread(LogFormat::default(), 2) };
        (0..5).for_each(|_| log.write(line("/")));
        assert_eq!(log.dropped(), 3);
        log.flush(Duration::ZERO);
        drop(lines);
        log.flush(WAIT_LIMIT);
    }

    #[test]
    fn off_writes_nothing_and_an_error_names_the_path() {
        let log = AccessLog::open(LogTarget::Off, LogFormat::default(), 1).unwrap();
        log.write(line("/"));
        log.flush(WAIT_LIMIT);
        assert!(log.is_off() && log.dropped() == 0);
        let error =
            AccessLog::open(LogTarget::File("/dev/null/access.log".into()), LogFormat::default(), PROXY_QUEUE_LINES)
                .unwrap_err();
        assert!(error.to_string().starts_with("cannot open the log file /dev/null/access.log: "), "{error}");
    }
}
