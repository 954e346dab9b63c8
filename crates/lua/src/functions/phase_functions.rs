//! The functions of one plugin instance.

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::log_throttled;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_core::plugin::{BuildContext, Exchange, Step};
use tidegate_entity::Doc;
use uuid::Uuid;

use crate::call::{LuaCall, LuaPhase};
use crate::chunk::LuaChunk;

/// The functions of an instance, by phase.
pub(super) struct PhaseFunctions {
    pub(super) rewrite: Box<[LuaChunk]>,
    pub(super) access: Box<[LuaChunk]>,
    pub(super) header_filter: Box<[LuaChunk]>,
    pub(super) body_filter: Box<[LuaChunk]>,
    pub(super) log: Box<[LuaChunk]>,
    plugin: Uuid,
    node: Arc<NodeIdentity>,
}

impl PhaseFunctions {
    pub(super) fn new(build: &BuildContext<'_>) -> Result<Self, String> {
        let functions = |phase| chunks(build.config, phase, build.tools);
        if !functions("certificate")?.is_empty() {
            tracing::warn!(plugin = %build.id, "functions of the phase 'certificate' are not supported and do not run");
        }
        Ok(Self {
            rewrite: functions("rewrite")?,
            access: functions("access")?,
            header_filter: functions("header_filter")?,
            body_filter: functions("body_filter")?,
            log: functions("log")?,
            plugin: build.id,
            node: Arc::clone(&build.tools.node),
        })
    }

    /// Runs the functions of a phase that can end the request.
    pub(super) fn run(&self, functions: &[LuaChunk], exchange: &mut Exchange<'_>, phase: &LuaPhase<'_>) -> Step {
        crate::step(functions, phase, self.plugin, exchange)
    }

    /// Runs the functions of a phase that cannot end the request. Returns whether they succeeded.
    pub(super) fn run_later(&self, functions: &[LuaChunk], exchange: &mut Exchange<'_>, phase: LuaPhase<'_>) -> bool {
        let name = phase.name();
        let result = crate::run(functions, &mut LuaCall::new(exchange, phase, &self.node, self.plugin));
        if let Err(reason) = &result {
            let plugin = self.plugin;
            log_throttled!(error, by: (plugin, reason), %plugin, phase = name, "a function failed: {reason}");
        }
        result.is_ok()
    }
}

fn chunks(config: &Doc, phase: &str, tools: &Tools) -> Result<Box<[LuaChunk]>, String> {
    let codes = config.get(phase).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str);
    codes.map(|code| crate::function_with(code, tools)).collect()
}
