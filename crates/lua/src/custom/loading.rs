//! Reads the handler and the schema of a plugin, and checks them as Kong does.

use std::panic::AssertUnwindSafe;
use std::path::Path;

use mlua::{Lua, Value as LuaValue};
use regex::bytes::Regex;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::declare::{FieldMatch, check};
use tidegate_entity::kind::plugin_declaration::{ConfigNotice, PluginDeclaration};
use tidegate_entity::syntax::misspelling;

use crate::custom::admin_worker::read_routes;
use crate::custom::declaration::{DeclaredSchema, SchemaMistake, declare};
use crate::custom::files;
use crate::custom::program::{LuaSchema, call_with_schema, module_name, require};
use crate::custom::registry::{CustomPlugin, HandlerMethod};
use crate::engine::errors::describe;
use crate::engine::modules;
use crate::pdk::json::to_json;
use crate::worker;

/// The files of a plugin that Kong loads and tidegate does not, each with the warning about it.
pub(super) const UNUSED_FILES: [(&str, &str); 2] = [
    ("daos.lua", "daos.lua is not loaded: a plugin cannot have tables of its own, so code that uses them fails"),
    ("status_api.lua", "status_api.lua is not loaded: a plugin cannot add paths to the status listener"),
];
/// The warning about a handler with the method `certificate`.
pub(super) const CERTIFICATE: &str = "the phase certificate does not run: plugins take no part in TLS handshakes";

/// What a handler says about itself.
pub(super) struct HandlerFacts {
    pub priority: i32,
    pub version: String,
    pub methods: Vec<HandlerMethod>,
    pub has_certificate: bool,
    /// Signs that a method does not run although it is meant to.
    pub warnings: Vec<&'static str>,
}

pub(super) fn load(name: &str, tools: &Tools) -> Result<Option<&'static CustomPlugin>, String> {
    let lua = worker::state(tools)?;
    let name = &*name.to_owned().leak();
    let Some(file) = modules::file(&lua, &module_name(name, "handler")) else { return Ok(None) };
    let schema_file = modules::file(&lua, &module_name(name, "schema"))
        .ok_or_else(|| format!("no configuration schema found: there is no schema.lua beside {}", file.display()))?;
    files::read_ahead(&lua, name, &file);
    let handler = read_handler(&lua, name, &file)?;
    let (DeclaredSchema { declaration, descriptions, has_shorthand_functions }, schema) =
        read_schema(&lua, name, &schema_file)?;

    // A plugin works without its paths.
    let (admin_routes, api_failure) = match modules::file(&lua, &module_name(name, "api")) {
        Some(api) => match read_routes(&lua, name) {
            Ok(routes) => (routes, None),
            Err(error) => (Vec::new(), Some(&*format!("api.lua is not loaded: {}", located(&api, &error)).leak())),
        },
        None => (Vec::new(), None),
    };

    let unused = UNUSED_FILES.iter().filter(|(unused, _)| file.with_file_name(unused).is_file()).map(|(_, text)| *text);
    // No config has a field with an empty name, so these notices always apply.
    let notice = |text| ConfigNotice { field: "", when: FieldMatch::Null, text };
    let notices: Vec<_> = unused
        .chain(api_failure)
        .chain(handler.has_certificate.then_some(CERTIFICATE))
        .chain(handler.warnings)
        .map(notice)
        .collect();
    Ok(Some(Box::leak(Box::new(CustomPlugin {
        declaration: PluginDeclaration { name, priority: handler.priority, notices: notices.leak(), ..declaration },
        version: handler.version,
        file,
        schema,
        program: Box::new(LuaSchema { plugin: name, has_shorthand_functions, tools: AssertUnwindSafe(tools.clone()) }),
        descriptions,
        methods: handler.methods,
        admin_routes,
    }))))
}

/// Loads the handler of a plugin from `file`.
pub(super) fn read_handler(lua: &Lua, plugin: &'static str, file: &Path) -> Result<HandlerFacts, String> {
    let handler = require(lua, plugin, &module_name(plugin, "handler")).map_err(|error| located(file, &error))?;
    let LuaValue::Table(handler) = handler else {
        return Err(format!("{}: the module must return the handler, a table", file.display()));
    };
    let member = |name: &str| handler.get(name).unwrap_or(LuaValue::Nil);
    let invalid = |name: &str, rule: &str| {
        let value = member(name).to_string().unwrap_or_default();
        format!("{}: its {name} field {rule}, got: \"{value}\"", place(file, name))
    };
    let priority = to_json(&member("PRIORITY")).ok().and_then(|priority| check::integer(&priority));
    let priority = priority.ok_or_else(|| invalid("PRIORITY", "is not a valid integer number"))?;
    let version = member("VERSION").as_string().and_then(|text| version(&text.to_string_lossy()));
    let version = version.ok_or_else(|| invalid("VERSION", "does not follow the \"x.y.z\" format"))?;
    let has = |name: &str| member(name).is_function();
    if has("response") && (has("header_filter") || has("body_filter")) {
        let text = "it implements both `response` and `header_filter` or `body_filter` methods";
        return Err(format!("{}: {text}", place(file, "response")));
    }
    let phases = || HandlerMethod::ALL.into_iter().map(|(_, name)| name);
    let mut warnings: Vec<&'static str> = Vec::new();
    for (name, value) in handler.pairs::<String, LuaValue>().flatten() {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let is_other_method = is_plain && value.is_function() && phases().all(|phase| phase != name);
        if is_other_method && let Some(phase) = misspelling::nearest(&name, phases()).filter(|phase| !has(phase)) {
            warnings.push(format!("the method {name} of the handler is not a phase: did you mean {phase}?").leak());
        }
    }
    if !phases().any(has) {
        warnings.push("the handler has no method for any phase, so the plugin does nothing");
    }
    Ok(HandlerFacts {
        warnings,
        priority: priority.clamp(i32::MIN.into(), i32::MAX.into()) as i32,
        version,
        methods: HandlerMethod::ALL.into_iter().filter(|(_, name)| has(name)).map(|(method, _)| method).collect(),
        has_certificate: has("certificate"),
    })
}

/// Loads the schema of a plugin from `file`. Also returns it as the Admin API shows it.
pub(super) fn read_schema(lua: &Lua, plugin: &'static str, file: &Path) -> Result<(DeclaredSchema, Value), String> {
    let described = call_with_schema(lua, plugin, "describe", ())
        .and_then(|(schema, second): (LuaValue, LuaValue)| Ok((to_json(&schema)?, to_json(&second)?)));
    let invalid = |SchemaMistake { path, text }: SchemaMistake| match path.rsplit('.').next() {
        None | Some("") => format!("{}: invalid schema: {text}", file.display()),
        Some(name) => format!("{}: invalid schema: {path}: {text}", place(file, name)),
    };
    let (mut schema, aliases) = match described.map_err(|error| located(file, &error))? {
        (Value::Null, mistake) => {
            return Err(serde_json::from_value(mistake).map_or_else(|why| why.to_string(), invalid));
        }
        described => described,
    };
    let declared = declare(&schema, &aliases).map_err(invalid)?;
    // Without this default, decK would write each instance again at every sync.
    if let Some(fields) = schema["fields"].as_array_mut().filter(|all| all.iter().all(|it| it["protocols"].is_null())) {
        let PluginDeclaration { protocols, default_protocols, .. } = declared.declaration;
        let elements = json!({"type": "string", "one_of": protocols});
        let set = json!({"type": "set", "required": true, "default": default_protocols, "elements": elements});
        fields.insert(0, json!({ "protocols": set }));
    }
    // The order of a Lua table differs between processes.
    schema.sort_all_objects();
    Ok((declared, schema))
}

/// Returns the numbers of a version, of which there must be one to three. Text around them does not count.
fn version(text: &str) -> Option<String> {
    let from_digit = text.trim_start_matches(|letter: char| !letter.is_ascii_digit());
    let numbers = from_digit.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next()?;
    let numbers = numbers.trim_end_matches('.');
    (numbers.split('.').count() <= 3 && numbers.split('.').all(|number| !number.is_empty())).then(|| numbers.to_owned())
}

/// Returns the text of an error that occurred while `file` was loaded. It begins with a file.
pub(super) fn located(file: &Path, error: &mlua::Error) -> String {
    let text = describe(error);
    if text.contains(".lua:") { text } else { format!("{}: {text}", file.display()) }
}

/// Returns a file with the number of the first line that defines `name`, if there is one.
pub(super) fn place(file: &Path, name: &str) -> String {
    let name = regex::escape(name);
    let definition =
        Regex::new(&format!(r#"^(?:[^-]|-[^-])*?(?:\b{name}["'\]]*\s*=[^=]|function\s.*[:.]{name}\b)"#)).ok();
    let source = modules::source(file).unwrap_or_default();
    let line =
        definition.and_then(|found| source.split_inclusive(|byte| *byte == b'\n').position(|it| found.is_match(it)));
    format!("{}{}", file.display(), line.map(|line| format!(":{}", line + 1)).unwrap_or_default())
}
