//! The amounts that requests on this node have reserved but not yet counted. The modules `budget`, `attempt` and
//! `quota` add and release them.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};

use foldhash::fast::FixedState;

use crate::lock::Lock;

/// Number of locks, so that two threads seldom need the same one.
const SHARDS: usize = 16;

#[derive(Default)]
pub(crate) struct Reservations {
    /// The reserved amounts of budgets that are not strict, by the key of the counter. Also the numbers of held and
    /// of waiting requests, by keys of their subject. The held units of a quota are in the shard of its payer.
    amounts: [Mutex<HashMap<u64, u64, FixedState>>; SHARDS],
    /// Number of requests that have a reservation.
    pub open: AtomicU64,
    /// Number of requests that wait for the reports of peers.
    pub waiting: AtomicU64,
}

impl Reservations {
    /// Returns the amounts among which those of a subject are.
    pub(crate) fn of(&self, subject: u64) -> MutexGuard<'_, HashMap<u64, u64, FixedState>> {
        self.amounts[(subject >> 40) as usize % SHARDS].locked()
    }
}
