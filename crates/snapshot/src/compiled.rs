//! The snapshot: all data that requests need, and the errors of a build.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_core::listen::tls::by_name::CertificatesByName;
use tidegate_core::plugin::chain::PluginChain;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::router::chunked_vec::ChunkedVec;
use tidegate_core::router::compiled::PathCaptures;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_core::router::{RouteMatch, RouteQuery, Router};
use tidegate_entity::{Entity, Kind};
use tidegate_lua::custom::configs::CustomInstances;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::client_authentication::ClientAuthentication;
use crate::consumer_journal::ConsumerJournal;
use crate::plan::{Destination, RoutePlan};
use crate::stream_routes::StreamRoutes;
use crate::target_groups::TargetGroups;
use crate::trial::Trial;

/// A compiled configuration. Each request uses one snapshot from start to end.
#[derive(Clone)]
pub struct Snapshot {
    pub revision: Revision,
    /// The consumers and their credentials.
    pub directory: Arc<Directory>,
    pub consumer_journal: ConsumerJournal,
    /// Certificates of TLS listeners for individual server names.
    pub certificates: Arc<CertificatesByName>,
    /// The global plugin instances, for requests that match no route or end before the `access` phase (426). Only
    /// phases after `access` run; `unmatched.select_without_access()` returns their instances.
    pub unmatched: Arc<PluginChain>,
    /// Whether a plugin instance, of any scope, reports traces.
    pub is_traced: bool,
    /// Whether `is_traced` or `is_in_trial`. Requests test only this, so rollouts cost nothing while none runs.
    pub is_observed: bool,
    /// `None`: the node serves no rollout.
    pub(super) role: Option<TrialRole>,
    /// Names of the plugins whose enabled entities have no effect, because this version cannot run them.
    pub plugins_without_effect: Arc<BTreeSet<&'static str>>,
    /// Ids of the enabled plugin entities that could not be built. Placeholders fail their requests.
    pub broken_plugins: Arc<BTreeSet<Uuid>>,
    /// Names of the plugins that have enabled instances, whether or not they can run. A labelled name is listed with
    /// and without its label.
    pub plugin_names: Arc<BTreeSet<Box<str>>>,
    /// What the enabled instances declare together.
    pub limits: DeclaredLimits,
    /// `None`: this process has no custom plugins.
    pub custom_instances: Option<Arc<CustomInstances>>,
    pub upstreams: Arc<TargetGroups>,
    /// Whether a service has the protocol `grpc` or `grpcs`.
    pub has_grpc_services: bool,
    /// Whether `proxy-cache` has an enabled instance.
    pub has_cache: bool,
    /// Whether `Directory::blocks` has IP addresses.
    pub blocks_addresses: bool,
    /// `false` in a draining process, once it has dropped them from `directory`.
    pub(super) has_customers: bool,
    pub(super) destinations: Arc<DestinationsById>,
    pub(super) router: Arc<Router>,
    /// The plans of all HTTP routes. A plan has the same position as the rule of its route in `router`.
    pub(super) plans: ChunkedVec<Arc<RoutePlan>>,
    pub streams: Arc<StreamRoutes>,
    pub client_authentication: Arc<ClientAuthentication>,
}

/// The destination of each service, by its id.
pub(crate) type DestinationsById = HashMap<Uuid, Arc<Destination>, RandomState>;

/// Which of the two snapshots of a rollout one is.
#[derive(Clone)]
pub(super) enum TrialRole {
    /// The live configuration. `percent` of the clients get `new`.
    Old { trial: Arc<Trial>, percent: u8, new: Arc<Snapshot> },
    /// The configuration with the changes.
    New { trial: Arc<Trial>, old: Arc<Snapshot> },
}

/// The route that a request matched.
pub struct MatchedRoute<'a> {
    pub plan: &'a Arc<RoutePlan>,
    /// The router's result, for `Snapshot::plan` and `Snapshot::captures`.
    pub found: RouteMatch,
}

/// An entity that could not be compiled, and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildError {
    pub kind: Kind,
    pub id: Uuid,
    pub reason: String,
}

/// The entities that a snapshot is built from. Their documents are shared, so the list can be copied quickly under a
/// lock.
pub type EntityList = Vec<Arc<Entity>>;

impl Snapshot {
    /// Returns the route that a request matches.
    #[inline(always)]
    pub fn find(&self, query: &RouteQuery<'_>) -> Option<MatchedRoute<'_>> {
        let found = self.router.find(query)?;
        Some(MatchedRoute { plan: self.plans.get(found.rule)?, found })
    }

    /// Returns all routes, the one that is tried first at the beginning, each with the fields that a request does not
    /// match; see [`Router::explain`].
    pub fn explain(&self, query: &RouteQuery<'_>) -> Vec<(&RoutePlan, Vec<&'static str>)> {
        let explained = self.router.explain(query).into_iter();
        explained.filter_map(|route| Some((&**self.plans.get(route.rule)?, route.mismatches))).collect()
    }

    /// Whether `directory` has all consumers and credentials. No new request may use a snapshot without them.
    #[inline]
    pub fn has_customers(&self) -> bool {
        self.has_customers
    }

    /// Returns this snapshot with only the customers of `directory`, and without a rollout.
    pub(crate) fn with_only(&self, mut directory: Directory) -> Self {
        directory.share_blocks_of(&self.directory);
        Self {
            directory: Arc::new(directory),
            consumer_journal: ConsumerJournal::new(),
            role: None,
            is_observed: self.is_traced,
            has_customers: false,
            ..self.clone()
        }
    }

    /// Returns the plans of all routes, also those of streams.
    pub fn plans(&self) -> impl Iterator<Item = &RoutePlan> {
        self.plans.iter().map(|(_, plan)| &**plan).chain(self.streams.plans())
    }

    /// Returns the plan of the route that `find` found in this snapshot.
    #[inline]
    pub fn plan(&self, found: &RouteMatch) -> Option<&RoutePlan> {
        self.plans.get(found.rule).map(Arc::as_ref)
    }

    pub fn route_order(&self) -> RouteOrder {
        self.router.order()
    }

    /// Whether the route of a plan has `path_handling: v1`, and the router flavor gives that an effect.
    #[inline]
    pub fn has_path_handling_v1(&self, plan: &RoutePlan) -> bool {
        self.router.order() == RouteOrder::Traditional && plan.asks_for_path_handling_v1()
    }

    /// Returns the capture groups of the route's regex in the normalised path for which `find` returned `found`; see
    /// [`Router::captures`].
    pub fn captures<'a>(&'a self, found: &RouteMatch, path: &'a [u8]) -> Option<PathCaptures<'a>> {
        self.router.captures(found, path)
    }
}

/// The two snapshots of a rollout. Only the old one is published, and it contains the new one.
impl Snapshot {
    /// Returns this snapshot with `new` for `percent` of the clients.
    #[must_use]
    pub fn with_trial(self, new: Self, trial: Arc<Trial>, percent: u8) -> Self {
        // The tasks of the node read these of the published snapshot.
        let limits = [self.limits.clone(), new.limits.clone()].into_iter().collect();
        let has_cache = self.has_cache || new.has_cache;
        let has_grpc_services = self.has_grpc_services || new.has_grpc_services;
        let role = Some(TrialRole::New { trial: Arc::clone(&trial), old: Arc::new(self.clone()) });
        let new = Arc::new(Self { role, is_observed: true, ..new });
        let role = Some(TrialRole::Old { trial, percent, new });
        let old = Self { role, is_observed: true, limits, has_grpc_services, has_cache, ..self };
        old.share_manual_health();
        old
    }

    pub fn is_in_trial(&self) -> bool {
        self.role.is_some()
    }

    /// Returns the share of the clients that get the changes of a rollout now.
    pub fn trial_percent(&self) -> u8 {
        match &self.role {
            Some(TrialRole::Old { trial, percent, .. }) if trial.is_open() => *percent,
            Some(TrialRole::Old { .. } | TrialRole::New { .. }) | None => 0,
        }
    }

    /// Returns the upstreams that only the new snapshot has in their form. They need checks of their own.
    pub fn trial_upstreams(&self) -> TargetGroups {
        self.candidate().map(|new| new.upstreams.apart_from(&self.upstreams)).unwrap_or_default()
    }

    /// Returns the id of the rollout if this is its new snapshot, and it changes the upstream or its targets.
    pub fn rollout_changing(&self, upstream: Uuid) -> Option<Uuid> {
        let Some(TrialRole::New { trial, old }) = &self.role else { return None };
        (self.upstreams.get(upstream) != old.upstreams.get(upstream)).then_some(trial.rollout)
    }

    /// Applies to the `trial_upstreams` what operators have set as the health of the live ones.
    pub fn share_manual_health(&self) {
        for own in self.trial_upstreams().iter() {
            let changes = self.upstreams.get(own.id).map(|live| live.pool.manual_changes()).unwrap_or_default();
            changes.into_iter().for_each(|change| own.set_health(change));
        }
    }

    pub(super) fn candidate(&self) -> Option<&Arc<Self>> {
        match &self.role {
            Some(TrialRole::Old { new, .. }) => Some(new),
            Some(TrialRole::New { .. }) | None => None,
        }
    }

    /// Whether a client gets `candidate`.
    pub(super) fn selects(&self, client: IpAddr) -> bool {
        matches!(&self.role, Some(TrialRole::Old { trial, percent, .. }) if trial.selects(client, *percent))
    }
}
