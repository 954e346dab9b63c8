//! The traffic of the last 15 minutes by route: the statuses and durations of each second.
//!
//! Each worker thread records its exchanges in a memory of its own, behind a lock that only occasional readers contend
//! for. A second is stored without empty buckets. Beyond `BYTES_MAX` the oldest seconds are dropped earlier.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_proto::rollout::OutcomeCounts;
use tidegate_proto::trial::{ExchangeTally, TallyPair, TrialOutcome};
use uuid::Uuid;

use crate::traffic::blocked::BlockedRequests;
use crate::traffic::connection_waits::ConnectionWaits;
use crate::traffic::durations::{self, BUCKETS, Durations};
use crate::traffic::failures::RecentFailures;
use crate::traffic::models::ModelHistory;
use crate::traffic::shed::{ShedRequests, UnbufferedBodies};
use crate::traffic::streams::StreamTraffic;

/// Number of seconds that are kept.
pub const SECONDS_MAX: u64 = 900;
/// Maximum memory in bytes for the past seconds of one worker thread.
const BYTES_MAX: usize = 8 << 20;

/// The recent traffic of all worker threads.
#[derive(Debug, Default)]
pub struct TrafficHistory {
    workers: Mutex<Vec<Arc<Mutex<WorkerHistory>>>>,
    pub(super) streams: StreamTraffic,
    pub(super) models: ModelHistory,
    pub(super) shed: ShedRequests,
    pub(super) unbuffered: UnbufferedBodies,
    pub(super) blocked: BlockedRequests,
    pub(super) failures: RecentFailures,
    pub(super) connection_waits: ConnectionWaits,
}

/// Records the exchanges of one worker thread.
#[derive(Clone, Debug)]
pub struct HistoryRecorder(Arc<Mutex<WorkerHistory>>);

/// The traffic of one route in a period.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RouteTraffic {
    /// `None`: requests that matched no route.
    pub route: Option<Uuid>,
    pub requests: u64,
    /// Responses with a status from 400 to 499. Includes 499, for clients that closed the connection early.
    pub client_errors: u64,
    /// Responses with a status from 500 on.
    pub server_errors: u64,
    /// From the start of a request to the end of its response.
    pub durations: Durations,
}

/// A time series of the requests in a period, for one route or for all routes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Timeline {
    /// Number of the last seconds of the period that are recorded completely. It is less than the period after a start,
    /// and if the memory did not suffice.
    pub recorded_s: u64,
    /// Parts of equal length, the oldest first.
    pub steps: Vec<TimelineStep>,
    /// The number of responses by status.
    pub statuses: BTreeMap<u16, u64>,
    pub durations: Durations,
}

/// The numbers of all requests in a step, and of those with the statuses 4xx, 5xx and 429.
pub type TimelineStep = [u64; 4];

#[derive(Debug, Default)]
struct WorkerHistory {
    /// Unix time in seconds of `current`.
    second: u64,
    /// Unix time in seconds from which nothing is missing.
    complete_from: u64,
    /// By route; the nil UUID stands for requests without one.
    current: HashMap<Uuid, CurrentCell, RandomState>,
    /// The seconds before `second` that had traffic, oldest first. Readers add them up without holding the lock.
    past: VecDeque<Arc<PastSecond>>,
    /// Memory of `past`.
    bytes: usize,
}

/// The statuses that occurred, with their counts. Most routes have one or two in a second.
type StatusCounts = SmallVec<[(u16, u32); 2]>;

#[derive(Debug)]
struct CurrentCell {
    statuses: StatusCounts,
    durations: [u32; BUCKETS],
}

#[derive(Debug)]
struct PastSecond {
    second: u64,
    cells: Box<[PastCell]>,
}

/// The traffic of one route in one second.
#[derive(Debug)]
struct PastCell {
    route: Uuid,
    statuses: StatusCounts,
    /// Buckets that are not empty, with their counts.
    durations: Box<[(u8, u32)]>,
}

impl TrafficHistory {
    /// Returns the recorder for a new worker thread.
    pub fn recorder(&self) -> HistoryRecorder {
        let complete_from = unix_s().unsigned_abs();
        let worker = Arc::new(Mutex::new(WorkerHistory { complete_from, ..WorkerHistory::default() }));
        self.workers.locked().push(Arc::clone(&worker));
        HistoryRecorder(worker)
    }

    /// Returns the traffic of the last `window_s` complete seconds before `now_s`, by route in the order of their ids.
    /// `route`: only this one.
    pub fn routes(&self, now_s: u64, window_s: u64, route: Option<Uuid>) -> Vec<RouteTraffic> {
        let mut routes = BTreeMap::<Uuid, RouteTraffic>::new();
        self.read(now_s, window_s, route, |_, cell| {
            let id = Some(cell.route).filter(|id| !id.is_nil());
            let sum = routes.entry(cell.route).or_insert_with(|| RouteTraffic { route: id, ..Default::default() });
            let [requests, client_errors, server_errors, _] = cell.counts();
            sum.requests += requests;
            sum.client_errors += client_errors;
            sum.server_errors += server_errors;
            cell.add_durations(&mut sum.durations);
        });
        routes.into_values().collect()
    }

    /// Returns the same traffic as `routes`, as the guard of a rollout compares it.
    pub fn tallies(&self, now_s: u64, window_s: u64) -> BTreeMap<Option<Uuid>, ExchangeTally> {
        let mut routes = BTreeMap::<Option<Uuid>, ExchangeTally>::new();
        self.read(now_s, window_s, None, |_, cell| {
            let sum = routes.entry(Some(cell.route).filter(|id| !id.is_nil())).or_default();
            for (status, count) in &cell.statuses {
                sum.count(TrialOutcome::of(*status), u64::from(*count));
            }
            for (bucket, count) in &cell.durations {
                sum.count_duration(durations::start(*bucket + 1) / 1_000, u64::from(*count));
            }
        });
        routes
    }

    /// Like `tallies`, with four statuses. The program no longer uses it.
    #[doc(hidden)]
    pub fn outcomes(&self, now_s: u64, window_s: u64) -> Vec<(Option<Uuid>, OutcomeCounts)> {
        let counts = |old| TallyPair { old, ..TallyPair::default() }.figures().old;
        self.tallies(now_s, window_s).into_iter().map(|(route, tally)| (route, counts(tally))).collect()
    }

    /// Returns the course of the same traffic as `routes`, in steps of `step_s` seconds.
    pub fn timeline(&self, now_s: u64, window_s: u64, step_s: NonZeroU64, route: Option<Uuid>) -> Timeline {
        self.timeline_of_routes(now_s, window_s, step_s, &|id| route.is_none_or(|wanted| wanted == id))
    }

    /// As `timeline`, for several routes. The nil UUID stands for the requests without one.
    pub fn timeline_of_routes(
        &self,
        now_s: u64,
        window_s: u64,
        step_s: NonZeroU64,
        has_route: &dyn Fn(Uuid) -> bool,
    ) -> Timeline {
        let window_s = window_s.min(SECONDS_MAX);
        let steps = vec![TimelineStep::default(); window_s.div_ceil(step_s.get()) as usize];
        let mut timeline = Timeline { steps, ..Timeline::default() };
        let complete_from = self.read(now_s, window_s, None, |second, cell| {
            if !has_route(cell.route) {
                return;
            }
            if let Some(step) = timeline.steps.iter_mut().nth_back(((now_s - 1 - second) / step_s) as usize) {
                add(step, cell.counts());
            }
            for (status, count) in &cell.statuses {
                *timeline.statuses.entry(*status).or_default() += u64::from(*count);
            }
            cell.add_durations(&mut timeline.durations);
        });
        timeline.recorded_s = complete_from.map_or(0, |from| now_s.saturating_sub(from).min(window_s));
        timeline
    }

    /// Calls `visit` with the second and the traffic of each cell in the window. Returns the time from which the records
    /// of all workers are complete.
    fn read(
        &self,
        now_s: u64,
        window_s: u64,
        route: Option<Uuid>,
        mut visit: impl FnMut(u64, &PastCell),
    ) -> Option<u64> {
        let window = now_s.saturating_sub(window_s.min(SECONDS_MAX))..now_s;
        let (workers, mut complete_from) = (self.workers.locked().clone(), None);
        for worker in workers {
            let seconds: Vec<_> = {
                let mut worker = worker.locked();
                worker.begin_second(now_s);
                complete_from = complete_from.max(Some(worker.complete_from));
                worker.past.iter().filter(|past| window.contains(&past.second)).cloned().collect()
            };
            for past in seconds {
                let cells = past.cells.iter().filter(|cell| route.is_none_or(|wanted| wanted == cell.route));
                cells.for_each(|cell| visit(past.second, cell));
            }
        }
        complete_from
    }
}

impl Timeline {
    /// Adds the timeline of the same period on another node.
    pub fn merge(&mut self, other: &Self) {
        self.recorded_s = self.recorded_s.max(other.recorded_s);
        self.steps.resize(self.steps.len().max(other.steps.len()), TimelineStep::default());
        self.steps.iter_mut().zip(&other.steps).for_each(|(step, other)| add(step, *other));
        for (status, count) in &other.statuses {
            let sum = self.statuses.entry(*status).or_default();
            *sum = sum.saturating_add(*count);
        }
        self.durations.merge(&other.durations);
    }

    /// Returns the sum of all steps.
    pub fn total(&self) -> TimelineStep {
        let mut total = TimelineStep::default();
        self.steps.iter().for_each(|step| add(&mut total, *step));
        total
    }
}

fn add(sums: &mut TimelineStep, counts: TimelineStep) {
    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum = sum.saturating_add(count));
}

impl RouteTraffic {
    /// Adds the traffic of the same route on another node.
    pub fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        self.server_errors = self.server_errors.saturating_add(other.server_errors);
        self.durations.merge(&other.durations);
    }
}

impl HistoryRecorder {
    /// Records an exchange that ended at `now_s`.
    pub fn record(&self, route: Option<Uuid>, status: u16, duration: Duration, now_s: u64) {
        self.count(route, status, duration, now_s);
    }

    /// As `record`. Returns the number of exchanges with this route and status in this second.
    pub fn count(&self, route: Option<Uuid>, status: u16, duration: Duration, now_s: u64) -> u32 {
        let mut worker = self.0.locked();
        if worker.second != now_s {
            worker.begin_second(now_s);
        }
        let cell = worker.current.entry(route.unwrap_or_default());
        let cell = cell.or_insert_with(|| CurrentCell { statuses: StatusCounts::new(), durations: [0; BUCKETS] });
        cell.durations[durations::bucket(duration.as_micros() as u64)] += 1;
        let Some((_, count)) = cell.statuses.iter_mut().find(|(counted, _)| *counted == status) else {
            cell.statuses.push((status, 1));
            return 1;
        };
        *count += 1;
        *count
    }
}

impl WorkerHistory {
    /// Moves the current second to the past ones if it is over. A clock that was set back does not begin a new one.
    fn begin_second(&mut self, now_s: u64) {
        if now_s <= self.second {
            return;
        }
        let second = std::mem::replace(&mut self.second, now_s);
        if !self.current.is_empty() {
            let past = PastSecond { second, cells: self.current.drain().map(PastCell::new).collect() };
            self.bytes += past.bytes();
            self.past.push_back(Arc::new(past));
        }
        let oldest = now_s.saturating_sub(SECONDS_MAX);
        while let Some(past) = self.past.pop_front_if(|past| past.second < oldest || self.bytes > BYTES_MAX) {
            self.bytes -= past.bytes();
            self.complete_from = past.second + 1;
        }
    }
}

impl PastCell {
    fn new((route, cell): (Uuid, CurrentCell)) -> Self {
        let buckets = (0..).zip(cell.durations).filter(|(_, count)| *count > 0);
        Self { route, statuses: cell.statuses, durations: buckets.collect() }
    }

    fn counts(&self) -> TimelineStep {
        let mut counts = TimelineStep::default();
        for &(status, count) in &self.statuses {
            let is_counted = [true, (400..500).contains(&status), status >= 500, status == 429];
            add(&mut counts, is_counted.map(|is_counted| u64::from(is_counted) * u64::from(count)));
        }
        counts
    }

    fn add_durations(&self, sum: &mut Durations) {
        for (bucket, count) in &self.durations {
            *sum.0.entry(*bucket).or_default() += u64::from(*count);
        }
    }
}

impl PastSecond {
    fn bytes(&self) -> usize {
        let spilled = |statuses: &StatusCounts| if statuses.spilled() { statuses.capacity() } else { 0 };
        let counts: usize = self.cells.iter().map(|cell| cell.durations.len() + spilled(&cell.statuses)).sum();
        size_of::<Self>() + self.cells.len() * size_of::<PastCell>() + counts * size_of::<(u16, u32)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn routes_are_summed_over_workers_and_complete_seconds() {
        let history = TrafficHistory::default();
        let (route, workers) = (Some(Uuid::from_u128(7)), [history.recorder(), history.recorder()]);
        for (worker, second) in workers.iter().zip([100, 101]) {
            worker.record(route, 200, MS, second);
            worker.record(route, 503, 9 * MS, second);
            worker.record(None, 404, MS, second);
        }
        let totals = |window| {
            let routes = history.routes(102, window, None).into_iter();
            routes.map(|sum| (sum.route, sum.requests, sum.client_errors, sum.server_errors)).collect::<Vec<_>>()
        };
        assert_eq!(totals(10), [(None, 2, 2, 0), (route, 4, 0, 2)]);
        assert_eq!(totals(1), [(None, 1, 1, 0), (route, 2, 0, 1)]);
        assert_eq!(history.routes(102, 10, route).len(), 1);
        assert_eq!(history.routes(101, 1, None).iter().map(|sum| sum.requests).sum::<u64>(), 3);
    }

    #[test]
    fn timeline_has_steps_that_end_now() {
        let history = TrafficHistory::default();
        let (recorder, route) = (history.recorder(), Some(Uuid::from_u128(7)));
        recorder.0.locked().complete_from = 96;
        for (second, status) in [(96, 200), (97, 429), (97, 429), (97, 404), (98, 503), (99, 200), (100, 200)] {
            recorder.record(route.filter(|_| status != 404), status, MS, second);
        }
        let step_s = NonZeroU64::MIN.saturating_add(1);
        let mut timeline = history.timeline(100, 5, step_s, None);
        assert_eq!((timeline.recorded_s, &timeline.steps[..]), (4, &[[0; 4], [4, 3, 0, 2], [2, 0, 1, 0]][..]));
        assert_eq!(timeline.statuses, [(200, 2), (404, 1), (429, 2), (503, 1)].into());
        timeline.merge(&history.timeline(100, 5, step_s, route));
        assert_eq!(timeline.total(), [11, 5, 2, 4]);
    }

    #[test]
    fn memory_and_age_are_bounded() {
        let history = TrafficHistory::default();
        let recorder = history.recorder();
        for second in 1..=2_000_u64 {
            for route in 0..100 {
                recorder.record(Some(Uuid::from_u128(route + 1)), 200, MS, second);
            }
        }
        let worker = recorder.0.locked();
        assert!(worker.bytes <= BYTES_MAX && worker.past.len() <= SECONDS_MAX as usize, "{}", worker.bytes);
        assert_eq!(worker.bytes, worker.past.iter().map(|past| past.bytes()).sum::<usize>());
    }
}
