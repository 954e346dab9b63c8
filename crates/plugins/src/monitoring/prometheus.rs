//! The plugin `prometheus`: counts exchanges for `GET /metrics` of the Admin API.
//!
//! Departures from Kong: the bytes of streams count in `kong_bandwidth_bytes`.

use std::sync::Arc;

use serde::Deserialize;
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::exchange::summary::ExchangeSummary;
use tidegate_core::plugin::tools::exchange_metrics::selection::MetricSelection;
use tidegate_core::plugin::tools::exchange_metrics::{ActiveInstance, ExchangeMetrics};
use tidegate_core::plugin::{BuildContext, BuildResult, Phases, Plugin, PluginDefinition};
use tidegate_core::traffic::models::ModelCall;
use tidegate_entity::declare::RecordSchema;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::flag;

/// The definition of `prometheus`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `prometheus`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Monitoring,
    keywords: "monitoring observability grafana dashboards alerts latency analytics statistics",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "prometheus",
    priority: 13,
    config: RecordSchema::of(&[
        flag("per_consumer", false),
        flag("status_code_metrics", false),
        flag("ai_metrics", false),
        flag("latency_metrics", false),
        flag("bandwidth_metrics", false),
        flag("upstream_health_metrics", false),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    per_consumer: Option<bool>,
    status_code_metrics: Option<bool>,
    ai_metrics: Option<bool>,
    latency_metrics: Option<bool>,
    bandwidth_metrics: Option<bool>,
    upstream_health_metrics: Option<bool>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let selection = MetricSelection {
        per_consumer: config.per_consumer.unwrap_or_default(),
        status_codes: config.status_code_metrics.unwrap_or_default(),
        latencies: config.latency_metrics.unwrap_or_default(),
        bandwidth: config.bandwidth_metrics.unwrap_or_default(),
        upstream_health: config.upstream_health_metrics.unwrap_or_default(),
    };
    let metrics = build.tools.exchange_metrics.clone();
    let counts_models = config.ai_metrics.unwrap_or_default();
    Ok(Box::new(Prometheus { _active: metrics.activate(selection), metrics, selection, counts_models }))
}

/// An instance of the plugin. All instances of a node add to the same counters.
struct Prometheus {
    metrics: Arc<ExchangeMetrics>,
    selection: MetricSelection,
    counts_models: bool,
    /// `GET /metrics` shows the counters while any instance has this guard.
    _active: ActiveInstance,
}

impl Plugin for Prometheus {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        let MetricSelection { status_codes, latencies, bandwidth, .. } = self.selection;
        Phases { skips_access: true, measure: status_codes || latencies || bandwidth, ..Phases::default() }
    }

    fn measure(&self, summary: &ExchangeSummary<'_>) {
        self.metrics.count(summary, self.selection);
    }

    fn measure_model_call(&self, call: &ModelCall, consumer: Option<&Principal>) {
        if self.counts_models && call.has_statistics {
            let consumer = consumer.filter(|_| self.selection.per_consumer);
            self.metrics.count_model_call(call, consumer.and_then(|consumer| consumer.username.clone()));
        }
    }

    fn measure_session(&self, summary: &ExchangeSummary<'_>) {
        self.metrics.count_session(summary, self.selection);
    }
}
