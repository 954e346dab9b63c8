//! A simulated network between nodes on one machine: a UDP relay with delay, loss and cuts for each pair of nodes.
//!
//! Node I listens on its own address and advertises another one, which belongs to a socket of the relay. A packet from
//! node I to the relay's socket for node J is sent on to node J from the relay's socket for node I. So each node sees
//! each peer at one address, and all replies pass the relay as well.
//!
//! The relay uses threads and blocking sockets, so its delays do not depend on the async runtime under test. Each link
//! has its own random generator, so packets of one link do not change which packets of another are lost.
//!
//! Network namespaces are not used, because they need privileges and cannot be changed between two packets.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tidegate_base::random::Random;

/// Maximum number of packets in flight. Further packets are dropped, as by a router with a full queue.
const IN_FLIGHT_MAX: usize = 100_000;
/// Maximum number of packets recorded per link for [`Relay::replay`].
const RECORDED_MAX: usize = 2000;
const PACKET_LEN_MAX: usize = 65_536;
/// Interval at which the relay's threads check whether they must stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Properties of the path from one node to another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    /// Delay in one direction.
    pub delay: Duration,
    /// Maximum random addition to the delay, uniformly distributed. With jitter, packets can arrive out of order.
    pub jitter: Duration,
    /// Share of packets that are lost, from 0 to 1.
    pub loss: f64,
    /// Share of packets that arrive twice, from 0 to 1.
    pub duplicate: f64,
    /// Maximum length of a UDP payload in bytes. Longer packets are dropped silently.
    pub len_max: usize,
    /// Whether all packets are dropped.
    pub cut: bool,
}

impl Default for Link {
    fn default() -> Self {
        let (delay, jitter) = (Duration::ZERO, Duration::ZERO);
        Self { delay, jitter, loss: 0.0, duplicate: 0.0, len_max: PACKET_LEN_MAX, cut: false }
    }
}

impl Link {
    /// Returns a link with a delay of `ms` in one direction and no other faults.
    pub fn delayed(ms: u64) -> Self {
        Self { delay: Duration::from_millis(ms), ..Self::default() }
    }
}

/// A running relay. It stops when it is dropped.
pub struct Relay {
    shared: Arc<RelayState>,
    threads: Vec<JoinHandle<()>>,
}

struct RelayState {
    /// Addresses on which the nodes listen.
    nodes: Vec<SocketAddr>,
    /// The relay's socket for each node.
    sockets: Vec<UdpSocket>,
    links: Mutex<Vec<LinkState>>,
    in_flight: Mutex<BinaryHeap<Reverse<Packet>>>,
    /// Wakes the delivery thread when a packet was added that is due before all others.
    wake: Condvar,
    stop: AtomicBool,
    /// Sequence number of the next packet.
    order: AtomicU64,
    /// Number of packets from addresses that belong to no node.
    from_unknown: AtomicU64,
}

/// A link with its random generator, recorded packets and counters.
struct LinkState {
    link: Link,
    random: Random,
    recording: bool,
    recorded: VecDeque<Vec<u8>>,
    forwarded: u64,
    forwarded_bytes: u64,
    dropped: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    due: Instant,
    /// Sequence number. Packets due at the same time are sent in order of arrival.
    order: u64,
    from: usize,
    to: usize,
    bytes: Vec<u8>,
}

impl Relay {
    /// Starts a relay for nodes that listen on the given addresses. All links are without faults at first.
    pub fn new(nodes: &[SocketAddr], seed: u64) -> Self {
        let sockets: Vec<_> = nodes.iter().map(open_relay_socket).collect();
        let link_state = |number: usize| LinkState::new(seed ^ (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let shared = Arc::new(RelayState {
            nodes: nodes.to_vec(),
            sockets,
            links: Mutex::new((0..nodes.len() * nodes.len()).map(link_state).collect()),
            in_flight: Mutex::default(),
            wake: Condvar::new(),
            stop: AtomicBool::new(false),
            order: AtomicU64::new(0),
            from_unknown: AtomicU64::new(0),
        });
        let mut threads = vec![spawn_thread({
            let shared = shared.clone();
            move || shared.deliver()
        })];
        for to in 0..nodes.len() {
            let shared = shared.clone();
            threads.push(spawn_thread(move || shared.receive(to)));
        }
        Self { shared, threads }
    }

    /// Returns the address on which peers reach a node: its `cluster_advertise` setting.
    pub fn address(&self, node: usize) -> SocketAddr {
        self.shared.sockets[node].local_addr().unwrap()
    }

    /// Sets the link from one node to another. The other direction does not change.
    pub fn set(&self, from: usize, to: usize, link: Link) {
        self.link_state(from, to, |link_state| link_state.link = link);
    }

    /// Sets all links.
    pub fn set_all(&self, link: Link) {
        self.shared.links().iter_mut().for_each(|link_state| link_state.link = link);
    }

    /// Drops all packets between two nodes from now on.
    pub fn cut(&self, a: usize, b: usize) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    /// Drops all packets from one node to another. The other direction does not change.
    pub fn cut_one_way(&self, from: usize, to: usize) {
        self.link_state(from, to, |link_state| link_state.link.cut = true);
    }

    /// Drops all packets between nodes of different groups. Nodes in no group keep all their links.
    pub fn partition(&self, groups: &[&[usize]]) {
        for (at, group) in groups.iter().enumerate() {
            for (a, b) in group.iter().flat_map(|a| groups[at + 1..].concat().into_iter().map(move |b| (*a, b))) {
                self.cut(a, b);
            }
        }
    }

    /// Ends all cuts. Delays and losses do not change.
    pub fn heal(&self) {
        self.shared.links().iter_mut().for_each(|link_state| link_state.link.cut = false);
    }

    /// Starts recording packets from one node to another, up to `RECORDED_MAX`.
    pub fn record(&self, from: usize, to: usize) {
        self.link_state(from, to, |link_state| link_state.recording = true);
    }

    /// Sends all recorded packets again. Returns their number.
    pub fn replay(&self, from: usize, to: usize) -> usize {
        let recorded = self.link_state(from, to, |link_state| link_state.recorded.clone());
        for bytes in &recorded {
            let _ = self.shared.sockets[from].send_to(bytes, self.shared.nodes[to]);
        }
        recorded.len()
    }

    /// Returns the number of packets from one node to another that were forwarded.
    pub fn forwarded(&self, from: usize, to: usize) -> u64 {
        self.link_state(from, to, |link_state| link_state.forwarded)
    }

    /// Returns the number of packets that were forwarded on all links, and their UDP payload in bytes.
    pub fn forwarded_in_total(&self) -> (u64, u64) {
        let links = self.shared.links();
        links.iter().fold((0, 0), |(packets, bytes), link| (packets + link.forwarded, bytes + link.forwarded_bytes))
    }

    /// Returns the number of packets from one node to another that were dropped.
    pub fn dropped(&self, from: usize, to: usize) -> u64 {
        self.link_state(from, to, |link_state| link_state.dropped)
    }

    /// Returns the number of packets from addresses that belong to no node.
    pub fn unknown_senders(&self) -> u64 {
        self.shared.from_unknown.load(Ordering::Relaxed)
    }

    fn link_state<T>(&self, from: usize, to: usize, change: impl FnOnce(&mut LinkState) -> T) -> T {
        change(&mut self.shared.links()[from * self.shared.nodes.len() + to])
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.shared.wake.notify_all();
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl RelayState {
    fn links(&self) -> MutexGuard<'_, Vec<LinkState>> {
        self.links.lock().unwrap()
    }

    /// Receives packets for one node and schedules their delivery.
    fn receive(&self, to: usize) {
        let mut buffer = vec![0; PACKET_LEN_MAX];
        while !self.stop.load(Ordering::Relaxed) {
            // An error is a read timeout or an ICMP error because a node is not running.
            let Ok((len, source)) = self.sockets[to].recv_from(&mut buffer) else { continue };
            match self.nodes.iter().position(|node| *node == source) {
                Some(from) => self.schedule(from, to, &buffer[..len]),
                None => {
                    self.from_unknown.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    fn schedule(&self, from: usize, to: usize, bytes: &[u8]) {
        let now = Instant::now();
        let times = self.links()[from * self.nodes.len() + to].next_deliveries(bytes);
        for delay in times.into_iter().flatten() {
            let mut in_flight = self.in_flight.lock().unwrap();
            if in_flight.len() < IN_FLIGHT_MAX {
                let (due, order) = (now + delay, self.order.fetch_add(1, Ordering::Relaxed));
                let is_next = in_flight.peek().is_none_or(|Reverse(next)| due < next.due);
                in_flight.push(Reverse(Packet { due, order, from, to, bytes: bytes.to_vec() }));
                if is_next {
                    self.wake.notify_one();
                }
            }
        }
    }

    /// Sends each packet when it is due.
    fn deliver(&self) {
        let mut in_flight = self.in_flight.lock().unwrap();
        while !self.stop.load(Ordering::Relaxed) {
            let wait = in_flight.peek().map(|Reverse(next)| next.due.saturating_duration_since(Instant::now()));
            match wait {
                Some(Duration::ZERO) => {
                    if let Some(Reverse(packet)) = in_flight.pop() {
                        drop(in_flight);
                        let _ = self.sockets[packet.from].send_to(&packet.bytes, self.nodes[packet.to]);
                        in_flight = self.in_flight.lock().unwrap();
                    }
                }
                wait => in_flight = self.wake.wait_timeout(in_flight, wait.unwrap_or(POLL_INTERVAL)).unwrap().0,
            }
        }
    }
}

impl LinkState {
    fn new(seed: u64) -> Self {
        Self {
            link: Link::default(),
            random: Random(seed),
            recording: false,
            recorded: VecDeque::new(),
            forwarded: 0,
            forwarded_bytes: 0,
            dropped: 0,
        }
    }

    /// Returns the delays with which a packet is delivered: none if it is dropped, two if it is duplicated.
    fn next_deliveries(&mut self, bytes: &[u8]) -> [Option<Duration>; 2] {
        let link = self.link;
        let lost = self.random.chance(link.loss);
        let twice = self.random.chance(link.duplicate);
        if lost || link.cut || bytes.len() > link.len_max {
            self.dropped += 1;
            return [None, None];
        }
        if self.recording {
            self.recorded.push_back(bytes.to_vec());
            self.recorded.truncate(RECORDED_MAX);
        }
        self.forwarded += 1;
        self.forwarded_bytes += bytes.len() as u64;
        let first = link.delay + link.jitter.mul_f64(self.random.unit());
        let second = link.delay + link.jitter.mul_f64(self.random.unit());
        [Some(first), twice.then_some(second)]
    }
}

/// Opens the relay's socket for a node: on 127.0.2.I for the node on 127.0.1.I.
fn open_relay_socket(node: &SocketAddr) -> UdpSocket {
    let IpAddr::V4(ip) = node.ip() else { panic!("nodes of the relay listen on IPv4") };
    let [a, b, c, d] = ip.octets();
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
    let _ = socket.set_recv_buffer_size(4 << 20);
    let _ = socket.set_send_buffer_size(4 << 20);
    socket.bind(&SocketAddr::from(([a, b, c + 1, d], 0)).into()).unwrap();
    socket.set_read_timeout(Some(POLL_INTERVAL)).unwrap();
    socket.into()
}

fn spawn_thread(work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    std::thread::Builder::new().name("relay".into()).spawn(work).unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two sockets and a relay between them.
    fn connected_sockets() -> (UdpSocket, UdpSocket, Relay) {
        let open = |ip: [u8; 4]| UdpSocket::bind(SocketAddr::from((ip, 0))).unwrap();
        let (a, b) = (open([127, 0, 1, 1]), open([127, 0, 1, 2]));
        for socket in [&a, &b] {
            socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        }
        let relay = Relay::new(&[a.local_addr().unwrap(), b.local_addr().unwrap()], 1);
        (a, b, relay)
    }

    fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
        let mut buffer = [0; 2000];
        let (len, source) = socket.recv_from(&mut buffer).unwrap();
        (buffer[..len].to_vec(), source)
    }

    #[test]
    fn packets_arrive_from_the_relay_address_of_their_sender() {
        let (a, b, relay) = connected_sockets();
        a.send_to(b"question", relay.address(1)).unwrap();
        let (bytes, source) = receive(&b);
        assert_eq!((bytes.as_slice(), source), (&b"question"[..], relay.address(0)));
        b.send_to(b"answer", source).unwrap();
        assert_eq!(receive(&a), (b"answer".to_vec(), relay.address(1)));
        let unknown_socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        unknown_socket.send_to(b"?", relay.address(1)).unwrap();
        a.send_to(b"after", relay.address(1)).unwrap();
        assert_eq!(receive(&b).0, b"after");
        assert_eq!(relay.unknown_senders(), 1);
    }

    #[test]
    fn each_link_delays_drops_duplicates_and_cuts_packets_in_one_direction() {
        let (a, b, relay) = connected_sockets();
        relay.set(0, 1, Link::delayed(60));
        let sent = Instant::now();
        a.send_to(b"slow", relay.address(1)).unwrap();
        assert_eq!(receive(&b).0, b"slow");
        assert!(sent.elapsed() >= Duration::from_millis(60));

        relay.set(0, 1, Link { len_max: 10, duplicate: 1.0, ..Link::default() });
        a.send_to(&[0; 11], relay.address(1)).unwrap();
        a.send_to(&[1; 10], relay.address(1)).unwrap();
        assert_eq!((receive(&b).0, receive(&b).0), (vec![1; 10], vec![1; 10]));

        relay.set_all(Link::default());
        relay.cut_one_way(0, 1);
        let dropped = relay.dropped(0, 1);
        a.send_to(b"cut", relay.address(1)).unwrap();
        b.send_to(b"not cut", relay.address(0)).unwrap();
        assert_eq!(receive(&a).0, b"not cut");
        // Each direction has its own thread, so the packet may not have been dropped yet.
        let sent = Instant::now();
        while relay.dropped(0, 1) == dropped {
            assert!(sent.elapsed() < Duration::from_secs(60), "the packet is neither dropped nor forwarded");
            std::thread::yield_now();
        }
        relay.heal();
        a.send_to(b"healed", relay.address(1)).unwrap();
        assert_eq!(receive(&b).0, b"healed");
    }

    #[test]
    fn a_partition_cuts_only_links_between_groups() {
        let sockets = [1, 2, 3, 4].map(|node| UdpSocket::bind(SocketAddr::from(([127, 0, 1, node], 0))).unwrap());
        let relay = Relay::new(&sockets.each_ref().map(|socket| socket.local_addr().unwrap()), 1);
        relay.partition(&[&[0, 1], &[2]]);
        for (from, to) in [(0, 2), (2, 0), (1, 2), (2, 1), (0, 1), (2, 3), (3, 2), (1, 0)] {
            sockets[from].send_to(b"x", relay.address(to)).unwrap();
        }
        for (node, sources) in [(1, vec![0]), (3, vec![2]), (2, vec![3]), (0, vec![1])] {
            sockets[node].set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            for source in sources {
                assert_eq!(receive(&sockets[node]).1, relay.address(source));
            }
        }
        assert_eq!((relay.forwarded(0, 2), relay.forwarded(1, 2), relay.forwarded(2, 3)), (0, 0, 1));
        assert_eq!(relay.forwarded_in_total(), (4, 4));
    }

    #[test]
    fn equal_seeds_drop_the_same_packets() {
        let lost = |seed: u64| {
            let mut link_state = LinkState::new(seed);
            link_state.link.loss = 0.3;
            (0..200).map(|_| link_state.next_deliveries(b"x")[0].is_none()).collect::<Vec<_>>()
        };
        assert_eq!(lost(7), lost(7));
        assert_ne!(lost(7), lost(8));
        let count = lost(7).into_iter().filter(|lost| *lost).count();
        assert!((30..90).contains(&count), "{count} of 200");
    }
}
