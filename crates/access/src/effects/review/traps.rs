//! Finds the protections that do not apply where their author probably expects them, in one state of the configuration:
//!
//! - An open route gets the requests of a protected one. `route_traps` finds these.
//! - A restriction leaves a list empty, and so lifts that list of a wider instance.
//! - The limit of a consumer or group displaces the stricter limit of a route.
//!
//! Other exceptions are presumably intended, such as a longer public path, or a tier above the limit of a service.

use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{Authentication, Limit, Restriction};
use tidegate_entity::syntax::condition::field::ConditionField;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::finding::Loss;
use crate::effects::review::instances::PLACE;
use crate::effects::review::route_traps;
use crate::effects::transition::WriteSide::After;
use crate::effects::transition::{Attachment, changes};

/// Maximum number of the plugins of consumers with which a written plugin is compared. Most of them are alike.
const CONSUMER_PLUGINS_MAX: usize = 200;
/// Maximum number of the limits of routes that are examined for a new login.
const ROUTE_LIMITS_MAX: usize = 20;

/// Finds all traps of the later state.
pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let state = analysis.write.after.draft;
    let mut seen = BTreeSet::new();
    for plugin in state.visible(Kind::PLUGINS).filter_map(|entity| analysis.plugins.read(entity)) {
        // The limits of many consumers have the same config, and the first one stands for all.
        if may_displace(&plugin) && seen.insert((plugin.name.clone(), plugin.attachment, plugin.config().to_string())) {
            find_displaced(analysis, &plugin)?;
        }
    }
    if !analysis.has_local_protection() {
        return Ok(());
    }
    route_traps::find_as_protected(analysis, state.visible(Kind::ROUTES).map(|route| route.id()), None)
}

/// Finds the traps in which a written route or plugin takes part.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        let Some(plugin) = edit.after.as_ref().and_then(|entity| analysis.plugins.read(entity)) else { continue };
        let Some(kind) = plugin.facts.protection_kind() else { continue };
        let begins = changes(edit, &PLACE) || changes(edit, &["enabled"]);
        if begins && may_displace(&plugin) {
            find_displaced(analysis, &plugin)?;
        }
        if plugin.audience != PluginAudience::All {
            continue;
        }

        if begins || (kind == Restriction && changes(edit, &["config"])) {
            find_displacing(analysis, &plugin)?;
        }
        if begins && kind == Authentication {
            find_displaced_by_login(analysis, &plugin)?;
        }
        let selects_routes = plugin.tests(ConditionField::is_of_route) && (begins || changes(edit, &["condition"]));
        if selects_routes || (begins && plugin.attachment != Attachment::default()) {
            let routes = analysis.write.routes_within(plugin.attachment).filter_map(|it| it.route);
            route_traps::find_as_protected(analysis, routes, Some(edit.id))?;
        }
    }

    if analysis.routes.changed.is_empty() || !analysis.has_local_protection() {
        return Ok(());
    }
    route_traps::find_as_protected(analysis, analysis.routes.changed.iter().copied(), None)?;
    analysis.routes.changed.iter().try_for_each(|route| route_traps::find_as_open(analysis, *route))
}

/// With a login, the limits of consumers and groups begin to apply to its routes.
fn find_displaced_by_login(analysis: &Analysis<'_>, login: &AttachedPlugin) -> Result<(), Harm> {
    let state = analysis.write.after.draft;
    let mut names = state.plugin_names(PluginPlace::Consumer);
    names.extend(state.plugin_names(PluginPlace::Group));
    if names.is_empty() {
        return Ok(());
    }
    let routes = analysis.write.routes_within(login.attachment);
    let plugins = routes.flat_map(|route| analysis.plugins.for_everybody(After, route));
    let limits = plugins.filter(|it| it.facts.protection_kind() == Some(Limit) && may_be_displaced(it));
    for limit in limits.filter(|it| names.contains(it.name.as_str())).take(ROUTE_LIMITS_MAX) {
        find_displacing(analysis, &limit)?;
    }
    Ok(())
}

/// The limit of a consumer is meant to replace that of a route if it names the route, or the same stacked limits.
fn may_displace(plugin: &AttachedPlugin) -> bool {
    match plugin.facts.protection_kind() {
        Some(Restriction) => plugin.fixed_status().is_none(),
        Some(Limit) => {
            plugin.audience != PluginAudience::All
                && plugin.attachment.route.is_none()
                && plugin.layer().stack_key.is_empty()
        }
        _ => false,
    }
}

fn may_be_displaced(plugin: &AttachedPlugin) -> bool {
    match plugin.facts.protection_kind() {
        Some(Restriction) => true,
        Some(Limit) => plugin.attachment.route.is_some(),
        _ => false,
    }
}

fn find_displaced(analysis: &Analysis<'_>, winner: &Rc<AttachedPlugin>) -> Result<(), Harm> {
    for loser in analysis.plugins.rivals(winner)?.iter().filter(|it| may_be_displaced(it)) {
        judge(analysis, winner, loser)?;
    }
    Ok(())
}

fn find_displacing(analysis: &Analysis<'_>, loser: &Rc<AttachedPlugin>) -> Result<(), Harm> {
    if !may_be_displaced(loser) {
        return Ok(());
    }
    let mut winners = analysis.plugins.rivals(loser)?;
    winners.extend(analysis.plugins.named(After, PluginPlace::Group, &loser.name).iter().cloned());
    let of_consumers = analysis.write.after.draft.plugins_named(PluginPlace::Consumer, &loser.name);
    winners.extend(analysis.plugins.read_all(After, of_consumers.into_iter().take(CONSUMER_PLUGINS_MAX)));

    let mut seen = BTreeSet::new();
    for winner in winners.iter().filter(|it| may_displace(it) && it.competes_with(loser)) {
        if seen.insert((winner.attachment, winner.config().to_string())) {
            judge(analysis, winner, loser)?;
        }
    }
    Ok(())
}

fn judge(analysis: &Analysis<'_>, winner: &Rc<AttachedPlugin>, loser: &Rc<AttachedPlugin>) -> Result<(), Harm> {
    if winner.rank() <= loser.rank() {
        return Ok(());
    }
    let Some(weakening) = winner.weakening_of(loser).filter(|it| it.is_certain) else { return Ok(()) };
    let is_overridden = !ConfigView::from(winner.config()).list(&weakening.field).is_empty();
    if is_overridden && loser.facts.protection_kind() == Some(Restriction) {
        return Ok(());
    }

    let loss = Loss::Replaced { by: Rc::clone(winner), weakening };
    analysis.add_where_running((Kind::PLUGINS, winner.entity.id()), loser, &loss, winner.audience, |_| true)
}
