//! Pools of one connection, and the round trip to the database.
//!
//! A database has far fewer connections to give than a large cluster has nodes. So only the nodes that are nearest to it
//! keep connections open. On all others a connection ends with the operation that needed it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_postgres::Row;
use uuid::Uuid;

use crate::StoreError;
use crate::postgres::connect::{PostgresConnection, PostgresConnector};
use crate::postgres::error::{PostgresError, within};
use crate::postgres::silence::SilenceWatch;

/// Maximum age of a connection. Fly.io's proxy closes connections 600 s after it begins to restart, so they are
/// replaced earlier.
const LIFETIME_MAX: Duration = Duration::from_secs(540);

/// A connection may be idle for `IDLE_MIN` and `IDLE_ROUND_TRIPS`: the more a new one costs, the longer it is kept.
const IDLE_MIN: Duration = Duration::from_secs(15);
const IDLE_ROUND_TRIPS: u32 = 1_000;

/// Maximum idle time of a connection. Firewalls and load balancers drop idle connections after 300 s or more.
const IDLE_MAX: Duration = Duration::from_secs(240);

/// Number of measurements of which the shortest counts as the round trip.
const SAMPLES_MAX: usize = 8;

/// Maximum of the random pause before a server that had no free connection is tried again.
const FULL_PAUSE_MAX_MS: u64 = 400;

/// What the pools of one store share.
pub struct Pooling {
    /// Whether idle connections stay open.
    pub keeps_connections: AtomicBool,
    pub silence: SilenceWatch,
    /// The latest measurements of the round trip.
    samples: std::sync::Mutex<VecDeque<Duration>>,
}

/// Lends one connection to one task at a time.
#[derive(Clone)]
pub struct SingleConnectionPool {
    connector: Arc<PostgresConnector>,
    pooling: Arc<Pooling>,
    slot: Arc<Mutex<Option<IdleConnection>>>,
    connecting: Arc<std::sync::Mutex<Stopwatch>>,
}

/// A borrowed connection. `release` returns it to its pool; otherwise it is closed.
pub struct LeasedConnection {
    pub connection: PostgresConnection,
    pub connector: Arc<PostgresConnector>,
    pooling: Arc<Pooling>,
    opened_at: Instant,
    slot: Slot,
}

struct IdleConnection {
    connection: PostgresConnection,
    opened_at: Instant,
    released_at: Instant,
}

#[derive(Default)]
struct Stopwatch {
    /// Sum of the intervals that have ended.
    total: Duration,
    running_since: Option<Instant>,
}

type Slot = OwnedMutexGuard<Option<IdleConnection>>;

impl Pooling {
    pub fn new() -> Self {
        Self {
            keeps_connections: AtomicBool::new(true),
            silence: SilenceWatch::default(),
            samples: std::sync::Mutex::default(),
        }
    }

    /// Returns the round trip to the database; `None` before its first answer.
    pub fn round_trip(&self) -> Option<Duration> {
        self.samples.locked().iter().min().copied()
    }

    fn measured(&self, round_trip: Duration) {
        let mut samples = self.samples.locked();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(round_trip);
    }

    fn is_usable(&self, idle: &IdleConnection) -> bool {
        let idle_max = IDLE_MAX.min(IDLE_MIN + self.round_trip().unwrap_or_default() * IDLE_ROUND_TRIPS);
        !idle.connection.client.is_closed()
            && idle.opened_at.elapsed() < LIFETIME_MAX
            && idle.released_at.elapsed() < idle_max
    }
}

impl SingleConnectionPool {
    pub fn new(connector: Arc<PostgresConnector>, pooling: Arc<Pooling>) -> Self {
        Self { connector, pooling, slot: Arc::default(), connecting: Arc::default() }
    }

    /// Returns the total time spent connecting, including an attempt in progress.
    pub fn time_connecting(&self) -> Duration {
        self.connecting.locked().elapsed()
    }

    /// Runs `work` on the pool's connection. Opens a new one if there is none. If `work` finds that the server has
    /// closed the connection, `work` runs once more, on a new one. If `work` fails or is dropped, the connection is
    /// closed.
    pub async fn run<T, F: Future<Output = Result<T, PostgresError>>>(
        &self,
        work: impl Fn(LeasedConnection) -> F,
    ) -> Result<T, PostgresError> {
        self.pooling.silence.run(Box::pin(self.run_unwatched(work)), self.pooling.round_trip()).await
    }

    async fn run_unwatched<T, F: Future<Output = Result<T, PostgresError>>>(
        &self,
        work: impl Fn(LeasedConnection) -> F,
    ) -> Result<T, PostgresError> {
        let mut slot = self.slot.clone().lock_owned().await;
        if let Some(idle) = slot.take().filter(|idle| self.pooling.is_usable(idle)) {
            match work(self.lease(idle.connection, idle.opened_at, slot)).await {
                Err(error) if error.connection_lost => slot = self.slot.clone().lock_owned().await,
                result => return result.map_err(|error| self.failed(error)),
            }
        }
        work(self.open(slot).await?).await.map_err(|error| self.failed(error))
    }

    /// Closes the connection if it is idle and should not be kept.
    pub fn close_unneeded(&self) {
        let keeps = self.pooling.keeps_connections.load(Ordering::Relaxed);
        if let Ok(mut slot) = self.slot.try_lock()
            && let Some(idle) = slot.take_if(|idle| !keeps || !self.pooling.is_usable(idle))
        {
            idle.connection.close();
        }
    }

    /// Opens a connection in a task of its own. If the caller stops waiting, the connection serves the next one, so
    /// that a slow database is reached in the end.
    async fn open(&self, slot: Slot) -> Result<LeasedConnection, PostgresError> {
        let pool = self.clone();
        let (sender, opened) = tokio::sync::oneshot::channel();
        tokio::spawn(async move {
            let began = Instant::now();
            pool.connecting.locked().running_since = Some(began);
            let connected = pool.connect().await;
            pool.connecting.locked().stop();
            if connected.is_ok() {
                pool.pooling.silence.on_connected(began.elapsed());
            }
            let leased = connected.map(|connection| pool.lease(connection, Instant::now(), slot));
            if let Err(Ok(unwanted)) = sender.send(leased) {
                unwanted.release();
            }
        });
        opened.await.unwrap_or_else(|_| Err(PostgresError::unavailable("the node stops")))
    }

    /// Connects. While the server has no free connection, tries again for `pg_timeout`: other nodes hold theirs briefly.
    async fn connect(&self) -> Result<PostgresConnection, PostgresError> {
        let deadline = Instant::now() + self.connector.options.timeout;
        loop {
            match self.connector.connect_verified(|| self.pooling.silence.on_answer()).await {
                Err(error) if error.is_server_full && Instant::now() < deadline => {
                    let pause_ms = Uuid::new_v4().as_u64_pair().1 % FULL_PAUSE_MAX_MS;
                    tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                }
                result => return result,
            }
        }
    }

    fn lease(&self, connection: PostgresConnection, opened_at: Instant, slot: Slot) -> LeasedConnection {
        let connector = self.connector.clone();
        let pooling = self.pooling.clone();
        LeasedConnection { connection, connector, pooling, opened_at, slot }
    }

    /// Names the server in an error. After an error about the schema, the next connection checks it again.
    fn failed(&self, error: PostgresError) -> PostgresError {
        if matches!(error.error, StoreError::Schema(_)) {
            self.connector.distrust_schema();
        }
        self.connector.with_server(error)
    }
}

impl Stopwatch {
    fn elapsed(&self) -> Duration {
        self.total + self.running_since.map(|since| since.elapsed()).unwrap_or_default()
    }

    fn stop(&mut self) {
        *self = Self { total: self.elapsed(), running_since: None };
    }
}

impl LeasedConnection {
    /// Returns the connection to its pool. No transaction may be open.
    pub fn release(self) {
        let Self { connection, pooling, opened_at, mut slot, .. } = self;
        if pooling.keeps_connections.load(Ordering::Relaxed) {
            *slot = Some(IdleConnection { connection, opened_at, released_at: Instant::now() });
        } else {
            connection.close();
        }
    }

    /// Ends a transaction that has written nothing, and returns the connection to its pool. The server has no work with
    /// that, so its duration is the round trip.
    pub async fn end_reading(self) -> Result<(), PostgresError> {
        let sent_at = Instant::now();
        within(self.timeout(), self.connection.client.batch_execute("ROLLBACK")).await?;
        self.pooling.measured(sent_at.elapsed());
        self.release();
        Ok(())
    }

    /// Runs one query outside of a transaction, and returns the connection to its pool. The server must have so little
    /// work with the query that its duration is the round trip.
    pub async fn query_briefly(self, query: &str) -> Result<Vec<Row>, PostgresError> {
        let sent_at = Instant::now();
        let rows = within(self.timeout(), self.connection.client.query_typed(query, &[])).await?;
        self.pooling.measured(sent_at.elapsed());
        self.release();
        Ok(rows)
    }

    pub fn timeout(&self) -> Duration {
        self.connector.options.timeout
    }

    pub fn round_trip(&self) -> Duration {
        self.pooling.round_trip().unwrap_or_default()
    }
}
