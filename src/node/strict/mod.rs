//! Connects the strict limits of this node (`tidegate_limits::escrow`) with the configuration, the members of the cluster
//! and the board of problems.

mod config;
mod context;
mod deposits;
mod handoff;
mod peers;
mod problems;
mod rebalance;
mod reclaim;
mod stop;
mod turn;
mod weights;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::driver::escrow_handle::EscrowHandle;
use tidegate_cluster::driver::strict::StrictConfig;
use tidegate_limits::counter::Counters;
use tidegate_limits::escrow::Escrow;
use tidegate_proto::call::topics::STRICT_BEQUEST;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::node::counts::LastingCounts;
use crate::node::strict::context::StrictContext;
use crate::node::strict::deposits::{Claimant, FirstSearch};
use crate::node::strict::handoff::HandoffReceiver;
use crate::node::strict::reclaim::NodeReclaimer;
use crate::settings::Settings;

/// Longest time for which the proxy of a starting node waits for the permits that the database may have.
const CLAIM_WAIT: Duration = Duration::from_secs(8);
/// Longest time for which the proxy of a starting node waits for the weights of a peer or a database that answers.
const VERIFICATION_WAIT: Duration = Duration::from_secs(3);

/// The tasks for strict limits.
#[derive(Clone)]
pub(crate) struct StrictLimits {
    context: Arc<StrictContext>,
    receiver: Arc<HandoffReceiver>,
    first_search: FirstSearch,
    reclaimer: Option<Arc<NodeReclaimer>>,
    /// Whether the disk was last used with another database.
    has_moved: bool,
}

/// The permits of this node in the running cluster layer, and the channel by which they get their configuration.
pub(crate) struct NodeEscrow {
    pub handle: EscrowHandle,
    pub config: watch::Sender<StrictConfig>,
}

impl StrictLimits {
    pub fn start(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        counters: &Arc<Counters>,
        cluster: &Arc<dyn Cluster>,
        live: &Arc<LiveSnapshot>,
        escrow: NodeEscrow,
        supervisor: &Supervisor,
    ) -> Self {
        let context = Arc::new(StrictContext {
            has_mesh: cluster.view().has_mesh(),
            has_seeds: !settings.cluster.seeds.is_empty(),
            ledger: ledger.clone(),
            counters: counters.clone(),
            cluster: cluster.clone(),
            escrow: escrow.handle,
            is_needed: watch::Sender::new(false),
            write_error: Mutex::default(),
            may_join: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            transit: Semaphore::new(1),
            silent_since_s: Mutex::default(),
        });
        if context.has_database() {
            context.escrow.change(|escrow, _| escrow.use_database());
        } else if context.stored_weights().automatic.is_none() {
            // The configuration is on the same disk as the permits, and shows no earlier use of strict limits.
            context.escrow.change(|escrow, _| escrow.confirm_first_disk());
            context.may_join.store(true, Ordering::Relaxed);
        }
        let state = (context.clone(), escrow.config, live.clone());
        supervisor
            .spawn("strict config", state, |(context, sender, live)| Box::pin(config::follow(context, sender, live)));
        supervisor.spawn("strict weights", context.clone(), |context| Box::pin(weights::maintain(context)));
        let first_search = FirstSearch::default();
        let state = (context.clone(), settings.node.prefix.clone(), first_search.clone());
        supervisor.spawn("strict problems", state, |(context, prefix, first_search)| {
            Box::pin(problems::report(context, prefix, first_search))
        });
        supervisor.spawn("strict rebalance", context.clone(), |context| Box::pin(rebalance::give(context)));
        let claimant = Claimant::new(context.clone(), first_search.clone());
        supervisor.spawn("strict deposits", claimant, |claimant| Box::pin(claimant.run()));
        let receiver = Arc::new(HandoffReceiver::new(context.clone()));
        Self { context, receiver, first_search, reclaimer: None, has_moved: false }
    }

    /// Lets the Admin API reclaim permits, and this node if it `has_moved` to another database.
    pub(super) fn with_reclaim(mut self, counts: &LastingCounts, live: &LiveSnapshot, has_moved: bool) -> Self {
        self.has_moved = has_moved;
        let reclaimer = NodeReclaimer { context: self.context.clone(), counts: counts.clone() };
        let reclaimer = self.reclaimer.insert(Arc::new(reclaimer));
        let _ = live.reclaimer.set(Arc::<NodeReclaimer>::downgrade(reclaimer));
        self
    }

    /// Waits until the node has looked for permits in the database, unless it and its peers have all. To be called when
    /// the counts have arrived, and before the proxy opens.
    pub async fn wait(self) {
        let context = &self.context;
        context.apply_weights();
        self.first_search.may_begin.cancel();
        // A database that has not answered this process keeps the proxy closed no longer.
        let has_answered = context.has_database() && context.ledger.store().round_trip().is_some();
        if has_answered && context.stored_weights().in_force.is_some() {
            peers::exchange(context);
            let whole = context.until(CLAIM_WAIT, |escrow, now| escrow.has_all_shares(now).then_some(()));
            self.first_search.has_ended.run_until_cancelled(whole).await;
            self.reclaim_after_move().await;
        }
        self.first_search.is_waited_out.cancel();

        // Strict limits refuse all requests until the node has these weights.
        if has_answered || !context.peers().is_empty() {
            context.until(VERIFICATION_WAIT, |escrow, _| (!escrow.needs_verification()).then_some(())).await;
        }
    }

    /// Replaces `wait` in a successor, whose disk has all permits of the node.
    pub fn resume(&self) {
        self.context.apply_weights();
        self.context.escrow.change(Escrow::expect_peers);
        self.first_search.may_begin.cancel();
        self.first_search.is_waited_out.cancel();
    }

    /// The only node of a cluster has left its permits in its previous database. Its own disk has all counts.
    async fn reclaim_after_move(&self) {
        let context = &self.context;
        let is_alone = context.cluster.attendance().view.nodes.len() == 1;
        let is_short = !context.escrow.read(|escrow, now| escrow.has_all_shares(now));
        if let Some(reclaimer) =
            self.reclaimer.as_ref().filter(|_| self.has_moved && context.has_mesh && is_alone && is_short)
            && let Err(error) = reclaimer.run().await
        {
            tracing::warn!("{error}");
        }
    }

    pub fn add_handlers(&self, handlers: &mut Handlers) {
        handlers.on(STRICT_BEQUEST, &self.receiver, HandoffReceiver::take);
        handlers.on_read(peers::SHARES, &self.context, |context, ()| {
            context.escrow.read(|escrow, now| escrow.held_shares(now))
        });
        handlers.on_read(turn::TURN, &self.context, |context, number| turn::answer(context, number));
        handlers.on(reclaim::HOLDINGS, &self.context, reclaim::holdings);
    }

    /// To be called when the node gets a stop signal, so that peers which stop too prefer other heirs.
    pub fn announce_stop(&self) {
        self.context.escrow.change(|escrow, _| escrow.announce_signal());
        peers::exchange(&self.context);
    }

    /// Passes the permits on to a peer, the database or the next process. If no peer answers, tries again until
    /// `no_time_left` is cancelled. To be called when the proxy is closed, and before the node leaves the cluster.
    /// `peers_configured` completes when the peers have the configuration, which they need to take permits.
    pub async fn stop(&self, peers_configured: impl Future<Output = ()>, no_time_left: &CancellationToken) {
        stop::pass_on(&self.context, &self.receiver, peers_configured, no_time_left).await;
    }

    /// Like `stop`, for a successor on the same disk.
    pub async fn leave_on_disk(&self) {
        stop::leave_on_disk(&self.context, &self.receiver).await;
    }
}
