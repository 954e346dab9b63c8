//! Runs a node: assembles its parts, handles events until it has to stop, and drains.
//!
//! The configuration on the local disk is loaded first, and the database is contacted in the background. The proxy
//! ports open once the node has caught up (`catch_up`), that configuration is live and the counts of its limits have
//! arrived. They close last. The Admin API listens from the beginning.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture};
use tidegate_admin::endpoints::info::uuid_of_node;
use tidegate_admin::handles::node_queries::NodeQueries;
use tidegate_admin::{Admin, AdminHandles};
use tidegate_base::supervisor::Supervisor;
use tidegate_base::version::split_build;
use tidegate_cluster::core::calls::{CallTable, Handlers};
use tidegate_cluster::core::view::Cluster;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::listen::access_log::LogTarget;
use tidegate_core::listen::socket_budget::SOCKETS;
use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_core::traffic::Traffic;
use tidegate_limits::counter::{CounterOptions, Counters};
use tidegate_proto::Revision;
use tidegate_proxy::Proxy;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tidegate_store::ledger::near_peers::WRITE;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::node::acme::map::AcmeMap;
use crate::node::acme::store::AcmeStore;
use crate::node::acme::task::AcmeTask;
use crate::node::catch_up::StartGate;
use crate::node::counting_alone::CountingAlone;
use crate::node::counts::{LastingCounts, load_counts};
use crate::node::limits::credits::CreditMap;
use crate::node::limits::places::PlaceExchange;
use crate::node::listener_resources::{ListenerResources, console_places, listed};
use crate::node::maps::SharedMaps;
use crate::node::maps::driver::SharedMap;
use crate::node::outbound::NodeOutbound;
use crate::node::plugin_tools::LedgerEntityWriter;
use crate::node::process::identity::hostname;
use crate::node::process::process_limits::ConnectionShares;
use crate::node::process::signals::Signals;
use crate::node::process::{build_id, ownership, private_files};
use crate::node::reload::{ReloadTargets, ReloadTasks};
use crate::node::seed_watch::SeedWatch;
use crate::node::stores::{self, OpenedStore};
use crate::node::strict::StrictLimits;
use crate::node::tasks::failing_files;
use crate::node::tasks::follow::StoreFollower;
use crate::node::tasks::key_uses::KeyUseMap;
use crate::node::tasks::publisher::Publisher;
use crate::node::tasks::sessions::SessionMap;
use crate::node::tasks::{cache_purges, resumption, retire, session_tickets, snapshot_writer, sweep, undone_changes};
use crate::node::telemetry::{self, Telemetry};
use crate::node::{cluster, limits, lua, peer_plugins, plugin_tools, rollouts};
use crate::settings::Settings;
use crate::settings::database::Database;

/// Maximum time for the requests of the Admin API to complete during a drain. The proxy has `drain_timeout`.
const ADMIN_DRAIN_MAX: Duration = Duration::from_secs(5);
/// Time limit for each of the last steps: leaving the cluster, ending background tasks and writing logs.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until a signal arrives or `leave` is cancelled. The error is the reason why it could not start, as a
/// message for the user.
pub fn run(settings: Settings, leave: CancellationToken) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(settings.node.workers.clamp(1, 4))
        .thread_name("node")
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    std::fs::create_dir_all(&settings.node.prefix)
        .map_err(|error| format!("cannot create the prefix {}: {error}", settings.node.prefix.display()))?;
    let telemetry = telemetry::install(&settings.logs, runtime.handle().clone())?;
    if let Some(warning) = ownership::warning(&settings.node.prefix) {
        tracing::warn!("{warning}");
    }
    let logs = Vec::from_iter(settings.log_files().map(|(_, path)| path));
    if let Err(problem) = private_files::restrict_existing_files(&settings.node.prefix, &logs) {
        tracing::warn!("{problem}");
    }
    // The caller prints the error to stderr. Log it as well if the log goes elsewhere.
    let log_elsewhere = settings.logs.error != LogTarget::Stderr;
    let ended = runtime.block_on(run_node(settings, leave, &telemetry));
    if let (Err(error), true) = (&ended, log_elsewhere) {
        tracing::error!("{error}");
    }
    runtime.shutdown_timeout(CLEANUP_TIMEOUT);
    telemetry.flush(CLEANUP_TIMEOUT);
    ended
}

async fn run_node(settings: Settings, leave: CancellationToken, telemetry: &Telemetry) -> Result<(), String> {
    let mut signals = Signals::listen().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let start_watch = failing_files::log_during_start(&settings.node.prefix);
    let reload = ReloadTasks::prepare(&settings)?;
    SOCKETS.set_max(ConnectionShares::of_process().upstreams);
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    settings.log_warnings();
    let mut node = Node::assemble(settings, leave, telemetry).await?;
    start_watch.stop();
    failing_files::start(&node.settings.node.prefix, node.ledger.problems(), &node.supervisor);
    reload.start(node.reload_targets(telemetry), &node.supervisor);
    let ended = node.serve(&mut signals).await;
    // A node that failed to start never received traffic, so load balancers need no time to remove it.
    let delay = if ended.is_ok() { node.settings.node.drain.delay } else { Duration::ZERO };
    node.stop(&mut signals, delay).await;
    ended
}

/// All parts of a running node.
struct Node {
    settings: Settings,
    listener_resources: ListenerResources,
    node_id: String,
    ledger: Arc<Ledger>,
    live: Arc<LiveSnapshot>,
    probe_sharing: Arc<ProbeSharing>,
    counters: Arc<Counters>,
    strict: StrictLimits,
    counts: LastingCounts,
    places: PlaceExchange,
    maps: SharedMaps,
    acme: Arc<AcmeTask>,
    traffic: Arc<Traffic>,
    admin: Admin,
    /// `None` until the first snapshot is published.
    proxy: Option<Proxy>,
    /// Set with `proxy`, for `/status/ready`.
    is_proxy_open: Arc<AtomicBool>,
    /// Builds snapshots. `None` once it runs as a task, which begins when the first configuration is loaded.
    publisher: Option<Publisher>,
    /// Revision of the current snapshot.
    published: watch::Receiver<Option<Revision>>,
    /// Revision of the ledger.
    revisions: watch::Receiver<Revision>,
    /// Result of the first contact with the database, or the end of waiting for the cluster's configuration. `None` if
    /// it was received, or if the node started with a configuration.
    first_configuration: Option<oneshot::Receiver<Result<(), String>>>,
    /// Whether this is a new node that waits for the cluster's configuration. It may have received only a part so far.
    is_joining: bool,
    /// Whether the ledger has a configuration, which is published once `gate` is open.
    is_loaded: bool,
    gate: StartGate,
    /// Name of the store for the log.
    store_description: String,
    cluster: Arc<dyn Cluster>,
    /// Cancelled to make the node leave the cluster and stop, for example by the Admin API. A stop signal does not
    /// cancel it.
    leave: CancellationToken,
    /// Cancelled when the node begins to stop. It then reports that it drains.
    draining: CancellationToken,
    /// Stopped after the drain.
    supervisor: Supervisor,
}

impl Node {
    async fn assemble(settings: Settings, leave: CancellationToken, telemetry: &Telemetry) -> Result<Self, String> {
        let node_id = node_id(&settings)?;
        let plugins = settings.node.enabled_plugins();
        let listener_resources = ListenerResources::open(&settings)?;
        let opened = stores::open(&settings, &plugins).await?;
        let ledger = opened.ledger.clone();
        let live = Arc::new(LiveSnapshot::default());
        let traffic = Arc::new(Traffic::default());
        let draining = CancellationToken::new();
        let supervisor = Supervisor::new(ledger.problems().clone());
        let mut counting = CounterOptions { capacity: settings.node.limit_counters_max, ..CounterOptions::default() };
        let identity = cluster::load_identity(&settings.cluster)?;
        if let Some(identity) = &identity {
            counting.key = cluster::counter_key(identity)?;
        }
        let loaded = load_counts(&settings.node.prefix, counting);
        let counters = loaded.counters.clone();
        let calls = CallTable::default();
        let mut handlers = Handlers::default();
        let probe_sharing = Arc::<ProbeSharing>::default();
        let queries = Arc::new(NodeQueries {
            node_id: node_id.clone(),
            region: settings.node.region.clone(),
            traffic: traffic.clone(),
            audit: Arc::default(),
        });
        let (lua, relay) = lua::attach(&settings, &ledger, &counters);
        let parts = cluster::ClusterParts {
            ledger: &ledger,
            counters: &counters,
            live: &live,
            probe_sharing: &probe_sharing,
            calls: &calls,
            draining: &draining,
            supervisor: &supervisor,
        };
        let seed_watch = SeedWatch::new(&settings, identity.as_ref(), &ledger)?;
        let (cluster, rights) = cluster::start(&settings, identity.clone(), &node_id, &parts).await?;
        let strict = StrictLimits::start(&settings, &ledger, &counters, &cluster, rights, &supervisor);
        let counts = LastingCounts::start(loaded, &settings.node, &ledger, &cluster, &live, &supervisor);
        let places = PlaceExchange::start(&counters, &live, &cluster, &mut handlers, &supervisor);
        if let (Some(identity), Some(certificates)) = (identity, listener_resources.proxy_certificates()) {
            supervisor.spawn(
                "session tickets",
                (certificates, identity, cluster.clone()),
                |(tls, identity, cluster)| Box::pin(session_tickets::share(tls, identity, &**cluster)),
            );
        }
        if let Some(relay) = relay {
            relay.start(&lua, &cluster, &mut handlers, &supervisor);
        }
        let outbound = NodeOutbound::new(settings.proxy.upstream.trusted_certificates.clone());
        let entity_writer = LedgerEntityWriter::new(ledger.clone(), live.clone(), plugins.clone());
        let node = NodeIdentity { id: uuid_of_node(&node_id), hostname: hostname() };
        let exchange_metrics = Arc::<ExchangeMetrics>::default();
        let response_cache = Arc::<ResponseCache>::default();

        let prefix = settings.node.prefix.clone();
        let sessions = SessionMap::open(&settings, &cluster, &mut handlers, &supervisor);
        let key_uses = KeyUseMap::open(&prefix, &ledger, &cluster, &mut handlers, &supervisor);
        let acme_map = (!ledger.store().writable()).then(|| AcmeMap::open(&prefix, &live, &cluster, &mut handlers));
        let mut maps = SharedMaps(vec![sessions.clone(), key_uses]);
        maps.0.extend(CreditMap::open(&prefix, &counters, &ledger, &cluster, &supervisor));
        maps.0.extend(acme_map.clone().map(|map| map as Arc<dyn SharedMap>));
        maps.start(&cluster, ledger.problems(), &supervisor);

        let tools = Tools {
            secrets: settings.node.secrets.clone(),
            body_buffer_bytes: settings.proxy.body_buffer_bytes,
            lua: settings.node.lua.clone(),
            tracing: settings.node.traces,
            log_feed: telemetry.feed.clone(),
            exchange_metrics: exchange_metrics.clone(),
            response_cache: response_cache.clone(),
            ..plugin_tools::of_node(node, prefix, outbound, entity_writer, supervisor.clone(), sessions.replica.clone())
        };
        limits::thresholds::start(&live, &counters, &tools, ledger.problems(), &supervisor);
        let acme_store = AcmeStore {
            ledger: ledger.clone(),
            live: live.clone(),
            cluster: cluster.clone(),
            plugins: plugins.clone(),
            map: acme_map,
            poll_interval: opened.poll_interval,
        };
        let acme = AcmeTask::new(acme_store, tools.outbound.clone());
        acme.serve_admin();
        let is_replicated = settings.cluster.listen.is_some() && !matches!(settings.database, Database::Off(_));
        let plugins = if is_replicated { peer_plugins::share(plugins, &cluster) } else { plugins };
        let is_proxy_open = Arc::<AtomicBool>::default();
        let handles = AdminHandles {
            is_proxy_open: is_proxy_open.clone(),
            plugin_queues: tools.queues.clone(),
            ledger: ledger.clone(),
            live: live.clone(),
            plugins,
            traffic: traffic.clone(),
            exchange_metrics,
            queries,
            cluster: cluster.clone(),
            response_cache: response_cache.clone(),
            leave: leave.clone(),
            draining: draining.clone(),
            log_level: Arc::new(telemetry.level.clone()),
        };
        tidegate_admin::endpoints::calls::add_handlers(&handles, &mut handlers);
        let candidates = rollouts::start(&handles, &settings.node.prefix, &mut handlers, &supervisor);
        let console = listener_resources.console_options(&settings)?;
        let admin = Admin::start_with(listener_resources.admin_options(&settings, &node_id)?, console, handles)
            .map_err(|error| error.to_string())?;
        let admitted = CancellationToken::new();
        if let Some(seed_watch) = seed_watch {
            seed_watch.start(cluster.clone(), admin.readiness.clone(), admitted.clone(), &supervisor);
        }
        let unsupported = settings.node.unsupported_plugins;
        let flavor = settings.node.router_flavor;
        let region = settings.node.region.as_str().into();
        let publisher = Publisher::new(ledger.clone(), live.clone(), tools, unsupported, flavor, region);
        let publisher = publisher.with_lua(lua).with_candidates(candidates);
        let mut node = Self {
            listener_resources,
            node_id,
            live,
            probe_sharing,
            counters,
            strict,
            counts,
            places,
            maps,
            acme,
            traffic,
            admin,
            proxy: None,
            is_proxy_open,
            published: publisher.published(),
            publisher: Some(publisher),
            revisions: ledger.revisions(),
            gate: StartGate::start(&settings, &ledger, &cluster, &supervisor),
            ledger,
            first_configuration: None,
            is_joining: false,
            is_loaded: false,
            store_description: opened.description.clone(),
            cluster,
            leave,
            draining,
            supervisor,
            settings,
        };
        node.start_tasks(opened, admitted, response_cache);
        node.add_handlers(&mut handlers);
        calls.open(handlers);
        Ok(node)
    }

    fn add_handlers(&self, handlers: &mut Handlers) {
        self.strict.add_handlers(handlers);
        self.counts.add_handlers(handlers);
        limits::credits::add_handlers(&self.counters, handlers);
        if matches!(self.settings.database, Database::Postgres(_)) {
            handlers.on(WRITE, &self.ledger, |ledger, request| async move { Ok(ledger.answer_peer(request).await) });
        }
    }

    /// Starts the background tasks that the store needs, and publishes the configuration if it was loaded from the
    /// disk.
    fn start_tasks(&mut self, opened: OpenedStore, admitted: CancellationToken, cache: Arc<ResponseCache>) {
        if let Some(waiting) = cluster::wait_for_configuration(&self.settings, &self.ledger, &self.cluster, admitted) {
            tracing::info!("new node: the proxy opens when the configuration of the cluster has arrived");
            let (sender, receiver) = oneshot::channel();
            self.first_configuration = Some(receiver);
            self.is_joining = true;
            let joined = self.supervisor.stopping().run_until_cancelled_owned(waiting);
            self.supervisor
                .spawn_once("joining", joined.map(|joined| drop(joined.map(|()| sender.send(Ok(()))))).boxed());
        } else if opened.loaded {
            self.start_publisher();
        }
        let supervisor = &self.supervisor;
        let ledger = &self.ledger;
        let cluster = &self.cluster;
        if let Some(local) = opened.local {
            let moved_from = if opened.loaded { None } else { local.load_foreign() };
            undone_changes::start(ledger, self.settings.node.prefix.clone(), moved_from, supervisor);
            let state = (ledger.clone(), local, supervisor.stopping());
            supervisor.spawn_graceful("local snapshot", state, |(ledger, local, stop)| {
                Box::pin(snapshot_writer::run(ledger, local, stop))
            });
        }
        if let Some(poll) = opened.poll_interval {
            self.first_configuration = Some(StoreFollower::start(&self.settings, ledger, cluster, poll, supervisor));
        }
        if ledger.store().writable() {
            supervisor.spawn("expired entities", ledger.clone(), |ledger| Box::pin(sweep::run(ledger)));
            let state = (ledger.clone(), cluster.clone());
            supervisor.spawn("unused origins", state, |(ledger, cluster)| Box::pin(retire::run(ledger, &**cluster)));
        }
        let state = (ledger.clone(), cluster.clone(), opened.poll_interval.is_some());
        supervisor.spawn("resumption", state, |(ledger, cluster, has_database)| {
            Box::pin(resumption::run(ledger, &**cluster, *has_database))
        });
        let state = (ledger.clone(), cache);
        supervisor.spawn("cache purges", state, |(ledger, cache)| Box::pin(cache_purges::run(ledger, cache)));
        if let Some(alone) = CountingAlone::of(&self.settings) {
            supervisor.spawn("counting alone", (alone, ledger.clone()), |(alone, ledger)| Box::pin(alone.run(ledger)));
        }
    }

    /// Publishes the first snapshot, and starts the task that publishes later ones. The first build runs on this thread
    /// with normal priority, because the proxy is still closed and has no requests to protect.
    fn start_publisher(&mut self) {
        self.is_loaded = true;
        if let Some(mut publisher) = self.publisher.take_if(|_| self.gate.is_open()) {
            publisher.publish_first();
            self.supervisor.spawn("publisher", publisher, |publisher| Box::pin(publisher.run()));
        }
    }

    /// Handles events until the node has to stop, or fails to start.
    async fn serve(&mut self, signals: &mut Signals) -> Result<(), String> {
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
                _ = self.published.changed(), if self.proxy.is_none() && counts_arrived.is_terminated() => {
                    let wait = cluster::count_wait(&self.settings.cluster, &self.live, self.gate.waited_in_vain);
                    let counts = self.counts.clone().wait(wait);
                    let places = self.places.clone();
                    counts_arrived = counts.then(|()| places.wait()).boxed().fuse();
                }
                () = &mut counts_arrived => self.open_proxy()?,
                () = self.leave.cancelled() => return Ok(()),
                () = signals.next_stop() => return Ok(()),
            }
        }
    }

    fn open_proxy(&mut self) -> Result<(), String> {
        let resets = limits::credits::take_over_resets(self.ledger.clone(), &self.counters, &self.cluster.view());
        self.supervisor
            .spawn_once("resets", self.supervisor.stopping().run_until_cancelled_owned(resets).map(drop).boxed());
        self.acme.prepare();
        let options = self.listener_resources.proxy_options(&self.settings)?;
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
        Ok(())
    }

    fn reload_targets(&self, telemetry: &Telemetry) -> ReloadTargets {
        ReloadTargets {
            telemetry: telemetry.clone(),
            listeners: self.listener_resources.clone(),
            loader: self.admin.file_loader.clone(),
            readiness: self.admin.readiness.clone(),
            cluster: self.cluster.clone(),
            problems: self.ledger.problems().clone(),
        }
    }

    /// Reports that the node is draining, keeps serving for `delay`, stops accepting connections and completes running
    /// requests. The proxy ports close last. A second stop signal skips the waiting.
    async fn stop(self, signals: &mut Signals, delay: Duration) {
        let limit = self.settings.node.drain.timeout;
        self.draining.cancel();
        tracing::info!(delay_s = delay.as_secs(), limit_s = limit.as_secs(), "draining");
        let admin = self.admin;
        let proxy = self.proxy;
        let wind_down = async {
            tokio::time::sleep(delay).await;
            admin.drain(ADMIN_DRAIN_MAX.min(limit)).await;
            if let Some(proxy) = proxy {
                proxy.drain(limit).await;
            }
        };
        tokio::select! {
            () = wind_down => {}
            () = signals.next_stop() => tracing::warn!("second stop signal: stopping without waiting for running requests"),
        }
        let handed_over = tokio::time::timeout(CLEANUP_TIMEOUT, self.maps.hand_over());
        let _ = tokio::join!(self.strict.stop(), self.counts.save_last(), handed_over);
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.cluster.leave()).await;
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.counts.save_received()).await;
        self.supervisor.stop();
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.supervisor.wait()).await;
        tracing::info!("stopped");
        let _ = tokio::task::spawn_blocking(move || self.listener_resources.flush(CLEANUP_TIMEOUT)).await;
    }
}

/// Waits for the result in `Node::first_configuration`. The future never completes if that is `None`.
async fn first_configuration_result(waiting: &mut Option<oneshot::Receiver<Result<(), String>>>) -> Result<(), String> {
    let Some(answer) = waiting else { return std::future::pending().await };
    let answer = answer.await;
    *waiting = None;
    answer.unwrap_or(Ok(()))
}

/// Returns the id of this node: the one in the settings, else the one stored under `prefix`.
fn node_id(settings: &Settings) -> Result<String, String> {
    let prefix = &settings.node.prefix;
    let stored = || crate::node::process::identity::node_id(prefix);
    let node_id = settings.node.id.clone().map_or_else(stored, Ok);
    node_id.map_err(|error| format!("cannot write the file 'node_id' in {}: {error}", prefix.display()))
}
