//! The handlers and config tables of this worker, and the phases `init_worker` and `configure`.
//!
//! Both live in the worker's Lua state. When the engine replaces the state, the plugins start again in the new one.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};

use foldhash::HashMap;
use mlua::{Function, IntoLuaMulti, Lua, RegistryKey, Table};
use uuid::Uuid;

use crate::custom::configs::{CustomInstances, InstanceConfig};
use crate::custom::program::{call_with_schema, module_name, require};
use crate::custom::registry::{self, CustomPlugin, HandlerMethod};
use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::{Origin, Phase, worker_data};
use crate::engine::errors::describe;
use crate::engine::run;
use crate::pdk::json::{NullMembers, from_doc, from_json};
use crate::worker;

/// Returns the instances of the configuration that is in use.
type CurrentInstances = Box<dyn Fn() -> Option<Arc<CustomInstances>>>;

thread_local! {
    /// Set on the workers of the proxy.
    static CURRENT: OnceCell<CurrentInstances> = const { OnceCell::new() };
}

/// The plugins in one Lua state.
#[derive(Default)]
struct WorkerPlugins {
    /// By the name of the plugin.
    handlers: RefCell<HashMap<&'static str, Rc<Handler>>>,
    /// By the serial number of the instance.
    configs: RefCell<HashMap<u64, ConfigTable>>,
    /// The instances that `configure` has received last.
    configured: RefCell<Weak<CustomInstances>>,
}

pub(super) struct Handler {
    pub table: Table,
    /// By the number of the `HandlerMethod`.
    methods: [Option<Function>; HandlerMethod::ALL.len()],
}

struct ConfigTable {
    handler: Rc<Handler>,
    /// Not a `Table`, because a state has room for only some thousand of those handles.
    table: RegistryKey,
    instance: Weak<InstanceConfig>,
}

impl Handler {
    pub(super) fn method(&self, method: HandlerMethod) -> LuaResult<&Function> {
        self.methods[method as usize].as_ref().ok_or_else(|| failure("the handler has other methods than at the start"))
    }
}

/// Returns the handler and the config table of an instance. The table is the same for all requests of the worker.
pub(super) fn of_instance(lua: &Lua, instance: &Arc<InstanceConfig>) -> LuaResult<(Rc<Handler>, Table)> {
    let plugins = worker_data::<WorkerPlugins>(lua);
    if let Some(found) = plugins.find(lua, instance) {
        return found;
    }
    // A request can reach a new instance before the worker has noticed the new configuration.
    reconfigure();
    plugins.bind(lua, instance)
}

pub(super) fn start_worker(current: CurrentInstances) {
    if CURRENT.with(|cell| cell.set(current).is_ok()) {
        worker::after_reset(initialise);
        initialise();
    }
}

/// Runs `init_worker` of all plugins, also of those without instances, and then `configure`.
fn initialise() {
    with_current(|lua, plugins, _| {
        for plugin in registry::all() {
            let handler = plugins.handler(lua, plugin);
            let called = handler.and_then(|handler| call(lua, plugin, &handler, HandlerMethod::InitWorker, ()));
            log_failure(plugin, "init_worker", called);
        }
    });
    reconfigure();
}

pub(super) fn reconfigure() {
    with_current(|lua, plugins, instances| {
        if plugins.configured.replace(Arc::downgrade(instances)).as_ptr() == Arc::as_ptr(instances) {
            return;
        }
        plugins.configs.borrow_mut().retain(|_, config| config.instance.strong_count() > 0);
        lua.expire_registry_values();
        for plugin in registry::all().iter().filter(|plugin| plugin.methods.contains(&HandlerMethod::Configure)) {
            log_failure(plugin, "configure", plugins.configure(lua, plugin, instances));
        }
    });
}

/// Calls `work` with the state of this thread and the current instances, if the thread is a worker.
fn with_current(work: impl FnOnce(&Lua, &WorkerPlugins, &Arc<CustomInstances>)) {
    let Some(instances) = CURRENT.with(|current| current.get()?()) else { return };
    match worker::state(&instances.tools) {
        Ok(lua) => work(&lua, &worker_data::<WorkerPlugins>(&lua), &instances),
        Err(reason) => tracing::error!("cannot start the custom plugins: {reason}"),
    }
}

impl WorkerPlugins {
    fn handler(&self, lua: &Lua, plugin: &'static CustomPlugin) -> LuaResult<Rc<Handler>> {
        let name = plugin.declaration.name;
        if let Some(handler) = self.handlers.borrow().get(name) {
            return Ok(Rc::clone(handler));
        }
        let table: Table = lua.unpack(require(lua, name, &module_name(name, "handler"))?)?;
        let handler = Rc::new(Handler { methods: HandlerMethod::ALL.map(|(_, name)| table.get(name).ok()), table });
        self.handlers.borrow_mut().insert(name, Rc::clone(&handler));
        Ok(handler)
    }

    fn find(&self, lua: &Lua, instance: &InstanceConfig) -> Option<LuaResult<(Rc<Handler>, Table)>> {
        let configs = self.configs.borrow();
        let ConfigTable { handler, table, .. } = configs.get(&instance.serial)?;
        Some(lua.registry_value(table).map(|table| (Rc::clone(handler), table)))
    }

    /// As `find`, but creates the config table if there is none.
    fn bind(&self, lua: &Lua, instance: &Arc<InstanceConfig>) -> LuaResult<(Rc<Handler>, Table)> {
        if let Some(found) = self.find(lua, instance) {
            return found;
        }
        let handler = self.handler(lua, instance.plugin)?;
        let stored = from_doc(lua, &instance.config, NullMembers::Keep)?;
        let added = from_json(lua, &instance.added, NullMembers::Drop)?;
        let table: Table = call_with_schema(lua, instance.plugin.declaration.name, "config", (stored, added))?;
        let key = lua.create_registry_value(&table)?;
        let config = ConfigTable { handler: Rc::clone(&handler), table: key, instance: Arc::downgrade(instance) };
        self.configs.borrow_mut().insert(instance.serial, config);
        Ok((handler, table))
    }

    /// Passes the configs of all instances of a plugin to its `configure`, or nil if it has none.
    fn configure(&self, lua: &Lua, plugin: &'static CustomPlugin, instances: &CustomInstances) -> LuaResult<()> {
        let configs = lua.create_table()?;
        for instance in instances.configs.iter().filter(|instance| std::ptr::eq(instance.plugin, plugin)) {
            configs.raw_push(self.bind(lua, instance)?.1)?;
        }
        let configs = Some(configs).filter(|configs| configs.raw_len() > 0);
        call(lua, plugin, &*self.handler(lua, plugin)?, HandlerMethod::Configure, configs)
    }
}

/// Calls a method that runs without a request, if the handler has it.
fn call(
    lua: &Lua,
    plugin: &'static CustomPlugin,
    handler: &Handler,
    method: HandlerMethod,
    arguments: impl IntoLuaMulti,
) -> LuaResult<()> {
    let Ok(function) = handler.method(method) else { return Ok(()) };
    let origin = Origin { plugin: plugin.declaration.name, instance: Uuid::nil() };
    run::call(lua, Phase::InitWorker, origin, function, (&handler.table, arguments)).map(drop).map_err(failure)
}

fn log_failure(plugin: &CustomPlugin, phase: &str, result: LuaResult<()>) {
    if let Err(error) = result {
        tracing::error!("the {phase} of plugin {} failed: {}", plugin.declaration.name, describe(&error));
    }
}
