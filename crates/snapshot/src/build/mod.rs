//! Builds snapshots incrementally: the compiled forms of unchanged entities are reused.
//!
//! 1. Each new or changed entity is compiled (`compile`, `compile_cache`). Consumers, credentials and memberships are
//!    only indexed (`row_kind`).
//! 2. The compiled forms are linked: routes to their services and plugin chains. A route whose links did not change
//!    keeps its plan (the same `Arc`).
//! 3. A route keeps its slot, the common position of its rule in the router and of its plan, as long as it is routed.
//!    The new router and the new list of plans are derived from the previous ones by replacing the slots that changed.
//!
//! The cost of a build after a change of customers or tickets depends on the number of these changes only.
//! A change of routes, services or plugins also costs an iteration over all routes.

pub mod candidate;
pub mod revocations;
mod routes;

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::memory::CompiledMemory;
use tidegate_base::pace;
use tidegate_core::listen::tls::by_name::CertificatesByName;
use tidegate_core::listen::tls::stored_certificate::{ParsedCertificates, StoredCertificate};
use tidegate_core::plugin::chain::PluginChain;
use tidegate_core::plugin::chain::conditions::SettledConditions;
use tidegate_core::plugin::chain::latest_groups::LatestGroups;
use tidegate_core::plugin::chain::scoped_instances::{RouteScope, ScopedInstances};
use tidegate_core::plugin::directory::blocks::BlockIndex;
use tidegate_core::plugin::directory::rows::{CredentialRows, CustomerRows};
use tidegate_core::plugin::directory::tickets::TicketData;
use tidegate_core::plugin::directory::{CredentialKind, Directory};
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::router::Router;
use tidegate_core::router::chunked_vec::ChunkedVec;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_entity::Kind;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::kinds::vault::Vault;
use tidegate_lua::custom::configs::CustomInstances;
use tidegate_plugins::bundled;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::blocks::BlockLinks;
use crate::certificates::{self, CompiledAuthority, CompiledSni};
use crate::client_authentication::ClientAuthentication;
use crate::compile::{self, CompiledPlugin, CompiledRoute, CompiledService, RunningPlugin};
use crate::compile_cache::compile_output;
use crate::compiled::{BuildError, DestinationsById, Snapshot};
use crate::compiled_kind::{AnyCompiledKind, CompiledKind, UpdatesByKind};
use crate::consumer_groups::GroupLinks;
use crate::consumer_journal::ConsumerJournal;
use crate::deletions;
use crate::directory_links;
use crate::plan::{RoutePlan, ServiceBackend};
use crate::row_kind::RowKind;
use crate::secrets;
use crate::service_needs::ServiceNeeds;
use crate::stream_routes::StreamRoutes;
use crate::target_groups::{self, CompiledTarget, CompiledUpstream, TargetGroups};
use crate::upstream_tls::UpstreamTlsLinks;

/// Builds snapshots and keeps the results of the last build for the next one. A clone shares these results.
#[derive(Clone)]
pub struct SnapshotBuilder {
    tools: Tools,
    routes: CompiledKind<CompiledRoute>,
    services: CompiledKind<CompiledService>,
    consumers: RowKind,
    credentials: Vec<(&'static CredentialKind, RowKind)>,
    plugins: CompiledKind<CompiledPlugin>,
    group_links: GroupLinks,
    block_links: BlockLinks,
    latest_groups: LatestGroups,
    upstreams: CompiledKind<CompiledUpstream>,
    targets: CompiledKind<CompiledTarget>,
    certificates: CompiledKind<Arc<StoredCertificate>>,
    /// The server names (SNIs) of certificates.
    names: CompiledKind<CompiledSni>,
    /// The certificate authorities that services and plugins trust.
    authorities: CompiledKind<CompiledAuthority>,
    client_authentication: Arc<ClientAuthentication>,
    vaults: CompiledKind<Vault>,
    /// The upstreams with their targets.
    target_groups: Arc<TargetGroups>,
    /// Those of the live configuration, if this builder is for a rollout.
    live_groups: Option<Arc<TargetGroups>>,
    certificates_by_name: Arc<CertificatesByName>,
    tickets: Vec<CompiledKind<TicketData>>,
    directory: Arc<Directory>,
    consumer_journal: ConsumerJournal,
    /// The plugin instances for requests by scope.
    instances: Arc<ScopedInstances>,
    /// The same for streams.
    stream_instances: Arc<ScopedInstances>,
    streams: Arc<StreamRoutes>,
    /// The hosts of the services for streams.
    service_needs: ServiceNeeds,
    /// The plugin chain for requests that match no route.
    unmatched: Arc<PluginChain>,
    plugins_without_effect: Arc<BTreeSet<&'static str>>,
    broken_plugins: Arc<BTreeSet<Uuid>>,
    plugin_names: Arc<BTreeSet<Box<str>>>,
    limits: DeclaredLimits,
    custom_instances: Option<Arc<CustomInstances>>,
    has_grpc_services: bool,
    destinations: Arc<DestinationsById>,
    chains: Chains,
    /// The chains of the previous build, while routes are linked after a change of plugins. Empty otherwise.
    previous_chains: Chains,
    /// The memory of `chains`. It can grow with routes times plugins, so the sizes of the entities do not cover it.
    chain_memory: Option<Arc<CompiledMemory>>,
    router: Arc<Router>,
    /// The plans of all routes by slot; `router` has the rules at the same positions.
    plans: ChunkedVec<Arc<RoutePlan>>,
    /// The errors of routes that cannot be served.
    route_errors: Vec<BuildError>,
    /// Number of slots that were ever used.
    slot_count: usize,
    /// Slots below `slot_count` without a route.
    free_slots: Vec<usize>,
}

/// The plugin chain of each scope. Routes with the same scope share a chain.
type Chains = HashMap<(RouteScope, SettledConditions), Arc<PluginChain>, RandomState>;

impl Default for SnapshotBuilder {
    fn default() -> Self {
        Self::new(Tools::none(), UnsupportedPlugins::default())
    }
}

impl SnapshotBuilder {
    /// Creates a builder. `tools` are passed to the plugin instances; with `default` all their calls fail.
    pub fn new(tools: Tools, unsupported: UnsupportedPlugins) -> Self {
        let credentials = bundled::PLUGINS
            .iter()
            .filter_map(|plugin| plugin.credentials)
            .map(|declared| (declared, RowKind::new(declared.kind, |entity| CredentialRows::keys(declared, entity))));
        let tickets = bundled::TICKETS.iter().map(|ticket| {
            CompiledKind::new(ticket.kind, move |entity, _, tools| {
                compile_output(secrets::read_credential(entity, &tools.secrets, ticket.read))
            })
        });
        let parsed = ParsedCertificates::default();
        Self {
            plugin_names: Arc::default(),
            limits: DeclaredLimits::default(),
            custom_instances: CustomInstances::among(std::iter::empty(), &tools),
            tools,
            routes: CompiledKind::new(Kind::ROUTES, |entity, _, _| {
                compile::route(entity, RouterFlavor::default(), RouteOrder::default())
            }),
            services: CompiledKind::new(Kind::SERVICES, compile::service),
            consumers: RowKind::new(Kind::CONSUMERS, |entity| Ok(CustomerRows::consumer_keys(entity))),
            credentials: credentials.collect(),
            plugins: CompiledKind::new(Kind::PLUGINS, move |entity, previous, tools| {
                compile::plugin(entity, previous, tools, unsupported)
            }),
            group_links: GroupLinks::new(),
            block_links: BlockLinks::new(),
            latest_groups: LatestGroups::default(),
            upstreams: CompiledKind::new(Kind::UPSTREAMS, |entity, _, _| target_groups::upstream(entity, "")),
            targets: CompiledKind::new(Kind::TARGETS, target_groups::target),
            certificates: CompiledKind::new(Kind::CERTIFICATES, move |entity, _, tools| {
                certificates::certificate(entity, tools, &parsed)
            }),
            names: CompiledKind::new(Kind::SNIS, certificates::sni),
            authorities: CompiledKind::new(Kind::CA_CERTIFICATES, certificates::authority),
            client_authentication: Arc::default(),
            vaults: CompiledKind::new(Kind::VAULTS, secrets::vault),
            target_groups: Arc::default(),
            live_groups: None,
            certificates_by_name: Arc::default(),
            tickets: tickets.collect(),
            directory: Arc::default(),
            consumer_journal: ConsumerJournal::new(),
            instances: Arc::default(),
            stream_instances: Arc::default(),
            streams: Arc::default(),
            service_needs: ServiceNeeds::default(),
            unmatched: Arc::default(),
            plugins_without_effect: Arc::default(),
            broken_plugins: Arc::default(),
            has_grpc_services: false,
            destinations: Arc::default(),
            chains: Chains::default(),
            previous_chains: Chains::default(),
            chain_memory: None,
            router: Arc::default(),
            plans: ChunkedVec::default(),
            route_errors: Vec::new(),
            slot_count: 0,
            free_slots: Vec::new(),
        }
    }

    /// Sets the router flavor, which is `traditional_compatible` by default. For a builder that has built nothing.
    pub fn with_router_flavor(mut self, flavor: RouterFlavor) -> Self {
        self.routes =
            CompiledKind::new(Kind::ROUTES, move |entity, _, _| compile::route(entity, flavor, RouteOrder::default()));
        self.router = Arc::new(Router::new(flavor));
        self
    }

    /// Selects the flavor `traditional` if `order` is its order. For a builder that has built nothing.
    pub fn with_route_order(mut self, order: RouteOrder) -> Self {
        if order == RouteOrder::Traditional {
            let flavor = RouterFlavor::TraditionalCompatible;
            self.routes = CompiledKind::new(Kind::ROUTES, move |entity, _, _| compile::route(entity, flavor, order));
            self.router = Arc::new(Router::in_order(order));
        }
        self
    }

    /// Sets the region of this node, on which the choice of targets can depend. For a builder that has built nothing.
    pub fn with_region(mut self, region: Arc<str>) -> Self {
        self.service_needs.own_region = Arc::clone(&region);
        self.upstreams =
            CompiledKind::new(Kind::UPSTREAMS, move |entity, _, _| target_groups::upstream(entity, &region));
        self
    }

    /// Returns all kinds but vaults, in the order in which their errors are reported.
    fn kinds(&mut self) -> impl Iterator<Item = &mut dyn AnyCompiledKind> {
        let kinds: [&mut dyn AnyCompiledKind; 13] = [
            &mut self.services,
            &mut self.routes,
            &mut self.consumers,
            &mut self.plugins,
            &mut self.group_links.groups,
            &mut self.group_links.memberships,
            &mut self.group_links.acls,
            &mut self.upstreams,
            &mut self.targets,
            &mut self.certificates,
            &mut self.names,
            &mut self.authorities,
            &mut self.block_links.blocks,
        ];
        let credentials = self.credentials.iter_mut().map(|(_, kind)| kind as &mut dyn AnyCompiledKind);
        let tickets = self.tickets.iter_mut().map(|kind| kind as &mut dyn AnyCompiledKind);
        kinds.into_iter().chain(credentials).chain(tickets)
    }

    /// Builds the snapshot at `revision` from all entities, in any order, or from the changes since the previous build.
    /// Returns it with the errors of all entities that could not be compiled, also of those that did not change.
    pub fn update(&mut self, entities: EntitiesInForce, revision: Revision) -> (Snapshot, Vec<BuildError>) {
        let mut updates = UpdatesByKind::group(entities);
        self.refresh_vaults(&mut updates);
        let tools = self.tools.clone();
        self.kinds().for_each(|kind| kind.refresh(&mut updates, &tools));
        self.update_directory();
        if self.live_groups.is_none() {
            deletions::report(&self.routes, &self.consumers, &tools.exchange_metrics);
            self.latest_groups.set(&self.directory.groups);
        }
        let plugins_changed = self.plugins.changed();
        if plugins_changed {
            self.update_instances();
        }
        if self.certificates.changed() || self.names.changed() {
            let names = certificates::by_name(self.names.compiled(), self.certificates.cache());
            self.certificates_by_name = Arc::new(names);
        }
        let destinations_changed = [self.link_backends(), self.link_upstream_settings()].contains(&true);
        if self.services.changed() {
            self.has_grpc_services = self.services.compiled().any(|service| service.destination.grpc);
        }
        let services_changed = self.services.changed() || destinations_changed;
        if services_changed {
            let all = self.services.compiled().inspect(|_| pace::yield_point()).map(|service| &service.destination);
            self.destinations = Arc::new(all.map(|destination| (destination.id, Arc::clone(destination))).collect());
        }
        if self.routes.changed() || services_changed || plugins_changed {
            let routes = self.routes.compiled_mut();
            let services = self.services.cache();
            self.streams = Arc::new(StreamRoutes::link(routes, services, &self.stream_instances));
            self.link_routes(services_changed, plugins_changed);
            self.consumer_journal = ConsumerJournal::new();
        }
        if self.routes.changed() || self.plugins.changed() || self.authorities.changed() {
            let plugins = self.plugins.compiled();
            let routes = self.routes.compiled();
            let linked = ClientAuthentication::link(plugins, routes, self.authorities.compiled().cloned());
            self.client_authentication = Arc::new(linked);
        }
        self.kinds().for_each(AnyCompiledKind::finish);
        let snapshot = Snapshot {
            revision,
            directory: Arc::clone(&self.directory),
            consumer_journal: self.consumer_journal.clone(),
            certificates: Arc::clone(&self.certificates_by_name),
            unmatched: Arc::clone(&self.unmatched),
            is_traced: self.instances.is_traced,
            is_observed: self.instances.is_traced,
            role: None,
            plugins_without_effect: Arc::clone(&self.plugins_without_effect),
            broken_plugins: Arc::clone(&self.broken_plugins),
            plugin_names: Arc::clone(&self.plugin_names),
            limits: self.limits.clone(),
            custom_instances: self.custom_instances.clone(),
            upstreams: Arc::clone(&self.target_groups),
            has_grpc_services: self.has_grpc_services,
            has_cache: self.plugin_names.contains("proxy-cache"),
            has_customers: true,
            blocks_addresses: self.directory.blocks().is_some_and(BlockIndex::has_addresses),
            destinations: Arc::clone(&self.destinations),
            router: Arc::clone(&self.router),
            plans: self.plans.clone(),
            streams: Arc::clone(&self.streams),
            client_authentication: Arc::clone(&self.client_authentication),
        };
        (snapshot, self.errors())
    }

    /// Compiles the vaults. If a vault has changed, marks every entity with a vault reference for recompilation.
    fn refresh_vaults(&mut self, updates: &mut UpdatesByKind) {
        self.vaults.refresh(updates, &self.tools);
        if self.vaults.changed() {
            let vaults = self.vaults.compiled();
            let vaults = vaults.map(|vault| (&*vault.prefix, vault.config.prefix.as_deref().unwrap_or_default()));
            self.tools.secrets = Arc::new(self.tools.secrets.with_vaults(vaults));
            self.plugins.invalidate(secrets::has_references);
            self.certificates.invalidate(secrets::has_references);
            self.credentials.iter_mut().for_each(|(_, kind)| kind.outdate_secrets());
            self.tickets.iter_mut().for_each(|kind| kind.invalidate(secrets::has_references));
        }
    }

    /// Updates the directory with the entities that changed.
    fn update_directory(&mut self) {
        if self.consumers.changed() || self.credentials.iter().any(|(_, kind)| kind.changed()) {
            let rows = directory_links::customer_rows(&self.consumers, &self.credentials);
            Arc::make_mut(&mut self.directory).set_rows(rows);
            self.consumer_journal.record(self.consumers.changed_rows().map(|row| row.id()));
        }
        if self.group_links.changed() {
            let groups = &mut Arc::make_mut(&mut self.directory).groups;
            let affected = self.group_links.update(Arc::make_mut(groups));
            self.consumer_journal.record(affected);
        }
        if self.group_links.groups.changed() {
            let index = &mut Arc::make_mut(&mut self.directory).credentials;
            Arc::make_mut(index).consumer_groups_by_name = self.group_links.ids_by_name();
        }
        if self.block_links.link(&self.plugins) {
            Arc::make_mut(&mut self.directory).set_blocks(self.block_links.index());
        }
        for kind in self.tickets.iter().filter(|kind| kind.changed()) {
            directory_links::update_tickets(Arc::make_mut(&mut self.directory), kind);
        }
    }

    /// Links each service whose host is the name of an upstream to the upstream's targets. Returns whether a service
    /// has another backend than in the previous build.
    fn link_backends(&mut self) -> bool {
        let mut groups_changed = self.upstreams.changed() || self.targets.changed() || self.certificates.changed();
        if self.services.changed() {
            groups_changed |= self.service_needs.update(self.services.compiled());
        }
        if groups_changed {
            let upstreams = self.upstreams.compiled();
            let targets = self.targets.compiled();
            let groups = TargetGroups::new(
                (&self.target_groups, self.live_groups.as_deref()),
                upstreams,
                targets,
                self.certificates.cache(),
                &self.service_needs,
            );
            self.target_groups = Arc::new(groups);
        }
        if !groups_changed && (self.target_groups.is_empty() || !self.services.changed()) {
            return false;
        }
        let mut changed = false;
        for service in self.services.compiled_mut() {
            pace::yield_point();
            let backend = self.target_groups.backend(service.destination.id, &service.own_backend);
            if service.destination.backend != *backend {
                Arc::make_mut(&mut service.destination).backend = backend.clone();
                changed = true;
            }
        }
        changed
    }

    /// Links each service to the certificates and authorities of its connections, and to the settings of the upstream
    /// that its host names. Returns whether a destination changed.
    fn link_upstream_settings(&mut self) -> bool {
        let tls_changed = self.certificates.changed() || self.authorities.changed();
        if !tls_changed && !self.upstreams.changed() && !self.services.changed() {
            return false;
        }
        let links = UpstreamTlsLinks { certificates: self.certificates.cache(), authorities: self.authorities.cache() };
        let upstreams: HashMap<&str, &CompiledUpstream, RandomState> =
            self.upstreams.compiled().map(|upstream| (&*upstream.name, upstream)).collect();
        let mut changed = false;
        for service in self.services.compiled_mut() {
            pace::yield_point();
            let upstream = match &service.own_backend {
                ServiceBackend::Host { host, .. } => upstreams.get(&**host).copied(),
                ServiceBackend::Group(_) => None,
            };
            let host_header = upstream.and_then(|upstream| upstream.settings.host_header.as_deref());
            let client_certificate = upstream.and_then(|upstream| upstream.client_certificate);
            let tls_settings = service.tls.as_ref().and_then(|tls| links.settings(tls, client_certificate));
            let destination = &service.destination;
            if destination.host_header.as_deref() != host_header || destination.tls_settings != tls_settings {
                let destination = Arc::make_mut(&mut service.destination);
                destination.host_header = host_header.map(Box::from);
                destination.tls_settings = tls_settings;
                changed = true;
            }
        }
        changed
    }

    /// Rebuilds the index of plugin instances and the chain for unmatched requests.
    fn update_instances(&mut self) {
        let running = || self.plugins.compiled().filter_map(CompiledPlugin::running);
        let names = running().map(|plugin| &*plugin.instance.name);
        let names: BTreeSet<&str> = names.flat_map(|name| [name, bundled::without_label(name)]).collect();
        self.plugin_names = Arc::new(names.into_iter().map(Box::from).collect());
        self.broken_plugins = Arc::new(self.plugins.cache().errors().map(|(id, _)| id).collect());
        self.limits = running().map(|plugin| plugin.instance.plugin.limits()).collect();
        self.custom_instances = CustomInstances::among(running().map(|plugin| &*plugin.instance), &self.tools);

        // A stream has no consumer, so instances for consumer groups never apply to it. No condition exempts it.
        let of_streams = running().filter(|plugin| plugin.runs_for.streams && plugin.consumer_group.is_none());
        self.stream_instances = Arc::new(ScopedInstances::new(of_streams.map(RunningPlugin::scoped)));
        let of_requests = running().filter(|plugin| plugin.runs_for.requests).map(RunningPlugin::scoped);
        let conditions = running().filter_map(|it| Some((it.scope, it.instance.id, it.condition.clone()?)));
        let instances = ScopedInstances::new(of_requests).with_conditions(conditions);
        self.instances = Arc::new(instances.with_latest_groups(self.latest_groups.clone()));
        self.update_plugins_without_effect();
        let unmatched = self.instances.unmatched();
        if !unmatched.has_same_instances(&self.unmatched) {
            self.unmatched = Arc::new(unmatched);
        }
    }

    /// Collects the names of the plugins without effect, and logs them if they changed.
    fn update_plugins_without_effect(&mut self) {
        let names = self.plugins.compiled().filter_map(|compiled| match compiled {
            CompiledPlugin::WithoutEffect(name) => Some(*name),
            CompiledPlugin::Running(_) => None,
        });
        let names: BTreeSet<_> = names.collect();
        if names != *self.plugins_without_effect {
            if !names.is_empty() {
                let names: Vec<_> = names.iter().copied().collect();
                tracing::warn!("plugins without effect, because this version cannot run them: {}", names.join(", "));
            }
            self.plugins_without_effect = Arc::new(names);
        }
    }

    /// Returns the errors of all entities that could not be compiled, and of all routes that cannot be served.
    fn errors(&mut self) -> Vec<BuildError> {
        let mut errors = Vec::new();
        self.vaults.append_errors(&mut errors);
        self.kinds().for_each(|kind| kind.append_errors(&mut errors));
        errors.extend(self.route_errors.iter().cloned());
        errors
    }
}
