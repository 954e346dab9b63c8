//! The maximum number of headers or arguments in a table that code receives.

use mlua::Lua;

use crate::engine::arguments::{LuaArguments, LuaResult, failure};
use crate::engine::current::worker_data;
use crate::node::LuaNode;

/// The maximum without a setting, as in Kong.
const LEN_DEFAULT: usize = 100;
/// Largest maximum that the functions of `kong` accept.
const KONG_LEN_MAX: f64 = 1_000.0;
/// The setting for each `ListKind`.
const SETTINGS: [&str; 4] = ["lua_max_req_headers", "lua_max_resp_headers", "lua_max_uri_args", "lua_max_post_args"];

/// The content of a table.
#[derive(Clone, Copy)]
pub(super) enum ListKind {
    RequestHeaders,
    ResponseHeaders,
    QueryArguments,
    FormArguments,
}

/// The values of `SETTINGS`.
struct ConfiguredLens([usize; SETTINGS.len()]);

impl Default for ConfiguredLens {
    fn default() -> Self {
        let node = LuaNode::current();
        let configured = |name: &str| node.options.configuration.get(name)?.as_f64().filter(|len| *len >= 1.0);
        Self(SETTINGS.map(|name| configured(name).map_or(LEN_DEFAULT, |len| len as usize)))
    }
}

impl ListKind {
    /// Returns an argument such as `max_headers` of a function of `kong`.
    pub(super) fn kong_maximum(self, lua: &Lua, arguments: &LuaArguments, position: usize) -> LuaResult<usize> {
        if arguments.value(position).is_nil() {
            return Ok(self.configured(lua));
        }
        let name = match self {
            Self::RequestHeaders | Self::ResponseHeaders => "max_headers",
            Self::QueryArguments | Self::FormArguments => "max_args",
        };
        match arguments.number(position, name)? {
            ..1.0 => Err(failure(format!("{name} must be >= 1"))),
            number if number > KONG_LEN_MAX => Err(failure(format!("{name} must be <= {KONG_LEN_MAX}"))),
            number => Ok(number as usize),
        }
    }

    /// Returns an argument such as `max_headers` of a function of `ngx`, where 0 means no limit.
    pub(super) fn nginx_maximum(self, lua: &Lua, arguments: &LuaArguments, position: usize) -> usize {
        match arguments.number(position, "maximum") {
            Ok(number) if number >= 1.0 => number as usize,
            Ok(_) => usize::MAX,
            Err(_) => self.configured(lua),
        }
    }

    fn configured(self, lua: &Lua) -> usize {
        worker_data::<ConfiguredLens>(lua).0[self as usize]
    }
}
