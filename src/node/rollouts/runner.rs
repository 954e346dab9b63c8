//! Connects the state machine of rollouts to the catalog, the snapshots and the file `rollouts.json`.
//!
//! The state is locked while the catalog is read, never the other way round.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use tidegate_admin::AdminHandles;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::lock::Lock;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::rollout::node::{RolloutDuty, RolloutNode, RolloutTime, ServedStage};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::{StoredRollout, changes};
use tidegate_proto::rollout::{RolloutMemory, RolloutQuery, RolloutReport};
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
    saved: Mutex<RolloutMemory>,
    started: Instant,
}

struct RunnerState {
    node: RolloutNode,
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
        let memory: RolloutMemory = match std::fs::read(&path).map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(memory)) => memory,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => RolloutMemory::default(),
            Err(_) | Ok(Err(_)) => {
                tracing::error!(file = %path.display(), "cannot read the aborts of rollouts: only stored ones apply");
                RolloutMemory::default()
            }
        };
        let me = &handles.queries;
        let time = RolloutTime { now_ms: 0, unix_ms: unix_ms() };
        let node = RolloutNode::new(me.node_id.clone(), me.region.clone(), memory.clone(), time);
        let state = RunnerState {
            node,
            digests: [0; 2],
            trial: None,
            trial_ended_s: 0,
            announced: memory.clone(),
            recalls: Recalls::default(),
            restores: RestoreWatch::new(time.unix_ms),
        };
        let state = Mutex::new(state);
        let saved = Mutex::new(memory);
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

    pub(super) fn set_concerned(&self, routes: BTreeSet<Uuid>) {
        self.state.locked().node.set_concerned(routes);
    }

    /// Records the next snapshot, as `RolloutNode::publish` does. Returns its trial if it has the changes.
    pub(super) fn publish(&self, built: Option<(ServedStage, Option<String>)>) -> Option<Arc<Trial>> {
        let mut state = self.state.locked();
        let now_s = unix_s().unsigned_abs();
        let served = built.as_ref().filter(|(_, obstacle)| obstacle.is_none()).map(|(stage, _)| stage.rollout);
        if state.trial.as_ref().map(|trial| trial.rollout) != served {
            self.end_trial(&mut state);
            state.trial = served.map(|rollout| Arc::new(Trial::new(rollout)));
            self.changed.send_replace(());
        }
        let window_s = EARLIER_S.min(now_s.saturating_sub(state.trial_ended_s + 1));
        state.node.publish(built, || self.handles.traffic.history.outcomes(now_s, window_s), self.time());
        self.settle(&mut state);
        state.trial.clone()
    }

    /// Passes the latest requests to the guard. Returns whether a trial is in progress.
    pub(super) fn judge(&self) -> bool {
        let snapshot = self.handles.live.load();
        snapshot.iter().for_each(|snapshot| snapshot.share_manual_health());
        let name_of = |id: Uuid| {
            let plan = snapshot.as_ref().and_then(|snapshot| snapshot.plans().find(|plan| plan.route_id == id));
            plan.and_then(|plan| plan.route_name.as_ref()).map_or_else(|| id.to_string(), |name| format!("'{name}'"))
        };
        self.change(|state, time| {
            let Some(requests) = state.trial.as_ref().map(|trial| trial.take_counts()) else { return false };
            state.node.observe(&requests, name_of, time);
            true
        })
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
        self.saved.try_lock().is_ok_and(|saved| *saved == *self.state.locked().node.memory())
    }

    /// Writes the file if it is outdated, and waits for the disk unless it hangs. A failed write is repeated.
    pub(super) fn save(&self) {
        let mut saved = self.saved.locked();
        let memory = self.state.locked().node.memory().clone();
        if memory == *saved {
            return;
        }

        saved.clone_from(&memory);
        let path = self.path.clone();
        let write = move || durable_file::replace(&path, &serde_json::to_vec(&memory)?);
        let _ = self.writer.submit(self.path.clone(), write).wait_blocking(HANG_TIME);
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
}
