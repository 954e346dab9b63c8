//! Finds the changes by which requests reach another route or service, and so lose a plugin that restricts access.

use std::collections::BTreeMap;

use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::rollout::changes::states;
use tidegate_entity::rollout::openings::restricts_access;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::routing::{RouteComparison, STEP_COST, changed_routes};
use crate::effects::transition::ScopedWrite;
use crate::effects::transition::WriteSide::{After, Before};
use crate::scope::ScopeView;
use crate::token::TokenScope;

/// How changed routes and services may open access, as the ends of sentences.
pub type OpenedRoutes = BTreeMap<(Kind, Uuid), String>;

/// `before` lacks the `edits`.
pub fn of(before: &Draft<'_>, edits: &[EntityEdit]) -> OpenedRoutes {
    let mut after = before.without(&[]);
    after.apply(&states(edits.to_vec()));
    // It does not matter here whose entities these are.
    let scope = &TokenScope::default();
    let [old, new] = [before, &after].map(|draft| ScopeView { scope, draft, states: None });
    let write = ScopedWrite::new(old, new, edits);

    compare(&write).unwrap_or_else(|_| {
        let suspects = write.edits(Kind::ROUTES).chain(write.edits(Kind::SERVICES));
        suspects.map(|edit| ((edit.kind, edit.id), "there are too many routes to compare".to_owned())).collect()
    })
}

fn compare(write: &ScopedWrite<'_>) -> Result<OpenedRoutes, Harm> {
    let plugins = PluginIndex::new(write);
    let changed = changed_routes(write);
    let routes = RouteComparison::new(write, &plugins, &changed)?;

    let mut opened = OpenedRoutes::new();
    for (from, to) in routes.overlaps() {
        write.spend(STEP_COST)?;
        let met = plugins.at(Before, from.attachment)?;
        let kept = plugins.at(After, to.attachment)?;
        let lost = met.iter().find(|old| restricts_access(&old.name) && !kept.iter().any(|new| stands_for(new, old)));
        let Some(lost) = lost else { continue };
        if routes.is_outranked(from, to)? {
            continue;
        }

        // A route that is not written itself has changed because its service is turned on or off.
        let cause =
            if to.attachment.route.is_some_and(|id| changed.contains(&id)) { to.attachment } else { from.attachment };
        let route =
            write.edits(Kind::ROUTES).find(|edit| Some(edit.id) == cause.route).map(|edit| (edit.kind, edit.id));
        let entity = route.or(cause.service.map(|id| (Kind::SERVICES, id)));
        opened.extend(entity.map(|entity| (entity, format!("it takes requests away from their {}", lost.name))));
    }
    Ok(opened)
}

/// A change of the plugin itself is judged apart.
fn stands_for(new: &AttachedPlugin, old: &AttachedPlugin) -> bool {
    let effect = |plugin: &AttachedPlugin| plugin.entity.members(&["name", "config", "protocols"]);
    new.entity.id() == old.entity.id() || (new.audience == old.audience && effect(new) == effect(old))
}
