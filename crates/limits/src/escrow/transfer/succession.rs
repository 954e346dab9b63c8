//! Completes the transfers that were under way when a process stopped regularly.
//!
//! The process saves the totals of its latest accounts with its permits. When two nodes connect, each repeats the grants
//! of which the giver or the receiver has ended. A successor adds what exceeds the total that its predecessor had received.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_proto::frame::{Frame, RightsGrant};

use crate::counter::strict::STRICT_LIMIT_MAX;
use crate::counter::{AnyPeriod, AnyWindow};
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::{Account, AccountId, GRANTS_PER_PEER_MAX, PARTNERS_MAX, PermitTransfers};
use crate::process::Now;

/// Maximum number of accounts that a process saves.
const SAVED_MAX: usize = 4_096;

/// The totals of an account of one process, as `strict.json` has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedAccount {
    incarnation: u64,
    key: u64,
    /// `AnyPeriod::code`.
    period: u32,
    window: u32,
    given: Vec<PartnerTotal>,
    received: Vec<PartnerTotal>,
}

/// The permits that have moved in one direction between a process and one process of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PartnerTotal {
    node_id: String,
    incarnation: u64,
    total: u64,
}

impl SavedAccount {
    fn new(incarnation: u64, (key, window): AccountId, account: &Account) -> Self {
        Self {
            incarnation,
            key,
            period: window.period.code(),
            window: window.number,
            given: PartnerTotal::list(&account.given),
            received: PartnerTotal::list(&account.received),
        }
    }

    fn id(&self) -> Option<AccountId> {
        Some((self.key, AnyWindow { period: AnyPeriod::from_code(self.period)?, number: self.window }))
    }

    /// Returns the total that was received from a process. `None` if there is no room for a further partner.
    fn received_from(&mut self, peer: &str, incarnation: u64) -> Option<&mut u64> {
        let is_donor = |partner: &PartnerTotal| partner.node_id == peer && partner.incarnation == incarnation;
        if !self.received.iter().any(is_donor) && self.received.len() < PARTNERS_MAX {
            self.received.push(PartnerTotal { node_id: peer.to_owned(), incarnation, total: 0 });
        }
        self.received.iter_mut().find(|partner| is_donor(partner)).map(|partner| &mut partner.total)
    }
}

impl PartnerTotal {
    fn list(totals: &BTreeMap<(String, u64), u64>) -> Vec<Self> {
        let moved = totals.iter().filter(|(_, total)| **total > 0);
        let partner = |((node_id, incarnation), total): (&(String, u64), &u64)| Self {
            node_id: node_id.clone(),
            incarnation: *incarnation,
            total: *total,
        };
        moved.map(partner).collect()
    }
}

impl PermitTransfers {
    /// Returns the accounts of this process and its predecessors, beginning with the latest request or donation.
    pub fn latest_accounts(&self, now: Now) -> Vec<SavedAccount> {
        let mut own = Vec::from_iter(self.accounts.iter().filter(|(_, account)| account.last_exchange > 0));
        own.sort_unstable_by_key(|(_, account)| Reverse(account.last_exchange));
        let own = own.into_iter().map(|(id, account)| SavedAccount::new(self.incarnation, *id, account));

        let is_current =
            |account: &SavedAccount| account.id().is_some_and(|(_, window)| now.cluster_ms < window.end_s() * 1000);
        own.chain(self.inherited.iter().cloned()).filter(is_current).take(SAVED_MAX).collect()
    }

    /// Returns the grants to a connected node that no request will cause again, because one of their ends has stopped.
    pub fn repeat_grants(&self, peer: &str, now: Now) -> Vec<EscrowOutput> {
        let Some(running) = self.peers.get(peer).map(|peer| (self.incarnation, peer.incarnation)) else {
            return Vec::new();
        };

        let accounts = self.latest_accounts(now);
        let totals = accounts.iter().flat_map(|account| account.given.iter().map(move |receiver| (account, receiver)));
        let interrupted = totals.filter(|(account, receiver)| {
            receiver.node_id == peer && (account.incarnation, receiver.incarnation) != running
        });
        let repeat = |(account, receiver): (&SavedAccount, &PartnerTotal)| {
            let empty = self.empty_grant(account.id()?, receiver.incarnation);
            let grant = RightsGrant { total: receiver.total, donor_incarnation: account.incarnation, ..empty };
            Some(EscrowOutput::Send { peer: peer.to_owned(), frame: Frame::RightsGrant(grant) })
        };
        interrupted.filter_map(repeat).take(GRANTS_PER_PEER_MAX).collect()
    }

    /// Adds the permits of a grant to an earlier process of this node, as far as that has not received them.
    pub(super) fn receive_for_predecessor(
        &mut self,
        id: AccountId,
        peer: &str,
        grant: &RightsGrant,
        now: Now,
    ) -> Vec<EscrowOutput> {
        let is_receiver = |it: &&mut SavedAccount| it.incarnation == grant.incarnation && it.id() == Some(id);
        let saved = self.inherited.iter_mut().find(is_receiver);
        let Some(received) = saved.and_then(|account| account.received_from(peer, grant.donor_incarnation)) else {
            return Vec::new();
        };
        let more = grant.total.saturating_sub(*received);
        if more == 0 || grant.total > STRICT_LIMIT_MAX || !self.counters.strict().receive(id.0, id.1, more) {
            return Vec::new();
        }

        *received = grant.total;
        self.stats.received += more;
        let Some(account) = self.accounts.get_mut(&id) else { return Vec::new() };
        account.end_exhaustion(id, &self.counters);
        self.watched.insert(id);
        self.requests(id, now)
    }
}
