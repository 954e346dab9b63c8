//! Words the errors of a validation for the caller. Every word comes from the schema or from this file, and none from
//! the request.

use std::collections::HashSet;

use jsonschema::error::{TypeKind, ValidationErrorKind as Kind};
use jsonschema::{JsonType, ValidationError};
use referencing::unescape_segment;
use serde_json::Value;

use crate::json::{JsonKind, JsonNode, escaped_name};

/// Maximum number of the values of an `enum` that a reason lists.
const LISTED_MAX: usize = 10;
/// Stands for a name that the client has chosen.
const OTHER_NAME: &str = "*";

/// A part of a value that its schema does not allow.
#[derive(Debug)]
pub(crate) struct SchemaMismatch {
    /// The JSON pointer of the part, such as `/items/0/price`. Empty for the whole value.
    pub pointer: String,
    /// The rest of a sentence about the part, such as `must be at least 0`.
    pub reason: String,
}

pub(super) struct Wording<'a> {
    pub root: JsonNode<'a>,
    /// The names of the properties in the schemas.
    pub known_names: &'a HashSet<Box<str>>,
}

impl Wording<'_> {
    pub(super) fn add(&self, error: &ValidationError<'_>, mismatches: &mut Vec<SchemaMismatch>) {
        if let Kind::AnyOf { context } | Kind::OneOfNotValid { context } = error.kind() {
            let wrong_type = |errors: &Vec<ValidationError<'_>>| {
                errors.iter().find_map(|inner| match inner.kind() {
                    Kind::Type { kind } if inner.instance_path() == error.instance_path() => Some(named_types(kind)),
                    _ => None,
                })
            };
            match Vec::from_iter(context.iter().filter(|errors| wrong_type(errors).is_none()))[..] {
                // Of "a pet or null", a caller who sent an object wants to know what is wrong with the pet.
                [errors] if !errors.is_empty() => return errors.iter().for_each(|inner| self.add(inner, mismatches)),
                [] if !context.is_empty() => {
                    let mut types = Vec::from_iter(context.iter().filter_map(wrong_type).flatten());
                    types.dedup();
                    let pointer = self.masked(error.instance_path().as_str());
                    return mismatches
                        .push(SchemaMismatch { pointer, reason: format!("must be {}", types.join(" or ")) });
                }
                _ => {}
            }
        }

        let mut pointer = self.masked(error.instance_path().as_str());
        if let Kind::Required { property: Value::String(name) } = error.kind() {
            pointer.extend(["/", &escaped_name(name)]);
        }
        mismatches.push(SchemaMismatch { pointer, reason: reason(error.kind()) });
    }

    /// Returns a pointer without its first step, the label, and without the names that no schema has.
    fn masked(&self, pointer: &str) -> String {
        let mut masked = String::new();
        let mut outer = Some(self.root);
        for step in pointer.split('/').skip(2) {
            let name = unescape_segment(step);
            let array = outer.filter(|outer| outer.kind() == JsonKind::Array);
            let is_shown = array.is_some() || self.known_names.contains(&*name);
            masked.extend(["/", if is_shown { step } else { OTHER_NAME }]);
            outer = match array {
                Some(array) => step.parse().ok().and_then(|at| array.elements().nth(at)),
                None => outer.and_then(|object| object.get(&name)),
            };
        }
        masked
    }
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
        Kind::Custom { message, .. } => message.clone(),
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
        Kind::AnyOf { .. } | Kind::OneOfNotValid { .. } => "matches none of the alternatives".to_owned(),
        _ => "does not match the schema".to_owned(),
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
