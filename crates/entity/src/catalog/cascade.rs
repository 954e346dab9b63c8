//! Finds the entities that refer to an entity, and those that are deleted with it.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::lookup::Lookup;
use crate::declare::{FieldType, OnDelete};
use crate::kind::Kind;

/// The effect of deleting one entity.
pub(super) struct Cascade {
    /// The entity, and all entities that are deleted with it.
    pub deleted: BTreeSet<(Kind, Uuid)>,
    /// For a deleted entity, the referrers that its deletion does not delete.
    restricting: BTreeMap<(Kind, Uuid), Vec<(Kind, Uuid)>>,
}

/// A kind, the name of one of its foreign keys, and the effect that a deletion of the key's target has.
type ReferringField = (Kind, &'static str, OnDelete);

impl Cascade {
    /// Returns the kind of an entity that refers to `id` and is not deleted. Such a reference prevents the deletion.
    pub(super) fn restricting_kind(&self, kind: Kind, id: Uuid) -> Option<Kind> {
        let referrers = self.restricting.get(&(kind, id))?;
        referrers.iter().find(|&referrer| !self.deleted.contains(referrer)).map(|(kind, _)| *kind)
    }
}

impl Draft<'_> {
    /// Visits each deleted entity once, so cyclic references end.
    pub(super) fn cascade(&self, kind: Kind, id: Uuid) -> Cascade {
        let mut cascade = Cascade { deleted: BTreeSet::from([(kind, id)]), restricting: BTreeMap::new() };
        let mut fields_by_kind = BTreeMap::new();
        let mut unvisited = vec![(kind, id)];
        while let Some((kind, id)) = unvisited.pop() {
            let fields = fields_by_kind.entry(kind).or_insert_with(|| self.referring_fields(kind));
            for (child_kind, child, on_delete) in self.referrers_by(fields, kind, id) {
                // An expired entity does not prevent the deletion; it is deleted too.
                let is_deleted = on_delete == OnDelete::Cascade || self.get(child_kind, child).is_none();
                if !is_deleted {
                    cascade.restricting.entry((kind, id)).or_default().push((child_kind, child));
                } else if cascade.deleted.insert((child_kind, child)) {
                    unvisited.push((child_kind, child));
                }
            }
        }
        cascade
    }

    /// Returns the entities that refer to `id`, with the effect that its deletion has on them.
    pub(crate) fn referrers(&self, kind: Kind, id: Uuid) -> Vec<(Kind, Uuid, OnDelete)> {
        self.referrers_by(&self.referring_fields(kind), kind, id)
    }

    /// Records the lookup also without `fields`, because another catalog may have entities of further kinds.
    fn referrers_by(&self, fields: &[ReferringField], kind: Kind, id: Uuid) -> Vec<(Kind, Uuid, OnDelete)> {
        self.record(kind, |kind| Lookup::Referrers(kind, id));
        let mut referrers = Vec::new();
        for &(child, field, on_delete) in fields {
            referrers.extend(self.child_ids(child, field, id).into_iter().map(|id| (child, id, on_delete)));
        }
        referrers
    }

    /// Returns the foreign keys that refer to a kind, of all kinds that have had entities, sorted by kind.
    fn referring_fields(&self, parent: Kind) -> Vec<ReferringField> {
        let new_tables = self.written.tables.values().filter(|table| self.catalog.table(table.kind).is_none());
        let mut fields = Vec::new();
        for child in self.catalog.tables.values().chain(new_tables).map(|table| table.kind) {
            for field in child.fields {
                if let FieldType::Foreign { kind, on_delete } = field.field_type
                    && kind == parent.name
                {
                    fields.push((child, field.name, on_delete));
                }
            }
        }
        fields.sort_by_key(|(child, ..)| *child);
        fields
    }
}
