//! Compiles the schemas of a document or of a route together, and validates values against them.
//!
//! All schemas of a set are one validator of the library, so a schema that many operations use is compiled once. Its
//! root has a property for each schema, and a value is validated as the object `{label: value}`.

use std::collections::HashSet;
use std::sync::Arc;

use jsonschema::{Keyword, PatternOptions, ValidationError, Validator, formats};
use referencing::{Draft, Registry};
use serde_json::{Map, Number, Value, json};
use tidegate_base::memory::CompiledMemory;
use tidegate_entity::syntax::excerpt::shorten;

use crate::json::{JsonTree, escaped_name};
use crate::schema::graph::{SchemaFlaw, SchemaGraph};
use crate::schema::instance::ChargedJson;
use crate::schema::patterns::PatternBook;
use crate::schema::reasons::{SchemaMismatch, Wording};
use crate::schema::shape::{self, StoredShape, ValueShape};
use crate::schema::work::with_few_errors;

/// The schemas of a set, before they are compiled.
#[derive(Default)]
pub(crate) struct SchemaSources {
    pub files: Vec<(Value, Draft)>,
    /// The position of a file, the JSON pointer of a schema in it, and whether texts are read by the schema's shape.
    entries: Vec<(usize, String, bool)>,
    /// Whether `format` is checked in the drafts in which it is only an annotation by default.
    pub checks_formats: bool,
}

/// One schema of a set.
#[derive(Clone)]
pub(crate) struct SchemaEntry {
    label: Box<str>,
    position: usize,
}

/// Why the schemas cannot be compiled.
pub(crate) struct SourceFlaw {
    /// The position of the file.
    pub file: usize,
    /// The JSON pointer in that file.
    pub pointer: String,
    pub problem: String,
}

pub(crate) struct SchemaSet {
    validator: Validator<ChargedJson>,
    /// Those of the entries come first.
    shapes: Vec<StoredShape>,
    known_names: HashSet<Box<str>>,
    _memory: CompiledMemory,
}

impl SchemaSources {
    pub(crate) fn add_entry(&mut self, file: usize, pointer: String, needs_shape: bool) -> SchemaEntry {
        let position = self.entries.len();
        self.entries.push((file, pointer, needs_shape));
        SchemaEntry { label: position.to_string().into(), position }
    }

    pub(crate) fn compile(self) -> Result<SchemaSet, SourceFlaw> {
        for (file, (schema, draft)) in self.files.iter().enumerate() {
            check_syntax(schema, *draft).map_err(|error| {
                let problem = format!("correct this schema: {}", shorten(&error.to_string()));
                SourceFlaw { file, pointer: error.instance_path().to_string(), problem }
            })?;
        }

        let reference =
            |(file, pointer, _): &(usize, String, bool)| json!({ "$ref": format!("{}#{pointer}", uri(*file)) });
        let entries = Map::from_iter((0_usize..).map(|at| at.to_string()).zip(self.entries.iter().map(reference)));
        let root = Value::from_iter([("properties", entries)]);
        let files =
            self.files.iter().enumerate().map(|(at, (schema, draft))| (uri(at), draft.create_resource_ref(schema)));
        let registry = Registry::new().extend(files).and_then(|registry| registry.prepare());
        let registry = registry.map_err(|error| self.flaw_of_reference(&error))?;

        let unshaped = vec![Value::Bool(true); self.entries.len()];
        let mut graph = SchemaGraph::default();
        let files = self.files.iter().map(|(schema, draft)| (schema, *draft));
        for (at, (schema, draft)) in files.chain([(&root, Draft::Draft202012)]).enumerate() {
            // The root has no file, and only absolute references.
            let base = referencing::uri::from_str(&uri(at)).map_err(|error| self.flaw_of_reference(&error))?;
            graph.add(schema, registry.resolver(base), draft).map_err(|flaw| self.locate(flaw))?;
        }
        let patterns = Arc::new(PatternBook::default());
        let memory = CompiledMemory::new(graph.check(&patterns).map_err(|flaw| self.locate(flaw))?);

        let roots = self.entries.iter().enumerate().map(|(at, (_, _, needs_shape))| {
            if *needs_shape { &root["properties"][at.to_string()] } else { &unshaped[at] }
        });
        let shapes = shape::collect(&graph, roots.collect());
        let mut known_names = HashSet::new();
        for name in graph.property_names() {
            if !known_names.contains(name) && root["properties"].get(name).is_none() {
                known_names.insert(name.into());
            }
        }
        drop(graph);

        let validator = build(&root, &registry, &patterns, self.checks_formats);
        patterns.clear();
        let validator = validator.map_err(|error| flaw_of_all(&format!("correct the schemas: {error}")))?;
        Ok(SchemaSet { validator, shapes, known_names, _memory: memory })
    }

    fn locate(&self, SchemaFlaw(value, problem): SchemaFlaw<'_>) -> SourceFlaw {
        self.find(&|other| std::ptr::eq(other, value), &problem).unwrap_or_else(|| flaw_of_all(&problem))
    }

    /// The library names only the URI that it lacks, so the reference is searched.
    fn flaw_of_reference(&self, error: &referencing::Error) -> SourceFlaw {
        let referencing::Error::Unretrievable { uri, .. } = error else {
            return flaw_of_all(&format!("correct the references: {error}"));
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
        self.find(&has_reference, &problem).unwrap_or_else(|| flaw_of_all(&problem))
    }

    fn find(&self, is_wanted: &dyn Fn(&Value) -> bool, problem: &str) -> Option<SourceFlaw> {
        self.files.iter().enumerate().find_map(|(file, (schema, _))| {
            Some(SourceFlaw { file, pointer: pointer_to(schema, is_wanted)?, problem: shorten(problem).into_owned() })
        })
    }
}

/// These methods must run inside `work::within`.
impl SchemaSet {
    #[inline]
    pub(crate) fn accepts<'t>(&self, entry: &'t SchemaEntry, value: &mut JsonTree<'t>) -> bool {
        self.validator.is_valid(value.labelled(&entry.label))
    }

    /// Returns at least one reason why a schema does not accept a value.
    pub(crate) fn mismatches<'t>(&self, entry: &'t SchemaEntry, value: &mut JsonTree<'t>) -> Vec<SchemaMismatch> {
        let labelled = value.labelled(&entry.label);
        let all = with_few_errors(|| Vec::from_iter(self.validator.iter_errors(labelled)));
        let errors = all.or_else(|| with_few_errors(|| Vec::from_iter(self.validator.validate(labelled).err())));

        let mut mismatches = Vec::new();
        if let Some((_, root)) = labelled.members().next() {
            let wording = Wording { root, known_names: &self.known_names };
            errors.iter().flatten().for_each(|error| wording.add(error, &mut mismatches));
        }
        if mismatches.is_empty() {
            mismatches.push(SchemaMismatch { pointer: String::new(), reason: "does not match the schema".to_owned() });
        }
        mismatches
    }

    pub(crate) fn shape(&self, entry: &SchemaEntry) -> ValueShape<'_> {
        ValueShape::new(&self.shapes, [entry.position])
    }
}

/// The beginning of the URIs that the files have for the library.
const FILE_SCHEME: &str = "json-schema:///";

fn uri(file: usize) -> String {
    format!("{FILE_SCHEME}file-{file}")
}

fn flaw_of_all(problem: &str) -> SourceFlaw {
    SourceFlaw { file: 0, pointer: String::new(), problem: shorten(problem).into_owned() }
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

fn build(
    root: &Value,
    registry: &Registry<'_>,
    patterns: &Arc<PatternBook>,
    checks_formats: bool,
) -> Result<Validator<ChargedJson>, ValidationError<'static>> {
    let patterns = Arc::clone(patterns);
    let options = jsonschema::options_for::<ChargedJson>()
        .with_draft(Draft::Draft202012)
        .with_registry(registry)
        .offline()
        .with_pattern_options(PatternOptions::regex())
        .with_keyword("pattern", move |_, pattern, _| {
            let (pattern, _) =
                patterns.compile(pattern.as_str().unwrap_or_default()).map_err(ValidationError::schema)?;
            Ok(Box::new(pattern) as Box<dyn for<'i> Keyword<'i, ChargedJson>>)
        })
        // Checking this format would compile an expression that the client has chosen.
        .with_format("regex", |_| true);
    if !checks_formats {
        return options.build(root);
    }

    options
        .should_validate_formats(true)
        // Frameworks give this format to a time of day, and most of them accept no offset in it.
        .with_format("time", |text| formats::is_valid_time(text) || formats::is_valid_time(&format!("{text}Z")))
        .with_number_format("int32", |number| is_between(number, i32::MIN.into(), i32::MAX.into()))
        .with_number_format("int64", |number| is_between(number, i64::MIN, i64::MAX))
        .build(root)
}

fn is_between(number: &Number, min: i64, max: i64) -> bool {
    match number.as_i64() {
        Some(integer) => (min..=max).contains(&integer),
        None => {
            !number.is_u64() && number.as_f64().is_some_and(|float| min as f64 <= float + 0.5 && float < max as f64)
        }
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
