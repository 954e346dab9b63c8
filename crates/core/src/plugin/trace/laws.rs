//! All header formats with random contexts and damaged headers.

use http::{HeaderMap, HeaderName, HeaderValue};
use tidegate_base::random::Random;

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::trace::{aws, b3, datadog, gcp, jaeger, ot, w3c};
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::testing::{damaged, seeds, text_of};

type Inject = fn(&SentContext, &mut HeaderEdits);
type Extract = fn(RequestHeaders<'_>) -> Option<ReceivedContext>;

const FORMATS: [(&str, Inject, Extract); 8] = [
    ("aws", aws::inject, aws::extract),
    ("b3", b3::inject, b3::extract),
    ("b3-single", b3::inject_single, b3::extract),
    ("datadog", datadog::inject, datadog::extract),
    ("gcp", gcp::inject, gcp::extract),
    ("jaeger", jaeger::inject, jaeger::extract),
    ("ot", ot::inject, ot::extract),
    ("w3c", w3c::inject, w3c::extract),
];

fn context(random: &mut Random, format: &str) -> SentContext {
    let [high, low, span, parent] = [(); 4].map(|()| (random.next_u64() >> random.below(64)).max(1));
    let is_short = format == "datadog" || random.chance(0.5);
    let has_parent = matches!(format, "b3" | "b3-single" | "jaeger") && random.chance(0.5);
    let item = text_of(random, &["a", " ", "%", "%41", "+", "\r\n", "ä"], 6);
    SentContext {
        trace_id: TraceId(u128::from(low) | if is_short { 0 } else { u128::from(high) << 64 }),
        trace_id_bytes: Some(if is_short { 8 } else { 16 }),
        span_id: SpanId(span),
        parent_id: has_parent.then_some(SpanId(parent)),
        sampled: random.chance(0.5),
        is_debug: false,
        baggage: Vec::from_iter(matches!(format, "jaeger" | "ot").then(|| ("item".into(), item.into()))),
    }
}

/// Returns the headers that a service gets.
fn forwarded(received: &HeaderMap, inject: Inject, context: &SentContext) -> HeaderMap {
    let mut edits = HeaderEdits::default();
    inject(context, &mut edits);
    let mut headers = HeaderMap::new();
    for name in received.keys().chain(edits.lines().map(|(name, _)| name)) {
        headers.remove(name);
        for value in edits.values(received, name) {
            headers.append(name, value.clone());
        }
    }
    headers
}

#[test]
fn a_service_reads_the_sent_context_whatever_the_client_wrote_in_that_format() {
    let edits = &HeaderEdits::default();
    for ref mut random in seeds(300) {
        for (format, inject, extract) in FORMATS {
            let mut received = forwarded(&HeaderMap::new(), inject, &context(random, format));
            for value in received.values_mut() {
                *value = HeaderValue::from_bytes(&damaged(random, value.as_bytes())).unwrap_or(value.clone());
            }
            let read = extract(RequestHeaders { received: &received, edits }).unwrap_or_default();
            assert_eq!(read.trace_id.is_some(), read.trace_id_bytes.is_some(), "{received:?}");

            let sent = context(random, format);
            let headers = forwarded(&received, inject, &sent);
            let read = extract(RequestHeaders { received: &headers, edits }).unwrap();
            assert_eq!(
                (read.trace_id, read.span_id, read.parent_id, read.sampled, read.baggage),
                (Some(sent.trace_id), Some(sent.span_id), sent.parent_id, Some(sent.sampled), sent.baggage),
                "{received:?} became {headers:?}"
            );
        }
    }
}

#[test]
fn a_new_trace_of_b3_does_not_keep_the_clients_parent() {
    let name = HeaderName::from_static("x-b3-parentspanid");
    let received = HeaderMap::from_iter([(name.clone(), HeaderValue::from_static("invalid"))]);
    assert_eq!(forwarded(&received, b3::inject, &SentContext::default()).get(name), None);
}
