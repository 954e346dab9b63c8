//! Decides whether the usage of a period is final, and lists the processes whose last requests are missing from it.
//!
//! A process *closes* an hour when it will add no more usage to it. A period is final if every node that may have
//! counted in it has closed the period's hours, and this node has fetched all of the period's usage from its peers and
//! the database. A node that does not answer may be cut off and still counting, or may have more usage on its disk. So
//! it keeps the period open until it returns, is removed, or has been silent for a week.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::checkpoint::persister::{PeerPresence, PersisterPeer};
use crate::usage::part::PartHead;
use tidegate_counters::usage::PATIENCE_S;
use tidegate_counters::usage::entry::{DAY_S, HOUR_S};

/// Time in seconds without a sign of life after which a node counts as ended. Checkpoints use the same time.
const SILENT_S: u64 = 7 * DAY_S;
/// Maximum time in seconds from the start of an hour until a running process closes it.
const OPEN_MAX_S: u64 = HOUR_S + PATIENCE_S;

/// How complete the usage of a period is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageStanding {
    pub is_final: bool,
    pub missing: Vec<LostProcess>,
    /// One sentence for each node or store that may have more usage of the period.
    pub pending: Vec<String>,
}

/// A process that ended before it had saved or sent the usage of its last requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostProcess {
    pub node_id: String,
    pub region: String,
    /// Unix time in ms.
    pub started_ms: u64,
    /// Unix time in seconds of the hour in which it ended.
    pub hour_s: u64,
}

/// The inputs for deciding whether a period is final, gathered after the peers and the database were asked.
pub(super) struct Evidence<'a> {
    pub me: &'a PartHead,
    /// The heads of all stored parts, in the order of their days.
    pub heads: Vec<&'a PartHead>,
    /// Each peer, with the Unix time in seconds before which it adds no more usage; `None` if it has not answered.
    pub peers: Vec<(&'a PersisterPeer, Option<u64>)>,
    pub now_s: u64,
}

/// The state of the processes, according to the heads of their parts.
struct Processes<'a> {
    /// The latest head of each process, by node id and incarnation.
    latest: BTreeMap<(&'a str, u64), &'a PartHead>,
    /// The Unix time in milliseconds of each node's latest removal by an operator. An incarnation is the start time of a
    /// process, so the processes up to this one have ended.
    removed: BTreeMap<&'a str, u64>,
}

impl Evidence<'_> {
    /// Decides whether `period` is final. `pending` has the problem texts about disks, files and the database; texts
    /// about nodes are added to it.
    pub(super) fn standing(&self, period: &Range<u64>, mut pending: Vec<String>) -> UsageStanding {
        let processes = Processes::of(self.heads.iter().copied().chain([self.me]));
        let mut missing = Vec::new();
        let mut absent = Vec::new();
        let mut is_closed = self.me.closed_s >= period.end;
        for head in self.heads.iter().filter(|head| !head.has_ended && head.closed_s < period.end) {
            let member = self.member(&head.node_id);
            let is_latest = processes.is_latest(head);
            let is_member = member.is_some_and(|peer| peer.incarnation <= head.incarnation);
            let is_mine = (&head.node_id, head.incarnation) == (&self.me.node_id, self.me.incarnation);
            let runs = is_mine || is_member && member.is_some_and(may_run);
            if runs || !is_latest && head.closed_s >= head.end_s() {
                continue;
            }
            let is_replaced = member.is_some() && !is_member || processes.has_successor(head);
            let is_over = is_replaced || processes.is_removed(&head.node_id, head.incarnation);
            let last_s = if is_latest { head.closed_s + OPEN_MAX_S } else { head.end_s() };
            if (is_over || is_member) && last_s > period.start {
                let node_id = head.node_id.clone();
                let region = head.region.clone();
                missing.push(LostProcess { node_id, region, started_ms: head.incarnation, hour_s: head.closed_s });
            }
            is_closed &= is_over;
            // A node outside this cluster's mesh reports its closed hours through the database. It counts as absent
            // only when such a report is overdue or the period has ended.
            let is_punctual = member.is_none() && self.now_s < period.end.min(head.closed_s + OPEN_MAX_S);
            absent.extend((!is_over && !is_punctual).then_some(&head.node_id));
        }
        for (peer, closed_s) in &self.peers {
            is_closed &= closed_s.is_none_or(|closed_s| closed_s >= period.end);
            let is_dead = peer.presence == PeerPresence::Dead && !processes.is_removed(&peer.node_id, peer.incarnation);
            let is_unknown = peer.incarnation / 1_000 < period.end && !processes.has(&peer.node_id, peer.incarnation);
            if may_run(peer) && closed_s.is_none() {
                pending.push(format!("the node {} has not answered: ask again", peer.node_id));
            } else if is_dead && (is_unknown || !missing.is_empty()) {
                // The dead peer may have counted in the period, or may have the only copy of a lost process's last
                // increments.
                absent.push(&peer.node_id);
            }
        }
        absent.sort_unstable();
        absent.dedup();
        pending.extend(absent.into_iter().map(|node_id| {
            format!("the node {node_id} cannot be reached: start it, or run `tidegate cluster remove {node_id}`")
        }));
        missing.sort_by(|a, b| (&a.node_id, a.started_ms, a.hour_s).cmp(&(&b.node_id, b.started_ms, b.hour_s)));
        missing.dedup_by(|a, b| (&a.node_id, a.started_ms) == (&b.node_id, b.started_ms));
        UsageStanding { is_final: is_closed && pending.is_empty(), missing, pending }
    }

    /// Returns the processes that keep periods open although they have been silent for a week.
    pub(super) fn silent(&self) -> Vec<(String, u64)> {
        let processes = Processes::of(self.heads.iter().copied().chain([self.me]));
        let silent = processes.latest.values().filter(|head| {
            let is_over = head.has_ended
                || processes.has_successor(head)
                || processes.is_removed(&head.node_id, head.incarnation);
            let runs = head.node_id == self.me.node_id || self.member(&head.node_id).is_some_and(may_run);
            !is_over && !runs && self.now_s.saturating_sub(head.closed_s) > SILENT_S
        });
        silent.map(|head| (head.node_id.clone(), head.incarnation)).collect()
    }

    fn member(&self, node_id: &str) -> Option<&PersisterPeer> {
        self.peers.iter().map(|(peer, _)| *peer).find(|peer| peer.node_id == node_id)
    }
}

impl<'a> Processes<'a> {
    fn of(heads: impl Iterator<Item = &'a PartHead>) -> Self {
        let mut latest = BTreeMap::new();
        let mut removed = BTreeMap::<&str, u64>::new();
        for head in heads {
            latest.insert((head.node_id.as_str(), head.incarnation), head);
            for (node_id, at_ms) in &head.removed {
                removed.entry(node_id).and_modify(|known| *known = (*known).max(*at_ms)).or_insert(*at_ms);
            }
        }
        Self { latest, removed }
    }

    fn is_latest(&self, head: &PartHead) -> bool {
        self.latest.get(&(head.node_id.as_str(), head.incarnation)).is_some_and(|latest| latest.day <= head.day)
    }

    /// Whether a stored part belongs to this incarnation of the node or to a later one.
    fn has(&self, node_id: &str, incarnation: u64) -> bool {
        self.latest.range((node_id, incarnation)..=(node_id, u64::MAX)).next().is_some()
    }

    fn has_successor(&self, head: &PartHead) -> bool {
        self.has(&head.node_id, head.incarnation + 1)
    }

    fn is_removed(&self, node_id: &str, incarnation: u64) -> bool {
        self.removed.get(node_id).is_some_and(|at_ms| incarnation <= *at_ms)
    }
}

pub(super) fn may_run(peer: &PersisterPeer) -> bool {
    !matches!(peer.presence, PeerPresence::Dead | PeerPresence::Left)
}
