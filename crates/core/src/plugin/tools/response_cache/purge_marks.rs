//! Decides whether a purge has outdated a response, which may be stored or still on its way.
//!
//! One counter numbers the purges of a node and its requests for missing responses. A purge leaves its number in the
//! mark of the key or URL that it names, and so outdates all responses with that mark and a smaller number. This takes
//! constant time, however many users and variants the URL has. Names share a fixed number of marks, so a purge can also
//! outdate an unrelated response.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use foldhash::quality::RandomState;
use tidegate_base::clock::aging_now;
use tidegate_base::lock::Lock;
use tidegate_proto::call::messages::{CachePurge, OfRoutes};
use uuid::Uuid;

use crate::plugin::tools::response_cache::key::CacheKey;
use crate::plugin::tools::response_cache::url::CachedUrl;
use crate::plugin::tools::response_cache::write_times::WriteTimes;

/// Number of marks for writes, and of those for purges; together they occupy 2.5 MiB. With writes to 100 other URLs
/// per second, a response is outdated without need after 44 minutes on average.
const WRITE_MARKS: usize = 1 << 18;
const PURGE_MARKS: usize = 1 << 16;
/// Number of purges by prefix or route that are kept. A response during whose transfer more were made is not stored.
const PREFIXES_MAX: usize = 256;

/// When a response was requested, and for which URL.
#[derive(Clone)]
pub struct EntryOrigin {
    pub(super) number: u64,
    url: CachedUrl,
    /// Nil for a request without a route.
    route: Uuid,
    /// Positions of the marks that can outdate the response.
    marks: [u32; 3],
}

#[derive(Default)]
pub(super) struct PurgeMarks {
    last_number: AtomicU64,
    /// Allocated by the first purge that needs one.
    marks: OnceLock<Box<[AtomicU64]>>,
    wide: Mutex<WidePurges>,
    write_times: WriteTimes,
    hasher: RandomState,
}

/// The purges that have no mark. They remove stored responses at once, and are kept only for those on their way.
#[derive(Default)]
struct WidePurges {
    /// Number of the last purge of everything.
    all: u64,
    prefixes: VecDeque<(u64, CachePurge)>,
}

#[derive(Hash)]
enum MarkName<'a> {
    Key(&'a [u8]),
    Url(Option<&'a str>, &'a str),
    Written(u64),
}

impl EntryOrigin {
    pub fn url(&self) -> &CachedUrl {
        &self.url
    }

    pub fn with_route(self, route: Option<Uuid>) -> Self {
        Self { route: route.unwrap_or_default(), ..self }
    }

    /// Whether a purge that has no mark removes the response.
    pub(super) fn is_within(&self, purge: &CachePurge) -> bool {
        match purge {
            CachePurge::Prefix(prefix) => self.url.has_prefix(prefix),
            CachePurge::OfRoutes(OfRoutes { routes, query }) => {
                self.url.has_prefix(&query.url)
                    && (query.is_prefix || self.url.path() == query.url.path)
                    && routes.contains(&self.route)
            }
            _ => true,
        }
    }
}

impl PurgeMarks {
    pub(super) fn origin(&self, url: CachedUrl, follows_writes: bool) -> EntryOrigin {
        let of_host = self.position(&MarkName::Url(Some(url.host()), url.path()));
        let of_all_hosts = self.position(&MarkName::Url(None, url.path()));
        let of_writes = if follows_writes { self.position(&MarkName::Written(url.shared_hash())) } else { of_host };
        EntryOrigin { number: self.next_number(), url, route: Uuid::nil(), marks: [of_host, of_all_hosts, of_writes] }
    }

    pub(super) fn record(&self, purge: &CachePurge) {
        match purge {
            CachePurge::Key(key) => self.set(&MarkName::Key(key)),
            CachePurge::Url(url) => self.set(&MarkName::Url(url.host.as_deref(), &url.path)),
            CachePurge::Written(hashes) => hashes.iter().for_each(|hash| self.record_write(*hash)),
            CachePurge::Prefix(_) | CachePurge::OfRoutes(_) => {
                let mut wide = self.wide.locked();
                if wide.prefixes.len() == PREFIXES_MAX
                    && let Some((oldest, _)) = wide.prefixes.pop_front()
                {
                    wide.all = wide.all.max(oldest);
                }
                wide.prefixes.push_back((self.next_number(), purge.clone()));
            }
            _ => {
                let mut wide = self.wide.locked();
                wide.all = self.next_number();
            }
        }
    }

    pub(super) fn record_write(&self, hash: u64) {
        // The time comes first: a request that finds no time then has a smaller number than the mark.
        self.write_times.record(hash, aging_now());
        self.set(&MarkName::Written(hash));
    }

    pub(super) fn has_write_within(&self, url: &CachedUrl, span: Duration) -> bool {
        self.write_times.has_write_within(url.shared_hash(), span, aging_now())
    }

    /// Returns the number of the last write to the URL with this hash.
    pub(super) fn last_write(&self, hash: u64) -> u64 {
        self.read(self.position(&MarkName::Written(hash)))
    }

    /// Whether a response that is still stored is outdated.
    #[inline]
    pub(super) fn outdates_stored(&self, origin: &EntryOrigin) -> bool {
        origin.marks.iter().any(|position| self.read(*position) > origin.number)
    }

    /// Whether a response is outdated that was outside the cache for a while.
    pub(super) fn outdates(&self, key: CacheKey, origin: &EntryOrigin) -> bool {
        let wide = self.wide.locked();
        let mut later = wide.prefixes.iter().rev().take_while(|(number, _)| *number > origin.number);
        wide.all > origin.number
            || later.any(|(_, purge)| origin.is_within(purge))
            || self.read(self.position(&MarkName::Key(key.as_bytes()))) > origin.number
            || self.outdates_stored(origin)
    }

    fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, SeqCst) + 1
    }

    fn set(&self, name: &MarkName<'_>) {
        let allocate = || std::iter::repeat_with(AtomicU64::default).take(PURGE_MARKS + WRITE_MARKS).collect();
        self.marks.get_or_init(allocate)[self.position(name) as usize].fetch_max(self.next_number(), SeqCst);
    }

    #[inline]
    fn read(&self, position: u32) -> u64 {
        self.marks.get().map_or(0, |marks| marks[position as usize].load(SeqCst))
    }

    fn position(&self, name: &MarkName<'_>) -> u32 {
        let hash = self.hasher.hash_one(name) as usize;
        let position = match name {
            MarkName::Key(_) | MarkName::Url(..) => hash % PURGE_MARKS,
            MarkName::Written(_) => PURGE_MARKS + hash % WRITE_MARKS,
        };
        position as u32
    }
}
