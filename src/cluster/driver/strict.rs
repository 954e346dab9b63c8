//! IO for strict limits: reads and writes the file with this node's shares of the limits, passes the configured weights
//! to `Rights`, and logs changes of the status.
//!
//! The file is replaced atomically: the new content is written and synced under a temporary name, then renamed.

use std::fs;
use std::io;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_core::clock::unix_ms;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::core::rights::{
    Now, PersistedShares, Rights, RightsIdentity, RightsInput, RightsOutput, ShareAssignment, StrictStatus,
};
use crate::counter::Counters;

/// Interval at which a node without peers checks for changed strict limits, and renews its rights to admit requests.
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

/// Reads the shares of this node from the file. Returns `None` if the file is missing or damaged. A node with peers
/// then has no rights until the epoch of the strict weights is increased.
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
        tracing::error!(file = %file.display(), "the strict-limit file is damaged: raise the epoch of the strict weights");
    }
    shares
}

/// Replaces the content of the file and syncs it to the disk.
pub fn write_file(file: &Path, shares: &PersistedShares) -> io::Result<()> {
    let temporary = file.with_extension("new");
    let mut out = fs::File::create(&temporary)?;
    out.write_all(shares.to_text().as_bytes())?;
    out.sync_all()?;
    fs::rename(&temporary, file)?;
    match file.parent() {
        Some(folder) => fs::File::open(folder)?.sync_all(),
        None => Ok(()),
    }
}

/// Writes the file on a thread for blocking operations. Returns the result as an input for `Rights`.
pub async fn persist(file: PathBuf, shares: PersistedShares) -> RightsInput {
    let path = file.display().to_string();
    match tokio::task::spawn_blocking(move || write_file(&file, &shares)).await {
        Ok(Ok(())) => RightsInput::Persisted,
        Ok(Err(error)) => {
            tracing::error!(file = path, %error, "cannot write the strict-limit file");
            RightsInput::PersistFailed
        }
        Err(_) => RightsInput::PersistFailed,
    }
}

/// Returns the inputs for `Rights` that follow from the configuration.
pub fn config_inputs(config: &StrictConfig) -> Vec<RightsInput> {
    match config {
        None => Vec::new(),
        Some((assignment, in_use)) => vec![RightsInput::Assignment(assignment.clone()), RightsInput::InUse(*in_use)],
    }
}

/// Logs a change of the status. Problems are logged only if strict limits are in use.
pub fn log_status(status: &StrictStatus, in_use: bool) {
    match status {
        StrictStatus::Standalone => {}
        StrictStatus::Skewed if !in_use => {}
        StrictStatus::Skewed => {
            tracing::error!("strict limits reject all requests: clock differs too much from the peers: synchronize it");
        }
        StrictStatus::NoWeights if !in_use => {}
        StrictStatus::NoWeights => {
            tracing::warn!(
                "strict limits reject all requests: no weights are configured: create a strict_weights entity"
            );
        }
        StrictStatus::NewDisk { epoch } => {
            tracing::warn!(epoch, "strict weights not applied: the disk of this node is new: increase their epoch");
        }
        StrictStatus::MissingNode { epoch, node } => {
            tracing::error!(
                epoch,
                node,
                "strict weights not applied: node is missing: give it weight 0 or list it as gone"
            );
        }
        StrictStatus::Waiting { epoch, nodes } => {
            tracing::info!(epoch, ?nodes, "strict weights are waiting for the confirmation of other nodes");
        }
        StrictStatus::Active { epoch } => tracing::info!(epoch, "strict weights are active"),
    }
}

/// Runs the strict limits of a node without peers, which may use every limit completely. Never returns.
pub async fn run_standalone(node_id: String, incarnation: u64, counters: Arc<Counters>, mut options: StrictOptions) {
    let started = Instant::now();
    let now = || Now { mono_ms: as_millis(started.elapsed()), cluster_ms: unix_ms() };
    let me = RightsIdentity { node_id, incarnation, standalone: true };
    let mut rights = Rights::new(me, counters, load(&options.file), now());
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        if options.config.has_changed().unwrap_or(false) {
            let config = options.config.borrow_and_update().clone();
            for input in config_inputs(&config) {
                rights.on(input, now());
            }
        }
        for output in rights.poll(now()) {
            if let RightsOutput::Persist(shares) = output {
                let result = persist(options.file.clone(), shares).await;
                rights.on(result, now());
            }
        }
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
        assert_eq!(load(&file), None);
        write_file(&file, &PersistedShares::default()).unwrap();
        assert_eq!(load(&file), Some(PersistedShares::default()));
        fs::write(&file, "{\"until_s\":").unwrap();
        assert_eq!(load(&file), None);
        assert!(write_file(&folder.path().join("none/strict.json"), &PersistedShares::default()).is_err());
    }
}
