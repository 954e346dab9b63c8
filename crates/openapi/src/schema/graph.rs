//! The schemas of a set as a graph of their references. It finds what would make validation endless or too costly.

use std::collections::{BTreeSet, HashMap};

use referencing::{Draft, Resolver};
use serde_json::Value;
use smallvec::SmallVec;
use tidegate_base::memory::compilation;

use crate::schema::compiler::{COMPILED_BYTES_MAX, too_large};
use crate::schema::patterns::PatternBook;

/// Maximum number of schemas in a chain in which each applies the next one to the same value.
const CHAIN_MAX: usize = 48;
/// Maximum number of schemas that apply to one value, counting each way to a schema.
const APPLIED_MAX: usize = 100_000;

/// The keywords whose schemas describe the same value as their parent.
const DESCRIBING: [&str; 5] = ["allOf", "anyOf", "oneOf", "then", "else"];
/// The keywords whose schemas only test that value.
const TESTING: [&str; 2] = ["if", "not"];
/// The keywords with such schemas by the name of a property.
const DEPENDENT: [&str; 2] = ["dependentSchemas", "dependencies"];

#[derive(Default)]
pub(super) struct SchemaGraph<'r> {
    schemas: Vec<&'r Value>,
    /// The positions in `schemas`, by address.
    positions: HashMap<*const Value, usize>,
    /// The targets of `$ref` and `$dynamicRef`, by the position of the schema that has the keyword.
    targets: HashMap<usize, SmallVec<[&'r Value; 1]>>,
}

/// A value in a schema that cannot be used, and the reason.
pub(super) struct SchemaFlaw<'r>(pub &'r Value, pub String);

/// How many schemas apply to a value because one does.
#[derive(Clone, Copy)]
enum Reach {
    Unknown,
    /// The schema is on the path of the search.
    Open,
    Known {
        chain: usize,
        applied: usize,
    },
}

impl<'r> SchemaGraph<'r> {
    /// Adds the root of a file, and all schemas to which it leads. `resolver` has the URI of the file as its base.
    pub(super) fn add(&mut self, root: &'r Value, resolver: Resolver<'r>, draft: Draft) -> Result<(), SchemaFlaw<'r>> {
        let inside = |resolver: &Resolver<'r>, schema: &'r Value, draft: Draft| {
            let entered = resolver.in_subresource(draft.create_resource_ref(schema));
            entered.map_err(|error| SchemaFlaw(schema, format!("correct the id of this schema: {error}")))
        };
        let mut nested = vec![(root, inside(&resolver, root, draft)?, draft)];
        let mut references = Vec::new();
        loop {
            // References wait for the nested schemas, which then have the base URIs of their places.
            while let Some((schema, resolver, draft)) = nested.pop() {
                if self.positions.contains_key(&(schema as *const Value)) {
                    continue;
                }
                let position = self.schemas.len();
                self.positions.insert(schema, position);
                self.schemas.push(schema);
                for child in draft.subresources_of(schema) {
                    nested.push((child, inside(&resolver, child, draft)?, draft));
                }
                let stated = ["$ref", "$dynamicRef"].into_iter().filter(|keyword| draft.is_known_keyword(keyword));
                references.extend(stated.filter_map(|it| schema.get(it)).map(|it| (position, it, resolver.clone())));
            }

            let Some((position, reference, resolver)) = references.pop() else { return Ok(()) };
            let Some(text) = reference.as_str() else { continue };
            let missing =
                |_| SchemaFlaw(reference, format!("the schema has nothing at '{text}': correct the reference"));
            let (target, resolver, draft) = resolver.lookup(text).map_err(missing)?.into_inner();
            self.targets.entry(position).or_default().push(target);
            nested.push((target, resolver, draft));
        }
    }

    /// Checks all schemas, and compiles their patterns. Returns the estimated memory of those in bytes.
    pub(super) fn check(&self, patterns: &PatternBook) -> Result<usize, SchemaFlaw<'r>> {
        let mut reaches = vec![Reach::Unknown; self.schemas.len()];
        let mut bytes = 0_usize;
        for schema in &self.schemas {
            self.reach(schema, 0, &mut reaches)?;
            let added = compile_patterns(schema, patterns)?;
            bytes = bytes.saturating_add(added);
            if bytes > COMPILED_BYTES_MAX {
                return Err(SchemaFlaw(schema, too_large()));
            }
            compilation::reserve(added).map_err(|shortage| SchemaFlaw(schema, shortage.into()))?;
        }
        Ok(bytes)
    }

    /// Returns the names of all properties that the schemas mention.
    pub(super) fn property_names(&self) -> impl Iterator<Item = &'r str> {
        let properties = self.schemas.iter().filter_map(|schema| schema.get("properties")?.as_object());
        properties.flat_map(|properties| properties.keys().map(String::as_str))
    }

    /// Returns the values of all `minLength` and `maxLength`, each once and in ascending order.
    pub(super) fn length_bounds(&self) -> Box<[usize]> {
        let keywords = self.schemas.iter().flat_map(|schema| [schema.get("minLength"), schema.get("maxLength")]);
        let bounds = BTreeSet::from_iter(keywords.filter_map(|bound| Some(bound?.as_f64()? as usize)));
        bounds.into_iter().collect()
    }

    /// Returns the schemas that describe the same value as `schema`.
    pub(super) fn describing(&self, schema: &'r Value) -> impl Iterator<Item = &'r Value> {
        let targets = self.positions.get(&(schema as *const Value)).and_then(|position| self.targets.get(position));
        targets.into_iter().flatten().copied().chain(DESCRIBING.into_iter().flat_map(|keyword| listed(schema, keyword)))
    }

    /// Returns the longest chain from a schema, and the number of schemas that it applies. `depth`: the length of the
    /// chain that leads to it.
    fn reach(&self, schema: &'r Value, depth: usize, reaches: &mut [Reach]) -> Result<(usize, usize), SchemaFlaw<'r>> {
        let Some(&position) = self.positions.get(&(schema as *const Value)) else { return Ok((1, 1)) };
        let flaw = |text: String| Err(SchemaFlaw(schema, text));
        let too_long = || flaw(format!("more than {CHAIN_MAX} schemas refer to each other in a row: skip some"));
        match reaches[position] {
            Reach::Known { chain, applied } => return Ok((chain, applied)),
            Reach::Open => {
                return flaw("the references form a cycle that passes no property and no item: break it".to_owned());
            }
            Reach::Unknown if depth > CHAIN_MAX => return too_long(),
            Reach::Unknown => reaches[position] = Reach::Open,
        }

        let testing = TESTING.into_iter().filter_map(|keyword| schema.get(keyword));
        let dependent = DEPENDENT.into_iter().filter_map(|it| schema.get(it)?.as_object()).flat_map(|it| it.values());
        let mut chain = 1;
        let mut applied = 1;
        for next in self.describing(schema).chain(testing).chain(dependent) {
            let (its_chain, its_applied) = self.reach(next, depth + 1, reaches)?;
            chain = chain.max(its_chain + 1);
            applied += its_applied;
        }

        if chain > CHAIN_MAX {
            return too_long();
        }
        if applied > APPLIED_MAX {
            return flaw(format!(
                "its references expand to more than {APPLIED_MAX} schemas for one value: simplify it"
            ));
        }
        reaches[position] = Reach::Known { chain, applied };
        Ok((chain, applied))
    }
}

/// Returns the value of a keyword, or its elements if it is a list.
pub(super) fn listed<'r>(schema: &'r Value, keyword: &str) -> &'r [Value] {
    match schema.get(keyword) {
        Some(Value::Array(elements)) => elements,
        other => other.map_or(&[], std::slice::from_ref),
    }
}

/// Compiles the patterns of one schema. Returns the estimated bytes of those that are new.
fn compile_patterns<'r>(schema: &'r Value, patterns: &PatternBook) -> Result<usize, SchemaFlaw<'r>> {
    let mut bytes = 0_usize;
    if let Some(value @ Value::String(pattern)) = schema.get("pattern") {
        bytes = patterns.compile(pattern).map_err(|reason| SchemaFlaw(value, reason))?.1.for_values;
    }
    for (pattern, value) in schema.get("patternProperties").and_then(Value::as_object).into_iter().flatten() {
        let (compiled, added) = patterns.compile(pattern).map_err(|reason| SchemaFlaw(value, reason))?;
        // The library searches these itself, without a budget.
        if !compiled.is_always_fast() {
            let way_out = "begin it with ^, and use no look-around and no long repetitions";
            return Err(SchemaFlaw(value, format!("the pattern '{pattern}' is too costly for names: {way_out}")));
        }
        bytes = bytes.saturating_add(added.for_names);
    }
    Ok(bytes)
}
