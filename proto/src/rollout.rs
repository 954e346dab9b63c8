//! What nodes store and send about rollouts: events, the figures of the guard, and the messages of the call `rollout`.
//!
//! All of it is JSON. The events of a rollout are only ever added, and its state follows from the set of them. So no
//! event replaces an abort, in whatever order concurrent writes arrive.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// One step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutStage {
    /// Empty for all regions.
    pub regions: Vec<String>,
    /// Share of the clients, from 1 to 100.
    pub percent: u8,
    /// Minimum duration.
    pub seconds: u32,
}

/// Something that has happened to a rollout. Times are Unix time in ms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum RolloutEvent {
    Started(RolloutStart),
    /// The stage with this index has begun.
    Advanced {
        at_ms: u64,
        stage: usize,
    },
    Aborted(RolloutAbort),
    Committed {
        at_ms: u64,
        figures: GuardFigures,
    },
    /// The commit of this time was undone, because an abort has crossed it. `failure`: why its changes had to stay.
    TakenBack {
        commit_ms: u64,
        failure: Option<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutStart {
    pub at_ms: u64,
    /// Who has started the rollout, for the history.
    pub actor: String,
    pub stages: Vec<RolloutStage>,
    /// Digest of the changes.
    pub changes: Uuid,
    /// Number of nodes in the cluster.
    pub nodes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutAbort {
    pub at_ms: u64,
    pub reason: String,
    /// Whether a commit that has crossed this abort is taken back. False if such a commit disproves the reason, such as
    /// the death of a node that has agreed to it.
    pub overrides_commit: bool,
    pub figures: GuardFigures,
}

/// The sum of the events of one rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RolloutCourse {
    pub start: Option<RolloutStart>,
    /// Index and beginning of the latest stage after the first.
    advanced: Option<(usize, u64)>,
    pub abort: Option<RolloutAbort>,
    pub commit: Option<(u64, GuardFigures)>,
    taken_back: Option<(u64, Option<String>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    Draft,
    Running,
    Committed,
    Aborted,
}

/// Numbers of requests, and of those among them with the statuses that the guard compares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeCounts {
    pub requests: u64,
    /// 5xx.
    pub server_errors: u64,
    /// 401 and 403.
    pub denied: u64,
    /// 404.
    pub not_found: u64,
    /// 429.
    pub limited: u64,
}

/// The requests under both configurations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardFigures {
    pub old: OutcomeCounts,
    pub new: OutcomeCounts,
}

/// Asks a node about a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutQuery {
    pub rollout: Uuid,
    /// The rollout was aborted, which the store may not have yet.
    pub abort: Option<RolloutAbort>,
    /// The caller is about to end the rollout, and asks for a hold under this id.
    pub hold: Option<Uuid>,
    /// The caller has given up the hold with this id.
    pub release: Option<Uuid>,
}

/// The answer to a `RolloutQuery`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutReport {
    /// Digest of the changes that the node has.
    pub changes: Uuid,
    /// Index of the stage in which the node serves the changes.
    pub stage: Option<usize>,
    /// Number of requests that it has served with the changes in this stage.
    pub stage_requests: u64,
    /// Those of all stages.
    pub figures: GuardFigures,
    /// The rise that its guard can neither confirm nor rule out yet.
    pub doubt: Option<String>,
    pub abort: Option<RolloutAbort>,
    pub is_committed: bool,
    /// Whether it has granted the hold of the query.
    pub is_held: bool,
}

/// What a node keeps about rollouts on its own disk, so that it needs no store for an abort.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutMemory {
    /// The rollout whose changes the process serves. A regular stop clears it.
    pub serving: Option<Uuid>,
    /// The latest aborts, by rollout.
    pub aborts: BTreeMap<Uuid, RolloutAbort>,
}

impl RolloutStage {
    pub fn includes(&self, region: &str) -> bool {
        self.regions.is_empty() || self.regions.iter().any(|included| included == region)
    }
}

impl RolloutEvent {
    pub const START_SLOT: &'static str = "started";
    pub const END_SLOTS: [&'static str; 3] = ["committed", "aborted", "failed"];

    /// Returns the key under which the event is stored. Of concurrent events with one key, any may remain.
    pub fn slot(&self) -> String {
        let [committed, aborted, failed] = Self::END_SLOTS;
        match self {
            Self::Started(_) => Self::START_SLOT.to_owned(),
            Self::Advanced { stage, .. } => format!("advanced-{stage}"),
            Self::Aborted(abort) => if abort.overrides_commit { aborted } else { failed }.to_owned(),
            Self::Committed { .. } => committed.to_owned(),
            Self::TakenBack { .. } => "taken-back".to_owned(),
        }
    }
}

impl RolloutCourse {
    pub fn add(&mut self, event: RolloutEvent) {
        match event {
            RolloutEvent::Started(start) => self.start = Some(start),
            RolloutEvent::Advanced { at_ms, stage } => self.advanced = self.advanced.max(Some((stage, at_ms))),
            RolloutEvent::Aborted(abort) if self.lacks(&abort) => self.abort = Some(abort),
            RolloutEvent::Aborted(_) => {}
            RolloutEvent::Committed { at_ms, figures } => self.commit = Some((at_ms, figures)),
            RolloutEvent::TakenBack { commit_ms, failure } => self.taken_back = Some((commit_ms, failure)),
        }
    }

    pub fn state(&self) -> RolloutState {
        let is_overridden = self.abort.as_ref().is_some_and(|abort| abort.overrides_commit);
        match (&self.commit, self.taken_back()) {
            (Some(_), Some(Err(_))) => RolloutState::Committed,
            (Some(_), None) if !is_overridden => RolloutState::Committed,
            (Some(_), _) => RolloutState::Aborted,
            (None, _) if self.abort.is_some() => RolloutState::Aborted,
            (None, _) if self.start.is_some() => RolloutState::Running,
            (None, _) => RolloutState::Draft,
        }
    }

    /// Returns index and beginning of the latest stage, with the stage.
    pub fn stage(&self) -> Option<(usize, u64, &RolloutStage)> {
        let start = self.start.as_ref()?;
        let (index, at_ms) = self.advanced.unwrap_or((0, start.at_ms));
        // Of concurrent starts, one with fewer stages may have remained.
        let index = index.min(start.stages.len().checked_sub(1)?);
        Some((index, at_ms, start.stages.get(index)?))
    }

    pub fn ended_ms(&self) -> Option<u64> {
        self.commit.map(|(at_ms, _)| at_ms).max(self.abort.as_ref().map(|abort| abort.at_ms))
    }

    /// Returns the outcome of taking the commit back.
    pub fn taken_back(&self) -> Option<Result<(), &str>> {
        let (commit_ms, failure) = self.taken_back.as_ref()?;
        (self.commit?.0 == *commit_ms).then(|| failure.as_deref().map_or(Ok(()), Err))
    }

    /// Whether this abort would have an effect.
    pub fn lacks(&self, abort: &RolloutAbort) -> bool {
        match &self.abort {
            Some(known) => abort.overrides_commit && !known.overrides_commit,
            None => abort.overrides_commit || self.commit.is_none(),
        }
    }

    /// Whether the configuration has the changes although the rollout is aborted.
    pub fn needs_taking_back(&self) -> bool {
        self.commit.is_some() && self.taken_back().is_none() && self.state() == RolloutState::Aborted
    }
}

impl FromIterator<RolloutEvent> for RolloutCourse {
    fn from_iter<I: IntoIterator<Item = RolloutEvent>>(events: I) -> Self {
        let mut course = Self::default();
        events.into_iter().for_each(|event| course.add(event));
        course
    }
}

impl RolloutState {
    pub const ALL: [Self; 4] = [Self::Draft, Self::Running, Self::Committed, Self::Aborted];

    pub fn name(self) -> &'static str {
        match self {
            Self::Draft => "draft",
            Self::Running => "running",
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        }
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Committed | Self::Aborted)
    }
}

impl OutcomeCounts {
    /// The statuses in the order of `failures`.
    pub const STATUSES: [&'static str; 4] = ["5xx", "401 or 403", "404", "429"];

    pub fn count(&mut self, status: u16, requests: u64) {
        self.requests += requests;
        match status {
            500.. => self.server_errors += requests,
            401 | 403 => self.denied += requests,
            404 => self.not_found += requests,
            429 => self.limited += requests,
            _ => {}
        }
    }

    pub fn failures(&self) -> [u64; 4] {
        [self.server_errors, self.denied, self.not_found, self.limited]
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests.saturating_add(other.requests),
            server_errors: self.server_errors.saturating_add(other.server_errors),
            denied: self.denied.saturating_add(other.denied),
            not_found: self.not_found.saturating_add(other.not_found),
            limited: self.limited.saturating_add(other.limited),
        }
    }
}

impl GuardFigures {
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { old: self.old.plus(other.old), new: self.new.plus(other.new) }
    }
}
