//! The two flags through which hits notify the background tasks. *Dirty*: the counter has changed since it was last
//! read. *Watched*: a change wakes the counter sync at once.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use crate::burst::BurstRole;
use crate::counter::admission::alert::withheld_max;
use crate::counter::any_period::AnyPeriod;
use crate::counter::atomic::Counter;
use crate::counter::calendar::AnyWindow;
use crate::counter::packed::{
    DIRTY_BIT, TaggedCount, WATCHED_BIT, WindowTag, as_settled, is_settled_in, mode_in, noted_in, pack_mode, with_role,
};
use crate::counter::state::is_home;
use crate::counter::view::{AdmissionMode, ColdReading};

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

    /// Records the own count that a round is about to send, so that unreported hits are counted from there. The caller
    /// holds the shard's lock.
    pub(crate) fn set_noted(&self, reading: &ColdReading, nodes: u32, now_ms: u64) {
        let ColdReading { counts, noted, peers, is_watched } = *reading;
        let tag = WindowTag::of(counts.window.number);
        let mode = self.mode.load(Relaxed);
        // A cap uses the same word. A watched counter is about to get one, and a withheld count reaches no peer.
        let is_withheld =
            peers == 0 && (counts.own as f64) < withheld_max(counts.window.period, counts.limit, nodes.into());
        if mode_in(mode, tag) != AdmissionMode::Forecast || is_watched || is_withheld {
            return;
        }

        let noting = pack_mode(tag, AdmissionMode::Forecast, counts.own);
        let noting = match (noted > 0, peers > 0) {
            _ if is_home(mode, counts.window, now_ms) => with_role(noting, BurstRole::Home),
            // Since an earlier round, the peers have been guests of this client, and none of them has reported a count.
            (true, false) => with_role(noting, BurstRole::Home),
            (true, true) => as_settled(noting),
            // A peer stays the home until this first count has reached it.
            (false, true) => with_role(noting, BurstRole::Guest),
            (false, false) => with_role(noting, BurstRole::Equal),
        };
        self.mode.store(noting, Relaxed);
    }

    /// Whether this region is the client's home in `window`, which is 10 s or longer, unless another region has a count.
    pub(crate) fn may_be_home(&self, window: AnyWindow, now_ms: u64) -> bool {
        let mode = self.mode.load(Relaxed);
        is_home(mode, window, now_ms) || is_settled_in(mode, WindowTag::of(window.number))
    }

    /// Lets this node admit the whole room of a window, until the next publication. The caller holds the shard's lock.
    pub(crate) fn lift_cap(&self, window: AnyWindow) {
        let cap = AdmissionMode::Capped(self.metadata().limit);
        self.mode.store(pack_mode(WindowTag::of(window.number), cap, 0), Relaxed);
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
