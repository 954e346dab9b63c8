//! Identifies the entity that a path segment names: by id, or by the unique field that the kind declares for paths
//! (`endpoint_key`).
//!
//! As in Kong, a segment that is a UUID with hyphens is always an id, even if an entity has that text as its name. A
//! segment that violates the rules of the field is rejected without a lookup.

use std::sync::Arc;

use serde_json::Value;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::check;
use tidegate_entity::declare::{ChildList, Field};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::child_list;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

/// How a path segment identifies an entity.
#[derive(Clone, Debug)]
pub(crate) enum EntityAddress {
    Id(Uuid),
    Key {
        field: &'static str,
        value: String,
    },
    /// By a string in a list of the entity, such as one of the server names of a certificate.
    Listed {
        list: &'static ChildList,
        key: String,
    },
    /// By a field that is unique below one parent only, such as the group of an ACL.
    /// `ParentInPath::child` finds the entity.
    BelowParent {
        field: &'static str,
        value: String,
    },
}

impl EntityAddress {
    pub(crate) fn parse(kind: Kind, segment: &str) -> Result<Self, Rejection> {
        if let Some(id) = parse_hyphenated_uuid(segment) {
            return Ok(Self::Id(id));
        }
        if let Some(list) = addressing_list(kind) {
            let field = list.child.field(list.key).ok_or(Rejection::InvalidPrimaryKey)?;
            return Ok(Self::Listed { list, key: valid_key(field, segment)? });
        }
        let field = kind.endpoint_key.and_then(|name| kind.field(name)).ok_or(Rejection::InvalidPrimaryKey)?;
        Ok(Self::Key { field: field.name, value: valid_key(field, segment)? })
    }

    /// As `parse`, for an entity below its parent.
    pub(crate) fn parse_below_parent(kind: Kind, segment: &str) -> Result<Self, Rejection> {
        match kind.nested_key.and_then(|name| kind.declaration().field(name)) {
            Some(field) if parse_hyphenated_uuid(segment).is_none() => {
                Ok(Self::BelowParent { field: field.name, value: valid_key(field, segment)? })
            }
            _ => Self::parse(kind, segment),
        }
    }

    /// Returns the entity, or `None` if it does not exist. Always `None` for `BelowParent`.
    pub(crate) fn find(&self, kind: Kind, draft: &Draft<'_>) -> Option<Arc<Entity>> {
        match self {
            Self::Id(id) => draft.get(kind, *id),
            Self::Key { field, value } => draft.by_key(kind, field, value),
            Self::Listed { list, key } => draft.get(kind, child_list::find_parent(draft, list, key)?),
            Self::BelowParent { .. } => None,
        }
    }

    /// Returns the id or key as a document, for the error message if no entity is found.
    pub(crate) fn doc(&self) -> Doc {
        let (field, value) = match self {
            Self::Id(id) => ("id", id.to_string()),
            Self::Key { field, value } | Self::BelowParent { field, value } => (*field, value.clone()),
            Self::Listed { list, key } => (list.key, key.clone()),
        };
        Doc::from_iter([(field.to_owned(), Value::String(value))])
    }
}

/// Returns the declaration of the list whose strings identify entities of this kind in paths, such as `snis` of
/// certificates. `None` for most kinds.
pub(crate) fn addressing_list(kind: Kind) -> Option<&'static ChildList> {
    kind.declaration().child_lists.iter().find(|list| list.not_found.is_some())
}

/// Returns the text of a path segment if it is a valid value of `field`.
fn valid_key(field: &'static Field, segment: &str) -> Result<String, Rejection> {
    let valid = check::all(field, &segment.into());
    valid.map(|()| segment.to_owned()).map_err(|message| Rejection::InvalidKey { field: field.name, message })
}

fn parse_hyphenated_uuid(segment: &str) -> Option<Uuid> {
    if segment.len() == 36 { Uuid::try_parse(segment).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_in_any_letter_case_is_an_id() {
        let id = Uuid::from_u128(0xaaaa_aaaa_bbbb_4ccc_8ddd_0123_4567_89ab);
        let parse = |segment: &str| EntityAddress::parse(Kind::SERVICES, segment);
        for segment in ["AAAAAAAA-BBBB-4CCC-8DDD-0123456789AB", "aaaaaaaa-bbbb-4ccc-8ddd-0123456789ab"] {
            assert!(matches!(parse(segment), Ok(EntityAddress::Id(parsed)) if parsed == id));
        }
        let bare = "aaaaaaaabbbb4ccc8ddd0123456789ab";
        assert!(matches!(parse(bare), Ok(EntityAddress::Key { field: "name", value }) if value == bare));
    }

    #[test]
    fn key_that_violates_the_field_is_rejected() {
        let Err(Rejection::InvalidKey { field, .. }) = EntityAddress::parse(Kind::ROUTES, "foo bar") else {
            panic!("accepted")
        };
        assert_eq!(field, "name");
    }
}
