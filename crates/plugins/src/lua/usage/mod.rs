//! What Lua code uses that this node lacks, as far as its text shows.

mod scan;
mod tokens;

use std::fmt;

use mlua::{Lua, Value};

use crate::lua::engine::current::{Origin, Phase};
use crate::lua::engine::library::Script;
use crate::lua::engine::{modules, run};
use crate::lua::usage::scan::{Use, uses};

/// Something that code uses and that this node lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    /// The line of its first use.
    pub(crate) line: usize,
    pub(crate) name: String,
    pub(crate) kind: MissingKind,
    /// Whether the code tests for it, defines it itself, or catches the error.
    pub(crate) is_optional: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MissingKind {
    /// A function, or an object such as a shared dict.
    Function,
    Module,
    /// A regular expression of `ngx.re`, with the reason why it does not compile.
    Pattern(String),
}

/// Returns the modules that code loads by a literal name.
pub(crate) fn required(source: &str) -> Vec<String> {
    let name = |(_, used)| if let Use::Module { name, .. } = used { Some(name.to_owned()) } else { None };
    uses(source).into_iter().filter_map(name).collect()
}

/// Returns what code uses and the state lacks, each once.
pub(crate) fn missing(lua: &Lua, source: &str) -> Vec<Missing> {
    let uses = uses(source);
    let probe = Script::new("usage", include_str!("probe.lua")).compile(lua);
    // Returns the reason why something cannot be used.
    let problem = |arguments: (&str, &str, Option<&str>)| {
        let results = run::call(lua, Phase::Init, Origin::default(), probe.as_ref().ok()?, arguments).ok()?;
        results.front().and_then(Value::as_string).map(mlua::LuaString::to_string_lossy)
    };
    let is_mentioned = |absent: &str| {
        let is_within =
            |name: &str| name.strip_prefix(absent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        uses.iter().any(|(_, used)| matches!(used, Use::Mention(name) if is_within(name)))
    };
    let mut found: Vec<Missing> = Vec::new();
    for (line, used) in &uses {
        let lacking = match used {
            Use::Call(name) => {
                problem(("member", name, None)).map(|absent| (&**name, MissingKind::Function, is_mentioned(&absent)))
            }
            Use::Module { name, is_protected } => {
                (!modules::exists(lua, name)).then_some((*name, MissingKind::Module, *is_protected))
            }
            Use::Pattern { literal, options } => problem(("pattern", literal, Some(options)))
                .map(|reason| (*literal, MissingKind::Pattern(reason), false)),
            Use::Mention(_) => None,
        };
        if let Some((name, kind, is_optional)) = lacking.filter(|(name, ..)| found.iter().all(|it| it.name != *name)) {
            found.push(Missing { line: *line, name: name.to_owned(), kind, is_optional });
        }
    }
    found
}

/// Says what is missing, without the line.
impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match (&self.kind, name.strip_prefix("ngx.shared.")) {
            (MissingKind::Function, Some(dict)) => {
                write!(f, "there is no shared dict '{dict}': declare it with the setting nginx_http_lua_shared_dict")
            }
            (MissingKind::Function, None) => write!(f, "the function {name} is not supported by tidegate"),
            (MissingKind::Module, _) => {
                write!(f, "the module '{name}' is not supported by tidegate, and lua_package_path has no file for it")
            }
            (MissingKind::Pattern(reason), _) => write!(f, "the regular expression {name} cannot be used: {reason}"),
        }
    }
}
