//! The settings for all Lua code of the process, and the loading of custom plugins.

use std::ops::RangeInclusive;
use std::sync::Arc;

use tidegate_core::plugin::tools::Tools;
use tidegate_lua::options::{self, LuaOptions};
use tidegate_plugins::{bundled, installed};

use crate::settings::general::lua_policy;
use crate::settings::reader::{SettingsReader, duration, memory};

/// The allowed limits on the memory of a Lua state, in bytes. A state needs a few MB for its own code.
const MEMORY_BYTES: RangeInclusive<usize> = 8 << 20..=2 << 30;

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
        options.policy = Arc::new(lua_policy(reader));
        let time = |text: &str| duration(text).filter(|time| !time.is_zero());
        if let Some(time) = reader.parsed("lua_time_limit", "a time above zero, as in 500ms or 2s", time) {
            options.run_time_max = time;
        }
        let bytes = |text: &str| memory(text).filter(|bytes| MEMORY_BYTES.contains(bytes));
        if let Some(bytes) = reader.parsed("lua_memory_limit", "a size from 8m to 2g", bytes) {
            options.memory_bytes_max = bytes;
        }
        if let Some(size) = reader.whole("lua_socket_pool_size", 1..=1_000_000) {
            options.socket_pool_size = size as usize;
        }
        options.trusted_certificates = reader.trusted_bundles(None);
        Self { options, enabled: enabled(&reader.list("plugins")) }
    }

    pub(super) fn install_options(&self) {
        options::install(self.options.clone());
    }

    /// Returns `kong.configuration.loaded_plugins`: true by the name of each enabled plugin.
    pub(super) fn loaded_plugins(&self) -> serde_json::Value {
        self.enabled.iter().map(|name| (name.as_str(), true)).collect()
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
