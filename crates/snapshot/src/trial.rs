//! What the workers and the rest of a node share while it serves a rollout: which clients get the changes, and the
//! statuses of the requests under both configurations.

use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::lock::Lock;
use tidegate_base::random::mix;
use tidegate_proto::rollout::{GuardFigures, RolloutQuery, RolloutReport};
use tokio::sync::watch;
use uuid::Uuid;

/// Number of tables of counts. Each thread uses one, so that workers rarely wait for each other.
const SHARDS: usize = 16;

/// One rollout on this node.
pub struct Trial {
    pub rollout: Uuid,
    /// Becomes true after an abort, which ends the long exchanges that have met the changes.
    pub is_recalled: watch::Sender<bool>,
    /// Whether any client gets the changes.
    is_open: AtomicBool,
    shards: [TrialShard; SHARDS],
}

/// The requests since the last `take_counts`, by their route in the old configuration.
#[derive(Default)]
#[repr(align(128))]
struct TrialShard(Mutex<HashMap<Option<Uuid>, GuardFigures, RandomState>>);

/// The part of this node in rollouts, for the Admin API.
pub trait RolloutMember: Send + Sync {
    /// Answers like a peer.
    fn answer(&self, query: RolloutQuery) -> RolloutReport;
}

impl Trial {
    /// Creates a trial in which no client gets the changes yet.
    pub fn new(rollout: Uuid) -> Self {
        Self {
            rollout,
            is_recalled: watch::Sender::new(false),
            is_open: AtomicBool::new(false),
            shards: Default::default(),
        }
    }

    /// Sets whether any client gets the changes. Applies to the next request, without a new snapshot.
    pub fn set_open(&self, is_open: bool) {
        self.is_open.store(is_open, Relaxed);
    }

    pub fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Returns the requests that have ended since the last call. A route may occur several times.
    pub fn take_counts(&self) -> Vec<(Option<Uuid>, GuardFigures)> {
        self.shards.iter().flat_map(|shard| std::mem::take(&mut *shard.0.locked())).collect()
    }

    /// Whether a client gets the changes. All nodes select the same clients, and a greater share includes a smaller one.
    pub(crate) fn selects(&self, client: IpAddr, percent: u8) -> bool {
        let address = match client.to_canonical() {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        };
        let (high, low) = Uuid::from_u128(address ^ self.rollout.as_u128()).as_u64_pair();
        self.is_open() && mix(mix(high) ^ low) % 100 < u64::from(percent)
    }

    pub(crate) fn count(&self, old_route: Option<Uuid>, is_new: bool, status: u16) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS);
        let mut counts = self.shards[SHARD.with(|shard| *shard)].0.locked();
        let figures = counts.entry(old_route).or_default();
        let outcomes = if is_new { &mut figures.new } else { &mut figures.old };
        outcomes.count(status, 1);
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
