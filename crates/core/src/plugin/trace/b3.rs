//! The formats `b3` and `b3-single`: [B3 Propagation](https://github.com/openzipkin/b3-propagation) of Zipkin.
//!
//! `b3` uses the headers `x-b3-traceid` (16 or 32 hexadecimal digits), `x-b3-spanid` and `x-b3-parentspanid` (16
//! digits), `x-b3-sampled` (`1` or `0`), and `x-b3-flags: 1`, which means that all receivers have to report the trace.
//! `b3-single` has the same in one header: `b3: TRACE-SPAN-SAMPLED-PARENT`. The last two parts are optional, and
//! `SAMPLED` is `1`, `0`, or `d` for the flag. A header can also consist of `SAMPLED` alone.
//!
//! The sender and the receiver of a request share one span.
//!
//! Departure from Kong: a header `tracestate` without a part of B3 is not a B3 context. In Kong, it hides a valid
//! `traceparent` with the default config.

use http::{HeaderName, HeaderValue};

use crate::http1::edits::HeaderEdits;
use crate::plugin::trace::context::{ReceivedContext, SentContext};
use crate::plugin::trace::request_headers::RequestHeaders;
use crate::plugin::values::trace_ids::{SpanId, TraceId};
use crate::plugin::values::utf8_value::utf8_value;

static SINGLE: HeaderName = HeaderName::from_static("b3");
static TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
static TRACE: HeaderName = HeaderName::from_static("x-b3-traceid");
static SPAN: HeaderName = HeaderName::from_static("x-b3-spanid");
static PARENT: HeaderName = HeaderName::from_static("x-b3-parentspanid");
static SAMPLED: HeaderName = HeaderName::from_static("x-b3-sampled");
static FLAGS: HeaderName = HeaderName::from_static("x-b3-flags");

/// Returns the trace context of a request; `None` if it has none of the headers. Parts that the single header lacks are
/// read from the others. A context without valid ids is still one, so no other format is searched.
pub fn extract(headers: RequestHeaders<'_>) -> Option<ReceivedContext> {
    let single = single_header(headers);
    if single.is_none() && ![&TRACE, &SPAN, &PARENT, &SAMPLED, &FLAGS].into_iter().any(|name| headers.has(name)) {
        return None;
    }
    let mut context = ReceivedContext { is_single_header: single.is_some(), ..single.map(parse).unwrap_or_default() };
    let other = several_headers(headers);
    if context.trace_id.is_none() {
        context.trace_id = other.trace_id;
        context.trace_id_bytes = other.trace_id_bytes;
        context.span_id = other.span_id;
        context.parent_id = other.parent_id;
    }
    context.sampled = context.sampled.or(other.sampled);
    context.is_debug |= other.is_debug;
    context.shares_span = true;
    Some(context)
}

/// Returns the value of the header `b3`, or the part of `tracestate` with the same content.
fn single_header(headers: RequestHeaders<'_>) -> Option<&str> {
    if headers.has(&SINGLE) {
        return headers.text(&SINGLE);
    }
    headers.all(&TRACESTATE).find_map(|value| value.to_str().ok()?.strip_prefix("b3="))
}

fn parse(single: &str) -> ReceivedContext {
    let decision = |text: &str| match text {
        "1" | "d" => Some(true),
        "0" => Some(false),
        _ => None,
    };
    let mut parts = single.split('-');
    let first = parts.next().unwrap_or_default();
    let Some(span) = parts.next() else {
        return ReceivedContext { sampled: decision(first), is_debug: first == "d", ..ReceivedContext::default() };
    };
    let sampled = parts.next().unwrap_or_default();
    let parent = parts.next();
    let ids = ids(Some(first), Some(span), parent);
    ReceivedContext { sampled: decision(sampled), is_debug: sampled == "d", ..ids }
}

fn several_headers(headers: RequestHeaders<'_>) -> ReceivedContext {
    let is_debug = headers.text(&FLAGS) == Some("1");
    let sampled = match headers.text(&SAMPLED) {
        _ if is_debug => Some(true),
        Some("1" | "true") => Some(true),
        Some("0" | "false") => Some(false),
        _ => None,
    };
    ReceivedContext { sampled, is_debug, ..ids(headers.text(&TRACE), headers.text(&SPAN), headers.text(&PARENT)) }
}

/// Returns a context with these ids, or without any if one is invalid or the trace id is missing.
fn ids(trace: Option<&str>, span: Option<&str>, parent: Option<&str>) -> ReceivedContext {
    let span_id = |digits: Option<&str>| match digits {
        None => Some(None),
        Some(digits) => SpanId::parse(digits).filter(|_| digits.len() == 16).map(Some),
    };
    let parsed = trace.filter(|digits| matches!(digits.len(), 16 | 32)).and_then(|digits| {
        let trace_id = Some(TraceId::parse(digits)?);
        let (span_id, parent_id) = (span_id(span)?, span_id(parent)?);
        let trace_id_bytes = Some(digits.len() / 2);
        Some(ReceivedContext { trace_id, trace_id_bytes, span_id, parent_id, ..ReceivedContext::default() })
    });
    parsed.unwrap_or_default()
}

/// Sets the headers of the format `b3`.
pub fn inject(context: &SentContext, edits: &mut HeaderEdits) {
    let mut set = |name: &HeaderName, text: String| {
        if let Ok(value) = utf8_value(text) {
            edits.set(name, value);
        }
    };
    set(&TRACE, context.trace_id_of_received_length());
    set(&SPAN, context.span_id.to_string());
    match context.parent_id {
        Some(parent) => set(&PARENT, parent.to_string()),
        // The client's parent is invalid, or of another trace.
        None => edits.remove(&PARENT),
    }
    let (name, other) = if context.is_debug { (&FLAGS, &SAMPLED) } else { (&SAMPLED, &FLAGS) };
    edits.set(name, HeaderValue::from_static(if context.sampled { "1" } else { "0" }));
    edits.remove(other);
}

/// Sets the header of the format `b3-single`.
pub fn inject_single(context: &SentContext, edits: &mut HeaderEdits) {
    let sampled = match (context.is_debug, context.sampled) {
        (true, _) => 'd',
        (false, true) => '1',
        (false, false) => '0',
    };
    let parent = context.parent_id.map_or_else(String::new, |parent| format!("-{parent}"));
    let text = format!("{}-{}-{sampled}{parent}", context.trace_id_of_received_length(), context.span_id);
    if let Ok(value) = utf8_value(text) {
        edits.set(&SINGLE, value);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    #[test]
    fn the_single_header_has_optional_parts() {
        let check = |text: &str, sampled: Option<bool>, is_debug: bool, has_ids: bool, parent: Option<u64>| {
            let context = parse(text);
            let found = (context.sampled, context.is_debug, context.trace_id.is_some(), context.parent_id);
            assert_eq!(found, (sampled, is_debug, has_ids, parent.map(SpanId)), "{text}");
        };
        check("0", Some(false), false, false, None);
        check("d", Some(true), true, false, None);
        check(&format!("{TRACE_ID}-00f067aa0ba902b7"), None, false, true, None);
        check(&format!("{TRACE_ID}-00f067aa0ba902b7-1"), Some(true), false, true, None);
        check("a3ce929d0e0e4736-00f067aa0ba902b7-d-0000000000000005", Some(true), true, true, Some(5));
        check(&format!("{TRACE_ID}-00f067aa0ba902b7-0-5"), Some(false), false, false, None);
        check("12-00f067aa0ba902b7-1", Some(true), false, false, None);
    }

    #[test]
    fn the_length_of_the_trace_id_is_kept() {
        let mut edits = HeaderEdits::default();
        let context = SentContext { trace_id: TraceId(7), trace_id_bytes: Some(8), ..SentContext::default() };
        inject(&context, &mut edits);
        let headers = http::HeaderMap::new();
        let headers = RequestHeaders { received: &headers, edits: &edits };
        assert_eq!(headers.text(&TRACE), Some("0000000000000007"));
        assert_eq!(extract(headers).unwrap().trace_id_bytes, Some(8));
    }
}
