//! Creates the parts of a node, and connects the two wings.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tidegate_admin::handles::node_queries::NodeQueries;
use tidegate_admin::{Admin, AdminHandles};
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::{CallTable, Handlers};
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_core::traffic::Traffic;
use tidegate_store::ledger::near_peers::WRITE;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::node::acme::map::AcmeMap;
use crate::node::acme::store::AcmeStore;
use crate::node::acme::task::AcmeTask;
use crate::node::capacity::CapacityWatch;
use crate::node::catch_up::StartGate;
use crate::node::counting_alone::CountingAlone;
use crate::node::counts::{EarlierRequests, LastingCounts};
use crate::node::handover::late_counts::LateState;
use crate::node::handover::late_receiver::LateReceiver;
use crate::node::limits::anchors::NodeAnchors;
use crate::node::limits::credits::CreditMap;
use crate::node::limits::in_flight::InFlightExchange;
use crate::node::limits::outbox_file::OutboxFile;
use crate::node::maps::SharedMaps;
use crate::node::maps::driver::SharedMap;
use crate::node::members::LastingMembers;
use crate::node::resumption::Resumption;
use crate::node::rollouts::candidate::Candidates;
use crate::node::seed_watch::SeedWatch;
use crate::node::start::groundwork::{Groundwork, ProcessParts};
use crate::node::start::running::Node;
use crate::node::start::store_choice;
use crate::node::stores::OpenedStore;
use crate::node::strict::StrictLimits;
use crate::node::tasks::follow::StoreFollower;
use crate::node::tasks::health_marks::HealthMarkMap;
use crate::node::tasks::key_uses::KeyUseMap;
use crate::node::tasks::purge_map::PurgeMap;
use crate::node::tasks::sessions::SessionMap;
use crate::node::tasks::{
    cache_purges, conflicts, failing_files, retire, session_tickets, snapshot_writer, status_gossip, sweep,
    undone_changes,
};
use crate::node::{cluster, erasures, limits, peer_plugins, rollouts};
use crate::settings::Settings;
use crate::settings::database::Database;

impl Node {
    /// `wake_timeout` is `cluster_join_timeout` as configured. `settings` may have a shorter one, for this start only.
    pub(super) async fn assemble(
        settings: Settings,
        process: &ProcessParts,
        groundwork: Groundwork,
        wake_timeout: Duration,
    ) -> Result<Self, String> {
        let Groundwork {
            node_id,
            opened,
            counts,
            sessions,
            live,
            lua,
            relay,
            plugin_tasks,
            tools,
            publisher,
            key_uses,
            is_current,
            is_handed_over,
        } = groundwork;
        let telemetry = &process.telemetry;
        let plugins = settings.node.enabled_plugins();
        let listener_resources = process.listener_resources.clone();
        let ledger = opened.ledger.clone();
        store_choice::check(&settings, &ledger).await?;
        let has_moved = opened.moved_from.is_some();
        let traffic = Arc::new(Traffic::default());
        let draining = CancellationToken::new();
        let supervisor = Supervisor::new(ledger.problems().clone());
        let identity = process.identity.clone();
        let counters = counts.loaded.counters.clone();
        counters.credits().keep_ended(settings.node.usage_retention_days);
        let calls = CallTable::default();
        let mut handlers = Handlers::default();
        let probe_sharing = Arc::<ProbeSharing>::default();
        let queries = Arc::new(NodeQueries {
            node_id: node_id.clone(),
            region: settings.node.region.clone(),
            traffic: traffic.clone(),
            audit: Arc::default(),
        });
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
        let members = LastingMembers::start(&settings, &ledger, &cluster, &supervisor);
        let departed = members.as_ref().map(|members| members.departed.clone()).unwrap_or_default();
        let strict = StrictLimits::start(&settings, &ledger, &counters, &cluster, &live, rights, &supervisor);
        let earlier = EarlierRequests { is_handed_over, ended: CancellationToken::new() };
        let counts = LastingCounts::new(counts, is_current, &earlier, &settings.node, &ledger, &cluster, &live);
        let strict = strict.with_reclaim(&counts, &live, has_moved);
        let in_flight = InFlightExchange::start(&counters, &live, &cluster, &mut handlers, &supervisor);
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

        let response_cache = tools.response_cache.clone();
        let prefix = settings.node.prefix.clone();
        let late = LateState {
            prefix: prefix.clone(),
            counters: counters.clone(),
            cluster: cluster.clone(),
            live: live.clone(),
            cache: response_cache.clone(),
            in_flight: in_flight.clone(),
            log_level: telemetry.level.clone(),
            others: Arc::default(),
            predecessors_ended: earlier.ended,
        };
        LateReceiver::hold_amounts(&late);
        CapacityWatch::new(&settings, &ledger, &cluster, &counters, &response_cache, &late.others, members.clone())
            .start(prefix.clone(), &supervisor);
        let sessions = SessionMap::open(sessions, &settings, &cluster, &mut handlers, &supervisor);
        let key_uses = KeyUseMap::open(&prefix, key_uses, &ledger, &cluster, &mut handlers, &supervisor);
        let acme_map = (!ledger.store().writable()).then(|| AcmeMap::open(&prefix, &live, &cluster, &mut handlers));
        let anchors = NodeAnchors::open(&prefix, &counters, &ledger, &cluster, &mut handlers);
        let mut maps = SharedMaps(vec![sessions, key_uses, OutboxFile::open(&prefix, &counters)]);
        maps.0.extend(anchors.map.clone().map(|map| map as Arc<dyn SharedMap>));
        maps.0.extend(CreditMap::open(&prefix, &counters, &ledger, &cluster, &supervisor));
        maps.0.extend(acme_map.clone().map(|map| map as Arc<dyn SharedMap>));
        maps.0.extend(PurgeMap::open(&response_cache, &live, &cluster, &mut handlers, &supervisor));
        maps.0.push(HealthMarkMap::open(&prefix, &live, &cluster));
        maps.start(&cluster, &supervisor);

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
            exchange_metrics: tools.exchange_metrics.clone(),
            queries,
            cluster: cluster.clone(),
            response_cache: response_cache.clone(),
            leave: process.leave.clone(),
            draining: draining.clone(),
            log_level: Arc::new(telemetry.level.clone()),
        };
        tidegate_admin::endpoints::calls::add_handlers(&handles, &mut handlers);
        let rollouts = rollouts::start(&handles, &settings.node.prefix, &mut handlers, &supervisor);
        erasures::start(&handles, settings.node.prefix.clone(), &supervisor);
        let console = listener_resources.console_options(&settings)?;
        let admin = Admin::start_with(listener_resources.admin_options(&settings, &node_id)?, console, handles)
            .map_err(|error| error.to_string())?;
        let admitted = CancellationToken::new();
        if let Some(seed_watch) = seed_watch {
            seed_watch.start(cluster.clone(), admin.readiness.clone(), admitted.clone(), &supervisor);
        }
        let publisher = publisher.with_candidates(Candidates::new(rollouts.clone())).with_anchors(anchors);
        let mut node = Self {
            listener_resources,
            node_id,
            live,
            probe_sharing,
            counters,
            strict,
            counts,
            members,
            in_flight,
            late,
            maps,
            rollouts,
            acme,
            traffic,
            admin,
            proxy: None,
            is_proxy_open,
            published: publisher.published(),
            publisher: Some(publisher),
            revisions: ledger.revisions(),
            gate: StartGate::start(&settings, &ledger, &cluster, departed, &supervisor),
            ledger,
            first_configuration: None,
            is_joining: false,
            is_loaded: false,
            opens_at_once: is_current,
            store_description: opened.description.clone(),
            cluster,
            draining,
            supervisor,
            plugin_tasks,
            lua,
            calls,
            settings,
        };
        node.start_tasks(opened, admitted, response_cache);
        node.resumption().start(&node.settings, wake_timeout, &mut handlers, &node.supervisor);
        node.add_handlers(&mut handlers);
        node.calls.open(handlers);
        Ok(node)
    }

    fn resumption(&self) -> Resumption {
        let Self { ledger, cluster, live, counts, .. } = self;
        Resumption {
            ledger: ledger.clone(),
            cluster: cluster.clone(),
            live: live.clone(),
            counts: counts.clone(),
            started: Instant::now(),
        }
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
        if self.opens_at_once {
            self.gate.skip();
            self.start_publisher();
            self.opens_at_once = self.live.load().is_some();
        } else if let Some(waiting) =
            cluster::wait_for_configuration(&self.settings, &self.ledger, &self.cluster, admitted)
        {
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
        if !self.opens_at_once {
            self.counts.start(supervisor);
        }
        let ledger = &self.ledger;
        let cluster = &self.cluster;
        failing_files::start(&self.settings.node.prefix, ledger.problems(), supervisor);
        status_gossip::start(&self.settings.node, ledger, cluster, supervisor);
        if matches!(self.settings.database, Database::Embedded) {
            conflicts::start(ledger, supervisor);
        }
        if let Some(saver) = opened.saver {
            undone_changes::start(ledger, self.settings.node.prefix.clone(), opened.moved_from, supervisor);
            let state = (ledger.clone(), Arc::new(Mutex::new(saver)), supervisor.stopping(), self.draining.clone());
            supervisor.spawn_graceful("local snapshot", state, |(ledger, saver, stop, draining)| {
                Box::pin(snapshot_writer::run(ledger, saver, stop, draining))
            });
        }
        if let Some((poll, access)) = opened.poll_interval.zip(self.counts.database_access()) {
            self.first_configuration = Some(StoreFollower::start(&self.settings, ledger, access, poll, supervisor));
        }
        if ledger.store().writable() {
            let state = (ledger.clone(), self.settings.node.usage_retention_days);
            supervisor.spawn("expired entities", state, |(ledger, days)| Box::pin(sweep::run(ledger, *days)));
            let state = (ledger.clone(), cluster.clone());
            supervisor.spawn("unused origins", state, |(ledger, cluster)| Box::pin(retire::run(ledger, &**cluster)));
        }
        let state = (ledger.clone(), cache);
        supervisor.spawn("cache purges", state, |(ledger, cache)| Box::pin(cache_purges::run(ledger, cache)));
        if let Some(alone) = CountingAlone::of(&self.settings) {
            supervisor.spawn("counting alone", (alone, ledger.clone()), |(alone, ledger)| Box::pin(alone.run(ledger)));
        }
    }
}
