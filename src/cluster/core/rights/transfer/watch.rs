//! The regular check of accounts that have unanswered requests, or peers to offer rights to.

use crate::cluster::core::rights::events::{Now, RightsOutput};
use crate::cluster::core::rights::transfer::demand::available;
use crate::cluster::core::rights::transfer::{AccountId, OFFER_MS, Peer, RightsTransfers, SKIP_MS};
use crate::counter::strict::Lowering;

/// Number of times that spare rights are offered to a peer that does not request them.
const OFFERS_MAX: u8 = 5;
/// Time in ms after a raise within which peers may still report their rights under the lower limit.
const RAISE_MS: u64 = 2 * Lowering::SPREAD_MS;

impl RightsTransfers {
    /// Handles requests that have timed out, and offers spare rights to peers that lack some.
    pub(super) fn check_watched(&mut self, id: AccountId, now: Now, outputs: &mut Vec<RightsOutput>) {
        let need = self.own_need(id, now);
        let rights = self.counters.strict().rights(id.0, id.1);
        let (Some(account), Some(rights)) = (self.accounts.get_mut(&id), rights) else {
            self.watched.remove(&id);
            return;
        };
        let peers = &self.peers;
        let timeout_ms = |peer: &str| peers.get(peer).map_or(0, Peer::timeout_ms);
        let (pending, failed): (Vec<_>, Vec<_>) = std::mem::take(&mut account.requests)
            .into_iter()
            .partition(|(peer, sent_ms)| sent_ms + timeout_ms(peer) > now.mono_ms);
        account.requests = pending;
        if account.skipped.values().any(|until_ms| *until_ms <= now.mono_ms) {
            account.skipped.retain(|_, until_ms| *until_ms > now.mono_ms);
            self.counters.strict().set_exhausted(id.0, id.1, false);
        }
        for (peer, _) in failed {
            account.urged.remove(&peer);
            account.skipped.insert(peer, now.mono_ms + SKIP_MS);
        }
        let spare = available(rights.spare(), need);
        let mut receivers = Vec::new();
        if spare > 0 && !account.denied.is_empty() && now.mono_ms >= account.offer_after_ms + OFFER_MS {
            // An offer may be lost, so it is repeated every second.
            account.offer_after_ms = now.mono_ms + OFFER_MS * 4;
            receivers = account.denied.iter().filter(|peer| peers.contains_key(*peer)).cloned().collect();
            account.offers += 1;
            if account.offers >= OFFERS_MAX {
                account.denied.clear();
            }
        }
        let may_offer = !account.denied.is_empty() && rights.spare() > 0;
        if !account.expects_answers() && !may_offer {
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
        outputs.extend(self.requests(id, now));
    }

    /// If the limit of a window was raised, drops what is known about the rights of peers, and offers this node's. Does so
    /// again `RAISE_MS` later.
    pub(super) fn notice_raise(&mut self, id: AccountId, now: Now) {
        let Some(account) = self.accounts.get_mut(&id) else { return };
        let limit = self.counters.strict().rights(id.0, id.1).map_or(0, |rights| rights.limit);
        if std::mem::replace(&mut account.limit, limit) < limit {
            account.raised_ms = Some(now.mono_ms);
        } else if account.raised_ms.take_if(|raised_ms| *raised_ms + RAISE_MS <= now.mono_ms).is_none() {
            return;
        }
        account.urged.clear();
        account.spare.clear();
        self.counters.strict().set_exhausted(id.0, id.1, false);
        self.watched.insert(id);
    }
}
