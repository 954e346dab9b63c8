//! The endpoints of the Admin API for stored responses.
//!
//! As in Kong, a GET shows only the responses that this node has stored, and a DELETE removes them on all nodes.

use http::{HeaderMap, Method};
use serde_json::{Value, json};
use tidegate_core::http1::header_name::capitalise;
use tidegate_core::plugin::endpoint::{EndpointOutcome, PluginCall, PluginEndpoint};
use tidegate_core::plugin::tools::response_cache::StoredResponse;
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

pub(crate) static ENTRY: PluginEndpoint = PluginEndpoint {
    path: "/proxy-cache/{cache_key}",
    methods: "DELETE, GET, HEAD, OPTIONS",
    summary: "Shows a response that this node has stored, or removes it on all nodes.",
    handler: entry,
};

pub(crate) static ENTRY_OF_PLUGIN: PluginEndpoint =
    PluginEndpoint { path: "/proxy-cache/{plugin_id}/caches/{cache_key}", handler: entry_of_plugin, ..ENTRY };

fn entry(call: &PluginCall<'_>) -> EndpointOutcome {
    let Some(key) = call.keys.last().and_then(|key| CacheKey::parse(key)) else { return EndpointOutcome::NotFound };
    if call.method == Method::DELETE {
        return EndpointOutcome::Announce(Kind::CACHE_PURGES, Doc::from_iter([("key".into(), json!(key.to_hex()))]));
    }
    let response = call.response_cache.response(key, call.now_s.unsigned_abs());
    response.map_or(EndpointOutcome::NotFound, |response| EndpointOutcome::Show(document(&response)))
}

/// All plugin instances share one cache, so the id can be that of any existing plugin entity.
fn entry_of_plugin(call: &PluginCall<'_>) -> EndpointOutcome {
    let id = call.keys.first().and_then(|id| Uuid::try_parse(id).ok());
    match id.and_then(|id| call.catalog.get(Kind::PLUGINS, id)) {
        Some(_) => entry(call),
        None => EndpointOutcome::NotFound,
    }
}

/// Returns a stored response in Kong's format.
fn document(response: &StoredResponse) -> Value {
    let stored: HeaderMap = response.headers.iter().cloned().collect();
    let headers = stored.keys().map(|name| {
        let mut shown = name.as_str().as_bytes().to_vec();
        capitalise(&mut shown);
        let values = stored.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let values: Vec<_> = values.collect();
        (
            String::from_utf8_lossy(&shown).into_owned(),
            if let [value] = &values[..] { json!(value) } else { json!(values) },
        )
    });
    json!({
        "status": response.status.as_u16(),
        "headers": headers.collect::<serde_json::Map<_, _>>(),
        "body": String::from_utf8_lossy(&response.body),
        "body_len": response.body.len(),
        "timestamp": response.stored_at_s,
        "ttl": response.ttl_s,
        "version": 1,
        "req_body": "",
    })
}
