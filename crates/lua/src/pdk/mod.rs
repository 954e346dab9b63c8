//! Kong's plugin development kit (`kong`), the functions of OpenResty (`ngx`) that concern a request or are pure, and
//! `cjson`.
//!
//! Arguments, absent values, allowed phases and error texts are those of Kong 3.9. What takes a callback, waits, or is a
//! table with computed members is written in Lua, over functions in `internal`.

mod client;
pub(crate) mod condition_values;
mod constants;
mod context_tables;
mod encodings;
pub(crate) mod exit;
mod formats;
mod headers;
pub(crate) mod json;
mod list_len;
mod log;
mod phases;
mod query;
mod regex;
mod request;
mod request_body;
mod response;
mod response_head;
mod service;
mod time;
mod values;
pub(crate) mod variables;

use crate::call::LuaCall;
use crate::engine::arguments::{LuaResult, nothing};
use crate::engine::current::worker_data;
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::library::{Library, Module, Script};
use crate::pdk::headers::HeaderTables;

pub(super) const LIBRARY: Library = Library {
    functions: &[
        SETUP,
        client::FUNCTIONS,
        context_tables::FUNCTIONS,
        encodings::FUNCTIONS,
        exit::FUNCTIONS,
        log::FUNCTIONS,
        regex::FUNCTIONS,
        request::FUNCTIONS,
        request_body::FUNCTIONS,
        response::FUNCTIONS,
        service::FUNCTIONS,
        time::FUNCTIONS,
        variables::FUNCTIONS,
    ],
    scripts: &[
        Script::new("pdk/kong", include_str!("scripts/kong.lua")),
        Script::new("pdk/context", include_str!("scripts/context.lua")),
        Script::new("pdk/log", include_str!("scripts/log.lua")),
        Script::new("pdk/ngx", include_str!("scripts/ngx.lua")),
        Script::new("pdk/regex", include_str!("scripts/regex.lua")),
    ],
    modules: &[
        Module::native("cjson", json::open),
        Module::native("cjson.safe", json::open_safe),
        Module::lua("ngx.re", "return { split = select(2, ...).split, opt = function() end }"),
        Module::lua("ngx.req", "return { add_header = kong.service.request.add_header }"),
        Module::lua("ngx.resp", "return { add_header = kong.response.add_header }"),
    ],
};

/// Gets the tables `kong` and `ngx`, and the metatable of the tables of headers.
const SETUP: &[HostFunction] = &[plain("internal.set_up_pdk", |lua, arguments| {
    constants::define(arguments.table(0, "kong")?, arguments.table(1, "ngx")?)?;
    let metatable = arguments.table(2, "metatable")?;
    worker_data::<HeaderTables>(lua).0.get_or_init(|| metatable.clone());
    nothing()
})];

/// Applies what code has left for the end of its phase. Runs once, after the code ended without an error.
pub(super) fn finish(call: &mut LuaCall<'_, '_>) -> LuaResult<()> {
    exit::end_with_output(call);
    context_tables::pass_authenticated_groups(call)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
