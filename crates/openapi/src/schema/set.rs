//! Compiles the schemas of a document or of a route, and validates values against them.

use std::collections::HashSet;

use jsonschema::{ValidationError, Validator};
use referencing::{Draft, Registry};
use serde_json::{Map, Value};
use tidegate_base::memory::{CompiledMemory, compilation};
use tidegate_entity::syntax::excerpt::shorten;

use crate::json::{JsonNode, escaped_name};
use crate::schema::compiler::{SchemaCompiler, peak_bytes};
use crate::schema::graph::{SchemaFlaw, SchemaGraph};
use crate::schema::instance::ChargedJson;
use crate::schema::links::{LINKED, may_include_others, standalone};
use crate::schema::reasons::{SchemaMismatch, mismatches};
use crate::schema::shape::{self, StoredShape, ValueShape};

/// Estimated memory in bytes of a value or a name in a schema that is not compiled yet.
pub(crate) const VALUE_BYTES: usize = 100;

/// The beginning of the URIs that the files have for the library.
const FILE_SCHEME: &str = "json-schema:///";

/// The position of a schema in its set.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SchemaEntry(pub usize);

/// Why the schemas cannot be compiled.
pub(crate) struct SourceFlaw {
    pub schema: SchemaEntry,
    /// The JSON pointer in that schema.
    pub pointer: String,
    pub problem: String,
}

pub(crate) struct SchemaSet {
    validators: Vec<Validator<ChargedJson>>,
    /// Those of the entries come first.
    shapes: Vec<StoredShape>,
    /// The names of the properties in the schemas.
    known_names: HashSet<Box<str>>,
    /// As `SchemaGraph::length_bounds`.
    length_bounds: Box<[usize]>,
    _memory: CompiledMemory,
}

/// The schemas of a set before they are compiled.
struct SchemaSources<'v> {
    /// What references can lead to.
    files: Vec<(&'v Value, Draft)>,
    /// In the order of their entries.
    schemas: Vec<(&'v Value, Draft)>,
}

/// The fields of `SchemaSet` that the graph of the schemas gives.
struct SchemaFacts {
    shapes: Vec<StoredShape>,
    known_names: HashSet<Box<str>>,
    length_bounds: Box<[usize]>,
}

impl SchemaSet {
    /// Compiles schemas that do not refer to each other. `checks_formats`: see `SchemaCompiler::new`.
    pub(crate) fn of_files(files: &[(Value, Draft)], checks_formats: bool) -> Result<Self, SourceFlaw> {
        let files = Vec::from_iter(files.iter().map(|(schema, draft)| (schema, *draft)));
        let sources = SchemaSources { schemas: files.clone(), files };
        let mut compiler = SchemaCompiler::new(checks_formats);
        let facts = sources.analyse(&mut compiler, &|_| true, 0)?;
        Self::compile(compiler, facts, sources.schemas.iter().map(|(schema, draft)| ((*schema).clone(), *draft)))
    }

    /// Compiles schemas of draft 2020-12 whose only references are `DEFINITIONS` and the position of another one.
    /// `reserved_bytes`: what the compilation has reserved for them. `shaped`: those by which texts are read.
    pub(crate) fn of_definitions(
        definitions: Vec<Value>,
        reserved_bytes: usize,
        shaped: &HashSet<SchemaEntry>,
    ) -> Result<Self, SourceFlaw> {
        // A definition that no other one includes is freed when it is compiled, which halves the peak.
        let are_kept = definitions.iter().any(may_include_others);
        let freed_bytes = if are_kept { 0 } else { reserved_bytes };

        let count = definitions.len();
        let numbered = Map::from_iter((0_usize..).map(|number| number.to_string()).zip(definitions));
        let mut file = Value::from_iter([("$defs", numbered)]);
        let schemas = file["$defs"].as_object().into_iter().flat_map(Map::values).map(|it| (it, Draft::Draft202012));
        let sources = SchemaSources { files: vec![(&file, Draft::Draft202012)], schemas: schemas.collect() };
        let mut compiler = SchemaCompiler::new(true).with_links();
        let facts = sources.analyse(&mut compiler, &|entry| shaped.contains(&entry), freed_bytes)?;

        let mut definitions = file["$defs"].take();
        let prepared = (0..count).map(|number| {
            let name = number.to_string();
            let schema = standalone(&definitions[&name], &definitions);
            if !are_kept {
                definitions[&name] = Value::Null;
            }
            (schema, Draft::Draft202012)
        });
        Self::compile(compiler, facts, prepared)
    }

    /// `schemas` yields each schema as the library is to compile it.
    fn compile(
        mut compiler: SchemaCompiler,
        facts: SchemaFacts,
        schemas: impl Iterator<Item = (Value, Draft)>,
    ) -> Result<Self, SourceFlaw> {
        let mut validators = Vec::with_capacity(schemas.size_hint().0);
        for (at, (schema, draft)) in schemas.enumerate() {
            let compiled = compiler.compile(&schema, draft);
            validators.push(compiled.map_err(|problem| flaw(at, String::new(), &problem))?);
        }
        let SchemaFacts { shapes, known_names, length_bounds } = facts;
        Ok(Self { validators, shapes, known_names, length_bounds, _memory: CompiledMemory::new(compiler.bytes) })
    }
}

/// These methods must run inside `work::within`.
impl SchemaSet {
    pub(crate) fn accepts(&self, entry: SchemaEntry, value: JsonNode<'_>) -> bool {
        LINKED.set(&self.validators, || self.validators[entry.0].is_valid(value))
    }

    /// Returns at least one reason why a schema does not accept a value.
    pub(crate) fn mismatches(&self, entry: SchemaEntry, value: JsonNode<'_>) -> Vec<SchemaMismatch> {
        LINKED.set(&self.validators, || mismatches(entry.0, value, &self.known_names))
    }

    pub(crate) fn shape(&self, entry: SchemaEntry) -> ValueShape<'_> {
        ValueShape::new(&self.shapes, [entry.0])
    }

    /// Returns the least length of a text that no schema can tell from `length`.
    pub(crate) fn shortest_like(&self, length: usize) -> usize {
        let reached = &self.length_bounds[..self.length_bounds.partition_point(|bound| *bound <= length)];
        reached.last().map_or(0, |bound| length.min(bound + 1))
    }
}

impl SchemaSources<'_> {
    /// Checks the schemas, and that there is room to compile them. Compiles only their patterns. `freed_bytes`: the part
    /// of the reservation that the compiled schemas will replace.
    fn analyse(
        &self,
        compiler: &mut SchemaCompiler,
        needs_shape: &dyn Fn(SchemaEntry) -> bool,
        freed_bytes: usize,
    ) -> Result<SchemaFacts, SourceFlaw> {
        for (at, (schema, draft)) in self.schemas.iter().enumerate() {
            check_syntax(schema, *draft).map_err(|error| {
                flaw(at, error.instance_path().to_string(), &format!("correct this schema: {error}"))
            })?;
        }

        // Schemas that are too large for any node are refused later, with the place of the first one that exceeds the limit.
        let peak_bytes = peak_bytes(self.schemas.iter().map(|(schema, _)| *schema)).unwrap_or_default();
        compilation::check(peak_bytes.saturating_sub(freed_bytes))
            .map_err(|shortage| flaw(0, String::new(), &String::from(shortage)))?;
        let facts = self.follow_references(compiler, needs_shape)?;
        compilation::release(freed_bytes);
        Ok(facts)
    }

    /// Checks the references, and compiles the patterns.
    fn follow_references(
        &self,
        compiler: &mut SchemaCompiler,
        needs_shape: &dyn Fn(SchemaEntry) -> bool,
    ) -> Result<SchemaFacts, SourceFlaw> {
        let uri = |file: usize| format!("{FILE_SCHEME}file-{file}");
        let files = self.files.iter().enumerate().map(|(at, (file, draft))| (uri(at), draft.create_resource_ref(file)));
        let registry = Registry::new().extend(files).and_then(|registry| registry.prepare());
        let registry = registry.map_err(|error| self.flaw_of_reference(&error))?;

        let unshaped = vec![Value::Bool(true); self.schemas.len()];
        let mut graph = SchemaGraph::default();
        for (at, (file, draft)) in self.files.iter().enumerate() {
            let base = referencing::uri::from_str(&uri(at)).map_err(|error| self.flaw_of_reference(&error))?;
            graph.add(file, registry.resolver(base), *draft).map_err(|flaw| self.locate(flaw))?;
        }
        compiler.bytes += graph.check(&compiler.patterns).map_err(|flaw| self.locate(flaw))?;

        let roots = self.schemas.iter().enumerate();
        let roots = roots.map(|(at, (schema, _))| if needs_shape(SchemaEntry(at)) { *schema } else { &unshaped[at] });
        let shapes = shape::collect(&graph, roots.collect());
        compiler.bytes += shapes.len() * 2 * size_of::<StoredShape>();
        let names = HashSet::<&str>::from_iter(graph.property_names());
        let known_names = names.into_iter().map(Box::from).collect();
        Ok(SchemaFacts { shapes, known_names, length_bounds: graph.length_bounds() })
    }

    fn locate(&self, SchemaFlaw(value, problem): SchemaFlaw<'_>) -> SourceFlaw {
        self.flaw_where(&|other| std::ptr::eq(other, value), &problem)
    }

    /// The library names only the URI that it lacks, so the reference is searched.
    fn flaw_of_reference(&self, error: &referencing::Error) -> SourceFlaw {
        let referencing::Error::Unretrievable { uri, .. } = error else {
            return flaw(0, String::new(), &format!("correct the references: {error}"));
        };
        let leads_there = |reference: &str| {
            let file = reference.split('#').next().unwrap_or_default().trim_start_matches(['.', '/']);
            !file.is_empty() && uri.ends_with(file)
        };
        let has_reference = |schema: &Value| {
            ["$ref", "$dynamicRef", "$schema"].iter().filter_map(|it| schema.get(it)?.as_str()).any(leads_there)
        };
        let file = uri.strip_prefix(FILE_SCHEME).unwrap_or(uri);
        let problem = format!("'{file}' is outside of this schema, and is not fetched: copy it into the schema");
        self.flaw_where(&has_reference, &problem)
    }

    /// Returns a flaw at the first value that `is_wanted`, or else at the first schema.
    fn flaw_where(&self, is_wanted: &dyn Fn(&Value) -> bool, problem: &str) -> SourceFlaw {
        let mut schemas = self.schemas.iter().enumerate();
        let place = schemas.find_map(|(at, (schema, _))| Some((at, pointer_to(schema, is_wanted)?)));
        let (at, pointer) = place.unwrap_or_default();
        flaw(at, pointer, problem)
    }
}

fn flaw(schema: usize, pointer: String, problem: &str) -> SourceFlaw {
    SourceFlaw { schema: SchemaEntry(schema), pointer, problem: shorten(problem).into_owned() }
}

fn check_syntax(schema: &Value, draft: Draft) -> Result<(), ValidationError<'_>> {
    match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validate(schema),
        Draft::Draft6 => jsonschema::draft6::meta::validate(schema),
        Draft::Draft7 => jsonschema::draft7::meta::validate(schema),
        Draft::Draft201909 => jsonschema::draft201909::meta::validate(schema),
        _ => jsonschema::draft202012::meta::validate(schema),
    }
}

/// Returns the JSON pointer of the first value that `is_wanted`.
fn pointer_to(value: &Value, is_wanted: &dyn Fn(&Value) -> bool) -> Option<String> {
    if is_wanted(value) {
        return Some(String::new());
    }
    let in_element = |(at, inner)| pointer_to(inner, is_wanted).map(|rest| format!("/{at}{rest}"));
    let in_member =
        |(name, inner): (&String, _)| pointer_to(inner, is_wanted).map(|rest| format!("/{}{rest}", escaped_name(name)));
    match value {
        Value::Array(elements) => elements.iter().enumerate().find_map(in_element),
        Value::Object(members) => members.iter().find_map(in_member),
        _ => None,
    }
}
