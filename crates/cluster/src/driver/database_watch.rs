//! Watches the state of this node's database, and runs the reads with which `DatabaseComparison` checks the reports of
//! peers. All times are those since the start of the node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::core::databases::{DatabaseCheck, DatabaseComparison, OwnDatabase};
use crate::core::replica_storage::ReplicaStorage;

/// Minimum time between the starts of two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a check whose read has failed.
const FAILED_CHECK_PAUSE: Duration = Duration::from_secs(5);

/// The source of this node's `OwnDatabase`, and the check that is running.
pub(crate) struct DatabaseWatch {
    own: watch::Receiver<OwnDatabase>,
    /// The value that the comparison has.
    known: OwnDatabase,
    /// Returns the check if its read has succeeded.
    check: Option<JoinHandle<Option<DatabaseCheck>>>,
    /// Earliest time of the next check.
    next_check: Duration,
}

/// Event of a `DatabaseWatch`.
pub(crate) enum DatabaseEvent {
    Changed,
    Checked(DatabaseCheck),
    CheckFailed,
}

impl DatabaseWatch {
    /// Returns the watch, and a comparison with its current value.
    pub fn new(own: watch::Receiver<OwnDatabase>) -> (Self, DatabaseComparison) {
        let known = own.borrow().clone();
        let comparison = DatabaseComparison::new(known.clone());
        (Self { own, known, check: None, next_check: Duration::ZERO }, comparison)
    }

    /// Waits for the next event; without a database, forever. Cancel safe.
    pub async fn next_event(watch: &mut Option<Self>) -> DatabaseEvent {
        let Some(Self { own, check, .. }) = watch else { return std::future::pending().await };
        let ended = async {
            let Some(running) = check.as_mut() else { return std::future::pending().await };
            let checked = running.await;
            *check = None;
            checked.ok().flatten().map_or(DatabaseEvent::CheckFailed, DatabaseEvent::Checked)
        };
        tokio::select! {
            Ok(()) = own.changed() => DatabaseEvent::Changed,
            event = ended => event,
        }
    }

    /// Returns the state of the database if it has changed since the last call, and whether there was a rollback.
    pub fn take_change(&mut self) -> Option<(OwnDatabase, bool)> {
        let own = Some(self.own.borrow()).filter(|own| **own != self.known)?.clone();
        let has_rolled_back = std::mem::replace(&mut self.known, own.clone()).rollbacks != own.rollbacks;
        Some((own, has_rolled_back))
    }

    pub fn may_check(&self, now: Duration) -> bool {
        self.check.is_none() && self.next_check <= now
    }

    pub fn start_check(&mut self, check: DatabaseCheck, storage: Arc<dyn ReplicaStorage>, now: Duration) {
        self.check = Some(tokio::spawn(async move { storage.read_database().await.then_some(check) }));
        self.next_check = now + CHECK_INTERVAL;
    }

    /// Delays the next check after one has failed.
    pub fn postpone_check(&mut self, now: Duration) {
        self.next_check = now + FAILED_CHECK_PAUSE;
    }
}
