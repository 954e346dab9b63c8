//! Routes to the peers without a direct link, and the way of a call along them.
//!
//! `Members` finds the routes. The transport asks the [`RouteTable`] for the next hop of each call, so no caller knows
//! whether its call is relayed. A relay keeps no state beyond the two streams of the call and never repeats a request.
//! Therefore a relayed call is handled at most once, and ends with its whole response or with an error, like any other.

use std::collections::BTreeMap;

use tidegate_proto::Revision;
use tidegate_proto::call::CallError;
use tidegate_proto::frame::{Extensions, Hello, extension};

/// Extension number in `Hello::extensions`, without content. The sender exchanges routes and relays calls.
const ROUTING: u16 = 3;
/// Extension number in `Query::extensions`: the number of links that the call may still cross, in one byte, and the id of
/// the node that has to answer.
const RELAY_TO: u16 = 0;

/// Maximum number of links on a route. It also ends a call that circles while routes change.
pub(crate) const HOPS_MAX: u8 = 64;

/// The way to a peer without a direct link, and the state of that peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerRoute {
    /// Node id of the first hop: a peer with a direct link.
    pub via: String,
    /// Sum of the round trips of all links.
    pub rtt_ms: u32,
    /// Whether the two ends of each link use the same PostgreSQL database.
    pub shares_database: bool,
    pub incarnation: u64,
    pub revision: Revision,
    pub digest: u64,
}

/// The routes of a node, by the node id of their destination. Empty while all links work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteTable(pub BTreeMap<String, PeerRoute>);

/// The link that a call crosses next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallHop {
    /// Node id of the peer that receives the `Query`.
    pub neighbour: String,
    /// The extensions of that `Query`. Empty on the last hop, so the destination may run any release.
    pub extensions: Extensions,
}

impl RouteTable {
    /// Returns the first hop of a call from this node to `peer`.
    pub fn first_hop(&self, peer: &str) -> CallHop {
        self.hop(peer, HOPS_MAX)
    }

    /// Returns the next hop of a received `Query` with these extensions; `None` if this node has to answer it.
    pub fn next_hop(&self, extensions: &Extensions) -> Result<Option<CallHop>, CallError> {
        let Some(value) = extension(extensions, RELAY_TO) else { return Ok(None) };
        let (hops_left, peer) = value.split_first().ok_or(CallError::Unknown)?;
        let peer = std::str::from_utf8(peer).map_err(|_| CallError::Unknown)?;
        if *hops_left == 0 {
            return Err(CallError::Busy);
        }
        Ok(Some(self.hop(peer, HOPS_MAX.min(*hops_left))))
    }

    /// Returns the first hop of each route, by destination.
    pub fn upstreams(&self) -> BTreeMap<String, String> {
        self.0.iter().map(|(peer, route)| (peer.clone(), route.via.clone())).collect()
    }

    fn hop(&self, peer: &str, hops_left: u8) -> CallHop {
        let Some(route) = self.0.get(peer) else {
            return CallHop { neighbour: peer.to_owned(), extensions: Vec::new() };
        };
        let mut value = vec![hops_left - 1];
        value.extend(peer.as_bytes());
        CallHop { neighbour: route.via.clone(), extensions: vec![(RELAY_TO, value)] }
    }
}

/// Adds to the extensions of this node's `Hello` that it exchanges routes and relays calls.
pub fn announce_routing(extensions: &mut Extensions) {
    extensions.push((ROUTING, Vec::new()));
}

/// Whether the sender of a `Hello` exchanges routes and relays calls.
pub(crate) fn has_routing(hello: &Hello) -> bool {
    extension(&hello.extensions, ROUTING).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(peer: &str, via: &str) -> RouteTable {
        let revision = Revision::default();
        let route =
            PeerRoute { via: via.into(), rtt_ms: 1, shares_database: false, incarnation: 1, revision, digest: 0 };
        RouteTable([(peer.to_owned(), route)].into())
    }

    #[test]
    fn the_last_hop_is_an_ordinary_call() {
        let first = table("d", "b").first_hop("d");
        let last = CallHop { neighbour: "d".into(), extensions: Vec::new() };
        assert_eq!(first.neighbour, "b");
        assert_eq!(RouteTable::default().next_hop(&first.extensions), Ok(Some(last.clone())));
        assert_eq!(table("a", "b").next_hop(&last.extensions), Ok(None));
    }

    #[test]
    fn a_call_in_a_loop_ends_without_an_effect() {
        let routes = table("d", "b");
        let mut hop = Ok(Some(routes.first_hop("d")));
        let mut links = 0;
        while let Ok(Some(CallHop { extensions, .. })) = hop {
            links += 1;
            hop = routes.next_hop(&extensions);
        }
        assert_eq!((links, hop), (HOPS_MAX, Err(CallError::Busy)));
    }

    #[test]
    fn an_unreadable_destination_is_refused() {
        for value in [Vec::new(), vec![1, 0xff]] {
            assert_eq!(RouteTable::default().next_hop(&vec![(RELAY_TO, value)]), Err(CallError::Unknown));
        }
    }
}
