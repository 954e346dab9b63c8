//! Which entities are in the scope of a token.
//!
//! An entity needs all tags of the scope, and its owners must be in the scope, too: the entities with which it is deleted.
//! A part of another entity, such as a credential or a target, may have no tags at all instead; the name of a key does
//! not count. A scope without tags has only its routes, the services that have some of these and no other, and the
//! plugins of both. A service without routes belongs to the scope that has last written it or its routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::references;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::declare::{Field, FieldType, OnDelete};
use tidegate_entity::history::last_writer::{self, LastWriter};
use tidegate_entity::kinds::setting_tags::KEY_NAME;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::area::{RouteArea, has_host, strings};
use crate::token::{NamedToken, TokenScope};

/// States of entities that take the place of those in a draft. `None`: the entity does not exist.
pub type EntityStates = BTreeMap<(Kind, Uuid), Option<Arc<Entity>>>;

/// A scope, and the entities that it is applied to.
#[derive(Clone, Copy)]
pub struct ScopeView<'a> {
    pub scope: &'a TokenScope,
    pub draft: &'a Draft<'a>,
    /// For a view of another time than that of the draft.
    pub states: Option<&'a EntityStates>,
}

/// Why an entity is outside a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outside {
    Tags,
    /// The scope has no tags, and no routes lead to the entity alone.
    Unrelated,
    /// The entity in this field is outside.
    Reference(&'static str),
    /// It blocks a user or addresses, on the routes of all scopes.
    SharedBlock,
    Hosts,
    Paths,
    /// The route has an expression, or is for streams.
    Matchers,
}

impl ScopeView<'_> {
    pub fn contains(&self, entity: &Entity) -> bool {
        self.check(entity).is_ok()
    }

    pub(crate) fn contains_id(&self, kind: Kind, id: Uuid) -> bool {
        let replaced = self.states.and_then(|states| states.get(&(kind, id)).cloned());
        replaced.unwrap_or_else(|| self.draft.get(kind, id)).is_some_and(|entity| self.contains(&entity))
    }

    pub(crate) fn check(&self, entity: &Entity) -> Result<(), Outside> {
        let kind = entity.kind();
        let members = entity.indexed_members();
        let has_tag = |tag: &String| strings(&members, "tags").any(|own| own == tag);
        let is_name = |tag: &str| kind.has_hashable_key() && KEY_NAME.value_of(tag).is_some();
        let follows_owner = is_part(kind) && strings(&members, "tags").all(is_name);
        if !follows_owner && !self.scope.tags.iter().all(has_tag) {
            return Err(Outside::Tags);
        }
        let owners = owners(kind, &members);
        if kind == Kind::BLOCKS && owners.is_empty() {
            return Err(Outside::SharedBlock);
        }
        if self.scope.tags.is_empty() && !self.belongs_to_routes(entity, !owners.is_empty()) {
            return Err(Outside::Unrelated);
        }
        if let Some((field, ..)) = owners.into_iter().find(|(_, kind, id)| !self.contains_id(*kind, *id)) {
            return Err(Outside::Reference(field));
        }
        let TokenScope { hosts, paths, .. } = self.scope;
        if kind == Kind::ROUTES && !(hosts.is_empty() && paths.is_empty()) {
            let area = RouteArea::of(&entity.doc()).ok_or(Outside::Matchers)?;
            area.is_within_hosts(self.scope).then_some(()).ok_or(Outside::Hosts)?;
            area.is_within_paths(self.scope).then_some(()).ok_or(Outside::Paths)?;
        }
        let is_granted = || value_at(&members, "name").as_str().is_some_and(|name| has_host(self.scope, name));
        if kind == Kind::SNIS && !hosts.is_empty() && !is_granted() { Err(Outside::Hosts) } else { Ok(()) }
    }

    fn belongs_to_routes(&self, entity: &Entity, has_owner: bool) -> bool {
        match entity.kind() {
            kind if kind == Kind::SERVICES => {
                let routes = self.routes_of(entity.id());
                if routes.is_empty() {
                    self.was_last_writer(entity.id())
                } else {
                    routes.iter().all(|route| self.contains(route))
                }
            }
            kind => kind == Kind::ROUTES || (kind == Kind::PLUGINS && has_owner),
        }
    }

    fn was_last_writer(&self, service: Uuid) -> bool {
        match last_writer::of_service(self.draft, service) {
            LastWriter::Draft => true,
            LastWriter::Unknown => false,
            LastWriter::Actor(name) => {
                let token =
                    self.draft.by_key(Kind::ADMIN_TOKENS, "name", &name).and_then(|it| NamedToken::of(&it).ok());
                token.is_some_and(|token| token.scope.as_ref() == Some(self.scope))
            }
        }
    }

    /// Returns the routes of a service, or else those that the transaction has taken from it. So one batch can delete
    /// the last route and then the service.
    fn routes_of(&self, service: Uuid) -> Vec<Arc<Entity>> {
        let routes = self.draft.children(Kind::ROUTES, "service", service);
        if !routes.is_empty() {
            return routes;
        }
        let edits = self.draft.edits().into_iter().filter(|edit| edit.kind == Kind::ROUTES);
        edits.filter_map(|edit| edit.before).filter(|route| service_of(route) == Some(service)).collect()
    }
}

impl Outside {
    /// Returns the reason and the way out, for an entity that the caller has sent.
    pub fn explain(self, scope: &TokenScope) -> String {
        match self {
            Self::Tags => format!("it lacks a tag of the scope: give it the tags {}", scope.tags.join(", ")),
            Self::Unrelated => {
                "a scope without tags has only routes, their services and their plugins: use a token with tags"
                    .to_owned()
            }
            Self::Reference(field) => format!("its {field} is outside the scope: name one that is in it"),
            Self::SharedBlock => {
                "it applies to all routes: block a consumer of the scope, or use a token without a scope".to_owned()
            }
            Self::Hosts => format!("it needs host names, and all must be within {}", scope.hosts.join(", ")),
            Self::Paths => format!(
                "it needs paths, and each must be one of {} or continue one with a slash; a regex must begin with \
                 such a text in all its alternatives",
                scope.paths.join(", ")
            ),
            Self::Matchers => "a route with an expression or for streams needs a token without a scope".to_owned(),
        }
    }
}

/// Whether an entity of this kind cannot exist without an owner, or like a block is in no scope without one.
pub fn is_part(kind: Kind) -> bool {
    kind == Kind::BLOCKS || kind.fields.iter().any(|field| field.required && is_owner(field))
}

/// Returns the field, the kind and the id of each entity with which this one is deleted.
pub fn owners(kind: Kind, doc: &Doc) -> Vec<(&'static str, Kind, Uuid)> {
    let mut owners = references(kind, doc);
    owners.retain(|(field, ..)| kind.field(field).is_some_and(is_owner));
    owners
}

pub fn service_of(route: &Entity) -> Option<Uuid> {
    value_at(&route.members(&["service"]), "service.id").as_str()?.parse().ok()
}

fn is_owner(field: &Field) -> bool {
    matches!(field.field_type, FieldType::Foreign { on_delete: OnDelete::Cascade, .. })
}
