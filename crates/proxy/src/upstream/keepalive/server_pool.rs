//! The idle connections of one worker to one server. `C` is a connection, and `S` one of the node's spares.
//!
//! The most recently used connection is taken first, so that the pool shrinks when traffic decreases. No task waits on
//! an idle connection: `sweep` looks whether it is still open, the more often the younger it is.
//!
//! A connection that is too old for a request stays until the server closes it, because that shows the server's idle
//! time. The oldest one stays even in a full pool: only it can disprove a short time that a restart has suggested.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_entity::kinds::service_tags::KeepaliveTags;

use crate::upstream::keepalive::demand::RecentPeak;
use crate::upstream::keepalive::spares::{PoolId, READY_DEFAULT, SharedSpares, SpareNeed, USE_MIN};
use crate::upstream::keepalive::strain::AnswerSummary;
use crate::upstream::keepalive::times::{ConnectTime, SharedTimes, UsableTimes};

/// The shortest and the longest interval between two sweeps.
pub(in crate::upstream) const SWEEP_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(1));
/// A connection that the server closes sooner after a response was not kept at all, and shows no idle time.
const KEPT_MIN: Duration = Duration::from_millis(100);

/// Limits from the settings.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct PoolLimits {
    /// Maximum number of idle connections. At the limit, the connection that has been idle longest is closed.
    pub size: usize,
    /// Time after which an idle connection is closed.
    pub idle_timeout: Duration,
}

/// The times of a response that has ended.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct ResponseTimes {
    /// Arrival of the head. The server's timer may run from here, while the body waits in the buffers of the sockets.
    pub began: Instant,
    /// Arrival of the last byte.
    pub ended: Instant,
}

/// What the first response on a connection shows about the server.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct FirstResponse {
    /// Whether the connection stays open.
    pub is_kept: bool,
    /// The idle time in the header `Keep-Alive`.
    pub announced: Option<Duration>,
    /// Whether a connection without a request would occupy a thread of the server.
    pub is_blocked_by_silence: bool,
}

/// The resources that the worker grants to one sweep.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct SweepRoom {
    /// Number of further spares that the worker allows. `None`: it opens none, and closes those it has opened.
    pub spares: Option<usize>,
    /// Whether files are scarce. Connections are then closed after a second.
    pub is_scarce: bool,
}

/// When a connection became idle, and whether it is a spare: one that was opened in advance and has had no request.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct IdleSpell {
    since: Instant,
    is_spare: bool,
}

pub(in crate::upstream) struct ServerPool<C, S> {
    /// The longest idle first.
    idle: VecDeque<IdleConnection<C>>,
    limits: PoolLimits,
    times: SharedTimes,
    /// The idle time in the tag of the last request's service.
    tagged: Option<Duration>,
    /// Derived from the three fields above by `refresh`, so that requests need no lock.
    usable: UsableTimes,
    /// Number of connections in use at once.
    demand: RecentPeak,
    spares: SharedSpares<S>,
    id: PoolId,
    /// Number of spares that this pool is opening.
    opening: usize,
    /// The number of spares in the tag of the last request's service.
    spares_max: Option<u8>,
    /// Whether the pool wanted spares at the last sweep, and the node had any.
    is_warm: bool,
    /// Since the last sweep: the end of the latest response after which the server kept the connection.
    kept_at: Option<Instant>,
    /// The answers since the last sweep.
    answers: Option<AnswerSummary>,
    /// Time of the next sweep; `None`: as soon as possible.
    sweep_at: Option<Instant>,
}

struct IdleConnection<C> {
    connection: C,
    /// The time from which the connection's use is limited; see `ResponseTimes::began`.
    timer_began: Instant,
    since: Instant,
    /// The longest idle time at which the connection was seen open.
    seen_open: Duration,
}

impl<C, S> ServerPool<C, S> {
    pub fn new(limits: PoolLimits, spares: SharedSpares<S>, now: Instant) -> Self {
        let id = spares.locked().new_pool_id();
        let times = spares.locked().times.clone();
        let mut pool = Self {
            idle: VecDeque::new(),
            limits,
            times,
            tagged: None,
            usable: UsableTimes::default(),
            demand: RecentPeak::new(now),
            spares,
            id,
            opening: 0,
            spares_max: None,
            is_warm: false,
            kept_at: None,
            answers: None,
            sweep_at: None,
        };
        pool.refresh();
        pool
    }

    /// Counts a request of a service with these tags. `connections`: the number of all other connections to the
    /// server, whether they are idle, in use or being opened.
    #[inline]
    pub fn begin_request(&mut self, tags: KeepaliveTags, connections: usize) {
        if tags.spares_max == Some(0) {
            self.demand.clear();
        } else {
            self.demand.record(self.in_use(connections) + 1);
        }
        self.spares_max = tags.spares_max;
        if tags.server_idle_time != self.tagged {
            self.tagged = tags.server_idle_time;
            self.refresh();
        }
    }

    /// Returns the most recently used connection that is open, and that the server will not close before a request
    /// arrives.
    #[inline(always)]
    pub fn take(&mut self, now: Instant, mut is_open: impl FnMut(&mut C) -> bool) -> Option<(C, IdleSpell)> {
        loop {
            let position = self.idle.iter().rposition(|idle| idle.is_usable(&self.usable, now))?;
            let mut idle = self.idle.remove(position)?;
            if is_open(&mut idle.connection) {
                return Some((idle.connection, IdleSpell { since: idle.since, is_spare: false }));
            }
            self.closed_early(idle.seen_open, false, now);
        }
    }

    /// As `take`, for the spares of the node.
    pub fn take_spare(&mut self, now: Instant, is_open: impl FnMut(&mut S) -> bool) -> Option<(S, IdleSpell)> {
        self.refresh();
        let (spare, since) = self.spares.locked().take(self.usable.spare, now, is_open)?;
        Some((spare, IdleSpell { since, is_spare: true }))
    }

    /// Adds a connection after a response. `was_reused`: whether it had an earlier response.
    #[inline(always)]
    pub fn put(&mut self, connection: C, response: ResponseTimes, was_reused: bool) {
        let ResponseTimes { began, ended } = response;
        if was_reused {
            self.kept_at = Some(ended);
        }
        self.idle.push_back(IdleConnection { connection, timer_began: began, since: ended, seen_open: Duration::ZERO });
        if self.idle.len() > self.limits.size {
            self.evict(ended);
        }
        self.sweep_at = None;
    }

    /// Records that a connection was opened. A late handshake counts as a slow answer: a full server accepts late.
    pub fn connected(&mut self, time: ConnectTime, now: Instant) {
        let mut times = self.times.locked();
        times.record_connect(time);
        let due_at = now.checked_sub(times.connect_delay(time)).unwrap_or(now);
        drop(times);

        self.answered(AnswerSummary::of(due_at, None, now));
        self.refresh();
    }

    /// Records how long a request has waited for the head of its response.
    pub fn answered(&mut self, answer: AnswerSummary) {
        self.answers = Some(answer.merged(self.answers));
        self.sweep_at = None;
    }

    /// Records the first response on a connection.
    pub fn first_response(&mut self, response: FirstResponse, now: Instant) {
        self.spares.locked().is_blocked_by_silence = response.is_blocked_by_silence;
        if response.is_kept {
            self.times.locked().record_announced(response.announced);
            self.refresh();
        } else {
            self.stop_spares(now);
        }
    }

    /// Records that a connection from `take` was closed without a response to the request that left at `sent_at`.
    pub fn lost_request(&mut self, spell: IdleSpell, sent_at: Instant, now: Instant) {
        // A later close came after the request had arrived, so it says nothing about the idle time.
        let round_trip = self.times.locked().round_trip();
        if now < sent_at + 2 * round_trip + KEPT_MIN {
            self.closed_early(sent_at.saturating_duration_since(spell.since), spell.is_spare, now);
        }
    }

    /// Adds a spare that `sweep` has asked for. `None`: it could not be opened.
    pub fn spare_opened(&mut self, opened: Option<(S, ConnectTime)>, now: Instant) {
        self.opening = self.opening.saturating_sub(1);
        let (spare, time) = opened.unzip();
        if let Some(time) = time {
            self.connected(time, now);
        }
        self.spares.locked().opened(self.id, spare, now);
    }

    /// Records that a spare was cancelled before it was open. Unlike a failure, this does not pause further spares.
    pub fn spare_cancelled(&mut self) {
        self.opening = self.opening.saturating_sub(1);
        self.spares.locked().cancelled(1);
    }

    /// Closes the spares of all workers. They begin again when the server keeps the connection of a later response.
    pub fn stop_spares(&mut self, now: Instant) {
        self.spares.locked().stop(now);
    }

    /// Closes the spares that this pool has opened.
    pub fn close_own_spares(&mut self) {
        self.spares.locked().withdraw(self.id);
    }

    /// Returns the number of spares that this pool has opened and that no request has taken.
    pub fn own_spares(&self) -> usize {
        self.spares.locked().owned_by(self.id)
    }

    /// Returns the number of spares that this pool is opening.
    pub fn openings(&self) -> usize {
        self.opening
    }

    /// Whether the pool is needed even without a connection, because spares are kept for its requests.
    pub fn is_warm(&self) -> bool {
        self.is_warm
    }

    /// Returns the time of the next sweep.
    pub fn sweep_at(&self, now: Instant) -> Instant {
        self.sweep_at.unwrap_or(now)
    }

    /// Drops the connections that were closed or are of no use, and returns the number of spares to open.
    /// `connections`: as in `begin_request`.
    pub fn sweep(
        &mut self,
        now: Instant,
        connections: usize,
        room: SweepRoom,
        is_open: impl FnMut(&mut C) -> bool,
        is_spare_open: impl FnMut(&mut S) -> bool,
    ) -> usize {
        let in_use = self.in_use(connections);
        self.spares.locked().observe(self.usable.spare, now, is_spare_open);
        self.observe(now, is_open);
        self.drop_expired(room.is_scarce);

        let need = self.need(in_use, room, now);
        let planned = self.report(need, now);
        self.opening += planned;

        let youngest = self.idle.back().map_or(Duration::MAX, |idle| idle.seen_open);
        let interval = if need.is_some() { Duration::ZERO } else { youngest / 8 };
        self.sweep_at = Some(now + interval.clamp(SWEEP_INTERVALS.0, SWEEP_INTERVALS.1));
        planned
    }

    /// Returns the time since which the connection that `evict` would close is idle.
    pub fn evictable_since(&self, now: Instant) -> Option<Instant> {
        self.idle.get(self.evictable(now)).map(|idle| idle.since)
    }

    /// Closes the connection that has been idle longest, or the next one if that measures the server's idle time.
    #[cold]
    pub fn evict(&mut self, now: Instant) {
        self.idle.remove(self.evictable(now));
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.idle.len()
    }

    #[inline]
    fn in_use(&self, connections: usize) -> usize {
        connections.saturating_sub(self.idle.len() + self.opening)
    }

    /// Returns the position of the connection that `evict` closes. The only useful connection does not give way.
    fn evictable(&self, now: Instant) -> usize {
        let is_measuring = self.idle.front().is_some_and(|oldest| !oldest.is_usable(&self.usable, now));
        let others_min = if self.is_reuse_blocked() { 1 } else { 2 };
        usize::from(is_measuring && self.idle.len() > others_min)
    }

    /// Whether the idle time seems so short that hardly any connection can be reused.
    fn is_reuse_blocked(&self) -> bool {
        self.usable.after_response < USE_MIN
    }

    /// Looks which connections are open, and learns from that.
    fn observe(&mut self, now: Instant, mut is_open: impl FnMut(&mut C) -> bool) {
        let mut closed = Vec::new();
        let mut is_unexpected = false;
        self.idle.retain_mut(|idle| {
            if !is_open(&mut idle.connection) {
                closed.push(idle.seen_open);
                is_unexpected |= idle.is_usable(&self.usable, now);
                return false;
            }
            let age = now.saturating_duration_since(idle.since);
            if idle.seen_open < KEPT_MIN && age >= KEPT_MIN {
                self.kept_at = self.kept_at.max(Some(idle.since));
            }
            idle.seen_open = age;
            true
        });
        if is_unexpected {
            self.spares.locked().pause(now);
        }

        let mut times = self.times.locked();
        if let Some(oldest) = self.idle.front() {
            times.record_open(oldest.seen_open, false);
        }
        for seen_open in closed.into_iter().filter(|seen_open| *seen_open >= KEPT_MIN) {
            times.record_close(seen_open, false);
        }
        drop(times);
        self.refresh();
    }

    /// Records the close of a connection that was thought usable.
    #[cold]
    fn closed_early(&mut self, seen_open: Duration, is_spare: bool, now: Instant) {
        if is_spare || seen_open >= KEPT_MIN {
            self.times.locked().record_close(seen_open, is_spare);
        }
        self.spares.locked().pause(now);
        self.refresh();
    }

    fn drop_expired(&mut self, is_scarce: bool) {
        let mut needs_witness = self.is_reuse_blocked();
        self.idle.retain(|idle| {
            let gives_way = is_scarce && idle.seen_open >= SWEEP_INTERVALS.1;
            idle.seen_open < self.limits.idle_timeout && (!gives_way || std::mem::take(&mut needs_witness))
        });
    }

    /// Returns what the pool needs of the node's spares; `None` if it wants none.
    fn need(&mut self, in_use: usize, room: SweepRoom, now: Instant) -> Option<SpareNeed> {
        let peak = self.demand.peak(now).min(self.limits.size);
        let room = room.spares.filter(|_| peak > 0)?;
        let connect_time = self.usable.far?;

        let opened_at = now + connect_time + connect_time / 4 + SWEEP_INTERVALS.0;
        let wanted = peak.saturating_sub(in_use).min(self.spares_max.unwrap_or(READY_DEFAULT).into());
        let lasting = self.idle.iter().filter(|idle| idle.is_usable(&self.usable, opened_at)).count();
        Some(SpareNeed {
            opened_at,
            lack: wanted.saturating_sub(lasting),
            tagged_max: self.spares_max,
            room,
            usable: self.usable,
            idle_timeout: self.limits.idle_timeout,
        })
    }

    /// Shares the observations since the last sweep with the other workers. Returns the number of spares to open.
    fn report(&mut self, need: Option<SpareNeed>, now: Instant) -> usize {
        if let Some(answers) = self.answers.take() {
            self.times.locked().strain.record_answers(answers, now);
        }
        let mut spares = self.spares.locked();
        if let Some(kept_at) = self.kept_at.take() {
            spares.resume(kept_at);
        }

        let Some(need) = need else {
            spares.withdraw(self.id);
            self.is_warm = false;
            return 0;
        };
        let planned = spares.plan(self.id, need, now);
        self.is_warm = spares.count() > 0;
        planned
    }

    #[cold]
    fn refresh(&mut self) {
        let times = self.times.locked();
        // The node's own timeout counts too, because many servers have the same one, whose closes it would never see.
        let idle_time = self.tagged.into_iter().chain(times.idle_time()).fold(self.limits.idle_timeout, Duration::min);
        self.usable = UsableTimes {
            after_response: times.usable_time(idle_time),
            spare: times.usable_time(idle_time.min(times.spare_time())),
            is_spare_time_open: times.spare_time() < idle_time - idle_time / 8,
            far: times.far_connect_time(),
        };
    }
}

impl<C, S> Drop for ServerPool<C, S> {
    fn drop(&mut self) {
        let mut spares = self.spares.locked();
        spares.cancelled(self.opening);
        spares.withdraw(self.id);
    }
}

impl<C> IdleConnection<C> {
    /// Whether a request may leave on the connection at this time.
    #[inline]
    fn is_usable(&self, usable: &UsableTimes, at: Instant) -> bool {
        at.saturating_duration_since(self.timer_began) < usable.after_response
    }
}
