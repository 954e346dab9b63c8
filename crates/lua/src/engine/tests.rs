//! Calls, waits, limits, modules and timers.

use std::cell::Cell;
use std::fs;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use tidegate_core::plugin::Step;
use tidegate_core::plugin::tools::Tools;

use crate::engine::current::{Held, Phase, hold};
use crate::engine::{modules, run};
use crate::options::LuaOptions;
use crate::testing::describe;
use crate::testing::{
    ORIGIN, block_on, check, check_error, evaluate, evaluate_in, last_step, lua_state, patient_options, request,
    step_in, without_traceback,
};
use crate::{phase, worker};

/// Gives this thread a state with low limits.
fn with_low_limits() {
    let options = LuaOptions { run_time_max: Duration::from_millis(50), ..LuaOptions::default() };
    worker::replace(options).unwrap();
}

fn with_little_memory() {
    worker::replace(LuaOptions { memory_bytes_max: 16 << 20, ..patient_options() }).unwrap();
}

#[track_caller]
fn check_code(code: &str, expected: serde_json::Value) {
    assert_eq!(evaluate(code), Ok(expected), "{code}");
}

fn call_in(phase: Phase, code: &str) -> Result<(), String> {
    let lua = lua_state(&Tools::none())?;
    run::call(&lua, phase, ORIGIN, &lua.load(code).set_name("@test.lua").into_function().unwrap(), ()).map(drop)
}

#[test]
fn code_waits_inside_protected_calls_and_coroutines() {
    let wait = "function() ngx.sleep(0) return kong.request.get_header('x-id') end";
    check(&format!("{{pcall({wait})}}"), json!([true, "1"]));
    check(&format!("{{xpcall({wait}, error)}}"), json!([true, "1"]));
    check(&format!("coroutine.wrap(function() coroutine.yield(coroutine.wrap({wait})()) end)()"), json!("1"));
    check("(('x-id'):gsub('.+', function(name) return kong.request.get_header(name) end))", json!("1"));
    check_error("('a'):gsub('.', function() ngx.sleep(0) end)", "attempt to yield across C-call boundary");
    check("{coroutine.resume((coroutine.running()))}", json!([false, "cannot resume running coroutine"]));
    check_code("coroutine.yield(true, 1) return 2", json!(2));
}

#[test]
fn many_requests_wait_at_the_same_time_and_keep_their_own_data() {
    // More than a state has handles. No request ends before the last one has begun.
    const COUNT: usize = 10_000;
    let (lua, mut fixture) = (lua_state(&Tools::none()).unwrap(), request());
    let code = "local all, begun = require('ngx.semaphore').new(), 0
        return function(count) begun = begun + 1 if begun == count then all:post(count) end assert(all:wait(600)) end";
    let code = lua.load(code).eval().unwrap();
    block_on(async {
        let steps = (0..COUNT).map(|_| phase::step(&lua, Phase::Access, ORIGIN, &code, COUNT, &mut fixture.exchange()));
        for step in steps.collect::<Vec<_>>() {
            assert_eq!(describe(&last_step(step, &mut fixture).await), describe(&Step::Continue));
        }
    });
    let tools = Tools::none();
    let own = async |id: &str| {
        let code = "kong.ctx.shared.id = kong.request.get_header('x-own') ngx.sleep(0) return kong.ctx.shared.id";
        evaluate_in(&tools, &mut request().with_header("x-own", id), code).await
    };
    assert_eq!(block_on(join_all([own("a"), own("b")])), [Ok(json!("a")), Ok(json!("b"))]);
}

#[test]
fn some_phases_cannot_wait() {
    for code in ["ngx.sleep(0)", "ngx.socket.tcp()", "ngx.thread.spawn(print)"] {
        let error = call_in(Phase::Log, &format!("socket.sleep(0) {code}")).unwrap_err();
        assert_eq!(without_traceback(&error), "test.lua:1: API disabled in the context of log_by_lua*");
    }
    assert!(call_in(Phase::Init, "ngx.timer.at(0, print)").unwrap_err().contains("start them in init_worker"));
}

#[test]
fn a_response_ends_the_code_wherever_it_is_made() {
    let exit = "function() ngx.sleep(0) kong.response.exit(418) end";
    for code in [
        format!("pcall({exit})"),
        format!("xpcall({exit}, function() went_on = true end)"),
        format!("coroutine.resume(coroutine.create({exit}))"),
        format!("ngx.thread.spawn({exit}) ngx.sleep(600)"),
        "ngx.thread.spawn(kong.response.exit, 418)".to_owned(),
        format!("package.preload.exit = {exit} pcall(require, 'exit')"),
    ] {
        let step = block_on(step_in(&Tools::none(), &mut request(), &format!("{code} went_on = true")));
        assert!(format!("{step:?}").contains("418"), "{code}: {step:?}");
        check("went_on", json!(null));
    }
}

#[test]
fn errors_are_strings_with_the_file_and_line() {
    assert_eq!(evaluate("local a = 1\nerror('boom')"), Err("test.lua:2: boom".to_owned()));
    assert_eq!(evaluate("\nngx.sleep(0) error('bare', 0)"), Err("test.lua:2: bare".to_owned()));
    assert_eq!(evaluate("error({})"), Err("test.lua:1: an error of the type table".to_owned()));
    check_error("error(setmetatable({}, {__tostring = function() return 'own' end}))", "test.lua:1: own");
    check("{pcall(ngx.sleep, -1)}", json!([false, "test.lua:1: invalid sleep duration \"-1\""]));
    check("{xpcall(ngx.sleep, type, -1)}", json!([false, "string"]));
    check("select(2, pcall(error, {a = 1}))", json!({"a": 1}));
}

#[test]
fn errors_for_the_log_have_a_traceback() {
    let calls = |body: &str| format!("local function inner() {body} end\nlocal function outer() inner() end\nouter()");
    let traceback = "; stack traceback: test.lua:1 in function 'inner' < test.lua:2 in function 'outer' < test.lua:3";
    with_low_limits();
    for body in ["error('boom')", "ngx.sleep(-1)", "while true do end"] {
        let error = call_in(Phase::Log, &calls(body)).unwrap_err();
        assert!(error.ends_with(traceback), "{error}");
    }
    let in_module = format!("package.preload.faulty = function() {} end require 'faulty'", calls("error('boom')"));
    assert!(call_in(Phase::Log, &in_module).unwrap_err().contains(traceback));
    assert_eq!(call_in(Phase::Init, &calls("error('boom')")), Err("test.lua:1: boom".to_owned()));
}

#[test]
fn endless_code_is_ended() {
    with_low_limits();
    let endless = "function() while true do end end";
    for code in [
        format!("({endless})()"),
        format!("while true do pcall({endless}) end"),
        format!("xpcall({endless}, {endless})"),
        format!("xpcall(error, {endless})"),
        format!("while true do coroutine.resume(coroutine.create({endless})) end"),
        "ngx.thread.spawn(function() ngx.sleep(0) while true do end end) ngx.sleep(600)".to_owned(),
        format!("error(setmetatable({{}}, {{__tostring = {endless}}}))"),
        format!("table.sort({{1, 2}}, {endless})"),
        "while true do ngx.sleep(0) end".to_owned(),
        "local function f() return f() end f()".to_owned(),
        "local l = require 'lpeg' l.match({'a' * l.V(1) * 'b' + 'a' * l.V(1)}, ('a'):rep(99))".to_owned(),
        "ngx.re.find(('a'):rep(4e6), '(?<!b)ac')".to_owned(),
    ] {
        check_error(&code, "test.lua:1: the Lua code runs longer than 50 ms");
    }
    assert!(call_in(Phase::Log, "socket.sleep(600)").unwrap_err().contains("runs longer than 50 ms"));
    assert!(call_in(Phase::Init, "while true do end").unwrap_err().starts_with("test.lua:1: the Lua code runs "));
    check("1", json!(1));
}

#[test]
fn code_cannot_evade_the_limits_or_end_the_process() {
    check_error("local function f() f() end f()", "stack overflow");
    check_error("local function f(a) a:gsub(a, f) end f('a')", "test.lua:1: stack overflow");
    check_error("local function f() coroutine.wrap(f)() end f()", "stack overflow");
    check_error("local function f() table.sort({1, 2}, f) end f()", "stack overflow");
    check_code("getmetatable(newproxy(true)).__gc = function() while true do end end collectgarbage()", json!(null));
    check("{getmetatable(io.stdout), io.stdout.__index == nil, io.type(io.stdout)}", json!(["file", true, "file"]));
    check_error("os.exit(1)", "os.exit is not available");
    check("{string.dump == nil, (load('\\27LJ')) == nil}", json!([true, true]));
    check_error("local _ = 1LL require 'ffi'", "module 'ffi' not found: tidegate has no ffi");
}

#[test]
fn the_time_limit_counts_neither_waits_nor_all_of_one_slow_function() {
    worker::replace(LuaOptions { run_time_max: Duration::from_millis(500), ..LuaOptions::default() }).unwrap();
    check_code("for _ = 1, 6 do ngx.sleep(0.13) for _ = 1, 1e3 do end end return 1", json!(1));
    check_code("os.execute('sleep 0.6') for _ = 1, 1e3 do end return 1", json!(1));
}

#[test]
fn a_memory_hog_fails_alone() {
    with_little_memory();
    check_code("kept = 1", json!(null));
    check_error("return #string.rep('x', 1e9)", "not enough memory (lua_memory_limit is 16 MB)");
    check_error("\nlocal t = {} while true do t[#t + 1] = {} end", "test.lua:2: not enough memory");
    let document = "local json = require('cjson') local text = '[' .. ('{\"a\":[]},'):rep(3e4) .. '1]'";
    check_error(
        &format!("{document} local t = {{}} while true do t[#t + 1] = json.decode(text) end"),
        "not enough memory (",
    );
    check_code(&format!("{document} for _ = 1, 20 do json.decode(text) end"), json!(null));
    // Garbage is no reason to fail.
    check_code("for i = 1, 2e4 do local _ = ('x'):rep(5000) .. i end return kept", json!(1));
}

#[test]
fn a_state_that_stays_full_is_replaced() {
    with_little_memory();
    let resets = Rc::new(Cell::new(0));
    let counted = Rc::clone(&resets);
    worker::after_reset(move || counted.set(counted.get() + 1));
    let (tools, mut earlier) = (Tools::none(), request());
    block_on(evaluate_in(&tools, &mut earlier, "kong.ctx.shared.a = 1")).unwrap();
    let hog = "hog = {} while true do hog[#hog + 1] = ('x'):rep(1000) .. #hog end";
    check_error(hog, "test.lua:1: not enough memory (lua_memory_limit is 16 MB; the worker's Lua state is replaced)");
    check("{hog == nil, #('x'):rep(4e6)}", json!([true, 4_000_000]));
    assert_eq!(resets.get(), 1);
    // A request that has begun keeps its state, until a further one is replaced.
    assert_eq!(block_on(evaluate_in(&tools, &mut earlier, "return kong.ctx.shared.a")), Ok(json!(1)));
    check_error(hog, "not enough memory");
    check("hog", json!(null));
    let lost = block_on(evaluate_in(&tools, &mut earlier, "return kong.ctx.shared.a"));
    assert_eq!(lost, Err("the Lua state was replaced during the request".to_owned()));
}

#[test]
fn a_slow_leak_does_not_stop_the_worker() {
    with_little_memory();
    let leak = "leaked = leaked or {} leaked[#leaked + 1] = ('x'):rep(2e5) .. #leaked";
    let failures = (0..200).filter(|_| evaluate(leak).is_err()).count();
    assert!(failures <= 3, "{failures}");
    check("#leaked < 80", json!(true));
}

#[test]
fn a_call_holds_a_bounded_number_of_things_and_releases_them() {
    struct Counted(Rc<Cell<usize>>);

    impl Held for Counted {
        fn release(&self) {
            self.0.set(self.0.get() + 1);
        }

        fn is_released(&self) -> bool {
            false
        }
    }

    with_little_memory();
    let (lua, released) = (lua_state(&Tools::none()).unwrap(), Rc::new(Cell::new(0_usize)));
    let counted = Rc::clone(&released);
    let open = lua.create_function(move |_, ()| hold(Rc::new(Counted(Rc::clone(&counted)))));
    lua.globals().set("open", open.unwrap()).unwrap();
    check_error("while true do open() end", "test.lua:1: the code holds more than 1000 sockets and locks");
    assert_eq!(released.get(), 1_000);
}

#[test]
fn threads_run_while_their_parent_waits() {
    let code = "local order, spawn, wait = {}, ngx.thread.spawn, ngx.thread.wait
        local function note(name, seconds) order[#order + 1] = name ngx.sleep(seconds) return name end
        local slow, fast = spawn(note, 'slow', 600), spawn(note, 'fast', 0)
        order[#order + 1] = 'parent'
        return {order, {wait(slow, fast)}, ngx.thread.kill(slow), select(2, wait(slow)), {wait(spawn(error, 'e', 0))}}";
    let expected = json!([["slow", "fast", "parent"], [true, "fast"], 1, "already waited or killed", [false, "e"]]);
    check_code(code, expected);
    // A phase ends with its last thread.
    check_code("ngx.thread.spawn(function() ngx.sleep(0) has_run = true end)", json!(null));
    check("has_run", json!(true));
    check_error("while true do ngx.thread.spawn(ngx.sleep, 600) end", "more than 1000 threads");
}

#[test]
fn semaphores_count_resources_and_waiters() {
    let code = "local s = require('ngx.semaphore').new(1)
        local first, _, problem = s:wait(0), s:wait(0.001)
        local waiter = ngx.thread.spawn(s.wait, s, 600) local count = s:count() s:post(2)
        return {first, problem, count, select(2, ngx.thread.wait(waiter)), s:count()}";
    check_code(code, json!([true, "timeout", -1, true, 1]));
}

#[test]
fn timers_run_apart_from_the_request() {
    worker::replace(LuaOptions::default()).unwrap();
    let code = "local done, seen = require('ngx.semaphore').new(), nil
        ngx.timer.at(0, function() while true do end end)
        ngx.timer.at(0, function(...) ngx.sleep(0)
            seen = {{...}, ngx.get_phase(), ngx.timer.running_count(), (pcall(kong.request.get_path))} done:post()
        end, 'a')
        local pending = ngx.timer.pending_count() done:wait(600)
        ngx.timer.every(0.001, function() done:post() end) done:wait(600) done:wait(600)
        return {pending, seen}";
    check_code(code, json!([2, [[false, "a"], "timer", 1, false]]));
}

#[test]
fn timers_are_bounded_and_run_early_at_the_stop() {
    let leak = "early = 0 local function note(is_premature) early = early + (is_premature and 1 or 0) end
        while true do local ok, problem = ngx.timer.at(600, note) if not ok then return problem end end";
    (0..4).for_each(|_| check_error(leak, "test.lua:2: the code starts more than 4096 timers"));
    check_code(leak, json!("too many pending timers"));
    block_on(worker::stop());
    check("{early > 0, select(2, ngx.timer.at(1, print))}", json!([true, "process exiting"]));
}

#[test]
fn modules_are_loaded_once_from_the_search_path() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("a")).unwrap();
    for (file, source) in [
        ("a/b.lua", "loads = (loads or 0) + 1 ngx.sleep(0) return {name = ...}"),
        ("old.lua", "module(..., package.seeall) value = type(1)"),
        ("loop.lua", "require 'loop'"),
        ("broken.lua", "\nlocal = 1"),
        ("failing.lua", "\n\nerror('boom')"),
    ] {
        fs::write(folder.path().join(file), source).unwrap();
    }
    let package_path = format!("{}/?.lua;;", folder.path().display());
    worker::replace(LuaOptions { package_path, ..patient_options() }).unwrap();
    check("{require('a.b').name, require('a.b') == package.loaded['a.b'], loads}", json!(["a.b", true, 1]));
    check("{require('old').value, value}", json!(["number"]));
    check("(pcall(require, 'none'))", json!(false));
    check_error("require 'none'", "module 'none' not found");
    check_error("require 'loop'", "loop.lua:1: loop or previous error loading module 'loop'");
    let lua = lua_state(&Tools::none()).unwrap();
    for (name, part) in [("broken", "broken.lua:2: '<name>' expected"), ("failing", "failing.lua:3: boom")] {
        let error = modules::require(&lua, ORIGIN, name).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
    assert!(modules::exists(&lua, "failing") && modules::exists(&lua, "table.new") && !modules::exists(&lua, "ffi"));
}

#[test]
fn the_standard_library_is_that_of_openresty() {
    check(
        "{table.nkeys({1, a = 2}), table.isarray({1}), table.isempty({}), table.clone({3})}",
        json!([2, true, true, [3]]),
    );
    check(
        "{table.pack(1, nil).n, table.unpack({4}), #setmetatable({}, {__len = function() return 5 end})}",
        json!([2, 4, 5]),
    );
    check("setfenv(loadstring('return a'), {a = 6})()", json!(6));
    check("{debug.getinfo(1).currentline, debug.getinfo(1, 'S').source, jit.os}", json!([1, "@test.lua", "Linux"]));
    check("debug.traceback('a'):match('^a\\nstack traceback:\\n\\ttest.lua:1') ~= nil", json!(true));
    check("os.getenv('PATH')", json!(std::env::var("PATH").ok()));
}
