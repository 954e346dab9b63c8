//! Conditional requests (RFC 9110): `ETag`, `If-Match` and `If-None-Match`.
//!
//! A client reads an entity with its `ETag`, changes it, and sends the tag back in `If-Match`. The write is refused if
//! the entity was changed in the meantime. The condition is checked within the transaction of the write.
//!
//! The tag of an entity is a hash of its document, so equal entities have equal tags on all nodes. The tag of a
//! collection is a hash of all entities of the kind, including expired ones that are not deleted yet. So the tag of a
//! nested collection also changes if an entity of another parent changes.

use std::sync::Arc;

use http::header::{ETAG, HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH};
use http::{Method, StatusCode};
use tidegate_access::token::Role;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::{Entity, Kind};

use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::entities::linked;
use crate::entities::writer::{ChildInPath, ParentInPath};
use crate::paths::AdminEndpoint;

/// The conditions in the headers of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestConditions {
    if_match: Option<TagList>,
    if_none_match: Option<TagList>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum TagList {
    /// `*`: any state of an existing entity.
    Any,
    Tags(Vec<String>),
}

impl RequestConditions {
    pub(crate) fn parse(headers: &HeaderMap) -> Self {
        let list = |name: HeaderName| {
            let values: Vec<&str> = headers.get_all(name).iter().map(|value| value.to_str().unwrap_or("")).collect();
            (!values.is_empty()).then(|| TagList::parse(&values.join(",")))
        };
        Self { if_match: list(IF_MATCH), if_none_match: list(IF_NONE_MATCH) }
    }

    /// Returns the condition `If-Match: tag`, for a write that is part of a batch.
    pub(crate) fn if_match(tag: &str) -> Self {
        Self { if_match: Some(TagList::parse(tag)), if_none_match: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the refusal if a condition is not met in the state of `draft`, otherwise `None`.
    pub(crate) fn check(&self, method: &Method, endpoint: &AdminEndpoint<'_>, draft: &Draft<'_>) -> Option<Reply> {
        if self.is_empty() {
            return None;
        }
        self.refusal(method, current_tag(endpoint, draft).as_deref())
    }

    /// Returns the refusal if a condition is not met, otherwise `None`. `tag` is the current tag of the entity or
    /// collection in the path, `None` if it does not exist.
    fn refusal(&self, method: &Method, tag: Option<&str>) -> Option<Reply> {
        if self.if_match.as_ref().is_some_and(|list| !list.contains(tag, false)) {
            let text = "the condition in If-Match does not apply: this has been changed or deleted: read it again";
            return Some(reply::message(StatusCode::PRECONDITION_FAILED, text));
        }
        if self.if_none_match.as_ref().is_some_and(|list| list.contains(tag, true)) {
            if *method == Method::GET {
                return Some(with_tag(reply::empty(StatusCode::NOT_MODIFIED), tag.unwrap_or_default()));
            }
            let text = "the condition in If-None-Match does not apply: this exists already";
            return Some(reply::message(StatusCode::PRECONDITION_FAILED, text));
        }
        None
    }
}

impl TagList {
    fn parse(text: &str) -> Self {
        match text.trim() {
            "*" => Self::Any,
            list => Self::Tags(list.split(',').map(|tag| tag.trim().to_owned()).collect()),
        }
    }

    /// Whether the list contains `tag`; false if `tag` is `None`. With `accepts_weak`, as for `If-None-Match`, `W/"x"`
    /// also matches `"x"`. Proxies that compress responses add this prefix.
    fn contains(&self, tag: Option<&str>, accepts_weak: bool) -> bool {
        let Some(tag) = tag else { return false };
        let is_equal = |other: &String| other == tag || (accepts_weak && other.strip_prefix("W/") == Some(tag));
        match self {
            Self::Any => true,
            Self::Tags(tags) => tags.iter().any(is_equal),
        }
    }
}

/// Whether reads have a tag. It is a fast hash, so it would help to guess a weak secret, and that of a collection would show
/// changes outside a scope.
pub(crate) fn is_offered(caller: &Caller, endpoint: &AdminEndpoint<'_>) -> bool {
    let is_list = matches!(endpoint, AdminEndpoint::Collection(_) | AdminEndpoint::Children(_));
    caller.identity.role() != Role::Read && !(is_list && caller.identity.scope().is_some())
}

/// Returns the tag of the entity or collection that an endpoint shows, in the state of `draft`. `None` if the entity
/// does not exist, or if the endpoint shows something else.
pub(crate) fn current_tag(endpoint: &AdminEndpoint<'_>, draft: &Draft<'_>) -> Option<String> {
    let of = |entity: Option<Arc<Entity>>| entity.map(|entity| entity_tag(&entity, draft));
    match endpoint {
        AdminEndpoint::Collection(kind) => Some(collection_tag(*kind, draft)),
        AdminEndpoint::Single(kind, key) => of(EntityAddress::parse(*kind, key).ok()?.find(*kind, draft)),
        AdminEndpoint::Children(nested) => {
            ParentInPath::parse(nested).ok()?.find(draft)?;
            Some(collection_tag(nested.child, draft))
        }
        AdminEndpoint::Child(nested, key) => {
            let (parent, address) = ParentInPath::parse_with_child(nested, key).ok()?;
            of(parent.child(nested.child, &address, draft))
        }
        AdminEndpoint::Parent { child, key, field, parent } => {
            let address = EntityAddress::parse(*child, key).ok()?;
            let parent_id = ChildInPath { kind: *child, address, field }.parent(draft)?;
            of(draft.get(*parent, parent_id))
        }
        AdminEndpoint::Extra(..) => of(tagged_by_extra(endpoint, draft)),
    }
}

/// Returns the entity whose tag an additional endpoint of a kind has.
pub(crate) fn tagged_by_extra(endpoint: &AdminEndpoint<'_>, draft: &Draft<'_>) -> Option<Arc<Entity>> {
    let AdminEndpoint::Extra(declared, keys) = endpoint else { return None };
    let kind = Kind::named(declared.tag_of?)?;
    EntityAddress::parse(kind, keys.first()?).ok()?.find(kind, draft)
}

/// Returns the tag of an entity. It also covers the entities that responses show with it, such as the server names of a
/// certificate and the consumers of a group.
pub(crate) fn entity_tag(entity: &Entity, draft: &Draft<'_>) -> String {
    let lists = entity.kind().declaration().child_lists.iter();
    let children = lists.flat_map(|list| draft.children(Kind::of(list.child), list.parent, entity.id()));
    let sum = entity.digest().wrapping_add(linked::digest(entity, draft));
    quoted(children.fold(sum, |sum, child| sum.wrapping_add(child.digest())))
}

fn collection_tag(kind: Kind, draft: &Draft<'_>) -> String {
    let listed = kind.declaration().child_lists.iter().map(|list| Kind::of(list.child));
    quoted(listed.fold(draft.digest(kind), |sum, child| sum.wrapping_add(draft.digest(child))))
}

fn quoted(digest: u128) -> String {
    format!("\"{digest:032x}\"")
}

/// Adds the header `ETag`.
pub(crate) fn with_tag(mut reply: Reply, tag: &str) -> Reply {
    if let Ok(value) = utf8_value(tag) {
        reply.headers_mut().insert(ETAG, value);
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: HeaderName, value: &'static str, method: Method, tag: Option<&str>, expected: Option<u16>) {
        let conditions = RequestConditions::parse(&HeaderMap::from_iter([(name, utf8_value(value).unwrap())]));
        let status = conditions.refusal(&method, tag).map(|reply| reply.status().as_u16());
        assert_eq!(status, expected, "{value} {method} {tag:?}");
    }

    #[test]
    fn if_match_requires_the_current_tag() {
        for (value, tag, expected) in [
            ("\"a\"", Some("\"a\""), None),
            ("\"b\", \"a\"", Some("\"a\""), None),
            ("\"b\"", Some("\"a\""), Some(412)),
            ("W/\"a\"", Some("\"a\""), Some(412)),
            ("\"a\"", None, Some(412)),
            ("*", Some("\"a\""), None),
            ("*", None, Some(412)),
        ] {
            check(IF_MATCH, value, Method::PUT, tag, expected);
        }
    }

    #[test]
    fn if_none_match_refuses_the_current_tag() {
        for (value, tag, of_read, of_write) in [
            ("\"a\"", Some("\"a\""), Some(304), Some(412)),
            ("W/\"a\"", Some("\"a\""), Some(304), Some(412)),
            ("\"b\"", Some("\"a\""), None, None),
            ("*", Some("\"a\""), Some(304), Some(412)),
            ("*", None, None, None),
        ] {
            check(IF_NONE_MATCH, value, Method::GET, tag, of_read);
            check(IF_NONE_MATCH, value, Method::PUT, tag, of_write);
        }
    }
}
