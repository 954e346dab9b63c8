//! Why an operation of a socket failed, in the words of OpenResty, which libraries compare.

use std::borrow::Cow;
use std::io;
use std::time::Duration;

use futures_util::FutureExt;
use mlua::{IntoLuaMulti, Lua};

use crate::engine::arguments::{LuaResult, nil_and};
use crate::engine::current::check_may_wait;
use crate::engine::host_function::Wait;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SocketFailure(pub(super) Cow<'static, str>);

pub(super) type SocketResult<T> = Result<T, SocketFailure>;

impl SocketFailure {
    pub(super) const CLOSED: Self = Self::new("closed");
    pub(super) const TIMEOUT: Self = Self::new("timeout");

    pub(super) const fn new(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }
}

impl From<io::Error> for SocketFailure {
    fn from(error: io::Error) -> Self {
        let text = error.to_string().to_lowercase();
        text.split(" (os error").next().unwrap_or_default().to_owned().into()
    }
}

impl From<String> for SocketFailure {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

/// Runs an operation for at most `limit`.
pub(super) async fn within<T>(limit: Duration, operation: impl Future<Output = SocketResult<T>>) -> SocketResult<T> {
    tokio::time::timeout(limit, operation).await.unwrap_or(Err(SocketFailure::TIMEOUT))
}

/// Returns a value, or nil and the text of the failure.
pub(super) fn results(lua: &Lua, result: SocketResult<impl IntoLuaMulti>) -> LuaResult {
    match result {
        Ok(value) => value.into_lua_multi(lua),
        Err(SocketFailure(text)) => nil_and(lua, &text),
    }
}

/// Waits for an operation, unless it completes at once.
pub(super) fn wait_for(operation: impl Future<Output = LuaResult> + 'static) -> LuaResult<Wait> {
    check_may_wait()?;
    let mut operation = operation.boxed_local();
    (&mut operation).now_or_never().map_or(Ok(Wait::Pending(operation)), |results| results.map(Wait::Ready))
}
