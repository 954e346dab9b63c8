//! Decides when the counter sync sends its rounds, and the batches between them. Times are cluster time in ms.
//!
//! A *round* sends all changed counts to all peers, every 1 to 3 s. *Batches* send the counts of hot counters every 20
//! ms, while a counter with a window below 10 s is contended.

use crate::sync::batch::{Lane, batch_interval_ms};

/// Shortest and longest time in ms between two rounds. With the longest, a count still reaches the peers within 5 s.
const INTERVAL_MIN_MS: u64 = 1_000;
const INTERVAL_MAX_MS: u64 = 3_000;
/// Target rate of the frames that rounds send, per second. With more peers or counters, rounds are further apart, up to
/// `INTERVAL_MAX_MS`. A frame costs each side about as much CPU time as one request.
const FRAMES_PER_S: u64 = 4;
/// Number of cold counters' totals that cost about as much CPU time as one frame.
const SLOTS_PER_FRAME: u64 = 64;
/// Time in ms after the full second at which rounds begin. All nodes send together, so that a receiver wakes less
/// often. Not at the full second, when windows of a second have no count yet.
const PHASE_MS: u64 = 500;
/// Time in ms after the last hit of a hot counter for which rounds are sent even if they are empty. An empty round
/// shows the peers that the hits have stopped.
const TRAILING_MS: u64 = 4_000;
/// Time in ms after the last hit of a contended counter for which batches are sent even if they are empty.
const BATCHES_TRAILING_MS: u64 = 1_060;

#[derive(Debug, Default)]
pub struct RoundPacer {
    /// Time of the last round.
    pub last_ms: u64,
    /// Whether the last round found a changed counter. If so, the next round is scheduled without checking the table.
    pub had_changes: bool,
    /// Number of cold counters' totals in the last round.
    pub cold_len: usize,
    /// Until this time, rounds are sent even if they are empty.
    trailing_until_ms: u64,
    /// Until this time, rounds are sent at the shortest interval.
    hurried_until_ms: u64,
    /// Earliest time of the next batch, and the time until which batches are sent.
    batch_due_ms: u64,
    batches_until_ms: u64,
    /// Time of the last batch to all peers.
    pub last_batch_ms: u64,
}

impl RoundPacer {
    pub fn new(now_ms: u64) -> Self {
        Self { last_ms: now_ms, ..Self::default() }
    }

    /// Records that a hot counter was hit.
    pub fn on_hit(&mut self, lane: Lane, is_contended: bool, now_ms: u64) {
        self.trailing_until_ms = now_ms + TRAILING_MS;
        match lane {
            _ if !is_contended => {}
            Lane::Brief => self.continue_batches(now_ms),
            Lane::Long => self.hurry(now_ms),
        }
    }

    /// Gives the next rounds the shortest interval.
    pub fn hurry(&mut self, now_ms: u64) {
        self.hurried_until_ms = now_ms + INTERVAL_MAX_MS;
    }

    pub fn continue_batches(&mut self, now_ms: u64) {
        self.batches_until_ms = now_ms + BATCHES_TRAILING_MS;
    }

    pub fn is_trailing(&self, now_ms: u64) -> bool {
        now_ms < self.trailing_until_ms
    }

    pub fn round_due_ms(&self, peers: usize) -> u64 {
        let frames = peers as u64 * (1 + self.cold_len as u64 / SLOTS_PER_FRAME);
        let interval_ms = match self.last_ms < self.hurried_until_ms {
            true => INTERVAL_MIN_MS,
            false => (frames.div_ceil(FRAMES_PER_S) * 1_000).clamp(INTERVAL_MIN_MS, INTERVAL_MAX_MS),
        };
        (self.last_ms.saturating_sub(PHASE_MS) + 1).next_multiple_of(interval_ms) + PHASE_MS
    }

    /// Returns the time of the next batch; `u64::MAX` if none is needed.
    pub fn batch_due_ms(&self) -> u64 {
        if self.batch_due_ms < self.batches_until_ms { self.batch_due_ms } else { u64::MAX }
    }

    pub fn on_batch(&mut self, now_ms: u64) {
        self.batch_due_ms = now_ms + batch_interval_ms(0);
    }

    pub fn times_mut(&mut self) -> [&mut u64; 6] {
        [
            &mut self.last_ms,
            &mut self.trailing_until_ms,
            &mut self.hurried_until_ms,
            &mut self.batch_due_ms,
            &mut self.batches_until_ms,
            &mut self.last_batch_ms,
        ]
    }
}
