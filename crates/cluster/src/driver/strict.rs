//! IO for strict limits: reads and writes the file with this node's shares of the limits, passes the configured weights
//! to `Escrow`, and polls the permits of a node without peers.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::clock::unix_ms;
use tidegate_base::durable_file;
use tidegate_base::lock::Lock;
use tidegate_limits::counter::Counters;
use tidegate_limits::escrow::{
    Escrow, EscrowIdentity, EscrowInput, EscrowOutput, Now, PersistedShares, ShareAssignment, StrictStatus,
};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::driver::lease_file;

#[doc(hidden)]
pub use crate::driver::strict::StandaloneEscrow as StandaloneRights;

/// Interval at which a node without peers checks whether it has to renew its permits to admit requests.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Current share assignment, if there is one, and whether the configuration has strict limits. `None` until the
/// configuration was read.
pub type StrictConfig = Option<(Option<ShareAssignment>, bool)>;

/// Options for strict limits.
pub struct StrictOptions {
    /// File with the shares and promises of this node.
    pub file: PathBuf,
    /// Changes of the configuration.
    pub config: watch::Receiver<StrictConfig>,
}

/// The permits of a node without peers, which may use every limit completely.
pub struct StandaloneEscrow {
    rights: Mutex<Escrow>,
    started: Instant,
    /// Makes `run` poll at once.
    pub(super) changed: Notify,
}

/// Reads the shares of this node from the file. Returns `None` if the file is missing or damaged.
pub fn load(file: &Path) -> Option<PersistedShares> {
    let text = match fs::read_to_string(file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::error!(file = %file.display(), %error, "cannot read the strict-limit file");
            return None;
        }
    };
    let shares = PersistedShares::from_text(&text);
    if shares.is_none() {
        tracing::error!(file = %file.display(), "the strict-limit file is damaged: the permits in current windows are lost");
    }
    shares
}

/// Like `load`, but a file that exists and cannot be read stands for permits that may have been spent.
fn load_at_start(file: &Path) -> Option<PersistedShares> {
    let is_missing = matches!(file.try_exists(), Ok(false));
    load(file).or_else(|| (!is_missing).then(|| PersistedShares::after_loss(unix_ms() / 1000)))
}

/// Returns the permits with which a process starts, from the file and the leases beside it.
pub(super) fn load_escrow(me: EscrowIdentity, counters: Arc<Counters>, file: &Path) -> Escrow {
    let now = Now { mono_ms: 0, cluster_ms: unix_ms() };
    Escrow::with_leases(me, counters, load_at_start(file), lease_file::load(file), now)
}

/// Replaces the content of the file and syncs it to the disk.
pub fn write_file(file: &Path, shares: &PersistedShares) -> io::Result<()> {
    durable_file::replace(file, shares.to_text().as_bytes())
}

/// Writes the file on a thread for blocking operations. Returns the result as an input for `Escrow`.
pub async fn persist(file: PathBuf, shares: PersistedShares) -> EscrowInput {
    match tokio::task::spawn_blocking(move || write_file(&file, &shares)).await {
        Ok(Ok(())) => EscrowInput::Persisted,
        Ok(Err(_)) | Err(_) => EscrowInput::PersistFailed,
    }
}

/// Returns the inputs for `Escrow` that follow from the configuration.
pub fn config_inputs(config: &StrictConfig) -> Vec<EscrowInput> {
    match config {
        None => Vec::new(),
        Some((assignment, in_use)) => vec![EscrowInput::Assignment(assignment.clone()), EscrowInput::InUse(*in_use)],
    }
}

/// Logs that weights have taken effect, if strict limits are in use. The board of problems logs the other states.
pub fn log_status(status: &StrictStatus, in_use: bool) {
    if let (StrictStatus::Active { epoch }, true) = (status, in_use) {
        tracing::info!(epoch, "strict weights are active");
    }
}

/// Runs the strict limits of a node without peers, which may use every limit completely. Never returns.
pub async fn run_standalone(node_id: String, incarnation: u64, counters: Arc<Counters>, mut options: StrictOptions) {
    StandaloneEscrow::new(node_id, incarnation, counters, &options.file).run(&mut options).await;
}

impl StandaloneEscrow {
    pub fn new(node_id: String, incarnation: u64, counters: Arc<Counters>, file: &Path) -> Arc<StandaloneEscrow> {
        let me = EscrowIdentity { node_id, incarnation, standalone: true };
        let rights = load_escrow(me, counters, file);
        Arc::new(StandaloneEscrow { rights: Mutex::new(rights), started: Instant::now(), changed: Notify::new() })
    }

    /// Polls the permits and writes their files. Never returns.
    pub async fn run(&self, options: &mut StrictOptions) {
        let file = options.file.clone();
        tokio::join!(self.poll(options), lease_file::keep(&file, &self.rights, &self.changed, || self.now()));
    }

    async fn poll(&self, options: &mut StrictOptions) {
        loop {
            let outputs = self.with(Escrow::poll);
            let content = outputs.into_iter().find_map(|output| match output {
                EscrowOutput::Persist(content) => Some(content),
                EscrowOutput::Send { .. } | EscrowOutput::Promise(_) | EscrowOutput::Status(_) => None,
            });
            let inputs = match content {
                Some(content) => vec![persist(options.file.clone(), content).await],
                None => tokio::select! {
                    Ok(()) = options.config.changed() => config_inputs(&options.config.borrow_and_update()),
                    () = self.changed.notified() => Vec::new(),
                    () = tokio::time::sleep(POLL_INTERVAL) => Vec::new(),
                },
            };
            for input in inputs {
                self.with(|rights, now| rights.on(input, now));
            }
        }
    }

    pub(super) fn with<T>(&self, f: impl FnOnce(&mut Escrow, Now) -> T) -> T {
        f(&mut self.rights.locked(), self.now())
    }

    fn now(&self) -> Now {
        Now { mono_ms: as_millis(self.started.elapsed()), cluster_ms: unix_ms() }
    }
}

/// Converts to milliseconds; saturates.
pub fn as_millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn shares_round_trip_and_damaged_files_are_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("strict.json");
        assert_eq!((load(&file), load_at_start(&file)), (None, None));
        write_file(&file, &PersistedShares::default()).unwrap();
        assert_eq!(load(&file), Some(PersistedShares::default()));
        fs::write(&file, "{\"until_s\":").unwrap();
        assert!(load(&file).is_none() && load_at_start(&file).is_some());
        assert!(write_file(&folder.path().join("none/strict.json"), &PersistedShares::default()).is_err());
    }
}
