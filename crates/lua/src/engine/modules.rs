//! Finds the modules that code loads with `require`: built-in ones, and files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, Table, Value};
use tidegate_base::lock::Lock;

use crate::engine::arguments::{LuaArguments, LuaResult, failure, one};
use crate::engine::current::{Origin, Phase};
use crate::engine::errors::describe;
use crate::engine::host_function::{HostFunction, plain};
use crate::engine::library::Module;
use crate::engine::run;
use crate::engine::state::StateData;
use crate::node::LuaNode;

/// The files that were loaded. Each is read once, so that all workers run the same code, also after a file changes.
static SOURCES: Mutex<BTreeMap<PathBuf, Arc<[u8]>>> = Mutex::new(BTreeMap::new());

pub(super) const FUNCTIONS: &[HostFunction] = &[
    plain("internal.package_path", |lua, _| one(lua, StateData::of(lua)?.options.search_path())),
    plain("internal.built_in_module", |lua, arguments| {
        one(lua, provided(lua, &arguments.text(0, "name")?).map(|module| module.loader(lua)).transpose()?)
    }),
    plain("internal.module_file", load_file),
];

/// The built-in modules of a state, by name.
struct BuiltInModules(BTreeMap<&'static str, Module>);

pub(super) fn register<'m>(lua: &Lua, modules: impl Iterator<Item = &'m Module>) {
    lua.set_app_data(BuiltInModules(modules.map(|module| (module.name, *module)).collect()));
}

/// Loads a module, as `require` does while a plugin is loaded.
pub(crate) fn require(lua: &Lua, origin: Origin, name: &str) -> Result<Value, String> {
    let require = StateData::of(lua).and_then(|state| state.internal.raw_get::<Function>("require"));
    let mut results = run::call(lua, Phase::Init, origin, &require.map_err(|error| describe(&error))?, name)?;
    Ok(results.pop_front().unwrap_or(Value::Nil))
}

/// Whether `require` finds a module.
pub(crate) fn exists(lua: &Lua, name: &str) -> bool {
    let is_in = |list| package(lua).and_then(|package| package.raw_get::<Table>(list)?.raw_get(name)).unwrap_or(false);
    is_in("loaded") || is_in("preload") || built_in(lua, name).is_some() || file(lua, name).is_some()
}

/// Whether `require` loads a built-in module even if a file has its name.
pub(crate) fn is_built_in(lua: &Lua, name: &str) -> bool {
    built_in(lua, name).is_some_and(|module| !module.is_fallback)
}

/// Whether `require` loads a built-in module, as things are installed.
pub(crate) fn is_provided(lua: &Lua, name: &str) -> bool {
    let is_preloaded = package(lua).and_then(|package| package.raw_get::<Table>("preload")?.contains_key(name));
    !is_preloaded.unwrap_or(false) && provided(lua, name).is_some()
}

/// Returns the names of the modules that have been loaded.
pub(crate) fn loaded(lua: &Lua) -> Vec<String> {
    let loaded = package(lua).and_then(|package| package.raw_get::<Table>("loaded"));
    loaded.iter().flat_map(Table::pairs::<String, Value>).flatten().map(|(name, _)| name).collect()
}

/// Returns the first file on the search path that has a module's name.
pub(crate) fn file(lua: &Lua, name: &str) -> Option<PathBuf> {
    find(name, &package(lua).and_then(|package| package.raw_get::<String>("path")).ok()?)
}

fn package(lua: &Lua) -> LuaResult<Table> {
    StateData::of(lua)?.internal.raw_get("package")
}

fn built_in(lua: &Lua, name: &str) -> Option<Module> {
    lua.app_data_ref::<BuiltInModules>()?.0.get(name).copied()
}

fn provided(lua: &Lua, name: &str) -> Option<Module> {
    built_in(lua, name).filter(|module| !module.is_fallback || file(lua, name).is_none())
}

fn candidates(name: &str, path: &str) -> impl Iterator<Item = String> {
    let name = name.replace('.', "/");
    path.split(';').filter(|template| !template.is_empty()).map(move |template| template.replace('?', &name))
}

fn find(name: &str, path: &str) -> Option<PathBuf> {
    candidates(name, path).map(PathBuf::from).find(|file| SOURCES.locked().contains_key(file) || file.is_file())
}

/// Returns the content that a file had when it was first read.
pub(crate) fn source(file: &Path) -> io::Result<Arc<[u8]>> {
    let mut sources = SOURCES.locked();
    if let Some(source) = sources.get(file) {
        return Ok(Arc::clone(source));
    }
    let source: Arc<[u8]> = fs::read(file)?.into();
    LuaNode::notice_source(&source);
    sources.insert(file.to_owned(), Arc::clone(&source));
    Ok(source)
}

/// Returns the files that have changed or disappeared since they were first read.
pub(crate) fn changed_files() -> Vec<PathBuf> {
    let mut sources = SOURCES.locked().clone();
    sources.retain(|file, source| !fs::read(file).is_ok_and(|current| current[..] == source[..]));
    sources.into_keys().collect()
}

/// Returns the compiled file of a module, or else a text that says why there is none.
fn load_file(lua: &Lua, arguments: &LuaArguments) -> LuaResult {
    let name = arguments.text(0, "name")?;
    let path = arguments.text(1, "package.path")?;
    if name == "ffi" {
        return one(lua, " tidegate has no ffi; use a library that is written in plain Lua");
    }
    let Some(file) = find(&name, &path) else {
        let tried = candidates(&name, &path).collect::<Vec<_>>().join(", ");
        return one(lua, format!(" it is not built in, C modules cannot be loaded, and there is no file {tried}"));
    };
    let source = source(&file).map_err(|error| failure(format!("cannot read {}: {error}", file.display())))?;
    let chunk = lua.load(&*source).set_name(format!("@{}", file.display())).set_mode(ChunkMode::Text);
    one(lua, chunk.into_function()?)
}
