//! What the workers and the rest of a node share while it serves a rollout: which clients get the changes, and the
//! requests under both configurations.

pub mod changes;
pub mod counts;

use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_base::random::mix;
use tidegate_proto::rollout::{RolloutQuery, RolloutReport};
use tidegate_proto::trial::TrialEvidence;
use tokio::sync::watch;
use uuid::Uuid;

use crate::trial::changes::TrialChanges;
use crate::trial::counts::TrialCounts;

/// One rollout on this node.
pub struct Trial {
    pub rollout: Uuid,
    /// Becomes true after an abort, which ends the long exchanges that have met the changes.
    pub is_recalled: watch::Sender<bool>,
    /// Whether any client gets the changes.
    is_open: AtomicBool,
    pub changes: TrialChanges,
    pub counts: TrialCounts,
}

/// The part of this node in rollouts, for the Admin API.
pub trait RolloutMember: Send + Sync {
    /// Answers like a peer.
    fn answer(&self, query: RolloutQuery) -> RolloutReport;

    /// Returns what this node has seen of a rollout.
    fn evidence(&self, _rollout: Uuid) -> TrialEvidence {
        TrialEvidence::default()
    }
}

impl Trial {
    /// Creates a trial in which no client gets the changes yet.
    pub fn new(rollout: Uuid) -> Self {
        Self {
            rollout,
            is_recalled: watch::Sender::new(false),
            is_open: AtomicBool::new(false),
            changes: TrialChanges::default(),
            counts: TrialCounts::default(),
        }
    }

    /// Sets whether any client gets the changes. Applies to the next request, without a new snapshot.
    pub fn set_open(&self, is_open: bool) {
        self.is_open.store(is_open, Relaxed);
    }

    pub fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Whether a client gets the changes.
    pub(crate) fn selects(&self, client: IpAddr, percent: u8) -> bool {
        self.is_open() && self.is_chosen(client, percent)
    }

    /// All nodes choose the same clients, and a greater share includes a smaller one.
    pub(crate) fn is_chosen(&self, client: IpAddr, percent: u8) -> bool {
        let address = match client.to_canonical() {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        };
        let (high, low) = Uuid::from_u128(address ^ self.rollout.as_u128()).as_u64_pair();
        mix(mix(high) ^ low) % 100 < u64::from(percent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greater_share_keeps_the_clients_of_a_smaller_one() {
        let trial = Trial::new(Uuid::from_u128(7));
        let clients = (0..10_000_u32).map(|number| IpAddr::from((0x0a00_0000 + number).to_be_bytes()));
        let selected = |percent| clients.clone().filter(|client| trial.selects(*client, percent)).collect::<Vec<_>>();
        assert_eq!(selected(100).len(), 0);
        trial.set_open(true);
        for (percent, expected) in [(1, 60..140), (10, 880..1_120), (50, 4_800..5_200), (100, 10_000..10_001)] {
            assert!(expected.contains(&selected(percent).len()), "{percent} %: {}", selected(percent).len());
        }
        assert!(selected(10).into_iter().all(|client| trial.selects(client, 11)));
    }
}
