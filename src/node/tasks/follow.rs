//! Follows the store: applies changes that other nodes committed, and notices outages.
//!
//! The store is polled. A node that polls frequently also reads at once when PostgreSQL announces a change (NOTIFY);
//! announcements may be lost, so they cannot replace polling. During an outage the node serves its last configuration.
//! The beginning and the end of an outage are logged once, and so is each change of its cause.

use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder;
use tidegate_base::clock::unix_ms;
use tidegate_base::supervisor::{Supervisor, retry_pauses};
use tidegate_store::StoreError;
use tidegate_store::ledger::Ledger;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

use crate::node::database_access::DatabaseAccess;
use crate::node::kong_tables;
use crate::node::poll_schedule::PollSchedule;
use crate::settings::Settings;

/// Minimum and maximum pause before the next attempt while the store does not respond; the pause doubles after each
/// attempt.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Time after which the store is polled to confirm changes that peers forwarded, however long the polling interval is.
/// Changes that the store does not contain are then dropped. A node that has to connect for this adds a random time of
/// up to the same length, so that the database does not get the connections of all nodes at once.
const CONFIRM_DELAY: Duration = Duration::from_secs(5);

/// The reason why the store cannot be read. Within an outage, each change of the cause is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutageCause {
    Unavailable,
    /// The database responds, but its schema does not fit this program.
    Schema,
}

/// Keeps a node's ledger up to date with its store.
pub struct StoreFollower {
    pub ledger: Arc<Ledger>,
    /// When the schedule changes, the store is polled at once.
    schedule: watch::Receiver<PollSchedule>,
    /// Receives the result of the first successful contact: `Ok` when the catalog is up to date, or the reason why the
    /// node must not start.
    pub first_result: Option<oneshot::Sender<Result<(), String>>>,
}

impl StoreFollower {
    /// Starts to follow the database, every `poll` if the role of the node needs that. Returns `first_result`.
    pub(in crate::node) fn start(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        access: Arc<DatabaseAccess>,
        poll: Duration,
        supervisor: &Supervisor,
    ) -> oneshot::Receiver<Result<(), String>> {
        let (schedule, schedules) = watch::channel(PollSchedule::alone(poll));
        let has_seeds = settings.cluster.listen.is_some() && !settings.cluster.seeds.is_empty();
        let state = (access, has_seeds, poll, schedule);
        supervisor.spawn("database role", state, |(access, has_seeds, poll, schedule)| {
            Box::pin(access.run(*has_seeds, *poll, schedule))
        });
        kong_tables::start(ledger, poll, supervisor);

        let (sender, receiver) = oneshot::channel();
        let follower = Self { ledger: ledger.clone(), schedule: schedules, first_result: Some(sender) };
        supervisor.spawn("database", follower, |follower| Box::pin(follower.run()));
        receiver
    }

    pub async fn run(&mut self) {
        let mut result = self.ledger.catch_up().await.map(drop);
        loop {
            if let Err(error) = result {
                self.wait_for_store(&error).await;
            }
            self.report_first(Ok(()));
            result = self.follow().await;
        }
    }

    /// Follows a store that has just responded, until it fails.
    async fn follow(&mut self) -> Result<(), StoreError> {
        // The tasks that keep other data in the database depend on the polls of the nodes that keep connections.
        let mut is_poll_due = self.ledger.store().keeps_connections();
        let mut schedule = *self.schedule.borrow_and_update();
        loop {
            if is_poll_due && self.ledger.store().keeps_connections() {
                self.ledger.poll().await?;
            } else if is_poll_due {
                self.ledger.catch_up().await?;
            }
            is_poll_due = true;

            let pause = schedule.pause(unix_ms());
            let begun = Instant::now();
            while begun.elapsed() < pause {
                tokio::select! {
                    () = sleep(pause.saturating_sub(begun.elapsed())) => break,
                    Ok(()) = self.schedule.changed() => break,
                    () = confirmation_due(&self.ledger) => {}
                    () = self.ledger.announced(), if schedule.interval <= PAUSE_MAX => {}
                }
                self.ledger.catch_up().await?;
            }
            schedule = *self.schedule.borrow_and_update();
        }
    }

    /// Reports an outage, and reads the store until that succeeds.
    async fn wait_for_store(&mut self, error: &StoreError) {
        self.report_failure(error);
        let mut cause = OutageCause::of(error);
        let interval = self.schedule.borrow().interval;
        let mut pauses = retry_pauses(interval.min(PAUSE_MIN), PAUSE_MAX).build();
        loop {
            sleep(pauses.next().unwrap_or(PAUSE_MAX)).await;
            let Err(error) = self.ledger.catch_up().await else { break };
            if OutageCause::of(&error) != cause {
                cause = OutageCause::of(&error);
                self.report_failure(&error);
            }
        }
        tracing::info!("the database responds again");
    }

    /// Logs a failure. An incompatible schema prevents the start. Found later, it is only logged, and the node
    /// continues to serve.
    fn report_failure(&mut self, error: &StoreError) {
        match error {
            StoreError::Schema(why) if self.first_result.is_some() => self.report_first(Err(why.clone())),
            StoreError::Schema(why) => {
                tracing::error!("incompatible database schema: {why}; serving the last known configuration")
            }
            StoreError::Unavailable(why) | StoreError::Unknown(why) | StoreError::Broken(why) => {
                tracing::error!("the database is away: {why}; serving the last known configuration");
            }
            StoreError::ReadOnly => tracing::error!("cannot read changes from the database: {error}"),
        }
    }

    /// Sends the result of the first contact with the store. Does nothing after the first call.
    fn report_first(&mut self, answer: Result<(), String>) {
        if let Some(first) = self.first_result.take() {
            let _ = first.send(answer);
        }
    }
}

/// Waits until the ledger contains a change that was not read from the store, and then for `CONFIRM_DELAY`.
async fn confirmation_due(ledger: &Ledger) {
    let mut revisions = ledger.revisions();
    while !ledger.has_unconfirmed() {
        if revisions.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
    let spread = if ledger.store().keeps_connections() { 0 } else { uuid::Uuid::new_v4().as_bytes()[0] };
    sleep(CONFIRM_DELAY + CONFIRM_DELAY / 256 * u32::from(spread)).await;
}

impl OutageCause {
    fn of(error: &StoreError) -> Self {
        match error {
            StoreError::Schema(_) => Self::Schema,
            StoreError::Unavailable(_) | StoreError::Unknown(_) | StoreError::Broken(_) | StoreError::ReadOnly => {
                Self::Unavailable
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Mutex;

    use futures_util::future::BoxFuture;
    use tidegate_proto::Revision;
    use tidegate_store::{Store, StoreContents, StoreUpdates, Transaction};

    use super::*;

    const POLL: Duration = Duration::from_millis(1);

    /// A store that returns the scripted results of `since` one after the other, and then reports no changes.
    struct Script(Mutex<VecDeque<Result<StoreUpdates, StoreError>>>);

    impl Store for Script {
        fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
            Box::pin(async { Ok(StoreContents::default()) })
        }

        fn begin(&self, _: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
            Box::pin(async { Err(StoreError::ReadOnly) })
        }

        fn since(&self, seen: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
            let next = self.0.lock().unwrap().pop_front();
            Box::pin(async move { next.unwrap_or(Ok(StoreUpdates::Changes { changes: Vec::new(), revision: seen })) })
        }

        fn name(&self) -> &'static str {
            "postgres"
        }
    }

    /// Starts to follow a store with scripted results. Returns the ledger and the result of the first contact.
    fn follow(script: Vec<Result<StoreUpdates, StoreError>>) -> (Arc<Ledger>, oneshot::Receiver<Result<(), String>>) {
        let ledger = Arc::new(Ledger::new(Arc::new(Script(Mutex::new(script.into()))), StoreContents::default()));
        let (sender, receiver) = oneshot::channel();
        let schedule = watch::channel(PollSchedule::alone(POLL)).1;
        let mut follow = StoreFollower { ledger: ledger.clone(), schedule, first_result: Some(sender) };
        tokio::spawn(async move { follow.run().await });
        (ledger, receiver)
    }

    fn everything(number: u64) -> Result<StoreUpdates, StoreError> {
        Ok(StoreUpdates::Full(StoreContents { revision: Revision::new(1, number), ..StoreContents::default() }))
    }

    fn unavailable() -> Result<StoreUpdates, StoreError> {
        Err(StoreError::Unavailable("connection refused".to_owned()))
    }

    #[tokio::test]
    async fn unavailable_database_is_polled_until_it_responds() {
        let (ledger, first_result) = follow(vec![unavailable(), unavailable(), everything(7)]);
        assert_eq!(first_result.await, Ok(Ok(())));
        assert_eq!(*ledger.revisions().borrow(), Revision::new(1, 7));
    }

    #[tokio::test]
    async fn incompatible_schema_prevents_the_start() {
        let (_, first_result) = follow(vec![Err(StoreError::Schema("run `tidegate migrations up`".to_owned()))]);
        assert_eq!(first_result.await, Ok(Err("run `tidegate migrations up`".to_owned())));
    }

    #[tokio::test]
    async fn a_database_that_returns_with_an_incompatible_schema_prevents_the_start() {
        let schema = || Err(StoreError::Schema("run `tidegate migrations up`".to_owned()));
        let (_, first_result) = follow(vec![unavailable(), unavailable(), schema(), everything(1)]);
        assert_eq!(first_result.await, Ok(Err("run `tidegate migrations up`".to_owned())));
    }

    #[tokio::test]
    async fn changes_of_other_nodes_are_applied() {
        let (ledger, first_result) = follow(vec![everything(1), everything(2)]);
        assert_eq!(first_result.await, Ok(Ok(())));
        let mut revisions = ledger.revisions();
        revisions.wait_for(|revision| revision.number == 2).await.unwrap();
    }
}
