//! Words the errors of a validation for the caller. Every word comes from the schema or from this file, and none from
//! the request.

use std::collections::HashSet;

use jsonschema::error::{TypeKind, ValidationErrorKind as Kind};
use jsonschema::{JsonType, ValidationError};
use referencing::unescape_segment;
use serde_json::Value;

use crate::json::{JsonNode, escaped_name};
use crate::schema::links::{LINK_KEYWORD, LINKED};
use crate::schema::work::{charge, with_few_errors};

/// Maximum number of the values of an `enum` that a reason lists.
const LISTED_MAX: usize = 10;
/// Stands for a name that the client has chosen.
const OTHER_NAME: &str = "*";
const NO_MATCH: &str = "does not match the schema";

/// A part of a value that its schema does not allow.
#[derive(Debug)]
pub(crate) struct SchemaMismatch {
    /// The JSON pointer of the part, such as `/items/0/price`. Empty for the whole value.
    pub pointer: String,
    /// The rest of a sentence about the part, such as `must be at least 0`.
    pub reason: String,
    /// If the part has the wrong type: those that it may have.
    types: Vec<&'static str>,
}

struct Wording<'w> {
    /// The names of the properties in the schemas.
    known_names: &'w HashSet<Box<str>>,
    /// Otherwise the search ends at the first error.
    lists_all: bool,
}

/// Returns at least one reason why the linked validator with this number does not accept a value.
pub(super) fn mismatches(number: usize, value: JsonNode<'_>, known_names: &HashSet<Box<str>>) -> Vec<SchemaMismatch> {
    let search = |lists_all| with_few_errors(|| Wording { known_names, lists_all }.of_schema(number, value, ""));
    let found = search(true).or_else(|| search(false)).filter(|found| !found.is_empty());
    found.unwrap_or_else(|| vec![mismatch(String::new(), NO_MATCH.to_owned())])
}

impl Wording<'_> {
    /// Returns why `value` does not fit the schema with this number. `outer` is the JSON pointer to `value`, with which
    /// the places of the errors begin.
    fn of_schema(&self, number: usize, value: JsonNode<'_>, outer: &str) -> Vec<SchemaMismatch> {
        LINKED.with(|validators| {
            let validator = &validators[number];
            let errors: Vec<_> = if self.lists_all {
                validator.iter_errors(value).collect()
            } else {
                validator.validate(value).err().into_iter().collect()
            };
            self.of_errors(&errors, value, outer)
        })
    }

    fn of_errors(&self, errors: &[ValidationError<'_>], value: JsonNode<'_>, outer: &str) -> Vec<SchemaMismatch> {
        errors.iter().flat_map(|error| self.of_error(error, value, outer)).collect()
    }

    fn of_error(&self, error: &ValidationError<'_>, value: JsonNode<'_>, outer: &str) -> Vec<SchemaMismatch> {
        let (part, pointer) = self.follow(value, outer, error.instance_path().as_str());
        match error.kind() {
            Kind::Custom { keyword, message } if keyword == LINK_KEYWORD => {
                let target = message.parse().ok().zip(part);
                target.map(|(number, part)| self.of_schema(number, part, &pointer)).unwrap_or_default()
            }
            Kind::AnyOf { context } | Kind::OneOfNotValid { context } => {
                of_alternatives(context.iter().map(|errors| self.of_errors(errors, value, outer)), pointer)
            }
            Kind::Type { kind } => vec![wrong_type(pointer, named_types(kind))],
            kind @ Kind::Required { property: Value::String(name) } => {
                vec![mismatch(format!("{pointer}/{}", escaped_name(name)), reason(kind))]
            }
            kind => vec![mismatch(pointer, reason(kind))],
        }
    }

    /// Returns the part of `value` at a pointer, and its whole pointer without the names that no schema has.
    fn follow<'v>(&self, value: JsonNode<'v>, outer: &str, pointer: &str) -> (Option<JsonNode<'v>>, String) {
        let mut masked = outer.to_owned();
        let mut part = Some(value);
        for step in pointer.split('/').skip(1) {
            let name = unescape_segment(step);
            let array = part.filter(|part| part.is_array());
            let is_shown = array.is_some() || self.known_names.contains(&*name);
            masked.extend(["/", if is_shown { step } else { OTHER_NAME }]);
            charge(part.map_or(0, JsonNode::len) / 4);
            part = match array {
                Some(array) => step.parse().ok().and_then(|at| array.elements().nth(at)),
                None => part.and_then(|object| object.get(&name)),
            };
        }
        (part, masked)
    }
}

/// Of "a pet or null", a caller who sent an object wants to know what is wrong with the pet. So the alternatives for
/// other types than that of the value are left out.
fn of_alternatives(alternatives: impl Iterator<Item = Vec<SchemaMismatch>>, pointer: String) -> Vec<SchemaMismatch> {
    let mut types = Vec::new();
    let mut fitting = Vec::new();
    for found in alternatives {
        match found.iter().find(|it| it.pointer == pointer && !it.types.is_empty()) {
            Some(wrong) => types.extend(&wrong.types),
            None => fitting.push(found),
        }
    }
    types.dedup();
    match fitting.pop() {
        Some(only) if fitting.is_empty() && !only.is_empty() => only,
        None if !types.is_empty() => vec![wrong_type(pointer, types)],
        _ => vec![mismatch(pointer, "matches none of the alternatives".to_owned())],
    }
}

fn mismatch(pointer: String, reason: String) -> SchemaMismatch {
    SchemaMismatch { pointer, reason, types: Vec::new() }
}

fn wrong_type(pointer: String, types: Vec<&'static str>) -> SchemaMismatch {
    SchemaMismatch { pointer, reason: format!("must be {}", types.join(" or ")), types }
}

fn reason(kind: &Kind) -> String {
    match kind {
        Kind::Required { .. } => "is required".to_owned(),
        Kind::Type { kind } => format!("must be {}", named_types(kind).join(" or ")),
        Kind::Constant { expected_value } => format!("must be {expected_value}"),
        Kind::Enum { options } => {
            let options = options.as_array().map(Vec::as_slice).unwrap_or_default();
            let listed = Vec::from_iter(options.iter().take(LISTED_MAX).map(Value::to_string)).join(", ");
            format!("must be one of {listed}{}", if options.len() > LISTED_MAX { " and others" } else { "" })
        }
        Kind::Format { format } => format!("must have the format {format}"),
        Kind::Pattern { pattern } => format!("must match the pattern {pattern}"),
        Kind::Custom { keyword, message } if keyword != LINK_KEYWORD => message.clone(),
        Kind::Minimum { limit } => format!("must be at least {limit}"),
        Kind::Maximum { limit } => format!("must be at most {limit}"),
        Kind::ExclusiveMinimum { limit } => format!("must be greater than {limit}"),
        Kind::ExclusiveMaximum { limit } => format!("must be less than {limit}"),
        Kind::MultipleOf { multiple_of } => format!("must be a multiple of {multiple_of}"),
        Kind::MinLength { limit } => format!("must have at least {}", counted(*limit, "character")),
        Kind::MaxLength { limit } => format!("must have at most {}", counted(*limit, "character")),
        Kind::MinItems { limit } => format!("must have at least {}", counted(*limit, "item")),
        Kind::MaxItems { limit } => format!("must have at most {}", counted(*limit, "item")),
        Kind::MinProperties { limit } => format!("must have at least {}", counted(*limit, "field")),
        Kind::MaxProperties { limit } => format!("must have at most {}", counted(*limit, "field")),
        Kind::UniqueItems => "must not repeat an item".to_owned(),
        Kind::AdditionalItems { .. } | Kind::UnevaluatedItems { .. } => {
            "has more items than the schema allows".to_owned()
        }
        Kind::AdditionalProperties { unexpected } | Kind::UnevaluatedProperties { unexpected } => {
            format!("has {} that the schema does not allow", counted(unexpected.len() as u64, "field"))
        }
        Kind::PropertyNames { error } => format!("has a field whose name {}", reason(error.kind())),
        Kind::Contains | Kind::MinContains { .. } => "has too few items of the required kind".to_owned(),
        Kind::MaxContains { .. } => "has too many items of one kind".to_owned(),
        Kind::FalseSchema | Kind::Not { .. } => "is not allowed".to_owned(),
        Kind::OneOfMultipleValid { .. } => "matches several alternatives, but must match exactly one".to_owned(),
        _ => NO_MATCH.to_owned(),
    }
}

fn named_types(kind: &TypeKind) -> Vec<&'static str> {
    let name = |json_type| match json_type {
        JsonType::Null => "null",
        JsonType::Boolean => "true or false",
        JsonType::Integer => "an integer",
        JsonType::Number => "a number",
        JsonType::String => "a string",
        JsonType::Array => "an array",
        JsonType::Object => "an object",
    };
    match kind {
        TypeKind::Single(json_type) => vec![name(*json_type)],
        TypeKind::Multiple(types) => types.iter().map(name).collect(),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
