//! Decides by the head of a response whether its body is edited, and refuses bodies that must be edited but cannot be.

use http::StatusCode;
use http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderValue};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::{BodyFilter, Exchange};
use tidegate_plugin_kit::decode::body::has_foreign_charset;
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::json_object::has_json_suffix;

use crate::transform::response_transformer::json::JsonPlan;

/// What happens to the body of a response. Passed from `header_filter` to `body_filter`.
#[derive(Clone, Copy)]
pub(super) enum BodyTreatment {
    Edit(JsonPlan),
    /// The client gets an error instead. The text is the reason, for the log.
    Refuse(&'static str),
}

impl BodyTreatment {
    /// Returns `None` if the body is sent unchanged. `restricts`: whether members are removed, renamed or replaced.
    /// `is_advanced`: whether members are also added to compressed bodies, and to types such as `text/json`.
    pub(super) fn of(head: &ResponseHead, restricts: bool, is_advanced: bool) -> Option<Self> {
        let has_type = |is_wanted: fn(&[u8]) -> bool| {
            let listed =
                head.headers.get_all(CONTENT_TYPE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
            listed.map(without_parameters).any(is_wanted)
        };
        let is_json = has_type(is_application_json) || (is_advanced && has_type(has_json_suffix));
        let coding = ContentCoding::of(head.headers.get_all(CONTENT_ENCODING).iter());
        if !restricts {
            let decodes = is_advanced && head.status != StatusCode::PARTIAL_CONTENT;
            let coding = coding.filter(|coding| is_json && (decodes || *coding == ContentCoding::Identity))?;
            return Some(Self::Edit(JsonPlan { coding, adds: true, is_foreign: false }));
        }
        // Kong's plain plugin does not change types such as `text/json`, so no members are added to them.
        let has_members = is_json || has_type(has_json_suffix);
        // The answer to `If-Range` may leave out the type (RFC 9110 §15.3.7).
        // Another plugin may have changed the status.
        let has_range = head
            .headers
            .get_all(CONTENT_RANGE)
            .iter()
            .any(|range| range.as_bytes().starts_with(b"bytes ") && range.as_bytes().contains(&b'-'));
        if (head.status == StatusCode::PARTIAL_CONTENT || has_range)
            && (has_members
                || !head.headers.contains_key(CONTENT_TYPE)
                || has_type(|name| name.eq_ignore_ascii_case(b"multipart/byteranges")))
        {
            return Some(Self::Refuse("it is a range of a body"));
        }
        let unknown = Self::Refuse("its Content-Encoding is neither gzip nor deflate");
        let is_foreign = || head.headers.get_all(CONTENT_TYPE).iter().any(|line| has_foreign_charset(line.as_bytes()));
        let edit = |coding| Self::Edit(JsonPlan { coding, adds: is_json, is_foreign: is_foreign() });
        has_members.then(|| coding.map_or(unknown, edit))
    }

    /// Decides again after all plugins have edited the head, because a later one may have changed its status or type.
    /// `Content-Encoding` can no longer be removed then, so a compressed body is refused instead of edited.
    pub(super) fn of_final(head: &ResponseHead, restricts: bool) -> Option<Self> {
        Some(match Self::of(head, restricts, false)? {
            Self::Edit(plan) if plan.coding != ContentCoding::Identity => Self::Refuse("it is compressed"),
            treatment => treatment,
        })
    }

    /// Skips the decompression if a later plugin has replaced the body by an uncompressed one. The first bytes decide,
    /// because `ai-proxy` may keep the service's compression, while `kong.response.exit` does not.
    pub(super) fn for_replacement(self, body: &[u8]) -> Self {
        match self {
            Self::Edit(plan) if !plan.coding.fits_start(body) => {
                Self::Edit(JsonPlan { coding: ContentCoding::Identity, ..plan })
            }
            treatment => treatment,
        }
    }
}

/// Limits `Accept-Encoding` of the request to the codings that can be decoded.
pub(super) fn accept_known_codings(exchange: &mut Exchange<'_>) {
    let lines = || exchange.header_values(&ACCEPT_ENCODING);
    let listed = || lines().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let is_known = |item: &&[u8]| ContentCoding::named(without_parameters(item)).is_some();
    if listed().all(|item| is_known(&item)) {
        return;
    }
    let known = listed().filter(is_known).map(<[u8]>::trim_ascii).collect::<Vec<_>>().join(&b", "[..]);
    let value = HeaderValue::from_bytes(&known).ok().filter(|value| !value.is_empty());
    exchange.request_edits.headers.set(&ACCEPT_ENCODING, value.unwrap_or(HeaderValue::from_static("identity")));
}

/// Turns a head into that of the error response whose body `RefusalBody` writes.
pub(super) fn refuse(head: &mut ResponseHead, reason: &'static str) {
    tracing::warn!(reason, "response-transformer: the response cannot be edited; responding with status 502");
    head.status = StatusCode::BAD_GATEWAY;
    for name in [CONTENT_ENCODING, CONTENT_RANGE, ETAG] {
        head.headers.remove(name);
    }
    head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
}

/// Replaces a body with an error message.
pub(super) struct RefusalBody;

impl BodyFilter for RefusalBody {
    fn filter(&mut self, _: &[u8], is_last: bool, out: &mut Vec<u8>) {
        if is_last {
            out.extend_from_slice(br#"{"message":"The response of the upstream server cannot be transformed"}"#);
        }
    }
}

/// Whether a media type is `application/json`, or one such as `application/problem+json`.
fn is_application_json(media_type: &[u8]) -> bool {
    let Some((start, subtype)) = media_type.split_at_checked("application/".len()) else { return false };
    let suffix = subtype.rsplit(|byte| *byte == b'+').next().unwrap_or_default();
    start.eq_ignore_ascii_case(b"application/") && suffix.eq_ignore_ascii_case(b"json")
}

fn without_parameters(item: &[u8]) -> &[u8] {
    item.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii()
}
