//! Leaves the permits of a node that stops without a peer in PostgreSQL, and claims those that others have left.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::backoff::Backoff;
use tidegate_limits::escrow::Parcel;
use tidegate_store::DepositTable;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::node::strict::config;
use crate::node::strict::context::StrictContext;

/// Time limit for each of the two statements of a deposit. They share a connection with the last counts.
const DEPOSIT_TIMEOUT: Duration = Duration::from_secs(8);
const DEPOSIT_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Interval at which a node checks whether a search is due.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pauses between the searches after a change of the nodes.
const SEARCH_PAUSES: Backoff = Backoff::from_ms(2_000, 30_000);
/// Number of such searches by one node if no share is missing. A deposit may have only a freed share or transferred
/// permits.
const SEARCHES_MIN: u32 = 3;
/// Time for which a new process may be unable to take a deposit, because it writes its first files.
const FIRST_WRITES: Duration = Duration::from_secs(2);

/// The state of the task that claims deposits.
pub(super) struct Claimant {
    context: Arc<StrictContext>,
    progress: FirstSearch,
    id: Uuid,
    /// The deposit whose claim has no answer. It may be this node's, and then the database no longer has the permits.
    unanswered: Option<(Uuid, Parcel)>,
}

/// The first search of a process.
#[derive(Clone, Default)]
pub(super) struct FirstSearch {
    /// Cancelled when the counts have arrived, and with them the key of the subject hash.
    pub may_begin: CancellationToken,
    pub has_ended: CancellationToken,
    /// Cancelled when the proxy no longer waits for the search.
    pub is_waited_out: CancellationToken,
}

/// Returns the table if it takes a deposit now.
pub(super) async fn open(context: &StrictContext) -> Option<&dyn DepositTable> {
    let table = context.ledger.store().deposit_table()?;
    timeout(DEPOSIT_TIMEOUT, table.prune()).await.ok()?.ok()?;
    Some(table)
}

/// Stores a parcel. The node must not keep a copy, because even a statement without an answer may have stored it.
pub(super) async fn leave(table: &dyn DepositTable, packed: &[u8]) {
    let id = Uuid::now_v7();
    let stored = async {
        while table.add(id, packed).await.is_err() {
            sleep(DEPOSIT_RETRY_PAUSE).await;
        }
    };
    match timeout(DEPOSIT_TIMEOUT, stored).await {
        Ok(()) => tracing::info!("left the permits of strict limits in the database"),
        Err(_) => tracing::error!(
            "the database has not confirmed the permits of strict limits: if they are missing, run 'tidegate limits reclaim'"
        ),
    }
}

impl Claimant {
    pub fn new(context: Arc<StrictContext>, progress: FirstSearch) -> Self {
        Self { context, progress, id: Uuid::new_v4(), unanswered: None }
    }

    /// Searches at the start, after each change of the nodes, and for as long as shares are missing.
    pub async fn run(&mut self) {
        let context = self.context.clone();
        let Some(table) = context.ledger.store().deposit_table() else { return };
        self.progress.may_begin.cancelled().await;

        let mut is_needed = context.is_needed.subscribe();
        let mut known = None;
        let mut searches = 0;
        let mut due = Instant::now();
        while is_needed.wait_for(|is_needed| *is_needed).await.is_ok() {
            let roster = context.roster();
            let is_first_node = roster.members.keys().next() == Some(&roster.me);
            let nodes = (roster.members, roster.promised);
            if known.replace(nodes.clone()).is_some_and(|known| known != nodes) {
                searches = 0;
                due = Instant::now() + SEARCH_PAUSES.pause(0);
            }

            let is_whole = self.unanswered.is_none() && context.escrow.read(|escrow, now| escrow.has_all_shares(now));
            if due <= Instant::now() && (!is_whole || is_first_node && searches < SEARCHES_MIN) {
                let is_complete = self.search(table).await.is_some();
                self.progress.has_ended.cancel();
                due = Instant::now() + SEARCH_PAUSES.pause(searches);
                searches += u32::from(is_complete);
            }
            sleep(INTERVAL).await;
        }
    }

    /// Claims all deposits that this node can take. `None` if the database fails.
    async fn search(&mut self, table: &dyn DepositTable) -> Option<()> {
        self.claim(table).await?;
        let mut after = Uuid::nil();
        while let Some((id, packed)) = table.next(after).await.ok()? {
            // A reclaim may have replaced the permits, or the database may have been restored.
            if after.is_nil() && !config::read_weights(&self.context).await {
                return None;
            }
            after = id;
            let Some(mut parcel) = Parcel::from_bytes(&packed) else { continue };
            let prepared = self.context.until(FIRST_WRITES, |escrow, now| {
                (escrow.drop_if_held(&mut parcel, now) && escrow.prepare_claim(&mut parcel)).then_some(())
            });
            if prepared.await.is_some() {
                self.unanswered = Some((id, parcel));
                self.claim(table).await?;
            }
        }
        Some(())
    }

    /// Claims the deposit in `unanswered`, if there is one.
    async fn claim(&mut self, table: &dyn DepositTable) -> Option<()> {
        let Some((id, parcel)) = &self.unanswered else { return Some(()) };
        let _permit = self.context.transit.acquire().await.ok()?;
        if table.claim(*id, self.id).await.ok()? && self.context.escrow.change(|escrow, _| escrow.accept(parcel)) {
            tracing::info!("claimed the permits of strict limits that a node has left in the database");
        }
        self.unanswered = None;
        Some(())
    }
}
