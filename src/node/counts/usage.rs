//! The task that polls the keeper of usage (`tidegate_limits::metering`), and makes its calls.

use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::metering::keeper::{UsageCall, UsageErrand, UsageKeeper, UsageOptions};
use tidegate_limits::metering::message::{UsageAnswer, UsageQuestion};
use tidegate_limits::metering::report::{Awaited, UsageArchive, UsagePeriod};
use tidegate_limits::rights::Now;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::METERING;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tidegate_store::usage::UsageFolder;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::node::counts::driver::KeeperClock;

/// Maximum time for which a report waits for the other copies. It then names those that it lacks.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// The keeper reads its files when it is first used, on a thread that may block.
type LazyKeeper = LazyLock<UsageKeeper, Box<dyn FnOnce() -> UsageKeeper + Send>>;

pub(super) struct UsageDriver {
    keeper: Arc<Mutex<LazyKeeper>>,
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    live: Arc<LiveSnapshot>,
    clock: KeeperClock,
    /// Has the keeper polled.
    changed: Notify,
    /// Announces each poll.
    polls: watch::Sender<()>,
    /// Why the last call to the database has failed.
    error: watch::Sender<String>,
}

impl UsageDriver {
    pub(super) fn new(
        options: UsageOptions,
        folder: UsageFolder,
        (ledger, cluster, live): (Arc<Ledger>, Arc<dyn Cluster>, Arc<LiveSnapshot>),
        clock: KeeperClock,
    ) -> Arc<Self> {
        let (counters, started) = (clock.counters.clone(), clock.now());
        let load: Box<dyn FnOnce() -> _ + Send> =
            Box::new(move || UsageKeeper::new(options, counters, Arc::new(folder), started));
        let (keeper, (changed, polls, error)) = (Arc::new(Mutex::new(LazyLock::new(load))), Default::default());
        let driver = Arc::new(Self { keeper, ledger, cluster, live, clock, changed, polls, error });
        let _ = driver.live.usage.set(Arc::<Self>::downgrade(&driver));
        driver
    }

    pub(super) fn add_handlers(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(METERING, self, |driver, request| async move {
            let (peer, question) = UsageQuestion::from_bytes(&request).ok_or(CallError::Unknown)?;
            driver
                .change(move |keeper, now| keeper.answer(&peer, question, now).to_bytes())
                .await
                .ok_or(CallError::Lost)
        });
    }

    pub(super) async fn run(self: &Arc<Self>) {
        let (mut running, mut members, mut publications) =
            (JoinSet::new(), self.cluster.member_changes(), self.live.publications());
        let mut answers = Vec::new();
        loop {
            let peers = self.cluster.view().keeper_peers();
            let (is_metered, is_near, results) =
                (self.is_metered(), self.ledger.store().keeps_connections(), std::mem::take(&mut answers));
            let step = move |keeper: &mut UsageKeeper, now: Now| {
                results.into_iter().for_each(|(errand, answer)| keeper.on_answer(errand, answer, now));
                if is_metered {
                    keeper.start_metering();
                }
                (keeper.poll(is_near, now), keeper.wake_ms(now), keeper.disk_problem(), keeper.is_blocked())
            };
            let (calls, wake_ms, disk_problem, is_blocked) =
                match self.enter(step).await.map_err(|it| it.try_into_panic()) {
                    Ok(stepped) => stepped,
                    Err(Ok(panic)) => std::panic::resume_unwind(panic),
                    Err(Err(_)) => return,
                };
            calls.into_iter().for_each(|call| drop(running.spawn(self.clone().perform(call))));
            self.report(disk_problem, is_blocked);
            let (pause, mut is_due) =
                (sleep(Duration::from_millis(wake_ms.saturating_sub(self.clock.now().mono_ms))), false);
            tokio::pin!(pause);
            while !is_due {
                is_due = tokio::select! {
                    Some(first) = running.join_next() => {
                        answers.extend([first].into_iter().chain(std::iter::from_fn(|| running.try_join_next())).flatten());
                        true
                    }
                    () = members.next() => peers != self.cluster.view().keeper_peers(),
                    Ok(()) = publications.changed(), if !is_metered => self.is_metered(),
                    () = self.changed.notified() => true,
                    () = &mut pause => true,
                };
            }
        }
    }

    /// Hands the usage over after the last request. The connections to the peers must still be open.
    pub(super) async fn stop(&self, limit: Duration) {
        self.change(UsageKeeper::stop).await;
        let is_late = timeout(limit, self.wait_for(UsageKeeper::is_finished)).await.is_err();
        if is_late || self.enter(|keeper, _| keeper.is_blocked()).await.unwrap_or(true) {
            tracing::warn!("the peers or the database lack some usage of this node: keep its disk");
        }
    }

    fn is_metered(&self) -> bool {
        self.live.load().is_some_and(|snapshot| snapshot.limits.is_metered)
    }

    /// Runs `work` with the present members, on a thread that may block.
    async fn enter<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut UsageKeeper, Now) -> T + Send + 'static,
    ) -> Result<T, tokio::task::JoinError> {
        let (mut keeper, clock) = (self.keeper.clone().lock_owned().await, self.clock.clone());
        let peers = self.cluster.view().keeper_peers();
        let step = move || {
            keeper.set_peers(peers);
            work(&mut keeper, clock.now())
        };
        spawn_blocking(step).await
    }

    /// Like `enter`, and has the keeper polled. `None` if `work` panics, or if the runtime stops.
    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut UsageKeeper, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let result = self.enter(work).await.ok();
        self.changed.notify_one();
        result
    }

    async fn wait_for(&self, condition: impl Fn(&UsageKeeper) -> bool) {
        let mut polls = self.polls.subscribe();
        while !condition(&**self.keeper.lock().await) && polls.changed().await.is_ok() {}
    }

    async fn perform(
        self: Arc<Self>,
        UsageCall { errand, question }: UsageCall,
    ) -> (UsageErrand, Result<UsageAnswer, CallError>) {
        let answer = match (&errand.peer, self.ledger.store().usage_table()) {
            (Some(peer), _) => {
                let answer = self.cluster.call(METERING, peer, &question.into_bytes(&errand.sender)).await;
                answer.and_then(|bytes| UsageAnswer::from_bytes(&bytes).ok_or(CallError::Lost))
            }
            (None, Some(table)) => table.ask(&question).await.map_err(|error| {
                tracing::debug!(%error, "cannot exchange usage with the database");
                self.error.send_replace(error.to_string());
                CallError::Lost
            }),
            (None, None) => Err(CallError::Unknown),
        };
        (errand, answer)
    }

    fn report(&self, disk_problem: Option<String>, is_blocked: bool) {
        let sentence = || {
            let error = self.error.borrow().clone();
            format!("cannot store usage in the database: {error}: keep the nodes or their disks until it works again")
        };
        self.ledger.problems().update("usage_disk", disk_problem);
        self.ledger.problems().update("usage_database", is_blocked.then(sentence));
        self.polls.send_replace(());
    }
}

impl UsageArchive for UsageDriver {
    fn period(self: Arc<Self>, period: Range<u64>) -> Awaited<Option<UsagePeriod>> {
        Box::pin(async move {
            let refresh = self.change(move |keeper, now| keeper.refresh(period, now)).await?;
            let _ = timeout(REFRESH_TIMEOUT, self.wait_for(|keeper| keeper.is_refreshed(&refresh))).await;
            self.enter(move |keeper, now| keeper.period(&refresh, now)).await.ok()
        })
    }

    fn has_node(self: Arc<Self>, node_id: String) -> Awaited<bool> {
        Box::pin(async move { self.enter(move |keeper, _| keeper.has_node(&node_id)).await.unwrap_or(false) })
    }

    fn remove_node(self: Arc<Self>, node_id: String) -> Awaited<()> {
        Box::pin(async move { self.change(move |keeper, now| keeper.remove_node(&node_id, now)).await.unwrap_or(()) })
    }
}
