//! Serves the paths in the `api.lua` of custom plugins. A path that the Admin API has itself takes precedence.

use std::net::Ipv4Addr;

use bytes::Bytes;
use http::request::Parts;
use http::{Request, StatusCode};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::Doc;
use tidegate_lua::custom::admin_calls::{self, AdminRouteCall, AdminRouteFailure};
use tidegate_lua::custom::admin_route::AdminRoute;
use tidegate_plugins::bundled;

use crate::caller::Caller;
use crate::endpoints::table;
use crate::paths;

/// Whether the Admin API serves a path itself, if all bundled plugins are enabled.
pub fn is_built_in_path(path: &str) -> bool {
    table::find(path).is_some() || paths::find(path, &bundled::declarations()).is_some()
}

/// Logs each route that never runs.
pub(crate) fn warn_of_taken_paths() {
    for route in admin_calls::routes().filter(|route| is_built_in_path(&route.example)) {
        tracing::warn!("plugin '{}': {}", route.plugin, route.taken_warning());
    }
}

/// `members`: those of the JSON or the form in `body`.
pub(crate) async fn respond(
    route: &'static AdminRoute,
    head: &Parts,
    body: Bytes,
    members: Doc,
    caller: &Caller,
) -> Reply {
    let mut request = Request::from_parts(head.clone(), body);
    request.extensions_mut().insert(caller.author());
    let client = caller.client.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    match admin_calls::call(AdminRouteCall { route, request, members, client }).await {
        Ok(reply) => reply,
        Err(AdminRouteFailure::Unavailable(text)) => reply::message(StatusCode::SERVICE_UNAVAILABLE, text),
        Err(AdminRouteFailure::Code(reason)) => reply::unexpected(&reason),
    }
}
