//! Delays the first snapshot until the node has caught up with the database or a peer. Without a snapshot, the proxy is
//! closed, the node is not ready, and named tokens are refused. `tidegate_cluster::core::catch_up` decides.

mod closed_ports;
mod task;

pub(super) use crate::node::catch_up::task::RETURN_WAIT;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;

use crate::node::catch_up::task::CatchUpTask;
use crate::settings::Settings;
use crate::settings::database::Database;

/// Whether a starting node may build its first snapshot.
#[derive(Default)]
pub(super) struct StartGate {
    /// Receives `waited_in_vain`. `None` once the gate is open.
    opening: Option<oneshot::Receiver<Duration>>,
    /// The time after which the node has given up catching up; zero if it has not.
    pub waited_in_vain: Duration,
}

impl StartGate {
    /// Starts to catch up. The gate is open at once if no other node can have changed the configuration.
    /// `departed` are the addresses of peers that had left, and may run again.
    pub(super) fn start(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        cluster: &Arc<dyn Cluster>,
        departed: Vec<SocketAddr>,
        supervisor: &Supervisor,
    ) -> Self {
        let is_shared = match settings.database {
            Database::Postgres(_) => true,
            Database::Embedded => settings.cluster.listen.is_some(),
            Database::Off(_) => false,
        };
        if !is_shared {
            return Self::default();
        }

        // A successor serves before it has caught up, and a starting peer must not rely on it then.
        cluster.set_outdated(true);
        let (opener, opening) = oneshot::channel();
        let task = CatchUpTask::new(settings, ledger.clone(), cluster.clone(), departed, opener);
        supervisor.spawn("catching up", task, |task| Box::pin(task.run()));
        Self { opening: Some(opening), waited_in_vain: Duration::ZERO }
    }

    /// Opens the gate while the node goes on catching up.
    pub(super) fn skip(&mut self) {
        self.opening = None;
    }

    pub(super) fn is_open(&self) -> bool {
        self.opening.is_none()
    }

    /// Waits until the gate is open.
    pub(super) async fn opened(&mut self) {
        if let Some(opening) = &mut self.opening {
            self.waited_in_vain = opening.await.unwrap_or_default();
        }
        self.opening = None;
    }
}
