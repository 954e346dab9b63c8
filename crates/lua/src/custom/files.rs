//! Finds the files of a plugin.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use mlua::Lua;

use crate::custom::program::module_name;
use crate::engine::modules;
use crate::usage;

/// Maximum depth of folders that are searched. Symbolic links can form a cycle.
const DEPTH_MAX: usize = 8;
/// Folders of a repository whose code is not part of a running plugin.
const OTHER_FOLDERS: [&str; 7] = ["migrations", "node_modules", "servroot", "spec", "t", "test", "tests"];

/// Reads the code of a plugin and of its libraries now, so that a module which is loaded later, such as within a
/// request, has the same version as the handler.
pub(super) fn read_ahead(lua: &Lua, plugin: &str, handler: &Path) {
    let folder = handler.parent().unwrap_or(handler);
    let parts = below(folder, "lua").into_iter().filter_map(|file| relative_module(folder, &file));
    let own = parts.filter_map(|part| modules::file(lua, &module_name(plugin, &part)));
    reachable(own.collect(), |module, _| library_file(lua, module));
}

/// Returns the file that `require` loads for a module.
pub(super) fn library_file(lua: &Lua, module: &str) -> Option<PathBuf> {
    modules::file(lua, module).filter(|_| !modules::is_built_in(lua, module))
}

/// Reads files and those that they require, and returns them all. `file_of` returns the file of a module. It
/// also gets whether the code catches the error of that `require`.
pub(super) fn reachable(
    mut unread: Vec<PathBuf>,
    file_of: impl Fn(&str, bool) -> Option<PathBuf>,
) -> BTreeSet<PathBuf> {
    let mut found = BTreeSet::new();
    while let Some(file) = unread.pop() {
        let source = modules::source(&file).unwrap_or_default();
        if found.insert(file) {
            let required = usage::required(&String::from_utf8_lossy(&source));
            unread.extend(required.iter().filter_map(|(name, is_protected)| file_of(name, *is_protected)));
        }
    }
    found
}

/// Returns the files with an extension below a folder, in the order of their paths.
pub(super) fn below(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![(folder.to_owned(), 0)];
    while let Some((folder, depth)) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = entry.path();
            if name.starts_with('.') {
                continue;
            }
            if path.is_dir() && depth < DEPTH_MAX && !OTHER_FOLDERS.contains(&name.as_str()) {
                folders.push((path, depth + 1));
            } else if path.extension().is_some_and(|found| found == extension) && path.is_file() {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// Returns the dotted name under which a file is found from a folder on the search path.
pub(super) fn relative_module(folder: &Path, file: &Path) -> Option<String> {
    let name = file.strip_prefix(folder).ok()?.to_str()?.strip_suffix(".lua")?;
    Some(name.strip_suffix("/init").unwrap_or(name).replace('/', "."))
}
