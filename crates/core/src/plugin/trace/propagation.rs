//! Which trace headers a plugin reads, removes and sends: the members `propagation` and `header_type` of its config.
//!
//! The first format of `extract` that the request has determines the context. `inject` lists the formats for the
//! upstream; `preserve` means the format of the request, or else `default_format`. Without these members, the
//! deprecated `header_type` applies, with Kong's order of formats.

use http::{HeaderMap, HeaderName};
use serde::Deserialize;
use serde_json::Value;
use tidegate_entity::Doc;

use crate::plugin::exchange::request_edits::RequestEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::trace::{aws, b3, datadog, gcp, jaeger, ot, w3c};

/// The formats in the order in which they are searched if the config does not list any.
const DEFAULT_ORDER: [HeaderFormat; 7] = [
    HeaderFormat::B3,
    HeaderFormat::W3c,
    HeaderFormat::Jaeger,
    HeaderFormat::Ot,
    HeaderFormat::Datadog,
    HeaderFormat::Aws,
    HeaderFormat::Gcp,
];

/// A format of trace headers.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum HeaderFormat {
    W3c,
    B3,
    B3Single,
    Jaeger,
    Ot,
    Datadog,
    Aws,
    Gcp,
}

/// The headers that one plugin instance reads, removes and sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Propagation {
    extract: Vec<HeaderFormat>,
    clear: Vec<HeaderName>,
    inject: Vec<SentFormat>,
    default_format: HeaderFormat,
}

/// A format that is sent to the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SentFormat {
    /// The format of the client's request, or else the default format.
    Preserve,
    Fixed(HeaderFormat),
}

/// The members of a plugin config that determine the headers.
#[derive(Deserialize)]
struct Config {
    propagation: PropagationConfig,
    header_type: Option<String>,
    default_header_type: Option<HeaderFormat>,
}

#[derive(Deserialize)]
struct PropagationConfig {
    extract: Option<Vec<HeaderFormat>>,
    clear: Option<Vec<String>>,
    inject: Option<Vec<String>>,
    default_format: HeaderFormat,
}

impl Propagation {
    pub fn from_config(config: &Doc) -> Result<Self, String> {
        let config = Config::deserialize(config).map_err(|error| error.to_string())?;
        let propagation = config.propagation;
        // `zipkin` has two members for the default. The one that was changed applies.
        let default_format =
            config.default_header_type.filter(|other| *other != HeaderFormat::B3).unwrap_or(propagation.default_format);
        if propagation.extract.is_some() || propagation.clear.is_some() || propagation.inject.is_some() {
            let clear = propagation.clear.unwrap_or_default();
            let clear = clear.iter().map(|name| HeaderName::try_from(name).map_err(|error| format!("{name}: {error}")));
            let inject = propagation.inject.unwrap_or_default();
            return Ok(Self {
                extract: propagation.extract.unwrap_or_default(),
                clear: clear.collect::<Result<_, _>>()?,
                inject: inject.iter().map(|name| sent_format(name)).collect::<Result<_, _>>()?,
                default_format,
            });
        }
        let (extract, inject) = match config.header_type.as_deref() {
            Some("ignore") => (Vec::new(), vec![SentFormat::Fixed(default_format)]),
            Some("preserve") | None => (DEFAULT_ORDER.to_vec(), vec![SentFormat::Preserve]),
            Some(other) => (DEFAULT_ORDER.to_vec(), vec![SentFormat::Preserve, sent_format(other)?]),
        };
        Ok(Self { extract, clear: Vec::new(), inject, default_format })
    }

    /// Returns the context of a request and its format; `None` if the request has no context in a configured format.
    pub fn extract(&self, headers: RequestHeaders<'_>) -> Option<(HeaderFormat, ReceivedContext)> {
        if !headers.have_context() {
            return None;
        }
        self.extract.iter().find_map(|format| {
            let context = format.extract(headers)?;
            let format = if context.is_single_header { HeaderFormat::B3Single } else { *format };
            Some((format, context))
        })
    }

    /// As `inject`. If that sets a `traceparent`, also removes the `tracestate` of another trace. `headers`: those of the
    /// client's request.
    pub fn forward(
        &self,
        received: Option<HeaderFormat>,
        context: &SentContext,
        headers: &HeaderMap,
        edits: &mut RequestEdits,
        log_members: Option<&mut Doc>,
    ) {
        let headers = RequestHeaders { received: headers, edits: &edits.headers };
        if self.sent_formats(received).any(|format| format == HeaderFormat::W3c)
            && w3c::has_foreign_state(headers, context.trace_id)
        {
            edits.headers.remove(&w3c::TRACESTATE);
        }
        self.inject(received, context, edits, log_members);
    }

    /// Removes and sets trace headers of the request to the upstream. `received`: the format of the client's request.
    /// `log_members`: members for the log document, if the exchange is logged. They get the trace id, as each format
    /// writes it.
    pub fn inject(
        &self,
        received: Option<HeaderFormat>,
        context: &SentContext,
        edits: &mut RequestEdits,
        mut log_members: Option<&mut Doc>,
    ) {
        for name in &self.clear {
            edits.headers.remove(name);
        }
        for format in self.sent_formats(received) {
            format.inject(context, &mut edits.headers);
            if let Some(members) = &mut log_members {
                let ids = members.entry("trace_id").or_insert_with(|| Value::Object(Doc::new()));
                if let Some(ids) = ids.as_object_mut() {
                    let (name, id) = format.logged_id(context);
                    ids.insert(name.to_owned(), id.into());
                }
            }
        }
    }

    /// Returns the formats for the upstream. `received`: the format of the client's request.
    fn sent_formats(&self, received: Option<HeaderFormat>) -> impl Iterator<Item = HeaderFormat> {
        self.inject.iter().map(move |format| match format {
            SentFormat::Preserve => received.unwrap_or(self.default_format),
            SentFormat::Fixed(format) => *format,
        })
    }
}

fn sent_format(name: &str) -> Result<SentFormat, String> {
    if name == "preserve" {
        return Ok(SentFormat::Preserve);
    }
    let format: Result<_, serde_json::Error> = HeaderFormat::deserialize(Value::from(name));
    format.map(SentFormat::Fixed).map_err(|error| error.to_string())
}

impl HeaderFormat {
    fn extract(self, headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
        match self {
            Self::W3c => w3c::extract(headers),
            Self::B3 | Self::B3Single => b3::extract(headers),
            Self::Jaeger => jaeger::extract(headers),
            Self::Ot => ot::extract(headers),
            Self::Datadog => datadog::extract(headers),
            Self::Aws => aws::extract(headers),
            Self::Gcp => gcp::extract(headers),
        }
    }

    fn inject(self, context: &SentContext, edits: &mut crate::http1::edits::HeaderEdits) {
        match self {
            Self::W3c => w3c::inject(context, edits),
            Self::B3 => b3::inject(context, edits),
            Self::B3Single => b3::inject_single(context, edits),
            Self::Jaeger => jaeger::inject(context, edits),
            Self::Ot => ot::inject(context, edits),
            Self::Datadog => datadog::inject(context, edits),
            Self::Aws => aws::inject(context, edits),
            Self::Gcp => gcp::inject(context, edits),
        }
    }

    /// Returns the name and the trace id for the member `trace_id` of the log document.
    fn logged_id(self, context: &SentContext) -> (&'static str, String) {
        match self {
            Self::W3c => ("w3c", context.trace_id.to_string()),
            Self::B3 | Self::B3Single => ("b3", context.trace_id_of_received_length()),
            Self::Jaeger => ("jaeger", context.trace_id_of_received_length()),
            Self::Ot => ("ot", ot::logged_id(context)),
            Self::Datadog => ("datadog", context.trace_id.low().to_string()),
            Self::Aws => ("aws", context.trace_id.to_string()),
            Self::Gcp => ("gcp", context.trace_id.to_string()),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::plugin::values::trace_ids::{SpanId, TraceId};
    use crate::plugin::values::utf8_value::utf8_value;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    /// Returns the headers for the upstream, sorted by name, for a client's request with these headers.
    fn forwarded(mut config: Value, received: &[(&'static str, &str)]) -> Vec<(String, String)> {
        config["default_format"] = "w3c".into();
        let config = json!({ "header_type": "preserve", "propagation": config });
        let propagation = Propagation::from_config(config.as_object().unwrap()).unwrap();
        let mut headers = HeaderMap::new();
        for (name, value) in received {
            headers.append(*name, utf8_value(*value).unwrap());
        }
        let mut edits = RequestEdits::default();
        let found = propagation.extract(RequestHeaders { received: &headers, edits: &edits.headers });
        let (format, context) =
            found.map_or((None, ReceivedContext::default()), |(format, context)| (Some(format), context));
        let sent = SentContext {
            trace_id: context.trace_id.unwrap_or(TraceId(1)),
            trace_id_bytes: context.trace_id_bytes,
            span_id: SpanId(2),
            parent_id: context.span_id,
            sampled: context.sampled.unwrap_or(true),
            is_debug: context.is_debug,
            baggage: context.baggage,
        };
        propagation.forward(format, &sent, &headers, &mut edits, None);
        edits.headers.apply(&mut headers);
        let mut lines: Vec<_> =
            headers.iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned())).collect();
        lines.sort();
        lines
    }

    fn check(config: Value, received: &[(&'static str, &str)], expected: &[(&str, &str)]) {
        let lines = forwarded(config, received);
        assert_eq!(lines.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_format_of_the_client_is_kept() {
        let jaeger = format!("{TRACE}:00f067aa0ba902b7:0:1");
        check(
            json!({}),
            &[("uber-trace-id", &jaeger), ("uberctx-user", "a%20b")],
            &[("uber-trace-id", &format!("{TRACE}:0000000000000002:00f067aa0ba902b7:01")), ("uberctx-user", "a%20b")],
        );
        let datadog = [("x-datadog-parent-id", "7"), ("x-datadog-sampling-priority", "0"), ("x-datadog-trace-id", "9")];
        let expected =
            [("x-datadog-parent-id", "2"), ("x-datadog-sampling-priority", "0"), ("x-datadog-trace-id", "9")];
        check(json!({}), &datadog, &expected);
        let traceparent = format!("00-{TRACE}-00f067aa0ba902b7-00");
        let forwarded = format!("00-{TRACE}-0000000000000002-00");
        check(
            json!({}),
            &[("traceparent", &traceparent), ("tracestate", "a=1")],
            &[("traceparent", &forwarded), ("tracestate", "a=1")],
        );
        check(json!({}), &[], &[("traceparent", "00-00000000000000000000000000000001-0000000000000002-01")]);
    }

    #[test]
    fn each_format_is_found_by_its_headers() {
        for (format, name, value) in [
            ("w3c", "traceparent", format!("00-{TRACE}-00f067aa0ba902b7-01")),
            ("b3", "x-b3-traceid", TRACE.to_owned()),
            ("b3", "b3", format!("{TRACE}-00f067aa0ba902b7-1")),
            ("b3", "tracestate", format!("b3={TRACE}-00f067aa0ba902b7-1")),
            ("jaeger", "uber-trace-id", format!("{TRACE}:00f067aa0ba902b7:0:1")),
            ("ot", "ot-tracer-traceid", TRACE.to_owned()),
            ("datadog", "x-datadog-trace-id", "11803532876627986230".to_owned()),
            ("aws", "x-amzn-trace-id", "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Sampled=1".to_owned()),
            ("gcp", "x-cloud-trace-context", format!("{TRACE}/7;o=1")),
        ] {
            let lines = forwarded(json!({ "extract": [format], "inject": ["w3c"] }), &[(name, &value)]);
            let sent = lines.iter().find(|(name, _)| name == "traceparent").unwrap();
            assert!(sent.1.contains("a3ce929d0e0e4736"), "{format} in {name}: {lines:?}");
        }
    }

    #[test]
    fn formats_can_be_translated_and_headers_removed() {
        let gcp = format!("{TRACE}/7;o=1");
        check(
            json!({ "extract": ["gcp"], "clear": ["x-cloud-trace-context"], "inject": ["aws", "ot"] }),
            &[("x-cloud-trace-context", &gcp)],
            &[
                ("ot-tracer-sampled", "1"),
                ("ot-tracer-spanid", "0000000000000002"),
                ("ot-tracer-traceid", TRACE),
                ("x-amzn-trace-id", "Root=1-4bf92f35-77b34da6a3ce929d0e0e4736;Parent=0000000000000002;Sampled=1"),
            ],
        );
        check(json!({ "extract": [] }), &[("b3", "0")], &[("b3", "0")]);
    }

    #[test]
    fn a_new_trace_does_not_inherit_tracestate() {
        let (state, valid) = (("tracestate", "a=1"), format!("00-{TRACE}-00f067aa0ba902b7-01"));
        let new = [("traceparent", "00-00000000000000000000000000000001-0000000000000002-01")];
        check(json!({}), &[("traceparent", "garbage"), state], &new);
        check(json!({}), &[state], &new);
        check(json!({ "extract": [], "inject": ["w3c"] }), &[("traceparent", &valid), state], &new);
        // Without a new `traceparent`, the client's two headers still belong together.
        check(json!({ "extract": [] }), &[("traceparent", &valid), state], &[("traceparent", &valid), state]);
    }
}
