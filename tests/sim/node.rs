//! A simulated node: the production state machines, and a model of the disk with its entities.

use std::collections::BTreeMap;

use tidegate_cluster::core::hybrid_clock::HybridClock;
use tidegate_cluster::core::members::Members;
use tidegate_cluster::core::registers::{Presence, RegisterEntry, Registers};
use tidegate_cluster::core::replica::Replica;
use tidegate_cluster::core::routes::announce_routing;
use tidegate_cluster::core::writer::{Writer, origin_of};
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityChange, EntityRecord, Hello, Span};

use crate::calls::OpenCalls;
use crate::network::regions::REGIONS;

/// Unix time in ms at virtual time 0.
pub const EPOCH_MS: u64 = 1_764_000_000_000;

/// Kind and id of an entity.
pub type EntityKey = (String, [u8; 16]);

/// The persistent state of a node.
#[derive(Clone, Debug)]
pub struct Disk {
    /// The origin of the current process: the name under which it numbers its transactions.
    pub writer: Writer,
    /// Number of applied transactions of each origin.
    pub vector: VersionVector,
    /// Timestamp and origin of the newest write of each entity, also of deleted ones.
    pub registers: Registers,
    /// The documents of all entities.
    pub docs: BTreeMap<EntityKey, String>,
    pub clock: HybridClock,
    /// Whether the cluster uses PostgreSQL. Then all writes have one order, and no registers are needed.
    pub postgres: bool,
    /// The instance of the database that the node has read last.
    pub instance: u64,
}

/// The volatile state of a node, lost in a crash.
pub struct Process {
    pub members: Members,
    pub replica: Replica,
    pub calls: OpenCalls,
    /// Connections by peer name: (connection number, index of the peer).
    pub links: BTreeMap<String, (u64, usize)>,
    /// Number of full copies of the configuration that the process is sending.
    pub copies_in_progress: usize,
    /// Number of inputs to the replica in the current second, to detect endless loops.
    pub inputs: u64,
    /// Time of the next scheduled event for the replica.
    pub next_event_us: Option<u64>,
}

pub struct Node {
    pub name: String,
    region: usize,
    pub address: String,
    pub disk: Disk,
    /// Number of origins that this node has used. Each process uses a new one.
    pub origins: u32,
    pub incarnation: u64,
    pub process: Option<Process>,
    /// Time until which the process is paused (SIGSTOP). Its events are processed afterwards.
    pub stopped_until_us: u64,
    /// Difference between its wall clock and the true time.
    pub skew_ms: i64,
    /// Whether writes to the disk fail.
    pub disk_fails: bool,
    /// The disk's version vector at the last check. It must never decrease.
    pub applied: VersionVector,
}

impl Disk {
    pub fn new(writer: Writer, postgres: bool) -> Self {
        let vector = VersionVector { epoch: 1, ..VersionVector::default() };
        let (registers, docs, clock) = (Registers::default(), BTreeMap::new(), HybridClock::default());
        Self { writer, vector, registers, docs, clock, postgres, instance: 0 }
    }

    /// Commits writes of this node to the embedded store.
    pub fn commit(&mut self, writes: &[(EntityKey, Option<String>)], unix_ms: u64) -> Span {
        let mut changes = Vec::new();
        for ((kind, id), text) in writes {
            let time = self.clock.stamp(unix_ms, self.registers.timestamp_of(kind, id));
            changes.push(EntityChange { kind: kind.clone(), id: *id, time, text: text.clone() });
        }
        self.write_span(changes, unix_ms)
    }

    /// Gives this process a new origin, and writes its changes again under it. Returns the transaction, or `None` if
    /// the process has written nothing. Needed if a peer has transactions of the old origin that this process did not
    /// write.
    pub fn renew_origin(&mut self, unix_ms: u64) -> Option<Span> {
        let origin = self.writer.origin().to_owned();
        let change = |entry: RegisterEntry<'_>| EntityChange {
            kind: entry.kind.to_owned(),
            id: *entry.id,
            time: entry.time,
            text: self.docs.get(&(entry.kind.to_owned(), *entry.id)).cloned(),
        };
        let own = self.registers.iter_after(None).filter(|entry| entry.origin == origin);
        let changes: Vec<EntityChange> = own.map(change).collect();
        self.writer = self.writer.renewed(1);
        (!changes.is_empty()).then(|| self.write_span(changes, unix_ms))
    }

    /// Commits changes as the next transaction of this process.
    pub fn write_span(&mut self, changes: Vec<EntityChange>, unix_ms: u64) -> Span {
        let origin = self.writer.origin().to_owned();
        let after = self.vector.count(&origin);
        let span = Span { epoch: self.vector.epoch, origin, after, upto: after + 1, changes };
        self.apply(std::slice::from_ref(&span), unix_ms);
        span
    }

    /// Applies transactions, and skips those that were applied before or that do not continue the version vector.
    pub fn apply(&mut self, spans: &[Span], unix_ms: u64) {
        for span in spans {
            let count = self.vector.count(&span.origin);
            if span.epoch != self.vector.epoch || span.after > count || span.upto <= count {
                continue;
            }
            let winners = if self.postgres { span.changes.iter().collect() } else { self.registers.winners(span) };
            for changed in winners {
                store_text(&mut self.docs, (changed.kind.clone(), changed.id), changed.text.clone());
                self.clock.observe(changed.time, unix_ms);
            }
            if !self.postgres {
                self.registers.merge(span);
            }
            self.vector.advance(&span.origin, span.upto);
        }
    }

    /// Returns all entities and tombstones, as the content of a full copy.
    pub fn records(&self) -> Vec<EntityRecord> {
        if self.postgres {
            let record = |((kind, id), text): (&EntityKey, &String)| EntityRecord {
                kind: kind.clone(),
                id: *id,
                time: 0,
                origin: String::new(),
                text: Some(text.clone()),
            };
            return self.docs.iter().map(record).collect();
        }
        let all = self.registers.iter_after(None);
        let record = |entry: RegisterEntry<'_>| {
            let key = (entry.kind.to_owned(), *entry.id);
            let text = (entry.presence == Presence::Present).then(|| self.docs[&key].clone());
            EntityRecord { kind: key.0, id: key.1, time: entry.time, origin: entry.origin.to_owned(), text }
        };
        all.map(record).collect()
    }

    /// Applies a full copy from a peer. The copy replaces all entities if the cluster uses PostgreSQL or the copy has a
    /// newer epoch. Otherwise the newest write of each entity wins.
    pub fn adopt(&mut self, vector: &VersionVector, records: &[EntityRecord], unix_ms: u64) {
        if self.postgres || vector.epoch > self.vector.epoch {
            if vector.covers(&self.vector) {
                self.vector = vector.clone();
                self.docs.clear();
                for record in records {
                    store_text(&mut self.docs, (record.kind.clone(), record.id), record.text.clone());
                }
            }
            return;
        }
        if vector.epoch < self.vector.epoch {
            return;
        }
        let adoption = self.registers.plan_adoption((&self.vector, vector), records, unix_ms);
        for key in &adoption.removals {
            self.docs.remove(key);
        }
        for record in &adoption.winners {
            store_text(&mut self.docs, (record.kind.clone(), record.id), record.text.clone());
        }
        self.registers.apply_adoption(vector.epoch, &adoption);
        vector.counts.iter().for_each(|(origin, count)| self.vector.advance(origin, *count));
    }
}

impl Node {
    pub fn new(index: usize, postgres: bool) -> Self {
        let name = format!("n{index:02}");
        Self {
            region: index,
            address: format!("10.0.0.{}:8005", index + 1),
            disk: Disk::new(Writer::new(String::new(), origin_of(&name, 0)), postgres),
            origins: 0,
            incarnation: 0,
            process: None,
            stopped_until_us: 0,
            skew_ms: 0,
            disk_fails: false,
            applied: VersionVector { epoch: 1, ..VersionVector::default() },
            name,
        }
    }

    pub fn unix_ms(&self, now_us: u64) -> u64 {
        (EPOCH_MS + now_us / 1_000).saturating_add_signed(self.skew_ms)
    }

    pub fn hello(&self) -> Hello {
        let mut extensions = Vec::new();
        announce_routing(&mut extensions);
        Hello {
            cluster_id: "sim".into(),
            node_id: self.name.clone(),
            region: REGIONS[self.region % REGIONS.len()].0.into(),
            incarnation: self.incarnation,
            address: self.address.clone(),
            version: "0.1.0".into(),
            oldest: 1,
            newest: 1,
            store: if self.disk.postgres { "postgres" } else { "embedded" }.into(),
            extensions,
        }
    }

    /// Starts a process with the state on the disk.
    pub fn start(&mut self, now_us: u64) {
        self.incarnation = self.unix_ms(now_us).max(self.incarnation + 1);
        self.origins += 1;
        let previous = self.disk.writer.origin().to_owned();
        // The origins of two processes are 256 apart, so that `renew_origin` finds unused ones between them.
        self.disk.writer = Writer::new(previous, origin_of(&self.name, self.origins << 8));
        let members = Members::new(&self.hello(), self.disk.vector.clone());
        let replica = Replica::new(self.disk.vector.clone());
        self.process = Some(Process {
            members,
            replica,
            calls: OpenCalls::default(),
            links: BTreeMap::new(),
            copies_in_progress: 0,
            inputs: 0,
            next_event_us: None,
        });
    }

    pub fn lose_disk(&mut self) {
        self.disk = Disk::new(Writer::new(String::new(), origin_of(&self.name, 0)), self.disk.postgres);
        self.applied = self.disk.vector.clone();
    }
}

/// Stores the document of an entity, or deletes the entity for `None`.
pub fn store_text(docs: &mut BTreeMap<EntityKey, String>, key: EntityKey, text: Option<String>) {
    match text {
        Some(text) => docs.insert(key, text),
        None => docs.remove(&key),
    };
}
