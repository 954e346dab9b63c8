//! What a part of the gateway adds to a Lua state: functions, scripts and modules.

use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, Table, Value};

use crate::engine::arguments::LuaResult;
use crate::engine::errors::BUILT_IN;
use crate::engine::host_function::HostFunction;

pub(crate) struct Library {
    /// Each is placed by its dotted name, among the globals or in `internal`.
    pub(crate) functions: &'static [&'static [HostFunction]],
    /// Run once per state, after the functions of all libraries exist. Their argument is the table `internal`.
    pub(crate) scripts: &'static [Script],
    pub(crate) modules: &'static [Module],
}

/// Built-in Lua code.
#[derive(Clone, Copy)]
pub(crate) struct Script {
    name: &'static str,
    source: &'static str,
}

/// A module that `require` loads without a file.
#[derive(Clone, Copy)]
pub(crate) struct Module {
    pub(crate) name: &'static str,
    /// Whether a file of the same name is loaded in its place.
    pub(super) is_fallback: bool,
    code: ModuleCode,
}

#[derive(Clone, Copy)]
enum ModuleCode {
    Lua(&'static str),
    Native(fn(&Lua) -> LuaResult<Value>),
}

impl Script {
    pub(crate) const fn new(name: &'static str, source: &'static str) -> Self {
        Self { name, source }
    }

    pub(crate) fn compile(self, lua: &Lua) -> LuaResult<Function> {
        lua.load(self.source).set_name(format!("{BUILT_IN}{}", self.name)).set_mode(ChunkMode::Text).into_function()
    }
}

impl Module {
    /// Returns a module whose source receives its name and the table `internal`.
    pub(crate) const fn lua(name: &'static str, source: &'static str) -> Self {
        Self { name, is_fallback: false, code: ModuleCode::Lua(source) }
    }

    /// As `lua`, for a module that is loaded only if no file has its name.
    pub(crate) const fn fallback(name: &'static str, source: &'static str) -> Self {
        Self { is_fallback: true, ..Self::lua(name, source) }
    }

    pub(crate) const fn native(name: &'static str, open: fn(&Lua) -> LuaResult<Value>) -> Self {
        Self { name, is_fallback: false, code: ModuleCode::Native(open) }
    }

    /// Returns the function that creates the module's value.
    pub(super) fn loader(self, lua: &Lua) -> LuaResult<Function> {
        match self.code {
            ModuleCode::Lua(source) => Script::new(self.name, source).compile(lua),
            ModuleCode::Native(open) => lua.create_function(move |lua, ()| open(lua)),
        }
    }
}

/// Returns a table of functions. Dots in their names separate nested tables.
pub(crate) fn table_of(lua: &Lua, functions: &[HostFunction]) -> LuaResult<Table> {
    let table = lua.create_table()?;
    functions.iter().try_for_each(|function| define(lua, &table, function.name, function))?;
    Ok(table)
}

/// Sets the member of `table` that has the dotted name, and creates the tables between them.
pub(super) fn define(lua: &Lua, table: &Table, name: &str, function: &HostFunction) -> LuaResult<()> {
    let Some((first, rest)) = name.split_once('.') else { return table.raw_set(name, function.create(lua)?) };
    let inner = table.raw_get::<Option<Table>>(first)?.map_or_else(|| lua.create_table(), Ok)?;
    table.raw_set(first, &inner)?;
    define(lua, &inner, rest, function)
}
