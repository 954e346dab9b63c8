//! Runs the routes of `api.lua` on a worker.
//!
//! A request of the Admin API becomes an exchange without a route, and its code runs as the phase `access` does. So
//! `kong.request`, `kong.response` and `ngx` work as they do there.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use futures_util::future::{Either, select};
use http::header::CONTENT_TYPE;
use http::{Response, StatusCode};
use mlua::{Function, Lua, Table};
use serde_json::json;
use tidegate_core::plugin::{PluginResponse, Step};
use tidegate_entity::history::format::HistoryAuthor;
use tokio::task::spawn_local;
use uuid::Uuid;

use crate::context::LuaContext;
use crate::custom::admin_calls::{self, AdminRouteCall};
use crate::custom::admin_route::AdminRoute;
use crate::custom::program::{module_name, require};
use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::{Origin, Phase};
use crate::engine::errors::describe;
use crate::engine::run;
use crate::node::worker_number;
use crate::pdk::exit::JSON_TYPE;
use crate::pdk::json::{NullMembers, from_doc};
use crate::stored_exchange::StoredExchange;
use crate::{phase, worker};

/// Loads the `api.lua` of a plugin, and returns its routes.
pub(super) fn read_routes(lua: &Lua, plugin: &'static str) -> LuaResult<Vec<AdminRoute>> {
    let (describe, routes) = function_and_routes(lua, plugin, "describe")?;
    let origin = Origin { plugin, instance: Uuid::nil() };
    let described = run::call(lua, Phase::Init, origin, &describe, routes).map_err(failure)?;
    let described: BTreeMap<String, String> = lua.unpack_multi(described)?;
    described.into_iter().map(|(path, methods)| AdminRoute::new(plugin, path, methods).map_err(failure)).collect()
}

/// Serves the routes, if this thread is the first worker and there are any.
pub(super) fn start() {
    if worker_number() != Some(0) || admin_calls::routes().next().is_none() {
        return;
    }
    let mut calls = admin_calls::take_over();
    spawn_local(async move {
        while let Some((call, mut sender)) = calls.recv().await {
            spawn_local(async move {
                let result = match select(pin!(serve(call)), pin!(sender.closed())).await {
                    Either::Left((result, _)) => result,
                    Either::Right(_) => return,
                };
                let _ = sender.send(result);
            });
        }
    });
}

async fn serve(AdminRouteCall { route, request, members, client }: AdminRouteCall) -> Result<Response<Bytes>, String> {
    let lua = worker::state_with(None)?;
    let origin = Origin { plugin: route.plugin, instance: Uuid::nil() };
    let captures = route.captures(request.uri().path());
    let method = request.method().clone();
    let author = request.extensions().get::<HistoryAuthor>().cloned();
    let mut stored = StoredExchange::of_request(request, client).ok_or("the target of the request is not valid")?;
    if let Some(author) = author {
        stored.exchange().extensions.insert(author);
    }

    let step = function_and_routes(&lua, route.plugin, "serve").and_then(|(serve, routes)| {
        let table = |doc| from_doc(&lua, doc, NullMembers::Keep);
        let arguments = (routes, route.path.as_str(), method.as_str(), table(&captures)?, table(&members)?);
        Ok(phase::step(&lua, Phase::Access, origin, &serve, arguments, &mut stored.exchange()))
    });
    let mut step = step.map_err(|error| describe(&error))?;
    let (status, headers, body) = loop {
        match step {
            Step::Wait(wait) => step = wait.await(&mut stored.exchange()),
            Step::Respond(PluginResponse::Exit { status, headers, body }) => break (status, headers, body),
            Step::Respond(PluginResponse::Error { status, message, mut headers }) => {
                let message =
                    if message.is_empty() { status.canonical_reason().unwrap_or_default() } else { &*message };
                headers.retain(|(name, _)| *name != CONTENT_TYPE);
                headers.push((CONTENT_TYPE, JSON_TYPE));
                break (status, headers, json!({ "message": message }).to_string().into());
            }
            Step::Respond(_) | Step::Continue => break (StatusCode::OK, Vec::new(), Bytes::new()),
            Step::Fail(reason) => return Err(reason.replacen("the access of", "the api.lua of", 1)),
        }
    };
    if status.is_informational() {
        return Err(format!("the api.lua of plugin {origin} responds with the interim status {status}"));
    }
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().extend(headers);
    LuaContext::move_response_headers(stored.exchange().extensions, response.headers_mut());
    Ok(response)
}

/// Returns a function of `admin_routes.lua`, and the table that a plugin's `api.lua` returns.
fn function_and_routes(lua: &Lua, plugin: &'static str, name: &str) -> LuaResult<(Function, mlua::Value)> {
    let function = lua.unpack::<Table>(require(lua, plugin, "tidegate.admin_routes")?)?.get(name)?;
    Ok((function, require(lua, plugin, &module_name(plugin, "api"))?))
}
