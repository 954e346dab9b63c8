//! The settings that apply to all Lua code of the process.

use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::lua_policy::LuaPolicy;

/// The places that are searched after those of the settings: the working directory, and where LuaRocks installs.
const STANDARD_PATH: &str = "./?.lua;./?/init.lua;/usr/local/share/lua/5.1/?.lua;/usr/local/share/lua/5.1/?/init.lua;\
    /usr/share/lua/5.1/?.lua;/usr/share/lua/5.1/?/init.lua";

/// Where Lua code is found, and its limits.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LuaOptions {
    /// The setting `lua_package_path`: templates of file names, separated by `;`. The standard places follow them.
    pub package_path: String,
    /// What the code of plugin configs can use.
    pub policy: Arc<LuaPolicy>,
    /// Maximum time for which one call runs, without its waits.
    pub run_time_max: Duration,
    /// Maximum memory in bytes of the state of one worker.
    pub memory_bytes_max: usize,
    /// Number of idle connections that a worker keeps per pool, unless the code asks for another number.
    pub socket_pool_size: usize,
    /// PEM files with certificate authorities that sockets trust in addition to the system's.
    pub trusted_certificates: Vec<PathBuf>,
}

impl LuaOptions {
    /// Returns the templates of the setting, of the variable `LUA_PATH` and of the standard places, each once.
    pub fn search_path(&self) -> String {
        // Unit tests must not find the modules of the machine.
        if cfg!(test) {
            return self.package_path.clone();
        }

        let from_environment = std::env::var("LUA_PATH").unwrap_or_default();
        let mut templates = Vec::new();
        let paths = [self.package_path.as_str(), &from_environment, STANDARD_PATH];
        for template in paths.iter().flat_map(|path| path.split(';')).map(str::trim) {
            if !template.is_empty() && !templates.contains(&template) {
                templates.push(template);
            }
        }
        templates.join(";")
    }
}

impl Default for LuaOptions {
    fn default() -> Self {
        Self {
            package_path: String::new(),
            policy: Arc::default(),
            run_time_max: Duration::from_secs(1),
            memory_bytes_max: 128 << 20,
            socket_pool_size: 256,
            trusted_certificates: Vec::new(),
        }
    }
}

static INSTALLED: LazyLock<Mutex<Arc<LuaOptions>>> = LazyLock::new(Mutex::default);

/// Sets the options of the Lua states that are created from now on.
pub fn install(options: LuaOptions) {
    *INSTALLED.locked() = Arc::new(options);
}

pub fn current() -> Arc<LuaOptions> {
    Arc::clone(&INSTALLED.locked())
}
