//! Follows the references between the schemas of a document.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::fmt::Display;

use crate::document::part::{OpenapiDocument, OpenapiVersion, error_at, missing_target, pointer_of};
use crate::json::JsonNode;

/// What a visit of a schema counts towards the bound on reading a document, in bytes.
const VISIT_BYTES: usize = 16;

pub(super) struct SchemaReferences<'d> {
    pub document: &'d OpenapiDocument<'d>,
    root: JsonNode<'d>,
    /// `components.schemas`.
    components: Option<JsonNode<'d>>,
    /// The components by their `$id`, and by `#` and their `$anchor`.
    identified: OnceCell<HashMap<String, JsonNode<'d>>>,
}

/// A schema in the document.
#[derive(Clone, Copy)]
pub(super) struct LocatedSchema<'d> {
    pub node: JsonNode<'d>,
    /// The outermost schema around it. Generators embed whole JSON Schemas, whose `#/$defs/…` begin there.
    resource: JsonNode<'d>,
}

impl<'d> LocatedSchema<'d> {
    pub(super) fn outermost(node: JsonNode<'d>) -> Self {
        Self { node, resource: node }
    }

    pub(super) fn inner(self, node: JsonNode<'d>) -> Self {
        Self { node, resource: if node.get("$id").is_some() { node } else { self.resource } }
    }

    /// Returns the schemas in a list such as `allOf`.
    pub(super) fn listed(self, keyword: &str) -> impl Iterator<Item = Self> + use<'d> {
        self.node.get(keyword).into_iter().flat_map(JsonNode::elements).map(move |node| self.inner(node))
    }
}

impl<'d> SchemaReferences<'d> {
    pub(super) fn new(document: &'d OpenapiDocument<'d>) -> Self {
        let root = document.root().value;
        Self { document, root, components: document.find(root, "/components/schemas"), identified: OnceCell::new() }
    }

    /// Returns the schemas that have a name.
    pub(super) fn components(&self) -> impl Iterator<Item = (&'d str, LocatedSchema<'d>)> + use<'d> {
        let members = self.components.into_iter().flat_map(JsonNode::members);
        members.map(|(name, node)| (name, LocatedSchema::outermost(node)))
    }

    pub(super) fn component(&self, name: &str) -> Option<LocatedSchema<'d>> {
        self.document.member(self.components?, name).map(LocatedSchema::outermost)
    }

    /// Returns the schema to which the `$ref` of a schema refers, if it has one.
    pub(super) fn target(&self, schema: LocatedSchema<'d>) -> Result<Option<LocatedSchema<'d>>, String> {
        schema.node.get("$ref").map(|reference| self.resolve(schema, reference)).transpose()
    }

    /// `reference`: a string in `schema`.
    pub(super) fn resolve(
        &self,
        schema: LocatedSchema<'d>,
        reference: JsonNode<'d>,
    ) -> Result<LocatedSchema<'d>, String> {
        let text = reference.as_str().ok_or_else(|| flaw(reference, "expected a string: write the value in quotes"))?;
        let found = pointer_of(text).and_then(|pointer| {
            let in_document = self.document.find(self.root, &pointer).filter(|_| !pointer.is_empty());
            let in_resource = || self.document.find(schema.resource, &pointer).map(|node| schema.inner(node));
            in_document.map(LocatedSchema::outermost).or_else(in_resource).ok_or_else(|| missing_target(text))
        });
        let identified = || self.identified().get(text).copied().map(LocatedSchema::outermost);
        found.or_else(|problem| identified().ok_or_else(|| flaw(reference, problem)))
    }

    /// Returns a schema, and all that it includes through `$ref` and `allOf`.
    pub(super) fn included(&self, schema: LocatedSchema<'d>) -> Result<Vec<LocatedSchema<'d>>, String> {
        let mut included = Vec::new();
        let mut seen = HashSet::new();
        let mut pending = vec![schema];
        while let Some(next) = pending.pop() {
            self.charge(next.node, VISIT_BYTES)?;
            if seen.insert(next.node.position()) {
                included.push(next);
                // A broken reference is reported if the schema is used.
                pending.extend(self.target(next).ok().flatten().into_iter().chain(next.listed("allOf")));
            }
        }
        Ok(included)
    }

    /// Whether the other keywords beside a `$ref` apply.
    pub(super) fn has_siblings(&self) -> bool {
        self.document.version >= OpenapiVersion::V3_1
    }

    pub(super) fn charge(&self, node: JsonNode<'d>, bytes: usize) -> Result<(), String> {
        self.document.charge(bytes).map_err(|problem| flaw(node, problem))
    }

    fn identified(&self) -> &HashMap<String, JsonNode<'d>> {
        let names = |(_, LocatedSchema { node, .. })| {
            let name = |keyword, prefix| Some((format!("{prefix}{}", node.get(keyword)?.as_str()?), node));
            [name("$id", ""), name("$anchor", "#")]
        };
        self.identified.get_or_init(|| self.components().flat_map(names).flatten().collect())
    }
}

pub(super) fn flaw(node: JsonNode<'_>, problem: impl Display) -> String {
    error_at(&node.pointer(), problem)
}
