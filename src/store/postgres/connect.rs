//! Connections to PostgreSQL: age limits, and pools of one connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::AbortHandle;
use tokio_postgres::{AsyncMessage, Client};

use crate::store::StoreError;
use crate::store::postgres::error::{PostgresError, within};
use crate::store::postgres::fingerprints::RevisionFingerprints;
use crate::store::postgres::options::{PostgresAccess, PostgresOptions, quoted};
use crate::store::postgres::schema;
use crate::store::postgres::servers::PostgresServers;

/// Maximum age of a connection. Fly.io's proxy closes connections 600 s after it begins to restart, so they are
/// replaced earlier.
const LIFETIME_MAX: Duration = Duration::from_secs(540);

/// Maximum idle time of a connection. Firewalls and load balancers drop idle connections after 300 s or more.
const IDLE_MAX: Duration = Duration::from_secs(240);

/// Opens connections.
pub struct PostgresConnector {
    pub(super) options: PostgresOptions,
    servers: PostgresServers,
    /// Whether the schema was checked and fits this program. It is then not checked again: during a deployment, newer
    /// migrations are applied before the last node of this version stops.
    verified: AtomicBool,
    pub fingerprints: RevisionFingerprints,
}

/// An open connection and the task that drives it. Dropping it closes the connection at once, and the server rolls back
/// an open transaction.
pub struct PostgresConnection {
    pub client: Client,
    driver: AbortHandle,
    opened_at: Instant,
    /// Time at which the connection was last released.
    released_at: Instant,
}

/// Keeps one connection open and lends it to one task at a time.
pub struct SingleConnectionPool {
    connector: Arc<PostgresConnector>,
    connection_slot: Arc<Mutex<Option<PostgresConnection>>>,
}

/// A borrowed connection. `release` returns it to its pool; otherwise it is closed.
pub struct LeasedConnection {
    pub connection: PostgresConnection,
    pub connector: Arc<PostgresConnector>,
    connection_slot: OwnedMutexGuard<Option<PostgresConnection>>,
}

impl PostgresConnector {
    pub fn new(access: impl Into<PostgresAccess>) -> Result<Self, StoreError> {
        let access = access.into();
        Ok(Self {
            servers: PostgresServers::new(&access).map_err(StoreError::Broken)?,
            options: access.options,
            verified: AtomicBool::new(false),
            fingerprints: RevisionFingerprints::default(),
        })
    }

    /// Opens a connection without checking the schema.
    pub async fn connect(&self) -> Result<PostgresConnection, PostgresError> {
        self.connect_with_notifications(|_| ()).await
    }

    /// Like `connect`; `receive` is called with the payload of each notification.
    pub async fn connect_with_notifications(
        &self,
        receive: impl Fn(&str) + Send + 'static,
    ) -> Result<PostgresConnection, PostgresError> {
        let (client, mut driver) = self.servers.connect().await?;
        let driver = tokio::spawn(async move {
            while let Some(message) = poll_fn(|context| driver.poll_message(context)).await {
                match message {
                    Ok(AsyncMessage::Notification(notification)) => receive(notification.payload()),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(%error, "a connection to the database failed");
                        return;
                    }
                }
            }
        });
        let now = Instant::now();
        Ok(PostgresConnection { client, driver: driver.abort_handle(), opened_at: now, released_at: now })
    }

    /// Opens a connection and checks the schema, unless an earlier check succeeded.
    async fn connect_verified(&self) -> Result<PostgresConnection, PostgresError> {
        let connection = self.connect().await?;
        if !self.verified.load(Ordering::Relaxed) {
            let status = within(self.options.timeout, schema::check(&connection.client, &self.options)).await?;
            if let Some(problem) = status.problem() {
                return Err(PostgresError::schema(problem));
            }
            self.verified.store(true, Ordering::Relaxed);
        }
        Ok(connection)
    }

    /// Returns the SQL that begins a transaction. `mode` is its isolation level, and may contain further statements.
    /// All settings end with the transaction. `tidegate.writer` tells the triggers that this is not an edit in SQL.
    pub fn prelude(&self, mode: &str) -> String {
        format!(
            "BEGIN {mode}; SET LOCAL search_path TO {}; SET LOCAL lock_timeout = 1500; \
             SET LOCAL idle_in_transaction_session_timeout = 15000; SET LOCAL tidegate.writer = 'on'",
            quoted(self.options.schema())
        )
    }
}

impl SingleConnectionPool {
    pub fn new(connector: Arc<PostgresConnector>) -> Self {
        Self { connector, connection_slot: Arc::default() }
    }

    /// Runs `work` on the pool's connection. Opens a new one if there is none. If `work` finds that the server has
    /// closed the connection, `work` runs once more, on a new one. If `work` fails or is dropped, the connection is
    /// closed.
    pub async fn run<T, F: Future<Output = Result<T, PostgresError>>>(
        &self,
        work: impl Fn(LeasedConnection) -> F,
    ) -> Result<T, PostgresError> {
        let mut connection_slot = self.connection_slot.clone().lock_owned().await;
        if let Some(connection) = connection_slot.take().filter(PostgresConnection::is_usable) {
            match work(LeasedConnection { connection, connector: self.connector.clone(), connection_slot }).await {
                Err(error) if error.connection_lost => {
                    connection_slot = self.connection_slot.clone().lock_owned().await
                }
                Err(error) => return Err(self.recheck_schema_after(error)),
                result => return result,
            }
        }
        let connection = self.connector.connect_verified().await?;
        work(LeasedConnection { connection, connector: self.connector.clone(), connection_slot })
            .await
            .map_err(|error| self.recheck_schema_after(error))
    }

    /// After an error about the schema, the next connection checks it again.
    fn recheck_schema_after(&self, error: PostgresError) -> PostgresError {
        if matches!(error.error, StoreError::Schema(_)) {
            self.connector.verified.store(false, Ordering::Relaxed);
        }
        error
    }
}

impl LeasedConnection {
    /// Returns the connection to its pool. No transaction may be open.
    pub fn release(mut self) {
        self.connection.released_at = Instant::now();
        *self.connection_slot = Some(self.connection);
    }

    pub fn timeout(&self) -> Duration {
        self.connector.options.timeout
    }
}

impl PostgresConnection {
    /// Whether the connection can still be used.
    fn is_usable(&self) -> bool {
        !self.client.is_closed() && self.opened_at.elapsed() < LIFETIME_MAX && self.released_at.elapsed() < IDLE_MAX
    }
}

impl Drop for PostgresConnection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}
