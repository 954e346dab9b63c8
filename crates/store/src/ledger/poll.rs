//! The regular poll of a shared database. It reads changes only if the store's summary shows any, and passes the rest of
//! the summary on to the tasks that keep other data in the database.

use tidegate_cluster::core::databases::ReadStatus;
use tidegate_limits::database_poll::DatabasePoll;
use tokio::sync::watch;

use crate::ledger::Ledger;
use crate::{StoreError, StoreSummary};

impl Ledger {
    /// Like `catch_up`, and reports to `polls`. Takes one statement if nothing has changed.
    pub async fn poll(&self) -> Result<bool, StoreError> {
        let Some(summary) = self.store.summary().await else { return self.catch_up().await };
        let StoreSummary { instance, last_count_id, usage_digest, .. } = summary;
        self.polls.send_modify(|poll| {
            *poll = DatabasePoll { number: poll.number + 1, instance, last_count_id, usage_digest };
        });

        if self.has_read(&summary) { Ok(false) } else { self.catch_up().await }
    }

    /// Returns a channel with the latest poll.
    pub fn polls(&self) -> watch::Receiver<DatabasePoll> {
        self.polls.subscribe()
    }

    /// Whether the last read of the store has succeeded, and another one would have the same result.
    fn has_read(&self, summary: &StoreSummary) -> bool {
        let position = self.state.position();
        let database = self.state.database.borrow().clone();
        self.reachable()
            && database.status == ReadStatus::Reachable
            && database.instances.first() == Some(&summary.instance)
            && self.store.instance() == Some(summary.instance)
            && position.confirmed == summary.revision
            && position.catalog_revision == summary.revision
            && self.store.fingerprint(summary.revision) == summary.fingerprint
    }
}
