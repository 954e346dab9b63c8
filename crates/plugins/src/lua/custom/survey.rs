//! Finds what the plugins in a repository use and this node lacks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use mlua::Lua;
use mlua::chunk::ChunkMode;
use tidegate_core::plugin::tools::Tools;

use crate::lua::custom::files::{library_file, reachable};
use crate::lua::custom::layout::{modules_in, plugin_of_handler};
use crate::lua::custom::loading::{CERTIFICATE, UNUSED_FILES, place, read_handler, read_schema};
use crate::lua::custom::program::module_name;
use crate::lua::custom::registry::HandlerMethod;
use crate::lua::custom::report::{PluginFinding, PluginReport};
use crate::lua::engine::current::{Origin, Phase};
use crate::lua::engine::errors::describe;
use crate::lua::engine::{modules, run};
use crate::lua::usage::{self, Missing, MissingKind};
use crate::lua::worker;

/// The functions and objects in `kong` and `ngx` of Kong 3.9. The name of an object stands for its members, too.
const OF_KONG: &str = include_str!("kong_names.txt");

/// Makes `require` load files, which it gets by the names of their modules.
const PRELOAD: &str = "
    for name, file in pairs(...) do
      package.preload[name] = function(...)
        local chunk, problem = loadfile(file)
        return (chunk or error(problem, 0))(...)
      end
    end";

pub(super) fn survey(repository: &Path, tools: &Tools) -> Result<Vec<PluginReport>, String> {
    let lua = worker::state(tools)?;
    let mut own = modules_in(&lua, repository);
    // As on a node, a built-in library takes the place of the repository's copy.
    own.retain(|name, _| !modules::is_built_in(&lua, name));
    let preload = lua.load(PRELOAD).set_name("=tidegate/preload").into_function().map_err(|error| describe(&error))?;
    run::call(&lua, Phase::Init, Origin::default(), &preload, own.clone())?;
    let plugins = own.iter().filter_map(|(module, file)| Some((plugin_of_handler(module)?, file)));
    Ok(plugins.map(|(name, file)| report(&lua, name.to_owned().leak(), file, &own)).collect())
}

/// `own`: the files of the repository, by the names of their modules.
fn report(lua: &Lua, name: &'static str, handler: &Path, own: &BTreeMap<String, PathBuf>) -> PluginReport {
    let mut findings = of_handler(lua, name, handler);
    findings.push(match own.get(&module_name(name, "schema")).map(|file| read_schema(lua, name, file)) {
        Some(Ok((schema, _))) => {
            let count = schema.declaration.config.fields.len();
            PluginFinding::Works(format!("the schema loads: {count} field{}", if count == 1 { "" } else { "s" }))
        }
        Some(Err(reason)) => load_failure("schema", &reason),
        None => PluginFinding::Missing(format!("{}: there is no schema.lua beside it", handler.display())),
    });

    let (prefix, mut roots) = (module_name(name, ""), Vec::new());
    for (part, file) in own.iter().filter_map(|(module, file)| Some((module.strip_prefix(&prefix)?, file))) {
        match UNUSED_FILES.iter().find(|(unused, _)| unused.strip_suffix(".lua") == Some(part)) {
            Some((_, text)) => findings.push(PluginFinding::Missing(format!("{}: {text}", file.display()))),
            None if part.starts_with("migrations") => {}
            None => roots.push(file.clone()),
        }
    }
    for file in reachable(roots, |module| own.get(module).cloned().or_else(|| library_file(lua, module))) {
        // A syntax error may be known as the reason why the handler or the schema does not load.
        let is_known = |new: &PluginFinding| {
            let PluginFinding::Missing(new) = new else { return false };
            findings.iter().any(|known| matches!(known, PluginFinding::Missing(known) if known.contains(new.as_str())))
        };
        let new: Vec<PluginFinding> = of_file(lua, &file).into_iter().filter(|new| !is_known(new)).collect();
        findings.extend(new);
    }
    PluginReport { name: name.to_owned(), file: handler.to_owned(), findings }
}

fn of_handler(lua: &Lua, name: &'static str, file: &Path) -> Vec<PluginFinding> {
    let handler = match read_handler(lua, name, file) {
        Ok(handler) => handler,
        Err(reason) => return vec![load_failure("handler", &reason)],
    };
    let methods: Vec<&str> = handler.methods.iter().map(|method| HandlerMethod::ALL[*method as usize].1).collect();
    let (version, priority, methods) = (handler.version, handler.priority, methods.join(", "));
    let loads = format!("the handler loads: version {version}, priority {priority}, methods [{methods}]");
    let certificate = handler.has_certificate.then(|| format!("{}: {CERTIFICATE}", place(file, "certificate")));
    let mut findings = vec![PluginFinding::Works(loads)];
    findings.extend(certificate.map(PluginFinding::Missing));
    findings.extend(handler.warnings.iter().map(|text| PluginFinding::Warning(format!("{}: {text}", file.display()))));
    findings
}

/// Returns the finding about a part of a plugin that does not load, without the list of the files that `require` tried.
fn load_failure(part: &str, reason: &str) -> PluginFinding {
    let reason = reason.split_inclusive("' not found").next().unwrap_or(reason);
    PluginFinding::Missing(format!("{reason}; so the {part} does not load"))
}

fn of_file(lua: &Lua, file: &Path) -> Vec<PluginFinding> {
    let source = match modules::source(file) {
        Ok(source) => source,
        Err(error) => return vec![PluginFinding::Missing(format!("{}: {error}", file.display()))],
    };
    let chunk = lua.load(&*source).set_name(format!("@{}", file.display())).set_mode(ChunkMode::Text);
    if let Err(error) = chunk.into_function() {
        return vec![PluginFinding::Missing(describe(&error))];
    }
    usage::missing(lua, &String::from_utf8_lossy(&source)).iter().map(|missing| finding(file, missing)).collect()
}

fn finding(file: &Path, missing: &Missing) -> PluginFinding {
    let (place, name) = (format!("{}:{}", file.display(), missing.line), &missing.name);
    let is_in_kong = || OF_KONG.split_whitespace().any(|known| is_within(name, known) || is_within(known, name));
    let (text, is_needed) = match missing.kind {
        // A setting declares it, in Kong too.
        MissingKind::Function if is_within(name, "ngx.shared") => (missing.to_string(), false),
        MissingKind::Function if !is_in_kong() => (format!("{name} does not exist, in Kong either"), false),
        MissingKind::Module if name != "ffi" && !name.starts_with("kong.") => {
            (format!("the module '{name}' is not built in: if it is plain Lua, install it on lua_package_path"), true)
        }
        MissingKind::Module if name == "kong.plugins.base_plugin" => {
            (format!("Kong 3.0 has removed the module '{name}': make the handler a plain table"), true)
        }
        MissingKind::Module if name.starts_with("kong.plugins.") => {
            (format!("the module '{name}' is neither a file of the repository or its rockspec, nor built in"), true)
        }
        MissingKind::Module => (format!("the module '{name}' does not exist in tidegate"), true),
        MissingKind::Function | MissingKind::Pattern(_) => (missing.to_string(), true),
    };
    match (is_needed, missing.is_optional) {
        (true, false) => PluginFinding::Missing(format!("{place}: {text}")),
        (true, true) => PluginFinding::Warning(format!("{place}: {text}; the code can do without it")),
        (false, _) => PluginFinding::Warning(format!("{place}: {text}")),
    }
}

/// Whether a dotted name is that of `object` or of one of its members.
fn is_within(name: &str, object: &str) -> bool {
    name.strip_prefix(object).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
