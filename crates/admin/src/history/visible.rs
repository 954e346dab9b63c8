//! Which changes of an entry a caller sees.

use std::sync::Arc;

use tidegate_access::right::Right;
use tidegate_access::scope::{EntityStates, ScopeView, is_part};
use tidegate_access::token::Role;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::{HistoryEntry, StoredHistory};
use tidegate_entity::history::lines::ChangeLine;
use tidegate_entity::{Entity, Kind};
use tidegate_store::ledger::Ledger;

use crate::caller::Caller;

/// Judges the lines of one entry, in their order.
pub(super) struct ChangeSieve<'a> {
    caller: &'a Caller,
    ledger: &'a Ledger,
    /// The owners that earlier lines have shown to be in the scope. They may be deleted by now.
    owners: EntityStates,
}

impl<'a> ChangeSieve<'a> {
    pub(super) fn new(caller: &'a Caller, ledger: &'a Ledger) -> Self {
        Self { caller, ledger, owners: EntityStates::new() }
    }

    /// Whether the role reads the kind, and the entity is in the scope both before and after the change.
    pub(super) fn admits(&mut self, line: &ChangeLine<'_>) -> bool {
        let identity = &self.caller.identity;
        let Some(kind) = Kind::named_or_record(line.kind) else { return identity.role() == Role::Admin };
        let is_read = identity.has(Right::of_kind(kind), false);
        let Some(scope) = identity.scope().filter(|_| is_read) else { return is_read };
        let Some((_, before, after)) = line.states() else { return false };
        let states = before.into_iter().chain(after).map(|mut doc| {
            doc.insert("id".to_owned(), line.id.to_string().into());
            Entity::from_doc(kind, &doc)
        });
        let Some(mut states) = states.collect::<Option<Vec<_>>>() else { return false };
        let is_seen = self.ledger.read(|catalog| {
            let view = ScopeView { scope, draft: &Draft::new(catalog, unix_s()), states: Some(&self.owners) };
            !states.is_empty() && states.iter().all(|state| view.contains(state))
        });
        if is_seen && !is_part(kind) {
            self.owners.insert((kind, line.id), states.pop().map(Arc::new));
        }
        is_seen
    }

    /// Returns the number of the changes of an entry that the caller sees.
    pub(super) fn count(mut self, history: &StoredHistory, entry: &HistoryEntry) -> usize {
        let mut count = 0;
        for chunk in history.chunks(entry).flatten() {
            let lines = chunk.lines().inspect(|_| pace::yield_point()).filter_map(ChangeLine::parse);
            count += lines.filter(|line| self.admits(line)).count();
        }
        count
    }
}
