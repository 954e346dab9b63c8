//! Custom plugins: the operator's Lua code, with Kong's handlers and schemas and without a sandbox.
//!
//! `loading` reads a plugin once, at the start of the process, and `registry` keeps it. Its schema becomes a
//! `declaration`, and a `program` for the checks that are code. An `instance` runs the phases with the `handlers` of the
//! worker, which has its own copy of each handler and config. `survey` finds what a plugin lacks without installing it.
//! An `admin_route` is a path of its `api.lua`, for which `admin_calls` passes the requests to the `admin_worker`.

#[cfg(not(feature = "lua"))]
mod absent;
pub mod admin_calls;
pub mod admin_route;
#[cfg(feature = "lua")]
mod admin_worker;
pub mod configs;
#[cfg(feature = "lua")]
mod declaration;
#[cfg(feature = "lua")]
mod files;
#[cfg(feature = "lua")]
mod findings;
#[cfg(feature = "lua")]
mod handlers;
#[cfg(feature = "lua")]
mod instance;
#[cfg(feature = "lua")]
mod layout;
#[cfg(feature = "lua")]
mod loading;
#[cfg(feature = "lua")]
mod program;
pub mod registry;
pub mod report;
#[cfg(feature = "lua")]
mod survey;

use std::path::Path;
use std::sync::Arc;

use tidegate_core::plugin::BuildResult;
use tidegate_core::plugin::tools::Tools;

use crate::custom::configs::{CustomInstances, InstanceConfig};
use crate::custom::registry::CustomPlugin;
use crate::custom::report::PluginReport;
#[cfg(not(feature = "lua"))]
use crate::custom::{absent as handlers, absent as instance, absent as loading, absent as survey};

/// Loads a plugin from the search path; `None` if it has no handler there. The error names the file and the line.
pub fn load(name: &str, tools: &Tools) -> Result<Option<&'static CustomPlugin>, String> {
    loading::load(name, tools)
}

/// Loads the plugins in a repository, and returns for each what it uses that this node lacks.
pub fn survey(repository: &Path, tools: &Tools) -> Result<Vec<PluginReport>, String> {
    survey_beside(repository, tools, &|_| false)
}

/// As `survey`. `is_taken` returns whether the Admin API has a path itself.
pub fn survey_beside(
    repository: &Path,
    tools: &Tools,
    is_taken: &dyn Fn(&str) -> bool,
) -> Result<Vec<PluginReport>, String> {
    survey::survey(repository, tools, is_taken)
}

/// Builds an instance.
pub fn build(config: InstanceConfig, tools: &Tools) -> BuildResult {
    instance::build(config, tools)
}

/// Loads all handlers on this worker, and runs their `init_worker` and `configure`. `current` returns the instances of
/// the configuration that is in use.
pub fn start_worker(current: impl Fn() -> Option<Arc<CustomInstances>> + 'static) {
    handlers::start_worker(Box::new(current));
    #[cfg(feature = "lua")]
    admin_worker::start();
}

/// Runs `configure` on this worker if the plugin instances have changed.
pub fn reconfigure_worker() {
    handlers::reconfigure();
}

#[cfg(feature = "lua")]
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
