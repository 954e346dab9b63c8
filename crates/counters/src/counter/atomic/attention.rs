//! The two flags through which hits notify the background tasks. *Dirty*: the counter has changed since it was last
//! read. *Watched*: a change wakes the counter sync at once.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::packed::{DIRTY_BIT, TaggedCount, WATCHED_BIT, WindowTag, mode_in, noted_in, pack_mode};
use crate::counter::view::{AdmissionMode, AnyReading, ColdReading};

/// What a hit has to do after it has changed the flags of its counter.
#[derive(Clone, Copy)]
pub(crate) struct Attention {
    /// Whether to add the counter to the sets of changed entries (`ChangeFeeds`).
    pub is_newly_dirty: bool,
    /// Whether to push the counter to the `DirtyQueue`, which wakes the counter sync.
    pub wakes: bool,
}

impl Counter {
    /// Sets the dirty flag, and with `alerts` also the watched flag. Returns `None` if these flags were set already.
    #[inline]
    pub(crate) fn set_dirty(&self, alerts: bool) -> Option<Attention> {
        let flags = if alerts { DIRTY_BIT | WATCHED_BIT } else { DIRTY_BIT };
        if self.metadata.load(SeqCst) & flags == flags {
            return None;
        }
        let before = self.metadata.fetch_or(flags, SeqCst);
        let is_watched = (before | flags) & WATCHED_BIT != 0;
        Some(Attention { is_newly_dirty: before & DIRTY_BIT == 0, wakes: is_watched && before & flags != flags })
    }

    /// Clears the dirty flag, so that the next hit queues the counter again.
    pub(crate) fn clear_dirty(&self) {
        if self.metadata.load(Relaxed) & DIRTY_BIT != 0 {
            self.metadata.fetch_and(!DIRTY_BIT, SeqCst);
        }
    }

    /// Sets the watched flag. Returns `true` if the counter was dirty and not watched. The caller must then wake the
    /// counter sync itself, because hits on a dirty counter do not.
    pub(crate) fn watch(&self) -> bool {
        self.metadata.fetch_or(WATCHED_BIT, SeqCst) & (DIRTY_BIT | WATCHED_BIT) == DIRTY_BIT
    }

    pub(crate) fn unwatch(&self) {
        self.metadata.fetch_and(!WATCHED_BIT, SeqCst);
    }

    /// Records the own count that the counter sync has just read, so that unreported hits are counted from there. Does
    /// nothing if the counter has a cap, which uses the same word. The caller holds the shard's lock.
    pub(crate) fn set_noted(&self, reading: &AnyReading) {
        let tag = WindowTag::of(reading.window.number);
        let mode = self.mode.load(Relaxed);
        if mode_in(mode, TaggedCount::unpack(mode).tag) == AdmissionMode::Forecast {
            self.mode.store(pack_mode(tag, AdmissionMode::Forecast, reading.own), Relaxed);
        }
    }

    /// Like `read`, and adds the count of peers, the own count at the last read, and the watched flag.
    pub(crate) fn read_cold(&self, period: AnyPeriod, now_ms: u64) -> ColdReading {
        let counts = self.read(period, now_ms);
        let tag = WindowTag::of(counts.window.number);
        ColdReading {
            counts,
            noted: noted_in(self.mode.load(Relaxed), tag).min(counts.own),
            peers: TaggedCount::unpack(self.peers.load(Relaxed)).in_window(tag).unwrap_or(0),
            is_watched: self.metadata().is_watched,
        }
    }
}
