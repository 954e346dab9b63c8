//! The Lua state of a thread, which runs the code of all plugin instances, and its limits.
//!
//! The interpreter is LuaJIT, because Kong's users write for it. Its JIT compiler is off, because compiled code
//! would not check the limits. Plugin instances share the state, because a state takes about 200 KB in every worker.
//!
//! Known limit: a single call of a library function is not interrupted, so `string.find` with a pattern like
//! `.-.-.-.-x` can take long on a long text, as in Kong. Searches with `ngx.re` take linear time.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use mlua::chunk::ChunkMode;
use mlua::state::{GcIncParams, GcMode};
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};
use tidegate_core::plugin::tools::lua_policy::UntrustedLua;
use tidegate_core::version::KONG_VERSION;

use crate::lua::call::LuaCall;
use crate::lua::chunk::{ChunkGlobals, ChunkSource, LuaChunk};
use crate::lua::engine::arguments::{LuaArguments, LuaResult, failure};
use crate::lua::engine::host_function::HostFunction;
use crate::lua::engine::memory::{MEMORY_BYTES_MAX, without_limit};
use crate::lua::engine::regex::PatternCache;
use crate::lua::engine::{gateway, openresty, regex, request, response, service};

/// Maximum number of Lua instructions that one `LuaCall` runs. They take about 50 ms.
const INSTRUCTIONS_MAX: u32 = 10_000_000;
/// Number of instructions between two checks of the limits.
const INSTRUCTIONS_PER_CHECK: u32 = 1_000;
/// Maximum duration of a `LuaCall`. Ends code whose single instructions are slow, such as those that join long strings.
const TIME_MAX: Duration = Duration::from_millis(500);

/// Memory in percent of the live data at which the next cycle of the garbage collector begins. With the default of 200,
/// a sixth of a short call is spent on the collector.
const GC_PAUSE_PERCENT: i32 = 400;

/// Tables whose members are known only while a request runs.
const REQUEST_TABLES: [&str; 6] = ["kong.ctx.", "ngx.arg", "ngx.ctx", "ngx.header", "ngx.status", "ngx.var."];

/// Constants of `ngx`.
const CONSTANTS: &[(&str, i32)] = &[
    ("OK", 0),
    ("ERROR", -1),
    ("AGAIN", -2),
    ("DONE", -4),
    ("DECLINED", -5),
    ("STDERR", 0),
    ("EMERG", 1),
    ("ALERT", 2),
    ("CRIT", 3),
    ("ERR", 4),
    ("WARN", 5),
    ("NOTICE", 6),
    ("INFO", 7),
    ("DEBUG", 8),
    ("HTTP_GET", 1 << 1),
    ("HTTP_HEAD", 1 << 2),
    ("HTTP_POST", 1 << 3),
    ("HTTP_PUT", 1 << 4),
    ("HTTP_DELETE", 1 << 5),
    ("HTTP_OPTIONS", 1 << 9),
    ("HTTP_PATCH", 1 << 14),
    ("HTTP_TRACE", 1 << 15),
    ("HTTP_OK", 200),
    ("HTTP_CREATED", 201),
    ("HTTP_ACCEPTED", 202),
    ("HTTP_NO_CONTENT", 204),
    ("HTTP_MOVED_PERMANENTLY", 301),
    ("HTTP_MOVED_TEMPORARILY", 302),
    ("HTTP_SEE_OTHER", 303),
    ("HTTP_NOT_MODIFIED", 304),
    ("HTTP_TEMPORARY_REDIRECT", 307),
    ("HTTP_BAD_REQUEST", 400),
    ("HTTP_UNAUTHORIZED", 401),
    ("HTTP_FORBIDDEN", 403),
    ("HTTP_NOT_FOUND", 404),
    ("HTTP_NOT_ALLOWED", 405),
    ("HTTP_CONFLICT", 409),
    ("HTTP_TOO_MANY_REQUESTS", 429),
    ("HTTP_INTERNAL_SERVER_ERROR", 500),
    ("HTTP_BAD_GATEWAY", 502),
    ("HTTP_SERVICE_UNAVAILABLE", 503),
    ("HTTP_GATEWAY_TIMEOUT", 504),
];

thread_local! {
    static STATE: RefCell<Option<Rc<LuaState>>> = const { RefCell::new(None) };
}

/// The state of one thread.
pub(super) struct LuaState {
    lua: Lua,
    /// The functions that the library calls by their position, counted from 1.
    functions: Vec<&'static HostFunction>,
    /// Runs a chunk. Gets the Rust function that calls one of `functions`, and the chunk.
    run_chunk: Function,
    /// Creates the globals of a chunk; see `library.lua`.
    new_globals: Function,
    /// The globals of templates.
    template_globals: Table,
    /// Returns the member of `kong` or `ngx` with a dotted name, or nil.
    find_member: Function,
    /// By the address of the chunk's source. The weak reference to it prevents reuse of the address.
    chunks: RefCell<HashMap<usize, Rc<CompiledChunk>, RandomState>>,
    limits: Rc<Limits>,
}

struct CompiledChunk {
    source: Weak<ChunkSource>,
    function: RefCell<Function>,
    /// Whether the chunk has run once; see `LuaState::run`.
    has_run: Cell<bool>,
}

/// The limits of the running call.
#[derive(Default)]
struct Limits {
    /// Number of checks until the code has run too many instructions.
    checks_left: Cell<u32>,
    /// Time of the first check; short calls read no clock.
    checked_since: Cell<Option<Instant>>,
    /// Whether the code must end: it made a response, or exceeded a limit.
    has_ended: Cell<bool>,
    exceeded: Cell<Option<ExceededLimit>>,
}

#[derive(Clone, Copy)]
enum ExceededLimit {
    Instructions,
    Time,
}

impl LuaState {
    /// Returns the state of this thread, and creates it if there is none.
    pub(super) fn of_thread() -> LuaResult<Rc<Self>> {
        STATE.with_borrow_mut(|slot| match slot {
            Some(state) => Ok(Rc::clone(state)),
            None => Ok(Rc::clone(slot.insert(Rc::new(Self::new()?)))),
        })
    }

    fn new() -> LuaResult<Self> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH | StdLib::OS | StdLib::BIT;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        let groups = [
            request::FUNCTIONS,
            response::FUNCTIONS,
            service::FUNCTIONS,
            gateway::FUNCTIONS,
            openresty::FUNCTIONS,
            regex::FUNCTIONS,
        ];
        let functions: Vec<_> = groups.into_iter().flatten().collect();
        let limits = Rc::<Limits>::default();
        let has_ended = Rc::clone(&limits);
        let has_ended = lua.create_function(move |_, ()| Ok(has_ended.has_ended.get()))?;
        let names = lua.create_sequence_from(functions.iter().map(|function| function.name))?;
        let constants = lua.create_table_from(CONSTANTS.iter().copied())?;
        let library = lua.load(include_str!("library.lua")).set_name("=library").set_mode(ChunkMode::Text);
        let (run_chunk, new_globals, template_globals, find_member) =
            library.call((names, has_ended, constants, Value::NULL, KONG_VERSION))?;
        lua.set_app_data(PatternCache::default());
        let checked = Rc::clone(&limits);
        let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
        lua.set_global_hook(triggers, move |_, _| checked.check().map(|()| VmState::Continue))?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        lua.gc_set_mode(GcMode::Incremental(GcIncParams::default().pause(GC_PAUSE_PERCENT)));
        let chunks = RefCell::default();
        Ok(Self { lua, functions, run_chunk, new_globals, template_globals, find_member, chunks, limits })
    }

    /// Returns an error unless `kong` or `ngx` has the function with this full name.
    pub(super) fn check_function(&self, name: &str) -> Result<(), String> {
        if REQUEST_TABLES.iter().any(|table| name.starts_with(table)) {
            return Ok(());
        }
        self.limits.start();
        match self.find_member.call::<Value>(name) {
            Ok(member) if member != Value::Nil => Ok(()),
            Ok(_) => Err(format!("the function {name} is not supported by tidegate")),
            Err(error) => Err(describe(&error)),
        }
    }

    /// Calls `run` with a function that runs chunks. Their code can read and change the exchange of `call`, and the
    /// limits apply to all of them together.
    pub(super) fn enter<R>(
        &self,
        call: &mut LuaCall<'_, '_>,
        run: impl FnOnce(&dyn Fn(&LuaChunk) -> LuaResult<Value>) -> LuaResult<R>,
    ) -> LuaResult<R> {
        self.free_memory()?;
        self.limits.start();
        let result = self.lua.scope(|scope| {
            let host =
                |lua: &Lua, (position, arguments): (usize, MultiValue)| self.call_host(lua, call, position, arguments);
            let host = without_limit(&self.lua, || scope.create_function_mut(host))?;
            run(&|chunk| self.run(chunk, &host))
        });
        // The Lua code may have caught the error about an exceeded limit and raised another one.
        self.limits.exceeded.get().map_or(result, |limit| Err(failure(limit.message())))
    }

    /// Calls one of `functions` by its position. The first result tells whether the call succeeded; after an error, the
    /// second one is its text.
    fn call_host(&self, lua: &Lua, call: &mut LuaCall<'_, '_>, position: usize, arguments: MultiValue) -> LuaResult {
        let Some(function) = self.functions.get(position.wrapping_sub(1)) else {
            return Err(failure("no such function"));
        };
        let (is_ok, mut results) = match (function.run)(lua, call, &LuaArguments::new(arguments)) {
            Ok(results) if call.ended.is_none() => (true, results),
            Ok(_) => {
                self.limits.has_ended.set(true);
                (false, MultiValue::new())
            }
            Err(error) => {
                let text = lua.create_string(describe(&error))?;
                (false, MultiValue::from_vec(vec![Value::String(text)]))
            }
        };
        results.push_front(Value::Boolean(is_ok));
        Ok(results)
    }

    /// Runs a chunk and returns its result. As in Kong, a function that the first run returns is called, and takes the
    /// place of the chunk for all later runs.
    fn run(&self, chunk: &LuaChunk, host: &Function) -> LuaResult<Value> {
        let compiled = self.compiled(chunk)?;
        let is_first = !compiled.has_run.replace(true);
        let result: Value = self.run_chunk.call((host, &*compiled.function.borrow()))?;
        let Value::Function(function) = &result else { return Ok(result) };
        if !is_first {
            return Ok(result);
        }
        *compiled.function.borrow_mut() = function.clone();
        function.call(())
    }

    fn compiled(&self, chunk: &LuaChunk) -> LuaResult<Rc<CompiledChunk>> {
        let source = &chunk.0;
        let address = Arc::as_ptr(source).addr();
        let mut chunks = self.chunks.borrow_mut();
        if let Some(found) = chunks.get(&address) {
            return Ok(Rc::clone(found));
        }
        let globals = match &source.globals {
            ChunkGlobals::Template => self.template_globals.clone(),
            ChunkGlobals::Functions(policy) => {
                let list = |names: &[String]| self.lua.create_sequence_from(names.iter().map(String::as_str));
                let is_trusted = policy.access == UntrustedLua::On;
                self.new_globals.call((is_trusted, list(&policy.requires)?, list(&policy.globals)?))?
            }
        };
        let loaded = self.lua.load(&source.code).set_name(&source.code).set_mode(ChunkMode::Text);
        let function = RefCell::new(loaded.set_environment(globals).into_function()?);
        let compiled = Rc::new(CompiledChunk { source: Arc::downgrade(source), function, has_run: Cell::new(false) });
        // Drop the code of plugin instances that no longer exist.
        chunks.retain(|_, chunk| chunk.source.strong_count() > 0);
        chunks.insert(address, Rc::clone(&compiled));
        Ok(compiled)
    }

    /// Collects garbage if the memory is half full, since LuaJIT does not do so when an allocation fails. If it stays
    /// half full, all compiled chunks are dropped with their globals.
    fn free_memory(&self) -> LuaResult<()> {
        let is_half_full = || self.lua.used_memory() > MEMORY_BYTES_MAX / 2;
        if is_half_full() {
            self.lua.gc_collect()?;
            if is_half_full() {
                tracing::warn!("the global variables of Lua functions are reset, because they use too much memory");
                self.chunks.borrow_mut().clear();
                self.lua.gc_collect()?;
            }
        }
        Ok(())
    }
}

impl Limits {
    fn start(&self) {
        self.checks_left.set(INSTRUCTIONS_MAX / INSTRUCTIONS_PER_CHECK);
        self.checked_since.set(None);
        self.has_ended.set(false);
        self.exceeded.set(None);
    }

    /// Returns an error if the running call exceeds a limit.
    fn check(&self) -> LuaResult<()> {
        let Some(left) = self.checks_left.get().checked_sub(1) else { return self.end(ExceededLimit::Instructions) };
        self.checks_left.set(left);
        let now = Instant::now();
        let since = self.checked_since.get().unwrap_or(now);
        self.checked_since.set(Some(since));
        if now.duration_since(since) > TIME_MAX { self.end(ExceededLimit::Time) } else { Ok(()) }
    }

    fn end(&self, limit: ExceededLimit) -> LuaResult<()> {
        self.has_ended.set(true);
        self.exceeded.set(Some(limit));
        Err(failure(limit.message()))
    }
}

impl ExceededLimit {
    fn message(self) -> String {
        match self {
            Self::Instructions => format!("the Lua code runs more than {INSTRUCTIONS_MAX} instructions"),
            Self::Time => format!("the Lua code runs longer than {} ms", TIME_MAX.as_millis()),
        }
    }
}

/// Returns the text of an error without the stack trace.
pub(super) fn describe(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => describe(cause),
        mlua::Error::RuntimeError(text) => text.split("\nstack traceback:").next().unwrap_or_default().to_owned(),
        other => other.to_string(),
    }
}
