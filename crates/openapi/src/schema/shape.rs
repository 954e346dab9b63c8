//! The types that schemas expect. Parameters and form fields are text, so only its schema says whether `7` is a number.
//!
//! A shape ignores whether its alternatives are joined by "and" or by "or". It only proposes how to read a text, and
//! the validation decides.

use std::collections::HashMap;

use jsonschema::{JsonType, JsonTypeSet};
use serde_json::Value;
use smallvec::SmallVec;

use crate::schema::graph::{SchemaGraph, listed};
use crate::schema::work::charge;

/// Keywords from which the type follows if a schema states none.
const IMPLYING: [(&str, JsonType); 10] = [
    ("pattern", JsonType::String),
    ("minLength", JsonType::String),
    ("maxLength", JsonType::String),
    ("properties", JsonType::Object),
    ("items", JsonType::Array),
    ("minimum", JsonType::Number),
    ("maximum", JsonType::Number),
    ("exclusiveMinimum", JsonType::Number),
    ("exclusiveMaximum", JsonType::Number),
    ("multipleOf", JsonType::Number),
];

/// What one schema says. The numbers are positions in the list of all shapes.
pub(super) struct StoredShape {
    types: JsonTypeSet,
    is_file: bool,
    /// The schemas that describe the same value.
    also: Vec<usize>,
    items: Vec<usize>,
    /// Sorted by name.
    properties: Vec<(Box<str>, usize)>,
    other_properties: Vec<usize>,
}

/// What all schemas of one value say.
pub(crate) struct ValueShape<'s> {
    all: &'s [StoredShape],
    own: SmallVec<[usize; 4]>,
}

/// Returns the shapes of `roots`, in their order, followed by those to which they lead. The roots must differ.
pub(super) fn collect<'r>(graph: &SchemaGraph<'r>, roots: Vec<&'r Value>) -> Vec<StoredShape> {
    let mut positions: HashMap<*const Value, usize> = roots.iter().map(|root| *root as *const Value).zip(0..).collect();
    let mut schemas = roots;
    let mut shapes = Vec::new();
    while let Some(&schema) = schemas.get(shapes.len()) {
        let mut position = |schema: &'r Value| {
            *positions.entry(schema).or_insert_with(|| {
                schemas.push(schema);
                schemas.len() - 1
            })
        };
        let named = |keyword| schema.get(keyword).and_then(Value::as_object).into_iter().flatten();
        let mut properties = Vec::from_iter(named("properties").map(|(name, it)| (name.as_str().into(), position(it))));
        properties.sort_unstable();
        let others = named("patternProperties").map(|(_, it)| it).chain(schema.get("additionalProperties"));

        shapes.push(StoredShape {
            types: types(schema),
            is_file: schema["format"] == "binary" || schema.get("contentMediaType").is_some(),
            also: graph.describing(schema).map(&mut position).collect(),
            items: listed(schema, "items").iter().chain(listed(schema, "prefixItems")).map(&mut position).collect(),
            properties,
            other_properties: others.filter(|other| *other != false).map(&mut position).collect(),
        });
    }
    shapes
}

impl<'s> ValueShape<'s> {
    pub(super) fn new(all: &'s [StoredShape], roots: impl IntoIterator<Item = usize>) -> Self {
        let mut pending = SmallVec::<[usize; 4]>::from_iter(roots);
        let mut own = SmallVec::new();
        while let Some(position) = pending.pop() {
            charge(1 + own.len() / 16);
            if !own.contains(&position) {
                own.push(position);
                pending.extend_from_slice(&all[position].also);
            }
        }
        Self { all, own }
    }

    /// Returns the shape of a value without a schema.
    pub(crate) fn of_anything() -> Self {
        Self { all: &[], own: SmallVec::new() }
    }

    /// Whether a schema names this type.
    pub(crate) fn expects(&self, wanted: JsonType) -> bool {
        self.stored().any(|shape| shape.types.contains(wanted))
    }

    pub(crate) fn is_untyped(&self) -> bool {
        self.stored().all(|shape| shape.types.iter().next().is_none())
    }

    /// Whether the value is the content of a file, which may have any bytes.
    pub(crate) fn is_file(&self) -> bool {
        self.stored().any(|shape| shape.is_file)
    }

    pub(crate) fn items(&self) -> Self {
        Self::new(self.all, self.stored().flat_map(|shape| shape.items.iter().copied()))
    }

    pub(crate) fn member(&self, name: &str) -> Self {
        if self.declares(name) {
            return Self::new(self.all, self.stored().filter_map(|shape| shape.property(name)));
        }
        Self::new(self.all, self.stored().flat_map(|shape| shape.other_properties.iter().copied()))
    }

    pub(crate) fn declares(&self, name: &str) -> bool {
        self.stored().any(|shape| shape.property(name).is_some())
    }

    /// Whether the value is an object that is meant to have members of any name.
    pub(crate) fn is_map(&self) -> bool {
        self.stored().any(|it| !it.other_properties.is_empty()) || self.stored().all(|it| it.properties.is_empty())
    }

    fn stored(&self) -> impl Iterator<Item = &'s StoredShape> {
        charge(self.own.len());
        self.own.iter().map(|position| &self.all[*position])
    }
}

impl StoredShape {
    fn property(&self, name: &str) -> Option<usize> {
        let found = self.properties.binary_search_by(|(other, _)| (**other).cmp(name));
        Some(self.properties[found.ok()?].1)
    }
}

/// Returns the types that a schema names. `integer` counts as `number`.
fn types(schema: &Value) -> JsonTypeSet {
    let stated = listed(schema, "type").iter().filter_map(|name| name.as_str()?.parse().ok());
    let mut types = Vec::from_iter(stated);
    if types.is_empty() {
        types.extend(listed(schema, "enum").iter().chain(schema.get("const")).map(JsonType::from));
        types.extend(IMPLYING.iter().filter(|(keyword, _)| schema.get(keyword).is_some()).map(|(_, implied)| *implied));
    }
    let general = types.into_iter().map(|it| if it == JsonType::Integer { JsonType::Number } else { it });
    general.fold(JsonTypeSet::empty(), JsonTypeSet::insert)
}
