//! The methods of earlier releases, for programs that were written against them. Their entries have no URL.

use std::sync::Arc;

use tidegate_proto::call::messages::CachePurge;
use tokio::sync::watch;

use crate::plugin::tools::response_cache::entry::{CacheContent, CacheEntry, EntryNotes, EntryTimes};
use crate::plugin::tools::response_cache::fills::{FillGuard, FillTurn};
use crate::plugin::tools::response_cache::key::CacheKey;
use crate::plugin::tools::response_cache::store::ResponseCache;
use crate::plugin::tools::response_cache::url::CachedUrl;

pub type FetchGuard = FillGuard;

/// The earlier form of `FillTurn`.
pub enum FetchDecision {
    Fetch(FetchGuard),
    /// The channel is closed when the fill has ended.
    Wait(watch::Receiver<()>),
    Proceed,
}

#[doc(hidden)]
impl ResponseCache {
    pub fn find(&self, key: CacheKey, now_s: u64) -> Option<CacheContent> {
        self.find_with_notes(key, now_s).map(|(content, _)| content)
    }

    pub fn find_with_version(&self, key: CacheKey, now_s: u64) -> Option<(CacheContent, u32)> {
        self.find_with_notes(key, now_s).map(|(content, notes)| (content, notes.version))
    }

    pub fn find_with_notes(&self, key: CacheKey, now_s: u64) -> Option<(CacheContent, EntryNotes)> {
        self.entry(key, now_s).map(|entry| (entry.content.clone(), entry.notes.clone()))
    }

    /// Returns a number that `invalidate` changes.
    pub fn version(&self, host: &str, path: &[u8]) -> u32 {
        self.marks.last_write(CachedUrl::new(host, path).shared_hash()) as u32
    }

    pub fn remove(&self, key: CacheKey) -> bool {
        let is_stored = self.entry(key, 0).is_some();
        self.purge_here(&CachePurge::Key(key.into()));
        is_stored
    }

    pub fn insert(&self, key: CacheKey, content: CacheContent, kept_until_s: u64, purges: u64) {
        self.insert_with_version(key, (content, 0), kept_until_s, purges);
    }

    pub fn insert_with_version(&self, key: CacheKey, entry: (CacheContent, u32), kept_until_s: u64, purges: u64) {
        let (content, version) = entry;
        self.insert_with_notes(key, (content, EntryNotes { version, ..EntryNotes::default() }), kept_until_s, purges);
    }

    /// Stores an entry until `kept_until_s`, unless there was a purge since `purges` was read.
    pub fn insert_with_notes(&self, key: CacheKey, entry: (CacheContent, EntryNotes), kept_until_s: u64, purges: u64) {
        let (content, notes) = entry;
        let origin = self.origin(CachedUrl::default(), false);
        let times = EntryTimes { kept_until_s, ..EntryTimes::default() };
        if self.purges() == purges {
            let _ = self.store(key, CacheEntry::new(content, notes, times, origin));
        }
    }

    pub fn begin_fetch(self: &Arc<Self>, key: CacheKey, now_s: u64) -> FetchDecision {
        match self.fills().join(key, now_s) {
            FillTurn::Fill(guard) => FetchDecision::Fetch(guard),
            FillTurn::Wait(watch) => FetchDecision::Wait(watch.ends),
            FillTurn::Pass => FetchDecision::Proceed,
        }
    }

    pub fn stop_waiting(&self, key: CacheKey, now_s: u64) {
        self.fills().begin_passing(key, now_s);
    }
}
