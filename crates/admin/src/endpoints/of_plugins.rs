//! Executes the endpoints that plugins bring.

use http::StatusCode;
use tidegate_core::plugin::endpoint::{EndpointOutcome, PluginCall, PluginEndpoint};
use tidegate_entity::write::{Intent, prepare};
use tidegate_entity::{Doc, Kind};
use tidegate_store::StoreError;
use tidegate_store::ledger::WriteError;

use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::message::reply::{self, Reply};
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
        EndpointOutcome::Announce(kind, doc) => announce(handles, kind, doc, now_s).await,
    }
}

async fn announce(handles: &AdminHandles, kind: Kind, doc: Doc, now_s: i64) -> Reply {
    let written = handles.ledger.write_from_anywhere(now_s, |draft| {
        let checked = prepare(kind, doc.clone(), Intent::Insert, draft, &handles.plugins, now_s)?;
        draft.insert(checked).map(drop)
    });
    match written.await {
        Ok(_) | Err(WriteError::Store(StoreError::ReadOnly)) => reply::empty(StatusCode::NO_CONTENT),
        Err(error) => reply::write_failed(error),
    }
}
