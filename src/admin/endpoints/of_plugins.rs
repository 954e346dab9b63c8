//! Executes the endpoints that plugins bring.

use http::StatusCode;

use crate::admin::entities::AdminRequest;
use crate::admin::handles::AdminHandles;
use crate::admin::message::reply::{self, Reply};
use crate::admin::paths::PathKey;
use crate::entity::write::{Intent, prepare};
use crate::entity::{Doc, Kind};
use crate::plugin::endpoint::{EndpointOutcome, PluginCall, PluginEndpoint};
use crate::store::StoreError;
use crate::store::ledger::WriteError;

pub(crate) async fn respond(
    endpoint: &PluginEndpoint,
    handles: &AdminHandles,
    keys: &[PathKey<'_>],
    request: AdminRequest<'_>,
    now_s: i64,
) -> Reply {
    let (method, body, response_cache) = (&request.method, &request.body.into_doc(), &*handles.response_cache);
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
        Err(WriteError::Store(error)) => reply::store_failed(&error),
        Err(WriteError::Rejected(rejection)) => reply::rejected(&rejection),
    }
}
