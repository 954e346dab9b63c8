//! Compiles one schema with the library, and keeps the memory of a set of them within its bound.

use std::collections::HashSet;
use std::sync::Arc;

use jsonschema::{Keyword, PatternOptions, ValidationError, ValidationOptions, Validator, formats};
use referencing::{Draft, Retrieve};
use serde_json::{Number, Value};
use tidegate_base::memory::compilation;

use crate::schema::growth;
use crate::schema::instance::ChargedJson;
use crate::schema::links::{LINK_KEYWORD, SchemaLink};
use crate::schema::patterns::PatternBook;

/// Maximum estimated memory in bytes of a compiled set, and of the compilation of one schema.
pub(super) const COMPILED_BYTES_MAX: usize = 128 << 20;
/// Estimated memory in bytes of a compiled object, and of each entry of an object or an array.
const OBJECT_BYTES: usize = 250;
const ENTRY_BYTES: usize = 150;
/// While the library compiles a schema, it takes this many times the memory of the result. It takes that of the result
/// once more for each `TARGETS_PER_COPY` schemas to which references lead.
const COMPILING_FACTOR: usize = 3;
const TARGETS_PER_COPY: usize = 10;

type BoxedKeyword = Box<dyn for<'i> Keyword<'i, ChargedJson>>;

pub(super) struct SchemaCompiler {
    options: ValidationOptions<'static, Arc<dyn Retrieve>, ChargedJson>,
    pub patterns: Arc<PatternBook>,
    /// The estimated memory of all that was compiled.
    pub bytes: usize,
}

impl SchemaCompiler {
    /// `checks_formats`: whether `format` is checked in the drafts in which it is only an annotation by default.
    pub(super) fn new(checks_formats: bool) -> Self {
        let patterns = Arc::new(PatternBook::default());
        let book = Arc::clone(&patterns);
        let mut options = jsonschema::options_for::<ChargedJson>()
            .offline()
            .with_pattern_options(PatternOptions::regex())
            .with_keyword("pattern", move |_, pattern, _| {
                let (pattern, _) =
                    book.compile(pattern.as_str().unwrap_or_default()).map_err(ValidationError::schema)?;
                Ok(Box::new(pattern) as BoxedKeyword)
            })
            // Checking this format would compile an expression that the client has chosen.
            .with_format("regex", |_| true);
        if checks_formats {
            options = options
                .should_validate_formats(true)
                // Frameworks give this format to a time of day, and most of them accept no offset in it.
                .with_format("time", |text| formats::is_valid_time(text) || formats::is_valid_time(&format!("{text}Z")))
                // Frameworks write durations of ISO 8601, such as `PT1.5S`, which the grammar of JSON Schema lacks.
                .with_format("duration", |text| text.trim_start_matches('-').starts_with('P'))
                .with_number_format("int32", |number| is_between(number, i32::MIN.into(), i32::MAX.into()))
                .with_number_format("int64", |number| is_between(number, i64::MIN, i64::MAX));
        }
        Self { options, patterns, bytes: 0 }
    }

    pub(super) fn with_links(mut self) -> Self {
        self.options = self.options.clone().with_keyword(LINK_KEYWORD, |_, number, _| {
            let number = number.as_str().and_then(|number| number.parse().ok());
            Ok(Box::new(SchemaLink(number.ok_or_else(|| ValidationError::schema("invalid link"))?)) as BoxedKeyword)
        });
        self
    }

    pub(super) fn compile(&mut self, schema: &Value, draft: Draft) -> Result<Validator<ChargedJson>, String> {
        let (bytes, compiling_bytes) = estimate(schema);
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes.max(compiling_bytes) > COMPILED_BYTES_MAX {
            return Err(too_large());
        }
        compilation::check(compiling_bytes)?;
        growth::reserve(bytes)?;
        self.options.clone().with_draft(draft).build(schema).map_err(|error| format!("correct this schema: {error}"))
    }
}

impl Drop for SchemaCompiler {
    /// The validators keep the book, but need only their own patterns.
    fn drop(&mut self) {
        self.patterns.clear();
    }
}

pub(super) fn too_large() -> String {
    let limit_mib = COMPILED_BYTES_MAX >> 20;
    format!("compiling the schemas and patterns needs more than {limit_mib} MiB: split them, or remove some")
}

/// Returns the estimated memory that compiling these schemas one after the other takes at its peak. `None` if they are
/// too large for any node.
pub(super) fn peak_bytes<'v>(schemas: impl Iterator<Item = &'v Value>) -> Option<usize> {
    let mut compiled = 0_usize;
    let mut temporary = 0_usize;
    for (bytes, compiling_bytes) in schemas.map(estimate) {
        if compiling_bytes > COMPILED_BYTES_MAX {
            return None;
        }
        compiled += bytes;
        temporary = temporary.max(compiling_bytes - bytes);
    }
    (compiled <= COMPILED_BYTES_MAX).then_some(compiled + temporary)
}

/// Returns the estimated memory of a schema when it is compiled, and while it is being compiled.
fn estimate(schema: &Value) -> (usize, usize) {
    let mut targets = HashSet::new();
    let bytes = compiled_bytes(schema, &mut targets);
    (bytes, bytes.saturating_mul(COMPILING_FACTOR + targets.len() / TARGETS_PER_COPY))
}

/// Returns the estimated memory of a compiled schema, and collects the targets of its references.
fn compiled_bytes<'v>(value: &'v Value, targets: &mut HashSet<&'v str>) -> usize {
    match value {
        Value::Array(elements) => elements.iter().map(|it| ENTRY_BYTES + compiled_bytes(it, targets)).sum(),
        Value::Object(members) => {
            targets.extend(["$ref", "$dynamicRef"].into_iter().filter_map(|keyword| members.get(keyword)?.as_str()));
            OBJECT_BYTES + members.values().map(|it| ENTRY_BYTES + compiled_bytes(it, targets)).sum::<usize>()
        }
        other => other.as_str().map_or(0, str::len),
    }
}

fn is_between(number: &Number, min: i64, max: i64) -> bool {
    match number.as_i64() {
        Some(integer) => (min..=max).contains(&integer),
        None => {
            !number.is_u64() && number.as_f64().is_some_and(|float| min as f64 <= float + 0.5 && float < max as f64)
        }
    }
}
