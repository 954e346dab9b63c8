//! Turns an OpenAPI document into a declarative configuration: a service for each host, and a route for each operation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declarative::yaml_text;
use tidegate_entity::kind::plugin_declaration::Plugins;

use crate::cli::config::openapi::document::OpenapiDocument;
use crate::cli::config::openapi::names::{distinct, slug};
use crate::cli::config::openapi::operations::{ApiOperation, DescribedApi};
use crate::cli::config::openapi::plugins::{StatedPlugin, most_specific};
use crate::cli::config::openapi::precedence::{self, ClaimRank, RequestClaim};
use crate::cli::config::openapi::remarks::Remarks;
use crate::cli::config::openapi::security::{KEY_AUTH, RouteGuard};
use crate::cli::config::openapi::servers::UrlOption;
use crate::cli::terminal::without_controls;

const HEADING: &str = "# Written by `tidegate config from-openapi`.\n";
/// The response of a closed route. Clients would retry after 503, or ask for credentials after 401.
const CLOSED_STATUS: u16 = 403;
const CLOSED_MESSAGE: &str = "This operation is closed until the gateway can check its credentials";

pub(super) struct TranslatedApi {
    pub yaml: String,
    /// The warnings and a summary, for the terminal.
    pub report: String,
}

/// An operation that gets a route.
struct Routed<'a, 'd> {
    operation: &'a ApiOperation<'d>,
    name: String,
    priority: usize,
}

/// Translates a document in JSON or YAML. The error names the place in the document.
pub(super) fn translate(file: &[u8], url: Option<&UrlOption>, plugins: &Plugins) -> Result<TranslatedApi, String> {
    let mut remarks = Remarks::default();
    let document = OpenapiDocument::parse(file, &mut remarks)?;
    let api = DescribedApi::read(&document.root(), url, plugins, &mut remarks)?;
    let routes = routed(&api, &mut remarks)?;

    let mut by_origin = BTreeMap::<&str, Vec<&Routed<'_, '_>>>::new();
    for route in &routes {
        by_origin.entry(route.operation.server.origin.as_str()).or_default().push(route);
    }
    let names = distinct(&Vec::from_iter(by_origin.keys().map(|origin| (service_name(&api, origin), *origin))));
    let mut services = Vec::new();
    for (name, (origin, routes)) in names.iter().zip(&by_origin) {
        services.push(service(name, origin, routes, &api.plugins)?);
    }

    let config =
        Doc::from_iter([("_format_version".to_owned(), json!("3.0")), ("services".to_owned(), services.into())]);
    Ok(TranslatedApi {
        yaml: format!("{HEADING}{}", yaml_text(&config)),
        report: format!("{remarks}{}", summary(&routes)),
    })
}

/// Names and ranks the operations. Leaves out those whose requests all go to another one.
fn routed<'a, 'd>(api: &'a DescribedApi<'d>, remarks: &mut Remarks) -> Result<Vec<Routed<'a, 'd>>, String> {
    let operations = &api.operations;
    let claims = operations.iter().map(|operation| RequestClaim {
        method: &operation.method,
        template: &operation.template,
        strictness: operation.strictness,
    });
    let too_many = |at: usize| operations[at].part.error("its path overlaps with too many others: split the document");
    let ranks = precedence::rank(&Vec::from_iter(claims)).map_err(too_many)?;

    // With the name of the API, because importing a file replaces the routes of another API that have the same names.
    let wanted = operations.iter().map(|operation| (format!("{}_{}", api.name, operation.name), &*operation.label));
    let names = distinct(&Vec::from_iter(wanted));

    let mut routes = Vec::new();
    for ((operation, name), rank) in operations.iter().zip(names).zip(ranks) {
        match rank {
            ClaimRank::Priority(priority) => routes.push(Routed { operation, name, priority }),
            ClaimRank::HiddenBy(other) => {
                let other = &operations[other].label;
                let text = format!("no route, because {other} gets the same requests: give them paths that differ");
                remarks.add(text, &operation.label);
            }
        }
    }
    Ok(routes)
}

fn service_name(api: &DescribedApi<'_>, origin: &str) -> String {
    if api.origin.as_deref() == Some(origin) { api.name.clone() } else { format!("{}_{}", api.name, slug(origin)) }
}

/// The plugins at the top level go on the service, so that a limit counts the requests of all its routes together. One
/// that could serve the requests of a closed route goes on each of the other routes instead.
fn service(name: &str, url: &str, routes: &[&Routed<'_, '_>], plugins: &[StatedPlugin<'_>]) -> Result<Value, String> {
    let has_closed_route = routes.iter().any(|route| route.operation.strictness.is_closed);
    let (on_routes, on_service): (Vec<_>, Vec<_>) = plugins.iter().partition(|it| has_closed_route && it.may_serve);

    let mut service = json!({ "name": name, "url": url });
    if !on_service.is_empty() {
        service["plugins"] = entities(&on_service)?.into();
    }
    let routes = routes.iter().map(|routed| route(routed, &on_routes, plugins));
    service["routes"] = routes.collect::<Result<Value, String>>()?;
    Ok(service)
}

/// `moved`: those of the `top_level` plugins that are not on the service.
fn route(
    routed: &Routed<'_, '_>,
    moved: &[&StatedPlugin<'_>],
    top_level: &[StatedPlugin<'_>],
) -> Result<Value, String> {
    let operation = routed.operation;
    let mut route = json!({
        "name": routed.name,
        "methods": [operation.method],
        "paths": [operation.template.route_path()],
        "strip_path": false,
    });
    if routed.priority > 0 {
        route["regex_priority"] = routed.priority.into();
    }
    if operation.is_public {
        route["tags"] = json!(["intent:public"]);
    }

    let mut stated = most_specific(&Vec::from_iter(operation.plugins.iter().chain(moved.iter().copied())));
    let plugins = match &operation.guard {
        RouteGuard::Nothing => entities(&stated)?,
        RouteGuard::Key(config) => {
            stated.retain(|plugin| plugin.name != KEY_AUTH);
            let own = operation.plugins.iter().chain(top_level).find(|plugin| plugin.runs && plugin.name == KEY_AUTH);
            [vec![key_auth(config, own)?], entities(&stated)?].concat()
        }
        RouteGuard::Closed => {
            let config = json!({ "status_code": CLOSED_STATUS, "message": CLOSED_MESSAGE });
            vec![json!({ "name": "request-termination", "config": config })]
        }
    };
    if !plugins.is_empty() {
        route["plugins"] = plugins.into();
    }
    Ok(route)
}

/// Returns `key-auth` with the config for the schemes. What the document's own instance sets takes precedence.
fn key_auth(for_schemes: &Value, own: Option<&StatedPlugin<'_>>) -> Result<Value, String> {
    let Some(own) = own else { return Ok(json!({ "name": KEY_AUTH, "config": for_schemes })) };
    let mut plugin = own.entity()?;
    let mut config = for_schemes.clone();
    for (field, value) in plugin.get("config").and_then(Value::as_object).into_iter().flatten() {
        config[field] = value.clone();
    }
    plugin.insert("config".to_owned(), config);
    // It is unique, and the service may have the original.
    plugin.shift_remove("instance_name");
    Ok(plugin.into())
}

fn entities(plugins: &[&StatedPlugin<'_>]) -> Result<Vec<Value>, String> {
    plugins.iter().map(|plugin| plugin.entity().map(Value::Object)).collect()
}

fn summary(routes: &[Routed<'_, '_>]) -> String {
    let operations = || routes.iter().map(|route| route.operation);
    let urls = BTreeSet::from_iter(operations().map(|it| format!("{}{}", it.server.origin, it.server.base_path)));
    let urls = without_controls(&Vec::from_iter(urls).join(", "));

    let closed = operations().filter(|it| it.strictness.is_closed).count();
    let protected = operations().filter(|it| !it.strictness.is_closed && it.strictness.authentications > 0).count();
    let open = routes.len() - closed - protected;
    format!("Routes to {urls}: {protected} with authentication, {open} without, {closed} closed\n")
}
