//! Finds the plugins in a repository, and the names under which its files would be installed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use mlua::Lua;
use regex::bytes::Regex;

use crate::custom::files::{below, relative_module};
use crate::custom::program::module_name;
use crate::engine::current::{Origin, Phase};
use crate::engine::{modules, run};

/// Runs a rockspec without any globals, and returns its modules that are single files.
const READ_ROCKSPEC: &str = r#"
    local rockspec, found = {}, {}
    setfenv(assert(loadfile(...)), rockspec)()
    for name, file in pairs(rockspec.build.modules) do
      found[name:gsub("%.init$", "")] = type(file) == "string" and file:match("^%.?/?(.*%.lua)$") or nil
    end
    return found"#;

/// Returns the files in a repository by the names of their modules. A rockspec decides; without one, the folders do.
pub(super) fn modules_in(lua: &Lua, repository: &Path) -> BTreeMap<String, PathBuf> {
    let mut found: BTreeMap<String, PathBuf> = BTreeMap::new();
    for rockspec in below(repository, "rockspec") {
        let roots = [rockspec.parent().unwrap_or(repository), repository];
        let existing = |file: &str| roots.iter().map(|root| root.join(file)).find(|file| file.is_file());
        let listed = rockspec_modules(lua, &rockspec).unwrap_or_default();
        found.extend(listed.into_iter().filter_map(|(name, file)| Some((name, existing(&file)?))));
    }
    for handler in below(repository, "lua").iter().filter(|file| file.ends_with("handler.lua")) {
        let Some(folder) = handler.parent().filter(|_| !found.values().any(|file| file == handler)) else { continue };
        for (name, file) in folder_modules(folder, repository) {
            found.entry(name).or_insert(file);
        }
    }
    found
}

/// Returns the name of the plugin whose handler a module is.
pub(super) fn plugin_of_handler(module: &str) -> Option<&str> {
    module.strip_prefix("kong.plugins.")?.strip_suffix(".handler").filter(|name| !name.contains('.'))
}

fn rockspec_modules(lua: &Lua, rockspec: &Path) -> Option<BTreeMap<String, String>> {
    let read = lua.load(READ_ROCKSPEC).set_name("=tidegate/rockspec").into_function().ok()?;
    lua.unpack(run::call(lua, Phase::Init, Origin::default(), &read, rockspec).ok()?.pop_front()?).ok()
}

/// Returns the modules of the plugin whose handler is in `folder`.
fn folder_modules(folder: &Path, repository: &Path) -> Vec<(String, PathBuf)> {
    let named_from = |root: &Path| {
        below(root, "lua")
            .into_iter()
            .filter_map(|file| Some((relative_module(root, &file)?, file)))
            .collect::<Vec<_>>()
    };
    let absolute = folder.canonicalize().unwrap_or_default();
    let own_name = absolute.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let is_installed = absolute.parent().is_some_and(|parent| parent.ends_with("kong/plugins"));
    // The repository can bring libraries beside the folder `kong`.
    if let Some(root) = folder.ancestors().nth(3).filter(|root| is_installed && root.starts_with(repository)) {
        return named_from(root);
    }
    let parts = named_from(folder);
    let name = if is_installed { own_name } else { name_in_code(&parts).unwrap_or(own_name) };
    parts.into_iter().map(|(part, file)| (module_name(&name, &part), file)).collect()
}

/// Returns the name under which the files of a plugin require each other, or else the `name` in its schema.
fn name_in_code(parts: &[(String, PathBuf)]) -> Option<String> {
    let first = |pattern: &str, file: &Path| {
        let source = modules::source(file).ok()?;
        let name = Regex::new(pattern).ok()?.captures(&source)?.get(1)?.as_bytes();
        Some(String::from_utf8_lossy(name).into_owned())
    };
    let own: Vec<String> = parts.iter().map(|(part, _)| regex::escape(part)).collect();
    let required = format!(r#"["']kong\.plugins\.([\w-]+)\.(?:{})["']"#, own.join("|"));
    let (_, schema) = parts.iter().find(|(part, _)| part == "schema")?;
    let in_schema = || first(r#"\breturn\s*\{\s*name\s*=\s*["']([\w-]+)["']"#, schema);
    parts.iter().find_map(|(_, file)| first(&required, file)).or_else(in_schema)
}
