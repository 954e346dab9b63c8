//! The side of the process that owns the node: it adopts what draining processes write, and answers their questions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tidegate_admin::LogLevel;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::supervisor::Supervisor;
use tidegate_limits::counter::decision::Predecessors;
use tidegate_limits::usage::drain_deltas::{self, TOTALS_HEADER};
use tokio::task::spawn_blocking;

use crate::node::handover::late_counts::{AnswerFile, HeldFile, LateNotes, LateState, NOTES_HEADER};
use crate::node::handover::late_folder::{LateFolderReading, read_answers, take_batch, write_answers};

/// Pause between two looks at the folder, and the same while a question waits for its answer.
const PAUSE: Duration = Duration::from_millis(100);
const WAITING_PAUSE: Duration = Duration::from_millis(10);

pub(crate) struct LateReceiver {
    state: LateState,
    predecessors: Predecessors,
    /// The files `*.held` as they were read last, by the name of their process.
    held: BTreeMap<String, Vec<u8>>,
    /// The files of answers as they were written last, by the same names.
    answered: BTreeMap<String, Vec<u8>>,
}

impl LateReceiver {
    /// Holds the slots, units and permits of the draining processes. To be called before peers can ask for this node's
    /// amounts, because they would free those that the first reports lack.
    pub(crate) fn hold_amounts(state: &LateState) {
        Self::new(state).follow(LateFolderReading::of(&state.prefix).held);
    }

    /// Adopts the present batches at once, and later ones as they come. The node must have its first snapshot.
    pub(crate) fn start(state: &LateState, supervisor: &Supervisor) {
        let ended = state.predecessors_ended.clone().drop_guard();
        let Some(mut receiver) = Self::new(state).receive(true) else { return };

        let stop = supervisor.stopping();
        let following = async move {
            while stop.run_until_cancelled(tokio::time::sleep(receiver.pause())).await.is_some() {
                let Ok(Some(next)) = spawn_blocking(move || receiver.receive(false)).await else { return };
                receiver = next;
            }
            // The processes still drain, so the last save of this one must leave their hours open for its successor.
            ended.disarm();
        };
        supervisor.spawn_once("late counts", following.boxed());
    }

    fn new(state: &LateState) -> Self {
        let predecessors = Predecessors::new(state.counters.clone());
        Self { state: state.clone(), predecessors, held: BTreeMap::new(), answered: BTreeMap::new() }
    }

    fn pause(&self) -> Duration {
        if self.predecessors.has_waiting() { WAITING_PAUSE } else { PAUSE }
    }

    /// Looks at the folder once. Returns `None` if no process drains any more.
    fn receive(mut self, is_first: bool) -> Option<Self> {
        let LateFolderReading { has_writers, held, batches } = LateFolderReading::of(&self.state.prefix);
        for path in batches {
            let batch = take_batch(&path).map_err(|error| error.to_string());
            if let Err(error) = batch.and_then(|batch| self.adopt(&batch)) {
                tracing::error!(error, "cannot take the counts and the usage in {}", path.display());
            }
        }

        // After the batches, so that the units of a request take room until its price is counted.
        if is_first || self.held != held {
            self.follow(held);
        }
        self.predecessors.decide(unix_ms());
        self.answer();
        has_writers.then_some(self)
    }

    fn follow(&mut self, held: BTreeMap<String, Vec<u8>>) {
        let mut states = Vec::new();
        let mut processes = Vec::new();
        for (name, content) in &held {
            match serde_json::from_slice::<HeldFile>(content) {
                Ok(HeldFile { state, process }) => {
                    states.push((name.clone(), state));
                    processes.extend(process);
                }
                Err(error) => tracing::error!(%error, "cannot read the amounts in flight of a draining process"),
            }
        }

        let prefix = &self.state.prefix;
        self.predecessors.follow(states, |name| AnswerFile::decode(read_answers(prefix, name).as_deref()).answers);
        self.state.others.set_draining(&processes);
        self.answered.retain(|name, _| held.contains_key(name));
        self.held = held;
    }

    /// Writes the files of answers that have changed. After a failure, the next look tries again.
    fn answer(&mut self) {
        let ending = self.state.others.ending();
        for (name, held) in &self.held {
            let process = || serde_json::from_slice::<HeldFile>(held).ok()?.process;
            let must_end = ending.is_some() && ending == process();
            let file = AnswerFile { answers: self.predecessors.answers(name), must_end };
            if file.is_empty() && !self.answered.contains_key(name) {
                continue;
            }

            let Ok(content) = serde_json::to_vec(&file) else { continue };
            if self.answered.get(name) != Some(&content) && write_answers(&self.state.prefix, name, &content).is_ok() {
                self.answered.insert(name.clone(), content);
            }
        }
    }

    fn adopt(&self, batch: &[u8]) -> Result<(), String> {
        let LateState { counters, cluster, .. } = &self.state;
        if let Some(notes) = batch.strip_prefix(NOTES_HEADER) {
            self.adopt_notes(serde_json::from_slice(notes).map_err(|error| error.to_string())?);
        } else if batch.starts_with(TOTALS_HEADER) {
            let totals = drain_deltas::decode_totals(batch)?;
            if !cluster.inherit_totals(&totals) {
                drain_deltas::add_counts(&totals, counters, unix_ms());
            }
        } else {
            drain_deltas::adopt(batch, counters, unix_ms())?;
        }
        Ok(())
    }

    fn adopt_notes(&self, LateNotes { health, peer_amounts, log_level, writes, permits }: LateNotes) {
        let state = &self.state;
        if let Some(snapshot) = state.live.load() {
            for (upstream, verdicts) in &health {
                // Without checks, an unhealthy address would never recover.
                if let Some(group) = snapshot.upstreams.get(*upstream).filter(|group| group.settings.is_checked) {
                    group.pool.inherit(verdicts, Instant::now());
                }
            }
        }
        if !peer_amounts.is_empty() {
            state.in_flight.inherit(&peer_amounts);
        }
        if let Some((level, hold)) = log_level {
            state.log_level.set(&level, hold);
        }
        if let Some(writes) = writes {
            state.cache.adopt_writes(writes, unix_s().unsigned_abs());
        }
        state.counters.strict().take_back(permits);
    }
}
