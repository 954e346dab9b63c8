//! The parts of the node that the count persister and the usage persister share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_base::clock::unix_ms;
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::checkpoint::persister::{DatabaseReach, PersisterPeer, PolicyPeriods};
use tidegate_limits::counter::Counters;
use tidegate_limits::escrow::Now;
use tidegate_limits::usage::terms::PlanSource;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::node::counts::plans::SnapshotPlans;
use crate::node::database_access::DatabaseAccess;

pub(super) struct PersisterContext {
    pub ledger: Arc<Ledger>,
    pub cluster: Arc<dyn Cluster>,
    pub live: Arc<LiveSnapshot>,
    pub counters: Arc<Counters>,
    /// `None` without a database.
    pub access: Option<Arc<DatabaseAccess>>,
    /// The origin of the monotonic time.
    pub started: Instant,
    /// Whether the wait for the counts is over. Their key assigns the credits to customers.
    pub has_counts: AtomicBool,
    /// As `EarlierRequests::ended`.
    pub predecessors_ended: CancellationToken,
}

/// The limits that the plugins of the live configuration declare.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct ConfiguredLimits {
    pub periods: PolicyPeriods,
    pub is_metered: bool,
    /// `PlanSource::identity`, so that a persister learns in which period a plan has changed.
    plans: usize,
}

impl PersisterContext {
    pub(super) fn now(&self) -> Now {
        let mono_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Now { mono_ms, cluster_ms: self.counters.cluster_ms(unix_ms()) }
    }

    pub(super) fn peers(&self) -> Vec<PersisterPeer> {
        self.cluster.view().keeper_peers()
    }

    pub(super) fn limits(&self) -> ConfiguredLimits {
        let Some(snapshot) = self.live.load() else { return ConfiguredLimits::default() };
        ConfiguredLimits {
            periods: snapshot.limits.periods.clone(),
            is_metered: snapshot.limits.is_metered,
            plans: SnapshotPlans::new(snapshot).identity(),
        }
    }

    /// `None` while the node starts.
    pub(super) fn plans(&self) -> Option<SnapshotPlans> {
        self.live.load().filter(|_| self.has_counts.load(Ordering::Relaxed)).map(SnapshotPlans::new)
    }

    pub(super) fn database_reach(&self) -> DatabaseReach {
        let is_unreachable = self.ledger.database().borrow().status == ReadStatus::Unreachable;
        DatabaseReach { is_unreachable, is_near: self.ledger.store().keeps_connections() }
    }
}
