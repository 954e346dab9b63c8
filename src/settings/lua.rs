//! The settings for all Lua code of the process, and the loading of custom plugins.

use tidegate_plugins::lua::options::{self, LuaOptions};
use tidegate_plugins::{bundled, installed};

use crate::plugin::tools::Tools;
use crate::settings::reader::SettingsReader;

/// Which custom plugins there are, and how Lua code runs.
#[derive(Clone, Debug)]
pub(crate) struct LuaSettings {
    options: LuaOptions,
    /// The plugins that the setting `plugins` enables, bundled or not.
    enabled: Vec<String>,
}

impl LuaSettings {
    pub(super) fn read(reader: &mut SettingsReader) -> Self {
        let mut options = LuaOptions::default();
        options.package_path = reader.text("lua_package_path").unwrap_or_default();
        Self { options, enabled: enabled(&reader.list("plugins")) }
    }

    pub(super) fn install_options(&self) {
        options::install(self.options.clone());
    }

    /// Loads the custom plugins. Their code gets `tools` while it loads.
    pub(super) fn load_plugins(&self, tools: &Tools) -> Result<(), Vec<String>> {
        installed::load(&self.enabled.iter().map(String::as_str).collect::<Vec<_>>(), tools)
    }
}

/// Returns the names that the items of the setting `plugins` stand for, each once.
fn enabled(items: &[String]) -> Vec<String> {
    let names_of = |item: &String| match item.as_str() {
        "bundled" => bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name.to_owned()).collect(),
        "off" => Vec::new(),
        name => vec![name.to_owned()],
    };
    let is_off = items.first().is_some_and(|first| first == "off");
    let mut names: Vec<String> = items.iter().filter(|_| !is_off).flat_map(names_of).collect();
    names.sort();
    names.dedup();
    names
}
