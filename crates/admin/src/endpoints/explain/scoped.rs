//! Removes from an explanation all that is outside the scope of its caller.

use http::StatusCode;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_entity::Kind;

use crate::answers::explanation::{Explanation, RouteLoss};
use crate::team::TeamView;

/// The candidates must be those of the team already.
pub(super) fn reply(team: Option<&TeamView>, mut explained: Explanation) -> Reply {
    let Some(team) = team else { return typed::ok(explained) };
    if explained.route.as_ref().is_some_and(|route| !team.has(Kind::ROUTES, route.id)) {
        return refusal(&explained);
    }

    let mut hidden = Vec::new();
    if explained.consumer.take_if(|consumer| !team.has(Kind::CONSUMERS, consumer.id)).is_some() {
        hidden.push("the consumer");
    }
    let mut plugins = Vec::from_iter(explained.plugins.extract_if(.., |plugin| !team.has(Kind::PLUGINS, plugin.id)));
    if !plugins.is_empty() {
        hidden.push("further plugins that run");
    }
    plugins.extend(explained.skipped.extract_if(.., |plugin| !team.has(Kind::PLUGINS, plugin.id)));
    for plugin in explained.plugins.iter_mut().chain(&mut explained.skipped) {
        plugin.replaces.retain(|replaced| team.has(Kind::PLUGINS, replaced.id));
    }
    explained.cache.take_if(|_| plugins.iter().any(|plugin| plugin.name.starts_with("proxy-cache")));
    if explained.service.take_if(|service| !team.has(Kind::SERVICES, service.id)).is_some() {
        explained.upstream = None;
        hidden.push("the service");
    }
    if explained.upstream.take_if(|it| it.id.is_some_and(|id| team.is_foreign(Kind::UPSTREAMS, id))).is_some() {
        hidden.push("the upstream");
    }

    if !hidden.is_empty() {
        let earlier = explained.note.map(|note| note + "; ").unwrap_or_default();
        explained.note = Some(format!("{earlier}not visible to this token: {}", hidden.join(", ")));
    }
    typed::ok(explained)
}

/// Names the routes of the team that have nearly matched.
fn refusal(explained: &Explanation) -> Reply {
    let mut text = "a route outside the scope of this token gets the request".to_owned();
    for other in &explained.candidates {
        let name = other.route.name.clone().unwrap_or_else(|| other.route.id.to_string());
        text += &match &other.lost {
            RouteLoss::LowerPriority => format!("; '{name}' has a lower priority"),
            RouteLoss::ServiceDisabled => format!("; the service of '{name}' is disabled"),
            RouteLoss::Mismatch(field) => format!("; '{name}' has other {field}"),
        };
    }
    reply::message(StatusCode::FORBIDDEN, &text)
}
