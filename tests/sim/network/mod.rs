//! The network and the clock of the simulation: one queue of messages and timers in virtual time. A seed
//! determines how long each message takes, and whether it is lost or duplicated. Links between nodes can be cut.
//!
//! The world sends messages, sets timers, and handles the events that [`Network::next_event`] returns. The order of the
//! random draws is part of a run: the published figures and the seeds that tests name depend on it.

pub mod event_queue;
pub mod links;
pub mod regions;

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::random::Random;

use crate::network::event_queue::EventQueue;
use crate::network::links::Link;

/// Time without received packets after which an end closes its connection.
pub const IDLE_US: u64 = 8_000_000;
/// Pause between two attempts to connect.
pub const DIAL_PAUSE_US: u64 = 450_000;
/// Overhead per packet in bytes: short header with an 11-byte connection id, 16-byte tag, 6-byte stream frame.
pub const PACKET_OVERHEAD: u64 = 33;
/// Maximum length of a packet's content in bytes.
pub const PACKET_LEN: u64 = 1_200;
/// Length in bytes of the acknowledgement that the receiver of a frame sends.
const ACK_LEN: u64 = 40;
/// Maximum random delay by processing and queues.
const JITTER_US: u64 = 1_000;

/// A network with messages of type `M` and timers of type `T`. Nodes are indices.
pub struct Network<M, T> {
    /// The virtual time.
    pub now_us: u64,
    pub random: Random,
    pub delays: Delays,
    pub faults: Faults,
    /// Bytes per second that each slow node can receive; `None` for others.
    pub receive_rates: Vec<Option<u64>>,
    /// UDP payload sent by each node, in bytes.
    pub bytes: Vec<u64>,
    /// Encoded length of all frames sent to each node, in bytes.
    pub received: Vec<u64>,
    /// By sender and receiver.
    links: Vec<Vec<Link>>,
    /// Frames on streams that wait until a cut ends, by (sender, receiver).
    held: BTreeMap<(usize, usize), Vec<M>>,
    queue: EventQueue<Event<M, T>>,
}

#[derive(Debug, PartialEq)]
pub enum Event<M, T> {
    Arrival { from: usize, to: usize, message: M },
    Timer(T),
}

/// Round-trip times between nodes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Delays {
    /// Nodes are assigned to the regions in turn.
    Regions,
    /// Up to five nodes on different continents, with round trips of 90 to 250 ms.
    Distant,
    /// Like `Regions`, with this many nodes in each region, 2 ms apart.
    Grouped { nodes: usize },
    /// All round trips are equal.
    Fixed { rtt_us: u64 },
    /// The mean round trip. Each packet is delayed by a random time up to this.
    Random { rtt_ms: u64 },
}

#[derive(Debug, Default)]
pub struct Faults {
    /// Fraction of packets that are lost.
    pub loss: f64,
    /// Fraction of unordered messages that arrive twice.
    pub duplication: f64,
    /// Maximum random delay of unordered messages, so that they overtake each other.
    pub reordering_us: u64,
    /// Pairs (sender, receiver) between which all packets are dropped.
    pub cuts: BTreeSet<(usize, usize)>,
}

impl<M: Clone, T> Network<M, T> {
    /// Creates a network of `count` nodes without faults, at time 0.
    pub fn new(count: usize, delays: Delays, seed: u64) -> Self {
        Self {
            now_us: 0,
            random: Random(seed),
            delays,
            faults: Faults::default(),
            receive_rates: vec![None; count],
            bytes: vec![0; count],
            received: vec![0; count],
            links: vec![vec![Link::default(); count]; count],
            held: BTreeMap::new(),
            queue: EventQueue::default(),
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.now_us / 1_000
    }

    /// Moves the clock to the next event and returns it. Without an event until `until_us`, moves the clock there. The
    /// clock never runs backwards.
    pub fn next_event(&mut self, until_us: u64) -> Option<Event<M, T>> {
        let (at_us, event) = self.queue.pop(until_us).unzip();
        self.now_us = self.now_us.max(at_us.unwrap_or(until_us));
        event
    }

    /// Schedules an event, whatever the faults. Events of the same time keep their order.
    pub fn schedule(&mut self, at_us: u64, event: Event<M, T>) {
        self.queue.push(at_us.max(self.now_us), event);
    }

    /// Sets a timer.
    pub fn after(&mut self, delay_us: u64, timer: T) {
        self.schedule(self.now_us.saturating_add(delay_us), Event::Timer(timer));
    }

    /// Lets a message arrive after exactly `delay_us`.
    pub fn deliver_after(&mut self, delay_us: u64, from: usize, to: usize, message: M) {
        self.schedule(self.now_us + delay_us, Event::Arrival { from, to, message });
    }

    /// Sends a message that is retransmitted until it arrives. The receiver checks for a cut on arrival.
    pub fn send_reliably(&mut self, from: usize, to: usize, message: M) {
        let delay_us = self.reliable_delay_us(from, to);
        self.deliver_after(delay_us, from, to, message);
    }

    /// Like [`Network::send_reliably`], but the message may be delayed further, and may arrive twice.
    pub fn send_unordered(&mut self, from: usize, to: usize, message: M) {
        let delay_us = self.reliable_delay_us(from, to) + self.reordering_delay_us();
        if self.random.chance(self.faults.duplication) {
            let again_us = delay_us + self.random.between(0, 500_000);
            self.deliver_after(again_us, from, to, message.clone());
        }
        self.deliver_after(delay_us, from, to, message);
    }

    /// Draws the travel time of a message whose lost packets are retransmitted.
    pub fn reliable_delay_us(&mut self, from: usize, to: usize) -> u64 {
        self.packet_delay_us(from, to) + self.retransmissions_us(self.rtt_us(from, to))
    }

    pub fn rtt_us(&self, a: usize, b: usize) -> u64 {
        match self.delays {
            Delays::Regions => regions::rtt_us(a, b),
            Delays::Grouped { .. } => regions::rtt_us(self.region(a), self.region(b)),
            Delays::Distant => regions::DISTANT_RTT_MS[a][b] * 1_000,
            Delays::Fixed { rtt_us } => rtt_us,
            Delays::Random { rtt_ms } => rtt_ms * 1_000,
        }
    }

    /// Returns the number of a node's region.
    pub fn region(&self, node: usize) -> usize {
        if let Delays::Grouped { nodes } = self.delays { node / nodes } else { node }
    }

    /// Whether packets from `from` to `to` are dropped.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        !self.faults.cuts.is_empty() && self.faults.cuts.contains(&(from, to))
    }

    /// Whether packets between two nodes are dropped in either direction.
    pub fn is_separated(&self, a: usize, b: usize) -> bool {
        self.is_cut(a, b) || self.is_cut(b, a)
    }

    /// Counts the packets of a frame with `len` bytes, and their acknowledgement.
    pub fn count_frame(&mut self, from: usize, to: usize, len: u64) {
        self.bytes[from] += len + PACKET_OVERHEAD * len.div_ceil(PACKET_LEN);
        self.received[to] += len;
        self.bytes[to] += ACK_LEN;
    }

    fn packet_delay_us(&mut self, from: usize, to: usize) -> u64 {
        match self.delays {
            Delays::Random { rtt_ms } => self.random.between(0, rtt_ms * 1_000),
            Delays::Regions | Delays::Distant | Delays::Grouped { .. } | Delays::Fixed { .. } => {
                self.rtt_us(from, to) / 2 + self.random.between(0, JITTER_US)
            }
        }
    }

    /// Draws the time that lost packets add, `each_us` for each.
    fn retransmissions_us(&mut self, each_us: u64) -> u64 {
        let mut delay_us = 0;
        while self.random.chance(self.faults.loss) {
            delay_us += each_us;
        }
        delay_us
    }

    fn reordering_delay_us(&mut self) -> u64 {
        if self.faults.reordering_us > 0 { self.random.between(0, self.faults.reordering_us) } else { 0 }
    }
}

/// Returns the cuts of a partition: all pairs (sender, receiver) of nodes on different sides.
pub fn cuts_between(sides: &[&[usize]]) -> Vec<(usize, usize)> {
    let mut cuts = Vec::new();
    for (number, side) in sides.iter().enumerate() {
        for other in &sides[number + 1..] {
            cuts.extend(side.iter().flat_map(|a| other.iter().flat_map(move |b| [(*a, *b), (*b, *a)])));
        }
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::links::Transport;

    type Numbers = Network<u64, &'static str>;

    const RTT_US: u64 = 100_000;

    fn network(seed: u64, faults: Faults) -> Numbers {
        let mut network = Network::new(2, Delays::Fixed { rtt_us: RTT_US }, seed);
        network.faults = faults;
        network
    }

    fn lossy() -> Faults {
        Faults { loss: 0.3, duplication: 0.3, reordering_us: 50_000, ..Faults::default() }
    }

    /// Sends the numbers below 200 from node 0 to node 1, and returns them in the order of their arrival.
    fn arrivals(network: &mut Numbers, send: fn(&mut Numbers, u64)) -> Vec<u64> {
        (0..200).for_each(|number| send(network, number));
        drain(network)
    }

    fn drain(network: &mut Numbers) -> Vec<u64> {
        let (sent_us, mut numbers) = (network.now_us, Vec::new());
        while let Some(Event::Arrival { from: 0, to: 1, message }) = network.next_event(sent_us + 60_000_000) {
            assert!(network.now_us >= sent_us + RTT_US / 2);
            numbers.push(message);
        }
        numbers
    }

    const RELIABLY: fn(&mut Numbers, u64) = |network, number| network.send_reliably(0, 1, number);
    const UNORDERED: fn(&mut Numbers, u64) = |network, number| network.send_unordered(0, 1, number);
    const STREAM: fn(&mut Numbers, u64) = |network, number| _ = network.send(0, 1, number, 100, Transport::Stream);
    const DATAGRAM: fn(&mut Numbers, u64) = |network, number| _ = network.send(0, 1, number, 100, Transport::Datagram);

    #[test]
    fn the_clock_follows_the_events_and_never_runs_backwards() {
        let mut network = network(1, Faults::default());
        network.after(u64::MAX, "never");
        network.after(700, "late");
        network.deliver_after(200, 1, 0, 7);
        assert_eq!(network.next_event(500), Some(Event::Arrival { from: 1, to: 0, message: 7 }));
        assert_eq!(network.now_us, 200);
        assert_eq!((network.next_event(500), network.now_us), (None, 500));
        network.now_us = 900;
        assert_eq!((network.next_event(900), network.now_us), (Some(Event::Timer("late")), 900));
    }

    #[test]
    fn each_way_of_sending_has_its_own_faults_and_a_seed_repeats_them() {
        // Whether messages are lost, duplicated and reordered.
        for (send, expected) in [
            (STREAM, (false, false, false)),
            (RELIABLY, (false, false, true)),
            (UNORDERED, (false, true, true)),
            (DATAGRAM, (true, true, true)),
        ] {
            let numbers = arrivals(&mut network(1, lossy()), send);
            let distinct = BTreeSet::from_iter(&numbers).len();
            assert_eq!((distinct < 200, distinct < numbers.len(), !numbers.is_sorted()), expected);
            assert_eq!(numbers, arrivals(&mut network(1, lossy()), send));
            assert_eq!(numbers == arrivals(&mut network(2, lossy()), send), !expected.2);
        }
    }

    #[test]
    fn a_cut_drops_packets_in_one_direction_and_holds_a_stream_back() {
        let mut network = network(1, Faults { cuts: [(0, 1)].into(), ..lossy() });
        assert!(!network.is_cut(1, 0) && network.is_separated(1, 0));
        for send in [DATAGRAM, STREAM] {
            assert!(arrivals(&mut network, send).is_empty());
        }
        assert!(!network.send(0, 1, 200, 100, Transport::Stream), "the stream is full");
        network.faults.cuts.clear();
        network.resume(0);
        assert_eq!(drain(&mut network), [0, 1]);
    }

    #[test]
    fn a_slow_node_receives_at_its_rate_and_further_frames_are_refused() {
        let mut network = network(1, Faults::default());
        network.receive_rates[1] = Some(1_000);
        assert_eq!(arrivals(&mut network, STREAM), [0, 1, 2, 3, 4, 5]);
        assert_eq!((network.bytes, network.received), (vec![6 * 133, 6 * 40], vec![0, 600]));
    }

    #[test]
    fn a_partition_cuts_both_directions_between_its_sides() {
        assert_eq!(cuts_between(&[&[0, 1], &[3]]), [(0, 3), (3, 0), (1, 3), (3, 1)]);
    }
}
