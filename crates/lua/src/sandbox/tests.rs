//! What the code of plugin configs can use, and what is refused when it is written.

use serde_json::json;
use tidegate_core::plugin::tools::lua_policy::LuaPolicy;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};

use super::*;
use crate::options::LuaOptions;
use crate::testing::{self, block_on, last_step, patient_options, request};

fn sandbox(requires: &[&str], globals: &[&str]) -> LuaPolicy {
    let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    LuaPolicy { access: UntrustedLua::Sandbox, requires: list(requires), globals: list(globals) }
}

fn on() -> LuaPolicy {
    LuaPolicy { access: UntrustedLua::On, ..LuaPolicy::default() }
}

fn configure(policy: LuaPolicy) {
    worker::replace(LuaOptions { policy: policy.into(), ..patient_options() }).unwrap();
}

fn in_access<R>(run: impl FnOnce(&mut LuaCall<'_, '_>) -> R) -> R {
    run(&mut LuaCall::new(&mut request().exchange(), LuaPhase::Access, &NodeIdentity::default(), Uuid::nil()))
}

fn result(code: &str, policy: &LuaPolicy) -> Result<Value, String> {
    in_access(|call| evaluate(&crate::function(code, &Arc::new(policy.clone()))?, call))
}

#[track_caller]
fn check(expression: &str, policy: &LuaPolicy, expected: Value) {
    assert_eq!(result(&format!("return {expression}"), policy), Ok(expected), "{expression}");
}

#[track_caller]
fn check_error(code: &str, policy: &LuaPolicy, part: &str) {
    let result = result(code, policy);
    assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{code}: {result:?}");
}

#[test]
fn the_sandbox_hides_dangerous_functions() {
    let policy = LuaPolicy::default();
    let hidden = "io debug load loadstring dofile setmetatable getmetatable getfenv rawset package jit os.execute \
        os.getenv os.remove string.dump ('').dump math.randomseed";
    hidden.split(' ').for_each(|name| check(&format!("type({name})"), &policy, json!("nil")));
    check_error("require 'cjson'", &policy, "require 'cjson' not allowed within sandbox");
    let error = "[string \"code\"]:2: boom";
    check_error("local a = 1\nerror('boom')", &policy, &format!("{error}; stack traceback: "));
    check_error("kong.request.get_header({})", &policy, "]:1: ");
}

#[test]
fn sandboxed_code_cannot_change_what_plugins_use() {
    let policy = sandbox(&["cjson"], &["getmetatable", "setmetatable", "rawset", "bit", "os.getenv"]);
    testing::evaluate("of_plugin = 1 kong.of_plugin = {inner = {}}").unwrap();
    check("of_plugin", &policy, json!(null));
    for name in [
        "string.format",
        "kong.request.get_path",
        "ngx.now",
        "kong.of_plugin.inner.a",
        "kong.cache.get",
        "bit.bor",
        "os.a",
    ] {
        check_error(&format!("{name} = 1"), &policy, &format!("Can not modify {name}. Protected by the sandbox."));
    }
    check_error("require('cjson').encode = 1", &policy, "Can not modify cjson.encode");
    check_error("for _, inner in pairs(kong.of_plugin) do inner.a = 1 end", &policy, "Can not modify");
    check(
        "{getmetatable('') == nil, getmetatable(kong), getmetatable(_G)}",
        &policy,
        json!([true, "protected", "protected"]),
    );
    result(
        "own = 1 pcall(kong.table.clear, kong.table) kong.table.clear(string) rawset(kong.request, 'a', 1)",
        &policy,
    )
    .unwrap();
    testing::check(
        "{own == nil, kong.request.a == nil, kong.request.get_method(), type(kong.table.clear)}",
        json!([true, true, "GET", "function"]),
    );
}

#[test]
fn settings_allow_more_or_forbid_all_code() {
    let path = json!(std::env::var("PATH").ok());
    assert_eq!(result("x = 2 return load('return x')() + require('bit').band(3, 1)", &on()), Ok(json!(3)));
    check("{type(io.open), type(print), table.unpack({1}), x == nil}", &on(), json!(["function", "function", 1, true]));
    check("os.getenv('PATH')", &on(), path.clone());
    let policy = sandbox(&["cjson"], &["bit", "os.getenv", "table.unpack", "load", "nosuch.a"]);
    check("os.getenv('PATH')", &policy, path);
    check(
        "{bit.lshift(1, 4), table.unpack({1}), table.concat({'a'}), type(os.execute)}",
        &policy,
        json!([16, 1, "a", "nil"]),
    );
    check("{load('return type(io)')(), require('cjson').encode({1})}", &policy, json!(["nil", "[1]"]));
    let off = LuaPolicy { access: UntrustedLua::Off, ..LuaPolicy::default() };
    check_error("return 1", &off, "because 'untrusted_lua' config option is set to 'off'");
}

#[test]
fn templates_get_the_globals_that_the_settings_allow() {
    let render = |code: &str| in_access(|call| render(&LuaChunk::template(format!("return ({code})")), call));
    assert_eq!(render("headers.host:upper()"), Ok(b"A.TEST".to_vec()));
    assert_eq!(render("type(ngx or os or tostring or string)"), Ok(b"nil".to_vec()));
    configure(sandbox(&[], &["ngx.encode_base64", "os.date"]));
    assert_eq!(render("ngx.encode_base64(os.date('!%Y', 0)) .. type(os.time)"), Ok(b"MTk3MA==nil".to_vec()));
    configure(on());
    assert_eq!(render("ngx.var.http_x_id .. type(os.getenv) .. headers.x_id"), Ok(b"1function1".to_vec()));
}

#[test]
fn a_returned_function_runs_for_each_request_that_has_begun_the_first_run() {
    let chunks =
        [crate::function_with("ngx.sleep(0) return function() kong.response.exit(403) end", &Tools::none()).unwrap()];
    let mut fixture = request();
    block_on(async {
        for begun in [(); 2].map(|()| step(&chunks, &LuaPhase::Access, Uuid::nil(), &mut fixture.exchange())) {
            assert!(matches!(last_step(begun, &mut fixture).await, Step::Respond(_)));
        }
    });
}

#[test]
fn code_that_can_never_run_is_refused() {
    configure(sandbox(&["nosuch", "resty.http"], &[]));
    for code in [
        "kong.log('a') kong.log.err(kong.request.get_query_arg('a')) kong.service.request.set_headers({})",
        "ngx.var.host:lower() ngx.ctx.a.b() kong.ctx.shared.f() ngx.re.match('a', 'a') ngx.header.a = ngx.now()",
        "kong.cache:get('a') ngx.timer.at(0, f) ngx.socket.tcp() require 'resty.http' pcall(require, 'nosuch')",
        "if kong.nosuch then kong.nosuch.f() end local dict = ngx.shared.nosuch if dict then dict:get('a') end",
        "require 'forbidden' debug.sethook()",
    ] {
        assert_eq!(check_functions(code), Ok(()), "{code}");
    }
    let check = |code: &str, part: &str| {
        let result = check_functions(code);
        assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{code}: {result:?}");
    };
    for name in ["kong.request.get_nothing", "kong.websocket.client.close", "ngx.location.capture", "ngx.exec"] {
        check(&format!("x = 1 return {name}('a')"), &format!("the function {name} is not supported by tidegate"));
    }
    check("require 'nosuch'", "the module 'nosuch' is not supported");
    check("local dict = ngx.shared.nosuch dict:get('a')", "there is no shared dict 'nosuch'");
    check("ngx.re.match(a, '(\\\\d', 'jo')", "the regular expression '(\\\\d' cannot be used");
    configure(on());
    check("local ffi = require('ffi')", "the module 'ffi' is not supported");
    check("debug.sethook()", "the function debug.sethook is not supported");
}

#[test]
fn only_a_function_that_kong_lacks_too_is_accepted_and_named() {
    for policy in [sandbox(&[], &[]), on()] {
        configure(policy);
        let guarded = |name: &str| format!("pcall(function() return {name}('a') end)");
        for name in ["kong.json.decode", "ngx.f"] {
            assert_eq!(check_functions(&guarded(name)), Ok(()));
            assert_eq!(foreign_functions(&guarded(name)), [name]);
        }
        for name in ["ngx.location.capture", "kong.client.of_a_later_version", "kong.licensing.can", "ngx.shared.a.get"]
        {
            assert!(check_functions(&(guarded("kong.json.decode") + &guarded(name))).is_err(), "{name}");
        }
        assert!(foreign_functions("if kong.json then kong.json.decode('a') end").is_empty());
    }
}
