//! Converts the declarations of operations to the `paths` of the description.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_access::right::Right;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Doc, Kind};

use crate::contract::operation::{ApiOperation, ApiResponse, ResponseContent};
use crate::contract::shape::{JsonMember, JsonShape};
use crate::contract::shared::{DRY_RUN, ERROR, OFFSET, SIZE, TAGS, TIMEOUT_MS, WAIT};
use crate::openapi::fields::described;
use crate::openapi::schemas::{NamedSchemas, singular};

/// The query arguments that operations refer to instead of repeating them.
const SHARED_ARGUMENTS: [JsonMember; 6] = [SIZE, OFFSET, TAGS, DRY_RUN, WAIT, TIMEOUT_MS];

/// The errors that many operations have: status, name and meaning.
const ERRORS: [(&str, &str, &str); 7] = [
    ("400", "BadRequest", "The query or the body is invalid."),
    ("401", "Unauthorized", "The node requires a token, and the request has no valid one."),
    ("404", "NotFound", "Something that the path names does not exist."),
    ("409", "Conflict", "Another entity has the same unique key."),
    ("412", "PreconditionFailed", "The condition in `If-Match` or `If-None-Match` is not met."),
    ("504", "NotAppliedEverywhere", "The write is stored, but the nodes in `missing` did not apply it in time."),
    (
        "default",
        "OtherError",
        "Another error, such as 403 (the token lacks the permission), 405 (no database), 413 (body too large), 415 (unknown media \
         type, with an HTML body) or 503 (database unavailable).",
    ),
];

/// The paths of the description, and the schemas to which they refer.
pub(super) struct DescribedPaths<'a> {
    schemas: NamedSchemas<'a>,
    by_path: BTreeMap<String, Value>,
}

impl<'a> DescribedPaths<'a> {
    pub(super) fn new(plugins: &'a Plugins) -> Self {
        Self { schemas: NamedSchemas::new(plugins), by_path: BTreeMap::new() }
    }

    /// Adds an operation, or replaces the one with the same path and method. `pattern` is a path as in `GET /endpoints`.
    pub(super) fn add(&mut self, pattern: &str, tag: &str, right: Right, operation: &ApiOperation<'_>) {
        let (path, keys) = path_and_keys(pattern);
        let mut parameters: Vec<Value> = operation.query.iter().map(|argument| self.shared_or_own(argument)).collect();
        if operation.is_conditional {
            parameters.extend(["If-Match", "If-None-Match"].map(|name| component("parameters", name)));
        }
        parameters.extend(operation.takes_key.then(|| component("parameters", "Idempotency-Key")));
        let is_write = operation.method != "GET" && !operation.only_reads;
        let mut shown = json!({
            "operationId": operation.id,
            "summary": operation.summary,
            "tags": [tag],
            "x-origin": if operation.is_own { "tidegate" } else { "kong" },
            "x-right": { "roles": right.roles(is_write), "scoped": right.admits_scopes },
        });
        if !parameters.is_empty() {
            shown["parameters"] = parameters.into();
        }
        if let Some(body) = operation.body {
            shown["requestBody"] = json!({ "required": true, "content": self.json_content(body) });
        }
        shown["responses"] = self.responses(operation, !keys.is_empty()).into();
        let item = self.by_path.entry(path).or_default();
        if !keys.is_empty() {
            item["parameters"] = keys.into();
        }
        item[operation.method.to_ascii_lowercase()] = shown;
    }

    /// Returns the members `paths` and `components` of the description.
    pub(super) fn finish(mut self) -> (Value, Value) {
        let text = json!({ "type": "string" });
        let mut parameters: Doc =
            SHARED_ARGUMENTS.iter().map(|argument| (argument.name.to_owned(), self.argument(argument))).collect();
        for (name, meaning) in [
            ("If-Match", "Executes the request only if the entity or collection has this `ETag`."),
            ("If-None-Match", "Executes the request only if the `ETag` is another one; `*` if nothing exists."),
            ("Idempotency-Key", "A repetition with this key, at any node, changes nothing and gets the same answer."),
        ] {
            parameters.insert(
                name.to_owned(),
                json!({ "name": name, "in": "header", "description": meaning, "schema": text }),
            );
        }
        let error = self.json_content(ERROR);
        let responses = ERRORS.map(|(_, name, meaning)| (name, json!({ "description": meaning, "content": error })));
        let mut responses: Value = responses.into_iter().collect();
        responses["OtherError"]["content"]["text/html"] = json!({ "schema": text });
        let header = |meaning: &str| json!({ "description": meaning, "schema": text });
        let components = json!({
            "schemas": self.schemas.by_name,
            "parameters": parameters,
            "responses": responses,
            "headers": {
                "ETag": header("The state of the entity or collection, for `If-Match` and `If-None-Match`."),
                "Warning": header("Warnings about parts of the write that have no effect."),
                "X-Tidegate-Revision": header("The revision that contains the write, as `EPOCH.NUMBER`."),
            },
        });
        (self.by_path.into_iter().collect(), components)
    }

    fn shared_or_own(&mut self, argument: &JsonMember) -> Value {
        match SHARED_ARGUMENTS.iter().any(|shared| (shared.name, shared.text) == (argument.name, argument.text)) {
            true => component("parameters", argument.name),
            false => self.argument(argument),
        }
    }

    fn argument(&mut self, argument: &JsonMember) -> Value {
        let schema = self.schemas.of(argument.shape);
        let shown = json!({ "name": argument.name, "in": "query", "required": argument.is_required, "schema": schema });
        described(shown, argument.text)
    }

    fn responses(&mut self, operation: &ApiOperation<'_>, has_keys: bool) -> Doc {
        let is_write = operation.query.iter().any(|argument| argument.name == WAIT.name);
        let mut responses = Doc::new();
        for response in operation.responses {
            let mut shown = self.response(response);
            let has_entity = operation.is_conditional && response.status != 204;
            let headers = [
                ("ETag", has_entity),
                ("X-Tidegate-Revision", is_write),
                ("Warning", is_write && operation.body.is_some()),
            ];
            for (name, _) in headers.into_iter().filter(|(_, is_sent)| *is_sent && response.status < 300) {
                shown["headers"][name] = component("headers", name);
            }
            responses.insert(response.status.to_string(), shown);
        }
        if operation.is_conditional && operation.method == "GET" {
            responses.insert("304".to_owned(), json!({ "description": "The `ETag` is that in `If-None-Match`." }));
        }
        let applies = |status: &str| match status {
            "400" => has_keys || operation.body.is_some() || !operation.query.is_empty(),
            "404" => has_keys,
            "409" => is_write && operation.body.is_some(),
            "412" => operation.is_conditional,
            "504" => is_write,
            _ => true,
        };
        for (status, name, _) in ERRORS.into_iter().filter(|(status, ..)| applies(status)) {
            responses.entry(status).or_insert_with(|| component("responses", name));
        }
        responses
    }

    fn response(&mut self, response: &ApiResponse) -> Value {
        let text = json!({ "schema": { "type": "string" } });
        let content = match response.content {
            ResponseContent::Empty => return json!({ "description": response.text }),
            ResponseContent::Json(shape) => self.json_content(shape),
            ResponseContent::JsonOrText(shape, media_type) => {
                let mut content = self.json_content(shape);
                content[media_type] = text;
                content
            }
            ResponseContent::Text(media_types) => media_types.iter().map(|media| (*media, text.clone())).collect(),
            // OpenAPI 3.1 has no keyword for the elements of a stream.
            ResponseContent::Events(shape) => {
                json!({ "text/event-stream": { "schema": text["schema"], "x-event-data": self.schemas.of(shape) } })
            }
        };
        json!({ "description": response.text, "content": content })
    }

    fn json_content(&mut self, shape: JsonShape) -> Value {
        json!({ "application/json": { "schema": self.schemas.of(shape) } })
    }
}

/// Returns a path in which placeholders that name a kind are singular, and the parameters for all its placeholders.
fn path_and_keys(pattern: &str) -> (String, Vec<Value>) {
    let mut segments = Vec::new();
    let mut keys = Vec::new();
    for segment in pattern.split('/') {
        let Some(name) = segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
            segments.push(segment.to_owned());
            continue;
        };
        let kind = Kind::named(name);
        let name = if let Some(kind) = kind { singular(kind) } else { name };
        let text = kind.map(|kind| key_description(kind, !keys.is_empty())).unwrap_or_default();
        keys.push(described(
            json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }),
            &text,
        ));
        segments.push(format!("{{{name}}}"));
    }
    (segments.join("/"), keys)
}

fn key_description(kind: Kind, is_nested: bool) -> String {
    let list = kind.child_lists.iter().find(|list| list.not_found.is_some());
    match (kind.nested_key.filter(|_| is_nested).or(kind.endpoint_key), list) {
        (Some(field), _) => format!("The `id` or `{field}` of the entity."),
        (None, Some(list)) => format!("The `id` of the entity, or one of its `{}`.", list.field),
        (None, None) => "The `id` of the entity.".to_owned(),
    }
}

fn component(section: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{section}/{name}") })
}
