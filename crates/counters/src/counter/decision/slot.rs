//! Gives a request a slot of a concurrency limit, at once or after a wait.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::counter::Counters;
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;
use crate::in_flight::{HeldSlot, QueuedSlot, SlotLimit, SlotOutcome};

/// The slot of an admitted request, and the number of slots that the node may still fill. `None` for a refused request.
type SlotRuling = Option<(HeldSlot, u32)>;

/// The final decision about a request, or in `Err` the state of a request that has to wait.
pub type SlotAttempt = Result<SlotRuling, Box<SlotWait>>;

/// A request that has no slot yet. Dropping the value withdraws it.
pub struct SlotWait {
    request: SlotRequest,
    awaited: AwaitedSlot,
}

/// The arguments of `Counters::decide_slot`.
struct SlotRequest {
    counters: Arc<Counters>,
    subject: u64,
    limit: SlotLimit,
    queue_timeout: Duration,
}

enum AwaitedSlot {
    Turn(QueuedSlot),
    Successor(SuccessorWait<SlotRuling>),
}

impl Counters {
    /// Gives a request a concurrency slot, refuses it, or lets it wait. It waits in the limit's queue for up to
    /// `queue_timeout`. If only the slots of other processes block it, it waits for their next report even without a
    /// queue.
    pub fn decide_slot(self: &Arc<Self>, subject: u64, limit: SlotLimit, queue_timeout: Duration) -> SlotAttempt {
        let request = || SlotRequest { counters: Arc::clone(self), subject, limit, queue_timeout };
        if self.has_successor() {
            return Err(request().ask(Duration::ZERO));
        }
        match self.in_progress.take(subject, limit) {
            SlotOutcome::Taken(slot, free) => Ok(Some((slot, free))),
            SlotOutcome::Refused => Ok(None),
            SlotOutcome::Queued(queued) => Err(request().wait_for(AwaitedSlot::Turn(queued))),
        }
    }
}

impl SlotWait {
    /// Waits until the request is decided.
    pub async fn finish(self: Box<Self>) -> SlotRuling {
        let Self { request, awaited } = *self;
        let began = Instant::now();
        let wait = match awaited {
            AwaitedSlot::Successor(wait) => wait,
            AwaitedSlot::Turn(queued) => {
                tokio::select! {
                    biased;
                    slot = queued.wait(request.queue_timeout) => return slot.map(|slot| (slot, 0)),
                    () = request.counters.in_progress.draining.begun() => {}
                }
                request.question(began.elapsed())
            }
        };
        wait.finish().await
    }

    /// Non-blocking form of `finish`, for a caller with its own clock. Returns `Err` if the request must keep waiting.
    pub fn retry(self, waited: Duration) -> SlotAttempt {
        let Self { request, awaited } = self;
        match awaited {
            AwaitedSlot::Successor(wait) => {
                wait.try_finish(waited).map_err(|wait| request.wait_for(AwaitedSlot::Successor(wait)))
            }
            AwaitedSlot::Turn(queued) => match queued.try_finish(request.queue_timeout, waited) {
                Ok(slot) => Ok(slot.map(|slot| (slot, 0))),
                Err(_) if request.counters.has_successor() => Err(request.ask(waited)),
                Err(queued) => Err(request.wait_for(AwaitedSlot::Turn(queued))),
            },
        }
    }
}

impl SlotRequest {
    fn wait_for(self, awaited: AwaitedSlot) -> Box<SlotWait> {
        Box::new(SlotWait { request: self, awaited })
    }

    fn ask(self, waited: Duration) -> Box<SlotWait> {
        let wait = self.question(waited);
        self.wait_for(AwaitedSlot::Successor(wait))
    }

    /// Forwards the request to the successor process, where it may queue for the rest of its `queue_timeout`.
    fn question(&self, waited: Duration) -> SuccessorWait<SlotRuling> {
        let wait_ms = self.queue_timeout.saturating_sub(waited).as_millis() as u64;
        let question = Question::Slot { subject: self.subject, limit: self.limit, wait_ms };
        self.counters.ask(question, |Grant { answer, slot, .. }| slot.map(|slot| (slot, answer.free_slots)))
    }
}
