//! Finds the changes of a rollout that concern a request, and those that have acted on it.
//!
//! What concerns a request depends on its routes in both configurations, and not on the one that serves it. So the guard
//! compares like with like.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_core::balancer::pool::PoolAddress;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::plugin::directory::groups::GroupDirectory;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::rollout::plan::{self, TriedChange};
use tidegate_plugins::bundled;
use tidegate_proto::trial::{Concern, TrialCohort};
use uuid::Uuid;

use crate::plan::{RoutePlan, ServiceBackend};
use crate::trial::counts::{CohortPart, CohortParts};
use crate::upstream_group::UpstreamGroup;

#[derive(Clone, Default)]
pub struct TrialChanges {
    /// The changes that requests can try, by their subjects.
    triable: HashMap<(Kind, Uuid), Vec<TriedChange>, RandomState>,
    /// The entities of the others.
    pub(crate) untriable: BTreeSet<Uuid>,
}

/// A request as both configurations see it.
#[derive(Clone, Copy)]
pub(crate) struct TriedRequest<'a> {
    pub old: Option<&'a RoutePlan>,
    pub new: Option<&'a RoutePlan>,
    /// The groups of consumers in the old and in the new configuration.
    pub groups: [&'a GroupDirectory; 2],
    pub consumer: Option<Uuid>,
    pub depth: RequestDepth,
    /// The addresses of its tries that have failed.
    pub failed: &'a [SocketAddr],
    /// The instances that have taken part, in the configuration that has served it.
    pub selected: &'a [Uuid],
}

/// How far a request has got.
#[derive(Clone, Copy, Default)]
pub enum RequestDepth {
    #[default]
    Route,
    /// The plugin with this priority has answered.
    Plugin(i32),
    /// The server at this address has answered.
    Service(SocketAddr),
}

impl TrialChanges {
    pub fn of(edits: &[EntityEdit]) -> Self {
        let mut all = Self::default();
        for edit in edits {
            if let Some(change) = plan::tried(edit) {
                all.triable.entry(change.subject).or_default().push(change);
            } else {
                all.untriable.insert(edit.id);
            }
        }
        all
    }

    /// Returns all cohorts of a request.
    pub(crate) fn cohorts(&self, request: TriedRequest<'_>) -> CohortParts {
        let mut parts = CohortParts::new();
        let mut add = |subject, is_tried: bool| {
            for change in self.triable.get(&subject).into_iter().flatten() {
                let is_tried = is_tried && change.target.is_none_or(|target| request.tries_target(target));
                let has_failed_at_target = change.target.is_some_and(|target| request.has_failed_at(target));
                parts.push(CohortPart {
                    cohort: TrialCohort::Change(change.id),
                    concern: change.concern,
                    is_tried,
                    has_failed_at_target,
                });
            }
        };
        let is_forwarded = matches!(request.depth, RequestDepth::Service(_));
        for plan in request.old.into_iter().chain(request.new) {
            add((Kind::ROUTES, plan.route_id), !matches!(request.depth, RequestDepth::Route));
            if let Some(service) = &plan.service {
                add((Kind::SERVICES, service.id), is_forwarded);
            }
            if let Some(upstream) = upstream_of(plan) {
                add((Kind::UPSTREAMS, upstream.id), is_forwarded);
            }
        }
        for instance in request.old_instances().chain(request.new_instances()) {
            add((Kind::PLUGINS, instance.id), request.reaches(instance) && request.meets_condition(instance));
        }
        if let Some(consumer) = request.consumer {
            add((Kind::CONSUMERS, consumer), true);
        }
        parts.sort_unstable_by_key(|part| (part.cohort, part.is_tried));
        parts.dedup_by_key(|part| part.cohort);

        let concern = parts.iter().map(|part| part.concern).max().unwrap_or_default();
        let route = TrialCohort::Route(request.old.map(|plan| plan.route_id));
        parts.push(CohortPart { cohort: route, concern, is_tried: false, has_failed_at_target: false });
        parts.push(CohortPart {
            cohort: TrialCohort::All,
            concern: Concern::None,
            is_tried: false,
            has_failed_at_target: false,
        });
        parts
    }

    /// Whether the old configuration has a check for the request that the new one lacks, or that sees another consumer.
    pub(crate) fn rechecks(&self, request: TriedRequest<'_>) -> bool {
        let has_new_consumer = request.consumer.is_some_and(|id| self.triable.contains_key(&(Kind::CONSUMERS, id)));
        let is_kept = |old: &Instance| {
            !self.triable.contains_key(&(Kind::PLUGINS, old.id)) && request.new_instances().any(|new| new.id == old.id)
        };
        let mut changed = request.old_instances().filter(|old| has_new_consumer || !is_kept(old));
        changed.any(|old| old.plugin.may_refuse() || controls_access(old))
    }
}

impl<'a> TriedRequest<'a> {
    /// Creates a request that no plugin has seen yet. Both arguments are pairs: old configuration, new configuration.
    pub(crate) fn new([old, new]: [Option<&'a RoutePlan>; 2], groups: [&'a GroupDirectory; 2]) -> Self {
        Self { old, new, groups, consumer: None, depth: RequestDepth::default(), failed: &[], selected: &[] }
    }

    /// Whether the request has passed the plugins of a route that lacks a restriction of its old one.
    pub(crate) fn is_unguarded(self) -> bool {
        let is_lost = |old: &Instance| self.new_instances().all(|new| new.name != old.name);
        self.old_instances()
            .any(|old| self.reaches(old) && self.meets_condition(old) && is_lost(old) && controls_access(old))
    }

    fn old_instances(self) -> impl Iterator<Item = &'a Instance> {
        self.old.into_iter().flat_map(move |plan| plan.chain.applicable_to(self.consumer, self.groups[0]))
    }

    fn new_instances(self) -> impl Iterator<Item = &'a Instance> {
        self.new.into_iter().flat_map(move |plan| plan.chain.applicable_to(self.consumer, self.groups[1]))
    }

    fn reaches(self, instance: &Instance) -> bool {
        match self.depth {
            RequestDepth::Route => false,
            RequestDepth::Plugin(priority) => instance.priority >= priority || instance.plugin.phases().skips_access,
            RequestDepth::Service(_) => true,
        }
    }

    /// False if a condition has skipped the instance, or might have in the configuration that has not served the request.
    fn meets_condition(self, instance: &Instance) -> bool {
        let is_pending = |plan: &RoutePlan| matches!(plan.chain.on_route(instance), OnRoute::Pending(_));
        self.selected.contains(&instance.id) || !self.old.into_iter().chain(self.new).any(is_pending)
    }

    fn has_failed_at(self, target: Uuid) -> bool {
        !self.failed.is_empty() && has_address(self.new, target, |address| self.failed.contains(&address.socket))
    }

    /// Whether the target has answered. One that takes no requests any more is tried by the others, unless this node did
    /// not use it either.
    fn tries_target(self, target: Uuid) -> bool {
        let RequestDepth::Service(answering) = self.depth else { return false };
        let mut targets = self.new.and_then(upstream_of).into_iter().flat_map(|upstream| upstream.targets.iter());
        if targets.any(|it| it.id == target && it.weight > 0) {
            has_address(self.new, target, |address| address.socket == answering)
        } else {
            !has_address(self.old, target, |address| address.level > 0)
        }
    }
}

fn controls_access(instance: &Instance) -> bool {
    bundled::facts(&instance.name).controls_access()
}

/// Whether a target in the upstream of a route has an address that passes `test`.
fn has_address(plan: Option<&RoutePlan>, target: Uuid, test: impl Fn(&PoolAddress) -> bool) -> bool {
    plan.and_then(upstream_of).map(|upstream| upstream.pool.current()).is_some_and(|pool| {
        let mut addresses = pool.addresses.iter().filter(|address| test(address));
        addresses.any(|address| pool.targets.get(address.target as usize).is_some_and(|it| it.id == target))
    })
}

fn upstream_of(plan: &RoutePlan) -> Option<&UpstreamGroup> {
    match &plan.service.as_ref()?.backend {
        ServiceBackend::Group(group) => Some(group),
        ServiceBackend::Host { .. } => None,
    }
}
