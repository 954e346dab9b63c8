//! Finds routes to the peers without a direct link, over any number of other members.
//!
//! This is a distance-vector protocol that runs on demand, inside the heartbeats:
//!
//! 1. A node names the peers that it has no link to in each heartbeat to its *neighbours*, the peers that it has a link to.
//! 2. A neighbour that has a link or a route to such a peer offers it, and again with each new heartbeat of that peer. The
//!    offer has the sequence number, the age and the revision of that heartbeat, so it is also a sign of life.
//! 3. The node chooses the fastest offer, and offers that route in turn to the neighbours that request it.
//!
//! Only a running process increases its sequence number. So the routes to a failed process expire everywhere at about
//! the same time, and offers that circle cannot keep it alive. Routes have no loops, by the feasibility condition of
//! Babel (RFC 8966, section 2.4). Calls follow the routes, and counts flow along them in the other direction.
//!
//! While all links work, no node names a peer, and heartbeats contain nothing of this.

use std::collections::BTreeSet;

use tidegate_proto::frame::{Extensions, Heartbeat, extension};

use crate::core::members::connection::PeerConnection;
use crate::core::members::destination::Destination;
use crate::core::members::known_peer::KnownPeer;
use crate::core::members::reports::unheard;
use crate::core::members::route_offers::{
    ROUTE_OFFERS, ROUTE_REQUESTS, ROUTES_MAX, RouteOffer, RouteRequest, route_offers, route_requests,
};
use crate::core::members::schedule::HeartbeatKind;
use crate::core::members::{Members, RELAY_REQUEST};
use crate::core::routes::{HOPS_MAX, PeerRoute, RouteTable, has_routing};
use crate::core::view::MemberState;

/// Time in ms in which a direct connection usually opens: after a peer was discovered, or a partition has ended. Routes are
/// requested only after it, and a link is offered only at this age. Otherwise each count would be sent several times.
const CONNECT_MS: u64 = 2_000;
/// Number of neighbours per check that get an additional heartbeat with new requests. It is constant, so that silent peers
/// do not cause work that grows with the cluster.
const REQUESTS_PER_CHECK: usize = 2;

impl Members {
    /// Returns the routes to the peers that this node reaches only through other members.
    pub fn routes(&self) -> RouteTable {
        let route = |node_id: &String| {
            let (via, offer) = self.peers.peer(node_id)?.destination.route()?;
            let route = PeerRoute {
                via: via.clone(),
                rtt_ms: offer.rtt_ms,
                shares_database: offer.shares_database && self.same_database.contains(via),
                incarnation: offer.incarnation,
                revision: offer.revision,
                digest: offer.digest,
            };
            Some((node_id.clone(), route))
        };
        RouteTable(self.unlinked.iter().filter_map(route).collect())
    }

    /// Returns the nodes whose counts this node has to forward to `node_id`, according to a heartbeat from that peer. A
    /// peer asks the first hop of each route, and its two nearest peers for the nodes that those have a link to.
    pub fn to_forward(&self, node_id: &str, heartbeat: &Heartbeat, now_ms: u64) -> Vec<String> {
        let requests = route_requests(&heartbeat.extensions).into_iter();
        let mut nodes: BTreeSet<String> = requests.filter(|(_, request)| request.is_first_hop).map(|it| it.0).collect();

        let is_settled = |node_id: &str| self.peers.peer(node_id).is_some_and(|peer| has_settled_link(peer, now_ms));
        if extension(&heartbeat.extensions, RELAY_REQUEST).is_some() && is_settled(node_id) {
            nodes.extend(unheard(&heartbeat.extensions).into_iter().filter(|node_id| is_settled(node_id)));
        }
        nodes.into_iter().collect()
    }

    /// Returns the neighbours whose links carry a route. With the direct links, these connect all members.
    pub(crate) fn neighbours_on_routes(&self) -> BTreeSet<String> {
        let routes_through_me = |peer: &&KnownPeer| {
            peer.connection.as_ref().is_some_and(|it| it.route_requests.values().any(|request| request.is_first_hop))
        };
        let downstream = self.peers.iter().filter(routes_through_me).map(|peer| peer.hello.node_id.as_str());
        let upstream = self.unlinked.iter().filter_map(|node_id| self.peers.peer(node_id)?.destination.via());
        downstream.chain(upstream).map(str::to_owned).collect()
    }

    /// Records whether a connected peer uses the same PostgreSQL database as this node.
    pub(crate) fn set_shares_database(&mut self, node_id: &str, shares: bool) {
        if shares {
            self.same_database.insert(node_id.to_owned());
        } else {
            self.same_database.remove(node_id);
        }
    }

    /// Finds the peers that need a route, requests routes to new ones, and replaces the routes that have expired.
    pub(super) fn check_routes(&mut self, now_ms: u64) {
        let unlinked = self.find_unlinked(now_ms);
        let before = std::mem::replace(&mut self.unlinked, unlinked);

        // The other end of a link learns from its own name in the requests whether the link works in both directions.
        let changed = self.unlinked.symmetric_difference(&before).filter_map(|node_id| self.peers.peer(node_id));
        for peer in changed.filter(|peer| has_routing(&peer.hello)) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
        if !self.unlinked.is_subset(&before) {
            let neighbours = self.peers.iter_mut().filter(|peer| has_routing(&peer.hello));
            for connection in neighbours.filter_map(|peer| peer.connection.as_mut()) {
                connection.lacks_requests = true;
            }
        }
        self.send_requests(now_ms);

        let in_use = self.peers.iter().filter(|peer| !peer.destination.is_idle());
        for node_id in Vec::from_iter(in_use.map(|peer| peer.hello.node_id.clone())) {
            self.update_route(&node_id, now_ms);
        }
    }

    /// Applies the requests and the offers in a heartbeat of a neighbour.
    pub(super) fn routes_received(&mut self, neighbour: &str, heartbeat: &Heartbeat, now_ms: u64) {
        self.requests_received(neighbour, heartbeat, now_ms);
        for (node_id, offer) in route_offers(&heartbeat.extensions, now_ms) {
            self.offer_received(neighbour, &node_id, offer, now_ms);
        }
        self.update_route(neighbour, now_ms);
    }

    /// Removes and returns the requests and the offers for the next heartbeat to a neighbour.
    pub(super) fn take_route_extensions(&mut self, neighbour: &str, now_ms: u64) -> Extensions {
        let peer = self.peers.peer_mut(neighbour).filter(|peer| has_routing(&peer.hello));
        let Some(connection) = peer.and_then(|peer| peer.connection.as_mut()) else { return Vec::new() };
        connection.lacks_requests = false;
        let unsent = std::mem::take(&mut connection.unsent_routes);

        let mut requests = Vec::new();
        for peer in self.unlinked.iter().filter_map(|node_id| self.peers.peer(node_id)) {
            let is_first_hop = peer.destination.via() == Some(neighbour);
            RouteRequest { is_first_hop, is_silent: !peer.is_heard(now_ms) }.encode(&peer.hello.node_id, &mut requests);
        }

        let mut offers = Vec::new();
        for peer in unsent.iter().filter_map(|node_id| self.peers.peer(node_id)).take(ROUTES_MAX) {
            if let Some(offer) = peer.destination.offer_for(neighbour, now_ms) {
                offer.encode(&peer.hello.node_id, now_ms, &mut offers);
            }
        }

        let extensions = [(ROUTE_REQUESTS, requests), (ROUTE_OFFERS, offers)];
        extensions.into_iter().filter(|(_, value)| !value.is_empty()).collect()
    }

    /// Chooses the route to a peer again, and queues heartbeats to the neighbours that a change concerns.
    fn update_route(&mut self, node_id: &str, now_ms: u64) {
        let Some(peer) = self.peers.peer_mut(node_id).filter(|peer| !peer.destination.is_idle()) else { return };
        let has_left = peer.left_ms.is_some();
        let mut destination = std::mem::take(&mut peer.destination);
        let old_via = destination.via().map(str::to_owned);

        if self.choose_route(node_id, &mut destination, now_ms) || has_left {
            let mut seekers = std::mem::take(&mut destination.seekers);
            seekers.retain(|seeker| destination.via() == Some(seeker) || self.pass_on(node_id, has_left, seeker));
            if !has_left {
                destination.seekers = seekers;
            }
        }
        if destination.via() != old_via.as_deref() {
            // The old hop has to stop forwarding counts, and the new one has to begin.
            let hops = old_via.as_deref().into_iter().chain(destination.via());
            for hop in hops.filter_map(|node_id| self.peers.peer(node_id)) {
                self.schedule.push(hop, HeartbeatKind::Request);
            }
        }

        if let Some(peer) = self.peers.peer_mut(node_id) {
            peer.destination = destination;
        }
    }

    /// Queues heartbeats with the current requests to a few neighbours that lack them, those that have waited longest.
    fn send_requests(&mut self, now_ms: u64) {
        let lacks_requests = |peer: &&KnownPeer| peer.connection.as_ref().is_some_and(|it| it.lacks_requests);
        let mut waiting: Vec<_> = self.peers.iter().filter(lacks_requests).filter(|it| it.has_link(now_ms)).collect();
        waiting.sort_by_key(|peer| peer.connection.as_ref().and_then(PeerConnection::last_sent_ms));
        for peer in waiting.into_iter().take(REQUESTS_PER_CHECK) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Returns the peers that need a route: those with the latest sign of life, if there are too many. Dead ones are
    /// included, because a link may return anywhere in the cluster.
    fn find_unlinked(&self, now_ms: u64) -> BTreeSet<String> {
        let needs_route = |peer: &&KnownPeer| match peer.state(now_ms) {
            MemberState::Left => false,
            MemberState::Alive => true,
            MemberState::Suspect if self.unlinked.contains(&peer.hello.node_id) => true,
            MemberState::Suspect | MemberState::Dead => now_ms >= peer.known_since_ms + CONNECT_MS,
        };
        let mut peers: Vec<_> = self.peers.iter().filter(|peer| !peer.has_link(now_ms)).filter(needs_route).collect();
        if !peers.is_empty() && self.peers.is_connecting(CONNECT_MS, now_ms) {
            peers.retain(|peer| peer.state(now_ms) == MemberState::Alive || peer.destination.via().is_some());
        }

        peers.sort_by_key(|peer| peer.since_last_heard_ms(now_ms));
        peers.into_iter().take(ROUTES_MAX).map(|peer| peer.hello.node_id.clone()).collect()
    }

    fn requests_received(&mut self, neighbour: &str, heartbeat: &Heartbeat, now_ms: u64) {
        let Some(sender) = self.peers.peer_mut(neighbour) else { return };
        let Some(connection) = &mut sender.connection else { return };
        let requests = route_requests(&heartbeat.extensions);
        connection.is_one_way = requests.get(&self.me.node_id).is_some_and(|request| request.is_silent);
        let before = std::mem::replace(&mut connection.route_requests, requests.clone());
        if connection.lacks_requests {
            // This link has just proved to work, unlike some of those that get the requests in turn.
            self.schedule.push(sender, HeartbeatKind::Notification);
        }

        for node_id in requests.keys() {
            let Some(peer) = self.peers.peer_mut(node_id) else { continue };
            if !peer.destination.seekers.insert(neighbour.to_owned()) && before.contains_key(node_id) {
                continue;
            }
            if peer.destination.offer_for(neighbour, now_ms).is_some() {
                self.pass_on(node_id, false, neighbour);
            }
            self.update_route(node_id, now_ms);
        }
    }

    /// Ignores offers that this node has not requested, so a member cannot invent nodes or processes.
    fn offer_received(&mut self, neighbour: &str, node_id: &str, offer: RouteOffer, now_ms: u64) {
        let Some(sender) = self.peers.peer(neighbour).filter(|_| self.unlinked.contains(node_id)) else { return };
        let offer = RouteOffer {
            hops: offer.hops.saturating_add(1),
            rtt_ms: offer.rtt_ms.saturating_add(link_rtt_ms(sender)),
            shares_database: offer.shares_database && self.same_database.contains(neighbour),
            ..offer
        };
        let is_valid = |peer: &&mut KnownPeer| peer.hello.incarnation == offer.incarnation && offer.hops <= HOPS_MAX;
        let Some(peer) = self.peers.peer_mut(node_id).filter(is_valid) else { return };

        if peer.destination.add_offer(neighbour, offer) && !peer.is_heard(now_ms) {
            peer.report_received(&offer.to_report(node_id, now_ms), now_ms);
            peer.revision = offer.revision;
            peer.digest = offer.digest;
            peer.draining = offer.draining;
        }
        self.update_route(node_id, now_ms);
    }

    /// Returns whether the chosen route is news to the neighbours.
    fn choose_route(&self, node_id: &str, destination: &mut Destination, now_ms: u64) -> bool {
        let Some(peer) = self.peers.peer(node_id) else { return false };
        if self.unlinked.contains(node_id) && !peer.has_link(now_ms) && peer.left_ms.is_none() {
            let has_link = |neighbour: &str| self.peers.peer(neighbour).is_some_and(|it| it.has_link(now_ms));
            return destination.choose_offer(has_link, now_ms);
        }
        destination.clear();
        self.link_offer(peer, now_ms).is_some_and(|link| destination.choose_link(link, now_ms))
    }

    /// Returns the direct link to a peer as a route; `None` if it must not be offered.
    fn link_offer(&self, peer: &KnownPeer, now_ms: u64) -> Option<RouteOffer> {
        let connection =
            peer.connection.as_ref().filter(|_| peer.has_link(now_ms) && has_settled_link(peer, now_ms))?;
        Some(RouteOffer {
            incarnation: peer.hello.incarnation,
            sequence: connection.received_sequence,
            heard_ms: peer.last_frame_ms?,
            revision: peer.revision,
            digest: peer.digest,
            draining: peer.draining,
            hops: 1,
            rtt_ms: link_rtt_ms(peer),
            shares_database: self.same_database.contains(&peer.hello.node_id),
        })
    }

    /// Queues a heartbeat to `seeker` with the route to `node_id`, or with its departure. Returns false if `seeker` no
    /// longer requests that route.
    fn pass_on(&mut self, node_id: &str, has_left: bool, seeker: &str) -> bool {
        let Some(peer) = self.peers.peer_mut(seeker) else { return false };
        let connection = peer.connection.as_mut().filter(|connection| connection.route_requests.contains_key(node_id));
        let Some(connection) = connection else { return false };
        if has_left {
            connection.departures.push(node_id.to_owned());
        } else {
            connection.unsent_routes.insert(node_id.to_owned());
        }
        self.schedule.push(peer, HeartbeatKind::Notification);
        true
    }
}

fn has_settled_link(peer: &KnownPeer, now_ms: u64) -> bool {
    peer.is_heard(now_ms) && peer.connection.as_ref().is_some_and(|it| now_ms >= it.opened_ms + CONNECT_MS)
}

fn link_rtt_ms(peer: &KnownPeer) -> u32 {
    peer.rtt_ms.unwrap_or_default().ceil() as u32
}
