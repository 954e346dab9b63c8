//! Transfers of permits between this process and its peers. A *hit* is a client's request; a *request* is a frame that
//! asks a peer for permits, and a *grant* answers it. An *account* tracks these for one window of one counter.
//!
//! 1. A node requests permits before it runs out: when its unspent permits last for less than `LOW_ROUND_TRIPS` round
//!    trips, it requests enough for `REQUEST_ROUND_TRIPS`. The request goes to the peer that reported most spare
//!    permits, else to the nearest peer that has not reported any number.
//! 2. The peer answers with a grant: the permits that it gives, and the number of spare permits that it has left.
//! 3. A peer without spare permits grants none, and remembers the node. Once it has spare permits, it sends a grant
//!    that offers them. So a used-up limit costs a few requests per pair of nodes and window, and permits do not stay
//!    with a node that has no traffic.
//! 4. For hits that wait, several peers are asked at once (`waiting`). Each gives the permits that its own waiting hits
//!    do not need, and sends the remainder as soon as it gets more (`donor`).
//! 5. Both frames contain the limit, so a raised limit also adds permits on nodes without traffic (`limit_change`).
//!    `settlement` handles lowered limits.
//! 6. A reservation is a hit that needs many permits on one node (`waiting`). The frames are the same.
//! 7. A grant that is under way at a regular stop is repeated to the next process, or by it (`succession`).
//!
//! `RightsRequest::wanted_total` and `RightsGrant::total` are totals between two processes in one window. A repeated
//! request therefore gets the same permits again, and a repeated grant adds nothing.

mod demand;
mod donor;
pub(super) mod family_field;
mod frames;
mod handover;
mod inquiry;
mod limit_change;
mod limit_field;
mod order_budget;
pub(super) mod period_field;
mod receiver;
mod request;
mod settlement;
mod spent_field;
mod succession;
mod waiting;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::counter::strict::{ConfiguredLimit, WindowPermits};
use crate::counter::{AnyPeriod, AnyWindow, Counters, Window};
use crate::escrow::configured::LimitHistory;
use crate::escrow::events::EscrowOutput;
use crate::escrow::saved_account::SavedAccount;
use crate::escrow::transfer::demand::Demand;
use crate::escrow::transfer::inquiry::Inquiries;
use crate::escrow::transfer::order_budget::OrderBudget;
use crate::process::Now;

/// Maximum number of accounts. An account contains the transfers of one counter in one window. Without one, the counter
/// has only its base permits.
const ACCOUNTS_MAX: usize = 65_536;
/// Maximum number of changed counters read in one `poll`.
const CHANGES_MAX: usize = 4_096;
/// Maximum number of processes per account that receive permits from this one, and of those that give permits to it.
const PARTNERS_MAX: usize = 2_000;
/// Maximum number of grants that a peer gets at once without a request. A grant takes about 60 bytes, so this many fit
/// into the receiver's queue.
const GRANTS_PER_PEER_MAX: usize = 400;
/// Time in ms, in addition to two round trips, after which a request without an answer has failed.
const REQUEST_TIMEOUT_MS: u64 = 200;
/// Time in ms for which a peer gets no request after it did not answer one.
const SKIP_MS: u64 = 1_000;
/// A request asks for at least the limit divided by this, so that permits do not move one by one.
const REQUEST_MIN_DIVISOR: u64 = 256;
/// Base interval in ms of offers. Accounts in `watched` are checked every quarter of it, and an offer of spare permits
/// to a peer whose request was denied is repeated after five times this interval.
const OFFER_MS: u64 = 200;
/// Round trip in ms that is assumed until one was measured.
const RTT_MS: f64 = 50.0;
/// Time in seconds for which an account is kept after the end of its window. Later grants are ignored.
const GRACE_S: u64 = 10;
/// Number of an empty extension of `RightsRequest`. It flags that clients' requests are waiting for the permits.
const WAITING: u16 = 2;
/// Number of an empty extension of `RightsRequest`. It flags that the sender has overspent a lowered limit.
const DEBT: u16 = 5;

/// Key of a counter, and one of its windows.
type AccountId = (u64, AnyWindow);

/// The state machine that requests permits from peers and grants permits to them.
pub struct PermitTransfers {
    /// Node id of this process, and its incarnation, which is greater after each restart.
    me: String,
    pub(super) incarnation: u64,
    /// Unix time of the latest reclaim of lost permits that this node has applied; 0 if there was none.
    pub(super) reclaimed_s: u64,
    /// Time until which shares that this node sends to a peer may be in transit. Their permits may still turn up, so no
    /// counter of an hour or longer is marked as exhausted before.
    pub(super) in_transit_until_ms: u64,
    /// Time until which a request of this process can still bring permits.
    pub(super) grants_until_ms: u64,
    counters: Arc<Counters>,
    pub(super) history: LimitHistory,
    peers: BTreeMap<String, Peer>,
    accounts: BTreeMap<AccountId, Account>,
    /// The accounts of earlier processes of this node, the latest first.
    pub(super) inherited: Vec<SavedAccount>,
    /// Number of requests sent and of grants with permits so far. It orders the accounts by their last use.
    exchanges: u64,
    /// For each `AnyPeriod::class`, the end in Unix seconds of the latest window whose accounts were removed.
    expired_until_s: [u64; 6],
    /// Accounts that need regular checks: with unanswered requests, or with peers to offer permits to.
    watched: BTreeSet<AccountId>,
    next_check_ms: u64,
    next_expiry_ms: u64,
    /// Whether this node admits no hits now. It then requests no permits, and gives all it has.
    idle: bool,
    /// Set once the process is verified (`share_protocol::removals`).
    pub(super) may_give: bool,
    /// Whether the process shuts down.
    leaving: bool,
    pub stats: TransferStats,
}

/// Totals since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferStats {
    /// Permits given to peers.
    pub given: u64,
    /// Permits received from peers.
    pub received: u64,
    pub requests_sent: u64,
    /// Grants sent only to report spare or spent permits to peers whose request was denied.
    pub offers_sent: u64,
    /// Number of accounts that were not opened because `ACCOUNTS_MAX` accounts existed.
    pub accounts_refused: u64,
}

struct Peer {
    incarnation: u64,
    rtt_ms: f64,
    /// Whether the peer is shutting down. If this node shuts down too, it leaves no permits to that peer.
    is_stopping: bool,
}

/// Transfers of one counter in one window.
#[derive(Default)]
struct Account {
    demand: Demand,
    /// Permits given since the start of the window, by process: (node id, incarnation).
    given: BTreeMap<(String, u64), u64>,
    /// Permits received since the start of the window, by process.
    received: BTreeMap<(String, u64), u64>,
    /// `PermitTransfers::exchanges` when this account last requested or gave permits; 0 if it never has.
    last_exchange: u64,
    /// Unanswered requests: (peer, time of the request).
    requests: Vec<(String, u64)>,
    /// By peer: the number of permits that it could still give, as of its last grant.
    spare: BTreeMap<String, u64>,
    /// Peers that did not answer, and the time until which they get no request.
    skipped: BTreeMap<String, u64>,
    /// By peer: the number of permits that it has spent, as of its last grant.
    spent: BTreeMap<String, u64>,
    /// The `wanted_total` of the last request to each peer, if that was an order: a request for waiting hits.
    ordered: BTreeMap<String, u64>,
    /// By peer: the orders that it has got since it last gave permits.
    order_budgets: BTreeMap<String, OrderBudget>,
    /// Peers' requests for waiting hits that this node could not fill yet, the oldest first; at most one per peer.
    backorders: Vec<Backorder>,
    /// Time from which hits are refused without a wait. Set while permits are lacking and all peers report none.
    exhausted_ms: Option<u64>,
    /// Peers to which this node has reported that it has no permits to spare.
    denied: BTreeMap<String, Denial>,
    /// The next offer to the `denied` peers is due `OFFER_MS` after this time; 0 before the first offer.
    offer_after_ms: u64,
    /// Number of offers since the last denial.
    offers: u8,
    /// The limit of the window at the last `notice_raise`, which detects a raise by comparing with it.
    limit: u64,
    inquiries: Inquiries,
    /// After a lowering: the highest limit that the window accepts, and the time in ms at which this cap ends.
    ceiling: Option<(u64, u64)>,
}

/// This node's limit and spent permits, as it last reported them to a peer for which it had no spare permits.
#[derive(Clone, Copy)]
struct Denial {
    limit: u64,
    spent: u64,
}

/// A peer's request for waiting hits that this node could not fill. It is filled if permits arrive by `until_ms`.
struct Backorder {
    peer: String,
    wanted_total: u64,
    until_ms: u64,
}

impl Peer {
    /// Returns the time in ms after which a request without an answer has failed.
    fn timeout_ms(&self) -> u64 {
        (self.rtt_ms * 2.0) as u64 + REQUEST_TIMEOUT_MS
    }
}

impl Account {
    /// Whether a request is unanswered, or will be repeated.
    fn expects_answers(&self) -> bool {
        !self.requests.is_empty() || !self.skipped.is_empty()
    }

    /// Whether a peer in `denied` needs an update: this node now has spare permits, a lower limit, or has spent more.
    fn has_outdated_denials(&self, permits: &WindowPermits<AnyPeriod>) -> bool {
        let is_outdated = |denial: &Denial| permits.limit < denial.limit || denial.spent < permits.admitted;
        self.denied.values().any(|denial| permits.spare() > 0 || is_outdated(denial))
    }

    /// Whether a peer has no unanswered request, and has not missed one recently.
    fn may_ask(&self, peer: &str, now: Now) -> bool {
        !self.awaits_answer(peer) && !self.is_skipped(peer, now)
    }

    fn awaits_answer(&self, peer: &str) -> bool {
        self.requests.iter().any(|(other, _)| other == peer)
    }

    fn is_skipped(&self, peer: &str, now: Now) -> bool {
        self.skipped.get(peer).is_some_and(|until_ms| now.mono_ms < *until_ms)
    }

    /// Returns the total number of permits that this process has received from one process of a peer.
    fn received_from(&self, peer: &str, incarnation: u64) -> u64 {
        self.received.get(&(peer.to_owned(), incarnation)).copied().unwrap_or(0)
    }

    /// Clears the counter's exhausted mark, so that hits without a permit wait for one again instead of being refused.
    fn end_exhaustion(&mut self, (key, window): AccountId, counters: &Counters) {
        self.exhausted_ms = None;
        counters.strict().set_exhausted(key, window, false);
    }

    /// Passes the sum of the permits that peers have spent to the counter.
    fn apply_spent(&self, (key, window): AccountId, counters: &Counters) {
        counters.strict().set_spent_at_peers(key, window, self.spent.values().copied().fold(0, u64::saturating_add));
    }
}

impl PermitTransfers {
    pub fn new(me: &str, incarnation: u64, counters: Arc<Counters>) -> PermitTransfers {
        PermitTransfers {
            me: me.to_owned(),
            incarnation,
            reclaimed_s: 0,
            in_transit_until_ms: 0,
            grants_until_ms: 0,
            counters,
            history: LimitHistory::default(),
            peers: BTreeMap::new(),
            accounts: BTreeMap::new(),
            inherited: Vec::new(),
            exchanges: 0,
            expired_until_s: [0; 6],
            watched: BTreeSet::new(),
            next_check_ms: 0,
            next_expiry_ms: 0,
            idle: false,
            may_give: false,
            leaving: false,
            stats: TransferStats::default(),
        }
    }

    /// Sets whether this node admits no hits for now.
    pub fn set_idle(&mut self, idle: bool) {
        self.idle = idle || self.leaving;
    }

    pub fn connected(&mut self, peer: &str, incarnation: u64) {
        if peer == self.me {
            return;
        }
        self.peers.insert(peer.to_owned(), Peer { incarnation, rtt_ms: RTT_MS, is_stopping: false });
        self.reset_peer(peer);
    }

    pub fn disconnected(&mut self, peer: &str) {
        self.peers.remove(peer);
        self.reset_peer(peer);
    }

    pub fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// Clears the open orders and the exhausted marks, because this node's shares have changed, and probably its
    /// peers'.
    pub fn shares_changed(&mut self) {
        for (id, account) in &mut self.accounts {
            account.ordered.clear();
            account.end_exhaustion(*id, &self.counters);
            if !account.denied.is_empty() {
                self.watched.insert(*id);
            }
        }
    }

    /// Replaces the configured limits.
    pub fn set_limits(&mut self, limits: BTreeSet<ConfiguredLimit>, now: Now) {
        if self.history.replace(limits, now.cluster_ms) {
            self.counters.strict().set_lowerings(&self.history.lowerings);
            self.lift_ceilings(u64::MAX);
        }
    }

    pub fn set_rtt(&mut self, peer: &str, rtt_ms: f64) {
        if let Some(peer) = self.peers.get_mut(peer).filter(|_| rtt_ms.is_finite() && rtt_ms >= 0.0) {
            peer.rtt_ms = rtt_ms;
        }
    }

    /// Sends the requests and offers that are due, and removes expired accounts.
    pub fn poll(&mut self, now: Now) -> Vec<EscrowOutput> {
        let mut outputs = Vec::new();
        let mut changed = Vec::new();
        let all_read = self.counters.strict().drain_changed_any(&mut changed, CHANGES_MAX);
        for (key, period) in changed {
            self.counter_hit(key, period, now, &mut outputs);
        }
        if now.mono_ms >= self.next_check_ms {
            self.next_check_ms = now.mono_ms + OFFER_MS / 4;
            for id in self.watched.clone() {
                self.check_watched(id, now, &mut outputs);
            }
        }
        if now.mono_ms >= self.next_expiry_ms {
            self.next_expiry_ms = now.mono_ms + 1_000;
            self.expire(now);
        }
        if !all_read {
            self.next_check_ms = now.mono_ms;
        }
        outputs
    }

    /// Returns the time of the next `poll` if no counter is hit before.
    pub fn wake_ms(&self) -> u64 {
        if self.watched.is_empty() { self.next_expiry_ms } else { self.next_check_ms.min(self.next_expiry_ms) }
    }

    /// Returns the number of processes that this one exchanged permits with in a window, plus one for itself.
    pub fn partners(&self, key: u64, window: AnyWindow) -> usize {
        self.accounts.get(&(key, window)).map_or(1, |account| {
            let received = account.received.keys();
            1 + received.chain(account.given.keys()).collect::<BTreeSet<_>>().len()
        })
    }

    /// Returns the net number of permits that this process has given away in an account: those given to `processes` or
    /// to other connected peers, minus those received from `processes`.
    pub fn lent(&self, id: AccountId, processes: &BTreeMap<String, u64>) -> i64 {
        let Some(account) = self.accounts.get(&id) else { return 0 };
        let is_named = |(node, incarnation): &(String, u64)| processes.get(node) == Some(incarnation);
        let runs =
            |(node, incarnation): &(String, u64)| self.peers.get(node).is_some_and(|it| it.incarnation == *incarnation);
        let given: u64 = account.given.iter().filter(|(to, _)| is_named(to) || runs(to)).map(|(_, total)| total).sum();
        let received: u64 = account.received.iter().filter(|(from, _)| is_named(from)).map(|(_, total)| total).sum();
        given.cast_signed() - received.cast_signed()
    }

    /// Returns the window if it is the current one or adjacent to it, as seen by a slightly different clock, and has
    /// not expired.
    fn open_window(&self, window: Option<AnyWindow>, now: Now) -> Option<AnyWindow> {
        window.filter(|window| {
            let current = Window::at(window.period, now.cluster_ms / 1000);
            current.number.abs_diff(window.number) <= 1 && window.end_s() > self.expired_until_s[window.period.class()]
        })
    }

    /// Returns the number of permits that this node expects to spend until the window ends. It is 0 if the node admits
    /// no hits, or waits for peers that have overspent a lowered limit, because these may need its last permit.
    fn own_need(&mut self, id: AccountId, now: Now) -> u64 {
        let may_spend = !self.idle && self.counters.strict().unsettled(id.0, id.1).is_none();
        let Some(permits) = self.counters.strict().rights(id.0, id.1).filter(|_| may_spend) else { return 0 };
        let Some(account) = self.account_mut(id) else { return u64::MAX };
        let demand = account.demand.update(&permits, now);
        let left_ms = (id.1.end_s() * 1000).saturating_sub(now.cluster_ms);
        (demand * left_ms as f64) as u64
    }

    /// Returns an account, and creates it if necessary, with the demand of the previous window. `None`: the window has
    /// expired, or there are too many accounts.
    fn account_mut(&mut self, id: AccountId) -> Option<&mut Account> {
        let (key, window) = id;
        if window.end_s() <= self.expired_until_s[window.period.class()] {
            return None;
        }
        if !self.accounts.contains_key(&id) {
            if self.accounts.len() >= ACCOUNTS_MAX {
                self.stats.accounts_refused += 1;
                return None;
            }
            let previous = self.accounts.get(&(key, window.previous()));
            let per_ms = previous.map_or(0.0, |account| account.demand.per_ms());
            let limit = self.counters.strict().rights(key, window).map_or(0, |permits| permits.limit);
            let account = Account { demand: Demand::starting_at(per_ms), limit, ..Account::default() };
            self.accounts.insert(id, account);
        }
        self.accounts.get_mut(&id)
    }

    /// Removes expired accounts. The counters expire first: otherwise, a grant could be added twice to a window whose
    /// account, and with it the received total, is gone.
    fn expire(&mut self, now: Now) {
        self.counters.strict().expire(now.cluster_ms);
        self.lift_ceilings(now.mono_ms);
        let expired_until_s = &mut self.expired_until_s;
        self.accounts.retain(|(_, window), _| {
            let is_expired = window.end_s().saturating_add(GRACE_S) <= now.cluster_ms / 1000;
            if is_expired {
                let latest = &mut expired_until_s[window.period.class()];
                *latest = (*latest).max(window.end_s());
            }
            !is_expired
        });
        let accounts = &self.accounts;
        self.watched.retain(|id| accounts.contains_key(id));
    }

    /// Removes the pending requests and the reported numbers of a peer, because a new process of the node may
    /// have other permits. The totals of given and received permits remain.
    fn reset_peer(&mut self, peer: &str) {
        for (id, account) in &mut self.accounts {
            account.end_exhaustion(*id, &self.counters);
            account.requests.retain(|(other, _)| other != peer);
            account.ordered.remove(peer);
            account.backorders.retain(|order| order.peer != peer);
            account.spare.remove(peer);
            account.skipped.remove(peer);
            account.denied.remove(peer);
            account.inquiries.due_ms.remove(peer);
            if account.spent.remove(peer).is_some() {
                account.apply_spent(*id, &self.counters);
            }
        }
    }
}

/// Returns a fingerprint of the key with which the subjects of counters are hashed.
pub fn key_id(counters: &Counters) -> u64 {
    counters.subject(Uuid::max(), Uuid::max(), b"")
}
