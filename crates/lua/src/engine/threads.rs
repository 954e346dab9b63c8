//! Waiting for time and for other coroutines: `ngx.sleep`, and the basis of `ngx.thread` and `ngx.semaphore`.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mlua::{AnyUserData, Lua, Value};
use tokio::sync::Semaphore;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, nil_and, nothing, one};
use crate::engine::current::{check_may_wait, origin, phase, with_call};
use crate::engine::errors::with_traceback;
use crate::engine::host_function::{HostFunction, Wait, plain, waiting};
use crate::engine::run::adopt;

/// Maximum number of spawned threads of one call that wait at a time.
const THREADS_MAX: usize = 1_000;
/// Longer times are shortened to this one, so that adding them to an instant cannot overflow.
const TIME_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Maximum number of resources of a semaphore.
const RESOURCES_MAX: usize = 1 << 28;

pub(super) const FUNCTIONS: &[HostFunction] = &[
    waiting("ngx.sleep", |_, arguments| {
        let time = seconds(arguments, 0, "sleep duration")?;
        Wait::until(async move {
            pause(time).await;
            nothing()
        })
    }),
    plain("internal.check_thread", |_, _| {
        check_may_wait()?;
        match with_call(|call| call.waiting.borrow().len()) {
            Some(THREADS_MAX..) => Err(failure(format!("the code runs more than {THREADS_MAX} threads at a time"))),
            _ => nothing(),
        }
    }),
    plain("internal.adopt_thread", |lua, arguments| {
        let thread = lua.unpack(arguments.value(0).clone())?;
        with_call(|call| adopt(lua, call, thread, false)).transpose()?;
        nothing()
    }),
    // Returns whether the thread belongs to the running call.
    plain("internal.abandon_thread", |lua, arguments| {
        let thread = Some(arguments.value(0).to_pointer());
        let abandoned = with_call(|call| {
            let mut waiting = call.waiting.borrow_mut();
            let position = waiting.iter().position(|waiter| waiter.spawned == thread)?;
            Some(waiting.remove(position))
        });
        one(lua, abandoned.flatten().is_some())
    }),
    plain("internal.log_thread_error", |_, arguments| {
        let origin = origin();
        let reason = arguments.text(0, "reason")?;
        let reason = with_call(|call| with_traceback(call, reason)).unwrap_or_default();
        tracing::error!(plugin = %origin, phase = phase().name(), "a Lua thread failed: {reason}");
        nothing()
    }),
    plain("internal.semaphore.new", |lua, _| {
        one(lua, lua.create_any_userdata(Rc::new(Resources { free: Semaphore::new(0), waiters: Cell::new(0) }))?)
    }),
    plain("internal.semaphore.post", |_, arguments| {
        let free = &resources(arguments)?.free;
        free.add_permits(
            (arguments.number(1, "n")? as usize).min(RESOURCES_MAX.saturating_sub(free.available_permits())),
        );
        nothing()
    }),
    plain("internal.semaphore.count", |lua, arguments| {
        let resources = resources(arguments)?;
        one(lua, resources.free.available_permits() as f64 - f64::from(resources.waiters.get()))
    }),
    waiting("internal.semaphore.wait", take_resource),
];

/// The resources of a semaphore.
struct Resources {
    free: Semaphore,
    waiters: Cell<u32>,
}

/// Counts among the waiters of a semaphore while it exists.
struct Waiter(Rc<Resources>);

impl Drop for Waiter {
    fn drop(&mut self) {
        self.0.waiters.set(self.0.waiters.get() - 1);
    }
}

/// Returns an argument that is a number of seconds, or a text with such a number.
pub(super) fn seconds(arguments: &LuaArguments, position: usize, name: &str) -> LuaResult<Duration> {
    let seconds = match arguments.value(position) {
        Value::String(text) => text.to_string_lossy().trim().parse().unwrap_or(f64::NAN),
        _ => arguments.number(position, name)?,
    };
    if seconds >= 0.0 {
        return Ok(Duration::from_secs_f64(seconds.min(TIME_MAX.as_secs_f64())));
    }
    Err(failure(format!("invalid {name} \"{}\"", arguments.text(position, name)?)))
}

/// Sleeps for `time`. With zero, yields once so that the worker can serve other requests.
pub(super) async fn pause(time: Duration) {
    if time.is_zero() { tokio::task::yield_now().await } else { tokio::time::sleep(time).await }
}

fn resources(arguments: &LuaArguments) -> LuaResult<Rc<Resources>> {
    let found = arguments.value(0).as_userdata().map(AnyUserData::borrow::<Rc<Resources>>);
    Ok(Rc::clone(&*found.ok_or_else(|| failure("not a semaphore instance"))??))
}

fn take_resource(lua: &Lua, arguments: &LuaArguments) -> LuaResult<Wait> {
    let resources = resources(arguments)?;
    let timeout = seconds(arguments, 1, "timeout")?;
    if resources.free.try_acquire().map(|permit| permit.forget()).is_ok() {
        return one(lua, true).map(Wait::Ready);
    }
    if timeout.is_zero() {
        return nil_and(lua, "timeout").map(Wait::Ready);
    }
    resources.waiters.set(resources.waiters.get() + 1);
    let lua = lua.clone();
    let waiter = Waiter(resources);
    Wait::until(async move {
        let waiter = waiter;
        let Ok(Ok(permit)) = tokio::time::timeout(timeout, waiter.0.free.acquire()).await else {
            return nil_and(&lua, "timeout");
        };
        permit.forget();
        one(&lua, true)
    })
}
