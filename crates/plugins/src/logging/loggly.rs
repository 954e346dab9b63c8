//! The plugin `loggly`: sends log documents to the log service Loggly, as syslog messages over UDP.

use std::fmt::Write;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use jiff::Timestamp;
use serde::Deserialize;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::Outbound;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::{TEXT, host, port, severity};

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin, without_retries};
use crate::delivery::queue::driver::Sink;
use crate::logging::severity::{Severity, SeverityConfig};
use crate::logging::udp_log::UdpServer;

/// The definition of `loggly`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `loggly`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit solarwinds",
    main_fields: &["key", "tags", "log_level"],
    reach: Reach::LUA_FIELDS,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "loggly",
    priority: 6,
    config: RecordSchema::of(&[
        host("host").default(Literal::Str("logs-01.loggly.com")),
        port("port").default(Literal::Int(514)),
        Field::string("key").required().referenceable().encrypted(),
        Field::set("tags", &TEXT).default(Literal::Strs(&["kong"])),
        severity("log_level"),
        severity("successful_severity"),
        severity("client_errors_severity"),
        severity("server_errors_severity"),
        Field::number("timeout").default(Literal::Int(10_000)),
        CUSTOM_FIELDS_BY_LUA,
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// The syslog facility `user` (1), shifted as in the priority value of a message: facility * 8 + severity.
const USER_FACILITY: u8 = 1 << 3;

#[derive(Deserialize)]
struct Config {
    key: String,
    tags: Option<Vec<String>>,
    #[serde(flatten)]
    server: UdpServer,
    #[serde(flatten)]
    severities: SeverityConfig,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let sink = LogglySink::new(build.tools.outbound.clone(), config, &build.tools.node.hostname);
    Ok(Box::new(LogPlugin::new("loggly", &build, without_retries(), Ok(Arc::new(sink)))))
}

/// Sends each document as a datagram in the syslog format of RFC 5424.
struct LogglySink {
    outbound: Arc<dyn Outbound>,
    server: UdpServer,
    severities: SeverityConfig,
    /// The part of each message between the time and the document: host name, program, key and tags.
    source: String,
}

impl LogglySink {
    fn new(outbound: Arc<dyn Outbound>, config: Config, hostname: &str) -> Self {
        let is_delimiter = |c: char| matches!(c, '=' | ']' | '"' | '@') || !c.is_ascii_graphic();
        let [hostname, key] = [hostname, config.key.trim()].map(|name| name.replace(is_delimiter, "_"));
        let mut source = format!("{hostname} kong - - [{key}@41058");
        for tag in config.tags.iter().flatten() {
            // Writing to a `String` cannot fail.
            let _ = write!(source, " tag=\"{}\"", parameter_value(tag));
        }
        source.push(']');
        Self { outbound, server: config.server, severities: config.severities, source }
    }

    /// Returns the syslog message for an entry.
    fn datagram(&self, entry: &LogEntry, severity: Severity) -> String {
        let time = i64::try_from(entry.started_at_ms / 1000).ok().and_then(|now_s| Timestamp::from_second(now_s).ok());
        let priority = USER_FACILITY + severity as u8;
        let time = time.unwrap_or_default();
        format!("<{priority}>1 {time} {} {}", self.source, entry.to_json())
    }
}

/// Escapes the value of a parameter in structured data (RFC 5424 §6.3.3). Control characters have no escape and become
/// `_`.
fn parameter_value(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace(']', "\\]").replace(char::is_control, "_")
}

impl Sink<Arc<LogEntry>> for LogglySink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let datagram = |entry: &Arc<LogEntry>| Some(self.datagram(entry, self.severities.of_entry(entry)?).into());
        self.server.send(&*self.outbound, batch.iter().filter_map(datagram).collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::log::log_entry;
    use crate::testing::tools::{FakeTools, ToolScript};

    #[test]
    fn a_datagram_is_a_syslog_message() {
        let config = json!({"host": "h.test", "port": 514, "timeout": 1000, "key": "KEY", "tags": ["a", "b"],
            "log_level": "info", "successful_severity": "info", "client_errors_severity": "info",
            "server_errors_severity": "info"});
        let config = serde_json::from_value(config).unwrap();
        let sink = LogglySink::new(FakeTools::new(ToolScript::default()), config, "node-1");
        let entry = LogEntry { started_at_ms: 1_764_000_020_999, ..log_entry(|_| ()) };
        let expected =
            format!("<13>1 2025-11-24T16:00:20Z node-1 kong - - [KEY@41058 tag=\"a\" tag=\"b\"] {}", entry.to_json());
        assert_eq!(sink.datagram(&entry, Severity::Notice), expected);
    }

    #[test]
    fn key_and_tags_cannot_end_the_structured_data() {
        let config = json!({"host": "h.test", "port": 514, "timeout": 0, "key": "K] Y\n", "tags": ["a\"] \\\n<13>1"],
            "log_level": "info", "successful_severity": "info", "client_errors_severity": "info",
            "server_errors_severity": "info"});
        let sink = LogglySink::new(FakeTools::new(ToolScript::default()), serde_json::from_value(config).unwrap(), "n");
        assert_eq!(sink.source, r#"n kong - - [K__Y@41058 tag="a\"\] \\_<13>1"]"#);
    }
}
