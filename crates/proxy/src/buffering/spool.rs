//! The one temporary file for the bodies of all workers.
//!
//! The file has no name, so the system frees it even if the process is killed. One thread writes it, and waits for the
//! disk after each `UNFLUSHED_BYTES_MAX`. So a sync of the node's own files, for which requests may wait, never queues
//! behind more than that. A body has at most one write and one read in progress, which bounds the queues of the threads.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs, statfs};
use rustix::io::{ReadWriteFlags, preadv2};
use tidegate_base::lock::Lock;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_core::listen::log_interval::LogInterval;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use crate::buffering::room::{DiskRoom, DiskUse};
use crate::buffering::slots::{PIECE_BYTES, SlotTable};

/// Maximum number of written bytes that are not on the disk. A volume of Fly.io takes 60 ms for them.
const UNFLUSHED_BYTES_MAX: u64 = 1 << 20;
/// The types that `statfs` reports for tmpfs and ramfs.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];

pub struct Spool {
    folder: PathBuf,
    bytes_max: u64,
    /// False if `folder` is in memory, where a file would escape the memory budget.
    pub(super) has_disk: bool,
    /// Created when it is first needed.
    file: OnceLock<File>,
    slots: Mutex<SlotTable>,
    unflushed_bytes: AtomicU64,
    /// Number of flushes that have failed. Each may have lost any earlier piece.
    failed_flushes: AtomicU64,
    /// Start of the writer's present call.
    busy_since: Mutex<Option<Instant>>,
    report_failure: LogInterval,
    writer: DiskThread,
    /// A thread of its own, so that no byte of a response waits for writes.
    reader: DiskThread,
}

/// A piece of a body in the file. Dropping the value frees its slot.
pub(super) struct StoredPiece {
    spool: Arc<Spool>,
    slot: u64,
    pub length: usize,
    /// `Spool::failed_flushes` at the time of the write.
    failed_flushes: u64,
}

/// A thread for calls that wait for the disk. It starts on demand, and ends when it is idle.
struct DiskThread {
    handle: Handle,
    /// `None` only while the value is dropped.
    runtime: Option<Runtime>,
}

impl Spool {
    /// `bytes_max`: maximum size of all bodies in the file. The free space limits them too.
    pub fn new(folder: PathBuf, bytes_max: u64) -> io::Result<Self> {
        Ok(Self {
            has_disk: !is_in_memory(&folder),
            folder,
            bytes_max,
            file: OnceLock::new(),
            slots: Mutex::default(),
            unflushed_bytes: AtomicU64::new(0),
            failed_flushes: AtomicU64::new(0),
            busy_since: Mutex::new(None),
            report_failure: LogInterval::default(),
            writer: DiskThread::new("spool-write")?,
            reader: DiskThread::new("spool-read")?,
        })
    }

    /// Whether it makes sense to wait for a write.
    pub(super) fn takes_writes(&self) -> bool {
        self.has_disk && self.busy_since.locked().is_none_or(|since| since.elapsed() < HANG_TIME)
    }

    /// Starts to write further pieces of a body. The result has the first ones, as far as they have found room.
    pub(super) fn store(self: &Arc<Self>, pieces: Vec<Bytes>, own: DiskUse) -> AbortOnDropHandle<Vec<StoredPiece>> {
        let spool = Arc::clone(self);
        AbortOnDropHandle::new(self.writer.handle.spawn_blocking(move || {
            let mut stored = Vec::new();
            if let Err(error) = spool.timed(|| spool.write(&pieces, own, &mut stored))
                && spool.report_failure.is_due()
            {
                let folder = spool.folder.display();
                tracing::warn!(
                    %error, %folder,
                    "cannot buffer long bodies: they are streamed, so slow clients occupy their services; set prefix to \
                     a writable folder"
                );
            }
            stored
        }))
    }

    fn write(self: &Arc<Self>, pieces: &[Bytes], mut own: DiskUse, stored: &mut Vec<StoredPiece>) -> io::Result<()> {
        let file = self.open()?;
        let free_bytes = free_bytes(file);
        let room = DiskRoom::new(free_bytes, self.slots.locked().used_bytes, self.bytes_max);
        for data in pieces {
            let mut slots = self.slots.locked();
            if !room.admits(own, slots.used_bytes, PIECE_BYTES as u64) {
                break;
            }
            let slot = slots.take();
            drop(slots);

            let failed_flushes = self.failed_flushes.load(Relaxed);
            let piece = StoredPiece { spool: Arc::clone(self), slot, length: data.len(), failed_flushes };
            file.write_all_at(data, slot)?;
            if let Err(error) = self.flush_if_due(file, data.len() as u64) {
                // The body still has these pieces in memory.
                stored.clear();
                return Err(error);
            }
            own.add(PIECE_BYTES as u64);
            stored.push(piece);
        }
        Ok(())
    }

    fn flush_if_due(&self, file: &File, written_bytes: u64) -> io::Result<()> {
        if self.unflushed_bytes.fetch_add(written_bytes, Relaxed) + written_bytes < UNFLUSHED_BYTES_MAX {
            return Ok(());
        }
        self.unflushed_bytes.store(0, Relaxed);
        file.sync_data().inspect_err(|_| _ = self.failed_flushes.fetch_add(1, Relaxed))
    }

    /// Returns the space of the released slots to the file system.
    fn sweep(&self) {
        let parts = self.slots.locked().sweep();
        let Some(file) = self.file.get() else { return };
        for part in parts {
            // Where the file system cannot do this, the space stays with the file and is reused.
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let _ = fallocate(file, flags, part.start, part.end - part.start);
        }
    }

    /// Runs a call of the writer, and lets `takes_writes` notice if it hangs.
    fn timed<T>(&self, call: impl FnOnce() -> T) -> T {
        *self.busy_since.locked() = Some(Instant::now());
        let result = call();
        *self.busy_since.locked() = None;
        result
    }

    fn open(&self) -> io::Result<&File> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let created = tempfile::tempfile_in(&self.folder)?;
        Ok(self.file.get_or_init(|| created))
    }
}

impl StoredPiece {
    /// Returns the piece if that needs no wait for the disk.
    pub(super) fn read_cached(&self) -> Option<Bytes> {
        let mut data = vec![0; self.length];
        let file = self.intact_file().ok()?;
        let length = preadv2(file, &mut [IoSliceMut::new(&mut data)], self.slot, ReadWriteFlags::NOWAIT).ok()?;
        (length == self.length).then(|| data.into())
    }

    /// Starts to read the piece from the disk.
    pub(super) fn read(self: Arc<Self>) -> AbortOnDropHandle<io::Result<Bytes>> {
        let reader = self.spool.reader.handle.clone();
        AbortOnDropHandle::new(reader.spawn_blocking(move || {
            let mut data = vec![0; self.length];
            self.intact_file()?.read_exact_at(&mut data, self.slot)?;
            Ok(data.into())
        }))
    }

    /// After a failed flush, the slot may still have the data of another body.
    fn intact_file(&self) -> io::Result<&File> {
        match self.spool.file.get() {
            Some(file) if self.spool.failed_flushes.load(Relaxed) == self.failed_flushes => Ok(file),
            _ => Err(io::Error::other("the disk has failed to store the data")),
        }
    }
}

impl Drop for StoredPiece {
    fn drop(&mut self) {
        let is_sweep_due = self.spool.slots.locked().release(self.slot);
        if is_sweep_due {
            let spool = Arc::clone(&self.spool);
            self.spool.writer.handle.spawn_blocking(move || spool.timed(|| spool.sweep()));
        }
    }
}

impl DiskThread {
    fn new(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().max_blocking_threads(1).thread_name(name).build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for DiskThread {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which is not allowed on a worker.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns the free space on the disk of `file`.
fn free_bytes(file: &File) -> u64 {
    let disk = fstatvfs(file).ok().filter(|disk| disk.f_blocks > 0);
    disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn is_in_memory(folder: &Path) -> bool {
    statfs(folder).is_ok_and(|system| IN_MEMORY.contains(&(system.f_type as u32)))
}
