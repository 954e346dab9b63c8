//! Recovers the permits that were on the network when their sender or their receiver stopped for a restart.
//!
//! A stopping process saves its latest *accounts*: how many permits it gave to and received from each peer, by counter
//! and window. When two nodes connect, each repeats the grants whose sending or receiving process has stopped. The
//! receiver adds only what exceeds the total that it, or its previous process, had received.

use std::cmp::Reverse;

use tidegate_proto::frame::{Frame, RightsGrant};

use crate::counter::strict::STRICT_LIMIT_MAX;
use crate::escrow::events::EscrowOutput;
use crate::escrow::saved_account::{PartnerTotal, SavedAccount};
use crate::escrow::transfer::{AccountId, GRANTS_PER_PEER_MAX, PARTNERS_MAX, PermitTransfers};
use crate::process::Now;

/// Maximum number of accounts that a process saves.
const SAVED_MAX: usize = 4_096;

impl PermitTransfers {
    /// Returns the transfer totals of this process and of the node's earlier processes, for windows that have not
    /// ended. The most recently used come first.
    pub(in crate::escrow) fn latest_accounts(&self, now: Now) -> Vec<SavedAccount> {
        let mut own = Vec::from_iter(self.accounts.iter().filter(|(_, account)| account.last_exchange > 0));
        own.sort_unstable_by_key(|(_, account)| Reverse(account.last_exchange));
        let own = own
            .into_iter()
            .map(|(id, account)| SavedAccount::new(self.incarnation, *id, &account.given, &account.received));

        let is_current =
            |account: &SavedAccount| account.id().is_some_and(|(_, window)| now.cluster_ms < window.end_s() * 1000);
        own.chain(self.inherited.iter().cloned()).filter(is_current).take(SAVED_MAX).collect()
    }

    /// Returns copies of earlier grants to `peer` whose sending or receiving process has stopped since. They may have
    /// been lost in transit, and no repeated request would cause them to be sent again.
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

    /// Handles a grant that is addressed to an earlier process of this node. Adds only the permits that the earlier
    /// process had not received, according to its saved totals.
    pub(super) fn receive_for_predecessor(
        &mut self,
        id: AccountId,
        peer: &str,
        grant: &RightsGrant,
        now: Now,
    ) -> Vec<EscrowOutput> {
        let is_receiver = |it: &&mut SavedAccount| it.incarnation == grant.incarnation && it.id() == Some(id);
        let saved = self.inherited.iter_mut().find(is_receiver);
        let Some(received) =
            saved.and_then(|account| account.received_from(peer, grant.donor_incarnation, PARTNERS_MAX))
        else {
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
