//! Takes all permits out of the counters of a process that stops, and puts them into those of another process.

use std::collections::HashSet;

use crate::counter::any_period::AnyPeriod;
use crate::counter::strict::account::WindowPermits;
use crate::counter::strict::saved::{InheritedShare, LostWindows, SavedPermits, SavedWindow};
use crate::counter::strict::shard::{OpenError, StrictShard, inherited_permits};

/// The saved windows of one shard, with the keys of their counters.
pub(super) type ShardWindows = Vec<(u64, WindowPermits<AnyPeriod>)>;

impl StrictShard {
    /// Moves the open windows to `saved`. Afterwards, the shard opens no window.
    pub(super) fn close(&mut self, saved: &mut SavedPermits) {
        self.is_closed = true;
        saved.ended_s = saved.ended_s.max(self.ended_s());
        for (key, counter) in std::mem::take(&mut self.counters) {
            saved.windows.extend(counter.windows.iter().map(|permits| SavedWindow::new(key, permits)));
        }
    }

    /// Returns a Unix time in seconds by which all windows that this shard has dropped have ended. A counter drops a
    /// window only for a newer one, so the start of its older window is such a time.
    pub(super) fn ended_s(&self) -> u64 {
        let oldest = self.counters.values().filter_map(|counter| Some(counter.windows.get(1)?.window.start_s()));
        oldest.chain(self.dropped_until_s).max().unwrap_or(0)
    }

    /// Opens the windows of the previous process as they were. This shard must not have opened any.
    pub(super) fn restore(&mut self, windows: ShardWindows, saved: &SavedPermits, until_s: u64) {
        self.dropped_until_s = self.dropped_until_s.map(|dropped_s| dropped_s.max(saved.ended_s));
        self.inherited.clone_from(&saved.inherited);
        for (key, permits) in windows {
            if self.insert(key, permits).is_err() {
                self.lose(until_s);
            }
        }
    }

    /// Adds the permits of a peer: the unspent ones or the debt in its `windows`, and its `shares` in all other
    /// windows.
    pub(super) fn inherit(&mut self, windows: ShardWindows, shares: &[InheritedShare]) {
        let opened: HashSet<_> = windows.iter().map(|(key, permits)| (*key, permits.window)).collect();
        for (key, counter) in &mut self.counters {
            for permits in counter.windows.iter_mut().filter(|permits| !opened.contains(&(*key, permits.window))) {
                *permits = permits.plus(inherited_permits(shares, permits.window, permits.limit));
            }
            counter.wake();
        }
        let mut has_all = true;
        for (key, permits) in windows {
            match self.open(key, permits.window, permits.limit) {
                Ok(()) => self.take_over(key, &permits, shares),
                Err(OpenError::Past) => {}
                Err(OpenError::NotYet | OpenError::Full | OpenError::Suspended) => has_all = false,
            }
        }
        // Keep the peer's shares only if all its windows were taken over. A window that was left out and is opened
        // later would get the peer's base permits a second time.
        if has_all {
            for share in shares {
                self.add_inherited(*share);
            }
        }
    }

    /// Adds a share, or extends the one that ends where it begins. So a share that arrives in many parts stays one entry.
    fn add_inherited(&mut self, share: InheritedShare) {
        let is_previous = |it: &&mut InheritedShare| {
            it.until_s == share.from_s && (it.bounds, it.lost, it.ended_s) == (share.bounds, share.lost, share.ended_s)
        };
        match self.inherited.iter_mut().find(is_previous) {
            Some(previous) => previous.until_s = share.until_s,
            None => self.inherited.push(share),
        }
    }

    /// Adds a peer's unspent permits or debt to the same window on this node, converted to the limit of this node's
    /// window.
    fn take_over(&mut self, key: u64, of_peer: &WindowPermits<AnyPeriod>, shares: &[InheritedShare]) {
        let Some((counter, at)) = self.window_mut(key, of_peer.window) else { return };
        let of_shares = |limit| inherited_permits(shares, of_peer.window, limit);
        let own = counter.windows[at];
        counter.windows[at] = own.plus(of_peer.balance() + of_shares(own.limit) - of_shares(of_peer.limit));
    }

    /// Gives up all shares in the windows that start before `until_s` and are not open.
    pub(super) fn lose(&mut self, until_s: u64) {
        self.lost = self.lost.union(LostWindows::before(until_s));
        self.inherited.clear();
    }
}
