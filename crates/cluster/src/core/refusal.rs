//! Handshakes that fail until an operator changes something, and the table in which a node keeps them.

use std::net::SocketAddr;
use std::time::Duration;

/// Maximum number of addresses in a table. Further ones are not recorded, because anybody can start a handshake.
const ADDRESSES_MAX: usize = 32;

/// Why a handshake fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalCause {
    /// The secrets differ, or one node does not accept the certificate of the other.
    Credentials,
    ExpiredCertificate,
    OtherStore,
    NoCommonVersion,
    /// Two running processes have the same node id.
    IdInUse,
    /// The node has dialled another one of its own addresses. This needs no operator.
    OwnAddress,
}

/// The handshakes with one address fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandshakeRefusal {
    pub address: SocketAddr,
    /// The node id in the certificate, if the handshake got that far. Nothing has proven it.
    pub node_id: Option<String>,
    pub cause: RefusalCause,
}

/// Refusals in the order of their first occurrence. Times are durations since the start of the node.
#[derive(Debug)]
pub(crate) struct RefusalTable {
    /// Time after its last occurrence at which a refusal expires.
    kept: Duration,
    /// Each refusal with the time of its last occurrence.
    entries: Vec<(HandshakeRefusal, Duration)>,
}

impl RefusalCause {
    /// Returns the cause for a label of `tidegate_cluster_refused_handshakes_total`. `None` for failures that end by
    /// themselves, such as timeouts, and for clients that are not nodes.
    pub(crate) fn of_label(label: &str) -> Option<Self> {
        match label {
            "other_cluster" | "refused_by_peer" | "bad_certificate" | "unknown_authority" | "bad_signature" => {
                Some(Self::Credentials)
            }
            "expired_certificate" => Some(Self::ExpiredCertificate),
            "other_store" => Some(Self::OtherStore),
            "no_common_version" => Some(Self::NoCommonVersion),
            _ => None,
        }
    }

    /// Returns the cause and the way out, in words that suit both nodes of the handshake.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Credentials => {
                "their cluster_secret or cluster_ca_cert differs; give all nodes the same value, and while you replace \
                 a secret, keep the old one in cluster_secret_previous"
            }
            Self::ExpiredCertificate => {
                "the cluster_cert of one of them is not valid at this time; renew it, and check the clocks"
            }
            Self::OtherStore => "their setting database differs; give all nodes the same value",
            Self::NoCommonVersion => "their versions have no common protocol; upgrade by one release at a time",
            Self::IdInUse => "two running nodes have the same id; give each node its own node_id and its own prefix",
            Self::OwnAddress => "the address belongs to this node",
        }
    }
}

impl RefusalTable {
    pub fn new(kept: Duration) -> Self {
        Self { kept, entries: Vec::new() }
    }

    /// Records a refusal. Returns whether its address is new and the table had room for it, so that it should be logged.
    pub fn record(&mut self, refusal: HandshakeRefusal, now: Duration) -> bool {
        self.entries.retain(|(_, last)| now < *last + self.kept);
        if let Some(entry) = self.entries.iter_mut().find(|(known, _)| known.address == refusal.address) {
            *entry = (refusal, now);
            return false;
        }
        let has_room = self.entries.len() < ADDRESSES_MAX;
        self.entries.extend(has_room.then_some((refusal, now)));
        has_room
    }

    /// Removes the refusal of an address if it has not occurred for the time `quiet`.
    pub fn remove_if_quiet(&mut self, address: SocketAddr, quiet: Duration, now: Duration) {
        self.entries.retain(|(refusal, last)| refusal.address != address || now.saturating_sub(*last) < quiet);
    }

    /// Returns the refusals that have not expired.
    pub fn current(&self, now: Duration) -> Vec<HandshakeRefusal> {
        self.entries.iter().filter(|(_, last)| now < *last + self.kept).map(|(refusal, _)| refusal.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(port: u16, cause: RefusalCause) -> HandshakeRefusal {
        HandshakeRefusal { address: ([127, 0, 0, 1], port).into(), node_id: None, cause }
    }

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_refusal_is_new_once_while_it_repeats() {
        let (mut table, first) = (RefusalTable::new(at(60)), refusal(1, RefusalCause::Credentials));
        assert!(table.record(first.clone(), at(0)));
        assert!(!table.record(refusal(1, RefusalCause::OtherStore), at(50)) && !table.record(first.clone(), at(100)));
        table.remove_if_quiet(first.address, at(55), at(150));
        assert_eq!((table.current(at(159)), table.current(at(160))), (vec![first.clone()], Vec::new()));
        assert!(table.record(first.clone(), at(160)));
        table.remove_if_quiet(first.address, at(10), at(170));
        assert!(table.current(at(170)).is_empty());
    }

    #[test]
    fn many_addresses_give_a_bounded_number_of_new_refusals() {
        let mut table = RefusalTable::new(at(60));
        let new = (0..1_000).filter(|port| table.record(refusal(*port, RefusalCause::Credentials), at(1)));
        assert_eq!(new.count(), ADDRESSES_MAX);
    }
}
