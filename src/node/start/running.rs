//! An assembled node: it opens the proxy when all conditions hold, and stops its parts in order.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture, OptionFuture, join, join3};
use tidegate_admin::Admin;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::version::split_build;
use tidegate_base::write_watch;
use tidegate_cluster::core::calls::CallTable;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::listen::held_sockets;
use tidegate_core::traffic::Traffic;
use tidegate_limits::counter::Counters;
use tidegate_lua::node::LuaNode;
use tidegate_proto::Revision;
use tidegate_proxy::Proxy;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::node::acme::task::AcmeTask;
use crate::node::catch_up::StartGate;
use crate::node::counts::LastingCounts;
use crate::node::handover::late_counts::LateState;
use crate::node::handover::late_receiver::LateReceiver;
use crate::node::hanging_database::{self, DatabaseBypass};
use crate::node::limits::in_flight::InFlightExchange;
use crate::node::listener_resources::{ListenerResources, console_places, listed};
use crate::node::maps::SharedMaps;
use crate::node::members::LastingMembers;
use crate::node::process::build_id;
use crate::node::process::signals::Signals;
use crate::node::reload::targets::ReloadTargets;
use crate::node::rollouts::runner::RolloutRunner;
use crate::node::strict::StrictLimits;
use crate::node::tasks::full_node;
use crate::node::tasks::publisher::Publisher;
use crate::node::telemetry::Telemetry;
use crate::node::{cluster, limits, parting, stores};
use crate::settings::Settings;
use crate::settings::database::Database;

/// Maximum time for the requests of the Admin API to complete during a drain. The proxy has `drain_timeout`.
pub(super) const ADMIN_DRAIN_MAX: Duration = Duration::from_secs(5);
/// Time limit for each of the last steps: leaving the cluster, ending background tasks and writing logs.
pub(super) const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The same limit for a step that may wait for the disk, while that hangs.
const HANGING_DISK_TIMEOUT: Duration = Duration::from_millis(500);

/// All parts of a running node.
pub(super) struct Node {
    pub settings: Settings,
    pub listener_resources: ListenerResources,
    pub node_id: String,
    pub ledger: Arc<Ledger>,
    pub live: Arc<LiveSnapshot>,
    pub probe_sharing: Arc<ProbeSharing>,
    pub counters: Arc<Counters>,
    pub strict: StrictLimits,
    pub counts: LastingCounts,
    /// `None` without a mesh.
    pub members: Option<Arc<LastingMembers>>,
    pub in_flight: InFlightExchange,
    pub late: LateState,
    pub maps: SharedMaps,
    pub rollouts: Arc<RolloutRunner>,
    pub acme: Arc<AcmeTask>,
    pub traffic: Arc<Traffic>,
    pub admin: Admin,
    /// `None` until the first snapshot is published.
    pub proxy: Option<Proxy>,
    /// Set with `proxy`, for `/status/ready`.
    pub is_proxy_open: Arc<AtomicBool>,
    /// Builds snapshots. `None` once it runs as a task, which begins when the first configuration is loaded.
    pub publisher: Option<Publisher>,
    /// Revision of the current snapshot.
    pub published: watch::Receiver<Option<Revision>>,
    /// Revision of the ledger.
    pub revisions: watch::Receiver<Revision>,
    /// Result of the first contact with the database, or the end of waiting for the cluster's configuration. `None` if
    /// it was received, or if the node started with a configuration.
    pub first_configuration: Option<oneshot::Receiver<Result<(), String>>>,
    /// Whether this is a new node that waits for the cluster's configuration. It may have received only a part so far.
    pub is_joining: bool,
    /// Whether the ledger has a configuration, which is published once `gate` is open.
    pub is_loaded: bool,
    /// Whether the node continues its predecessor, and has published its first snapshot.
    pub opens_at_once: bool,
    pub gate: StartGate,
    /// Name of the store for the log.
    pub store_description: String,
    pub cluster: Arc<dyn Cluster>,
    /// Cancelled when the node begins to stop. It then reports that it drains.
    pub draining: CancellationToken,
    /// Stopped after the drain.
    pub supervisor: Supervisor,
    /// The tasks that running requests need, also after a hand-over.
    pub plugin_tasks: Supervisor,
    pub lua: Arc<LuaNode>,
    pub calls: CallTable,
}

impl Node {
    /// Publishes the first snapshot, and starts the task that publishes later ones. The first build runs on this thread
    /// with normal priority, because the proxy is still closed and has no requests to protect.
    pub(super) fn start_publisher(&mut self) {
        self.is_loaded = true;
        if let Some(mut publisher) = self.publisher.take_if(|_| self.gate.is_open()) {
            publisher.publish_first();
            self.supervisor.spawn("publisher", publisher, |publisher| Box::pin(publisher.run()));
        }
    }

    /// Handles events until the proxy is open.
    pub(super) async fn open(&mut self) -> Result<(), String> {
        if self.opens_at_once {
            self.strict.resume();
            let opened = self.open_proxy();
            // Only now, because these tasks would take the processors while clients wait.
            self.counts.start(&self.supervisor);
            return opened;
        }
        DatabaseBypass::new(&self.ledger, &self.cluster).during(self.open_when_current()).await
    }

    async fn open_when_current(&mut self) -> Result<(), String> {
        let mut counts_arrived = Fuse::terminated();
        loop {
            tokio::select! {
                answer = first_configuration_result(&mut self.first_configuration) => {
                    answer?;
                    self.is_joining = false;
                    self.start_publisher();
                }
                () = self.gate.opened(), if self.is_loaded && !self.gate.is_open() => self.start_publisher(),
                _ = self.revisions.changed(), if self.publisher.is_some() && !self.is_joining => self.start_publisher(),
                _ = self.published.changed(), if counts_arrived.is_terminated() => {
                    let wait = cluster::count_wait(&self.settings.cluster, &self.live, self.gate.waited_in_vain);
                    let counts = self.counts.clone().wait(wait);
                    let in_flight = self.in_flight.clone();
                    let strict = self.strict.clone();
                    counts_arrived = counts.then(|()| in_flight.wait()).then(|()| strict.wait()).boxed().fuse();
                }
                () = &mut counts_arrived => return self.open_proxy(),
            }
        }
    }

    /// Waits for the error of a first contact with the database that ends after `open`.
    pub(super) async fn late_failure(&mut self) -> String {
        loop {
            if let Err(error) = first_configuration_result(&mut self.first_configuration).await {
                return error;
            }
        }
    }

    fn open_proxy(&mut self) -> Result<(), String> {
        LateReceiver::start(&self.late, &self.supervisor);
        let resets = limits::credits::take_over_resets(self.ledger.clone(), &self.counters, &self.cluster.view());
        self.supervisor
            .spawn_once("resets", self.supervisor.stopping().run_until_cancelled_owned(resets).map(drop).boxed());
        self.acme.prepare();
        let options = self.listener_resources.proxy_options(&self.settings)?;
        full_node::start(&options, &self.traffic, self.ledger.problems(), &self.supervisor);
        let live = self.live.clone();
        let counters = self.counters.clone();
        let traffic = self.traffic.clone();
        self.proxy = Some(
            Proxy::start_with(
                options,
                self.listener_resources.proxy_extras(&self.settings)?,
                live,
                counters,
                traffic,
                self.probe_sharing.clone(),
            )
            .map_err(|error| error.to_string())?,
        );
        self.is_proxy_open.store(true, Ordering::Release);
        self.supervisor.spawn("acme", self.acme.clone(), |acme| Box::pin(acme.run()));
        let revision = self.published.borrow().unwrap_or_default();
        tracing::info!(
            node = self.node_id,
            region = self.settings.node.region,
            database = self.store_description,
            %revision,
            build = split_build(build_id::version_with_build()).1,
            proxy = listed(&self.settings.proxy.listen),
            stream = self.settings.streams.as_ref().map(|streams| listed(&streams.listen)),
            admin = listed(&self.settings.admin.listen),
            console = console_places(&self.settings),
            status = listed(&self.settings.admin.status_listen),
            "tidegate {} serves",
            tidegate_base::version::VERSION
        );

        if matches!(self.settings.database, Database::Off(_)) {
            let review = stores::review_in_background(self.ledger.clone(), self.settings.node.enabled_plugins());
            self.supervisor
                .spawn_once("review", self.supervisor.stopping().run_until_cancelled_owned(review).map(drop).boxed());
        }
        Ok(())
    }

    pub(super) fn reload_targets(&self, telemetry: &Telemetry) -> ReloadTargets {
        ReloadTargets {
            telemetry: telemetry.clone(),
            listeners: self.listener_resources.clone(),
            loader: self.admin.file_loader.clone(),
            readiness: self.admin.readiness.clone(),
            cluster: self.cluster.clone(),
            ledger: self.ledger.clone(),
            is_proxy_open: self.is_proxy_open.clone(),
            draining: self.draining.clone(),
        }
    }

    /// Reports that the node is draining, keeps serving for `delay`, stops accepting connections and completes running
    /// requests. The proxy ports close last. A second stop signal skips the waiting.
    pub(super) async fn stop(self, signals: &mut Signals, delay: Duration) {
        let limit = self.settings.node.drain.timeout;
        self.strict.announce_stop();
        self.draining.cancel();
        held_sockets::close_all();
        tracing::info!(delay_s = delay.as_secs(), limit_s = limit.as_secs(), "draining");
        let admin = self.admin;
        let proxy = self.proxy;
        let wind_down = async {
            tokio::time::sleep(delay).await;
            admin.drain(ADMIN_DRAIN_MAX.min(limit)).await;
            if let Some(proxy) = proxy {
                let predecessors_ended = self.late.predecessors_ended.cancelled();
                let _ = join(proxy.drain(limit), tokio::time::timeout(limit, predecessors_ended)).await;
            }
        };
        // Whoever stops the node allows for the whole drain, so the last calls may use the time that requests have left.
        let deadline = Instant::now() + delay + limit;
        let no_time_left = CancellationToken::new();
        tokio::select! {
            () = wind_down => {}
            () = signals.next_stop() => {
                tracing::warn!("second stop signal: stopping without waiting for running requests");
                no_time_left.cancel();
            }
        }
        let bypass = DatabaseBypass::new(&self.ledger, &self.cluster);
        let rollouts = async {
            tokio::select! {
                () = self.rollouts.hand_over() => {}
                () = hanging_database::until_unreachable(&self.ledger) => {}
            }
        };
        let handed_over = tokio::time::timeout(CLEANUP_TIMEOUT, join(self.maps.hand_over(), rollouts));
        let peers_configured = parting::pass_on_configuration(&*self.cluster, &self.ledger, &no_time_left).shared();
        let permits = self.strict.stop(peers_configured.clone(), &no_time_left);
        let passed_on = join3(permits, self.counts.save_last(&no_time_left), handed_over);
        tokio::select! {
            () = bypass.during(passed_on).then(|_| peers_configured) => {}
            never = cancel_at(deadline, signals, &no_time_left) => match never {},
        }
        // The last decision of `bypass` still applies, although leaving ends the connections to the peers.
        let stored = OptionFuture::from(self.members.as_ref().map(|members| members.store_departure(disk_timeout())));
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, join(self.cluster.leave(), stored)).await;
        let _ = tokio::time::timeout(disk_timeout(), self.counts.save_received()).await;
        self.supervisor.stop();
        self.plugin_tasks.stop();
        let _ = tokio::time::timeout(disk_timeout(), join(self.supervisor.wait(), self.plugin_tasks.wait())).await;
        tracing::info!("stopped");
    }
}

/// Cancels `no_time_left` at `deadline`, or at an earlier stop signal. Never completes.
async fn cancel_at(deadline: Instant, signals: &mut Signals, no_time_left: &CancellationToken) -> Infallible {
    if tokio::time::timeout_at(deadline, signals.next_stop()).await.is_ok() {
        tracing::warn!("second stop signal: shortening the wait for the peers and the database");
    }
    no_time_left.cancel();
    std::future::pending().await
}

/// Returns the time limit for one of the last steps that may wait for the disk. With the full limit for each of them, a
/// node with a hanging disk would be killed before it ends.
pub(super) fn disk_timeout() -> Duration {
    if write_watch::is_hanging() { HANGING_DISK_TIMEOUT } else { CLEANUP_TIMEOUT }
}

/// Waits for the result in `Node::first_configuration`. The future never completes if that is `None`.
async fn first_configuration_result(waiting: &mut Option<oneshot::Receiver<Result<(), String>>>) -> Result<(), String> {
    let Some(answer) = waiting else { return std::future::pending().await };
    let answer = answer.await;
    *waiting = None;
    answer.unwrap_or(Ok(()))
}
