//! What the stages of a rollout have to show, and what the nodes have seen in them. All of it is JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::rollout::{GuardFigures, OutcomeCounts};

/// The ages in ms at which exchanges are counted as late. The distance between two is the delay that the guard tolerates.
pub const AGES_MS: [u64; 12] = [250, 750, 1_250, 2_000, 3_000, 4_000, 6_000, 8_000, 12_000, 16_000, 24_000, 32_000];

/// Maximum number of consumers whose units are listed apart.
const CHARGED_MAX: usize = 1_000;

/// One change of a rollout, as it was judged at the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PlannedChange {
    /// Derived from the kind and the id of the entity.
    pub id: Uuid,
    /// The entity as messages name it.
    pub label: String,
    /// Whether requests can show that the change works.
    pub is_triable: bool,
    /// How the change may open access.
    pub opening: Option<String>,
    /// Whether the change may be committed without requests of its own.
    pub accepts_untried: bool,
    pub accepts_opening: bool,
}

/// What one node has seen, or the sum over several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TrialEvidence {
    /// Index of the last served stage; `None` if there was none.
    pub stage: Option<usize>,
    /// All requests of all stages.
    pub all: TallyPair,
    /// The requests of the stage that a change concerns, by `PlannedChange::id`.
    pub changes: BTreeMap<Uuid, TallyPair>,
    /// Those of the routes that any change concerns. The nil UUID stands for requests without a route.
    pub routes: BTreeMap<Uuid, TallyPair>,
    pub charges: TrialCharges,
    /// The rise that the guard can neither confirm nor rule out yet.
    pub doubt: Option<String>,
}

/// What has happened since the guard last got requests.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TrialBatch {
    pub cohorts: BTreeMap<TrialCohort, TallyPair>,
    /// The requests of `TrialSide::Withheld`, which `cohorts` lacks. It has all of these keys.
    pub withheld: BTreeMap<TrialCohort, ExchangeTally>,
    pub charges: TrialCharges,
}

/// The configuration that a request gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialSide {
    Old,
    /// The old one, although the client is chosen for the stage.
    Withheld,
    New,
}

/// Requests that are compared together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrialCohort {
    All,
    /// Those that a change concerns, by `PlannedChange::id`.
    Change(Uuid),
    /// Those of a route of the old configuration, or without one. So a deleted route keeps its requests.
    Route(Option<Uuid>),
}

/// The requests of a cohort under both configurations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TallyPair {
    pub old: ExchangeTally,
    pub new: ExchangeTally,
    /// The greatest of any request.
    pub concern: Concern,
}

/// How closely the changes concern a request. The less they do, the likelier a failure has another cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Concern {
    #[default]
    None,
    /// Only through a global plugin.
    Global,
    Direct,
}

/// Numbers of exchanges. Each only grows, so that tallies of any periods and nodes can be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExchangeTally {
    pub begun: u64,
    /// Those that have ended, in the order of `TrialOutcome::ALL`.
    pub outcomes: [u64; TrialOutcome::ALL.len()],
    /// Those that have reached each of `AGES_MS`, whether or not they have ended. Without trailing zeros.
    pub late: Vec<u64>,
    /// Those of `late` that have ended.
    pub ended_late: Vec<u64>,
    /// The good ones in which the change of the cohort had a part. A stored response shows nothing about a service.
    pub tried: u64,
    /// Those that the old configuration would have checked in another way, so that it might have refused them.
    pub rechecked: u64,
    /// Those that lack a plugin which restricts access in the old configuration.
    pub unguarded: u64,
    /// Those with a try that has failed at the target which the cohort has changed. A retry may have saved them.
    pub failed_at_target: u64,
}

/// How an exchange has ended. Only `Good` is no failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialOutcome {
    /// A complete response with a status below 400, or a gRPC call with the status OK.
    Good,
    ServerError,
    Denied,
    NotFound,
    Limited,
    OtherClientError,
    /// The client has left before the response.
    Abandoned,
    /// The body broke off.
    Incomplete,
}

/// The requests that changes have concerned, and the units that they were charged, by consumer. The nil UUID stands for
/// requests without a consumer, and for the consumers beyond `CHARGED_MAX`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialCharges(pub BTreeMap<Uuid, TrialCharge>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialCharge {
    pub requests: u64,
    pub units: u64,
}

impl TrialEvidence {
    /// Adds the evidence of a node. Its changes and routes count only if they are of the same stage.
    pub fn add(&mut self, other: &Self) {
        self.all.add(&other.all);
        self.charges.merge(&other.charges);
        if other.stage != self.stage {
            return;
        }

        for (sums, pairs) in [(&mut self.changes, &other.changes), (&mut self.routes, &other.routes)] {
            for (id, pair) in pairs {
                sums.entry(*id).or_default().add(pair);
            }
        }
        if self.doubt.is_none() {
            self.doubt.clone_from(&other.doubt);
        }
    }
}

impl TrialBatch {
    /// Returns the tally of a cohort under one configuration.
    pub fn tally(&mut self, cohort: TrialCohort, concern: Concern, side: TrialSide) -> &mut ExchangeTally {
        let pair = self.cohorts.entry(cohort).or_default();
        pair.concern = pair.concern.max(concern);
        match side {
            TrialSide::Old => &mut pair.old,
            TrialSide::Withheld => self.withheld.entry(cohort).or_default(),
            TrialSide::New => &mut pair.new,
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (cohort, pair) in &other.cohorts {
            self.cohorts.entry(*cohort).or_default().add(pair);
        }
        for (cohort, tally) in &other.withheld {
            self.withheld.entry(*cohort).or_default().add(tally);
        }
        self.charges.merge(&other.charges);
    }
}

impl TrialCohort {
    /// Returns the cohort of a key of `TrialEvidence::routes`.
    pub fn of_route(key: Uuid) -> Self {
        Self::Route(Some(key).filter(|id| !id.is_nil()))
    }
}

impl TallyPair {
    pub fn add(&mut self, other: &Self) {
        self.old.add(&other.old);
        self.new.add(&other.new);
        self.concern = self.concern.max(other.concern);
    }

    /// Returns the numbers that `RolloutReport` and the stored ends have.
    pub fn figures(&self) -> GuardFigures {
        let [old, new] = [&self.old, &self.new].map(|tally| OutcomeCounts {
            requests: tally.ended(),
            server_errors: tally.of(TrialOutcome::ServerError),
            denied: tally.of(TrialOutcome::Denied),
            not_found: tally.of(TrialOutcome::NotFound),
            limited: tally.of(TrialOutcome::Limited),
        });
        GuardFigures { old, new }
    }
}

impl ExchangeTally {
    /// Counts exchanges that have begun and ended.
    pub fn count(&mut self, outcome: TrialOutcome, exchanges: u64) {
        self.begun += exchanges;
        self.outcomes[outcome as usize] += exchanges;
    }

    /// Counts the duration of exchanges that `count` has counted.
    pub fn count_duration(&mut self, duration_ms: u64, exchanges: u64) {
        for counts in [&mut self.late, &mut self.ended_late] {
            add_each(counts, AGES_MS.iter().take_while(|age_ms| **age_ms <= duration_ms).map(|_| exchanges));
        }
    }

    /// Counts the ages that one exchange has reached after `from_ms`.
    pub fn count_aging(&mut self, from_ms: u64, to_ms: u64) {
        let reached = AGES_MS.iter().take_while(|age_ms| **age_ms <= to_ms);
        add_each(&mut self.late, reached.map(|age_ms| u64::from(*age_ms > from_ms)));
    }

    /// Counts the end of one exchange, whose beginning and ages are counted.
    pub fn count_end(&mut self, outcome: TrialOutcome, duration_ms: u64) {
        self.outcomes[outcome as usize] += 1;
        add_each(&mut self.ended_late, AGES_MS.iter().take_while(|age_ms| **age_ms <= duration_ms).map(|_| 1));
    }

    pub fn add(&mut self, other: &Self) {
        let sums =
            [&mut self.begun, &mut self.tried, &mut self.rechecked, &mut self.unguarded, &mut self.failed_at_target];
        let counts = [other.begun, other.tried, other.rechecked, other.unguarded, other.failed_at_target];
        for (sum, count) in sums.into_iter().chain(&mut self.outcomes).zip(counts.into_iter().chain(other.outcomes)) {
            *sum = sum.saturating_add(count);
        }
        add_each(&mut self.late, other.late.iter().copied());
        add_each(&mut self.ended_late, other.ended_late.iter().copied());
    }

    pub fn of(&self, outcome: TrialOutcome) -> u64 {
        self.outcomes[outcome as usize]
    }

    pub fn ended(&self) -> u64 {
        self.outcomes.into_iter().fold(0, u64::saturating_add)
    }

    pub fn failed(&self) -> u64 {
        self.ended() - self.of(TrialOutcome::Good)
    }

    /// Returns the number of exchanges that have reached the age with this index.
    pub fn beyond(&self, age: usize) -> u64 {
        self.late.get(age).copied().unwrap_or(0)
    }

    /// Returns the number of those that have ended before it.
    pub fn within(&self, age: usize) -> u64 {
        self.ended().saturating_sub(self.ended_late.get(age).copied().unwrap_or(0))
    }
}

impl From<OutcomeCounts> for ExchangeTally {
    fn from(counts: OutcomeCounts) -> Self {
        let good = counts.failures().into_iter().fold(counts.requests, u64::saturating_sub);
        let outcomes = [good, counts.server_errors, counts.denied, counts.not_found, counts.limited, 0, 0, 0];
        Self { begun: counts.requests, outcomes, ..Self::default() }
    }
}

impl TrialOutcome {
    pub const ALL: [Self; 8] = [
        Self::Good,
        Self::ServerError,
        Self::Denied,
        Self::NotFound,
        Self::Limited,
        Self::OtherClientError,
        Self::Abandoned,
        Self::Incomplete,
    ];

    /// Returns the outcome of an exchange whose body has not broken off.
    pub fn of(status: u16) -> Self {
        match status {
            ..=399 => Self::Good,
            401 | 403 => Self::Denied,
            404 => Self::NotFound,
            429 => Self::Limited,
            499 => Self::Abandoned,
            500.. => Self::ServerError,
            _ => Self::OtherClientError,
        }
    }

    pub fn failures() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().skip(1)
    }

    /// Returns what the client got.
    pub fn text(self) -> &'static str {
        match self {
            Self::Good => "a good response",
            Self::ServerError => "5xx",
            Self::Denied => "401 or 403",
            Self::NotFound => "404",
            Self::Limited => "429",
            Self::OtherClientError => "another 4xx",
            Self::Abandoned => "no response",
            Self::Incomplete => "an incomplete body",
        }
    }
}

impl TrialCharges {
    pub fn add(&mut self, consumer: Uuid, charge: TrialCharge) {
        let has_room = self.0.len() < CHARGED_MAX || self.0.contains_key(&consumer);
        let sum = self.0.entry(if has_room { consumer } else { Uuid::nil() }).or_default();
        sum.requests = sum.requests.saturating_add(charge.requests);
        sum.units = sum.units.saturating_add(charge.units);
    }

    pub fn merge(&mut self, other: &Self) {
        for (consumer, charge) in &other.0 {
            self.add(*consumer, *charge);
        }
    }
}

/// Adds a count for each of the first `AGES_MS`.
fn add_each(sums: &mut Vec<u64>, counts: impl Iterator<Item = u64>) {
    for (age, count) in counts.take(AGES_MS.len()).enumerate() {
        match sums.get_mut(age) {
            Some(sum) => *sum = sum.saturating_add(count),
            None => sums.push(count),
        }
    }
}
