//! All plugins that a node has: the bundled ones, and the custom ones that it loads at its start.

use std::path::Path;
use std::sync::OnceLock;

use tidegate_core::plugin::PluginDefinition;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kind::plugin_facts::PluginFacts;
use tidegate_entity::syntax::misspelling;
use tidegate_lua::custom::registry::{self, CustomPlugin};
use tidegate_lua::{custom, options};

use crate::bundled;

/// The enabled plugins that are neither bundled nor on the search path.
static ABSENT: OnceLock<Vec<String>> = OnceLock::new();

/// Loads those of the enabled plugins that have a handler on the search path. Only the first call that succeeds has an
/// effect. The error has a text for each plugin that cannot be loaded. A name without a handler causes only a warning.
pub fn load(enabled: &[&str], tools: &Tools) -> Result<(), Vec<String>> {
    registry::set_once(|| {
        let search_path = options::current().search_path();
        let mut plugins = Vec::new();
        let mut absent = Vec::new();
        let mut problems = Vec::new();
        for name in enabled.iter().copied() {
            let loaded = if has_handler(name, &search_path) { custom::load(name, tools) } else { Ok(None) };
            match loaded {
                Ok(Some(plugin)) => plugins.push(plugin),
                Ok(None) if is_bundled(name) => {}
                Ok(None) => absent.push(name.to_owned()),
                Err(reason) => problems.push(format!("cannot load the plugin '{name}': {reason}")),
            }
        }
        ABSENT.get_or_init(|| absent);
        if problems.is_empty() { Ok(plugins) } else { Err(problems) }
    })
}

/// Returns the declarations of all plugins.
pub fn declarations() -> Plugins {
    let add =
        |plugins: Plugins, custom: &&'static CustomPlugin| plugins.with_custom(&custom.declaration, &*custom.program);
    registry::all().iter().fold(bundled::declarations(), add).with_absent(ABSENT.get().cloned().unwrap_or_default())
}

/// Returns the declarations that all nodes of one version agree on. The code of a custom plugin can differ.
pub fn common_declarations() -> Plugins {
    registry::all().iter().fold(bundled::declarations(), |plugins, custom| plugins.without(custom.declaration.name))
}

/// Returns the facts about the plugin that this node runs under a name. A custom plugin can have a bundled one's name.
pub fn facts(name: &str) -> &'static PluginFacts {
    if bundled_definition(name).is_some() { bundled::facts(name) } else { &PluginFacts::UNKNOWN }
}

/// Returns the bundled plugin that this node runs under a name. A name in the setting `plugins` is never read as a
/// label, and a custom plugin that replaces a bundled one has no labels.
pub fn bundled_definition(name: &str) -> Option<&'static PluginDefinition> {
    let is_absent = ABSENT.get().is_some_and(|absent| absent.iter().any(|absent| absent == name));
    let is_custom = registry::named(name).is_some() || registry::named(bundled::without_label(name)).is_some();
    if is_absent || is_custom { None } else { bundled::definition(name) }
}

/// Whether this node can run the plugin with this name.
pub fn can_run(name: &str) -> bool {
    registry::named(name).is_some() || bundled_definition(name).is_some_and(|plugin| plugin.build.is_some())
}

/// Returns a warning for each plugin that is absent or replaced, and for each part of a custom plugin that does not run.
pub fn warnings() -> impl Iterator<Item = String> {
    let of_custom = registry::all().iter().flat_map(|plugin| {
        let name = plugin.declaration.name;
        let replaces = is_bundled(name).then(|| format!("{} replaces the bundled one", plugin.file.display()));
        let notices = plugin.declaration.notices.iter().map(|notice| notice.text.to_owned());
        replaces.into_iter().chain(notices).map(move |text| format!("plugin '{name}': {text}"))
    });
    ABSENT.get().into_iter().flatten().map(String::as_str).map(not_installed).chain(of_custom)
}

/// Whether an entry of the search path has a handler for a plugin. For a bundled one, an installation of Kong itself does
/// not count.
fn has_handler(name: &str, search_path: &str) -> bool {
    search_path.split(';').filter(|template| template.contains('?')).any(|template| {
        let has = |module: &str| Path::new(&template.replace('?', module)).is_file();
        has(&handler_path(name)) && !(is_bundled(name) && has("kong/runloop/handler"))
    })
}

/// Whether this is the name of a bundled plugin, without a label.
fn is_bundled(name: &str) -> bool {
    bundled::definition(name).is_some_and(|plugin| plugin.declaration.name == name)
}

/// Returns what replaces the `?` of a template in the search for a handler.
fn handler_path(name: &str) -> String {
    format!("kong/plugins/{}/handler", name.replace('.', "/"))
}

fn not_installed(name: &str) -> String {
    let known = bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name).chain(["bundled"]);
    let advice = match misspelling::nearest(name, known) {
        Some(known) => format!("did you mean '{known}'?"),
        None => format!(
            "it is not installed, so its requests fail. Tried {}. Set lua_package_path to DIR/?.lua, where DIR has the \
             folder kong and ';' separates entries, or remove the name",
            options::current().search_path().replace(';', ", ").replace('?', &handler_path(name))
        ),
    };
    format!("unknown plugin in the setting plugins: {name}: {advice}")
}
