//! All plugins that a node has: the bundled ones, and the custom ones that it loads at its start.

use std::path::Path;

use tidegate_core::entity::kind::plugin_declaration::Plugins;
use tidegate_core::entity::syntax::misspelling;
use tidegate_core::plugin::tools::Tools;

use crate::bundled;
use crate::lua::custom::registry::{self, CustomPlugin};
use crate::lua::{custom, options};

/// Loads those of the enabled plugins that are not bundled, or that a handler on the search path replaces. Only the
/// first call that succeeds has an effect. The error has a text for each plugin that cannot be loaded.
pub fn load(enabled: &[&str], tools: &Tools) -> Result<(), Vec<String>> {
    registry::set_once(|| {
        let search_path = options::current().search_path();
        let is_custom = |name: &&str| bundled::definition(name).is_none() || is_replaced(name, &search_path);
        let (mut plugins, mut problems) = (Vec::new(), Vec::new());
        for name in enabled.iter().copied().filter(is_custom) {
            match custom::load(name, tools) {
                Ok(Some(plugin)) => plugins.push(plugin),
                Ok(None) => problems.push(not_installed(name)),
                Err(reason) => problems.push(format!("cannot load the plugin '{name}': {reason}")),
            }
        }
        if problems.is_empty() { Ok(plugins) } else { Err(problems) }
    })
}

/// Returns the declarations of all plugins.
pub fn declarations() -> Plugins {
    let add =
        |plugins: Plugins, custom: &&'static CustomPlugin| plugins.with_custom(&custom.declaration, &*custom.program);
    registry::all().iter().fold(bundled::declarations(), add)
}

/// Returns the declarations that all nodes of one version agree on. The code of a custom plugin can differ.
pub fn common_declarations() -> Plugins {
    registry::all().iter().fold(bundled::declarations(), |plugins, custom| plugins.without(custom.declaration.name))
}

/// Whether this node can run the plugin with this name.
pub fn can_run(name: &str) -> bool {
    registry::named(name).is_some() || bundled::definition(name).is_some_and(|plugin| plugin.build.is_some())
}

/// Returns a warning for each bundled plugin that is replaced, and for each part of a custom plugin that does not run.
pub fn warnings() -> impl Iterator<Item = String> {
    registry::all().iter().flat_map(|plugin| {
        let name = plugin.declaration.name;
        let replaces = bundled::definition(name).map(|_| format!("{} replaces the bundled one", plugin.file.display()));
        let notices = plugin.declaration.notices.iter().map(|notice| notice.text.to_owned());
        replaces.into_iter().chain(notices).map(move |text| format!("plugin '{name}': {text}"))
    })
}

/// Whether an entry of the search path has a handler for a bundled plugin. An installation of Kong itself does not count.
fn is_replaced(name: &str, search_path: &str) -> bool {
    search_path.split(';').filter(|template| template.contains('?')).any(|template| {
        let has = |module: &str| Path::new(&template.replace('?', module)).is_file();
        has(&format!("kong/plugins/{name}/handler")) && !has("kong/runloop/handler")
    })
}

fn not_installed(name: &str) -> String {
    let known = bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name).chain(["bundled"]);
    let advice = match misspelling::nearest(name, known) {
        Some(known) => format!("did you mean '{known}'?"),
        None => "add its folder to lua_package_path, or remove it from the setting 'plugins'".to_owned(),
    };
    format!("{name} plugin is enabled but not installed: there is no file kong/plugins/{name}/handler.lua; {advice}")
}
