//! The draining process's side of a zero-downtime restart: it forwards each decision to its successor as a *question*,
//! and keeps the question until the answer arrives.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::counter::Counters;
use crate::counter::decision::message::{Answer, DrainState, HeldPart, OwnerAnswers, Question, SharedCounts};
use crate::counter::reserved::hold::Hold;
use crate::in_flight::HeldSlot;

/// Time for which a request waits for the successor's answer, in addition to its own wait for permits or a slot. It
/// equals the time that a new process has to start.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

struct OpenQuestion {
    question: Question,
    request: oneshot::Sender<Grant>,
}

/// The successor's answer, with the units and the slot that the request now holds. Dropping the value releases them.
pub(super) struct Grant {
    pub answer: Answer,
    pub hold: Hold,
    pub slot: Option<HeldSlot>,
}

/// A request in a draining process that waits for the successor process to decide it.
pub struct SuccessorWait<T> {
    counters: Arc<Counters>,
    grant: oneshot::Receiver<Grant>,
    time_limit: Duration,
    conclude: Box<dyn FnOnce(Grant) -> T + Send>,
}

impl Counters {
    /// Whether a newer process has taken over the node in a zero-downtime restart, and decides the requests of this
    /// one.
    #[inline]
    pub fn has_successor(&self) -> bool {
        self.in_progress.draining.has_begun()
    }

    /// Forwards all further decisions to the successor process. Call it before the permits are saved for the successor.
    #[doc(hidden)]
    pub fn leave_decisions_to_successor(&self) {
        self.in_progress.draining.begin();
    }

    /// Waits until `drain_state` should be sent to the successor at once: a request needs a decision, or has freed a
    /// slot.
    #[doc(hidden)]
    pub async fn drain_state_changed(&self) {
        self.in_progress.draining.changed().await;
    }

    /// Returns what the requests of this process hold, and the decisions that they await from the successor.
    #[doc(hidden)]
    pub fn drain_state(&self) -> DrainState {
        // Read the questions before the held amounts. A question that is answered in between then appears in both, and
        // never in neither.
        let questions = self.questions.read_all(|open: &OpenQuestion| open.question.clone());
        DrainState { amounts: self.running_amounts(), questions }
    }

    #[doc(hidden)]
    pub fn has_open_questions(&self) -> bool {
        !self.questions.is_empty()
    }

    /// Passes the successor's answers to the waiting requests. Returns whether any answer was new; repeated ones are
    /// ignored.
    #[doc(hidden)]
    pub fn receive_answers(self: &Arc<Self>, answers: OwnerAnswers) -> bool {
        let mut has_new = false;
        for (number, answer) in answers.0 {
            has_new |= self.questions.close(number, |OpenQuestion { question, request }| {
                // If the request has ended, the send fails and drops the `Grant`, which releases what it holds.
                let _ = request.send(self.adopt(&question, answer));
            });
        }
        has_new
    }

    /// Queues a question for the successor. `conclude` turns the answer into the result for the caller.
    pub(super) fn ask<T>(
        self: &Arc<Self>,
        question: Question,
        conclude: impl FnOnce(Grant) -> T + Send + 'static,
    ) -> SuccessorWait<T> {
        let (request, grant) = oneshot::channel();
        let time_limit = Duration::from_millis(question.wait_ms()).saturating_add(ANSWER_TIMEOUT);

        self.questions.add(OpenQuestion { question, request });
        self.in_progress.draining.on_change();
        SuccessorWait { counters: Arc::clone(self), grant, time_limit, conclude: Box::new(conclude) }
    }

    /// Registers the units and the slot that the successor has granted as held in this process.
    fn adopt(self: &Arc<Self>, question: &Question, answer: Answer) -> Grant {
        for counts in &answer.counts {
            self.follow_counts(counts);
        }

        let mut hold = Hold::new(self);
        for &HeldPart { claim, term, spare } in &answer.held {
            hold.add(&mut self.reservations.of(claim.owner).held, claim, term, spare);
        }
        let slot = match *question {
            Question::Slot { subject, limit, .. } if answer.is_admitted => Some(self.in_progress.adopt(subject, limit)),
            _ => None,
        };
        Grant { answer, hold, slot }
    }

    /// Raises a counter to the counts that the successor has sent. The increase is stored as the count of peers, so
    /// this process does not report it as its own.
    fn follow_counts(&self, counts: &SharedCounts) {
        let SharedCounts { subject, window, limit, previous, current } = *counts;
        let now_ms = window.start_s() * 1_000;
        let Some(handle) = self.open(Self::key(subject, window.period), window.period, limit, now_ms) else { return };
        let Some(reading) = self.read_any(handle, now_ms) else { return };

        let own_counts = [Some((reading.window, reading.own)), reading.previous];
        let own = |wanted| own_counts.iter().flatten().find(|(window, _)| *window == wanted).map_or(0, |(_, own)| *own);
        let of_others = [previous.saturating_sub(own(window.previous())), current.saturating_sub(own(window))];
        self.raise_others(handle, window, of_others, now_ms);
    }
}

impl<T> SuccessorWait<T> {
    /// Waits for the successor's decision. If none arrives in time, the result is a provisional refusal.
    pub async fn finish(mut self) -> T {
        let grant = tokio::time::timeout(self.time_limit, &mut self.grant).await;
        self.conclude_with(grant.ok().and_then(Result::ok))
    }

    /// Non-blocking form of `finish`, for a caller with its own clock. Returns `Err(self)` if the request must keep
    /// waiting.
    pub fn try_finish(mut self, waited: Duration) -> Result<T, Self> {
        let grant = self.grant.try_recv().ok();
        if grant.is_none() && waited < self.time_limit {
            return Err(self);
        }
        Ok(self.conclude_with(grant))
    }

    fn conclude_with(self, grant: Option<Grant>) -> T {
        let refusal = || Grant { answer: Answer::default(), hold: Hold::new(&self.counters), slot: None };
        let grant = grant.unwrap_or_else(refusal);
        (self.conclude)(grant)
    }
}

impl<T> fmt::Debug for SuccessorWait<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SuccessorWait").field("time_limit", &self.time_limit).finish_non_exhaustive()
    }
}
