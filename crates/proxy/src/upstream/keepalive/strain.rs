//! Pauses the spares of a server whose answers get slow or are 503.
//!
//! A spare can occupy a thread of the server, or count towards its limit of connections. The node cannot tell that from
//! other causes of overload, so it suspects its spares, and pauses them for longer each time.

use std::time::{Duration, Instant};

use crate::upstream::keepalive::demand::RecentPeak;

/// The pauses after the first, second and further signs of strain.
const PAUSES: [Duration; 4] =
    [Duration::from_secs(15), Duration::from_secs(60), Duration::from_secs(240), Duration::from_secs(960)];
/// Time from the end of a pause after which the next one is the shortest again.
const PROBATION: Duration = Duration::from_secs(600);
/// An answer is slow if it takes twice the usual time and this margin for jitter.
const SLOW_MARGIN_MS: usize = 100;

/// Summary of the answers that a worker has received since its last report, so that requests need no lock.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct AnswerSummary {
    /// The time at which the request with the longest wait was sent.
    sent_at: Instant,
    longest_wait: Duration,
    /// Whether an answer had status 503.
    has_refusal: bool,
}

/// What the answers of one server have shown.
#[derive(Debug, Default)]
pub(in crate::upstream) struct Strain {
    /// The longest waits. Only answers without spares raise the peak, so that delays by spares do not become usual.
    usual_ms: Option<RecentPeak>,
    /// The last time at which the server had a spare.
    had_spares_at: Option<Instant>,
    paused_until: Option<Instant>,
    /// Position of the next pause in `PAUSES`.
    level: usize,
}

impl AnswerSummary {
    /// Returns the summary of one request. `status`: `None` if the wait ended without a response.
    pub fn of(sent_at: Instant, status: Option<u16>, now: Instant) -> Self {
        Self { sent_at, longest_wait: now.saturating_duration_since(sent_at), has_refusal: status == Some(503) }
    }

    pub fn merged(self, other: Option<Self>) -> Self {
        let Some(other) = other else { return self };
        let slower = if other.longest_wait > self.longest_wait { other } else { self };
        Self { has_refusal: self.has_refusal || other.has_refusal, ..slower }
    }
}

impl Strain {
    /// Records that the server has a spare.
    pub fn record_spares(&mut self, now: Instant) {
        self.had_spares_at = Some(now);
    }

    pub fn record_answers(&mut self, answers: AnswerSummary, now: Instant) {
        let had_spares = self.had_spares_at.is_some_and(|at| at >= answers.sent_at);
        let wait_ms = usize::try_from(answers.longest_wait.as_millis()).unwrap_or(usize::MAX);
        let waits = self.usual_ms.get_or_insert_with(|| RecentPeak::new(now));
        let usual_ms = Some(waits.peak(now)).filter(|peak| had_spares && *peak > 0).unwrap_or(wait_ms);
        waits.record(wait_ms.min(usual_ms));

        let is_slow = wait_ms.saturating_sub(SLOW_MARGIN_MS) / 2 > usual_ms;
        if is_slow || answers.has_refusal {
            self.pause(had_spares, now);
        }
    }

    pub fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }

    /// Only strain beside spares makes later pauses longer, and only once for each pause.
    fn pause(&mut self, had_spares: bool, now: Instant) {
        if self.paused_until.is_some_and(|until| now >= until + PROBATION) {
            self.level = 0;
        }

        let mut pause = PAUSES[0];
        if had_spares && !self.is_paused(now) {
            pause = PAUSES[self.level];
            self.level = (self.level + 1).min(PAUSES.len() - 1);
        }
        self.paused_until = self.paused_until.max(Some(now + pause));
    }
}
