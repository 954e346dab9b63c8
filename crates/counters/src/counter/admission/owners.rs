//! The locks under which requests are decided, with what they hold and wait for. `counter::reserved` has the rules.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};

use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::admission::held::HeldAmounts;
use crate::counter::admission::running::InheritedAmounts;

/// Number of locks, so that two threads seldom need the same one.
const SHARDS: usize = 32;
/// Position of the bits of an owner that select its lock.
const SHARD_SHIFT: u32 = 40;

#[derive(Default)]
pub(crate) struct Reservations {
    shards: [AlignedShard; SHARDS],
    /// Number of requests that have reserved budgets.
    pub open: AtomicU64,
    /// Number of requests that wait.
    pub waiting: AtomicU64,
    /// The keys of the counters whose own count the counter sync has to send at once.
    pub expedited: Mutex<BTreeSet<u64>>,
    /// The amounts that earlier processes still hold. Locked before the owners and the slots.
    pub inherited: Mutex<InheritedAmounts>,
}

/// What the requests of some owners hold and wait for.
#[derive(Default)]
pub(crate) struct OwnerShard {
    pub held: HeldAmounts,
    /// The units of waiting requests, by their owner.
    pub waiting: HashMap<u64, u64, FixedState>,
    /// The number of overdue requests that may still pass, by their owner in `waiting` (`reserved::overdue`).
    pub granted: HashMap<u64, u64, FixedState>,
}

/// Shares no cache line with another lock.
#[derive(Default)]
#[repr(align(128))]
struct AlignedShard(Mutex<OwnerShard>);

impl Reservations {
    /// Takes the lock of an owner.
    #[inline]
    pub(crate) fn of(&self, owner: u64) -> MutexGuard<'_, OwnerShard> {
        self.shards[(owner >> SHARD_SHIFT) as usize % SHARDS].0.locked()
    }

    /// Returns one owner for each lock.
    pub(crate) fn owners() -> impl Iterator<Item = u64> {
        (0..SHARDS as u64).map(|shard| shard << SHARD_SHIFT)
    }

    /// Returns the one of `owners` that has the lock of this owner.
    pub(crate) fn first_owner_like(owner: u64) -> u64 {
        ((owner >> SHARD_SHIFT) % SHARDS as u64) << SHARD_SHIFT
    }

    /// Takes the locks of all owners, one after the other.
    pub(crate) fn each(&self) -> impl Iterator<Item = MutexGuard<'_, OwnerShard>> {
        self.shards.iter().map(|shard| shard.0.locked())
    }
}
