//! Records in PostgreSQL which periods are final and whose names are erased, for the usage views.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::backoff::Backoff;
use tidegate_limits::usage::report::UsageArchive;
use tidegate_store::ledger::near_peers::NearPeers;
use tidegate_store::{StoreError, UsageTable};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::node::counts::usage::UsageDriver;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A period can wait a week for a node. So attempts after the longest pause follow a poll, and wake no database.
const RETRY: Backoff = Backoff::from_ms(1_000, 30_000);

/// The facts that one instance of the database has to store.
#[derive(Default, PartialEq)]
struct ViewFacts {
    instance: u64,
    /// The end of the last closed period, in Unix seconds.
    closed_s: Option<u64>,
    erased: Vec<Uuid>,
}

/// The last attempt to store these facts has failed.
struct Setback {
    earlier_failures: u32,
    at: Instant,
}

pub(super) async fn run(driver: &Arc<UsageDriver>) {
    let context = &driver.context;
    let Some(table) = context.ledger.store().usage_table() else { return };
    let mut polls = context.ledger.polls();
    let mut tried = ViewFacts::default();
    let mut setback: Option<Setback> = None;

    loop {
        sleep(CHECK_INTERVAL).await;
        driver.next_poll().await;
        let has_nearer_peer = || context.access.as_deref().is_some_and(|access| access.best().is_some());
        if !context.database_reach().is_near && has_nearer_peer() {
            continue;
        }

        let was_polled = polls.has_changed().unwrap_or(false);
        let instance = polls.borrow_and_update().instance;
        let facts =
            driver.read(|it| ViewFacts { instance, closed_s: it.last_closed_period(), erased: it.erased() }).await;
        if facts != tried {
            setback = None;
        } else if !setback.as_ref().is_some_and(|setback| setback.is_over(was_polled)) {
            continue;
        }

        let told = tell(driver, table, &facts).await.inspect_err(|error| driver.on_database_error(error));
        let earlier_failures = setback.map_or(0, |setback| setback.earlier_failures.saturating_add(1));
        setback = (!told.unwrap_or(false)).then(|| Setback { earlier_failures, at: Instant::now() });
        tried = facts;
    }
}

impl Setback {
    fn is_over(&self, was_polled: bool) -> bool {
        let pause = RETRY.pause(self.earlier_failures);
        self.at.elapsed() >= pause && (was_polled || pause < RETRY.longest)
    }
}

/// Returns whether the database has all facts now.
async fn tell(driver: &Arc<UsageDriver>, table: &dyn UsageTable, facts: &ViewFacts) -> Result<bool, StoreError> {
    while !facts.erased.is_empty() && !table.erase(&facts.erased).await? {}

    let Some(closed_s) = facts.closed_s else { return Ok(true) };
    match Arc::clone(driver).period(0..closed_s).await {
        Some(period) if period.standing.is_final => table.mark_final(closed_s, &period.versions()).await,
        Some(_) | None => Ok(false),
    }
}
