//! Transfers of rights between this process and its peers. A right permits one request in one window of a strict limit.
//!
//! 1. A node requests rights before it runs out: when its unspent rights last for less than `LOW_ROUND_TRIPS` round
//!    trips, it requests enough for `REQUEST_ROUND_TRIPS`. The request goes to the peer that reported most spare
//!    rights, else to the nearest peer that has not reported any number.
//! 2. The peer answers with a grant: the rights that it gives, and the number of spare rights that it has left.
//! 3. A peer without spare rights grants none, and remembers the node. Once it has spare rights, it sends a grant that
//!    offers them. So a used-up limit costs one request per pair of nodes and window, and rights do not stay with a
//!    node that has no traffic.
//!
//! `RightsRequest::wanted_total` and `RightsGrant::total` are totals between two processes in one window. A repeated
//! request therefore gets the same rights again, and a repeated grant adds nothing.

mod demand;
mod handover;
mod limit_field;
mod period_field;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_proto::frame::{Frame, RightsGrant, RightsRequest};

use crate::cluster::core::rights::events::{Now, RightsOutput};
use crate::cluster::core::rights::transfer::demand::Demand;
use crate::counter::strict::STRICT_LIMIT_MAX;
use crate::counter::{AnyPeriod, AnyWindow, Counters, Window};

/// Maximum number of accounts. An account contains the transfers of one counter in one window. Without one, the counter
/// has only its base rights.
const ACCOUNTS_MAX: usize = 65_536;
/// Maximum number of changed counters read in one `poll`.
const CHANGES_MAX: usize = 4_096;
/// Maximum number of processes per account that receive rights from this one, and of those that give rights to it.
const PARTNERS_MAX: usize = 2_000;
/// Maximum number of unanswered requests per account.
const REQUESTS_MAX: usize = 4;
/// Time in ms, in addition to two round trips, after which a request without an answer has failed.
const REQUEST_TIMEOUT_MS: u64 = 200;
/// Time in ms for which a peer gets no request after it did not answer one.
const SKIP_MS: u64 = 1_000;
/// Rights are requested when the unspent ones last for fewer round trips than this.
const LOW_ROUND_TRIPS: f64 = 1.5;
/// Number of round trips for which a request asks for rights.
const REQUEST_ROUND_TRIPS: f64 = 3.0;
/// A request asks for at least the limit divided by this, so that rights do not move one by one.
const REQUEST_MIN_DIVISOR: u64 = 256;
/// Unit, in ms, of the intervals at which watched accounts are checked (a quarter of it) and at which spare rights are
/// offered again to peers whose request was denied (five times as long).
const OFFER_MS: u64 = 200;
/// Round trip in ms that is assumed until one was measured.
const RTT_MS: f64 = 50.0;
/// Time in seconds for which an account is kept after the end of its window. Later grants are ignored.
const GRACE_S: u64 = 10;

/// Key of a counter, and one of its windows.
type AccountId = (u64, AnyWindow);

/// All transfers of this process.
pub struct RightsTransfers {
    /// Node id of this process, and its incarnation, which is greater after each restart.
    me: String,
    incarnation: u64,
    counters: Arc<Counters>,
    peers: BTreeMap<String, Peer>,
    accounts: BTreeMap<AccountId, Account>,
    /// By class of periods: end in Unix seconds of the latest window whose accounts were removed.
    expired_until_s: [u64; 6],
    /// Accounts that need regular checks: with unanswered requests, or with peers to offer rights to.
    watched: BTreeSet<AccountId>,
    next_check_ms: u64,
    next_expiry_ms: u64,
    /// Whether this node admits no hits now. It then requests no rights, and gives all it has.
    idle: bool,
    /// Whether the process shuts down.
    leaving: bool,
    pub stats: TransferStats,
}

/// Totals since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransferStats {
    /// Rights given to peers.
    pub given: u64,
    /// Rights received from peers.
    pub received: u64,
    pub requests_sent: u64,
    /// Grants sent only to report spare rights to peers whose request was denied.
    pub offers_sent: u64,
    /// Number of accounts that were not opened because `ACCOUNTS_MAX` accounts existed.
    pub accounts_refused: u64,
}

struct Peer {
    incarnation: u64,
    rtt_ms: f64,
}

/// Transfers of one counter in one window.
#[derive(Default)]
struct Account {
    demand: Demand,
    /// Rights given since the start of the window, by process: (node id, incarnation).
    given: BTreeMap<(String, u64), u64>,
    /// Rights received since the start of the window, by process.
    received: BTreeMap<(String, u64), u64>,
    /// Unanswered requests: (peer, time of the request).
    requests: Vec<(String, u64)>,
    /// Spare rights that peers reported last.
    spare: BTreeMap<String, u64>,
    /// Peers that did not answer, and the time until which they get no request.
    skipped: BTreeMap<String, u64>,
    /// Peers that did not get all rights of their last request, because this node had none to spare.
    denied: BTreeSet<String>,
    /// The next offer to the `denied` peers is due `OFFER_MS` after this time; 0 before the first offer.
    offer_after_ms: u64,
}

impl RightsTransfers {
    pub fn new(me: &str, incarnation: u64, counters: Arc<Counters>) -> RightsTransfers {
        RightsTransfers {
            me: me.to_owned(),
            incarnation,
            counters,
            peers: BTreeMap::new(),
            accounts: BTreeMap::new(),
            expired_until_s: [0; 6],
            watched: BTreeSet::new(),
            next_check_ms: 0,
            next_expiry_ms: 0,
            idle: false,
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
        self.peers.insert(peer.to_owned(), Peer { incarnation, rtt_ms: RTT_MS });
        self.reset_peer(peer);
    }

    pub fn disconnected(&mut self, peer: &str) {
        self.peers.remove(peer);
        self.reset_peer(peer);
    }

    pub fn set_rtt(&mut self, peer: &str, rtt_ms: f64) {
        if let Some(peer) = self.peers.get_mut(peer).filter(|_| rtt_ms.is_finite() && rtt_ms >= 0.0) {
            peer.rtt_ms = rtt_ms;
        }
    }

    /// Answers a peer's request with a grant. Ignores requests to or from another incarnation.
    pub fn receive_request(&mut self, peer: &str, request: &RightsRequest, now: Now) -> Vec<RightsOutput> {
        let is_current = self.peers.get(peer).is_some_and(|peer| peer.incarnation == request.incarnation);
        let Some(window) =
            self.open_window(period_field::window_in(request.period, request.window, &request.extensions), now)
        else {
            return Vec::new();
        };
        let is_valid = request.limit > 0 && request.wanted_total <= STRICT_LIMIT_MAX;
        if !is_current || request.donor_incarnation != self.incarnation || !is_valid {
            return Vec::new();
        }
        let id = (request.key, window);
        let need = self.own_need(id, now);
        let Some(account) = self.account_mut(id) else { return Vec::new() };
        let process = (peer.to_owned(), request.incarnation);
        if account.given.len() >= PARTNERS_MAX && !account.given.contains_key(&process) {
            return Vec::new();
        }
        let given_before = account.given.get(&process).copied().unwrap_or(0);
        let wanted = request.wanted_total.saturating_sub(given_before);
        let Some(donation) = self.counters.strict().give(request.key, window, request.limit, wanted, need) else {
            return Vec::new();
        };
        let total = given_before + donation.given;
        let Some(account) = self.accounts.get_mut(&id) else { return Vec::new() };
        account.given.insert(process, total);
        let spare = available(donation.spare, need);
        if donation.given < wanted && spare == 0 {
            account.denied.insert(peer.to_owned());
            self.watched.insert(id);
        } else {
            account.denied.remove(peer);
        }
        self.stats.given += donation.given;
        vec![self.grant(id, peer, request.incarnation, total, spare, None)]
    }

    /// Adds the rights of a grant that this process has not received yet, and records the peer's spare rights.
    pub fn receive_grant(&mut self, peer: &str, grant: &RightsGrant, now: Now) -> Vec<RightsOutput> {
        let Some(window) =
            self.open_window(period_field::window_in(grant.period, grant.window, &grant.extensions), now)
        else {
            return Vec::new();
        };
        let id = (grant.key, window);
        self.open_for_grant(peer, grant, id);
        let Some(account) = self.accounts.get_mut(&id).filter(|_| grant.incarnation == self.incarnation) else {
            return Vec::new();
        };
        let process = (peer.to_owned(), grant.donor_incarnation);
        let received_before = account.received.get(&process).copied().unwrap_or(0);
        let is_new = grant.total > received_before && grant.total <= STRICT_LIMIT_MAX;
        let is_partner = account.received.contains_key(&process) || account.received.len() < PARTNERS_MAX;
        if is_new && is_partner {
            let more = grant.total - received_before;
            if self.counters.strict().receive(grant.key, window, more) {
                account.received.insert(process, grant.total);
                self.stats.received += more;
            }
        }
        if self.peers.get(peer).is_some_and(|peer| peer.incarnation == grant.donor_incarnation) {
            account.requests.retain(|(other, _)| other != peer);
            account.spare.insert(peer.to_owned(), grant.spare);
            account.skipped.remove(peer);
        }
        if self.leaving {
            // The grant answers an earlier request, or comes from another node that shuts down.
            return self.hand_over(id, Some(peer), &mut BTreeMap::new()).into_iter().collect();
        }
        self.request_if_low(id, now).into_iter().collect()
    }

    /// Sends the requests and offers that are due, and removes expired accounts.
    pub fn poll(&mut self, now: Now) -> Vec<RightsOutput> {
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

    /// Returns the number of processes that this one exchanged rights with in a window, plus one for itself.
    pub fn partners(&self, key: u64, window: AnyWindow) -> usize {
        self.accounts.get(&(key, window)).map_or(1, |account| {
            let received = account.received.keys();
            1 + received.chain(account.given.keys()).collect::<BTreeSet<_>>().len()
        })
    }

    /// Returns the window if it is the current one or adjacent to it, as seen by a slightly different clock, and has
    /// not expired.
    fn open_window(&self, window: Option<AnyWindow>, now: Now) -> Option<AnyWindow> {
        window.filter(|window| {
            let current = Window::at(window.period, now.cluster_ms / 1000);
            current.number.abs_diff(window.number) <= 1 && window.end_s() > self.expired_until_s[window.period.class()]
        })
    }

    /// Requests rights for the windows of a counter that was hit, if they are low.
    fn counter_hit(&mut self, key: u64, period: AnyPeriod, now: Now, outputs: &mut Vec<RightsOutput>) {
        let Some(reading) = self.counters.strict().read(key, period) else { return };
        for rights in reading.windows {
            let id = (key, rights.window);
            let is_low = rights.refused > 0 || rights.spare() * 2 < rights.base + rights.received;
            let needs_account = || is_low && self.open_window(Some(rights.window), now).is_some();
            if self.accounts.contains_key(&id) || needs_account() {
                outputs.extend(self.request_if_low(id, now));
            }
        }
    }

    /// Returns a request for rights if the unspent ones will soon be used up.
    fn request_if_low(&mut self, id: AccountId, now: Now) -> Option<RightsOutput> {
        if self.idle {
            return None;
        }
        let (key, window) = id;
        let rights = self.counters.strict().rights(key, window)?;
        let demand = self.account_mut(id)?.demand.update(&rights, now);
        let account = self.accounts.get(&id)?;
        let left_ms = (window.end_s() * 1000).saturating_sub(now.cluster_ms);
        let donor = self.choose_donor(account, now)?;
        let rtt_ms = self.peers.get(&donor)?.rtt_ms.max(1.0);
        let low = (demand * rtt_ms * LOW_ROUND_TRIPS).ceil() as u64;
        // Each unanswered request is expected to bring half of what it asks for.
        let expected = account.requests.len() as u64 * (demand * rtt_ms * REQUEST_ROUND_TRIPS / 2.0) as u64;
        let is_enough = rights.spare() + expected >= low.max(1);
        if left_ms == 0 || demand == 0.0 || is_enough || account.requests.len() >= REQUESTS_MAX {
            return None;
        }
        let until_end = (demand * left_ms as f64).ceil() as u64;
        let wanted = (demand * rtt_ms * REQUEST_ROUND_TRIPS).ceil() as u64;
        let wanted = wanted.max(rights.limit / REQUEST_MIN_DIVISOR).min(until_end);
        let more = wanted.saturating_sub(rights.spare()).max(1);
        let donor_incarnation = self.peers.get(&donor)?.incarnation;
        let account = self.accounts.get_mut(&id)?;
        let received = account.received.get(&(donor.clone(), donor_incarnation)).copied().unwrap_or(0);
        account.requests.push((donor.clone(), now.mono_ms));
        self.watched.insert(id);
        self.stats.requests_sent += 1;
        let request = RightsRequest {
            key,
            period: period_field::number(window.period),
            window: window.number,
            limit: rights.limit,
            wanted_total: (received + more).min(STRICT_LIMIT_MAX),
            incarnation: self.incarnation,
            donor_incarnation,
            extensions: period_field::to_extension(window.period).into_iter().collect(),
        };
        Some(RightsOutput::Send { peer: donor, frame: Frame::RightsRequest(request) })
    }

    /// Returns the peer that reported most spare rights, else the nearest one that has not reported any number.
    fn choose_donor(&self, account: &Account, now: Now) -> Option<String> {
        let is_available = |peer: &String| {
            !account.requests.iter().any(|(other, _)| other == peer)
                && account.skipped.get(peer).is_none_or(|until_ms| *until_ms <= now.mono_ms)
        };
        let candidates = || self.peers.iter().filter(|(name, _)| is_available(name));
        let spare = |name: &String| account.spare.get(name).copied();
        let with_spare = candidates().filter(|(name, _)| spare(name).is_some_and(|spare| spare > 0));
        let richest = with_spare.max_by_key(|(name, _)| spare(name));
        let unknown = candidates().filter(|(name, _)| spare(name).is_none());
        let nearest = || unknown.min_by(|(_, a), (_, b)| a.rtt_ms.total_cmp(&b.rtt_ms));
        richest.or_else(nearest).map(|(name, _)| name.clone())
    }

    /// Handles requests that have timed out, and offers spare rights to peers that lack some.
    fn check_watched(&mut self, id: AccountId, now: Now, outputs: &mut Vec<RightsOutput>) {
        let need = self.own_need(id, now);
        let rights = self.counters.strict().rights(id.0, id.1);
        let (Some(account), Some(rights)) = (self.accounts.get_mut(&id), rights) else {
            self.watched.remove(&id);
            return;
        };
        let peers = &self.peers;
        let timeout_ms = |peer: &str| peers.get(peer).map_or(0, |peer| (peer.rtt_ms * 2.0) as u64 + REQUEST_TIMEOUT_MS);
        let (pending, failed): (Vec<_>, Vec<_>) = std::mem::take(&mut account.requests)
            .into_iter()
            .partition(|(peer, sent_ms)| sent_ms + timeout_ms(peer) > now.mono_ms);
        account.requests = pending;
        account.skipped.retain(|_, until_ms| *until_ms > now.mono_ms);
        for (peer, _) in failed {
            account.skipped.insert(peer, now.mono_ms + SKIP_MS);
        }
        let spare = available(rights.spare(), need);
        let mut receivers = Vec::new();
        if spare > 0 && !account.denied.is_empty() && now.mono_ms >= account.offer_after_ms + OFFER_MS {
            // An offer may be lost, so it is repeated every second until the peer requests rights.
            account.offer_after_ms = now.mono_ms + OFFER_MS * 4;
            receivers = account.denied.iter().filter(|peer| peers.contains_key(*peer)).cloned().collect();
        }
        if account.requests.is_empty() && account.skipped.is_empty() && account.denied.is_empty() {
            self.watched.remove(&id);
        }
        for peer in receivers {
            let Some(incarnation) = self.peers.get(&peer).map(|peer| peer.incarnation) else { continue };
            let given = self.accounts.get(&id).and_then(|account| account.given.get(&(peer.clone(), incarnation)));
            let total = given.copied().unwrap_or(0);
            outputs.push(self.grant(id, &peer, incarnation, total, spare, None));
            self.stats.offers_sent += 1;
        }
        // After a failed request, another peer may be asked.
        outputs.extend(self.request_if_low(id, now));
    }

    /// Returns the number of rights that this node will use itself until the window ends; 0 if it admits no hits.
    fn own_need(&mut self, id: AccountId, now: Now) -> u64 {
        let Some(rights) = self.counters.strict().rights(id.0, id.1).filter(|_| !self.idle) else { return 0 };
        let Some(account) = self.account_mut(id) else { return u64::MAX };
        let demand = account.demand.update(&rights, now);
        let left_ms = (id.1.end_s() * 1000).saturating_sub(now.cluster_ms);
        (demand * left_ms as f64) as u64
    }

    /// Returns a grant frame. `limit` is included if the receiver may not have the counter yet.
    fn grant(
        &self,
        (key, window): AccountId,
        peer: &str,
        incarnation: u64,
        total: u64,
        spare: u64,
        limit: Option<u64>,
    ) -> RightsOutput {
        let grant = RightsGrant {
            key,
            period: period_field::number(window.period),
            window: window.number,
            total,
            incarnation,
            donor_incarnation: self.incarnation,
            spare,
            extensions: limit
                .map(limit_field::to_extension)
                .into_iter()
                .chain(period_field::to_extension(window.period))
                .collect(),
        };
        RightsOutput::Send { peer: peer.to_owned(), frame: Frame::RightsGrant(grant) }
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
            let account = Account { demand: Demand::starting_at(per_ms), ..Account::default() };
            self.accounts.insert(id, account);
        }
        self.accounts.get_mut(&id)
    }

    /// Removes expired accounts. The counters expire first: otherwise, a grant could be added twice to a window whose
    /// account, and with it the received total, is gone.
    fn expire(&mut self, now: Now) {
        self.counters.strict().expire(now.cluster_ms);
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

    /// Removes the pending requests and the reported spare rights of a peer, because a new process of the node may have
    /// other rights. The totals of given and received rights remain.
    fn reset_peer(&mut self, peer: &str) {
        for account in self.accounts.values_mut() {
            account.requests.retain(|(other, _)| other != peer);
            account.spare.remove(peer);
            account.skipped.remove(peer);
            account.denied.remove(peer);
        }
    }
}

/// Returns how many of `spare` unspent rights this node would give to a peer if it needs `need` itself: the rest, or
/// half if that is more. `StrictCounters::give` does the same.
fn available(spare: u64, need: u64) -> u64 {
    spare - need.min(spare.div_ceil(2))
}
