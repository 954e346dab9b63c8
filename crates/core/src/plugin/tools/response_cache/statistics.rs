//! What operators see of the cache: counts for the metrics, and why the last response for a URL was not stored.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::BuildHasher;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::lock::Lock;
use uuid::Uuid;

/// Number of slots for the reasons of paths. A path displaces another in its slot.
const REASON_SLOTS: u64 = 2_048;

/// How the cache has taken part in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheResult {
    Hit,
    /// The client got a response after its lifetime.
    Stale,
    Miss,
    /// The stored response was too old, and the service has sent another.
    Refresh,
    /// The stored response was too old, and the service has confirmed it.
    Revalidated,
    Bypass,
}

/// Why a request does not use the cache, or its response is not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BypassReason {
    Method,
    RequestDirective,
    RequestBody,
    Upgrade,
    OtherPlugin,
    Status(u16),
    ContentType(Box<str>),
    Forbidden,
    NoLifetime,
    Cookie,
    Vary,
    Failure,
    LongBody,
    NoRoom,
    Purged,
    RecentWrite,
}

#[derive(Default)]
pub struct CacheStatistics {
    results: [AtomicU64; CacheResult::NAMES.len()],
    reasons: Mutex<Reasons>,
    hasher: RandomState,
}

#[derive(Default)]
struct Reasons {
    counts: BTreeMap<&'static str, u64>,
    /// By slot: the hash of a route and a path, and the reason for its last response.
    last: HashMap<u64, (u64, BypassReason), RandomState>,
}

impl CacheResult {
    /// In the order of the variants.
    const NAMES: [&str; 6] = ["hit", "stale", "miss", "refresh", "revalidated", "bypass"];
}

impl CacheStatistics {
    #[inline]
    pub fn count(&self, result: CacheResult) {
        self.results[result as usize].fetch_add(1, Relaxed);
    }

    pub fn count_reason(&self, reason: &BypassReason) {
        *self.reasons.locked().counts.entry(reason.name()).or_default() += 1;
    }

    /// Returns the number under which the last reason for a path is kept.
    pub fn place(&self, route: Option<Uuid>, path: &[u8]) -> u64 {
        self.hasher.hash_one((route, path))
    }

    /// Counts and keeps the reason why a response was not stored. `None`: it was stored.
    pub fn note_response(&self, place: u64, reason: Option<BypassReason>) {
        let slot = place % REASON_SLOTS;
        let mut reasons = self.reasons.locked();
        if let Some(reason) = reason {
            *reasons.counts.entry(reason.name()).or_default() += 1;
            reasons.last.insert(slot, (place, reason));
        } else if reasons.last.get(&slot).is_some_and(|(other, _)| *other == place) {
            reasons.last.remove(&slot);
        }
    }

    pub fn last_reason(&self, place: u64) -> Option<BypassReason> {
        let reasons = self.reasons.locked();
        let (other, reason) = reasons.last.get(&(place % REASON_SLOTS))?;
        (*other == place).then(|| reason.clone())
    }

    pub fn results(&self) -> impl Iterator<Item = (&'static str, u64)> {
        CacheResult::NAMES.into_iter().zip(self.results.iter().map(|count| count.load(Relaxed)))
    }

    pub fn reasons(&self) -> BTreeMap<&'static str, u64> {
        self.reasons.locked().counts.clone()
    }
}

impl BypassReason {
    fn name(&self) -> &'static str {
        match self {
            Self::Method => "method",
            Self::RequestDirective | Self::RequestBody | Self::Upgrade => "request",
            Self::OtherPlugin => "plugin",
            Self::Status(_) => "status",
            Self::ContentType(_) => "content_type",
            Self::Forbidden => "forbidden",
            Self::NoLifetime => "no_lifetime",
            Self::Cookie => "cookie",
            Self::Vary => "vary",
            Self::Failure => "failure",
            Self::LongBody => "long_body",
            Self::NoRoom => "no_room",
            Self::Purged | Self::RecentWrite => "purged",
        }
    }
}

impl fmt::Display for BypassReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Method => "its method is not in config.request_method",
            Self::RequestDirective => "its Cache-Control has no-store or no-cache",
            Self::RequestBody => "its body is too long for the key, or is streamed",
            Self::Upgrade => "it asks for a WebSocket",
            Self::OtherPlugin => "another plugin replaces or converts its body",
            Self::Status(status) => return write!(f, "its status {status} is not in config.response_code"),
            Self::ContentType(text) if text.is_empty() => "it has no Content-Type",
            Self::ContentType(text) => {
                return write!(f, "its type '{text}' is not in config.content_type, where parameters count too");
            }
            Self::Forbidden => "it has the directive private, no-store or no-cache",
            Self::NoLifetime => "it is not fresh: with cache_control it needs max-age, s-maxage or a later Expires",
            Self::Cookie => "it has Set-Cookie or Authentication-Info",
            Self::Vary => "its Vary is *, invalid, or has more than 16 names",
            Self::Failure => "the service has failed, or has not sent a whole result",
            Self::LongBody => "its body is longer than the setting proxy_cache_body_max",
            Self::NoRoom => "running downloads have used up the memory: raise the setting proxy_cache_memory_max",
            Self::Purged => "a purge or a write has outdated it while it was on its way",
            Self::RecentWrite => "its URL was written within the time of the tag replica-lag",
        })
    }
}
