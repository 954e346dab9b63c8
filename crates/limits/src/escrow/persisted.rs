//! The content of the file `strict.json`, and what a new process may use of it.
//!
//! The file keeps a restarted process from getting the same permits twice. It records this node's shares, and which
//! windows may have been *opened*, that is, given their permits. After a crash these windows are *lost*: the node's
//! share gives no permits in them. A *term* numbers the node's membership in the weights; it grows with a new disk, and
//! when the node rejoins.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::counter::strict::share::Share;
use crate::counter::strict::{InheritedShare, LostWindows, RecordedFamilies, ShareSchedule};
use crate::counter::{Period, Window};
use crate::escrow::assignment::Promise;
use crate::escrow::handoff::{FoundPermits, FreedShare, Handoff};
use crate::escrow::saved_account::SavedAccount;

/// Each write to the disk permits a process to open windows that start within this many seconds. After a crash, the
/// next process has base permits only in later windows.
pub(super) const AHEAD_S: u64 = 15;
/// Value of `format` in files that have all fields.
const FORMAT: u8 = 1;
/// Number of entries in the history of shares above which old entries are dropped. An entry is kept anyway if a current
/// window may have started while it applied.
pub(super) const SHARES_MAX: usize = 128;
/// Number of days for which the share at midnight UTC is kept, because a current week or month may have started then.
const DAYS_KEPT: u64 = 32;
/// A share is kept for this many seconds after its end, because a current window of up to this length may have started
/// while it applied.
const RECENT_S: u64 = 3_600;

/// Content of the file `strict.json`. Release 0.1.0 reads only the first five fields. It rewrites the file without the
/// other fields before it opens a window, so they cannot become stale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedShares {
    /// The last promise. The versions of promises only increase.
    pub(super) promised: Option<Promise>,
    /// All nodes listed in promised assignments, except those that are gone.
    pub(super) nodes: BTreeSet<String>,
    /// The history of this node's share, oldest first. Each entry has the Unix time in seconds from which newly
    /// starting windows get the share, and the `Share::bounds`.
    pub(super) shares: Vec<(u64, (u32, u32))>,
    /// Windows that start at this Unix time or later have not been opened.
    pub(super) until_s: u64,
    /// Whether a node without peers wrote the file. Such a node has the whole of every limit.
    #[serde(rename = "alone")]
    pub(super) standalone: bool,
    #[serde(default)]
    pub(super) history: DiskHistory,
    /// The permits of a process that has stopped regularly. The next process removes them before it uses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) saved: Option<Handoff>,
    /// The shares of departed nodes that the stopped process was holding. Written and removed together with `saved`.
    #[serde(rename = "seats", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) freed_shares: Vec<FreedShare>,
    /// The permits of crashed nodes that the stopped process was holding. Written and removed together with `saved`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) found: Vec<FoundPermits>,
    /// How many permits the stopped process gave to each peer and received from it, for the counters with the latest
    /// transfers. Written and removed together with `saved`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) accounts: Vec<SavedAccount>,
    /// The nodes that any automatic weights have listed as gone, with their last terms. A restored database lacks the
    /// later ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) gone: BTreeMap<String, u64>,
    /// Whether the last process has stopped before a peer or the database had shown that its permits are still valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unverified: bool,
    /// Whether the last process could open further windows when it stopped, because it knew that it was not removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_confirmed: bool,
}

/// The fields of `strict.json` that describe how earlier processes have used this disk: terms, lost windows and leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DiskHistory {
    /// Version of the file format: `FORMAT`, or 0 in a file of release 0.1.0.
    pub format: u8,
    /// This node's term: the number with which automatic weights list it. It grows with a new disk, and when the node
    /// rejoins.
    pub term: u64,
    /// For each of `PersistedShares::nodes`, its greatest term in the assignments that this node has promised. A
    /// missing entry counts as 0.
    pub terms: BTreeMap<String, u64>,
    /// Whether the last promise is about automatic weights.
    pub is_automatic: bool,
    /// Unix time at which the term ends, because the node leaves: it has no share in windows that start then or later.
    pub departure_s: Option<u64>,
    /// This node's share never grows in windows that start before this Unix time, because `shares` may not show all
    /// that was used in them.
    pub floor_s: u64,
    /// Whether this disk has had no share yet, so that `floor_s` is only a precaution against an earlier disk of the
    /// node. The floor is then reset to 0 if it turns out that no earlier disk matters.
    pub is_unused: bool,
    /// Whether this disk has had weights only from unverified peers (`share_protocol::removals`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_uninformed: bool,
    /// Unix time of the first start on this disk; `None` once the node has made a promise.
    pub new_since_s: Option<u64>,
    /// Epoch of the weights that existed at `new_since_s`; 0 if there were none, and `None` until that is known.
    pub initial_epoch: Option<u64>,
    /// Windows that are longer than this many seconds have not been opened.
    pub longest_s: u64,
    /// The windows in which this node's share gives no permits to any counter, because they may have been spent or
    /// given away.
    pub lost: LostWindows,
    /// The counter families whose permits may have been used, and the windows that a crash has lost in them.
    #[serde(skip_serializing_if = "RecordedFamilies::is_empty")]
    pub families: RecordedFamilies,
    /// The id that the file `leases` must have to be used after a crash. A release without leases drops this field
    /// before it spends permits, which invalidates the stale file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<u64>,
    /// The term that ended when this node last left the weights. The node takes a freed share back only if it is of
    /// this term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_term: Option<u64>,
    /// The latest automatic weights that all their nodes have promised: their version, and the latest `from_s` of the
    /// promises.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settled: Option<Promise>,
    /// Unix time that identifies the latest reclaim that was applied to the permits on this disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reclaimed_s: Option<u64>,
}

impl PersistedShares {
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses the content of the file; `None` if it is damaged.
    pub fn from_text(text: &str) -> Option<PersistedShares> {
        serde_json::from_str(text).ok()
    }

    /// Returns the content that replaces a file which cannot be read. Any window that has started may have been opened.
    pub fn after_loss(now_s: u64) -> PersistedShares {
        // An earlier process may have opened the window that starts in the current second, and later ones for its
        // peers.
        let until_s = now_s + 1;
        let floor_s = now_s + AHEAD_S;
        let history = DiskHistory { format: FORMAT, floor_s, new_since_s: Some(now_s), ..Default::default() };
        PersistedShares { until_s, history, ..PersistedShares::default() }
    }

    pub fn schedule(&self) -> ShareSchedule {
        let shares = self.shares.iter().map(|(from_s, bounds)| (*from_s, Share::from_bounds(*bounds))).collect();
        ShareSchedule { shares, until_s: self.until_s }
    }

    /// Returns the state with which a process starts, given the content of `strict.json` if it exists. The caller must
    /// have cleared `saved` if the process cannot use these permits; the open windows are then lost as after a crash.
    pub(super) fn at_start(file: Option<PersistedShares>, standalone: bool, incarnation: u64, now_s: u64) -> Self {
        let is_new = file.is_none();
        let mut state = file.unwrap_or_else(|| PersistedShares::after_loss(now_s));
        let until_s = state.until_s;
        state.history.is_unused |= is_new;
        state.history.is_uninformed |= is_new;
        if state.history.format == 0 {
            // A file of release 0.1.0 has neither the history of shares nor the unspent permits, so only its shares
            // from `until_s` on can be used.
            let is_unused = !state.standalone && state.promised.is_none();
            state.history = DiskHistory { format: FORMAT, floor_s: until_s, is_unused, ..DiskHistory::default() };
            let current = (until_s, state.schedule().share(until_s).bounds());
            state.shares.retain(|(from_s, _)| *from_s > until_s);
            state.shares.insert(0, current);
        }
        let had_share = state.spans().any(|(from_s, ..)| from_s < until_s);
        let history = &mut state.history;
        let open = LostWindows { length_s: history.longest_s, until_s };
        if state.saved.is_none() && had_share && !history.families.lose(open) {
            history.lost = history.lost.union(open);
        }
        if history.departure_s.is_some() {
            history.former_term = Some(history.term);
        }
        if history.departure_s.take().is_some() || history.term == 0 {
            history.term = incarnation.max(history.term + 1);
        }
        if standalone {
            state.change_share(until_s, |_| Share::WHOLE);
        } else if state.standalone {
            // The whole limit that the node had without peers is not its share in a cluster.
            state.change_share(until_s, |_| Share::EMPTY);
            if state.promised.is_some() {
                state.history.floor_s = until_s;
            }
        }
        state.standalone = standalone;
        state
    }

    /// Changes the share in all windows that start at `from_s` or later.
    pub(super) fn change_share(&mut self, from_s: u64, change: impl Fn(Share) -> Share) {
        let current = self.schedule().share(from_s);
        let later = self.shares.iter().filter(|(other_s, _)| *other_s > from_s).copied();
        let later: Vec<_> = std::iter::once((from_s, current.bounds())).chain(later).collect();
        self.shares.retain(|(other_s, _)| *other_s < from_s);
        for (from_s, bounds) in later {
            let bounds = change(Share::from_bounds(bounds)).bounds();
            if self.shares.last().map_or(Share::EMPTY.bounds(), |(_, last)| *last) != bounds {
                self.shares.push((from_s, bounds));
            }
        }
    }

    /// Returns this node's non-empty shares, oldest first, as `(from_s, end_s, share)`. Each applies to the windows
    /// that start in `from_s..end_s`.
    pub(super) fn spans(&self) -> impl Iterator<Item = (u64, u64, Share)> {
        let ends = self.shares.iter().skip(1).map(|(from_s, _)| *from_s).chain([u64::MAX]);
        let spans = self.shares.iter().zip(ends);
        let spans = spans.map(|((from_s, bounds), end_s)| (*from_s, end_s, Share::from_bounds(*bounds)));
        spans.filter(|(.., share)| *share != Share::EMPTY)
    }

    /// Returns the earliest Unix time, at least `floor_s`, from which this node's share in all windows lies within
    /// `share`.
    pub(super) fn within_from_s(&self, share: Share) -> u64 {
        let beyond = self.spans().filter(|(.., own)| !own.is_within(share));
        beyond.map(|(_, end_s, _)| end_s).fold(self.history.floor_s, u64::max)
    }

    /// Returns this node's shares in the form in which another process can inherit them. They cover the windows that
    /// start before `until_s`, except the two sets of lost windows.
    pub(super) fn to_inherited(&self, until_s: u64, [lost, also_lost]: [LostWindows; 2]) -> Vec<InheritedShare> {
        let inherited = |(from_s, end_s, share): (u64, u64, Share)| InheritedShare {
            from_s,
            until_s: end_s.min(until_s),
            bounds: share.bounds(),
            lost,
            ended_s: 0,
        };
        self.spans()
            .filter(|(from_s, ..)| *from_s < until_s)
            .flat_map(|span| inherited(span).without(also_lost))
            .collect()
    }

    /// Whether the node has a share in windows that it may not have opened yet.
    pub(super) fn has_future_share(&self) -> bool {
        self.spans().any(|(_, end_s, _)| end_s > self.until_s)
    }

    /// Gives up this node's share in the windows that start at `earliest_s` or later and cannot be open yet. Returns
    /// the share that was given up.
    pub(super) fn end_term(&mut self, me: &str, earliest_s: u64) -> FreedShare {
        let departure_s = self.until_s.max(earliest_s);
        let all = self.to_inherited(u64::MAX, [self.history.lost, LostWindows::default()]);
        self.change_share(departure_s, |_| Share::EMPTY);
        self.until_s = departure_s;
        self.history.departure_s = Some(departure_s);
        FreedShare {
            node_id: me.to_owned(),
            term: self.history.term,
            promised: self.promised.map(|promise| promise.version),
            departure_s,
            shares: all.into_iter().filter_map(|share| share.within(departure_s..u64::MAX)).collect(),
            is_retiring: false,
        }
    }

    /// Restores the shares that `end_term` has emptied, unless the node has made a promise or left again since.
    pub(super) fn resume(&mut self, freed: &FreedShare) {
        let is_same_promise = self.promised.map(|promise| promise.version) == freed.promised;
        if is_same_promise && self.history.former_term.take_if(|term| *term == freed.term).is_some() {
            for share in &freed.shares {
                self.change_share(share.from_s, |_| Share::from_bounds(share.bounds));
                if share.until_s < u64::MAX {
                    self.change_share(share.until_s, |_| Share::EMPTY);
                }
            }
        }
    }

    /// Drops the oldest shares that no current window needs, while there are more than `SHARES_MAX`. Raises `floor_s`
    /// past them, so that their windows never get permits again.
    pub(super) fn prune(&mut self, now_s: u64) {
        let surplus = self.spans().count().saturating_sub(SHARES_MAX);
        let unneeded = self.spans().filter(|(from_s, end_s, _)| !is_needed(*from_s, *end_s, now_s));
        let dropped: Vec<_> = unneeded.take(surplus).collect();
        for (from_s, end_s, _) in dropped {
            self.history.floor_s = self.history.floor_s.max(end_s);
            self.shares.iter_mut().filter(|entry| entry.0 == from_s).for_each(|entry| entry.1 = Share::EMPTY.bounds());
        }
        self.shares.dedup_by_key(|(_, bounds)| *bounds);
    }
}

/// Whether a current window of a usual length may start at or after `from_s` and before `until_s`.
pub(super) fn is_needed(from_s: u64, until_s: u64, now_s: u64) -> bool {
    let today_s = Window::at(Period::Day, now_s).start_s();
    let days = (0..DAYS_KEPT).map(|days| today_s.saturating_sub(days * Period::Day.length_s()));
    let hours = (0..24).map(|hours| today_s + hours * Period::Hour.length_s());
    let mut starts = days.chain(hours).chain([Window::at(Period::Year, now_s).start_s()]);
    until_s.saturating_add(RECENT_S) > now_s || starts.any(|start_s| (from_s..until_s).contains(&start_s))
}
