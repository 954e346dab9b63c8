//! The plugin `zipkin`: sends traces to a Zipkin server, in version 2 of its JSON format (Kong 3.9,
//! `kong/plugins/zipkin`).
//!
//! Each request is forwarded with a trace context, also if it is not reported. The client's request decides whether the
//! trace is reported, or else `sample_ratio`.
//!
//! Departures from Kong: the spans of one exchange are sent together, and count as one entry of the queue; the decision
//! not to report a trace is sent to the upstream in all formats.

mod config;
mod spans;

use std::sync::Arc;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::trace::context::{ReceivedContext, SentContext};
use tidegate_core::plugin::trace::propagation::{HeaderFormat, Propagation};
use tidegate_core::plugin::trace::report::TraceReport;
use tidegate_core::plugin::trace::request_headers::RequestHeaders;
use tidegate_core::plugin::trace::sampling::is_sampled;
use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginState, Step};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::header_config::spelled_response_header;
use tidegate_plugin_kit::fields::{PROPAGATION, flag, timeout};

use crate::delivery::export_sink::{ExportSink, call_to};
use crate::delivery::queue;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::instance::InstanceQueue;
use crate::delivery::queue::options::QueueOptions;
use crate::monitoring::zipkin::config::ZipkinConfig;
use crate::monitoring::zipkin::spans::{SpanWriter, ZipkinIds};

/// The definition of `zipkin`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `zipkin`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Monitoring,
    keywords: "monitoring observability tracing spans b3 jaeger",
    main_fields: &["http_endpoint", "sample_ratio", "local_service_name"],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: true,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "zipkin",
    priority: 100_000,
    config: RecordSchema::of(&[
        Field::string("local_service_name").required().default(Literal::Str("kong")),
        Field::string("http_endpoint").checks(&[Check::Format(&format::URL)]),
        Field::number("sample_ratio").default(Literal::Float(0.001)).checks(&[Check::Between(0, 1)]),
        Field::string("default_service_name"),
        flag("include_credential", true).required(),
        Field::integer("traceid_byte_count").required().default(Literal::Int(16)).checks(&[Check::OneOfInt(&[8, 16])]),
        Field::string("header_type")
            .required()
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
                "datadog",
                "gcp",
            ])])
            .deprecated(
                "zipkin: config.header_type is deprecated, \
                 please use config.propagation options instead",
                Literal::Str("preserve"),
            ),
        Field::string("default_header_type")
            .required()
            .default(Literal::Str("b3"))
            .checks(&[Check::OneOf(&["b3", "b3-single", "w3c", "jaeger", "ot", "aws", "datadog", "gcp"])])
            .deprecated(
                "zipkin: config.default_header_type is deprecated, \
                 please use config.propagation.default_format instead",
                Literal::Str("b3"),
            ),
        Field::string("tags_header").required().default(Literal::Str("Zipkin-Tags")),
        Field::array("static_tags", &Field::record("", &STATIC_TAG)).checks(&[Check::Custom(check_unique_names)]),
        Field::string("http_span_name")
            .required()
            .default(Literal::Str("method"))
            .checks(&[Check::OneOf(&["method", "method_path"])]),
        timeout("connect_timeout", 2_000),
        timeout("send_timeout", 5_000),
        timeout("read_timeout", 5_000),
        Field::string("http_response_header_for_traceid"),
        Field::string("phase_duration_flavor")
            .required()
            .default(Literal::Str("annotations"))
            .checks(&[Check::OneOf(&["annotations", "tags"])]),
        Field::record("queue", &queue::options::RECORD).required(),
        Field::record("propagation", &PROPAGATION)
            .required()
            .default(Literal::Record(&[("default_format", Literal::Str("b3"))])),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

/// Rejects a list in which two tags have the same name.
fn check_unique_names(tags: &Value) -> Result<(), String> {
    let mut names: Vec<&str> =
        tags.as_array().into_iter().flatten().filter_map(|tag| tag.get("name")?.as_str()).collect();
    names.sort_unstable();
    let repeated = names.windows(2).find(|pair| pair[0] == pair[1]);
    repeated.map_or(Ok(()), |pair| Err(format!("repeated tags are not allowed: {}", pair[0])))
}

static STATIC_TAG: RecordSchema = RecordSchema::of(&[
    Field::string("name").required().checks(&[Check::NotOneOf(&[
        "error",
        "http.method",
        "http.path",
        "http.status_code",
        "kong.balancer.state",
        "kong.balancer.try",
        "kong.consumer",
        "kong.credential",
        "kong.node.id",
        "kong.route",
        "kong.service",
        "lc",
        "peer.hostname",
    ])]),
    Field::string("value").required(),
]);

/// An instance of the plugin.
struct Zipkin {
    config: ZipkinConfig,
    /// Id of this node, which spans name.
    node: String,
    propagation: Propagation,
    /// The response header that contains the trace id.
    response_header: Option<SpelledName>,
    /// The spans of each exchange as JSON objects, separated by commas. `None`: the config has no `http_endpoint`.
    queue: Option<Arc<InstanceQueue<Bytes>>>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = ZipkinConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let queue = config.http_endpoint.as_ref().map(|endpoint| {
        let sink = call_to(endpoint, "application/json", build.config).map(|call| -> Arc<dyn Sink<_>> {
            let outbound = build.tools.outbound.clone();
            let body = |items: &[Bytes]| [b"[", &items.join(&b","[..])[..], b"]"].concat().into();
            Arc::new(ExportSink { outbound, call, body: Box::new(body), is_accepted: |status| status.is_success() })
        });
        let previous = build.previous_state();
        let options = QueueOptions::from_plugin_config(build.config);
        let label = format!("zipkin plugin {}", build.id);
        InstanceQueue::reuse_or_start(previous.as_ref(), build.tools, &label, options, sink)
    });
    Ok(Box::new(Zipkin {
        node: build.tools.node.id.to_string(),
        propagation: Propagation::from_config(build.config)?,
        response_header: match &config.http_response_header_for_traceid {
            Some(name) => spelled_response_header(name)?,
            None => None,
        },
        queue,
        config,
    }))
}

impl Plugin for Zipkin {
    fn phases(&self) -> Phases {
        Phases { trace: self.queue.is_some(), header_filter: self.response_header.is_some(), ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let (format, sent) = self.begin(exchange);
        let log_members = exchange.is_logged.then_some(&mut *exchange.log_members);
        self.propagation.forward(format, &sent, exchange.request.header_map(), exchange.request_edits, log_members);
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(name) = &self.response_header else { return };
        if exchange.trace.trace_id.is_none() {
            self.begin(exchange);
        }
        let value = exchange.trace.trace_id.map(|id| self.trace_text(id));
        if let Some(Ok(value)) = value.map(utf8_value) {
            head.append_header(name, value);
        }
    }

    fn trace(&self, exchange: &mut Exchange<'_>, report: &TraceReport<'_>) {
        let Some(queue) = &self.queue else { return };
        // An exchange that ended before `access`, for example without a matching route, has no ids yet.
        if exchange.trace.trace_id.is_none() {
            self.begin(exchange);
        }
        let Some(ids) = exchange.extensions.remove::<ZipkinIds>() else { return };
        let spans =
            Bytes::from(SpanWriter { config: &self.config, node: &self.node, ids: &ids, exchange, report }.spans());
        let bytes = spans.len();
        queue.push(spans, bytes);
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.queue.clone()? as PluginState)
    }
}

impl Zipkin {
    /// Decides whether the trace of an exchange is reported, and assigns its ids. Returns the context for the upstream,
    /// and the format of the client's context.
    fn begin(&self, exchange: &mut Exchange<'_>) -> (Option<HeaderFormat>, SentContext) {
        let headers =
            RequestHeaders { received: exchange.request.header_map(), edits: &exchange.request_edits.headers };
        let (format, received) = match self.propagation.extract(headers) {
            Some((format, context)) => (Some(format), context),
            None => (None, ReceivedContext::default()),
        };
        let sampled = received.sampled.unwrap_or_else(|| {
            // A random number decides, not the id of the trace.
            is_sampled(TraceId::new(), self.config.sample_ratio.unwrap_or_default())
        });
        let trace = received.trace_id.unwrap_or_else(|| self.new_trace());
        let (request, parent) = match received.shares_span {
            true => (received.span_id.unwrap_or_else(SpanId::new), received.parent_id),
            false => (SpanId::new(), received.span_id),
        };
        let proxy = SpanId::new();
        exchange.trace.trace_id = Some(trace);
        if sampled {
            exchange.trace.keep();
            exchange.extensions.insert(ZipkinIds { trace: self.trace_text(trace), request, parent, proxy });
        }
        let sent = SentContext {
            trace_id: trace,
            trace_id_bytes: received.trace_id_bytes,
            span_id: proxy,
            parent_id: Some(request),
            sampled,
            is_debug: received.is_debug && sampled,
            baggage: received.baggage,
        };
        (format, sent)
    }

    /// Returns a new trace id with the configured length.
    fn new_trace(&self) -> TraceId {
        let id = TraceId::new();
        if self.config.traceid_byte_count == 8 { TraceId(id.low().into()) } else { id }
    }

    /// Returns a trace id in hexadecimal digits: 16 if it has 8 bytes and the config wants such ids, else 32.
    fn trace_text(&self, id: TraceId) -> String {
        let digits = id.to_string();
        if self.config.traceid_byte_count == 8 && id.0 == id.low().into() { digits[16..].to_owned() } else { digits }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
