//! Decides whether a route is open, by following the request of a stranger through its plugins.

use serde_json::Value;
use tidegate_base::clock::unix_s;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_entity::Entity;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::syntax::condition::wording::RequestSet;
use tidegate_plugins::installed;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::answers::route_table::RouteAccess;
use crate::condition_fields;
use crate::endpoints::route_table::exemption::Exemption;
use crate::endpoints::route_table::plugins::{StoredPlugin, StrangerKey};
use crate::endpoints::route_table::survey::RouteSurvey;

#[derive(Clone)]
pub(super) struct AccessVerdict {
    pub access: RouteAccess,
    /// `None` if a plugin that the table lists refuses strangers.
    pub reason: Option<String>,
    /// The requests without a credential that may reach the service.
    pub admitted: RequestSet,
}

/// The request of a stranger on its way through the plugins of a route.
#[derive(Clone, Copy)]
struct StrangerWalk<'a> {
    survey: &'a RouteSurvey<'a>,
    plan: &'a RoutePlan,
    /// The methods of the route; empty for all.
    methods: &'a [&'a str],
    /// The anonymous consumer.
    consumer: Option<Uuid>,
}

impl AccessVerdict {
    fn new(access: RouteAccess, reason: impl Into<String>) -> Self {
        let admitted = if access >= RouteAccess::Protected { RequestSet::NONE } else { RequestSet::ALL };
        Self { access, reason: Some(reason.into()), admitted }
    }

    /// Returns the verdict for requests that must pass both. Of two with equal access, this one gives the reason.
    fn or_narrower(self, other: Self) -> Self {
        let admitted = self.admitted.clone().and(other.admitted.clone());
        Self { admitted, ..if other.access > self.access { other } else { self } }
    }

    /// Returns the verdict for a route on which some `requests` get the `other` one instead.
    fn except(self, requests: RequestSet, other: Self) -> Self {
        let admitted = self.admitted.clone().or(requests.and(other.admitted));
        match self.access {
            RouteAccess::Closed if other.access == RouteAccess::Closed => self,
            RouteAccess::Open | RouteAccess::Unknown => self,
            _ if admitted.is_all() => Self::new(RouteAccess::Open, "conditions exempt all requests"),
            RouteAccess::Protected | RouteAccess::Closed => Self { access: RouteAccess::Protected, admitted, ..self },
        }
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
    let methods = Vec::from_iter(list("methods").iter().filter_map(Value::as_str));
    let walk = StrangerWalk { survey, plan, methods: &methods, consumer: None };
    let verdict = walk.after(None, AccessVerdict::new(RouteAccess::Open, "no authentication applies"));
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

impl StrangerWalk<'_> {
    /// Follows the request through the instances after `previous`. Continues after a refusal, because a later plugin may
    /// close the route for all clients.
    fn after(self, previous: Option<&Instance>, mut verdict: AccessVerdict) -> AccessVerdict {
        let survey = self.survey;
        let directory = &survey.snapshot.directory;
        let stranger = StrangerKey { sends_options: self.methods == ["OPTIONS"], consumer: self.consumer };
        let mut instances = self.plan.chain.in_scope(self.consumer, &directory.groups);
        instances.retain(|(instance, _)| previous.is_none_or(|previous| runs_before(previous, instance)));

        for (instance, on_route) in instances {
            let is_broken = survey.broken.contains(&instance.id);
            let kind = installed::facts(&instance.name).protection_kind();
            // Most plugins refuse no stranger whatever their config is, so their entities need not be read.
            if !is_broken && kind.is_none_or(|kind| kind == ProtectionKind::Limit) {
                continue;
            }
            let Some(plugin) = survey.plugins.get(instance.id) else { continue };
            let name =
                if plugin.is_visible { plugin.name.as_str() } else { "a plugin outside the scope of this token" };
            let is_login = kind == Some(ProtectionKind::Authentication);
            let fate = survey.fate(&plugin, stranger);
            let Exemption { requests: exempt, is_for_strangers } = self.exemption(on_route, &plugin);

            if exempt.is_all() {
                if verdict.access == RouteAccess::Open && (is_login || fate == StrangerFate::Refused) {
                    let whom = if on_route.is_skipped() { "this route" } else { "strangers" };
                    verdict.reason = Some(format!("the condition of {name} exempts {whom}"));
                }
                continue;
            }
            if verdict.access == RouteAccess::Open && is_login {
                verdict.reason = Some("its authentication admits strangers".to_owned());
            }

            let protected = |reason: String| AccessVerdict::new(RouteAccess::Protected, reason);
            let mut found = match fate {
                _ if is_broken && !is_for_strangers => {
                    AccessVerdict::new(self.if_nobody_passes(&plugin, on_route), format!("{name} cannot run"))
                }
                StrangerFate::Passes => continue,
                StrangerFate::PassesAs(consumer) => match directory.find_by_id_or_username(&consumer) {
                    Some(consumer) if is_blocked(survey, consumer.id) => {
                        protected(format!("the anonymous consumer of {name} is blocked"))
                    }
                    Some(consumer) => return self.after_login(instance, consumer.id, exempt, verdict),
                    None => protected(format!(
                        "the anonymous consumer of {name} does not exist, so strangers get status 500"
                    )),
                },
                StrangerFate::Refused => refusal(name, &plugin, stranger),
                // An answer to some requests, such as those for a retired path, does not protect the others.
                StrangerFate::NobodyPasses if is_for_strangers => continue,
                StrangerFate::NobodyPasses => match self.if_nobody_passes(&plugin, on_route) {
                    RouteAccess::Closed => {
                        AccessVerdict::new(RouteAccess::Closed, format!("{name} answers all requests"))
                    }
                    RouteAccess::Open | RouteAccess::Unknown | RouteAccess::Protected => {
                        refusal(name, &plugin, stranger)
                    }
                },
                StrangerFate::Undecided => {
                    AccessVerdict::new(RouteAccess::Unknown, format!("the code of {name} decides"))
                }
            };
            found.admitted = found.admitted.or(exempt);
            verdict = verdict.or_narrower(found);
        }
        verdict
    }

    /// Continues as the anonymous consumer, for which later plugins may have other instances. The `exempt` requests skip
    /// the login, and so they also evade those instances.
    fn after_login(
        self,
        login: &Instance,
        consumer: Uuid,
        exempt: RequestSet,
        verdict: AccessVerdict,
    ) -> AccessVerdict {
        let of_consumer = Self { consumer: Some(consumer), ..self }.after(Some(login), verdict.clone());
        if exempt.is_none() {
            return of_consumer;
        }
        of_consumer.except(exempt, self.after(Some(login), verdict))
    }

    fn exemption(self, on_route: OnRoute<'_>, plugin: &StoredPlugin) -> Exemption {
        let condition = match on_route {
            OnRoute::Runs => return Exemption::NONE,
            OnRoute::Skipped(_) => return Exemption::ALL,
            OnRoute::Pending(pending) => pending.condition(),
        };
        let directory = &self.survey.snapshot.directory;
        let consumer = self.consumer.and_then(|id| directory.find_consumer(id));
        let mut known = condition_fields::of_route(self.plan).without_login();
        if let Some(consumer) = &consumer {
            known =
                condition_fields::with_groups(condition_fields::with_consumer(known, consumer), consumer, directory);
        }

        // After the logins, a transformer may have replaced the method.
        let is_login = plugin.facts.protection_kind() == Some(ProtectionKind::Authentication);
        let mut exemption = Exemption::of(condition, known, if is_login { self.methods } else { &[] });
        if !plugin.is_visible && !exemption.requests.is_all() && !exemption.requests.is_none() {
            exemption.requests = RequestSet::named("requests that a plugin outside the scope of this token exempts");
        }
        exemption
    }

    /// Returns the access to a route with an instance that no request passes. Some clients may get another instance, or
    /// skip this one.
    fn if_nobody_passes(self, plugin: &StoredPlugin, on_route: OnRoute<'_>) -> RouteAccess {
        let depends_on_client = matches!(on_route, OnRoute::Pending(_))
            || self.survey.plugins.personal(&self.plan.entity).iter().any(|other| other.name == plugin.name);
        if depends_on_client { RouteAccess::Protected } else { RouteAccess::Closed }
    }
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
    AccessVerdict { access: RouteAccess::Protected, reason, admitted: RequestSet::NONE }
}

/// A chain is in descending order of priority and plugin. Labels decide nothing here, because a login has none.
fn runs_before(login: &Instance, other: &Instance) -> bool {
    (login.priority, &*login.name) > (other.priority, PluginName::split(&other.name).plugin)
}
