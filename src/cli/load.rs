//! Loads the settings for commands.

use std::path::{Path, PathBuf};

use tidegate_entity::syntax::excerpt::shorten;
use tidegate_proxy::upstream::node_resolver;

use crate::cli::arguments::GlobalOptions;
use crate::settings::Settings;
use crate::settings::raw::{self, SettingsSources};

/// Loads the settings with the options `--conf` and `--prefix`. The error contains only the first mistake.
pub(crate) fn load(global: &GlobalOptions) -> Result<Settings, String> {
    let loaded = load_from(global.conf.as_ref().map(PathBuf::from), global.prefix.clone());
    loaded.map_err(|mut problems| problems.swap_remove(0))
}

/// Loads the settings, and installs the resolver that they describe. The error is the list of all mistakes, which is never empty.
pub(crate) fn load_from(file: Option<PathBuf>, prefix: Option<String>) -> Result<Settings, Vec<String>> {
    let (environment, mut problems) = raw::environment();
    let read_file = |path: &Path| std::fs::read(path);
    match Settings::load(&SettingsSources { environment, file, prefix, read_file: &read_file }) {
        Ok(settings) if problems.is_empty() => {
            node_resolver::install(settings.proxy.upstream.dns.clone());
            return Ok(settings);
        }
        Ok(_) => {}
        Err(more) => problems.extend(more),
    }
    Err(problems.iter().map(|problem| shorten(problem).into()).collect())
}
