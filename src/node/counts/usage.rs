//! Connects the usage persister (`tidegate_limits::usage`) with its driver, its calls and the Admin API.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::problem_codes::{USAGE_DAMAGED, USAGE_DATABASE};
use tidegate_base::problems::ProblemBoard;
use tidegate_cluster::core::calls::Handlers;
use tidegate_limits::checkpoint::persister::DatabaseReach;
use tidegate_limits::database_poll::DatabasePoll;
use tidegate_limits::escrow::Now;
use tidegate_limits::usage::message::{UsageAnswer, UsageQuestion};
use tidegate_limits::usage::persister::{UsageCall, UsageErrand, UsagePersister, UsageRefresh};
use tidegate_limits::usage::report::{Awaited, UsageArchive, UsagePeriod};
use tidegate_limits::usage::statements::StatementSheet;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::METERING;
use tokio::time::timeout;
use uuid::Uuid;

use crate::node::counts::driver::{DISK_TIMEOUT, NextCalls, Persister, PersisterDriver, Surroundings};
use crate::node::counts::plans::SnapshotPlans;

/// Time for which a report waits for the other copies if the database is near. It then names those that it lacks.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of round trips to the database that are added to `REFRESH_TIMEOUT`. A node far from the database connects for
/// each query, which takes about ten round trips, and may have to finish another query first.
const REFRESH_ROUND_TRIPS: u32 = 20;
/// Further time for which a report waits while the latest usage is arriving, which takes a busy node longer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum time for which a report waits for the persister, which reads all its files after a start.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type UsageDriver = PersisterDriver<UsagePersister>;

pub(super) fn add_handlers(driver: &Arc<UsageDriver>, handlers: &mut Handlers) {
    handlers.on(METERING, driver, |driver, request| async move {
        let (peer, question) = UsageQuestion::from_bytes(&request).ok_or(CallError::Unknown)?;
        let answer = driver.change(move |persister, now| persister.answer(&peer, question, now).to_bytes()).await;
        answer.ok_or(CallError::Lost)
    });
}

impl Persister for UsagePersister {
    type Call = UsageCall;
    type Outcome = (UsageErrand, Result<UsageAnswer, CallError>);
    /// The nodes that an operator has removed.
    type Requests = BTreeSet<String>;

    const NAME: &'static str = "usage";
    const TOTALS: &'static str = "usage";
    const DATABASE_PROBLEM: &'static str = USAGE_DATABASE;

    fn update(&mut self, surroundings: Surroundings, removed: BTreeSet<String>, now: Now) {
        self.set_peers(surroundings.peers);
        self.set_standby(surroundings.is_standby);
        self.set_draining(surroundings.has_draining);
        if surroundings.limits.is_metered {
            self.start_metering();
        }
        for node_id in removed {
            self.remove_node(&node_id, now);
        }
    }

    fn apply_plans(&mut self, plans: SnapshotPlans, now: Now) {
        self.set_plans(Arc::new(plans), now);
    }

    fn apply_poll(&mut self, poll: DatabasePoll, now: Now) {
        self.on_database_poll(poll, now);
    }

    fn advance(&mut self, outcomes: Vec<Self::Outcome>, reach: DatabaseReach, now: Now) -> NextCalls<UsageCall> {
        for (errand, answer) in outcomes {
            self.on_answer(errand, answer, now);
        }
        let calls = self.poll(reach.is_near, now);
        NextCalls { calls, wake_ms: self.wake_ms(now) }
    }

    async fn perform(driver: Arc<UsageDriver>, UsageCall { errand, question }: UsageCall) -> Self::Outcome {
        let answer = ask(&driver, &errand, question).await;
        (errand, answer)
    }

    fn waits_for_database(&self) -> bool {
        self.is_blocked()
    }

    fn report(&self, problems: &ProblemBoard) {
        problems.update(USAGE_DAMAGED, self.damage_problem());
    }

    fn begin_handover(&mut self, now: Now) {
        self.stop(now);
    }

    fn is_handover_done(&self) -> bool {
        self.is_finished()
    }
}

impl UsageArchive for UsageDriver {
    fn period(self: Arc<Self>, period: Range<u64>) -> Awaited<Option<UsagePeriod>> {
        let refreshed = async move {
            let refresh = self.change(move |persister, now| persister.refresh_exactly(period, now)).await?;
            wait_for_copies(&self, &refresh).await;
            self.change(move |persister, now| persister.period(&refresh, now)).await
        };
        Box::pin(async move { timeout(REPORT_TIMEOUT, refreshed).await.ok()? })
    }

    fn statements(self: Arc<Self>, times: RangeInclusive<u64>) -> Awaited<Option<StatementSheet>> {
        let first_s = *times.start();
        let refreshed = async move {
            let refresh = self.change(move |persister, now| persister.refresh_statements(first_s, now)).await?;
            wait_for_copies(&self, &refresh).await;
            self.change(move |persister, now| persister.statements(&refresh, times, now)).await
        };
        Box::pin(async move { timeout(REPORT_TIMEOUT, refreshed).await.ok()? })
    }

    fn erase(self: Arc<Self>, customers: Vec<Uuid>) -> Awaited<bool> {
        Box::pin(async move {
            let saved = self.change(move |persister, now| persister.erase(&customers, now));
            timeout(REPORT_TIMEOUT, saved).await == Ok(Some(true))
        })
    }

    fn erased(self: Arc<Self>) -> Awaited<Vec<Uuid>> {
        Box::pin(async move {
            let found = timeout(DISK_TIMEOUT, self.read(UsagePersister::erased)).await;
            found.unwrap_or_default()
        })
    }

    fn has_node(self: Arc<Self>, node_id: String) -> Awaited<bool> {
        Box::pin(async move {
            let found = self.change(move |persister, _| persister.has_node(&node_id));
            timeout(DISK_TIMEOUT, found).await == Ok(Some(true))
        })
    }

    fn remove_node(self: Arc<Self>, node_id: String) -> Awaited<()> {
        Box::pin(async move {
            self.request(|removed| _ = removed.insert(node_id));
            // The update before any change saves the removal.
            let _ = timeout(DISK_TIMEOUT, self.change(|_, _| ())).await;
        })
    }
}

async fn wait_for_copies(driver: &UsageDriver, refresh: &UsageRefresh) {
    let refreshed = driver.wait_for(|persister| persister.is_refreshed(refresh));
    if timeout(refresh_timeout(driver), refreshed).await.is_err() {
        let _ = timeout(FETCH_TIMEOUT, driver.wait_for(|persister| !persister.is_fetching(refresh))).await;
    }
}

fn refresh_timeout(driver: &UsageDriver) -> Duration {
    let ledger = &driver.context.ledger;
    let round_trip = ledger.store().round_trip().filter(|_| ledger.reachable()).unwrap_or_default();
    (REFRESH_TIMEOUT + REFRESH_ROUND_TRIPS * round_trip).min(3 * REFRESH_TIMEOUT)
}

async fn ask(driver: &UsageDriver, errand: &UsageErrand, question: UsageQuestion) -> Result<UsageAnswer, CallError> {
    if let Some(peer) = &errand.peer {
        let bytes = driver.context.cluster.call(METERING, peer, &question.into_bytes(&errand.sender)).await?;
        return UsageAnswer::from_bytes(&bytes).ok_or(CallError::Lost);
    }

    let table = driver.context.ledger.store().usage_table().ok_or(CallError::Unknown)?;
    table.ask(&question).await.map_err(|error| {
        driver.on_database_error(&error);
        CallError::Lost
    })
}
