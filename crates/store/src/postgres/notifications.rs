//! Notifications of new revisions by `LISTEN`, so that a node reads them without waiting for its next poll.
//!
//! The connection is opened when `next` is called and closed after `next` was not called for a while, so nodes that do
//! not poll the database cost it no connection. Notifications may be lost, so nothing depends on them. A failed
//! connection is retried with exponential backoff.
//!
//! A pooler in transaction mode delivers no notifications. `LISTEN` would stay on one of its connections, which it
//! closes with a warning at the next notification. So the node does not listen once it finds that its session is shared.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::retry_pauses;
use tidegate_proto::Revision;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_postgres::Client;
use tokio_util::task::AbortOnDropHandle;

use crate::postgres::connect::PostgresConnector;
use crate::postgres::error::{PostgresError, within};

const LISTEN: &str = "LISTEN tidegate_revision";

/// Returns the process of the session, and whether the driver itself has started it: a pooler sets the encoding later.
const SESSION: &str = "SELECT pg_backend_pid(), source = 'client' FROM pg_settings WHERE name = 'client_encoding'";

/// Number of tests for a shared session. In one test, the pooler's other clients can hide the sharing by chance.
const SHARING_TESTS: usize = 4;

/// The pauses before the connection is retried.
const PAUSES: ExponentialBuilder = retry_pauses(Duration::from_secs(1), Duration::from_secs(60));

/// Time since the last call of `next` after which the connection is closed.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Interval at which the connection is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Number of checks of which only the first sends a query, unless the connection is closed.
const CHECKS_PER_QUERY: u64 = 6;

/// Receives the revisions that the database announces.
pub struct RevisionNotifications {
    connector: Arc<PostgresConnector>,
    /// The latest announced revision.
    announced: Arc<watch::Sender<Revision>>,
    /// Time of the last call of `next`.
    last_used: Arc<Mutex<Instant>>,
    /// The task that owns the connection.
    listening: Mutex<Option<AbortOnDropHandle<()>>>,
}

/// Why a connection that has not failed was closed.
enum ListeningEnd {
    Unused,
    SharedSession,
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

    /// Closes the connection. The next call of `next` opens another one.
    pub fn close(&self) {
        *self.listening.locked() = None;
    }

    /// Records the use of the connection, and starts its task if necessary.
    fn mark_used(&self) {
        *self.last_used.locked() = Instant::now();
        let mut listening = self.listening.locked();
        if listening.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            let connector = self.connector.clone();
            let announced = self.announced.clone();
            let last_used = self.last_used.clone();
            *listening = Some(AbortOnDropHandle::new(tokio::spawn(listen(connector, announced, last_used))));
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
    let mut pauses = PAUSES.build();
    while is_used() {
        match receive(&connector, &announced, &is_used).await {
            Ok(ListeningEnd::Unused) => pauses = PAUSES.build(),
            Ok(ListeningEnd::SharedSession) => {
                tracing::info!("a pooler in transaction mode delivers no notifications: polling finds all changes");
                // A finished task would be started again.
                return std::future::pending().await;
            }
            Err(error) => {
                tracing::debug!(error = %error.error, "cannot listen for notifications of the database; retrying")
            }
        }
        tokio::time::sleep(pauses.next().unwrap_or(Duration::MAX)).await;
    }
}

/// Receives notifications until the connection fails or is not used any more.
async fn receive(
    connector: &PostgresConnector,
    announced: &Arc<watch::Sender<Revision>>,
    is_used: &(impl Fn() -> bool + Sync),
) -> Result<ListeningEnd, PostgresError> {
    let sender = announced.clone();
    let receive = move |payload: &str| {
        if let Ok(revision) = payload.parse() {
            sender.send_replace(revision);
        }
    };
    let connection = connector.connect_with_notifications(receive).await?;
    let client = &connection.client;
    let timeout = connector.options.timeout;
    let (process, is_direct) = within(timeout, session(client)).await?;
    // A pooler in session mode may have no connection left for the test.
    if !is_direct && matches!(within(timeout, is_shared(connector, client, process)).await, Ok(true)) {
        return Ok(ListeningEnd::SharedSession);
    }
    within(timeout, client.batch_execute(LISTEN)).await?;
    for check in (0..u64::MAX).take_while(|_| is_used()) {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_due = check.is_multiple_of(CHECKS_PER_QUERY) || client.is_closed();
        // The query also keeps firewalls and load balancers from dropping the idle connection.
        if is_due && within(timeout, session(client)).await?.0 != process {
            return Ok(ListeningEnd::SharedSession);
        }
    }
    Ok(ListeningEnd::Unused)
}

async fn session(client: &Client) -> Result<(i32, bool), tokio_postgres::Error> {
    let row = client.query_typed_one(SESSION, &[]).await?;
    Ok((row.try_get(0)?, row.try_get(1)?))
}

/// Whether another connection gets the session of `client`, which is in `process`, or `client` then gets another one.
async fn is_shared(connector: &PostgresConnector, client: &Client, process: i32) -> Result<bool, PostgresError> {
    let other = connector.connect().await?;
    let mut is_shared = false;
    for _ in 0..SHARING_TESTS {
        is_shared = is_shared || session(&other.client).await?.0 == process || session(client).await?.0 != process;
    }
    other.close();
    Ok(is_shared)
}
