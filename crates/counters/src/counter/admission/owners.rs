//! Sharded locks that protect the held units and the waiting requests.
//!
//! The *owner* of a counter selects its lock. It is the counter's subject, or for a quota the payer, so that all limits
//! of one request share a lock. `counter::reserved` has the locking rules.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};

use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::admission::held::HeldAmounts;
use crate::counter::admission::needs::LatestNeeds;
use crate::counter::admission::running::InheritedAmounts;

/// Number of locks, so that two threads seldom need the same one.
const SHARDS: usize = 32;
/// Position of the bits in an owner's hash that select its shard.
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
    /// The slots, units and permits that requests in draining processes still hold. Lock order: this mutex comes before
    /// `shards` and before the locks of `InProgress`.
    pub inherited: Mutex<InheritedAmounts>,
    pub needs: LatestNeeds,
}

/// The held units and the waiting requests of all owners that share one lock.
#[derive(Default)]
pub(crate) struct OwnerShard {
    pub held: HeldAmounts,
    /// The units of waiting requests, by their owner.
    pub waiting: HashMap<u64, u64, FixedState>,
    /// How many of the requests that waited beyond the end of their window may still be admitted. The keys are those of
    /// `waiting`; see `reserved::overdue`.
    pub granted: HashMap<u64, u64, FixedState>,
}

/// A shard, aligned so that two locks never share a cache line.
#[derive(Default)]
#[repr(align(128))]
struct AlignedShard(Mutex<OwnerShard>);

impl Reservations {
    /// Locks the shard of an owner: the subject of a counter, or the payer of a quota.
    #[inline]
    pub(crate) fn of(&self, owner: u64) -> MutexGuard<'_, OwnerShard> {
        self.shards[(owner >> SHARD_SHIFT) as usize % SHARDS].0.locked()
    }

    /// Returns one value per shard that selects that shard in `of`.
    pub(crate) fn owners() -> impl Iterator<Item = u64> {
        (0..SHARDS as u64).map(|shard| shard << SHARD_SHIFT)
    }

    /// Returns the value among `owners()` that selects the same shard as `owner`.
    pub(crate) fn first_owner_like(owner: u64) -> u64 {
        ((owner >> SHARD_SHIFT) % SHARDS as u64) << SHARD_SHIFT
    }

    /// Locks the shards one after the other.
    pub(crate) fn each(&self) -> impl Iterator<Item = MutexGuard<'_, OwnerShard>> {
        self.shards.iter().map(|shard| shard.0.locked())
    }
}
