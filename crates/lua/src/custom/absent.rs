//! Stands in for the loader in builds without the cargo feature `lua`.

use std::path::Path;
use std::sync::Arc;

use tidegate_core::plugin::BuildResult;
use tidegate_core::plugin::tools::Tools;

use crate::absent::REFUSAL;
use crate::custom::configs::{CustomInstances, InstanceConfig};
use crate::custom::registry::CustomPlugin;
use crate::custom::report::PluginReport;

pub(super) fn load(_: &str, _: &Tools) -> Result<Option<&'static CustomPlugin>, String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn survey(_: &Path, _: &Tools, _: &dyn Fn(&str) -> bool) -> Result<Vec<PluginReport>, String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn build(_: InstanceConfig, _: &Tools) -> BuildResult {
    Err(REFUSAL.to_owned())
}

pub(super) fn start_worker(_: Box<dyn Fn() -> Option<Arc<CustomInstances>>>) {}

pub(super) fn reconfigure() {}
