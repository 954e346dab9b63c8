//! Tracks the running peers: their reports, the routes to them, and whether all shares together make up a whole limit.
//!
//! Shares are measured in *places*; a whole limit has `SHARE_PLACES`. A *donor* is a peer that can give permits to this
//! node, directly or through a third node.

use std::collections::{BTreeMap, BTreeSet};

use crate::counter::AnyPeriod;
use crate::counter::strict::share::SHARE_PLACES;
use crate::escrow::Escrow;
use crate::escrow::peers::{EscrowPeer, EscrowState};
use crate::escrow::problems::StrictFacts;
use crate::process::Now;

/// Round trip in ms that is assumed through a third node: about the longest between regions.
const RELAYED_RTT_MS: f64 = 300.0;
/// Maximum number of nodes that an `EscrowState` names, so that it fits into one gossiped value.
const NAMES_MAX: usize = 24;
/// Time in ms for which shares have to be missing before responses report fewer remaining requests. Shares that have
/// just moved between nodes also look missing, until the peers' reports arrive.
const SHORTAGE_MS: u64 = 3_000;

impl Escrow {
    /// Sets the running peers. To be called at least once a second.
    pub fn set_peers(&mut self, peers: Vec<EscrowPeer>, now: Now) {
        self.shares.receive_settled(peers.iter().filter_map(|peer| peer.standing.as_ref()?.settled));
        self.is_balanced &= self.peers == peers;
        self.peers = peers;

        self.update_routes();
        self.update_prospect(now);
        self.take_own_freed_share();
        self.continue_found(now);
        self.update_shortages(now);
    }

    /// Returns the `EscrowState` that this node gossips to its peers, in addition to its `facts`.
    pub fn standing(&self) -> EscrowState {
        let cut = self.peers.iter().filter(|peer| !peer.is_direct);
        let cut_from: BTreeSet<String> = cut.take(NAMES_MAX).map(|peer| peer.node_id.clone()).collect();
        EscrowState {
            continued: self.continued_nodes().take(NAMES_MAX - cut_from.len()).cloned().collect(),
            lease_id: self.shares.persisted().history.leases,
            settled: self.shares.persisted().history.settled,
            cut_from,
            stop_phase: Some(self.stop_phase),
            continues_shares: self.can_continue_shares(),
            is_uninformed: !self.shares.is_informed(),
            is_unverified: self.needs_verification(),
        }
    }

    /// Returns the peers that can give permits to this node, with their facts if they report any.
    pub fn donors(&self) -> BTreeMap<String, Option<StrictFacts>> {
        self.reachable_peers().map(|peer| (peer.node_id.clone(), peer.facts.clone())).collect()
    }

    /// Whether the shares of this node and its reachable peers are known to add up to the whole limit in every current
    /// window.
    pub fn has_all_shares(&self, now: Now) -> bool {
        let is_whole = |(_, own, at_peers): (AnyPeriod, u32, u32)| own.saturating_add(at_peers) >= SHARE_PLACES;
        self.transfers.history.limits.is_some()
            && self.places_by_period(now).is_some_and(|it| it.into_iter().all(is_whole))
    }

    /// Returns, for each configured period, the size in places of this node's shares in the current window, and the sum
    /// for its reachable peers. `None` if a peer has not reported its shares for a period.
    pub(super) fn places_by_period(&self, now: Now) -> Option<Vec<(AnyPeriod, u32, u32)>> {
        let own = self.facts(now);
        let places = |period: &AnyPeriod| {
            let held = |facts: &StrictFacts| facts.held.get(&period.code()).copied();
            let add = |sum: u32, peer: &EscrowPeer| Some(sum.saturating_add(held(peer.facts.as_ref()?)?));
            Some((*period, held(&own)?, self.reachable_peers().try_fold(0, add)?))
        };
        self.transfers.history.families.keys().map(places).collect()
    }

    pub(super) fn reachable_peers(&self) -> impl Iterator<Item = &EscrowPeer> {
        self.peers.iter().filter(|peer| peer.is_direct || self.relays.routes.contains_key(&peer.node_id))
    }

    fn update_routes(&mut self) {
        let routes = self.relays.find_routes(&self.peers);
        for peer in self.relays.routes.keys().filter(|peer| !routes.contains_key(*peer)) {
            match self.relays.connected.get(peer) {
                Some(incarnation) => self.transfers.connected(peer, *incarnation),
                None => self.transfers.disconnected(peer),
            }
        }
        for (peer, route) in routes.iter().filter(|(peer, route)| self.relays.routes.get(*peer) != Some(*route)) {
            self.transfers.connected(peer, route.incarnation);
            self.transfers.set_rtt(peer, RELAYED_RTT_MS);
            tracing::info!(peer, via = route.via, "permits of strict limits pass through a third node");
        }
        self.relays.routes = routes;
    }

    fn update_shortages(&mut self, now: Now) {
        let places = self.places_by_period(now).unwrap_or_default();
        let short = places.into_iter().filter(|(_, own, at_peers)| own.saturating_add(*at_peers) < SHARE_PLACES);
        let shortages: Vec<(AnyPeriod, u32)> = short.map(|(period, _, at_peers)| (period, at_peers)).collect();
        self.short_since_ms = self.short_since_ms.or(Some(now.mono_ms)).filter(|_| !shortages.is_empty());

        let has_lasted = self.short_since_ms.is_some_and(|since_ms| since_ms + SHORTAGE_MS <= now.mono_ms);
        self.counters.strict().set_shortages(if has_lasted { &shortages } else { &[] });
    }
}
