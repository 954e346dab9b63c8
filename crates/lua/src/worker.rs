//! The Lua state of this thread, which is created at its first use and replaced when code has exhausted its memory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mlua::Lua;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::Tools;

use crate::context::LuaContext;
use crate::engine::errors::describe;
use crate::engine::library::Library;
use crate::engine::setup::new_state;
use crate::engine::state::StateData;
use crate::engine::timer;
use crate::{engine, libraries, options, pdk, schema, shared, socket};

/// In the order in which their scripts run.
pub(super) const LIBRARIES: &[Library] =
    &[engine::LIBRARY, pdk::LIBRARY, socket::LIBRARY, shared::LIBRARY, libraries::LIBRARY, schema::LIBRARY];

/// Time for which exchanges can still use a state that was replaced.
const RETIREMENT: Duration = Duration::from_secs(60);

thread_local! {
    static WORKER: Worker = Worker::default();
}

#[derive(Default)]
struct Worker {
    current: RefCell<Option<OwnedState>>,
    /// The state that was replaced last, and when. Older ones are closed, so that a worker has two states at most.
    retired: RefCell<Option<(OwnedState, Instant)>>,
    after_reset: RefCell<Vec<Rc<dyn Fn()>>>,
    /// Whether the functions of `after_reset` are running. If they exhaust the new state, it stays until they end.
    is_resetting: Cell<bool>,
    /// Whether the timers have had their last run. That also applies to states that are created later.
    is_exiting: Cell<bool>,
}

struct OwnedState {
    data: Rc<StateData>,
    lua: Lua,
}

/// Returns the state of this thread.
pub(super) fn state(tools: &Tools) -> Result<Lua, String> {
    state_with(Some(tools))
}

/// Returns the state that runs the code of an exchange: the one that has its `kong.ctx`, or else that of this thread.
pub(super) fn state_for(tools: &Tools, exchange: &Exchange<'_>) -> Result<Lua, String> {
    pinned(exchange).unwrap_or_else(|| state(tools))
}

/// As `state`. Without `tools`, the state keeps those that it has.
pub(super) fn state_with(tools: Option<&Tools>) -> Result<Lua, String> {
    WORKER.with(|worker| worker.state(tools))
}

/// Returns the state that an exchange has to use; `None` if it can use any.
pub(super) fn pinned(exchange: &Exchange<'_>) -> Option<Result<Lua, String>> {
    let (state, _) = exchange.extensions.find::<LuaContext>()?.state().get()?;
    Some(state.try_upgrade().ok_or_else(|| "the Lua state was replaced during the request".to_owned()))
}

/// Calls `hook` whenever the state of this thread was replaced.
pub(super) fn after_reset(hook: impl Fn() + 'static) {
    WORKER.with(|worker| worker.after_reset.borrow_mut().push(Rc::new(hook)));
}

/// Runs the timers of this thread for the last time, while its requests go on.
pub(super) fn begin_exit() {
    WORKER.with(|worker| {
        worker.is_exiting.set(true);
        if let Some(state) = &*worker.current.borrow() {
            timer::begin_stop(&state.lua);
        }
    });
}

/// Runs the timers of this thread for the last time, and waits for them.
pub(super) async fn stop() {
    if let Some(lua) = WORKER.with(|worker| worker.current.borrow().as_ref().map(|state| state.lua.clone())) {
        timer::stop(&lua).await;
    }
}

/// Makes a state with other options that of this thread.
#[cfg(test)]
pub(super) fn replace(options: options::LuaOptions) -> Result<(), String> {
    WORKER.with(|worker| worker.create(Arc::new(options), Rc::default()).map(drop))
}

impl Worker {
    fn state(&self, tools: Option<&Tools>) -> Result<Lua, String> {
        self.close_retired();
        if let Some(OwnedState { data, lua }) = &*self.current.borrow() {
            if let Some(tools) = tools.filter(|tools| !Arc::ptr_eq(&tools.node, &data.tools.borrow().node)) {
                data.tools.replace(Rc::new(tools.clone()));
            }
            if data.is_usable(lua) || self.is_resetting.get() {
                return Ok(lua.clone());
            }
        }
        match self.current.take() {
            Some(exhausted) => self.reset(exhausted),
            None => self.create(options::current(), Rc::new(tools.cloned().unwrap_or_default())),
        }
    }

    /// Frees the state that was replaced, if no call or exchange uses it, or if its time is over.
    fn close_retired(&self) {
        // The two references that remain are those of the worker and of the state itself.
        let is_unused = |state: &OwnedState| Rc::strong_count(&state.data) <= 2;
        self.retired.borrow_mut().take_if(|(state, since)| is_unused(state) || since.elapsed() > RETIREMENT);
    }

    fn create(&self, options: Arc<options::LuaOptions>, tools: Rc<Tools>) -> Result<Lua, String> {
        let state =
            new_state(LIBRARIES, options, tools).and_then(|lua| Ok(OwnedState { data: StateData::of(&lua)?, lua }));
        let state = state.map_err(|error| format!("cannot create a Lua state: {}", describe(&error)))?;
        if self.is_exiting.get() {
            timer::begin_stop(&state.lua);
        }
        Ok(self.current.borrow_mut().insert(state).lua.clone())
    }

    fn reset(&self, exhausted: OwnedState) -> Result<Lua, String> {
        let options = Arc::clone(&exhausted.data.options);
        let tools = Rc::clone(&exhausted.data.tools.borrow());
        exhausted.data.retire(&exhausted.lua);
        self.retired.replace(Some((exhausted, Instant::now())));
        self.close_retired();
        let lua = self.create(options, tools)?;
        self.is_resetting.set(true);
        let hooks = self.after_reset.borrow().clone();
        hooks.iter().for_each(|hook| hook());
        self.is_resetting.set(false);
        Ok(lua)
    }
}

impl Drop for OwnedState {
    fn drop(&mut self) {
        self.data.closed.cancel();
    }
}
