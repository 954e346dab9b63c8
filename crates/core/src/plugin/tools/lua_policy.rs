//! The settings that determine what Lua code in plugin configs can use.

/// The settings `untrusted_lua`, `untrusted_lua_sandbox_requires` and `untrusted_lua_sandbox_environment`.
#[derive(Clone, Debug, Default)]
pub struct LuaPolicy {
    pub access: UntrustedLua,
    /// Names of the modules that sandboxed code can load with `require`.
    pub requires: Vec<String>,
    /// Names of the globals that sandboxed code can use in addition.
    pub globals: Vec<String>,
}

/// What Lua code in plugin configs can use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UntrustedLua {
    /// No Lua code runs. Requests to routes with Lua functions or templates fail, and log plugins leave out the fields
    /// that Lua code computes.
    Off,
    /// `kong`, `ngx` with its sockets, and the harmless functions of Lua.
    #[default]
    Sandbox,
    /// All that a custom plugin can use, including files, processes and the environment.
    On,
}

impl LuaPolicy {
    /// Returns an error if the settings forbid Lua code.
    pub fn check_enabled(&self) -> Result<(), String> {
        match self.access {
            UntrustedLua::Off => {
                Err("loading of untrusted Lua code disabled because 'untrusted_lua' config option is \
                                      set to 'off'"
                    .to_owned())
            }
            UntrustedLua::Sandbox | UntrustedLua::On => Ok(()),
        }
    }
}
