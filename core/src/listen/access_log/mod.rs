//! Access logs, written by a background thread so that requests never wait for the disk.
//!
//! The worker threads put reference-counted parts of a line into a bounded queue. The log thread formats the lines and
//! writes them in batches. When the queue is full or a write fails, lines are dropped and counted. Workers never wait
//! for a full queue, so a slow disk does not slow the proxy.

mod format;
mod formatter;
mod line;
mod stream_format;
pub mod values;
pub mod variable;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use crate::listen::access_log::formatter::Formatter;
use crate::listen::access_log::values::LineValues;

pub use crate::listen::access_log::format::LogFormat;
pub use crate::listen::access_log::line::{AccessDetails, AccessLine, UpstreamTry};

/// Queue capacity, in lines, of the proxy's access log. The queue's memory, 2.3 MB, is allocated at the start.
pub const PROXY_QUEUE_LINES: usize = 8_192;
/// Queue capacity, in lines, of the access logs of the Admin API and the status listener, which have little traffic.
pub const ADMIN_QUEUE_LINES: usize = 256;
/// Size in bytes at which a batch is written. A smaller batch is written when the queue is empty.
const BATCH_BYTES: usize = 64 * 1024;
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
    shared: Arc<LogState>,
    format: LogFormat,
}

// Lines are not boxed: an allocation per request costs more than the larger queue entries.
#[allow(clippy::large_enum_variant)]
#[derive(Debug)]
enum LogMessage {
    AccessLine(AccessLine, Option<Box<LineValues>>),
    /// Asks for a reply once all earlier lines are written.
    Flush(SyncSender<()>),
    /// Wakes the log thread, which then checks `LogState::reopen`.
    Wake,
}

/// State that the handles share with the log thread.
#[derive(Debug, Default)]
struct LogState {
    /// Number of lines that were dropped.
    dropped: AtomicU64,
    /// Whether the log file must be reopened before the next write.
    reopen: AtomicBool,
}

impl AccessLog {
    /// Opens the target and starts the log thread; for `Off`, no thread is started. `lines_max` is the capacity of the
    /// queue.
    pub fn open(target: LogTarget, format: LogFormat, lines_max: usize) -> io::Result<Self> {
        let shared = Arc::new(LogState::default());
        let Some(output) = LogOutput::open(&target)? else {
            return Ok(Self { queue: None, shared, format });
        };
        let (queue, lines) = sync_channel(lines_max);
        let mut writer = Writer {
            target,
            output,
            shared: shared.clone(),
            formatter: Formatter::new(format.clone(), jiff::tz::TimeZone::system()),
            batch: Vec::with_capacity(BATCH_BYTES),
            batch_lines: 0,
        };
        thread::Builder::new().name("access-log".to_owned()).spawn(move || writer.run(&lines))?;
        Ok(Self { queue: Some(queue), shared, format })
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

    /// Queues a line. If the queue is full, the line is dropped and counted.
    pub fn write(&self, line: AccessLine) {
        self.write_with(line, None);
    }

    /// As `write`, with the values of further variables.
    pub fn write_with(&self, line: AccessLine, values: Option<Box<LineValues>>) {
        if let Some(queue) = &self.queue
            && queue.try_send(LogMessage::AccessLine(line, values)).is_err()
        {
            self.shared.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reopens the log file before the next write. Called on SIGHUP, after log rotation.
    pub fn reopen(&self) {
        self.shared.reopen.store(true, Ordering::Release);
        if let Some(queue) = &self.queue {
            // If the queue is full, the log thread is running and checks the flag anyway.
            let _ = queue.try_send(LogMessage::Wake);
        }
    }

    /// Returns the number of lines dropped since the start, because the queue was full or a write failed.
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
    formatter: Formatter,
    batch: Vec<u8>,
    batch_lines: u64,
}

impl Writer {
    fn run(&mut self, messages: &Receiver<LogMessage>) {
        while let Ok(first) = messages.recv() {
            self.handle(first);
            loop {
                match messages.try_recv() {
                    Ok(message) => self.handle(message),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return self.write_batch(),
                }
            }
            self.write_batch();
            thread::sleep(BATCH_PAUSE);
        }
    }

    fn handle(&mut self, message: LogMessage) {
        match message {
            LogMessage::AccessLine(line, values) => {
                self.formatter.append(&mut self.batch, &line, values.as_deref());
                self.batch_lines += 1;
                if self.batch.len() >= BATCH_BYTES {
                    self.write_batch();
                }
            }
            LogMessage::Flush(done) => {
                self.write_batch();
                let _ = done.try_send(());
            }
            LogMessage::Wake => self.write_batch(),
        }
    }

    fn write_batch(&mut self) {
        if self.shared.reopen.swap(false, Ordering::AcqRel) {
            self.reopen();
        }
        if !self.batch.is_empty() && self.output.write(&self.batch).is_err() {
            self.shared.dropped.fetch_add(self.batch_lines, Ordering::Relaxed);
        }
        self.batch.clear();
        self.batch_lines = 0;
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
    use super::*;
    use http::{Method, Version};
    use std::time::SystemTime;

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
        let log = AccessLog { queue: Some(queue), shared: Arc::default(), format: LogFormat::default() };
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
