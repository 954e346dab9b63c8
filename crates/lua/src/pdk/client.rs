//! `kong.client`, `kong.node`, `kong.plugin`, and the entities behind `kong.router`.
//!
//! Code can authenticate a request with any table, as plugins for an identity provider do. Such a consumer or credential
//! gets an id that is derived from its own, so that rate limits and caches tell the users apart.

use std::net::IpAddr;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use ipnet::IpNet;
use mlua::{IntoLuaMulti, Lua, Table, Value};
use serde_json::json;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::{CredentialRef, Principal};
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugin_kit::identity::{CredentialOwner, remove_forged_headers};
use uuid::Uuid;

use crate::call::LuaCall;
use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, nothing, one};
use crate::engine::current::{origin, tools, with_request};
use crate::engine::host_function::{HostFunction, plain};
use crate::pdk::json::{NullMembers, from_doc, to_json};
use crate::pdk::phases::{ACCESS, CERTIFICATE, CLIENT_CERTIFICATE, REQUEST, REQUEST_BODY, ROUTED};
use crate::pdk::request::forwarded_scheme;
use crate::pdk::values::{is_true, scalar_text, string};

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("kong.client.get_ip", |lua, _| REQUEST.with(|call| one(lua, call.exchange.details.peer_ip().to_string()))),
    plain("kong.client.get_forwarded_ip", |lua, _| REQUEST.with(|call| one(lua, call.exchange.client_ip.to_string()))),
    plain("kong.client.get_port", |lua, _| REQUEST.with(|call| one(lua, call.exchange.details.peer_port()))),
    plain("kong.client.get_forwarded_port", |lua, _| REQUEST.with(|call| one(lua, call.exchange.details.peer_port()))),
    plain("kong.client.get_protocol", |lua, arguments| ROUTED.with(|call| protocol(lua, call.exchange, arguments))),
    plain("kong.client.load_consumer", |lua, arguments| {
        ROUTED.with(|call| load_consumer(lua, call.exchange, arguments))
    }),
    plain("kong.client.tls.request_client_certificate", |_, _| Err(CERTIFICATE.refusal())),
    plain("kong.client.tls.disable_session_reuse", |_, _| Err(CERTIFICATE.refusal())),
    plain("kong.client.tls.get_full_client_certificate_chain", |lua, _| {
        CLIENT_CERTIFICATE
            .with(|call| one(lua, call.exchange.details.client_certificate().map(|found| found.chain_pem())))
    }),
    plain("kong.client.tls.set_client_verify", |_, arguments| {
        REQUEST_BODY.with(|call| set_client_verify(call, arguments))
    }),
    plain("kong.node.get_id", |lua, _| {
        one(lua, with_request(|call| call.map_or_else(|| tools(lua).node.id, |call| call.node.id)).to_string())
    }),
    plain("kong.node.get_hostname", |lua, _| {
        with_request(|call| {
            one(lua, call.map_or_else(|| tools(lua).node.hostname.clone(), |call| call.node.hostname.clone()))
        })
    }),
    plain("kong.plugin.get_id", |lua, _| {
        one(lua, Some(origin().instance).filter(|id| !id.is_nil()).map(|id| id.to_string()))
    }),
    plain("internal.check_routed", |_, _| ROUTED.check().and_then(|()| nothing())),
    plain("internal.check_access", |_, _| ACCESS.check().and_then(|()| nothing())),
    plain("internal.route", |lua, _| REQUEST.with(|call| entity(lua, call.exchange.details.route()))),
    plain("internal.service", |lua, _| REQUEST.with(|call| entity(lua, call.exchange.details.service()))),
    plain("internal.consumer", |lua, _| {
        REQUEST.with(|call| entity(lua, call.exchange.consumer.map(|found| &found.entity)))
    }),
    plain("internal.identity", |lua, _| REQUEST.with(|call| identity(lua, call.exchange))),
    plain("internal.set_consumer", |lua, arguments| {
        REQUEST.with(|call| {
            set_consumer(call.exchange, arguments.value(0).as_table()).and_then(|()| identity(lua, call.exchange))
        })
    }),
    plain("internal.set_credential", |lua, arguments| {
        REQUEST.with(|call| {
            set_credential(call.exchange, arguments.value(0).as_table()).and_then(|()| identity(lua, call.exchange))
        })
    }),
    // Whether an address is in one of a list of addresses and networks.
    plain("internal.is_in_networks", |lua, arguments| {
        let address = arguments.text(0, "address").ok().and_then(|text| text.parse::<IpAddr>().ok());
        let network =
            |text: String| text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        let mut networks = arguments.table(1, "networks")?.sequence_values::<String>().flatten().filter_map(network);
        one(lua, address.is_some_and(|address| networks.any(|network| network.contains(&address.to_canonical()))))
    }),
];

/// Returns an entity as a table, or nil. Members that are null are absent.
fn entity(lua: &Lua, found: Option<&Arc<Entity>>) -> LuaResult {
    one(lua, found.map(|entity| from_doc(lua, &entity.doc(), NullMembers::Drop)).transpose()?)
}

/// Returns the only protocol of the route, or else that of the request.
fn protocol(lua: &Lua, exchange: &Exchange<'_>, arguments: &LuaArguments) -> LuaResult {
    let Some(route) = exchange.details.route().map(|route| route.doc()) else {
        return nil_and(lua, "No active route found");
    };
    match route.get("protocols").and_then(|protocols| protocols.as_array()).map(Vec::as_slice) {
        Some([only]) => one(lua, only.as_str()),
        _ if is_true(arguments.value(0)) && forwarded_scheme(exchange) == "https" => one(lua, "https"),
        _ => one(lua, exchange.details.scheme()),
    }
}

fn load_consumer(lua: &Lua, exchange: &Exchange<'_>, arguments: &LuaArguments) -> LuaResult {
    let key = String::from_utf8_lossy(&string(arguments, 0, "consumer_id")?).into_owned();
    let found = match key.parse::<Uuid>() {
        _ if is_true(arguments.value(1)) => exchange.directory.find_by_id_or_username(&key),
        Ok(id) => exchange.directory.find_consumer(id),
        Err(_) => return Err(failure("cannot load a consumer with an id that is not a uuid")),
    };
    entity(lua, found.as_ref().map(|consumer| &consumer.entity))
}

/// Sets the result of the client certificate's verification that the log document states.
fn set_client_verify(call: &mut LuaCall<'_, '_>, arguments: &LuaArguments) -> LuaResult {
    let result = arguments.text(0, "result")?;
    if !(result == "SUCCESS" || result == "NONE" || result.starts_with("FAILED:")) {
        let accepted = r#""SUCCESS", "NONE" or "FAILED:<reason>""#;
        return Err(failure(format!("unknown client verify value: {result} accepted values are: {accepted}")));
    }
    if call.exchange.details.scheme() == "https" {
        call.exchange.log_members.insert("request.tls.client_verify".to_owned(), result.into());
    }
    nothing()
}

/// Returns the ids of the consumer and the credential.
fn identity(lua: &Lua, exchange: &Exchange<'_>) -> LuaResult {
    let ids = (exchange.consumer.map(|consumer| consumer.id), exchange.credential.map(|credential| credential.id));
    (ids.0.map(String::from), ids.1.map(String::from)).into_lua_multi(lua)
}

fn set_consumer(exchange: &mut Exchange<'_>, table: Option<&Table>) -> LuaResult<()> {
    remove_forged_headers(exchange);
    exchange.log_members.remove("consumer");
    exchange.consumer = None;
    let Some(table) = table else { return Ok(()) };
    let id = id_of(table, ["id", "custom_id", "username"], exchange)?;
    if let Some(stored) = exchange.directory.find_consumer(id) {
        exchange.set_consumer(Some(&stored));
        return Ok(());
    }
    let consumer = Consumer { id, username: member(table, "username")?, custom_id: member(table, "custom_id")? };
    let members = [("id", json!(id)), ("username", json!(consumer.username)), ("custom_id", json!(consumer.custom_id))];
    let doc: Doc = members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    let principal = Entity::from_doc(Kind::CONSUMERS, &doc).map(|entity| Principal::new(consumer, Arc::new(entity)));
    let kept = principal.and_then(|principal| exchange.details.external_consumers()?.add(principal));
    exchange.consumer =
        Some(kept.ok_or_else(|| failure("this request cannot have another consumer that is no entity"))?);
    if exchange.is_logged
        && let Ok(logged) = to_json(&Value::Table(table.clone()))
    {
        exchange.log_members.insert("consumer".to_owned(), logged);
    }
    Ok(())
}

fn set_credential(exchange: &mut Exchange<'_>, table: Option<&Table>) -> LuaResult<()> {
    remove_forged_headers(exchange);
    exchange.log_members.remove("authenticated_entity");
    exchange.credential = None;
    let Some(table) = table else { return Ok(()) };
    let credential = id_of(table, ["id", "key", "username"], exchange)?;
    exchange.credential = Some(CredentialRef { id: credential });
    let consumer = member(table, "consumer_id")?.and_then(|id| id.parse().ok());
    exchange.extensions.insert(CredentialOwner { credential, consumer });
    if exchange.is_logged {
        let mut logged = Doc::new();
        for name in ["id", "consumer_id"] {
            logged.extend(member(table, name)?.map(|value| (name.to_owned(), value.into())));
        }
        exchange.log_members.insert("authenticated_entity".to_owned(), logged.into());
    }
    Ok(())
}

fn member(table: &Table, name: &str) -> LuaResult<Option<String>> {
    Ok(scalar_text(&table.raw_get(name)?).map(|text| String::from_utf8_lossy(&text).into_owned()))
}

/// Returns the `id` of a table if it is a UUID. Otherwise derives one from the first of the members `names`, or without
/// any from the client's address.
fn id_of(table: &Table, names: [&str; 3], exchange: &Exchange<'_>) -> LuaResult<Uuid> {
    if let Some(id) = member(table, "id")?.and_then(|id| id.parse().ok()) {
        return Ok(id);
    }
    let mut seed = format!("ip {}", exchange.client_ip).into_bytes();
    for name in names.into_iter().rev() {
        if let Some(value) = scalar_text(&table.raw_get(name)?) {
            seed = [name.as_bytes(), b" ", &value].concat();
        }
    }
    Ok(Uuid::from_bytes(digest(&SHA256, &seed).as_ref().first_chunk().copied().unwrap_or_default()))
}
