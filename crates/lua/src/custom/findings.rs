//! Decides whether what the file of a plugin lacks is an error or a warning, and says so.

use std::path::{Path, PathBuf};

use mlua::Lua;
use mlua::chunk::ChunkMode;

use crate::custom::report::PluginFinding;
use crate::engine::errors::describe;
use crate::engine::modules;
use crate::usage::kong_names::{is_in_kong, is_within};
use crate::usage::{self, Missing, MissingKind};

/// A file, and what is known about when its code runs.
pub(super) struct SurveyedFile<'a> {
    pub path: &'a Path,
    /// Why the plugin works without the file.
    pub dispensable: Option<String>,
    /// Whether the file has been loaded without an error.
    pub has_loaded: bool,
    /// Whether it belongs to a library, of which a plugin uses only a part.
    pub is_library: bool,
    /// The files of the repository that no rockspec lists.
    pub unlisted: &'a [PathBuf],
}

impl SurveyedFile<'_> {
    pub(super) fn findings(&self, lua: &Lua) -> Vec<PluginFinding> {
        let name = self.path.display();
        let source = match modules::source(self.path) {
            Ok(source) => source,
            Err(error) => return vec![self.judged(format!("{name}: {error}"), None)],
        };
        let chunk = lua.load(&*source).set_name(format!("@{name}")).set_mode(ChunkMode::Text);
        if let Err(error) = chunk.into_function() {
            return vec![self.judged(describe(&error), None)];
        }
        usage::missing(lua, &String::from_utf8_lossy(&source)).iter().map(|missing| self.finding(missing)).collect()
    }

    fn finding(&self, missing: &Missing) -> PluginFinding {
        let place = format!("{}:{}", self.path.display(), missing.place.line);
        let name = &missing.name;
        let text = match missing.kind {
            // A setting declares it, in Kong too.
            MissingKind::Function if is_within(name, "ngx.shared") => {
                return PluginFinding::Warning(format!("{place}: {missing}"));
            }
            MissingKind::Function if !is_in_kong(name) => {
                return PluginFinding::Warning(format!("{place}: {name} does not exist, in Kong either"));
            }
            MissingKind::Module => format!("the module '{name}' {}", self.absence(name)),
            MissingKind::Function | MissingKind::Member | MissingKind::Variable(_) | MissingKind::Pattern(_) => {
                missing.to_string()
            }
        };
        let excuses = [
            (missing.is_optional, "the code can do without it"),
            (self.has_loaded && !missing.place.is_in_function, "the file loads without running this line"),
            (self.is_library && missing.place.is_conditional, "the library needs it only in some cases"),
        ];
        self.judged(format!("{place}: {text}"), excuses.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why))
    }

    /// Returns the rest of a sentence about a module that `require` does not find.
    fn absence(&self, module: &str) -> String {
        let in_plugin = module.strip_prefix("kong.plugins.").and_then(|rest| rest.split_once('.'));
        let path = in_plugin.map_or(module, |(_, part)| part).replace('.', "/");
        let is_it =
            |file: &&PathBuf| file.ends_with(format!("{path}.lua")) || file.ends_with(format!("{path}/init.lua"));
        match self.unlisted.iter().find(is_it) {
            Some(file) => {
                format!("would not be installed: the rockspec omits {}, add it to build.modules", file.display())
            }
            None if module == "kong.plugins.base_plugin" => {
                "was removed in Kong 3.0: make the handler a plain table".to_owned()
            }
            None if in_plugin.is_some() => "is neither a file of the repository nor built in".to_owned(),
            None if module == "ffi" || module.starts_with("kong.") => "does not exist in tidegate".to_owned(),
            None => "is not built in: if it is plain Lua, install it on lua_package_path".to_owned(),
        }
    }

    /// Returns an error, or a warning if there is a reason why the plugin works all the same.
    fn judged(&self, text: String, excuse: Option<&str>) -> PluginFinding {
        match excuse.or(self.dispensable.as_deref()) {
            Some(why) => PluginFinding::Warning(format!("{text}; {why}")),
            None => PluginFinding::Missing(text),
        }
    }
}
