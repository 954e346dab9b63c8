//! Finds the changes by which requests reach another route or service, and so lose a plugin that restricts access; and
//! the new routes that concern no other.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::rollout::changes::states;
use tidegate_entity::rollout::openings::may_restrict_access;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::routing::{RouteComparison, STEP_COST, changed_routes};
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, ScopedWrite};
use crate::scope::ScopeView;
use crate::token::TokenScope;

/// How changed routes and services may open access, as the ends of sentences.
pub type OpenedRoutes = BTreeMap<(Kind, Uuid), String>;

#[derive(Default)]
#[non_exhaustive]
pub struct RouteEffects {
    pub opened: OpenedRoutes,
    /// The new routes that take no request from another, and evade no protection.
    pub separate: BTreeSet<Uuid>,
}

/// `before` lacks the `edits`.
pub fn of(before: &Draft<'_>, edits: &[EntityEdit]) -> OpenedRoutes {
    effects(before, edits, &Plugins::default()).opened
}

/// As `of`, but also considers the custom plugins that the node has `declared`, and finds the separate routes.
pub fn effects(before: &Draft<'_>, edits: &[EntityEdit], declared: &Plugins) -> RouteEffects {
    let mut after = before.without(&[]);
    after.apply(&states(edits.to_vec()));
    // It does not matter here whose entities these are.
    let scope = &TokenScope::default();
    let [old, new] = [before, &after].map(|draft| ScopeView { scope, draft, states: None });
    let write = ScopedWrite::new(old, new, edits);

    compare(&write, declared).unwrap_or_else(|_| {
        let suspects = write.edits(Kind::ROUTES).chain(write.edits(Kind::SERVICES));
        let opened = suspects.map(|edit| ((edit.kind, edit.id), "there are too many routes to compare".to_owned()));
        RouteEffects { opened: opened.collect(), ..RouteEffects::default() }
    })
}

fn compare(write: &ScopedWrite<'_>, declared: &Plugins) -> Result<RouteEffects, Harm> {
    let plugins = PluginIndex::new(write);
    let changed = changed_routes(write);
    let routes = RouteComparison::new(write, &plugins, &changed)?;
    let restrictions_at = |attachment| {
        let all = plugins.at(Before, attachment)?.into_iter();
        Ok(Vec::from_iter(all.filter(|plugin| may_restrict_access(&plugin.entity, declared))))
    };

    let mut effects = RouteEffects::default();
    for route in write.edits(Kind::ROUTES).filter(|edit| edit.before.is_none()).filter_map(|it| it.after.as_ref()) {
        let attachment = Attachment::of_route(route);
        let own = plugins.at(After, attachment)?;
        let mut evades = false;
        for other in ways_to_same_server(write, attachment)? {
            evades |= restrictions_at(other)?.iter().any(|old| !own.iter().any(|new| stands_for(new, old)));
        }
        effects.separate.extend((!evades).then(|| route.id()));
    }

    for (from, to) in routes.overlaps() {
        write.spend(STEP_COST)?;
        let kept = plugins.at(After, to.attachment)?;
        let lost =
            restrictions_at(from.attachment)?.into_iter().find(|old| !kept.iter().any(|new| stands_for(new, old)));
        let taker = to.attachment.route.filter(|id| effects.separate.contains(id));
        if (lost.is_none() && taker.is_none()) || routes.is_outranked(from, to)? {
            continue;
        }
        if let Some(taker) = taker {
            effects.separate.remove(&taker);
        }
        let Some(lost) = lost else { continue };

        // A route that is not written itself has changed because its service is turned on or off.
        let cause =
            if to.attachment.route.is_some_and(|id| changed.contains(&id)) { to.attachment } else { from.attachment };
        let route =
            write.edits(Kind::ROUTES).find(|edit| Some(edit.id) == cause.route).map(|edit| (edit.kind, edit.id));
        let entity = route.or(cause.service.map(|id| (Kind::SERVICES, id)));
        effects
            .opened
            .extend(entity.map(|entity| (entity, format!("it takes requests away from their {}", lost.name))));
    }
    Ok(effects)
}

/// Returns the earlier routes and services that lead to the server of a route.
fn ways_to_same_server(write: &ScopedWrite<'_>, route: Attachment) -> Result<Vec<Attachment>, Harm> {
    let server = |service: &Entity| service.members(&["host", "port"]);
    let Some(own) = route.service.and_then(|id| write.after.draft.get(Kind::SERVICES, id)) else {
        return Ok(Vec::new());
    };
    let own = server(&own);
    let host = own.get("host").and_then(|host| host.as_str()).unwrap_or_default();

    let before = write.before.draft;
    let mut ways = Vec::new();
    for service in before.visible(Kind::SERVICES) {
        write.spend(1)?;
        if service.contains(host) && server(service) == own {
            ways.push(Attachment { route: None, service: Some(service.id()) });
            ways.extend(
                before.children(Kind::ROUTES, "service", service.id()).iter().map(|it| Attachment::of_route(it)),
            );
        }
    }
    Ok(ways)
}

/// A change of the plugin itself is judged apart.
fn stands_for(new: &AttachedPlugin, old: &AttachedPlugin) -> bool {
    let effect = |plugin: &AttachedPlugin| plugin.entity.members(&["name", "config", "protocols"]);
    new.entity.id() == old.entity.id() || (new.audience == old.audience && effect(new) == effect(old))
}
