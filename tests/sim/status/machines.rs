//! Machines that run the production code of members and seeds, with models of disks, DNS, gossip and the database.
//!
//! Time advances in steps, frames arrive at once, and there is no configuration. So hours cost little.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use tidegate_cluster::core::member_record::{MemberRecord, unstored};
use tidegate_cluster::core::members::{MemberEvent, Members};
use tidegate_cluster::core::view::{Attendance, MemberState};
use tidegate_cluster::membership::seeds::Seeds;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::Hello;

use crate::node::{EPOCH_MS, Node};

pub const STEP_MS: u64 = 500;
const REGIONS: usize = 3;
/// Time in ms after which a connection without packets ends.
const IDLE_MS: u64 = 8_000;
const GOSSIP_INTERVAL_MS: u64 = 5_000;
/// Time in ms for which a node passes on a process after it last learned something new about it, as chitchat does.
const RUMOUR_MS: u64 = 450_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dns {
    /// One name lists the running machines. Each new node has a new address.
    Running,
    /// That name lists only those in the region of the asker.
    OwnRegion,
    /// The address of each machine is a seed, and never changes.
    Static,
}

pub struct Machines {
    pub all: Vec<Machine>,
    pub now_ms: u64,
    pub dns: Dns,
    /// Whether DNS lists a further address, at which nothing answers.
    pub has_release_machine: bool,
    pub is_database_up: bool,
    /// Whether nodes keep records, and compare the members with them. Otherwise the status is the view of the process.
    pub has_records: bool,
    /// Pairs of machines without a link, the smaller index first.
    pub cuts: BTreeSet<(usize, usize)>,
    /// The rows of the database, each with the time of its write.
    rows: BTreeMap<String, (MemberRecord, u64)>,
    writes: u64,
    ids: u16,
}

pub struct Machine {
    /// The current or last process.
    pub hello: Hello,
    pub process: Option<MemberProcess>,
    /// The id of the writer, the time, and the records.
    disk: (String, u64, Vec<MemberRecord>),
    /// For the laws: the incarnations to which any process on this disk was connected.
    pub met: BTreeSet<u64>,
}

pub struct MemberProcess {
    pub members: Members,
    started_ms: u64,
    seeds: Seeds,
    /// By node id: the machine, the incarnation, and the last time at which the connection worked.
    links: BTreeMap<String, (usize, u64, u64)>,
    /// By incarnation: the process, its gossip heartbeat, and the time at which that arrived.
    rumours: BTreeMap<u64, (Hello, u64, u64)>,
    saved: Option<u64>,
    exchanged: Option<(u64, u64)>,
}

impl Machines {
    /// Creates machines that do not run yet.
    pub fn new(count: usize, dns: Dns, has_database: bool) -> Self {
        let machine = |index| Machine {
            hello: Node::new(index, has_database).hello(),
            process: None,
            disk: Default::default(),
            met: BTreeSet::new(),
        };
        Self {
            all: (0..count).map(machine).collect(),
            now_ms: 0,
            dns,
            has_release_machine: false,
            is_database_up: has_database,
            has_records: true,
            cuts: BTreeSet::new(),
            rows: BTreeMap::new(),
            writes: 0,
            ids: 0,
        }
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.all.len()).filter(|index| self.runs(*index)).collect()
    }

    pub fn runs(&self, index: usize) -> bool {
        self.all[index].process.is_some()
    }

    pub fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&(one.min(other), one.max(other)))
    }

    pub fn is_linked(&self, one: usize, other: usize) -> bool {
        let link = self.all[one].process.as_ref().and_then(|process| process.links.get(&self.all[other].hello.node_id));
        link.is_some_and(|(_, incarnation, _)| *incarnation == self.all[other].hello.incarnation)
            && self.runs(other)
            && !self.is_cut(one, other)
    }

    /// Separates the machines below `border` from the others.
    pub fn split(&mut self, border: usize) {
        let count = self.all.len();
        self.cuts.extend((0..border).flat_map(|one| (border..count).map(move |other| (one, other))));
    }

    /// Gives a stopped machine a new node id.
    pub fn rename(&mut self, index: usize) {
        self.ids += 1;
        self.all[index].hello.node_id = format!("m{}", self.ids);
        if self.dns != Dns::Static {
            self.all[index].hello.address = format!("10.0.1.1:{}", self.ids);
        }
    }

    pub fn erase_disk(&mut self, index: usize) {
        self.all[index].disk = Default::default();
        self.all[index].met.clear();
    }

    pub fn start(&mut self, index: usize) {
        let machine = &mut self.all[index];
        // Unique among all processes, because each start takes a step.
        machine.hello.incarnation = EPOCH_MS + self.now_ms;
        let mut members = Members::new(&machine.hello, VersionVector::default());
        let (writer, written_ms, records) = machine.disk.clone();
        members
            .merge_records(records.into_iter().map(|it| it.restored(&writer, self.now_ms - written_ms)).collect(), 0);

        machine.process = Some(MemberProcess {
            members,
            started_ms: self.now_ms,
            seeds: Seeds::new(vec![String::new()], [machine.hello.address.parse().unwrap()].into()),
            links: BTreeMap::new(),
            rumours: BTreeMap::new(),
            saved: None,
            exchanged: None,
        });
        self.run_ms(STEP_MS);
    }

    pub fn stop(&mut self, index: usize) {
        let (process, now_ms) = self.process(index);
        process.members.record_departure(now_ms);
        process.saved = None;
        process.exchanged = None;
        self.store(index);

        let node_id = self.all[index].hello.node_id.clone();
        for peer in self.linked(index) {
            self.on(peer, MemberEvent::Left { node_id: node_id.clone() });
            self.disconnect(peer, node_id.clone());
        }
        self.all[index].process = None;
    }

    pub fn remove(&mut self, index: usize, name: &str) {
        let unix_ms = EPOCH_MS + self.now_ms;
        let (process, now_ms) = self.process(index);
        process.members.remove(name, unix_ms, now_ms).unwrap();
    }

    pub fn status(&self, index: usize) -> Attendance {
        let process = self.all[index].process.as_ref().unwrap();
        let now_ms = self.now_ms - process.started_ms;
        if self.has_records { process.members.attendance(now_ms) } else { process.members.view(now_ms).into() }
    }

    /// Whether `cluster status --check` succeeds.
    pub fn passes(&self, index: usize) -> bool {
        let status = self.status(index);
        status.view.nodes.iter().all(|member| matches!(member.state, MemberState::Alive | MemberState::Left))
            && status.problems().is_empty()
    }

    pub fn run_ms(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.now_ms += STEP_MS;
            for index in self.running() {
                self.close_idle_links(index);
                self.dial(index);
                self.send_heartbeats(index);
                self.store(index);
                if self.now_ms.is_multiple_of(GOSSIP_INTERVAL_MS) {
                    for peer in self.linked(index) {
                        self.gossip(index, peer);
                    }
                }
            }
        }
    }

    /// Lets time pass in one step, in which the working connections carry frames.
    pub fn skip_ms(&mut self, ms: u64) {
        self.now_ms += ms;
        for index in self.running() {
            for peer in self.linked(index) {
                self.on(index, MemberEvent::Frame { node_id: self.all[peer].hello.node_id.clone() });
            }
        }
        self.run_ms(STEP_MS);
    }

    /// Returns the process of a machine, and its monotonic time.
    fn process(&mut self, index: usize) -> (&mut MemberProcess, u64) {
        let process = self.all[index].process.as_mut().unwrap();
        let now_ms = self.now_ms - process.started_ms;
        (process, now_ms)
    }

    fn on(&mut self, index: usize, event: MemberEvent) {
        let (process, now_ms) = self.process(index);
        process.members.on(event, now_ms);
    }

    fn linked(&self, index: usize) -> Vec<usize> {
        (0..self.all.len()).filter(|peer| self.is_linked(index, *peer) && self.is_linked(*peer, index)).collect()
    }

    fn address(&self, index: usize) -> SocketAddr {
        self.all[index].hello.address.parse().unwrap()
    }

    fn disconnect(&mut self, index: usize, node_id: String) {
        self.process(index).0.links.remove(&node_id);
        self.on(index, MemberEvent::Disconnected { node_id });
    }

    fn close_idle_links(&mut self, index: usize) {
        let working: Vec<_> = self.linked(index).into_iter().map(|peer| self.all[peer].hello.incarnation).collect();
        let (process, now_ms) = self.process(index);
        let mut idle = Vec::new();
        for (node_id, (_, incarnation, worked_ms)) in &mut process.links {
            if working.contains(incarnation) {
                *worked_ms = now_ms;
            } else if now_ms > *worked_ms + IDLE_MS {
                idle.push(node_id.clone());
            }
        }
        for node_id in idle {
            self.disconnect(index, node_id);
        }
    }

    fn look_up(&self, asker: usize) -> Vec<Vec<SocketAddr>> {
        if self.dns == Dns::Static {
            return (0..self.all.len()).map(|index| vec![self.address(index)]).collect();
        }
        let listed =
            self.running().into_iter().filter(|it| self.dns == Dns::Running || it % REGIONS == asker % REGIONS);
        let release = self.has_release_machine.then(|| SocketAddr::from(([10, 0, 2, 1], 8005)));
        vec![listed.map(|index| self.address(index)).chain(release).collect()]
    }

    fn dial(&mut self, index: usize) {
        let (process, now_ms) = self.process(index);
        let now = Duration::from_millis(now_ms);
        process.members.check_peers(now_ms);
        let alive = process.members.peers_for_seeds(now_ms);
        if process.seeds.due_to_look_up(alive, now).is_some() {
            let found = self.look_up(index);
            let lookups = found.iter().map(|seed| seed.iter().map(|address| (*address, None)).collect()).collect();
            let (process, _) = self.process(index);
            process.seeds.set_addresses(found.concat());
            process.members.seeds_resolved(lookups, now_ms);
        }

        let (process, _) = self.process(index);
        let mut addresses = process.members.due_to_dial(16, now_ms);
        addresses.extend(process.seeds.due_to_dial(alive, &[], now).iter().map(ToString::to_string));
        for peer in 0..self.all.len() {
            let answers = addresses.contains(&self.all[peer].hello.address) && self.runs(peer) && peer != index;
            if answers && !self.is_cut(index, peer) && !self.is_linked(index, peer) {
                self.accept(index, peer);
                self.accept(peer, index);
            }
        }
    }

    fn accept(&mut self, index: usize, peer: usize) {
        let hello = self.all[peer].hello.clone();
        self.all[index].met.insert(hello.incarnation);
        let (process, now_ms) = self.process(index);
        process.links.insert(hello.node_id.clone(), (peer, hello.incarnation, now_ms));
        process.members.on(MemberEvent::Connected(hello), now_ms);
        self.gossip(peer, index);
    }

    fn send_heartbeats(&mut self, index: usize) {
        let unix_ms = EPOCH_MS + self.now_ms;
        let (process, now_ms) = self.process(index);
        for (receiver, heartbeat) in process.members.due_heartbeats(now_ms, unix_ms) {
            let (peer, ..) = self.process(index).0.links[&receiver];
            if self.all[peer].hello.node_id == receiver && self.is_linked(index, peer) {
                self.on(peer, MemberEvent::Heartbeat { node_id: self.all[index].hello.node_id.clone(), heartbeat });
            }
        }
    }

    fn gossip(&mut self, from: usize, to: usize) {
        let now_ms = self.now_ms;
        let own = self.all[from].hello.clone();
        let mut rumours = std::mem::take(&mut self.process(from).0.rumours);
        rumours.insert(own.incarnation, (own, now_ms, now_ms));

        for (hello, beat, _) in rumours.values().filter(|(.., arrived_ms)| now_ms < arrived_ms + RUMOUR_MS) {
            let known = &mut self.process(to).0.rumours;
            if known.get(&hello.incarnation).is_none_or(|(_, known_beat, _)| known_beat < beat) {
                known.insert(hello.incarnation, (hello.clone(), *beat, now_ms));
                let Hello { node_id, address, region, incarnation, version, .. } = hello.clone();
                self.on(to, MemberEvent::Discovered { node_id, address, region, incarnation, version });
            }
        }
        self.process(from).0.rumours = rumours;
    }

    /// Writes changed records to the disk, and exchanges them with the database.
    fn store(&mut self, index: usize) {
        let machine = &mut self.all[index];
        let Some(process) = machine.process.as_mut().filter(|_| self.has_records) else { return };
        let now_ms = self.now_ms - process.started_ms;
        let version = process.members.records_version();
        if process.saved.replace(version) != Some(version) {
            machine.disk = (machine.hello.node_id.clone(), self.now_ms, process.members.records(now_ms));
        }

        if self.is_database_up && process.exchanged.replace((self.writes, version)) != Some((self.writes, version)) {
            let rows = self.rows.values().map(|(row, written_ms)| row.clone().restored("", self.now_ms - written_ms));
            let rows: Vec<_> = rows.collect();
            process.members.merge_records(rows.clone(), now_ms);
            for record in unstored(process.members.records(now_ms), &rows) {
                self.rows.insert(record.node_id.clone(), (record, self.now_ms));
                self.writes += 1;
            }
        }
    }
}
