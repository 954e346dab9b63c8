//! Runs the queue on a simulated worker with the CPU quota of a shared CPU of Fly.io. Times are in microseconds.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::time::Duration;

use proptest::prelude::*;

use crate::turns::fair_queue::{FairQueue, PATIENCE, TurnVerdict};

const SECOND: u64 = 1_000_000;
const PERIOD: u64 = 80_000;
const QUOTA: u64 = 5_000;
/// CPU time for reading a request, and for refusing it.
const READING: u64 = 15;
const REFUSING: u64 = 35;
/// CPU time of the steps of a request. The service responds after the first.
const CHEAP: &[u64] = &[135, 100];
const COMPRESSED: &[u64] = &[135, 2_000, 2_000, 2_000, 2_000, 850];
const SCRIPTED: &[u64] = &[2_000, 60, 100];
const LONG_SCRIPTED: &[u64] = &[12_000, 60, 100];
const SERVICE_TIME: u64 = 20_000;
const RUN: Range<u64> = 0..40 * SECOND;

struct Client {
    steps: &'static [u64],
    /// The times at which the client wants to send its remaining requests, the last first.
    planned: Vec<u64>,
    free_connections: usize,
    /// Whether this stands for many clients, each of which sends one request.
    is_crowd: bool,
    /// The time after which the client abandons a request.
    timeout: u64,
    /// How long each answered request took, and its verdict.
    answers: Vec<(u64, TurnVerdict)>,
}

#[derive(Clone, Copy)]
struct Request {
    client: usize,
    address: IpAddr,
    sent: u64,
    step: usize,
}

#[derive(Default)]
struct World {
    random: u64,
    now: u64,
    /// The current period, and the CPU time that was used in it.
    period: u64,
    used: u64,
    /// A time in which the process is stopped.
    pause: Range<u64>,
    clients: Vec<Client>,
    queue: FairQueue<Request>,
    /// The requests that have had a step, with the time from which their next one can run.
    begun: Vec<(u64, Request)>,
}

/// Returns the requests per second that the worker can serve.
fn capacity(steps: &[u64]) -> f64 {
    (SECOND * QUOTA / PERIOD) as f64 / (READING + steps.iter().sum::<u64>()) as f64
}

impl Client {
    /// Returns the address of the request that the client with this number sends next.
    fn address(&self, number: usize) -> IpAddr {
        let member = if self.is_crowd { self.planned.len() } else { 0 };
        Ipv4Addr::from_bits((number << 24 | member) as u32).into()
    }

    fn has_abandoned(&self, request: Request, now: u64) -> bool {
        now - request.sent > self.timeout
    }

    fn durations(&self, verdict: TurnVerdict) -> impl Iterator<Item = u64> {
        self.answers.iter().filter(move |answer| answer.1 == verdict).map(|answer| answer.0)
    }

    fn refused(&self) -> usize {
        self.durations(TurnVerdict::Refuse).count()
    }

    /// Returns the part of the worker's capacity that has served this client.
    fn served_part(&self) -> f64 {
        self.durations(TurnVerdict::Serve).count() as f64 / capacity(self.steps) / (RUN.end / SECOND) as f64
    }
}

impl World {
    fn new(seed: u64) -> Self {
        Self { random: seed, ..Self::default() }
    }

    /// Adds a client that sends `load` times the capacity, at random times within each span.
    fn add(
        &mut self,
        steps: &'static [u64],
        load: f64,
        connections: usize,
        spans: impl IntoIterator<Item = Range<u64>>,
    ) {
        let mut planned = Vec::new();
        for Range { start, end } in spans {
            for _ in 0..(load * capacity(steps) * (end - start) as f64) as u64 / SECOND {
                self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                planned.push(start + (self.random >> 33) % (end - start));
            }
        }
        planned.sort_unstable_by(|one, other| other.cmp(one));
        self.clients.push(Client {
            steps,
            planned,
            free_connections: connections,
            is_crowd: false,
            timeout: u64::MAX,
            answers: Vec::new(),
        });
    }

    /// Adds requests at `load` times the capacity, each from another address.
    fn add_crowd(&mut self, steps: &'static [u64], load: f64, timeout: u64) {
        let crowd = self.clients.len();
        self.add(steps, load, usize::MAX, [RUN]);
        self.clients[crowd].is_crowd = true;
        self.clients[crowd].timeout = timeout;
    }

    fn work(&mut self, time: u64) {
        if self.used >= QUOTA {
            self.now = self.now.max((self.period + 1) * PERIOD);
        }
        if self.pause.contains(&self.now) {
            self.now = self.pause.end;
        }
        if self.now / PERIOD > self.period {
            self.period = self.now / PERIOD;
            self.used = self.used.saturating_sub(QUOTA);
        }
        self.now += time;
        self.used += time;
    }

    fn take_turn(&mut self, request: Request, verdict: TurnVerdict) {
        let steps = self.clients[request.client].steps;
        if verdict == TurnVerdict::Refuse {
            self.work(REFUSING);
        } else {
            self.work(steps[request.step]);
            self.queue.charge(request.address, Duration::from_micros(steps[request.step]));
            if request.step + 1 < steps.len() {
                let ready_at = self.now + if request.step == 0 { SERVICE_TIME } else { 0 };
                return self.begun.push((ready_at, Request { step: request.step + 1, ..request }));
            }
        }
        let client = &mut self.clients[request.client];
        client.free_connections += 1;
        if !client.has_abandoned(request, self.now) {
            client.answers.push((self.now - request.sent, verdict));
        }
    }

    fn run(mut self) -> Vec<Client> {
        let mut round_start = 0;
        while self.now < RUN.end {
            let mut turns = Vec::new();
            let mut reading = 0;
            let seen_at = self.now;
            for client in 0..self.clients.len() {
                while self.clients[client].free_connections > 0
                    && let Some(planned) = self.clients[client].planned.pop_if(|planned| *planned <= seen_at)
                {
                    self.clients[client].free_connections -= 1;
                    self.work(READING);
                    reading += READING;
                    let address = self.clients[client].address(client);
                    let request = Request { client, address, sent: planned.max(round_start), step: 0 };
                    turns.extend(self.queue.push_beginning(address, request));
                }
            }
            for (_, request) in Vec::from_iter(self.begun.extract_if(.., |(ready_at, _)| *ready_at <= seen_at)) {
                if self.queue.is_ahead(request.address) {
                    self.queue.push_continuing(request.address, request);
                } else {
                    self.take_turn(request, TurnVerdict::Serve);
                }
            }

            let round = Duration::from_micros(self.now - round_start);
            round_start = self.now;
            self.queue.give_turns(round, Duration::from_micros(reading), |request, verdict| {
                if self.clients[request.client].has_abandoned(request, self.now) {
                    return false;
                }
                turns.push((request, verdict));
                true
            });
            if turns.is_empty() {
                self.now += 1_000;
            }
            for (request, verdict) in turns {
                self.take_turn(request, verdict);
            }
        }
        self.clients
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_heavy_client_bears_its_own_excess_whatever_its_requests_cost(
        seed: u64,
        steps in prop::sample::select(&[CHEAP, COMPRESSED][..]),
        load in 2.0..10.0,
        connections in 100..4_000_usize,
    ) {
        let mut world = World::new(seed);
        world.add(steps, load, connections, [RUN]);
        world.add(CHEAP, 0.1, usize::MAX, [RUN]);
        let clients = world.run();

        let late = clients[1].durations(TurnVerdict::Serve).filter(|duration| *duration > SECOND).count();
        prop_assert!(clients[1].refused() == 0 && late * 20 < clients[1].answers.len(), "{} were late", late);
        prop_assert!(clients[1].served_part() > 0.09 && clients[0].served_part() > 0.5);
        prop_assert!(clients[0].durations(TurnVerdict::Refuse).all(|waited| waited > PATIENCE.as_micros() as u64 * 9 / 10));
    }

    #[test]
    fn a_request_of_several_rounds_waits_for_one_long_step(clients in 1..30_u32, arrival in 0..300_usize) {
        const ROUNDS: usize = 8;
        let light = IpAddr::from(Ipv4Addr::BROADCAST);
        let mut queue = FairQueue::default();
        for number in 0..30 {
            let address = Ipv4Addr::from_bits(number % clients).into();
            queue.push_long(address, address);
        }

        let mut long_steps = Vec::new();
        let mut first_turn = None;
        for round in 0..1_000 {
            if round == arrival {
                queue.push_beginning(light, light);
            }
            let mut turns = Vec::new();
            queue.give_turns(Duration::from_millis(1), Duration::ZERO, |address, _| {
                turns.push(address);
                true
            });
            for address in turns {
                if address == light {
                    first_turn = Some(round);
                } else {
                    queue.charge(address, Duration::from_millis(100));
                    long_steps.push(round);
                }
            }
        }

        let duration = arrival..first_turn.unwrap_or(1_000) + ROUNDS;
        prop_assert_eq!(long_steps.len(), 30);
        prop_assert!(long_steps.iter().filter(|round| duration.contains(round)).count() <= 1, "{:?}", long_steps);
    }

    #[test]
    fn clients_get_equal_cpu_time(seed: u64, pairs in 1..4_usize) {
        let mut world = World::new(seed);
        for steps in [CHEAP, COMPRESSED].repeat(pairs) {
            world.add(steps, 2.0, capacity(steps) as usize, [RUN]);
        }
        for client in world.run() {
            let shares = client.served_part() * 2.0 * pairs as f64;
            prop_assert!(client.refused() == 0 && (0.6..1.4).contains(&shares), "{} shares", shares);
        }
    }

    #[test]
    fn a_pool_of_connections_loses_nothing_and_gets_the_whole_capacity(seed: u64, connections in 32..2_000_usize) {
        let mut world = World::new(seed);
        world.add(CHEAP, 3.0, connections, [RUN]);
        let clients = world.run();
        prop_assert!(clients[0].refused() == 0 && clients[0].served_part() > 0.95);
    }

    #[test]
    fn a_flood_without_a_bound_is_refused_after_seconds(seed: u64) {
        let mut world = World::new(seed);
        world.add(CHEAP, 3.0, usize::MAX, [RUN]);
        let clients = world.run();
        prop_assert!(clients[0].refused() > 0 && clients[0].served_part() > 0.6);
        prop_assert!(clients[0].answers.iter().all(|(duration, _)| *duration < PATIENCE.as_micros() as u64 * 3 / 2));
    }

    #[test]
    fn a_crowd_that_abandons_its_requests_is_served_at_the_capacity(
        seed: u64,
        steps in prop::sample::select(&[CHEAP, SCRIPTED, LONG_SCRIPTED][..]),
        load in 1.5..3.0,
    ) {
        let mut world = World::new(seed);
        world.add_crowd(steps, load, 3 * SECOND);
        let served_part = world.run()[0].served_part();
        prop_assert!(served_part > 0.8, "{} of the capacity", served_part);
    }

    #[test]
    fn a_crowd_that_waits_is_answered_and_leaves_a_pool_of_connections_its_turns(seed: u64) {
        let mut world = World::new(seed);
        world.add_crowd(SCRIPTED, 2.0, u64::MAX);
        world.add(CHEAP, 1.0, 20, [RUN]);
        let sent = world.clients[0].planned.len();
        let clients = world.run();

        // The requests of the last seconds still wait.
        prop_assert!(clients[0].refused() > 0 && clients[0].answers.len() * 3 > sent * 2);
        prop_assert!(clients[0].answers.iter().all(|(duration, _)| *duration < PATIENCE.as_micros() as u64 * 3 / 2));
        prop_assert!(clients[1].refused() == 0 && clients[1].served_part() > 0.1, "{}", clients[1].served_part());
    }

    #[test]
    fn bursts_within_the_capacity_shed_nothing(seed: u64, period in SECOND / 10..10 * SECOND, parts in 1..50_u64) {
        let mut world = World::new(seed);
        let bursts = RUN.step_by(period as usize).map(|start| start..start + period / parts);
        world.add(CHEAP, 0.7 * parts as f64, usize::MAX, bursts);
        prop_assert_eq!(world.run()[0].refused(), 0);
    }

    #[test]
    fn a_pause_sheds_nothing(seed: u64, pause in 0..12 * SECOND) {
        let mut world = World { pause: SECOND..SECOND + pause, ..World::new(seed) };
        world.add(CHEAP, 0.7, usize::MAX, [RUN]);
        prop_assert_eq!(world.run()[0].refused(), 0);
    }
}
