//! Runs a Lua function as a phase of an exchange.

use std::task::Poll;

use mlua::{Function, IntoLuaMulti, Lua, MultiValue};
use tidegate_core::log_throttled;
use tidegate_core::plugin::{Exchange, Resume, Step};

use crate::call::{LuaCall, LuaEnd, LuaPhase};
use crate::engine::current::{self, Origin, Phase};
use crate::engine::errors::describe;
use crate::engine::run::{self, Progress, Run};
use crate::pdk;

/// Runs a function as the phase `Rewrite`, `Access` or `Response`. It can wait and respond.
pub(super) fn step(
    lua: &Lua,
    phase: Phase,
    origin: Origin,
    function: &Function,
    arguments: impl IntoLuaMulti,
    exchange: &mut Exchange<'_>,
) -> Step {
    match Run::new(lua, phase, origin) {
        Ok(run) => advance(run, Vec::new(), exchange, |run, call| run.start(function, arguments, Some(call))),
        Err(reason) => failed(origin, phase, &reason),
    }
}

/// Runs a function in a phase that can neither wait nor respond. Logs its error, and returns whether it succeeded.
pub(super) fn run(
    lua: &Lua,
    origin: Origin,
    function: &Function,
    arguments: impl IntoLuaMulti,
    exchange: &mut Exchange<'_>,
    phase: LuaPhase<'_>,
) -> bool {
    let tools = current::tools(lua);
    let mut call = LuaCall::new(exchange, phase, &tools.node, origin.instance);
    let result = evaluate(lua, origin, function, arguments, &mut call).and_then(|_| finish(&mut call));
    if let Err(reason) = &result {
        let request_id = call.exchange.details.request_id();
        log_throttled!(
            error, by: (origin.instance, reason), plugin = %origin, phase = call.phase.name(), request_id,
            "a function failed: {reason}"
        );
    }
    result.is_ok()
}

/// Returns the results of a function that cannot wait.
pub(super) fn evaluate(
    lua: &Lua,
    origin: Origin,
    function: &Function,
    arguments: impl IntoLuaMulti,
    call: &mut LuaCall<'_, '_>,
) -> Result<MultiValue, String> {
    run::call_with(lua, Phase::of(&call.phase), origin, function, arguments, Some(call))
}

/// Applies what the code has left for the end of its phase.
pub(super) fn finish(call: &mut LuaCall<'_, '_>) -> Result<(), String> {
    pdk::finish(call).map_err(|error| describe(&error))
}

/// Lends the exchange to a call until the call ends or waits. `printed`: the output of `ngx.print` so far.
fn advance(
    mut run: Run,
    printed: Vec<u8>,
    exchange: &mut Exchange<'_>,
    proceed: impl FnOnce(&mut Run, &mut LuaCall<'_, '_>) -> Progress,
) -> Step {
    let tools = run.tools();
    let phase = if run.phase() == Phase::Rewrite { LuaPhase::Rewrite } else { LuaPhase::Access };
    let mut call = LuaCall::new(exchange, phase, &tools.node, run.origin().instance);
    call.printed = printed;
    let progress = proceed(&mut run, &mut call);
    let Poll::Ready(result) = progress else { return wait(run, call.printed) };
    match (result.and_then(|_| finish(&mut call)), call.ended) {
        (Err(reason), _) => failed(run.origin(), run.phase(), &reason),
        (Ok(()), Some(LuaEnd::Respond(response))) => Step::Respond(response),
        (Ok(()), Some(LuaEnd::Continue) | None) => Step::Continue,
    }
}

fn wait(mut run: Run, printed: Vec<u8>) -> Step {
    Step::Wait(Box::pin(async move {
        let wakeup = run.wait().await;
        let resume: Resume =
            Box::new(move |exchange| advance(run, printed, exchange, |run, call| run.resume(wakeup, Some(call))));
        resume
    }))
}

fn failed(origin: Origin, phase: Phase, reason: &str) -> Step {
    let code = if origin.plugin.is_empty() { "function" } else { phase.name() };
    Step::Fail(format!("the {code} of plugin {origin} failed: {reason}").into())
}
