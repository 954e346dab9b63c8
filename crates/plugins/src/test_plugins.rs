//! Plugins for tests of the plugin interface. Together they use every phase and every kind of result.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::HeaderName;
use http::HeaderValue;
use http::StatusCode;
use http::header::CONTENT_LENGTH;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::{Outbound, RemoteServer, TcpSend};
use tidegate_core::plugin::{
    BodyFilter, BuildContext, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, PluginState, Resume, Step,
};
use tidegate_entity::declare::RecordSchema;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;

use crate::delivery::queue::driver::{DeliveryQueue, Sink};
use crate::delivery::queue::options::QueueOptions;

pub static PLUGINS: &[&PluginDefinition] = &[&WAITS, &REWRITES, &SHOUTS, &WRAPS, &COUNTS, &STREAMS, &LOGS, &PANICS];

/// Defines a plugin without config fields.
macro_rules! probe {
    ($definition:ident, $name:literal, $priority:literal, $build:expr) => {
        static $definition: PluginDefinition = PluginDefinition {
            declaration: &PluginDeclaration {
                name: $name,
                priority: $priority,
                config: RecordSchema { fields: &[], shorthands: &[], rules: &[] },
                rules: &[],
                scopes: PluginDeclaration::ANY_SCOPE,
                protocols: &["http", "https"],
                ..PluginDeclaration::EMPTY
            },
            credentials: None,
            build: Some($build),
        };
    };
}

probe!(WAITS, "probe-waits", 90, |build| {
    let ms = build.config.get("ms").and_then(serde_json::Value::as_u64).unwrap_or(0);
    Ok(Box::new(Waits(Duration::from_millis(ms))))
});
probe!(REWRITES, "probe-rewrites", 80, |_| Ok(Box::new(Rewrites)));
probe!(SHOUTS, "probe-shouts", 70, |_| Ok(Box::new(Shouts)));
probe!(WRAPS, "probe-wraps", 60, |_| Ok(Box::new(Wraps)));
probe!(COUNTS, "probe-counts", 50, |build| Ok(Box::new(Counts(build.previous_state().unwrap_or_default()))));
probe!(STREAMS, "probe-streams", 40, |_| Ok(Box::new(Streams)));
probe!(LOGS, "probe-logs", 30, |build| Ok(Box::new(Logs::build(&build))));
probe!(PANICS, "probe-panics", 20, |_| Ok(Box::new(Panics)));

fn header(name: &'static str) -> HeaderName {
    HeaderName::from_static(name)
}

/// Waits twice in `access`, then sets a request header.
struct Waits(Duration);

impl Plugin for Waits {
    fn access(&self, _: &mut Exchange<'_>) -> Step {
        let pause = self.0;
        Step::Wait(Box::pin(async move {
            tokio::time::sleep(pause / 2).await;
            Box::new(move |_: &mut Exchange<'_>| wait_again(pause / 2)) as Resume
        }))
    }
}

fn wait_again(pause: Duration) -> Step {
    Step::Wait(Box::pin(async move {
        tokio::time::sleep(pause).await;
        Box::new(|exchange: &mut Exchange<'_>| {
            exchange.request_edits.headers.set(&header("x-waited"), HeaderValue::from_static("twice"));
            Step::Continue
        }) as Resume
    }))
}

/// Sets a request header before routing. In `header_filter`, reports the original request header and data that it
/// stored before routing.
struct Rewrites;

struct StoredData(&'static str);

impl Plugin for Rewrites {
    fn phases(&self) -> Phases {
        Phases { rewrite: true, header_filter: true, ..Phases::default() }
    }

    fn rewrite(&self, exchange: &mut Exchange<'_>) -> Step {
        exchange.request_edits.headers.set(&header("x-rewritten"), HeaderValue::from_static("1"));
        exchange.request_edits.headers.remove(&header("x-original"));
        exchange.extensions.insert(StoredData("noted"));
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let seen = exchange.request.header_map().get("x-original").cloned();
        head.headers.insert("x-seen", seen.unwrap_or(HeaderValue::from_static("nothing")));
        let stored = exchange.extensions.find::<StoredData>().map_or("", |stored| stored.0);
        head.headers.insert("x-noted", HeaderValue::from_static(stored));
    }
}

/// Converts a response body to upper case, chunk by chunk, and appends `!`.
struct Shouts;

impl Plugin for Shouts {
    fn phases(&self) -> Phases {
        Phases { body_filter: true, ..Phases::default() }
    }

    fn body_filter(&self, _: &mut Exchange<'_>, _: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        Some(Box::new(Shout))
    }
}

struct Shout;

impl BodyFilter for Shout {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        out.extend(chunk.iter().map(u8::to_ascii_uppercase));
        if is_last {
            out.push(b'!');
        }
    }
}

/// Prefixes a response body with its length, which requires the whole body. A body longer than `WRAPPED_LEN_MAX` stays
/// unchanged.
struct Wraps;

/// Maximum length in bytes of a body that `probe-wraps` buffers.
pub const WRAPPED_LEN_MAX: usize = 1_000;

impl Plugin for Wraps {
    fn phases(&self) -> Phases {
        Phases { body_filter: true, ..Phases::default() }
    }

    fn body_filter(&self, _: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let stated = head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        (stated.is_none_or(|length| length <= WRAPPED_LEN_MAX))
            .then(|| Box::new(Wrap::default()) as Box<dyn BodyFilter>)
    }
}

#[derive(Default)]
struct Wrap {
    buffered: Vec<u8>,
    is_too_long: bool,
}

impl BodyFilter for Wrap {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        self.buffered.extend_from_slice(chunk);
        self.is_too_long |= self.buffered.len() > WRAPPED_LEN_MAX;
        if is_last && !self.is_too_long {
            out.extend_from_slice(format!("[{}]", self.buffered.len()).as_bytes());
        }
        if is_last || self.is_too_long {
            out.append(&mut self.buffered);
        }
    }
}

/// Counts requests; the count survives configuration reloads.
struct Counts(Arc<AtomicU64>);

impl Plugin for Counts {
    fn phases(&self) -> Phases {
        Phases { header_filter: true, ..Phases::default() }
    }

    fn header_filter(&self, _: &mut Exchange<'_>, head: &mut ResponseHead) {
        let count = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        head.headers.insert("x-count", HeaderValue::from(count));
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.clone())
    }
}

/// Responds with a streamed body, which fails halfway if the query is `break`.
struct Streams;

impl Plugin for Streams {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let breaks = exchange.query() == b"break";
        let chunks = ["one,", "two,", "three"].map(|chunk| Ok(Bytes::from_static(chunk.as_bytes())));
        let chunks = chunks.into_iter().chain(breaks.then_some(Err(Cow::Borrowed("broken on purpose"))));
        let body = futures_util::stream::unfold(chunks, |mut chunks| async move {
            tokio::task::yield_now().await;
            Some((chunks.next()?, chunks))
        });
        Step::Respond(PluginResponse::Stream {
            status: StatusCode::ACCEPTED,
            headers: Vec::new(),
            body: Box::pin(body),
        })
    }
}

/// Panics in the phase that the query names.
struct Panics;

impl Plugin for Panics {
    fn phases(&self) -> Phases {
        Phases { header_filter: true, log: true, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        assert_ne!(exchange.query(), b"access");
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, _: &mut ResponseHead) {
        assert_ne!(exchange.query(), b"header_filter");
    }

    fn log(&self, exchange: &mut Exchange<'_>, _: &mut Arc<LogEntry>) {
        assert_ne!(exchange.query(), b"log");
    }
}

/// Sends log documents through a delivery queue to a TCP server, one per line. The queue survives configuration
/// reloads.
struct Logs(Arc<DeliveryQueue<Arc<LogEntry>>>);

impl Logs {
    fn build(build: &BuildContext<'_>) -> Self {
        let port = build.config.get("port").and_then(serde_json::Value::as_u64).unwrap_or(0);
        let remote = RemoteServer::plain("127.0.0.1", u16::try_from(port).unwrap());
        let queue = build.previous_state().unwrap_or_else(|| {
            let sink = Arc::new(Lines { outbound: build.tools.outbound.clone(), remote });
            let label = format!("probe-logs plugin {}", build.id);
            Arc::new(DeliveryQueue::start(&*build.tools.tasks, label, QueueOptions::default(), sink))
        });
        Self(queue)
    }
}

impl Plugin for Logs {
    fn phases(&self) -> Phases {
        Phases { log: true, ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        exchange.log_members.insert("correlation_id".to_owned(), "of probe-logs".into());
        Step::Continue
    }

    fn log(&self, _: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        self.0.push(entry.clone(), 0);
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.clone())
    }
}

/// Sends each log document as a line.
struct Lines {
    outbound: Arc<dyn Outbound>,
    remote: RemoteServer,
}

impl Sink<Arc<LogEntry>> for Lines {
    fn deliver(&self, batch: Arc<[Arc<LogEntry>]>) -> BoxFuture<'static, Result<(), String>> {
        let data = batch.iter().map(|entry| entry.to_json() + "\n").collect::<String>().into();
        let send =
            TcpSend { remote: self.remote.clone(), data, timeout: Duration::from_secs(30), keepalive: Duration::ZERO };
        let sending = self.outbound.tcp(send);
        Box::pin(async move { sending.await.map_err(|error| error.to_string()) })
    }
}
