//! Waits that block the worker, for LuaSocket in the phases that cannot wait.
//!
//! A blocked worker does not drive its own sockets and timers. So those of such a wait belong to the runtime of another
//! thread, which starts at the first use.

use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::task::coop::unconstrained;

use crate::engine::arguments::{LuaResult, failure};

/// Maximum time between two polls. `yield_now` leaves its wakeup to the worker's runtime, which is blocked.
const POLL_PAUSE_MAX: Duration = Duration::from_millis(20);

static DRIVER: LazyLock<std::io::Result<Handle>> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("lua-sockets".to_owned()).spawn(move || runtime.block_on(pending::<()>()))?;
    Ok(handle)
});

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Makes new sockets and timers usable by `wait`, while the guard exists.
pub(super) fn enter() -> LuaResult<EnterGuard<'static>> {
    DRIVER
        .as_ref()
        .map(Handle::enter)
        .map_err(|error| failure(format!("cannot start the thread of LuaSocket: {error}")))
}

/// Blocks until a future completes; `None` if that takes longer than `limit`.
pub(super) fn wait<F: Future>(future: F, limit: Duration) -> Option<F::Output> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let began = Instant::now();
    let mut future = pin!(unconstrained(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        thread::park_timeout(limit.checked_sub(began.elapsed())?.min(POLL_PAUSE_MAX));
    }
}
