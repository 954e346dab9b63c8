//! What Lua code uses that this node lacks, as far as its text shows.

pub(crate) mod kong_names;
mod nesting;
mod scan;
mod tokens;

use std::fmt;

use mlua::{Lua, Value};
use tidegate_core::listen::access_log::variable::DeclaredVariables;

use crate::engine::current::{Origin, Phase};
use crate::engine::library::Script;
use crate::engine::{modules, run};
use crate::node::LuaNode;
use crate::pdk::variables::check_write;
use crate::usage::kong_names::is_foreign_to_kong;
use crate::usage::nesting::Nesting;
use crate::usage::scan::{OF_MODULE, Use, uses};

/// The methods that the objects of the original libraries have and those of the built-in ones lack, by the beginning of
/// the modules' names.
const ABSENT_METHODS: [(&str, &str); 4] = [
    ("resty.http", "connect_proxy proxy_request proxy_response"),
    (
        "resty.openssl",
        "add_extension get_crl_url get_extension get_ocsp_url mod_exp pubkey_digest set_issuer_name \
         set_lifetime set_parameters set_pubkey set_serial_number set_subject_name sign_raw verify_raw verify_recover",
    ),
    ("resty.openssl.pkey", "derive"),
    ("socket", "accept getpeername getsockname listen receivefrom setsockname"),
];

/// Something that code uses and that this node lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    /// The line of its first use; whether any use is in a function, and whether all are conditional.
    pub(crate) place: Nesting,
    pub(crate) name: String,
    pub(crate) kind: MissingKind,
    /// Whether the code tests for it, defines it itself, or catches the error.
    pub(crate) is_optional: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MissingKind {
    /// A function, or an object such as a shared dict.
    Function,
    /// A function of a built-in module, or a method of an object that exists.
    Member,
    /// A member of `ngx.var`, with the reason why code cannot set it.
    Variable(String),
    Module,
    /// A regular expression of `ngx.re`, with the reason why it does not compile.
    Pattern(String),
}

/// Returns the modules that code loads by a literal name, each with whether it catches the error.
pub(crate) fn required(source: &str) -> Vec<(String, bool)> {
    let module = |(_, used)| match used {
        Use::Module { name, is_protected } => Some((name.to_owned(), is_protected)),
        _ => None,
    };
    uses(source).into_iter().filter_map(module).collect()
}

/// Whether code loads a module whose name it computes.
pub(crate) fn computes_modules(source: &str) -> bool {
    uses(source).iter().any(|(_, used)| *used == Use::ComputedModule)
}

/// Whether code calls a function that Kong lacks. Unlike `missing`, this needs no Lua state.
pub(crate) fn calls_foreign_function(source: &str) -> bool {
    uses(source).iter().any(|(_, used)| matches!(used, Use::Call(name) if is_foreign_to_kong(name)))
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
    let absent_method = |method: &str| {
        let (prefix, _) = ABSENT_METHODS.iter().find(|(_, absent)| absent.split(' ').any(|name| name == method))?;
        let is_used = |name: &str| name.starts_with(prefix) && modules::is_provided(lua, name);
        let is_required = uses.iter().any(|(_, used)| matches!(used, Use::Module { name, .. } if is_used(name)));
        (is_required && !is_mentioned(method)).then(|| format!("{method} of {prefix}"))
    };
    let mut found: Vec<Missing> = Vec::new();
    for (place, used) in &uses {
        let lacking = match used {
            Use::Call(name) | Use::Method(name) if name.starts_with(OF_MODULE) => {
                let (module, members) = name[OF_MODULE.len()..].split_once("'.").unwrap_or_default();
                let member = members.split('.').next().unwrap_or_default();
                let absent = modules::is_provided(lua, module).then(|| problem(("module", module, Some(member))));
                let is_optional = is_mentioned(&format!("{OF_MODULE}{module}'.{member}"));
                absent.flatten().map(|_| (format!("{member} of {module}"), MissingKind::Member, is_optional))
            }
            Use::Call(name) => problem(("member", name, None))
                .map(|absent| (name.clone(), MissingKind::Function, is_mentioned(&absent))),
            Use::Method(name) => problem(("member", name, None))
                .filter(|absent| absent == name)
                .map(|absent| (name.clone(), MissingKind::Member, is_mentioned(&absent))),
            Use::AnyMethod(method) => absent_method(method).map(|name| (name, MissingKind::Member, false)),
            Use::Assignment(name) => check_write(name)
                .filter(|_| !is_declared(name))
                .map(|reason| (format!("ngx.var.{name}"), MissingKind::Variable(reason), false)),
            Use::Module { name, is_protected } => {
                (!modules::exists(lua, name)).then(|| ((*name).to_owned(), MissingKind::Module, *is_protected))
            }
            Use::Pattern { literal, options } => problem(("pattern", literal, Some(options)))
                .map(|reason| ((*literal).to_owned(), MissingKind::Pattern(reason), false)),
            Use::Mention(_) | Use::ComputedModule => None,
        };
        let Some((name, kind, is_optional)) = lacking else { continue };
        match found.iter_mut().find(|known| known.name == name) {
            Some(known) => {
                known.place.is_in_function |= place.is_in_function;
                known.place.is_conditional &= place.is_conditional;
            }
            None => found.push(Missing { place: *place, name, kind, is_optional }),
        }
    }
    found
}

/// Whether the setting `nginx_proxy_set` declares a variable.
fn is_declared(variable: &str) -> bool {
    let node = LuaNode::current();
    let declared = node.options.configuration["nginx_proxy_set"].as_str().map(DeclaredVariables::parse);
    matches!(declared, Some(Ok(declared)) if declared.initial(variable).is_some())
}

impl Missing {
    /// Whether it is a function that Kong lacks too, so that the code does the same there.
    pub(crate) fn is_foreign_function(&self) -> bool {
        self.kind == MissingKind::Function && is_foreign_to_kong(&self.name)
    }
}

/// Says what is missing, without the line.
impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match (&self.kind, name.strip_prefix("ngx.shared.")) {
            (MissingKind::Function, Some(dict)) => {
                write!(f, "there is no shared dict '{dict}': declare it with the setting nginx_http_lua_shared_dict")
            }
            (MissingKind::Function | MissingKind::Member, None) | (MissingKind::Member, Some(_)) => {
                write!(f, "the function {name} is not supported by tidegate")
            }
            (MissingKind::Variable(reason), _) => f.write_str(reason),
            (MissingKind::Module, _) => {
                write!(f, "the module '{name}' is not supported by tidegate, and lua_package_path has no file for it")
            }
            (MissingKind::Pattern(reason), _) => write!(f, "the regular expression {name} cannot be used: {reason}"),
        }
    }
}
