//! The traffic of the last 15 minutes by route: requests, errors and durations of each second.
//!
//! Each worker thread records its exchanges in a memory of its own, behind a lock that only occasional readers contend
//! for. A second is stored without empty buckets. Beyond `BYTES_MAX` the oldest seconds are dropped earlier.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::lock::Lock;
use crate::traffic::durations::{self, BUCKETS, Durations};

/// Number of seconds that are kept.
pub const SECONDS_MAX: u64 = 900;
/// Maximum memory in bytes for the past seconds of one worker thread.
const BYTES_MAX: usize = 8 << 20;

/// The recent traffic of all worker threads.
#[derive(Debug, Default)]
pub struct TrafficHistory(Mutex<Vec<Arc<Mutex<WorkerHistory>>>>);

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

#[derive(Debug, Default)]
struct WorkerHistory {
    /// Unix time in seconds of `current`.
    second: u64,
    /// By route; the nil UUID stands for requests without one.
    current: HashMap<Uuid, CurrentCell, RandomState>,
    /// The seconds before `second` that had traffic, oldest first.
    past: VecDeque<PastSecond>,
    /// Memory of `past`.
    bytes: usize,
}

#[derive(Debug)]
struct CurrentCell {
    requests: u32,
    client_errors: u32,
    server_errors: u32,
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
    requests: u32,
    client_errors: u32,
    server_errors: u32,
    /// Buckets that are not empty, with their counts.
    durations: Box<[(u8, u32)]>,
}

impl TrafficHistory {
    /// Returns the recorder for a new worker thread.
    pub fn recorder(&self) -> HistoryRecorder {
        let worker = Arc::default();
        self.0.locked().push(Arc::clone(&worker));
        HistoryRecorder(worker)
    }

    /// Returns the traffic of the last `window_s` complete seconds before `now_s`, by route in the order of their ids.
    /// `route`: only this one.
    pub fn routes(&self, now_s: u64, window_s: u64, route: Option<Uuid>) -> Vec<RouteTraffic> {
        let seconds = now_s.saturating_sub(window_s.min(SECONDS_MAX))..now_s;
        let mut routes = BTreeMap::<Uuid, RouteTraffic>::new();
        let workers = self.0.locked().clone();
        for worker in workers {
            let mut worker = worker.locked();
            worker.begin_second(now_s);
            for second in worker.past.iter().filter(|past| seconds.contains(&past.second)) {
                for cell in second.cells.iter().filter(|cell| route.is_none_or(|wanted| wanted == cell.route)) {
                    let id = Some(cell.route).filter(|id| !id.is_nil());
                    let sum =
                        routes.entry(cell.route).or_insert_with(|| RouteTraffic { route: id, ..Default::default() });
                    sum.requests += u64::from(cell.requests);
                    sum.client_errors += u64::from(cell.client_errors);
                    sum.server_errors += u64::from(cell.server_errors);
                    for (bucket, count) in &cell.durations {
                        *sum.durations.0.entry(*bucket).or_default() += u64::from(*count);
                    }
                }
            }
        }
        routes.into_values().collect()
    }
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
        let mut worker = self.0.locked();
        if worker.second != now_s {
            worker.begin_second(now_s);
        }
        let cell = worker.current.entry(route.unwrap_or_default()).or_insert_with(|| CurrentCell {
            requests: 0,
            client_errors: 0,
            server_errors: 0,
            durations: [0; BUCKETS],
        });
        cell.requests += 1;
        cell.client_errors += u32::from((400..500).contains(&status));
        cell.server_errors += u32::from(status >= 500);
        cell.durations[durations::bucket(duration.as_micros() as u64)] += 1;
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
            self.past.push_back(past);
        }
        let oldest = now_s.saturating_sub(SECONDS_MAX);
        while self.past.front().is_some_and(|past| past.second < oldest || self.bytes > BYTES_MAX) {
            self.bytes -= self.past.pop_front().map_or(0, |past| past.bytes());
        }
    }
}

impl PastCell {
    fn new((route, cell): (Uuid, CurrentCell)) -> Self {
        let buckets = (0..).zip(cell.durations).filter(|(_, count)| *count > 0);
        Self {
            route,
            requests: cell.requests,
            client_errors: cell.client_errors,
            server_errors: cell.server_errors,
            durations: buckets.collect(),
        }
    }
}

impl PastSecond {
    fn bytes(&self) -> usize {
        let buckets: usize = self.cells.iter().map(|cell| cell.durations.len()).sum();
        size_of::<Self>() + self.cells.len() * size_of::<PastCell>() + buckets * size_of::<(u8, u32)>()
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
        assert_eq!(worker.bytes, worker.past.iter().map(PastSecond::bytes).sum::<usize>());
    }
}
