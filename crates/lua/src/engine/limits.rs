//! Ends calls that run too long or use too much memory.
//!
//! Known limit: a single call of a library function is not interrupted, so `string.find` with a pattern like
//! `.-.-.-.-x` can take long on a long text, as in Kong.

use std::time::{Duration, Instant};

use mlua::{Lua, VmState};

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::{CallData, CallUsage, Phase, phase, stack_address, with_call};
use crate::engine::errors::{located, note_traceback, position};
use crate::engine::memory::NO_MEMORY;
use crate::engine::state::StateData;

/// Number of instructions between two checks of the limits.
pub(super) const INSTRUCTIONS_PER_CHECK: u32 = 250;
/// The limits are this many times higher while plugins are loaded, which compiles their libraries.
const LOADING_FACTOR: u32 = 5;
/// Maximum size in bytes of the thread's stack that a call uses. LuaJIT does not limit recursion through its own C
/// functions: each `string.gsub` takes 9 KB, so up to 500 KB more is used before the next check. A thread has 2 MB.
const STACK_BYTES_MAX: usize = 512 << 10;

/// Returns an error, and ends the running call, if the call exceeds a limit.
pub(super) fn check(lua: &Lua) -> LuaResult<VmState> {
    let check = |call: &CallData| {
        let Some(reason) = exceeded(lua, &*StateData::of(lua)?, call) else { return Ok(VmState::Continue) };
        call.has_ended.set(true);
        let reason = call.exceeded.borrow_mut().get_or_insert_with(|| located(reason, || position(lua))).clone();
        note_traceback(lua, call, &reason);
        Err(failure(reason))
    };
    with_call(check).unwrap_or(Ok(VmState::Continue))
}

/// Runs work that can be slow, and counts all of its time against the limit. `work` gets the time that is left. Fails as
/// `check` does.
pub(crate) fn timed<R>(lua: &Lua, work: impl FnOnce(Duration) -> R) -> LuaResult<R> {
    let time_max = time_max(&*StateData::of(lua)?, phase());
    let began = Instant::now();
    let used = with_call(|call| count_time(&call.usage, time_max, began)).unwrap_or_default();
    let result = work(time_max.saturating_sub(used));
    with_call(|call| {
        let ended = Instant::now();
        call.usage.since.set(Some(ended));
        call.usage.run_time.set(used + (ended - began));
    });
    check(lua).map(|_| result)
}

/// Adds the time since the last check to the run time of a call, and returns the sum. One interval counts as a quarter
/// of the limit at most, so that neither one slow library call nor a pause of the machine fails a call.
pub(super) fn count_time(usage: &CallUsage, time_max: Duration, now: Instant) -> Duration {
    let interval = usage.since.replace(Some(now)).map_or(Duration::ZERO, |since| now - since);
    usage.run_time.set(usage.run_time.get() + interval.min(time_max / 4));
    usage.run_time.get()
}

fn time_max(state: &StateData, phase: Phase) -> Duration {
    state.options.run_time_max.saturating_mul(if phase == Phase::Init { LOADING_FACTOR } else { 1 })
}

fn exceeded(lua: &Lua, state: &StateData, call: &CallData) -> Option<String> {
    let usage = &call.usage;
    let time_max = time_max(state, call.phase);
    if usage.stack_base.get().abs_diff(stack_address()) > STACK_BYTES_MAX {
        return Some("stack overflow".to_owned());
    }
    if count_time(usage, time_max, Instant::now()) > time_max {
        return Some(format!("the Lua code runs longer than {} ms (see lua_time_limit)", time_max.as_millis()));
    }
    // The error of a failed allocation has no position, so the last place at which the memory grew stands in for it.
    let used = lua.used_memory();
    let step = state.memory.bytes_max() / 32;
    if used > usage.sampled_bytes.get() + step {
        usage.sampled_bytes.set(used);
        usage.allocating_at.replace(position(lua));
    }
    (!state.memory.make_room(lua, true)).then(|| NO_MEMORY.to_owned())
}
