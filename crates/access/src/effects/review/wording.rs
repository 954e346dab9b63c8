//! The texts of findings. For a token with a scope, they have no name or value of a foreign entity.

use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::config_view::shown;
use tidegate_entity::kind::plugin_facts::weakening::Weakening;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::labels;
use crate::effects::review::analysis::{Analysis, ROUTES_MAX};
use crate::effects::review::example::shown_path;
use crate::effects::review::finding::{Finding, Hole, HoleFix, Loss, RouteTrap};
use crate::effects::review::label_advice::{ConfigSource, LabelAdvice};
use crate::effects::transition::ScopedWrite;
use crate::effects::transition::WriteSide::After;

const INCOMPLETE: &str = "the review stopped early, because it concerns too many routes and plugins, so further \
                          requests may lose a protection: check the result with 'tidegate routes'";

pub(super) fn warnings(analysis: &Analysis<'_>, source: ConfigSource, is_complete: bool) -> Vec<String> {
    let findings = analysis.findings.borrow();
    let mut advice = LabelAdvice::new(analysis.write, source);
    let texts = findings.iter().map(|finding| warning(analysis, finding, &mut advice));
    (!is_complete).then(|| INCOMPLETE.to_owned()).into_iter().chain(texts).chain(analysis.remarks.take()).collect()
}

/// Returns how the cause of a finding may open access, as the end of a sentence. It is stored, so it names no entity.
pub(super) fn opening(finding: &Finding) -> String {
    match &finding.loss {
        Loss::Rerouted { .. } | Loss::OtherService => {
            format!("it takes requests away from their {}", finding.lost.name)
        }
        Loss::Exposed { hole: Some(_), .. } => {
            format!("it lets requests reach the paths of another route without its {}", finding.lost.name)
        }
        Loss::Exposed { hole: None, .. } => {
            format!(
                "a plugin rewrites paths, so requests may reach those of another route without its {}",
                finding.lost.name
            )
        }
        Loss::Deleted | Loss::Disabled => "it ends a login or a restriction".to_owned(),
        Loss::Moved(field) => format!("it changes {field}, and so where the plugin runs"),
        Loss::Weakened(weakening) => format!("it changes config.{}", weakening.field),
        Loss::Replaced { .. } => "it replaces a plugin with a wider scope".to_owned(),
        Loss::Skipped(_) => format!("a condition may skip {} for more requests", finding.lost.name),
        Loss::GuestAppears => "a login admits strangers as this consumer".to_owned(),
        Loss::GuestUnblocked => "a login admits strangers as the blocked consumer".to_owned(),
        Loss::Regrouped { .. } => "it changes the groups of a consumer".to_owned(),
    }
}

fn warning(analysis: &Analysis<'_>, finding: &Finding, advice: &mut LabelAdvice<'_>) -> String {
    let write = analysis.write;
    let clients = match finding.clients {
        PluginAudience::All => String::new(),
        PluginAudience::Group(id) => format!(" of {}", label(write, Kind::CONSUMER_GROUPS, id)),
        PluginAudience::Consumer(id) => format!(" of {}", label(write, Kind::CONSUMERS, id)),
    };
    let routes = route_list(write, &finding.routes);
    let part = if is_partial(analysis, finding) { "part of " } else { "" };
    let lose = if finding.lost.is_custom() { "may lose" } else { "lose" };
    let some = if is_for_some_requests(write, finding) { "some " } else { "" };
    let plugin = shown(&finding.lost.name);
    let (reason, fix) = reason_and_fix(write, finding, advice);

    let taker = if let Loss::Rerouted { to, .. } = finding.loss { Some(to) } else { None };
    let is_visible = match (&finding.loss, finding.routes.first()) {
        (Loss::Exposed { by, .. }, Some(route)) => shows_paths(write, [*by, *route]),
        _ if tests_request_unseen(&finding.lost) || finding.winner().is_some_and(tests_request_unseen) => false,
        _ => !finding.routes.iter().chain(&taker).any(|id| write.is_foreign(Kind::ROUTES, *id)),
    };
    let example = if is_visible { finding.example.as_ref().map(|it| format!(" (example: {it})")) } else { None };
    let example = example.unwrap_or_default();
    format!(
        "{some}requests{clients} to {routes} {lose} {part}the protection of {plugin}{example}, because {reason}: {fix}"
    )
}

/// Whether a condition skips only a part of the requests of the first route.
fn is_for_some_requests(write: &ScopedWrite<'_>, finding: &Finding) -> bool {
    let Loss::Skipped(by) = &finding.loss else { return false };
    let route = finding.routes.first().and_then(|id| write.served(After, *id));
    route.is_some_and(|route| by.runs(&labels::at(write, After, route)) != Ok(false))
}

/// Whether an example could show a constant of a foreign condition.
fn tests_request_unseen(plugin: &AttachedPlugin) -> bool {
    plugin.is_foreign && plugin.tests(|field| !field.is_of_route())
}

/// Whether some of the protection remains. A login with an anonymous consumer refuses nobody, but another login may.
fn is_partial(analysis: &Analysis<'_>, finding: &Finding) -> bool {
    match &finding.loss {
        Loss::Weakened(weakening) if weakening.field == "anonymous" => {
            let mut routes = finding.routes.iter().filter_map(|id| analysis.write.served(After, *id));
            routes.all(|route| analysis.has_login(route, finding.clients).unwrap_or_default())
        }
        loss => matches!(loss, Loss::Weakened(_) | Loss::Regrouped { .. }),
    }
}

fn reason_and_fix(write: &ScopedWrite<'_>, finding: &Finding, advice: &mut LabelAdvice<'_>) -> (String, String) {
    let lost = &finding.lost;
    let (reason, undoing) = match &finding.loss {
        Loss::Rerouted { to, trap: Some(trap), .. } => {
            let (reason, fix) = trap_and_fix(*trap);
            return (format!("{} {reason}", label(write, Kind::ROUTES, *to)), fix.to_owned());
        }
        Loss::Replaced { by, weakening } => {
            let [winner, loser] = [by, lost].map(|plugin| place(write, plugin));
            let how = how(weakening, by.is_foreign || lost.is_foreign);
            return (format!("{winner} replaces {loser}, and {how}"), advice.fix(finding, by, place));
        }
        Loss::Exposed { by, is_wide_open, hole } => {
            let routes = [*by, finding.routes.first().copied().unwrap_or_default()];
            let route = label(write, Kind::ROUTES, *by);
            let route = if *is_wide_open && !write.is_foreign(Kind::ROUTES, *by) {
                route.replacen("route", "open route", 1)
            } else {
                route
            };
            let reason = match hole {
                Some(hole) if shows_paths(write, routes) => format!(
                    "{route} forwards that request as {}, like the protected request {}",
                    shown_path(&hole.arrival),
                    hole.like
                ),
                _ => format!("{route} forwards requests to the same paths of the same server"),
            };
            return (reason, hole_fix(write, hole.as_deref(), routes, lost));
        }
        Loss::Rerouted { to, is_exception, .. } => {
            let reason = format!("they go to {} instead", label(write, Kind::ROUTES, *to));
            if *is_exception {
                return (
                    reason,
                    "add the plugin to that route, or the tag intent:public if that is intended".to_owned(),
                );
            }
            (reason, "add the plugin to that route".to_owned())
        }
        Loss::OtherService => {
            ("the route gets another service".to_owned(), "add the plugin to that service".to_owned())
        }
        Loss::Skipped(by) if finding.winner().is_some() => {
            let [winner, loser] = [by, lost].map(|plugin| place(write, plugin));
            return (
                format!("{winner} replaces {loser} even where its condition is false"),
                advice.fix(finding, by, place),
            );
        }
        Loss::Skipped(_) if finding.cause.0 == Kind::PLUGINS => {
            ("the plugin's new condition is false for them".to_owned(), "keep the condition as it was".to_owned())
        }
        Loss::Skipped(by) => (
            format!("a name, tag or group makes the condition of {} false for them", place(write, by)),
            "choose another, or change the condition".to_owned(),
        ),
        Loss::Deleted => ("the plugin is deleted".to_owned(), "keep or restore the plugin".to_owned()),
        Loss::Disabled => ("the plugin is disabled".to_owned(), "set enabled to true".to_owned()),
        Loss::Moved(field) => {
            (format!("the plugin's field {field} changes"), "create a second plugin instead".to_owned())
        }
        Loss::Weakened(weakening) => {
            (how(weakening, lost.is_foreign), format!("keep the earlier config.{}", weakening.field))
        }
        Loss::GuestAppears => {
            let guest = label(write, finding.cause.0, finding.cause.1);
            (
                format!("those without a credential pass as {guest}"),
                "remove config.anonymous from the plugin".to_owned(),
            )
        }
        Loss::GuestUnblocked => (
            "those without a credential pass as the anonymous consumer once its block has ended".to_owned(),
            "remove config.anonymous from the plugin".to_owned(),
        ),
        Loss::Regrouped { group, is_denied: true } => {
            (format!("they leave the denied group '{}'", shown(group)), "keep that group".to_owned())
        }
        Loss::Regrouped { group, is_denied: false } => {
            (format!("they get the allowed group '{}'", shown(group)), "choose another group".to_owned())
        }
    };
    (reason, format!("unless that is intended, {undoing}"))
}

/// Whether the caller may see the paths of two routes, and those at their servers.
pub(super) fn shows_paths(write: &ScopedWrite<'_>, routes: [Uuid; 2]) -> bool {
    let service = |route| write.served(After, route).and_then(|it| it.service);
    !routes.into_iter().any(|id| {
        write.is_foreign(Kind::ROUTES, id) || service(id).is_some_and(|it| write.is_foreign(Kind::SERVICES, it))
    })
}

/// Returns the way out of a hole between an open and a protected route. `None` is a possible hole.
pub(super) fn hole_fix(
    write: &ScopedWrite<'_>,
    hole: Option<&Hole>,
    routes: [Uuid; 2],
    lost: &AttachedPlugin,
) -> String {
    let [open, protected] = routes.map(|id| label(write, Kind::ROUTES, id));
    let plugin = shown(&lost.name);
    let fix = hole.map_or(HoleFix::Protect, |hole| hole.fix);
    // The app has to serve another path then, so the advice says which.
    let keep_path = |at: usize| {
        let route = [&open, &protected][at];
        match hole.map(|hole| &hole.whole_paths[at]) {
            Some(path) if !path.is_empty() && shows_paths(write, routes) => {
                format!("set strip_path=false on {route} (the app then receives {})", shown_path(path))
            }
            _ => format!("set strip_path=false on {route}"),
        }
    };
    // A team can neither change a foreign route, nor state that its own evades a foreign plugin on purpose.
    if lost.is_foreign || routes.iter().any(|id| write.is_foreign(Kind::ROUTES, *id)) {
        return match fix {
            HoleFix::KeepOpenPath if !write.is_foreign(Kind::ROUTES, routes[0]) => keep_path(0),
            _ => "ask an operator".to_owned(),
        };
    }

    let change = match fix {
        HoleFix::Declare => return format!("add {plugin} to {open}, or the tag intent:public if that is intended"),
        HoleFix::KeepOpenPathAndDeclare => {
            return format!("{}, and give it the tag intent:public", keep_path(0));
        }
        HoleFix::KeepOpenPath => return keep_path(0),
        HoleFix::KeepProtectedPath => keep_path(1),
        HoleFix::KeepBothPaths => "set strip_path=false on both routes".to_owned(),
        HoleFix::SameClients => "give both routes the same hosts and headers".to_owned(),
        HoleFix::Protect => format!("add {plugin} to {open}"),
    };
    let name =
        write.after.draft.get(Kind::ROUTES, routes[1]).and_then(|it| it.text_member("name").map(|name| shown(&name)));
    let name = name.filter(|name| !name.ends_with("...")).unwrap_or_else(|| routes[1].to_string());
    format!("{change}, or give {open} the tag mirrors:{name} if that is intended")
}

/// Returns what the open route does, and the way out.
pub(super) fn trap_and_fix(trap: RouteTrap) -> (&'static str, &'static str) {
    match trap {
        RouteTrap::Fields => (
            "has a higher priority, although its path is shorter",
            "give both routes the same hosts, methods and headers",
        ),
        RouteTrap::Regex => (
            "has a regex, which outranks a plain path",
            "begin the protected path with ~, and give its route a higher regex_priority and any hosts, methods and \
             headers of the other",
        ),
        RouteTrap::RegexPriority => (
            "has a higher regex_priority",
            "give the protected route the higher regex_priority, and any hosts, methods and headers of the other",
        ),
        RouteTrap::Tie => (
            "matches them with the same priority, so the ids of the routes decide",
            "add the plugin to that route or delete it; between regexes, a higher regex_priority also decides",
        ),
        RouteTrap::Age => (
            "matches them with the same priority, so the older route wins, or else the ids decide",
            "add the plugin to that route or delete it; between regexes, a higher regex_priority also decides",
        ),
        RouteTrap::Shortlisted => (
            "is tried first in the router flavor traditional, for its host or header, or because some route has its path \
             as a regex",
            "give both routes the same hosts and headers, and write that regex differently",
        ),
        RouteTrap::Expression => (
            "is tried first, although its path is not longer",
            "give the protected route an expression, and a higher priority than the other",
        ),
        RouteTrap::OtherMethod => {
            ("has a shorter path, and a method that the protected route lacks", "give both routes the same methods")
        }
    }
}

fn how(weakening: &Weakening, is_foreign: bool) -> String {
    if is_foreign { format!("config.{} admits more", weakening.field) } else { weakening.how.clone() }
}

/// Returns words such as `the instance of the service 'orders'`.
pub(super) fn place(write: &ScopedWrite<'_>, plugin: &AttachedPlugin) -> String {
    let owner = match (plugin.audience, plugin.attachment.route, plugin.attachment.service) {
        _ if plugin.is_foreign => return "an instance outside the scope".to_owned(),
        (PluginAudience::Consumer(id), ..) => label(write, Kind::CONSUMERS, id),
        (PluginAudience::Group(id), ..) => label(write, Kind::CONSUMER_GROUPS, id),
        (PluginAudience::All, Some(id), _) => label(write, Kind::ROUTES, id),
        (PluginAudience::All, None, Some(id)) => label(write, Kind::SERVICES, id),
        (PluginAudience::All, None, None) => return "the global instance".to_owned(),
    };
    format!("the instance of {owner}")
}

pub(super) fn route_list(write: &ScopedWrite<'_>, routes: &[Uuid]) -> String {
    let own = Vec::from_iter(routes.iter().filter(|id| !write.is_foreign(Kind::ROUTES, **id)).take(ROUTES_MAX - 1));
    let names = Vec::from_iter(own.iter().map(|id| name(write, Kind::ROUTES, **id))).join(", ");
    match own.len() {
        0 => "a route outside the scope".to_owned(),
        named if named < routes.len() => format!("the routes {names} and others"),
        1 => format!("the route {names}"),
        _ => format!("the routes {names}"),
    }
}

/// Returns words such as `the route 'orders'`.
pub(super) fn label(write: &ScopedWrite<'_>, kind: Kind, id: Uuid) -> String {
    let noun = kind.name.trim_end_matches('s').replace('_', " ");
    if write.is_foreign(kind, id) {
        format!("a {noun} outside the scope")
    } else {
        format!("the {noun} {}", name(write, kind, id))
    }
}

fn name(write: &ScopedWrite<'_>, kind: Kind, id: Uuid) -> String {
    let entity = write.after.draft.get(kind, id).or_else(|| write.before.draft.get(kind, id));
    let name = entity.as_ref().and_then(|it| it.text_member("name").or_else(|| it.text_member("username")));
    name.map_or_else(|| id.to_string(), |name| format!("'{}'", shown(&name)))
}
