//! The simulated cluster: virtual time, network, faults, and checks after each step.
//!
//! Connections behave like QUIC on a lossy network. A handshake takes one round trip, and each lost packet delays a
//! frame by one more. Frames on the control stream arrive in order; each frame with spans has its own stream. An end
//! that receives nothing for 8 s closes the connection. A process that does not have a connection, because it has
//! restarted, answers its packets with a reset.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use tidegate::cluster::core::members::MemberEvent;
use tidegate::cluster::core::plausibility::{RETRY_MS, remove_future_spans};
use tidegate::cluster::core::replica::{ReplicaInput, ReplicaOutput};
use tidegate::cluster::core::view::{ClusterView, MemberState};
use tidegate::cluster::core::writer::WriterComparison;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityRecord, Frame, Leave, Span, Spans, VERSION};

use crate::database::Database;
use crate::node::{Disk, EPOCH_MS, EntityKey, Node};
use crate::random::Random;
use crate::regions::rtt_us;

/// Interval at which each node checks its connections and timers.
const TICK_US: u64 = 100_000;
/// Idle timeout of connections.
const IDLE_US: u64 = 8_000_000;
/// Time limit for a handshake. Further handshakes may start in parallel after [`DIAL_PAUSE_US`].
const HANDSHAKE_MAX_US: u64 = 1_500_000;
const DIAL_PAUSE_US: u64 = 450_000;
/// Maximum number of handshakes that a node starts at the same time.
const DIALS_MAX: usize = 16;
/// Times at which the first packet of a handshake is sent and retransmitted.
const SYN_TIMES_US: [u64; 3] = [0, 300_000, 900_000];
/// Time for writing received changes to the disk.
const APPLY_US: u64 = 2_000;
/// Time for writing a full copy to the disk.
const ADOPT_US: u64 = 20_000;
/// Maximum number of full copies that a node sends in parallel.
const COPIES_MAX: usize = 2;
/// Speed at which a full copy is sent.
const COPY_BYTES_PER_US: u64 = 8;
/// Overhead per packet in bytes: short header with an 11-byte connection id, 16-byte tag, 6-byte stream frame.
const PACKET_OVERHEAD: u64 = 33;
/// Length in bytes of the acknowledgement that the receiver of a frame sends.
const ACK_LEN: u64 = 40;
/// Maximum length of a packet's content in bytes.
const PACKET_LEN: u64 = 1_200;
/// Maximum number of events for one node per second of virtual time. More indicate an endless loop.
const INPUTS_MAX: u64 = 50_000;

#[derive(Debug, Default)]
pub struct Faults {
    /// Fraction of packets that are lost. Streams retransmit them.
    pub loss: f64,
    /// Fraction of frames with spans that arrive twice.
    pub duplication: f64,
    /// Maximum random delay of frames with spans, so that they arrive out of order.
    pub reordering_us: u64,
    /// Pairs (sender, receiver) between which all packets are dropped.
    pub cuts: BTreeSet<(usize, usize)>,
}

/// A write, with the nodes that have not received it yet.
pub struct TimedWrite {
    pub at_us: u64,
    /// Origin and number of the transaction.
    pub origin: String,
    pub upto: u64,
    /// Indices of the nodes that have not received the write.
    pub missing: BTreeSet<usize>,
    /// Time at which the latest node received the write.
    pub done_us: u64,
}

/// A connection. The arrays have one item per end: first the node that opened the connection, then its peer.
struct Connection {
    ends: [usize; 2],
    incarnations: [u64; 2],
    open: [bool; 2],
    last_received_us: [u64; 2],
    /// For each sending end: number of ordered frames sent, number of the next expected frame, and frames that arrived
    /// too early.
    sent: [u64; 2],
    expected: [u64; 2],
    held: [BTreeMap<u64, Rc<Frame>>; 2],
}

/// An event in the queue. `usize, u64` at the start are the index of a node and the incarnation of its process. The
/// event is ignored if this process has ended.
enum Event {
    Tick(usize, u64),
    /// A timer of the replica is due.
    Wake(usize, u64),
    Gossip(usize, u64),
    /// The member list of a peer arrives at the node with this index.
    MembersReceived(usize, Rc<ClusterView>),
    /// The node polls the database.
    Poll(usize, u64),
    /// The first packet of a handshake arrives: (sender, its incarnation, receiver, time limit of the handshake).
    Syn(usize, u64, usize, u64),
    /// The answer to a handshake arrives at the node that opened the connection with this number.
    SynAck(u64),
    /// The handshake is complete at the other end, too.
    Established(u64),
    /// A frame arrives: (connection, sending end, sequence number of an ordered frame, frame).
    Arrive(u64, usize, Option<u64>, Rc<Frame>),
    /// A reset closes one end: (connection, end).
    Reset(u64, usize),
    /// Received changes are on the disk.
    Apply(usize, u64, Vec<Span>),
    AdoptCopy(usize, u64, VersionVector, Rc<Vec<EntityRecord>>),
    /// A request for a full copy arrives: (connection, requesting end).
    RequestCopy(u64, usize),
    /// The full copy has arrived, or `None` if the request failed: (connection, requesting end, content).
    CopyReceived(u64, usize, Option<(VersionVector, Rc<Vec<EntityRecord>>)>),
    CopySent(usize, u64),
}

pub struct World {
    pub now_us: u64,
    pub random: Random,
    pub nodes: Vec<Node>,
    pub faults: Faults,
    pub database: Option<Database>,
    /// The newest acknowledged write of each entity: (time, writer, text).
    pub oracle: BTreeMap<EntityKey, (u64, String, Option<String>)>,
    pub commits: Vec<TimedWrite>,
    /// UDP payload sent by each node in bytes, counted while `count_bytes` is set.
    pub bytes: Vec<u64>,
    pub count_bytes: bool,
    /// Peers that a node disconnected because of a violation of the protocol: (node, peer, reason).
    pub disconnected: Vec<(usize, String, &'static str)>,
    /// Number of requests for missing changes.
    pub pulls: u64,
    /// Number of requests for full copies.
    pub full_copies: u64,
    /// Nodes that answer requests for spans without any spans.
    pub lying_nodes: BTreeSet<usize>,
    /// Nodes that do not answer requests for spans or for full copies.
    pub silent_nodes: BTreeSet<usize>,
    /// Whether the clocks of all nodes are correct, so that writes in the future are refused.
    pub synchronized_clocks: bool,
    /// Names of nodes that were found to have sent wrong transactions.
    pub liars: BTreeSet<String>,
    /// Nodes that found that their disk is an older copy, with the peer that had more of their writes.
    pub outdated: Vec<(usize, String)>,
    events: BTreeMap<u64, Event>,
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    sequence: u64,
    connections: BTreeMap<u64, Connection>,
    /// For each dialling node and dialled address: time from which the node may start another handshake.
    dialling: BTreeMap<(usize, String), u64>,
    /// Time at which the disk of each node will have finished all scheduled writes.
    busy_us: Vec<u64>,
    /// Second of virtual time in which the inputs of nodes are being counted.
    second: u64,
}

impl World {
    pub fn new(count: usize, seed: u64, postgres: bool) -> Self {
        let mut world = Self {
            now_us: 0,
            random: Random(seed),
            nodes: (0..count).map(|index| Node::new(index, postgres)).collect(),
            faults: Faults::default(),
            database: postgres.then(Database::default),
            oracle: BTreeMap::new(),
            commits: Vec::new(),
            bytes: vec![0; count],
            count_bytes: false,
            disconnected: Vec::new(),
            pulls: 0,
            full_copies: 0,
            lying_nodes: BTreeSet::new(),
            silent_nodes: BTreeSet::new(),
            synchronized_clocks: false,
            liars: BTreeSet::new(),
            outdated: Vec::new(),
            events: BTreeMap::new(),
            queue: BinaryHeap::new(),
            sequence: 0,
            connections: BTreeMap::new(),
            dialling: BTreeMap::new(),
            busy_us: vec![0; count],
            second: 0,
        };
        (0..count).for_each(|index| world.start(index));
        world
    }

    pub fn start(&mut self, index: usize) {
        self.nodes[index].start(self.now_us);
        let incarnation = self.nodes[index].incarnation;
        let offset = self.random.between(0, TICK_US);
        self.after(offset, Event::Tick(index, incarnation));
        self.after(offset * 9, Event::Gossip(index, incarnation));
        if self.database.is_some() {
            self.after(offset, Event::Poll(index, incarnation));
        }
    }

    /// Ends a process like `kill -9`: no peer receives a close frame.
    pub fn crash(&mut self, index: usize) {
        self.nodes[index].process = None;
    }

    /// Sends a `Leave` frame to all peers of a node, as at the start of a graceful shutdown. The process continues.
    pub fn leave(&mut self, index: usize) {
        let peers = self.peers(index);
        for peer in peers {
            self.send(index, &peer, Frame::Leave(Leave { extensions: Vec::new() }));
        }
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until_us = self.now_us + ms * 1_000;
        while self.queue.peek().is_some_and(|Reverse((at_us, _))| *at_us <= until_us) {
            self.step();
        }
        self.now_us = until_us;
    }

    /// Runs until all running nodes are equal. Returns the time taken in ms.
    pub fn run_until_equal_ms(&mut self, limit_ms: u64) -> u64 {
        let since_us = self.now_us;
        while !self.is_equal() {
            assert!(
                self.now_us - since_us <= limit_ms * 1_000,
                "the nodes are not equal after {limit_ms} ms: {}",
                self.describe()
            );
            self.run_ms(10);
        }
        (self.now_us - since_us) / 1_000
    }

    pub fn is_equal(&self) -> bool {
        let mut disks = self.nodes.iter().filter(|node| node.process.is_some()).map(|node| &node.disk);
        let Some(first) = disks.next() else { return true };
        disks.all(|disk| disk.vector == first.vector && disk.docs == first.docs)
    }

    /// Checks that all running nodes have exactly the acknowledged writes.
    pub fn assert_oracle(&self) {
        let expected: BTreeMap<EntityKey, String> = match &self.database {
            Some(database) => database.docs.clone(),
            None => {
                let there = |(key, (_, _, text)): (&EntityKey, &(u64, String, Option<String>))| {
                    text.as_ref().map(|text| (key.clone(), text.clone()))
                };
                self.oracle.iter().filter_map(there).collect()
            }
        };
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            assert_eq!(node.disk.docs, expected, "{} differs from the acknowledged writes", node.name);
        }
    }

    /// Commits a transaction on a node. `None` deletes an entity. Returns false if the node cannot write now.
    pub fn commit(&mut self, index: usize, writes: &[(EntityKey, Option<String>)]) -> bool {
        let now_us = self.now_us;
        if self.nodes[index].process.is_none() || self.nodes[index].disk_fails {
            return false;
        }
        let unix_ms = self.nodes[index].unix_ms(now_us);
        let span = if self.database.is_some() {
            if !self.catch_up(index) {
                return false;
            }
            let Some(database) = self.database.as_mut() else { return false };
            let span = database.commit(writes);
            self.nodes[index].disk.apply(std::slice::from_ref(&span), unix_ms);
            span
        } else {
            let span = self.nodes[index].disk.commit(writes, unix_ms);
            for changed in &span.changes {
                let write = (changed.time, span.origin.clone(), changed.text.clone());
                let slot = self.oracle.entry((changed.kind.clone(), changed.id)).or_insert_with(|| write.clone());
                if (write.0, &write.1) > (slot.0, &slot.1) {
                    *slot = write;
                }
            }
            span
        };
        let missing = (0..self.nodes.len()).filter(|other| *other != index).collect();
        let (origin, upto) = (span.origin.clone(), span.upto);
        self.commits.push(TimedWrite { at_us: now_us, origin, upto, missing, done_us: now_us });
        self.on_replica_input(index, ReplicaInput::LocalSpan { span });
        self.after_event(index);
        true
    }

    /// Writes one entity on a node; an empty text deletes it. Returns false if the node cannot write now.
    pub fn write(&mut self, index: usize, id: u8, text: &str) -> bool {
        self.commit(index, &[(("routes".to_owned(), [id; 16]), (!text.is_empty()).then(|| text.to_owned()))])
    }

    /// Drops all packets between nodes of different groups.
    pub fn partition(&mut self, groups: &[&[usize]]) {
        let group = |node: usize| groups.iter().position(|group| group.contains(&node));
        let count = self.nodes.len();
        let pairs = (0..count).flat_map(|a| (0..count).map(move |b| (a, b)));
        self.faults.cuts = pairs.filter(|(a, b)| group(*a) != group(*b)).collect();
    }

    /// Ends all faults of the network.
    pub fn heal(&mut self) {
        self.faults = Faults::default();
    }

    pub fn view(&self, index: usize) -> ClusterView {
        let process = self.nodes[index].process.as_ref().expect("the node is running");
        process.members.view(self.now_us / 1_000)
    }

    pub fn state_of(&self, viewer: usize, index: usize) -> Option<MemberState> {
        let name = &self.nodes[index].name;
        self.view(viewer).nodes.iter().find(|member| member.node_id == *name).map(|member| member.state)
    }

    /// Whether each running node sees all other running nodes as alive.
    pub fn is_one_cluster(&self) -> bool {
        let up: Vec<usize> = (0..self.nodes.len()).filter(|index| self.nodes[*index].process.is_some()).collect();
        up.iter().all(|viewer| up.iter().all(|index| self.state_of(*viewer, *index) == Some(MemberState::Alive)))
    }

    pub fn run_until_ms(&mut self, limit_ms: u64, expected: &str, condition: impl Fn(&Self) -> bool) -> u64 {
        let since_us = self.now_us;
        while !condition(self) {
            assert!(self.now_us - since_us <= limit_ms * 1_000, "not within {limit_ms} ms: {expected}");
            self.run_ms(10);
        }
        (self.now_us - since_us) / 1_000
    }

    fn describe(&self) -> String {
        let line = |node: &Node| {
            let connections = node.process.as_ref().map_or(0, |process| process.links.len());
            format!("\n  {} {:?} links {connections} docs {}", node.name, node.disk.vector, node.disk.docs.len())
        };
        self.nodes.iter().map(line).collect()
    }

    /// Schedules an event.
    fn after(&mut self, delay_us: u64, event: Event) {
        self.sequence += 1;
        self.events.insert(self.sequence, event);
        self.queue.push(Reverse((self.now_us + delay_us, self.sequence)));
    }

    fn step(&mut self) {
        let Some(Reverse((at_us, event_id))) = self.queue.pop() else { return };
        self.now_us = self.now_us.max(at_us);
        let Some(event) = self.events.remove(&event_id) else { return };
        if let Some(index) = self.processing_node(&event) {
            let stopped_us = self.nodes[index].stopped_until_us;
            if stopped_us > self.now_us {
                return self.after(stopped_us - self.now_us, event);
            }
        }
        self.process_event(event);
        self.check_liveness();
    }

    /// Returns the node that processes an event.
    fn processing_node(&self, event: &Event) -> Option<usize> {
        let end =
            |connection: &u64, end: usize| self.connections.get(connection).map(|connection| connection.ends[end]);
        match event {
            Event::Tick(index, _) | Event::Wake(index, _) | Event::Gossip(index, _) | Event::Poll(index, _) => {
                Some(*index)
            }
            Event::Apply(index, ..) | Event::AdoptCopy(index, ..) | Event::MembersReceived(index, _) => Some(*index),
            Event::Syn(_, _, to, _) => Some(*to),
            Event::SynAck(connection) => end(connection, 0),
            Event::Established(connection) => end(connection, 1),
            Event::Arrive(connection, from, ..) | Event::RequestCopy(connection, from) => end(connection, 1 - from),
            Event::CopyReceived(connection, requester_end, _) => end(connection, *requester_end),
            Event::Reset(..) | Event::CopySent(..) => None,
        }
    }

    fn process_event(&mut self, event: Event) {
        match event {
            Event::Tick(index, incarnation) if self.is_running(index, incarnation) => self.tick(index, incarnation),
            Event::Wake(index, incarnation) if self.is_running(index, incarnation) => {
                if let Some(process) = self.nodes[index].process.as_mut() {
                    process.next_event_us.take_if(|set_us| *set_us <= self.now_us);
                }
                self.on_replica_input(index, ReplicaInput::Tick);
                self.after_event(index);
            }
            Event::Gossip(index, incarnation) if self.is_running(index, incarnation) => self.gossip(index, incarnation),
            Event::Poll(index, incarnation) if self.is_running(index, incarnation) => {
                self.poll_database(index, incarnation)
            }
            Event::MembersReceived(index, view) => self.on_members_received(index, &view),
            Event::Syn(from, incarnation, to, until_us) => self.syn(from, incarnation, to, until_us),
            Event::SynAck(connection) => self.establish(connection, 0),
            Event::Established(connection) => self.establish(connection, 1),
            Event::Arrive(connection, from, sequence_number, frame) => {
                self.arrive(connection, from, sequence_number, frame)
            }
            Event::Reset(connection, end) => self.close(connection, end),
            Event::Apply(index, incarnation, spans) if self.is_running(index, incarnation) => {
                let unix_ms = self.nodes[index].unix_ms(self.now_us);
                if !self.nodes[index].disk_fails {
                    self.nodes[index].disk.apply(&spans, unix_ms);
                }
                self.on_disk_written(index);
            }
            Event::AdoptCopy(index, incarnation, vector, records) if self.is_running(index, incarnation) => {
                let unix_ms = self.nodes[index].unix_ms(self.now_us);
                self.nodes[index].disk.adopt(&vector, &records, unix_ms);
                self.on_disk_written(index);
            }
            Event::RequestCopy(connection, requester_end) => self.send_copy(connection, requester_end),
            Event::CopyReceived(connection, requester_end, content) => {
                self.on_copy_received(connection, requester_end, content)
            }
            Event::CopySent(index, incarnation) if self.is_running(index, incarnation) => {
                if let Some(process) = self.nodes[index].process.as_mut() {
                    process.copies_in_progress -= 1;
                }
            }
            // The event belongs to a process that has ended.
            _ => {}
        }
    }

    fn is_running(&self, index: usize, incarnation: u64) -> bool {
        self.nodes[index].process.is_some() && self.nodes[index].incarnation == incarnation
    }

    fn on_member_event(&mut self, index: usize, event: MemberEvent) {
        let now_ms = self.now_us / 1_000;
        if let Some(process) = self.nodes[index].process.as_mut() {
            process.members.on(event, now_ms);
        }
    }

    fn on_replica_input(&mut self, index: usize, input: ReplicaInput) {
        let now_ms = self.now_us / 1_000;
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        process.inputs += 1;
        let outputs = process.replica.on(input, now_ms);
        for output in outputs {
            self.perform(index, output);
        }
    }

    fn perform(&mut self, index: usize, output: ReplicaOutput) {
        let incarnation = self.nodes[index].incarnation;
        match output {
            ReplicaOutput::Send { peer, frame } => {
                self.pulls += u64::from(matches!(frame, Frame::Pull(_)));
                self.send(index, &peer, frame);
            }
            ReplicaOutput::Apply { spans } => {
                self.schedule_disk_write(index, APPLY_US, Event::Apply(index, incarnation, spans))
            }
            ReplicaOutput::Fetch { peer } => {
                self.full_copies += 1;
                let connection =
                    self.nodes[index].process.as_ref().and_then(|process| process.links.get(&peer).copied());
                match connection {
                    Some((connection, _)) => {
                        let delay_us =
                            self.delay_us(index, self.connections[&connection].ends[1 - self.end(connection, index)]);
                        let requester_end = self.end(connection, index);
                        self.after(delay_us, Event::RequestCopy(connection, requester_end));
                    }
                    None => self.on_replica_input(index, ReplicaInput::FetchFailed { peer }),
                }
            }
            ReplicaOutput::Forward { span, sender } => {
                self.liars.insert(sender);
                let unix_ms = self.nodes[index].unix_ms(self.now_us);
                let span = self.nodes[index].disk.write_span(span.changes, unix_ms);
                self.on_replica_input(index, ReplicaInput::LocalSpan { span });
            }
            ReplicaOutput::Disconnect { peer, reason } => {
                self.disconnected.push((index, peer.clone(), reason));
                let connection =
                    self.nodes[index].process.as_ref().and_then(|process| process.links.get(&peer).copied());
                if let Some((connection, _)) = connection {
                    self.close(connection, self.end(connection, index));
                }
            }
        }
    }

    /// Schedules a write to a node's disk after the writes that are already scheduled.
    fn schedule_disk_write(&mut self, index: usize, time_us: u64, event: Event) {
        let at_us = self.busy_us[index].max(self.now_us) + time_us;
        self.busy_us[index] = at_us;
        self.after(at_us - self.now_us, event);
    }

    /// Reports the node's version vector to its replica after a write to its disk.
    fn on_disk_written(&mut self, index: usize) {
        let vector = self.nodes[index].disk.vector.clone();
        self.on_replica_input(index, ReplicaInput::Applied { vector });
        self.after_event(index);
    }

    /// Updates a node after an event: passes its version vector to its member list, sends the heartbeats that are due,
    /// and schedules the next event of its replica. Checks that the version vector has not decreased.
    fn after_event(&mut self, index: usize) {
        let (now_us, now_ms) = (self.now_us, self.now_us / 1_000);
        let node = &mut self.nodes[index];
        let (unix_ms, incarnation, vector) = (node.unix_ms(now_us), node.incarnation, node.disk.vector.clone());
        if vector != node.applied {
            assert!(vector.covers(&node.applied), "the position of {} decreased to {vector:?}", node.name);
            node.applied = vector.clone();
            for commit in self.commits.iter_mut().rev().take(200) {
                if vector.count(&commit.origin) >= commit.upto && commit.missing.remove(&index) {
                    commit.done_us = now_us;
                }
            }
        }
        let Some(process) = node.process.as_mut() else { return };
        process.members.on(MemberEvent::LocalState { vector, draining: false }, now_ms);
        let beats = process.members.due_heartbeats(now_ms, unix_ms);
        let wake_ms = process.replica.wake_ms().min(process.members.wake_ms());
        if wake_ms < now_ms + TICK_US / 1_000 {
            let at_us = (wake_ms * 1_000).max(now_us + 2_000);
            if process.next_event_us.is_none_or(|set_us| at_us < set_us) {
                process.next_event_us = Some(at_us);
                self.after(at_us - now_us, Event::Wake(index, incarnation));
            }
        }
        for (peer, beat) in beats {
            self.send(index, &peer, Frame::Heartbeat(beat));
        }
    }

    fn tick(&mut self, index: usize, incarnation: u64) {
        self.after(TICK_US, Event::Tick(index, incarnation));
        self.on_replica_input(index, ReplicaInput::Tick);
        let now_ms = self.now_us / 1_000;
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        process.members.check_peers(now_ms);
        let mut addresses = process.members.due_to_dial(DIALS_MAX, now_ms);
        if process.links.is_empty() {
            // The first three nodes are the seeds.
            addresses.extend(self.nodes.iter().take(3).map(|node| node.address.clone()));
        }
        for address in addresses {
            self.dial(index, address);
        }
        self.close_idle_connections(index);
        self.after_event(index);
    }

    /// Closes connections on which the node has received nothing for [`IDLE_US`].
    fn close_idle_connections(&mut self, index: usize) {
        let Some(process) = self.nodes[index].process.as_ref() else { return };
        let connections: Vec<u64> = process.links.values().map(|(connection, _)| *connection).collect();
        for connection in connections {
            let end = self.end(connection, index);
            if self.now_us - self.connections[&connection].last_received_us[end] > IDLE_US {
                self.close(connection, end);
            }
        }
    }

    fn dial(&mut self, from: usize, address: String) {
        let Some(to) = self.nodes.iter().position(|node| node.address == address) else { return };
        let key = (from, address);
        if to == from || self.dialling.get(&key).is_some_and(|until_us| *until_us > self.now_us) {
            return;
        }
        self.dialling.insert(key, self.now_us + DIAL_PAUSE_US);
        let (until_us, incarnation) = (self.now_us + HANDSHAKE_MAX_US, self.nodes[from].incarnation);
        self.add_bytes(from, PACKET_LEN);
        for again_us in SYN_TIMES_US {
            let delay_us = again_us + self.delay_us(from, to);
            self.after(delay_us, Event::Syn(from, incarnation, to, until_us));
        }
    }

    /// Handles the first packet of a handshake. `until_us`: time limit of the handshake.
    fn syn(&mut self, from: usize, incarnation: u64, to: usize, until_us: u64) {
        let cut = |cuts: &BTreeSet<(usize, usize)>| cuts.contains(&(to, from)) || cuts.contains(&(from, to));
        let linked = self.nodes[to].process.as_ref().is_some_and(|process| {
            let known = process.links.get(&self.nodes[from].name);
            known.is_some_and(|(connection, _)| {
                self.connections[connection].incarnations[1 - self.end(*connection, to)] == incarnation
            })
        });
        if self.nodes[to].process.is_none() || !self.is_running(from, incarnation) || cut(&self.faults.cuts) || linked {
            return;
        }
        let delay_us = self.delay_us(to, from);
        self.add_bytes(to, PACKET_LEN);
        if self.now_us + delay_us > until_us {
            return;
        }
        self.sequence += 1;
        let connection = Connection {
            ends: [from, to],
            incarnations: [incarnation, self.nodes[to].incarnation],
            open: [false, false],
            last_received_us: [self.now_us; 2],
            sent: [0; 2],
            expected: [1; 2],
            held: [BTreeMap::new(), BTreeMap::new()],
        };
        self.connections.insert(self.sequence, connection);
        let connection_id = self.sequence;
        self.after(delay_us, Event::SynAck(connection_id));
    }

    /// Opens a connection at one end. An end that already has a connection to the same process keeps the existing one.
    fn establish(&mut self, connection_id: u64, end: usize) {
        let Some(connection) = self.connections.get(&connection_id) else { return };
        let (me, peer) = (connection.ends[end], connection.ends[1 - end]);
        if !self.is_running(me, connection.incarnations[end]) {
            return;
        }
        let mut hello = self.nodes[peer].hello();
        hello.incarnation = connection.incarnations[1 - end];
        let name = hello.node_id.clone();
        let old = self.nodes[me].process.as_ref().and_then(|process| process.links.get(&name).copied());
        if let Some((old, _)) = old {
            let old_end = self.end(old, me);
            if self.connections[&old].incarnations[1 - old_end] >= hello.incarnation
                && self.connections[&old].open[1 - old_end]
            {
                return;
            }
            self.close(old, old_end);
        }
        let Some(connection) = self.connections.get_mut(&connection_id) else { return };
        connection.open[end] = true;
        connection.last_received_us[end] = self.now_us;
        if let Some(process) = self.nodes[me].process.as_mut() {
            process.links.insert(name.clone(), (connection_id, peer));
        }
        if end == 0 {
            let address = self.nodes[peer].address.clone();
            self.dialling.remove(&(me, address));
            let delay_us = self.delay_us(me, peer);
            self.after(delay_us, Event::Established(connection_id));
        }
        let rtt_ms = rtt_us(self.nodes[me].region, self.nodes[peer].region) as f64 / 1e3;
        self.on_member_event(me, MemberEvent::Connected(hello));
        self.on_member_event(me, MemberEvent::Rtt { node_id: name.clone(), rtt_ms });
        self.on_replica_input(me, ReplicaInput::Connected { peer: name });
        self.after_event(me);
    }

    /// Returns which end of a connection a node is: 0 if it opened the connection, otherwise 1.
    fn end(&self, connection: u64, index: usize) -> usize {
        usize::from(self.connections[&connection].ends[1] == index)
    }

    fn close(&mut self, connection_id: u64, end: usize) {
        let Some(connection) = self.connections.get_mut(&connection_id) else { return };
        let (me, peer) = (connection.ends[end], connection.ends[1 - end]);
        let was = std::mem::replace(&mut connection.open[end], false);
        if was && !self.faults.cuts.contains(&(me, peer)) {
            let delay_us = self.delay_us(me, peer);
            self.after(delay_us, Event::Reset(connection_id, 1 - end));
        }
        let name = self.nodes[peer].name.clone();
        let Some(process) = self.nodes[me].process.as_mut() else { return };
        if process.links.get(&name).is_some_and(|(connection, _)| *connection == connection_id) {
            process.links.remove(&name);
            self.on_member_event(me, MemberEvent::Disconnected { node_id: name.clone() });
            self.on_replica_input(me, ReplicaInput::Disconnected { peer: name });
            self.after_event(me);
        }
    }

    fn peers(&self, index: usize) -> Vec<String> {
        let process = self.nodes[index].process.as_ref();
        process.map(|process| process.links.keys().cloned().collect()).unwrap_or_default()
    }

    pub fn send(&mut self, index: usize, peer: &str, frame: Frame) {
        let connection = self.nodes[index].process.as_ref().and_then(|process| process.links.get(peer).copied());
        let Some((connection_id, to)) = connection else { return };
        if self.count_bytes {
            let len = frame.encode(VERSION).expect("a frame can be encoded").len() as u64;
            self.add_bytes(index, len + PACKET_OVERHEAD * len.div_ceil(PACKET_LEN));
            self.add_bytes(to, ACK_LEN);
        }
        let end = self.end(connection_id, index);
        let ordered = !matches!(frame, Frame::Spans(_));
        let Some(connection) = self.connections.get_mut(&connection_id) else { return };
        let sequence_number = ordered.then(|| {
            connection.sent[end] += 1;
            connection.sent[end]
        });
        let frame = Rc::new(frame);
        let mut delay_us = self.delay_us(index, to);
        if !ordered && self.faults.reordering_us > 0 {
            delay_us += self.random.between(0, self.faults.reordering_us);
        }
        if !ordered && self.random.chance(self.faults.duplication) {
            let again_us = delay_us + self.random.between(0, 500_000);
            self.after(again_us, Event::Arrive(connection_id, end, None, frame.clone()));
        }
        self.after(delay_us, Event::Arrive(connection_id, end, sequence_number, frame));
    }

    fn arrive(&mut self, connection_id: u64, from: usize, sequence_number: Option<u64>, frame: Rc<Frame>) {
        let Some(connection) = self.connections.get(&connection_id) else { return };
        let (sender, receiver) = (connection.ends[from], connection.ends[1 - from]);
        if self.faults.cuts.contains(&(sender, receiver)) {
            if connection.open[from] && self.is_running(sender, connection.incarnations[from]) {
                let rtt = rtt_us(self.nodes[sender].region, self.nodes[receiver].region);
                self.after((2 * rtt).max(200_000), Event::Arrive(connection_id, from, sequence_number, frame));
            }
            return;
        }
        let process = self.nodes[receiver].process.as_ref();
        let known =
            process.is_some_and(|process| process.links.values().any(|(connection, _)| *connection == connection_id));
        if !known {
            // The receiver is not running, or its process does not have the connection and answers with a reset.
            let early = self.is_running(receiver, connection.incarnations[1 - from])
                && connection.open[from]
                && !connection.open[1 - from];
            if early && self.now_us - connection.last_received_us[1 - from] < HANDSHAKE_MAX_US {
                return self.after(5_000, Event::Arrive(connection_id, from, sequence_number, frame));
            }
            if process.is_some() && !self.faults.cuts.contains(&(receiver, sender)) {
                let delay_us = self.delay_us(receiver, sender);
                self.after(delay_us, Event::Reset(connection_id, from));
            }
            return;
        }
        let now_us = self.now_us;
        let Some(connection) = self.connections.get_mut(&connection_id) else { return };
        connection.last_received_us[1 - from] = now_us;
        let Some(sequence_number) = sequence_number else { return self.deliver(connection_id, from, &frame) };
        connection.held[from].insert(sequence_number, frame);
        while let Some(connection) = self.connections.get_mut(&connection_id)
            && connection.open[1 - from]
            && let Some(frame) = connection.held[from].remove(&connection.expected[from])
        {
            connection.expected[from] += 1;
            self.deliver(connection_id, from, &frame);
        }
    }

    /// Delivers a frame. Checks that it comes from the peer whose identity the connection has proved.
    fn deliver(&mut self, connection_id: u64, from: usize, frame: &Frame) {
        let Some(connection) = self.connections.get(&connection_id) else { return };
        let (sender, me) = (connection.ends[from], connection.ends[1 - from]);
        let peer = self.nodes[sender].name.clone();
        let proved = self.nodes[me].process.as_ref().and_then(|process| process.links.get(&peer));
        assert_eq!(
            proved,
            Some(&(connection_id, sender)),
            "a frame came over a connection that does not belong to {peer}"
        );
        let frame = frame.clone();
        match frame {
            Frame::Heartbeat(beat) => {
                self.on_member_event(me, MemberEvent::Heartbeat { node_id: peer.clone(), heartbeat: beat.clone() });
                self.on_replica_input(me, ReplicaInput::Heartbeat { peer, heartbeat: beat });
            }
            Frame::Spans(spans) => {
                self.on_member_event(me, MemberEvent::Frame { node_id: peer.clone() });
                self.on_member_event(me, MemberEvent::transactions(&peer, &spans));
                self.on_spans(me, peer, spans);
            }
            Frame::Pull(_) if self.silent_nodes.contains(&me) => {}
            Frame::Pull(pull) if self.lying_nodes.contains(&me) => {
                let spans = Spans { spans: Vec::new(), vector: pull.vector, extensions: pull.extensions };
                self.send(me, &peer, Frame::Spans(spans));
            }
            Frame::Pull(pull) => {
                self.compare_origins(me, &peer, &pull.vector);
                self.on_replica_input(me, ReplicaInput::Pull { peer, pull });
            }
            Frame::FullSyncRequired(whole) => {
                self.compare_origins(me, &peer, &whole.vector);
                self.on_replica_input(me, ReplicaInput::FullSyncRequired { peer, frame: whole })
            }
            Frame::Busy(busy) => {
                self.on_replica_input(me, ReplicaInput::Busy { peer, retry_after_ms: busy.retry_after_ms })
            }
            Frame::Leave(_) => self.on_member_event(me, MemberEvent::Left { node_id: peer }),
            // Rate limits have their own simulation.
            Frame::Counts(_) | Frame::CountsPull(_) | Frame::RightsRequest(_) | Frame::RightsGrant(_) => {}
            Frame::Hello(_)
            | Frame::Fetch(_)
            | Frame::Chunk(_)
            | Frame::Gossip(_)
            | Frame::TargetHealth(_)
            | Frame::ProbeFailures(_)
            | Frame::Query(_)
            | Frame::Report(_) => {}
        }
        self.after_event(me);
    }

    /// Processes received spans as the production code does: removes those that another member forged in the name of
    /// this node, and those with timestamps in the future. Passes the others to the replica.
    fn on_spans(&mut self, me: usize, peer: String, mut spans: Spans) {
        if let Some(origin) = self.compare_origins(me, &peer, &spans.vector) {
            spans.spans.retain(|span| span.origin != origin);
        }
        let is_ahead =
            self.synchronized_clocks && remove_future_spans(&mut spans.spans, EPOCH_MS + self.now_us / 1_000).is_some();
        if is_ahead {
            self.liars.insert(peer.clone());
            spans.extensions.clear();
        }
        self.on_replica_input(me, ReplicaInput::Spans { peer: peer.clone(), spans });
        if is_ahead {
            self.on_replica_input(me, ReplicaInput::Busy { peer, retry_after_ms: RETRY_MS });
        }
    }

    /// Compares the number of transactions of a node with the number that a peer has from it. If the peer has more of
    /// the current origin than this process wrote, another member has forged some. Then the process writes its changes
    /// again under a new origin, and the old origin is returned.
    fn compare_origins(&mut self, me: usize, peer: &str, vector: &VersionVector) -> Option<String> {
        let disk = &mut self.nodes[me].disk;
        if disk.postgres || disk.vector.epoch != vector.epoch {
            return None;
        }
        match disk.writer.compare(|origin| disk.vector.count(origin), vector) {
            WriterComparison::Consistent => None,
            WriterComparison::Outdated { .. } => {
                if disk.writer.set_outdated() {
                    self.outdated.push((me, peer.to_owned()));
                }
                None
            }
            WriterComparison::Surpassed => {
                let origin = disk.writer.origin().to_owned();
                let unix_ms = self.nodes[me].unix_ms(self.now_us);
                if let Some(span) = self.nodes[me].disk.renew_origin(unix_ms) {
                    self.on_replica_input(me, ReplicaInput::LocalSpan { span });
                }
                Some(origin)
            }
        }
    }

    fn send_copy(&mut self, connection_id: u64, requester_end: usize) {
        let Some(connection) = self.connections.get(&connection_id) else { return };
        let (requester, sender_node) = (connection.ends[requester_end], connection.ends[1 - requester_end]);
        let is_running = self.is_running(sender_node, connection.incarnations[1 - requester_end]);
        let delay_us = self.delay_us(sender_node, requester);
        let busy = !is_running
            || self.silent_nodes.contains(&sender_node)
            || self.nodes[sender_node].process.as_ref().is_some_and(|process| process.copies_in_progress >= COPIES_MAX);
        if busy {
            let wait_us = if is_running && !self.silent_nodes.contains(&sender_node) { 0 } else { 2_000_000 };
            return self.after(delay_us + wait_us, Event::CopyReceived(connection_id, requester_end, None));
        }
        let disk: &Disk = &self.nodes[sender_node].disk;
        let (vector, records) = (disk.vector.clone(), Rc::new(disk.records()));
        let len: u64 = records.iter().map(|record| record.size() as u64).sum();
        let incarnation = self.nodes[sender_node].incarnation;
        if let Some(process) = self.nodes[sender_node].process.as_mut() {
            process.copies_in_progress += 1;
        }
        self.after(len / COPY_BYTES_PER_US, Event::CopySent(sender_node, incarnation));
        self.after(
            2 * delay_us + len / COPY_BYTES_PER_US,
            Event::CopyReceived(connection_id, requester_end, Some((vector, records))),
        );
    }

    fn on_copy_received(
        &mut self,
        connection_id: u64,
        requester_end: usize,
        content: Option<(VersionVector, Rc<Vec<EntityRecord>>)>,
    ) {
        let Some(connection) = self.connections.get(&connection_id) else { return };
        let (requester, sender_node) = (connection.ends[requester_end], connection.ends[1 - requester_end]);
        if !self.is_running(requester, connection.incarnations[requester_end]) {
            return;
        }
        let whole = connection.open[0] && connection.open[1] && !self.faults.cuts.contains(&(sender_node, requester));
        match content.filter(|_| whole) {
            Some((vector, records)) => {
                let incarnation = self.nodes[requester].incarnation;
                self.schedule_disk_write(
                    requester,
                    ADOPT_US,
                    Event::AdoptCopy(requester, incarnation, vector, records),
                );
            }
            None => {
                let peer = self.nodes[sender_node].name.clone();
                self.on_replica_input(requester, ReplicaInput::FetchFailed { peer });
                self.after_event(requester);
            }
        }
    }

    /// Sends the node's list of members to a random peer, once per second. Lost messages are not retransmitted.
    fn gossip(&mut self, index: usize, incarnation: u64) {
        self.after(1_000_000, Event::Gossip(index, incarnation));
        let peers = self.peers(index);
        if peers.is_empty() {
            return;
        }
        let peer = &peers[self.random.below(peers.len())];
        let to = self.nodes[index].process.as_ref().and_then(|process| process.links.get(peer)).map(|(_, to)| *to);
        let (Some(to), view) = (to, self.view(index)) else { return };
        // Real nodes exchange digests and differences: about 48 compressed bytes per member in each direction.
        self.add_bytes(index, 48 * view.nodes.len() as u64 + PACKET_OVERHEAD);
        self.add_bytes(to, 48 * view.nodes.len() as u64 + PACKET_OVERHEAD);
        if !self.faults.cuts.contains(&(index, to)) && !self.random.chance(self.faults.loss) {
            let delay_us = self.delay_us(index, to);
            self.after(delay_us, Event::MembersReceived(to, Rc::new(view)));
        }
    }

    fn on_members_received(&mut self, index: usize, view: &ClusterView) {
        for member in view.nodes.iter().filter(|member| member.state != MemberState::Left) {
            let hint = MemberEvent::Discovered {
                node_id: member.node_id.clone(),
                address: member.address.clone(),
                region: member.region.clone(),
                incarnation: member.incarnation,
                version: member.version.clone(),
            };
            self.on_member_event(index, hint);
        }
    }

    /// Polls the database. The first three running nodes poll each second, the others each minute.
    fn poll_database(&mut self, index: usize, incarnation: u64) {
        let up = self.nodes[..index].iter().filter(|node| node.process.is_some()).count();
        self.after(if up < 3 { 1_000_000 } else { 60_000_000 }, Event::Poll(index, incarnation));
        self.catch_up(index);
    }

    /// Loads changes from the database. Returns false if the database is unavailable.
    fn catch_up(&mut self, index: usize) -> bool {
        let Some(database) = self.database.as_mut().filter(|database| database.up) else { return false };
        let disk = &mut self.nodes[index].disk;
        let updates = database.since(&disk.vector);
        match updates {
            Some(spans) => {
                for span in spans {
                    self.nodes[index].disk.apply(std::slice::from_ref(&span), 0);
                    self.on_replica_input(index, ReplicaInput::LocalSpan { span });
                }
                self.after_event(index);
            }
            None => {
                (disk.vector, disk.docs) = (database.vector(), database.docs.clone());
                self.on_disk_written(index);
            }
        }
        true
    }

    fn delay_us(&mut self, from: usize, to: usize) -> u64 {
        let rtt = rtt_us(self.nodes[from].region, self.nodes[to].region);
        let mut delay_us = rtt / 2 + self.random.between(0, 1_000);
        while self.random.chance(self.faults.loss) {
            delay_us += rtt;
        }
        delay_us
    }

    fn add_bytes(&mut self, index: usize, bytes: u64) {
        if self.count_bytes {
            self.bytes[index] += bytes;
        }
    }

    /// Checks the number of events per second of each node, and removes closed connections.
    fn check_liveness(&mut self) {
        let second = self.now_us / 1_000_000;
        if second != self.second {
            self.second = second;
            for node in &mut self.nodes {
                if let Some(process) = node.process.as_mut() {
                    assert!(process.inputs <= INPUTS_MAX, "{} processes events in an endless loop", node.name);
                    process.inputs = 0;
                }
            }
            let now_us = self.now_us;
            self.connections.retain(|_, connection| {
                connection.open[0]
                    || connection.open[1]
                    || now_us - connection.last_received_us[0].max(connection.last_received_us[1]) < 2 * IDLE_US
            });
        }
    }
}
