//! Which changes of an entry a caller sees.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use tidegate_access::right::Right;
use tidegate_access::scope::{EntityStates, ScopeView, is_part};
use tidegate_access::token::Role;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::FieldType;
use tidegate_entity::history::format::{HistoryEntry, StoredHistory};
use tidegate_entity::history::lines::ChangeLine;
use tidegate_entity::{Entity, Kind};
use tidegate_store::ledger::Ledger;

use crate::caller::Caller;

/// The names of the kinds to which a foreign key refers.
static REFERENCED_KINDS: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    let fields = Kind::all().iter().flat_map(|kind| kind.declaration().fields);
    fields
        .filter_map(|it| if let FieldType::Foreign { kind, .. } = it.field_type { Some(kind) } else { None })
        .collect()
});

/// Judges the lines of one entry, in their order.
pub(super) struct ChangeSieve<'a> {
    caller: &'a Caller,
    ledger: &'a Ledger,
    /// The owners that earlier lines have shown to be in the scope, and that have left it or were deleted since. The
    /// catalog has the others, so an import needs no copy of its entities here.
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
        let may_own = !is_part(kind) && REFERENCED_KINDS.contains(kind.name);
        let (is_seen, is_former_owner) = self.ledger.read(|catalog| {
            let view = ScopeView { scope, draft: &Draft::new(catalog, unix_s()), states: Some(&self.owners) };
            let is_seen = !states.is_empty() && states.iter().all(|state| view.contains(state));
            (is_seen, is_seen && may_own && !view.draft.get(kind, line.id).is_some_and(|now| view.contains(&now)))
        });
        if is_former_owner {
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
