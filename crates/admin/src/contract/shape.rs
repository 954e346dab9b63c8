//! The structure of a JSON value in a request or response.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use tidegate_entity::Kind;

/// The structure of a JSON value.
#[derive(Clone, Copy)]
pub(crate) enum JsonShape {
    Any,
    Text,
    Uuid,
    Integer,
    Number,
    Boolean,
    /// One of these strings.
    Word(&'static [&'static str]),
    Nullable(&'static JsonShape),
    Either(&'static [JsonShape]),
    List(&'static JsonShape),
    /// An object with arbitrary keys and these values.
    Map(&'static JsonShape),
    Object(&'static [JsonMember]),
    /// A page of a list with these elements.
    Page(&'static JsonShape),
    /// A shape with a name, which becomes the name of a type in generated clients.
    Named(&'static str, &'static JsonShape),
    /// The shape of a Rust type; see [`shape_of`].
    Derived(fn(&mut SchemaGenerator) -> Schema),
    Entity(Kind, EntityForm),
    EntityPage(Kind),
    /// An entity as responses show it, with additional members.
    EntityWith(Kind, &'static [JsonMember]),
}

/// The forms of an entity, which differ in defaults and in required members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntityForm {
    /// In a response: it has all fields.
    Shown,
    /// In a POST or PUT: absent fields get their defaults.
    Input,
    /// In a PATCH: absent fields keep their values.
    Patch,
}

/// A member of an object, or an argument in a query.
#[derive(Clone, Copy)]
pub(crate) struct JsonMember {
    pub name: &'static str,
    pub shape: JsonShape,
    /// One or two sentences. May be empty in the formats of Kong.
    pub text: &'static str,
    pub is_required: bool,
}

/// Returns the shape in which a type of `answers` is written.
pub(crate) const fn shape_of<T: JsonSchema>() -> JsonShape {
    JsonShape::Derived(SchemaGenerator::subschema_for::<T>)
}

/// Declares a member that is always present.
pub(crate) const fn member(name: &'static str, shape: JsonShape, text: &'static str) -> JsonMember {
    JsonMember { name, shape, text, is_required: true }
}

/// Declares a member that may be absent.
pub(crate) const fn optional(name: &'static str, shape: JsonShape, text: &'static str) -> JsonMember {
    JsonMember { name, shape, text, is_required: false }
}
