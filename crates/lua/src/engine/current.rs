//! The call that is running on this thread, as the functions that it calls see it.

use std::cell::{Cell, RefCell};
use std::ffi::c_void;
use std::fmt;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use mlua::{Lua, RegistryKey};
use scoped_tls_hkt::scoped_thread_local;
use tidegate_core::plugin::tools::Tools;
use uuid::Uuid;

use crate::call::{LuaCall, LuaPhase};
use crate::engine::arguments::{LuaResult, failure};
use crate::engine::state::StateData;

/// Maximum number of sockets, locks and the like that one call holds at a time.
const HELD_MAX: usize = 1_000;

/// When code runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// While a plugin is loaded, or validates a config.
    Init,
    InitWorker,
    Rewrite,
    Access,
    Response,
    HeaderFilter,
    BodyFilter,
    Log,
    Timer,
}

/// The plugin whose code runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// Empty for the code of a plugin config.
    pub(crate) plugin: &'static str,
    /// Nil if the code runs for no instance.
    pub(crate) instance: Uuid,
}

/// Something that a call has to give up when it ends, such as a socket or a lock.
pub(crate) trait Held {
    fn release(&self);
    fn is_released(&self) -> bool;

    /// Whether it stays held after a call that ends without an error, because the code may have passed it on.
    fn survives_return(&self) -> bool {
        false
    }
}

/// The data of one call.
pub(super) struct CallData {
    pub(super) phase: Phase,
    pub(super) origin: Origin,
    pub(super) may_wait: bool,
    /// Whether waits block the thread, for a call that cannot wait otherwise.
    pub(super) blocks: Cell<bool>,
    pub(super) usage: CallUsage,
    /// Whether the code must not go on: it made a response, or exceeded a limit.
    pub(super) has_ended: Cell<bool>,
    /// Whether the call has ended without an error.
    pub(super) has_succeeded: bool,
    /// The error about the limit that the code exceeded.
    pub(super) exceeded: RefCell<Option<String>>,
    /// The last error that no code has caught, and the calls that led to it.
    pub(super) traceback: Cell<Option<Box<(String, String)>>>,
    /// The future of the function that is about to yield.
    pub(super) started: RefCell<Option<LocalBoxFuture<'static, LuaResult>>>,
    pub(super) waiting: RefCell<Vec<WaitingThread>>,
    held: RefCell<Vec<Rc<dyn Held>>>,
}

/// How much a call has run.
#[derive(Default)]
pub(super) struct CallUsage {
    /// Number of timers that the call has started.
    pub(super) timers: Cell<usize>,
    /// The address of the thread's stack at which the code was last resumed.
    pub(super) stack_base: Cell<usize>,
    /// Time for which the call has run until `since`.
    pub(super) run_time: Cell<Duration>,
    /// When the code was last checked, or resumed after a wait. `None` at first, so that short calls read no clock.
    pub(super) since: Cell<Option<Instant>>,
    /// The memory in use at the last check that found it much larger, and where the code was then.
    pub(super) sampled_bytes: Cell<usize>,
    pub(super) allocating_at: RefCell<Option<String>>,
}

/// A coroutine that waits for a future: that of the call itself, or one of `ngx.thread.spawn`.
pub(super) struct WaitingThread {
    /// Not a `Thread`, because a state has only about 8,000 such handles.
    pub(super) thread: RegistryKey,
    /// The identity of a spawned thread; `None` for the call's own coroutine.
    pub(super) spawned: Option<*const c_void>,
    pub(super) future: LocalBoxFuture<'static, LuaResult>,
}

/// Hides the lifetimes of a `LuaCall`.
trait Request {
    fn lend(&mut self, borrower: &mut dyn FnMut(&mut LuaCall<'_, '_>));
}

scoped_thread_local!(static CALL: CallData);
scoped_thread_local!(static mut REQUEST: for<'a> &'a mut (dyn Request + 'a));

impl Phase {
    pub(crate) fn of(phase: &LuaPhase<'_>) -> Self {
        match phase {
            LuaPhase::Rewrite => Self::Rewrite,
            LuaPhase::Access => Self::Access,
            LuaPhase::HeaderFilter(_) => Self::HeaderFilter,
            LuaPhase::BodyFilter(_) => Self::BodyFilter,
            LuaPhase::Log(_) => Self::Log,
        }
    }

    /// Returns the phase's name in Kong.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Init => "init",
            Self::InitWorker => "init_worker",
            Self::Rewrite => "rewrite",
            Self::Access => "access",
            Self::Response => "response",
            Self::HeaderFilter => "header_filter",
            Self::BodyFilter => "body_filter",
            Self::Log => "log",
            Self::Timer => "timer",
        }
    }

    pub(crate) fn may_wait(self) -> bool {
        matches!(self, Self::Rewrite | Self::Access | Self::Response | Self::Timer)
    }
}

impl CallData {
    pub(super) fn new(phase: Phase, origin: Origin, may_wait: bool) -> Self {
        Self {
            phase,
            origin,
            may_wait,
            blocks: Cell::new(false),
            usage: CallUsage::default(),
            has_ended: Cell::new(false),
            has_succeeded: false,
            exceeded: RefCell::default(),
            traceback: Cell::new(None),
            started: RefCell::default(),
            waiting: RefCell::default(),
            held: RefCell::default(),
        }
    }

    /// Makes this the running call while `run` runs.
    pub(super) fn enter<R>(&self, request: Option<&mut LuaCall<'_, '_>>, run: impl FnOnce() -> R) -> R {
        self.usage.stack_base.set(stack_address());
        CALL.set(self, || match request {
            Some(request) => REQUEST.set(request, run),
            None => run(),
        })
    }
}

impl Drop for CallData {
    fn drop(&mut self) {
        // Futures go first, because they can own what is held.
        *self.started.get_mut() = None;
        self.waiting.get_mut().clear();
        for held in self.held.get_mut() {
            if !(held.is_released() || self.has_succeeded && held.survives_return()) {
                held.release();
            }
        }
    }
}

impl Request for LuaCall<'_, '_> {
    fn lend(&mut self, borrower: &mut dyn FnMut(&mut LuaCall<'_, '_>)) {
        borrower(self);
    }
}

/// Returns the address up to which the thread's stack is in use.
pub(super) fn stack_address() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// Calls `read` with the running call. There is none while a state is created.
pub(super) fn with_call<R>(read: impl FnOnce(&CallData) -> R) -> Option<R> {
    CALL.is_set().then(|| CALL.with(read))
}

pub(crate) fn phase() -> Phase {
    with_call(|call| call.phase).unwrap_or(Phase::Init)
}

pub(crate) fn origin() -> Origin {
    with_call(|call| call.origin).unwrap_or_default()
}

/// Returns OpenResty's error if the running call cannot wait.
pub(crate) fn check_may_wait() -> LuaResult<()> {
    if with_call(|call| call.may_wait || call.blocks.get()) == Some(true) {
        return Ok(());
    }
    Err(failure(format!("API disabled in the context of {}_by_lua*", phase().name())))
}

/// Calls `borrower` with the request of the running call; with `None` if there is none, or if it is lent already.
pub(crate) fn with_request<R>(mut borrower: impl FnMut(Option<&mut LuaCall<'_, '_>>) -> R) -> R {
    let mut result = None;
    if REQUEST.is_set() {
        REQUEST.with(|request| request.lend(&mut |call| result = Some(borrower(Some(call)))));
    }
    result.unwrap_or_else(|| borrower(None))
}

/// Releases `held` when the running call ends, however it ends.
pub(crate) fn hold(held: Rc<dyn Held>) -> LuaResult<()> {
    let hold = |call: &CallData| {
        let mut all = call.held.borrow_mut();
        all.retain(|other| !other.is_released() && !Rc::ptr_eq(other, &held));
        if all.len() >= HELD_MAX {
            return Err(failure(format!("the code holds more than {HELD_MAX} sockets and locks; close some of them")));
        }
        all.push(held);
        Ok(())
    };
    with_call(hold).unwrap_or(Ok(()))
}

/// Returns the tools of the node.
pub(crate) fn tools(lua: &Lua) -> Rc<Tools> {
    StateData::of(lua).map_or_else(|_| Rc::default(), |state| Rc::clone(&state.tools.borrow()))
}

/// Returns the state's value of the type `T`, and creates it if there is none.
pub(crate) fn worker_data<T: Default + 'static>(lua: &Lua) -> Rc<T> {
    if let Some(data) = lua.app_data_ref::<Rc<T>>() {
        return Rc::clone(&data);
    }
    let data = Rc::<T>::default();
    lua.set_app_data(Rc::clone(&data));
    data
}

/// Formats the origin for the log: the plugin's name, or else the id of its instance.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.plugin.is_empty() { write!(f, "{}", self.instance) } else { f.write_str(self.plugin) }
    }
}
