//! Settles the debts that a lowered limit causes, one window of a counter at a time.
//!
//! A node that has spent or given more than its share of the new limit has a *debt*, and its peers together hold that
//! many permits more than the limit allows. So before a node spends a permit under a lowered limit, it sends an
//! *inquiry* to each connected peer. The peer applies the limit to its window, requests permits for its debt, and
//! answers whether a debt remains. The inquiry is repeated until none does.

use std::collections::BTreeMap;

use tidegate_proto::frame::{Frame, RightsGrant, RightsRequest, extension};

use crate::counter::strict::Lowering;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::family_field::family_in;
use crate::escrow::transfer::frames::KEY_ID;
use crate::escrow::transfer::inquiry::{DebtAnswer, Inquiries, answer_extension, answer_in, inquiry_extension};
use crate::escrow::transfer::{AccountId, PermitTransfers, SKIP_MS};
use crate::process::Now;

/// Time in ms for which a node accepts no higher limit for a window after it has answered an inquiry about a lowered
/// one. Requests of clients and peers that still carry the old limit end within this time.
const CEILING_MS: u64 = 10_000;

impl PermitTransfers {
    /// Returns the frames that are due to ask peers whether they have overspent a lowered limit. `None` if the limit
    /// was not lowered, or all peers have answered that they have no debt.
    pub(super) fn inquire(&mut self, id: AccountId, now: Now) -> Option<Vec<EscrowOutput>> {
        let (lowering, limit) = self.counters.strict().unsettled(id.0, id.1)?;
        if self.account_mut(id).is_none() {
            self.counters.strict().set_exhausted(id.0, id.1, true);
            return Some(Vec::new());
        }
        let inquiries = &mut self.accounts.get_mut(&id)?.inquiries;
        if inquiries.lowered_ms != lowering.at_ms {
            *inquiries = Inquiries { lowered_ms: lowering.at_ms, due_ms: BTreeMap::new() };
        }
        let mut is_settled = true;
        let mut asked = Vec::new();
        for (name, peer) in &self.peers {
            let Some(due_ms) = inquiries.due_ms.entry(name.clone()).or_insert(Some(0)) else { continue };
            is_settled = false;
            if *due_ms <= now.mono_ms {
                *due_ms = now.mono_ms + peer.timeout_ms();
                asked.push((name.clone(), peer.incarnation));
            }
        }
        if is_settled {
            self.counters.strict().settle(id.0, id.1, lowering);
            return None;
        }
        if self.counters.strict().waiting(id.0, id.1.period) > 0 {
            self.watched.insert(id);
        }
        let inquiry = |(peer, incarnation)| {
            let mut request = self.empty_request(id, limit, incarnation);
            request.extensions.push(inquiry_extension(lowering));
            EscrowOutput::Send { peer, frame: Frame::RightsRequest(request) }
        };
        Some(asked.into_iter().map(inquiry).collect())
    }

    /// Answers a peer's question whether this node has overspent a lowered limit. If this node's configuration has that
    /// limit, or should have it after `Lowering::SPREAD_MS`, the node applies it and requests permits for its debt.
    pub(super) fn answer_inquiry(
        &mut self,
        id: AccountId,
        (peer, request): (&str, &RightsRequest),
        lowering: Lowering,
        now: Now,
    ) -> Vec<EscrowOutput> {
        let has_limit = self.history.limits.as_ref().is_some_and(|limits| limits.contains(&lowering.to));
        if has_limit {
            self.set_ceiling(id, request.limit, now);
        }
        let (answer, mut outputs) =
            match has_limit || now.cluster_ms >= lowering.at_ms.saturating_add(Lowering::SPREAD_MS) {
                true => self.collect_debt(id, request, now),
                false => (DebtAnswer::OtherLimit, Vec::new()),
            };
        let mut grant = self.empty_grant(id, request.incarnation);
        grant.extensions.push(answer_extension(answer, lowering));
        outputs.push(EscrowOutput::Send { peer: peer.to_owned(), frame: Frame::RightsGrant(grant) });
        outputs
    }

    /// Records a peer's answer to an inquiry, if `grant` has one, and schedules the next inquiry unless the peer has no
    /// debt.
    pub(super) fn receive_answer(&mut self, id: AccountId, peer: &str, grant: &RightsGrant, now: Now) {
        let is_current = self.peers.get(peer).is_some_and(|peer| peer.incarnation == grant.donor_incarnation);
        let account = self.accounts.get_mut(&id).filter(|_| is_current);
        let Some(Inquiries { lowered_ms, due_ms }) = account.map(|account| &mut account.inquiries) else { return };
        let Some(due) = due_ms.get_mut(peer).filter(|due| due.is_some()) else { return };
        match answer_in(grant).filter(|(_, at_ms)| at_ms == lowered_ms).map(|(answer, _)| answer) {
            Some(DebtAnswer::NoDebt) => *due = None,
            // The debt or the old limit will be gone soon, so ask again at the next hit or periodic check.
            Some(DebtAnswer::Collecting | DebtAnswer::OtherLimit) => *due = Some(now.mono_ms + 1),
            Some(DebtAnswer::Insolvent) => {
                *due = Some(now.mono_ms + SKIP_MS);
                self.counters.strict().set_exhausted(id.0, id.1, true);
            }
            // A grant without `KEY_ID` comes from release 0.1.0. That release never lowers the limit of an open window,
            // and so has no debts.
            None if extension(&grant.extensions, KEY_ID).is_none() => *due = None,
            None => {}
        }
    }

    /// Removes the caps on the limits of windows (`Account::ceiling`) that have expired at `mono_ms`.
    pub(super) fn lift_ceilings(&mut self, mono_ms: u64) {
        for (id, account) in &mut self.accounts {
            if account.ceiling.take_if(|(_, until_ms)| *until_ms <= mono_ms).is_some() {
                self.counters.strict().set_ceiling(id.0, id.1, None);
            }
        }
    }

    fn set_ceiling(&mut self, id: AccountId, limit: u64, now: Now) {
        let Some(account) = self.account_mut(id) else { return };
        if account.ceiling.replace((limit, now.mono_ms + CEILING_MS)).is_none() {
            // For a debt, peers give even the permits that their own hits wait for. So the earlier orders are dropped,
            // and all peers are asked again.
            account.ordered.clear();
        }
        self.counters.strict().open(id.0, id.1, limit);
        self.counters.strict().set_ceiling(id.0, id.1, Some(limit));
    }

    /// Lowers the window to the limit in a peer's inquiry. Returns the answer for the peer, and the requests for
    /// permits that cover what this node has overspent.
    fn collect_debt(&mut self, id: AccountId, request: &RightsRequest, now: Now) -> (DebtAnswer, Vec<EscrowOutput>) {
        let permits = self.counters.strict().set_limit(id.0, id.1, family_in(request), request.limit);
        if permits.is_none_or(|permits| permits.debt() == 0) {
            return (DebtAnswer::NoDebt, Vec::new());
        }
        self.notice_raise(id);
        let requests = self.request_for_waiting(id, now);
        let is_collecting = self.accounts.get(&id).is_some_and(|account| account.expects_answers());
        (if is_collecting { DebtAnswer::Collecting } else { DebtAnswer::Insolvent }, requests)
    }
}
