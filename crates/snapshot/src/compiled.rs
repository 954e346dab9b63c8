//! The snapshot: all data that requests need, and the errors of a build.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_core::entity::{Entity, Kind};
use tidegate_core::listen::tls::by_name::CertificatesByName;
use tidegate_core::plugin::chain::PluginChain;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::router::chunked_vec::ChunkedVec;
use tidegate_core::router::compiled::PathCaptures;
use tidegate_core::router::{RouteMatch, RouteQuery, Router};
use tidegate_plugins::lua::custom::configs::CustomInstances;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::client_authentication::ClientAuthentication;
use crate::plan::RoutePlan;
use crate::stream_routes::StreamRoutes;
use crate::target_groups::TargetGroups;

/// A compiled configuration. Each request uses one snapshot from start to end.
pub struct Snapshot {
    pub revision: Revision,
    /// The consumers and their credentials.
    pub directory: Arc<Directory>,
    /// Certificates of TLS listeners for individual server names.
    pub certificates: Arc<CertificatesByName>,
    /// The global plugin instances, for requests that match no route or end before the `access` phase (426). Only
    /// phases after `access` run; `unmatched.select_without_access()` returns their instances.
    pub unmatched: Arc<PluginChain>,
    /// Whether a plugin instance, of any scope, reports traces.
    pub is_traced: bool,
    /// Names of the plugins whose enabled entities have no effect, because this version cannot run them.
    pub plugins_without_effect: Arc<BTreeSet<&'static str>>,
    /// Names of the plugins that have enabled instances, whether or not they can run.
    pub plugin_names: Arc<BTreeSet<Box<str>>>,
    /// What the enabled instances declare together.
    pub limits: DeclaredLimits,
    /// `None`: this process has no custom plugins.
    pub custom_instances: Option<Arc<CustomInstances>>,
    pub upstreams: Arc<TargetGroups>,
    /// Whether a service has the protocol `grpc` or `grpcs`.
    pub has_grpc_services: bool,
    pub(super) router: Arc<Router>,
    /// The plans of all HTTP routes. A plan has the same position as the rule of its route in `router`.
    pub(super) plans: ChunkedVec<Arc<RoutePlan>>,
    pub streams: Arc<StreamRoutes>,
    pub client_authentication: Arc<ClientAuthentication>,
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

    /// Returns the plans of all routes, also those of streams.
    pub fn plans(&self) -> impl Iterator<Item = &RoutePlan> {
        self.plans.iter().map(|(_, plan)| &**plan).chain(self.streams.plans())
    }

    /// Returns the plan of the route that `find` found in this snapshot.
    pub fn plan(&self, found: &RouteMatch) -> Option<&RoutePlan> {
        self.plans.get(found.rule).map(Arc::as_ref)
    }

    /// Returns the capture groups of the route's regex in the normalised path for which `find` returned `found`; see
    /// [`Router::captures`].
    pub fn captures<'a>(&'a self, found: &RouteMatch, path: &'a [u8]) -> Option<PathCaptures<'a>> {
        self.router.captures(found, path)
    }
}
