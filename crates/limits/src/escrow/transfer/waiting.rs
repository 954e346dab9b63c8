//! Requests permits for the hits that wait for one, and for a debt, from several peers at once.
//!
//! The first round goes to as many of the nearest peers as are expected to have two base permits. If that was not
//! enough, the second round goes to all others. When every peer has answered that it has none, hits are refused at once,
//! until a peer offers permits again. Reservations still wait, because running requests may return permits. They too
//! are refused if a node's share is missing.

use std::cmp::Reverse;

use crate::escrow::events::{EscrowOutput, Now};
use crate::escrow::transfer::{Account, AccountId, PermitTransfers, REQUEST_MIN_DIVISOR};

impl PermitTransfers {
    /// Returns the requests for the hits that wait in an account, and for its debt.
    pub(super) fn request_for_waiting(&mut self, id: AccountId, now: Now) -> Vec<EscrowOutput> {
        let (key, window) = id;
        let Some(permits) = self.counters.strict().rights(key, window) else { return Vec::new() };
        let lacking =
            self.counters.strict().waiting(key, window.period).saturating_sub(permits.spare()) + permits.debt();
        if lacking == 0 || window.end_s() * 1000 <= now.cluster_ms {
            return Vec::new();
        }
        let has_account = (!self.idle || permits.debt() > 0) && self.account_mut(id).is_some();
        let account = self.accounts.get(&id).filter(|_| has_account);
        let donors = account.map(|account| self.donors_for(account, lacking, permits.limit, now)).unwrap_or_default();
        if now.mono_ms < self.in_transit_until_ms && account.is_some() && window.period.is_lasting() {
            self.watched.insert(id);
        } else if donors.is_empty() && !account.is_some_and(Account::expects_answers) {
            self.counters.strict().set_exhausted(key, window, true);
        }
        let more = lacking.max(permits.limit / REQUEST_MIN_DIVISOR);
        donors.into_iter().filter_map(|donor| self.request(id, donor, (permits.limit, more), true, now)).collect()
    }

    /// Returns the most permits that this node gives while its requests reserve permits; `None` if they do not.
    ///
    /// It keeps those that they wait for. But if it has too few and `yields`, it gives them all. Otherwise several nodes
    /// could each hold a part of the last reservation that the limit has room for.
    pub(super) fn surplus_of_reservations(&self, (key, window): AccountId, yields: bool) -> Option<u64> {
        let awaited = self.counters.strict().awaited(key, window.period)?;
        let spare = self.counters.strict().rights(key, window)?.spare();
        Some(spare.checked_sub(awaited).unwrap_or(if yields { spare } else { 0 }))
    }

    /// Returns the peers to ask now for `lacking` permits.
    fn donors_for(&self, account: &Account, lacking: u64, limit: u64, now: Now) -> Vec<String> {
        let spare = |peer: &String| account.spare.get(peer).copied().unwrap_or(0);
        let mut available: Vec<_> = self.peers.iter().filter(|(peer, _)| account.may_ask(peer, now)).collect();
        available.sort_by(|(a, a_peer), (b, b_peer)| {
            Reverse(spare(a)).cmp(&Reverse(spare(b))).then(a_peer.rtt_ms.total_cmp(&b_peer.rtt_ms))
        });
        let is_first_round = account.spare.is_empty() && account.skipped.is_empty();
        let expected_holders = (2 * (self.peers.len() as u64 + 1)).div_ceil(limit.max(1));
        let count = if is_first_round { usize::try_from(expected_holders).unwrap_or(usize::MAX) } else { usize::MAX };
        let mut expected = account.requests.iter().map(|(peer, _)| spare(peer)).fold(0, u64::saturating_add);
        let mut donors = Vec::new();
        for (peer, _) in available.into_iter().filter(|(peer, _)| spare(peer) > 0 || !account.urged.contains(*peer)) {
            if expected >= lacking || donors.len() + account.requests.len() >= count {
                break;
            }
            expected = expected.saturating_add(spare(peer));
            donors.push(peer.clone());
        }
        donors
    }
}
