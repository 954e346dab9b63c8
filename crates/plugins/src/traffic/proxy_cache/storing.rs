//! The phases of the response: decides whether it is stored, collects its body, and makes its entry.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{
    ACCEPT_ENCODING, AGE, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderMap,
    HeaderName, HeaderValue, IF_RANGE, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, RANGE, SET_COOKIE, TE,
    TRANSFER_ENCODING, UPGRADE, VARY,
};
use http::{Method, StatusCode};
use tidegate_core::http1::parse_decimal;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelling::GivenSpelling;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, BufferedTrailers, ResponseBuffering, ResponseOverride,
};
use tidegate_core::plugin::tools::response_cache::body_copy::{BodyCopy, CopyResult};
use tidegate_core::plugin::tools::response_cache::entry::{CacheEntry, EntryTimes};
use tidegate_core::plugin::tools::response_cache::fills::FillProgress;
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::statistics::{BypassReason, CacheResult};
use tidegate_core::plugin::tools::response_cache::{CacheContent, EntryNotes, StoredResponse};
use tidegate_core::plugin::{BodyFilter, Exchange};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::unfiltered_headers::UnfilteredHeaders;

use crate::traffic::proxy_cache::directives::{CacheDirectives, arrives_stale, lifetime_s, received_age_s};
use crate::traffic::proxy_cache::key_rules::{derived_key, variant};
use crate::traffic::proxy_cache::outcome::{is_call, is_complete, is_without_result};
use crate::traffic::proxy_cache::pending::PendingResponse;
use crate::traffic::proxy_cache::personal::{WHOLE_REQUEST, has_session, is_personal};
use crate::traffic::proxy_cache::rules::{CACHE_KEY, CACHE_STATUS};
use crate::traffic::proxy_cache::validators::{self, ABOUT_BODY};

/// Maximum number of header names in `Vary`; a response with more is not stored.
const VARY_MAX: usize = 16;
/// Number of seconds after its lifetime for which a response with a validator is kept, unless `storage_ttl` is set.
const VALIDATED_S: u64 = 3_600;

/// Where a response is stored.
struct EntryPlace {
    is_public: bool,
    /// The key without the request headers in `vary`.
    base: CacheKey,
    vary: Arc<[HeaderName]>,
    key: CacheKey,
}

/// An entry that lacks only its body.
struct NewEntry {
    place: EntryPlace,
    response: StoredResponse,
    spelling: GivenSpelling,
    notes: EntryNotes,
    times: EntryTimes,
    /// Whether the response is stored for more than one client, and not only to replace errors.
    is_reusable: bool,
}

/// Copies a body that the proxy does not receive from the service as it is, at the pace of the client.
struct CopyFilter {
    /// `None` after the end of the copy.
    copy: Option<BodyCopy>,
    trailers: Option<HeaderMap>,
    stage: FilterStage,
}

/// Shows the client whether the response is stored, and leaves `pending` for `collect_body` if so.
pub(super) fn judge_head(mut pending: PendingResponse, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    if let Some(UnfilteredHeaders(headers)) = exchange.extensions.remove() {
        pending.unfiltered = Some((head.status, headers));
    }
    let rules = &pending.rules;
    let status = pending.unfiltered.as_ref().map_or(head.status, |(status, _)| *status);
    // These answer the conditions or the range of one request.
    let is_conditional = matches!(status.as_u16(), 304 | 412 | 416);
    let place = check(&pending, head, exchange).and_then(|()| EntryPlace::of(&pending, &head.headers, exchange));
    let shown_key = match &place {
        Ok(place) if !is_conditional => Some(place.key),
        Err(BypassReason::Cookie) if !rules.obeys_directives => Some(keep_head(&pending, head)),
        _ => None,
    };

    let result = if shown_key.is_some() { pending.result } else { CacheResult::Bypass };
    if pending.has_client {
        rules.cache.statistics().count(result);
    }
    let key = shown_key.filter(|_| result != CacheResult::Bypass).and_then(|key| rules.key_header(exchange, key));
    let bypass = rules.status_header(exchange, result).filter(|_| shown_key.is_none());
    for (name, value) in [(&CACHE_KEY, key), (&CACHE_STATUS, bypass)] {
        if let Some(value) = value {
            head.headers.insert(&name.header, value);
        }
    }
    answer_conditions(&pending, head);

    let is_head = exchange.request.method == Method::HEAD || exchange.method() == Method::HEAD;
    match place {
        _ if is_conditional || is_head => {}
        Ok(_) => exchange.extensions.insert(pending),
        Err(_) if status == StatusCode::PARTIAL_CONTENT => {}
        // An error page has its own type and directives, which say nothing about the next response.
        Err(reason) if status.is_server_error() && !matches!(reason, BypassReason::Status(_)) => {
            pending.fail(BypassReason::Failure);
        }
        Err(reason) => pending.fail(reason),
    }
}

/// Stores the response if its body is at hand, and otherwise begins to copy that.
pub(super) fn collect_body(
    mut pending: PendingResponse,
    exchange: &mut Exchange<'_>,
    head: &ResponseHead,
) -> Option<Box<dyn BodyFilter>> {
    // A later plugin may have set a cookie since `judge_head`.
    let entry = match NewEntry::new(&pending, head, exchange) {
        Ok(entry) => entry,
        Err(reason) => {
            pending.fail(reason);
            return None;
        }
    };
    let extensions = &mut *exchange.extensions;
    let trailers = extensions.find::<BufferedTrailers>().map(|trailers| trailers.0.clone());
    if let Some(body) = pending.confirmed_body.take() {
        entry.end(pending, Ok((body, trailers)));
        return None;
    }

    let is_of_service = entry.notes.is_of_service;
    let is_diverted = pending.is_diverted;
    let stated = pending.heads(&head.headers).last().and_then(|headers| headers.get(CONTENT_LENGTH));
    let length = stated.and_then(|length| usize::try_from(parse_decimal(length.as_bytes())?).ok());
    if length.is_none() {
        pending.report(FillProgress::Streaming { since_s: pending.now_ms() / 1_000 });
    }
    let cache = Arc::clone(&pending.rules.cache);
    let copy = cache.copy_body(length.unwrap_or(0), move |result| entry.end(pending, result));

    if is_of_service && !ResponseBuffering::is_enabled(extensions) {
        extensions.insert(copy);
    } else if let Some(buffered) = extensions.find::<BufferedResponse>().filter(|_| is_of_service) {
        CopyFilter { copy: Some(copy), trailers, stage: FilterStage::Copy }.collect(&buffered.body, true);
    } else if !is_diverted && extensions.find::<ResponseOverride>().is_some() {
        // Filters get the replacement.
        copy.give_up(BypassReason::OtherPlugin);
    } else {
        let stage = if is_diverted { FilterStage::Edit } else { FilterStage::Copy };
        return Some(Box::new(CopyFilter { copy: Some(copy), trailers: None, stage }));
    }
    None
}

/// Checks whether a response is a result that the options allow to store.
fn check(pending: &PendingResponse, head: &ResponseHead, exchange: &Exchange<'_>) -> Result<(), BypassReason> {
    let is_gateway_error = match exchange.details.response_source() {
        Some(ResponseSource::Error) => true,
        Some(ResponseSource::Exit) => head.status.is_server_error(),
        Some(ResponseSource::Service) | None => false,
    };
    if is_gateway_error || pending.heads(&head.headers).any(is_without_result) {
        return Err(BypassReason::Failure);
    }
    if pending.awaits_replicas {
        return Err(BypassReason::RecentWrite);
    }
    pending.rules.check_response(head.status, &head.headers, pending.now_ms() / 1_000)
}

/// Gives the client the 304 that the service would have sent, had it received the client's conditions.
fn answer_conditions(pending: &PendingResponse, head: &mut ResponseHead) {
    let (Some(copy), Some((status, headers))) = (&pending.withheld, &pending.unfiltered) else { return };
    // A call may still fail, and one that ends before its trailers counts as cancelled, which is free.
    if headers.get(CONTENT_TYPE).is_some_and(is_call) {
        return;
    }
    if head.status == *status && copy.is_current(*status, |name| headers.get(name)) {
        head.status = StatusCode::NOT_MODIFIED;
        head.reason = Bytes::new();
        for name in &ABOUT_BODY {
            head.headers.remove(name);
        }
    }
}

/// Keeps the head of a response with a session under a key that no request looks up, and returns the key. Clients of
/// Kong expect a miss for such a response, and its headers in the Admin API.
fn keep_head(pending: &PendingResponse, head: &ResponseHead) -> CacheKey {
    let key = derived_key("head only", pending.keys.public);
    let stored_at_s = pending.now_ms() / 1_000;
    let ttl_s = pending.rules.ttl_s;
    let headers = storable_headers(&head.headers);
    let response = Arc::new(StoredResponse { status: head.status, headers, body: Bytes::new(), stored_at_s, ttl_s });
    let times = EntryTimes { kept_until_s: stored_at_s.saturating_add(ttl_s), ..EntryTimes::default() };
    let entry = CacheEntry::new(CacheContent::Response(response), EntryNotes::default(), times, pending.origin.clone());
    let _ = pending.rules.cache.store(key, entry);
    key
}

impl EntryPlace {
    fn of(pending: &PendingResponse, headers: &HeaderMap, exchange: &Exchange<'_>) -> Result<Self, BypassReason> {
        if pending.heads(headers).any(has_session) {
            return Err(BypassReason::Cookie);
        }
        let outlives_directives =
            |head| !pending.rules.obeys_directives && arrives_stale(head, pending.now_ms() / 1_000);
        let is_for_one = pending.heads(headers).any(|head| is_personal(head) || outlives_directives(head));
        let vary = varying_names(pending.heads(headers), is_for_one).ok_or(BypassReason::Vary)?;
        let is_public = !is_for_one && CacheDirectives::of_response(headers).is_public();
        let base = if is_public { pending.keys.public } else { pending.keys.own };
        let key = if vary.is_empty() { base } else { variant(base, &vary, exchange) };
        Ok(Self { is_public, base, vary, key })
    }
}

impl NewEntry {
    fn new(pending: &PendingResponse, head: &ResponseHead, exchange: &Exchange<'_>) -> Result<Self, BypassReason> {
        let rules = &pending.rules;
        let place = EntryPlace::of(pending, &head.headers, exchange)?;
        let received_ms = pending.now_ms();
        let now_s = received_ms / 1_000;
        let age_s = received_age_s(&head.headers);
        let obeyed = rules.obeys_directives.then(|| CacheDirectives::of_response(&head.headers));
        let stated_s = obeyed.as_ref().map(|directives| lifetime_s(directives, &head.headers, now_s));
        let ttl_s = stated_s.unwrap_or(rules.ttl_s.saturating_add(age_s));
        let directives = obeyed.unwrap_or_default();

        let (status, headers) = pending.unfiltered.as_ref().map_or((head.status, &head.headers), |it| (it.0, &it.1));
        let spelling = head.spelling.of_copy(headers);
        let headers = storable_headers(headers);
        let stored_at_s = now_s.saturating_sub(age_s);
        let response = StoredResponse { status, headers, body: Bytes::new(), stored_at_s, ttl_s };

        let is_validated = rules.obeys_directives && validators::condition(&response).is_some();
        let stale_s = directives.stale_s().max(if is_validated { VALIDATED_S } else { 0 });
        let kept_s = rules.storage_ttl_s.unwrap_or(ttl_s.saturating_add(stale_s).saturating_sub(age_s));
        let times = EntryTimes {
            received_ms,
            kept_until_s: received_ms.div_ceil(1_000).saturating_add(kept_s),
            while_revalidate_s: directives.while_revalidate,
            if_error_s: directives.if_error,
        };
        let notes = EntryNotes {
            is_public: place.is_public,
            allows_stale: directives.allows_stale(),
            is_of_service: !pending.is_diverted && exchange.details.response_source() == Some(ResponseSource::Service),
            ..EntryNotes::default()
        };
        let is_reusable =
            !place.vary.contains(&WHOLE_REQUEST) && age_s < ttl_s.saturating_add(times.while_revalidate_s);
        Ok(Self { place, response, spelling, notes, times, is_reusable })
    }

    fn end(self, pending: PendingResponse, body: CopyResult) {
        let is_public = self.place.is_public;
        let is_reusable = self.is_reusable;
        match body.and_then(|(body, trailers)| self.store(&pending, body, trailers)) {
            Ok(()) => pending.succeed(is_public, is_reusable),
            Err(reason) => pending.fail(reason),
        }
    }

    fn store(self, pending: &PendingResponse, body: Bytes, trailers: Option<HeaderMap>) -> Result<(), BypassReason> {
        let Self { place, response, spelling, mut notes, times, .. } = self;
        if trailers.as_ref().is_some_and(|fields| has_session(fields) || is_personal(fields)) {
            return Err(BypassReason::Forbidden);
        }
        if !is_complete(&response.headers, &body, trailers.as_ref()) {
            return Err(BypassReason::Failure);
        }
        notes.trailers = trailers.map(|map| Arc::new(storable_headers(&map).into_iter().collect()));

        let cache = &pending.rules.cache;
        let entry_of = |content, notes| CacheEntry::new(content, notes, times, pending.origin.clone());
        let mut entry = entry_of(CacheContent::Response(Arc::new(StoredResponse { body, ..response })), notes);
        entry.spelling = (!spelling.is_empty()).then(|| Box::new(spelling));
        cache.store(place.key, entry)?;
        if !place.vary.is_empty() {
            cache.store(place.base, entry_of(CacheContent::Variants(place.vary), EntryNotes::default()))?;
        }
        Ok(())
    }
}

impl CopyFilter {
    fn collect(&mut self, chunk: &[u8], is_last: bool) {
        let Some(mut copy) = self.copy.take() else { return };
        match copy.append(&[chunk]) {
            Ok(()) if is_last => drop(copy.finish(self.trailers.take())),
            Ok(()) => self.copy = Some(copy),
            Err(reason) => drop(copy.give_up(reason)),
        }
    }
}

impl BodyFilter for CopyFilter {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        out.extend_from_slice(chunk);
        self.collect(chunk, is_last);
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        self.trailers.clone_from(trailers);
    }

    fn stage(&self) -> FilterStage {
        self.stage
    }

    fn keeps_length(&self) -> bool {
        true
    }
}

/// Returns the request headers on which a response with these heads depends, sorted. Returns `None` if `Vary` is `*`,
/// is invalid or has more than `VARY_MAX` names.
fn varying_names<'h>(heads: impl Iterator<Item = &'h HeaderMap>, is_for_one: bool) -> Option<Arc<[HeaderName]>> {
    let mut names = Vec::from_iter(is_for_one.then(|| WHOLE_REQUEST.clone()));
    for head in heads {
        for value in head.get_all(VARY) {
            for name in value.to_str().ok()?.split(',').map(str::trim).filter(|name| !name.is_empty()) {
                names.push(HeaderName::try_from(name).ok().filter(|_| name != "*")?);
            }
        }
        // Only a client that has asked for a coding or a range can use it, whether `Vary` says so or not.
        if !head.get_all(CONTENT_ENCODING).iter().all(|coding| ContentCoding::is_identity(coding.as_bytes())) {
            names.push(ACCEPT_ENCODING);
        }
        if head.contains_key(CONTENT_RANGE) {
            names.extend([RANGE, IF_RANGE]);
        }
    }
    names.sort_by(|one, other| one.as_str().cmp(other.as_str()));
    names.dedup();
    (names.len() <= VARY_MAX).then(|| names.into())
}

/// Returns the headers of a response without those that apply only to one connection, client or moment.
fn storable_headers(headers: &HeaderMap) -> Box<[(HeaderName, HeaderValue)]> {
    const DROPPED: [HeaderName; 11] = [
        AGE,
        CONNECTION,
        CONTENT_LENGTH,
        HeaderName::from_static("keep-alive"),
        PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION,
        SET_COOKIE,
        TE,
        HeaderName::from_static("trailers"),
        TRANSFER_ENCODING,
        UPGRADE,
    ];
    let is_kept = |name: &HeaderName| {
        !DROPPED.contains(name)
            && ![&CACHE_STATUS.header, &CACHE_KEY.header].contains(&name)
            && !name.as_str().contains("ratelimit-remaining")
            && name != "ratelimit"
    };
    let kept = headers.iter().filter(|(name, _)| is_kept(name));
    kept.map(|(name, value)| (name.clone(), detached(value))).collect()
}

/// Copies a value into memory of its own. Otherwise, the stored response would keep the whole received head in memory.
fn detached(value: &HeaderValue) -> HeaderValue {
    HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone())
}
