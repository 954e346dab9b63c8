//! Stores a response of the upstream while it is sent to the client.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{
    ACCEPT_ENCODING, AGE, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, HeaderMap, HeaderName,
    HeaderValue, IF_RANGE, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, RANGE, SET_COOKIE, TE, TRANSFER_ENCODING, UPGRADE,
    VARY,
};
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::BodyFilter;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::tools::response_cache::key::{CacheKey, KeyHasher};
use tidegate_core::plugin::tools::response_cache::{
    BODY_BYTES_MAX, CacheContent, EntryNotes, FetchGuard, ResponseCache, StoredResponse,
};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;

use crate::traffic::proxy_cache::directives::CacheDirectives;
use crate::traffic::proxy_cache::key_rules::RequestKeys;
use crate::traffic::proxy_cache::outcome::is_complete;
use crate::traffic::proxy_cache::personal::{WHOLE_REQUEST, has_session, is_personal};

pub(super) static CACHE_STATUS: StaticHeaderName = header_name!("x-cache-status");
pub(super) static CACHE_KEY: StaticHeaderName = header_name!("x-cache-key");

/// Maximum number of header names in `Vary`; a response with more is not stored.
const VARY_MAX: usize = 16;

/// State of a request that goes to the upstream and whose response may be stored.
pub(super) struct PendingResponse {
    pub(super) keys: RequestKeys,
    /// The key of the missing response, for which other requests may wait. It includes the request headers in `Vary` if
    /// an earlier response had that header.
    pub(super) fetched_key: CacheKey,
    /// Number of purges of the cache before the request was sent. If it has changed, the response is not stored.
    pub(super) purges: u64,
    /// Version of the resource before the request was sent.
    pub(super) version: u32,
    /// Other requests wait until this guard is dropped. `None`: no request waits for this one.
    pub(super) guard: Option<FetchGuard>,
    /// Whether a plugin sends the request to a server of its choice. That plugin converts only responses that it has
    /// requested, so the body is stored with the changes of earlier plugins.
    pub(super) is_diverted: bool,
    /// The status and the headers before any `header_filter`, except that of a plugin that diverts.
    pub(super) unfiltered: Option<(StatusCode, HeaderMap)>,
}

impl PendingResponse {
    /// Returns the headers of the response as plugins have left them, and as they were before.
    pub(super) fn heads<'h>(&'h self, filtered: &'h HeaderMap) -> impl Iterator<Item = &'h HeaderMap> {
        std::iter::once(filtered).chain(self.unfiltered.iter().map(|(_, headers)| headers))
    }

    /// Returns the key for a response with these headers, without the request headers that `Vary` names.
    pub(super) fn key(&self, headers: &HeaderMap) -> CacheKey {
        let is_public = CacheDirectives::read(headers).is_public() && !self.heads(headers).any(is_personal);
        if is_public { self.keys.public } else { self.keys.own }
    }

    /// Keeps the head of a response with a session under a key that no request looks up, and returns the key. Clients of
    /// Kong expect a miss for such a response, and its headers in the Admin API.
    pub(super) fn keep_head(&self, cache: &ResponseCache, head: &ResponseHead, now_s: u64, ttl_s: u64) -> CacheKey {
        let mut key = KeyHasher::default();
        key.add(b"head only");
        key.add(self.keys.public.as_bytes());
        let key = key.finish();

        let headers = storable_headers(&head.headers);
        let response = StoredResponse { status: head.status, headers, body: Bytes::new(), stored_at_s: now_s, ttl_s };
        cache.insert(key, CacheContent::Response(Arc::new(response)), now_s.saturating_add(ttl_s), self.purges);
        key
    }

    /// Returns the request headers on which a response with these headers depends, sorted. Returns `None` if it cannot
    /// be stored, because it has a session, or `Vary` is `*`, is invalid or has more than `VARY_MAX` names.
    pub(super) fn vary(&self, headers: &HeaderMap) -> Option<Arc<[HeaderName]>> {
        let mut names = Vec::new();
        for head in self.heads(headers) {
            if has_session(head) {
                return None;
            }
            if is_personal(head) {
                names.push(WHOLE_REQUEST.clone());
            }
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
}

/// Returns the headers of a response without those that apply only to one connection, client or moment.
pub(super) fn storable_headers(headers: &HeaderMap) -> Box<[(HeaderName, HeaderValue)]> {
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
    };
    let kept = headers.iter().filter(|(name, _)| is_kept(name));
    kept.map(|(name, value)| (name.clone(), detached(value))).collect()
}

/// Copies a value into memory of its own. Otherwise, the stored response would keep the whole received head in memory.
fn detached(value: &HeaderValue) -> HeaderValue {
    HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone())
}

/// Passes a body on unchanged, and stores the response at its end.
pub(super) struct StoreFilter {
    pub(super) cache: Arc<ResponseCache>,
    pub(super) pending: PendingResponse,
    /// The key without the request headers in `vary`.
    pub(super) key: CacheKey,
    /// The header names in `Vary` of the response.
    pub(super) vary: Arc<[HeaderName]>,
    /// The key that includes the values of the request headers in `vary`.
    pub(super) variant: CacheKey,
    /// The response without its body.
    pub(super) response: StoredResponse,
    pub(super) notes: EntryNotes,
    /// Unix time of the request in seconds.
    pub(super) now_s: u64,
    /// Unix time in seconds at which the cache removes the response.
    pub(super) kept_until_s: u64,
    /// The body so far; `None` if it is too long to be stored.
    pub(super) body: Option<Vec<u8>>,
}

impl BodyFilter for StoreFilter {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        out.extend_from_slice(chunk);
        self.collect(chunk, is_last);
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        if trailers.as_ref().is_some_and(|fields| has_session(fields) || is_personal(fields)) {
            return self.give_up();
        }
        self.notes.trailers = trailers.as_ref().map(|map| Arc::new(storable_headers(map).into_iter().collect()));
    }

    fn stage(&self) -> FilterStage {
        if self.pending.is_diverted { FilterStage::Edit } else { FilterStage::Copy }
    }

    fn keeps_length(&self) -> bool {
        true
    }

    fn buffered_bytes(&self) -> usize {
        self.body.as_ref().map_or(0, Vec::capacity)
    }
}

impl StoreFilter {
    /// Adds a chunk to the body, and stores the response after the last one.
    pub(super) fn collect(&mut self, chunk: &[u8], is_last: bool) {
        let Some(body) = &mut self.body else { return };
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            return self.give_up();
        }
        body.extend_from_slice(chunk);
        if is_last {
            self.store();
        }
    }

    /// Lets the waiting requests go to the upstream.
    pub(super) fn give_up(&mut self) {
        self.body = None;
        self.cache.stop_waiting(self.pending.fetched_key, self.now_s);
        self.pending.guard = None;
    }

    fn store(&mut self) {
        let Some(body) = self.body.take() else { return };
        if !is_complete(&self.response.headers, &body, self.notes.trailers.as_deref()) {
            return self.give_up();
        }
        let StoredResponse { status, stored_at_s, ttl_s, .. } = self.response;
        let headers = std::mem::take(&mut self.response.headers);
        let body = Bytes::from(body.into_boxed_slice());
        let response = Arc::new(StoredResponse { status, headers, body, stored_at_s, ttl_s });
        let key = self.key;
        let purges = self.pending.purges;
        let insert =
            |key, content| self.cache.insert_with_notes(key, (content, self.notes.clone()), self.kept_until_s, purges);
        if self.vary.is_empty() {
            insert(key, CacheContent::Response(response));
        } else {
            insert(self.variant, CacheContent::Response(response));
            insert(key, CacheContent::Variants(Arc::clone(&self.vary)));
        }
        self.pending.guard = None;
    }
}
