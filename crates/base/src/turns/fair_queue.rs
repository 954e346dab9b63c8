//! The steps that wait for the CPU time of a worker or of a background thread, in one queue per client.
//!
//! The client that has used least CPU time goes first, as in self-clocked fair queueing. So one that needs little hardly
//! waits, and the heaviest is slowed. Only a request that has waited for `PATIENCE` is refused: a client with a pool of
//! connections bounds its own queue, and a refusal would only bring its next request.
//!
//! *New* clients, which have used no CPU time yet, are equal. They are served in the order of their arrival until one has
//! waited for `STANDING_WAIT`. Then the queue *stands*, and the newest goes first: the oldest is the closest to its own
//! timeout, so under lasting overload every turn would go to a request that is abandoned before its response.
//!
//! A *long* step, such as parsing megabytes, cannot be interrupted, and a request needs several rounds. So after a long
//! step, the clients that have such steps *rest*: they get no turn for some rounds. Meanwhile, the other requests advance
//! until they have to wait for the network.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use foldhash::HashMap;

/// The CPU time that a round gives in turns, and that a client may be ahead of the others before its steps wait. A shared
/// CPU of Fly.io gives 5 ms at a time, which must suffice for all rounds of a request.
const ROUND_CPU: Duration = Duration::from_micros(400);
/// The assumed CPU time of a step of a new client.
const FIRST_STEP_CPU: Duration = Duration::from_micros(100);
/// The CPU time from which a step is long.
const LONG_STEP_CPU: Duration = Duration::from_millis(10);
/// Number of rounds in which clients with long steps get no turn. On an otherwise idle worker, they pass in microseconds.
const REST_ROUNDS: u32 = 16;
/// Number of turns after a long step in which its client is expected to have another.
const LONG_TURNS: usize = 64;
/// The most that one round adds to the age of requests, so that a pause of the process makes none overdue.
const AGING_MAX: Duration = Duration::from_millis(100);
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The wait of a new client from which the queue stands; well below the usual timeouts of clients.
const STANDING_WAIT: Duration = Duration::from_millis(500);
/// One of this many turns of a client begins a request in any case, so that its long responses do not lock it out.
const BEGINNING_PERIOD: u64 = 8;
/// Maximum number of waiting steps at which a request still joins them. It includes those whose clients have left.
const WAITING_MAX: usize = 16_384;

/// What a request does in its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnVerdict {
    Serve,
    Refuse,
}

/// The waiting steps of all clients. `T` wakes a step.
pub struct FairQueue<T> {
    /// The clients that wait, or that are ahead of `level`.
    clients: HashMap<Ipv6Addr, ClientQueue<T>>,
    /// The `ClientQueue::used` up to which turns were given. A client that was idle begins here, so it saves up nothing.
    level: Duration,
    waiting: usize,
    /// Number of clients and requests that have been added.
    added: u64,
    /// Whether a new client had waited for `STANDING_WAIT` at the latest round.
    stands: bool,
    /// Sum of the rounds, each up to `AGING_MAX`.
    clock: Duration,
    /// Number of further rounds in which clients with long steps get no turn.
    resting_rounds: u32,
    /// Whether the latest first step of a new client was long, so that the next one may be long too.
    begins_long: bool,
}

/// Each step is listed with the time of its arrival, the oldest first.
struct ClientQueue<T> {
    /// First steps of requests.
    beginning: VecDeque<(Duration, T)>,
    /// Later steps. They go first, because their requests occupy memory and services.
    continuing: VecDeque<(Duration, T)>,
    /// Measured CPU time, on the scale of `FairQueue::level`.
    used: Duration,
    /// Moving average of the CPU time of a step.
    step_cpu: Duration,
    turns: u64,
    /// Number of further turns that may be long.
    long_turns: usize,
    /// Whether no CPU time has been charged since the client was added.
    is_new: bool,
    /// Orders clients that have used the same time. It is that of the latest request while the client is new.
    number: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            clients: HashMap::default(),
            level: Duration::ZERO,
            waiting: 0,
            added: 0,
            stands: false,
            clock: Duration::ZERO,
            resting_rounds: 0,
            begins_long: false,
        }
    }
}

impl<T> FairQueue<T> {
    pub fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    /// Adds a new request. If the queue is full, returns one that cannot wait: the client's oldest, which is refused, or the
    /// client's only one, which is served.
    pub fn push_beginning(&mut self, address: IpAddr, request: T) -> Option<(T, TurnVerdict)> {
        let now = self.clock;
        let is_full = self.waiting >= WAITING_MAX;
        self.added += 1;
        let number = self.added;

        let client = self.client(address);
        // Otherwise a client that retries would keep the place of the request that it has abandoned.
        if client.is_new {
            client.number = number;
        }
        let beginning = &mut client.beginning;
        beginning.push_back((now, request));
        if is_full {
            let verdict = if beginning.len() == 1 { TurnVerdict::Serve } else { TurnVerdict::Refuse };
            return beginning.pop_front().map(|(_, oldest)| (oldest, verdict));
        }
        self.waiting += 1;
        None
    }

    /// Whether a request in progress has to wait for its next step: its client has used more CPU time than the others, has
    /// long steps, or has steps waiting already.
    pub fn is_ahead(&self, address: IpAddr) -> bool {
        let client = self.clients.get(&client_of(address));
        client.is_some_and(|it| it.used > self.level + ROUND_CPU || it.long_turns > 0 || !it.continuing.is_empty())
    }

    /// Adds a later step of a request, which is never refused.
    pub fn push_continuing(&mut self, address: IpAddr, step: T) {
        let now = self.clock;
        self.client(address).continuing.push_back((now, step));
        self.waiting += 1;
    }

    /// As `push_continuing`, for a step that is likely to be long.
    pub fn push_long(&mut self, address: IpAddr, step: T) {
        self.push_continuing(address, step);
        self.client(address).expect_long_steps();
    }

    /// Records the CPU time that a step has taken.
    pub fn charge(&mut self, address: IpAddr, cpu: Duration) {
        if cpu >= LONG_STEP_CPU {
            let client = self.client(address);
            let was_expected = client.long_turns > 0;
            client.expect_long_steps();
            // An unexpected one ends the rest. Otherwise new clients could prolong it, and no request would complete.
            self.resting_rounds = if was_expected { REST_ROUNDS } else { 0 };
        }

        let level = self.level;
        let stands = self.stands;
        let client = self.client(address);
        let was_new = std::mem::replace(&mut client.is_new, false);
        client.used += cpu;
        client.step_cpu = (client.step_cpu * 3 + cpu) / 4;

        // New clients never run out while the queue stands. If the level did not follow their real cost, the later steps
        // of their requests would wait behind the first steps of all others.
        if stands && was_new {
            self.level = level.max(client.used);
        }
        if was_new {
            self.begins_long = cpu >= LONG_STEP_CPU;
        }
    }

    /// Gives the turns of one round, and returns the longest wait so far. `last_round`: the time since the previous call.
    /// `other_cpu`: the CPU time in it that no step has taken. `give` returns false if the step no longer waits.
    pub fn give_turns(
        &mut self,
        last_round: Duration,
        other_cpu: Duration,
        mut give: impl FnMut(T, TurnVerdict) -> bool,
    ) -> Duration {
        self.begin_round(last_round);

        let now = self.clock;
        let mut longest_wait = Duration::ZERO;
        for client in self.clients.values_mut() {
            let Some(oldest) = client.oldest() else { continue };
            longest_wait = longest_wait.max(now - oldest);
            while let Some((_, overdue)) = client.beginning.pop_front_if(|(since, _)| now - *since > PATIENCE) {
                self.waiting -= 1;
                give(overdue, TurnVerdict::Refuse);
            }
        }

        // Requests keep some CPU time during a flood of connections. With a larger part, rounds would grow without end,
        // because each turn causes other work, such as reading the next request.
        self.serve(ROUND_CPU.max(other_cpu / 8), self.resting_rounds > 0, |step| give(step, TurnVerdict::Serve));
        self.resting_rounds = self.resting_rounds.saturating_sub(1);
        longest_wait
    }

    /// Gives a single turn, and returns whether a step has taken it. Refuses nothing: the caller bounds the waits.
    pub(crate) fn give_one_turn(&mut self, last_round: Duration, mut give: impl FnMut(T) -> bool) -> bool {
        self.begin_round(last_round);

        let mut is_taken = false;
        self.serve(Duration::ZERO, false, |step| {
            is_taken = give(step);
            is_taken
        });
        is_taken
    }

    /// Removes a client's requests that were abandoned (`has_left`) before their first turn.
    pub(crate) fn withdraw(&mut self, address: IpAddr, has_left: impl Fn(&T) -> bool) {
        let Some(client) = self.clients.get_mut(&client_of(address)) else { return };
        let before = client.beginning.len();
        client.beginning.retain(|(_, request)| !has_left(request));
        self.waiting -= before - client.beginning.len();
    }

    fn begin_round(&mut self, last_round: Duration) {
        self.clock += last_round.min(AGING_MAX);
        let is_contended = !self.is_empty();
        self.clients.retain(|_, client| client.oldest().is_some() || (is_contended && client.used > self.level));

        let new_clients = self.clients.values().filter(|client| client.is_new);
        self.stands = new_clients.filter_map(ClientQueue::oldest).any(|since| self.clock - since > STANDING_WAIT);
    }

    /// Gives turns until their expected CPU time reaches `cpu`, and at least one if a step waits whose client does not rest.
    fn serve(&mut self, mut cpu: Duration, is_rest: bool, mut give: impl FnMut(T) -> bool) {
        let wants_turn = |client: &ClientQueue<T>| client.oldest().is_some() && !(is_rest && client.long_turns > 0);
        let mut order = Vec::new();
        for (key, client) in self.clients.iter_mut().filter(|(_, client)| wants_turn(client)) {
            if self.stands && client.is_new {
                // Without the assumed step, so that known clients with shorter steps cannot stay before all new ones.
                client.used = self.level;
                order.push(Reverse((client.used, u64::MAX - client.number, *key)));
            } else {
                order.push(Reverse((client.used + client.step_cpu, client.number, *key)));
            }
        }

        let mut order = BinaryHeap::from(order);
        while let Some(Reverse((mut end, number, key))) = order.pop() {
            let Some(client) = self.clients.get_mut(&key) else { continue };
            let Some(step) = client.next_step() else { continue };
            self.waiting -= 1;
            if give(step) {
                self.level = self.level.max(end);
                if client.step_cpu >= cpu || client.long_turns > 0 || (client.is_new && self.begins_long) {
                    return;
                }
                cpu -= client.step_cpu;
                end += client.step_cpu;
            }
            order.push(Reverse((end, number, key)));
        }
    }

    fn client(&mut self, address: IpAddr) -> &mut ClientQueue<T> {
        self.clients.entry(client_of(address)).or_insert_with(|| {
            self.added += 1;
            ClientQueue {
                beginning: VecDeque::new(),
                continuing: VecDeque::new(),
                used: self.level,
                step_cpu: FIRST_STEP_CPU,
                turns: 0,
                long_turns: 0,
                is_new: true,
                number: self.added,
            }
        })
    }
}

impl<T> ClientQueue<T> {
    /// Returns the arrival of the step that has waited longest.
    fn oldest(&self) -> Option<Duration> {
        self.beginning.front().into_iter().chain(self.continuing.front()).map(|(since, _)| *since).min()
    }

    fn expect_long_steps(&mut self) {
        self.long_turns = self.continuing.len() + LONG_TURNS;
    }

    fn next_step(&mut self) -> Option<T> {
        self.turns += 1;
        self.long_turns = self.long_turns.saturating_sub(1);
        let (first, second) = match self.turns.is_multiple_of(BEGINNING_PERIOD) {
            true => (&mut self.beginning, &mut self.continuing),
            false => (&mut self.continuing, &mut self.beginning),
        };
        first.pop_front().or_else(|| second.pop_front()).map(|(_, step)| step)
    }
}

/// Returns the address that identifies a client. With IPv6, one subscriber has a whole /64 network.
pub fn client_of(address: IpAddr) -> Ipv6Addr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)),
        IpAddr::V4(address) => address.to_ipv6_mapped(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_take_turns_and_an_ipv6_network_is_one_client() {
        let mut queue = FairQueue::default();
        let addresses = ["2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", "::ffff:192.0.2.1", "::ffff:192.0.2.2"];
        for (number, address) in addresses.into_iter().enumerate() {
            assert_eq!(queue.push_beginning(address.parse().unwrap(), number), None);
        }

        let mut served = Vec::new();
        for _ in 0..3 {
            queue.give_turns(Duration::ZERO, Duration::ZERO, |number, _| {
                served.push(number);
                true
            });
        }
        assert_eq!(served, [0, 2, 3, 4, 1]);
        assert!(queue.is_empty() && queue.clients.is_empty());
    }

    #[test]
    fn the_newest_client_goes_first_only_while_the_queue_stands() {
        for (wait, expected) in [(STANDING_WAIT, [0, 1, 2]), (STANDING_WAIT + AGING_MAX, [2, 1, 0])] {
            let mut queue = FairQueue::default();
            for number in 0..3 {
                queue.push_beginning([192, 0, 2, number].into(), number);
            }
            queue.clock += wait;

            let mut served = Vec::new();
            queue.give_turns(Duration::ZERO, Duration::ZERO, |number, _| {
                served.push(number);
                true
            });
            assert_eq!(served, expected);
        }
    }

    #[test]
    fn a_full_queue_refuses_only_requests_of_clients_that_are_in_it() {
        let mut queue = FairQueue::default();
        let heavy = IpAddr::from([192, 0, 2, 1]);
        assert!((0..WAITING_MAX).all(|number| queue.push_beginning(heavy, number).is_none()));
        assert_eq!(queue.push_beginning(heavy, WAITING_MAX), Some((0, TurnVerdict::Refuse)));
        assert_eq!(queue.push_beginning([192, 0, 2, 2].into(), 7), Some((7, TurnVerdict::Serve)));
        assert_eq!(queue.waiting, WAITING_MAX);
    }
}
