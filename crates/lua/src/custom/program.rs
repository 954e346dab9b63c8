//! Runs the parts of a schema that are code, in the Lua state of the calling thread.

use std::fmt;
use std::panic::AssertUnwindSafe;

use mlua::{FromLuaMulti, Function, IntoLuaMulti, Lua, Table, Value as LuaValue};
use serde_json::Value;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Doc;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::kind::plugin_declaration::SchemaProgram;
use uuid::Uuid;

use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::{Origin, Phase};
use crate::engine::errors::describe;
use crate::engine::{modules, run};
use crate::pdk::json::{NullMembers, from_doc, to_json};
use crate::schema::PLUGIN_MODULE;
use crate::worker;

/// The validators, entity checks and shorthands of one plugin.
pub(super) struct LuaSchema {
    pub plugin: &'static str,
    pub has_shorthand_functions: bool,
    pub tools: AssertUnwindSafe<Tools>,
}

/// Returns the name of a module of a plugin, such as `handler`.
pub(super) fn module_name(plugin: &str, part: &str) -> String {
    format!("kong.plugins.{plugin}.{part}")
}

/// Loads a module for a plugin.
pub(super) fn require(lua: &Lua, plugin: &'static str, module: &str) -> LuaResult<LuaValue> {
    modules::require(lua, Origin { plugin, instance: Uuid::nil() }, module).map_err(failure)
}

/// Calls a function of `PLUGIN_MODULE` with the schema of a plugin, followed by `arguments`.
pub(super) fn call_with_schema<R: FromLuaMulti>(
    lua: &Lua,
    plugin: &'static str,
    function: &str,
    arguments: impl IntoLuaMulti,
) -> LuaResult<R> {
    let function: Function = lua.unpack::<Table>(require(lua, plugin, PLUGIN_MODULE)?)?.get(function)?;
    let arguments = (require(lua, plugin, &module_name(plugin, "schema"))?, arguments);
    let results = run::call(lua, Phase::Init, Origin { plugin, instance: Uuid::nil() }, &function, arguments);
    R::from_lua_multi(results.map_err(failure)?, lua)
}

impl LuaSchema {
    /// Calls a function with a table for `doc`, followed by `arguments`. Returns the errors that the function returns,
    /// and the table if the function has changed it. An error in the code is a violation, too.
    fn call<A: IntoLuaMulti>(
        &self,
        function: &str,
        doc: &Doc,
        arguments: impl FnOnce(&Lua) -> LuaResult<A>,
    ) -> Result<(Violations, Option<Doc>), Violations> {
        let run = |lua: Lua| -> LuaResult<_> {
            let table = LuaValue::Table(from_doc(&lua, doc, NullMembers::Keep)?);
            let before = to_json(&table)?;
            let errors: LuaValue = call_with_schema(&lua, self.plugin, function, (&table, arguments(&lua)?))?;
            let changed = to_json(&table).ok().filter(|after| *after != before);
            Ok((violations(to_json(&errors)?), changed.and_then(into_doc)))
        };
        worker::state(&self.tools).and_then(|lua| run(lua).map_err(|error| describe(&error))).map_err(|reason| {
            let text = format!("the schema of the plugin '{}' failed: {reason}", self.plugin);
            Violations { entity: vec![text], fields: Doc::new() }
        })
    }
}

impl SchemaProgram for LuaSchema {
    fn expand(&self, input: &mut Doc) -> Result<(), Violations> {
        if !self.has_shorthand_functions {
            return Ok(());
        }
        let (violations, changed) = self.call("expand", input, |_| Ok(()))?;
        if let Some(changed) = changed {
            *input = changed;
        }
        if violations.is_empty() { Ok(()) } else { Err(violations) }
    }

    fn check(&self, entity: &Doc, updating: bool, violations: &mut Violations) -> Option<Doc> {
        let known = |lua: &Lua| Ok((from_doc(lua, &violations.fields, NullMembers::Keep)?, updating));
        let (found, changed) = self.call("check", entity, known).unwrap_or_else(|failure| (failure, None));
        violations.entity.extend(found.entity);
        violations.fields.extend(found.fields);
        changed
    }
}

impl fmt::Debug for LuaSchema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the schema of {}", self.plugin)
    }
}

/// Converts a tree of errors, which is null if there are none.
fn violations(errors: Value) -> Violations {
    let mut fields = into_doc(errors).unwrap_or_default();
    let entity = match fields.remove("@entity") {
        Some(Value::Array(texts)) => texts,
        _ => Vec::new(),
    };
    let text = |text: Value| text.as_str().map_or_else(|| text.to_string(), str::to_owned);
    Violations { entity: entity.into_iter().map(text).collect(), fields }
}

fn into_doc(value: Value) -> Option<Doc> {
    if let Value::Object(doc) = value { Some(doc) } else { None }
}
