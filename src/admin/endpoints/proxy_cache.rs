//! `/proxy-cache`: the responses that the plugin `proxy-cache` has stored.
//!
//! As in Kong, a GET shows only the responses that this node has stored, and a DELETE removes them on all nodes.

use http::{HeaderMap, Method};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::admin::handles::AdminHandles;
use crate::admin::message::reply::{self, Reply};
use crate::entity::Kind;
use crate::entity::kinds::cache_purge;
use crate::entity::write::{Intent, prepare};
use crate::http1::header_name::capitalise;
use crate::plugin::tools::response_cache::StoredResponse;
use crate::plugin::tools::response_cache::key::CacheKey;
use crate::store::StoreError;
use crate::store::ledger::WriteError;

/// `DELETE /proxy-cache`
pub(crate) async fn clear(handles: &AdminHandles, now_s: i64) -> Reply {
    handles.response_cache.clear();
    purge_on_all_nodes(handles, None, now_s).await
}

/// `GET` and `DELETE` of `/proxy-cache/{key}` and `/proxy-cache/{plugin}/caches/{key}`. All plugin instances share one
/// cache, so `plugin` can be the id of any existing plugin entity.
pub(crate) async fn entry(
    handles: &AdminHandles,
    (plugin, key): (Option<&str>, &str),
    method: &Method,
    now_s: i64,
) -> Reply {
    let exists = |id: &str| {
        let id = Uuid::try_parse(id).ok();
        id.is_some_and(|id| handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, id).is_some()))
    };
    let key = CacheKey::parse(key).filter(|_| plugin.is_none_or(exists));
    let stored = |key| Some((key, handles.response_cache.response(key, u64::try_from(now_s).ok()?)?));
    let Some((key, response)) = key.and_then(stored) else { return reply::nginx_not_found() };
    if method == Method::GET {
        return reply::ok(&document(&response));
    }
    handles.response_cache.remove(key);
    purge_on_all_nodes(handles, Some(key), now_s).await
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

/// Makes the other nodes remove the stored response with `key`, or all if `key` is `None`. They do so when they receive
/// the entity of kind `cache_purges` that this function writes. With a read-only store it writes nothing and succeeds,
/// because no other node shares the configuration.
async fn purge_on_all_nodes(handles: &AdminHandles, key: Option<CacheKey>, now_s: i64) -> Reply {
    let doc = json!({"key": key.map(CacheKey::to_hex), "ttl": cache_purge::TTL_S});
    let doc = doc.as_object().cloned().unwrap_or_default();
    let written = handles.ledger.write(now_s, |draft| {
        let checked = prepare(Kind::CACHE_PURGES, doc, Intent::Insert, draft, &handles.plugins, now_s)?;
        draft.insert(checked).map(drop)
    });
    match written.await {
        Ok(_) | Err(WriteError::Store(StoreError::ReadOnly)) => reply::empty(http::StatusCode::NO_CONTENT),
        Err(WriteError::Store(error)) => reply::store_failed(&error),
        Err(WriteError::Rejected(rejection)) => reply::rejected(&rejection),
    }
}
