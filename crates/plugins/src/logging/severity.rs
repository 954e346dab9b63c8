//! Severities of the syslog protocol, for the plugins syslog and loggly.

use serde::Deserialize;
use tidegate_core::plugin::entry::LogEntry;

/// A severity; the most severe one is the smallest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Emerg,
    Alert,
    Crit,
    Err,
    Warning,
    Notice,
    #[default]
    Info,
    Debug,
}

/// The severities in a plugin config. Null is `info`.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct SeverityConfig {
    log_level: Option<Severity>,
    successful_severity: Option<Severity>,
    client_errors_severity: Option<Severity>,
    server_errors_severity: Option<Severity>,
}

impl SeverityConfig {
    /// Returns the severity of an entry, which depends on its response status. `None`: it is less severe than
    /// `log_level`, so the entry is not sent.
    pub fn of_entry(&self, entry: &LogEntry) -> Option<Severity> {
        let status = entry.http().map_or(0, |http| http.response.status);
        let severity = match status {
            500.. => self.server_errors_severity,
            400.. => self.client_errors_severity,
            _ => self.successful_severity,
        };
        let severity = severity.unwrap_or_default();
        (severity <= self.log_level.unwrap_or_default()).then_some(severity)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::log::log_entry;

    #[test]
    fn the_status_selects_the_severity_and_log_level_filters() {
        let check = |status: u16, log_level: &str, expected: Option<Severity>| {
            let config = json!({
                "log_level": log_level, "successful_severity": null, "client_errors_severity": "warning",
                "server_errors_severity": "crit"
            });
            let config: SeverityConfig = serde_json::from_value(config).unwrap();
            let entry = log_entry(|http| http.response.status = status);
            assert_eq!(config.of_entry(&entry), expected, "{status} {log_level}");
        };
        check(200, "info", Some(Severity::Info));
        check(200, "notice", None);
        check(404, "notice", Some(Severity::Warning));
        check(499, "err", None);
        check(503, "err", Some(Severity::Crit));
    }
}
