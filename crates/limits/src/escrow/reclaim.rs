//! The *reclaim*: issues the unspent permits of removed nodes again, in *long* windows, those of an hour or longer. A
//! reclaim is identified by a Unix time, `reclaimed_s`, and applies to the windows that start before it.
//!
//! On an operator's command, one node takes these steps:
//!
//! 1. It writes the weights of `begin_reclaim`. They cancel the permits of every node
//!    that they do not list, also those on its disk and in the database.
//! 2. It collects the `holdings`, the shares and permits, of all listed nodes. These nodes go on spending and
//!    transferring permits meanwhile.
//! 3. It waits for `REPORT_MS`, until its counts include all requests that were admitted before step 2. Then `reclaim`
//!    adds the permits that are neither held by a node nor counted as spent.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::checkpoint::Checkpoint;
use crate::counter::strict::share::Share;
use crate::counter::strict::{
    InheritedShare, LostWindows, STRICT_LIMIT_MAX, SavedPermits, SavedWindow, StrictCounters,
};
use crate::counter::{AnyPeriod, AnyWindow, Window};
use crate::escrow::Escrow;
use crate::escrow::assignment::ShareAssignment;
use crate::escrow::automatic::{LEAD_S, Roster, WeightsChange};
use crate::escrow::spans::{shares_at, spans};
use crate::escrow::transfer::key_id;
use crate::escrow::weights::ClusterWeights;
use crate::process::Now;

/// Time in ms within which a node's request counts are assumed to reach its peers.
pub const REPORT_MS: u64 = 5_000;
/// Time in ms after the start of a reclaim in which a node starts no rebalance, because that would interrupt the
/// reclaim.
const COLLECTION_MS: u64 = 10_000;
/// Maximum number of stored counts that a reclaim deducts although their limit matches no configured strict limit. They
/// may stem from a strict limit that has changed since. But most belong to limits that are not strict, and each
/// occupies an entry in the table of strict counters.
const DOUBTFUL_MAX: usize = 4_096;

/// The interface through which the Admin API starts a reclaim of lost permits.
pub trait Reclaimer: Send + Sync {
    fn reclaim(self: Arc<Self>) -> Pin<Box<dyn Future<Output = Result<Reclaimed, ReclaimError>> + Send>>;
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Reclaimed {
    /// For each period of an hour or longer, the fraction of every limit, 0 to 1, that no node held in the current
    /// window.
    pub shares: Vec<(AnyPeriod, f64)>,
    /// For each node that has ended without a last report, the Unix time in seconds from which its requests are
    /// unknown.
    pub unknown_since_s: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReclaimError {
    /// There are no automatic weights in force.
    NoWeights,
    /// The weights list the named node, but it does not run or has no direct connection to this node.
    Absent(String),
    OldRelease,
    /// Nodes or weights are changing. The reclaim has not begun.
    Changing,
    /// Nodes, weights or shares have changed while the reclaim ran.
    Interrupted,
    TableFull,
    /// The weights cannot be written, for this reason.
    Store(String),
}

/// The request with which the reclaiming node asks each node for its `Holdings`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HoldingsQuery {
    reclaimed_s: u64,
    /// The incarnations of all nodes that are asked.
    pub nodes: BTreeMap<String, u64>,
}

/// The shares and permits that one node holds in windows of an hour or longer, as reported to the reclaiming node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Holdings {
    key_id: u64,
    shares: Vec<InheritedShare>,
    windows: Vec<HeldWindow>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct HeldWindow {
    key: u64,
    /// `AnyPeriod::code`, and the number of the window.
    period: u32,
    number: u32,
    /// The permits that the node's shares give it, minus its unspent permits. Transfers between the queried nodes are
    /// left out, so that permits in transit count exactly once.
    deficit: i64,
    admitted: u64,
}

/// The sums of all nodes for one window of a counter.
#[derive(Clone, Copy, Default)]
struct Consumed {
    deficit: i64,
    admitted: u64,
}

type ConsumedWindows = BTreeMap<(u64, AnyWindow), Consumed>;

impl Escrow {
    /// Returns the weights that begin a reclaim, and the query to send to all nodes. The caller must write the weights
    /// only if the store still has exactly `stored`.
    pub fn begin_reclaim(
        &mut self,
        roster: &Roster,
        stored: &ClusterWeights,
    ) -> Result<(WeightsChange, HoldingsQuery), ReclaimError> {
        if !self.shares.persisted().standalone {
            self.check_members(roster, stored)?;
        }
        // A removed node may have had shares in windows up to `floor_s`, and no other node gets these. So the reclaim
        // has to reach at least that far.
        let after_s = roster.now_s.max(stored.reclaimed_s).max(self.shares.reclaimed_s);
        let reclaimed_s = stored.listed.floor_s.max(after_s + 1);
        let mut listed = roster.numbered(stored.listed.clone(), Some(&stored.listed));
        listed.from_s = roster.now_s + LEAD_S;
        listed.floor_s = reclaimed_s;
        self.own_reclaim_s = reclaimed_s;

        let peers = self.peers.iter().map(|peer| (peer.node_id.clone(), peer.incarnation));
        let nodes = peers.chain([(self.me.clone(), self.transfers.incarnation)]).collect();
        let weights = ClusterWeights { listed, reclaimed_s, ..stored.clone() };
        Ok((WeightsChange { weights, freed_shares: Vec::new() }, HoldingsQuery { reclaimed_s, nodes }))
    }

    /// Whether the weights of a reclaim have taken effect on this node and its disk.
    pub fn has_applied(&self, query: &HoldingsQuery) -> bool {
        self.shares.reclaimed_s >= query.reclaimed_s && self.is_durable()
    }

    /// Returns this node's shares and permits for the reclaiming node, at most once per reclaim. `None` if the reclaim
    /// is not on this node's disk yet, or a parcel may have moved permits since it began.
    pub fn holdings(&mut self, query: &HoldingsQuery) -> Option<Holdings> {
        let is_asked = query.reclaimed_s == self.shares.reclaimed_s
            && query.nodes.get(&self.me) == Some(&self.transfers.incarnation);
        if !is_asked || !self.is_durable() || self.is_closed || !std::mem::take(&mut self.may_report_holdings) {
            return None;
        }

        let shares = self.counters.strict().inherited();
        let mut windows = Vec::new();
        self.counters.strict().visit_deficits(&shares, |key, window, deficit, admitted| {
            if window.period.is_lasting() {
                let deficit = deficit - self.transfers.lent((key, window), &query.nodes);
                windows.push(HeldWindow {
                    key,
                    period: window.period.code(),
                    number: window.number,
                    deficit,
                    admitted,
                });
            }
        });
        Some(Holdings { key_id: key_id(&self.counters), shares, windows })
    }

    /// Completes a reclaim: gives this node the permits that are neither in the `holdings` of the queried nodes, nor
    /// spent according to `counts`.
    pub fn reclaim(
        &mut self,
        query: &HoldingsQuery,
        holdings: Vec<Holdings>,
        counts: &Checkpoint,
        now: Now,
    ) -> Result<Reclaimed, ReclaimError> {
        let has_one_key = holdings.iter().all(|held| held.key_id == key_id(&self.counters));
        if query.reclaimed_s != self.shares.reclaimed_s || holdings.len() != query.nodes.len() || !has_one_key {
            return Err(ReclaimError::Interrupted);
        }
        let now_s = now.cluster_ms / 1_000;
        let mut missing = missing_shares(&holdings, query.reclaimed_s);
        self.drop_unneeded(&mut missing, now);
        let part_of = |window: AnyWindow| missing.iter().fold(0.0, |sum, it| sum + it.in_window(window).fraction());

        let mut consumed = consumed_windows(&holdings);
        self.add_counts(&mut consumed, counts);
        let mut windows = Vec::new();
        for ((key, window), Consumed { deficit, admitted }) in consumed {
            let credit = self.counters.strict().credit(key, window, now.cluster_ms);
            let balance = credit.cast_signed() + deficit - admitted.cast_signed();
            let is_current = window.start_s() < query.reclaimed_s.min(now_s + 1) && now_s < window.end_s();
            if is_current && (balance > 0 || balance < 0 && part_of(window) > 0.0) {
                // The counter's limit is not known here. With the limit 0, the first request raises it to the real
                // limit, which adds the permits of the reclaimed shares.
                windows.push(SavedWindow::with_balance(key, window, 0, balance));
            }
        }

        let periods = self.transfers.history.families.keys().filter(|period| period.is_lasting());
        let shares = periods.map(|period| (*period, part_of(Window::at(*period, now_s)))).collect();
        let permits = SavedPermits { ended_s: now_s, inherited: missing, windows };
        if !self.counters.strict().has_room_for(&permits) {
            return Err(ReclaimError::TableFull);
        }
        if !self.accept(&self.parcel_of(permits)) {
            return Err(ReclaimError::Interrupted);
        }
        Ok(Reclaimed { shares, unknown_since_s: last_signs_of_life(counts, query) })
    }

    /// Applies the new reclaim that `assignment` records. If both the previous and the new weights list this node's
    /// current term, the node keeps its permits and will report them. Otherwise its permits are cancelled, because the
    /// reclaiming node issues them again.
    pub(super) fn apply_reclaim(&mut self, assignment: &ShareAssignment, now: Now) {
        let reclaimed_s = assignment.reclaimed_s();
        let persisted = self.shares.persisted();
        let listed = [&persisted.history.terms, &assignment.automatic_weights().nodes];
        let is_counted = match persisted.standalone {
            true => self.own_reclaim_s == reclaimed_s,
            false => listed.iter().all(|terms| terms.get(&self.me) == Some(&persisted.history.term)),
        };
        let until_s = persisted.until_s.max(reclaimed_s);

        self.take_rebalance_back();
        self.custody.found.clear();
        self.shares.reclaimed_s = reclaimed_s;
        self.transfers.reclaimed_s = reclaimed_s;
        // Permits in transit to or from an earlier process of this node count as lost, and the reclaim issues them
        // again. So those transfers must not be completed any more.
        self.transfers.inherited.clear();
        self.may_report_holdings = is_counted && self.is_holding();
        self.rewrite_leases();

        if self.may_report_holdings {
            // A share that is lost in some windows of an hour or longer is dropped for all of them, because the reclaim
            // issues it again for all of them.
            let shares = self.shares_before(until_s, now).into_iter();
            let kept: Vec<_> = shares.filter_map(|share| share.within(share.lasting_starts())).collect();
            self.divide(until_s, &kept, Vec::new());
            self.rebalance_from_ms = now.mono_ms + COLLECTION_MS;
        } else if !is_counted {
            // Only the saved permits record what the previous process has spent. If they are dropped, every window that
            // it may have opened has to be cancelled too.
            let saved = self.handoff.as_mut().map(|handoff| std::mem::take(&mut handoff.rights));
            let cancelled_s = if saved.is_some() { until_s } else { reclaimed_s };
            self.shares.lost = self.shares.lost.union(LostWindows::before(cancelled_s));
            self.counters.strict().cancel(cancelled_s);
        }
    }

    /// Checks that the weights list exactly the directly connected nodes, and that each of them has taken its share.
    fn check_members(&self, roster: &Roster, stored: &ClusterWeights) -> Result<(), ReclaimError> {
        let is_leaving = |node: &String| {
            roster.removed.contains_key(node) || self.freed_shares.iter().any(|freed| freed.node_id == *node)
        };
        let indirect = self.peers.iter().filter(|peer| !peer.is_direct).map(|peer| &peer.node_id);
        if let Some(node) = roster.absent(&stored.listed).filter(|node| !is_leaving(node)).chain(indirect).next() {
            return Err(ReclaimError::Absent(node.clone()));
        }
        if !self.are_peers_current() {
            return Err(ReclaimError::OldRelease);
        }

        let version = Some(ShareAssignment::of_nodes(stored).version());
        let have_grown = self.writer(roster.clone()).grown.values().all(|grown| *grown == version);
        let is_complete = stored.listed.nodes == roster.members && stored.frozen.is_empty();
        if have_grown && is_complete { Ok(()) } else { Err(ReclaimError::Changing) }
    }

    /// Raises `admitted` in `consumed` to the cluster's stored `counts`, and adds the windows that no node has open.
    ///
    /// Each request under a strict limit is also counted in an ordinary counter, its *twin*. A stored count does not
    /// show whether it belongs to a twin, so twins are recognised by their period and their limit.
    fn add_counts(&self, consumed: &mut ConsumedWindows, counts: &Checkpoint) {
        let history = &self.transfers.history;
        let configured: BTreeSet<_> = history.limits.iter().flatten().map(|it| (it.period, it.limit)).collect();
        let mut doubtful = BTreeSet::new();
        for totals in counts.keys() {
            for totals in totals.chunk_by(|a, b| a.counter == b.counter).filter(|totals| !totals[0].counter.is_local) {
                let counter = totals[0].counter;
                let id = (StrictCounters::twin_of(counter.key), counter.window);
                let period = counter.window.period.unshifted();
                let count = totals.iter().map(|total| total.count).fold(0, u64::saturating_add).min(STRICT_LIMIT_MAX);
                if consumed.contains_key(&id) || totals.iter().any(|total| configured.contains(&(period, total.limit)))
                {
                    let sums = consumed.entry(id).or_default();
                    sums.admitted = sums.admitted.max(count);
                } else if history.families.contains_key(&period) {
                    doubtful.insert((Reverse(count), id));
                }
                if doubtful.len() > DOUBTFUL_MAX {
                    doubtful.pop_last();
                }
            }
        }
        consumed.extend(doubtful.into_iter().map(|(Reverse(admitted), id)| (id, Consumed { deficit: 0, admitted })));
    }
}

impl fmt::Display for ReclaimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot reclaim the permits of strict limits: ")?;
        match self {
            Self::NoWeights => f.write_str(
                "there is no strict limit, or its shares are not automatic; with strict_weights, give clients a credit",
            ),
            Self::Absent(node) => write!(
                f,
                "the node {node} has a share and does not answer; start it and check its network and disk, or if it \
                 will never run again, run 'tidegate cluster remove {node}'"
            ),
            Self::OldRelease => f.write_str("a node runs an older release; upgrade all nodes"),
            Self::Changing => {
                f.write_str("nodes are starting or stopping; see 'tidegate cluster status', and try again")
            }
            Self::Interrupted => f.write_str(
                "a node has started, stopped or not answered meanwhile, and the disks of absent nodes no longer have \
                 permits; see 'tidegate cluster status', and try again",
            ),
            Self::TableFull => f.write_str("the table of strict counters is too small; increase limit_counters_max"),
            Self::Store(reason) => write!(f, "{reason}; try again when the store takes writes"),
        }
    }
}

/// Returns the shares that no node has in the long windows that start before `until_s`.
fn missing_shares(holdings: &[Holdings], until_s: u64) -> Vec<InheritedShare> {
    let held: Vec<InheritedShare> = holdings.iter().flat_map(|held| &held.shares).copied().collect();
    let mut missing: Vec<InheritedShare> = Vec::new();
    for span in spans(held.iter(), until_s) {
        for gap in Share::gaps(shares_at(&held, span.start)) {
            match missing.iter_mut().find(|earlier| (earlier.until_s, earlier.bounds) == (span.start, gap.bounds())) {
                Some(earlier) => earlier.until_s = span.end,
                None => {
                    missing.push(InheritedShare { lost: LostWindows::SHORT, ..InheritedShare::new(span.clone(), gap) })
                }
            }
        }
    }
    missing
}

fn consumed_windows(holdings: &[Holdings]) -> ConsumedWindows {
    let largest = STRICT_LIMIT_MAX.cast_signed();
    let mut consumed = ConsumedWindows::new();
    for held in holdings.iter().flat_map(|held| &held.windows) {
        let Some(period) = AnyPeriod::from_code(held.period) else { continue };
        let sums = consumed.entry((held.key, AnyWindow { period, number: held.number })).or_default();
        sums.deficit = sums.deficit.saturating_add(held.deficit).clamp(-largest, largest);
        sums.admitted = sums.admitted.saturating_add(held.admitted).min(STRICT_LIMIT_MAX);
    }
    consumed
}

/// Returns the nodes outside the query whose last process has no recorded end in `counts`, and so may have crashed.
/// Each comes with the Unix time in seconds up to which its requests were certainly reported.
fn last_signs_of_life(counts: &Checkpoint, query: &HoldingsQuery) -> BTreeMap<String, u64> {
    let mut latest = BTreeMap::new();
    for (_, process) in counts.processes.iter().filter(|(_, process)| !query.nodes.contains_key(&process.node_id)) {
        let known = latest.entry(&process.node_id).or_insert(process);
        if known.incarnation < process.incarnation {
            *known = process;
        }
    }
    let killed = latest.into_values().filter(|process| process.ended_ms == 0);
    killed.map(|process| (process.node_id.clone(), process.seen_ms.saturating_sub(REPORT_MS) / 1_000)).collect()
}
