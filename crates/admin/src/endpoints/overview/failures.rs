//! `GET /cluster/failures`: the last failed requests that the nodes keep for each route, with their causes.

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::ReplyResult;
use tidegate_admin_http::typed;
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::requests::RequestFilter;

use crate::caller::Caller;
use crate::endpoints::tail;
use crate::handles::AdminHandles;
use crate::handles::node_queries::OfClients;
use crate::kept_failures;

/// Responds with the newest `size` failures. Takes `request_id`, and the filters of `GET /cluster/tail` except `sample`.
pub(crate) async fn list(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let (filter, ip) = match tail::filter(handles, caller, query) {
        Ok(OfClients { query, ip }) => (RequestFilter { sample: None, ..query }, ip),
        Err(refusal) => return Ok(refusal),
    };
    let request_id = query.first("request_id").map(str::to_owned);
    let wanted = OfClients { query: FailureQuery { filter, request_id, size: query.size()? }, ip };
    Ok(typed::ok(kept_failures::collect(handles, caller, wanted, query.first("region")).await))
}
