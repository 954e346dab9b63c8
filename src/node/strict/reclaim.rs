//! Takes the steps of `tidegate limits reclaim`; `tidegate_limits::escrow::reclaim` lists them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tidegate_base::lock::Lock;
use tidegate_cluster::core::member_record::{MemberFate, MemberRecord};
use tidegate_limits::checkpoint::Checkpoint;
use tidegate_limits::escrow::reclaim::{Holdings, HoldingsQuery, REPORT_MS, ReclaimError, Reclaimed, Reclaimer};
use tidegate_proto::call::{Call, CallError, topics};
use tokio::time::{Instant, sleep, timeout};

use crate::node::counts::LastingCounts;
use crate::node::strict::context::StrictContext;
use crate::node::strict::{peers, weights};

/// Time limit for weights that change, for example after a removal, and the interval at which they are checked.
const SETTLING: Duration = Duration::from_secs(25);
const SETTLING_INTERVAL: Duration = Duration::from_millis(250);
/// Time limit for each step that needs the disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const HOLDINGS: Call<HoldingsQuery, Option<Holdings>> = topics::strict_holdings();

pub(super) struct NodeReclaimer {
    pub context: Arc<StrictContext>,
    pub counts: LastingCounts,
}

impl Reclaimer for NodeReclaimer {
    fn reclaim(self: Arc<Self>) -> BoxFuture<'static, Result<Reclaimed, ReclaimError>> {
        async move {
            self.remove_strangers();
            self.run().await
        }
        .boxed()
    }
}

/// Answers `HOLDINGS`. The question may arrive before the weights.
pub(super) async fn holdings(context: Arc<StrictContext>, query: HoldingsQuery) -> Result<Option<Holdings>, CallError> {
    let applied = context.until(DISK_TIMEOUT, |escrow, _| escrow.has_applied(&query).then(|| escrow.holdings(&query)));
    Ok(applied.await.flatten())
}

impl NodeReclaimer {
    /// Removes the nodes that the weights list although they never were members: those of the database that this one is a
    /// copy of.
    fn remove_strangers(&self) {
        let context = &self.context;
        let Some(weights) = context.stored_weights().automatic.filter(|_| context.has_database()) else { return };
        let members = context.cluster.attendance().view.nodes;
        for node in weights.listed.nodes.keys().filter(|node| members.iter().all(|member| member.node_id != **node)) {
            if context.cluster.remove(node).is_ok() {
                tracing::info!(node, "removed a node of another cluster from the weights of strict limits");
            }
        }
    }

    pub(super) async fn run(&self) -> Result<Reclaimed, ReclaimError> {
        let context = &self.context;
        let deadline = Instant::now() + SETTLING;
        let query = loop {
            match self.begin().await {
                Err(ReclaimError::Changing) if Instant::now() < deadline => sleep(SETTLING_INTERVAL).await,
                begun => break begun?,
            }
        };
        let holdings = self.collect(&query).await.ok_or(ReclaimError::Interrupted)?;

        if query.nodes.len() > 1 {
            sleep(Duration::from_millis(REPORT_MS)).await;
        }
        // A peer that has been cut off meanwhile may not have reported its counts.
        peers::exchange(context);
        let roster = context.roster();
        let has_all = query.nodes.keys().all(|node| roster.members.contains_key(node));
        let counts = timeout(DISK_TIMEOUT, self.counts.checkpoint()).await.ok().flatten();
        let counts = counts.filter(|_| has_all).ok_or(ReclaimError::Interrupted)?;
        let mut reclaimed = context.escrow.change(|escrow, now| escrow.reclaim(&query, holdings, &counts, now))?;
        context.until(DISK_TIMEOUT, |escrow, _| escrow.is_durable().then_some(())).await;

        let silent_since_s = std::mem::take(&mut *context.silent_since_s.locked());
        let last_signs = last_signs_of_removed(context, &counts).into_iter().chain(silent_since_s);
        let reported = last_signs.map(|(node, since_s)| (node, since_s.saturating_sub(REPORT_MS / 1_000)));
        reclaimed.unknown_since_s.extend(reported);
        tracing::info!(unknown_since = ?reclaimed.unknown_since_s, "reclaimed the permits of strict limits");
        Ok(reclaimed)
    }

    /// Writes the weights of the reclaim, if all nodes answer: they would cancel the permits of one that was just
    /// killed.
    async fn begin(&self) -> Result<HoldingsQuery, ReclaimError> {
        let context = &self.context;
        let roster = peers::answering_roster(context).await;
        let stored = context.stored_weights();
        let is_automatic = stored.in_force.is_some() && !stored.is_manual();
        let before = stored.automatic.filter(|_| is_automatic).ok_or(ReclaimError::NoWeights)?;
        let (change, query) = context.escrow.change(|escrow, _| escrow.begin_reclaim(&roster, &before))?;

        if weights::write(context, |stored| (stored.automatic.as_ref() == Some(&before)).then(|| change.clone())).await
        {
            return Ok(query);
        }
        Err(context.write_error.locked().clone().map_or(ReclaimError::Changing, ReclaimError::Store))
    }

    /// Returns the holdings of all nodes; `None` if one is missing.
    async fn collect(&self, query: &HoldingsQuery) -> Option<Vec<Holdings>> {
        let me = self.context.cluster.view().me;
        let ask = |node: &String| match *node == me {
            true => holdings(self.context.clone(), query.clone()).boxed(),
            false => self.context.cluster.call(HOLDINGS, node, query),
        };
        let calls: Vec<_> = query.nodes.keys().map(ask).collect();
        join_all(calls).await.into_iter().map(|answer| answer.ok().flatten()).collect()
    }
}

/// Returns the Unix time in seconds at which each removed node was last known to run. `Escrow::reclaim` omits these
/// nodes, because a removal marks their processes in `counts` as ended, like those that stopped normally.
fn last_signs_of_removed(context: &StrictContext, counts: &Checkpoint) -> Vec<(String, u64)> {
    let removed = context.cluster.member_records().into_iter().filter(|record| record.fate == MemberFate::Removed);
    let last_sign = |record: MemberRecord| {
        let processes = counts.processes.iter().filter(|(_, process)| process.node_id == record.node_id);
        let seen_ms = processes.map(|(_, process)| process.seen_ms).max()?;
        Some((record.node_id, seen_ms / 1_000))
    };
    removed.filter_map(last_sign).collect()
}
