//! One peer as the destination of a route: the offers of the neighbours, and the choice among them.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::members::route_offers::RouteOffer;

/// Age in ms above which a route is used only if all others are as old. Heartbeats are at most 3 s apart.
const STALE_MS: u64 = 4_000;
/// Age in ms above which a route is not used.
const EXPIRED_MS: u64 = 5_000;
/// Minimum time in ms between two offers of a direct link, unless the state of the peer has changed. Each offer is a
/// heartbeat, and so a new sign of life of its sender: without a pause, offers would cause each other.
const RENEWAL_PAUSE_MS: u64 = 1_000;
/// Factor applied to the cost of the current route, in percent, so that jitter does not replace it.
const HYSTERESIS_PERCENT: u64 = 80;
/// Cost of a hop in addition to its round trip, in ms, so that fewer hops win within a region.
const HOP_COST_MS: u64 = 5;

/// What this node knows about the routes to one process. Empty while all links to that process work.
#[derive(Debug, Default)]
pub(crate) struct Destination {
    /// The neighbours that have requested a route.
    pub seekers: BTreeSet<String>,
    /// The latest offer of each neighbour, including the link to that neighbour.
    offers: BTreeMap<String, RouteOffer>,
    /// The greatest sequence number of all offers.
    newest_sequence: u64,
    /// The latest route that this node has chosen, and offers itself. It outlasts its use, because it bounds later ones.
    chosen: Option<RouteOffer>,
    /// The first hop of `chosen`, while that route is in use and is no direct link.
    via: Option<String>,
    /// Earliest time at which a direct link is offered again.
    next_renewal_ms: u64,
}

impl Destination {
    /// Returns the state for a new process of the same node.
    pub(crate) fn restarted(&mut self) -> Self {
        Self { seekers: std::mem::take(&mut self.seekers), ..Self::default() }
    }

    /// Whether no route is requested, offered or used.
    pub(crate) fn is_idle(&self) -> bool {
        self.seekers.is_empty() && self.offers.is_empty() && self.via.is_none()
    }

    /// Returns the first hop and the route, if the process is reached through a neighbour.
    pub(crate) fn route(&self) -> Option<(&String, &RouteOffer)> {
        self.via.as_ref().zip(self.chosen.as_ref())
    }

    pub(crate) fn via(&self) -> Option<&str> {
        self.via.as_deref()
    }

    /// Returns the route to offer to a neighbour. A route is not offered to its own first hop.
    ///
    /// A route that has just broken is offered too. This node rejects all offers with an older sign of life, so the
    /// neighbour would otherwise get none for some seconds.
    pub(crate) fn offer_for(&self, neighbour: &str, now_ms: u64) -> Option<RouteOffer> {
        self.chosen.filter(|route| self.via() != Some(neighbour) && route.age_ms(now_ms) <= EXPIRED_MS)
    }

    /// Stores the offer of a neighbour. Returns whether it is a new sign of life.
    pub(crate) fn add_offer(&mut self, neighbour: &str, offer: RouteOffer) -> bool {
        self.offers.insert(neighbour.to_owned(), offer);
        let is_new = offer.sequence > self.newest_sequence;
        self.newest_sequence = self.newest_sequence.max(offer.sequence);
        is_new
    }

    /// Drops all routes through neighbours.
    pub(crate) fn clear(&mut self) {
        self.offers.clear();
        self.via = None;
    }

    /// Chooses the direct link, with the latest heartbeat that has arrived over it. Returns whether that is news.
    pub(crate) fn choose_link(&mut self, link: RouteOffer, now_ms: u64) -> bool {
        let is_news = self.chosen.is_none_or(|chosen| {
            let has_changed = (link.digest, link.draining) != (chosen.digest, chosen.draining);
            link.sequence > chosen.sequence && (has_changed || now_ms >= self.next_renewal_ms)
        });
        if is_news {
            self.chosen = Some(link);
            self.next_renewal_ms = now_ms + RENEWAL_PAUSE_MS;
        }
        is_news
    }

    /// Chooses the fastest feasible offer of the neighbours that satisfy `has_link`. Returns whether the choice is news.
    pub(crate) fn choose_offer(&mut self, has_link: impl Fn(&str) -> bool, now_ms: u64) -> bool {
        self.offers.retain(|neighbour, offer| offer.age_ms(now_ms) <= EXPIRED_MS && has_link(neighbour));

        let feasible = self.offers.iter().filter(|(_, offer)| self.is_feasible(offer));
        let best = feasible.min_by_key(|(via, offer)| (offer.age_ms(now_ms) > STALE_MS, self.cost(via, offer)));
        let Some((via, offer)) = best else {
            self.via = None;
            return false;
        };

        let is_news = self.via.as_ref() != Some(via)
            || self.chosen.is_none_or(|chosen| (chosen.sequence, chosen.hops) != (offer.sequence, offer.hops));
        if is_news {
            self.via = Some(via.clone());
            self.chosen = Some(*offer);
        }
        is_news
    }

    /// Whether an offer cannot lead back through this node. An offer that derives from a route of this node has no
    /// greater sequence number than that route, and more hops.
    fn is_feasible(&self, offer: &RouteOffer) -> bool {
        self.chosen.is_none_or(|chosen| {
            offer.sequence > chosen.sequence || offer.sequence == chosen.sequence && offer.hops <= chosen.hops
        })
    }

    fn cost(&self, via: &str, offer: &RouteOffer) -> u64 {
        let percent = if self.via() == Some(via) { HYSTERESIS_PERCENT } else { 100 };
        (u64::from(offer.rtt_ms) + u64::from(offer.hops) * HOP_COST_MS) * percent
    }
}
