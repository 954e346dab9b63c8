//! Coalesces requests for the same missing response. One of them, the *fill*, goes to the service, and the others wait.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use tidegate_base::lock::Lock;
use tokio::sync::watch;

use crate::plugin::tools::response_cache::key::CacheKey;

/// Number of seconds after which a fill gets a second one beside it, in case the service has lost its request.
const OVERDUE_S: u64 = 10;
/// Number of seconds for which requests pass without waiting, after a response that could not be stored.
const PASSING_S: u64 = 120;
/// Number of slots for the keys whose requests pass; they occupy 256 KiB. A key displaces another in its slot.
const PASSING_SLOTS: usize = 1 << 15;

/// The running fills of a node. Each belongs to an exchange or to one of a bounded number of tasks.
#[derive(Default)]
pub struct FillTable {
    running: Mutex<HashMap<CacheKey, RunningFill, RandomState>>,
    /// Each slot has 32 bits of a key, followed by 32 bits of the Unix time in seconds at which it was set.
    passing: OnceLock<Box<[AtomicU64]>>,
}

struct RunningFill {
    /// Sends nothing. Dropping it wakes the requests that wait.
    ended: watch::Sender<()>,
    progress: Arc<Mutex<FillProgress>>,
    /// Unix time in seconds at which the last request went to the service.
    since_s: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FillProgress {
    Requested,
    /// A body of unknown length, which may be endless, is arriving since this Unix time in seconds.
    Streaming {
        since_s: u64,
    },
    /// The response was stored, or the fill was cancelled.
    Ended,
    /// The response may not be stored.
    Unstorable,
    /// The service has failed.
    Failed,
    /// A purge or a write has outdated the response before it was stored.
    Outdated,
}

/// What a request for a missing response does.
pub enum FillTurn {
    /// It goes to the service, and others wait while the guard exists.
    Fill(FillGuard),
    Wait(FillWatch),
    /// It goes to the service, and no other waits for it.
    Pass,
}

pub struct FillGuard {
    table: Arc<FillTable>,
    key: CacheKey,
    progress: Arc<Mutex<FillProgress>>,
    /// The overdue fill beside which this one runs.
    pub earlier: Option<FillWatch>,
}

/// The view that a waiting request has of a fill.
pub struct FillWatch {
    pub(super) ends: watch::Receiver<()>,
    progress: Arc<Mutex<FillProgress>>,
}

impl FillTable {
    pub fn join(self: &Arc<Self>, key: CacheKey, now_s: u64) -> FillTurn {
        if self.is_passing(key, now_s) {
            return FillTurn::Pass;
        }
        let mut running = self.running.locked();
        let (fill, earlier) = match running.entry(key) {
            Entry::Occupied(fill) if now_s < fill.get().since_s + OVERDUE_S => {
                return FillTurn::Wait(fill.get().watch());
            }
            Entry::Occupied(overdue) => {
                let earlier = overdue.get().watch();
                (overdue.into_mut(), Some(earlier))
            }
            Entry::Vacant(vacant) => {
                let progress = Arc::new(Mutex::new(FillProgress::Requested));
                (vacant.insert(RunningFill { ended: watch::Sender::new(()), progress, since_s: now_s }), None)
            }
        };
        fill.since_s = now_s;
        FillTurn::Fill(FillGuard { table: Arc::clone(self), key, progress: Arc::clone(&fill.progress), earlier })
    }

    /// Lets the requests for this key pass, for two minutes or until `end_passing`.
    pub fn begin_passing(&self, key: CacheKey, now_s: u64) {
        let allocate = || std::iter::repeat_with(AtomicU64::default).take(PASSING_SLOTS).collect();
        let slot = &self.passing.get_or_init(allocate)[key.bits() as usize % PASSING_SLOTS];
        slot.store((key.bits() >> 32 << 32) | u64::from(now_s as u32), Relaxed);
    }

    pub fn end_passing(&self, key: CacheKey) {
        if let Some(slot) = self.slot_of(key) {
            slot.store(0, Relaxed);
        }
    }

    pub(super) fn is_running(&self, key: CacheKey) -> bool {
        self.running.locked().contains_key(&key)
    }

    fn is_passing(&self, key: CacheKey, now_s: u64) -> bool {
        self.slot_of(key).is_some_and(|slot| u64::from((slot.load(Relaxed) as u32).abs_diff(now_s as u32)) < PASSING_S)
    }

    fn slot_of(&self, key: CacheKey) -> Option<&AtomicU64> {
        let slot = &self.passing.get()?[key.bits() as usize % PASSING_SLOTS];
        (slot.load(Relaxed) >> 32 == key.bits() >> 32).then_some(slot)
    }
}

impl RunningFill {
    fn watch(&self) -> FillWatch {
        FillWatch { ends: self.ended.subscribe(), progress: Arc::clone(&self.progress) }
    }
}

impl FillGuard {
    /// Lets the next request go to the service too.
    pub fn make_overdue(&self) {
        if let Some(fill) = self.table.running.locked().get_mut(&self.key) {
            fill.since_s = 0;
        }
    }

    pub fn report(&self, progress: FillProgress) {
        *self.progress.locked() = progress;
    }
}

impl Drop for FillGuard {
    fn drop(&mut self) {
        let progress = *self.progress.locked();
        if matches!(progress, FillProgress::Requested | FillProgress::Streaming { .. }) {
            self.report(FillProgress::Ended);
        }
        let mut running = self.table.running.locked();
        let is_own = running.get(&self.key).is_some_and(|fill| Arc::ptr_eq(&fill.progress, &self.progress));
        let ended = is_own.then(|| running.remove(&self.key));
        // Thousands of requests may wait, so they are woken outside the lock.
        drop(running);
        drop(ended);
    }
}

impl FillWatch {
    pub async fn ended(&mut self) {
        let _ = self.ends.changed().await;
    }

    pub fn progress(&self) -> FillProgress {
        *self.progress.locked()
    }
}
