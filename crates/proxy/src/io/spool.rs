//! Temporary files for request bodies, with a bound on their total size.
//!
//! The files have no name, so the system frees them even if the process is killed. All calls that touch the disk run on
//! a few threads that the workers share. Each file has at most one call waiting there, so the number of files bounds the
//! queue.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tidegate_core::listen::log_interval::LogInterval;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::shedding::spooled::SpooledRequests;

/// Maximum number of threads that wait for the disk. They start on demand and end when they are idle.
const THREADS_MAX: usize = 2;

/// The temporary files of all workers.
pub struct Spool {
    folder: PathBuf,
    bytes_max: u64,
    /// Total size in bytes of all files.
    used_bytes: AtomicU64,
    threads: Handle,
    /// Owns the threads; `None` only while the value is dropped.
    runtime: Option<Runtime>,
    /// Limits the log lines about bodies that cannot be stored.
    pub report_failure: LogInterval,
    pub waiting: Arc<SpooledRequests>,
}

/// One temporary file. Its space is freed when the value is dropped and no call uses the file any more.
pub struct SpoolFile {
    /// `None` only while the value is dropped.
    file: Option<File>,
    /// The part of `Spool::used_bytes` that belongs to this file.
    length: u64,
    spool: Arc<Spool>,
}

/// The files have reached their bound.
pub struct SpoolFull {
    pub bytes_max: u64,
}

impl Spool {
    /// `bytes_max`: maximum size of all files together. They also never take more than half of the free space.
    pub fn new(folder: PathBuf, bytes_max: u64) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().max_blocking_threads(THREADS_MAX).thread_name("spool").build()?;
        let threads = runtime.handle().clone();
        let report_failure = LogInterval::default();
        Ok(Self {
            folder,
            bytes_max,
            used_bytes: AtomicU64::new(0),
            threads,
            runtime: Some(runtime),
            report_failure,
            waiting: Arc::default(),
        })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the total size in bytes of all files.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Creates an empty file.
    pub async fn create(self: &Arc<Self>) -> io::Result<SpoolFile> {
        let spool = Arc::clone(self);
        let create = move || Ok(SpoolFile { file: Some(tempfile::tempfile_in(&spool.folder)?), length: 0, spool });
        self.threads.spawn_blocking(create).await?
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which is not allowed on a worker.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl SpoolFile {
    /// Returns the size of the file in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Appends `data` and returns the file. If the files would exceed their bound, the file stays as it is.
    pub async fn append(mut self, data: Bytes) -> io::Result<(Self, Result<(), SpoolFull>)> {
        let threads = self.spool.threads.clone();
        threads.spawn_blocking(move || self.write(&data).map(|written| (self, written))).await?
    }

    /// Starts to read `length` bytes at `offset`.
    pub fn read(self: &Arc<Self>, offset: u64, length: usize) -> JoinHandle<io::Result<Vec<u8>>> {
        let this = Arc::clone(self);
        self.spool.threads.spawn_blocking(move || {
            let mut data = vec![0; length];
            this.file()?.read_exact_at(&mut data, offset).map(|()| data)
        })
    }

    fn write(&mut self, data: &[u8]) -> io::Result<Result<(), SpoolFull>> {
        let length = data.len() as u64;
        self.length += length;
        let used_bytes = self.spool.used_bytes.fetch_add(length, Relaxed) + length;
        // The store and the logs are on the same disk, so as much space stays free as the files take.
        let disk = rustix::fs::fstatvfs(self.file()?).ok().filter(|disk| disk.f_blocks > 0);
        let free_bytes = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let bytes_max = self.spool.bytes_max.min(free_bytes);
        if used_bytes > bytes_max {
            self.length -= length;
            self.spool.used_bytes.fetch_sub(length, Relaxed);
            return Ok(Err(SpoolFull { bytes_max }));
        }
        self.file()?.write_all(data).map(Ok)
    }

    fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::Error::other("the file is closed"))
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        self.spool.used_bytes.fetch_sub(self.length, Relaxed);
        // Closing frees the blocks of the file, which takes long for a large one.
        let file = self.file.take();
        self.spool.threads.spawn_blocking(move || drop(file));
    }
}
