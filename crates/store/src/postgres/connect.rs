//! Opens connections to PostgreSQL, and checks the schema.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tokio_postgres::{AsyncMessage, Client};
use tokio_util::task::AbortOnDropHandle;

use crate::StoreError;
use crate::known_entities::KnownEntities;
use crate::postgres::attachment::AttachedRecord;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::fingerprints::RevisionFingerprints;
use crate::postgres::layout::locate;
use crate::postgres::options::{PostgresAccess, PostgresOptions, quoted};
use crate::postgres::restore::{DETECT_RESTORE, EXCLUDE_RESTORE};
use crate::postgres::servers::PostgresServers;

/// Time limit for telling the server that a connection ends.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// Opens connections.
pub struct PostgresConnector {
    pub(super) options: PostgresOptions,
    pub(super) servers: PostgresServers,
    /// Whether the schema was checked and fits this program. It is then not checked again: during a deployment, newer
    /// migrations are applied before the last node of this version stops.
    verified: AtomicBool,
    /// The schema in which that check has found the tables.
    schema: Mutex<String>,
    /// The record of an import from Kong, which becomes a part of the next commit.
    pub(super) attachment: Mutex<Option<Arc<AttachedRecord>>>,
    pub fingerprints: RevisionFingerprints,
    /// As given to `Store::reuse_entities`.
    pub(super) known: Mutex<KnownEntities>,
}

/// An open connection and the task that drives it. Dropping it closes the connection at once, and the server rolls back
/// an open transaction.
pub struct PostgresConnection {
    pub client: Client,
    driver: AbortOnDropHandle<()>,
}

impl PostgresConnector {
    pub fn new(access: impl Into<PostgresAccess>) -> Result<Self, StoreError> {
        let access = access.into();
        Ok(Self {
            servers: PostgresServers::new(&access).map_err(StoreError::Broken)?,
            schema: Mutex::new(access.options.schema().to_owned()),
            attachment: Mutex::default(),
            options: access.options,
            verified: AtomicBool::new(false),
            fingerprints: RevisionFingerprints::default(),
            known: Mutex::default(),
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
        Ok(PostgresConnection { client, driver: AbortOnDropHandle::new(driver) })
    }

    /// Opens a connection and checks the schema, unless an earlier check succeeded. `on_connected` runs in between.
    pub async fn connect_verified(&self, on_connected: impl FnOnce()) -> Result<PostgresConnection, PostgresError> {
        let connection = self.connect().await?;
        on_connected();
        if !self.verified.load(Ordering::Relaxed) {
            let (schema, status) = within(self.options.timeout, locate(&connection.client, &self.options)).await?;
            if let Some(problem) = status.problem() {
                return Err(PostgresError::schema(problem));
            }
            *self.schema.locked() = schema;
            self.verified.store(true, Ordering::Relaxed);
        }
        Ok(connection)
    }

    /// Returns the schema for the statements of a verified connection.
    pub fn quoted_schema(&self) -> String {
        quoted(&self.schema.locked())
    }

    /// Adds host and port to an outage that an open connection has reported.
    pub fn with_server(&self, error: PostgresError) -> PostgresError {
        if !matches!(error.error, StoreError::Unavailable(_)) {
            return error;
        }
        error.reworded(|reason| format!("{reason} (server {})", self.servers.current()))
    }

    /// Makes the next connection check the schema again.
    pub fn distrust_schema(&self) {
        self.verified.store(false, Ordering::Relaxed);
    }

    /// Returns the SQL that begins a transaction, and fails it while a dump is being restored. `mode` is its isolation
    /// level, and may contain further statements.
    pub fn prelude(&self, mode: &str) -> String {
        format!("{}; {}", self.reading_prelude(mode), *EXCLUDE_RESTORE)
    }

    /// As `prelude`, for a transaction that locks the revision, which delays a restore too. So a lock on the usage
    /// delays no change of the configuration.
    pub(super) fn revision_prelude(&self, mode: &str) -> String {
        format!("{}; {}", self.reading_prelude(mode), *DETECT_RESTORE)
    }

    /// As `prelude`, without the check for a restore. All settings end with the transaction. `tidegate.writer` tells
    /// the triggers that this is not an edit in SQL.
    pub(super) fn reading_prelude(&self, mode: &str) -> String {
        format!(
            "BEGIN {mode}; SET LOCAL search_path TO {}; SET LOCAL lock_timeout = 1500; \
             SET LOCAL idle_in_transaction_session_timeout = 15000; SET LOCAL tidegate.writer = 'on'",
            self.quoted_schema()
        )
    }
}

impl PostgresConnection {
    /// Closes the connection in an orderly way, so that the server logs no error. No transaction may be open.
    pub fn close(self) {
        let Self { client, driver } = self;
        drop(client);
        tokio::spawn(tokio::time::timeout(CLOSE_LIMIT, driver));
    }
}
