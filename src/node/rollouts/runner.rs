//! Connects the state machine of rollouts to the catalog, the snapshots and the file `rollouts.json`.
//!
//! The state is locked while the catalog is read, never the other way round.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use serde::{Deserialize, Serialize};
use tidegate_admin::AdminHandles;
use tidegate_admin::rollouts::evidence;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::lock::Lock;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::rollout::node::{RolloutDuty, RolloutNode, RolloutTime, ServedStage};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::rollout::notes::RolloutNotes;
use tidegate_entity::rollout::{StoredRollout, changes, plan};
use tidegate_proto::rollout::{RolloutMemory, RolloutQuery, RolloutReport};
use tidegate_proto::trial::TrialEvidence;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::trial::changes::TrialChanges;
use tidegate_snapshot::trial::{RolloutMember, Trial};
use tokio::sync::watch;
use uuid::Uuid;

use crate::node::rollouts::recalls::Recalls;
use crate::node::rollouts::restores::RestoreWatch;

/// Number of seconds before a trial whose requests the guard compares with.
const EARLIER_S: u64 = 300;

/// The part of this node in rollouts.
pub(in crate::node) struct RolloutRunner {
    pub(super) handles: AdminHandles,
    /// Notified when the tasks may have work.
    pub(super) changed: watch::Sender<()>,
    state: Mutex<RunnerState>,
    path: PathBuf,
    writer: FileWriter,
    /// The latest content that `writer` has got. Locked while `save` waits for the disk.
    saved: Mutex<RolloutFile>,
    started: Instant,
}

/// The content of `rollouts.json`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct RolloutFile {
    #[serde(flatten)]
    memory: RolloutMemory,
    /// What the process had seen of a running rollout when it stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    evidence: Option<(Uuid, TrialEvidence)>,
}

/// The changes of the rollout that the node serves, or is about to.
#[derive(Default)]
struct PreparedChanges {
    rollout: Uuid,
    tried: TrialChanges,
    labels: BTreeMap<Uuid, String>,
}

struct RunnerState {
    node: RolloutNode,
    prepared: PreparedChanges,
    /// Set when the proxy has stopped.
    last_evidence: Option<(Uuid, TrialEvidence)>,
    /// The digests of the rollouts and events that `node` has.
    digests: [u128; 2],
    trial: Option<Arc<Trial>>,
    /// Unix time at which the last trial ended. Earlier requests may have had its changes.
    trial_ended_s: u64,
    /// The memory of `node` when `changed` was last notified.
    announced: RolloutMemory,
    recalls: Recalls,
    restores: RestoreWatch,
}

impl RolloutRunner {
    pub(super) fn open(handles: AdminHandles, path: PathBuf) -> Self {
        let file: RolloutFile = match std::fs::read(&path).map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(file)) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => RolloutFile::default(),
            Err(_) | Ok(Err(_)) => {
                tracing::error!(file = %path.display(), "cannot read the aborts of rollouts: only stored ones apply");
                RolloutFile::default()
            }
        };
        let me = &handles.queries;
        let time = RolloutTime { now_ms: 0, unix_ms: unix_ms() };
        let mut node = RolloutNode::new(me.node_id.clone(), me.region.clone(), file.memory.clone(), time);
        if let Some((rollout, evidence)) = file.evidence.clone() {
            node.resume(rollout, evidence);
        }
        let state = RunnerState {
            node,
            prepared: PreparedChanges::default(),
            last_evidence: None,
            digests: [0; 2],
            trial: None,
            trial_ended_s: 0,
            announced: file.memory.clone(),
            recalls: Recalls::default(),
            restores: RestoreWatch::new(time.unix_ms),
        };
        let state = Mutex::new(state);
        let saved = Mutex::new(file);
        Self {
            handles,
            changed: watch::Sender::new(()),
            state,
            path,
            writer: FileWriter::default(),
            saved,
            started: Instant::now(),
        }
    }

    /// Returns the stage that the snapshot of `catalog` has to serve.
    pub(super) fn wanted(&self, catalog: &Catalog) -> Option<ServedStage> {
        self.follow(catalog).node.wanted()
    }

    /// Sets the changes of a rollout, unless they are set. `draft` lacks them.
    pub(super) fn prepare(&self, draft: &Draft<'_>, rollout: Uuid, edits: &[EntityEdit]) {
        if self.state.locked().prepared.rollout == rollout {
            return;
        }
        let tried = TrialChanges::of(edits);
        let labels = edits.iter().map(|edit| (plan::change_id(edit.kind, edit.id), plan::label(draft, edit))).collect();
        // A Machine without a volume has lost its file.
        let stored = RolloutNotes::of(draft, rollout).stopped.remove(&self.handles.queries.node_id);

        let mut state = self.state.locked();
        state.prepared = PreparedChanges { rollout, tried, labels };
        if let Some(evidence) = stored {
            state.node.resume(rollout, evidence);
        }
    }

    /// Records the next snapshot, as `RolloutNode::record_snapshot` does. Returns its trial if it has the changes.
    /// `snapshots`: the old and the new one.
    pub(super) fn publish(
        &self,
        built: Option<(ServedStage, Option<String>)>,
        snapshots: Option<[&Snapshot; 2]>,
    ) -> Option<Arc<Trial>> {
        let mut state = self.state.locked();
        let now_s = unix_s().unsigned_abs();
        let served = built.as_ref().filter(|(_, obstacle)| obstacle.is_none()).map(|(stage, _)| stage.rollout);
        if state.trial.as_ref().map(|trial| trial.rollout) != served {
            self.end_trial(&mut state);
            state.trial = served.map(|rollout| {
                let mut trial = Trial::new(rollout);
                trial.changes = state.prepared.tried.clone();
                Arc::new(trial)
            });
            self.changed.send_replace(());
        }
        let window_s = EARLIER_S.min(now_s.saturating_sub(state.trial_ended_s + 1));
        let RunnerState { node, prepared, .. } = &mut *state;
        let before = |[old, new]: [&Snapshot; 2]| {
            old.before_trial(new, &prepared.tried, &self.handles.traffic.history.tallies(now_s, window_s))
        };
        node.record_snapshot(built, || snapshots.map(before).unwrap_or_default(), self.time());
        self.settle(&mut state);
        state.trial.clone()
    }

    /// Passes the latest requests to the guard. Returns whether a trial is in progress.
    pub(super) fn judge(&self) -> bool {
        if let Some(snapshot) = self.handles.live.load() {
            snapshot.share_manual_health();
        }
        self.change(|state, _| {
            self.record_requests(state);
            state.trial.is_some()
        })
    }

    /// After the last request of the process: keeps the evidence of a running rollout for its successor, and stores it
    /// for the peers.
    pub(in crate::node) async fn hand_over(&self) {
        let last = self.change(|state, _| {
            self.record_requests(state);
            state.last_evidence = state.node.last_evidence().filter(|(rollout, _)| state.node.is_running(*rollout));
            state.last_evidence.clone()
        });
        if let Some((rollout, last)) = last {
            self.changed.send_replace(());
            evidence::store_before_stop(&self.handles, rollout, last).await;
        }
    }

    /// Returns the duties that are due; `None` if there can be none before the next change.
    pub(super) fn duties(&self) -> Option<Vec<(Uuid, RolloutDuty)>> {
        let view = self.change(|state, _| state.node.is_busy()).then(|| self.handles.cluster.view())?;
        Some(self.change(|state, time| state.node.duties(&view, time)))
    }

    pub(super) fn stop(&self) {
        self.change(|state, _| state.node.stop());
    }

    /// Whether `save` has nothing to do. Does not wait for the disk.
    pub(super) fn is_saved(&self) -> bool {
        self.saved.try_lock().is_ok_and(|saved| *saved == self.file())
    }

    /// Writes the file if it is outdated, and waits for the disk unless it hangs. A failed write is repeated.
    pub(super) fn save(&self) {
        let mut saved = self.saved.locked();
        let file = self.file();
        if file == *saved {
            return;
        }

        saved.clone_from(&file);
        let path = self.path.clone();
        let write = move || durable_file::replace(&path, &serde_json::to_vec(&file)?);
        let _ = self.writer.submit(self.path.clone(), write).wait_blocking(HANG_TIME);
    }

    fn file(&self) -> RolloutFile {
        let state = self.state.locked();
        RolloutFile { memory: state.node.memory().clone(), evidence: state.last_evidence.clone() }
    }

    fn record_requests(&self, state: &mut RunnerState) {
        let Some(trial) = &state.trial else { return };
        let name_of =
            |id| state.prepared.labels.get(&id).cloned().unwrap_or_else(|| evidence::route_name(&self.handles, id));
        state.node.record_requests(&trial.counts.take(Instant::now()), name_of, self.time());
    }

    fn time(&self) -> RolloutTime {
        RolloutTime { now_ms: self.started.elapsed().as_millis() as u64, unix_ms: unix_ms() }
    }

    /// Changes the state after it has got the latest events.
    fn change<T>(&self, change: impl FnOnce(&mut RunnerState, RolloutTime) -> T) -> T {
        let mut state = self.handles.ledger.read(|catalog| self.follow(catalog));
        let result = change(&mut state, self.time());
        self.settle(&mut state);
        result
    }

    fn follow(&self, catalog: &Catalog) -> MutexGuard<'_, RunnerState> {
        let mut state = self.state.locked();
        let digests = [Kind::ROLLOUTS, Kind::ROLLOUT_EVENTS].map(|it| catalog.digest(it));
        if std::mem::replace(&mut state.digests, digests) != digests {
            let draft = Draft::new(catalog, unix_s());
            let all = StoredRollout::all(&draft);
            state.recalls.follow(&all);
            state.restores.follow(&all, &draft);
            state.node.follow(all.into_iter().map(|rollout| (rollout.id, rollout.course)).collect());
            self.changed.send_replace(());
        }
        for abort in state.restores.aborts(catalog.revision().epoch, &self.handles.ledger) {
            state.node.answer(abort, Uuid::nil(), self.time());
        }
        state
    }

    /// Applies the decisions of the state machine to the requests, and wakes the tasks if its memory has changed.
    fn settle(&self, state: &mut RunnerState) {
        if let Some(trial) = &state.trial {
            trial.set_open(state.node.serves_changes());
            if state.node.memory().aborts.contains_key(&trial.rollout) {
                self.end_trial(state);
            }
        }
        state.recalls.settle(state.trial.as_ref(), state.node.memory());
        if *state.node.memory() != state.announced {
            let earlier = std::mem::replace(&mut state.announced, state.node.memory().clone());
            for (rollout, abort) in state.announced.aborts.iter().filter(|(id, _)| !earlier.aborts.contains_key(id)) {
                tracing::warn!(%rollout, reason = abort.reason, "a rollout is aborted");
            }
            self.changed.send_replace(());
        }
    }

    fn end_trial(&self, state: &mut RunnerState) {
        self.record_requests(state);
        let Some(trial) = state.trial.take() else { return };
        state.trial_ended_s = unix_s().unsigned_abs();
        // After a commit, its clients keep the changes until the next snapshot is in use.
        if !state.node.is_committed(trial.rollout) {
            trial.set_open(false);
            // It may have responses of services that only the changes lead to.
            self.handles.response_cache.clear();
        }
    }
}

impl RolloutMember for RolloutRunner {
    fn answer(&self, query: RolloutQuery) -> RolloutReport {
        let digest = self.handles.ledger.read(|catalog| changes::digest(&Draft::new(catalog, unix_s()), query.rollout));
        self.change(|state, time| state.node.answer(query, digest, time))
    }

    fn evidence(&self, rollout: Uuid) -> TrialEvidence {
        let last = self.change(|state, _| {
            self.record_requests(state);
            state.node.last_evidence()
        });
        last.filter(|(id, _)| *id == rollout).map(|(_, evidence)| evidence).unwrap_or_default()
    }
}
