//! The usage of this process that `metering` has not collected yet. Requests add to it.
//!
//! A request belongs to the hour in which it was admitted, as under a limit, although its response may decide what it
//! costs. So an hour *closes* when its requests have their responses. What comes later counts in the first open hour.

pub mod entry;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use tidegate_base::lock::Lock;

use crate::meter::entry::{DAY_S, HOUR_S, UsageCounts, UsageEntry, UsageKey, UsageNames};

/// Number of tables. Each thread uses one, so that workers do not wait for each other.
const SHARDS: usize = 16;
/// Maximum number of slots in a table. Further requests count without consumer and credential.
const SLOTS_MAX: usize = 250_000;
/// Time in seconds after its end at which an hour closes at the earliest, because a request reads the clock before it counts.
const GRACE_S: u64 = 1;
/// Time in seconds after its end for which an hour waits for responses: twice the default timeout of a service.
pub(crate) const PATIENCE_S: u64 = 120;

/// Counts usage on the request path.
#[derive(Default)]
pub struct UsageMeter([Mutex<Slots>; SHARDS]);

/// By the Unix time in seconds at which the hour begins, and key.
type Slots = HashMap<(u64, UsageKey), Arc<Mutex<Slot>>, RandomState>;

struct Slot {
    names: UsageNames,
    counts: UsageCounts,
    /// Number of requests that are not settled.
    open: u32,
}

/// A request that is not counted yet. Its hour waits up to `PATIENCE_S` for `admit`, `refuse` or `ignore` to *settle* it.
/// Dropping the value counts the request as admitted.
pub struct MeteredRequest {
    slot: Arc<Mutex<Slot>>,
    /// `None` once it is settled.
    units: Option<u64>,
}

/// What the meter had.
pub(crate) struct CollectedUsage {
    /// By day since 1970.
    pub days: BTreeMap<u32, BTreeMap<UsageKey, UsageEntry>>,
    /// Unix time in seconds before which all hours are closed.
    pub closed_s: u64,
}

impl UsageMeter {
    /// Begins to count a request that costs `units` unless its response says otherwise. `consumer` has the username and
    /// the custom id, `service` returns the name of the service, and `now_ms` is cluster time.
    pub fn begin(
        &self,
        key: UsageKey,
        consumer: [Option<&str>; 2],
        service: impl FnOnce() -> Option<String>,
        units: u64,
        now_ms: u64,
    ) -> MeteredRequest {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS);
        let mut slots = self.0[SHARD.with(|shard| *shard)].locked();
        let hour_s = hour_of(now_ms / 1_000);
        let known = slots.get(&(hour_s, key)).cloned();
        let (key, [username, custom_id]) = if known.is_some() || slots.len() < SLOTS_MAX {
            (key, consumer)
        } else {
            (UsageKey { service: key.service, ..UsageKey::default() }, [None; 2])
        };
        let new = || {
            let names = UsageNames { service: service(), ..UsageNames::default() };
            Arc::new(Mutex::new(Slot { names, counts: UsageCounts::default(), open: 0 }))
        };
        let slot = known.unwrap_or_else(|| Arc::clone(slots.entry((hour_s, key)).or_insert_with(new)));
        let mut state = slot.locked();
        let Slot { names, open, .. } = &mut *state;
        if (names.username.as_deref(), names.custom_id.as_deref()) != (username, custom_id) {
            (names.username, names.custom_id) = (username.map(str::to_owned), custom_id.map(str::to_owned));
        }
        *open += 1;
        drop(state);
        MeteredRequest { slot, units: Some(units) }
    }

    /// Takes all counts, and closes the hours that are due. `closed_s` is the result of the last call.
    pub(crate) fn collect(&self, closed_s: u64, now_s: u64) -> CollectedUsage {
        let mut collected = CollectedUsage { days: BTreeMap::new(), closed_s: hour_of(now_s.saturating_sub(GRACE_S)) };
        for shard in &self.0 {
            let mut slots = shard.locked();
            slots.retain(|&(hour_s, key), slot| {
                // Read first, because a request adds to the slot before it releases it.
                let is_in_use = Arc::strong_count(slot) > 1;
                let Slot { names, counts, open } = &mut *slot.locked();
                if *open > 0 && now_s < hour_s + HOUR_S + PATIENCE_S {
                    collected.closed_s = collected.closed_s.min(hour_s);
                }
                let counts = std::mem::take(counts);
                let has_counts = counts != UsageCounts::default();
                if has_counts {
                    collected.add(hour_s.max(closed_s), key, names, &counts);
                }
                // An idle slot is freed, so that the next call reads only those of recent requests.
                is_in_use || has_counts && hour_s + HOUR_S > now_s
            });
        }
        collected.closed_s = collected.closed_s.max(closed_s);
        collected
    }
}

impl CollectedUsage {
    fn add(&mut self, hour_s: u64, key: UsageKey, names: &UsageNames, counts: &UsageCounts) {
        let entries = self.days.entry(day_of(hour_s)).or_default();
        let entry = entries.entry(key).or_insert_with(|| UsageEntry { key, names: names.clone(), hours: Vec::new() });
        entry.add((hour_s % DAY_S / HOUR_S) as u8, counts);
    }
}

impl MeteredRequest {
    /// Counts the request as let through. `units` replaces those that it began with.
    pub fn admit(&mut self, units: Option<u64>) {
        let units = units.or(self.units).unwrap_or(0);
        self.settle(&UsageCounts { requests: 1, units, ..UsageCounts::default() });
    }

    pub fn refuse(&mut self) {
        self.settle(&UsageCounts { refused: 1, ..UsageCounts::default() });
    }

    /// Leaves the request out.
    pub fn ignore(&mut self) {
        self.settle(&UsageCounts::default());
    }

    /// Adds what the request has used besides units, such as tokens.
    pub fn add(&self, counts: &UsageCounts) {
        self.slot.locked().counts.add(counts);
    }

    /// Only the first call counts.
    fn settle(&mut self, counts: &UsageCounts) {
        if self.units.take().is_some() {
            let mut slot = self.slot.locked();
            slot.counts.add(counts);
            slot.open -= 1;
        }
    }
}

impl Drop for MeteredRequest {
    fn drop(&mut self) {
        self.admit(None);
    }
}

/// Returns the start of the hour that contains a Unix time in seconds.
pub(crate) fn hour_of(unix_s: u64) -> u64 {
    unix_s - unix_s % HOUR_S
}

/// Returns the number of the day in UTC that contains a Unix time in seconds, counted from 1970.
pub(crate) fn day_of(unix_s: u64) -> u32 {
    u32::try_from(unix_s / DAY_S).unwrap_or(u32::MAX)
}
