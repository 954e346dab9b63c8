//! The delivery queue as a state machine: its inputs are entries and the outcomes of deliveries, each with the current
//! time; its outputs are deliveries and notices for the log.
//!
//! Unless `unlimited` is set, one delivery is in progress at a time. While none is, arriving entries form a batch. The
//! batch is complete when it has `max_batch_size` entries, or `max_coalescing_delay` after its first entry. While a
//! delivery is in progress or waits for its next attempt, up to `max_entries` entries wait; a further one evicts the
//! oldest. So a queue holds at most `max_batch_size` entries in delivery, and as many waiting ones as the greater of
//! `max_batch_size` and `max_entries`.
//!
//! Departures from Kong: entries that are being delivered do not count towards `max_bytes` and are never evicted. A
//! batch is also complete when it fills its part of the memory. A condition that persists is logged once. A server can
//! reject a batch for good, and can request a pause, during which no batch is sent.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_core::plugin::tools::queue_totals::QueueTotals;

use crate::delivery::queue::options::QueueOptions;

/// A batch that would wait less than this for further entries is sent at once, as in Kong.
const COALESCING_REST_MIN: Duration = Duration::from_millis(50);
/// The longest pause that a server can request, so that one wrong response does not stop deliveries for days.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Number of copies of an entry during its delivery: the entry, its text, and the request.
pub(super) const DELIVERY_COPIES: usize = 3;
/// Deliveries take one of this many parts of the room, because they cannot be evicted for another queue.
const DELIVERY_PARTS: usize = 8;

/// The state of a queue with entries of type `T`. The module's documentation lists the bounds.
#[derive(Debug)]
pub struct QueueCore<T> {
    options: QueueOptions,
    entries: VecDeque<SizedEntry<T>>,
    /// Total size in bytes of `entries`.
    bytes: usize,
    /// The same of `deliveries`.
    delivering_bytes: usize,
    /// See `set_room`.
    room_bytes: usize,
    /// When the batch at the front of `entries` is sent even if it is incomplete; `None`: no batch is being formed.
    batch_due_at: Option<Instant>,
    /// The batches that were sent, but not yet delivered. At most one, unless `unlimited` is set.
    deliveries: Vec<Delivery<T>>,
    /// Number of the next delivery.
    next_delivery: u64,
    outputs: VecDeque<QueueOutput<T>>,
    totals: QueueTotals,
    reported: ReportedConditions,
    /// The end of the last pause that the server requested.
    paused_until: Option<Instant>,
    /// When the remaining entries are dropped. `Some`: the queue is closed and accepts no entries.
    end_at: Option<Instant>,
}

/// An action for the driver.
#[derive(Debug)]
pub enum QueueOutput<T> {
    /// Deliver `batch`, then call `delivered` or `failed` with the number `delivery`.
    Deliver { delivery: u64, batch: Arc<[T]> },
    /// Write a log line.
    Notice(QueueNotice),
}

/// A change of the queue's condition, to be logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueNotice {
    /// The number of waiting entries reached 80 % of `max_entries`. Reported again after it fell below that.
    NearFull,
    /// The queue is full: each further entry evicts the oldest one, or is dropped itself if `unlimited` is set.
    Full,
    /// A batch was delivered after the queue had been full. `dropped` entries were lost meanwhile.
    Resumed { dropped: u64 },
    /// `dropped` entries were evicted for a new one because of `max_bytes`. Reported once until the next delivery.
    BytesExceeded { dropped: u64 },
    /// An entry is larger than `max_bytes` and was dropped. Reported once until the next delivery.
    TooLarge { bytes: usize, max_bytes: usize },
    /// An attempt failed. `first`: no other attempt has failed since the last delivery.
    Failed { reason: String, first: bool },
    /// A batch was delivered after failed attempts. `lost` entries were in batches dropped meanwhile.
    Recovered { lost: u64 },
    /// A batch was dropped because its `max_retry_time` has passed. `first`: no other batch was dropped since the last
    /// delivery.
    GaveUp { lost: usize, first: bool },
    /// The queue ended, and `lost` entries were not delivered.
    Ended { lost: usize },
}

/// A waiting entry with its size for `max_bytes`.
#[derive(Debug)]
struct SizedEntry<T> {
    entry: T,
    bytes: usize,
}

/// A batch that is being delivered.
#[derive(Debug)]
struct Delivery<T> {
    number: u64,
    batch: Arc<[T]>,
    bytes: usize,
    started_at: Instant,
    /// Number of failed attempts.
    attempts: u32,
    /// When the batch is sent again; `None`: an attempt is in progress.
    retry_at: Option<Instant>,
}

/// Conditions that were reported and still persist.
#[derive(Debug, Default)]
struct ReportedConditions {
    /// Whether `NearFull` was reported.
    near_full: bool,
    /// The value of `QueueTotals::dropped_full` when the queue became full; `None`: the queue is not full.
    full: Option<u64>,
    bytes_exceeded: bool,
    too_large: bool,
    /// The value of `QueueTotals::dropped_failed` at the first failed attempt; `None`: no attempt has failed since the
    /// last delivery.
    failing: Option<u64>,
    gave_up: bool,
}

impl<T> QueueCore<T> {
    pub fn new(options: QueueOptions) -> Self {
        Self {
            options,
            entries: VecDeque::new(),
            bytes: 0,
            delivering_bytes: 0,
            room_bytes: usize::MAX,
            batch_due_at: None,
            deliveries: Vec::new(),
            next_delivery: 0,
            outputs: VecDeque::new(),
            totals: QueueTotals::default(),
            reported: ReportedConditions::default(),
            paused_until: None,
            end_at: None,
        }
    }

    /// Adds an entry of `bytes` bytes.
    pub fn push(&mut self, now: Instant, entry: T, bytes: usize) {
        self.totals.pushed += 1;
        if self.end_at.is_some() {
            self.totals.dropped_closed += 1;
        } else if self.options.unlimited {
            self.deliver_alone(now, entry, bytes);
        } else if self.make_room(bytes) {
            self.bytes += bytes;
            self.entries.push_back(SizedEntry { entry, bytes });
            self.report_near_full();
            self.advance(now);
        }
    }

    /// Sets the bytes that may wait if the options have no `max_bytes`. Entries beyond them are sent, or else evicted.
    pub(super) fn set_room(&mut self, now: Instant, room_bytes: usize) {
        self.room_bytes = room_bytes;
        self.advance(now);
        self.evict_down_to(self.options.max_bytes.unwrap_or(room_bytes));
    }

    /// Records that the attempt for `delivery` succeeded.
    pub fn delivered(&mut self, now: Instant, delivery: u64) {
        self.settled(now, delivery, 0);
    }

    /// Records that the server rejected `rejected` entries of `delivery` for good, and accepted the others. The batch is
    /// not sent again.
    pub(crate) fn settled(&mut self, now: Instant, delivery: u64, rejected: usize) {
        let Some(at) = self.deliveries.iter().position(|other| other.number == delivery) else { return };
        let len = self.end_delivery(at);
        self.totals.dropped_failed += rejected.min(len) as u64;
        if rejected >= len {
            return self.advance(now);
        }
        self.totals.delivered += (len - rejected) as u64;
        self.reported.gave_up = false;
        if let Some(before) = self.reported.failing.take() {
            self.notice(QueueNotice::Recovered { lost: self.totals.dropped_failed - before });
        }
        if let Some(before) = self.reported.full.take() {
            self.notice(QueueNotice::Resumed { dropped: self.totals.dropped_full - before });
        }
        self.reported.bytes_exceeded = false;
        self.reported.too_large = false;
        self.advance(now);
    }

    /// Records that the attempt for `delivery` failed. The batch is retried, or dropped if `max_retry_time` has passed.
    pub fn failed(&mut self, now: Instant, delivery: u64, reason: String) {
        let Some(at) = self.deliveries.iter().position(|other| other.number == delivery) else { return };
        let first = self.reported.failing.is_none();
        self.reported.failing.get_or_insert(self.totals.dropped_failed);
        self.notice(QueueNotice::Failed { reason, first });
        let limit = self.options.max_retry_time;
        let failed = &mut self.deliveries[at];
        failed.attempts = failed.attempts.saturating_add(1);
        if now.saturating_duration_since(failed.started_at) <= limit && !limit.is_zero() {
            failed.retry_at = Some(now + self.options.retry_delay(failed.attempts)).max(self.paused_until);
            return;
        }
        let lost = self.end_delivery(at);
        self.totals.dropped_failed += lost as u64;
        let first = !std::mem::replace(&mut self.reported.gave_up, true);
        self.notice(QueueNotice::GaveUp { lost, first });
        self.advance(now);
    }

    /// Starts no attempt during `pause`, which the server requested, or during `PAUSE_MAX` if that is shorter.
    pub(crate) fn pause(&mut self, now: Instant, pause: Duration) {
        let until = now + pause.min(PAUSE_MAX);
        self.paused_until = self.paused_until.max(Some(until));
        for retry_at in self.deliveries.iter_mut().filter_map(|delivery| delivery.retry_at.as_mut()) {
            *retry_at = until.max(*retry_at);
        }
    }

    /// Performs all actions that are due at `now`. Call it at the time that `wake_at` returned; additional calls do no
    /// harm.
    pub fn tick(&mut self, now: Instant) {
        if self.end_at.is_some_and(|end_at| end_at <= now) {
            self.end();
            return;
        }
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.retry_at.is_some_and(|at| at <= now)) {
            delivery.retry_at = None;
            let number = delivery.number;
            let batch = delivery.batch.clone();
            self.outputs.push_back(QueueOutput::Deliver { delivery: number, batch });
        }
        self.advance(now);
    }

    /// Closes the queue: further entries are dropped, waiting entries are sent without coalescing, pending retries
    /// start at once, and entries that remain at `end_at` are dropped. A second call can make `end_at` earlier, not
    /// later.
    pub fn close(&mut self, now: Instant, end_at: Instant) {
        self.end_at = Some(self.end_at.map_or(end_at, |before| before.min(end_at)));
        self.paused_until = None;
        for delivery in self.deliveries.iter_mut().filter(|delivery| delivery.retry_at.is_some()) {
            delivery.retry_at = Some(now);
        }
        self.tick(now);
    }

    /// Returns the time at which `tick` is due; `None`: not before another event.
    pub fn wake_at(&self) -> Option<Instant> {
        let retries = self.deliveries.iter().filter_map(|delivery| delivery.retry_at);
        retries.chain(self.batch_due_at).chain(self.end_at).min()
    }

    /// Returns the next action for the driver; `None` until another event.
    pub fn output(&mut self) -> Option<QueueOutput<T>> {
        self.outputs.pop_front()
    }

    pub fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Whether the queue is closed and empty.
    pub fn is_over(&self) -> bool {
        self.end_at.is_some() && self.entries.is_empty() && self.deliveries.is_empty()
    }

    pub fn totals(&self) -> QueueTotals {
        self.totals
    }

    /// Returns the number of waiting entries, without those that are being delivered.
    pub fn waiting(&self) -> usize {
        self.entries.len()
    }

    /// Returns the memory in bytes of all entries, also of those that are being delivered.
    pub(super) fn held_bytes(&self) -> usize {
        // A batch that is being formed counts with its copies already, because many queues can send theirs at once.
        let copied_bytes = if self.deliveries.is_empty() { self.bytes } else { self.delivering_bytes };
        self.bytes + self.delivering_bytes + (DELIVERY_COPIES - 1) * copied_bytes
    }

    /// Returns the size in bytes up to which further entries join those that are being delivered.
    fn delivering_bytes_max(&self) -> usize {
        // With `unlimited`, no entry can wait instead.
        let parts = if self.options.unlimited && self.reported.failing.is_none() { 2 } else { DELIVERY_PARTS };
        self.whole_room_bytes() / parts
    }

    fn whole_room_bytes(&self) -> usize {
        self.room_bytes.max(self.options.max_bytes.unwrap_or(0))
    }

    /// Starts the next delivery if its batch is complete or due, else schedules it.
    fn advance(&mut self, now: Instant) {
        if self.options.unlimited || !self.deliveries.is_empty() || self.entries.is_empty() {
            return;
        }
        let is_full = self.entries.len() >= self.options.max_batch_size || self.bytes >= self.delivering_bytes_max();
        let complete = is_full || self.end_at.is_some();
        let batch_due_at = *self.batch_due_at.get_or_insert(now + self.options.max_coalescing_delay);
        if complete || batch_due_at.saturating_duration_since(now) < COALESCING_REST_MIN {
            self.send_batch(now);
        }
    }

    /// Takes a batch from the front of `entries` and delivers it.
    fn send_batch(&mut self, now: Instant) {
        self.batch_due_at = None;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < self.options.max_batch_size
            && bytes <= self.delivering_bytes_max()
            && let Some(next) = self.entries.pop_front()
        {
            bytes += next.bytes;
            batch.push(next.entry);
        }
        self.bytes -= bytes;
        self.start_delivery(now, batch.into(), bytes);
        // The remaining entries now wait for this delivery, so they count towards `max_entries`.
        self.report_near_full();
    }

    /// Starts a delivery. During a pause, its first attempt waits.
    fn start_delivery(&mut self, now: Instant, batch: Arc<[T]>, bytes: usize) {
        let number = self.next_delivery;
        self.next_delivery += 1;
        let retry_at = self.paused_until.filter(|until| *until > now);
        if retry_at.is_none() {
            self.outputs.push_back(QueueOutput::Deliver { delivery: number, batch: batch.clone() });
        }
        let started_at = retry_at.unwrap_or(now);
        self.deliveries.push(Delivery { number, batch, bytes, started_at, attempts: 0, retry_at });
        self.delivering_bytes += bytes;
    }

    /// Removes the delivery at this position, and returns the number of its entries.
    fn end_delivery(&mut self, at: usize) -> usize {
        let delivery = self.deliveries.swap_remove(at);
        self.delivering_bytes -= delivery.bytes;
        delivery.batch.len()
    }

    /// Starts a delivery of one entry, for queues with `unlimited`. Drops the entry if `max_entries` deliveries are in
    /// progress, or if they fill their part of the room.
    fn deliver_alone(&mut self, now: Instant, entry: T, bytes: usize) {
        let fits = bytes <= self.whole_room_bytes() && self.delivering_bytes <= self.delivering_bytes_max();
        if fits && self.deliveries.len() < self.options.max_entries {
            self.start_delivery(now, Arc::new([entry]), bytes);
        } else {
            self.report_full();
            self.totals.dropped_full += 1;
        }
    }

    /// Evicts the oldest entries until a new one of `bytes` bytes fits. Returns false if the new entry is larger than
    /// `max_bytes`.
    fn make_room(&mut self, bytes: usize) -> bool {
        // An idle queue evicts nothing, because it sends a full batch at once.
        let is_sent = self.deliveries.is_empty() && bytes <= self.room_bytes;
        let room_bytes = if is_sent { self.room_bytes.max(self.bytes + bytes) } else { self.room_bytes };
        let max_bytes = self.options.max_bytes.unwrap_or(room_bytes);
        if bytes > max_bytes {
            self.totals.dropped_bytes += 1;
            if !std::mem::replace(&mut self.reported.too_large, true) {
                self.notice(QueueNotice::TooLarge { bytes, max_bytes });
            }
            return false;
        }
        self.evict_down_to(max_bytes - bytes);

        let delivering = !self.deliveries.is_empty();
        while delivering && self.entries.len() >= self.options.max_entries {
            self.report_full();
            self.evict();
            self.totals.dropped_full += 1;
        }
        true
    }

    /// Evicts the oldest entries until the others have at most `limit` bytes in total.
    fn evict_down_to(&mut self, limit: usize) {
        let before = self.totals.dropped_bytes;
        while self.bytes > limit && self.evict() {
            self.totals.dropped_bytes += 1;
        }
        let dropped = self.totals.dropped_bytes - before;
        if dropped > 0 && !std::mem::replace(&mut self.reported.bytes_exceeded, true) {
            self.notice(QueueNotice::BytesExceeded { dropped });
        }
    }

    /// Removes the oldest waiting entry. Returns false if there is none.
    fn evict(&mut self) -> bool {
        let evicted = self.entries.pop_front();
        self.bytes -= evicted.as_ref().map_or(0, |entry| entry.bytes);
        evicted.is_some()
    }

    fn report_full(&mut self) {
        if self.reported.full.is_none() {
            self.reported.full = Some(self.totals.dropped_full);
            self.notice(QueueNotice::Full);
        }
    }

    /// Reports, as Kong does, when the number of waiting entries reaches 80 % of `max_entries`.
    fn report_near_full(&mut self) {
        let delivering = !self.deliveries.is_empty();
        let near = delivering && self.entries.len() * 5 >= self.options.max_entries * 4;
        if near && !self.reported.near_full {
            self.notice(QueueNotice::NearFull);
        }
        self.reported.near_full = near;
    }

    fn notice(&mut self, notice: QueueNotice) {
        self.outputs.push_back(QueueOutput::Notice(notice));
    }

    /// Drops all entries and deliveries.
    fn end(&mut self) {
        let delivering: usize = self.deliveries.drain(..).map(|delivery| delivery.batch.len()).sum();
        let lost = delivering + self.entries.drain(..).count();
        self.bytes = 0;
        self.delivering_bytes = 0;
        self.batch_due_at = None;
        self.totals.dropped_closed += lost as u64;
        self.outputs.retain(|output| matches!(output, QueueOutput::Notice(_)));
        if lost > 0 {
            self.notice(QueueNotice::Ended { lost });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
