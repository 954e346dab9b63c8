//! The Lua functions for what requests, workers and nodes share. The data itself is in the module `node`.

mod cache;
mod counters;
mod db;
mod dict;
mod events;
mod lock;
mod process;
mod values;

use crate::engine::library::{Library, Module, Script};

pub(super) const LIBRARY: Library = Library {
    functions: &[
        cache::FUNCTIONS,
        db::FUNCTIONS,
        dict::FUNCTIONS,
        events::FUNCTIONS,
        lock::FUNCTIONS,
        process::FUNCTIONS,
    ],
    scripts: &[
        Script::new("shared", include_str!("shared.lua")),
        Script::new("cache", include_str!("cache.lua")),
        Script::new("db", include_str!("db.lua")),
        Script::new("timer", include_str!("timer.lua")),
    ],
    modules: &[
        Module::lua("kong.resty.mlcache", include_str!("resty/mlcache.lua")),
        Module::lua("resty.lock", include_str!("resty/lock.lua")),
        Module::lua("resty.lrucache", include_str!("resty/lrucache.lua")),
        Module::lua("resty.lrucache.pureffi", "return require 'resty.lrucache'"),
        Module::lua("resty.mlcache", include_str!("resty/mlcache.lua")),
        Module::native("tidegate.counters", counters::open),
    ],
};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
