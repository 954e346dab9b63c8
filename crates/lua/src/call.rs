//! What Lua code reads and changes while it runs in one phase of an exchange.

use std::sync::Arc;

use http::StatusCode;
use http::header::HeaderMap;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::{Exchange, PluginResponse};
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use uuid::Uuid;

/// One run of the Lua code that a plugin instance has for a phase.
pub struct LuaCall<'c, 'e> {
    pub exchange: &'c mut Exchange<'e>,
    pub phase: LuaPhase<'c>,
    pub node: &'c NodeIdentity,
    /// Id of the plugin instance that the code belongs to.
    pub plugin: Uuid,
    /// Set when the code ends its own run, with a response or `ngx.exit`.
    pub ended: Option<LuaEnd>,
    /// Output of `ngx.print`: the body of a response.
    pub printed: Vec<u8>,
    /// Status that the code set before there is a response. It applies to the output of `ngx.print`.
    pub status: Option<StatusCode>,
    /// Has no effect: searches count against `lua_time_limit`.
    #[doc(hidden)]
    pub searches: SearchBudget,
}

/// The phase in which code runs, with the data that only this phase has.
pub enum LuaPhase<'c> {
    Rewrite,
    Access,
    HeaderFilter(&'c mut ResponseHead),
    BodyFilter(&'c mut FilteredChunk),
    Log(&'c mut Arc<LogEntry>),
}

/// A piece of a response's body, and the response's head.
#[derive(Default)]
pub struct FilteredChunk {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The bytes of the piece. The code can replace them.
    pub data: Vec<u8>,
    /// Whether the body ends with this piece.
    pub is_last: bool,
    /// Earlier pieces, which are held back because the code reads the whole body (`kong.response.get_raw_body`).
    pub collected: Vec<u8>,
}

/// How Lua code ended its own run. The functions that follow in the plugin instance do not run.
pub enum LuaEnd {
    /// The request continues, as after the end of the code.
    Continue,
    Respond(PluginResponse),
}

impl<'c, 'e> LuaCall<'c, 'e> {
    pub fn new(exchange: &'c mut Exchange<'e>, phase: LuaPhase<'c>, node: &'c NodeIdentity, plugin: Uuid) -> Self {
        Self {
            exchange,
            phase,
            node,
            plugin,
            ended: None,
            printed: Vec::new(),
            status: None,
            searches: SearchBudget::default(),
        }
    }
}

impl LuaPhase<'_> {
    /// Returns the phase's name in Kong.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Rewrite => "rewrite",
            Self::Access => "access",
            Self::HeaderFilter(_) => "header_filter",
            Self::BodyFilter(_) => "body_filter",
            Self::Log(_) => "log",
        }
    }
}
