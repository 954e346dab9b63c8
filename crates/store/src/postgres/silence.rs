//! Finds out that the database hangs long before `pg_timeout` does.
//!
//! The database is *silent* while operations wait for it, and none of them completes a step. It *hangs* when it has been
//! silent for a second longer than a new connection takes.

use std::sync::Mutex;
use std::time::Duration;

use tidegate_base::lock::Lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::postgres::error::PostgresError;

/// Time that the server may take for a step, besides the round trips.
const STEP_MAX: Duration = Duration::from_secs(1);
/// Number of round trips of the longest step, which is a new connection with TLS and SCRAM.
const STEP_ROUND_TRIPS: u32 = 8;
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Measures the silence of the database, for all pools of one store.
#[derive(Default)]
pub struct SilenceWatch {
    state: Mutex<Silence>,
    /// As given to `Store::skip_if_hanging`.
    pub skips: watch::Sender<Option<Duration>>,
}

#[derive(Default)]
struct Silence {
    /// Number of operations that wait for the database.
    waiting: usize,
    /// `None` while the database is not silent.
    since: Option<Instant>,
    /// Time that the latest new connection took.
    connecting_time: Duration,
}

/// Counts as one of `Silence::waiting` until it is dropped.
struct WaitingOperation<'a> {
    watch: &'a SilenceWatch,
    /// Whether the operation has ended because the database hangs. The silence then lasts until the next answer.
    is_unanswered: bool,
}

impl SilenceWatch {
    /// Runs an operation, or fails if the database hangs and may be skipped. `round_trip` is the measured one.
    pub async fn run<T>(
        &self,
        operation: impl Future<Output = Result<T, PostgresError>>,
        round_trip: Option<Duration>,
    ) -> Result<T, PostgresError> {
        let mut waiting = WaitingOperation::begin(self);
        let begun = Instant::now();
        // The operation comes first, so that it begins to connect. Only an answer ends the silence.
        let result = tokio::select! {
            biased;
            result = operation => result,
            () = self.until_skipped(round_trip) => {
                waiting.is_unanswered = true;
                return Err(PostgresError::unavailable("the database hangs, so the node relies on its peers"));
            }
        };

        // An early error is an answer too, such as a refused connection. A late one is a timeout.
        waiting.is_unanswered = result.is_err() && begun.elapsed() >= STEP_MAX;
        if !waiting.is_unanswered {
            self.on_answer();
        }
        result
    }

    /// Records that an operation has completed a step.
    pub fn on_answer(&self) {
        let mut state = self.state.locked();
        state.since = (state.waiting > 0).then(Instant::now);
    }

    /// Records a new connection. A database that is only slow to connect to, such as one that wakes up first, then no
    /// longer counts as hanging. Otherwise each try would end before its connection is open.
    pub fn on_connected(&self, connecting_time: Duration) {
        self.state.locked().connecting_time = connecting_time;
        self.on_answer();
    }

    /// Completes when a database at this distance hangs.
    pub async fn until_hanging(&self, round_trip: Duration) {
        while !self.is_hanging(round_trip) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn is_hanging(&self, round_trip: Duration) -> bool {
        let state = self.state.locked();
        let connecting_time = state.connecting_time.max(round_trip * STEP_ROUND_TRIPS);
        state.since.is_some_and(|since| since.elapsed() >= STEP_MAX + connecting_time)
    }

    async fn until_skipped(&self, measured: Option<Duration>) {
        let mut skips = self.skips.subscribe();
        loop {
            let assumed = skips.wait_for(Option::is_some).await.ok().and_then(|assumed| *assumed);
            if assumed.is_some_and(|assumed| self.is_hanging(measured.unwrap_or(assumed))) {
                return;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

impl<'a> WaitingOperation<'a> {
    fn begin(watch: &'a SilenceWatch) -> Self {
        let mut state = watch.state.locked();
        state.waiting += 1;
        state.since.get_or_insert_with(Instant::now);
        Self { watch, is_unanswered: false }
    }
}

impl Drop for WaitingOperation<'_> {
    fn drop(&mut self) {
        let mut state = self.watch.state.locked();
        state.waiting -= 1;
        if state.waiting == 0 && !self.is_unanswered {
            state.since = None;
        }
    }
}
