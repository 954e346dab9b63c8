//! Decides whether a route is open, by following the request of a stranger through its plugins.

use std::collections::VecDeque;

use serde_json::Value;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::chain::Instance;
use tidegate_entity::Entity;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_plugins::installed;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::answers::route_table::RouteAccess;
use crate::endpoints::route_table::plugins::{StoredPlugin, StrangerKey};
use crate::endpoints::route_table::survey::RouteSurvey;

pub(super) struct AccessVerdict {
    pub access: RouteAccess,
    /// `None` if a plugin that the table lists refuses strangers.
    pub reason: Option<String>,
}

impl AccessVerdict {
    fn new(access: RouteAccess, reason: impl Into<String>) -> Self {
        Self { access, reason: Some(reason.into()) }
    }

    /// Returns the verdict that admits fewer clients, and of two equal ones this one.
    fn or_narrower(self, other: Self) -> Self {
        if other.access > self.access { other } else { self }
    }
}

pub(super) fn of(survey: &RouteSurvey<'_>, route: &Entity) -> AccessVerdict {
    let Some(plan) = survey.plan(route) else { return of_unserved(survey, route) };
    if plan.build_error.is_some() {
        return AccessVerdict::new(RouteAccess::Closed, "its service cannot be used, so all requests fail");
    }
    if plan.service.is_none() && !survey.plugins.general(route).iter().any(|plugin| may_serve(plugin)) {
        return AccessVerdict::new(RouteAccess::Closed, "it has no service");
    }

    let matchers = route.members(&["methods", "sources"]);
    let list = |field| value_at(&matchers, field).as_array().map(Vec::as_slice).unwrap_or_default();
    let verdict = of_plugins(survey, route, plan, list("methods") == ["OPTIONS"]);
    let sources = list("sources");
    if sources.is_empty() || sources.iter().any(includes_all_clients) {
        return verdict;
    }
    verdict.or_narrower(AccessVerdict::new(RouteAccess::Protected, "it matches only its sources"))
}

/// A route that the snapshot lacks is not called closed, because the next snapshot may have it.
fn of_unserved(survey: &RouteSurvey<'_>, route: &Entity) -> AccessVerdict {
    if survey.service(route).is_some_and(|service| *value_at(&service.members(&["enabled"]), "enabled") == false) {
        AccessVerdict::new(RouteAccess::Closed, "its service is disabled, so its requests go to another route or none")
    } else {
        AccessVerdict::new(RouteAccess::Unknown, "it is not served: it cannot be compiled, or has just changed")
    }
}

/// Whether a plugin may do the work of a service, by calling a function or a model.
fn may_serve(plugin: &StoredPlugin) -> bool {
    let categories = [PluginCategory::Functions, PluginCategory::Ai, PluginCategory::Custom];
    plugin.is_enabled() && categories.contains(&plugin.facts.category)
}

fn includes_all_clients(source: &Value) -> bool {
    source["ip"].as_str().is_none_or(|network| network.ends_with("/0"))
}

/// Continues after a refusal, because a later plugin may close the route for all clients.
fn of_plugins(survey: &RouteSurvey<'_>, route: &Entity, plan: &RoutePlan, sends_options: bool) -> AccessVerdict {
    let directory = &survey.snapshot.directory;
    let mut stranger = StrangerKey { sends_options, consumer: None };
    let mut pending = VecDeque::from_iter(plan.chain.applicable_to(None, &directory.groups));
    let mut verdict = AccessVerdict::new(RouteAccess::Open, "no authentication applies");

    while let Some(instance) = pending.pop_front() {
        let is_broken = survey.broken.contains(&instance.id);
        let kind = installed::facts(&instance.name).protection_kind();
        // Most plugins refuse no stranger whatever their config is, so their entities need not be read.
        if !is_broken && kind.is_none_or(|kind| kind == ProtectionKind::Limit) {
            continue;
        }
        let Some(plugin) = survey.plugins.get(instance.id) else { continue };
        if verdict.access == RouteAccess::Open && kind == Some(ProtectionKind::Authentication) {
            verdict = AccessVerdict::new(RouteAccess::Open, "its authentication admits strangers");
        }

        let name = if plugin.is_visible { plugin.name.as_str() } else { "a plugin outside the scope of this token" };
        let found = match survey.fate(&plugin, stranger) {
            _ if is_broken => {
                AccessVerdict::new(if_nobody_passes(survey, route, &plugin), format!("{name} cannot run"))
            }
            StrangerFate::Passes => continue,
            StrangerFate::PassesAs(consumer) => match directory.find_by_id_or_username(&consumer) {
                Some(consumer) if is_blocked(survey, consumer.id) => {
                    AccessVerdict::new(RouteAccess::Protected, format!("the anonymous consumer of {name} is blocked"))
                }
                Some(consumer) => {
                    // The later plugins may have instances for this consumer or its groups.
                    stranger.consumer = Some(consumer.id);
                    let all = plan.chain.applicable_to(stranger.consumer, &directory.groups);
                    pending = all.filter(|other| runs_before(instance, other)).collect();
                    continue;
                }
                None => AccessVerdict::new(
                    RouteAccess::Protected,
                    format!("the anonymous consumer of {name} does not exist, so strangers get status 500"),
                ),
            },
            StrangerFate::Refused => refusal(name, &plugin, stranger),
            StrangerFate::NobodyPasses => match if_nobody_passes(survey, route, &plugin) {
                RouteAccess::Closed => AccessVerdict::new(RouteAccess::Closed, format!("{name} answers all requests")),
                RouteAccess::Open | RouteAccess::Unknown | RouteAccess::Protected => refusal(name, &plugin, stranger),
            },
            StrangerFate::Undecided => AccessVerdict::new(RouteAccess::Unknown, format!("the code of {name} decides")),
        };
        verdict = verdict.or_narrower(found);
    }
    verdict
}

fn is_blocked(survey: &RouteSurvey<'_>, consumer: Uuid) -> bool {
    let now_s = unix_s().try_into().unwrap_or_default();
    survey.snapshot.directory.blocks().is_some_and(|blocks| blocks.of_consumer(consumer, now_s).is_some())
}

fn refusal(name: &str, plugin: &StoredPlugin, stranger: StrangerKey) -> AccessVerdict {
    let reason = match stranger.consumer {
        Some(_) => Some(format!("{name} refuses the anonymous consumer")),
        None => (!plugin.is_visible).then(|| format!("{name} refuses strangers")),
    };
    AccessVerdict { access: RouteAccess::Protected, reason }
}

/// Returns the access to a route with an instance that no request passes. Some consumers may get another instance.
fn if_nobody_passes(survey: &RouteSurvey<'_>, route: &Entity, plugin: &StoredPlugin) -> RouteAccess {
    let depends_on_consumer = survey.plugins.personal(route).iter().any(|other| other.name == plugin.name);
    if depends_on_consumer { RouteAccess::Protected } else { RouteAccess::Closed }
}

/// A chain is in descending order of priority and name.
fn runs_before(one: &Instance, other: &Instance) -> bool {
    (one.priority, &one.name) > (other.priority, &other.name)
}
