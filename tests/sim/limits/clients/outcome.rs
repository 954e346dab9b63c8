//! Compares the answers that clients get with exact counts, and with the bounds of their scenario.

use std::collections::BTreeMap;

use tidegate_limits::counter::{AnyWindow, Window, WindowCounts};

use crate::limits::clients::plugin::LimitRule;
use crate::limits::clients::scenario::ClientScenario;

pub const CLIENT_TABLE_HEAD: &str = "\
| client | requests | wrongly refused | false `Retry-After` | waited | longest wait | limit served | fullest window | required | met |
|---|---|---|---|---|---|---|---|---|---|";

/// Longest `Retry-After` that is true while the counts have room.
const SOON_S: u64 = 2;

/// The exact counts of one client. Times are Unix ms.
pub struct ClientLedger {
    rule: LimitRule,
    measured_from_ms: u64,
    /// Numbers of requests, by the start of the window.
    sent: BTreeMap<u64, u64>,
    admitted: BTreeMap<u64, u64>,
    /// Number of requests that are neither admitted nor refused yet.
    undecided: u64,
    last_admission_ms: u64,
}

/// The sums over all clients of a scenario.
#[derive(Debug, Default)]
pub struct ClientOutcome {
    refused: u64,
    requests: u64,
    /// Refusals of a client that had sent no more than its limit.
    wrongly_refused: u64,
    /// Refusals that send a client away for long, although a fixed window has room for it.
    late_retries: u64,
    /// Retries at the stated time that are refused, although no other request has taken their place.
    early_retries: u64,
    /// The requests after the warm-up, and those of them that were admitted, and that waited.
    measured: u64,
    served: u64,
    waited: u64,
    wait_max_ms: u64,
    /// The most that any client got in its fullest window, and in its other windows.
    admitted_max: (u64, u64),
    /// The least that any client got in its fullest window.
    fullest_min: Option<u64>,
}

/// A request at the time of its decision.
#[derive(Clone, Copy)]
pub struct DecidedRequest {
    pub arrived_ms: u64,
    pub decided_ms: u64,
    /// If the request waited beyond the end of its window: that window, in which it still counts.
    pub ended_window: Option<AnyWindow>,
    /// `None` if the request is admitted.
    pub retry_after_s: Option<u64>,
    /// The time of the refusal whose `Retry-After` this request obeys.
    pub retry_of_ms: Option<u64>,
}

impl ClientLedger {
    pub fn new(rule: LimitRule, measured_from_ms: u64) -> Self {
        Self {
            rule,
            measured_from_ms,
            sent: BTreeMap::new(),
            admitted: BTreeMap::new(),
            undecided: 0,
            last_admission_ms: 0,
        }
    }

    pub fn arrive(&mut self, at_ms: u64) {
        let start_s = self.window(at_ms).start_s();
        *self.sent.entry(start_s).or_default() += 1;
        self.undecided += 1;
    }

    pub fn record(&mut self, request: DecidedRequest, outcome: &mut ClientOutcome) {
        self.undecided -= 1;
        outcome.requests += 1;
        if request.arrived_ms >= self.measured_from_ms {
            let wait_ms = request.decided_ms - request.arrived_ms;
            outcome.measured += 1;
            outcome.served += u64::from(request.retry_after_s.is_none());
            outcome.waited += u64::from(wait_ms > 0);
            outcome.wait_max_ms = outcome.wait_max_ms.max(wait_ms);
        }

        match request.retry_after_s {
            Some(retry_after_s) => self.judge_refusal(request, retry_after_s, outcome),
            None => {
                let start_s = request.ended_window.unwrap_or(self.window(request.decided_ms)).start_s();
                *self.admitted.entry(start_s).or_default() += 1;
                self.last_admission_ms = request.decided_ms;
            }
        }
    }

    /// Adds the fullest windows to the outcome.
    pub fn close(self, outcome: &mut ClientOutcome) {
        let mut counts = Vec::from_iter(self.admitted.into_values());
        counts.sort_unstable();
        let own_fullest = counts.last().copied().unwrap_or(0);
        outcome.fullest_min = Some(outcome.fullest_min.unwrap_or(u64::MAX).min(own_fullest));
        let (fullest, others) = &mut outcome.admitted_max;
        *fullest = counts.pop().unwrap_or(0).max(*fullest);
        *others = counts.pop().unwrap_or(0).max(*others);
    }

    fn judge_refusal(&self, request: DecidedRequest, retry_after_s: u64, outcome: &mut ClientOutcome) {
        let LimitRule { period, limit, .. } = self.rule;
        outcome.refused += 1;
        outcome.wrongly_refused += u64::from(self.usage(&self.sent, request.arrived_ms) <= limit);

        // In a sliding window, penalties take room too.
        let has_room = !period.is_sliding() && self.usage(&self.admitted, request.decided_ms) + self.undecided < limit;
        outcome.late_retries += u64::from(has_room && retry_after_s > SOON_S);

        let is_unrivalled = |refused_ms| self.last_admission_ms < refused_ms && self.undecided == 0;
        outcome.early_retries += u64::from(request.retry_of_ms.is_some_and(is_unrivalled));
    }

    /// Returns the part of the limit that these requests take at a time.
    fn usage(&self, requests: &BTreeMap<u64, u64>, at_ms: u64) -> u64 {
        let window = self.window(at_ms);
        let count = |window: AnyWindow| requests.get(&window.start_s()).copied().unwrap_or(0);
        let previous = if self.rule.period.is_sliding() { count(window.previous()) } else { 0 };
        WindowCounts { window, current: count(window), previous, at_ms }.usage()
    }

    fn window(&self, at_ms: u64) -> AnyWindow {
        Window::at(self.rule.period, at_ms / 1_000)
    }
}

impl ClientOutcome {
    /// Returns the bounds that are not met. No scenario allows a `Retry-After` that is too late.
    pub fn violations(&self, scenario: &ClientScenario) -> Vec<String> {
        let bounds = scenario.bounds;
        let (fullest, others) = self.admitted_max;
        let fullest_min = self.fullest_min.unwrap_or(0);
        let exceeds = |count: u64, most: u64| count * 100 > most * scenario.rule.limit;
        let serves_more = |most: u64| self.served * 100 > most * allowed(scenario);
        let (fullest_max, others_max) = bounds.admitted_max.unzip();
        let checks = [
            (bounds.is_never_refused && self.refused > 0, format!("{} refused", self.refused)),
            (bounds.is_served_below_limit && self.wrongly_refused > 0, "refused below the limit".to_owned()),
            (bounds.never_waits && self.waited > 0, format!("{} waited", self.waited)),
            (bounds.wait_max_ms.is_some_and(|most| self.wait_max_ms > most), format!("waited {} ms", self.wait_max_ms)),
            (bounds.burst.is_some_and(|(least, _)| fullest_min < least), format!("only {fullest_min} admitted")),
            (bounds.burst.is_some_and(|(_, most)| fullest > most), format!("{fullest} admitted")),
            (self.late_retries > 0, format!("{} sent away for too long", self.late_retries)),
            (bounds.served_min.is_some_and(|least| self.served_percent(scenario) < least), "too few served".to_owned()),
            (bounds.served_max.is_some_and(serves_more), "too many served".to_owned()),
            (fullest_max.is_some_and(|most| exceeds(fullest, most)), format!("{fullest} in one window")),
            (others_max.is_some_and(|most| exceeds(others, most)), format!("{others} in another window")),
        ];
        checks.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, text)| text).collect()
    }

    /// Returns the line under `CLIENT_TABLE_HEAD`.
    pub fn row(&self, scenario: &ClientScenario) -> String {
        let violations = self.violations(scenario);
        let met = if violations.is_empty() { "yes".to_owned() } else { format!("**no**: {}", violations.join("; ")) };
        format!(
            "| {} | {} | {} | {} | {:.1} % | {} ms | {} % | {} % | {} | {met} |",
            scenario.name,
            self.requests,
            self.wrongly_refused,
            self.late_retries + self.early_retries,
            100.0 * self.waited as f64 / self.measured.max(1) as f64,
            self.wait_max_ms,
            self.served_percent(scenario),
            100 * self.admitted_max.0 / scenario.rule.limit,
            scenario.bounds.describe(),
        )
    }

    /// Returns the requests that were admitted after the warm-up, in percent of what the limit allows in that time.
    fn served_percent(&self, scenario: &ClientScenario) -> u64 {
        100 * self.served / allowed(scenario)
    }
}

/// Returns the requests that the limit allows all clients after the warm-up.
fn allowed(scenario: &ClientScenario) -> u64 {
    let windows = (scenario.duration_ms() - scenario.warm_up_ms).div_ceil(scenario.rule.window_ms());
    scenario.rule.limit * windows * scenario.clients() as u64
}
