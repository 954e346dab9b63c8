//! Lua code of a plugin config, and what it may use.

use std::fmt;
use std::sync::Arc;

use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::lua_policy::LuaPolicy;

/// A piece of Lua code that a plugin instance runs. Each worker compiles it when it first runs there.
#[derive(Clone, Debug)]
pub struct LuaChunk(pub(super) Arc<ChunkSource>);

pub(super) struct ChunkSource {
    pub(super) code: String,
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "only the interpreter reads it"))]
    pub(super) globals: ChunkGlobals,
    /// `None`: the code uses the tools that the worker's state has.
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "only the interpreter reads it"))]
    pub(super) tools: Option<Tools>,
}

impl fmt::Debug for ChunkSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.code.fmt(f)
    }
}

/// The globals that a chunk sees.
#[derive(Clone, Debug)]
pub(super) enum ChunkGlobals {
    /// `kong`, `ngx` and the parts of Lua that the settings allow.
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "only the interpreter reads it"))]
    Functions(Arc<LuaPolicy>),
    /// Only the tables that templates of `request-transformer` can read, such as `headers`.
    Template,
}

impl LuaChunk {
    /// Creates a chunk that uses `kong` and `ngx`. The caller checks its syntax, and that the settings allow Lua.
    pub(super) fn function(code: &str, policy: &Arc<LuaPolicy>, tools: Option<&Tools>) -> Self {
        let globals = ChunkGlobals::Functions(Arc::clone(policy));
        Self(Arc::new(ChunkSource { code: code.to_owned(), globals, tools: tools.cloned() }))
    }

    /// Creates a chunk for an expression of a template. The caller checks that the settings allow Lua.
    pub fn template(code: String) -> Self {
        Self(Arc::new(ChunkSource { code, globals: ChunkGlobals::Template, tools: None }))
    }

    pub fn code(&self) -> &str {
        &self.0.code
    }
}
