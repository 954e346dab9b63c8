//! Splits, inspects and cancels the permits of a running process, to rebalance shares and to reclaim lost permits.

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::strict::account::{STRICT_LIMIT_MAX, WindowPermits};
use crate::counter::strict::saved::{InheritedShare, SavedPermits, SavedWindow};
use crate::counter::strict::shard::inherited_permits;
use crate::counter::strict::share::Share;
use crate::counter::strict::{StrictCounters, by_shard};

impl StrictCounters {
    /// Splits this node's shares in the windows before `until_s`: the node keeps `kept`, and `given` goes to a peer.
    /// Returns `given` with its part of the permits of each open window.
    ///
    /// `kept` and `given` must be disjoint parts of the node's inherited and scheduled shares, which they replace.
    #[doc(hidden)]
    pub fn divide(&self, until_s: u64, kept: &[InheritedShare], given: Vec<InheritedShare>) -> SavedPermits {
        let mut part = SavedPermits { inherited: given, ..SavedPermits::default() };
        let given = &part.inherited;
        for shard in &self.shards {
            let mut shard = shard.locked();
            shard.lose(until_s);
            shard.inherited.extend_from_slice(kept);
            part.ended_s = part.ended_s.max(shard.ended_s());

            for (key, counter) in &mut shard.counters {
                for permits in &mut counter.windows {
                    let balance = given_balance(permits, kept, given);
                    *permits = permits.plus(-balance);
                    if balance != inherited_permits(given, permits.window, permits.limit) {
                        part.windows.push(SavedWindow::with_balance(*key, permits.window, permits.limit, balance));
                    }
                }
            }
        }
        part
    }

    /// Whether the table has room for all these windows.
    #[doc(hidden)]
    pub fn has_room_for(&self, saved: &SavedPermits) -> bool {
        let Some(windows) = by_shard(saved) else { return false };
        self.shards.iter().zip(windows).all(|(shard, windows)| {
            let shard = shard.locked();
            let added = windows.iter().filter(|(key, _)| !shard.contains(*key)).count();
            shard.counters.len() + added <= shard.capacity
        })
    }

    /// Gives up the inherited shares, and all permits and debts in the windows that start before `until_s`.
    #[doc(hidden)]
    pub fn cancel(&self, until_s: u64) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            shard.lose(until_s);
            let windows = shard.counters.values_mut().flat_map(|counter| &mut counter.windows);
            for permits in windows.filter(|permits| permits.window.start_s() < until_s) {
                *permits = permits.plus(-permits.balance());
            }
        }
    }

    /// Calls `visit` for each open window with the key, the window, its deficit and its admitted requests. The deficit
    /// is the permits that `shares` give the window, minus its unspent ones. Reserved permits count as unspent, because
    /// they may be returned.
    #[doc(hidden)]
    pub fn visit_deficits(&self, shares: &[InheritedShare], mut visit: impl FnMut(u64, AnyWindow, i64, u64)) {
        for shard in &self.shards {
            let shard = shard.locked();
            for (key, counter) in &shard.counters {
                for permits in &counter.windows {
                    let reserved = counter.reserved.as_ref().map_or(0, |reserved| reserved.in_window(permits.window));
                    let reserved = reserved + shard.lent(*key, permits.window);
                    let unspent = permits.balance() + reserved.cast_signed();
                    let deficit = inherited_permits(shares, permits.window, permits.limit) - unspent;
                    visit(*key, permits.window, deficit, permits.admitted.saturating_sub(reserved));
                }
            }
        }
    }
}

/// Returns the part of a window's unspent permits that moves to a peer with the shares `given`; negative for a debt.
///
/// A debt is split so that both parts reach 0 at the same higher limit. Otherwise, after a raise of the limit, one node
/// could spend its new permits while the other still has a debt.
fn given_balance(permits: &WindowPermits<AnyPeriod>, kept: &[InheritedShare], given: &[InheritedShare]) -> i64 {
    if given.iter().all(|share| share.in_window(permits.window) == Share::EMPTY) {
        return 0;
    }
    let of_given = |limit| inherited_permits(given, permits.window, limit);
    let of_both = |limit| of_given(limit) + inherited_permits(kept, permits.window, limit);
    let full = of_both(permits.limit);
    if permits.debt() == 0 {
        let unspent = i128::from(permits.balance().min(full));
        return (unspent * i128::from(of_given(permits.limit)) / i128::from(full.max(1))) as i64;
    }

    let mut too_low = permits.limit;
    let mut paying = STRICT_LIMIT_MAX;
    while too_low + 1 < paying {
        let middle = too_low.midpoint(paying);
        if of_both(middle) < full - permits.balance() {
            too_low = middle;
        } else {
            paying = middle;
        }
    }
    of_given(permits.limit) - of_given(paying)
}
