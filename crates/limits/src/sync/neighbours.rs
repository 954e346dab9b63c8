//! Groups the nodes into the regions among which the room of a limit is divided (`tidegate_counters::burst`).
//!
//! What matters is whether asking a peer costs a request a noticeable time. So a peer is a *neighbour*, a node of this
//! node's region, only if it is near. And nodes that are all near each other are one region, whatever their names say.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_counters::burst::RegionLayout;

use crate::sync::sources::CountSources;

/// A peer is near if its shortest round trip is at most this many ms. Not the usual round trip, because load makes that
/// longer, and must not change the rules in the middle of a burst.
const NEAR_MS: u64 = 20;
/// A peer is no longer near once its usual round trip has exceeded `SLOW_MS` for `SLOW_FOR_MS`, as after a change of route.
const SLOW_MS: u64 = 80;
const SLOW_FOR_MS: u64 = 10_000;

/// The regions of this node and of its peers.
#[derive(Debug, Default)]
pub(crate) struct Neighbourhood {
    region: String,
    peers: BTreeMap<String, PeerPlace>,
    /// These two follow from the others, as of the last `update`.
    layout: RegionLayout,
    neighbours: BTreeSet<String>,
    /// The number of members at the last `update`; `None` if something else has changed since.
    members: Option<usize>,
}

#[derive(Debug, Default)]
struct PeerPlace {
    region: String,
    shortest_ms: Option<u64>,
    /// The last time at which the peer was near and not slow; `None` if it is not near.
    near_ms: Option<u64>,
}

impl Neighbourhood {
    pub(crate) fn layout(&self) -> RegionLayout {
        self.layout
    }

    pub(crate) fn neighbours(&self) -> impl Iterator<Item = &str> {
        self.neighbours.iter().map(String::as_str)
    }

    pub(crate) fn is_neighbour(&self, node_id: &str) -> bool {
        self.neighbours.contains(node_id)
    }

    pub(crate) fn set_regions(&mut self, own: &str, peer: &str, region: &str) {
        own.clone_into(&mut self.region);
        region.clone_into(&mut self.peers.entry(peer.to_owned()).or_default().region);
        self.members = None;
    }

    pub(crate) fn set_shortest_rtt(&mut self, peer: &str, rtt_ms: u64) {
        if let Some(place) = self.peers.get_mut(peer) {
            place.shortest_ms = Some(rtt_ms);
        }
    }

    pub(crate) fn on_round_trip(&mut self, peer: String, rtt_ms: u64, now_ms: u64) {
        let place = self.peers.entry(peer).or_default();
        let was_near = place.near_ms.is_some();
        if place.shortest_ms.unwrap_or(rtt_ms) <= NEAR_MS && rtt_ms <= SLOW_MS {
            place.near_ms = Some(now_ms);
        }
        place.near_ms.take_if(|near_ms| now_ms.abs_diff(*near_ms) > SLOW_FOR_MS);
        if place.near_ms.is_some() != was_near {
            self.members = None;
        }
    }

    /// Groups the members anew if something has changed, and returns whether it has.
    pub(crate) fn update(&mut self, sources: &CountSources) -> bool {
        let members = sources.member_count();
        if self.members.replace(members) == Some(members) {
            return false;
        }
        self.peers.retain(|node_id, _| sources.peer(node_id).is_some());

        let is_member = |node_id: &str| sources.peer(node_id).is_some_and(|(_, source)| source.gone_ms.is_none());
        let known = Vec::from_iter(self.peers.iter().filter(|(node_id, _)| is_member(node_id)));
        let are_all_near = known.len() == members && known.iter().all(|(_, place)| place.near_ms.is_some());

        self.neighbours.clear();
        let mut other_regions = BTreeSet::new();
        // A distant peer whose region is unknown, or has the name of this one, counts as a region of its own.
        let mut unnamed = members.saturating_sub(known.len());
        for (node_id, place) in known {
            let has_same_name = place.region == self.region;
            if are_all_near || has_same_name && place.near_ms.is_some() {
                self.neighbours.insert(node_id.clone());
            } else if has_same_name {
                unnamed += 1;
            } else {
                other_regions.insert(&place.region);
            }
        }
        self.layout = RegionLayout::new(members + 1, other_regions.len() + unnamed + 1, self.neighbours.len() + 1);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each peer has a region and a round trip in ms. This node is in `fra`.
    fn check(peers: &[(&str, u64)], regions: usize, here: usize) {
        let mut sources = CountSources::default();
        let mut neighbourhood = Neighbourhood::default();
        for (number, (region, rtt_ms)) in peers.iter().enumerate() {
            sources.connect(&number.to_string(), 1, 0);
            neighbourhood.set_regions("fra", &number.to_string(), region);
            neighbourhood.on_round_trip(number.to_string(), *rtt_ms, 0);
        }
        neighbourhood.update(&sources);
        assert_eq!(neighbourhood.layout(), RegionLayout::new(peers.len() + 1, regions, here), "{peers:?}");
    }

    #[test]
    fn a_region_is_what_is_near_and_has_one_name() {
        check(&[("fra", 1), ("iad", 90), ("iad", 90)], 2, 2);
        check(&[("ams", 7), ("iad", 90)], 3, 1);
        check(&[("fra", 200), ("fra", 200)], 3, 1);
    }

    #[test]
    fn nodes_that_are_all_near_are_one_region() {
        check(&[("ams", 7), ("cdg", 9)], 1, 3);
    }

    #[test]
    fn a_busy_neighbour_stays_one_until_it_has_been_slow_for_long() {
        let mut sources = CountSources::default();
        sources.connect("a", 1, 0);
        let mut neighbourhood = Neighbourhood::default();
        neighbourhood.set_regions("fra", "a", "fra");
        neighbourhood.set_shortest_rtt("a", 2);
        for (rtt_ms, now_ms, is_neighbour) in [(50, 0, true), (200, 1_000, true), (200, 11_000, false)] {
            neighbourhood.on_round_trip("a".to_owned(), rtt_ms, now_ms);
            neighbourhood.update(&sources);
            assert_eq!(neighbourhood.is_neighbour("a"), is_neighbour, "at {now_ms} ms");
        }
    }
}
