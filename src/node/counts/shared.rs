//! What the tasks that keep counts share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio::sync::{Notify, watch};

use crate::node::counts::keeper::CountKeeper;
use crate::node::database_access::DatabaseAccess;

/// The keeper, and the progress of the exchange with the database and the peers.
pub(super) struct SharedCounts {
    pub keeper: Arc<tokio::sync::Mutex<CountKeeper>>,
    pub cluster: Arc<dyn Cluster>,
    pub ledger: Arc<Ledger>,
    /// `None` without a database.
    pub access: Option<DatabaseAccess>,
    pub is_new_disk: bool,
    /// Whether stored counts suggest that peers run.
    pub expects_peers: AtomicBool,
    /// Whether the wait for the counts is over.
    pub is_serving: AtomicBool,
    /// Whether the counts in the database are merged, or there is no database.
    pub has_database_counts: watch::Sender<bool>,
    /// By node id: the incarnation of the peer whose answer is merged, or that has no counts to send.
    pub answered: watch::Sender<BTreeMap<String, u64>>,
    /// Wakes the task that writes to the database.
    pub saved: Notify,
    /// Wakes the task that merges the books in the database.
    pub merge_due: Notify,
    /// Held while books are written to the database, so that the last write can wait for the one before.
    pub uploading: tokio::sync::Mutex<()>,
}

impl SharedCounts {
    /// Runs `work` on a thread that may block, after earlier work. `None` if it panics, or if the runtime stops.
    pub(super) async fn with_keeper<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut CountKeeper) -> T + Send + 'static,
    ) -> Option<T> {
        let mut keeper = self.keeper.clone().lock_owned().await;
        tokio::task::spawn_blocking(move || work(&mut keeper)).await.ok()
    }
}
