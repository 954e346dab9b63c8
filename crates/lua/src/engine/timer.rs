//! Timers: Lua functions that run in a worker apart from any request.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mlua::{Function, Lua, MultiValue, ObjectLike, RegistryKey, Value};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, one};
use crate::engine::current::{Origin, Phase, origin, phase, with_call, worker_data};
use crate::engine::errors::{describe, position};
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::run::Run;
use crate::engine::state::StateData;
use crate::engine::threads::{pause, seconds};

/// Maximum number of timers per worker that wait for their time, as in Kong.
const PENDING_MAX: usize = 16_384;
/// Maximum number of timers per worker that have started and not ended, as in Kong.
const RUNNING_MAX: usize = 4_096;
/// Maximum number of timers that one call starts, so that a loop does not take those of all other code.
const PER_CALL_MAX: usize = 4_096;
/// Time that timers have to end when the worker stops.
const STOP_GRACE: Duration = Duration::from_secs(3);

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.start_timer", start),
    plain("ngx.timer.pending_count", |lua, _| one(lua, worker_data::<Timers>(lua).pending.get())),
    plain("ngx.timer.running_count", |lua, _| one(lua, worker_data::<Timers>(lua).running.get())),
];

/// The timers of one state.
#[derive(Default)]
struct Timers {
    pending: Cell<usize>,
    running: Cell<usize>,
    /// Whether the log says that timers are dropped, and their number has stayed high since.
    is_overload_logged: Cell<bool>,
    stopping: CancellationToken,
    tasks: TaskTracker,
}

struct Timer {
    lua: Lua,
    timers: Rc<Timers>,
    origin: Origin,
    /// Receives whether the worker stops.
    function: RegistryKey,
    delay: Duration,
    repeats: bool,
}

/// Calls a function soon, in the phase `Timer`. The error is the text for Lua code.
pub(crate) fn spawn(lua: &Lua, origin: Origin, function: Function, arguments: MultiValue) -> Result<(), &'static str> {
    let bound = StateData::of(lua).and_then(|state| state.internal.call_function("bind", (function, arguments)));
    schedule(lua, origin, &bound.map_err(|_| "no memory")?, Duration::ZERO, false)
}

/// Starts a task of this worker, which ends when the state is replaced or the worker stops.
pub(crate) fn spawn_task(lua: &Lua, task: impl Future<Output = ()> + 'static) {
    if let Ok(state) = StateData::of(lua) {
        tokio::task::spawn_local(state.retired.clone().run_until_cancelled_owned(task));
    }
}

/// Whether the worker stops.
pub(crate) fn is_stopping(lua: &Lua) -> bool {
    worker_data::<Timers>(lua).stopping.is_cancelled()
}

/// Runs the pending timers at once as premature ones. From now on, only timers without a delay can start.
pub(crate) fn begin_stop(lua: &Lua) {
    worker_data::<Timers>(lua).stopping.cancel();
}

/// Like `begin_stop`, and waits a short time for all timers to end.
pub(crate) async fn stop(lua: &Lua) {
    begin_stop(lua);
    let timers = worker_data::<Timers>(lua);
    timers.tasks.close();
    if tokio::time::timeout(STOP_GRACE, timers.tasks.wait()).await.is_err() {
        tracing::warn!(timers = timers.running.get(), "Lua timers are ended because the worker stops");
    }
}

fn start(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let delay = seconds(arguments, 0, "delay")?;
    let repeats = *arguments.value(2) == Value::Boolean(true);
    let function = arguments.value(1).as_function().ok_or_else(|| failure("callback must be a function"))?;
    if phase() == Phase::Init {
        return Err(failure("timers cannot start while a plugin is loaded; start them in init_worker"));
    }
    if repeats && delay.is_zero() {
        return Err(failure("delay cannot be zero"));
    }
    if with_call(|call| call.usage.timers.replace(call.usage.timers.get() + 1)) >= Some(PER_CALL_MAX) {
        return Err(failure(format!("the code starts more than {PER_CALL_MAX} timers")));
    }
    match schedule(lua, origin(), function, delay, repeats) {
        Ok(()) => one(lua, true),
        Err(reason) => nil_and(lua, reason),
    }
}

fn schedule(
    lua: &Lua,
    origin: Origin,
    function: &Function,
    delay: Duration,
    repeats: bool,
) -> Result<(), &'static str> {
    let timers = worker_data::<Timers>(lua);
    if is_stopping(lua) && !delay.is_zero() {
        return Err("process exiting");
    }
    if timers.pending.get() >= PENDING_MAX {
        timers.log_overload(origin, || format!("{PENDING_MAX} timers are pending{}", at(lua)));
        return Err("too many pending timers");
    }
    let function = lua.create_registry_value(function).map_err(|_| "no memory")?;
    timers.pending.set(timers.pending.get() + 1);
    let timer = Timer { lua: lua.clone(), timers: Rc::clone(&timers), origin, function, delay, repeats };
    spawn_task(lua, timers.tasks.track_future(timer.serve()));
    Ok(())
}

fn at(lua: &Lua) -> String {
    position(lua).map(|position| format!(" at {position}")).unwrap_or_default()
}

impl Timers {
    fn log_overload(&self, origin: Origin, reason: impl FnOnce() -> String) {
        if !self.is_overload_logged.replace(true) {
            tracing::error!(plugin = %origin, "Lua timers are dropped: {}", reason());
        }
    }
}

impl Timer {
    /// Runs the function when it is due. Runs of a repeating timer do not overlap.
    async fn serve(self) {
        let timers = &self.timers;
        let mut due = Instant::now() + self.delay;
        loop {
            timers.stopping.run_until_cancelled(pause(due.saturating_duration_since(Instant::now()))).await;
            let is_premature = timers.stopping.is_cancelled();
            let is_last = is_premature || !self.repeats;
            timers.pending.set(timers.pending.get() - usize::from(is_last));
            if timers.running.get() < RUNNING_MAX {
                timers.running.set(timers.running.get() + 1);
                if let Err(reason) = Box::pin(self.run(is_premature)).await {
                    tracing::error!(plugin = %self.origin, "a Lua timer failed: {reason}");
                }
                timers.running.set(timers.running.get() - 1);
            } else {
                timers.log_overload(self.origin, || format!("{RUNNING_MAX} timers are running"));
            }
            if is_last {
                break;
            }
            due = Instant::now().max(due + self.delay);
        }
        if timers.pending.get() + timers.running.get() < RUNNING_MAX / 2 {
            timers.is_overload_logged.set(false);
        }
        // If this fails, the next full collection frees the function.
        let _ = self.lua.remove_registry_value(self.function);
    }

    async fn run(&self, is_premature: bool) -> Result<(), String> {
        let function = self.lua.registry_value(&self.function).map_err(|error| describe(&error))?;
        let arguments = MultiValue::from_vec(vec![Value::Boolean(is_premature)]);
        Run::new(&self.lua, Phase::Timer, self.origin)?.complete(function, arguments).await.map(drop)
    }
}
