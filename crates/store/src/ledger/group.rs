//! Group commit: concurrent writers share one transaction of the store.
//!
//! A commit waits for the disk or the database for several milliseconds. Meanwhile further writers queue for the write
//! lock. Then the first of them begins a transaction, starts the task that will commit it, and releases the lock. This
//! task queues for the lock, too, so the writers that queued before it can add their changes first. A single writer
//! waits for no other.
//!
//! Each writer decides on the catalog with the changes of the earlier writers in its group. So its result depends on
//! their commit, and it gets this result after the commit, also if it changes nothing.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::pace;
use tidegate_entity::Change;
use tidegate_proto::Revision;
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::ledger::catalog_state::{CatalogState, WriteMode};
use crate::ledger::clock::random;
use crate::ledger::state::LedgerState;
use crate::{StoreError, Transaction};

/// Number of changes from which on a group accepts no further writers. Each writer processes the changes of all earlier
/// ones, which takes some microseconds per change.
pub const CHANGES_MAX: usize = 100;

/// Time that each change adds to the time limits, so that large imports are not aborted.
const PER_CHANGE: Duration = Duration::from_millis(1);

/// Time after the limit of a group's first writer in which the store has to find out whether it has committed.
pub const COMMIT_LIMIT: Duration = Duration::from_secs(18);

/// The lock of all writers. It holds the open group: a group that is not committed yet, and whose committing task waits
/// for the lock.
pub type WriteLock = Arc<Mutex<Option<WriteGroup>>>;
pub type WriteLockGuard = OwnedMutexGuard<Option<WriteGroup>>;

/// The outcome of a commit. Closed without an outcome after a panic.
pub type CommitOutcome = oneshot::Receiver<Result<Revision, StoreError>>;

/// A transaction of one or more writers.
pub struct WriteGroup {
    pub transaction: Box<dyn Transaction>,
    /// The changes of all writers, one per entity.
    pub changes: Vec<Change>,
    /// One sender per writer.
    writers: Vec<oneshot::Sender<Result<Revision, StoreError>>>,
    /// Time limit of the first writer.
    deadline: Instant,
    /// Time of the cluster in Unix milliseconds, from which the changes get their timestamps.
    unix_ms: u64,
}

impl WriteGroup {
    pub fn new(transaction: Box<dyn Transaction>, deadline: Instant, unix_ms: u64) -> Self {
        Self { transaction, changes: Vec::new(), writers: Vec::new(), deadline, unix_ms }
    }

    /// Whether no writer has been added.
    pub fn is_new(&self) -> bool {
        self.writers.is_empty()
    }

    /// Adds a writer. `changes` are its own and those of all earlier writers.
    pub fn add_writer(&mut self, changes: Vec<Change>) -> CommitOutcome {
        let (sender, outcome) = oneshot::channel();
        self.changes = changes;
        self.writers.push(sender);
        outcome
    }
}

/// Returns a time limit that takes the number of changes into account.
fn extended(deadline: Instant, changes: usize) -> Instant {
    deadline + PER_CHANGE.saturating_mul(u32::try_from(changes).unwrap_or(u32::MAX))
}

/// Commits the open group when the writers that already wait for the lock have joined it.
pub async fn commit_next(write_lock: WriteLock, state: Arc<LedgerState>) {
    drop(commit(write_lock.lock_owned().await, state).await);
}

/// Commits the open group, if there is one, and sends the outcome to its writers. Returns the lock.
pub async fn commit(mut write_lock: WriteLockGuard, state: Arc<LedgerState>) -> WriteLockGuard {
    let Some(WriteGroup { transaction, changes, writers, deadline, unix_ms }) = write_lock.take() else {
        return write_lock;
    };
    let limit = extended(deadline, changes.len()) + COMMIT_LIMIT;
    let committed = timeout_at(limit, commit_changes(&state, transaction, changes, unix_ms)).await;
    let committed = committed.unwrap_or_else(|_| Err(unconfirmed()));
    for writer in writers {
        // Fails only if the client has disconnected.
        let _ = writer.send(committed.clone());
    }
    write_lock
}

/// Returns the error for a commit that takes too long, or that panicked.
pub fn unconfirmed() -> StoreError {
    StoreError::Unknown("the database did not confirm in time whether the change was committed".into())
}

/// Commits changes, and applies them to the catalog. In multi-leader replication they get timestamps.
async fn commit_changes(
    state: &LedgerState,
    transaction: Box<dyn Transaction>,
    changes: Vec<Change>,
    unix_ms: u64,
) -> Result<Revision, StoreError> {
    if changes.is_empty() {
        return Ok(state.read(|state| state.catalog.revision()));
    }
    let stamped = |state: &CatalogState| match &state.write_mode {
        WriteMode::SingleLeader(_) => None,
        WriteMode::MultiLeader(merge) => {
            Some(merge.local_write(&state.catalog, pace::clone_all(&changes), unix_ms, random()))
        }
    };
    if let Some(step) = state.read(stamped) {
        let revision = transaction.merge(step.commit.clone()).await?;
        state.apply_merge(step, None);
        return Ok(revision);
    }
    let revision = transaction.commit(pace::clone_all(&changes)).await?;
    state.apply_commit(changes, revision);
    Ok(revision)
}
