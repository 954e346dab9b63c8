//! Groups the nodes into the regions among which the room of a limit is divided (`tidegate_counters::burst`).
//!
//! What matters is whether asking a peer costs a request a noticeable time. So a peer is a *neighbour*, a node of this
//! node's region, only if it is near. And nodes that are all near each other are one region, whatever their names say.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_counters::burst::RegionLayout;

use crate::sync::sources::CountSources;

/// Longest round trip in ms to a peer that is near.
const NEAR_MS: u64 = 20;
/// Time in ms for which a peer stays near after its last short round trip. Load makes round trips longer, and must not
/// change the rules in the middle of a burst.
const NEAR_FOR_MS: u64 = 30_000;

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
    /// Time of the last short round trip; `None` if the peer is not near.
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

    pub(crate) fn on_round_trip(&mut self, peer: String, rtt_ms: u64, now_ms: u64) {
        let place = self.peers.entry(peer).or_default();
        let was_near = place.near_ms.is_some();
        if rtt_ms <= NEAR_MS {
            place.near_ms = Some(now_ms);
        }
        place.near_ms.take_if(|near_ms| now_ms.abs_diff(*near_ms) > NEAR_FOR_MS);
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
    fn a_slow_moment_keeps_a_neighbour() {
        let mut sources = CountSources::default();
        sources.connect("a", 1, 0);
        let mut neighbourhood = Neighbourhood::default();
        for (rtt_ms, now_ms, is_neighbour) in [(2, 0, true), (80, 1_000, true), (80, 31_000, false)] {
            neighbourhood.on_round_trip("a".to_owned(), rtt_ms, now_ms);
            neighbourhood.update(&sources);
            assert_eq!(neighbourhood.is_neighbour("a"), is_neighbour, "at {now_ms} ms");
        }
    }
}
