//! The life of a node's process: it starts the node, and then stops it or hands it over.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use rustix::process::Signal;
use tidegate_base::memory::processes;
use tidegate_base::supervisor::Supervisor;
use tidegate_store::declarative::DeclarativeStore;
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::node::handover::node_ownership::NodeOwnership;
use crate::node::handover::protocol::InheritedState;
use crate::node::handover::stand_in;
use crate::node::handover::successor::{Successor, Takeover};
use crate::node::process::pid_file;
use crate::node::process::signals::Signals;
use crate::node::reload::{ReloadLink, ReloadTasks};
use crate::node::start::groundwork::{Groundwork, ProcessParts};
use crate::node::start::release::ReleasedNode;
use crate::node::start::running::{CLEANUP_TIMEOUT, Node};
use crate::node::stores;
use crate::settings::Settings;
use crate::settings::database::Database;

/// `cluster_join_timeout` after a release. The disk is current then, and clients are waiting.
const REJOIN_MAX: Duration = Duration::from_secs(2);
/// Interval at which a draining process checks that the node still runs.
const NODE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the process does when it has no requests left.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Exit,
    StandIn,
}

pub(super) struct ProcessLife<'a> {
    pub settings: Settings,
    pub parts: &'a ProcessParts,
    pub ownership: NodeOwnership,
    pub signals: Signals,
    /// The requests of released nodes, and the token that ends the wait for them.
    pub drains: TaskTracker,
    pub abort: CancellationToken,
}

/// The reason of a failed hand-over, and who waits for it.
type Failure = (String, oneshot::Sender<Result<(), String>>);

impl ProcessLife<'_> {
    /// `start_watch` ends when the node is assembled.
    pub(super) async fn run(
        mut self,
        reload: ReloadTasks,
        start_watch: Supervisor,
        groundwork: Option<Groundwork>,
    ) -> Result<Ending, String> {
        // Now, because the prefix can be deleted at any later moment.
        let is_prefix_free = pid_file::watch_lock(&self.settings.node.prefix);
        if let Some(folder) = pid_file::open_folder(&self.settings.node.prefix) {
            processes::take_turns_by(folder);
        }
        let legacy = self.ownership.legacy;
        let mut node = self.assemble(self.ownership.is_on_trial().then_some(legacy), groundwork).await?;
        start_watch.stop();

        let tasks = Supervisor::new(node.ledger.problems().clone());
        let mut link = reload.start(node.reload_targets(&self.parts.telemetry), &self.ownership, &tasks);
        if let Some(stand_in) = legacy.stand_in {
            self.signals.has_echoes = true;
            tasks.spawn("stand-in", stand_in, |stand_in| Box::pin(stand_in::follow(*stand_in)));
        }

        let mut failure = None;
        loop {
            let mut takeover = match self.serve(&mut node, &mut link, failure.take()).await {
                Ok(Some(takeover)) => takeover,
                ended => {
                    drop(link);
                    return self.stop(node, ended.map(drop)).await;
                }
            };

            let ledger = node.ledger.clone();
            let is_drained = node.admin.readiness.is_drain_requested.load(Ordering::Relaxed);
            if let Err(reason) = self.hand_over(node, &mut takeover).await {
                node = self.resume(&ledger, is_drained).await.map_err(|error| {
                    format!("the new process has failed ({reason}), and this one cannot continue: {error}")
                })?;
                link.targets.send_replace(node.reload_targets(&self.parts.telemetry));
                failure = Some((reason, takeover.result));
            } else {
                let ending = self.retire(takeover.successor);
                let _ = takeover.result.send(Ok(()));
                // The channel closes when the command has its answer.
                let _ = timeout(CLEANUP_TIMEOUT, link.takeovers.recv()).await;
                self.await_drains(ending, is_prefix_free).await;
                return Ok(ending);
            }
        }
    }

    /// `released` is set if the node was running a moment ago. Without `groundwork`, the node starts from its files.
    async fn assemble(&self, released: Option<InheritedState>, groundwork: Option<Groundwork>) -> Result<Node, String> {
        let legacy = released.unwrap_or_default();
        let mut settings =
            if legacy.keeps_configuration { self.settings.without_declarative_file() } else { self.settings.clone() };
        if released.is_some() {
            settings.cluster.join_timeout = settings.cluster.join_timeout.min(REJOIN_MAX);
        }

        let groundwork = match groundwork {
            Some(groundwork) => groundwork,
            None => {
                let opened = stores::open(&settings, &settings.node.enabled_plugins()).await?;
                Groundwork::new(&settings, self.parts, opened)?
            }
        };
        let groundwork = Groundwork { is_handed_over: released.is_some(), ..groundwork };
        let node = Node::assemble(settings, self.parts, groundwork, self.settings.cluster.join_timeout).await?;
        node.late.others.set_stand_in(self.ownership.legacy.stand_in);
        if legacy.is_drained {
            node.reload_targets(&self.parts.telemetry).drain();
        }
        Ok(node)
    }

    /// Opens the proxy, and serves until a successor is prepared. Returns `None` if the node has to stop.
    async fn serve(
        &mut self,
        node: &mut Node,
        link: &mut ReloadLink,
        failure: Option<Failure>,
    ) -> Result<Option<Takeover>, String> {
        let serving = async {
            node.open().await?;
            self.ownership.confirm(&self.settings).await;
            if let Some((reason, result)) = failure {
                let _ = result.send(Err(reason));
            }
            tokio::select! {
                error = node.late_failure() => Err(error),
                Some(takeover) = link.takeovers.recv() => Ok(Some(takeover)),
            }
        };
        tokio::select! {
            served = serving => served,
            () = self.parts.leave.cancelled() => Ok(None),
            () = self.signals.next_stop() => Ok(None),
        }
    }

    async fn stop(mut self, node: Node, ended: Result<(), String>) -> Result<Ending, String> {
        if self.ownership.is_on_trial() {
            drop(node.release(true).await);
            return ended.and(Err("it was stopped before it served".to_owned()));
        }
        // A node that failed to start never received traffic, so load balancers need no time to remove it.
        let delay = if ended.is_ok() { self.settings.node.drain.delay } else { Duration::ZERO };
        let has_served = node.proxy.is_some();
        node.stop(&mut self.signals, delay).await;
        if !has_served {
            // After a failed hand-over, requests may still drain. The next start takes their counts.
            self.drains.close();
            let _ = timeout(self.settings.node.drain.timeout, self.drains.wait()).await;
        }
        ended.map(|()| Ending::Exit)
    }

    async fn hand_over(&mut self, node: Node, takeover: &mut Takeover) -> Result<(), String> {
        let Takeover { successor, sockets, legacy, is_reload, .. } = takeover;
        tracing::info!(process = successor.process.id, "handing the node over");
        if successor.is_child() {
            legacy.stand_in = self.ownership.legacy.stand_in.or(Some(std::process::id()));
            legacy.is_supervised = self.ownership.legacy.is_supervised;
        }

        let targets = node.reload_targets(&self.parts.telemetry);
        let ReleasedNode { draining, saved, paused_at, left_ms } = node.release(successor.answers_questions).await;
        legacy.left_ms = left_ms;
        // Only now, because the Admin API has accepted changes while the successor was preparing.
        if *is_reload {
            legacy.is_drained = targets.readiness.is_drain_requested.load(Ordering::Relaxed);
            legacy.keeps_configuration |= !targets.ledger.store().writable() && targets.loader.is_replaced();
        }
        self.drains.spawn(draining.drain(self.abort.clone()));
        let stopped = async {
            self.signals.next_stop().await;
            self.parts.leave.cancel();
            sleep(CLEANUP_TIMEOUT).await;
        };
        tokio::select! {
            taken = successor.take_node(*legacy, saved.and(self.ownership.share(sockets))) => {
                let pause_ms = paused_at.elapsed().as_millis();
                return taken.inspect(|()| tracing::info!(pause_ms, "the successor serves: draining"));
            }
            () = stopped => {}
        }
        successor.kill().await;
        Err("the node is stopping".to_owned())
    }

    /// Starts the node again after its successor has failed. `ledger` is that of the released node.
    async fn resume(&self, ledger: &Ledger, is_drained: bool) -> Result<Node, String> {
        if matches!(self.settings.database, Database::Off(_)) {
            // The successor may have saved its own declarative configuration.
            let contents = ledger.store().load().await.map_err(|error| error.to_string())?;
            let digest = ledger.store().source_digest();
            DeclarativeStore::open_with_digest(&self.settings.node.prefix, Some(contents.entities), digest);
        }
        let released = InheritedState { keeps_configuration: true, is_drained, ..InheritedState::default() };
        self.assemble(Some(released), None).await
    }

    fn retire(&mut self, successor: Successor) -> Ending {
        self.ownership.end();

        let stands_in = successor.is_child() && self.ownership.legacy.stand_in.is_none();
        if stands_in && let Err(error) = stand_in::begin(self.settings.node.prefix.clone()) {
            tracing::error!(%error, "cannot forward signals: stop the node with `tidegate stop`");
        }
        // A stop that came during the hand-over was meant for the node.
        if self.signals.next_stop().now_or_never().is_some() || self.parts.leave.is_cancelled() {
            successor.process.signal(Signal::TERM);
        }
        if stands_in { Ending::StandIn } else { Ending::Exit }
    }

    /// Waits for the running requests. They end early with the node, or at a second stop signal that is not forwarded.
    async fn await_drains(&mut self, ending: Ending, is_prefix_free: impl Fn() -> bool) {
        let node_ended = async {
            while !is_prefix_free() {
                sleep(NODE_CHECK_INTERVAL).await;
            }
        };
        let owners = count_later_owners(self.settings.node.prefix.clone());
        let second_stop = async {
            self.signals.next_stop().await;
            self.signals.next_stop().await;
        };
        self.drains.close();
        tokio::select! {
            () = self.drains.wait() => {}
            () = node_ended => {}
            () = owners => {}
            () = second_stop, if ending == Ending::Exit => {}
        }

        self.abort.cancel();
        let _ = timeout(2 * CLEANUP_TIMEOUT, self.drains.wait()).await;
        tracing::info!("the replaced process has drained");
    }
}

/// Follows the pid file while this process drains, so that the processes of further restarts count in its memory budget.
/// Never returns.
async fn count_later_owners(prefix: PathBuf) {
    loop {
        sleep(NODE_CHECK_INTERVAL).await;
        let prefix = prefix.clone();
        if let Ok(Some(owner)) = spawn_blocking(move || pid_file::recorded(&prefix)).await {
            processes::add(owner);
        }
    }
}
