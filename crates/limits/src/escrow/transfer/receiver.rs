//! Takes the grants of peers: their permits, and what they report about the permits that they have left.

use std::collections::BTreeMap;

use tidegate_proto::frame::RightsGrant;

use crate::counter::strict::STRICT_LIMIT_MAX;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::inquiry::answer_in;
use crate::escrow::transfer::spent_field::spent_in;
use crate::escrow::transfer::{PARTNERS_MAX, PermitTransfers, period_field};
use crate::process::Now;

impl PermitTransfers {
    /// Adds the permits of a grant that this process has not received yet, and records the peer's spare permits.
    pub fn receive_grant(&mut self, peer: &str, grant: &RightsGrant, now: Now) -> Vec<EscrowOutput> {
        let Some(window) =
            self.open_window(period_field::window_in(grant.period, grant.window, &grant.extensions), now)
        else {
            return Vec::new();
        };
        let id = (grant.key, window);
        if !self.is_compatible(&grant.extensions) {
            return Vec::new();
        }
        if grant.incarnation != self.incarnation {
            return self.receive_for_predecessor(id, peer, grant, now);
        }
        self.receive_answer(id, peer, grant, now);
        if answer_in(grant).is_some() {
            return self.requests(id, now);
        }
        self.open_for_grant(peer, grant, id);
        self.notice_raise(id);
        let Some(account) = self.accounts.get_mut(&id) else { return Vec::new() };
        let process = (peer.to_owned(), grant.donor_incarnation);
        let received_before = account.received_from(peer, grant.donor_incarnation);
        let is_new = grant.total > received_before && grant.total <= STRICT_LIMIT_MAX;
        let is_partner = account.received.contains_key(&process) || account.received.len() < PARTNERS_MAX;
        let more = grant.total.saturating_sub(received_before);
        let is_added = is_new && is_partner && self.counters.strict().receive(grant.key, window, more);
        if is_added {
            account.received.insert(process, grant.total);
            account.order_budgets.remove(peer);
            self.stats.received += more;
            self.watched.insert(id);
        }
        if self.peers.get(peer).is_some_and(|peer| peer.incarnation == grant.donor_incarnation) {
            account.requests.retain(|(other, _)| other != peer);
            account.skipped.remove(peer);
            if account.is_outdated(grant) {
                account.ordered.remove(peer);
            } else {
                account.spare.insert(peer.to_owned(), grant.spare);
            }
            account.spent.extend(spent_in(grant).map(|spent| (peer.to_owned(), spent)));
            account.apply_spent(id, &self.counters);
        }
        if is_added || grant.spare > 0 {
            account.end_exhaustion(id, &self.counters);
        }
        if self.leaving {
            // The grant answers an earlier request, or comes from another node that shuts down.
            return self.hand_over(id, Some(peer), &mut BTreeMap::new()).into_iter().collect();
        }

        let mut outputs = if is_added { self.withdraw_orders(id, now) } else { Vec::new() };
        outputs.extend(self.requests(id, now));
        outputs
    }
}
