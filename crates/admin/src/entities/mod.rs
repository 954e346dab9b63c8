//! The CRUD endpoints of all entity kinds.
//!
//! One generic implementation serves every kind, based on the kind's declaration. Reads are answered from the catalog
//! in memory. Writes are in `planned_write`; each request that writes is one transaction of the store.
//!
//! With a handler per kind, kinds would respond differently in details.

pub(crate) mod address;
pub(crate) mod conditional;
pub(crate) mod linked;
pub(crate) mod list;
pub(crate) mod pending_review;
pub(crate) mod planned_write;
mod staged;
pub(crate) mod visibility;
pub(crate) mod writer;

use std::cmp::Ordering;
use std::sync::Arc;

use http::{Method, StatusCode};
use serde_json::Value;
use tidegate_access::secrets;
use tidegate_admin_http::body::ParsedBody;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_base::clock::unix_s;
use tidegate_base::order::Order;
use tidegate_core::traffic::key_uses::KEY_USES;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::{CatalogPage, ListFilter};
use tidegate_entity::declare::Nesting;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::credentials::keyauth_credential::{HASH_KEY, LAST_USED_AT, NAME, is_hashed};
use tidegate_entity::stored::api_key::name_of;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::child_list;
use tidegate_entity::write::present;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::caller::Caller;
use crate::entities::address::{EntityAddress, addressing_list};
use crate::entities::list::{NextPage, PageRequest};
use crate::entities::writer::{ChildInPath, DraftWriter, ParentInPath};
use crate::handles::AdminHandles;
use crate::paths::NestedCollection;

/// Implements the endpoints for entities. Created for each request.
#[derive(Clone, Copy)]
pub(crate) struct EntityApi<'a> {
    /// The catalog of all entities, with the store behind it.
    pub ledger: &'a Ledger,
    /// The configuration that the proxy uses. Writes wait until it contains their changes.
    pub live: &'a LiveSnapshot,
    pub plugins: &'a Plugins,
    pub caller: &'a Caller,
    /// Unix time in seconds at which the request arrived.
    pub now_s: i64,
}

/// Entities in the order of a list, and the link to the next page.
pub(crate) type EntityPage = (Vec<Arc<Entity>>, Option<NextPage>);

/// A request to the Admin API after its query string and body were parsed.
pub(crate) struct AdminRequest<'a> {
    /// One of GET, POST, PUT, PATCH and DELETE, and supported by the endpoint.
    pub method: Method,
    pub path: &'a str,
    pub query: QueryArguments,
    pub body: ParsedBody,
}

impl<'a> EntityApi<'a> {
    /// Returns the implementation for a caller, with the current time.
    pub(crate) fn of(handles: &'a AdminHandles, caller: &'a Caller) -> Self {
        Self { ledger: &handles.ledger, live: &handles.live, plugins: &handles.plugins, caller, now_s: unix_s() }
    }

    /// GET of `/services`.
    pub(crate) fn collection(&self, kind: Kind, request: &AdminRequest<'_>) -> ReplyResult {
        match list::lookup(kind, &request.query) {
            Some((field, "")) => Ok(reply::bad_request(&format!("{field} must be an unempty string"))),
            Some((field, value)) => Ok(self.list_by_key(kind, field, value)),
            None => self.list(kind, request),
        }
    }

    /// GET of `/services/{service}`.
    pub(crate) fn single(&self, kind: Kind, key: &str) -> ReplyResult {
        let address = EntityAddress::parse(kind, key)?;
        match (self.find(kind, &address), &address) {
            (Some(entity), _) => Ok(reply::ok(&self.show(&entity))),
            (None, EntityAddress::Listed { list, .. }) => {
                Ok(reply::message(StatusCode::NOT_FOUND, list.not_found.unwrap_or_default()))
            }
            // For kinds with such a list, such as certificates: as in Kong, GET reports the same error as PATCH.
            (None, _) if addressing_list(kind).is_some() => Err(Rejection::NotFound { key: address.doc() }),
            (None, _) => Ok(reply::not_found()),
        }
    }

    /// GET of `/services/{service}/routes`.
    pub(crate) fn children(&self, nested: &NestedCollection<'_>, request: &AdminRequest<'_>) -> ReplyResult {
        let parent_in_path = ParentInPath::parse(nested)?;
        let kind = nested.child;
        match kind.nesting {
            Nesting::Ordinary => self.list_children(kind, &parent_in_path, request),
            Nesting::NewestFirst => {
                let page = self.newest_children(kind, &parent_in_path, request)?;
                Ok(page.map_or_else(reply::not_found, |(page, next)| reply::page(self.show_all(&page), next)))
            }
        }
    }

    /// GET of `/services/{service}/routes/{route}`.
    pub(crate) fn child(&self, nested: &NestedCollection<'_>, key: &str) -> ReplyResult {
        let (parent_in_path, address) = ParentInPath::parse_with_child(nested, key)?;
        Ok(self.show_found(|draft| parent_in_path.child(nested.child, &address, draft)))
    }

    /// GET of `/routes/{route}/service`: the entity that the foreign field `field` of a child refers to.
    pub(crate) fn parent(&self, child: Kind, key: &str, field: &'static str, kind: Kind) -> ReplyResult {
        let child_in_path = ChildInPath { kind: child, address: EntityAddress::parse(child, key)?, field };
        Ok(self.show_found(|draft| draft.get(kind, child_in_path.parent(draft)?)))
    }

    /// Lists the entities below a parent in order of id, even if the kind declares another order.
    pub(crate) fn children_by_id(&self, nested: &NestedCollection<'_>, request: &AdminRequest<'_>) -> ReplyResult {
        self.list_children(nested.child, &ParentInPath::parse(nested)?, request)
    }

    pub(crate) fn find(&self, kind: Kind, address: &EntityAddress) -> Option<Arc<Entity>> {
        self.seen(|draft| address.find(kind, draft))
    }

    /// Returns the entity that `find` returns, if the caller sees it.
    fn seen(&self, find: impl FnOnce(&Draft<'_>) -> Option<Arc<Entity>>) -> Option<Arc<Entity>> {
        self.read(|draft| find(draft).filter(|entity| self.caller.sees(entity, draft)))
    }

    /// Calls `read` with the catalog, as it would be with the caller's rollout.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        let states = self.caller.rollout.as_ref().map_or(&[][..], |rollout| &rollout.states);
        self.ledger.read(|catalog| read(&Draft::following(catalog, states, self.now_s)))
    }

    /// Returns a page of the entities that the caller sees.
    pub(crate) fn page(
        &self,
        draft: &Draft<'_>,
        kind: Kind,
        filter: &ListFilter,
        after: Option<Uuid>,
        size: usize,
    ) -> CatalogPage {
        visibility::page(self.caller, draft, kind, filter, after, size)
    }

    pub(crate) fn writer(&self, kind: Kind) -> DraftWriter<'a> {
        DraftWriter { kind, plugins: self.plugins, now_s: self.now_s, writable: self.ledger.store().writable() }
    }

    /// Responds with the entity that `find` returns, or with status 404.
    pub(crate) fn show_found(&self, find: impl FnOnce(&Draft<'_>) -> Option<Arc<Entity>>) -> Reply {
        self.seen(find).map_or_else(reply::not_found, |entity| reply::ok(&self.show(&entity)))
    }

    fn list(&self, kind: Kind, request: &AdminRequest<'_>) -> ReplyResult {
        let page_request = PageRequest::parse(kind, &request.query)?;
        let filter = ListFilter { parent: None, tags: page_request.tags.clone() };
        let page = self.read(|draft| self.page(draft, kind, &filter, page_request.after, page_request.size));
        Ok(reply::page(self.show_all(&page.entities), page_request.next(request.path, page.next)))
    }

    /// Responds with the entities below a parent. As in Kong, the tag filter is validated but not applied.
    fn list_children(&self, kind: Kind, parent_in_path: &ParentInPath, request: &AdminRequest<'_>) -> ReplyResult {
        let page_request = PageRequest::parse(kind, &request.query)?;
        let found = self.read(|draft| {
            let parent = parent_in_path.find(draft)?;
            let filter = ListFilter { parent: Some((parent_in_path.field, parent)), tags: None };
            Some(self.page(draft, kind, &filter, page_request.after, page_request.size))
        });
        let Some(page) = found else { return Ok(reply::not_found()) };
        Ok(reply::page(self.show_all(&page.entities), list::next_of_children(request.path, page.next)))
    }

    /// Returns a page of the entities below a parent, newest first, and the link to the next page. As in Kong, the
    /// offset of these lists is a number. `Ok(None)`: there is no such parent.
    pub(crate) fn newest_children(
        &self,
        kind: Kind,
        parent_in_path: &ParentInPath,
        request: &AdminRequest<'_>,
    ) -> Result<Option<EntityPage>, Rejection> {
        let (size, first) = list::numbered_page(kind, &request.query)?;
        let children = self.read(|draft| {
            let mut children = Draft::children(draft, kind, parent_in_path.field, parent_in_path.find(draft)?);
            children.retain(|child| self.caller.sees(child, draft));
            Some(children)
        });
        let Some(children) = children else { return Ok(None) };
        let created_at = |entity: &Arc<Entity>| entity.doc().get("created_at").and_then(Value::as_f64);
        let mut children: Vec<_> = children.into_iter().map(|entity| (created_at(&entity), entity)).collect();
        children.order_by(|(time, _), (other, _)| other.partial_cmp(time).unwrap_or(Ordering::Equal));
        let has_more = children.len() > first.saturating_add(size);
        let page = children.into_iter().skip(first).take(size).map(|(_, entity)| entity).collect();
        Ok(Some((page, has_more.then(|| list::next_numbered_page(request.path, first + size)))))
    }

    /// Responds with a page that has the entity with this unique key, or no entity.
    fn list_by_key(&self, kind: Kind, field: &str, value: &str) -> Reply {
        let found = self.seen(|draft| draft.by_key(kind, field, value));
        reply::page(found.iter().map(|entity| self.show(entity)).collect(), None)
    }

    fn show_all(&self, entities: &[Arc<Entity>]) -> Vec<Value> {
        if entities.first().is_some_and(|first| !first.kind().child_lists.is_empty()) {
            return self.read(|draft| entities.iter().map(|entity| self.show_in(entity, draft)).collect());
        }
        entities.iter().map(|entity| self.show(entity)).collect()
    }

    /// Converts an entity to JSON, with its current child entities.
    pub(crate) fn show(&self, entity: &Entity) -> Value {
        match entity.kind().declaration().child_lists {
            [] => self.present(entity, entity.doc()),
            _ => self.read(|draft| self.show_in(entity, draft)),
        }
    }

    /// Converts an entity to JSON, with the child entities in `draft`.
    pub(crate) fn show_in(&self, entity: &Entity, draft: &Draft<'_>) -> Value {
        let mut doc = entity.doc();
        child_list::show(entity.kind(), &mut doc, draft);
        self.present(entity, doc)
    }

    fn present(&self, entity: &Entity, doc: Doc) -> Value {
        let mut doc = present(entity.kind(), doc, self.plugins, self.now_s);
        if entity.kind().has_hashable_key() {
            doc.extend(name_of(entity).map(|name| (NAME.to_owned(), name.into())));
            doc.insert(HASH_KEY.to_owned(), is_hashed(&doc).into());
            doc.insert(LAST_USED_AT.to_owned(), KEY_USES.last_use_s(entity.id()).into());
        }
        if !self.caller.sees_secrets(entity.kind()) {
            doc = secrets::masked(entity.kind(), doc, self.plugins);
        }
        doc.into()
    }
}
