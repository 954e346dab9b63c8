//! Decides by its age what a stored response is good for (RFC 9111 §4.2, RFC 5861).

use std::sync::Arc;

use tidegate_core::plugin::tools::response_cache::StoredResponse;
use tidegate_core::plugin::tools::response_cache::entry::CacheEntry;
use tidegate_core::plugin::tools::response_cache::key::CacheKey;

use crate::traffic::proxy_cache::directives::CacheDirectives;
use crate::traffic::proxy_cache::rules::CacheRules;

/// Number of seconds after a failed refresh in which a usable stale response causes no other.
const REFRESH_PAUSE_S: u64 = 5;
/// Number of seconds after a failed refresh in which requests do not wait for the next one to fail too.
const FAILING_S: u64 = 120;

/// A stored response that fits a request.
pub(super) struct FoundResponse {
    pub(super) key: CacheKey,
    pub(super) entry: Arc<CacheEntry>,
    pub(super) response: Arc<StoredResponse>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usability {
    Fresh,
    /// It is served without a refresh.
    Stale,
    /// It is served while a refresh runs.
    StaleWhileRefreshed,
    /// The request must wait for a refresh.
    TooOld,
}

impl FoundResponse {
    /// Returns the age in whole seconds, with the time in other caches.
    pub(super) fn age_s(&self, now_ms: u64) -> u64 {
        self.received_age_s() + now_ms.saturating_sub(self.entry.times.received_ms) / 1_000
    }

    pub(super) fn usability(&self, rules: &CacheRules, request: &CacheDirectives, now_ms: u64) -> Usability {
        let age_s = self.age_s(now_ms);
        let ttl_s = self.ttl_s(rules);
        if !request.accept(age_s, ttl_s) {
            return Usability::TooOld;
        }
        let Some(stale_s) = age_s.checked_sub(ttl_s) else { return Usability::Fresh };

        let since_failure_s = self.entry.since_failed_refresh_s(now_ms / 1_000).unwrap_or(u64::MAX);
        let is_allowed = stale_s < self.entry.times.while_revalidate_s
            || (since_failure_s < FAILING_S && self.replaces_errors(rules, now_ms));
        if is_allowed {
            if since_failure_s < REFRESH_PAUSE_S { Usability::Stale } else { Usability::StaleWhileRefreshed }
        } else if request.max_stale.is_some() && self.entry.notes.allows_stale {
            Usability::Stale
        } else {
            Usability::TooOld
        }
    }

    /// Whether `stale-if-error` applies.
    pub(super) fn replaces_errors(&self, rules: &CacheRules, now_ms: u64) -> bool {
        self.age_s(now_ms).saturating_sub(self.ttl_s(rules)) < self.entry.times.if_error_s
    }

    /// Whether the response could be served to others when it arrived, and was not only stored to replace errors.
    pub(super) fn was_reusable(&self, rules: &CacheRules) -> bool {
        self.received_age_s() < self.ttl_s(rules).saturating_add(self.entry.times.while_revalidate_s)
    }

    pub(super) fn is_fresh(&self, rules: &CacheRules, now_ms: u64) -> bool {
        self.age_s(now_ms) < self.ttl_s(rules)
    }

    /// Returns the age up to which the response is fresh. A changed `cache_ttl` applies to stored responses too.
    fn ttl_s(&self, rules: &CacheRules) -> u64 {
        if rules.obeys_directives { self.response.ttl_s } else { rules.ttl_s.saturating_add(self.received_age_s()) }
    }

    fn received_age_s(&self) -> u64 {
        (self.entry.times.received_ms / 1_000).saturating_sub(self.response.stored_at_s)
    }
}
