//! Rewrites the schemas of OpenAPI as JSON Schema 2020-12, in the meaning that they have for requests.
//!
//! The result has only the schemas that requests use, each as one numbered *definition*, and only the keywords
//! that validate. Most of a document describes responses, or is prose.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use serde_json::{Map, Value, json};
use tidegate_base::memory::compilation;

use crate::api::discriminator::{ALTERNATIVES, SchemaFamily};
use crate::api::references::{LocatedSchema, SchemaReferences, flaw};
use crate::document::part::{OpenapiDocument, error_at};
use crate::json::{JsonKind, JsonNode};
use crate::schema::{DEFINITIONS, SchemaEntry, SchemaSet, SourceFlaw, VALUE_BYTES, growth};

pub(super) struct SchemaConverter<'d> {
    references: SchemaReferences<'d>,
    /// The source of each definition.
    origins: Vec<(LocatedSchema<'d>, Usage)>,
    /// The numbers of the definitions, by the position of their source.
    numbers: HashMap<(usize, Usage), usize>,
    /// By the position of the parent.
    families: HashMap<usize, Rc<SchemaFamily<'d>>>,
    /// The definitions by which texts are read.
    shaped: HashSet<SchemaEntry>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Usage {
    Whole,
    /// A child includes its parent without the discriminator, which would lead back to the child.
    Inherited,
}

/// The schemas around one that describe the same value, through `allOf`.
#[derive(Clone, Copy)]
struct Including<'d> {
    outermost: LocatedSchema<'d>,
    nearest: JsonNode<'d>,
}

impl<'d> SchemaConverter<'d> {
    pub(super) fn new(document: &'d OpenapiDocument<'d>) -> Self {
        Self {
            references: SchemaReferences::new(document),
            origins: Vec::new(),
            numbers: HashMap::new(),
            families: HashMap::new(),
            shaped: HashSet::new(),
        }
    }

    /// Adds the schema of a parameter or a body. `needs_shape`: whether texts are read by it.
    pub(super) fn entry(&mut self, schema: JsonNode<'d>, needs_shape: bool) -> SchemaEntry {
        let schema = LocatedSchema::outermost(schema);
        // A schema that is only a reference needs no definition of its own. A broken one is reported with the others.
        let target = if schema.node.len() == 1 { self.references.target(schema).ok().flatten() } else { None };
        let entry = SchemaEntry(self.number(target.unwrap_or(schema), Usage::Whole));
        self.shaped.extend(needs_shape.then_some(entry));
        entry
    }

    pub(super) fn compile(mut self) -> Result<SchemaSet, String> {
        let reserved_before = compilation::reserved_bytes();
        let mut definitions = Vec::new();
        while let Some(&(schema, usage)) = self.origins.get(definitions.len()) {
            definitions.push(self.convert(schema, usage, None)?);
        }

        let bytes = compilation::reserved_bytes() - reserved_before;
        SchemaSet::of_definitions(definitions, bytes, &self.shaped).map_err(
            |SourceFlaw { schema, pointer, problem }| {
                let Some((LocatedSchema { node, .. }, _)) = self.origins.get(schema.0) else { return problem };
                let steps = pointer.split('/').skip(1);
                // The steps that the conversion has added are not in the document.
                let document = self.references.document;
                let inner = steps.fold(*node, |node, step| document.find(node, &format!("/{step}")).unwrap_or(node));
                error_at(&inner.pointer(), problem)
            },
        )
    }

    fn number(&mut self, schema: LocatedSchema<'d>, usage: Usage) -> usize {
        *self.numbers.entry((schema.node.position(), usage)).or_insert_with(|| {
            self.origins.push((schema, usage));
            self.origins.len() - 1
        })
    }

    fn reference(&mut self, schema: LocatedSchema<'d>, usage: Usage) -> Value {
        format!("{DEFINITIONS}{}", self.number(schema, usage)).into()
    }

    fn convert(
        &mut self,
        schema: LocatedSchema<'d>,
        usage: Usage,
        including: Option<Including<'d>>,
    ) -> Result<Value, String> {
        let node = schema.node;
        if !node.is_object() {
            // Other values than booleans are reported with the other mistakes of syntax.
            return if node.is_null() { Ok(true.into()) } else { self.copy(node) };
        }
        self.allocate(node, node.len() * 2)?;

        let mut keywords = Vec::new();
        if let Some(target) = self.references.target(schema)? {
            let family = self.family(target)?;
            let inherits = including.zip(family).is_some_and(|(including, family)| family.inherits(including.nearest));
            keywords.push(("$ref", self.reference(target, if inherits { Usage::Inherited } else { Usage::Whole })));
        }
        if keywords.is_empty() || self.references.has_siblings() {
            let family = self.family(schema)?;
            let outermost = including.map_or(schema, |including| including.outermost);
            let is_replaced = |keyword: &str| family.is_some() && ALTERNATIVES.contains(&keyword);
            for (keyword, value) in node.members().filter(|(keyword, _)| !is_replaced(keyword)) {
                keywords.extend(self.keyword(schema, outermost, keyword, value)?);
            }
            if let Some(family) = family.filter(|_| usage == Usage::Whole) {
                let mut all = self.selection(schema, &family)?;
                if let Some(at) = keywords.iter().position(|(keyword, _)| *keyword == "allOf") {
                    all.push(object(vec![keywords.remove(at)]));
                }
                keywords.push(("allOf", all.into()));
            }
        }

        let is_nullable = node.get("nullable").is_some_and(JsonNode::is_true);
        Ok(if is_nullable { with_null(keywords) } else { object(keywords) })
    }

    /// Returns what one keyword of `schema` becomes. `outermost`: see `Including`.
    fn keyword(
        &mut self,
        schema: LocatedSchema<'d>,
        outermost: LocatedSchema<'d>,
        keyword: &'d str,
        value: JsonNode<'d>,
    ) -> Result<Option<(&'d str, Value)>, String> {
        let node = schema.node;
        let is_on = |keyword| node.get(keyword).is_some_and(JsonNode::is_true);
        let is_flag = matches!(value.kind(), JsonKind::True | JsonKind::False);
        let has_tuple = || node.get("items").is_some_and(JsonNode::is_array);

        Ok(Some(match keyword {
            "const" => (keyword, self.copy(value)?),
            // Generators write null for what they have no value for.
            _ if value.is_null() => return Ok(None),
            "$dynamicRef" => return Err(flaw(value, "dynamic references are not supported: use $ref")),

            "type" if value.as_str() == Some("file") => ("format", "binary".into()),
            // Generators also write `required: true` into the schema of a property, where it means nothing.
            "required" if value.is_array() => (keyword, self.required(outermost, value)?),
            // In OpenAPI 3.0, these are flags for `minimum` and `maximum`.
            "exclusiveMinimum" | "exclusiveMaximum" if is_flag => return Ok(None),
            "minimum" if is_on("exclusiveMinimum") => ("exclusiveMinimum", self.copy(value)?),
            "maximum" if is_on("exclusiveMaximum") => ("exclusiveMaximum", self.copy(value)?),
            "items" if value.is_array() => ("prefixItems", self.list(schema, value, None)?),
            "additionalItems" if has_tuple() => ("items", self.convert(schema.inner(value), Usage::Whole, None)?),

            "allOf" => (keyword, self.list(schema, value, Some(Including { outermost, nearest: node }))?),
            "anyOf" | "oneOf" | "prefixItems" => (keyword, self.list(schema, value, None)?),
            "not"
            | "if"
            | "then"
            | "else"
            | "items"
            | "contains"
            | "unevaluatedItems"
            | "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames" => (keyword, self.convert(schema.inner(value), Usage::Whole, None)?),
            "properties" | "patternProperties" | "dependentSchemas" => (keyword, self.map(schema, value)?),
            "type" | "enum" | "format" | "contentMediaType" | "multipleOf" | "minimum" | "maximum"
            | "exclusiveMinimum" | "exclusiveMaximum" | "minLength" | "maxLength" | "pattern" | "minItems"
            | "maxItems" | "uniqueItems" | "minContains" | "maxContains" | "minProperties" | "maxProperties"
            | "dependentRequired" => (keyword, self.copy(value)?),
            _ => return Ok(None),
        }))
    }

    fn list(
        &mut self,
        schema: LocatedSchema<'d>,
        list: JsonNode<'d>,
        including: Option<Including<'d>>,
    ) -> Result<Value, String> {
        if !list.is_array() {
            return Err(flaw(list, "expected a list of schemas"));
        }
        list.elements().map(|element| self.convert(schema.inner(element), Usage::Whole, including)).collect()
    }

    fn map(&mut self, schema: LocatedSchema<'d>, map: JsonNode<'d>) -> Result<Value, String> {
        // PHP writes an empty map as `[]`.
        let is_empty_list = map.is_array() && map.len() == 0;
        if !map.is_object() && !is_empty_list {
            return Err(flaw(map, "expected an object with a schema for each name"));
        }
        let mut converted = Map::with_capacity(map.len());
        for (name, member) in map.members() {
            converted.insert(name.to_owned(), self.convert(schema.inner(member), Usage::Whole, None)?);
        }
        Ok(converted.into())
    }

    fn copy(&self, value: JsonNode<'d>) -> Result<Value, String> {
        self.allocate(value, value.size())?;
        Ok(value.to_value())
    }

    /// Counts and reserves the memory for this many values and names that a definition gets for `node`.
    fn allocate(&self, node: JsonNode<'d>, count: usize) -> Result<(), String> {
        self.references.charge(node, count * VALUE_BYTES)?;
        Ok(growth::reserve(count * VALUE_BYTES)?)
    }

    /// Returns the names in `required`, without those that are `readOnly`: only responses must have these.
    fn required(&self, outermost: LocatedSchema<'d>, names: JsonNode<'d>) -> Result<Value, String> {
        let references = &self.references;
        let describing = references.included(outermost)?;
        let mut seen = BTreeSet::new();
        let mut required = Vec::with_capacity(names.len());
        for element in names.elements() {
            let name = element.as_str().ok_or_else(|| flaw(element, "expected a string: write the name in quotes"))?;
            references.charge(element, VALUE_BYTES + describing.len())?;
            let mut is_read_only = false;
            for schema in &describing {
                let property = schema.node.get("properties").and_then(|all| references.document.member(all, name));
                let included = property.map(|node| references.included(schema.inner(node))).transpose()?;
                is_read_only |=
                    included.iter().flatten().any(|it| it.node.get("readOnly").is_some_and(JsonNode::is_true));
            }
            if !is_read_only && seen.insert(name) {
                required.push(name);
            }
        }
        Ok(required.into())
    }

    /// Returns the family of a schema with a discriminator.
    fn family(&mut self, parent: LocatedSchema<'d>) -> Result<Option<Rc<SchemaFamily<'d>>>, String> {
        let Some(discriminator) = parent.node.get("discriminator").filter(|it| it.is_object()) else { return Ok(None) };
        let position = parent.node.position();
        if !self.families.contains_key(&position) {
            self.families.insert(position, Rc::new(SchemaFamily::read(parent, discriminator, &self.references)?));
        }
        Ok(self.families.get(&position).cloned())
    }

    /// Returns schemas that together apply the one that the discriminator selects.
    fn selection(&mut self, parent: LocatedSchema<'d>, family: &SchemaFamily<'d>) -> Result<Vec<Value>, String> {
        self.allocate(parent.node, family.by_value.len() * 20)?;
        let is_child = |schema: &LocatedSchema<'_>| schema.node.position() != parent.node.position();
        let mut all = Vec::new();
        for (value, child) in family.by_value.iter().filter(|(_, schema)| is_child(schema)) {
            all.push(
                json!({ "if": family.having([*value]), "then": { "$ref": self.reference(*child, Usage::Whole) } }),
            );
        }

        let known = family.having(family.by_value.keys().copied());
        let otherwise = match family.default {
            Some(default) if is_child(&default) => json!({ "$ref": self.reference(default, Usage::Whole) }),
            Some(_) => true.into(),
            None if family.is_closed => known.clone(),
            None => {
                let mut alternatives = Vec::new();
                for keyword in ALTERNATIVES {
                    if let Some(list) = parent.node.get(keyword) {
                        alternatives.push((keyword, self.list(parent, list, None)?));
                    }
                }
                object(alternatives)
            }
        };
        all.push(json!({ "if": known, "else": otherwise }));
        Ok(all)
    }
}

/// Returns an object without spare capacity. A large document has 100,000 of them.
fn object(keywords: Vec<(&str, Value)>) -> Value {
    let mut object = Map::with_capacity(keywords.len());
    keywords.into_iter().for_each(|(keyword, value)| _ = object.insert(keyword.to_owned(), value));
    object.into()
}

/// Returns a schema that also allows null, whatever its other keywords say. That is what generators mean by `nullable`.
fn with_null(mut keywords: Vec<(&str, Value)>) -> Value {
    let judges_null =
        |keyword: &str| matches!(keyword, "$ref" | "allOf" | "anyOf" | "oneOf" | "enum" | "const" | "not");
    if !keywords.iter().any(|(keyword, _)| judges_null(keyword))
        && let Some((_, stated @ Value::String(_))) = keywords.iter_mut().find(|(keyword, _)| *keyword == "type")
        && *stated != "null"
    {
        *stated = json!([stated.take(), "null"]);
        return object(keywords);
    }
    object(vec![("anyOf", vec![object(keywords), json!({ "type": "null" })].into())])
}
