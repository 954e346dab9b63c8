//! Records the usage of requests for invoices, until `tidegate_limits::usage` collects it.
//!
//! A request belongs to the hour in which it was admitted, as under a limit, although its response may decide what it
//! costs. The request is *settled* when its cost is recorded. An hour *closes*, and gets no more usage, when its
//! requests are settled or `PATIENCE_S` has passed. Later usage counts in the first open hour. If the period of a quota
//! begins within an hour, the hour is split at that time (a *cut*), and closes in two steps.
//!
//! Usage is kept apart by consumer, credential and service (`UsageKey`), and by *context*: the route and the *terms*,
//! which are the quota limits that applied. A *slot* accumulates the usage of one key and context in a quarter of an
//! hour.

#[doc(hidden)]
pub mod compat;
pub mod context;
pub mod cuts;
pub mod entry;
pub mod line;

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use foldhash::fast::{FixedState, RandomState};
use tidegate_base::lock::Lock;

use crate::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use crate::usage::cuts::{DayCuts, QUARTER_S};
use crate::usage::entry::{DAY_S, HOUR_S, UsageCounts, UsageKey, UsageNames};
use crate::usage::line::{UsageLine, UsageTotals};

/// Number of tables. Each thread uses one, so that workers do not wait for each other.
const SHARDS: usize = 16;
/// Maximum number of entries in one table. Further requests are counted per service only, without consumer and
/// credential.
const SLOTS_MAX: usize = 250_000;
/// Minimum time in seconds between the end of an hour and its closing. A request reads the clock before it is counted,
/// so it may still arrive for an hour that has just ended.
const GRACE_S: u64 = 1;
/// Maximum time in seconds for which an ended hour stays open for its unsettled requests: twice the default timeout of
/// a service.
pub const PATIENCE_S: u64 = 120;

/// Time in seconds, after the end of the quarter hour of its admission, within which a request under a quota must be
/// settled to count in its original billing period. It leaves half of `PATIENCE_S` as a margin.
const PUNCTUAL_S: u64 = 60;

/// Counts usage on the request path.
#[derive(Default)]
pub struct UsageMeter([Mutex<Shard>; SHARDS]);

#[derive(Default)]
struct Shard {
    slots: HashMap<(Situation, UsageKey), Arc<Mutex<Slot>>, RandomState>,
    /// The service names and contexts in use since the last `collect`, so that slots share them.
    descriptions: HashMap<Situation, Arc<Description>, RandomState>,
}

/// The Unix time in seconds at which a quarter of an hour begins, and `MeteredStart::variant`.
type Situation = (u64, u64);
/// The name of a service, and a context.
type Description = (Option<String>, Arc<UsageContext>);

struct Slot {
    key: UsageKey,
    variant: u64,
    username: Option<String>,
    custom_id: Option<String>,
    description: Arc<Description>,
    totals: UsageTotals,
    /// Cluster time of the last request, in Unix ms.
    last_ms: u64,
    /// Number of requests that are not settled.
    open: u32,
}

/// A request that begins to count.
#[derive(Clone, Copy, Debug, Default)]
pub struct MeteredStart<'a> {
    pub key: UsageKey,
    pub username: Option<&'a str>,
    pub custom_id: Option<&'a str>,
    /// A hash of everything that determines the service name and the `UsageContext`. Requests with the same hash share
    /// both.
    pub variant: u64,
    /// What the request costs unless its response says otherwise.
    pub units: u64,
    /// Cluster time in Unix ms.
    pub now_ms: u64,
}

/// A request whose usage is not recorded yet. Its hour stays open until the request is settled, for up to `PATIENCE_S`
/// after the hour's end. Dropping the value counts the request as admitted.
pub struct MeteredRequest {
    slot: Arc<Mutex<Slot>>,
    /// The units that the request costs by default; `None` once the request is settled.
    units: Option<u64>,
}

/// The usage that `UsageMeter::collect` has taken from the meter.
pub struct CollectedUsage {
    /// The usage lines, by the number of their day since 1970.
    pub days: BTreeMap<u32, Vec<UsageLine>>,
    /// Unix time in seconds before which all hours are closed.
    pub closed_s: u64,
    /// The times of day at which billing periods begin or end.
    pub cuts: DayCuts,
}

impl UsageMeter {
    /// Begins to count a request. `describe` returns the name of the service and the context. Its result is cached by
    /// `start.variant` until the next `collect`.
    pub fn start(
        &self,
        mut start: MeteredStart<'_>,
        describe: impl FnOnce() -> (Option<String>, UsageContext),
    ) -> MeteredRequest {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS);
        let Shard { slots, descriptions } = &mut *self.0[SHARD.with(|shard| *shard)].locked();

        let mut situation = (start.now_ms / 1_000 / QUARTER_S * QUARTER_S, start.variant);
        let is_full = slots.len() >= SLOTS_MAX && !slots.contains_key(&(situation, start.key));
        if is_full {
            let key = UsageKey { service: start.key.service, ..UsageKey::default() };
            start = MeteredStart { key, username: None, custom_id: None, ..start };
            situation.1 = key.service.as_u64_pair().1;
        }

        let slot = slots.entry((situation, start.key)).or_insert_with(|| {
            let description = descriptions.entry(situation).or_insert_with(|| {
                let (service, context) = describe();
                Arc::new((service, if is_full { Arc::default() } else { Arc::new(context) }))
            });
            Arc::new(Mutex::new(Slot::new(start.key, situation.1, Arc::clone(description))))
        });
        slot.locked().open(&start);
        MeteredRequest { slot: Arc::clone(slot), units: Some(start.units) }
    }

    /// Adds quota limits to the context of an unsettled request, and restarts the request at `now_ms`. `variant` is a
    /// hash of what `terms` returns.
    pub fn add_terms(
        &self,
        request: &mut MeteredRequest,
        variant: u64,
        now_ms: u64,
        terms: impl FnOnce() -> Vec<LimitTerms>,
    ) {
        self.restart(request, variant, now_ms, |limits| limits.extend(terms()));
    }

    /// Whether a request has run so long that the billing periods of its admission may already be final. It must then
    /// be moved to the present periods with `renew`. Times are cluster time.
    #[inline]
    pub fn is_late(admitted_ms: u64, now_ms: u64) -> bool {
        now_ms > ((admitted_ms / 1_000 / QUARTER_S + 1) * QUARTER_S + PUNCTUAL_S) * 1_000
    }

    /// Moves an unsettled request to the present billing periods, and restarts it at `now_ms`. Each pair in `periods`
    /// is a period at admission, and the present period that replaces it.
    pub fn renew(&self, request: &mut MeteredRequest, periods: &[(LimitPeriod, LimitPeriod)], now_ms: u64) {
        let bounds = Vec::from_iter(periods.iter().map(|(_, present)| (present.start_s, present.end_s)));
        self.restart(request, FixedState::default().hash_one(bounds), now_ms, |limits| {
            for terms in limits {
                if let Some((_, present)) = periods.iter().find(|(admitted, _)| *admitted == terms.period) {
                    terms.period.clone_from(present);
                }
            }
        });
    }

    fn restart(
        &self,
        request: &mut MeteredRequest,
        variant: u64,
        now_ms: u64,
        edit: impl FnOnce(&mut Vec<LimitTerms>),
    ) {
        let Some(units) = request.units else { return };
        let slot = request.slot.locked();
        let key = slot.key;
        let variant = FixedState::default().hash_one((slot.variant, variant));
        let username = slot.username.clone();
        let custom_id = slot.custom_id.clone();
        let description = Arc::clone(&slot.description);
        drop(slot);

        request.ignore();
        let start = MeteredStart {
            key,
            username: username.as_deref(),
            custom_id: custom_id.as_deref(),
            variant,
            units,
            now_ms,
        };
        *request = self.start(start, || {
            let (service, context) = &*description;
            let mut limits = context.limits.clone();
            edit(&mut limits);
            (service.clone(), UsageContext::new(context.route(), context.route_name.clone(), limits))
        });
    }

    /// Takes all usage by day, split into quarters of an hour, so that another process can add it with `add_line`.
    pub fn take_all(&self, now_s: u64) -> BTreeMap<u32, Vec<UsageLine>> {
        let quarters = (0..DAY_S).step_by(QUARTER_S as usize);
        self.collect(0, quarters.collect(), now_s).days
    }

    /// Counts the requests of a line as if this process had served them.
    pub fn add_line(&self, day: u32, line: &UsageLine) {
        let UsageNames { username, custom_id, service } = &line.names;
        let context = UsageContext { quarter: 0, ..line.context.as_deref().cloned().unwrap_or_default() };
        let variant = FixedState::default().hash_one((service, prost::Message::encode_to_vec(&context)));

        for (start_s, totals) in line.totals(u64::from(day) * DAY_S) {
            let start = MeteredStart {
                key: line.key,
                username: username.as_deref(),
                custom_id: custom_id.as_deref(),
                variant,
                units: 0,
                now_ms: line.as_of_ms.clamp(start_s * 1_000, (start_s + QUARTER_S) * 1_000 - 1),
            };
            self.start(start, || (service.clone(), context.clone())).settle(totals);
        }
    }

    /// Takes all recorded usage, and closes the hours that are due. `closed_s` is `CollectedUsage::closed_s` of the
    /// last call. `cuts` has the times of day at which the known billing periods begin and end.
    pub fn collect(&self, closed_s: u64, mut cuts: DayCuts, now_s: u64) -> CollectedUsage {
        for shard in &self.0 {
            for (_, description) in shard.locked().descriptions.drain() {
                cuts |= description.1.limits.iter().flat_map(|it| [it.period.start_s, it.period.end_s]).collect();
            }
        }

        let spans = cuts | DayCuts::HOURS;
        let mut days = BTreeMap::<u32, Vec<UsageLine>>::new();
        let mut open_s = spans.floor(now_s.saturating_sub(GRACE_S));
        for shard in &self.0 {
            shard.locked().slots.retain(|&((quarter_s, _), key), slot| {
                // Check for users before reading the totals. A request adds to the slot before it drops its reference,
                // so the totals of an unused slot are complete.
                let is_in_use = Arc::strong_count(slot) > 1;
                let mut slot = slot.locked();
                if slot.open > 0 && now_s < spans.next(quarter_s) + PATIENCE_S {
                    open_s = open_s.min(spans.floor(quarter_s));
                }

                let has_counts = slot.totals != UsageTotals::default();
                if has_counts {
                    let start_s = spans.floor(quarter_s).max(closed_s);
                    days.entry(day_of(start_s)).or_default().push(slot.take(key, start_s));
                }
                // An idle slot is freed, so that the next call reads only those of recent requests.
                is_in_use || has_counts && quarter_s + QUARTER_S > now_s
            });
        }
        CollectedUsage { days, closed_s: open_s.max(closed_s), cuts }
    }
}

impl Slot {
    fn new(key: UsageKey, variant: u64, description: Arc<Description>) -> Self {
        Self {
            key,
            variant,
            username: None,
            custom_id: None,
            description,
            totals: UsageTotals::default(),
            last_ms: 0,
            open: 0,
        }
    }

    #[inline]
    fn open(&mut self, start: &MeteredStart<'_>) {
        if (self.username.as_deref(), self.custom_id.as_deref()) != (start.username, start.custom_id) {
            self.username = start.username.map(str::to_owned);
            self.custom_id = start.custom_id.map(str::to_owned);
        }
        self.last_ms = start.now_ms;
        self.open += 1;
    }

    /// Takes the totals out of the slot, and returns them as a line whose usage begins at the Unix time `start_s`.
    fn take(&mut self, key: UsageKey, start_s: u64) -> UsageLine {
        let (service, mut context) = Description::clone(&self.description);
        let quarter = (start_s % HOUR_S / QUARTER_S) as u32;
        if quarter > 0 {
            Arc::make_mut(&mut context).quarter = quarter;
        }

        let as_of_ms = if context.limits.is_empty() { 0 } else { self.last_ms };
        let names = UsageNames { username: self.username.clone(), custom_id: self.custom_id.clone(), service };
        let mut line = UsageLine::new(key, Some(context), names, as_of_ms);
        line.add((start_s % DAY_S / HOUR_S) as u8, &std::mem::take(&mut self.totals));
        line
    }
}

impl MeteredRequest {
    /// Counts the request as admitted. `units`, if given, replaces the cost that was passed to `UsageMeter::start`.
    pub fn admit(&mut self, units: Option<u64>) {
        let units = units.or(self.units).unwrap_or(0);
        self.settle(&UsageCounts { requests: 1, units, ..UsageCounts::default() }.into());
    }

    pub fn refuse(&mut self) {
        self.settle(&UsageCounts { refused: 1, ..UsageCounts::default() }.into());
    }

    /// Settles the request without recording any usage.
    pub fn ignore(&mut self) {
        self.settle(&UsageTotals::default());
    }

    /// Records these totals for the request. Does nothing if the request is already settled.
    #[inline]
    pub fn settle(&mut self, totals: &UsageTotals) {
        if self.units.take().is_some() {
            let mut slot = self.slot.locked();
            slot.totals.add(totals);
            slot.open -= 1;
        }
    }

    /// Adds what the request has used besides units, such as tokens.
    pub fn add_totals(&self, totals: &UsageTotals) {
        self.slot.locked().totals.add(totals);
    }
}

impl Drop for MeteredRequest {
    fn drop(&mut self) {
        if self.units.is_some() {
            self.admit(None);
        }
    }
}

/// Returns the start of the hour that contains a Unix time in seconds.
pub fn hour_of(unix_s: u64) -> u64 {
    unix_s - unix_s % HOUR_S
}

/// Returns the number of the day in UTC that contains a Unix time in seconds, counted from 1970.
pub fn day_of(unix_s: u64) -> u32 {
    u32::try_from(unix_s / DAY_S).unwrap_or(u32::MAX)
}
