//! The entities that have each tag.

use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::keys::tags;
use crate::catalog::shared_set::SharedSet;
use crate::kind::Kind;
use crate::stored::Entity;

/// A tag, and the kind and the id of an entity that has it.
pub(super) type TagEntry<'t> = (&'t str, Kind, Uuid);

/// The entries of one tag share its text.
#[derive(Clone, Debug, Default)]
pub(super) struct TagIndex(SharedSet<(Arc<str>, Kind, Uuid)>);

impl TagIndex {
    pub(super) fn insert(&mut self, entity: &Entity) {
        for tag in tags(entity) {
            let first = self.0.after(|(other, ..)| **other < *tag).next();
            let known = first.filter(|(other, ..)| **other == *tag).map(|(text, ..)| Arc::clone(text));
            self.0.insert(&(known.unwrap_or_else(|| tag.into()), entity.kind(), entity.id()));
        }
    }

    pub(super) fn remove(&mut self, entity: &Entity) {
        for tag in tags(entity) {
            self.0.remove(&(tag.into(), entity.kind(), entity.id()));
        }
    }

    pub(super) fn contains(&self, entry: TagEntry<'_>) -> bool {
        self.after(|other| other < entry).next() == Some(entry)
    }

    /// Returns the entries in ascending order, without the first ones, for which `is_skipped` holds.
    pub(super) fn after(&self, is_skipped: impl Fn(TagEntry<'_>) -> bool) -> impl Iterator<Item = TagEntry<'_>> {
        let entries = self.0.after(move |(tag, kind, id)| is_skipped((&**tag, *kind, *id)));
        entries.map(|(tag, kind, id)| (&**tag, *kind, *id))
    }

    /// Returns the least id from `least` on of the entities of a kind that have all these tags. The search skips the
    /// entities that lack the rarest tag, however many have the other tags.
    pub(super) fn first_with_all(&self, names: &[String], kind: Kind, mut least: Uuid) -> Option<Uuid> {
        let mut agreeing = 0;
        for name in names.iter().cycle() {
            let next = self.first_with(name, kind, least)?;
            agreeing = if next == least { agreeing + 1 } else { 1 };
            least = next;
            if agreeing == names.len() {
                return Some(least);
            }
        }
        None
    }

    /// Returns the least id from `least` on of the entities of a kind that have a tag.
    pub(super) fn first_with(&self, name: &str, kind: Kind, least: Uuid) -> Option<Uuid> {
        let (tag, of_kind, id) = self.after(|other| other < (name, kind, least)).next()?;
        (tag == name && of_kind == kind).then_some(id)
    }

    /// Frees the index in small steps.
    pub(super) fn release(self) {
        self.0.release();
    }
}
