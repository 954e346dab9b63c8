//! Keeps the register and the table of peers consistent, and exchanges the records with the peers.
//!
//! A record travels once over each connection, in heartbeats that are due anyway. A peer that sends an outdated record
//! gets the current one. Frames outweigh records: no record ends a peer from which frames arrive.

use tidegate_proto::frame::{Heartbeat, Hello};

use crate::core::member_record::{FINAL, MemberFate, MemberRecord};
use crate::core::members::Members;
use crate::core::members::known_peer::{DEAD_MS, KnownPeer};
use crate::core::members::peer_table::LEFT_KEPT_MS;
use crate::core::members::register::{MemberRegister, RegisteredNode, records_in};
use crate::core::members::removals::{Removal, removals_in};
use crate::core::members::schedule::HeartbeatKind;
use crate::core::view::MemberState;

/// Time in ms after the end of a process in which its last frames may still arrive.
const IN_FLIGHT_MS: u64 = 1_000;
/// Maximum number of peers that get additional heartbeats at a time, for records that did not fit into the last one.
const BACKLOG_PEERS_MAX: usize = 4;

impl Members {
    /// Returns the records of all nodes, including this one.
    pub fn records(&self, now_ms: u64) -> Vec<MemberRecord> {
        self.register.entries.values().map(|entry| entry.current(now_ms)).collect()
    }

    /// Returns a number that grows when the records change in more than their ages.
    pub fn records_version(&self) -> u64 {
        self.records_version
    }

    /// Merges records from the disk, the database or a peer.
    pub fn merge_records(&mut self, records: Vec<MemberRecord>, now_ms: u64) {
        for record in records {
            if record.node_id != self.me.node_id {
                self.register.merge(record, now_ms);
            } else if record.incarnation == self.me.incarnation && record.renewals != FINAL {
                self.register.merge(record, now_ms);
                self.register.renew(&self.me.node_id, 0, now_ms);
            }
        }
        self.reconcile(now_ms);
    }

    /// Records that this process leaves the cluster.
    pub fn record_departure(&mut self, now_ms: u64) {
        self.register.merge(departure(&self.me, 0), now_ms);
    }

    /// Updates the register from the peers and the peers from the register, and queues the changed records.
    pub(super) fn reconcile(&mut self, now_ms: u64) {
        if let Some(own) = self.register.entries.get_mut(&self.me.node_id) {
            own.is_present = true;
            own.merge_age(0, now_ms);
        }

        let mut gone = Vec::new();
        for peer in self.peers.iter_mut() {
            record_process(&mut self.register, peer, now_ms);
            record_presence(&mut self.register, peer, now_ms);
            if let Some(entry) = self.register.entries.get(&peer.hello.node_id)
                && apply_end(entry, peer, now_ms)
            {
                gone.push(peer.hello.node_id.clone());
            }
        }
        for node_id in gone {
            self.peers.discard(&node_id);
        }
        self.queue_changed_records(now_ms);
    }

    /// Whether gossip about this process is out of date, because it has ended and is no longer listed.
    pub(super) fn is_past(&self, hello: &Hello, now_ms: u64) -> bool {
        self.register.entries.get(&hello.node_id).is_some_and(|entry| {
            entry.record.has_ended() && hello.incarnation <= entry.record.incarnation && !is_listed(entry, now_ms)
        })
    }

    /// Queues the records for a new connection.
    pub(super) fn queue_all_records(&mut self, node_id: &str) {
        if let Some(connection) = self.peers.peer_mut(node_id).and_then(|peer| peer.connection.as_mut()) {
            let shared = self.register.entries.iter().filter(|(_, entry)| entry.is_shared());
            connection.unsent_records = shared.map(|(node_id, _)| node_id.clone()).collect();
        }
    }

    /// Returns the records for the next heartbeat to a peer, in at most `len_max` bytes.
    pub(super) fn take_unsent_records(&mut self, node_id: &str, len_max: usize, now_ms: u64) -> Vec<u8> {
        let connection = self.peers.peer_mut(node_id).and_then(|peer| peer.connection.as_mut());
        let Some(connection) = connection else { return Vec::new() };
        let bytes = self.register.encode(&mut connection.unsent_records, len_max, now_ms);
        connection.has_backlog = !bytes.is_empty() && !connection.unsent_records.is_empty();
        bytes
    }

    pub(super) fn continue_backlogs(&mut self, now_ms: u64) {
        let waiting = self.peers.iter().filter(|peer| peer.connection.as_ref().is_some_and(|to| to.has_backlog));
        for peer in waiting.filter(|peer| peer.is_heard(now_ms)).take(BACKLOG_PEERS_MAX) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Applies the removals and the records in a heartbeat of a peer.
    pub(super) fn records_received(&mut self, node_id: &str, heartbeat: &Heartbeat, now_ms: u64) {
        for removal in removals_in(&heartbeat.extensions) {
            self.apply_removal(&removal, now_ms);
        }
        let records = records_in(&heartbeat.extensions);
        if records.is_empty() {
            return;
        }

        self.merge_records(records.clone(), now_ms);
        let Some(connection) = self.peers.peer_mut(node_id).and_then(|peer| peer.connection.as_mut()) else { return };
        for record in records {
            if self.register.entries.get(&record.node_id).is_some_and(|known| known.record.rank() > record.rank()) {
                connection.unsent_records.insert(record.node_id);
            } else {
                connection.unsent_records.remove(&record.node_id);
            }
        }
    }

    pub(super) fn apply_removal(&mut self, removal: &Removal, now_ms: u64) {
        self.peers.apply_removal(removal, now_ms);
        let node_id = &removal.node_id;
        let is_covered =
            self.register.entries.get(node_id).is_some_and(|it| it.record.incarnation <= removal.incarnation);
        if is_covered && self.peers.removals.covers(node_id, removal.incarnation) {
            self.register.end(node_id, MemberFate::Removed, removal.age_ms.into(), now_ms);
        }
    }

    fn queue_changed_records(&mut self, now_ms: u64) {
        if self.register.changed.is_empty() {
            return;
        }
        self.register.evict(self.seeds.addresses().map(|address| address.to_string()).collect(), now_ms);
        self.records_version += 1;

        let mut changed = std::mem::take(&mut self.register.changed);
        changed.retain(|node_id| self.register.entries.get(node_id).is_some_and(RegisteredNode::is_shared));
        for connection in self.peers.iter_mut().filter_map(|peer| peer.connection.as_mut()) {
            connection.unsent_records.extend(changed.iter().cloned());
        }
    }
}

fn departure(hello: &Hello, age_ms: u64) -> MemberRecord {
    MemberRecord { renewals: FINAL, fate: MemberFate::Left, age_ms, ..MemberRecord::of_process(hello) }
}

/// Whether a process has left so recently that the members list it.
fn is_listed(entry: &RegisteredNode, now_ms: u64) -> bool {
    entry.record.fate == MemberFate::Left && entry.age_ms(now_ms) <= LEFT_KEPT_MS
}

/// Records a new process of a peer, and its departure. Gossip alone proves no process, because it repeats ended ones.
fn record_process(register: &mut MemberRegister, peer: &KnownPeer, now_ms: u64) {
    let hello = &peer.hello;
    let known = register.entries.get(&hello.node_id).map(|entry| entry.record.rank());
    if known >= Some((hello.incarnation, FINAL, MemberFate::Left)) {
        return;
    }

    let is_new = known.is_none_or(|(incarnation, ..)| incarnation < hello.incarnation);
    if is_new && (peer.last_heard_ms().is_some() || peer.left_ms.is_some() && known.is_some()) {
        let age_ms = peer.since_last_heard_ms(now_ms);
        register.merge(MemberRecord { age_ms, ..MemberRecord::of_process(hello) }, now_ms);
    }
    match peer.left_ms.map(|left_ms| now_ms.saturating_sub(left_ms)) {
        Some(age_ms) if peer.has_sent_leave => register.merge(departure(hello, age_ms), now_ms),
        Some(age_ms) => register.end(&hello.node_id, MemberFate::Left, age_ms, now_ms),
        None => {}
    }
}

/// Records the last sign of life of a peer. One that follows the end of its process refutes that end.
fn record_presence(register: &mut MemberRegister, peer: &KnownPeer, now_ms: u64) {
    let node_id = &peer.hello.node_id;
    let Some(entry) = register.entries.get_mut(node_id) else { return };
    let has_run =
        entry.record.incarnation == peer.hello.incarnation && peer.last_heard_ms().is_some() && peer.left_ms.is_none();
    let silent_ms = peer.since_last_heard_ms(now_ms);

    let is_present = has_run && silent_ms <= DEAD_MS;
    if std::mem::replace(&mut entry.is_present, is_present) && !is_present {
        register.changed.insert(node_id.clone());
    }
    if has_run && !entry.record.has_ended() {
        entry.merge_age(silent_ms, now_ms);
    } else if has_run && silent_ms + IN_FLIGHT_MS < entry.age_ms(now_ms) {
        register.renew(node_id, silent_ms, now_ms);
    }
}

/// Applies the recorded end of a process to a silent peer. Returns whether the peer has to be dropped from the table.
fn apply_end(entry: &RegisteredNode, peer: &mut KnownPeer, now_ms: u64) -> bool {
    let record = &entry.record;
    if !record.has_ended() || record.incarnation < peer.hello.incarnation || peer.state(now_ms) == MemberState::Alive {
        return false;
    }

    if record.fate == MemberFate::Left && peer.connection.is_none() {
        peer.hello.incarnation = record.incarnation;
        peer.left_ms.get_or_insert(now_ms);
    }
    peer.connection.is_none() && !is_listed(entry, now_ms)
}
