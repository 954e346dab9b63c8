//! Warns of plugin instances that a forgotten or misspelled label leaves without effect.
//!
//! An instance replaces one of a wider scope only if both have the same name, label included. Otherwise both run. That
//! defeats two kinds of instance:
//!
//! - An *exception*, whose purpose is to replace the wider instance. The review recognizes an exception by the tag
//!   `intent:replace` or by the condition `false`.
//! - A *tier*: a higher limit for one consumer or group. The lower default limit still refuses the same requests.

use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace::{Attached, Global};
use tidegate_entity::kind::plugin_facts::config_view::shown;

use crate::effects::attached::{AttachedPlugin, PluginAudience, parts_of};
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

/// Checks the instances that a write creates or changes, and the existing narrower instances that should replace them.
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

/// Warns if a renamed instance has exceptions that still have its old name.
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

/// Checks the narrower instances of the same plugin whose label differs from that of `new`. Stops at the first warning.
fn find_unmatched(analysis: &Analysis<'_>, new: &AttachedPlugin) -> Result<(), Harm> {
    let names = analysis.write.after.draft.all_plugin_names();
    let others = names.iter().filter(|name| **name != new.name && parts_of(name).plugin == parts_of(&new.name).plugin);
    for narrower in others.flat_map(|name| analysis.plugins.narrower_than(new, name)) {
        if !narrower.is_foreign && examine(analysis, &narrower)? {
            break;
        }
    }
    Ok(())
}

/// Adds a warning if `plugin` is an exception or a tier without effect. Returns whether a warning was added.
fn examine(analysis: &Analysis<'_>, plugin: &AttachedPlugin) -> Result<bool, Harm> {
    let remark = if plugin.is_exception() { of_exception(analysis, plugin)? } else { of_idle_limit(analysis, plugin)? };
    let Some(remark) = remark else { return Ok(false) };
    analysis.remark(format!("{} ({}) {remark}", shown(&plugin.name), place(analysis.write, plugin)))?;
    Ok(true)
}

/// Returns the reason and the fix if `exception` replaces nothing: the plugin has wider instances, but none with the
/// exception's name.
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

/// Returns the reason and the fix if `tier` cannot be used up: a stricter limit with another label also counts every request
/// that the tier counts.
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
            // A tier that already replaces an instance must keep its name, or that instance would apply again.
            let keeps_name = wider_than(analysis, tier)?.iter().any(|it| it.name == tier.name);
            let (effect, fix) =
                if keeps_name { ("is capped", "add a copy with") } else { ("admits nothing more", "set") };
            return Ok(Some(format!(
                "{effect}, because {}, which is stricter, has another name and applies too: to replace it, {fix} name={}",
                place(analysis.write, default),
                default.name
            )));
        }
    }
    Ok(None)
}

/// Whether `default` runs for the tier's consumer or group on every route in the tier's scope. False if that scope has no
/// route.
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
