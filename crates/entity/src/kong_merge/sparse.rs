//! A merge whose memory follows the differences between the gateways, not the number of their entities.
//!
//! Nearly all entities are equal in Kong, in tidegate and in their base. Such an entity is one row that both catalogs
//! share, its base is only an id, and the merge does not visit it.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::declarative::kong_import::RefusedRow;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kong_merge::fields::FieldDigests;
use crate::kong_merge::{ConflictPolicy, ImportBase, ImportBases, KongMerge, KongMergeReport, is_watched};
use crate::stored::Entity;

/// All bases, relative to one state of Kong.
#[derive(Default)]
pub struct SparseBases {
    /// The bases that Kong's entities do not match, or whose entities Kong lacks.
    differing: ImportBases,
    /// The ids of the entities that match their bases, in ascending order.
    matching: BTreeMap<Kind, Vec<Uuid>>,
}

/// As `KongMerge`, with the same result. `bases` must be relative to `kong`.
pub struct SparseMerge<'a> {
    pub kong: &'a Catalog,
    pub refused: &'a [RefusedRow],
    pub bases: &'a SparseBases,
    pub plugins: &'a Plugins,
    pub policy: ConflictPolicy,
    /// Whether to merge as `KongMerge::run_without_watched` does.
    pub skips_watched: bool,
}

impl SparseBases {
    /// Adds a stored base. It takes little memory only if the ids of a kind arrive in ascending order.
    pub fn add(&mut self, kind: Kind, id: Uuid, base: ImportBase, kong: &Catalog) {
        let matching = self.matching.entry(kind).or_default();
        let digests = kong.get(kind, id).and_then(|entity| serde_json::to_string(&FieldDigests::of(entity)).ok());
        if digests.is_some() && digests == base.digests && matching.last().is_none_or(|last| *last < id) {
            matching.push(id);
        } else {
            self.differing.insert((kind, id), base);
        }
    }

    /// Whether no base was added.
    pub fn is_empty(&self) -> bool {
        self.matching.is_empty()
    }

    /// Returns the number of entities that Kong has created, changed or deleted since the last import.
    pub fn changes_in(&self, kong: &Catalog) -> usize {
        let matching: usize = self.matching.values().map(Vec::len).sum();
        let deleted = self.differing.keys().filter(|(kind, id)| kong.get(*kind, *id).is_none());
        kong.everything().count().saturating_sub(matching) + deleted.count()
    }

    fn matches(&self, kind: Kind, id: Uuid) -> bool {
        self.matching.get(&kind).is_some_and(|ids| ids.binary_search(&id).is_ok())
    }
}

impl SparseMerge<'_> {
    /// Writes Kong's changes to `draft`, which must have no edits yet. Returns the report, and the entities that are
    /// equal in both gateways but have no base (the state at the last import). The caller stores one for each of them.
    pub fn run(&self, draft: &mut Draft<'_>) -> (KongMergeReport, Vec<Arc<Entity>>) {
        let Self { kong, refused, plugins, policy, skips_watched, .. } = *self;
        let mut bases = self.bases.differing.clone();
        let mut created = Vec::new();
        let mut adopted = Vec::new();
        for entity in kong.everything() {
            let kind = entity.kind();
            let id = entity.id();
            if bases.contains_key(&(kind, id)) {
                continue;
            }

            // No lookup: a concurrent write to an entity that the merge leaves alone counts as a later one.
            let is_equal = draft.peek(kind, id) == Some(entity);
            if self.bases.matches(kind, id) {
                // A write of tidegate matters only if it is to be undone, or if it may have revoked a login.
                if !is_equal && (policy == ConflictPolicy::Replace || kind.is_credential()) {
                    bases.insert((kind, id), ImportBase::of(entity, kong));
                }
            } else if !is_equal {
                created.push(entity);
            } else if !(skips_watched && is_watched(kind)) {
                adopted.push(entity.clone());
            }
        }

        let merge = KongMerge { kong, refused, bases: &bases, plugins, policy };
        (merge.merge(draft, created.into_iter(), skips_watched), adopted)
    }
}

/// Returns the entity of `ours` that a merge cannot tell from this entity of Kong.
pub fn equal_in(ours: &Catalog, of_kong: &Entity) -> Option<Arc<Entity>> {
    let kind = of_kong.kind();
    let own = ours.get(kind, of_kong.id())?;
    // The rows of customers may differ in their timestamps, and by a hashed key.
    let is_equal = **own == *of_kong || (kind.stays_packed() && FieldDigests::of(own) == FieldDigests::of(of_kong));
    is_equal.then(|| own.clone())
}
