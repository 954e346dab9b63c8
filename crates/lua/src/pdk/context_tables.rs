//! The table that keeps the Lua values of one exchange, such as `kong.ctx.shared`, and the data from which
//! `context.lua` computes Kong's members of `ngx.ctx`.

use mlua::{IntoLuaMulti, Lua, Table, Value};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, GroupList};
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::exchange::response_control::ResponseBuffering;
use tidegate_plugin_kit::identity::verified_jwt;

use crate::call::{LuaCall, LuaPhase};
use crate::context::LuaContext;
use crate::engine::arguments::{LuaResult, one};
use crate::engine::current::with_request;
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::phases::REQUEST;
use crate::pdk::values::scalar_text;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    // Returns the table and the token that the plugin `jwt` has verified; nil without a request.
    plain("internal.request_values", |lua, _| {
        with_request(|call| {
            let Some(call) = call else { return one(lua, Value::Nil) };
            let token = verified_jwt(call.exchange).map(|token| lua.create_string(token)).transpose()?;
            (LuaContext::of(call.exchange.extensions).values(lua)?, token).into_lua_multi(lua)
        })
    }),
    plain("internal.timing", |lua, _| REQUEST.with(|call| one(lua, timing(lua, call.exchange)?))),
    plain("internal.destination", |lua, _| REQUEST.with(|call| one(lua, destination(lua, call.exchange)?))),
    plain("internal.authenticated_groups", |lua, _| {
        REQUEST.with(|call| {
            let groups = call.exchange.extensions.find::<AuthenticatedGroups>();
            one(lua, groups.map(|groups| lua.create_sequence_from(groups.0.names())).transpose()?)
        })
    }),
    plain("internal.is_buffered", |lua, _| {
        REQUEST.with(|call| one(lua, ResponseBuffering::is_enabled(call.exchange.extensions)))
    }),
];

/// Passes the groups that the code set as `kong.ctx.shared.authenticated_groups` or `ngx.ctx.authenticated_groups` to
/// the plugin `acl`.
pub(super) fn pass_authenticated_groups(call: &mut LuaCall<'_, '_>) -> LuaResult<()> {
    let (LuaPhase::Rewrite | LuaPhase::Access) = call.phase else { return Ok(()) };
    let extensions = &mut *call.exchange.extensions;
    let Some((_lua, values)) = extensions.find::<LuaContext>().and_then(LuaContext::existing_values) else {
        return Ok(());
    };
    for name in ["shared", "ngx"] {
        let Value::Table(table) = values.raw_get(name)? else { continue };
        let Value::Table(groups) = table.raw_get("authenticated_groups")? else { continue };
        let names = groups.sequence_values::<Value>().filter_map(|name| scalar_text(&name.ok()?));
        let names = names.map(|name| String::from_utf8_lossy(&name).into()).collect();
        extensions.insert(AuthenticatedGroups(GroupList::new(names)));
        break;
    }
    Ok(())
}

/// Returns the times in milliseconds that Kong keeps in `ngx.ctx`, as far as they are known.
fn timing(lua: &Lua, exchange: &Exchange<'_>) -> LuaResult<Table> {
    let Some(progress) = exchange.details.variables().map(|variables| variables.progress()) else {
        return lua.create_table();
    };
    let start = progress.started_at_ms;
    let latencies = progress.latencies;
    let own = exchange.details.response_source().map(|_| latencies.kong_ms);
    let proxied = latencies.proxy_ms.map(|_| latencies.kong_ms);
    lua.create_table_from([
        ("KONG_PROCESSING_START", Some(start)),
        ("KONG_ACCESS_START", Some(start)),
        ("KONG_ACCESS_TIME", own),
        ("KONG_ACCESS_ENDED_AT", own.map(|own| start + own)),
        ("KONG_PROXY_LATENCY", proxied),
        ("KONG_RESPONSE_LATENCY", own.filter(|_| proxied.is_none())),
        ("KONG_WAITING_TIME", latencies.proxy_ms),
        ("KONG_RECEIVE_TIME", proxied.map(|_| latencies.receive_ms)),
    ])
}

/// Returns the members of `ngx.ctx.balancer_data` that differ from those of the service.
fn destination(lua: &Lua, exchange: &Exchange<'_>) -> LuaResult<Table> {
    let table = lua.create_table()?;
    let tries = lua.create_table()?;
    if let Some(edits) = &exchange.request_edits.destination {
        match &edits.target {
            Some(TargetEdit::Host { host, port }) => {
                table.raw_set("host", &**host)?;
                table.raw_set("port", *port)?;
            }
            Some(TargetEdit::Upstream(name)) => table.raw_set("host", &**name)?,
            None => {}
        }
        table.raw_set("retries", edits.retries)?;
        for (name, timeout) in
            ["connect_timeout", "send_timeout", "read_timeout"].into_iter().zip(edits.timeouts_ms.iter().flatten())
        {
            table.raw_set(name, *timeout)?;
        }
    }
    for tried in exchange.details.variables().map(|variables| variables.progress().tries).unwrap_or_default() {
        let entry = lua.create_table()?;
        for target in [&entry, &table] {
            target.raw_set("ip", tried.address.ip().to_string())?;
            target.raw_set("port", tried.address.port())?;
        }
        tries.raw_push(entry)?;
    }
    table.raw_set("try_count", tries.raw_len())?;
    table.raw_set("tries", tries)?;
    Ok(table)
}
