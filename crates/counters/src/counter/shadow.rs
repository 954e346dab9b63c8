//! The subjects that limits in shadow mode would have refused on this node. A limit in *shadow mode* lets all requests
//! pass. A validation that only notifies records its findings here too, with a subject for each client and operation.
//!
//! The table is set-associative: a subject belongs to one set of a few entries, each set with a lock of its own. A new
//! subject replaces the entry with the fewest refusals in its set, so a flood of new subjects displaces mostly itself.

use std::sync::{Arc, Mutex, OnceLock};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::counter::view::CounterName;

const SETS: usize = 512;
const ENTRIES_PER_SET: usize = 8;
/// Time in ms for which a subject is kept after its last refusal: a day.
const KEPT_MS: u64 = 86_400_000;

/// The would-be refusals of limits in shadow mode, for up to 4,096 subjects. Memory is allocated on first use.
#[derive(Debug, Default)]
pub struct ShadowRefusals {
    sets: OnceLock<Box<[Mutex<Vec<ShadowEntry>>]>>,
}

/// The requests of one subject that one plugin instance would have refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShadowedSubject {
    pub plugin: Uuid,
    /// As returned by `Counters::subject`.
    pub subject: u64,
    pub name: CounterName,
    pub requests: u64,
    /// Unix times in ms of the first and the last of these requests.
    pub first_ms: u64,
    pub last_ms: u64,
}

/// The operation of an API whose requests a validation would have refused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShadowedOperation {
    /// Such as `GET /pets/{id}`.
    pub name: Arc<str>,
    /// What was wrong with the last request.
    pub reason: Arc<str>,
}

/// The operation is `None` for a limit.
pub type ShadowEntry = (ShadowedSubject, Option<ShadowedOperation>);

impl ShadowRefusals {
    /// Counts one request that is over a limit. `name` is called if the subject is new.
    pub fn record(&self, plugin: Uuid, subject: u64, unix_ms: u64, name: impl FnOnce() -> CounterName) {
        self.record_with(plugin, subject, unix_ms, name, None);
    }

    /// As `record`, with the operation of an invalid request.
    pub fn record_with(
        &self,
        plugin: Uuid,
        subject: u64,
        unix_ms: u64,
        name: impl FnOnce() -> CounterName,
        operation: Option<ShadowedOperation>,
    ) {
        let sets = self.sets.get_or_init(|| (0..SETS).map(|_| Mutex::default()).collect());
        let mut set = sets[subject as usize % SETS].locked();
        set.retain(|(entry, _)| entry.is_kept(unix_ms));
        if let Some((entry, last)) = set.iter_mut().find(|(it, _)| it.subject == subject && it.plugin == plugin) {
            entry.requests += 1;
            entry.last_ms = entry.last_ms.max(unix_ms);
            *last = operation;
            return;
        }
        let new = ShadowedSubject { plugin, subject, name: name(), requests: 1, first_ms: unix_ms, last_ms: unix_ms };
        if set.len() < ENTRIES_PER_SET {
            set.push((new, operation));
        } else if let Some(least) = set.iter_mut().min_by_key(|(entry, _)| (entry.requests, entry.last_ms)) {
            *least = (new, operation);
        }
    }

    pub(crate) fn retain(&self, is_kept: &dyn Fn(&CounterName) -> bool) {
        for set in self.sets.get().into_iter().flatten() {
            set.locked().retain(|(entry, _)| is_kept(&entry.name));
        }
    }

    /// Returns all subjects, in no particular order.
    pub fn subjects(&self, unix_ms: u64) -> Vec<ShadowedSubject> {
        self.entries(unix_ms).into_iter().map(|(subject, _)| subject).collect()
    }

    /// As `subjects`, with their operations.
    pub fn entries(&self, unix_ms: u64) -> Vec<ShadowEntry> {
        let sets = self.sets.get().into_iter().flatten();
        sets.flat_map(|set| set.locked().clone()).filter(|(entry, _)| entry.is_kept(unix_ms)).collect()
    }
}

impl ShadowedOperation {
    pub fn new(name: Arc<str>, reason: &str) -> Self {
        Self { name, reason: reason.into() }
    }
}

impl ShadowedSubject {
    fn is_kept(&self, unix_ms: u64) -> bool {
        unix_ms.saturating_sub(self.last_ms) < KEPT_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_no_frequent_subject_and_entries_expire() {
        let refusals = ShadowRefusals::default();
        let name = || CounterName { limit_by: "ip", identifier: String::new(), route: None, service: None };
        for subject in [7, 7, 7].into_iter().chain(100..20_000) {
            refusals.record(Uuid::nil(), subject, 1_000, name);
        }
        let subjects = refusals.subjects(2_000);
        assert_eq!(subjects.len(), SETS * ENTRIES_PER_SET);
        assert!(subjects.iter().any(|entry| (entry.subject, entry.requests) == (7, 3)));
        assert_eq!(refusals.subjects(1_000 + KEPT_MS), []);
    }
}
