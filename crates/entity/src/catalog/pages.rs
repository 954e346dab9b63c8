//! Lists of the entities of a draft, in pages like those of a catalog. They are no lookups.

use tidegate_base::order::Order;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::catalog::{CatalogPage, ListFilter};
use crate::kind::Kind;
use crate::stored::checked::expired;

impl Catalog {
    /// As `page`, without the entities that have expired at this Unix time. Only the last page is short.
    pub fn unexpired_page(
        &self,
        kind: Kind,
        filter: &ListFilter,
        mut after: Option<Uuid>,
        size: usize,
        now_s: i64,
    ) -> CatalogPage {
        if !kind.ttl {
            return self.page(kind, filter, after, size);
        }

        let mut entities = Vec::new();
        loop {
            let scanned = self.page(kind, filter, after, size + 1);
            entities.extend(scanned.entities.into_iter().filter(|entity| !expired(kind, &entity.doc(), now_s)));
            after = scanned.next;
            if entities.len() > size || after.is_none() {
                break;
            }
        }
        let has_more = entities.len() > size;
        entities.truncate(size);
        CatalogPage { next: entities.last().map(|last| last.id()).filter(|_| has_more), entities }
    }
}

impl Draft<'_> {
    /// As `Catalog::unexpired_page`, with the changes of the draft.
    pub fn page(&self, kind: Kind, filter: &ListFilter, after: Option<Uuid>, size: usize) -> CatalogPage {
        let CatalogPage { mut entities, next } =
            self.catalog.unexpired_page(kind, filter, after, size + self.hidden.len(), self.beginning().1);
        let written = self.written.unexpired_page(kind, filter, after, size, self.beginning().1);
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use tidegate_proto::Revision;

    use super::*;
    use crate::stored::Entity;

    #[test]
    fn expired_entities_take_no_place_on_a_page() {
        let key = |number: u128| {
            let expires_at = if [13, 14, 20].contains(&number) { 200 } else { 50 };
            let doc = json!({"id": Uuid::from_u128(number), "key": number.to_string(), "expires_at": expires_at});
            Arc::new(Entity::from_doc(Kind::KEYAUTH_CREDENTIALS, doc.as_object().unwrap()).unwrap())
        };
        let catalog = Catalog::of(Vec::from_iter((1..30).map(key)), Revision::default());
        let page = |after| {
            let page = Draft::new(&catalog, 100).page(Kind::KEYAUTH_CREDENTIALS, &ListFilter::default(), after, 2);
            (Vec::from_iter(page.entities.iter().map(|entity| entity.id().as_u128())), page.next)
        };
        assert_eq!(page(None), (vec![13, 14], Some(Uuid::from_u128(14))));
        assert_eq!(page(Some(Uuid::from_u128(14))), (vec![20], None));
    }
}
