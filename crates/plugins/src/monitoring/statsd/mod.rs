//! The plugin `statsd`: sends metrics to a StatsD server.
//!
//! Departures from Kong: the metric `shdict_usage` is not sent, because there is no shared memory of nginx; sessions of
//! the stream proxy are left out instead of failing.

mod lines;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::{Outbound, RemoteServer, TcpSend, UdpSend};
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, DescribedCheck, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::{SAMPLE_RATE_RULE, flag, host, port};

use crate::delivery::log_plugin::{LogBatch, LogPlugin};
use crate::delivery::queue;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::options::QueueOptions;
use crate::monitoring::statsd::lines::{StatsdFormat, StatsdLines};
use crate::old_fields::before_queue;

/// The definition of `statsd`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `statsd`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Monitoring,
    keywords: "monitoring observability graphite telegraf",
    main_fields: &["host", "port", "prefix", "tag_style"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: true,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "statsd",
    priority: 11,
    config: RecordSchema::of(&[
        host("host").default(Literal::Str("localhost")),
        port("port").default(Literal::Int(8125)),
        Field::string("prefix").default(Literal::Str("kong")),
        Field::array("metrics", &Field::record("", &METRIC)).default(Literal::Records(METRICS)),
        Field::array(
            "allow_status_codes",
            &Field::string("").checks(&[Check::Described(&DescribedCheck {
                members: &[("match", Literal::Str("^[0-9]+-[0-9]+$"))],
                check: check_status_range,
            })]),
        ),
        Field::number("udp_packet_size").default(Literal::Int(0)).checks(&[Check::Between(0, 65_507)]),
        flag("use_tcp", false),
        flag("hostname_in_prefix", false),
        Field::string("consumer_identifier_default")
            .required()
            .default(Literal::Str("custom_id"))
            .checks(&[Check::OneOf(CONSUMER_IDENTIFIERS)]),
        Field::string("service_identifier_default")
            .required()
            .default(Literal::Str("service_name_or_host"))
            .checks(&[Check::OneOf(SERVICE_IDENTIFIERS)]),
        Field::string("workspace_identifier_default")
            .required()
            .default(Literal::Str("workspace_id"))
            .checks(&[Check::OneOf(WORKSPACE_IDENTIFIERS)]),
        before_queue!("statsd", retry_count),
        before_queue!("statsd", queue_size),
        before_queue!("statsd", flush_timeout),
        Field::string("tag_style").checks(&[Check::OneOf(&["dogstatsd", "influxdb", "librato", "signalfx"])]),
        Field::record("queue", &queue::options::RECORD).required(),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

const CONSUMER_IDENTIFIERS: &[&str] = &["consumer_id", "custom_id", "username"];
const SERVICE_IDENTIFIERS: &[&str] = &["service_id", "service_name", "service_host", "service_name_or_host"];
const WORKSPACE_IDENTIFIERS: &[&str] = &["workspace_id", "workspace_name"];

/// The default of `metrics`.
const METRICS: &[&[(&str, Literal)]] = &[
    &counter("request_count"),
    &timer("latency"),
    &counter("request_size"),
    &counter("status_count"),
    &counter("response_size"),
    &[("name", Literal::Str("unique_users")), ("stat_type", Literal::Str("set"))],
    &counter("request_per_user"),
    &timer("upstream_latency"),
    &timer("kong_latency"),
    &counter("status_count_per_user"),
    &counter("status_count_per_workspace"),
    &counter("status_count_per_user_per_route"),
    &[("name", Literal::Str("shdict_usage")), ("stat_type", Literal::Str("gauge")), ("sample_rate", Literal::Int(1))],
];

const fn counter(name: &'static str) -> [(&'static str, Literal); 3] {
    [("name", Literal::Str(name)), ("stat_type", Literal::Str("counter")), ("sample_rate", Literal::Int(1))]
}

const fn timer(name: &'static str) -> [(&'static str, Literal); 2] {
    [("name", Literal::Str(name)), ("stat_type", Literal::Str("timer"))]
}

/// Checks an element of `allow_status_codes`, such as `200-299`.
fn check_status_range(range: &Value) -> Result<(), String> {
    let range = range.as_str().unwrap_or_default();
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match range.split_once('-') {
        Some((first, last)) if is_number(first) && is_number(last) => Ok(()),
        _ => Err(format!("invalid value: {range}")),
    }
}

static METRIC: RecordSchema = RecordSchema {
    rules: &[SAMPLE_RATE_RULE],
    ..RecordSchema::of(&[
        Field::string("name").required().checks(&[Check::OneOf(&[
            "kong_latency",
            "latency",
            "request_count",
            "request_per_user",
            "request_size",
            "response_size",
            "status_count",
            "status_count_per_user",
            "unique_users",
            "upstream_latency",
            "status_count_per_workspace",
            "status_count_per_user_per_route",
            "shdict_usage",
        ])]),
        Field::string("stat_type").required().checks(&[Check::OneOf(&[
            "counter",
            "gauge",
            "histogram",
            "meter",
            "set",
            "timer",
        ])]),
        Field::number("sample_rate").checks(&[Check::GreaterThan(0)]),
        Field::string("consumer_identifier").checks(&[Check::OneOf(CONSUMER_IDENTIFIERS)]),
        Field::string("service_identifier").checks(&[Check::OneOf(SERVICE_IDENTIFIERS)]),
        Field::string("workspace_identifier").checks(&[Check::OneOf(WORKSPACE_IDENTIFIERS)]),
    ])
};

/// Time limit for connecting and sending.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a TCP connection is kept open for the next lines.
const KEEPALIVE: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Config {
    host: Option<String>,
    port: Option<u16>,
    use_tcp: Option<bool>,
    /// Maximum length in bytes of a datagram with several lines; 0: each line is a datagram.
    udp_packet_size: Option<f64>,
    #[serde(flatten)]
    format: StatsdFormat,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let options = QueueOptions::from_plugin_config(build.config);
    let sink = StatsdSink {
        outbound: build.tools.outbound.clone(),
        host: config.host.as_deref().unwrap_or("localhost").into(),
        port: config.port.unwrap_or(8125),
        use_tcp: config.use_tcp.unwrap_or_default(),
        datagram_size: config.udp_packet_size.unwrap_or_default() as usize,
        lines: StatsdLines::new(config.format, &build.tools.node.hostname),
    };
    Ok(Box::new(LogPlugin::new("statsd", &build, options, Ok(Arc::new(sink)))))
}

/// Sends the lines of each entry, over UDP or TCP.
struct StatsdSink {
    outbound: Arc<dyn Outbound>,
    host: Arc<str>,
    port: u16,
    use_tcp: bool,
    /// Maximum length in bytes of a datagram with several lines; 0: each line is a datagram.
    datagram_size: usize,
    lines: StatsdLines,
}

impl Sink<Arc<LogEntry>> for StatsdSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let lines: Vec<String> = batch.iter().flat_map(|entry| self.lines.of_entry(entry)).collect();
        let host = self.host.clone();
        let port = self.port;
        let sending = if self.use_tcp {
            self.outbound.tcp(TcpSend {
                remote: RemoteServer::plain(&host, port),
                data: lines.into_iter().map(|line| line + "\n").collect::<String>().into(),
                timeout: SEND_TIMEOUT,
                keepalive: KEEPALIVE,
            })
        } else {
            let datagrams = datagrams(lines, self.datagram_size);
            self.outbound.udp(UdpSend { host, port, datagrams, timeout: SEND_TIMEOUT })
        };
        Box::pin(async move { sending.await.map_err(|error| error.to_string()) })
    }
}

/// Joins lines to datagrams of at most `size_max` bytes. A longer line is a datagram of its own.
fn datagrams(lines: Vec<String>, size_max: usize) -> Vec<Bytes> {
    let mut datagrams: Vec<String> = Vec::new();
    for line in lines {
        match datagrams.last_mut() {
            Some(last) if last.len() + 1 + line.len() <= size_max => {
                last.push('\n');
                last.push_str(&line);
            }
            _ => datagrams.push(line),
        }
    }
    datagrams.into_iter().map(Bytes::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_joined_up_to_the_size_of_a_datagram() {
        let check = |size_max: usize, expected: &[&str]| {
            let lines = ["abc", "de", "f", "long line"].map(str::to_owned).to_vec();
            assert_eq!(datagrams(lines, size_max), expected, "{size_max}");
        };
        check(0, &["abc", "de", "f", "long line"]);
        check(6, &["abc\nde", "f", "long line"]);
        check(100, &["abc\nde\nf\nlong line"]);
    }
}
