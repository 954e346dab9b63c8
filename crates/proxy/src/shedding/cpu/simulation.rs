//! Runs the queue on a simulated worker with the CPU quota of a shared CPU of Fly.io. Times are in microseconds.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

use proptest::prelude::*;

use crate::shedding::cpu::fair_queue::{FairQueue, TurnVerdict};

const SECOND: u64 = 1_000_000;
const PERIOD: u64 = 80_000;
const QUOTA: u64 = 5_000;
/// CPU time for reading a request, and for each verdict.
const READING: u64 = 15;
const SERVING: u64 = 235;
const REFUSING: u64 = 35;
/// Requests per second that the worker can serve.
const CAPACITY: u64 = SECOND * QUOTA / PERIOD / (READING + SERVING);
const RUN: Range<u64> = 0..20 * SECOND;
/// Time by which an overload has been recognised.
const SETTLED: u64 = 8 * SECOND;

#[derive(Default)]
struct Client {
    /// The times at which the client wants to send its remaining requests, the last first.
    planned: Vec<u64>,
    free_connections: usize,
    /// Each answered request: when it was sent, how long it took, and its verdict.
    answers: Vec<(u64, u64, TurnVerdict)>,
}

struct World {
    random: u64,
    now: u64,
    /// The current period, and the CPU time that was used in it.
    period: u64,
    used: u64,
    /// A time in which the process is stopped.
    pause: Range<u64>,
    clients: Vec<Client>,
}

impl Client {
    fn refused(&self) -> usize {
        self.answers.iter().filter(|(_, _, verdict)| *verdict == TurnVerdict::Refuse).count()
    }

    /// Returns the number and the longest duration of the requests that were sent from `start` on and got this verdict.
    fn got(&self, verdict: TurnVerdict, start: u64) -> (u64, u64) {
        let answers = self.answers.iter().filter(|answer| answer.0 >= start && answer.2 == verdict);
        answers.fold((0, 0), |(count, longest), answer| (count + 1, longest.max(answer.1)))
    }
}

impl World {
    fn new(seed: u64) -> Self {
        Self { random: seed, now: 0, period: 0, used: 0, pause: 0..0, clients: Vec::new() }
    }

    /// Adds a client that sends `rate` requests per second, at random times within each span.
    fn add(&mut self, rate: u64, connections: usize, spans: impl IntoIterator<Item = Range<u64>>) {
        let mut planned = Vec::new();
        for Range { start, end } in spans {
            for _ in 0..rate * (end - start) / SECOND {
                self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                planned.push(start + (self.random >> 33) % (end - start));
            }
        }
        planned.sort_unstable_by(|one, other| other.cmp(one));
        self.clients.push(Client { planned, free_connections: connections, answers: Vec::new() });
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

    fn run(mut self) -> Vec<Client> {
        let mut queue = FairQueue::default();
        let mut round_start = 0;
        while self.now < RUN.end {
            let mut turns = Vec::new();
            let sent_by = self.now;
            for number in 0..self.clients.len() {
                while self.clients[number].free_connections > 0
                    && let Some(planned) = self.clients[number].planned.pop_if(|planned| *planned <= sent_by)
                {
                    self.clients[number].free_connections -= 1;
                    self.work(READING);
                    let address = Ipv4Addr::from_bits(number as u32).into();
                    turns.extend(queue.push(address, (number, planned.max(round_start))));
                }
            }

            let round = Duration::from_micros(self.now - round_start);
            round_start = self.now;
            queue.give_turns(round, |request, verdict| turns.push((request, verdict)));
            if turns.is_empty() {
                self.now += 1_000;
            }
            for ((number, sent), verdict) in turns {
                self.work(if verdict == TurnVerdict::Serve { SERVING } else { REFUSING });
                let client = &mut self.clients[number];
                client.free_connections += 1;
                client.answers.push((sent, self.now - sent, verdict));
            }
        }
        self.clients
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_heavy_client_bears_its_own_excess(seed: u64, factor in 2..=10_u64, connections in 500..2_000_usize) {
        let mut world = World::new(seed);
        world.add(factor * CAPACITY, connections, [RUN]);
        world.add(CAPACITY / 5, usize::MAX, [RUN]);
        let clients = world.run();

        let (served, longest) = clients[1].got(TurnVerdict::Serve, 0);
        prop_assert!(clients[1].refused() == 0 && longest < SECOND / 2, "the bystander waited {} µs", longest);
        prop_assert!(served >= CAPACITY / 5 * 19);
        prop_assert!(clients[0].refused() > 0 && clients[0].got(TurnVerdict::Serve, SETTLED).0 > CAPACITY);
    }

    #[test]
    fn equal_clients_are_shed_evenly_and_answered_quickly(seed: u64, count in 2..20_u64) {
        let mut world = World::new(seed);
        for _ in 0..count {
            world.add(2 * CAPACITY / count, usize::MAX, [RUN]);
        }

        let share = CAPACITY * (RUN.end - SETTLED) / SECOND / count;
        for client in world.run() {
            let (served, longest) = client.got(TurnVerdict::Serve, SETTLED);
            prop_assert!((share / 2..share).contains(&served), "{} of a share of {}", served, share);
            prop_assert!(longest.max(client.got(TurnVerdict::Refuse, SETTLED).1) < SECOND);
        }
    }

    #[test]
    fn refusals_end_with_the_overload(seed: u64) {
        let mut world = World::new(seed);
        world.add(3 * CAPACITY, usize::MAX, std::iter::once(0..SETTLED));
        world.add(10 * CAPACITY, usize::MAX, std::iter::once(12 * SECOND..12 * SECOND + SECOND / 5));
        let clients = world.run();
        prop_assert!(clients[0].refused() > 0 && clients[1].refused() == 0);
    }

    #[test]
    fn bursts_within_the_capacity_shed_nothing(seed: u64, period in SECOND / 10..5 * SECOND, parts in 1..50_u64) {
        let mut world = World::new(seed);
        let bursts = RUN.step_by(period as usize).map(|start| start..start + period / parts);
        world.add(CAPACITY * 7 / 10 * parts, usize::MAX, bursts);
        prop_assert_eq!(world.run()[0].refused(), 0);
    }

    #[test]
    fn a_pause_sheds_nothing(seed: u64, pause in 0..10 * SECOND) {
        let mut world = World { pause: SECOND..SECOND + pause, ..World::new(seed) };
        world.add(CAPACITY * 7 / 10, usize::MAX, [RUN]);
        prop_assert_eq!(world.run()[0].refused(), 0);
    }

    #[test]
    fn a_few_connections_that_keep_the_worker_busy_lose_nothing(seed: u64, connections in 1..=64_usize) {
        let mut world = World::new(seed);
        world.add(10 * CAPACITY, connections, [RUN]);
        let clients = world.run();
        prop_assert_eq!(clients[0].refused(), 0);
        prop_assert!(clients[0].got(TurnVerdict::Serve, 0).0 > CAPACITY * 19);
    }
}
