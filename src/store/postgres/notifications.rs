//! Notifications of new revisions by `LISTEN`, so that a node reads them without waiting for its next poll.
//!
//! The connection is opened when `next` is called and closed after `next` was not called for a while, so nodes that do
//! not poll the database cost it no connection. Notifications may be lost, and a pooler in transaction mode delivers
//! none, so nothing depends on them. A failed connection is retried with exponential backoff.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tidegate_core::lock::Lock;
use tidegate_proto::Revision;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::store::postgres::connect::PostgresConnector;
use crate::store::postgres::error::{PostgresError, within};

const LISTEN: &str = "LISTEN tidegate_revision";

/// Pause before the connection is retried for the first time; it doubles with each failure.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Maximum pause before the connection is retried.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Time since the last call of `next` after which the connection is closed.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Interval at which the connection is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Receives the revisions that the database announces.
pub struct RevisionNotifications {
    connector: Arc<PostgresConnector>,
    /// The latest announced revision.
    announced: Arc<watch::Sender<Revision>>,
    /// Time of the last call of `next`.
    last_used: Arc<Mutex<Instant>>,
    /// The task that owns the connection.
    listening: Mutex<Option<JoinHandle<()>>>,
}

impl RevisionNotifications {
    pub fn new(connector: Arc<PostgresConnector>) -> Self {
        Self {
            connector,
            announced: Arc::new(watch::Sender::new(Revision::default())),
            last_used: Arc::new(Mutex::new(Instant::now())),
            listening: Mutex::default(),
        }
    }

    /// Waits for the next announcement. Waits forever if no connection can be opened.
    pub async fn next(&self) -> Revision {
        let mut announced = self.announced.subscribe();
        self.mark_used();
        // Cannot fail, because `self` owns the sender.
        let _ = announced.changed().await;
        *announced.borrow()
    }

    /// Records the use of the connection, and starts its task if necessary.
    fn mark_used(&self) {
        *self.last_used.locked() = Instant::now();
        let mut listening = self.listening.locked();
        if listening.as_ref().is_none_or(JoinHandle::is_finished) {
            let (connector, announced, last_used) =
                (self.connector.clone(), self.announced.clone(), self.last_used.clone());
            *listening = Some(tokio::spawn(listen(connector, announced, last_used)));
        }
    }
}

impl Drop for RevisionNotifications {
    fn drop(&mut self) {
        if let Some(task) = self.listening.get_mut().unwrap_or_else(PoisonError::into_inner) {
            task.abort();
        }
    }
}

/// Receives notifications, over a new connection after a failure, until `next` has not been called for `UNUSED_MAX`.
async fn listen(
    connector: Arc<PostgresConnector>,
    announced: Arc<watch::Sender<Revision>>,
    last_used: Arc<Mutex<Instant>>,
) {
    let is_used = || last_used.locked().elapsed() < UNUSED_MAX;
    let mut pause = PAUSE_MIN;
    while is_used() {
        match receive(&connector, &announced, &is_used).await {
            Ok(()) => pause = PAUSE_MIN,
            Err(error) => {
                tracing::debug!(error = %error.error, "cannot listen for notifications of the database; retrying")
            }
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Receives notifications until the connection fails or is not used any more.
async fn receive(
    connector: &PostgresConnector,
    announced: &Arc<watch::Sender<Revision>>,
    is_used: &impl Fn() -> bool,
) -> Result<(), PostgresError> {
    let sender = announced.clone();
    let receive =
        move |payload: &str| payload.parse().into_iter().for_each(|revision| _ = sender.send_replace(revision));
    let connection = connector.connect_with_notifications(receive).await?;
    within(connector.options.timeout, connection.client.batch_execute(LISTEN)).await?;
    while is_used() && !connection.client.is_closed() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // The empty query also keeps firewalls and load balancers from dropping the idle connection.
        within(connector.options.timeout, connection.client.batch_execute("")).await?;
    }
    Ok(())
}
