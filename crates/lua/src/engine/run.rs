//! One call of a Lua function, from its start over its waits to its end.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use mlua::{Function, IntoLuaMulti, Lua, MultiValue, Thread, Value};
use tidegate_core::plugin::tools::Tools;

use crate::call::LuaCall;
use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::{CallData, Origin, Phase, WaitingThread};
use crate::engine::errors::{definition, describe, describe_value, located, with_traceback};
use crate::engine::host_function::wait_mark;
use crate::engine::limits::count_time;
use crate::engine::memory::NO_MEMORY;
use crate::engine::state::StateData;

/// Maximum number of idle coroutines per state. Each takes about 1 KB.
const IDLE_MAX: usize = 256;
/// A timer that waits at least this long starts anew with its limits, because it may be meant to run forever.
const TIMER_REST: Duration = Duration::from_millis(1);

/// A call that has not ended. Dropping it ends the call, and releases what the call holds.
pub(crate) struct Run {
    data: CallData,
    /// The results of the function, while threads that it has spawned still run.
    results: Option<MultiValue>,
    state: Rc<StateData>,
    lua: Lua,
}

/// The end of a wait.
pub(crate) struct Wakeup {
    /// `None`: the state is closed.
    thread: Option<WaitingThread>,
    result: LuaResult,
}

/// The results of a call or the text of its error; `Pending` while it waits.
pub(crate) type Progress = Poll<Result<MultiValue, String>>;

/// Calls a function without a request. It cannot wait.
pub(crate) fn call(
    lua: &Lua,
    phase: Phase,
    origin: Origin,
    function: &Function,
    arguments: impl IntoLuaMulti,
) -> Result<MultiValue, String> {
    call_with(lua, phase, origin, function, arguments, None)
}

/// Calls a function that cannot wait. If it ends the phase of `request`, it has no results.
pub(crate) fn call_with(
    lua: &Lua,
    phase: Phase,
    origin: Origin,
    function: &Function,
    arguments: impl IntoLuaMulti,
    request: Option<&mut LuaCall<'_, '_>>,
) -> Result<MultiValue, String> {
    let mut run = Run::new(lua, phase, origin)?;
    run.data.may_wait = false;
    match run.start(function, arguments, request) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(format!("the code cannot wait in the phase {}", phase.name())),
    }
}

impl Run {
    pub(crate) fn new(lua: &Lua, phase: Phase, origin: Origin) -> Result<Self, String> {
        let state = StateData::of(lua).map_err(|error| describe(&error))?;
        let data = CallData::new(phase, origin, phase.may_wait());
        Ok(Self { data, results: None, state, lua: lua.clone() })
    }

    pub(crate) fn tools(&self) -> Rc<Tools> {
        Rc::clone(&self.state.tools.borrow())
    }

    pub(crate) fn phase(&self) -> Phase {
        self.data.phase
    }

    pub(crate) fn origin(&self) -> Origin {
        self.data.origin
    }

    /// Runs the function until it ends or waits.
    pub(crate) fn start(
        &mut self,
        function: &Function,
        arguments: impl IntoLuaMulti,
        request: Option<&mut LuaCall<'_, '_>>,
    ) -> Progress {
        let idle = self.state.idle.borrow_mut().pop();
        let thread = idle.map_or_else(|| self.lua.create_thread(self.state.serve.clone()), Ok);
        let step = thread.and_then(|thread| self.advance(thread, true, (function, arguments), request));
        self.progress(step)
    }

    /// Runs the function to its end, without a request.
    pub(crate) async fn complete(mut self, function: Function, arguments: MultiValue) -> Result<MultiValue, String> {
        let mut progress = self.start(&function, arguments, None);
        drop(function);
        loop {
            if let Poll::Ready(result) = progress {
                return result;
            }
            let wakeup = self.wait().await;
            progress = self.resume(wakeup, None);
        }
    }

    /// Waits until one of the call's coroutines can go on.
    pub(crate) async fn wait(&mut self) -> Wakeup {
        let usage = &self.data.usage;
        let waiting = self.data.waiting.get_mut();
        let began = Instant::now();
        count_time(usage, self.state.options.run_time_max, began);
        let next = poll_fn(|context| {
            for (position, waiter) in waiting.iter_mut().enumerate() {
                if let Poll::Ready(result) = waiter.future.as_mut().poll(context) {
                    return Poll::Ready(Wakeup { thread: Some(waiting.remove(position)), result });
                }
            }
            Poll::Pending
        });
        let wakeup = self.state.closed.run_until_cancelled(next).await;
        if self.data.phase == Phase::Timer && began.elapsed() >= TIMER_REST {
            usage.timers.set(0);
            usage.run_time.set(Duration::ZERO);
        }
        wakeup.unwrap_or_else(|| Wakeup { thread: None, result: Ok(MultiValue::new()) })
    }

    /// Runs the coroutine whose wait has ended, until it ends or waits again.
    pub(crate) fn resume(&mut self, wakeup: Wakeup, request: Option<&mut LuaCall<'_, '_>>) -> Progress {
        let Some(WaitingThread { thread: key, spawned, future }) = wakeup.thread else {
            return Poll::Ready(Err("the Lua state was replaced while the code waited".to_owned()));
        };
        drop(future);
        self.data.usage.since.set(Some(Instant::now()));
        let step = self.lua.registry_value::<Thread>(&key).and_then(|thread| {
            self.lua.remove_registry_value(key)?;
            match wakeup.result {
                Ok(results) => self.advance(thread, spawned.is_none(), (true, results), request),
                Err(error) => self.advance(thread, spawned.is_none(), (false, describe(&error)), request),
            }
        });
        self.progress(step)
    }

    /// Resumes a coroutine. `is_main`: it is the call's own, not a spawned thread.
    fn advance(
        &mut self,
        thread: Thread,
        is_main: bool,
        arguments: impl IntoLuaMulti,
        request: Option<&mut LuaCall<'_, '_>>,
    ) -> LuaResult<()> {
        let (status, values): (Value, MultiValue) = self.data.enter(request, || thread.resume(arguments))?;
        if !matches!(status, Value::Boolean(_)) {
            return if status == wait_mark() { adopt(&self.lua, &self.data, thread, is_main) } else { Ok(()) };
        }
        if status == Value::Boolean(true) {
            self.results = Some(values);
        } else if !self.data.has_ended.get() {
            let allocating_at = self.data.usage.allocating_at.take();
            let position = || allocating_at.or_else(|| definition(values.get(1)?.as_function()?));
            let mut reason = values.front().map(describe_value).unwrap_or_default();
            // Without memory, the handler that adds the position fails, too.
            if reason == "error in error handling" && self.lua.used_memory() > self.state.memory.room_bytes() / 4 * 3 {
                NO_MEMORY.clone_into(&mut reason);
            }
            // The coroutine does not return to the idle ones, because its stack may have grown large.
            return Err(failure(located(reason, position)));
        }
        let mut idle = self.state.idle.borrow_mut();
        if idle.len() < IDLE_MAX && self.data.exceeded.get_mut().is_none() {
            idle.push(thread);
        }
        Ok(())
    }

    fn progress(&mut self, step: LuaResult<()>) -> Progress {
        let has_ended = self.data.has_ended.get();
        let reason = match (self.data.exceeded.get_mut().take(), step) {
            (Some(reason), _) => reason,
            (None, Err(error)) if !has_ended => describe(&error),
            (None, _) if !has_ended && !self.data.waiting.get_mut().is_empty() => return Poll::Pending,
            (None, _) => {
                self.data.has_succeeded = true;
                // Otherwise an idle worker would keep the garbage of a large body while another one parses the next.
                self.state.memory.make_room(&self.lua, false);
                return Poll::Ready(Ok(self.results.take().unwrap_or_default()));
            }
        };
        if !reason.ends_with(NO_MEMORY) {
            // The errors of the phase `Init` are not for the log, but for a command or the Admin API.
            let is_logged = self.data.phase != Phase::Init;
            return Poll::Ready(Err(if is_logged { with_traceback(&self.data, reason) } else { reason }));
        }
        self.data.waiting.get_mut().clear();
        let memory = &self.state.memory;
        let is_exhausted = memory.collect(&self.lua) > memory.bytes_max() / 2;
        self.state.is_exhausted.set(is_exhausted || self.state.is_exhausted.get());
        let outlook = if is_exhausted { "; the worker's Lua state is replaced" } else { "" };
        Poll::Ready(Err(format!("{reason} ({}{outlook})", memory.describe(self.state.options.memory_bytes_max))))
    }
}

/// Makes a call resume a coroutine when the future that the coroutine has just started completes.
pub(super) fn adopt(lua: &Lua, call: &CallData, thread: Thread, is_main: bool) -> LuaResult<()> {
    let future = call.started.take().ok_or_else(|| failure("a coroutine waits for nothing"))?;
    let spawned = (!is_main).then(|| thread.to_pointer());
    let thread = lua.create_registry_value(thread)?;
    call.waiting.borrow_mut().push(WaitingThread { thread, spawned, future });
    Ok(())
}
