//! The plugin `udp-log`: sends log documents as UDP datagrams.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::{Outbound, UdpSend};
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::durations::timeout_ms;
use tidegate_plugin_kit::fields::{host, port};

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin, without_retries};
use crate::delivery::queue::driver::Sink;

/// The definition of `udp-log`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `udp-log`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit logstash fluentd graylog",
    main_fields: &[],
    reach: Reach::LUA_FIELDS,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "udp-log",
    priority: 8,
    config: RecordSchema::of(&[
        host("host").required(),
        port("port").required(),
        Field::number("timeout").default(Literal::Int(10_000)),
        CUSTOM_FIELDS_BY_LUA,
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// The server that datagrams are sent to; also part of other plugins' configs.
#[derive(Deserialize)]
pub struct UdpServer {
    host: String,
    port: u16,
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
}

impl UdpServer {
    /// Sends each item as a datagram.
    pub fn send(&self, outbound: &dyn Outbound, datagrams: Vec<Bytes>) -> BoxFuture<'static, Result<(), String>> {
        let Self { host, port, timeout } = self;
        let sending = outbound.udp(UdpSend { host: host.as_str().into(), port: *port, datagrams, timeout: *timeout });
        Box::pin(async move { sending.await.map_err(|error| error.to_string()) })
    }
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let server = UdpServer::deserialize(build.config).map_err(|error| error.to_string())?;
    let sink = UdpSink { outbound: build.tools.outbound.clone(), server };
    Ok(Box::new(LogPlugin::new("udp-log", &build, without_retries(), Ok(Arc::new(sink)))))
}

/// Sends each document as a datagram.
struct UdpSink {
    outbound: Arc<dyn Outbound>,
    server: UdpServer,
}

impl Sink<Arc<LogEntry>> for UdpSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        self.server.send(&*self.outbound, batch.iter().map(|entry| entry.to_json().into()).collect())
    }
}
