//! Temporary files for bodies, with a bound on their total size.
//!
//! A request body of unknown length needs a file, and gets its own. The bodies of slow clients can be streamed instead,
//! and are stored in pieces in one shared file while space is plentiful; see `spool_slots`.
//!
//! The files have no name, so the system frees them even if the process is killed. All calls that touch the disk run on
//! a few threads that the workers share. The number of bodies and `WAITING_PIECES_MAX` bound the queue of these
//! threads.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidegate_base::lock::Lock;
use tidegate_core::listen::log_interval::LogInterval;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::io::spool_slots::{SlotFile, SlotNumber};
use crate::shedding::spooled::SpooledRequests;

/// Maximum number of threads that wait for the disk. They start on demand and end when they are idle.
const THREADS_MAX: usize = 2;
/// Maximum number of stored pieces of one body: 1 GiB, as nginx's `proxy_max_temp_file_size`.
pub const BODY_PIECES_MAX: usize = 16 * 1024;
/// Maximum number of pieces that wait to be written: 64 MiB. It bounds their memory while the disk hangs.
const WAITING_PIECES_MAX: usize = 1024;
/// Free space in bytes below which no piece is stored.
const FREE_BYTES_MIN: u64 = 128 << 20;
const NO_SPACE: &str = "too little space is free: buffering takes at most half of it, and leaves 128 MiB";
/// Time after a refused piece in which further bodies are streamed without an attempt to store them.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// The temporary files of all workers.
pub struct Spool {
    folder: PathBuf,
    bytes_max: u64,
    /// Total size in bytes of the files of single bodies.
    used_bytes: AtomicU64,
    slots: SlotFile,
    /// Number of pieces that wait to be written.
    waiting_pieces: AtomicUsize,
    /// Time at which a piece was last refused.
    refused_at: Mutex<Option<Instant>>,
    /// Limits the log lines about refused pieces.
    report_refusal: LogInterval,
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

/// A piece of a body in the shared file. Dropping the value frees its slot.
pub struct StoredPiece {
    spool: Arc<Spool>,
    slot: SlotNumber,
    length: usize,
}

/// The files have reached their bound.
pub struct SpoolFull {
    pub bytes_max: u64,
}

impl Spool {
    /// `bytes_max`: maximum size of the files of single bodies together, and of the shared file. The free space limits
    /// them too.
    pub fn new(folder: PathBuf, bytes_max: u64) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().max_blocking_threads(THREADS_MAX).thread_name("spool").build()?;
        let threads = runtime.handle().clone();
        let report_failure = LogInterval::default();
        Ok(Self {
            folder,
            bytes_max,
            used_bytes: AtomicU64::new(0),
            slots: SlotFile::default(),
            waiting_pieces: AtomicUsize::new(0),
            refused_at: Mutex::new(None),
            report_refusal: LogInterval::default(),
            threads,
            runtime: Some(runtime),
            report_failure,
            waiting: Arc::default(),
        })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the total size in bytes of the files of single bodies.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Creates an empty file.
    pub async fn create(self: &Arc<Self>) -> io::Result<SpoolFile> {
        let spool = Arc::clone(self);
        let create = move || Ok(SpoolFile { file: Some(tempfile::tempfile_in(&spool.folder)?), length: 0, spool });
        self.threads.spawn_blocking(create).await?
    }

    /// Starts to write at most `PIECE_BYTES` to the shared file. `None`, now or as the result: the piece is refused.
    pub fn store(self: &Arc<Self>, data: &[u8]) -> Option<JoinHandle<Option<Arc<StoredPiece>>>> {
        if self.waiting_pieces.fetch_add(1, Relaxed) >= WAITING_PIECES_MAX {
            self.waiting_pieces.fetch_sub(1, Relaxed);
            self.note_refusal(&io::Error::other("the disk is too slow"));
            return None;
        }
        let spool = Arc::clone(self);
        let data = data.to_vec();
        Some(self.threads.spawn_blocking(move || {
            let written = spool.write_piece(&data);
            spool.waiting_pieces.fetch_sub(1, Relaxed);
            written.inspect_err(|error| spool.note_refusal(error)).ok().map(Arc::new)
        }))
    }

    /// Whether a piece was refused so recently that the next one would probably be refused too.
    pub fn has_just_refused(&self) -> bool {
        self.refused_at.locked().is_some_and(|at| at.elapsed() < REFUSAL_TIME)
    }

    fn write_piece(self: &Arc<Self>, data: &[u8]) -> io::Result<StoredPiece> {
        let file = self.slots.open(&self.folder)?;
        let bytes_max = self.bytes_max.min(room_for_pieces(free_bytes(file), self.used_bytes()));
        let slot = self.slots.take(bytes_max).ok_or_else(|| io::Error::other(NO_SPACE))?;
        let piece = StoredPiece { spool: Arc::clone(self), slot, length: data.len() };
        file.write_all_at(data, slot.offset())?;
        Ok(piece)
    }

    fn note_refusal(&self, error: &io::Error) {
        *self.refused_at.locked() = Some(Instant::now());
        if self.report_refusal.is_due() {
            let folder = self.folder.display();
            tracing::warn!(
                %error, %folder,
                "cannot buffer the body of a slow client: it is streamed and occupies its service meanwhile; set \
                 prefix to a writable folder with more free space"
            );
        }
    }
}

impl StoredPiece {
    /// Starts to read the piece.
    pub fn read(self: &Arc<Self>) -> JoinHandle<io::Result<Vec<u8>>> {
        let this = Arc::clone(self);
        self.spool.threads.spawn_blocking(move || this.spool.slots.read(this.slot, this.length))
    }
}

impl Drop for StoredPiece {
    fn drop(&mut self) {
        if self.spool.slots.release(self.slot) {
            let spool = Arc::clone(&self.spool);
            self.spool.threads.spawn_blocking(move || spool.slots.sweep());
        }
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
        let room = room_for_files(free_bytes(self.file()?), self.spool.slots.used_bytes());
        let bytes_max = self.spool.bytes_max.min(room);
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

/// Returns the free space on the disk of `file`.
fn free_bytes(file: &File) -> u64 {
    let disk = rustix::fs::fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0);
    disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns the size in bytes that the stored pieces may have together. The store and the logs are on the same disk, so
/// as much space stays free as all temporary files take.
fn room_for_pieces(free_bytes: u64, file_bytes: u64) -> u64 {
    if free_bytes < FREE_BYTES_MIN { 0 } else { free_bytes.saturating_sub(file_bytes) }
}

/// Returns the size in bytes that the files of single bodies may have together. Stored pieces count as free space, so
/// that they cause no refusal, unless less than a quarter of the result would really be free.
fn room_for_files(free_bytes: u64, piece_bytes: u64) -> u64 {
    free_bytes.saturating_add(piece_bytes).min(free_bytes.saturating_mul(4))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pieces_leave_room_for_required_files_and_both_for_the_node(
            disk_mib in 64..2_000_u64,
            is_piece in prop::collection::vec(prop::bool::weighted(0.9), 0..2_000),
        ) {
            const MIB: u64 = 1 << 20;
            let disk = disk_mib * MIB;
            let mut pieces = 0;
            let mut files = 0;
            for is_piece in is_piece.into_iter().chain(std::iter::repeat_n(false, 1_000)) {
                let free = disk - pieces - files;
                if is_piece && pieces + MIB <= room_for_pieces(free, files) {
                    pieces += MIB;
                } else if !is_piece && files + MIB <= room_for_files(free, pieces) {
                    files += MIB;
                }
            }
            prop_assert!(pieces <= disk / 2 + MIB);
            prop_assert!(files + MIB >= disk * 2 / 5);
            prop_assert!(disk - pieces - files + 2 * MIB >= disk / 10);
        }
    }
}
