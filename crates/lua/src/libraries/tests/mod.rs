//! Runs the tests of the libraries, which are written in Lua.

mod laws;

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::libraries::MODULES;
use crate::options::LuaOptions;
use crate::testing::{check, evaluate};
use crate::worker;

/// Runs a file, whose arguments are the functions of `checks.lua` and the content of `samples.lua`.
fn run(source: &str) {
    // A file does the work of many requests in one call, and the machine may be busy.
    worker::replace(LuaOptions { run_time_max: Duration::from_secs(600), ..LuaOptions::default() }).unwrap();
    let load = |name: &str, source: &str| format!("assert(loadstring([====[{source}]====], '@{name}'))");
    let (checks, samples) = (load("checks", include_str!("checks.lua")), load("samples", include_str!("samples.lua")));
    assert_eq!(evaluate(&format!("{}({checks}(), {samples}()) return true", load("test", source))), Ok(json!(true)));
}

#[test]
fn every_module_loads() {
    for module in MODULES {
        check(&format!("type(require '{}')", module.name), json!("table"));
    }
}

#[test]
fn an_installed_penlight_replaces_only_its_own_modules() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("pl")).unwrap();
    for name in ["pretty", "stringx", "tablex", "template", "utils"] {
        fs::write(folder.path().join(format!("pl/{name}.lua")), "uses_penlight = true return {}").unwrap();
    }
    let package_path = format!("{}/?.lua", folder.path().display());
    worker::replace(LuaOptions { package_path, run_time_max: Duration::from_secs(600), ..LuaOptions::default() })
        .unwrap();

    for module in MODULES.iter().filter(|module| !module.name.starts_with("pl.")) {
        check(&format!("require '{}' and uses_penlight", module.name), json!(null));
    }
    check("require('kong.tools.utils').split('a,b', ',')", json!(["a", "b"]));
    check("require('kong.tools.utils').table_merge({ a = 1 }, { b = 2 })", json!({ "a": 1, "b": 2 }));
    check("require('kong.tools.http').encode_args({ b = '2', a = '1' })", json!("a=1&b=2"));
    check("require 'pl.tablex' and uses_penlight", json!(true));
}

#[test]
fn digests_and_ciphers_agree_with_openssl() {
    run(include_str!("symmetric.lua"));
}

#[test]
fn keys_and_certificates_agree_with_openssl() {
    run(include_str!("keys.lua"));
}

#[test]
fn only_tokens_with_valid_signatures_and_claims_are_verified() {
    run(include_str!("tokens.lua"));
}

#[test]
fn sessions_last_until_they_expire_or_are_changed() {
    run(include_str!("sessions.lua"));
}

#[test]
fn http_clients_frame_requests_and_responses() {
    run(include_str!("http.lua"));
}

#[test]
fn the_redis_client_reads_all_kinds_of_replies() {
    run(include_str!("redis.lua"));
}

#[test]
fn utilities_give_the_documented_results() {
    run(include_str!("utilities.lua"));
}

#[test]
fn lpeg_matches_and_captures_as_the_original_does() {
    run(include_str!("lpeg.lua"));
}

#[test]
fn the_modules_of_kongs_bundled_plugins_give_the_documented_results() {
    run(include_str!("of_bundled.lua"));
}
