//! Warns of the *exceptions* that replace nothing because of a label. An exception is an instance that exists to replace
//! another: it has the tag `intent:replace`, or the condition `false`.

use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace::{Attached, Global};
use tidegate_entity::kind::plugin_facts::config_view::shown;

use crate::effects::attached::{AttachedPlugin, parts_of};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::wording::place;
use crate::effects::transition::WriteSide::After;
use crate::effects::transition::changes;

pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    let plugins = analysis.write.after.draft.visible(Kind::PLUGINS).filter_map(|it| analysis.plugins.read(it));
    plugins.filter(|it| it.is_exception()).try_for_each(|exception| examine(analysis, &exception).map(drop))
}

/// Examines the written exceptions, and those of the plugins whose instances are created with a label or renamed.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        let [old, new] = [&edit.before, &edit.after].map(|it| analysis.plugins.read(it.as_ref()?));
        let Some(new) = new else { continue };
        if new.is_exception() && changes(edit, &["name", "condition", "tags", "enabled"]) {
            examine(analysis, &new)?;
        }
        match old {
            Some(old) if old.name != new.name => find_left_behind(analysis, &old, &new)?,
            None if parts_of(&new.name).label.is_some() => find_unmatched(analysis, &new)?,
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

/// Examines the exceptions that a new instance may be meant for, until one has a warning.
fn find_unmatched(analysis: &Analysis<'_>, new: &AttachedPlugin) -> Result<(), Harm> {
    let names = analysis.write.after.draft.all_plugin_names();
    let others = names.iter().filter(|name| **name != new.name && parts_of(name).plugin == parts_of(&new.name).plugin);
    for exception in others.flat_map(|name| analysis.plugins.exceptions_from(new, name)) {
        if !exception.is_foreign && examine(analysis, &exception)? {
            break;
        }
    }
    Ok(())
}

/// Warns if all wider instances of the plugin have other labels than an exception. Returns whether it has.
fn examine(analysis: &Analysis<'_>, exception: &AttachedPlugin) -> Result<bool, Harm> {
    let wider = wider_than(analysis, exception)?;
    if wider.iter().any(|it| it.name == exception.name) {
        return Ok(false);
    }
    let Some(other) = wider.iter().find(|it| !it.is_foreign) else { return Ok(false) };
    analysis.remark(format!(
        "{} ({}) replaces nothing, because only equal names replace each other: to replace {}, set name={}",
        shown(&exception.name),
        place(analysis.write, exception),
        place(analysis.write, other),
        other.name
    ))?;
    Ok(true)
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
