//! The keyword `discriminator`: a property whose value selects the schema of an object.

use std::collections::{BTreeMap, HashSet};

use serde_json::{Value, json};

use crate::api::references::{LocatedSchema, SchemaReferences, flaw};
use crate::json::JsonNode;

/// The keywords that list the schemas between which a discriminator selects.
pub(super) const ALTERNATIVES: [&str; 2] = ["oneOf", "anyOf"];

/// The schemas between which the discriminator of one schema, the *parent*, selects.
pub(super) struct SchemaFamily<'d> {
    property: &'d str,
    pub by_value: BTreeMap<&'d str, LocatedSchema<'d>>,
    /// The schema for other values, and for objects without the property.
    pub default: Option<LocatedSchema<'d>>,
    /// Whether other values are wrong. Without a `mapping`, frameworks often use other values than the schemas' names.
    pub is_closed: bool,
    /// The positions of those schemas, and of all that they include.
    members: HashSet<usize>,
}

impl<'d> SchemaFamily<'d> {
    pub(super) fn read(
        parent: LocatedSchema<'d>,
        discriminator: JsonNode<'d>,
        references: &SchemaReferences<'d>,
    ) -> Result<Self, String> {
        let property = discriminator.get("propertyName").and_then(JsonNode::as_str);
        let property = property.ok_or_else(|| flaw(discriminator, "it has no propertyName: add one"))?;
        let named = |name: JsonNode<'d>| match name.as_str().and_then(|name| references.component(name)) {
            Some(component) => Ok(component),
            None => references.resolve(parent, name),
        };

        let mut by_value = BTreeMap::new();
        for (value, name) in discriminator.get("mapping").into_iter().flat_map(JsonNode::members) {
            by_value.insert(value, named(name)?);
        }
        let mapped = HashSet::<usize>::from_iter(by_value.values().map(|schema| schema.node.position()));
        let mut is_closed = !mapped.is_empty();
        for (name, child) in children(parent, references)? {
            match name {
                _ if mapped.contains(&child.node.position()) => {}
                Some(name) => _ = by_value.entry(name).or_insert(child),
                None => is_closed = false,
            }
        }

        let default = discriminator.get("defaultMapping").map(named).transpose()?;
        let mut members = HashSet::new();
        for child in by_value.values().chain(&default) {
            members.extend(references.included(*child)?.iter().map(|schema| schema.node.position()));
        }
        Ok(Self { property, by_value, default, is_closed, members })
    }

    /// Whether a schema that includes the parent does so to inherit its properties, and not to select again.
    pub(super) fn inherits(&self, schema: JsonNode<'_>) -> bool {
        self.members.contains(&schema.position())
    }

    /// Returns a schema for the objects that have one of these values.
    pub(super) fn having<'v>(&self, values: impl IntoIterator<Item = &'v str>) -> Value {
        // The keys of a mapping are strings, even if the property is a number or a boolean.
        let meanings = |text: &str| {
            let other = text.parse().ok().filter(|other: &Value| other.is_number() || other.is_boolean());
            [Some(text.into()), other]
        };
        let values = Vec::from_iter(values.into_iter().flat_map(meanings).flatten());
        json!({ "type": "object", "required": [self.property], "properties": { self.property: { "enum": values } } })
    }
}

/// Returns the alternatives of a parent, or else the schemas that inherit from it, each with its name if it has one.
fn children<'d>(
    parent: LocatedSchema<'d>,
    references: &SchemaReferences<'d>,
) -> Result<Vec<(Option<&'d str>, LocatedSchema<'d>)>, String> {
    let mut children = Vec::new();
    for alternative in ALTERNATIVES.into_iter().flat_map(|keyword| parent.listed(keyword)) {
        let reference = alternative.node.get("$ref").and_then(JsonNode::as_str);
        let name = reference.and_then(|reference| reference.rsplit('/').next());
        children.push((name, references.target(alternative)?.unwrap_or(alternative)));
    }
    if !children.is_empty() {
        return Ok(children);
    }

    for (name, component) in references.components() {
        let may_inherit = component.node.get("allOf").is_some() || component.node.position() == parent.node.position();
        if may_inherit && references.included(component)?.iter().any(|it| it.node.position() == parent.node.position())
        {
            children.push((Some(name), component));
        }
    }
    Ok(children)
}
