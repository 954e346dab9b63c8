//! Passes what a process has only in memory to its successor, from the release of the node until the last request ends.
//!
//! | what | when | as |
//! |---|---|---|
//! | The shared counts of short windows, of all processes | at the release | a batch of totals (`drain_deltas`) |
//! | Health by checks, the amounts in flight of peers, a temporary log level | at the release | a batch of `LateNotes` |
//! | All other counts, and usage | when they have grown | a batch of increments (`drain_deltas`) |
//! | The URLs that requests have written to | when there are any | a batch of `LateNotes` |
//! | The slots and units of running requests | when they have changed | the file `*.held` |
//!
//! `late_folder` has the files.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tidegate_admin::LogLevel;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::balancer::shared_pool::AddressVerdict;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_limits::checkpoint::persister::increments::LateCounts;
use tidegate_limits::counter::{Counters, RunningAmounts};
use tidegate_limits::usage::drain_deltas::{self, TOTALS_HEADER};
use tidegate_proto::call::messages::{CachePurge, InFlightRow};
use tidegate_snapshot::live::LiveSnapshot;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::node::handover::late_folder::{LateFolderReading, LateFolderWriter, take_batch};
use crate::node::limits::in_flight::InFlightExchange;
use crate::node::telemetry::ErrorLogLevel;

const NOTES_HEADER: &[u8] = b"tidegate late notes 1\n";
/// Longest pause between two writes of a draining process.
pub(crate) const SEND_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest pause between two writes, and the pause between two looks at the folder.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// A pause is this many times as long as the last write, which reads all counters.
const PAUSE_FACTOR: u32 = 30;

/// The parts of a node whose state passes from one process to the next.
#[derive(Clone)]
pub(crate) struct LateState {
    pub prefix: PathBuf,
    pub counters: Arc<Counters>,
    pub cluster: Arc<dyn Cluster>,
    pub live: Arc<LiveSnapshot>,
    pub cache: Arc<ResponseCache>,
    pub in_flight: InFlightExchange,
    pub log_level: ErrorLogLevel,
}

/// The end of a draining process.
pub(crate) struct LateSender {
    writer: Arc<Mutex<BatchWriter>>,
    /// The time that the last `send` took.
    last_write: Mutex<Duration>,
}

struct BatchWriter {
    state: LateState,
    counts: LateCounts,
    folder: LateFolderWriter,
    /// Whether the batches of the release are queued.
    has_begun: bool,
}

/// The JSON that follows `NOTES_HEADER`. Its writer and reader can be of different releases, so only add members.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct LateNotes {
    /// By the id of the upstream.
    health: BTreeMap<Uuid, Vec<AddressVerdict>>,
    /// By the id of the peer.
    peer_amounts: BTreeMap<String, Vec<InFlightRow>>,
    /// A level that an operator has set, and the time that it still lasts.
    log_level: Option<(String, Duration)>,
    writes: Option<CachePurge>,
}

impl LateState {
    /// Holds the slots and units of the draining processes. To be called before peers can ask for this node's amounts,
    /// because they would free those that the first reports lack.
    pub(crate) fn hold_amounts(&self) {
        self.hold(&LateFolderReading::of(&self.prefix).held);
    }

    /// Adopts the present batches at once, and later ones as they come. The node must have its first snapshot. The token
    /// is cancelled when no process drains any more.
    pub(crate) fn receive(&self, supervisor: &Supervisor) -> CancellationToken {
        let complete = CancellationToken::new();
        let guard = complete.clone().drop_guard();
        let Some(mut held) = self.adopt_all(None) else { return complete };

        let open_hour = self.counters.meter().hold_hour(self.counters.cluster_ms(unix_ms()));
        let stop = supervisor.stopping();
        let state = self.clone();
        let following = async move {
            let _open = (guard, open_hour);
            while stop.run_until_cancelled(tokio::time::sleep(PAUSE_MIN)).await.is_some() {
                let state = state.clone();
                let Ok(Some(next)) = spawn_blocking(move || state.adopt_all(Some(held))).await else { break };
                held = next;
            }
        };
        supervisor.spawn_once("late counts", following.boxed());
        complete
    }

    /// Returns the sender of a process that has saved its `counts`, and has left the cluster.
    pub(crate) fn sender(&self, counts: LateCounts) -> io::Result<LateSender> {
        let folder = LateFolderWriter::open(&self.prefix)?;
        let writer = BatchWriter { state: self.clone(), counts, folder, has_begun: false };
        Ok(LateSender { writer: Arc::new(Mutex::new(writer)), last_write: Mutex::default() })
    }

    /// Returns the argument for the next call, which is the amounts that are held; `None` if no process drains any more.
    fn adopt_all(&self, held_before: Option<Vec<Vec<u8>>>) -> Option<Vec<Vec<u8>>> {
        let LateFolderReading { has_writers, held, batches } = LateFolderReading::of(&self.prefix);
        for path in batches {
            let batch = take_batch(&path).map_err(|error| error.to_string());
            if let Err(error) = batch.and_then(|batch| self.adopt(&batch)) {
                tracing::error!(error, "cannot take the counts and the usage in {}", path.display());
            }
        }

        // After the batches, so that the units of a request take room until its price is counted.
        if held_before.as_ref() != Some(&held) {
            self.hold(&held);
        }
        has_writers.then_some(held)
    }

    fn adopt(&self, batch: &[u8]) -> Result<(), String> {
        if let Some(notes) = batch.strip_prefix(NOTES_HEADER) {
            self.adopt_notes(serde_json::from_slice(notes).map_err(|error| error.to_string())?);
        } else if batch.starts_with(TOTALS_HEADER) {
            let totals = drain_deltas::decode_totals(batch)?;
            if !self.cluster.inherit_totals(&totals) {
                drain_deltas::add_counts(&totals, &self.counters, unix_ms());
            }
        } else {
            drain_deltas::adopt(batch, &self.counters, unix_ms())?;
        }
        Ok(())
    }

    fn adopt_notes(&self, LateNotes { health, peer_amounts, log_level, writes }: LateNotes) {
        if let Some(snapshot) = self.live.load() {
            for (upstream, verdicts) in &health {
                // Without checks, an unhealthy address would never recover.
                if let Some(group) = snapshot.upstreams.get(*upstream).filter(|group| group.settings.is_checked) {
                    group.pool.inherit(verdicts, Instant::now());
                }
            }
        }
        if !peer_amounts.is_empty() {
            self.in_flight.inherit(&peer_amounts);
        }
        if let Some((level, hold)) = log_level {
            self.log_level.set(&level, hold);
        }
        if let Some(writes) = writes {
            self.cache.adopt_writes(writes, unix_s().unsigned_abs());
        }
    }

    fn hold(&self, files: &[Vec<u8>]) {
        let decode = |content: &Vec<u8>| {
            let log = |error: &serde_json::Error| tracing::error!(%error, "cannot read the amounts in flight of a draining process");
            serde_json::from_slice::<RunningAmounts>(content).inspect_err(log).ok()
        };
        self.counters.inherit_amounts(&Vec::from_iter(files.iter().filter_map(decode)));
    }

    fn verdicts(&self) -> BTreeMap<Uuid, Vec<AddressVerdict>> {
        let Some(snapshot) = self.live.load() else { return BTreeMap::new() };
        let all = snapshot.upstreams.iter().map(|group| (group.id, group.pool.verdicts()));
        all.filter(|(_, verdicts)| !verdicts.is_empty()).collect()
    }

    fn take_writes(&self) -> Option<CachePurge> {
        self.cache.take_writes(unix_s().unsigned_abs()).map(|record| record.purge)
    }
}

impl LateSender {
    /// Writes what has changed since the last call that has succeeded.
    pub(crate) async fn send(&self) -> io::Result<()> {
        let writer = self.writer.clone();
        let began = Instant::now();
        let result = spawn_blocking(move || writer.locked().write_all()).await?;
        *self.last_write.locked() = began.elapsed();
        result
    }

    /// Returns the time until the next `send` is due.
    pub(crate) fn pause(&self) -> Duration {
        self.last_write.locked().saturating_mul(PAUSE_FACTOR).clamp(PAUSE_MIN, SEND_INTERVAL)
    }
}

impl BatchWriter {
    fn write_all(&mut self) -> io::Result<()> {
        // Before the counts, so that a request which ends in between is in both, and never in neither.
        let held = serde_json::to_vec(&self.state.counters.running_amounts())?;
        if !self.has_begun {
            self.has_begun = true;
            self.queue_first()?;
        }
        // While a write fails, later counts stay in the counters.
        self.folder.flush()?;

        if let Some(batch) = self.counts.take_batch(unix_ms()) {
            self.folder.queue(batch);
        }
        if let Some(writes) = self.state.take_writes() {
            self.folder.queue(LateNotes { writes: Some(writes), ..LateNotes::default() }.encode()?);
        }
        self.folder.flush()?;
        self.folder.set_held(held)
    }

    fn queue_first(&mut self) -> io::Result<()> {
        match self.state.cluster.short_totals() {
            Some(of_others) => self.folder.queue(self.counts.take_totals(of_others, unix_ms())),
            // Without peers, the cache has collected all writes since the start, and the successor's cache is empty.
            None => drop(self.state.take_writes()),
        }

        let notes = LateNotes {
            health: self.state.verdicts(),
            peer_amounts: self.state.in_flight.of_peers(),
            log_level: self.state.log_level.temporary(),
            writes: None,
        };
        if notes != LateNotes::default() {
            self.folder.queue(notes.encode()?);
        }
        Ok(())
    }
}

impl LateNotes {
    fn encode(&self) -> io::Result<Vec<u8>> {
        Ok([NOTES_HEADER, &serde_json::to_vec(self)?].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(name: &str) -> Vec<u8> {
        std::fs::read(format!("{}/tests/releases/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    #[test]
    fn the_first_formats_of_notes_and_amounts_are_read_whole() {
        let batch = sample("late-notes-1.txt");
        let notes: LateNotes = serde_json::from_slice(batch.strip_prefix(NOTES_HEADER).unwrap()).unwrap();
        assert_eq!(notes.encode().unwrap(), batch.trim_ascii_end());

        let held = sample("late-held-1.json");
        let counters = Counters::default();
        let amounts: RunningAmounts = serde_json::from_slice(&held).unwrap();
        assert_eq!(serde_json::to_vec(&amounts).unwrap(), held.trim_ascii_end());
        counters.inherit_amounts(&[amounts]);
        assert_eq!(counters.in_progress().read(7), (3, 0));
    }
}
