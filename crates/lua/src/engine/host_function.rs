//! Functions that Lua code can call and that are written in Rust.

use std::ptr;

use futures_util::future::LocalBoxFuture;
use mlua::{Function, IntoLua, LightUserData, Lua, MultiValue, Value};

use crate::call::LuaCall;
use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};
use crate::engine::current::{check_may_wait, phase, with_call, with_request};
use crate::engine::errors::{describe, located, position};
use crate::engine::state::StateData;
use crate::engine::{blocking, limits};

/// A function that Lua code can call and that is written in Rust.
#[derive(Clone, Copy)]
pub(crate) struct HostFunction {
    /// The name in Lua, such as `kong.request.get_header`. Those of `internal` are for built-in Lua code only.
    pub(crate) name: &'static str,
    code: HostCode,
}

#[derive(Clone, Copy)]
enum HostCode {
    Request(RequestCode),
    Plain(fn(&Lua, &LuaArguments) -> LuaResult),
    Waiting(fn(&Lua, &LuaArguments) -> LuaResult<Wait>),
}

type RequestCode = fn(&Lua, &mut LuaCall<'_, '_>, &LuaArguments) -> LuaResult;

/// The results of a function that may have to wait for them.
pub(crate) enum Wait {
    Ready(MultiValue),
    /// An error in phases that cannot wait. The future is dropped if the call ends first.
    Pending(LocalBoxFuture<'static, LuaResult>),
}

/// Returns a function that needs the request. If it sets `LuaCall::ended`, it does not return to the Lua code.
pub(crate) const fn function(name: &'static str, run: RequestCode) -> HostFunction {
    HostFunction { name, code: HostCode::Request(run) }
}

/// Returns a function that also works without a request.
pub(crate) const fn plain(name: &'static str, run: fn(&Lua, &LuaArguments) -> LuaResult) -> HostFunction {
    HostFunction { name, code: HostCode::Plain(run) }
}

/// Returns a function that can wait.
pub(crate) const fn waiting(name: &'static str, run: fn(&Lua, &LuaArguments) -> LuaResult<Wait>) -> HostFunction {
    HostFunction { name, code: HostCode::Waiting(run) }
}

/// Returns the value that a coroutine yields when it waits for a future. Code cannot obtain or create it.
pub(super) fn wait_mark() -> Value {
    static MARK: u8 = 0;
    Value::LightUserData(LightUserData(ptr::from_ref(&MARK).cast_mut().cast()))
}

impl Wait {
    #[expect(clippy::unnecessary_wraps, reason = "the last expression of a waiting function")]
    pub(crate) fn until(future: impl Future<Output = LuaResult> + 'static) -> LuaResult<Self> {
        Ok(Self::Pending(Box::pin(future)))
    }
}

impl IntoLua for HostFunction {
    fn into_lua(self, lua: &Lua) -> LuaResult<Value> {
        self.create(lua).map(Value::Function)
    }
}

impl HostFunction {
    /// Returns the function as a value of a state.
    pub(super) fn create(self, lua: &Lua) -> LuaResult<Function> {
        let function = lua.create_function(move |lua, arguments: MultiValue| {
            self.call(lua, &LuaArguments::new(arguments))
                .map_err(|error| failure(located(describe(&error), || position(lua))))
        })?;
        match self.code {
            HostCode::Request(_) | HostCode::Plain(_) => Ok(function),
            HostCode::Waiting(_) => StateData::of(lua)?.internal.raw_get::<Function>("waiting")?.call(function),
        }
    }

    fn call(&self, lua: &Lua, arguments: &LuaArguments) -> LuaResult {
        match self.code {
            HostCode::Plain(run) => run(lua, arguments),
            HostCode::Request(run) => with_request(|call| {
                let call = call.ok_or_else(|| failure(format!("no request found in the phase {}", phase().name())))?;
                let results = run(lua, call, arguments);
                if call.ended.is_none() {
                    return results;
                }
                with_call(|call| call.has_ended.set(true));
                Err(failure("the code has ended the phase"))
            }),
            HostCode::Waiting(run) if with_call(|call| call.blocks.get()) == Some(true) => {
                let _entered = blocking::enter()?;
                match run(lua, arguments)? {
                    Wait::Ready(results) => Ok(results),
                    Wait::Pending(future) => {
                        limits::timed(lua, |left| blocking::wait(future, left))?.ok_or_else(|| failure("timeout"))?
                    }
                }
            }
            HostCode::Waiting(run) => match run(lua, arguments)? {
                Wait::Ready(results) => Ok(results),
                Wait::Pending(future) => {
                    check_may_wait()?;
                    with_call(|call| call.started.replace(Some(future)));
                    one(lua, wait_mark())
                }
            },
        }
    }
}
