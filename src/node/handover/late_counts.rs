//! Carries the batches of `tidegate_limits::usage::drain_deltas` as files, so that they reach whichever process has the node next.
//!
//! Each draining process holds a shared lock on the folder. Whoever removes a file adopts it, so none counts twice.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::write_watch;
use tidegate_limits::checkpoint::persister::increments::LateCounts;
use tidegate_limits::counter::Counters;
use tidegate_limits::usage::drain_deltas;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

const FOLDER: &str = "late-counts";
/// Interval at which a draining process writes a batch.
pub(crate) const SEND_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the node looks for batches while a process drains.
const RECEIVE_INTERVAL: Duration = Duration::from_millis(100);

/// The end of a draining process.
pub(crate) struct LateSender {
    writer: Arc<Mutex<BatchWriter>>,
    _lock: File,
}

struct BatchWriter {
    folder: PathBuf,
    counts: LateCounts,
    /// The batch whose write has failed, with its file. Later counts stay in the counters meanwhile.
    unwritten: Option<(PathBuf, Vec<u8>)>,
}

impl LateSender {
    pub(crate) fn open(prefix: &Path, counts: LateCounts) -> io::Result<Self> {
        let folder = prefix.join(FOLDER);
        fs::create_dir_all(&folder)?;
        let lock = File::open(&folder)?;
        lock.lock_shared()?;
        Ok(Self { writer: Arc::new(Mutex::new(BatchWriter { folder, counts, unwritten: None })), _lock: lock })
    }

    /// Writes what was counted since the last call that has succeeded.
    pub(crate) async fn send(&self) -> io::Result<()> {
        let writer = self.writer.clone();
        spawn_blocking(move || writer.locked().write_all()).await?
    }
}

impl BatchWriter {
    fn write_all(&mut self) -> io::Result<()> {
        self.write_batch()?;
        self.unwritten =
            self.counts.take_batch(unix_ms()).map(|batch| (self.folder.join(Uuid::now_v7().to_string()), batch));
        self.write_batch()
    }

    /// Not with `durable_file`, which can fail after the file has appeared. A retry would then count it twice.
    fn write_batch(&mut self) -> io::Result<()> {
        if let Some((path, batch)) = &self.unwritten {
            let temporary = path.with_extension("new");
            write_watch::watch(path, || fs::write(&temporary, batch).and_then(|()| fs::rename(&temporary, path)))?;
        }
        self.unwritten = None;
        Ok(())
    }
}

/// Adopts the present batches at once, and later ones as they come. The token is cancelled when no process drains any more.
pub(crate) fn receive(prefix: &Path, counters: &Arc<Counters>, supervisor: &Supervisor) -> CancellationToken {
    let complete = CancellationToken::new();
    let guard = complete.clone().drop_guard();
    let folder = prefix.join(FOLDER);
    let owned = counters.clone();
    let adopt = move || adopt_all(&folder, &owned);

    if adopt() {
        let open_hour = counters.meter().hold_hour(counters.cluster_ms(unix_ms()));
        let stop = supervisor.stopping();
        let following = async move {
            let _held = (guard, open_hour);
            while stop.run_until_cancelled(tokio::time::sleep(RECEIVE_INTERVAL)).await.is_some()
                && spawn_blocking(adopt.clone()).await.unwrap_or(false)
            {}
        };
        supervisor.spawn_once("late counts", following.boxed());
    }
    complete
}

/// Returns whether more batches may follow.
fn adopt_all(folder: &Path, counters: &Counters) -> bool {
    let has_senders = File::open(folder).is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)));
    let mut paths = Vec::from_iter(fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.sort_unstable();

    // A temporary file is in use, unless its writer has crashed.
    for path in paths.iter().filter(|path| path.extension().is_none() || !has_senders) {
        let batch = fs::read(path).and_then(|batch| fs::remove_file(path).map(|()| batch));
        let adopted =
            batch.map_err(|error| error.to_string()).and_then(|batch| drain_deltas::adopt(&batch, counters, unix_ms()));
        if let Err(error) = adopted {
            tracing::error!(error, "cannot take the counts and the usage in {}", path.display());
        }
    }
    has_senders
}
