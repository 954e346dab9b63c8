//! Finds what the plugins in a repository use and this node lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use mlua::Lua;
use regex::Regex;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::declare::{Check, Field, Literal};

use crate::custom::admin_worker::read_routes;
use crate::custom::files::{below, library_file, reachable};
use crate::custom::findings::SurveyedFile;
use crate::custom::layout::{modules_in, plugin_of_handler};
use crate::custom::loading::{CERTIFICATE, UNUSED_FILES, located, place, read_handler, read_schema};
use crate::custom::program::module_name;
use crate::custom::registry::HandlerMethod;
use crate::custom::report::{PluginFinding, PluginReport};
use crate::engine::current::{Origin, Phase};
use crate::engine::errors::describe;
use crate::engine::{modules, run};
use crate::node::mirror;
use crate::{usage, worker};

/// Makes `require` load files, which it gets by the names of their modules.
const PRELOAD: &str = "
    for name, file in pairs(...) do
      package.preload[name] = function(...)
        local chunk, problem = loadfile(file)
        return (chunk or error(problem, 0))(...)
      end
    end";

/// The files of a repository.
struct Repository<'a> {
    lua: &'a Lua,
    /// By the names of their modules.
    own: BTreeMap<String, PathBuf>,
    /// Those that its rockspecs omit.
    unlisted: Vec<PathBuf>,
}

pub(super) fn survey(
    folder: &Path,
    tools: &Tools,
    is_taken: &dyn Fn(&str) -> bool,
) -> Result<Vec<PluginReport>, String> {
    let lua = worker::state(tools)?;
    let mut own = modules_in(&lua, folder);
    let has_rockspec = !below(folder, "rockspec").is_empty();
    let mut unlisted = below(folder, "lua");
    unlisted.retain(|file| has_rockspec && own.values().all(|listed| listed != file));
    // As on a node, a built-in library takes the place of the repository's copy.
    own.retain(|name, _| !modules::is_built_in(&lua, name));
    let preload = lua.load(PRELOAD).set_name("=tidegate/preload").into_function().map_err(|error| describe(&error))?;
    run::call(&lua, Phase::Init, Origin::default(), &preload, own.clone())?;
    let repository = Repository { lua: &lua, own, unlisted };
    let plugins = repository.own.iter().filter_map(|(module, file)| Some((plugin_of_handler(module)?, file)));
    Ok(plugins.map(|(name, file)| repository.report(name.to_owned().leak(), file, is_taken)).collect())
}

impl Repository<'_> {
    fn report(&self, name: &'static str, handler: &Path, is_taken: &dyn Fn(&str) -> bool) -> PluginReport {
        let mut findings = of_handler(self.lua, name, handler);
        let mut fields = &[][..];
        findings.push(match self.part(name, "schema").map(|file| read_schema(self.lua, name, file)) {
            Some(Ok((schema, _))) => {
                fields = schema.declaration.config.fields;
                PluginFinding::Works(format!("the schema loads: {}", counted(fields.len(), "field")))
            }
            Some(Err(reason)) => load_failure("schema", &reason),
            None => PluginFinding::Missing(match self.unlisted.iter().find(|file| file.ends_with("schema.lua")) {
                Some(file) => format!("the rockspec omits {}, add it to build.modules", file.display()),
                None => format!("{}: there is no schema.lua beside it", handler.display()),
            }),
        });
        findings.extend(self.part(name, "api").into_iter().flat_map(|file| of_api(self.lua, name, file, is_taken)));
        // A syntax error may be known as the reason why a part does not load.
        let mut of_code = self.of_code(name, fields);
        of_code.retain(|new| {
            let PluginFinding::Missing(new) = new else { return true };
            !findings.iter().any(|known| matches!(known, PluginFinding::Missing(known) if known.contains(new.as_str())))
        });
        for (unused, text) in UNUSED_FILES {
            let Some(file) = self.part(name, unused.trim_end_matches(".lua")) else { continue };
            findings.push(match unused {
                "daos.lua" => of_tables(file, text, &of_code),
                _ => PluginFinding::Missing(format!("{}: {text}", file.display())),
            });
        }
        findings.extend(of_code);
        PluginReport { name: name.to_owned(), file: handler.to_owned(), findings }
    }

    /// Returns the findings in the files of a plugin and of its libraries. `fields`: those of its config.
    fn of_code(&self, name: &str, fields: &[Field]) -> Vec<PluginFinding> {
        let file_of = |module: &str| self.own.get(module).cloned().or_else(|| library_file(self.lua, module));
        let entries =
            || ["handler", "schema", "api"].iter().filter_map(|part| self.part(name, part).cloned()).collect();
        let required = reachable(entries(), |module, _| file_of(module));
        let needed = reachable(entries(), |module, is_protected| file_of(module).filter(|_| !is_protected));
        let computes_modules = required.iter().any(|file| usage::computes_modules(&text_of(file)));
        let loaded: BTreeSet<PathBuf> = modules::loaded(self.lua).iter().filter_map(|module| file_of(module)).collect();

        let prefix = module_name(name, "");
        let is_unused = |part: &str| UNUSED_FILES.iter().any(|(unused, _)| unused.strip_suffix(".lua") == Some(part));
        let is_code = |module: &str| {
            module.strip_prefix(&prefix).is_some_and(|part| !is_unused(part) && !part.starts_with("migrations"))
        };
        let own: Vec<PathBuf> = self.own.iter().filter(|(it, _)| is_code(it)).map(|(_, file)| file.clone()).collect();
        let of_file = |path: &PathBuf| {
            let dispensable = if needed.contains(path) {
                choice(path, fields)
            } else if required.contains(path) {
                Some("the code that requires this file can do without it".to_owned())
            } else if computes_modules && !text_of(path).starts_with("#!") {
                choice(path, fields)
            } else {
                Some("no code of the plugin requires this file".to_owned())
            };
            let has_loaded = loaded.contains(path);
            let is_library = !own.contains(path);
            SurveyedFile { path, dispensable, has_loaded, is_library, unlisted: &self.unlisted }.findings(self.lua)
        };
        reachable(own.clone(), |module, _| file_of(module)).iter().flat_map(of_file).collect()
    }

    /// Returns a file of a plugin, such as its `schema`.
    fn part(&self, plugin: &str, part: &str) -> Option<&PathBuf> {
        self.own.get(&module_name(plugin, part))
    }
}

/// Returns the setting that selects a file, if it is not the default. Plugins keep their strategies in files that are
/// named as the values of a field, such as `policies/redis.lua` for `policy`.
fn choice(file: &Path, fields: &[Field]) -> Option<String> {
    let value = file.file_stem()?.to_str()?;
    let selects = |field: &&Field| {
        matches!(field.default, Some(Literal::Str(default)) if default != value)
            && field.checks.iter().any(|check| matches!(check, Check::OneOf(values) if values.contains(&value)))
    };
    fields.iter().find(selects).map(|field| format!("do not set config.{} to {value}", field.name))
}

/// Returns the finding about a `daos.lua`. It is a warning if each table is built in, or if all uses of it are warnings.
fn of_tables(file: &Path, text: &str, of_code: &[PluginFinding]) -> PluginFinding {
    let source = text_of(file);
    let pattern = Regex::new(r#"\bname\s*=\s*["'](\w+)["']"#).ok();
    let tables = pattern.iter().flat_map(|pattern| pattern.captures_iter(&source)).map(|found| found[1].to_owned());
    let (built_in, absent): (Vec<_>, Vec<_>) = tables.partition(|name| mirror::kinds().any(|kind| kind.name == name));
    let is_dispensable = |table: &String| {
        let name = format!("kong.db.{table} ");
        of_code.iter().any(|found| matches!(found, PluginFinding::Warning(text) if text.contains(&name)))
            && !of_code.iter().any(|found| matches!(found, PluginFinding::Missing(text) if text.contains(&name)))
    };
    let file = file.display();
    match (&built_in[..], &absent[..]) {
        ([_, ..], []) => PluginFinding::Warning(format!(
            "{file}: daos.lua is not loaded: the plugin uses tidegate's own {}",
            built_in.join(", ")
        )),
        (_, [_, ..]) if absent.iter().all(is_dispensable) => PluginFinding::Warning(format!("{file}: {text}")),
        _ => PluginFinding::Missing(format!("{file}: {text}")),
    }
}

fn of_api(lua: &Lua, name: &'static str, file: &Path, is_taken: &dyn Fn(&str) -> bool) -> Vec<PluginFinding> {
    let routes = match read_routes(lua, name) {
        Ok(routes) => routes,
        Err(error) => return vec![load_failure("api.lua", &located(file, &error))],
    };
    let taken = routes.iter().filter(|route| is_taken(&route.example));
    let taken = taken.map(|route| PluginFinding::Warning(format!("{}: {}", file.display(), route.taken_warning())));
    let loads = PluginFinding::Works(format!("the api.lua loads: {}", counted(routes.len(), "route")));
    [loads].into_iter().chain(taken).collect()
}

fn of_handler(lua: &Lua, name: &'static str, file: &Path) -> Vec<PluginFinding> {
    use HandlerMethod::{Access, BodyFilter, HeaderFilter, Log, Rewrite};
    let handler = match read_handler(lua, name, file) {
        Ok(handler) => handler,
        Err(reason) => return vec![load_failure("handler", &reason)],
    };
    let methods: Vec<&str> = handler.methods.iter().map(|method| HandlerMethod::ALL[*method as usize].1).collect();
    let version = handler.version;
    let priority = handler.priority;
    let methods = methods.join(", ");
    let loads = format!("the handler loads: version {version}, priority {priority}, methods [{methods}]");
    let certificate = handler.has_certificate.then(|| format!("{}: {CERTIFICATE}", place(file, "certificate")));
    let mut findings = vec![PluginFinding::Works(loads)];
    // A handler with a method for every phase comes from Kong's template, or passes the phases on to other code.
    let has_every_phase =
        [Rewrite, Access, HeaderFilter, BodyFilter, Log].iter().all(|it| handler.methods.contains(it));
    findings.extend(certificate.map(if has_every_phase { PluginFinding::Warning } else { PluginFinding::Missing }));
    findings.extend(handler.warnings.iter().map(|text| PluginFinding::Warning(format!("{}: {text}", file.display()))));
    findings
}

/// Returns the finding about a part of a plugin that does not load, without the list of the files that `require` tried.
fn load_failure(part: &str, reason: &str) -> PluginFinding {
    let reason = reason.split_inclusive("' not found").next().unwrap_or(reason);
    PluginFinding::Missing(format!("{reason}; so the {part} does not load"))
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn text_of(file: &Path) -> String {
    String::from_utf8_lossy(&modules::source(file).unwrap_or_default()).into_owned()
}
