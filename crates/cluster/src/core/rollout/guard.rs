//! The guard of one node: compares the shares of failures under the old and the new configuration.
//!
//! It compares all requests, and those of each route, so a broken route shows however small its part of the traffic is.
//! A request belongs to the route that the old configuration has for it. So a deleted route keeps its requests.
//! It compares all since the beginning, and the latest ones, so hours without failures do not hide a late rise.
//!
//! The old requests are those of the same time if there are any, else those before the beginning. If they are too few to
//! decide about many failures, the guard asks for more: the node then serves all clients with the old configuration.

use std::collections::BTreeMap;

use tidegate_proto::rollout::{GuardFigures, OutcomeCounts};
use uuid::Uuid;

use crate::core::rollout::evidence::{FailureSample, evidence, suspicion};

/// Maximum probability that a guard ever finds a rise among independent requests that have none.
const FALSE_ALARM: f64 = 0.001;
/// Minimum number of failures for a rise. Real failures come in bursts, such as the retries of one client.
const FAILURES_MIN: u64 = 30;
/// Number of failures, and the suspicion, from which a stage waits for a decision.
const DOUBT_FAILURES: u64 = 5;
const DOUBT_SUSPICION: f64 = 5.0;
/// Time in ms after its last failure for which a doubt lasts. A route that gets no more requests decides nothing.
const DOUBT_MS: u64 = 60_000;
/// Number of simultaneous old requests from which earlier ones are ignored.
const SIMULTANEOUS_MIN: u64 = 10;
/// Number of new requests after which the comparison of the latest ones begins again, unless it has a finding.
const WINDOW_REQUESTS: u64 = 100;

/// What precedes the name of a route in the description of a finding. Stored aborts contain it, so it cannot change.
const BEFORE_ROUTE: &str = "of the route ";

/// Requests by the route that the old configuration has for them.
pub type ByRoute<T> = Vec<(Option<Uuid>, T)>;

pub struct RolloutGuard {
    cells: BTreeMap<Cohort, CohortCounts>,
    /// Number of comparisons that have begun. They share `FALSE_ALARM`.
    comparisons: u64,
    findings: BTreeMap<Cohort, GuardFinding>,
}

/// Requests that are compared together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cohort {
    All,
    /// Those for which the old configuration has no route.
    Unrouted,
    Route(Uuid),
}

/// A share of failures that is higher under the new configuration.
#[derive(Clone, Copy, Debug)]
pub struct GuardFinding {
    pub verdict: GuardVerdict,
    pub cohort: Cohort,
    /// Index in `OutcomeCounts::STATUSES`.
    status: usize,
    figures: GuardFigures,
    /// Time of the cohort's last failure.
    at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GuardVerdict {
    /// More requests will decide.
    Doubt,
    /// Only more requests under the old configuration can decide.
    NeedsOld,
    Rise,
}

#[derive(Default)]
struct CohortCounts {
    before: OutcomeCounts,
    total: GuardFigures,
    latest: GuardFigures,
    failed_at_ms: u64,
}

impl RolloutGuard {
    /// `before`: the requests of the last minutes.
    pub fn new(before: ByRoute<OutcomeCounts>) -> Self {
        let mut cells = BTreeMap::<Cohort, CohortCounts>::new();
        for (route, counts) in before {
            for cohort in Cohort::of(route) {
                let cell = cells.entry(cohort).or_default();
                cell.before = cell.before.plus(counts);
            }
        }
        Self { cells, comparisons: 0, findings: BTreeMap::new() }
    }

    /// Adds the requests that have ended since the last call.
    pub fn observe(&mut self, requests: &[(Option<Uuid>, GuardFigures)], now_ms: u64) {
        for (route, figures) in requests {
            for cohort in Cohort::of(*route) {
                let cell = self.cells.entry(cohort).or_default();
                let begins = |span: &GuardFigures| u64::from(span.new.requests == 0 && figures.new.requests > 0);
                self.comparisons += begins(&cell.total) + begins(&cell.latest);
                (cell.total, cell.latest) = (cell.total.plus(*figures), cell.latest.plus(*figures));
                if figures.new.failures() != [0; 4] {
                    cell.failed_at_ms = now_ms;
                }
            }
        }
        let changed = requests.iter().map(|(route, _)| Cohort::of(*route)[1]);
        changed.chain((!requests.is_empty()).then_some(Cohort::All)).for_each(|cohort| self.judge(cohort));
        self.findings.retain(|_, it| it.verdict == GuardVerdict::Rise || now_ms < it.at_ms + DOUBT_MS);
    }

    /// Returns the gravest finding. A rise stays.
    pub fn finding(&self) -> Option<GuardFinding> {
        self.findings.values().max_by_key(|finding| finding.verdict).copied()
    }

    /// Returns all new requests, and the old ones with which they are compared.
    pub fn figures(&self) -> GuardFigures {
        self.cells.get(&Cohort::All).map(CohortCounts::compared_total).unwrap_or_default()
    }

    fn judge(&mut self, cohort: Cohort) {
        let has_risen = self.findings.get(&cohort).is_some_and(|finding| finding.verdict == GuardVerdict::Rise);
        let Some(cell) = self.cells.get_mut(&cohort).filter(|_| !has_risen) else { return };
        // Comparison number n gets 1 / (n (n + 1)) of the probability, for four statuses and three choices of old requests.
        let number = self.comparisons.max(1) as f64;
        let threshold = (12.0 * number * (number + 1.0) / FALSE_ALARM).ln();
        let total = cell.compared_total();
        let latest =
            if is_simultaneous(cell.latest) { cell.latest } else { GuardFigures { old: total.old, ..cell.latest } };
        let of_latest = gravest(cohort, latest, |old, new| {
            // A late rise may be an outage that the old configuration has too.
            let most = if is_simultaneous(cell.latest) { GuardVerdict::Rise } else { GuardVerdict::NeedsOld };
            verdict(old, new, threshold).min(Some(most))
        });
        let of_total = gravest(cohort, total, |old, new| {
            // The service may have been broken before the beginning, and mended since.
            let mostly_fails = !is_simultaneous(cell.total) && new.failures >= FAILURES_MIN && new.share() > 0.5;
            verdict(old, new, threshold).max(mostly_fails.then_some(GuardVerdict::NeedsOld))
        });
        if of_latest.is_none() && cell.latest.new.requests >= WINDOW_REQUESTS {
            cell.latest = GuardFigures::default();
        }
        match of_latest.into_iter().chain(of_total).max_by_key(|finding| finding.verdict) {
            Some(finding) => self.findings.insert(cohort, GuardFinding { at_ms: cell.failed_at_ms, ..finding }),
            None => self.findings.remove(&cohort),
        };
    }
}

impl GuardFinding {
    /// Returns the doubt about the sum over several nodes, each of which may have too few requests for one.
    pub(super) fn of_sum(figures: GuardFigures) -> Option<Self> {
        gravest(Cohort::All, figures, |old, new| verdict(old, new, f64::INFINITY))
    }

    /// Returns the figures in words. `name_of` returns the name of a route.
    pub fn describe(&self, name_of: impl FnOnce(Uuid) -> String) -> String {
        let requests = match self.cohort {
            Cohort::All => "requests".to_owned(),
            Cohort::Unrouted => "requests that had no route".to_owned(),
            Cohort::Route(id) => format!("requests {BEFORE_ROUTE}{}", name_of(id)),
        };
        let [old, new] = samples(self.figures, self.status);
        format!(
            "{} of {} {requests} got {} with the changes, and {} of {} without them",
            new.failures,
            new.requests,
            OutcomeCounts::STATUSES[self.status],
            old.failures,
            old.requests
        )
    }

    /// Returns the route that a result of [`Self::describe`] within `text` names, and `text` without that name. Peers
    /// and stored aborts carry a finding only as text.
    pub fn extract_route(text: &str) -> Option<(&str, String)> {
        let (before, rest) = text.split_once(BEFORE_ROUTE)?;
        let (route, after) = rest.split_once(' ').unwrap_or((rest, ""));
        Some((route.trim_matches('\''), format!("{before}of another route {after}")))
    }
}

impl Cohort {
    fn of(route: Option<Uuid>) -> [Self; 2] {
        [Self::All, route.map_or(Self::Unrouted, Self::Route)]
    }
}

impl CohortCounts {
    fn compared_total(&self) -> GuardFigures {
        let old = if is_simultaneous(self.total) { self.total.old } else { self.total.old.plus(self.before) };
        GuardFigures { old, ..self.total }
    }
}

fn is_simultaneous(figures: GuardFigures) -> bool {
    figures.old.requests >= SIMULTANEOUS_MIN
}

/// Returns the gravest verdict about any status.
fn gravest(
    cohort: Cohort,
    figures: GuardFigures,
    verdict: impl Fn(FailureSample, FailureSample) -> Option<GuardVerdict>,
) -> Option<GuardFinding> {
    // Requests that had no route were refused already, so only a server error is worse.
    let statuses = if cohort == Cohort::Unrouted { 1 } else { OutcomeCounts::STATUSES.len() };
    let finding = |status| {
        let [old, new] = samples(figures, status);
        Some(GuardFinding { verdict: verdict(old, new)?, cohort, status, figures, at_ms: 0 })
    };
    (0..statuses).filter_map(finding).max_by_key(|finding| finding.verdict)
}

fn verdict(old: FailureSample, new: FailureSample, threshold: f64) -> Option<GuardVerdict> {
    let suspicion = if new.failures >= DOUBT_FAILURES { suspicion(old, new) } else { 0.0 };
    if new.failures < FAILURES_MIN || suspicion < threshold {
        (suspicion >= DOUBT_SUSPICION).then_some(GuardVerdict::Doubt)
    } else if evidence(old, new) >= threshold {
        Some(GuardVerdict::Rise)
    } else if old.requests < new.requests {
        Some(GuardVerdict::NeedsOld)
    } else {
        Some(GuardVerdict::Doubt)
    }
}

fn samples(figures: GuardFigures, status: usize) -> [FailureSample; 2] {
    [figures.old, figures.new].map(|it| FailureSample { failures: it.failures()[status], requests: it.requests })
}
