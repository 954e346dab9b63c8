//! Describes one route: what it matches, which protections run for it, why the others do not, and its holes.

use std::rc::Rc;

use tidegate_access::effects::review::routes::{Exposure, RouteReview};
use tidegate_base::pace;
use tidegate_entity::kinds::route::{Route, RouteAddress};
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::installed;
use tidegate_snapshot::plan::RoutePlan;

use crate::answers::route_table::{ListedRoute, RouteAccess, RouteExposure, RouteMatches, RoutePlugin};
use crate::answers::shared::NamedEntity;
use crate::endpoints::route_table::plugins::StoredPlugin;
use crate::endpoints::route_table::survey::RouteSurvey;
use crate::endpoints::route_table::verdict::AccessVerdict;

/// What is outside the scope of the caller is left out, and the note says so, as in an explanation.
pub(super) fn of(survey: &RouteSurvey<'_>, route: &Entity, verdict: AccessVerdict, review: RouteReview) -> ListedRoute {
    pace::yield_point();
    let mut row = ListedRoute {
        id: route.id(),
        name: route.text_member("name").map(Into::into),
        intended: review.is_intended,
        exposes: review.exposes.into_iter().map(|it| exposure(survey, it)).collect(),
        exposed_by: review.exposed_by.into_iter().map(|it| exposure(survey, it)).collect(),
        forgeable_headers: review.forgeable_headers,
        review_incomplete: !review.is_complete,
        access: verdict.access.into(),
        reason: verdict.reason,
        ..ListedRoute::default()
    };
    if verdict.access == RouteAccess::Protected && !verdict.admitted.is_none() {
        row.except = Some(verdict.admitted.to_string());
    }
    let mut hidden = Vec::new();

    if let Some(plan) = survey.plan(route) {
        let instances = plan.chain.applicable_to(None, &survey.snapshot.directory.groups);
        let mut running = Vec::from_iter(instances.filter_map(|instance| survey.plugins.get(instance.id)));
        running.retain(|plugin| plugin.facts.protection_kind().is_some() || survey.broken.contains(&plugin.id));
        if running.iter().any(|plugin| !plugin.is_visible) {
            hidden.push("further plugins that run");
        }
        row.plugins = running.iter().filter(|it| it.is_visible).map(|it| shown_running(survey, it)).collect();
        row.inactive = inactive(survey, route, plan, &running);
        if is_for_streams(plan) {
            // A plugin runs for all streams, whatever its condition says.
            for plugin in &mut row.plugins {
                plugin.condition = None;
            }
        } else {
            row.per_consumer = survey.plugins.personal(route);
            row.per_consumer.retain(|it| it.consumers + it.groups > 0 && is_protection(&it.name));
        }
    }

    match survey.service(route) {
        Some(service) if survey.source.shows(&service) => {
            row.service = Some(NamedEntity { id: service.id(), name: service.text_member("name").map(Into::into) });
        }
        Some(_) => hidden.push("the service"),
        None => {}
    }
    row.note = (!hidden.is_empty()).then(|| format!("not visible to this token: {}", hidden.join(", ")));
    row.matches = route.read().map(matches).unwrap_or_default();
    row
}

fn exposure(survey: &RouteSurvey<'_>, exposure: Exposure) -> RouteExposure {
    let other = exposure.route.and_then(|id| survey.source.get(Kind::ROUTES, id));
    let (like, path) = exposure.like.unzip();
    RouteExposure {
        route: other.map(|route| NamedEntity { id: route.id(), name: route.text_member("name").map(Into::into) }),
        plugin: exposure.plugin,
        certain: exposure.is_certain,
        example: exposure.example,
        like,
        path,
        fix: exposure.fix,
    }
}

fn shown_running(survey: &RouteSurvey<'_>, plugin: &StoredPlugin) -> RoutePlugin {
    let mut shown = plugin.shown();
    if survey.broken.contains(&plugin.id) {
        shown.remark = Some("it cannot be built, so its requests fail; the log of the node says why".to_owned());
    }
    shown
}

/// Returns the protections whose scope includes the route, and that are not among the `running` ones.
fn inactive(
    survey: &RouteSurvey<'_>,
    route: &Entity,
    plan: &RoutePlan,
    running: &[Rc<StoredPlugin>],
) -> Vec<RoutePlugin> {
    let in_scope = plan.chain.in_scope(None, &survey.snapshot.directory.groups);
    let selected = Vec::from_iter(in_scope.iter().filter_map(|(instance, _)| survey.plugins.get(instance.id)));
    let mut attached = survey.plugins.general(route);
    attached.retain(|it| it.is_visible && is_protection(&it.name) && running.iter().all(|other| other.id != it.id));
    let shown = |it: &Rc<StoredPlugin>| RoutePlugin { remark: Some(why_inactive(it, plan, &selected)), ..it.shown() };
    attached.iter().map(shown).collect()
}

/// `selected`: the instances with the narrowest scopes, also if their conditions skip them.
fn why_inactive(plugin: &StoredPlugin, plan: &RoutePlan, selected: &[Rc<StoredPlugin>]) -> String {
    let layer = plugin.facts.layer(plugin.config());
    let replacement = selected.iter().find(|it| it.name == plugin.name && it.facts.layer(it.config()) == layer);
    match replacement {
        _ if !plugin.is_enabled() => "it is disabled".to_owned(),
        _ if is_for_streams(plan) && !plugin.runs_for_streams() => "it does not run for streams".to_owned(),
        _ if !is_for_streams(plan) && !plugin.runs_for_requests() => {
            "its protocols are only those of streams".to_owned()
        }
        Some(other) if other.id == plugin.id => "its condition is false on this route".to_owned(),
        Some(other) if other.is_visible => format!("the instance of the {} replaces it", other.scope()),
        Some(_) => "an instance outside the scope of this token replaces it".to_owned(),
        None => "it is stored without effect".to_owned(),
    }
}

fn is_protection(plugin: &str) -> bool {
    installed::facts(plugin).protection_kind().is_some()
}

fn is_for_streams(plan: &RoutePlan) -> bool {
    plan.protocols.is_empty()
}

/// The values of headers are left out, because some routes compare one with a secret.
fn matches(route: Route) -> RouteMatches {
    RouteMatches {
        protocols: route.protocols,
        methods: route.methods.unwrap_or_default(),
        hosts: route.hosts.unwrap_or_default(),
        paths: route.paths.unwrap_or_default(),
        headers: route.headers.unwrap_or_default().into_keys().collect(),
        snis: route.snis.unwrap_or_default(),
        sources: route.sources.iter().flatten().map(address).collect(),
        destinations: route.destinations.iter().flatten().map(address).collect(),
        expression: route.expression,
    }
}

fn address(address: &RouteAddress) -> String {
    let port = address.port.map(|port| format!("port {port}"));
    Vec::from_iter(address.ip.clone().into_iter().chain(port)).join(" ")
}
