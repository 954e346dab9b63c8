//! A write that is decided outside a transaction, with all that it has read from the catalog.

use std::collections::{BTreeSet, HashSet};
use std::sync::Mutex;

use tidegate_base::lock::Lock;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::lookup::Lookup;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Change, history};
use tidegate_proto::Revision;

pub(super) struct Decision<T> {
    pub result: Result<T, Rejection>,
    /// Empty after a rejection.
    pub changes: Vec<Change>,
    pub premises: Premises,
}

/// What a decision has read from the catalog.
pub(super) struct Premises {
    pub revision: Revision,
    pub lookups: BTreeSet<Lookup>,
    /// The outcome of each lookup.
    pub outcomes: Vec<u128>,
}

impl<T> Decision<T> {
    pub fn new(catalog: &Catalog, now_s: i64, decide: impl FnOnce(&mut Draft<'_>) -> Result<T, Rejection>) -> Self {
        let lookups = Mutex::default();
        let mut draft = Draft::recording(catalog, now_s, &lookups);
        let result = decide(&mut draft);
        let changes = if result.is_ok() { draft.into_changes() } else { Vec::new() };
        let mut lookups = std::mem::take(&mut *lookups.locked());

        // While the history is full, concurrent writes delete the same oldest entries. That is no conflict.
        let expired = changes.iter().filter(|change| change.kind.is_history() && change.entity.is_none());
        let expired: HashSet<_> = expired.map(|change| (change.kind.name, change.id)).collect();
        if !expired.is_empty() {
            lookups.retain(|it| !matches!(it, Lookup::Entity(kind, id) if expired.contains(&(kind.as_str(), *id))));
        }

        let before = Draft::new(catalog, now_s);
        let outcomes = lookups.iter().map(|lookup| before.outcome(lookup)).collect();
        Self { result, changes, premises: Premises { revision: catalog.revision(), lookups, outcomes } }
    }
}

impl Premises {
    /// Whether all lookups have the outcomes that the write was decided on.
    pub fn hold_in(&self, draft: &Draft<'_>) -> bool {
        self.lookups.iter().zip(&self.outcomes).all(|(lookup, outcome)| draft.outcome(lookup) == *outcome)
    }
}

/// Returns the changes of a draft together with those of a decision whose premises hold in it.
pub(super) fn with_decided(mut draft: Draft<'_>, changes: &[Change]) -> Vec<Change> {
    let placed: Vec<_> = changes.iter().map(|change| history::placed(&draft, change)).collect();
    draft.apply(&placed);
    draft.into_changes()
}
