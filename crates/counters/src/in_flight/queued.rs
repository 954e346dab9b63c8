//! Lets a request wait for a slot: in the queue of its limit, or for the next reports and answers of other processes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tidegate_base::lock::Lock;
use tokio::time::Instant;

use crate::burst::answer_timeout_ms;
use crate::in_flight::subject::SubjectSlots;
use crate::in_flight::{HeldSlot, QueuedSlot};

impl QueuedSlot {
    /// Waits for a slot. `None` if there is none within `queue_timeout`, nor after the next reports of other processes.
    pub async fn wait(mut self, queue_timeout: Duration) -> Option<HeldSlot> {
        let began = Instant::now();
        // The time limit grows if the reports of a peer are interrupted meanwhile.
        loop {
            let left = self.time_limit(queue_timeout).saturating_sub(began.elapsed());
            match tokio::time::timeout(left, &mut self.turn).await {
                Ok(Ok(())) => return Some(self.slot),
                Err(_) if !left.is_zero() => {}
                Ok(Err(_)) | Err(_) => break,
            }
        }
        self.refuse();
        None
    }

    /// Non-blocking form of `wait`, for a caller with its own clock. Returns `Err(self)` if the request must keep
    /// waiting.
    pub(crate) fn try_finish(mut self, queue_timeout: Duration, waited: Duration) -> Result<Option<HeldSlot>, Self> {
        if self.turn.try_recv().is_ok() {
            return Ok(Some(self.slot));
        }
        if waited < self.time_limit(queue_timeout) {
            return Err(self);
        }
        self.refuse();
        Ok(None)
    }

    fn time_limit(&self, queue_timeout: Duration) -> Duration {
        let report_delay = Duration::from_millis(if self.awaits_reports { self.report_delay_ms() } else { 0 });
        if self.is_in_queue { queue_timeout.max(report_delay) } else { report_delay }
    }

    /// Returns the time within which the reports of peers arrive, and also their confirmation if one is missing.
    fn report_delay_ms(&self) -> u64 {
        let HeldSlot { table, subject, .. } = &self.slot;
        let is_unconfirmed = table.shard(*subject).subjects.get(subject).is_some_and(SubjectSlots::lacks_confirmation);
        let timeout_ms = if is_unconfirmed { 2 * answer_timeout_ms(table.barrier.locked().round_trip_ms) } else { 0 };
        table.report_delay_ms.load(Relaxed).max(timeout_ms)
    }

    fn refuse(self) {
        self.slot.table.shard(self.slot.subject).refused += 1;
    }
}
