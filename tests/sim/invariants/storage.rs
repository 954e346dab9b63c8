//! The volumes of the nodes, the table `counts`, and the tasks of the persisters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidegate_limits::checkpoint::Checkpoint;
use tidegate_limits::checkpoint::persister::{
    DatabaseReach, PersisterHost, PersisterInput, PersisterTask, StoredCounts,
};
use tidegate_limits::database_poll::DatabasePoll;
use tidegate_limits::escrow::{EscrowInput, LeaseOutcome, LeaseWrite};
use tidegate_limits::usage::part::PartId;
use tidegate_proto::call::CallError;

use crate::invariants::cluster::{Job, LimitCluster};
use crate::invariants::metering::UsageRows;
use crate::invariants::process::TimedSync;

/// Numbers of appended checkpoints from which the file and the rows are merged. Far fewer than in production.
const APPENDED_MAX: usize = 6;
const ROWS_MAX: usize = 20;
/// Interval in ms at which each of three nodes polls the database in its turn.
const POLL_INTERVAL_MS: u64 = 3_000;
/// Round trip to the database in ms.
pub const DATABASE_MS: u64 = 40;

/// The files of limits on the disk of a node.
#[derive(Clone, Default)]
pub struct Volume {
    pub counts: Vec<u8>,
    pub strict: Option<String>,
    pub leases: Vec<u8>,
    pub usage: BTreeMap<PartId, Vec<u8>>,
    /// Tells the file of leases from its copies.
    pub stamp: u64,
    pub is_full: bool,
    /// Number of the last process that has started with this volume.
    pub writer: Option<usize>,
}

/// A write to one of the files of strict limits.
pub enum StrictWrite {
    Shares(String),
    Leases(LeaseWrite),
}

#[derive(Clone, Default)]
pub struct CountRows {
    pub rows: Vec<(i64, Vec<u8>)>,
    pub last_id: i64,
    pub usage: UsageRows,
    /// The parcels of permits that no node has claimed, each with its epoch.
    pub deposits: Vec<(u64, Vec<u8>)>,
}

pub struct Host {
    pub volume: Arc<Mutex<Volume>>,
    pub sync: Arc<Mutex<TimedSync>>,
    /// Number of checkpoints since the file was rewritten; `None` if it is not open.
    pub appended: Option<usize>,
}

impl Volume {
    /// Writes leases. If the write fails or its process has ended, `random` determines what remains of it.
    fn write_leases(&mut self, write: &LeaseWrite, is_running: bool, random: usize) -> LeaseOutcome {
        let (bytes, is_whole) = (write.to_bytes(self.stamp), is_running && !self.is_full);
        match write {
            LeaseWrite::Replace(_) if is_whole || random.is_multiple_of(3) => self.leases = bytes,
            LeaseWrite::Replace(_) => {}
            LeaseWrite::Append(_) => self.leases.extend(bytes.iter().take(if is_whole { usize::MAX } else { random })),
        }
        if is_running && self.is_full && random.is_multiple_of(2) {
            self.leases.clear();
            return LeaseOutcome::Removed;
        }
        if is_whole { LeaseOutcome::Written } else { LeaseOutcome::Failed }
    }

    pub fn books(mut bytes: &[u8]) -> Vec<Checkpoint> {
        std::iter::from_fn(|| Checkpoint::decode(&mut bytes).ok()).collect()
    }
}

impl CountRows {
    fn add(&mut self, book: &Checkpoint) {
        self.last_id += 1;
        self.rows.push((self.last_id, book.encode()));
    }
}

impl PersisterHost for Host {
    fn take_received(&mut self) -> Checkpoint {
        let (processes, totals) = self.sync.lock().unwrap().sync.take_received();
        Checkpoint::new(None, processes, totals)
    }

    fn use_book(&mut self, book: Arc<Checkpoint>, changed: &Checkpoint) {
        let TimedSync { sync, now } = &mut *self.sync.lock().unwrap();
        sync.use_book(book, changed, now.cluster_ms);
    }

    fn has_peer_slots(&self) -> bool {
        let TimedSync { sync, now } = &*self.sync.lock().unwrap();
        sync.has_peer_slots(now.cluster_ms)
    }

    fn is_file_full(&self) -> bool {
        self.appended.is_none_or(|appended| appended >= APPENDED_MAX)
    }

    fn append(&mut self, books: &[Checkpoint]) -> bool {
        let mut volume = self.volume.lock().unwrap();
        self.appended = (!volume.is_full).then_some(self.appended.unwrap() + books.len());
        self.appended.inspect(|_| volume.counts.extend(books.iter().flat_map(Checkpoint::encode))).is_some()
    }

    fn rewrite(&mut self, book: &Checkpoint) -> bool {
        let mut volume = self.volume.lock().unwrap();
        self.appended = (!volume.is_full).then_some(0);
        self.appended.inspect(|_| volume.counts = book.encode()).is_some()
    }
}

impl LimitCluster {
    pub fn is_database_up(&self) -> bool {
        self.world.database.as_ref().is_some_and(|database| database.up)
    }

    pub fn begin_write(&mut self, node: usize, write: StrictWrite) {
        let delay_ms = self.disk_random.between(0, 20);
        self.after_at(node, delay_ms, Job::Write(write));
    }

    /// Changes the volume, and reports the outcome to the process, if that still runs.
    pub fn finish_write(&mut self, node: usize, write: &StrictWrite) {
        let (volume, random) = (self.volumes[node].clone(), self.disk_random.below(300));
        let (mut volume, is_running) = (volume.lock().unwrap(), self.processes[node].is_some());
        match write {
            StrictWrite::Shares(text) => {
                let input = if volume.is_full { EscrowInput::PersistFailed } else { EscrowInput::Persisted };
                if !volume.is_full {
                    volume.strict = Some(text.clone());
                }
                if is_running {
                    self.after_at(node, random as u64 % 11, Job::Escrow(input));
                }
            }
            StrictWrite::Leases(write) => {
                let outcome = volume.write_leases(write, is_running, random);
                if is_running {
                    let (process, now) = self.enter(node);
                    process.rights.leases_written(outcome, now);
                }
            }
        }
    }

    pub fn poll_persister(&mut self, node: usize) {
        // The node with the lowest index is the nearest to the database.
        let is_near = self.world.links(node).iter().filter(|(_, peer)| *peer < node).count() < 3;
        let reach = DatabaseReach { is_unreachable: !self.is_database_up(), is_near };
        if is_near && !reach.is_unreachable {
            self.poll_database(node);
        }
        self.poll_usage(node, is_near);
        let (process, now) = self.enter(node);
        for task in process.persister.poll(reach, now) {
            let delay_ms = match &task {
                PersisterTask::Ask { node_id, .. } => {
                    self.world.link(node, node_id).map_or(0, |(_, peer)| self.delay_ms(node, peer))
                }
                _ => DATABASE_MS / 2,
            };
            self.after_at(node, delay_ms, Job::Task(task));
        }
    }

    /// The instance never changes, so the persisters have to notice a restore by the tables alone.
    fn poll_database(&mut self, node: usize) {
        let poll = DatabasePoll {
            number: self.now_ms() / POLL_INTERVAL_MS + 1,
            instance: 0,
            last_count_id: self.counts.rows.last().map_or(0, |(id, _)| *id),
            usage_digest: self.counts.usage.digest(),
        };
        let (process, now) = self.enter(node);
        if process.poll_number < poll.number {
            process.poll_number = poll.number;
            process.persister.on_database_poll(poll);
            process.metering.persister.on_database_poll(poll, now);
        }
    }

    /// Performs a task where it arrives, and sends the result back.
    pub fn perform_task(&mut self, node: usize, task: PersisterTask) {
        let (input, delay_ms) = match task {
            PersisterTask::Ask { node_id, incarnation, question } => {
                let peer = self.callee(node, &node_id);
                let book = peer.ok_or(CallError::Lost).map(|peer| {
                    let (process, now) = self.enter(peer);
                    process.persister.answer(&question, now)
                });
                (
                    PersisterInput::Answer { node_id, incarnation, book },
                    peer.map_or(3_000, |peer| self.delay_ms(peer, node)),
                )
            }
            _ if !self.is_database_up() => (PersisterInput::Failed, DATABASE_MS / 2),
            PersisterTask::Store(book) => {
                self.counts.add(&book);
                if self.counts.rows.len() > ROWS_MAX {
                    self.after_at(node, DATABASE_MS / 2, Job::Keeper(PersisterInput::MergeDue));
                }
                (PersisterInput::Stored, DATABASE_MS / 2)
            }
            PersisterTask::Probe => {
                (PersisterInput::Probed(self.counts.rows.last().map_or(0, |(id, _)| *id)), DATABASE_MS / 2)
            }
            PersisterTask::Read { rules, replaces } => {
                let stored = StoredCounts::read(self.counts.rows.clone(), rules);
                if replaces {
                    self.counts.rows.retain(|(id, _)| !stored.ids.contains(id));
                    self.counts.add(&stored.book);
                }
                (PersisterInput::Read(stored), DATABASE_MS / 2)
            }
        };
        self.after_at(node, delay_ms, Job::Keeper(input));
    }
}
