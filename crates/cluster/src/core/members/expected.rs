//! Compares the peers with the nodes that should run, and with the links that they should have. Dials the absent ones.

use std::collections::BTreeMap;

use tidegate_base::order::Order;
use tidegate_proto::Revision;

use crate::core::members::Members;
use crate::core::members::known_peer::{DEAD_MS, KnownPeer};
use crate::core::members::register::RegisteredNode;
use crate::core::members::seed_list::SeedLookup;
use crate::core::view::{Attendance, Member, MemberState, Reachability};

/// Interval in ms at which absent nodes are dialled, and their number each time. One that answers provides the others.
const DIAL_INTERVAL_MS: u64 = 500;
const DIALS_MAX: usize = 3;
/// Time in ms between two attempts to connect to an absent node that counts as dead.
const DEAD_DIAL_PAUSE_MS: u64 = 3_000;
/// Time in ms for which only others have to hear a node until the link is broken. Members notice a failure or a restart
/// at times that differ by less.
const BROKEN_MS: u64 = 5_000;

impl Members {
    /// Returns the cluster as it should be, with what it lacks.
    pub fn attendance(&self, now_ms: u64) -> Attendance {
        let mut view = self.view(now_ms);
        let mut peers = BTreeMap::new();
        for mut member in view.nodes.split_off(1) {
            let entry = self.register.entries.get(&member.node_id);
            if let Some(entry) = entry.filter(|entry| entry.record.incarnation == member.incarnation)
                && self.peers.peer(&member.node_id).is_some_and(|peer| peer.last_heard_ms().is_none())
            {
                member.since_last_heard_ms = entry.age_ms(now_ms);
            }
            peers.insert(member.node_id.clone(), member);
        }
        peers.extend(self.absent(now_ms).map(|entry| (entry.record.node_id.clone(), absent_member(entry, now_ms))));
        view.nodes.extend(peers.into_values());

        let broken = self.silent_links.iter().filter(|(_, since_ms)| now_ms >= **since_ms + BROKEN_MS);
        let broken_links = broken.map(|(ends, _)| ends.clone()).collect();
        Attendance { view, seeds: self.seeds.states(&self.register), broken_links }
    }

    /// Applies the lookups of all seeds, in the order of the setting.
    pub fn seeds_resolved(&mut self, lookups: Vec<SeedLookup>, now_ms: u64) {
        self.seeds.update(lookups, self.me.address.starts_with('['), &self.register, now_ms);
    }

    /// Returns the number of seeds that any lookup has found an address for.
    pub(crate) fn resolved_seed_count(&self) -> usize {
        self.seeds.resolved_count()
    }

    /// Returns the number of alive peers by which `Seeds` chooses its intervals. While a seed's address has no record, the
    /// peers are not sufficient, however many they are.
    pub fn peers_for_seeds(&self, now_ms: u64) -> usize {
        let alive = self.alive_count(now_ms);
        if self.seeds.has_unknown() { alive.min(1) } else { alive }
    }

    /// Returns the addresses of the absent nodes to dial now, at most `max`.
    pub(super) fn absent_to_dial(&mut self, max: usize, now_ms: u64) -> Vec<String> {
        if now_ms < self.next_absent_dial_ms {
            return Vec::new();
        }
        let is_taken = |address: &str| self.peers.iter().any(|it| it.is_connected() && it.hello.address == address);
        let due = self.absent(now_ms).filter(|entry| entry.next_dial_ms <= now_ms && !is_taken(&entry.record.address));
        let mut due: Vec<_> = due.map(|entry| (entry.next_dial_ms, entry.record.node_id.clone())).collect();
        // Each node begins with its successors, so that nodes that start together dial different peers.
        due.order_by_key(|(due_ms, node_id)| (*due_ms, *node_id < self.me.node_id));

        let mut addresses = Vec::new();
        for (_, node_id) in due.iter().take(max.min(DIALS_MAX)) {
            let Some(entry) = self.register.entries.get_mut(node_id) else { continue };
            entry.next_dial_ms = now_ms + if is_overdue(entry, now_ms) { DEAD_DIAL_PAUSE_MS } else { DIAL_INTERVAL_MS };
            self.next_absent_dial_ms = now_ms + DIAL_INTERVAL_MS;
            addresses.push(entry.record.address.clone());
        }
        addresses
    }

    /// Finds the pairs of running nodes of which one receives nothing from the other.
    pub(super) fn check_links(&mut self, now_ms: u64) {
        let before = std::mem::take(&mut self.silent_links);
        let mut add = |one: &String, other: &String| {
            let ends = [one.min(other).clone(), one.max(other).clone()];
            let since_ms = before.get(&ends).copied().unwrap_or(now_ms);
            self.silent_links.insert(ends, since_ms);
        };

        let is_heard = |node_id: &&String| self.peers.peer(node_id).is_some_and(|peer| peer.is_heard(now_ms));
        for peer in self.peers.iter() {
            if peer.reachability(now_ms) == Reachability::Indirect {
                add(&self.me.node_id, &peer.hello.node_id);
            } else if let Some(connection) = peer.connection.as_ref().filter(|_| peer.is_heard(now_ms)) {
                for other in connection.unheard.iter().filter(is_heard) {
                    add(&peer.hello.node_id, other);
                }
            }
        }
    }

    /// Returns the nodes that should run, and whose process the table of peers lacks.
    fn absent(&self, now_ms: u64) -> impl Iterator<Item = &RegisteredNode> {
        self.register.entries.values().filter(move |entry| {
            let record = &entry.record;
            let is_outdated = |peer: &KnownPeer| {
                peer.hello.incarnation < record.incarnation && peer.state(now_ms) != MemberState::Alive
            };
            !record.has_ended()
                && record.node_id != self.me.node_id
                && self.peers.peer(&record.node_id).is_none_or(is_outdated)
        })
    }
}

/// Whether this node has had the time to connect to an absent node.
fn is_overdue(entry: &RegisteredNode, now_ms: u64) -> bool {
    now_ms > entry.known_since_ms + DEAD_MS
}

fn absent_member(entry: &RegisteredNode, now_ms: u64) -> Member {
    let record = entry.current(now_ms);
    Member {
        node_id: record.node_id,
        region: record.region,
        address: record.address,
        state: if is_overdue(entry, now_ms) { MemberState::Dead } else { MemberState::Suspect },
        incarnation: record.incarnation,
        version: record.version,
        revision: Revision::default(),
        digest: 0,
        rtt_ms: None,
        since_last_heard_ms: record.age_ms,
        reachable: Reachability::None,
        hostname: String::new(),
        draining: false,
    }
}
