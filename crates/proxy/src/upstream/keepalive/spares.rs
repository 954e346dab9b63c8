//! The spares of a node for one server: connections that were opened in advance and have had no request. `S` is one.
//!
//! Any worker can take any spare, so one is enough for occasional requests, however many workers there are. Each worker
//! reports how many connections it lacks, and the first one that finds too few spares opens the others.
//!
//! One spare that is too old for a request stays, while spares may last longer than is known.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::upstream::keepalive::times::{SharedTimes, UsableTimes};

/// Number of spares that are kept ready without a tag.
pub(super) const READY_DEFAULT: u8 = 1;
/// Number of servers at one address that get spares without a tag. They differ in their TLS names or certificates.
pub(in crate::upstream) const SERVERS_PER_ADDRESS: usize = 2;
/// Connections that may be used for less than this time are not worth their handshakes.
pub(super) const USE_MIN: Duration = Duration::from_millis(250);
/// Time without further spares after one could not be opened.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// Locked before the `SharedTimes`, and by a request only if its worker has no connection for it.
pub(in crate::upstream) type SharedSpares<S> = Arc<Mutex<Spares<S>>>;

pub(in crate::upstream) struct Spares<S> {
    /// The oldest first.
    open: VecDeque<Spare<S>>,
    /// Number of spares that are being opened.
    opening: usize,
    /// For each pool that wants spares, the number of connections that it lacks.
    lacks: Vec<(PoolId, usize)>,
    /// Number of workers of the node.
    workers: usize,
    last_pool: PoolId,
    pub(super) times: SharedTimes,
    warming: Warming,
    /// Whether the latest `Server` header named a server that blocks a thread for each connection without a request.
    pub(super) is_blocked_by_silence: bool,
    /// Has `SERVERS_PER_ADDRESS` permits, which the servers at this address share.
    address_places: Arc<Semaphore>,
    place: Option<OwnedSemaphorePermit>,
}

/// Identifies the pool of one worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PoolId(u64);

/// The request of one pool for spares.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpareNeed {
    /// The time by which a spare is open if it is begun now.
    pub opened_at: Instant,
    /// Number of connections that the pool lacks at that time.
    pub lack: usize,
    /// The number in the tag of the service.
    pub tagged_max: Option<u8>,
    /// Number of further spares that the worker may open.
    pub room: usize,
    pub usable: UsableTimes,
    pub idle_timeout: Duration,
}

struct Spare<S> {
    connection: S,
    /// The pool that has opened the spare. Its worker counts the file and watches the socket.
    owner: PoolId,
    since: Instant,
    /// The greatest age at which the spare was seen open.
    seen_open: Duration,
}

/// Whether spares are opened. A spare would block a server that handles one connection at a time, so the server must
/// first keep a connection after a response, and again after each sign that it was replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Warming {
    /// Until a connection is kept whose response ends at this time or later.
    Paused(Instant),
    /// `has_probed`: whether a spare was opened since the pause.
    Running { has_probed: bool },
}

impl<S> Spares<S> {
    pub fn new(times: SharedTimes, workers: usize, address_places: Arc<Semaphore>, now: Instant) -> Self {
        Self {
            open: VecDeque::new(),
            opening: 0,
            lacks: Vec::new(),
            workers,
            last_pool: PoolId(0),
            times,
            warming: Warming::Paused(now),
            is_blocked_by_silence: false,
            address_places,
            place: None,
        }
    }

    pub(super) fn new_pool_id(&mut self) -> PoolId {
        self.last_pool.0 += 1;
        self.last_pool
    }

    /// Returns the number of spares, with those that are being opened.
    pub(super) fn count(&self) -> usize {
        self.open.len() + self.opening
    }

    /// Returns the number of open spares that a pool has opened.
    pub(super) fn owned_by(&self, pool: PoolId) -> usize {
        self.open.iter().filter(|spare| spare.owner == pool).count()
    }

    /// Returns the youngest spare that is open and younger than `usable`, and the time at which it was opened.
    pub(super) fn take(
        &mut self,
        usable: Duration,
        now: Instant,
        mut is_open: impl FnMut(&mut S) -> bool,
    ) -> Option<(S, Instant)> {
        loop {
            let position = self.open.iter().rposition(|spare| spare.age(now) < usable)?;
            let mut spare = self.open.remove(position)?;
            if is_open(&mut spare.connection) {
                self.times.locked().strain.record_spares(now);
                return Some((spare.connection, spare.since));
            }
            self.times.locked().record_close(spare.seen_open, true);
            self.pause(now);
        }
    }

    /// Adds a spare that `plan` has asked for. `None`: it could not be opened.
    pub(super) fn opened(&mut self, owner: PoolId, connection: Option<S>, now: Instant) {
        self.cancelled(1);
        let Some(connection) = connection else { return self.pause(now + FAILURE_PAUSE) };
        if matches!(self.warming, Warming::Running { .. }) {
            self.open.push_back(Spare { connection, owner, since: now, seen_open: Duration::ZERO });
        }
    }

    /// Records that spares were given up before they were open.
    pub(super) fn cancelled(&mut self, count: usize) {
        self.opening = self.opening.saturating_sub(count);
    }

    /// Opens no spare until the server keeps a connection whose response ends at `until` or later.
    pub(super) fn pause(&mut self, until: Instant) {
        self.warming.pause(until);
    }

    /// As `pause`, and closes all spares.
    pub(super) fn stop(&mut self, now: Instant) {
        self.pause(now);
        self.open.clear();
    }

    /// Records that the server has kept a connection whose response ended at this time.
    pub(super) fn resume(&mut self, response_ended: Instant) {
        self.warming.resume(response_ended);
    }

    /// Records that a pool wants no spares, and closes those that it has opened.
    pub(super) fn withdraw(&mut self, pool: PoolId) {
        self.lacks.retain(|(other, _)| *other != pool);
        self.open.retain(|spare| spare.owner != pool);
        self.release_unused_place();
    }

    /// Drops the spares that the server has closed, and learns how long they last. `usable`: as in `take`.
    pub(super) fn observe(&mut self, usable: Duration, now: Instant, mut is_open: impl FnMut(&mut S) -> bool) {
        if self.count() == 0 {
            return;
        }

        let mut closed = Vec::new();
        self.open.retain_mut(|spare| {
            if is_open(&mut spare.connection) {
                spare.seen_open = spare.age(now);
                return true;
            }
            if spare.age(now) < usable {
                self.warming.pause(now);
            }
            closed.push(spare.seen_open);
            false
        });

        let mut times = self.times.locked();
        times.strain.record_spares(now);
        if let Some(oldest) = self.open.front() {
            times.record_open(oldest.seen_open, true);
        }
        for seen_open in closed {
            times.record_close(seen_open, true);
        }
    }

    /// Drops the spares that are of no use, and returns the number that `pool` must open.
    pub(super) fn plan(&mut self, pool: PoolId, need: SpareNeed, now: Instant) -> usize {
        if self.times.locked().strain.is_paused(now) {
            self.stop(now);
        }
        if need.tagged_max.is_none() && (self.is_blocked_by_silence || !self.take_place()) {
            self.withdraw(pool);
            return 0;
        }
        self.lacks.retain(|(other, _)| *other != pool);
        self.lacks.push((pool, need.lack));

        let mut needs_witness = need.usable.is_spare_time_open;
        self.open.retain(|spare| {
            let age = spare.age(now);
            age < need.usable.spare || (age < need.idle_timeout && std::mem::take(&mut needs_witness))
        });

        let missing = self.missing(need).min(need.room);
        if missing > 0 {
            self.opening += missing;
            self.warming = Warming::Running { has_probed: true };
        }
        self.release_unused_place();
        missing
    }

    /// Returns the number of spares to open now, so that enough are still usable when these are open.
    fn missing(&self, need: SpareNeed) -> usize {
        let Warming::Running { has_probed } = self.warming else { return 0 };
        let ready_max = usize::from(need.tagged_max.unwrap_or(READY_DEFAULT));
        let lack: usize = self.lacks.iter().map(|(_, lack)| lack).sum();
        // The next request may arrive at a worker that has had none.
        let wanted = lack.max(usize::from(self.lacks.len() < self.workers)).min(ready_max);

        let lasting = self.open.iter().filter(|spare| spare.age(need.opened_at) < need.usable.spare).count();
        // Those that are ready, their successors, and one that shows how long spares last.
        let room = (2 * ready_max + 1).saturating_sub(self.count());
        let missing = wanted.saturating_sub(lasting + self.opening).min(room);
        if need.usable.spare >= USE_MIN {
            return missing;
        }
        // A restart may have cut the last spare short. A single one shows whether they last longer.
        missing.min(usize::from(!has_probed && need.usable.after_response >= USE_MIN))
    }

    /// Takes one of the places of the address. Returns false if other servers have all.
    fn take_place(&mut self) -> bool {
        if self.place.is_none() {
            self.place = Arc::clone(&self.address_places).try_acquire_owned().ok();
        }
        self.place.is_some()
    }

    fn release_unused_place(&mut self) {
        if self.count() == 0 {
            self.place = None;
        }
    }
}

impl<S> Spare<S> {
    fn age(&self, at: Instant) -> Duration {
        at.saturating_duration_since(self.since)
    }
}

impl Warming {
    fn pause(&mut self, until: Instant) {
        *self = match *self {
            Self::Paused(earlier) => Self::Paused(earlier.max(until)),
            Self::Running { .. } => Self::Paused(until),
        };
    }

    /// Records that the server has kept a connection whose response ended at this time.
    fn resume(&mut self, response_ended: Instant) {
        if matches!(*self, Self::Paused(until) if response_ended >= until) {
            *self = Self::Running { has_probed: false };
        }
    }
}

/// Whether this `Server` header names a server in which a connection without a request occupies a thread.
///
/// These servers have few threads, so spares would delay real requests. The header is the only sign of that before the
/// delay happens.
pub(in crate::upstream) fn is_blocked_by_silence(server: &[u8]) -> bool {
    ["gunicorn", "Cheroot", "CherryPy"].iter().any(|name| server.starts_with(name.as_bytes()))
}
