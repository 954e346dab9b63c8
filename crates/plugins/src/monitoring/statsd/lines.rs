//! The lines that the plugin `statsd` sends for one exchange.

use serde::Deserialize;
use tidegate_core::plugin::entry::{LogEntry, LoggedHttp, WORKSPACE};
use tidegate_entity::kinds::consumer::Consumer;

use crate::monitoring::stat_line::{
    ConsumerIdentifier, ExchangeFigure, ServiceIdentity, StatType, value_and_type, without_delimiters,
};

/// The parts of the plugin config that determine the lines.
#[derive(Debug, Deserialize)]
pub(super) struct StatsdFormat {
    prefix: Option<String>,
    hostname_in_prefix: Option<bool>,
    metrics: Option<Vec<MetricConfig>>,
    /// Ranges of status codes such as `200-299`. Other exchanges have no lines.
    allow_status_codes: Option<Vec<String>>,
    consumer_identifier_default: ConsumerIdentifier,
    service_identifier_default: ServiceIdentifier,
    workspace_identifier_default: WorkspaceIdentifier,
    tag_style: Option<TagStyle>,
}

#[derive(Debug, Deserialize)]
struct MetricConfig {
    name: Metric,
    stat_type: StatType,
    sample_rate: Option<f64>,
    consumer_identifier: Option<ConsumerIdentifier>,
    service_identifier: Option<ServiceIdentifier>,
    workspace_identifier: Option<WorkspaceIdentifier>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(untagged)]
/// The name of a metric in the config.
enum Metric {
    Exchange(ExchangeFigure),
    Other(OtherMetric),
}

/// The metrics whose type the config cannot change.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OtherMetric {
    StatusCount,
    UniqueUsers,
    RequestPerUser,
    StatusCountPerUser,
    StatusCountPerWorkspace,
    StatusCountPerUserPerRoute,
    ShdictUsage,
}

#[derive(Clone, Copy, Debug, Deserialize)]
enum ServiceIdentifier {
    #[serde(rename = "service_id")]
    Id,
    #[serde(rename = "service_name")]
    Name,
    #[serde(rename = "service_host")]
    Host,
    #[serde(rename = "service_name_or_host")]
    NameOrHost,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WorkspaceIdentifier {
    WorkspaceId,
    WorkspaceName,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum TagStyle {
    Dogstatsd,
    Influxdb,
    Librato,
    Signalfx,
}

/// Formats the lines.
pub(super) struct StatsdLines {
    format: StatsdFormat,
    /// The first part of every name: the prefix and, if configured, the host name.
    prefix: String,
    hostname: String,
}

/// The service and the consumer of an exchange, whose names are part of the lines.
struct Subjects {
    service: Option<ServiceIdentity>,
    consumer: Option<Consumer>,
}

impl StatsdLines {
    pub(super) fn new(format: StatsdFormat, hostname: &str) -> Self {
        let hostname = without_delimiters(hostname).replace('.', "_");
        let mut prefix = without_delimiters(format.prefix.as_deref().unwrap_or_default());
        if format.hostname_in_prefix == Some(true) && format.tag_style.is_none() {
            prefix = format!("{prefix}.node.{hostname}");
        }
        Self { format, prefix, hostname }
    }

    /// Returns the lines for one exchange.
    pub(super) fn of_entry(&self, entry: &LogEntry) -> Vec<String> {
        let Some(http) = entry.http().filter(|http| self.is_allowed(http.response.status)) else { return Vec::new() };
        let subjects = Subjects {
            service: entry.service.as_ref().and_then(|service| service.read().ok()),
            consumer: entry.consumer.as_ref().and_then(|consumer| consumer.read().ok()),
        };
        let metrics = self.format.metrics.iter().flatten();
        match self.format.tag_style {
            None => metrics.filter_map(|metric| self.line(metric, http, entry, &subjects)).collect(),
            Some(style) => {
                metrics.filter_map(|metric| self.tagged_line(style, metric, http, entry, &subjects)).collect()
            }
        }
    }

    fn is_allowed(&self, status: u16) -> bool {
        let in_range = |range: &String| {
            let bounds = range.split_once('-').and_then(|(low, high)| Some((low.parse().ok()?, high.parse().ok()?)));
            bounds.is_some_and(|(low, high): (u32, u32)| (low..=high).contains(&status.into()))
        };
        self.format.allow_status_codes.as_ref().is_none_or(|ranges| ranges.iter().any(in_range))
    }

    /// Returns the line without tags. Its name contains the service. `None`: the exchange has no value for the metric.
    fn line(&self, metric: &MetricConfig, http: &LoggedHttp, entry: &LogEntry, subjects: &Subjects) -> Option<String> {
        let scope = match &subjects.service {
            Some(service) => format!("service.{}", self.service_name(metric, service)),
            None => "global.unmatched".to_owned(),
        };
        let status = http.response.status;
        let consumer = || self.consumer_name(metric, subjects);
        let counter = StatType::Counter;
        let rate = metric.sample_rate;
        let (name, value, stat_type) = match metric.name {
            Metric::Exchange(figure) => {
                (format!("{scope}.{}", figure.name()), figure.value(http)?.to_string(), metric.stat_type)
            }
            Metric::Other(other) => {
                let name = match other {
                    OtherMetric::UniqueUsers => {
                        let value = value_and_type(&consumer()?, StatType::Set, None);
                        return Some(format!("{}.{scope}.user.uniques{value}", self.prefix));
                    }
                    OtherMetric::StatusCount => format!("{scope}.status.{status}"),
                    OtherMetric::RequestPerUser => format!("{scope}.user.{}.request.count", consumer()?),
                    OtherMetric::StatusCountPerUser => format!("{scope}.user.{}.status.{status}", consumer()?),
                    OtherMetric::StatusCountPerWorkspace => {
                        format!("{scope}.workspace.{}.status.{status}", self.workspace(metric))
                    }
                    OtherMetric::StatusCountPerUserPerRoute => {
                        format!("route.{}.user.{}.status.{status}", entry.route.as_ref()?.id(), consumer()?)
                    }
                    OtherMetric::ShdictUsage => return None,
                };
                (name, "1".to_owned(), counter)
            }
        };
        Some(format!("{}.{name}{}", self.prefix, value_and_type(&value, stat_type, rate)))
    }

    /// Returns the line with tags in place of the service. As in Kong, an exchange without a service has no tags, and
    /// only metrics with one value per exchange are sent.
    fn tagged_line(
        &self,
        style: TagStyle,
        metric: &MetricConfig,
        http: &LoggedHttp,
        entry: &LogEntry,
        subjects: &Subjects,
    ) -> Option<String> {
        let Metric::Exchange(figure) = metric.name else { return None };
        let name = format!("{}.{}", self.prefix, figure.name());
        let value = value_and_type(&figure.value(http)?.to_string(), metric.stat_type, metric.sample_rate);
        let tags = self.tags(metric, http, entry, subjects);
        Some(style.line(&name, &value, &tags))
    }

    fn tags(
        &self,
        metric: &MetricConfig,
        http: &LoggedHttp,
        entry: &LogEntry,
        subjects: &Subjects,
    ) -> Vec<(&'static str, String)> {
        let Some(service) = &subjects.service else { return Vec::new() };
        let mut tags = vec![("service", self.service_name(metric, service))];
        let route = entry.route.as_ref().map(|route| {
            let name = route.doc().get("name").and_then(|name| name.as_str().map(without_delimiters));
            ("route", name.unwrap_or_else(|| route.id().to_string()))
        });
        tags.extend(route);
        tags.push(("workspace", self.workspace(metric)));
        tags.extend(self.consumer_name(metric, subjects).map(|consumer| ("consumer", consumer)));
        tags.push(("node", self.hostname.clone()));
        tags.push(("status", http.response.status.to_string()));
        tags
    }

    fn service_name(&self, metric: &MetricConfig, service: &ServiceIdentity) -> String {
        let name = match metric.service_identifier.unwrap_or(self.format.service_identifier_default) {
            ServiceIdentifier::Id => return service.id.to_string(),
            ServiceIdentifier::Name => service.name.as_deref(),
            ServiceIdentifier::Host => Some(service.host.as_str()),
            ServiceIdentifier::NameOrHost => Some(service.name_or_host()),
        };
        without_delimiters(name.unwrap_or("unnamed")).replace('.', "_")
    }

    fn consumer_name(&self, metric: &MetricConfig, subjects: &Subjects) -> Option<String> {
        let identifier = metric.consumer_identifier.unwrap_or(self.format.consumer_identifier_default);
        identifier.of(subjects.consumer.as_ref()?).map(|name| without_delimiters(&name))
    }

    fn workspace(&self, metric: &MetricConfig) -> String {
        match metric.workspace_identifier.unwrap_or(self.format.workspace_identifier_default) {
            WorkspaceIdentifier::WorkspaceId => WORKSPACE.to_string(),
            WorkspaceIdentifier::WorkspaceName => "default".to_owned(),
        }
    }
}

impl TagStyle {
    /// Returns a line; `value` contains the type.
    fn line(self, name: &str, value: &str, tags: &[(&'static str, String)]) -> String {
        if tags.is_empty() {
            return format!("{name}{value}");
        }
        let separator = if matches!(self, Self::Dogstatsd) { ':' } else { '=' };
        let tags = tags.iter().map(|(key, tag)| format!("{key}{separator}{}", tag.replace(separator, "_")));
        let tags = tags.collect::<Vec<_>>().join(",");
        match self {
            Self::Dogstatsd => format!("{name}{value}|#{tags}"),
            Self::Influxdb => format!("{name},{tags}{value}"),
            Self::Librato => format!("{name}#{tags}{value}"),
            Self::Signalfx => format!("{name}[{tags}]{value}"),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};
    use tidegate_entity::Kind;

    use super::*;
    use crate::testing::log::{log_entry, logged_entity, proxied_entry};
    use crate::testing::tools::config_with_defaults;

    fn check(config: Value, entry: &LogEntry, expected: &[&str]) {
        let format = serde_json::from_value(config_with_defaults("statsd", config.clone()).into()).unwrap();
        assert_eq!(StatsdLines::new(format, "node.test").of_entry(entry), expected, "{config}");
    }

    fn consumer_entry() -> LogEntry {
        let id = "0123abcd-0000-4000-8000-000000000003";
        let consumer = logged_entity(Kind::CONSUMERS, json!({"id": id, "username": "bob", "custom_id": "c-1"}));
        LogEntry { consumer: Some(consumer), ..proxied_entry() }
    }

    #[test]
    fn the_default_metrics_have_the_names_of_kong() {
        let workspace = format!("kong.service.s_test.workspace.{WORKSPACE}.status.200:1|c");
        check(
            json!({}),
            &consumer_entry(),
            &[
                "kong.service.s_test.request.count:1|c",
                "kong.service.s_test.latency:25|ms",
                "kong.service.s_test.request.size:220|c",
                "kong.service.s_test.status.200:1|c",
                "kong.service.s_test.response.size:300|c",
                "kong.service.s_test.user.uniques:c-1|s",
                "kong.service.s_test.user.c-1.request.count:1|c",
                "kong.service.s_test.upstream_latency:20|ms",
                "kong.service.s_test.kong_latency:3|ms",
                "kong.service.s_test.user.c-1.status.200:1|c",
                &workspace,
                "kong.route.0123abcd-0000-4000-8000-000000000001.user.c-1.status.200:1|c",
            ],
        );
    }

    #[test]
    fn names_contain_the_configured_identifiers_and_prefix() {
        let metric = |name: &str, more: Value| {
            let mut metric = json!({"name": name, "stat_type": "counter", "sample_rate": 1});
            metric.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            metric
        };
        let metrics = json!([
            metric("request_count", json!({"service_identifier": "service_host", "sample_rate": 0.1})),
            metric("request_per_user", json!({"consumer_identifier": "username"})),
            metric("status_count_per_workspace", json!({"workspace_identifier": "workspace_name"})),
        ]);
        check(
            json!({"prefix": "gw", "hostname_in_prefix": true, "metrics": metrics}),
            &consumer_entry(),
            &[
                "gw.node.node_test.service.up_test.request.count:1|c|@0.1",
                "gw.node.node_test.service.s_test.user.bob.request.count:1|c",
                "gw.node.node_test.service.s_test.workspace.default.status.200:1|c",
            ],
        );
        let unmatched = log_entry(|http| http.response.status = 404);
        let metrics = json!([metric("request_count", json!({})), metric("upstream_latency", json!({}))]);
        check(json!({"metrics": metrics}), &unmatched, &["kong.global.unmatched.request.count:1|c"]);
        check(json!({"metrics": metrics, "allow_status_codes": ["200-299", "500-599"]}), &unmatched, &[]);
    }

    #[test]
    fn tags_have_the_configured_style() {
        let metrics = json!([
            {"name": "request_count", "stat_type": "counter", "sample_rate": 1},
            {"name": "status_count", "stat_type": "counter", "sample_rate": 1},
        ]);
        let tags = |separator: char| {
            let tags = [
                ("service", "s_test"),
                ("route", "r"),
                ("workspace", &WORKSPACE.to_string()),
                ("consumer", "c-1"),
                ("node", "node_test"),
                ("status", "200"),
            ];
            tags.map(|(key, tag)| format!("{key}{separator}{tag}")).join(",")
        };
        for (style, expected) in [
            ("dogstatsd", format!("kong.request.count:1|c|#{}", tags(':'))),
            ("influxdb", format!("kong.request.count,{}:1|c", tags('='))),
            ("librato", format!("kong.request.count#{}:1|c", tags('='))),
            ("signalfx", format!("kong.request.count[{}]:1|c", tags('='))),
        ] {
            check(json!({"metrics": metrics, "tag_style": style}), &consumer_entry(), &[&expected]);
        }
    }

    #[test]
    fn names_of_entities_cannot_add_lines_or_tags() {
        let id = "0123abcd-0000-4000-8000-000000000003";
        let consumer = json!({"id": id, "custom_id": "x\r\nforged:9|c|@1,a=b#c [d]"});
        let entry = LogEntry {
            consumer: Some(logged_entity(Kind::CONSUMERS, consumer)),
            service: Some(logged_entity(Kind::SERVICES, json!({"id": id, "host": "::1"}))),
            ..proxied_entry()
        };
        let metrics = json!([
            {"name": "unique_users", "stat_type": "set"},
            {"name": "request_per_user", "stat_type": "counter", "sample_rate": 1},
            {"name": "latency", "stat_type": "timer"},
        ]);
        let name = "x__forged_9_c__1_a=b_c__d_";
        check(
            json!({"metrics": metrics, "prefix": "k\n"}),
            &entry,
            &[
                &format!("k_.service.__1.user.uniques:{name}|s"),
                &format!("k_.service.__1.user.{name}.request.count:1|c"),
                "k_.service.__1.latency:25|ms",
            ],
        );
        let name = name.replace('=', "_");
        let tags = format!("service=__1,route=r,workspace={WORKSPACE},consumer={name},node=node_test,status=200");
        check(json!({"metrics": metrics, "tag_style": "signalfx"}), &entry, &[&format!("kong.latency[{tags}]:25|ms")]);
    }
}
