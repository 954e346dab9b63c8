//! Coalesces requests for the same missing response. One of them, the *fill*, goes to the service, and the others wait.

use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use tidegate_base::lock::Lock;
use tokio::sync::watch;

use crate::plugin::tools::response_cache::key::CacheKey;
use crate::plugin::tools::response_cache::recent_keys::RecentKeys;

/// Number of seconds after which a fill gets a second one beside it, in case the service has lost its request.
const OVERDUE_S: u64 = 10;
/// Number of seconds for which requests pass without waiting, after a response that could not be stored.
const PASSING_S: u64 = 120;

/// The running fills of a node. Each belongs to an exchange or to one of a bounded number of tasks.
#[derive(Default)]
pub struct FillTable {
    running: Mutex<HashMap<CacheKey, RunningFill, RandomState>>,
    passing: RecentKeys,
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
        self.passing.add(key, now_s);
    }

    pub fn end_passing(&self, key: CacheKey) {
        self.passing.remove(key);
    }

    pub(super) fn is_running(&self, key: CacheKey) -> bool {
        self.running.locked().contains_key(&key)
    }

    fn is_passing(&self, key: CacheKey, now_s: u64) -> bool {
        self.passing.age_s(key, now_s).is_some_and(|age_s| age_s < PASSING_S)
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
