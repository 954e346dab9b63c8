//! Reads the parameters and the bodies of all operations in a document.

use std::collections::{BTreeSet, HashSet};

use http::Method;
use tidegate_base::memory::compilation;
use tidegate_entity::declarative::convert_strictly_to_json;
use tidegate_entity::syntax::path_readings::other_readings;

use crate::api::dialect::SchemaConverter;
use crate::api::index::PathIndex;
use crate::document::part::{DocumentObject, DocumentPart, OpenapiDocument};
use crate::document::paths::{DescribedPath, for_each_path};
use crate::document::remarks::Remarks;
use crate::document::servers::base_paths;
use crate::document::template::PathTemplate;
use crate::request::media::{BodyFormat, MediaType};
use crate::request::rejection::{Rejection, RejectionKind};
use crate::request::rules::{
    BodyPresence, BodyRule, MediaRule, OperationRules, ParameterPlace, ParameterRule, ParameterStyle, RequestRules,
};

/// The headers that OpenAPI describes elsewhere, so that a parameter with such a name is ignored.
const RESERVED_HEADERS: [&str; 3] = ["accept", "content-type", "authorization"];
/// Estimated memory in bytes of a segment in the index.
const SEGMENT_BYTES: usize = 1_000;
/// Maximum number of segments in a template. The search recurses for each.
const SEGMENTS_MAX: usize = 64;

pub(crate) struct CompiledApi {
    pub rules: RequestRules,
    index: PathIndex,
}

/// What precedes the paths of the document in the paths of requests.
pub(crate) enum BasePath {
    None,
    OfServers,
    /// Replaces the base paths of the servers at the top level. Empty, or without a final slash.
    Custom(String),
}

/// The position of an operation, and the names and values of the parameters in the path.
pub(crate) type FoundOperation = (usize, Vec<(String, String)>);

struct ApiReader<'d> {
    schemas: SchemaConverter<'d>,
    /// The base paths of the operations without servers of their own. `None`: servers are ignored.
    base_paths: Option<BTreeSet<String>>,
    operations: Vec<OperationRules>,
    index: PathIndex,
}

impl CompiledApi {
    /// Compiles a document in JSON or YAML. The error names the place in the document.
    pub(crate) fn of(file: &[u8], base_path: &BasePath) -> Result<Self, String> {
        let mut converted = String::new();
        let document = OpenapiDocument::parse(file, convert_strictly_to_json, &mut converted, &mut Remarks::default())?;
        let root = document.root().object()?;
        let base_paths = match base_path {
            BasePath::None => None,
            BasePath::OfServers => Some(base_paths(&root)?),
            BasePath::Custom(path) => Some([path.clone()].into()),
        };

        let schemas = SchemaConverter::new(&document);
        let mut reader = ApiReader { schemas, base_paths, operations: Vec::new(), index: PathIndex::default() };
        for_each_path(&root.object("paths")?, |path| reader.path(&path))?;
        let rules = RequestRules::new(reader.schemas.compile()?, reader.operations, credential_names(&root));
        Ok(Self { rules, index: reader.index })
    }

    /// Returns the operation for a normalised path, if there is one.
    pub(crate) fn find(&self, method: &Method, path: &[u8]) -> Result<Option<FoundOperation>, Rejection> {
        let text = String::from_utf8_lossy(path);
        let mut values = Vec::new();
        let Some(found) = self.index.find(method, &text, &mut values) else { return Ok(None) };

        // A service that decodes `%2F` before it routes would run that operation with what was checked for this one.
        for reading in other_readings(path) {
            let other = self.index.find(method, &String::from_utf8_lossy(&reading), &mut Vec::new());
            if other.is_some_and(|other| other.position != found.position) {
                let detail = "the path has an escape or a semicolon with which it can mean two operations";
                return Err(Rejection::new(RejectionKind::Operation, detail));
            }
        }
        let values = found.names.iter().zip(values).map(|(name, value)| (name.clone(), value.to_owned()));
        Ok(Some((found.position, values.collect())))
    }
}

impl<'d> ApiReader<'d> {
    fn path(&mut self, path: &DescribedPath<'d>) -> Result<(), String> {
        for (method, part) in &path.operations {
            let object = part.object()?;
            let templates = self.templates(path, &object, part)?;
            for template in &templates {
                self.index.insert(template, method.clone(), self.operations.len());
            }

            // Those of the operation replace those of its path.
            let mut parameters = Vec::new();
            let mut seen = HashSet::new();
            for part in object.list("parameters")?.iter().chain(&path.object.list("parameters")?) {
                let rule = self.parameter(part)?;
                let (is_used, name) = match &rule.place {
                    ParameterPlace::Header(name) => (!RESERVED_HEADERS.contains(&name.as_str()), ""),
                    // No request could have it.
                    ParameterPlace::Path => {
                        (templates.iter().all(|it| it.parameters().contains(&rule.name)), &*rule.name)
                    }
                    _ => (true, &*rule.name),
                };
                if is_used && seen.insert((rule.place.clone(), name.to_owned())) {
                    parameters.push(rule);
                }
            }

            let body = object.get("requestBody").map(|part| self.body(part)).transpose()?.flatten();
            self.operations.push(OperationRules { label: format!("{method} {}", path.path).into(), parameters, body });
        }
        Ok(())
    }

    /// Returns the template of an operation under each of its base paths.
    fn templates(
        &self,
        path: &DescribedPath<'d>,
        operation: &DocumentObject<'d>,
        part: &DocumentPart<'d>,
    ) -> Result<Vec<PathTemplate>, String> {
        let mut bases = BTreeSet::new();
        if let Some(of_document) = &self.base_paths {
            let candidates = [&base_paths(operation)?, &base_paths(&path.object)?, of_document];
            bases = candidates.into_iter().find(|bases| !bases.is_empty()).cloned().unwrap_or_default();
        }
        if bases.is_empty() {
            bases.insert(String::new());
        }

        let template = |base: String| -> Result<PathTemplate, String> {
            let template = PathTemplate::parse(&(base + path.path), &mut |_| ()).map_err(|it| part.error(it))?;
            if template.segments().len() > SEGMENTS_MAX {
                return Err(part.error(format!("the path has more than {SEGMENTS_MAX} segments: shorten it")));
            }
            let bytes = template.segments().len() * SEGMENT_BYTES;
            part.charge(bytes)?;
            compilation::reserve(bytes)?;
            Ok(template)
        };
        bases.into_iter().map(template).collect()
    }

    fn parameter(&mut self, part: &DocumentPart<'d>) -> Result<ParameterRule, String> {
        let object = part.object()?;
        let field =
            |name| object.text(name)?.ok_or_else(|| part.error(format!("the parameter has no '{name}': add it")));
        let style = object.text("style")?;
        let rule = ParameterRule::new(&field("name")?, &field("in")?, style.as_deref(), object.flag("explode")?);
        let mut rule = rule.map_err(|problem| part.error(problem))?;
        rule.is_required = object.flag("required")? == Some(true);
        rule.allows_empty = object.flag("allowEmptyValue")? == Some(true);

        let mut schema = object.get("schema").map(|schema| schema.value);
        if let Some((media_type, media)) = object.object("content")?.members.first() {
            let media_type = parse_range(media_type, media)?;
            schema = media.object()?.get("schema").map(|schema| schema.value).filter(|_| media_type.is_readable());
            if media_type.format() == BodyFormat::Json {
                rule.style = ParameterStyle::Json;
            }
        }
        rule.schema = schema.map(|schema| self.schemas.entry(schema, rule.style != ParameterStyle::Json));
        Ok(rule)
    }

    /// Returns `None` if the document names no media type.
    fn body(&mut self, part: &DocumentPart<'d>) -> Result<Option<BodyRule>, String> {
        let object = part.object()?;
        let mut media = Vec::new();
        for (media_type, part) in object.object("content")?.members {
            let range = parse_range(media_type, &part)?;
            let described = part.object()?;
            let schema = described.get("schema").filter(|_| range.is_readable());
            let schema = schema.map(|schema| self.schemas.entry(schema.value, range.format() != BodyFormat::Json));
            media.push(MediaRule { range, schema, delimiters: delimiters(&described)? });
        }

        let is_required = object.flag("required")? == Some(true);
        let presence = if is_required { BodyPresence::Required } else { BodyPresence::Optional };
        Ok((!media.is_empty()).then_some(BodyRule { presence, media, compares_parameters: false }))
    }
}

fn parse_range(text: &str, part: &DocumentPart<'_>) -> Result<MediaType<'static>, String> {
    let invalid = || part.error(format!("'{text}' is not one media type: list each one separately"));
    Ok(MediaType::parse(text).ok_or_else(invalid)?.into_owned())
}

/// Reads the `encoding` of a form, whose fields have the styles of query parameters.
fn delimiters(media: &DocumentObject<'_>) -> Result<Vec<(String, char)>, String> {
    let mut delimiters = Vec::new();
    for (name, part) in media.object("encoding")?.members {
        let encoding = part.object()?;
        let rule = ParameterRule::new(name, "query", encoding.text("style")?.as_deref(), encoding.flag("explode")?);
        let delimiter = rule.map_err(|problem| part.error(problem))?.delimiter();
        delimiters.extend(delimiter.map(|delimiter| (name.to_owned(), delimiter)));
    }
    Ok(delimiters)
}

/// A broken security scheme is skipped, because nothing is validated by it.
fn credential_names(root: &DocumentObject<'_>) -> Vec<String> {
    let schemes = root.object("components").and_then(|components| components.object("securitySchemes"));
    let name = |(_, part): &(&str, DocumentPart<'_>)| {
        let scheme = part.object().ok()?;
        match (scheme.text("in").ok()?.as_deref(), scheme.text("name").ok()?) {
            (Some("cookie"), _) => Some("cookie".to_owned()),
            (Some(_), Some(name)) => Some(name),
            _ => Some("authorization".to_owned()),
        }
    };
    BTreeSet::from_iter(schemes.unwrap_or_default().members.iter().filter_map(name)).into_iter().collect()
}
