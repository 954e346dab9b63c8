//! The idle connections of one worker to one server. `C` is a connection.
//!
//! The most recently used connection is taken first, so that the pool shrinks when traffic decreases. No task waits on
//! an idle connection: `sweep` looks whether it is still open, the more often the younger it is.
//!
//! A connection that is too old for a request stays until the server closes it, because that shows the server's idle
//! time. Of the spares only one stays, and only while their time may be longer than is known.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_entity::kinds::service_tags::KeepaliveTags;

use crate::upstream::keepalive::demand::Demand;
use crate::upstream::keepalive::times::{ConnectTime, ServerTimes, SharedTimes};

/// The shortest and the longest interval between two sweeps.
pub(in crate::upstream) const SWEEP_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(1));
/// A connection that the server closes sooner after a response was not kept at all, and shows no idle time.
const KEPT_MIN: Duration = Duration::from_millis(100);
/// Spares that may be used for less than this time are not worth their handshakes.
const SPARE_USE_MIN: Duration = Duration::from_millis(250);
/// Maximum number of connections that are kept ready for one server.
const READY_MAX: usize = 32;
/// Time without further spares after one could not be opened.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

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
    /// Number of further spares that the worker allows. `None`: the server gets none, and loses those it has.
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

pub(in crate::upstream) struct ServerPool<C> {
    /// The longest idle first.
    idle: VecDeque<IdleConnection<C>>,
    limits: PoolLimits,
    times: SharedTimes,
    /// The idle time in the tag of the last request's service.
    tagged: Option<Duration>,
    /// Derived from the three fields above by `refresh`, so that requests need no lock.
    usable: UsableTimes,
    demand: Demand,
    /// Number of spares that are being opened.
    opening: usize,
    warming: Warming,
    /// Whether the latest `Server` header named a server that blocks a thread for each connection without a request.
    is_blocked_by_silence: bool,
    /// Whether the last request's service has the tag `warm-connections:on`.
    is_vouched_for: bool,
    /// Time of the next sweep; `None`: as soon as possible.
    sweep_at: Option<Instant>,
}

struct IdleConnection<C> {
    connection: C,
    /// The time from which the connection's use is limited; see `ResponseTimes::began`.
    timer_began: Instant,
    spell: IdleSpell,
    /// The longest idle time at which the connection was seen open.
    seen_open: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct UsableTimes {
    after_response: Duration,
    spare: Duration,
    /// Whether spares may last much longer than is known.
    is_spare_time_open: bool,
    /// The time that connecting takes; `None` unless the server is far.
    far: Option<Duration>,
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

impl<C> ServerPool<C> {
    pub fn new(limits: PoolLimits, times: SharedTimes, now: Instant) -> Self {
        let mut pool = Self {
            idle: VecDeque::new(),
            limits,
            times,
            tagged: None,
            usable: UsableTimes::default(),
            demand: Demand::new(now),
            opening: 0,
            warming: Warming::Paused(now),
            is_blocked_by_silence: false,
            is_vouched_for: false,
            sweep_at: None,
        };
        pool.refresh();
        pool
    }

    /// Counts a request of a service with these tags. `connections`: the number of all other connections to the
    /// server, whether they are idle, in use or being opened.
    #[inline]
    pub fn begin_request(&mut self, tags: KeepaliveTags, connections: usize) {
        if tags.bears_spares == Some(false) {
            self.demand.clear();
        } else {
            self.demand.record(self.in_use(connections) + 1);
        }
        self.is_vouched_for = tags.bears_spares == Some(true);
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
            let position = self.idle.iter().rposition(|idle| self.usable.allows(idle, now))?;
            let mut idle = self.idle.remove(position)?;
            if is_open(&mut idle.connection) {
                return Some((idle.connection, idle.spell));
            }
            self.closed_early(idle.seen_open, idle.spell.is_spare, now);
        }
    }

    /// Adds a connection after a response. `was_reused`: whether it had an earlier response.
    #[inline(always)]
    pub fn put(&mut self, connection: C, response: ResponseTimes, was_reused: bool) {
        if was_reused {
            self.warming.resume(response.ended);
        }
        self.push(connection, response.began, IdleSpell { since: response.ended, is_spare: false });
    }

    /// Records that a request got a new connection.
    pub fn connected(&mut self, time: ConnectTime) {
        self.times.locked().record_connect(time);
        self.refresh();
    }

    /// Records the first response on a connection.
    pub fn first_response(&mut self, response: FirstResponse, now: Instant) {
        self.is_blocked_by_silence = response.is_blocked_by_silence;
        if response.is_kept {
            self.times.locked().record_announced(response.announced);
            self.refresh();
        } else {
            self.warming.pause(now);
            self.idle.retain(|idle| !idle.spell.is_spare);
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
    pub fn spare_opened(&mut self, opened: Option<(C, ConnectTime)>, now: Instant) {
        self.opening = self.opening.saturating_sub(1);
        let Some((connection, time)) = opened else { return self.warming.pause(now + FAILURE_PAUSE) };
        self.connected(time);
        if matches!(self.warming, Warming::Running { .. }) {
            self.push(connection, now, IdleSpell { since: now, is_spare: true });
        }
    }

    /// Records that a spare was cancelled before it was open. Unlike a failure, this does not pause further spares.
    pub fn spare_cancelled(&mut self) {
        self.opening = self.opening.saturating_sub(1);
    }

    pub fn is_opening_spares(&self) -> bool {
        self.opening > 0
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
    ) -> usize {
        let in_use = self.in_use(connections);
        self.observe(now, is_open);
        let peak = self.demand.peak(now).min(READY_MAX).min(self.limits.size);
        let is_harmless = self.is_vouched_for || !self.is_blocked_by_silence;
        let wanted = if room.spares.is_some() && self.usable.far.is_some() && is_harmless { peak } else { 0 };
        self.drop_useless(now, wanted > 0, room.is_scarce);
        let spares = self.missing(wanted.saturating_sub(in_use + self.opening), now).min(room.spares.unwrap_or(0));
        if spares > 0 {
            self.opening += spares;
            self.warming = Warming::Running { has_probed: true };
        }
        let youngest = self.idle.back().map_or(Duration::MAX, |idle| idle.seen_open);
        let interval = if wanted > 0 { Duration::ZERO } else { youngest / 8 };
        self.sweep_at = Some(now + interval.clamp(SWEEP_INTERVALS.0, SWEEP_INTERVALS.1));
        spares
    }

    /// Returns the number of spares, with those that are being opened.
    pub fn spares(&self) -> usize {
        self.opening + self.idle.iter().filter(|idle| idle.spell.is_spare).count()
    }

    /// Returns the time since which the longest idle connection is idle.
    pub fn longest_idle_since(&self) -> Option<Instant> {
        self.idle.front().map(|idle| idle.spell.since)
    }

    pub fn close_longest_idle(&mut self) {
        self.idle.pop_front();
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.idle.len()
    }

    #[inline]
    fn in_use(&self, connections: usize) -> usize {
        connections.saturating_sub(self.idle.len() + self.opening)
    }

    #[inline(always)]
    fn push(&mut self, connection: C, timer_began: Instant, spell: IdleSpell) {
        self.idle.push_back(IdleConnection { connection, timer_began, spell, seen_open: Duration::ZERO });
        if self.idle.len() > self.limits.size {
            self.idle.pop_front();
        }
        self.sweep_at = None;
    }

    /// Looks which connections are open, and learns from that.
    fn observe(&mut self, now: Instant, mut is_open: impl FnMut(&mut C) -> bool) {
        let mut open = Vec::new();
        let mut closed = Vec::new();
        self.idle.retain_mut(|idle| {
            let is_open = is_open(&mut idle.connection);
            if !is_open {
                closed.push((idle.seen_open, idle.spell.is_spare, self.usable.allows(idle, now)));
                return false;
            }
            let age = now.saturating_duration_since(idle.spell.since);
            if idle.seen_open < KEPT_MIN && age >= KEPT_MIN && !idle.spell.is_spare {
                self.warming.resume(idle.spell.since);
            }
            // The first of each kind is the oldest.
            if open.iter().all(|(_, is_spare)| *is_spare != idle.spell.is_spare) {
                open.push((age, idle.spell.is_spare));
            }
            idle.seen_open = age;
            true
        });
        let mut times = self.times.locked();
        for (age, is_spare) in open {
            times.record_open(age, is_spare);
        }
        for (seen_open, is_spare, was_usable) in closed {
            record_close(&mut times, seen_open, is_spare);
            if was_usable {
                self.warming.pause(now);
            }
        }
        drop(times);
        self.refresh();
    }

    /// Records the close of a connection that was thought usable.
    #[cold]
    fn closed_early(&mut self, seen_open: Duration, is_spare: bool, now: Instant) {
        record_close(&mut self.times.locked(), seen_open, is_spare);
        self.warming.pause(now);
        self.refresh();
    }

    fn drop_useless(&mut self, now: Instant, keeps_spares: bool, is_scarce: bool) {
        let idle_timeout = self.limits.idle_timeout.min(if is_scarce { SWEEP_INTERVALS.1 } else { Duration::MAX });
        let mut needs_witness = self.usable.is_spare_time_open;
        self.idle.retain(|idle| match idle.spell.is_spare {
            _ if idle.seen_open >= idle_timeout => false,
            true => keeps_spares && (self.usable.allows(idle, now) || std::mem::take(&mut needs_witness)),
            false => true,
        });
    }

    /// Returns the number of spares to open now, so that `wanted` connections are still usable when these are open.
    fn missing(&self, wanted: usize, now: Instant) -> usize {
        let (Warming::Running { has_probed }, Some(connect_time)) = (self.warming, self.usable.far) else { return 0 };
        let opened_at = now + connect_time + connect_time / 4 + SWEEP_INTERVALS.0;
        let missing =
            wanted.saturating_sub(self.idle.iter().filter(|idle| self.usable.allows(idle, opened_at)).count());
        if self.usable.spare >= SPARE_USE_MIN {
            return missing;
        }
        // A restart may have cut the last spare short. A single one shows whether they last longer.
        missing.min(usize::from(!has_probed && self.usable.after_response >= SPARE_USE_MIN))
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

impl UsableTimes {
    /// Whether a request may leave on a connection at this time.
    #[inline]
    fn allows<C>(&self, idle: &IdleConnection<C>, at: Instant) -> bool {
        let usable = if idle.spell.is_spare { self.spare } else { self.after_response };
        at.saturating_duration_since(idle.timer_began) < usable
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
    #[inline]
    fn resume(&mut self, response_ended: Instant) {
        if matches!(*self, Self::Paused(until) if response_ended >= until) {
            *self = Self::Running { has_probed: false };
        }
    }
}

/// Whether this `Server` header names a server in which a connection without a request occupies a thread.
///
/// Threaded Gunicorn has few threads, so spares would delay real requests. The header is the only sign of that before
/// the delay happens.
pub(in crate::upstream) fn is_blocked_by_silence(server: &[u8]) -> bool {
    server.starts_with(b"gunicorn")
}

fn record_close(times: &mut ServerTimes, seen_open: Duration, is_spare: bool) {
    if is_spare || seen_open >= KEPT_MIN {
        times.record_close(seen_open, is_spare);
    }
}
