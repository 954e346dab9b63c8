//! Turns an OpenAPI document into a declarative configuration: a service for each host, and a route for each operation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_base::order::Order;
use tidegate_entity::Doc;
use tidegate_entity::declarative::{convert_strictly_to_json, convert_to_json, yaml_text};
use tidegate_entity::kind::plugin_declaration::Plugins;

use crate::document::part::OpenapiDocument;
use crate::document::remarks::{Remarks, without_controls};
use crate::import::guard::RouteGuard;
use crate::import::names::{distinct, slug};
use crate::import::operations::{ApiOperation, DescribedApi};
use crate::import::options::{AddedPlugin, ImportOptions};
use crate::import::plugins::{PLUGIN_PREFIX, StatedPlugin, most_specific, with_defaults};
use crate::import::precedence::{self, ClaimRank, RequestClaim};
use crate::import::security::KEY_AUTH;
use crate::plugins::oas_validation;

const HEADING: &str = "# Written by `tidegate config from-openapi`.\n";
const CORS: &str = "cors";
const PUBLIC_TAG: &str = "intent:public";
const CLOSED_TAG: &str = "closed";
/// The response of a closed route. Clients would retry after 503, or ask for credentials after 401.
const CLOSED_STATUS: u16 = 403;
const CLOSED_MESSAGE: &str = "This operation is closed until the gateway can check its credentials";

#[non_exhaustive]
pub struct TranslatedApi {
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
pub fn translate(file: &[u8], options: &ImportOptions, plugins: &Plugins) -> Result<TranslatedApi, String> {
    let mut remarks = Remarks::default();
    let mut converted = String::new();
    let document = OpenapiDocument::parse(file, convert_to_json, &mut converted, &mut remarks)?;
    let api = DescribedApi::read(&document.root(), options, plugins, &mut remarks)?;
    let validation = validation(file, &api, options, plugins)?;
    let routes = routed(&api, &mut remarks)?;

    let mut by_origin = BTreeMap::<&str, Vec<&Routed<'_, '_>>>::new();
    for route in &routes {
        by_origin.entry(route.operation.server.origin.as_str()).or_default().push(route);
    }
    let names = distinct(&Vec::from_iter(by_origin.keys().map(|origin| (service_name(&api, origin), *origin))));
    let mut services = Vec::new();
    for (name, (origin, routes)) in names.iter().zip(&by_origin) {
        services.push(service(name, origin, routes, &api.plugins, validation.as_ref())?);
    }

    let config =
        Doc::from_iter([("_format_version".to_owned(), json!("3.0")), ("services".to_owned(), services.into())]);
    Ok(TranslatedApi {
        yaml: format!("{HEADING}{}", yaml_text(&config)),
        report: format!("{remarks}{}", summary(&routes)),
    })
}

/// Returns the plugin for `--validate`.
fn validation(
    file: &[u8],
    api: &DescribedApi<'_>,
    options: &ImportOptions,
    plugins: &Plugins,
) -> Result<Option<Doc>, String> {
    let Some(stated) = &options.validation else { return Ok(None) };
    let name = oas_validation::PLUGIN.declaration.name;
    if let Some(own) = api.plugins.iter().find(|plugin| plugin.name == name) {
        return Err(own.part.error("--validate adds this plugin too: remove one of them"));
    }

    let mut converted = String::new();
    let document = OpenapiDocument::parse(file, convert_strictly_to_json, &mut converted, &mut Remarks::default())?;
    // The configs of plugins may have secrets.
    let mut text = String::new();
    document.root().value.write(&mut text, &|name| name.starts_with(PLUGIN_PREFIX));
    // A declarative file reads `${{` as the start of an environment variable. In JSON it can occur only inside a string,
    // where an escaped brace means the same.
    let text = text.replace("${{", r"$\u007b{");

    let mut config = Doc::from_iter([("include_base_path".to_owned(), true.into())]);
    if let Some(base_path) = options.url.as_ref().and_then(|url| url.base_path.as_deref()) {
        config.insert("custom_base_path".to_owned(), if base_path.is_empty() { "/" } else { base_path }.into());
    }
    config.extend(stated.clone());
    config.extend([("api_spec_encoded".to_owned(), false.into()), ("api_spec".to_owned(), text.into())]);
    let entity = AddedPlugin { name: name.to_owned(), config }.entity();
    with_defaults(entity.clone(), plugins).map_err(|problem| format!("--validate cannot be used: {problem}"))?;
    Ok(Some(entity))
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
fn service(
    name: &str,
    url: &str,
    routes: &[&Routed<'_, '_>],
    plugins: &[StatedPlugin<'_>],
    validation: Option<&Doc>,
) -> Result<Value, String> {
    let has_closed_route = routes.iter().any(|route| route.operation.strictness.is_closed);
    let (on_routes, on_service): (Vec<_>, Vec<_>) = plugins.iter().partition(|it| has_closed_route && it.may_serve);

    let mut service = json!({ "name": name, "url": url });
    let mut on_service = entities(&on_service)?;
    if let Some(validation) = validation {
        let mut validation = Value::Object(validation.clone());
        // It would run before `request-termination`, and so for clients that nothing has authenticated.
        if has_closed_route {
            validation["condition"] = format!("route.tags == null || !('{CLOSED_TAG}' in route.tags)").into();
        }
        on_service.push(validation);
    }
    if !on_service.is_empty() {
        service["plugins"] = on_service.into();
    }
    let mut all = routes
        .iter()
        .map(|routed| route(routed, &on_routes, plugins, validation.is_some()))
        .collect::<Result<Vec<_>, _>>()?;
    all.extend(preflight_routes(routes, plugins)?);
    service["routes"] = all.into();
    Ok(service)
}

/// Returns the routes that let `cors` answer the preflights for the operations to which it applies. They match nothing
/// but such a preflight.
fn preflight_routes(routes: &[&Routed<'_, '_>], top_level: &[StatedPlugin<'_>]) -> Result<Vec<Value>, String> {
    let own_options = routes.iter().filter(|it| it.operation.method == "OPTIONS");
    let own_options = BTreeSet::from_iter(own_options.map(|it| it.operation.template.segments()));

    // The operations of a path share a route, unless their instances of `cors` or their ranks differ.
    let mut groups = BTreeMap::<_, (&StatedPlugin<'_>, Vec<&Routed<'_, '_>>)>::new();
    for routed in routes.iter().filter(|it| !it.operation.strictness.is_closed) {
        let ApiOperation { plugins, template, .. } = routed.operation;
        let cors = plugins.iter().chain(top_level).find(|plugin| plugin.runs && plugin.name == CORS);
        if let Some(cors) = cors.filter(|_| !own_options.contains(template.segments())) {
            let key = (template.segments(), &cors.part.pointer, routed.priority);
            groups.entry(key).or_insert((cors, Vec::new())).1.push(routed);
        }
    }

    let mut preflights = Vec::new();
    for (cors, mut group) in groups.into_values() {
        group.order_by_key(|routed| &routed.name);
        let methods = Vec::from_iter(group.iter().map(|routed| &routed.operation.method));
        let mut route = bare_route(group[0]);
        route["name"] = format!("{}.preflight", group[0].name).into();
        route["methods"] = json!(["OPTIONS"]);
        route["headers"] = json!({ "origin": ["~*."], "access-control-request-method": methods });

        let mut own = cors.entity()?;
        // It is unique, and the original is elsewhere.
        own.shift_remove("instance_name");
        if own.get("config").is_some_and(|config| config["preflight_continue"] == true) {
            route["tags"] = json!([PUBLIC_TAG]);
            route["plugins"] = json!([own]);
        } else {
            // If `cors` is disabled later, the route must not begin to forward.
            route["plugins"] = json!([own, termination("This route only answers the preflights of browsers")]);
        }
        preflights.push(route);
    }
    Ok(preflights)
}

fn bare_route(routed: &Routed<'_, '_>) -> Value {
    let mut route = json!({
        "name": routed.name,
        "methods": [routed.operation.method],
        "paths": [routed.operation.template.route_path()],
        "strip_path": false,
    });
    if routed.priority > 0 {
        route["regex_priority"] = routed.priority.into();
    }
    route
}

fn termination(message: &str) -> Value {
    json!({ "name": "request-termination", "config": { "status_code": CLOSED_STATUS, "message": message } })
}

/// `moved`: those of the `top_level` plugins that are not on the service.
fn route(
    routed: &Routed<'_, '_>,
    moved: &[&StatedPlugin<'_>],
    top_level: &[StatedPlugin<'_>],
    is_validated: bool,
) -> Result<Value, String> {
    let operation = routed.operation;
    let mut route = bare_route(routed);
    if operation.is_public {
        route["tags"] = json!([PUBLIC_TAG]);
    } else if operation.strictness.is_closed && is_validated {
        route["tags"] = json!([CLOSED_TAG]);
    }

    let mut stated = most_specific(&Vec::from_iter(operation.plugins.iter().chain(moved.iter().copied())));
    let plugins = match &operation.guard {
        RouteGuard::Nothing | RouteGuard::App => entities(&stated)?,
        RouteGuard::Key(config) => {
            stated.retain(|plugin| plugin.name != KEY_AUTH);
            let own = operation.plugins.iter().chain(top_level).find(|plugin| plugin.runs && plugin.name == KEY_AUTH);
            [vec![key_auth(config, own)?], entities(&stated)?].concat()
        }
        RouteGuard::Chosen(chosen) => {
            stated.retain(|plugin| chosen.iter().all(|other| other.name != plugin.name));
            chosen.iter().map(|plugin| plugin.entity().into()).chain(entities(&stated)?).collect()
        }
        RouteGuard::Closed => vec![termination(CLOSED_MESSAGE)],
    };
    if !plugins.is_empty() {
        route["plugins"] = plugins.into();
    }
    Ok(route)
}

/// Returns `key-auth` with the config for the schemes. What the document's own instance sets takes precedence.
fn key_auth(for_schemes: &Doc, own: Option<&StatedPlugin<'_>>) -> Result<Value, String> {
    let Some(own) = own else { return Ok(json!({ "name": KEY_AUTH, "config": for_schemes })) };
    let mut plugin = own.entity()?;
    let mut config = for_schemes.clone();
    config.extend(plugin.get("config").and_then(Value::as_object).cloned().unwrap_or_default());
    plugin.insert("config".to_owned(), config.into());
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
    let by_app = operations().filter(|it| matches!(it.guard, RouteGuard::App)).count();
    let open = routes.len() - closed - protected - by_app;
    let by_app = if by_app > 0 { format!("{by_app} checked by the app, ") } else { String::new() };
    format!("Routes to {urls}: {protected} with authentication, {by_app}{open} without, {closed} closed\n")
}
