//! The plugin `opentelemetry`: sends traces and the error log to an OpenTelemetry collector, with OTLP over HTTP in
//! protobuf (Kong 3.9, `kong/plugins/opentelemetry`).
//!
//! Each request is forwarded with a trace context, also if it is not reported. A trace is reported if the client's
//! request does not forbid it and its id is selected by the sampling rate. The setting `tracing_instrumentations`
//! determines the spans; with its default `off` no trace is reported, as in Kong.
//!
//! Departures from Kong: spans of database queries and of calls that plugins make are not reported; a try has a span for
//! the opening of its connection, and an event `retry` if another try follows.

mod collector;
mod logs;
mod otlp;
mod spans;

use std::sync::Arc;

use bytes::Bytes;
use http::header::HeaderValue;
use prost::Message;
use serde::Deserialize;
use serde_json::Value;
use tidegate_base::version::KONG_VERSION;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::tools::outbound::spelling_names;
use tidegate_core::plugin::trace::context::{ReceivedContext, SentContext};
use tidegate_core::plugin::trace::propagation::Propagation;
use tidegate_core::plugin::trace::report::TraceReport;
use tidegate_core::plugin::trace::request_headers::RequestHeaders;
use tidegate_core::plugin::trace::sampling::{SpanSelection, TraceSettings, is_sampled};
use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginState, Step};
use tidegate_entity::Doc;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, DocumentRule, Field, FieldType, Literal, RecordSchema, Replacement, Shorthand};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::header_config::{spelled_header, spelled_response_header};
use tidegate_plugin_kit::fields::{HEADER_NAME, PROPAGATION, TEXT, timeout};

use crate::delivery::export_sink::{ExportSink, call_to};
use crate::delivery::queue;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::instance::InstanceQueue;
use crate::delivery::queue::options::QueueOptions;
use crate::monitoring::opentelemetry::collector::CollectorSink;
use crate::monitoring::opentelemetry::logs::LogExport;
use crate::monitoring::opentelemetry::spans::{SpanBuilder, TraceIds};
use crate::old_fields::before_queue;

/// The definition of `opentelemetry`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `opentelemetry`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Monitoring,
    keywords: "monitoring observability otel tracing spans apm jaeger tempo honeycomb",
    main_fields: &["traces_endpoint", "logs_endpoint", "headers", "resource_attributes", "sampling_rate"],
    reach: Reach::ByFields("exports the error log of the node", &["logs_endpoint"]),
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "opentelemetry",
    priority: 14,
    config: RecordSchema {
        fields: &[
            Field::string("traces_endpoint").checks(&[Check::Format(&format::URL)]).referenceable(),
            Field::string("logs_endpoint").checks(&[Check::Format(&format::URL)]).referenceable(),
            Field::map("headers", &HEADER_NAME, &Field::string("").referenceable()),
            Field::map("resource_attributes", &TEXT, &TEXT),
            Field::record("queue", &queue::options::RECORD)
                .required()
                .default(Literal::Record(&[("max_batch_size", Literal::Int(200))])),
            before_queue!("opentelemetry", integer("batch_span_count") = 200, "is deprecated", "max_batch_size"),
            before_queue!("opentelemetry", integer("batch_flush_delay") = 3, "is deprecated", "max_coalescing_delay"),
            timeout("connect_timeout", 1_000),
            timeout("send_timeout", 5_000),
            timeout("read_timeout", 5_000),
            Field::string("http_response_header_for_traceid"),
            Field::string("header_type")
                .default(Literal::Str("preserve"))
                .checks(&[Check::OneOf(&[
                    "preserve",
                    "ignore",
                    "b3",
                    "b3-single",
                    "w3c",
                    "jaeger",
                    "ot",
                    "aws",
                    "gcp",
                    "datadog",
                ])])
                .deprecated(
                    "opentelemetry: config.header_type is deprecated, \
                     please use config.propagation options instead",
                    Literal::Str("preserve"),
                ),
            Field::number("sampling_rate").checks(&[Check::Between(0, 1)]),
            Field::record("propagation", &PROPAGATION)
                .required()
                .default(Literal::Record(&[("default_format", Literal::Str("w3c"))])),
        ],
        rules: &[DocumentRule::AtLeastOneOf(&["traces_endpoint", "logs_endpoint"])],
        shorthands: &[Shorthand {
            name: "endpoint",
            field_type: FieldType::String,
            replacement: Replacement::Renamed {
                name: "traces_endpoint",
                deprecation: "OpenTelemetry: config.endpoint is deprecated, please use config.traces_endpoint instead",
            },
        }],
    },
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    traces_endpoint: Option<String>,
    logs_endpoint: Option<String>,
    headers: Option<Doc>,
    resource_attributes: Option<Doc>,
    http_response_header_for_traceid: Option<String>,
    sampling_rate: Option<f64>,
}

/// An instance of the plugin.
struct OpenTelemetry {
    /// `None`: the config has no `traces_endpoint`, and trace headers are forwarded unchanged.
    traces: Option<Traces>,
    exports: Arc<Exports>,
}

/// What an instance does with traces.
struct Traces {
    propagation: Propagation,
    /// The spans that are reported; `None`: no trace is reported.
    spans: Option<SpanSelection>,
    /// The part of the traces that are reported.
    sampling_rate: f64,
    /// The same for requests without a route. The config of the plugin does not apply to them.
    unmatched_rate: f64,
    /// The response header that contains the trace id.
    response_header: Option<SpelledName>,
}

/// The queues of an instance, which survive configuration reloads.
struct Exports {
    /// Encoded spans.
    traces: Option<Arc<InstanceQueue<Bytes>>>,
    /// The subscription to the error log.
    logs: Option<Arc<LogExport>>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let exports = Arc::new(Exports::new(&build, &config));
    let TraceSettings { spans, sampling_rate } = build.tools.tracing;
    let traces = match &config.traces_endpoint {
        None => None,
        Some(_) => Some(Traces {
            propagation: Propagation::from_config(build.config)?,
            spans,
            sampling_rate: config.sampling_rate.unwrap_or(sampling_rate),
            unmatched_rate: sampling_rate,
            response_header: match &config.http_response_header_for_traceid {
                Some(name) => spelled_response_header(name)?,
                None => None,
            },
        }),
    };
    Ok(Box::new(OpenTelemetry { traces, exports }))
}

impl Exports {
    fn new(build: &BuildContext<'_>, config: &Config) -> Self {
        let previous = build.previous_state::<Self>();
        let options = QueueOptions::from_plugin_config(build.config);
        let start = |endpoint: &Option<String>, what: &str, previous: Option<&Arc<InstanceQueue<Bytes>>>| {
            let sink = config.sink(endpoint.as_ref()?, build);
            let label = format!("opentelemetry plugin {} {what}", build.id);
            Some(InstanceQueue::reuse_or_start(previous, build.tools, &label, options.clone(), sink))
        };
        let previous_traces = previous.as_ref().and_then(|previous| previous.traces.as_ref());
        let previous_logs = previous.as_ref().and_then(|previous| previous.logs.as_ref());
        let traces = start(&config.traces_endpoint, "traces", previous_traces);
        let logs = start(&config.logs_endpoint, "logs", previous_logs.map(|export| &export.0));
        let logs = logs.map(|queue| match previous_logs.filter(|export| Arc::ptr_eq(&export.0, &queue)) {
            Some(export) => Arc::clone(export),
            None => {
                let export = Arc::new(LogExport(queue));
                build.tools.log_feed.subscribe(&export);
                export
            }
        });
        Self { traces, logs }
    }
}

impl Config {
    fn sink(&self, endpoint: &str, build: &BuildContext<'_>) -> Result<Arc<dyn Sink<Bytes>>, String> {
        let mut call = call_to(endpoint, "application/x-protobuf", build.config)?;
        let mut names = Vec::new();
        for (name, value) in self.headers.iter().flatten() {
            let spelled = spelled_header(name)?;
            let value = utf8_value(value.as_str().unwrap_or_default());
            call.headers.insert(spelled.header(), value.map_err(|_| format!("the value of {name} has a line break"))?);
            names.push(spelled);
        }
        let resource = self.resource(build);
        Ok(Arc::new(CollectorSink(ExportSink {
            outbound: spelling_names(&build.tools.outbound, &names),
            call,
            body: Box::new(move |items| otlp::export_request(&resource, items)),
            // The protocol specifies 200, but Loki responds with 204 and others with 202.
            is_accepted: |status| status.is_success(),
        })))
    }

    /// Returns the attributes that describe this gateway.
    fn resource(&self, build: &BuildContext<'_>) -> Doc {
        let text = |name: &str, value: String| (name.to_owned(), Value::String(value));
        let mut attributes = Doc::from_iter([
            text("service.name", "kong".to_owned()),
            text("service.instance.id", build.tools.node.id.to_string()),
            text("service.version", KONG_VERSION.to_owned()),
        ]);
        attributes.extend(self.resource_attributes.clone().unwrap_or_default());
        attributes
    }
}

impl Plugin for OpenTelemetry {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        let traces = self.traces.as_ref();
        Phases {
            trace: traces.is_some_and(|traces| traces.spans.is_some()),
            header_filter: traces.is_some_and(|traces| traces.response_header.is_some()),
            ..Phases::default()
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if let Some(traces) = &self.traces {
            traces.forward_context(exchange);
        }
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(name) = self.traces.as_ref().and_then(|traces| traces.response_header.as_ref()) else { return };
        if let Some(value) = exchange.trace.trace_id.and_then(|id| HeaderValue::from_bytes(&id.hex()).ok()) {
            head.append_header(name, value);
        }
    }

    fn trace(&self, exchange: &mut Exchange<'_>, report: &TraceReport<'_>) {
        let Some((traces, queue)) = self.traces.as_ref().zip(self.exports.traces.as_ref()) else { return };
        let ids = exchange.extensions.remove().or_else(|| traces.ids_without_access(exchange));
        let Some((ids, selection)) = ids.zip(traces.spans) else { return };
        for span in (SpanBuilder { ids, report, selection }).spans(exchange) {
            let span = Bytes::from(span.encode_to_vec());
            let bytes = span.len();
            queue.push(span, bytes);
        }
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.exports.clone())
    }
}

impl Traces {
    /// Decides whether the trace is reported, and sets the trace headers for the upstream.
    fn forward_context(&self, exchange: &mut Exchange<'_>) {
        let map = RequestHeaders::received_with(exchange.request, &exchange.request_edits.headers);
        let headers = RequestHeaders { received: map, edits: &exchange.request_edits.headers };
        let (format, received) = match self.propagation.extract(headers) {
            Some((format, context)) => (Some(format), context),
            None => (None, ReceivedContext::default()),
        };
        let trace = received.trace_id.unwrap_or_else(TraceId::new);
        let is_sampled =
            self.spans.is_some() && received.sampled != Some(false) && is_sampled(trace, self.sampling_rate);
        let parent = received.span_id.or(received.parent_id);
        let root = SpanId::new();
        // Without a span of the try, the upstream's parent is the span of the whole exchange.
        let (upstream, upstream_parent) = match self.spans {
            Some(SpanSelection { balancer: true, .. }) => (SpanId::new(), Some(root)),
            _ => (root, parent),
        };
        let sent = SentContext {
            trace_id: trace,
            trace_id_bytes: received.trace_id_bytes,
            span_id: upstream,
            parent_id: upstream_parent,
            sampled: is_sampled,
            is_debug: received.is_debug && is_sampled,
            baggage: received.baggage,
        };
        let log_members = exchange.is_logged.then_some(&mut *exchange.log_members);
        self.propagation.forward(format, &sent, map, exchange.request_edits, log_members);
        exchange.trace.trace_id = Some(trace);
        if is_sampled {
            exchange.trace.keep();
            exchange.extensions.insert(TraceIds { trace, parent, root, upstream });
        }
    }

    /// Returns new ids for an exchange that ended before `access`, for example without a matching route, if its trace is
    /// reported.
    fn ids_without_access(&self, exchange: &Exchange<'_>) -> Option<TraceIds> {
        let trace = TraceId::new();
        let is_reported = exchange.trace.trace_id.is_none() && is_sampled(trace, self.unmatched_rate);
        is_reported.then(|| TraceIds { trace, parent: None, root: SpanId::new(), upstream: SpanId::new() })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
