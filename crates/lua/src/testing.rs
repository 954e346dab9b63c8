//! Runs Lua code in unit tests, with the globals of a custom plugin.

use std::rc::Rc;
use std::time::Duration;

use mlua::{Function, Lua};
use serde_json::Value;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_core::plugin::{PluginDefinition, Step};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};
use uuid::Uuid;

use crate::engine::current::{Origin, Phase};
use crate::engine::errors::{self, TRACEBACK};
use crate::options::{self, LuaOptions};
use crate::pdk::json::to_json;
use crate::{phase, worker};

pub(crate) const ORIGIN: Origin = Origin { plugin: "test", instance: Uuid::nil() };

/// Returns options whose time limit a busy machine does not reach. The limit counts wall-clock time.
pub(crate) fn patient_options() -> LuaOptions {
    LuaOptions { run_time_max: Duration::from_secs(60), ..LuaOptions::default() }
}

/// Returns the Lua state of this thread. It has `patient_options`, unless the test has replaced it.
pub(crate) fn lua_state(tools: &Tools) -> Result<Lua, String> {
    options::install(patient_options());
    worker::state(tools)
}

/// Returns a request with headers, a query and a JSON body.
pub(crate) fn request() -> ExchangeFixture {
    ExchangeFixture::get("/a%20b?q=v%20w&flag&l=1&l=2")
        .with_header("host", "a.test")
        .with_header("x-id", "1")
        .with_header("x-list", "2")
        .with_header("x-list", "3")
        .with_header("cookie", "c=d")
        .with_body("application/json", r#"{"a":[1,null]}"#)
}

/// Runs a future on the runtime of this thread. Tasks that it starts go on during later calls.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    thread_local! {
        // Never dropped, because its tasks use other thread-local values.
        static RUNTIME: &'static LocalRuntime = Box::leak(Box::new(
            Builder::new_current_thread().enable_all().build_local(LocalOptions::default()).unwrap(),
        ));
    }
    RUNTIME.with(|runtime| runtime.block_on(future))
}

/// Returns the first result of code that runs in the phase `access` of `request`.
pub(crate) fn evaluate(code: &str) -> Result<Value, String> {
    thread_local! {
        static TOOLS: Rc<Tools> = {
            let node = NodeIdentity { hostname: "node-1".to_owned(), ..NodeIdentity::default() };
            Rc::new(Tools { node: node.into(), ..Tools::none() })
        };
    }
    block_on(evaluate_in(&TOOLS.with(Rc::clone), &mut request(), code))
}

/// Checks the value of an expression.
#[track_caller]
pub(crate) fn check(expression: &str, expected: Value) {
    assert_eq!(evaluate(&format!("return {expression}")), Ok(expected), "{expression}");
}

/// Checks that code fails with an error that contains `part`.
#[track_caller]
pub(crate) fn check_error(code: &str, part: &str) {
    let result = evaluate(code);
    assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{code}: {result:?}");
}

/// Returns the first result of code that runs in the phase `access`; null if it responds. Its file is `test.lua`.
pub(crate) async fn evaluate_in(tools: &Tools, fixture: &mut ExchangeFixture, code: &str) -> Result<Value, String> {
    match run(tools, fixture, code).await? {
        (Step::Fail(reason), _) => {
            Err(without_traceback(reason.trim_start_matches("the access of plugin test failed: ")))
        }
        (_, result) => result,
    }
}

pub(crate) fn without_traceback(error: &str) -> String {
    error.split(TRACEBACK).next().unwrap_or_default().to_owned()
}

/// Returns the last step of code that runs in the phase `access`.
pub(crate) async fn step_in(tools: &Tools, fixture: &mut ExchangeFixture, code: &str) -> Step {
    run(tools, fixture, code).await.map_or_else(|reason| Step::Fail(reason.into()), |(step, _)| step)
}

/// Returns the step with which a phase ends after all its waits.
pub(crate) async fn last_step(mut step: Step, fixture: &mut ExchangeFixture) -> Step {
    while let Step::Wait(wait) = step {
        step = wait.await(&mut fixture.exchange());
    }
    step
}

async fn run(
    tools: &Tools,
    fixture: &mut ExchangeFixture,
    code: &str,
) -> Result<(Step, Result<Value, String>), String> {
    let lua = worker::pinned(&fixture.exchange()).unwrap_or_else(|| lua_state(tools))?;
    let code = lua.load(code).set_name("@test.lua").into_function().map_err(|error| errors::describe(&error))?;
    let keep = lua.load("local code, kept = ... kept[1] = code()").set_name("=tidegate/test");
    let (keep, kept): (Function, _) = (keep.into_function().unwrap(), lua.create_table().unwrap());
    let step = phase::step(&lua, Phase::Access, ORIGIN, &keep, (code, &kept), &mut fixture.exchange());
    let step = last_step(step, fixture).await;
    Ok((step, to_json(&kept.raw_get(1).unwrap()).map_err(|error| errors::describe(&error))))
}

static PLUGINS: &[&PluginDefinition] = &[&crate::pre_function::PLUGIN, &crate::post_function::PLUGIN];

tidegate_plugin_kit::fixtures!(PLUGINS, definition, declarations());

pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    PLUGINS.iter().copied().find(|plugin| plugin.declaration.name == name)
}

pub fn declarations() -> Plugins {
    Plugins::new(PLUGINS.iter().map(|plugin| plugin.declaration))
}
