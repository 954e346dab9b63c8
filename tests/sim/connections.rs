//! Connections between the simulated nodes, which behave like QUIC on a lossy network.
//!
//! A handshake takes one round trip. Frames on a stream arrive in order; each call and each frame with spans has its own
//! stream. An end that receives nothing for 8 s closes the connection. A process that does not have a connection,
//! because it has restarted, answers its packets with a reset.

use std::collections::BTreeMap;
use std::rc::Rc;

use tidegate_cluster::core::members::MemberEvent;
use tidegate_cluster::core::replica::ReplicaInput;
use tidegate_cluster::core::routes::RouteTable;
use tidegate_proto::frame::{Frame, VERSION};

use crate::network::links::Transport;
use crate::network::{DIAL_PAUSE_US, IDLE_US, PACKET_LEN};
use crate::world::{Notice, Packet, World};

/// Time limit for a handshake, unless three round trips take longer. Further handshakes may start in parallel after
/// [`DIAL_PAUSE_US`].
const HANDSHAKE_MAX_US: u64 = 1_500_000;
/// Times at which the first packet of a handshake is sent and retransmitted.
const SYN_TIMES_US: [u64; 3] = [0, 300_000, 900_000];

/// All connections that are open, or whose packets may still arrive.
#[derive(Default)]
pub struct Connections {
    /// The ends by number of the connection and index of their node.
    ends: BTreeMap<(u64, usize), End>,
    /// Number of the latest connection.
    latest: u64,
    /// For each dialling node and dialled address: time from which the node may start another handshake.
    dialling: BTreeMap<(usize, String), u64>,
}

/// One end of a connection.
#[derive(Default)]
pub struct End {
    pub incarnation: u64,
    pub open: bool,
    last_received_us: u64,
    /// By number of the call; `None` is the control stream.
    streams: BTreeMap<Option<u64>, Stream>,
}

/// Numbers of items that were sent and delivered, and the items that arrived too early.
#[derive(Default)]
struct Stream {
    sent: u64,
    delivered: u64,
    held: BTreeMap<u64, Rc<StreamItem>>,
}

#[derive(Clone)]
pub enum StreamItem {
    Frame(Frame),
    /// The stream is finished, or reset with a code.
    End(Option<u32>),
}

/// The key of a stream, and a position in it.
pub type Position = (Option<u64>, u64);

impl Connections {
    /// Returns the ends of a connection at `me` and at `peer`.
    pub fn ends(&self, connection: u64, me: usize, peer: usize) -> Option<(&End, &End)> {
        self.ends.get(&(connection, me)).zip(self.ends.get(&(connection, peer)))
    }

    /// Removes the connections that are closed at both ends and have long been idle.
    pub fn remove_closed(&mut self, now_us: u64) {
        let used = self.ends.iter().filter(|(_, end)| end.open || now_us - end.last_received_us < 2 * IDLE_US);
        let used: Vec<u64> = used.map(|((connection, _), _)| *connection).collect();
        self.ends.retain(|(connection, _), _| used.binary_search(connection).is_ok());
    }

    fn next_position(&mut self, connection: u64, sender: usize, key: Option<u64>) -> Position {
        let stream = self.ends.get_mut(&(connection, sender)).unwrap().streams.entry(key).or_default();
        stream.sent += 1;
        (key, stream.sent - 1)
    }
}

impl World {
    /// Returns the number of a node's connection to a peer, and the index of the peer.
    pub fn link(&self, index: usize, peer: &str) -> Option<(u64, usize)> {
        self.nodes[index].process.as_ref()?.links.get(peer).copied()
    }

    /// Returns all connections of a node in the same form, ordered by the names of the peers.
    pub fn links(&self, index: usize) -> Vec<(u64, usize)> {
        self.nodes[index].process.iter().flat_map(|process| process.links.values().copied()).collect()
    }

    pub fn index_of(&self, name: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.name == name)
    }

    /// Returns the routes of a node to the peers without a direct link.
    pub fn routes(&self, index: usize) -> RouteTable {
        self.nodes[index].process.as_ref().map(|process| process.members.routes()).unwrap_or_default()
    }

    /// Whether a call would arrive and be answered now: each link on its way works, and no node there is paused.
    pub fn is_way_open(&self, from: usize, to: usize) -> bool {
        let mut at = from;
        for _ in &self.nodes {
            let hop = self.routes(at).first_hop(&self.nodes[to].name);
            let Some((connection, next)) = self.link(at, &hop.neighbour) else { return false };
            let is_mutual = self.link(next, &self.nodes[at].name) == Some((connection, at));
            if !is_mutual
                || self.network.is_separated(at, next)
                || self.nodes[next].stopped_until_us > self.network.now_us
            {
                return false;
            }
            if next == to {
                return true;
            }
            at = next;
        }
        false
    }

    pub fn dial(&mut self, from: usize, address: String) {
        let Some(to) = self.nodes.iter().position(|node| node.address == address) else { return };
        let (key, now_us) = ((from, address), self.network.now_us);
        if to == from || self.connections.dialling.get(&key).is_some_and(|until_us| *until_us > now_us) {
            return;
        }
        self.connections.dialling.insert(key, now_us + DIAL_PAUSE_US);
        let until_us = now_us + self.handshake_max_us(from, to);
        let syn = Packet::Syn { incarnation: self.nodes[from].incarnation, until_us };
        self.count_bytes(from, PACKET_LEN);
        for again_us in SYN_TIMES_US {
            let delay_us = again_us + self.network.reliable_delay_us(from, to);
            self.network.deliver_after(delay_us, from, to, syn.clone());
        }
    }

    pub fn on_syn(&mut self, from: usize, to: usize, incarnation: u64, until_us: u64) {
        let known = self.link(to, &self.nodes[from].name);
        let linked = known.is_some_and(|(known, _)| self.connections.ends[&(known, from)].incarnation == incarnation);
        let are_running = self.nodes[to].process.is_some() && self.is_running(from, incarnation);
        if !are_running || self.network.is_separated(from, to) || linked {
            return;
        }
        let (delay_us, now_us) = (self.network.reliable_delay_us(to, from), self.network.now_us);
        self.count_bytes(to, PACKET_LEN);
        if now_us + delay_us > until_us {
            return;
        }
        self.connections.latest += 1;
        for node in [from, to] {
            let end = End { incarnation: self.nodes[node].incarnation, last_received_us: now_us, ..End::default() };
            self.connections.ends.insert((self.connections.latest, node), end);
        }
        self.network.deliver_after(delay_us, to, from, Packet::SynAck(self.connections.latest));
    }

    /// Opens a connection at one end. An end that already has a connection to the same process keeps the existing one.
    pub fn establish(&mut self, connection: u64, me: usize, peer: usize, has_dialled: bool) {
        let Some((own, other)) = self.connections.ends(connection, me, peer) else { return };
        if !self.is_running(me, own.incarnation) {
            return;
        }
        let mut hello = self.nodes[peer].hello();
        hello.incarnation = other.incarnation;
        let name = hello.node_id.clone();
        if let Some((old, _)) = self.link(me, &name) {
            let other = &self.connections.ends[&(old, peer)];
            if other.incarnation >= hello.incarnation && other.open {
                return;
            }
            self.close(old, me, peer);
        }
        let own = self.connections.ends.get_mut(&(connection, me)).unwrap();
        (own.open, own.last_received_us) = (true, self.network.now_us);
        self.nodes[me].process.as_mut().unwrap().links.insert(name.clone(), (connection, peer));
        if has_dialled {
            self.connections.dialling.remove(&(me, self.nodes[peer].address.clone()));
            self.network.send_reliably(me, peer, Packet::Established(connection));
        }
        let rtt_ms = self.network.rtt_us(me, peer) as f64 / 1e3;
        self.notice(me, Notice::Connected(peer, hello.incarnation));
        self.on_member_event(me, MemberEvent::Connected(hello));
        self.on_member_event(me, MemberEvent::Rtt { node_id: name.clone(), rtt_ms });
        self.on_replica_input(me, ReplicaInput::Connected { peer: name });
        self.after_event(me);
    }

    pub fn close(&mut self, connection: u64, me: usize, peer: usize) {
        let Some(own) = self.connections.ends.get_mut(&(connection, me)) else { return };
        if std::mem::take(&mut own.open) && !self.network.is_cut(me, peer) {
            self.network.send_reliably(me, peer, Packet::Reset(connection));
        }
        let name = self.nodes[peer].name.clone();
        if self.link(me, &name) == Some((connection, peer)) {
            self.nodes[me].process.as_mut().unwrap().links.remove(&name);
            self.end_calls_on(connection, me);
            self.notice(me, Notice::Closed(peer));
            self.on_member_event(me, MemberEvent::Disconnected { node_id: name.clone() });
            self.on_replica_input(me, ReplicaInput::Disconnected { peer: name });
            self.after_event(me);
        }
    }

    /// Closes connections on which the node has received nothing for [`IDLE_US`].
    pub fn close_idle_connections(&mut self, index: usize) {
        for (connection, peer) in self.links(index) {
            if self.network.now_us - self.connections.ends[&(connection, index)].last_received_us > IDLE_US {
                self.close(connection, index, peer);
            }
        }
    }

    pub fn send(&mut self, index: usize, peer: &str, frame: Frame) {
        let Some((connection, to)) = self.link(index, peer) else { return };
        if self.count_frames {
            self.network.count_frame(index, to, frame.encode(VERSION).expect("a frame can be encoded").len() as u64);
        }
        let (is_ordered, item) = (!matches!(frame, Frame::Spans(_)), Rc::new(StreamItem::Frame(frame)));
        if is_ordered {
            let position = self.connections.next_position(connection, index, None);
            self.network.send_reliably(index, to, Packet::Item(connection, Some(position), item));
        } else {
            self.network.send_unordered(index, to, Packet::Item(connection, None, item));
        }
    }

    /// Sends a frame of the limits with `len` bytes. Returns false if the queue of the stream is full.
    pub fn send_for_limits(&mut self, index: usize, peer: &str, frame: &Rc<Frame>, len: u64, by: Transport) -> bool {
        let Some((connection, to)) = self.link(index, peer) else { return true };
        self.network.send(index, to, Packet::Limits(connection, frame.clone()), len, by)
    }

    /// Sends an item on the stream of a call.
    pub fn send_for_call(&mut self, connection: u64, from: usize, to: usize, call: u64, item: StreamItem) {
        let position = self.connections.next_position(connection, from, Some(call));
        self.network.send_unordered(from, to, Packet::Item(connection, Some(position), Rc::new(item)));
    }

    pub fn arrive(
        &mut self,
        connection: u64,
        from: usize,
        to: usize,
        position: Option<Position>,
        item: Rc<StreamItem>,
    ) {
        if !self.accepts(connection, from, to, || Packet::Item(connection, position, item.clone())) {
            return;
        }
        let Some((key, position)) = position else { return self.deliver(connection, from, to, None, item) };
        self.connections
            .ends
            .get_mut(&(connection, to))
            .unwrap()
            .streams
            .entry(key)
            .or_default()
            .held
            .insert(position, item);
        while let Some(own) = self.connections.ends.get_mut(&(connection, to)).filter(|own| own.open)
            && let Some(stream) = own.streams.get_mut(&key)
            && let Some(item) = stream.held.remove(&stream.delivered)
        {
            stream.delivered += 1;
            self.deliver(connection, from, to, key, item);
        }
    }

    /// Passes an item to its node. Checks that it comes from the peer whose identity the connection has proved.
    fn deliver(&mut self, connection: u64, from: usize, to: usize, call: Option<u64>, item: Rc<StreamItem>) {
        let peer = &self.nodes[from].name;
        assert_eq!(self.link(to, peer), Some((connection, from)), "the connection does not belong to {peer}");
        match (call, Rc::unwrap_or_clone(item)) {
            (Some(call), item) => self.on_call_item(connection, from, to, call, item),
            (None, StreamItem::Frame(frame)) => self.on_frame(to, from, frame),
            (None, StreamItem::End(_)) => panic!("only the streams of calls end"),
        }
    }

    /// Returns whether a packet reaches an open end. Otherwise it is retransmitted, answered with a reset, or lost.
    pub fn accepts(&mut self, connection: u64, from: usize, to: usize, packet: impl Fn() -> Packet) -> bool {
        let (now_us, is_cut, node) = (self.network.now_us, self.network.is_cut(from, to), &self.nodes[to]);
        let Some(own) = self.connections.ends.get_mut(&(connection, to)) else { return false };
        if !is_cut && own.open && node.process.is_some() && node.incarnation == own.incarnation {
            own.last_received_us = now_us;
            return true;
        }
        let Some((own, other)) = self.connections.ends(connection, to, from) else { return false };
        if is_cut {
            if other.open && self.is_running(from, other.incarnation) {
                self.network.deliver_after((2 * self.network.rtt_us(from, to)).max(200_000), from, to, packet());
            }
        } else if self.is_running(to, own.incarnation)
            && other.open
            && !own.open
            && now_us - own.last_received_us < self.handshake_max_us(from, to)
        {
            // The packet has overtaken the end of the handshake.
            self.network.deliver_after(5_000, from, to, packet());
        } else if self.nodes[to].process.is_some() && !self.network.is_cut(to, from) {
            self.network.send_reliably(to, from, Packet::Reset(connection));
        }
        false
    }

    fn handshake_max_us(&self, a: usize, b: usize) -> u64 {
        HANDSHAKE_MAX_US.max(3 * self.network.rtt_us(a, b))
    }
}
