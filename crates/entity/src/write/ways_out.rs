//! Advice for ordinary mistakes whose errors name no way out.
//!
//! It is not part of the `Rejection`, because clients compare its texts with Kong's.

use serde_json::Value;

use crate::catalog::draft::Draft;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::{PluginDeclaration, Plugins};
use crate::kind::plugin_facts::labels::Labels;
use crate::kinds::enterprise::is_lacking;
use crate::kinds::plugin::free_name::free_name;
use crate::syntax::excerpt::shorten;
use crate::validate::rejection::Rejection;
use crate::write::misspellings;

/// Maximum number of plugins that are suggested for an unknown one.
const SUGGESTED_MAX: usize = 3;

/// Returns the advice for a rejected entity: its misspelt names, or else another cause. `plugin` is the name of the
/// plugin, if the entity is one.
pub fn of_rejection(kind: Kind, plugin: Option<&str>, rejection: &Rejection, plugins: &Plugins) -> Vec<String> {
    let Rejection::Schema(violations) = rejection else { return Vec::new() };
    let misspellings = misspellings::of_rejection(kind, plugin, rejection, plugins);
    if !misspellings.is_empty() {
        return misspellings.iter().map(ToString::to_string).collect();
    }

    let of_plugin = plugin.and_then(|name| match plugins.named(name) {
        Some(plugin) => of_scope(plugin, &violations.fields),
        None => of_unknown(name, plugins),
    });
    Vec::from_iter(of_plugin.or_else(|| of_list(&violations.fields)))
}

/// Returns the advice for a plugin that was rejected because its scope has an instance with the same name.
pub fn of_second_instance(kind: Kind, rejection: &Rejection, draft: &Draft<'_>, plugins: &Plugins) -> Option<String> {
    let Rejection::UniqueTaken { key } = rejection else { return None };
    let name = key.get(kind.plugin_fields()?.name)?.as_str()?;
    let edit = "edit the existing one with PATCH";
    if let Labels::Refused(reason) = plugins.labels(name) {
        return Some(format!("a scope has only one {name}, which cannot have a label because {reason}: {edit}"));
    }

    let in_use = draft.all_plugin_names();
    let free = free_name(name, "extra", &|name| in_use.contains(name))?;
    Some(format!("a scope has only one {name}: to apply both, set name={free} on this one, or {edit}"))
}

fn of_scope(plugin: &PluginDeclaration, errors: &Doc) -> Option<String> {
    let is_refused = |scope: &&&str| errors.contains_key(**scope) && !plugin.scopes.contains(scope);
    let refused = PluginDeclaration::ANY_SCOPE.iter().find(is_refused)?;
    let places = String::from_iter(plugin.scopes.iter().map(|scope| format!("on a {scope} or ")));
    Some(format!("{} cannot be on a {refused}: put it {places}on the whole gateway, with POST /plugins", plugin.name))
}

/// Kong's text sends the reader to the setting `plugins`, which helps only for a plugin that exists.
fn of_unknown(name: &str, plugins: &Plugins) -> Option<String> {
    let has_reason = plugins.absence(name).is_some() || plugins.label_refusal(name).is_some();
    if has_reason || is_lacking(name) || plugins.is_disabled(name) {
        return None;
    }
    let search = name.to_lowercase();
    let is_similar = |plugin: &&PluginDeclaration| {
        let text = format!("{} {}", plugin.name, plugins.facts(plugin.name).keywords);
        search.split(['-', '_', ' ']).all(|word| text.split(['-', ' ']).any(|other| other == word))
    };
    let similar = Vec::from_iter(plugins.iter().filter(is_similar).take(SUGGESTED_MAX).map(|plugin| plugin.name));
    let nearest = if similar.is_empty() { String::new() } else { format!("try {}; ", similar.join(" or ")) };
    Some(format!(
        "no bundled plugin has the name '{}': {nearest}GET /plugins/enabled lists all, and the setting 'plugins' adds only \
         custom plugins that you have installed",
        shorten(name)
    ))
}

fn of_list(errors: &Doc) -> Option<String> {
    let path = misshapen_list(errors)?;
    Some(format!("{path} is a list: in a form, its indexes begin at 1 and have no gaps, as in {path}[1]; or send JSON"))
}

/// Returns the dotted path of the first field that has got something else in place of a list.
fn misshapen_list(errors: &Doc) -> Option<String> {
    errors.iter().find_map(|(name, error)| match error {
        Value::Object(members) => misshapen_list(members).map(|path| format!("{name}.{path}")),
        _ => (error == "expected an array" || error == "expected a set").then(|| name.clone()),
    })
}
