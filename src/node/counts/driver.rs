//! The task that polls a persister, and performs its calls.
//!
//! A persister writes its files itself, so it runs on threads that may block. Each persister has a driver of its own,
//! so that a long merge of counts delays no usage. Whoever waits for a persister needs a time limit, because a disk can
//! hang.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use futures_util::future::join;
use tidegate_base::lock::Lock;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_limits::checkpoint::persister::{DatabaseReach, PersisterPeer};
use tidegate_limits::database_poll::DatabasePoll;
use tidegate_limits::escrow::Now;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::node::counts::context::{ConfiguredLimits, PersisterContext};
use crate::node::counts::plans::SnapshotPlans;

/// Time after which the start, the stop and the removal of a node continue without a persister whose disk hangs.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// Least time for the last calls to the peers and the database. A node on another continent needs some 20 round trips.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(12);

/// A state machine that keeps the totals of processes on the disk, at the peers and in the database.
pub(super) trait Persister: Send + Sized + 'static {
    /// A call to a peer or to the database.
    type Call: Send + 'static;
    type Outcome: Send + 'static;
    /// The requests that other tasks can queue without waiting for the persister.
    type Requests: Default + Send + 'static;

    /// The name of the task.
    const NAME: &'static str;
    /// The name of the totals in log messages.
    const TOTALS: &'static str;
    /// The code of the problem while `waits_for_database` holds.
    const DATABASE_PROBLEM: &'static str;

    /// Applies the present members and limits, which may be unchanged, and the requests since the last update.
    fn update(&mut self, surroundings: Surroundings, requests: Self::Requests, now: Now);

    /// Applies the present plans, which may be unchanged.
    fn apply_plans(&mut self, _plans: SnapshotPlans, _now: Now) {}

    /// Applies the node's latest poll of the database, which may be unchanged. Does not block.
    fn apply_poll(&mut self, poll: DatabasePoll, now: Now);

    /// Applies the outcomes of calls, and does everything that is due.
    fn advance(&mut self, outcomes: Vec<Self::Outcome>, reach: DatabaseReach, now: Now) -> NextCalls<Self::Call>;

    /// Whether `advance` may use the disk even without an outcome or an update before it.
    fn may_block(&self, _now: Now) -> bool {
        true
    }

    fn perform(driver: Arc<PersisterDriver<Self>>, call: Self::Call) -> impl Future<Output = Self::Outcome> + Send;

    /// Whether totals wait for a database that fails.
    fn waits_for_database(&self) -> bool;

    /// Reports the problems that only this persister has.
    fn report(&self, _problems: &ProblemBoard) {}

    /// Saves the totals after the last request, and plans the last calls.
    fn begin_handover(&mut self, now: Now);

    /// Whether the last calls have succeeded or failed.
    fn is_handover_done(&self) -> bool;
}

#[derive(Clone, Default)]
pub(super) struct Surroundings {
    pub peers: Vec<PersisterPeer>,
    pub limits: ConfiguredLimits,
    /// `DatabaseAccess::is_standby`.
    pub is_standby: bool,
    /// Whether earlier processes of the node may still pass on counts and usage.
    pub has_draining: bool,
}

pub(super) struct NextCalls<Call> {
    /// The calls to begin now.
    pub calls: Vec<Call>,
    /// Monotonic time in ms at which the persister has to be polled at the latest.
    pub wake_ms: u64,
}

/// Owns a persister. Its task polls it; other tasks reach it through `change` and `request`.
pub(super) struct PersisterDriver<K: Persister> {
    pub context: Arc<PersisterContext>,
    persister: Arc<tokio::sync::Mutex<LazyPersister<K>>>,
    /// As of the persister's last update.
    surroundings: Mutex<Surroundings>,
    requests: Mutex<K::Requests>,
    /// Why the last call to the database has failed.
    database_error: Mutex<String>,
    is_stopping: AtomicBool,
    /// Wakes the task, so that it polls the persister.
    changed: Notify,
    /// Announces each poll.
    polls: watch::Sender<()>,
}

type LazyPersister<K> = LazyLock<K, Box<dyn FnOnce() -> K + Send>>;

impl<K: Persister> PersisterDriver<K> {
    /// `load` runs on a thread that may block.
    pub(super) fn new(load: Box<dyn FnOnce() -> K + Send>, context: Arc<PersisterContext>) -> Arc<Self> {
        Arc::new(Self {
            context,
            persister: Arc::new(tokio::sync::Mutex::new(LazyLock::new(load))),
            surroundings: Mutex::default(),
            requests: Mutex::default(),
            database_error: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            changed: Notify::new(),
            polls: watch::Sender::default(),
        })
    }

    pub(super) fn start(self: &Arc<Self>, supervisor: &Supervisor) {
        supervisor.spawn(K::NAME, self.clone(), |driver| Box::pin(driver.run()));
    }

    /// Updates the persister, runs `work` on it, and wakes the task. `None` if `work` panics, or if the runtime stops.
    pub(super) async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut K, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let driver = self.clone();
        let notifying = move |persister: &mut K, now: Now| {
            // Not after the result, because the caller may stop waiting for it.
            driver.changed.notify_one();
            work(persister, now)
        };
        self.enter(notifying).await.ok()
    }

    /// Queues a request for the next update, and wakes the task.
    pub(super) fn request(&self, add: impl FnOnce(&mut K::Requests)) {
        add(&mut self.requests.locked());
        self.changed.notify_one();
    }

    /// Waits until a condition holds, which is checked after each poll.
    pub(super) async fn wait_for(&self, condition: impl Fn(&K) -> bool) {
        let mut polls = self.polls.subscribe();
        while !self.read(&condition).await && polls.changed().await.is_ok() {}
    }

    pub(super) async fn next_poll(&self) {
        let _ = self.polls.subscribe().changed().await;
    }

    /// `look` must not block.
    pub(super) async fn read<T>(&self, look: impl FnOnce(&K) -> T) -> T {
        let persister = self.persister.lock().await;
        look(&persister)
    }

    /// Hands the totals over after the last request. The connections to the peers must still be open. Calls that
    /// are slow and do not fail may continue until `no_time_left` is cancelled.
    pub(super) async fn stop(self: &Arc<Self>, no_time_left: &CancellationToken) {
        self.is_stopping.store(true, Ordering::Relaxed);
        if timeout(DISK_TIMEOUT, self.change(K::begin_handover)).await.is_err() {
            tracing::warn!("cannot save {} before the stop: the disk does not respond", K::TOTALS);
            return;
        }

        let has_failed = async {
            self.wait_for(K::is_handover_done).await;
            self.read(K::waits_for_database).await
        };
        let error = tokio::select! {
            has_failed = has_failed => match has_failed {
                false => return,
                true => self.database_error.locked().clone(),
            },
            _ = join(sleep(HANDOVER_TIMEOUT), no_time_left.cancelled()) => "timeout".to_owned(),
        };
        tracing::warn!(error, "cannot store {} in the database: keep this node's disk, or a peer running", K::TOTALS);
    }

    /// Waits for the work in progress, and blocks all later work, because the files now belong to another persister.
    pub(super) async fn freeze(&self) {
        std::mem::forget(self.persister.lock().await);
    }

    pub(super) fn on_database_error(&self, error: &dyn std::fmt::Display) {
        tracing::debug!(%error, "cannot exchange {} with the database", K::TOTALS);
        *self.database_error.locked() = error.to_string();
    }

    async fn run(self: &Arc<Self>) {
        let mut members = self.context.cluster.member_changes();
        let mut publications = self.context.live.publications();
        let mut running = JoinSet::new();
        let mut outcomes = Vec::new();
        let mut has_news = true;

        loop {
            let next = match self.poll(std::mem::take(&mut outcomes), has_news).await {
                Ok(next) => next,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => return,
            };
            for call in next.calls {
                running.spawn(K::perform(self.clone(), call));
            }
            self.polls.send_replace(());

            let pause = sleep(Duration::from_millis(next.wake_ms.saturating_sub(self.context.now().mono_ms)));
            tokio::pin!(pause);
            has_news = false;
            while !has_news {
                has_news = tokio::select! {
                    Some(first) = running.join_next() => {
                        outcomes.extend(first);
                        outcomes.extend(std::iter::from_fn(|| running.try_join_next()).flatten());
                        true
                    }
                    () = members.next() => self.context.peers() != self.surroundings.locked().peers,
                    Ok(()) = publications.changed() => self.context.limits() != self.surroundings.locked().limits,
                    () = self.changed.notified() => true,
                    () = &mut pause => break,
                };
            }
        }
    }

    async fn poll(
        self: &Arc<Self>,
        outcomes: Vec<K::Outcome>,
        has_news: bool,
    ) -> Result<NextCalls<K::Call>, JoinError> {
        let driver = self.clone();
        let advance = move |persister: &mut K, now: Now| {
            // A new poll of the database needs no wake-up: the persister reads it here, at its next regular run.
            let poll = *driver.context.ledger.polls().borrow();
            persister.apply_poll(poll, now);
            let next = persister.advance(outcomes, driver.context.database_reach(), now);
            driver.report(persister);
            next
        };

        // An idle node wakes no other thread.
        if !has_news {
            let mut persister = self.persister.lock().await;
            let now = self.context.now();
            if !persister.may_block(now) {
                return Ok(advance(&mut persister, now));
            }
        }
        self.enter(advance).await
    }

    /// Updates the persister and runs `work`, on a thread that may block.
    async fn enter<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut K, Now) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let mut guard = self.persister.clone().lock_owned().await;
        let driver = self.clone();
        let blocking = move || {
            let persister: &mut K = &mut guard;
            driver.update(persister);
            work(persister, driver.context.now())
        };
        spawn_blocking(blocking).await
    }

    fn update(&self, persister: &mut K) {
        let is_standby = self.context.access.as_ref().is_some_and(|access| access.is_standby());
        let has_draining = !self.context.predecessors_ended.is_cancelled();
        let surroundings =
            Surroundings { peers: self.context.peers(), limits: self.context.limits(), is_standby, has_draining };
        *self.surroundings.locked() = surroundings.clone();

        let requests = std::mem::take(&mut *self.requests.locked());
        persister.update(surroundings, requests, self.context.now());
        if let Some(plans) = self.context.plans() {
            persister.apply_plans(plans, self.context.now());
        }
    }

    fn report(&self, persister: &K) {
        let sentence = || {
            let totals = K::TOTALS;
            let error = self.database_error.locked();
            format!(
                "cannot store {totals} in the database: {error}: keep the nodes or their disks until it works again"
            )
        };
        let problems = self.context.ledger.problems();
        let code = K::DATABASE_PROBLEM;
        // The last attempt forgets the earlier failures, which would look like the end of the problem.
        if !self.is_stopping.load(Ordering::Relaxed) {
            problems.update(code, persister.waits_for_database().then(sentence));
        }
        persister.report(problems);
    }
}
