//! Operations that the node provides to plugins: calls to other servers (`outbound`), writes of entities
//! (`entity_writer`), and background tasks (`tasks`).
//!
//! Plugins run on worker threads, each with a runtime of its own. The program implements these traits on its main
//! runtime. The returned futures are `Send` and may be polled on any runtime. Dropping a future cancels its operation,
//! unless the trait says otherwise.

pub mod entity_writer;
pub mod exchange_metrics;
pub(super) mod function_review;
pub mod http_url;
pub mod log_feed;
pub mod lua_policy;
pub mod outbound;
pub mod queue_totals;
pub mod response_cache;
pub mod sessions;
pub mod tasks;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{self, BoxFuture};
use tidegate_entity::secrets::Secrets;
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

use crate::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use crate::plugin::tools::exchange_metrics::ExchangeMetrics;
use crate::plugin::tools::log_feed::LogFeed;
use crate::plugin::tools::lua_policy::LuaPolicy;
use crate::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError, TcpCall, TcpSend, UdpSend};
use crate::plugin::tools::queue_totals::QueueDirectory;
use crate::plugin::tools::response_cache::ResponseCache;
use crate::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
use crate::plugin::trace::sampling::TraceSettings;

/// Default of `Tools::body_buffer_bytes`: that of nginx.
pub const BODY_BUFFER_BYTES: usize = 8 << 10;

/// The operations and data that the node provides to plugin instances; cheap to clone.
#[derive(Clone)]
pub struct Tools {
    pub node: Arc<NodeIdentity>,
    /// The responses that the instances of `proxy-cache` store.
    pub response_cache: Arc<ResponseCache>,
    pub outbound: Arc<dyn Outbound>,
    /// For calls to cloud functions such as AWS Lambda, which clients wait for. They have limits of their own, so that
    /// slow functions do not delay logs.
    pub functions: Arc<dyn Outbound>,
    /// Maximum length in bytes of the request bodies that `aws-lambda` reads with `skip_large_bodies`. In Kong, longer
    /// ones are written to disk. This is the setting `nginx_http_client_body_buffer_size`.
    pub body_buffer_bytes: usize,
    pub entity_writer: Arc<dyn EntityWriter>,
    pub tasks: Arc<dyn Tasks>,
    /// Resolves the references in plugin configs before an instance is built.
    pub secrets: Arc<Secrets>,
    /// What Lua code in plugin configs can use.
    pub lua: Arc<LuaPolicy>,
    /// Which traces and spans `opentelemetry` reports.
    pub tracing: TraceSettings,
    /// The lines of the error log.
    pub log_feed: Arc<LogFeed>,
    /// The counters that `GET /metrics` shows.
    pub exchange_metrics: Arc<ExchangeMetrics>,
    /// The queues that deliver logs and traces.
    pub queues: Arc<QueueDirectory>,
}

/// What identifies this node in responses of plugins.
#[derive(Clone, Debug, Default)]
pub struct NodeIdentity {
    pub id: Uuid,
    pub hostname: String,
}

impl Tools {
    /// Returns tools whose calls all fail, for commands that build plugins without running a node.
    pub fn none() -> Self {
        let none = Arc::new(UnavailableTools);
        Self {
            node: Arc::default(),
            outbound: none.clone(),
            functions: none.clone(),
            body_buffer_bytes: BODY_BUFFER_BYTES,
            entity_writer: none.clone(),
            tasks: none,
            secrets: Arc::default(),
            lua: Arc::default(),
            tracing: TraceSettings::default(),
            log_feed: Arc::default(),
            exchange_metrics: Arc::default(),
            queues: Arc::default(),
            response_cache: Arc::default(),
        }
    }
}

impl Default for Tools {
    fn default() -> Self {
        Self::none()
    }
}

/// Tools whose calls all fail.
struct UnavailableTools;

const NO_NODE: &str = "no node is running";

impl Outbound for UnavailableTools {
    fn http(&self, _: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>> {
        Box::pin(future::ready(Err(OutboundError::Stopped(NO_NODE))))
    }

    fn tcp(&self, _: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(future::ready(Err(OutboundError::Stopped(NO_NODE))))
    }

    fn call(&self, _: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>> {
        Box::pin(future::ready(Err(OutboundError::Stopped(NO_NODE))))
    }

    fn udp(&self, _: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(future::ready(Err(OutboundError::Stopped(NO_NODE))))
    }
}

impl EntityWriter for UnavailableTools {
    fn insert(&self, _: Kind, _: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        Box::pin(future::ready(Err(EntityWriteError::Unavailable(NO_NODE.to_owned()))))
    }

    fn replace(&self, _: Kind, _: Uuid, _: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        Box::pin(future::ready(Err(EntityWriteError::Unavailable(NO_NODE.to_owned()))))
    }

    fn delete(&self, _: Kind, _: Uuid) -> BoxFuture<'static, Result<bool, EntityWriteError>> {
        Box::pin(future::ready(Err(EntityWriteError::Unavailable(NO_NODE.to_owned()))))
    }
}

impl Tasks for UnavailableTools {
    fn spawn(&self, _: &'static str, _: BackgroundTask) -> Result<(), TasksEnded> {
        Err(TasksEnded)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;
    use crate::plugin::tools::outbound::RemoteServer;

    #[test]
    fn without_a_node_every_call_fails_with_the_reason() {
        let (tools, remote) = (Tools::none(), RemoteServer::plain("h.test", 80));
        let http = tools.outbound.http(HttpCall::get(remote.clone(), "/")).now_or_never().unwrap();
        assert_eq!(http.unwrap_err().to_string(), "the call was not made: no node is running");
        let data = bytes::Bytes::from_static(b"x");
        let tcp = TcpSend { remote, data: data.clone(), timeout: Duration::from_secs(1), keepalive: Duration::ZERO };
        assert!(tools.outbound.tcp(tcp).now_or_never().unwrap().is_err());
        let udp = UdpSend { host: "h.test".into(), port: 1, datagrams: vec![data], timeout: Duration::from_secs(1) };
        assert!(tools.outbound.udp(udp).now_or_never().unwrap().is_err());
        let (kind, id) = (Kind::CONSUMERS, Uuid::nil());
        let insert = tools.entity_writer.insert(kind, Doc::new()).now_or_never().unwrap();
        assert_eq!(insert.unwrap_err().to_string(), "the entity was not written: no node is running");
        assert!(tools.entity_writer.replace(kind, id, Doc::new()).now_or_never().unwrap().is_err());
        assert!(tools.entity_writer.delete(kind, id).now_or_never().unwrap().is_err());
        let spawned = tools.tasks.spawn("never", Box::new(|_| Box::pin(async {})));
        assert_eq!(spawned.unwrap_err().to_string(), "background tasks have ended");
    }
}
