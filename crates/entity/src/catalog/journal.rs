//! The journal of a catalog: which entities changed last. The data plane and the local snapshot follow the catalog by
//! it, so that the cost of a change does not grow with the number of entities.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use uuid::Uuid;

use crate::kind::Kind;

/// Maximum number of changes that a journal keeps. A reader that has missed more reads all entities.
const CHANGES_MAX: usize = 8_192;

/// The latest changes of one catalog.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Identifies the catalog by its address. A catalog that replaces another one has a journal of its own.
    identity: Arc<()>,
    /// The entities that changed, oldest change first.
    changes: VecDeque<(Kind, Uuid)>,
    /// Number of earlier changes, which are no longer in `changes`.
    dropped: u64,
}

/// A position in the journal of one catalog: the reader has seen all changes before it.
#[derive(Clone, Debug)]
pub struct JournalPosition {
    identity: Arc<()>,
    /// Number of changes before the position.
    number: u64,
}

impl Journal {
    /// Records that an entity was written or deleted, or that the data plane uses it in another form.
    pub(super) fn record(&mut self, kind: Kind, id: Uuid) {
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
            self.dropped += 1;
        }
        self.changes.push_back((kind, id));
    }

    /// Returns the position after the latest change.
    pub(super) fn position(&self) -> JournalPosition {
        JournalPosition { identity: Arc::clone(&self.identity), number: self.dropped + self.changes.len() as u64 }
    }

    /// Returns the entities that changed after `position`. `None`: the position belongs to another catalog, or the
    /// journal no longer has all changes after it.
    pub(super) fn since(&self, position: &JournalPosition) -> Option<BTreeSet<(Kind, Uuid)>> {
        if !Arc::ptr_eq(&self.identity, &position.identity) {
            return None;
        }
        let seen = usize::try_from(position.number.checked_sub(self.dropped)?).ok()?;
        Some(self.changes.iter().skip(seen).copied().collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn each_change_after_the_position_is_returned_once() {
        let mut journal = Journal::default();
        let ids = |journal: &Journal, position| {
            let changes = journal.since(position)?.into_iter();
            Some(changes.map(|(_, id)| id.as_u128()).collect::<Vec<_>>())
        };
        journal.record(Kind::ROUTES, Uuid::from_u128(1));
        let position = journal.position();
        assert_eq!(ids(&journal, &position), Some(vec![]));
        for id in [3, 2, 3] {
            journal.record(Kind::ROUTES, Uuid::from_u128(id));
        }
        assert_eq!(ids(&journal, &position), Some(vec![2, 3]));
        assert_eq!(ids(&Journal::default(), &position), None);
    }

    #[test]
    fn a_reader_that_has_missed_too_many_changes_reads_everything() {
        let mut journal = Journal::default();
        let position = journal.position();
        for id in 0..CHANGES_MAX as u128 {
            journal.record(Kind::ROUTES, Uuid::from_u128(id));
        }
        assert_eq!(journal.since(&position).unwrap().len(), CHANGES_MAX);
        journal.record(Kind::ROUTES, Uuid::nil());
        assert!(journal.since(&position).is_none());
    }
}
