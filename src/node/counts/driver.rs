//! The task that polls the keeper, and performs what it asks for.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::databases::ReadStatus;
use tidegate_limits::books::CountBook;
use tidegate_limits::counter::Counters;
use tidegate_limits::keeper::{BookQuestion, CountKeeper, DatabaseReach, KeeperInput, KeeperStatus, KeeperTask};
use tidegate_limits::rights::Now;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{BookQuery, BookReceipt};
use tidegate_proto::call::topics::{COUNT_BOOK, COUNT_PARTS};
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::node::counts::database::CountDatabase;

/// Owns the `CountKeeper`. `run` polls it; the start, the stop and the calls of peers reach it through `change`.
pub(super) struct KeeperDriver {
    keeper: Arc<tokio::sync::Mutex<CountKeeper>>,
    pub database: CountDatabase,
    live: Arc<LiveSnapshot>,
    pub clock: KeeperClock,
    pub status: watch::Sender<KeeperStatus>,
    /// Why the last task for the database has failed.
    pub error: Mutex<String>,
    is_merge_due: AtomicBool,
    changed: Notify,
}

#[derive(Clone)]
pub(super) struct KeeperClock {
    pub started: Instant,
    pub counters: Arc<Counters>,
}

impl KeeperClock {
    pub(super) fn now(&self) -> Now {
        let mono_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Now { mono_ms, cluster_ms: self.counters.cluster_ms(unix_ms()) }
    }
}

impl KeeperDriver {
    pub(super) fn new(
        keeper: CountKeeper,
        database: CountDatabase,
        live: Arc<LiveSnapshot>,
        clock: KeeperClock,
    ) -> Self {
        let (keeper, status) = (Arc::new(tokio::sync::Mutex::new(keeper)), watch::Sender::default());
        let (error, is_merge_due, changed) = Default::default();
        Self { keeper, database, live, clock, status, error, is_merge_due, changed }
    }

    /// Runs `work` on a thread that may block, and has the keeper polled. `None` if it panics, or if the runtime stops.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut CountKeeper, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let (mut keeper, clock) = (self.keeper.clone().lock_owned().await, self.clock.clone());
        let result = tokio::task::spawn_blocking(move || work(&mut keeper, clock.now())).await.ok();
        self.changed.notify_one();
        result
    }

    pub(super) async fn run(self: &Arc<Self>) {
        let CountDatabase { ledger, cluster, .. } = &self.database;
        let (mut running, mut members) = (JoinSet::new(), cluster.member_changes());
        let mut peers = cluster.view().keeper_peers();
        let mut publications = self.live.publications();
        let configured = || self.live.load().map(|snapshot| snapshot.limits.periods.clone()).unwrap_or_default();
        let mut periods = configured();
        let mut inputs = vec![KeeperInput::Peers(peers.clone()), KeeperInput::Policies(periods.clone())];
        loop {
            inputs.extend(self.is_merge_due.swap(false, SeqCst).then_some(KeeperInput::MergeDue));
            let is_unreachable = ledger.database().borrow().status == ReadStatus::Unreachable;
            let reach = DatabaseReach { is_unreachable, is_near: ledger.store().keeps_connections() };
            let (mut keeper, clock) = (self.keeper.clone().lock_owned().await, self.clock.clone());
            let (is_idle, events) = (inputs.is_empty() && keeper.is_idle(clock.now()), std::mem::take(&mut inputs));
            let step = move || {
                events.into_iter().for_each(|input| keeper.on(input, clock.now()));
                (keeper.poll(reach, clock.now()), keeper.status(), keeper.wake_ms(clock.now()))
            };
            let stepped = if is_idle { Ok(step()) } else { tokio::task::spawn_blocking(step).await };
            let (tasks, status, wake_ms) = match stepped.map_err(tokio::task::JoinError::try_into_panic) {
                Ok(stepped) => stepped,
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                Err(Err(_)) => return,
            };
            tasks.into_iter().for_each(|task| drop(running.spawn(self.clone().perform(task))));
            self.report(status);
            while inputs.is_empty() {
                tokio::select! {
                    Some(first) = running.join_next() => {
                        inputs.extend([first].into_iter().chain(std::iter::from_fn(|| running.try_join_next())).flatten());
                    }
                    () = members.next() => {
                        let before = std::mem::replace(&mut peers, cluster.view().keeper_peers());
                        inputs.extend((before != peers).then(|| KeeperInput::Peers(peers.clone())));
                    }
                    Ok(()) = publications.changed() => {
                        let before = std::mem::replace(&mut periods, configured());
                        inputs.extend((before != periods).then(|| KeeperInput::Policies(periods.clone())));
                    }
                    () = self.changed.notified() => break,
                    () = sleep_until(self.clock.started + Duration::from_millis(wake_ms)) => break,
                }
            }
        }
    }

    pub(super) async fn answer(self: Arc<Self>, question: BookQuestion) -> Result<Vec<u8>, CallError> {
        self.change(move |keeper, now| keeper.answer(&question, now)).await.ok_or(CallError::Lost)
    }

    /// Writes a book that a peer has sent.
    pub(super) async fn store_for_peer(self: Arc<Self>, book: Vec<u8>) -> Result<BookReceipt, CallError> {
        CountBook::decode(&mut &book[..]).map_err(|_| CallError::Unknown)?;
        let appended = self.database.table().map_err(|_| CallError::Lost)?.append(&book).await;
        self.is_merge_due.fetch_or(appended.map_err(|_| CallError::Lost)?, SeqCst);
        Ok(BookReceipt::Stored)
    }

    async fn perform(self: Arc<Self>, task: KeeperTask) -> KeeperInput {
        let result = match task {
            KeeperTask::Ask { node_id, incarnation, question } => {
                let (cluster, whole) = (&self.database.cluster, matches!(question, BookQuestion::Whole));
                let book = match question {
                    BookQuestion::Beyond(digests) => cluster.call(COUNT_PARTS, &node_id, &digests).await,
                    BookQuestion::Whole | BookQuestion::Own => {
                        cluster.call(COUNT_BOOK, &node_id, &BookQuery { whole }).await
                    }
                };
                return KeeperInput::Answer { node_id, incarnation, book };
            }
            KeeperTask::Probe => async { self.database.table()?.last_id().await }.await.map(KeeperInput::Probed),
            KeeperTask::Read { rules, replaces } => self.database.read(rules, replaces).await.map(KeeperInput::Read),
            KeeperTask::Store(book) => self.database.store(book).await.map(|is_merge_due| {
                self.is_merge_due.fetch_or(is_merge_due, SeqCst);
                KeeperInput::Stored
            }),
        };
        result.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot exchange counts with the database");
            *self.error.locked() = error.to_string();
            KeeperInput::Failed
        })
    }

    fn report(&self, status: KeeperStatus) {
        let sentence = || {
            let error = self.error.locked();
            format!(
                "cannot store the counts of rate limits in the database: {error}: keep the nodes or their disks until it works again"
            )
        };
        if self.status.send_if_modified(|known| std::mem::replace(known, status) != status) {
            self.database.ledger.problems().update("counts_database", status.is_blocked.then(sentence));
        }
    }
}
