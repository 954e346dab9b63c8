//! `ConfigEntity`: an entity in a declarative configuration, with its position in the document.

use std::collections::HashMap;
use std::sync::LazyLock;

use uuid::Uuid;

use crate::declare::{Field, FieldType};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kinds::consumer_group_consumer::MEMBER_LISTS;

/// A step from a JSON value to a member or element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathStep {
    Member(&'static str),
    Index(usize),
}

/// An entity in a declarative configuration, without the nested entities and comments.
#[derive(Debug)]
pub(super) struct ConfigEntity {
    pub kind: Kind,
    /// Name of the list that contains the entity, and the entity's index in it. The list is a member of the enclosing
    /// entity or of the document.
    pub place: (&'static str, usize),
    /// The fields in the document as a JSON object; see `input`.
    pub fields: Box<str>,
    /// The value of the kind's endpoint key, such as the name.
    pub key: Option<Box<str>>,
    /// For a nested entity: the foreign key that refers to the enclosing entity, and the index of the enclosing entity
    /// in the list of all entities.
    pub parent: Option<(&'static str, usize)>,
    /// For an entity in the list of another one to which it has no foreign key: the `place` of that entity.
    pub listed_in: Option<Box<(&'static str, usize)>>,
    /// The `id` in the document, or a derived id (`ids::assign`).
    pub id: Uuid,
}

impl ConfigEntity {
    /// Creates an entity without key and id.
    pub(super) fn new(
        kind: Kind,
        place: (&'static str, usize),
        fields: Box<str>,
        parent: Option<(&'static str, usize)>,
    ) -> Self {
        Self { kind, place, fields, key: None, parent, listed_in: None, id: Uuid::nil() }
    }

    /// Returns the fields in the document.
    pub(super) fn input(&self) -> Doc {
        serde_json::from_str(&self.fields).unwrap_or_default()
    }

    /// Returns the position in the document. `entities` is the list of all entities.
    pub(super) fn path(&self, entities: &[ConfigEntity]) -> Vec<PathStep> {
        let enclosing = self.parent.and_then(|(_, at)| entities.get(at));
        let mut path = enclosing.map(|enclosing| enclosing.path(entities)).unwrap_or_default();
        for (list, index) in self.listed_in.as_deref().into_iter().chain([&self.place]) {
            path.extend([PathStep::Member(list), PathStep::Index(*index)]);
        }
        path
    }
}

/// Returns the kinds that can be nested in an entity of `kind`, with the foreign key that refers to this entity. A kind
/// is left out when `kind` has a field with the same name.
pub(super) fn nested_kinds(kind: Kind) -> &'static [(Kind, &'static str)] {
    static NESTED: LazyLock<HashMap<&'static str, Vec<(Kind, &'static str)>>> =
        LazyLock::new(|| Kind::all().iter().map(|kind| (kind.declaration().name, find_nested_kinds(*kind))).collect());
    NESTED.get(kind.name).map_or(&[], Vec::as_slice)
}

/// Returns the name of the list of `MEMBER_LISTS` that an entity of `kind` can have, and the kind that it lists.
pub(super) fn member_list(kind: Kind) -> Option<(&'static str, Kind)> {
    let (_, name, listed) = MEMBER_LISTS.into_iter().find(|(owner, ..)| *owner == kind.name)?;
    Some((name, Kind::named(listed)?))
}

fn find_nested_kinds(kind: Kind) -> Vec<(Kind, &'static str)> {
    let is_reference =
        |field: &&Field| matches!(field.field_type, FieldType::Foreign { kind: parent, .. } if parent == kind.name);
    let children = Kind::all().iter().copied().filter(|child| kind.field(child.name).is_none());
    children.filter_map(|child| Some((child, child.declaration().fields.iter().find(is_reference)?.name))).collect()
}
