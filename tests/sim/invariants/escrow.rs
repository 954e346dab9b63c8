//! What running nodes do for the permits of the cluster: they report, claim deposits, make gifts, and reclaim.

use tidegate_cluster::core::view::{Member, MemberState, Reachability};
use tidegate_limits::escrow::reclaim::{REPORT_MS, ReclaimError};
use tidegate_limits::escrow::{EscrowPeer, Parcel, Receipt};

use crate::invariants::cluster::LimitCluster;

/// Interval in ms at which a node does all this.
const TENDING_MS: u64 = 1_000;

impl LimitCluster {
    pub fn poll_escrow(&mut self, node: usize) {
        let (process, now) = self.enter(node);
        if process.tending_ms <= now.mono_ms {
            process.tending_ms = now.mono_ms + TENDING_MS;
            self.exchange_permits(node);
            self.claim_deposits(node);
            self.prepare_gift(node);
        }
        if let Some(delivery) = self.enter(node).0.rights.next_delivery() {
            let receipt = self.send_parcel(node, &delivery.peer, &delivery.parcel);
            self.enter(node).0.rights.delivered(delivery, receipt, now);
        }
    }

    /// Passes what the peers have published to a node, and publishes its own state.
    pub fn exchange_permits(&mut self, node: usize) {
        let describe = |member: Member| {
            let index = self.world.nodes.iter().position(|it| it.name == member.node_id)?;
            let process = self.processes[index].as_ref().filter(|it| it.incarnation == member.incarnation)?;
            let (facts, standing) = process.published.clone().unzip();
            Some(EscrowPeer {
                node_id: member.node_id,
                incarnation: member.incarnation,
                is_direct: member.reachable == Reachability::Direct,
                is_stopping: process.stopping.is_some(),
                facts,
                standing,
            })
        };
        let alive = self.world.view(node).nodes.into_iter().skip(1).filter(|it| it.state == MemberState::Alive);
        let peers = alive.filter_map(describe).collect();
        let (process, now) = self.enter(node);
        process.rights.set_peers(peers, now);
        process.published = Some((process.rights.facts(now), process.rights.standing()));
    }

    /// The first call is empty, so a peer that does not answer gets nothing. A gift is sent again until the disk of its
    /// receiver has it, as if the first answer were always lost.
    pub fn send_parcel(&mut self, node: usize, peer: &str, parcel: &Parcel) -> Receipt {
        let Some((_, peer)) = self.world.link(node, peer).filter(|(_, peer)| self.can_call(node, *peer)) else {
            return Receipt::Refused;
        };
        let rights = &mut self.enter(peer).0.rights;
        match rights.accept(parcel) {
            true if parcel.is_gift() && !rights.is_durable() => Receipt::Unknown,
            true => Receipt::Taken,
            false => Receipt::Refused,
        }
    }

    /// Runs `tidegate limits reclaim` at a node.
    pub fn reclaim(&mut self, node: usize) -> Result<(), ReclaimError> {
        self.exchange_permits(node);
        let roster = self.roster(node);
        let before = self.weights(node).ok_or(ReclaimError::NoWeights)?;
        let (change, query) = self.enter(node).0.rights.begin_reclaim(&roster, &before)?;
        if !self.write_weights(node, |stored| (stored == Some(&before)).then(|| change.clone())) {
            return Err(ReclaimError::Changing);
        }

        let mut holdings = Vec::new();
        for asked in self.alive_peers(node).into_iter().chain([node]) {
            // Permits are spent and transferred between the answers.
            self.run_ms(200);
            self.run_until(REPORT_MS, |cluster| cluster.process(asked).rights.has_applied(&query));
            holdings.extend(self.enter(asked).0.rights.holdings(&query));
        }
        self.run_ms(REPORT_MS);
        let (process, now) = self.enter(node);
        let counts = process.persister.book(now);
        process.rights.reclaim(&query, holdings, &counts, now)?;
        self.run_until(REPORT_MS, |cluster| cluster.process(node).rights.is_durable());
        Ok(())
    }

    fn claim_deposits(&mut self, node: usize) {
        if self.counts.deposits.is_empty() || !self.process(node).is_serving() || !self.read_weights(node) {
            return;
        }
        let epoch = self.world.database.as_ref().unwrap().epoch;
        let mut deposits = std::mem::take(&mut self.counts.deposits);
        let rights = &mut self.enter(node).0.rights;
        deposits.retain(|(written_in, bytes)| {
            let mut parcel = Parcel::from_bytes(bytes).unwrap();
            *written_in == epoch && !(rights.prepare_claim(&mut parcel) && rights.accept(&parcel))
        });
        self.counts.deposits = deposits;
    }

    fn prepare_gift(&mut self, node: usize) {
        let now = self.now(node);
        if self.process(node).rights.has_surplus(now) {
            let answer = |peer: usize| {
                Some((self.world.nodes[peer].name.clone(), self.process(peer).rights.held_shares(self.now(peer))?))
            };
            let peers = self.alive_peers(node).into_iter().filter(|peer| self.can_call(node, *peer));
            let answers = peers.filter_map(answer).collect();
            self.enter(node).0.rights.prepare_gift(&answers, now);
        }
    }
}
