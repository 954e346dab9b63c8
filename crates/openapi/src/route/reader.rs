//! Reads the schemas of a route.

use referencing::Draft;
use serde::Deserialize;
use serde_json::Value;
use tidegate_base::memory::compilation;
use tidegate_plugin_kit::fields::null_as_default;

use crate::document::part::error_at;
use crate::json::{self, JsonBounds, JsonMistake};
use crate::request::media::MediaType;
use crate::request::rules::{BodyPresence, BodyRule, MediaRule, OperationRules, ParameterRule, RequestRules};
use crate::route::kong_schema;
use crate::schema::{SchemaEntry, SchemaSet, SourceFlaw, VALUE_BYTES};

const BOUNDS: JsonBounds = JsonBounds { depth_max: 128, values_max: 1_000_000 };

/// The fields of the config that say what is valid.
#[derive(Deserialize)]
pub(crate) struct RouteSchemas {
    body_schema: Option<String>,
    version: String,
    #[serde(default, deserialize_with = "null_as_default")]
    allowed_content_types: Vec<String>,
    content_type_parameter_validation: Option<bool>,
    #[serde(default, deserialize_with = "null_as_default")]
    parameter_schema: Vec<ParameterSchema>,
}

#[derive(Deserialize)]
struct ParameterSchema {
    name: String,
    #[serde(rename = "in")]
    place: String,
    required: bool,
    style: Option<String>,
    explode: Option<bool>,
    schema: Option<String>,
}

/// The dotted path of a field of the entity, and what is wrong with it.
pub(crate) type FieldProblem = (&'static str, String);

impl RouteSchemas {
    pub(crate) fn compile(&self) -> Result<RequestRules, FieldProblem> {
        let in_body = |problem| ("config.body_schema", problem);
        let in_parameter = |name: &str, problem| ("config.parameter_schema", format!("parameter '{name}': {problem}"));
        let mut files = Vec::new();
        let mut checks_formats = false;
        // For each file, the parameter whose schema it is.
        let mut owners = Vec::new();

        let mut body = None;
        if let Some(text) = &self.body_schema {
            let (schema, draft) = self.body_file(text).map_err(in_body)?;
            checks_formats = matches!(draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7);
            files.push((schema, draft));
            owners.push(None);
            body = Some(self.body_rule()?);
        }

        let mut parameters = Vec::new();
        for ParameterSchema { name, place, required, style, explode, schema } in &self.parameter_schema {
            let in_parameter = |problem| in_parameter(name, problem);
            let mut rule = ParameterRule::new(name, place, style.as_deref(), *explode).map_err(in_parameter)?;
            rule.is_required = *required;
            if let Some(text) = schema {
                rule.schema = Some(SchemaEntry(files.len()));
                files.push(with_draft(parse(text).map_err(in_parameter)?, Draft::Draft4));
                owners.push(Some(name));
            }
            parameters.push(rule);
        }

        let schemas =
            SchemaSet::of_files(&files, checks_formats).map_err(|SourceFlaw { schema, pointer, problem }| {
                let problem = error_at(&format!("#{pointer}"), problem);
                match owners.get(schema.0).copied().flatten() {
                    Some(name) => in_parameter(name, problem),
                    None => in_body(problem),
                }
            })?;
        Ok(RequestRules::new(schemas, vec![OperationRules { label: "".into(), parameters, body }], Vec::new()))
    }

    fn body_file(&self, text: &str) -> Result<(Value, Draft), String> {
        let schema = parse(text)?;
        let draft = match self.version.as_str() {
            "kong" => return Ok((kong_schema::convert(&schema)?, Draft::Draft7)),
            "draft4" => Draft::Draft4,
            "draft6" => Draft::Draft6,
            "draft7" => Draft::Draft7,
            "draft201909" => Draft::Draft201909,
            _ => Draft::Draft202012,
        };
        Ok(with_draft(schema, draft))
    }

    /// The schema of the body is the first file.
    fn body_rule(&self) -> Result<BodyRule, FieldProblem> {
        let field = "config.allowed_content_types";
        let rule = |text: &String| {
            let invalid = || (field, format!("'{text}' is not one media type: write it as application/json"));
            let range = MediaType::parse(text).filter(|range| range.essence().contains('/')).ok_or_else(invalid)?;
            let schema = range.is_readable().then_some(SchemaEntry(0));
            Ok(MediaRule { range: range.into_owned(), schema, delimiters: Vec::new() })
        };
        let media = self.allowed_content_types.iter().map(rule).collect::<Result<Vec<_>, _>>()?;
        if media.is_empty() {
            return Err((field, "no body could pass: list a media type, such as application/json".to_owned()));
        }
        let compares_parameters = self.content_type_parameter_validation != Some(false);
        Ok(BodyRule { presence: BodyPresence::ByMethod, media, compares_parameters })
    }
}

/// The draft that a schema names in `$schema` takes precedence.
fn with_draft(schema: Value, default: Draft) -> (Value, Draft) {
    let draft = Some(default.detect(&schema)).filter(|draft| *draft != Draft::Unknown);
    (schema, draft.unwrap_or(default))
}

fn parse(text: &str) -> Result<Value, String> {
    let tree = json::read(text.as_bytes(), BOUNDS).map_err(|error| {
        let problem = match error.mistake {
            JsonMistake::Syntax | JsonMistake::Encoding => "this is not JSON: correct it",
            JsonMistake::RepeatedName => "an object repeats a name: remove one",
            JsonMistake::TooDeep | JsonMistake::TooManyValues => "the schema is too deep or too large: simplify it",
        };
        format!("at byte {}: {problem}", error.at)
    })?;
    compilation::reserve(tree.root().size() * VALUE_BYTES)?;
    Ok(tree.root().to_value())
}
