//! Lists of the entities of a draft, in pages like those of a catalog. They are no lookups.

use tidegate_base::order::Order;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::{CatalogPage, ListFilter};
use crate::kind::Kind;

impl Draft<'_> {
    /// As `Catalog::page`, with the changes of the draft.
    pub fn page(&self, kind: Kind, filter: &ListFilter, after: Option<Uuid>, size: usize) -> CatalogPage {
        let CatalogPage { mut entities, next } = self.catalog.page(kind, filter, after, size + self.hidden.len());
        let written = self.written.page(kind, filter, after, size);
        entities.retain(|entity| !self.hidden.contains(&(kind, entity.id())));
        entities.extend(written.entities);
        entities.order_by_key(|entity| entity.id());
        let has_more = entities.len() > size || next.is_some() || written.next.is_some();
        entities.truncate(size);
        CatalogPage { next: entities.last().map(|last| last.id()).filter(|_| has_more), entities }
    }

    /// As `Catalog::tagged`, with the changes of the draft.
    pub fn tagged(
        &self,
        tag: Option<&str>,
        after: Option<(&str, Kind, Uuid)>,
        size: usize,
    ) -> Vec<(String, Kind, Uuid)> {
        let mut rows = self.written.tagged(tag, after, size);
        let end = rows.len() + size;
        let mut last = after.map(|(tag, kind, id)| (tag.to_owned(), kind, id));
        while rows.len() < end {
            let part = self.catalog.tagged(tag, last.as_ref().map(|(tag, kind, id)| (tag.as_str(), *kind, *id)), size);
            let Some(next) = part.last().cloned() else { break };
            rows.extend(part.into_iter().filter(|(_, kind, id)| !self.hidden.contains(&(*kind, *id))));
            last = Some(next);
        }
        rows.order_by(Ord::cmp);
        rows.truncate(size);
        rows
    }
}
