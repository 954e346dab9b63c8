//! The OpenAPI 3.1 description of the Admin API, generated from the declarations of kinds, plugins and operations.
//!
//! Not an OpenAPI crate: those derive schemas from Rust types, and entities are declared in tables.

mod derived;
mod entities;
mod fields;
mod paths;
pub(crate) mod schemas;

use serde_json::{Value, json};
use tidegate_access::right::Right;
use tidegate_base::version::VERSION;
use tidegate_core::plugin::endpoint::PluginEndpoint;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::Plugins;

use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, ResponseContent, empty, json};
use crate::contract::shape::JsonShape;
use crate::openapi::paths::DescribedPaths;

const INTRODUCTION: &str = "The Admin API of tidegate, with the plugins and fields that this node has. `x-origin` says \
    whether Kong has an operation too, and `x-right` which roles of named tokens may call it, and whether with a scope. \
    Every path also answers OPTIONS, and HEAD if it answers GET. Entities can also be \
    sent as forms. The schemas do not express all rules, so the node may reject a body that they accept.";

/// The responses of `EndpointOutcome`.
const SHOWN: ApiResponse = json(200, "The document that the plugin returns.", JsonShape::Map(&JsonShape::Any));
const ANNOUNCED: ApiResponse = empty(204, "Done on this node; the other nodes follow.");
const NOT_FOUND: ApiResponse =
    ApiResponse { status: 404, text: "The plugin found nothing.", content: ResponseContent::Text(&["text/html"]) };

/// Returns the description. `declared` has the paths that do not follow from the kinds, with their operations.
pub(super) fn document(
    declared: impl Iterator<Item = (&'static str, Right, PathOperations)>,
    of_plugins: &[&PluginEndpoint],
    plugins: &Plugins,
) -> Value {
    let mut paths = DescribedPaths::new(plugins);
    entities::add_all(&mut paths, plugins);
    for (path, right, operations) in declared {
        operations.iter().for_each(|operation| paths.add(path, tag(path), right, operation));
        let of_plugin = of_plugins.iter().filter(|endpoint| endpoint.path == path);
        of_plugin.for_each(|endpoint| add_plugin_endpoint(&mut paths, endpoint, right));
    }
    let (paths, mut components) = paths.finish();
    components["securitySchemes"] = json!({
        "bearer": { "type": "http", "scheme": "bearer", "description": "A named token, `admin_token` or `admin_token_readonly`." },
        "kongAdminToken": { "type": "apiKey", "in": "header", "name": "Kong-Admin-Token", "description": "The same token." },
    });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "tidegate Admin API", "version": VERSION, "description": INTRODUCTION },
        "servers": [{ "url": "/" }],
        // The empty requirement stands for nodes without a token.
        "security": [{ "bearer": [] }, { "kongAdminToken": [] }, {}],
        "paths": paths,
        "components": components,
    })
}

/// Returns the tag of a path, by which generators group operations.
fn tag(path: &str) -> &'static str {
    match path.split('/').nth(1).unwrap_or_default() {
        "cluster" | "clustering" | "usage" => "cluster",
        "api-keys" | "audit" | "batch" | "config" | "history" | "tags" => "configuration",
        "schemas" => "schemas",
        "admin_tokens" => "tokens",
        first => Kind::all().iter().find(|kind| kind.path == Some(first)).map_or("node", |kind| kind.name),
    }
}

/// Adds an operation for each method, with an id such as `delete_proxy_cache_by_cache_key`.
fn add_plugin_endpoint(paths: &mut DescribedPaths<'_>, endpoint: &PluginEndpoint, right: Right) {
    let words = endpoint.path.replace('{', "by_").replace('}', "").replace(['/', '-', '.'], "_");
    for method in endpoint.methods.split(", ").filter(|method| !["HEAD", "OPTIONS"].contains(method)) {
        let id = format!("{}{words}", method.to_ascii_lowercase());
        let responses: &[_] = if method == "GET" { &[SHOWN, NOT_FOUND] } else { &[SHOWN, ANNOUNCED, NOT_FOUND] };
        let body = matches!(method, "PATCH" | "POST" | "PUT").then_some(JsonShape::Map(&JsonShape::Any));
        let operation = ApiOperation { body, ..ApiOperation::kong(method, &id, endpoint.summary, responses) };
        paths.add(endpoint.path, Kind::PLUGINS.name, right, &operation);
    }
}
