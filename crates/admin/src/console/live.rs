//! Server-sent events: the content of a live page whenever it has changed, and the items of a feed.
//!
//! A live page is rendered again by its own handler, so it has no second implementation for updates. All work happens
//! while the connection's task polls the stream: without a browser, nothing runs.

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use http::StatusCode;
use http::header::HeaderName;
use maud::Html;
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::reply_stream::ReplyStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;

use crate::console::page::Page;
use crate::console::visit::Visit;
use crate::console::{response, routes};

pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// Time between two updates of a live page.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// Interval of the events that show the script, and proxies in between, that the connection works.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which a stream ends. The browser opens the next one, for which its session is checked again.
const STREAM_MAX: Duration = Duration::from_secs(600);

/// The browser reconnects after half a second.
const BEGIN: &[u8] = b"retry: 500\n\n";
const HEARTBEAT: &[u8] = b"event: heartbeat\ndata:\n\n";

/// Returns the content of a page, now and whenever it differs from the last one. Ends if the page no longer exists.
pub(super) fn updates(visit: Visit, first: Html) -> BoxStream<'static, Html> {
    let later = stream::unfold((visit, first.clone().into_string()), |(visit, shown)| async move {
        loop {
            sleep(UPDATE_INTERVAL).await;
            let Ok(Page::Document(document)) = routes::respond(&visit).await else { return None };
            let content = document.content.clone().into_string();
            if content != shown {
                return Some((document.content, (visit, content)));
            }
        }
    });
    stream::iter([first]).chain(later).boxed()
}

/// Responds with one event for each item. Its data is a JSON string, because markup can contain line breaks. `place` is
/// held until the stream ends.
pub(super) fn respond(items: BoxStream<'static, Html>, place: OwnedSemaphorePermit) -> Reply {
    let events =
        items.map(|item| Some(Bytes::from(format!("data: {}\n\n", serde_json::Value::from(item.into_string())))));
    let heartbeats = stream::unfold(place, |place| async {
        sleep(HEARTBEAT_INTERVAL).await;
        Some((Some(Bytes::from_static(HEARTBEAT)), place))
    });
    // `None` marks the end of the items, with which the heartbeats end, too.
    let parts = stream::select(events.chain(stream::iter([None])), heartbeats).scan((), |(), part| async { part });
    let parts = stream::iter([Bytes::from_static(BEGIN)]).chain(parts).take_until(sleep(STREAM_MAX));
    let mut reply = response::of_type(StatusCode::OK, EVENT_STREAM, "");
    reply.extensions_mut().insert(ReplyStream::new(parts.boxed()));
    // Keeps an nginx in front of the console from buffering the events.
    response::with_header(reply, HeaderName::from_static("x-accel-buffering"), "no")
}
