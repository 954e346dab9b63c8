//! A request that goes to the service and whose response may be stored, and what its end means for other requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::diversion::Diversion;
use tidegate_core::plugin::tools::response_cache::fills::{FillGuard, FillProgress};
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::outlook::FillOutlook;
use tidegate_core::plugin::tools::response_cache::purge_marks::EntryOrigin;
use tidegate_core::plugin::tools::response_cache::statistics::{BypassReason, CacheResult};
use tidegate_core::plugin::tools::response_cache::url::CachedUrl;
use tokio::time::Instant;

use crate::traffic::proxy_cache::freshness::FoundResponse;
use crate::traffic::proxy_cache::key_rules::{RequestKeys, derived_key};
use crate::traffic::proxy_cache::request_class::class_of;
use crate::traffic::proxy_cache::rules::CacheRules;
use crate::traffic::proxy_cache::validators::ClientCopy;

/// The keys of a missing response. They include the request headers in `Vary` if an earlier response had that header.
#[derive(Clone, Copy)]
pub(super) struct FillKeys {
    pub(super) own: CacheKey,
    /// The key that the response has if it turns out to be public. `None`: it is `own`, or the last one was not public.
    pub(super) public: Option<CacheKey>,
}

pub(super) struct PendingResponse {
    pub(super) rules: Arc<CacheRules>,
    pub(super) keys: RequestKeys,
    pub(super) fill_keys: FillKeys,
    pub(super) origin: EntryOrigin,
    pub(super) class: CacheKey,
    pub(super) outlook: FillOutlook,
    /// Whether the request follows a write so closely that its response is not stored.
    pub(super) awaits_replicas: bool,
    /// Where operators find the reason if the response is not stored.
    place: u64,
    /// The time of the lookup, in Unix milliseconds too.
    began: (Instant, u64),
    /// Other requests wait until this guard is dropped. `None`: no request waits for this one.
    pub(super) guard: Option<FillGuard>,
    /// Whether the request has waited for a fill in vain.
    pub(super) follows_setback: bool,
    /// The stored response that the new one supersedes.
    pub(super) old: Option<FoundResponse>,
    pub(super) result: CacheResult,
    pub(super) has_client: bool,
    /// The conditions of the client, if the service does not receive them.
    pub(super) withheld: Option<ClientCopy>,
    /// The body of `old`, after the service has confirmed it.
    pub(super) confirmed_body: Option<Bytes>,
    /// Whether a plugin sends the request to a server of its choice. That plugin converts only responses that it has
    /// requested, so the body is stored with the changes of earlier plugins.
    pub(super) is_diverted: bool,
    /// The status and the headers before any `header_filter`, except that of a plugin that diverts.
    pub(super) unfiltered: Option<(StatusCode, HeaderMap)>,
}

impl FillKeys {
    /// Returns the key of the fill that several users share.
    pub(super) fn shared(self) -> Option<CacheKey> {
        self.public.map(for_all_users)
    }

    pub(super) fn all(self) -> impl Iterator<Item = CacheKey> {
        self.shared().into_iter().chain([self.own])
    }
}

impl PendingResponse {
    pub(super) fn new(
        rules: &Arc<CacheRules>,
        exchange: &Exchange<'_>,
        keys: RequestKeys,
        fill_keys: FillKeys,
    ) -> Self {
        let url = CachedUrl::new(&exchange.details.host(), exchange.path);
        let origin = rules.cache.origin(url, rules.obeys_directives).with_route(exchange.route_id);
        Self {
            rules: Arc::clone(rules),
            keys,
            fill_keys,
            origin,
            class: class_of(exchange),
            outlook: FillOutlook::Uncertain,
            // Read after the origin was taken, which any later write outdates.
            awaits_replicas: rules.awaits_replicas(exchange),
            place: rules.cache.statistics().place(exchange.route_id, exchange.path),
            began: (Instant::now(), exchange.now_ms),
            guard: None,
            follows_setback: false,
            old: None,
            result: CacheResult::Miss,
            has_client: true,
            withheld: None,
            confirmed_body: None,
            is_diverted: exchange.extensions.find::<Diversion>().is_some(),
            unfiltered: None,
        }
    }

    /// Returns the Unix time in milliseconds. That of the exchange is the time of its start.
    pub(super) fn now_ms(&self) -> u64 {
        self.began.1 + self.elapsed().as_millis() as u64
    }

    /// Returns the time since the lookup.
    pub(super) fn elapsed(&self) -> Duration {
        self.began.0.elapsed()
    }

    /// Returns the headers of the response as plugins have left them, and as they were before.
    pub(super) fn heads<'h>(&'h self, filtered: &'h HeaderMap) -> impl Iterator<Item = &'h HeaderMap> {
        std::iter::once(filtered).chain(self.unfiltered.iter().map(|(_, headers)| headers))
    }

    pub(super) fn report(&self, progress: FillProgress) {
        if let Some(guard) = &self.guard {
            guard.report(progress);
        }
    }

    /// Ends with a stored response. `is_reusable`: whether it can serve the requests that have waited for it.
    pub(super) fn succeed(self, is_public: bool, is_reusable: bool) {
        self.note_class(self.class, is_reusable);
        if self.fill_keys.public.is_some() {
            self.note_class(for_all_users(self.class), is_public);
        }
        let fills = self.rules.cache.fills();
        fills.end_passing(self.fill_keys.own);
        match self.fill_keys.shared() {
            Some(shared) if is_public => fills.end_passing(shared),
            Some(shared) => fills.begin_passing(shared, self.now_ms() / 1_000),
            None => {}
        }
        self.supersede_old();
        self.rules.cache.statistics().note_response(self.place, None);
    }

    /// Ends without a stored response.
    pub(super) fn fail(self, reason: BypassReason) {
        match reason {
            // Requests go on waiting for each other, because the service needs that most when it recovers.
            BypassReason::Failure | BypassReason::Status(408 | 429 | 500..) => {
                self.report(FillProgress::Failed);
                if let Some(old) = &self.old {
                    old.entry.note_failed_refresh(self.now_ms() / 1_000);
                }
            }
            // A second one in a row shows a URL that changes faster than it is fetched.
            BypassReason::Purged if !self.follows_setback => self.report(FillProgress::Outdated),
            // Requests wait for each other again as soon as the replicas have caught up.
            BypassReason::RecentWrite => self.report(FillProgress::Unstorable),
            _ => {
                if !matches!(reason, BypassReason::Purged | BypassReason::NoRoom) {
                    self.note_class(self.class, false);
                }
                self.report(FillProgress::Unstorable);
                let fills = self.rules.cache.fills();
                self.fill_keys.all().for_each(|key| fills.begin_passing(key, self.now_ms() / 1_000));
                self.supersede_old();
            }
        }
        self.rules.cache.statistics().note_response(self.place, Some(reason));
    }

    /// An error, such as 401 or 404, says nothing about the responses to other requests.
    fn note_class(&self, class: CacheKey, is_reusable: bool) {
        if self.unfiltered.as_ref().is_none_or(|(status, _)| status.as_u16() < 400) {
            self.rules.cache.classes().note(class, is_reusable, self.now_ms() / 1_000);
        }
    }

    fn supersede_old(&self) {
        if let Some(old) = &self.old {
            self.rules.cache.supersede(old.key, &old.entry);
        }
    }
}

/// Returns the key or the class under which requests of different users wait for each other.
pub(super) fn for_all_users(key: CacheKey) -> CacheKey {
    derived_key("all users", key)
}
