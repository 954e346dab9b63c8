//! `POST /batch`: several writes that take effect together, or not at all.
//!
//! The body is a list of operations such as `{"method": "POST", "path": "/services", "body": {…}}`. They are executed
//! in their order in one transaction, so an operation sees the results of earlier ones.

use http::{Method, StatusCode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tidegate_admin_http::body::{self, ParsedBody};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::pace;
use tidegate_entity::Doc;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::syntax::bounded_tree::LIST_BYTES_PER_BYTE;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_entity::syntax::saved_text;

use crate::endpoints::kind_endpoints;
use crate::entities::conditional::RequestConditions;
use crate::entities::planned_write::PlannedWrite;
use crate::entities::{AdminRequest, EntityApi};
use crate::paths;

/// Maximum number of operations. Each takes about 0.1 ms to validate, and other writes wait while they are committed.
const OPERATIONS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Operation {
    method: String,
    path: String,
    #[serde(default)]
    body: Option<Doc>,
    /// `ETag` that the entity must have, as in the header `If-Match`. `None`: the operation has no condition.
    #[serde(default)]
    if_match: Option<String>,
}

/// Parses a batch and returns the write that executes it, or the error response if the body is invalid.
pub(crate) fn plan<'a>(
    entities: EntityApi<'a>,
    body: &[u8],
    methods_of: FixedMethods,
) -> Result<PlannedWrite<'a>, Reply> {
    if let Some(count) = list_len(body).filter(|count| *count > OPERATIONS_MAX) {
        let text = format!("a batch can have {OPERATIONS_MAX} operations, not {count}: split it");
        return Err(reply::bad_request(&text));
    }
    let value = body::json(body, LIST_BYTES_PER_BYTE).map_err(|error| error.reply())?;
    let operations: Vec<Operation> = serde_json::from_value(value)
        .map_err(|error| reply::bad_request(&format!("expected a list of operations: {error}")))?;
    Ok(Box::new(move |draft| Ok(execute_all(entities, &operations, methods_of, draft))))
}

/// Returns the number of items in a JSON list, without memory for any of them. `None` if the body is no such list.
fn list_len(body: &[u8]) -> Option<usize> {
    let text = saved_text::decode(body).ok()?;
    let items: Vec<IgnoredAny> = serde_json::from_reader(pace::yielding_reader(text.as_bytes())).ok()?;
    Some(items.len())
}

/// Executes all operations on the draft. If one fails, all changes are removed from the draft, and the response has the
/// status of the failed operation.
fn execute_all(
    entities: EntityApi<'_>,
    operations: &[Operation],
    methods_of: FixedMethods,
    draft: &mut Draft<'_>,
) -> Reply {
    let mut results = Vec::with_capacity(operations.len());
    let mut notices = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        pace::yield_point();
        let name = format!("{} {}", operation.method, operation.path);
        let reply = operation.execute(entities, methods_of, draft);
        let status = reply.status();
        let body = serde_json::from_slice(reply.body()).unwrap_or(Value::Null);
        if !status.is_success() {
            draft.reset();
            let suggestions = Vec::from_iter(reply::notices(reply.headers()));
            return reply::with_notices(failed(index, &shorten(&name), status, &body), &suggestions);
        }
        notices.extend(reply::notices(reply.headers()).map(|notice| format!("operation {index}: {notice}")));
        results.push(json!({ "status": status.as_u16(), "body": body }));
    }
    reply::with_notices(reply::ok(&results), &notices)
}

/// Returns the response if the operation at `index` failed with `status` and `body`.
fn failed(index: usize, name: &str, status: StatusCode, body: &Value) -> Reply {
    let reason = body["message"].as_str().unwrap_or_default();
    let message = format!("nothing was written, because operation {index} ({name}) failed: {reason}");
    reply::joined_errors(status, &json!({ "message": message, "operation": index, "error": body }))
}

/// Returns the methods of a path that is not one of entities; `None` if there is no such endpoint.
type FixedMethods = fn(&str) -> Option<String>;

impl Operation {
    fn execute(&self, entities: EntityApi<'_>, methods_of: FixedMethods, draft: &mut Draft<'_>) -> Reply {
        let endpoint = paths::find(&self.path, entities.plugins);
        let methods =
            endpoint.as_ref().map(|endpoint| endpoint.methods().to_owned()).or_else(|| methods_of(&self.path));
        let Some(methods) = methods else { return reply::not_found() };
        let method = Method::from_bytes(self.method.as_bytes()).unwrap_or(Method::TRACE);
        let is_write = matches!(method, Method::POST | Method::PUT | Method::PATCH | Method::DELETE);
        if !is_write || !paths::allows(&methods, &method) {
            return reply::method_not_allowed();
        }
        let Some(endpoint) = endpoint.filter(kind_endpoints::writes_entities) else {
            return reply::bad_request("only writes of entities can be part of a batch");
        };
        let allowed = entities.caller.identity.require(kind_endpoints::right_of(&endpoint), true);
        if let Err(refusal) =
            allowed.and_then(|()| kind_endpoints::check_path(entities.caller, &method, &endpoint, draft))
        {
            return refusal;
        }
        let conditions = self.if_match.as_deref().map(RequestConditions::if_match).unwrap_or_default();
        if let Some(refusal) = conditions.check(&method, &endpoint, draft) {
            return refusal;
        }
        let body = ParsedBody::of_doc(self.body.clone().unwrap_or_default());
        let request = AdminRequest { method, path: &self.path, query: QueryArguments::default(), body };
        match kind_endpoints::plan_write(&endpoint, entities, request) {
            Ok(write) => write(draft).unwrap_or_else(reply::rejected),
            Err(reply) => reply,
        }
    }
}
