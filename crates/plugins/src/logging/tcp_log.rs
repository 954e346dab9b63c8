//! The plugin `tcp-log`: sends log documents over TCP.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::Deserialize;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::{Outbound, RemoteServer, Security, TcpSend};
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::durations::{keepalive_ms, timeout_ms};
use tidegate_plugin_kit::fields::{SSL_VERIFY, flag, host, port};

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin, without_retries};
use crate::delivery::queue::driver::Sink;

/// The definition of `tcp-log`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `tcp-log`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit logstash fluentd fluent bit vector elk",
    main_fields: &[],
    reach: Reach::LUA_FIELDS,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "tcp-log",
    priority: 7,
    config: RecordSchema::of(&[
        host("host").required(),
        port("port").required(),
        Field::number("timeout").default(Literal::Int(10_000)),
        Field::number("keepalive").default(Literal::Int(60_000)),
        flag("tls", false).required(),
        Field::string("tls_sni"),
        CUSTOM_FIELDS_BY_LUA,
        SSL_VERIFY,
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    host: String,
    port: u16,
    #[serde(deserialize_with = "timeout_ms")]
    timeout: Duration,
    #[serde(deserialize_with = "keepalive_ms")]
    keepalive: Duration,
    tls: bool,
    tls_sni: Option<String>,
    ssl_verify: Option<bool>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let sink = TcpSink { outbound: build.tools.outbound.clone(), config };
    Ok(Box::new(LogPlugin::new("tcp-log", &build, without_retries(), Ok(Arc::new(sink)))))
}

/// Sends each document as a line.
struct TcpSink {
    outbound: Arc<dyn Outbound>,
    config: Config,
}

impl Sink<Arc<LogEntry>> for TcpSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let Config { host, port, timeout, keepalive, tls, tls_sni, ssl_verify } = &self.config;
        let security = if *tls {
            Security::Tls { verify: *ssl_verify == Some(true), server_name: tls_sni.as_deref().map(Arc::from) }
        } else {
            Security::Plain
        };
        let sending = self.outbound.tcp(TcpSend {
            remote: RemoteServer { security, ..RemoteServer::plain(host, *port) },
            data: batch.iter().map(|entry| entry.to_json() + "\n").collect::<String>().into(),
            timeout: *timeout,
            keepalive: *keepalive,
        });
        Box::pin(async move { sending.await.map_err(|error| error.to_string()) })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::log::{log, log_entry};
    use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with};

    #[tokio::test(start_paused = true)]
    async fn documents_are_sent_as_lines() {
        let check = async |tls: bool, ssl_verify: Option<bool>, security: Security| {
            let fake = FakeTools::new(ToolScript::default());
            let config =
                json!({"host": "h.test", "port": 9, "tls": tls, "tls_sni": "sni.test", "ssl_verify": ssl_verify});
            let plugin = build_with("tcp-log", config, &fake, None);
            let entry = log_entry(|http| http.response.status = 201);
            log(&*plugin, entry.clone());
            fake.stop().await;
            let expected = TcpSend {
                remote: RemoteServer { security, ..RemoteServer::plain("h.test", 9) },
                data: (entry.to_json() + "\n").into(),
                timeout: Duration::from_secs(10),
                keepalive: Duration::from_secs(60),
            };
            assert_eq!(fake.calls(), [ToolCall::Tcp(expected)]);
        };
        check(false, None, Security::Plain).await;
        check(true, Some(true), Security::Tls { verify: true, server_name: Some("sni.test".into()) }).await;
        check(true, None, Security::Tls { verify: false, server_name: Some("sni.test".into()) }).await;
    }
}
