//! Decides which share of strict limits this node has in which windows, and up to which start windows may be opened.
//!
//! A share is a part of every limit, which the node may use without asking its peers. The *base permits* of a window
//! are the requests that this part permits in it. The module page of `escrow` has the rules and the proof. Each
//! decision is written to the disk before it takes effect.
//!
//! The shares follow from an *assignment*, which is computed from the *weights* in the configuration. A node *promises*
//! an assignment by shrinking its share to fit it, and grows its share once all listed nodes have promised. A window is
//! *opened* when a counter gets its base permits for it. It is *lost* if these permits may already have been spent or
//! given away. "The file" is `strict.json`.

mod promises;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use crate::counter::strict::share::Share;
use crate::counter::strict::{CounterFamily, LostWindows};
use crate::counter::{AnyPeriod, AnyWindow};
use crate::escrow::assignment::{Promise, ShareAssignment};
use crate::escrow::automatic::LEAD_S;
use crate::escrow::handoff::{FreedShare, Handoff, Parcel};
use crate::escrow::persisted::{AHEAD_S, PersistedShares};
use crate::escrow::saved_account::SavedAccount;
use crate::escrow::status::StrictStatus;

/// `strict.json` is rewritten with a later `until_s` when that time is less than this many seconds away. So it is
/// written every 10 s while strict limits are in use.
const RENEWAL_S: u64 = 5;
/// Time in seconds after the start of the process that is allowed for loading existing weights. An assignment that
/// arrives within it counts as older than the process. A node also waits this long for a report that it was removed,
/// unless it has peers in its weights and all of them agree with it.
const DISCOVERY_S: u64 = 3;
/// Maximum number of peers whose promises are remembered.
const PROMISES_MAX: usize = 2_000;

/// State machine for changes of this node's share.
#[derive(Debug)]
pub struct ShareProtocol {
    me: String,
    incarnation: u64,
    /// Time of the start of the process, Unix s.
    started_s: u64,
    /// Whether the configuration has been loaded.
    is_config_loaded: bool,
    /// Epoch of the weights that existed when this disk was new. It is stored in `DiskHistory::initial_epoch`.
    initial_epoch: Option<u64>,
    /// Content of `strict.json`, without the saved permits. Before the first write, it is the result of
    /// `PersistedShares::at_start`, which may differ from the file.
    persisted: PersistedShares,
    has_file: bool,
    /// Whether the file still contains the saved permits of the previous process.
    has_saved_permits: bool,
    /// Content that is being written, without saved permits.
    pending: Option<PersistedShares>,
    /// Known assignment with the greatest version.
    assignment: Option<ShareAssignment>,
    /// Last promise of each peer.
    promises: BTreeMap<String, Promise>,
    /// Length in seconds of the longest window of a strict limit; 0 if there is none.
    longest_s: u64,
    /// Counter families and periods that the next write adds to `strict.json`. Their permits are not used before that.
    unrecorded: BTreeSet<(CounterFamily, AnyPeriod)>,
    skewed: bool,
    /// Whether it is known that no operator removed this node before the process started.
    is_confirmed: bool,
    /// Whether the permits from the disk may be spent, because no reclaim is known to have replaced them (`removals`).
    is_verified: bool,
    /// Whether this node can verify a peer even if the weights do not list it (`removals`).
    is_informed: bool,
    /// `is_confirmed` and `is_verified` of the previous process when it stopped.
    was_confirmed: bool,
    was_verified: bool,
    /// `PersistedShares::gone`. It is added to each write, so that `poll` need not copy and compare it.
    gone: BTreeMap<String, u64>,
    /// The value of `gone` when the last promise reached the disk.
    gone_at_promise: BTreeMap<String, u64>,
    /// Whether it is known that no other disk has had permits of the current windows.
    is_first_disk: bool,
    /// Whether the node leaves the weights.
    departs: bool,
    /// Time in seconds for which a leaving node keeps its share.
    pub(super) departure_lead_s: u64,
    /// Whether the stopping node gives up its shares in all windows that may be open, to pass them to a peer or the
    /// database.
    pub(super) gives_up: bool,
    /// The id of the file `leases` that this process writes.
    pub(super) lease_id: Option<u64>,
    /// Set when the process stops.
    stop: Option<LastContent>,
    /// The latest *settled* weights that a peer has reported: weights that all their nodes have promised.
    settled_by_report: Option<Promise>,
    /// Whether the weights were read from the database after the start of the process.
    pub(super) has_read_database: bool,
    /// Whether automatic weights that were read from the database did not list this node.
    was_unlisted: bool,
    /// The share in future windows that this process has given up by leaving the weights.
    pub(super) own_freed_share: Option<FreedShare>,
    /// The share that the previous process gave up when it left, if that share was handed back to this node.
    pub(super) returned_share: Option<FreedShare>,
    /// Whether the node continues the shares of stopped nodes (`continuation`), which it can do only up to its floor.
    pub(super) continues_shares: bool,
    /// Windows in which this node's own share gives no more permits. The next write adds them to `strict.json`.
    pub(super) lost: LostWindows,
    /// Unix time of the latest reclaim that this process has applied; 0 if none. The file may not have it yet.
    pub(super) reclaimed_s: u64,
}

/// The permits and transfer totals that a stopping process adds to `strict.json` in its last write.
#[derive(Debug)]
struct LastContent {
    parcel: Parcel,
    accounts: Vec<SavedAccount>,
    /// The windows in which this node's share gives no permits, because they may have been spent already.
    lost: LostWindows,
    is_written: bool,
}

impl ShareProtocol {
    /// Creates the state at the start of the process from `PersistedShares::at_start`.
    pub fn new(me: &str, incarnation: u64, mut state: PersistedShares, has_file: bool, now_s: u64) -> ShareProtocol {
        ShareProtocol {
            me: me.to_owned(),
            incarnation,
            started_s: now_s,
            is_config_loaded: false,
            initial_epoch: state.history.initial_epoch,
            has_file,
            has_saved_permits: state.saved.is_some(),
            is_confirmed: state.standalone || !state.history.is_automatic,
            is_verified: state.standalone || !state.history.is_automatic,
            is_informed: !state.history.is_uninformed,
            was_confirmed: std::mem::take(&mut state.is_confirmed),
            was_verified: !std::mem::take(&mut state.is_unverified),
            gone_at_promise: state.gone.clone(),
            gone: std::mem::take(&mut state.gone),
            reclaimed_s: state.history.reclaimed_s.unwrap_or(0),
            persisted: PersistedShares { saved: None, ..state },
            pending: None,
            assignment: None,
            promises: BTreeMap::new(),
            longest_s: 0,
            unrecorded: BTreeSet::new(),
            skewed: false,
            is_first_disk: false,
            departs: false,
            departure_lead_s: LEAD_S,
            gives_up: false,
            lease_id: None,
            stop: None,
            settled_by_report: None,
            has_read_database: false,
            was_unlisted: false,
            own_freed_share: None,
            returned_share: None,
            continues_shares: false,
            lost: LostWindows::default(),
        }
    }

    /// Applies the assignment of the current configuration, unless a greater version is known.
    pub fn set_assignment(&mut self, assignment: Option<ShareAssignment>, now_s: u64) {
        self.is_config_loaded = true;
        let Some(assignment) = assignment else { return };
        self.is_first_disk |= self.is_founder(&assignment);
        if self.persisted.standalone {
            return;
        }
        self.end_discovery(now_s);
        self.initial_epoch.get_or_insert(assignment.version().epoch);
        if self.assignment.as_ref().is_none_or(|current| current.version() < assignment.version()) {
            self.record_departures(assignment.automatic_weights());
            self.assignment = Some(assignment);
        }
    }

    /// Records a peer's promise, unless a later one is known.
    pub fn receive_promise(&mut self, peer: &str, promise: Promise) {
        let known = self.promises.get(peer);
        if known.is_none() && self.promises.len() >= PROMISES_MAX {
            return;
        }
        if known.is_none_or(|known| (known.version, known.from_s) < (promise.version, promise.from_s)) {
            self.promises.insert(peer.to_owned(), promise);
        }
    }

    /// Records the latest of the weights that other nodes report as settled, that is, promised by all their nodes.
    pub(super) fn receive_settled(&mut self, reported: impl IntoIterator<Item = Promise>) {
        self.settled_by_report = reported.into_iter().chain(self.settled_by_report).max_by_key(|it| it.version);
    }

    /// Sets the length of the longest window of a strict limit. While it is 0, `until_s` is not renewed.
    pub fn set_longest(&mut self, longest_s: u64) {
        self.longest_s = longest_s;
    }

    /// Returns whether `strict.json` lists this counter family and period. If not, the next write adds them.
    pub fn record_family(&mut self, family: CounterFamily, period: AnyPeriod) -> bool {
        let is_recorded = self.persisted.history.families.contains(family, period);
        if !is_recorded {
            self.unrecorded.insert((family, period));
        }
        is_recorded
    }

    /// Sets whether this node's clock differs too much from those of its peers. While it does, `until_s` does not
    /// advance, so that a wrong time far in the future is never written to the disk.
    pub fn set_skewed(&mut self, skewed: bool) {
        self.skewed = skewed;
    }

    /// Records that the last assignment was read from the database after the start of the process.
    pub fn confirm(&mut self) {
        self.is_confirmed = true;
        self.is_verified = true;
        self.is_informed = true;
        self.has_read_database = true;
        self.was_unlisted |= self.assignment.as_ref().is_some_and(|it| it.is_automatic() && !it.has_share(&self.me));
    }

    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether a window that was received from another process cannot be opened here yet, because the limits are not
    /// loaded or `strict.json` does not cover the window's start or length yet.
    pub(super) fn is_too_early_for(&self, window: AnyWindow) -> bool {
        let length_s = window.period.length_s();
        let may_be_configured = self.longest_s == 0 || length_s <= self.longest_s;
        window.start_s() >= self.persisted.until_s || may_be_configured && length_s > self.persisted.history.longest_s
    }

    /// Records that this node has not served the limits from an earlier disk, so none of their permits are spent.
    pub fn confirm_first_disk(&mut self) {
        self.is_first_disk = true;
    }

    /// Makes the next write end this node's term, so that it has no share in future windows. Returns `false`, and
    /// changes nothing, if the weights are not automatic or not confirmed, the clock is skewed, or the file still has
    /// the previous process's permits.
    pub fn depart(&mut self) -> bool {
        let is_automatic = self.assignment.as_ref().is_some_and(ShareAssignment::is_automatic);
        let may_depart = is_automatic && self.is_confirmed && !self.skewed && !self.has_saved_permits;
        self.departs |= may_depart;
        may_depart
    }

    /// Whether this stopping node has begun to leave the weights, and so gives up its share in future windows.
    pub(super) fn is_departing(&self) -> bool {
        self.departs
    }

    /// Returns the Unix time before which this node has given up its shares in all windows; `None` until `strict.json`
    /// records that.
    pub fn given_up_s(&self) -> Option<u64> {
        let PersistedShares { until_s, history, .. } = &self.persisted;
        let is_lost = history.lost.length_s == u64::MAX && history.lost.until_s >= *until_s;
        let is_written = self.pending.is_none() && self.departs == history.departure_s.is_some();
        (self.gives_up && is_written && is_lost && history.leases.is_none()).then_some(*until_s)
    }

    /// Whether strict limits are configured now, or were in use earlier on this disk.
    pub fn is_in_use(&self) -> bool {
        self.longest_s.max(self.persisted.history.longest_s) > 0
    }

    /// Returns the initial content of `strict.json`, so that recovery from the file `leases` can change it before the
    /// first write.
    pub(super) fn before_first_write(&mut self) -> &mut PersistedShares {
        &mut self.persisted
    }

    /// Schedules the last write of `strict.json`, which saves the permits for the next process. The counters must be
    /// closed.
    pub(super) fn save(&mut self, parcel: Parcel, accounts: Vec<SavedAccount>, lost: LostWindows) {
        self.stop.get_or_insert(LastContent { parcel, accounts, lost, is_written: false });
    }

    /// Whether the last write, which `save` has scheduled, is complete.
    pub fn is_saved(&self) -> bool {
        self.stop.as_ref().is_some_and(|stop| stop.is_written) && self.pending.is_none()
    }

    /// Returns the content of the file.
    pub fn persisted(&self) -> &PersistedShares {
        &self.persisted
    }

    /// Whether the saved permits of the previous process may not be used yet, because they are still on the disk.
    pub fn has_saved_permits(&self) -> bool {
        self.has_saved_permits
    }

    pub fn assignment(&self) -> Option<&ShareAssignment> {
        self.assignment.as_ref()
    }

    pub fn has_peer_promise(&self) -> bool {
        !self.promises.is_empty()
    }

    /// Whether a peer has promised later weights than this node has.
    pub(super) fn is_behind_a_peer(&self) -> bool {
        let own = self.persisted.promised.map(|promise| promise.version);
        self.promises.values().any(|promise| Some(promise.version) > own)
    }

    /// Returns the promise to send to all peers, which is always on the disk already. A promise from before this node
    /// left the weights is withheld: a restarted peer would count it as evidence that those old weights are still
    /// current.
    pub fn promise(&self) -> Option<Promise> {
        let history = &self.persisted.history;
        let has_left = history.is_automatic && history.terms.get(&self.me).is_some_and(|term| *term != history.term);
        let has_its_share = self.share(u64::MAX) != Share::EMPTY;
        self.persisted.promised.filter(|_| !self.persisted.standalone && (!has_left || has_its_share))
    }

    /// Returns the latest automatic weights that all their nodes are known to have promised.
    pub(super) fn settled(&self) -> Option<Promise> {
        let seen = self.assignment.as_ref().filter(|it| it.is_automatic()).and_then(|it| self.promised_by_all(it));
        [seen, self.settled_by_report, self.persisted.history.settled].into_iter().flatten().max_by_key(|it| it.version)
    }

    /// Whether the current values of `self.lost` and `self.reclaimed_s` have been written to `strict.json`.
    pub(super) fn is_written(&self) -> bool {
        let history = &self.persisted.history;
        history.lost.union(self.lost) == history.lost && history.reclaimed_s.unwrap_or(0) == self.reclaimed_s
    }

    /// Whether no change of shares is under way: all nodes have promised the assignment, this node's share has grown to
    /// its assigned size, and no write is pending.
    pub(super) fn is_at_rest(&self) -> bool {
        let has_grown = self.assignment.as_ref().is_some_and(|it| it.share(&self.me) == self.share(u64::MAX));
        has_grown && self.pending.is_none() && matches!(self.status(), StrictStatus::Active { .. })
    }

    /// Returns the content to write to the file next. The caller then calls `write_finished` or `write_failed`; until
    /// then, this returns `None`.
    pub fn poll(&mut self, now_s: u64) -> Option<PersistedShares> {
        if self.pending.is_some() {
            return None;
        }
        if self.stop.is_some() {
            return self.last_content();
        }
        self.end_discovery(now_s);
        let mut next = self.persisted.clone();
        next.history.lost = next.history.lost.union(self.lost);
        next.history.reclaimed_s = Some(self.reclaimed_s).filter(|reclaimed_s| *reclaimed_s > 0);
        if let Some(freed) = self.returned_share.as_ref().filter(|_| next.history.departure_s.is_none()) {
            next.resume(freed);
        }
        self.advance_floor(&mut next);
        match self.departs {
            true if next.history.departure_s.is_some() => {}
            true => {
                // No share can grow to weights that lack this node's promise, and this is its last chance to make one.
                self.promise_assignment(&mut next, now_s);
                self.own_freed_share = Some(next.end_term(&self.me, now_s + self.departure_lead_s));
                self.advance_floor(&mut next);
            }
            false if next.standalone => self.take_whole_limit(&mut next),
            false => {
                self.promise_assignment(&mut next, now_s);
                self.grow_share(&mut next);
            }
        }
        if self.renewal_s() < now_s {
            next.until_s = next.until_s.max(now_s + AHEAD_S);
        }
        next.history.longest_s = next.history.longest_s.max(self.longest_s);
        next.history.leases = self.lease_id.filter(|_| self.is_in_use() && !self.gives_up);
        if self.gives_up {
            next.history.lost = next.history.lost.union(LostWindows::before(next.until_s));
        }
        self.unrecorded.retain(|(family, period)| !self.persisted.history.families.contains(*family, *period));
        self.unrecorded.iter().for_each(|(family, period)| next.history.families.insert(*family, *period));
        if self.has_file || next != self.persisted {
            next.history.initial_epoch = self.initial_epoch.filter(|_| next.history.new_since_s.is_some());
            next.history.is_uninformed = !self.is_informed;
        }
        if next == self.persisted && !self.has_saved_permits {
            return None;
        }
        next.prune(now_s);
        self.pending = Some(next.clone());
        Some(PersistedShares { gone: self.gone.clone(), ..next })
    }

    /// Applies the content that was written.
    pub fn write_finished(&mut self) {
        if let Some(next) = self.pending.take() {
            if next.promised != self.persisted.promised {
                self.gone_at_promise.clone_from(&self.gone);
            }
            self.persisted = next;
            self.has_file = true;
            self.has_saved_permits = false;
        }
    }

    pub fn write_failed(&mut self) {
        self.pending = None;
        self.stop.iter_mut().for_each(|stop| stop.is_written = false);
    }

    /// Returns the Unix time in seconds after which `until_s` has to be renewed.
    pub fn renewal_s(&self) -> u64 {
        let is_stopping = self.gives_up || self.stop.is_some();
        let is_ready = self.is_confirmed && !self.skewed && !is_stopping && self.pending.is_none();
        if self.longest_s > 0 && is_ready { self.persisted.until_s.saturating_sub(RENEWAL_S) } else { u64::MAX }
    }

    pub fn status(&self) -> StrictStatus {
        if self.skewed {
            return StrictStatus::Skewed;
        }
        let Some(assignment) = &self.assignment else {
            return if self.persisted.standalone { StrictStatus::Standalone } else { StrictStatus::NoWeights };
        };
        let version = assignment.version();
        let epoch = version.epoch;
        if self.persisted.promised.is_none_or(|promised| promised.version < version) {
            if self.may_predate_disk(assignment) {
                return StrictStatus::NewDisk { epoch };
            }
            if let Err(node) = self.omitted_from_s(assignment) {
                return StrictStatus::MissingNode { epoch, node: node.clone() };
            }
        }
        let is_reported = self.settled_by_report.is_some_and(|settled| settled.version == version);
        let has_promised = |node: &&String| {
            self.promised_from(node, version).is_some()
                || assignment.is_frozen(node)
                || is_reported && **node != self.me
        };
        let nodes: Vec<String> = assignment.nodes().filter(|node| !has_promised(node)).cloned().collect();
        if nodes.is_empty() { StrictStatus::Active { epoch } } else { StrictStatus::Waiting { epoch, nodes } }
    }

    /// Returns this node's share in windows that start at `start_s`.
    pub fn share(&self, start_s: u64) -> Share {
        self.persisted.schedule().share(start_s)
    }

    /// Returns the content for the last write, with the permits of the stopping process; `None` on later calls. No
    /// write is needed if there is no file, because then no window was opened, or if the file still has the previous
    /// process's permits, because then none of them was used.
    fn last_content(&mut self) -> Option<PersistedShares> {
        let LastContent { parcel, accounts, lost, is_written } = self.stop.as_mut()?;
        if std::mem::replace(is_written, true) || !self.has_file || self.has_saved_permits {
            return None;
        }
        let mut next = self.persisted.clone();
        next.history.lost = next.history.lost.union(*lost);
        next.history.leases = None;
        next.history.reclaimed_s = Some(self.reclaimed_s).filter(|reclaimed_s| *reclaimed_s > 0);
        self.pending = Some(next.clone());
        let Parcel { key_id, permits, freed_shares, found, .. } = parcel.clone();
        let saved = Some(Handoff { key_id, rights: permits });
        Some(PersistedShares {
            saved,
            freed_shares,
            found,
            accounts: accounts.clone(),
            gone: self.gone.clone(),
            is_unverified: !self.is_verified,
            is_confirmed: self.is_confirmed,
            ..next
        })
    }

    /// Records that there was no assignment within `DISCOVERY_S` after the start, so that any later one is new.
    fn end_discovery(&mut self, now_s: u64) {
        if self.is_config_loaded && self.assignment.is_none() && now_s >= self.started_s + DISCOVERY_S {
            self.initial_epoch.get_or_insert(0);
        }
    }

    /// Gives a standalone node the whole limit also in windows that began before its first start, once it is certain
    /// that no earlier disk has used them.
    fn take_whole_limit(&self, next: &mut PersistedShares) {
        if self.is_first_disk && self.longest_s > 0 && std::mem::take(&mut next.history.is_unused) {
            next.history.floor_s = 0;
            next.change_share(0, |_| Share::WHOLE);
        }
    }
}
