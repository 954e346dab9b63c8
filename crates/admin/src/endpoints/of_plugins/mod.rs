//! Executes the endpoints that plugins bring.

pub(crate) mod cache_purges;
mod storing;

use http::StatusCode;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_core::plugin::endpoint::{EndpointOutcome, PluginCall, PluginEndpoint};
use tidegate_core::plugin::tools::response_cache::purge_entity;
use tidegate_entity::Kind;

use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::paths::PathKey;

pub(crate) async fn respond(
    endpoint: &PluginEndpoint,
    handles: &AdminHandles,
    keys: &[PathKey<'_>],
    request: AdminRequest<'_>,
    now_s: i64,
) -> Reply {
    let method = &request.method;
    let body = &request.body.into_doc();
    let response_cache = &*handles.response_cache;
    let decide = |catalog: &_| (endpoint.handler)(&PluginCall { method, keys, body, now_s, catalog, response_cache });
    match handles.ledger.read(decide) {
        EndpointOutcome::Show(document) => reply::ok(&document),
        EndpointOutcome::NotFound => reply::nginx_not_found(),
        EndpointOutcome::Announce(kind, doc) if kind == Kind::CACHE_PURGES => {
            match cache_purges::own_arguments(handles, &request.query).first() {
                Some((name, _)) => cache_purges::refuse(&format!("a purge by key has no argument '{name}'")),
                None => cache_purges::purge(handles, purge_entity::read(doc.get("key")), now_s).await,
            }
        }
        EndpointOutcome::Announce(kind, doc) => match storing::announce(handles, kind, doc, now_s).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(error) => reply::write_failed(error),
        },
    }
}
