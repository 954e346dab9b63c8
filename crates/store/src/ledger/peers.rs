//! What the ledger has to know about the other members: the time of the cluster, whether all have the same version,
//! which use the same database, and who sent which transaction.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_proto::frame::Span;

/// Maximum number of transactions whose sender is stored. Log messages do not name the senders of older ones.
const SENDERS_MAX: usize = 2_048;

/// State of the other members, as the cluster layer reports it.
#[derive(Default)]
pub struct Peers {
    /// Cluster time minus this node's Unix time.
    clock_offset_ms: AtomicI64,
    /// Whether all members have the same version of tidegate as this node.
    has_one_version: AtomicBool,
    /// The connected peers that use the same database.
    sharing_database: Mutex<BTreeSet<String>>,
    /// Origin and number of received transactions, with the member that sent them.
    senders: Mutex<VecDeque<(String, u64, String)>>,
}

impl Peers {
    /// Sets the difference between the cluster's clock and this node's, and whether all members have the same version
    /// of tidegate as this node.
    pub fn update(&self, clock_offset_ms: i64, has_one_version: bool) {
        self.clock_offset_ms.store(clock_offset_ms, Ordering::Relaxed);
        self.has_one_version.store(has_one_version, Ordering::Relaxed);
    }

    pub fn has_one_version(&self) -> bool {
        self.has_one_version.load(Ordering::Relaxed)
    }

    pub fn set_shares_database(&self, peer: &str, shares: bool) {
        let mut sharing = self.sharing_database.locked();
        if shares {
            sharing.insert(peer.to_owned());
        } else {
            sharing.remove(peer);
        }
    }

    pub(super) fn shares_database(&self, peer: &str) -> bool {
        self.sharing_database.locked().contains(peer)
    }

    /// Returns the current Unix time in ms according to the cluster's clock.
    pub fn cluster_ms(&self) -> u64 {
        unix_ms().saturating_add_signed(self.clock_offset_ms.load(Ordering::Relaxed))
    }

    /// Records the sender of transactions.
    pub fn record_sender(&self, peer: &str, spans: &[Span]) {
        let mut senders = self.senders.locked();
        senders.extend(spans.iter().map(|span| (span.origin.clone(), span.upto, peer.to_owned())));
        let surplus = senders.len().saturating_sub(SENDERS_MAX);
        senders.drain(..surplus);
    }

    /// Returns the member that first sent transaction `number` of `origin`; an empty name if it is not known any more.
    pub fn sender(&self, origin: &str, number: u64) -> String {
        let senders = self.senders.locked();
        let sender = senders.iter().find(|(other, upto, _)| other == origin && *upto == number);
        sender.map(|(_, _, peer)| peer.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_senders_of_the_latest_transactions_are_known() {
        let peers = Peers::default();
        let span = |upto| Span { epoch: 1, origin: "w".to_owned(), after: upto - 1, upto, changes: Vec::new() };
        peers.record_sender("liar", &[span(1)]);
        peers.record_sender("relay", &[span(1)]);
        assert_eq!((peers.sender("w", 1), peers.sender("w", 2)), ("liar".to_owned(), String::new()));
        for number in 2..=SENDERS_MAX as u64 + 2 {
            peers.record_sender("b", &[span(number)]);
        }
        assert_eq!((peers.sender("w", 1), peers.sender("w", 9)), (String::new(), "b".to_owned()));
    }
}
