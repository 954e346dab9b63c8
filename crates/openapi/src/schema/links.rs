//! Lets the definitions of a document be compiled one by one, by replacing each `$ref` between them with a *link*.
//!
//! The library compiles a schema again for each long chain of references that leads to it. For a thousand schemas that
//! refer to each other, that takes gigabytes. A link is a keyword of our own, which calls the validator of its target.

use jsonschema::{Keyword, ValidationError, Validator};
use scoped_tls_hkt::scoped_thread_local;
use serde_json::{Map, Value};

use crate::json::JsonNode;
use crate::schema::instance::ChargedJson;

pub(super) const LINK_KEYWORD: &str = "link";
/// What precedes the number of a definition in a `$ref`.
pub(crate) const DEFINITIONS: &str = "#/$defs/";

scoped_thread_local!(
    /// The validators of the set that is being used, by the number of their definition.
    pub(super) static LINKED: [Validator<ChargedJson>]
);

/// Has the number of its target.
pub(super) struct SchemaLink(pub usize);

impl<'i> Keyword<'i, ChargedJson> for SchemaLink {
    fn is_valid(&self, instance: JsonNode<'i>) -> bool {
        LINKED.with(|validators| validators[self.0].is_valid(instance))
    }

    /// The message is the number of the target, whose errors `reasons` then asks for.
    fn validate(&self, instance: JsonNode<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(instance) { Ok(()) } else { Err(ValidationError::custom(self.0.to_string())) }
    }
}

/// Whether `standalone` may copy other definitions into this one.
pub(super) fn may_include_others(definition: &Value) -> bool {
    match definition {
        Value::Object(members) => {
            members.iter().any(|(name, value)| name.starts_with("unevaluated") || may_include_others(value))
        }
        Value::Array(elements) => elements.iter().any(may_include_others),
        _ => false,
    }
}

/// Returns a definition as a schema of its own. `definitions`: all of them, by their numbers.
pub(super) fn standalone(definition: &Value, definitions: &Value) -> Value {
    let mut needed = Vec::new();
    let mut schema = linked(definition, false, &mut needed);
    let mut included = Map::new();
    while let Some(number) = needed.pop() {
        if !included.contains_key(number) {
            included.insert(number.to_owned(), linked(&definitions[number], true, &mut needed));
        }
    }
    if !included.is_empty() {
        schema["$defs"] = included.into();
    }
    schema
}

/// Copies a schema with links. `is_observed`: whether an outer schema of the same value asks which of its properties or
/// items this one has evaluated. A link cannot tell, so such a reference stays, and its target is added to `needed`.
fn linked<'v>(schema: &'v Value, is_observed: bool, needed: &mut Vec<&'v str>) -> Value {
    let Value::Object(keywords) = schema else { return schema.clone() };
    let is_observed = is_observed || keywords.keys().any(|keyword| keyword.starts_with("unevaluated"));

    let mut copy = Map::with_capacity(keywords.len());
    for (keyword, value) in keywords {
        let target = if keyword == "$ref" { value.as_str().and_then(|it| it.strip_prefix(DEFINITIONS)) } else { None };
        if let Some(number) = target
            && !is_observed
        {
            copy.insert(LINK_KEYWORD.to_owned(), number.into());
            continue;
        }
        needed.extend(target);

        let same_value = ["allOf", "anyOf", "oneOf", "if", "then", "else", "dependentSchemas"];
        let mut inner = |schema| linked(schema, is_observed && same_value.contains(&keyword.as_str()), needed);
        let value = match (keyword.as_str(), value) {
            ("const" | "enum" | "dependentRequired", _) => value.clone(),
            ("properties" | "patternProperties" | "dependentSchemas", Value::Object(schemas)) => {
                schemas.iter().map(|(name, schema)| (name.as_str(), inner(schema))).collect()
            }
            (_, Value::Array(schemas)) => schemas.iter().map(inner).collect(),
            _ => inner(value),
        };
        copy.insert(keyword.clone(), value);
    }
    copy.into()
}
