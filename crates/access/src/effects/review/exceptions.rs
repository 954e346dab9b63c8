//! Warns of the instances that have no effect, because their label keeps them from replacing another:
//!
//! - An *exception* exists to replace another instance. It has the tag `intent:replace`, or the condition `false`.
//! - The limit of a consumer or group is idle if a stricter one with another label meets all its requests.

use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace::{Attached, Consumer, Global, Group};
use tidegate_entity::kind::plugin_facts::config_view::shown;

use crate::effects::attached::{AttachedPlugin, EXCEPTIONS_SEARCHED_MAX, PluginAudience, parts_of};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::wording::place;
use crate::effects::transition::WriteSide::After;
use crate::effects::transition::changes;

pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let plugins = analysis.write.after.draft.visible(Kind::PLUGINS).filter_map(|it| analysis.plugins.read(it));
    for plugin in plugins {
        examine(analysis, &plugin)?;
    }
    Ok(())
}

/// Examines the written instances, and those that a new or renamed instance leaves without effect.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        let [old, new] = [&edit.before, &edit.after].map(|it| analysis.plugins.read(it.as_ref()?));
        let Some(new) = new else { continue };
        if changes(edit, &["name", "condition", "tags", "enabled", "config"]) {
            examine(analysis, &new)?;
        }
        match old {
            Some(old) if old.name != new.name => find_left_behind(analysis, &old, &new)?,
            None if new.audience == PluginAudience::All => find_unmatched(analysis, &new)?,
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Warns if an exception has replaced an instance under its earlier name.
fn find_left_behind(analysis: &Analysis<'_>, old: &AttachedPlugin, new: &AttachedPlugin) -> Result<(), Harm> {
    let exceptions = analysis.plugins.exceptions_from(new, &old.name);
    let Some(exception) = exceptions.iter().find(|it| !it.is_foreign && old.is_same_plugin(new)) else { return Ok(()) };
    analysis.remark(format!(
        "exceptions such as {} no longer replace {}, because they have the name {}: to keep one, add a copy of it with \
         name={}",
        place(analysis.write, exception),
        place(analysis.write, new),
        shown(&old.name),
        new.name
    ))
}

/// Examines the narrower instances with other labels that a new instance may be meant for, until one has a warning.
fn find_unmatched(analysis: &Analysis<'_>, new: &AttachedPlugin) -> Result<(), Harm> {
    let draft = analysis.write.after.draft;
    let names = draft.all_plugin_names();
    let others = names.iter().filter(|name| **name != new.name && parts_of(name).plugin == parts_of(&new.name).plugin);
    for (name, place) in others.flat_map(|name| [Attached, Group, Consumer].map(|place| (name, place))) {
        let ids = draft.plugins_named(place, name).into_iter().take(EXCEPTIONS_SEARCHED_MAX);
        for other in analysis.plugins.read_all(After, ids).iter().filter(|it| !it.is_foreign && it.rank() > new.rank())
        {
            if analysis.write.intersection(other.attachment, new.attachment).is_some() && examine(analysis, other)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns whether the instance has got a warning.
fn examine(analysis: &Analysis<'_>, plugin: &AttachedPlugin) -> Result<bool, Harm> {
    let remark = if plugin.is_exception() { of_exception(analysis, plugin)? } else { of_idle_limit(analysis, plugin)? };
    let Some(remark) = remark else { return Ok(false) };
    analysis.remark(format!("{} ({}) {remark}", shown(&plugin.name), place(analysis.write, plugin)))?;
    Ok(true)
}

/// Returns the end of a warning if all wider instances of the plugin have other labels than an exception.
fn of_exception(analysis: &Analysis<'_>, exception: &AttachedPlugin) -> Result<Option<String>, Harm> {
    let mut wider = wider_than(analysis, exception)?;
    if wider.iter().any(|it| it.name == exception.name) {
        return Ok(None);
    }
    wider.retain(|it| !it.is_foreign);
    let Some(first) = wider.first() else { return Ok(None) };

    let others = BTreeSet::from_iter(wider.iter().map(|it| it.name.as_str()).filter(|name| *name != first.name));
    let mut text = format!(
        "replaces nothing, because only equal names replace each other: to replace {}, set name={}",
        place(analysis.write, first),
        first.name
    );
    if !others.is_empty() {
        text += &format!("; each other name needs a copy of it: {}", shown(&Vec::from_iter(others).join(", ")));
    }
    Ok(Some(text))
}

/// Returns the end of a warning if the limit of a consumer or group admits more than one with another label, which has no
/// condition and runs for these clients on all its routes.
fn of_idle_limit(analysis: &Analysis<'_>, tier: &AttachedPlugin) -> Result<Option<String>, Harm> {
    let enforces = |it: &AttachedPlugin| it.facts.counting.is_some() && it.facts.loophole(it.config()).is_none();
    if tier.audience == PluginAudience::All || !enforces(tier) {
        return Ok(None);
    }

    let plugins = &analysis.plugins;
    let others = [Global, Attached].map(|place| plugins.with_other_labels(After, place, &tier.name)).concat();
    let is_default = |it: &&Rc<AttachedPlugin>| it.attachment.route.is_none() && it.condition.is_none() && enforces(it);
    for default in others.iter().filter(is_default).filter(|it| !it.is_foreign) {
        let is_stricter =
            default.weakening_of(tier).is_none() && tier.weakening_of(default).is_some_and(|it| it.is_certain);
        if is_stricter && meets_all_requests(analysis, default, tier)? {
            return Ok(Some(format!(
                "admits nothing more, because {}, which is stricter, has another name and applies too: to replace it, \
                 set name={}",
                place(analysis.write, default),
                default.name
            )));
        }
    }
    Ok(None)
}

/// Whether `default` runs for the clients of `tier` on each of its routes. False if it has no route.
fn meets_all_requests(analysis: &Analysis<'_>, default: &AttachedPlugin, tier: &AttachedPlugin) -> Result<bool, Harm> {
    let mut has_route = false;
    for route in analysis.write.routes_within(tier.attachment) {
        let selected = analysis.plugins.selected(After, route, tier.audience)?;
        if selected.iter().all(|it| it.entity.id() != default.entity.id()) {
            return Ok(false);
        }
        has_route = true;
    }
    Ok(has_route)
}

/// Returns the instances of the same plugin, with any label, that `plugin` would replace if it had their name.
fn wider_than(analysis: &Analysis<'_>, plugin: &AttachedPlugin) -> Result<Vec<Rc<AttachedPlugin>>, Harm> {
    let plugins = &analysis.plugins;
    let mut wider =
        [Global, Attached].map(|place| plugins.of_plugin(After, place, parts_of(&plugin.name).plugin)).concat();
    wider.extend(plugins.personal(After, plugin.audience).into_iter().filter(|it| it.is_same_plugin(plugin)));
    analysis.write.spend(wider.len())?;
    wider.retain(|it| {
        it.rank() < plugin.rank() && analysis.write.intersection(it.attachment, plugin.attachment).is_some()
    });
    Ok(wider)
}
