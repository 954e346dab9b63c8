//! What a document or a route demands of requests.

use std::sync::Arc;

use http::HeaderName;

use crate::request::media::MediaType;
use crate::schema::work::{CheckEffort, within};
use crate::schema::{SchemaEntry, SchemaSet};

pub(crate) struct RequestRules {
    pub schemas: SchemaSet,
    pub operations: Vec<OperationRules>,
    /// The names of the headers and query parameters that carry credentials. No operation lists them as parameters.
    pub credential_names: Vec<String>,
}

pub(crate) struct OperationRules {
    /// The method and the path as written, such as `GET /pets/{id}`. Empty for the rules of a route.
    pub label: Arc<str>,
    pub parameters: Vec<ParameterRule>,
    pub body: Option<BodyRule>,
}

#[derive(Clone)]
pub(crate) struct ParameterRule {
    pub name: String,
    pub place: ParameterPlace,
    pub style: ParameterStyle,
    /// Whether each item or member has a name of its own.
    pub explodes: bool,
    pub is_required: bool,
    /// Whether an empty text passes whatever the schema says.
    pub allows_empty: bool,
    pub schema: Option<SchemaEntry>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum ParameterPlace {
    Path,
    Query,
    /// The whole query is the value.
    Querystring,
    Header(HeaderName),
    Cookie,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ParameterStyle {
    Simple,
    Label,
    Matrix,
    Form,
    /// As `Form`, without percent-encoding.
    Cookie,
    SpaceDelimited,
    PipeDelimited,
    DeepObject,
    /// The value is a JSON text.
    Json,
}

pub(crate) struct BodyRule {
    pub presence: BodyPresence,
    pub media: Vec<MediaRule>,
    /// Whether a `Content-Type` needs the parameters of a listed type, and no others.
    pub compares_parameters: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyPresence {
    Optional,
    Required,
    /// Required unless the method usually has no body. A route may have any methods.
    ByMethod,
}

pub(crate) struct MediaRule {
    /// May have wildcards.
    pub range: MediaType<'static>,
    /// `None`: such bodies are not read.
    pub schema: Option<SchemaEntry>,
    /// The fields of a form that have all their items in one value, and the character between those.
    pub delimiters: Vec<(String, char)>,
}

/// Which parts of a request an instance checks.
pub(crate) struct CheckOptions {
    pub checks_body: bool,
    pub checks_path: bool,
    pub checks_query: bool,
    /// With the cookies.
    pub checks_headers: bool,
    pub refuses_other_query: bool,
    /// The headers that a request may have besides its parameters. `None`: any.
    pub other_headers: Option<Vec<String>>,
    /// Maximum number of errors that a rejection lists.
    pub details_max: usize,
}

impl RequestRules {
    pub(crate) fn new(schemas: SchemaSet, mut operations: Vec<OperationRules>, credential_names: Vec<String>) -> Self {
        // A file can have any bytes and any size, so it streams to the service.
        let bodies = operations.iter_mut().filter_map(|operation| operation.body.as_mut());
        for rule in bodies.flat_map(|body| &mut body.media).filter(|rule| !rule.range.has_fields()) {
            rule.schema.take_if(|entry| within(CheckEffort::Thorough, || schemas.shape(*entry).is_file()) == Ok(true));
        }
        Self { schemas, operations, credential_names }
    }

    pub(crate) fn is_credential(&self, name: &str) -> bool {
        self.credential_names.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

impl ParameterRule {
    /// Returns an optional parameter without a schema. The arguments are its fields `name`, `in`, `style` and `explode`.
    pub(crate) fn new(name: &str, place: &str, style: Option<&str>, explode: Option<bool>) -> Result<Self, String> {
        use ParameterStyle::{Cookie, DeepObject, Form, Label, Matrix, PipeDelimited, Simple, SpaceDelimited};
        let header = || name.parse().map_err(|_| format!("'{name}' is no name of a header: correct it"));
        // The default comes first.
        let (parsed_place, styles): (_, &[_]) = match place {
            "path" => (ParameterPlace::Path, &[("simple", Simple), ("label", Label), ("matrix", Matrix)]),
            "header" => (ParameterPlace::Header(header()?), &[("simple", Simple)]),
            "cookie" => (ParameterPlace::Cookie, &[("form", Form), ("cookie", Cookie)]),
            "querystring" => (ParameterPlace::Querystring, &[("form", Form)]),
            "query" => (
                ParameterPlace::Query,
                &[
                    ("form", Form),
                    ("spaceDelimited", SpaceDelimited),
                    ("pipeDelimited", PipeDelimited),
                    ("deepObject", DeepObject),
                ],
            ),
            _ => return Err(format!("a parameter cannot be in '{place}': write path, query, header or cookie")),
        };

        let Some(&(_, style)) = styles.iter().find(|(known, _)| style.is_none_or(|style| style == *known)) else {
            let known = Vec::from_iter(styles.iter().map(|(known, _)| *known)).join(" or ");
            return Err(format!("a {place} parameter cannot have the style '{}': write {known}", style.unwrap_or("")));
        };
        let explodes = explode.unwrap_or(matches!(style, Form | Cookie));
        let name = name.to_owned();
        Ok(Self { name, place: parsed_place, style, explodes, is_required: false, allows_empty: false, schema: None })
    }

    /// Returns the character between the items of a value; `None` if each item is a value of its own.
    pub(crate) fn delimiter(&self) -> Option<char> {
        match (self.style, self.explodes) {
            (ParameterStyle::Json | ParameterStyle::DeepObject, _) => None,
            (ParameterStyle::Simple, _) => Some(','),
            (ParameterStyle::Label, true) => Some('.'),
            (_, true) => None,
            (ParameterStyle::SpaceDelimited, false) => Some(' '),
            (ParameterStyle::PipeDelimited, false) => Some('|'),
            (_, false) => Some(','),
        }
    }
}

impl CheckOptions {
    pub(crate) fn checks(&self, place: &ParameterPlace) -> bool {
        match place {
            ParameterPlace::Path => self.checks_path,
            ParameterPlace::Query | ParameterPlace::Querystring => self.checks_query,
            ParameterPlace::Header(_) | ParameterPlace::Cookie => self.checks_headers,
        }
    }
}
