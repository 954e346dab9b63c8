//! The simulated cluster: members and replicas of the configuration, their faults, and checks after each step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use tidegate_cluster::core::members::{ClockSample, MemberEvent};
use tidegate_cluster::core::plausibility::{RETRY_MS, remove_future_spans};
use tidegate_cluster::core::replica::{ReplicaInput, ReplicaOutput};
use tidegate_cluster::core::view::{ClusterView, MemberState};
use tidegate_cluster::core::writer::WriterComparison;
use tidegate_proto::VersionVector;
use tidegate_proto::call::CallError;
use tidegate_proto::frame::{EntityRecord, Frame, Heartbeat, Leave, Span, Spans};

use crate::calls::CallLog;
use crate::connections::{Connections, Position, StreamItem};
use crate::database::Database;
use crate::network::{Delays, Event, Faults, Network, PACKET_OVERHEAD, cuts_between};
use crate::node::{EPOCH_MS, EntityKey, Node};

/// Interval at which each node checks its connections and timers.
const TICK_US: u64 = 100_000;
/// Interval at which a node with a single peer dials its seeds, as in `membership::seeds`. Two pairs find each other so.
const SEED_ROUND_MS: u64 = 5_000;
/// Maximum number of handshakes that a node starts at the same time.
const DIALS_MAX: usize = 16;
/// Time for writing received changes to the disk.
const APPLY_US: u64 = 2_000;
/// Time for writing a full copy to the disk.
const ADOPT_US: u64 = 20_000;
/// Maximum number of full copies that a node sends in parallel.
const COPIES_MAX: usize = 2;
/// Speed at which a full copy is sent.
const COPY_BYTES_PER_US: u64 = 8;
/// Maximum number of events for one node per second of virtual time. More indicate an endless loop.
const INPUTS_MAX: u64 = 50_000;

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

/// A full copy of the configuration.
type FullCopy = Rc<(VersionVector, Vec<EntityRecord>)>;

/// A message between nodes. A leading `u64` is the number of its connection.
#[derive(Clone)]
pub enum Packet {
    /// The first packet of a handshake, with the sender's incarnation and the time limit of the handshake.
    Syn {
        incarnation: u64,
        until_us: u64,
    },
    SynAck(u64),
    /// The last packet of a handshake.
    Established(u64),
    /// A frame with spans has no position.
    Item(u64, Option<Position>, Rc<StreamItem>),
    /// A frame with counts or rights that has passed [`Network::send`].
    Limits(u64, Rc<Frame>),
    Reset(u64),
    Members(Rc<ClusterView>),
    RequestCopy(u64),
    /// `None` if the request failed.
    Copy(u64, Option<FullCopy>),
}

pub enum Timer {
    Tick,
    /// A timer of the replica is due.
    Wake,
    Gossip,
    /// The node polls the database.
    Poll,
    /// Received changes are on the disk.
    Apply(Vec<Span>),
    AdoptCopy(FullCopy),
    CopySent,
    /// The next report of the call with this number is due.
    Answer(u64),
    CallOverdue(u64),
}

/// What happens at a node that its limits have to know. Each names the index of a peer.
pub enum Notice {
    Connected(usize, u64),
    Closed(usize),
    Frame(usize, Rc<Frame>),
    /// A heartbeat, with the measurement of the peer's clock, and the nodes whose counts the peer wants.
    Heartbeat(usize, Heartbeat, Option<ClockSample>, Vec<String>),
}

pub struct World {
    /// A timer has the index of its node and the incarnation of its process, with which it ends.
    pub network: Network<Packet, (usize, u64, Timer)>,
    pub connections: Connections,
    pub calls: CallLog,
    pub nodes: Vec<Node>,
    pub database: Option<Database>,
    /// The newest acknowledged write of each entity: (time, writer, text).
    pub oracle: BTreeMap<EntityKey, (u64, String, Option<String>)>,
    pub commits: Vec<TimedWrite>,
    /// Whether all bytes are counted, and not only those of the limits.
    pub count_frames: bool,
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
    /// The nodes that a node without connections dials.
    pub seeds: Vec<usize>,
    /// Notices with the index of their node; `None` if the nodes have no limits.
    pub notices: Option<VecDeque<(usize, Notice)>>,
    /// Time at which the disk of each node will have finished all scheduled writes.
    busy_us: Vec<u64>,
    /// Second of virtual time in which the inputs of nodes are being counted.
    second: u64,
}

impl World {
    pub fn new(count: usize, seed: u64, postgres: bool) -> Self {
        let mut world = Self {
            network: Network::new(count, Delays::Regions, seed),
            connections: Connections::default(),
            calls: CallLog::default(),
            nodes: (0..count).map(|index| Node::new(index, postgres)).collect(),
            database: postgres.then(Database::default),
            oracle: BTreeMap::new(),
            commits: Vec::new(),
            count_frames: false,
            disconnected: Vec::new(),
            pulls: 0,
            full_copies: 0,
            lying_nodes: BTreeSet::new(),
            silent_nodes: BTreeSet::new(),
            synchronized_clocks: false,
            liars: BTreeSet::new(),
            outdated: Vec::new(),
            seeds: (0..count.min(3)).collect(),
            notices: None,
            busy_us: vec![0; count],
            second: 0,
        };
        (0..count).for_each(|index| world.start(index));
        world
    }

    pub fn start(&mut self, index: usize) {
        self.nodes[index].start(self.network.now_us);
        self.open_call_table(index);
        let offset = self.network.random.between(0, TICK_US);
        self.after(index, offset, Timer::Tick);
        self.after(index, offset * 9, Timer::Gossip);
        if self.database.is_some() {
            self.after(index, offset, Timer::Poll);
        }
    }

    /// Ends a process like `kill -9`: no peer receives a close frame.
    pub fn crash(&mut self, index: usize) {
        self.nodes[index].process = None;
    }

    /// Sends a `Leave` frame to all peers of a node, as at the start of a graceful shutdown. The process continues.
    pub fn leave(&mut self, index: usize) {
        for (_, peer) in self.links(index) {
            let peer = self.nodes[peer].name.clone();
            self.send(index, &peer, Frame::Leave(Leave { extensions: Vec::new() }));
        }
    }

    pub fn run_ms(&mut self, ms: u64) {
        let until_us = self.network.now_us + ms * 1_000;
        while let Some(event) = self.network.next_event(until_us) {
            self.step(event);
        }
    }

    /// Runs until all running nodes are equal. Returns the time taken in ms.
    pub fn run_until_equal_ms(&mut self, limit_ms: u64) -> u64 {
        let since_us = self.network.now_us;
        while !self.is_equal() {
            assert!(
                self.network.now_us - since_us <= limit_ms * 1_000,
                "the nodes are not equal after {limit_ms} ms: {}",
                self.describe()
            );
            self.run_ms(10);
        }
        (self.network.now_us - since_us) / 1_000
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
        let now_us = self.network.now_us;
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
        self.network.faults.cuts = cuts_between(groups).into_iter().collect();
    }

    /// Ends all faults of the network.
    pub fn heal(&mut self) {
        self.network.faults = Faults::default();
    }

    pub fn view(&self, index: usize) -> ClusterView {
        let process = self.nodes[index].process.as_ref().expect("the node is running");
        process.members.view(self.network.now_ms())
    }

    pub fn state_of(&self, viewer: usize, index: usize) -> Option<MemberState> {
        let name = &self.nodes[index].name;
        self.view(viewer).nodes.iter().find(|member| member.node_id == *name).map(|member| member.state)
    }

    /// Whether each running node sees all other running nodes as alive.
    pub fn is_one_cluster(&self) -> bool {
        let up: Vec<usize> = (0..self.nodes.len()).filter(|index| self.nodes[*index].process.is_some()).collect();
        up.iter().map(|viewer| self.view(*viewer)).all(|view| {
            let alive = view.nodes.iter().filter(|member| member.state == MemberState::Alive);
            let alive: BTreeSet<&String> = alive.map(|member| &member.node_id).collect();
            up.iter().all(|index| alive.contains(&self.nodes[*index].name))
        })
    }

    pub fn run_until_ms(&mut self, limit_ms: u64, expected: &str, condition: impl Fn(&Self) -> bool) -> u64 {
        let since_us = self.network.now_us;
        while !condition(self) {
            assert!(self.network.now_us - since_us <= limit_ms * 1_000, "not within {limit_ms} ms: {expected}");
            self.run_ms(10);
        }
        (self.network.now_us - since_us) / 1_000
    }

    fn describe(&self) -> String {
        let line = |node: &Node| {
            let connections = node.process.as_ref().map_or(0, |process| process.links.len());
            format!("\n  {} {:?} links {connections} docs {}", node.name, node.disk.vector, node.disk.docs.len())
        };
        self.nodes.iter().map(line).collect()
    }

    /// Sets a timer of a node's current process.
    pub fn after(&mut self, index: usize, delay_us: u64, timer: Timer) {
        self.network.after(delay_us, (index, self.nodes[index].incarnation, timer));
    }

    pub fn step(&mut self, event: Event<Packet, (usize, u64, Timer)>) {
        let stopped_until_us = match &event {
            Event::Arrival { message: Packet::Reset(_), .. } | Event::Timer((_, _, Timer::CopySent)) => 0,
            Event::Arrival { to: index, .. } | Event::Timer((index, ..)) => self.nodes[*index].stopped_until_us,
        };
        if stopped_until_us > self.network.now_us {
            return self.network.schedule(stopped_until_us, event);
        }
        match event {
            Event::Arrival { from, to, message } => self.on_packet(from, to, message),
            Event::Timer((index, incarnation, timer)) if self.is_running(index, incarnation) => {
                self.on_timer(index, timer)
            }
            Event::Timer(_) => {}
        }
        self.check_liveness();
    }

    fn on_packet(&mut self, from: usize, to: usize, packet: Packet) {
        match packet {
            Packet::Syn { incarnation, until_us } => self.on_syn(from, to, incarnation, until_us),
            Packet::SynAck(connection) => self.establish(connection, to, from, true),
            Packet::Established(connection) => self.establish(connection, to, from, false),
            Packet::Item(connection, position, item) => self.arrive(connection, from, to, position, item),
            Packet::Limits(connection, frame) => {
                if self.accepts(connection, from, to, || Packet::Limits(connection, frame.clone())) {
                    self.notice(to, Notice::Frame(from, frame));
                }
            }
            Packet::Reset(connection) => self.close(connection, to, from),
            Packet::Members(view) => self.on_members_received(to, &view),
            Packet::RequestCopy(connection) => self.send_copy(connection, to, from),
            Packet::Copy(connection, copy) => self.on_copy_received(connection, to, from, copy),
        }
    }

    fn on_timer(&mut self, index: usize, timer: Timer) {
        let (node, now_us) = (&mut self.nodes[index], self.network.now_us);
        let unix_ms = node.unix_ms(now_us);
        let Some(process) = node.process.as_mut() else { return };
        match timer {
            Timer::Tick => self.tick(index),
            Timer::Wake => {
                process.next_event_us.take_if(|set_us| *set_us <= now_us);
                self.on_replica_input(index, ReplicaInput::Tick);
                self.after_event(index);
            }
            Timer::Gossip => self.gossip(index),
            Timer::Poll => self.poll_database(index),
            Timer::Apply(spans) => {
                if !node.disk_fails {
                    node.disk.apply(&spans, unix_ms);
                }
                self.on_disk_written(index);
            }
            Timer::AdoptCopy(copy) => {
                node.disk.adopt(&copy.0, &copy.1, unix_ms);
                self.on_disk_written(index);
            }
            Timer::CopySent => process.copies_in_progress -= 1,
            Timer::Answer(call) => self.continue_answer(index, call),
            Timer::CallOverdue(call) => self.end_call(index, call, Some(CallError::Lost)),
        }
    }

    pub fn is_running(&self, index: usize, incarnation: u64) -> bool {
        self.nodes[index].process.is_some() && self.nodes[index].incarnation == incarnation
    }

    pub fn on_member_event(&mut self, index: usize, event: MemberEvent) {
        let now_ms = self.network.now_ms();
        if let Some(process) = self.nodes[index].process.as_mut() {
            process.members.on(event, now_ms);
        }
    }

    pub fn on_replica_input(&mut self, index: usize, input: ReplicaInput) {
        let now_ms = self.network.now_ms();
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        process.inputs += 1;
        let outputs = process.replica.on(input, now_ms);
        for output in outputs {
            self.perform(index, output);
        }
    }

    fn perform(&mut self, index: usize, output: ReplicaOutput) {
        match output {
            ReplicaOutput::Send { peer, frame } => {
                self.pulls += u64::from(matches!(frame, Frame::Pull(_)));
                self.send(index, &peer, frame);
            }
            ReplicaOutput::Apply { spans } => self.schedule_disk_write(index, APPLY_US, Timer::Apply(spans)),
            ReplicaOutput::Fetch { peer } => {
                self.full_copies += 1;
                match self.link(index, &peer) {
                    Some((connection, to)) => self.network.send_reliably(index, to, Packet::RequestCopy(connection)),
                    None => self.on_replica_input(index, ReplicaInput::FetchFailed { peer }),
                }
            }
            ReplicaOutput::Forward { span, sender } => {
                self.liars.insert(sender);
                let unix_ms = self.nodes[index].unix_ms(self.network.now_us);
                let span = self.nodes[index].disk.write_span(span.changes, unix_ms);
                self.on_replica_input(index, ReplicaInput::LocalSpan { span });
            }
            ReplicaOutput::Disconnect { peer, reason } => {
                self.disconnected.push((index, peer.clone(), reason));
                if let Some((connection, to)) = self.link(index, &peer) {
                    self.close(connection, index, to);
                }
            }
        }
    }

    /// Schedules a write to a node's disk after the writes that are already scheduled.
    fn schedule_disk_write(&mut self, index: usize, time_us: u64, timer: Timer) {
        let at_us = self.busy_us[index].max(self.network.now_us) + time_us;
        self.busy_us[index] = at_us;
        self.after(index, at_us - self.network.now_us, timer);
    }

    /// Reports the node's version vector to its replica after a write to its disk.
    fn on_disk_written(&mut self, index: usize) {
        let vector = self.nodes[index].disk.vector.clone();
        self.on_replica_input(index, ReplicaInput::Applied { vector });
        self.after_event(index);
    }

    /// Updates a node after an event: passes its version vector to its member list, sends the heartbeats that are due,
    /// and schedules the next event of its replica. Checks that the version vector has not decreased.
    pub fn after_event(&mut self, index: usize) {
        let (now_us, now_ms) = (self.network.now_us, self.network.now_ms());
        let node = &mut self.nodes[index];
        let (unix_ms, vector) = (node.unix_ms(now_us), node.disk.vector.clone());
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
                self.after(index, at_us - now_us, Timer::Wake);
            }
        }
        for (peer, beat) in beats {
            self.send(index, &peer, Frame::Heartbeat(beat));
        }
    }

    fn tick(&mut self, index: usize) {
        self.after(index, TICK_US, Timer::Tick);
        self.on_replica_input(index, ReplicaInput::Tick);
        let now_ms = self.network.now_ms();
        let Some(process) = self.nodes[index].process.as_mut() else { return };
        process.members.check_peers(now_ms);
        let mut addresses = process.members.due_to_dial(DIALS_MAX, now_ms);
        let is_seed_round = now_ms % SEED_ROUND_MS < TICK_US / 1_000;
        if process.links.is_empty() || process.links.len() == 1 && is_seed_round {
            addresses.extend(self.seeds.iter().map(|seed| self.nodes[*seed].address.clone()));
        }
        for address in addresses {
            self.dial(index, address);
        }
        self.network.resume(index);
        self.close_idle_connections(index);
        self.after_event(index);
    }

    pub fn on_frame(&mut self, me: usize, sender: usize, frame: Frame) {
        let peer = self.nodes[sender].name.clone();
        match frame {
            Frame::Heartbeat(beat) => {
                if self.nodes[sender].disk.instance > self.nodes[me].disk.instance {
                    self.catch_up(me);
                }
                self.notice_heartbeat(me, sender, &beat);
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
            Frame::Counts(_) | Frame::CountsPull(_) | Frame::RightsRequest(_) | Frame::RightsGrant(_) => {
                return self.notice(me, Notice::Frame(sender, Rc::new(frame)));
            }
            Frame::Hello(_)
            | Frame::Fetch(_)
            | Frame::Chunk(_)
            | Frame::Gossip(_)
            | Frame::TargetHealth(_)
            | Frame::ProbeFailures(_) => {}
            Frame::Query(_) | Frame::Report(_) => panic!("a frame of a call outside its stream"),
        }
        self.after_event(me);
    }

    pub fn notice(&mut self, me: usize, notice: Notice) {
        if let Some(notices) = &mut self.notices {
            notices.push_back((me, notice));
        }
    }

    fn notice_heartbeat(&mut self, me: usize, sender: usize, beat: &Heartbeat) {
        let (node, peer, now_ms) = (&self.nodes[me], &self.nodes[sender].name, self.network.now_ms());
        let Some(process) = node.process.as_ref().filter(|_| self.notices.is_some()) else { return };
        let sample = process.members.clock_sample(peer, beat, now_ms, node.unix_ms(self.network.now_us));
        self.notice(
            me,
            Notice::Heartbeat(sender, beat.clone(), sample, process.members.to_forward(peer, beat, now_ms)),
        );
    }

    /// Processes received spans as the production code does: removes those that another member forged in the name of
    /// this node, and those with timestamps in the future. Passes the others to the replica.
    fn on_spans(&mut self, me: usize, peer: String, mut spans: Spans) {
        if let Some(origin) = self.compare_origins(me, &peer, &spans.vector) {
            spans.spans.retain(|span| span.origin != origin);
        }
        let is_ahead = self.synchronized_clocks
            && remove_future_spans(&mut spans.spans, EPOCH_MS + self.network.now_ms()).is_some();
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
        if let Some(process) = &mut self.nodes[me].process {
            process.members.vector_received(peer, vector);
        }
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
                let unix_ms = self.nodes[me].unix_ms(self.network.now_us);
                if let Some(span) = self.nodes[me].disk.renew_origin(unix_ms) {
                    self.on_replica_input(me, ReplicaInput::LocalSpan { span });
                }
                Some(origin)
            }
        }
    }

    fn send_copy(&mut self, connection: u64, me: usize, requester: usize) {
        let Some((own, _)) = self.connections.ends(connection, me, requester) else { return };
        let answers = self.is_running(me, own.incarnation) && !self.silent_nodes.contains(&me);
        let delay_us = self.network.reliable_delay_us(me, requester);
        let node = &mut self.nodes[me];
        let Some(process) = node.process.as_mut().filter(|process| answers && process.copies_in_progress < COPIES_MAX)
        else {
            let wait_us = if answers { 0 } else { 2_000_000 };
            return self.network.deliver_after(delay_us + wait_us, me, requester, Packet::Copy(connection, None));
        };
        process.copies_in_progress += 1;
        let copy = Rc::new((node.disk.vector.clone(), node.disk.records()));
        let sending_us = copy.1.iter().map(|record| record.size() as u64).sum::<u64>() / COPY_BYTES_PER_US;
        self.after(me, sending_us, Timer::CopySent);
        self.network.deliver_after(2 * delay_us + sending_us, me, requester, Packet::Copy(connection, Some(copy)));
    }

    fn on_copy_received(&mut self, connection: u64, me: usize, sender: usize, copy: Option<FullCopy>) {
        let Some((own, other)) = self.connections.ends(connection, me, sender) else { return };
        if !self.is_running(me, own.incarnation) {
            return;
        }
        match copy.filter(|_| own.open && other.open && !self.network.is_cut(sender, me)) {
            Some(copy) => self.schedule_disk_write(me, ADOPT_US, Timer::AdoptCopy(copy)),
            None => {
                let peer = self.nodes[sender].name.clone();
                self.on_replica_input(me, ReplicaInput::FetchFailed { peer });
                self.after_event(me);
            }
        }
    }

    /// Sends the node's list of members to a random peer, once per second. Lost messages are not retransmitted.
    fn gossip(&mut self, index: usize) {
        self.after(index, 1_000_000, Timer::Gossip);
        let links = self.links(index);
        if links.is_empty() {
            return;
        }
        let ((_, to), view) = (links[self.network.random.below(links.len())], self.view(index));
        // Real nodes exchange digests and differences: about 48 compressed bytes per member in each direction.
        for node in [index, to] {
            self.count_bytes(node, 48 * view.nodes.len() as u64 + PACKET_OVERHEAD);
        }
        if !self.network.is_cut(index, to) && !self.network.random.chance(self.network.faults.loss) {
            self.network.send_reliably(index, to, Packet::Members(Rc::new(view)));
        }
    }

    pub fn count_bytes(&mut self, index: usize, len: u64) {
        self.network.bytes[index] += if self.count_frames { len } else { 0 };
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
    fn poll_database(&mut self, index: usize) {
        let up = self.nodes[..index].iter().filter(|node| node.process.is_some()).count();
        self.after(index, if up < 3 { 1_000_000 } else { 60_000_000 }, Timer::Poll);
        self.catch_up(index);
    }

    /// Loads changes from the database. Returns false if the database is unavailable.
    pub fn catch_up(&mut self, index: usize) -> bool {
        let is_reachable = |it: &Database| {
            it.up
                && it.unreachable_from != Some(index)
                && it.beside.is_none_or(|at| !self.network.is_separated(index, at))
        };
        let Some(database) = self.database.as_mut().filter(|database| is_reachable(database)) else { return false };
        let disk = &mut self.nodes[index].disk;
        disk.instance = database.instance;
        match database.since(disk) {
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

    /// Checks the number of events per second of each node, and removes closed connections.
    fn check_liveness(&mut self) {
        let second = self.network.now_us / 1_000_000;
        if second != self.second {
            self.second = second;
            for node in &mut self.nodes {
                if let Some(process) = node.process.as_mut() {
                    assert!(process.inputs <= INPUTS_MAX, "{} processes events in an endless loop", node.name);
                    process.inputs = 0;
                }
            }
            self.connections.remove_closed(self.network.now_us);
        }
    }
}
