//! The plugin `syslog`: sends log documents to the system log.
//!
//! As in Kong, documents go to the syslog daemon of this machine only.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use jiff::ZonedDateTime;
use serde::Deserialize;
use tidegate_core::listen::socket_budget::{SOCKETS, SocketUse};
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::{FILES, Reach};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::severity;
use tokio::net::UnixDatagram;

use crate::delivery::custom_fields::CUSTOM_FIELDS_BY_LUA;
use crate::delivery::log_plugin::{LogBatch, LogPlugin, without_retries};
use crate::delivery::queue::driver::Sink;
use crate::logging::severity::{Severity, SeverityConfig};

/// The definition of `syslog`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `syslog`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Logs,
    keywords: "access logs logging audit journald rsyslog",
    main_fields: &[],
    reach: Reach::Always(FILES),
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "syslog",
    priority: 4,
    config: RecordSchema::of(&[
        severity("log_level").required(),
        severity("successful_severity").required(),
        severity("client_errors_severity").required(),
        severity("server_errors_severity").required(),
        CUSTOM_FIELDS_BY_LUA,
        Field::string("facility").required().default(Literal::Str("user")).checks(&[Check::OneOf(FACILITIES)]),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

const FACILITIES: &[&str] = &[
    "auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp", "local0",
    "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
/// The numbers of `FACILITIES` in the syslog protocol.
const FACILITY_NUMBERS: &[u8] = &[4, 10, 9, 3, 11, 0, 6, 2, 7, 5, 1, 8, 16, 17, 18, 19, 20, 21, 22, 23];

/// The socket of the syslog daemon.
const SOCKET: &str = "/dev/log";

#[derive(Deserialize)]
struct Config {
    facility: String,
    #[serde(flatten)]
    severities: SeverityConfig,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let sink = SyslogSink::new(&config, SOCKET.as_ref());
    Ok(Box::new(LogPlugin::new("syslog", &build, without_retries(), Ok(Arc::new(sink)))))
}

/// Sends each document as a message of the program `kong`.
struct SyslogSink {
    socket: Arc<Path>,
    /// Number of the facility.
    facility: u8,
    severities: SeverityConfig,
}

impl SyslogSink {
    fn new(config: &Config, socket: &Path) -> Self {
        let position = FACILITIES.iter().position(|name| *name == config.facility);
        // The schema permits only the names of the list.
        let facility = position.and_then(|position| FACILITY_NUMBERS.get(position)).copied().unwrap_or(1);
        Self { socket: socket.into(), facility, severities: config.severities }
    }

    fn message(&self, entry: &LogEntry, severity: Severity, now: &ZonedDateTime) -> String {
        let priority = (self.facility << 3) + severity as u8;
        let time = now.strftime("%b %e %H:%M:%S");
        let process = std::process::id();
        format!("<{priority}>{time} kong[{process}]: {}", entry.to_json())
    }
}

impl Sink<Arc<LogEntry>> for SyslogSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let now = ZonedDateTime::now();
        let message = |entry: &Arc<LogEntry>| Some(self.message(entry, self.severities.of_entry(entry)?, &now));
        let messages = batch.iter().filter_map(message).collect::<Vec<_>>();
        let path = self.socket.clone();
        Box::pin(async move {
            let failed = |error: std::io::Error| format!("failed to send to {}: {error}", path.display());
            let _permit = SOCKETS.wait(SocketUse::PluginCall).await;
            let socket = UnixDatagram::unbound().map_err(failed)?;
            for message in messages {
                socket.send_to(message.as_bytes(), &path).await.map_err(failed)?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::log::log_entry;

    #[tokio::test]
    async fn messages_have_facility_severity_time_and_process() {
        let folder = tempfile::tempdir().unwrap();
        let daemon = UnixDatagram::bind(folder.path().join("log")).unwrap();
        let config = json!({"facility": "local7", "log_level": "warning", "successful_severity": "info",
            "client_errors_severity": "warning", "server_errors_severity": "crit"});
        let sink = SyslogSink::new(&serde_json::from_value(config).unwrap(), &folder.path().join("log"));
        let entries = [200, 404].map(|status| Arc::new(log_entry(|http| http.response.status = status)));
        sink.deliver(entries.clone().into()).await.unwrap();
        let mut buffer = [0; 4096];
        let length = daemon.recv(&mut buffer).await.unwrap();
        let message = str::from_utf8(&buffer[..length]).unwrap();
        let (head, document) = message.split_once(": ").unwrap();
        assert_eq!(document, entries[1].to_json());
        assert!(head.starts_with("<188>") && head.ends_with(&format!(" kong[{}]", std::process::id())), "{head}");
        assert_eq!(head.len(), format!("<188>Jan  1 00:00:00 kong[{}]", std::process::id()).len());
    }

    #[test]
    fn text_cannot_begin_another_message() {
        let config = json!({"facility": "user", "log_level": "info", "successful_severity": "info",
            "client_errors_severity": "info", "server_errors_severity": "info"});
        let sink = SyslogSink::new(&serde_json::from_value(config).unwrap(), "unused".as_ref());
        let entry = log_entry(|http| http.request.query = "a=%0D%0A%00<13>forged".into());
        let message = sink.message(&entry, Severity::Notice, &ZonedDateTime::now());
        assert!(message.contains(r"\r\n\u0000<13>forged") && !message.contains(char::is_control), "{message}");
    }
}
