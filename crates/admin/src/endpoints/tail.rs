//! `GET /cluster/tail`: the requests of all nodes as they end, as server-sent events.
//!
//! The arguments `route`, `service`, `consumer`, `ip`, `status`, `min_latency_ms` and `sample` select requests on their
//! node, so that no others are sent between nodes; `region` selects nodes. Each event is a JSON object: a request, or the
//! number of requests that a node left out because there were too many. A comment is sent every few seconds, so that
//! proxies keep the connection open.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use serde_json::json;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_admin_http::time;
use tidegate_admin_http::typed::InvalidArgument;
use tidegate_core::traffic::requests::{FeedEvent, ROUTE_WATCHERS_MAX, RequestFilter, WATCHERS_MAX};
use tidegate_entity::kinds::block::AddressRange;

use crate::caller::Caller;
use crate::customer_name::AmbiguousName;
use crate::handles::AdminHandles;
use crate::handles::node_queries::OfClients;
use crate::request_feed;
use crate::rollouts::notice;

/// Interval of the comments.
const COMMENT_INTERVAL: Duration = Duration::from_secs(10);

/// Responds with an endless stream of events.
pub(crate) fn follow(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> Reply {
    let filter = match filter(handles, caller, query) {
        Ok(filter) => filter,
        Err(refusal) => return refusal,
    };
    let region = query.first("region").map(str::to_owned);
    let clients = filter.range();
    let Some(events) = request_feed::open(handles, caller, filter) else {
        let most = if caller.identity.scope().is_some() { ROUTE_WATCHERS_MAX } else { WATCHERS_MAX };
        let text = format!("{most} clients follow the requests already, which is the maximum: end one of them");
        return reply::message(StatusCode::SERVICE_UNAVAILABLE, &text);
    };
    let wanted = events.filter(move |event| {
        let has_client = match (&event.event.item, clients) {
            (FeedEvent::Request(reported), Some(clients)) => clients.has(reported.request.client_ip),
            _ => true,
        };
        std::future::ready(has_client && region.as_ref().is_none_or(|region| event.region == *region))
    });
    let handles = handles.clone();
    let identity = caller.identity.clone();
    let requests = wanted.map(move |mut event| {
        notice::name_rollout(&mut event.event.rollout, &handles, &identity);
        Bytes::from(format!("data: {}\n\n", json!(event)))
    });
    let comments = stream::unfold((), |()| async {
        tokio::time::sleep(COMMENT_INTERVAL).await;
        Some((Bytes::from_static(b":\n\n"), ()))
    });
    let begin = stream::once(std::future::ready(Bytes::from_static(b":\n\n")));
    let events = begin.chain(stream::select(requests, comments));
    let mut reply = Response::new(Bytes::new());
    *reply.status_mut() = StatusCode::OK;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply.extensions_mut().insert(ReplyStream::new(events.boxed()));
    reply
}

/// Reads the arguments that select requests on their node.
pub(super) fn filter(
    handles: &AdminHandles,
    caller: &Caller,
    query: &QueryArguments,
) -> Result<OfClients<RequestFilter>, Reply> {
    let invalid = |name, expected| InvalidArgument { name, message: format!("{name} must be {expected}") }.reply();
    let text = |name: &str| query.first(name).map(str::to_owned);
    let status = text("status");
    if status.as_deref().is_some_and(|status| status.strip_suffix("xx").unwrap_or(status).parse::<u16>().is_err()) {
        return Err(invalid("status", "a number such as 404, or a class such as 5xx"));
    }
    let ip = text("ip");
    if ip.as_ref().is_some_and(|ip| ip.parse::<AddressRange>().is_err()) {
        return Err(invalid("ip", "an address such as 203.0.113.7, or a range such as 203.0.113.0/24"));
    }
    let latency = text("min_latency_ms").map(|text| time::count(&text, time::MILLISECOND).ok_or(()));
    let sample = text("sample").map(|text| text.parse::<f64>());
    let customer = query.first("consumer").map(|key| caller.find_consumer(&handles.ledger, key));
    let customer = customer.transpose().map_err(AmbiguousName::reply)?.flatten();
    let query = RequestFilter {
        route: text("route"),
        service: text("service"),
        consumer: customer.map(|id| id.to_string()).or_else(|| text("consumer")),
        status,
        min_latency_ms: latency
            .transpose()
            .map_err(|()| invalid("min_latency_ms", "a whole number, or a duration such as 2s"))?,
        sample: match sample.transpose() {
            Ok(sample) if sample.is_none_or(|sample| (0.0..=1.0).contains(&sample)) => sample,
            _ => return Err(invalid("sample", "a number from 0 to 1")),
        },
    };
    Ok(OfClients { query, ip })
}
