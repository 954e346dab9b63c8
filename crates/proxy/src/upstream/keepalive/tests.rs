//! Pools of several workers against a simulated server, at a distance and in virtual time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;
use tidegate_entity::kinds::service_tags::KeepaliveTags;
use tokio::sync::Semaphore;

use crate::upstream::keepalive::server_pool::{
    FirstResponse, IdleSpell, PoolLimits, ResponseTimes, ServerPool, SweepRoom,
};
use crate::upstream::keepalive::spares::{SERVERS_PER_ADDRESS, SharedSpares, Spares};
use crate::upstream::keepalive::strain::AnswerSummary;
use crate::upstream::keepalive::times::{ConnectTime, SharedTimes};

const MINUTE_MS: u64 = 60_000;

/// All times are in ms.
#[derive(Clone, Copy, Debug)]
struct Server {
    round_trip: u64,
    /// Number of round trips that connecting takes.
    handshakes: u64,
    /// Idle time after a response; 0: the response says that the connection closes.
    idle: u64,
    /// Idle time before the first request.
    idle_at_first: u64,
    announces: bool,
    is_blocked_by_silence: bool,
    /// Time that each response takes.
    work: u64,
    /// The additional time and the status of a response while the node has a spare.
    beside_spares: (u64, u16),
}

const FAR: Server = Server {
    round_trip: 200,
    handshakes: 2,
    idle: 2_000,
    idle_at_first: 2_000,
    announces: false,
    is_blocked_by_silence: false,
    work: 0,
    beside_spares: (0, 200),
};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Connection {
    /// The time at which the server closes the connection.
    closes_at: u64,
    requests: u32,
    /// The server's number of restarts when it accepted the connection.
    generation: u32,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A new connection is open, for a request or as a spare.
    Opened {
        is_spare: bool,
    },
    Responded {
        connection: Connection,
        sent_at: u64,
        status: u16,
    },
    Lost(usize),
}

struct Worker {
    pool: ServerPool<Connection, Connection>,
    /// Number of connections that are in use or being opened.
    others: usize,
}

struct World {
    start: Instant,
    now: u64,
    server: Server,
    generation: u32,
    workers: Vec<Worker>,
    shared: SharedSpares<Connection>,
    /// Whether DNS lists the address.
    is_listed: bool,
    /// Number of responses that spares have delayed or turned into refusals.
    harmed: usize,
    tags: KeepaliveTags,
    room: SweepRoom,
    events: BinaryHeap<Reverse<(u64, usize, Event)>>,
    /// The requests that met a close, with the times at which they left.
    lost: Vec<(IdleSpell, u64)>,
    /// For each request, whether it waited for a connection.
    waits: Vec<bool>,
    spares: usize,
    /// The time at which the server closes the connection of the last response.
    last_close: u64,
}

impl World {
    fn new(server: Server, workers: usize) -> Self {
        Self::with(server, workers, 512, Arc::new(Semaphore::new(SERVERS_PER_ADDRESS)))
    }

    fn with(server: Server, workers: usize, size: usize, address_places: Arc<Semaphore>) -> Self {
        let start = Instant::now();
        let shared = Arc::new(Mutex::new(Spares::new(SharedTimes::default(), workers, address_places, start)));
        let limits = PoolLimits { size, idle_timeout: Duration::from_millis(MINUTE_MS) };
        let worker = |_| Worker { pool: ServerPool::new(limits, shared.clone(), start), others: 0 };
        Self {
            start,
            now: 0,
            server,
            generation: 0,
            workers: (0..workers).map(worker).collect(),
            shared,
            is_listed: true,
            harmed: 0,
            tags: KeepaliveTags::default(),
            room: SweepRoom { spares: Some(128), is_scarce: false },
            events: BinaryHeap::new(),
            lost: Vec::new(),
            waits: Vec::new(),
            spares: 0,
            last_close: 0,
        }
    }

    fn instant(&self, at: u64) -> Instant {
        self.start + Duration::from_millis(at)
    }

    /// Whether the node still sees a connection as open.
    fn sight(&self) -> impl Fn(&mut Connection) -> bool + use<> {
        let (now, one_way, generation) = (self.now, self.server.round_trip / 2, self.generation);
        move |connection| now < connection.closes_at + one_way && connection.generation == generation
    }

    fn request(&mut self, number: usize) {
        let (now, is_open) = (self.instant(self.now), self.sight());
        let worker = &mut self.workers[number];
        worker.pool.begin_request(self.tags, worker.others + worker.pool.len());
        worker.others += 1;
        let taken = worker.pool.take(now, &is_open).or_else(|| worker.pool.take_spare(now, &is_open));
        self.waits.push(taken.is_none());
        match taken {
            None => self.open(number, false),
            Some((connection, _)) if self.now + self.server.round_trip / 2 < connection.closes_at => {
                self.send(number, connection);
            }
            Some((connection, spell)) => {
                let seen_at = self.now.max(connection.closes_at + self.server.round_trip / 2);
                self.events.push(Reverse((seen_at, number, Event::Lost(self.lost.len()))));
                self.lost.push((spell, self.now));
            }
        }
    }

    /// Gives up the spares that a worker is opening.
    fn cancel_openings(&mut self, number: usize) {
        let (before, worker) = (self.events.len(), &mut self.workers[number]);
        self.events.retain(|Reverse((_, of, event))| (*of, event) != (number, &Event::Opened { is_spare: true }));
        for _ in self.events.len()..before {
            worker.pool.spare_cancelled();
            worker.others -= 1;
        }
        assert_eq!(worker.pool.openings(), 0);
    }

    fn open(&mut self, number: usize, is_spare: bool) {
        let at = self.now + self.server.handshakes * self.server.round_trip;
        self.events.push(Reverse((at, number, Event::Opened { is_spare })));
    }

    fn send(&mut self, number: usize, connection: Connection) {
        let (delay, status) = if self.spares_now() > 0 { self.server.beside_spares } else { FAR.beside_spares };
        self.harmed += usize::from((delay, status) != FAR.beside_spares);
        let work = self.server.work + delay;
        self.last_close = self.now + work + self.server.round_trip / 2 + self.server.idle;
        let connection = Connection { closes_at: self.last_close, requests: connection.requests + 1, ..connection };
        let event = Event::Responded { connection, sent_at: self.now, status };
        self.events.push(Reverse((self.now + work + self.server.round_trip, number, event)));
    }

    fn wait(&mut self, time: u64) {
        self.run_until(self.now + time);
    }

    fn run_until(&mut self, end: u64) {
        loop {
            let now = self.instant(self.now);
            let due = |worker: &Worker| u64::try_from((worker.pool.sweep_at(now) - self.start).as_millis()).unwrap();
            // Sweeps happen at multiples of their shortest interval, and never at once.
            let sweep_at = self.workers.iter().map(due).min().unwrap().max(self.now + 1).next_multiple_of(100);
            let event_at = self.events.peek().map_or(u64::MAX, |event| event.0.0);
            if event_at.min(sweep_at) > end {
                self.now = self.now.max(end);
                return;
            }
            self.now = event_at.min(sweep_at);
            while self.events.peek().is_some_and(|event| event.0.0 <= self.now) {
                let Reverse((_, number, event)) = self.events.pop().unwrap();
                self.handle(number, event);
            }
            if self.now == sweep_at {
                (0..self.workers.len()).for_each(|number| self.sweep(number));
            }
        }
    }

    fn sweep(&mut self, number: usize) {
        let (now, is_open) = (self.instant(self.now), self.sight());
        let worker = &mut self.workers[number];
        if worker.pool.sweep_at(now) <= now {
            let spares = worker.pool.sweep(now, worker.others + worker.pool.len(), self.room, &is_open, &is_open);
            if !self.is_listed {
                for _ in 0..spares {
                    worker.pool.stop_spares(now);
                    worker.pool.spare_cancelled();
                }
                return;
            }
            (worker.others, self.spares) = (worker.others + spares, self.spares + spares);
            (0..spares).for_each(|_| self.open(number, true));
        }
    }

    fn handle(&mut self, number: usize, event: Event) {
        let (now, server) = (self.instant(self.now), self.server);
        let lost = |at: usize| (self.lost[at].0, self.instant(self.lost[at].1));
        let lost = if let Event::Lost(at) = event { Some(lost(at)) } else { None };
        let worker = &mut self.workers[number];
        worker.others -= 1;
        match event {
            Event::Opened { is_spare } => {
                let round_trip = Duration::from_millis(server.round_trip);
                let time = ConnectTime { round_trip, whole: round_trip * u32::try_from(server.handshakes).unwrap() };
                // The server's timer starts when it accepts the connection, before the handshake of TLS.
                let accepted_at =
                    (self.now + server.round_trip * 3 / 2).saturating_sub(server.round_trip * server.handshakes);
                let closes_at = accepted_at + server.idle_at_first;
                let connection = Connection { closes_at, requests: 0, generation: self.generation };
                if is_spare {
                    return worker.pool.spare_opened(Some((connection, time)), now);
                }
                worker.pool.connected(time, now);
                worker.others += 1;
                self.send(number, connection);
            }
            Event::Responded { connection, sent_at, status } => {
                worker.pool.answered(AnswerSummary::of(self.start + Duration::from_millis(sent_at), Some(status), now));
                let was_reused = connection.requests > 1;
                if !was_reused {
                    let announced = server.announces.then(|| Duration::from_secs(server.idle / 1_000));
                    let (is_kept, is_blocked_by_silence) = (server.idle > 0, server.is_blocked_by_silence);
                    worker.pool.first_response(FirstResponse { is_kept, announced, is_blocked_by_silence }, now);
                }
                if server.idle > 0 {
                    worker.pool.put(connection, ResponseTimes { began: now, ended: now }, was_reused);
                }
            }
            Event::Lost(_) => {
                lost.into_iter().for_each(|(spell, sent_at)| worker.pool.lost_request(spell, sent_at, now))
            }
        }
    }

    /// Sends `count` requests, `interval` apart, to the first worker.
    fn repeat(&mut self, count: usize, interval: u64) {
        for _ in 0..count {
            self.request(0);
            self.wait(interval);
        }
    }

    /// Sends `count` requests at once to random workers.
    fn burst(&mut self, count: u64, dice: &mut Dice) {
        for _ in 0..count {
            self.request(dice.below(self.workers.len() as u64) as usize);
        }
    }

    /// Returns the number of the node's spares, with those that are being opened.
    fn spares_now(&self) -> usize {
        self.shared.locked().count()
    }

    fn connections(&self) -> usize {
        self.workers.iter().map(|worker| worker.others + worker.pool.len() + worker.pool.own_spares()).sum()
    }

    /// Returns the number of requests that waited for a connection, and starts to count anew.
    fn take_waits(&mut self) -> usize {
        self.waits.drain(..).filter(|has_waited| *has_waited).count()
    }
}

/// Random times and servers.
struct Dice(Random);

impl Dice {
    fn below(&mut self, end: u64) -> u64 {
        self.0.between(0, end - 1)
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        self.0.pick(values)
    }

    fn server(&mut self) -> Server {
        let longest = self.pick(&[3_000, 10_000, 61_000]);
        let idle = 300 + self.below(longest);
        Server {
            round_trip: 2 * self.pick(&[0, 1, 10, 50, 100, 150]) + 2 * self.below(25),
            handshakes: 1 + self.below(3),
            idle,
            idle_at_first: self.pick(&[idle.max(2_000), 3_000, 5_000, 10_000, MINUTE_MS, 100 * MINUTE_MS]),
            announces: idle >= 1_000 && self.below(2) == 0,
            ..FAR
        }
    }
}

#[test]
fn no_request_meets_a_close_once_the_idle_time_of_a_random_server_is_known() {
    let mut aimed_without_knowledge_and_lost = 0;
    let mut seeds = Seeds::search(0..50);
    for seed in &mut seeds {
        let mut dice = Dice(Random(seed));
        let (server, warms) = (dice.server(), dice.below(2) == 0);
        let mut world = World::new(server, 2);
        world.room.spares = warms.then_some(128);
        let aim = |world: &mut World, worker, dice: &mut Dice| {
            world.request(worker);
            world.wait((server.handshakes + 1) * server.round_trip);
            // From the earliest time at which a request is too late, to the time at which the node sees the close.
            world.run_until(world.last_close - server.round_trip / 2 + dice.below(server.round_trip.max(1)));
        };
        // Only the first worker sees closes, some of them by losing a request.
        for _ in 0..if server.announces { 0 } else { 3 } {
            aim(&mut world, 0, &mut dice);
            if dice.below(2) == 0 {
                world.request(0);
            }
            world.wait(server.idle + 3_000);
        }
        aimed_without_knowledge_and_lost += std::mem::take(&mut world.lost).len();
        for _ in 0..20 {
            let worker = dice.pick(&[0, 1]);
            aim(&mut world, worker, &mut dice);
            world.request(worker);
            let pause = dice.below(2 * server.idle.min(server.idle_at_first));
            world.wait(pause);
        }
        assert_eq!(world.lost.len(), 0, "seed {seed}: {server:?}, warm connections: {warms}");
    }
    if seeds.is_representative() {
        assert!(aimed_without_knowledge_and_lost > 5, "the aim hits: {aimed_without_knowledge_and_lost}");
    }
}

#[test]
fn spares_stay_bounded_and_end_under_random_events() {
    for seed in Seeds::search(0..20) {
        let mut dice = Dice(Random(seed));
        let mut world = World::new(dice.server(), dice.pick(&[1, 2, 4]));
        let tag = dice.pick(&[None, None, Some(4), Some(32)]);
        for _ in 0..60 {
            match dice.below(13) {
                0 => (world.generation, world.server) = (world.generation + 1, dice.server()),
                1 => world.room.spares = dice.pick(&[None, Some(2), Some(128)]),
                2 => world.tags.spares_max = dice.pick(&[None, Some(0), tag]),
                3 => world.burst(dice.below(100), &mut dice),
                4..8 => world.burst(1, &mut dice),
                8 => world.cancel_openings(0),
                _ => world.wait(dice.pick(&[10, 300, 3_000, 20_000])),
            }
            // Those in use, their successors, and one that shows how long spares last.
            assert!(world.spares_now() <= 2 * usize::from(tag.unwrap_or(1)) + 1, "seed {seed}");
        }
        world.wait(5 * MINUTE_MS);
        let spares = world.spares;
        world.wait(5 * MINUTE_MS);
        assert_eq!((world.connections(), world.spares), (0, spares), "seed {seed}");
    }
}

#[test]
fn requests_to_a_far_server_find_a_connection() {
    for (announces, at_once, idle_at_first) in
        [(false, 1, 2_000), (true, 1, 2_000), (false, 6, MINUTE_MS), (true, 6, 2_000)]
    {
        let mut world = World::new(Server { announces, idle_at_first, ..FAR }, 1);
        world.tags.spares_max = (at_once > 1).then_some(at_once);
        for round in 0..200 {
            (0..at_once).for_each(|_| world.request(0));
            world.wait(3_000 + round * 7);
            let waits = world.take_waits();
            assert!(round < 2 || waits == 0, "round {round} of {:?}", world.server);
        }
        assert!(world.lost.is_empty());
    }
}

#[test]
fn spares_last_as_long_as_the_server_allows() {
    let mut world = World::new(Server { idle: 75_000, idle_at_first: MINUTE_MS, ..FAR }, 1);
    world.repeat(10, 2 * MINUTE_MS);
    let (before, _) = (world.spares, world.take_waits());
    world.repeat(10, 2 * MINUTE_MS);
    assert_eq!(world.take_waits(), 0);
    assert!(world.spares - before <= 20, "{} in 20 minutes", world.spares - before);
}

#[test]
fn some_servers_get_no_spare() {
    let near = Server { round_trip: 10, ..FAR };
    let synchronous = Server { idle: 0, ..FAR };
    let closes_without_saying_so = Server { idle: 1, ..FAR };
    let threaded = Server { is_blocked_by_silence: true, ..FAR };
    for server in [near, synchronous, closes_without_saying_so, threaded] {
        let mut world = World::new(server, 1);
        world.repeat(20, 3_000);
        assert_eq!((world.spares, world.take_waits()), (0, 20), "{server:?}");
        world.tags.spares_max = Some(32);
        world.repeat(5, 3_000);
        assert_eq!(world.spares > 0, server.is_blocked_by_silence, "with the tag: {server:?}");
    }
}

#[test]
fn spares_end_at_once_when_they_could_harm() {
    let changes: [fn(&mut World); 3] = [
        |world| world.room.spares = None,
        |world| {
            world.tags.spares_max = Some(0);
            world.request(0);
        },
        |world| (world.generation, world.server.idle) = (1, 0),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut world = World::new(FAR, 1);
        world.repeat(5, 3_000);
        let before = world.spares;
        assert!(world.spares_now() > 0);
        change(&mut world);
        world.wait(600);
        assert_eq!(world.spares_now(), 0, "change {number}");
        world.repeat(5, 3_000);
        assert_eq!(world.spares, before, "change {number}");
    }
}

#[test]
fn a_restart_of_the_server_is_not_taken_for_its_idle_time() {
    for restart_after in [150, 400, 900, 5_000] {
        let mut world = World::new(Server { idle: 75_000, idle_at_first: 75_000, ..FAR }, 1);
        (0..2).for_each(|_| world.request(0));
        world.wait(600);
        (0..3).for_each(|_| world.request(0));
        world.wait(200 + restart_after);
        world.generation += 1;
        world.repeat(3, 20_000);
        let (before, _) = (world.spares, world.take_waits());
        world.repeat(10, 20_000);
        assert_eq!(world.take_waits(), 0, "{restart_after}");
        assert!(world.spares - before <= 12, "{restart_after}: {} spares", world.spares - before);
    }
}

#[test]
fn a_tag_states_the_idle_time_until_it_is_removed() {
    let mut world = World::new(Server { round_trip: 10, idle: 30_000, ..FAR }, 1);
    world.tags.server_idle_time = Some(Duration::from_secs(2));
    world.repeat(3, 1_900);
    assert_eq!(world.take_waits(), 3);
    world.tags.server_idle_time = None;
    world.repeat(3, 1_900);
    assert_eq!(world.take_waits(), 0);
}

#[test]
fn a_lone_request_finds_a_connection_at_any_worker() {
    for seed in 0..40 {
        let mut dice = Dice(Random(seed));
        let idle = dice.pick(&[2_000, 5_000, 75_000]);
        let idle_at_first = dice.pick(&[idle, MINUTE_MS]);
        let server = Server { idle, idle_at_first, announces: true, work: dice.pick(&[0, 700]), ..FAR };
        let mut world = World::new(server, dice.pick(&[2, 3, 16]));
        world.burst(2, &mut dice);
        world.take_waits();
        for round in 0..20 {
            world.wait(2_500 + dice.below(8_000));
            world.burst(1, &mut dice);
            assert_eq!(world.take_waits(), 0, "seed {seed}, round {round}: {server:?}");
        }
    }
}

#[test]
fn spares_that_delay_or_fail_requests_pause_ever_longer_and_return_when_they_are_harmless() {
    for seed in 0..12 {
        let mut dice = Dice(Random(seed));
        let beside_spares = dice.pick(&[(0, 503), (500, 200), (4_000, 200)]);
        let mut world = World::new(Server { beside_spares, announces: true, ..FAR }, 2);
        world.tags.spares_max = dice.pick(&[None, Some(8)]);
        let mut run_20_minutes = |world: &mut World| {
            for _ in 0..200 {
                world.burst(2, &mut dice);
                world.wait(6_000);
            }
        };
        run_20_minutes(&mut world);
        // One burst before each of the four pauses.
        assert!((1..=8).contains(&world.harmed), "seed {seed}: {} of 400", world.harmed);
        assert_eq!(world.spares_now(), 0, "seed {seed}");

        world.server.beside_spares = FAR.beside_spares;
        run_20_minutes(&mut world);
        assert!(world.spares_now() > 0, "seed {seed}");
    }
}

#[test]
fn a_service_with_some_slow_requests_keeps_its_spares() {
    let mut world = World::new(FAR, 2);
    for round in 0..30 {
        world.server.work = 0;
        world.repeat(9, 3_000);
        world.server.work = 2_000;
        world.repeat(1, 3_000);
        assert!(world.take_waits() == 0 || round < 5, "round {round}");
    }
}

#[test]
fn an_address_that_dns_drops_loses_the_spares_of_all_workers_until_it_gets_requests_again() {
    for seed in 0..20 {
        let mut dice = Dice(Random(seed));
        let mut world = World::new(Server { announces: true, idle_at_first: dice.pick(&[2_000, MINUTE_MS]), ..FAR }, 3);
        world.tags.spares_max = dice.pick(&[None, Some(8)]);
        for _ in 0..2 {
            world.burst(6, &mut dice);
            world.wait(3_000 + dice.below(5_000));
            assert!(world.spares_now() > 0, "seed {seed}");

            world.is_listed = false;
            world.wait(3_000);
            world.is_listed = true;
            world.wait(1_000);
            assert_eq!(world.spares_now(), 0, "seed {seed}");
        }
    }
}

#[test]
fn only_few_names_at_one_address_get_spares_without_a_tag() {
    let places = Arc::new(Semaphore::new(SERVERS_PER_ADDRESS));
    let mut worlds = [None, None, None, Some(1)].map(|tag| {
        let mut world = World::with(FAR, 1, 512, places.clone());
        world.tags.spares_max = tag;
        world.repeat(4, 3_000);
        world
    });
    assert_eq!(worlds.each_ref().map(|world| world.spares > 0), [true, true, false, true]);

    worlds[0].wait(5 * MINUTE_MS);
    worlds[2].repeat(2, 3_000);
    assert!(worlds[2].spares > 0);
}

#[test]
fn reuse_returns_within_seconds_of_a_reload_however_full_the_pool_is() {
    for seed in 0..100 {
        let mut dice = Dice(Random(seed));
        let server = Server { idle: 75_000, idle_at_first: MINUTE_MS, ..FAR };
        let mut world = World::with(server, 1, dice.pick(&[1, 2, 20, 60, 512]), Arc::new(Semaphore::new(1)));
        world.room.is_scarce = dice.below(4) == 0;
        let interval = dice.pick(&[5, 10, 20]);
        let run = |world: &mut World, time: u64| world.repeat((time / interval) as usize, interval);
        run(&mut world, 2_000);
        world.burst(20, &mut dice);
        run(&mut world, 200 + dice.below(800));
        world.generation += 1;
        run(&mut world, 4_000);

        world.take_waits();
        run(&mut world, 1_000);
        assert_eq!(world.take_waits(), 0, "seed {seed}");
    }
}
