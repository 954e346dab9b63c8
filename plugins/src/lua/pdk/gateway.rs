//! `kong.client`, `kong.router`, `kong.node`, `kong.log` and other parts of Kong's plugin development kit: consumers,
//! entities of the configuration, and logs.

use std::sync::Arc;

use mlua::{Lua, Table, Value};
use tidegate_core::entity::Entity;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, GroupList};
use tidegate_core::plugin::directory::{CredentialRef, Principal};
use tidegate_core::plugin::exchange::extensions::Extensions;
use uuid::Uuid;

use crate::identity::remove_forged_headers;
use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::context::{ContextTable, LuaContext};
use crate::lua::engine::arguments::{LuaArguments, LuaResult, failure, nothing, one, text_bytes};
use crate::lua::engine::host_function::{HostFunction, function};
use crate::lua::pdk::json::{NullMembers, from_doc, to_json};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    function("kong.client.get_ip", |lua, call, _| one(lua, call.exchange.client_ip.to_string())),
    function("kong.client.get_forwarded_ip", |lua, call, _| one(lua, call.exchange.client_ip.to_string())),
    function("kong.client.get_port", |lua, call, _| one(lua, call.exchange.details.peer_port())),
    function("kong.client.get_forwarded_port", |lua, call, _| one(lua, call.exchange.details.peer_port())),
    function("kong.client.get_protocol", |lua, call, _| one(lua, call.exchange.details.scheme())),
    function("kong.client.get_consumer", |lua, call, _| {
        entity(lua, call.exchange.consumer.map(|found| &*found.entity))
    }),
    function("kong.client.get_credential", |lua, call, _| match call.exchange.credential {
        Some(credential) => one(lua, lua.create_table_from([("id", credential.id.to_string())])?),
        None => nothing(),
    }),
    function("kong.client.load_consumer", |lua, call, arguments| {
        let consumer = call.exchange.directory.consumer(&arguments.text(0, "consumer_id")?);
        entity(lua, consumer.map(|found| &*found.entity))
    }),
    function("kong.client.authenticate", authenticate),
    function("kong.router.get_route", |lua, call, _| entity(lua, call.exchange.details.route().map(|found| &**found))),
    function("kong.router.get_service", |lua, call, _| {
        entity(lua, call.exchange.details.service().map(|found| &**found))
    }),
    function("kong.node.get_id", |lua, call, _| one(lua, call.node.id.to_string())),
    function("kong.node.get_hostname", |lua, call, _| one(lua, call.node.hostname.as_str())),
    function("kong.plugin.get_id", |lua, call, _| one(lua, call.plugin.to_string())),
    function("internal.write_log", |_, call, arguments| {
        write_log(&arguments.text(0, "level")?, &arguments.text(1, "message")?, call);
        nothing()
    }),
    function("kong.log.serialize", |lua, call, _| match &call.phase {
        LuaPhase::Log(entry) => one(lua, from_doc(lua, &entry.to_doc(), NullMembers::Drop)?),
        _ => Err(call.wrong_phase("log")),
    }),
    function("kong.log.set_serialize_value", set_serialize_value),
    function("internal.context", |lua, call, arguments| {
        let wanted = match &*arguments.text(0, "name")? {
            "shared" => ContextTable::Shared,
            "plugin" => ContextTable::Plugin(call.plugin),
            "ngx" => ContextTable::Nginx,
            _ => return nothing(),
        };
        one(lua, context_table(lua, &call.context(), wanted)?)
    }),
];

/// Returns an entity as a table, or nil. Members that are null are absent.
fn entity(lua: &Lua, found: Option<&Entity>) -> LuaResult {
    match found {
        Some(entity) => one(lua, from_doc(lua, &entity.doc(), NullMembers::Drop)?),
        None => nothing(),
    }
}

/// Returns a table that exists once per exchange, and creates it if there is none.
fn context_table(lua: &Lua, context: &LuaContext, wanted: ContextTable) -> LuaResult<Table> {
    let mut tables = context.tables().borrow_mut();
    if let Some((_, table)) = tables.iter().find(|(found, _)| *found == wanted) {
        return Ok(table.clone());
    }
    let table = lua.create_table()?;
    tables.push((wanted, table.clone()));
    Ok(table)
}

/// Passes the groups that the code set as `kong.ctx.shared.authenticated_groups` or `ngx.ctx.authenticated_groups` to
/// the plugin `acl`.
pub(super) fn pass_authenticated_groups(extensions: &mut Extensions) -> LuaResult<()> {
    let Some(context) = extensions.find::<LuaContext>().cloned() else { return Ok(()) };
    for wanted in [ContextTable::Shared, ContextTable::Nginx] {
        let tables = context.tables().borrow();
        let Some((_, table)) = tables.iter().find(|(found, _)| *found == wanted) else { continue };
        if let Value::Table(groups) = table.raw_get("authenticated_groups")? {
            let names = groups.sequence_values::<Value>().map(|name| Ok(text_bytes(&name?)));
            let names = names.collect::<LuaResult<Vec<_>>>()?.into_iter().flatten();
            let names = names.map(|name| String::from_utf8_lossy(&name).into()).collect();
            extensions.insert(AuthenticatedGroups(GroupList::new(names)));
            break;
        }
    }
    Ok(())
}

/// Sets the consumer and the credential of the request, given as tables with an `id` or nil.
fn authenticate(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let LuaPhase::Access = call.phase else { return Err(call.wrong_phase("access")) };
    let id = |position: usize| -> LuaResult<Option<Uuid>> {
        let Value::Table(table) = arguments.value(position) else { return Ok(None) };
        let id = table.raw_get::<String>("id")?;
        id.parse().map(Some).map_err(|_| failure(format!("'{id}' is not the id of an entity")))
    };
    let (consumer, credential) = (id(0)?, id(1)?);
    if consumer.is_none() && credential.is_none() {
        return Err(failure("either credential or consumer must be provided"));
    }
    let find = |id: Uuid| {
        let found = call.exchange.directory.consumers.get(&id);
        found.map(|found| -> &Principal { found }).ok_or_else(|| failure(format!("there is no consumer {id}")))
    };
    call.exchange.consumer = consumer.map(find).transpose()?;
    call.exchange.credential = credential.map(|id| CredentialRef { id });
    remove_forged_headers(call.exchange);
    nothing()
}

/// Writes a line to the error log. Kong's level `notice` becomes `info`, and its `info` becomes `debug`.
fn write_log(level: &str, message: &str, call: &LuaCall<'_, '_>) {
    let (plugin, request_id) = (call.plugin, call.exchange.details.request_id());
    let trace_id = call.exchange.trace.trace_id.map(tracing::field::display);
    match level {
        "debug" | "info" => tracing::debug!(%plugin, request_id, trace_id, "{message}"),
        "notice" => tracing::info!(%plugin, request_id, trace_id, "{message}"),
        "warn" => tracing::warn!(%plugin, request_id, trace_id, "{message}"),
        _ => tracing::error!(%plugin, request_id, trace_id, "{message}"),
    }
}

/// Sets a member of the log document; dots in its name separate nested members.
fn set_serialize_value(_: &Lua, call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let (name, value) = (arguments.text(0, "key")?, to_json(arguments.value(1))?);
    let context = call.context();
    match &mut call.phase {
        LuaPhase::Log(entry) => Arc::make_mut(entry).set_member(&name, value),
        LuaPhase::BodyFilter(_) => drop(context.log_members().borrow_mut().insert(name, value)),
        LuaPhase::Rewrite | LuaPhase::Access | LuaPhase::HeaderFilter(_) => {
            call.exchange.log_members.insert(name, value);
        }
    }
    nothing()
}
