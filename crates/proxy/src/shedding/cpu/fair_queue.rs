//! The requests that wait for the CPU time of a worker, in one queue per client.
//!
//! Clients get equal CPU time by deficit round robin, so one that sends little hardly waits. During an overload, a client
//! spends its time first on the refusal of its overdue requests. So it loses only what it sends beyond its share. It is
//! slowed, too: a connection that waits for a refusal sends nothing new.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use foldhash::HashMap;

use crate::shedding::cpu::overload::OverloadWatch;

/// The longest round of a worker that does not lag. A request on a new connection needs about seven rounds.
pub(super) const ROUND_MAX: Duration = Duration::from_millis(50);
/// The most that one round adds to the age of requests, so that a pause of the process makes none overdue.
const AGING_MAX: Duration = Duration::from_millis(100);
/// The wait after which a request is overdue during an overload.
const PATIENCE: Duration = Duration::from_millis(250);
/// One of this many turns of a client serves a request in any case, so that refusals never take all CPU time.
const SERVING_PERIOD: u64 = 9;
/// Estimated CPU time of a served request, in refusals. That is the unit of a round's budget.
const SERVING_COST: usize = 4;
const BUDGET_MIN: usize = 8 * SERVING_COST;
const BUDGET_MAX: usize = 1024 * SERVING_COST;
/// Maximum number of waiting requests, including those whose clients have left.
const WAITING_MAX: usize = 16_384;

/// What a request does in its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnVerdict {
    Serve,
    Refuse,
}

pub(super) struct FairQueue<T> {
    /// The clients that have waiting requests.
    clients: HashMap<IpAddr, ClientQueue<T>>,
    /// The keys of `clients`, in the order of their next turns.
    order: VecDeque<IpAddr>,
    waiting: usize,
    /// Number of requests that have been added.
    added: u64,
    /// The work of one round. It adapts so that rounds last about `ROUND_MAX`.
    budget: usize,
    /// Sum of the rounds, each up to `AGING_MAX`.
    clock: Duration,
    watch: OverloadWatch,
}

struct ClientQueue<T> {
    /// Each request with the time of its arrival, the oldest first.
    requests: VecDeque<(Duration, T)>,
    /// Counts the client's turns. Its start varies, so that `SERVING_PERIOD` also holds for clients with one request each.
    turns: u64,
    /// The cost of its turns. At `SERVING_COST`, the next client follows.
    spent: usize,
}

impl TurnVerdict {
    fn cost(self) -> usize {
        match self {
            Self::Serve => SERVING_COST,
            Self::Refuse => 1,
        }
    }
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self {
            clients: HashMap::default(),
            order: VecDeque::new(),
            waiting: 0,
            added: 0,
            budget: BUDGET_MIN,
            clock: Duration::ZERO,
            watch: OverloadWatch::default(),
        }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    /// Returns the largest number of turns in the next round.
    pub(super) fn turns_max(&self) -> usize {
        self.budget
    }

    /// Adds a request. If the queue is full, returns one that cannot wait: the client's oldest, which is refused, or the
    /// client's only one, which is served.
    pub(super) fn push(&mut self, address: IpAddr, request: T) -> Option<(T, TurnVerdict)> {
        let key = client_of(address);
        if self.waiting >= WAITING_MAX {
            let Some(client) = self.clients.get_mut(&key) else { return Some((request, TurnVerdict::Serve)) };
            client.requests.push_back((self.clock, request));
            self.watch.counts.arrived += 1;
            return client.requests.pop_front().map(|(_, oldest)| (oldest, TurnVerdict::Refuse));
        }

        let client = self.clients.entry(key).or_insert_with(|| {
            self.order.push_back(key);
            ClientQueue { requests: VecDeque::new(), turns: self.added, spent: 0 }
        });
        client.requests.push_back((self.clock, request));
        self.waiting += 1;
        self.added += 1;
        self.watch.counts.arrived += 1;
        None
    }

    /// Gives the turns of one round. `last_round`: the time since the previous call.
    pub(super) fn give_turns(&mut self, last_round: Duration, mut give: impl FnMut(T, TurnVerdict)) {
        self.clock += last_round.min(AGING_MAX);
        let arrivals = self.clients.values().filter_map(|client| Some(client.requests.front()?.0));
        self.watch.advance(self.clock, || arrivals.min().map_or(Duration::ZERO, |oldest| self.clock - oldest));

        if last_round > ROUND_MAX {
            self.budget = (self.budget / 2).max(BUDGET_MIN);
        } else if self.waiting * SERVING_COST > self.budget {
            self.budget = (self.budget + self.budget / 4).min(BUDGET_MAX);
        }

        let mut spent = 0;
        while spent < self.budget
            && let Some((request, verdict)) = self.next_turn()
        {
            match verdict {
                TurnVerdict::Serve => self.watch.counts.served += 1,
                TurnVerdict::Refuse => self.watch.counts.refused += 1,
            }
            spent += verdict.cost();
            give(request, verdict);
        }
    }

    fn next_turn(&mut self) -> Option<(T, TurnVerdict)> {
        let key = self.order.pop_front()?;
        let client = self.clients.get_mut(&key)?;
        client.turns += 1;

        let is_overdue = self.watch.is_overloaded() && self.clock - client.requests.front()?.0 > PATIENCE;
        let ((_, request), verdict) = if !is_overdue {
            (client.requests.pop_front()?, TurnVerdict::Serve)
        } else if client.turns.is_multiple_of(SERVING_PERIOD) {
            // The newest request is the most likely to be still awaited.
            (client.requests.pop_back()?, TurnVerdict::Serve)
        } else {
            (client.requests.pop_front()?, TurnVerdict::Refuse)
        };

        self.waiting -= 1;
        client.spent += verdict.cost();
        if client.requests.is_empty() {
            self.clients.remove(&key);
        } else if client.spent < SERVING_COST {
            self.order.push_front(key);
        } else {
            client.spent -= SERVING_COST;
            self.order.push_back(key);
        }
        Some((request, verdict))
    }
}

/// Returns the address that identifies a client. With IPv6, one subscriber has a whole /64 network.
fn client_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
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
            assert_eq!(queue.push(address.parse().unwrap(), number), None);
        }

        let mut served = Vec::new();
        queue.give_turns(Duration::ZERO, |number, _| served.push(number));
        assert_eq!(served, [0, 2, 3, 4, 1]);
        assert!(queue.is_empty() && queue.clients.is_empty());
    }

    #[test]
    fn a_full_queue_refuses_only_requests_of_clients_that_are_in_it() {
        let mut queue = FairQueue::default();
        let heavy = IpAddr::from([192, 0, 2, 1]);
        assert!((0..WAITING_MAX).all(|number| queue.push(heavy, number).is_none()));
        assert_eq!(queue.push(heavy, WAITING_MAX), Some((0, TurnVerdict::Refuse)));
        assert_eq!(queue.push([192, 0, 2, 2].into(), 7), Some((7, TurnVerdict::Serve)));
        assert_eq!(queue.waiting, WAITING_MAX);
    }
}
