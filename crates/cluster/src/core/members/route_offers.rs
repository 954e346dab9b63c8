//! The requests for routes and the offers of routes in heartbeats. `routing` explains the protocol.

use std::collections::BTreeMap;

use tidegate_proto::Revision;
use tidegate_proto::frame::{Extensions, extension};

use crate::core::members::reports::{PeerReport, push_name, take_name};

/// Extension number in `Heartbeat::extensions`: the peers to which the sender has no direct link.
pub(crate) const ROUTE_REQUESTS: u16 = 13;
/// Extension number in `Heartbeat::extensions`: new routes to peers that the receiver named in `ROUTE_REQUESTS`.
pub(crate) const ROUTE_OFFERS: u16 = 14;
/// Maximum number of peers in each extension. With the longest node ids, a heartbeat then stays below 16 KiB.
pub(crate) const ROUTES_MAX: usize = 64;

/// The flags of a request.
const FIRST_HOP: u8 = 1;
const SILENT: u8 = 2;
/// The flags of an offer.
const DRAINING: u8 = 1;
const SHARES_DATABASE: u8 = 2;

/// The requests of a node, by the id of their destination.
pub(crate) type RouteRequests = BTreeMap<String, RouteRequest>;

/// A request for routes to one destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RouteRequest {
    /// Whether the receiver of the request is the first hop of the current route.
    pub is_first_hop: bool,
    /// Whether the sender receives nothing from the destination. Otherwise only the other direction is cut.
    pub is_silent: bool,
}

/// A route to a process, with the latest heartbeat of that process that has travelled along it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RouteOffer {
    pub incarnation: u64,
    /// Sequence number of the heartbeat. Only the process itself increases it.
    pub sequence: u64,
    /// Time of the heartbeat, on the monotonic clock of this node. It is sent as an age.
    pub heard_ms: u64,
    pub revision: Revision,
    pub digest: u64,
    pub draining: bool,
    /// Number of links, and the sum of their round trips.
    pub hops: u8,
    pub rtt_ms: u32,
    /// Whether the two ends of each link use the same PostgreSQL database.
    pub shares_database: bool,
}

impl RouteOffer {
    pub(crate) fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.heard_ms)
    }

    /// Returns the sign of life in this offer.
    pub(crate) fn to_report(self, node_id: &str, now_ms: u64) -> PeerReport {
        PeerReport {
            node_id: node_id.to_owned(),
            incarnation: self.incarnation,
            heard_ms: Some(self.sent_age_ms(now_ms)),
            revision: self.revision,
            digest: self.digest,
        }
    }

    /// Appends the node id after its length, and then the numbers in little endian.
    pub(crate) fn encode(&self, node_id: &str, now_ms: u64, bytes: &mut Vec<u8>) {
        push_name(bytes, node_id);
        for number in [self.incarnation, self.sequence, self.revision.epoch, self.revision.number, self.digest] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(self.sent_age_ms(now_ms).to_le_bytes());
        bytes.extend(self.rtt_ms.to_le_bytes());
        bytes.push(self.hops);
        bytes.push((u8::from(self.draining) * DRAINING) | (u8::from(self.shares_database) * SHARES_DATABASE));
    }

    fn sent_age_ms(&self, now_ms: u64) -> u32 {
        u32::try_from(self.age_ms(now_ms)).unwrap_or(u32::MAX)
    }
}

impl RouteRequest {
    /// Appends the node id after its length, and then the flags.
    pub(crate) fn encode(self, node_id: &str, bytes: &mut Vec<u8>) {
        push_name(bytes, node_id);
        bytes.push((u8::from(self.is_first_hop) * FIRST_HOP) | (u8::from(self.is_silent) * SILENT));
    }
}

/// Returns the requests in a heartbeat, at most `ROUTES_MAX`.
pub(crate) fn route_requests(extensions: &Extensions) -> RouteRequests {
    let mut rest = extension(extensions, ROUTE_REQUESTS).unwrap_or_default();
    let next = || Some((take_name(&mut rest)?, take_request(&mut rest)?));
    std::iter::from_fn(next).take(ROUTES_MAX).collect()
}

/// Returns the offers in a heartbeat that has arrived at `now_ms`, at most `ROUTES_MAX`, each with its destination.
pub(crate) fn route_offers(extensions: &Extensions, now_ms: u64) -> Vec<(String, RouteOffer)> {
    let mut rest = extension(extensions, ROUTE_OFFERS).unwrap_or_default();
    let next = || Some((take_name(&mut rest)?, take_offer(&mut rest, now_ms)?));
    std::iter::from_fn(next).take(ROUTES_MAX).collect()
}

fn take_request(rest: &mut &[u8]) -> Option<RouteRequest> {
    let [flags] = take(rest)?;
    Some(RouteRequest { is_first_hop: flags & FIRST_HOP != 0, is_silent: flags & SILENT != 0 })
}

fn take_offer(rest: &mut &[u8], now_ms: u64) -> Option<RouteOffer> {
    let mut number = || take(rest).map(u64::from_le_bytes);
    let incarnation = number()?;
    let sequence = number()?;
    let revision = Revision::new(number()?, number()?);
    let digest = number()?;

    let age_ms = u32::from_le_bytes(take(rest)?);
    let rtt_ms = u32::from_le_bytes(take(rest)?);
    let [hops, flags] = take(rest)?;
    Some(RouteOffer {
        incarnation,
        sequence,
        heard_ms: now_ms.saturating_sub(age_ms.into()),
        revision,
        digest,
        draining: flags & DRAINING != 0,
        hops,
        rtt_ms,
        shares_database: flags & SHARES_DATABASE != 0,
    })
}

fn take<const LEN: usize>(rest: &mut &[u8]) -> Option<[u8; LEN]> {
    let (bytes, remaining) = rest.split_first_chunk()?;
    *rest = remaining;
    Some(*bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tidegate_proto::frame::NAME_LEN_MAX;
    use tidegate_proto::kind::FrameKind;

    use super::*;

    const REQUEST: RouteRequest = RouteRequest { is_first_hop: true, is_silent: false };
    const OFFER: RouteOffer = RouteOffer {
        incarnation: 1,
        sequence: 2,
        heard_ms: 900,
        revision: Revision { epoch: 3, number: 4 },
        digest: 5,
        draining: false,
        hops: 6,
        rtt_ms: 7,
        shares_database: true,
    };

    fn extensions(node_id: &str, count: usize) -> Extensions {
        let mut requests = Vec::new();
        let mut offers = Vec::new();
        for _ in 0..count {
            REQUEST.encode(node_id, &mut requests);
            OFFER.encode(node_id, 1_000, &mut offers);
        }
        vec![(ROUTE_REQUESTS, requests), (ROUTE_OFFERS, offers)]
    }

    #[test]
    fn requests_and_offers_have_fixed_bytes_and_round_trip() {
        let extensions = extensions("a", 1);
        let numbers = [1u64, 2, 3, 4, 5].map(u64::to_le_bytes).concat();
        assert_eq!(extensions[0].1, [1, b'a', 1]);
        assert_eq!(extensions[1].1, [&[1, b'a'][..], &numbers, &[100, 0, 0, 0, 7, 0, 0, 0, 6, 2]].concat());

        assert_eq!(route_requests(&extensions), RouteRequests::from([("a".to_owned(), REQUEST)]));
        assert_eq!(route_offers(&extensions, 5_000), [("a".to_owned(), RouteOffer { heard_ms: 4_900, ..OFFER })]);
    }

    #[test]
    fn the_longest_lists_fit_into_a_heartbeat() {
        let len: usize = extensions(&"a".repeat(NAME_LEN_MAX), ROUTES_MAX).iter().map(|(_, value)| value.len()).sum();
        assert!(len + 2_048 <= FrameKind::Heartbeat.len_max());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_give_a_bounded_number_of_routes(bytes: Vec<u8>) {
            let extensions = vec![(ROUTE_REQUESTS, bytes.clone()), (ROUTE_OFFERS, bytes)];
            prop_assert!(route_requests(&extensions).len() <= ROUTES_MAX);
            prop_assert!(route_offers(&extensions, 0).len() <= ROUTES_MAX);
        }
    }
}
