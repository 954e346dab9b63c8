//! The locks under which requests are decided, with what they hold and wait for. `counter::reserved` has the rules.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};

use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::admission::held::HeldAmounts;

/// Number of locks, so that two threads seldom need the same one.
const SHARDS: usize = 32;

#[derive(Default)]
pub(crate) struct Reservations {
    shards: [AlignedShard; SHARDS],
    /// Number of requests that have reserved budgets.
    pub open: AtomicU64,
    /// Number of requests that wait.
    pub waiting: AtomicU64,
}

/// What the requests of some owners hold and wait for.
#[derive(Default)]
pub(crate) struct OwnerShard {
    pub held: HeldAmounts,
    /// The units of waiting requests, by their owner.
    pub waiting: HashMap<u64, u64, FixedState>,
}

/// Shares no cache line with another lock.
#[derive(Default)]
#[repr(align(128))]
struct AlignedShard(Mutex<OwnerShard>);

impl Reservations {
    /// Takes the lock of an owner.
    #[inline]
    pub(crate) fn of(&self, owner: u64) -> MutexGuard<'_, OwnerShard> {
        self.shards[(owner >> 40) as usize % SHARDS].0.locked()
    }
}
