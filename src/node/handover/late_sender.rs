//! The side of a draining process: it writes to the owner of the node, and reads the answers.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_limits::checkpoint::persister::increments::LateCounts;
use tidegate_limits::counter::Counters;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::node::handover::late_counts::{AnswerFile, HeldFile, LateNotes, LateState};
use crate::node::handover::late_folder::LateFolderWriter;

/// Longest pause between two writes.
pub(crate) const SEND_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest pause between two writes that no request waits for.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Such a pause is this many times as long as the last write, which reads all counters.
const PAUSE_FACTOR: u32 = 30;
/// Pause between two looks for answers, while a question is open.
const ANSWER_PAUSE: Duration = Duration::from_millis(10);
/// Time for which a process without requests still waits for answers, because they may bring permits that have to go back.
const LAST_ANSWERS_MAX: Duration = Duration::from_secs(3);

pub(crate) struct LateSender {
    counters: Arc<Counters>,
    writer: Arc<Mutex<BatchWriter>>,
    /// The time that the last `send` took.
    last_write: Mutex<Duration>,
    /// Cancelled when the owner of the node needs the memory of this process.
    pub must_end: CancellationToken,
}

struct BatchWriter {
    state: LateState,
    counts: LateCounts,
    folder: LateFolderWriter,
    /// Whether the batches of the release are queued.
    has_begun: bool,
}

impl LateSender {
    /// Returns the sender of a process that has saved its `counts`, and has left the cluster.
    pub(crate) fn new(state: LateState, counts: LateCounts) -> io::Result<Self> {
        let folder = LateFolderWriter::open(&state.prefix)?;
        Ok(Self {
            counters: state.counters.clone(),
            writer: Arc::new(Mutex::new(BatchWriter { state, counts, folder, has_begun: false })),
            last_write: Mutex::default(),
            must_end: CancellationToken::new(),
        })
    }

    /// Writes what has changed since the last call that has succeeded.
    pub(crate) async fn send(&self) -> io::Result<()> {
        let writer = self.writer.clone();
        let began = Instant::now();
        let result = spawn_blocking(move || writer.locked().write_all()).await?;
        *self.last_write.locked() = began.elapsed();
        result
    }

    /// Writes and reads for as long as requests run. Never returns.
    pub(crate) async fn exchange(&self) {
        loop {
            self.until_write_is_due().await;
            let _ = self.send().await;

            // Many requests that ask or end must not keep the process writing.
            let last_write = *self.last_write.locked();
            sleep(last_write.min(PAUSE_MIN)).await;
        }
    }

    /// Waits for the answers to the questions of requests that have ended.
    pub(crate) async fn await_last_answers(&self) {
        let answered = async {
            while self.counters.has_open_questions() {
                let _ = self.send().await;
                self.until_write_is_due().await;
            }
        };
        let _ = timeout(LAST_ANSWERS_MAX, answered).await;
    }

    /// Reads answers until a request has asked, has got its answer or has freed a slot, or until the pause is over.
    async fn until_write_is_due(&self) {
        let pause = self.last_write.locked().saturating_mul(PAUSE_FACTOR).clamp(PAUSE_MIN, SEND_INTERVAL);
        let began = Instant::now();
        loop {
            let tick = if self.counters.has_open_questions() { ANSWER_PAUSE } else { pause };
            let has_changed = timeout(tick, self.counters.drain_state_changed()).await.is_ok();
            let has_answers = self.receive().await;
            if has_changed || has_answers || began.elapsed() >= pause {
                return;
            }
        }
    }

    /// Returns whether the owner has answered an open question.
    async fn receive(&self) -> bool {
        let writer = self.writer.clone();
        let Ok(content) = spawn_blocking(move || writer.locked().folder.answers()).await else { return false };
        let AnswerFile { answers, must_end } = AnswerFile::decode(content.as_deref());
        if must_end {
            self.must_end.cancel();
        }
        self.counters.receive_answers(answers)
    }
}

impl BatchWriter {
    fn write_all(&mut self) -> io::Result<()> {
        // Before the counts, so that a request which ends in between is in both, and never in neither.
        let held = HeldFile { state: self.state.counters.drain_state(), process: Some(std::process::id()) };
        if !self.has_begun {
            self.has_begun = true;
            self.queue_first()?;
        }
        // While a write fails, later counts stay in the counters.
        self.folder.flush()?;

        if let Some(batch) = self.counts.take_batch(unix_ms()) {
            self.folder.queue(batch);
        }
        let permits = self.state.counters.strict().take_returns();
        self.queue_notes(&LateNotes { writes: self.state.take_writes(), permits, ..LateNotes::default() })?;
        self.folder.flush()?;
        self.folder.set_held(serde_json::to_vec(&held)?)
    }

    fn queue_first(&mut self) -> io::Result<()> {
        match self.state.cluster.short_totals() {
            Some(of_others) => self.folder.queue(self.counts.take_totals(of_others, unix_ms())),
            // Without peers, the cache has collected all writes since the start, and the successor's cache is empty.
            None => drop(self.state.take_writes()),
        }

        self.queue_notes(&LateNotes {
            health: self.state.verdicts(),
            peer_amounts: self.state.in_flight.of_peers(),
            log_level: self.state.log_level.temporary(),
            ..LateNotes::default()
        })
    }

    fn queue_notes(&mut self, notes: &LateNotes) -> io::Result<()> {
        if *notes != LateNotes::default() {
            self.folder.queue(notes.encode()?);
        }
        Ok(())
    }
}
