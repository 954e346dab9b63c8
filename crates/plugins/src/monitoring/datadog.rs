//! The plugin `datadog`: sends metrics of each exchange to a Datadog agent, in the StatsD protocol over UDP.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::outbound::{Outbound, UdpSend};
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, DescribedCheck, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_plugin_kit::fields::{SAMPLE_RATE_RULE, host, port};

use crate::delivery::log_plugin::{LogBatch, LogPlugin};
use crate::delivery::queue;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::options::QueueOptions;
use crate::monitoring::stat_line::{
    ConsumerIdentifier, ExchangeFigure, ServiceIdentity, StatType, value_and_type, without_delimiters,
};
use crate::old_fields::before_queue;

/// The definition of `datadog`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `datadog`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Monitoring,
    keywords: "monitoring observability dogstatsd apm",
    main_fields: &["host", "port", "prefix"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: true,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "datadog",
    priority: 10,
    config: RecordSchema::of(&[
        host("host").default(Literal::Str("localhost")).referenceable(),
        port("port").default(Literal::Int(8125)),
        Field::string("prefix").default(Literal::Str("kong")),
        Field::string("service_name_tag").default(Literal::Str("name")),
        Field::string("status_tag").default(Literal::Str("status")),
        Field::string("consumer_tag").default(Literal::Str("consumer")),
        before_queue!("datadog", retry_count),
        before_queue!("datadog", queue_size),
        before_queue!("datadog", flush_timeout),
        Field::record("queue", &queue::options::RECORD).required(),
        Field::array("metrics", &Field::record("", &METRIC)).required().default(Literal::Records(METRICS)),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// The default of `metrics`.
const METRICS: &[&[(&str, Literal)]] = &[
    &[
        ("name", Literal::Str("request_count")),
        ("stat_type", Literal::Str("counter")),
        ("sample_rate", Literal::Int(1)),
        ("tags", Literal::Strs(&["app:kong"])),
        ("consumer_identifier", Literal::Str("custom_id")),
    ],
    &timer("latency"),
    &timer("request_size"),
    &timer("response_size"),
    &timer("upstream_latency"),
    &timer("kong_latency"),
];

/// Returns an element of `METRICS` of type `timer`.
const fn timer(name: &'static str) -> [(&'static str, Literal); 4] {
    [
        ("name", Literal::Str(name)),
        ("stat_type", Literal::Str("timer")),
        ("tags", Literal::Strs(&["app:kong"])),
        ("consumer_identifier", Literal::Str("custom_id")),
    ]
}

static METRIC: RecordSchema = RecordSchema {
    rules: &[SAMPLE_RATE_RULE],
    ..RecordSchema::of(&[
        Field::string("name").required().checks(&[Check::OneOf(&[
            "kong_latency",
            "latency",
            "request_count",
            "request_size",
            "response_size",
            "upstream_latency",
        ])]),
        Field::string("stat_type").required().checks(&[Check::OneOf(&[
            "counter",
            "gauge",
            "histogram",
            "meter",
            "set",
            "timer",
            "distribution",
        ])]),
        Field::array(
            "tags",
            &Field::string("").checks(&[Check::Described(&DescribedCheck {
                members: &[("match", Literal::Str("^.*[^:]$"))],
                check: |tag| match tag.as_str().unwrap_or_default() {
                    tag if tag.ends_with(':') => Err(format!("invalid value: {tag}")),
                    _ => Ok(()),
                },
            })]),
        ),
        Field::number("sample_rate").checks(&[Check::Between(0, 1)]),
        Field::string("consumer_identifier").checks(&[Check::OneOf(&["consumer_id", "custom_id", "username"])]),
    ])
};

/// Time limit for name resolution and sending.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Config {
    host: Option<String>,
    port: Option<u16>,
    prefix: Option<String>,
    service_name_tag: Option<String>,
    status_tag: Option<String>,
    consumer_tag: Option<String>,
    metrics: Vec<MetricConfig>,
}

#[derive(Deserialize)]
struct MetricConfig {
    name: ExchangeFigure,
    stat_type: StatType,
    tags: Option<Vec<String>>,
    sample_rate: Option<f64>,
    consumer_identifier: Option<ConsumerIdentifier>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let options = QueueOptions::from_plugin_config(build.config);
    let sink = DatadogSink { outbound: build.tools.outbound.clone(), config };
    Ok(Box::new(LogPlugin::new("datadog", &build, options, Ok(Arc::new(sink)))))
}

/// Sends each metric of each exchange as one UDP datagram.
struct DatadogSink {
    outbound: Arc<dyn Outbound>,
    config: Config,
}

impl Sink<Arc<LogEntry>> for DatadogSink {
    fn deliver(&self, batch: LogBatch) -> BoxFuture<'static, Result<(), String>> {
        let host = self.config.host.clone().or_else(|| env::var("KONG_DATADOG_AGENT_HOST").ok());
        let port = self.config.port.or_else(|| env::var("KONG_DATADOG_AGENT_PORT").ok()?.parse().ok());
        let sending = self.outbound.udp(UdpSend {
            host: host.as_deref().unwrap_or("localhost").into(),
            port: port.unwrap_or(8125),
            datagrams: batch.iter().flat_map(|entry| self.config.lines(entry)).map(Bytes::from).collect(),
            timeout: SEND_TIMEOUT,
        });
        Box::pin(async move { sending.await.map_err(|error| error.to_string()) })
    }
}

impl Config {
    /// Returns one line per configured metric, such as `kong.latency:25|ms|#name:s,status:200`. As in Kong, the
    /// upstream latency of a request that was not proxied is -1.
    fn lines(&self, entry: &LogEntry) -> Vec<String> {
        let Some(http) = entry.http() else { return Vec::new() };
        let service = entry.service.as_ref().and_then(|service| service.read::<ServiceIdentity>().ok());
        let consumer = entry.consumer.as_ref().and_then(|consumer| consumer.read::<Consumer>().ok());
        let service = service.map_or_else(String::new, |service| service.name_or_host().replace('.', "_"));
        let prefix = without_delimiters(self.prefix.as_deref().unwrap_or_default());
        let line = |metric: &MetricConfig| {
            let value = metric.name.value(http).map_or_else(|| "-1".to_owned(), |value| value.to_string());
            let value = value_and_type(&value, metric.stat_type, metric.sample_rate);
            let mut tags = vec![
                tag(self.service_name_tag.as_deref().unwrap_or("name"), &service),
                tag(self.status_tag.as_deref().unwrap_or("status"), &http.response.status.to_string()),
            ];
            let identifier = metric.consumer_identifier.zip(consumer.as_ref());
            if let Some(consumer) = identifier.and_then(|(identifier, consumer)| identifier.of(consumer)) {
                let is_id = metric.consumer_identifier == Some(ConsumerIdentifier::ConsumerId);
                let consumer = if is_id { consumer.replace('-', "_") } else { consumer };
                tags.push(tag(self.consumer_tag.as_deref().unwrap_or("consumer"), &consumer));
            }
            // The tags of the config contain their own colons and commas.
            tags.extend(metric.tags.iter().flatten().map(|tag| tag.replace(|c: char| c == '|' || c.is_control(), "_")));
            format!("{prefix}.{}{value}|#{}", metric.name.name(), tags.join(","))
        };
        self.metrics.iter().map(line).collect()
    }
}

fn tag(name: &str, value: &str) -> String {
    format!("{}:{}", without_delimiters(name), without_delimiters(value))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_entity::Kind;

    use super::*;
    use crate::testing::log::{logged_entity, proxied_entry};
    use crate::testing::tools::config_with_defaults;

    fn check(config: serde_json::Value, entry: &LogEntry, expected: &[&str]) {
        let config: Config = serde_json::from_value(config_with_defaults("datadog", config).into()).unwrap();
        assert_eq!(config.lines(entry), expected);
    }

    #[test]
    fn the_default_config_sends_six_metrics_per_request() {
        let tags = "#name:s_test,status:200,app:kong";
        check(
            json!({}),
            &proxied_entry(),
            &[
                &format!("kong.request.count:1|c|{tags}"),
                &format!("kong.latency:25|ms|{tags}"),
                &format!("kong.request.size:220|ms|{tags}"),
                &format!("kong.response.size:300|ms|{tags}"),
                &format!("kong.upstream_latency:20|ms|{tags}"),
                &format!("kong.kong_latency:3|ms|{tags}"),
            ],
        );
    }

    #[test]
    fn tags_have_configured_names_and_the_consumer() {
        let id = "0123abcd-0000-4000-8000-000000000001";
        let consumer = logged_entity(Kind::CONSUMERS, json!({"id": id, "username": "bob", "custom_id": null}));
        let entry = LogEntry { consumer: Some(consumer), service: None, ..proxied_entry() };
        let metric = |identifier: &str| {
            json!({"name": "request_count", "stat_type": "gauge", "sample_rate": 0.5, "tags": ["a:b", "c"],
                "consumer_identifier": identifier})
        };
        let config = json!({"prefix": "gw", "service_name_tag": "svc", "status_tag": "http", "consumer_tag": "who",
            "metrics": [metric("username"), metric("custom_id"), metric("consumer_id")]});
        check(
            config,
            &entry,
            &[
                "gw.request.count:1|g|@0.5|#svc:,http:200,who:bob,a:b,c",
                "gw.request.count:1|g|@0.5|#svc:,http:200,a:b,c",
                "gw.request.count:1|g|@0.5|#svc:,http:200,who:0123abcd_0000_4000_8000_000000000001,a:b,c",
            ],
        );
    }

    #[test]
    fn text_cannot_add_lines_or_tags() {
        let consumer = json!({"id": "0123abcd-0000-4000-8000-000000000001", "custom_id": "auth0|5,env:x\nforged:9|c"});
        let entry = LogEntry { consumer: Some(logged_entity(Kind::CONSUMERS, consumer)), ..proxied_entry() };
        let metric = json!({"name": "latency", "stat_type": "timer", "tags": ["a:b\nc:1|c"],
            "consumer_identifier": "custom_id"});
        let expected = "kong.latency:25|ms|#name:s_test,status:200,consumer:auth0_5_env_x_forged_9_c,a:b_c:1_c";
        check(json!({"metrics": [metric]}), &entry, &[expected]);
    }
}
