//! Finds the protections that do not apply where their author probably expects them, because an open route gets the
//! requests of a protected one. `route_traps` compares the routes.
//!
//! Other exceptions are presumably intended, such as a longer public path.

use tidegate_entity::Kind;
use tidegate_entity::syntax::condition::field::ConditionField;

use crate::effects::attached::PluginAudience;
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::instances::begins;
use crate::effects::review::route_traps;
use crate::effects::transition::{Attachment, changes};

/// Finds all traps of the later state.
pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    if !analysis.has_local_protection() {
        return Ok(());
    }
    let routes = analysis.write.after.draft.visible(Kind::ROUTES).map(|route| route.id());
    route_traps::find_as_protected(analysis, routes, None)
}

/// Finds the traps in which a written route or plugin takes part.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        let Some(plugin) = edit.after.as_ref().and_then(|entity| analysis.plugins.read(entity)) else { continue };
        if plugin.facts.protection.is_none() || plugin.audience != PluginAudience::All {
            continue;
        }

        let begins = begins(edit);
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
