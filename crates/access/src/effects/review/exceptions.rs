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
            None => find_unmatched(analysis, &new)?,
            Some(_) => {}
        }
    }

    // A consumer that joins a group meets the limits of that group too.
    for joined in analysis.write.edits(Kind::CONSUMER_GROUP_CONSUMERS).filter(|edit| edit.before.is_none()) {
        let consumer = joined.after.as_ref().and_then(|membership| membership.reference("consumer"));
        for own in analysis.plugins.of_owner(After, "consumer", consumer).iter().filter(|it| !it.is_foreign) {
            examine(analysis, own)?;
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

/// Checks the instances of the same plugin with another label that should replace `new`: those of the same consumer or
/// group, and narrower ones. Stops at the first warning.
fn find_unmatched(analysis: &Analysis<'_>, new: &AttachedPlugin) -> Result<(), Harm> {
    let plugins = &analysis.plugins;
    let mut names = analysis.write.after.draft.all_plugin_names();
    names.retain(|name| *name != new.name && parts_of(name).plugin == parts_of(&new.name).plugin);

    let mut others = plugins.personal(After, new.audience);
    others.retain(|it| it.audience == new.audience && names.contains(it.name.as_str()));
    // The instances that are narrower than that of a consumer have the same consumer.
    if !matches!(new.audience, PluginAudience::Consumer(_)) {
        others.extend(names.iter().flat_map(|name| plugins.narrower_than(new, name)));
    }
    for other in others.iter().filter(|it| !it.is_foreign) {
        if examine(analysis, other)? {
            break;
        }
    }
    Ok(())
}

/// Adds a warning if `plugin` is an exception or a tier without effect. Returns whether a warning was added.
fn examine(analysis: &Analysis<'_>, plugin: &AttachedPlugin) -> Result<bool, Harm> {
    let remark = if plugin.is_exception() { of_exception(analysis, plugin)? } else { of_tier(analysis, plugin)? };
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

/// Returns the reason and the fix if a stricter limit with another label runs on each route of `tier`.
fn of_tier(analysis: &Analysis<'_>, tier: &AttachedPlugin) -> Result<Option<String>, Harm> {
    if tier.audience == PluginAudience::All || !is_enforcing_limit(tier) {
        return Ok(None);
    }
    let Some(cap) = cap_of(analysis, tier)? else { return Ok(None) };

    // If the tier's present name replaces another limit, a rename would bring that limit back.
    let keeps_name = wider_than(analysis, tier)?.iter().any(|it| it.name == tier.name);
    let name = &cap.name;
    let fix = if cap.rank() >= tier.rank() && cap.audience == tier.audience {
        "raise or delete that limit".to_owned()
    } else if cap.rank() >= tier.rank() {
        format!("to replace that limit, add a copy with name={name} and with the route and service of that limit")
    } else if keeps_name {
        format!("to replace that limit too, add a copy with name={name}")
    } else {
        format!("to replace that limit, set name={name}, which starts new counts")
    };
    let owner = place(analysis.write, &cap);
    Ok(Some(format!(
        "does not lift the stricter {} ({owner}), which has another name and applies too: {fix}",
        shown(name)
    )))
}

/// Returns a stricter limit with another label, if every route in the tier's scope runs a stricter limit of that name for the
/// tier's consumer or group. A limit on only some routes is meant to add to the tier.
fn cap_of(analysis: &Analysis<'_>, tier: &AttachedPlugin) -> Result<Option<Rc<AttachedPlugin>>, Harm> {
    let plugins = &analysis.plugins;
    let mut stricter = [Global, Attached].map(|place| plugins.with_other_labels(After, place, &tier.name)).concat();
    let personal = plugins.personal(After, tier.audience).into_iter();
    stricter.extend(personal.filter(|it| it.is_same_plugin(tier) && it.name != tier.name));
    stricter.retain(|it| !it.is_foreign && it.condition.is_none() && is_enforcing_limit(it));
    stricter.retain(|it| it.weakening_of(tier).is_none() && tier.weakening_of(it).is_some_and(|it| it.is_certain));
    if stricter.is_empty() {
        return Ok(None);
    }

    let ids = BTreeSet::from_iter(stricter.iter().map(|it| it.entity.id()));
    let mut caps: Option<Vec<Rc<AttachedPlugin>>> = None;
    for route in analysis.write.routes_within(tier.attachment) {
        let mut of_route = plugins.selected(After, route, tier.audience)?;
        of_route.retain(|it| ids.contains(&it.entity.id()));
        let caps = caps.get_or_insert_with(|| of_route.clone());
        caps.retain(|cap| of_route.iter().any(|it| it.name == cap.name));
        if caps.is_empty() {
            break;
        }
    }
    Ok(caps.into_iter().flatten().next())
}

fn is_enforcing_limit(plugin: &AttachedPlugin) -> bool {
    plugin.facts.counting.is_some() && plugin.facts.loophole(plugin.config()).is_none()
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
