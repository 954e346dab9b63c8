//! Finds the parts of Lua code in plugin configs that this node will not run, so that a write can warn of them.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::plugin::tools::lua_policy::{LuaPolicy, UntrustedLua};

/// A call of `require` with a literal, in a line that is not a comment up to there.
static REQUIRE: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(?:--.*)|\brequire\s*\(?\s*["']([\w./-]+)["']"#).ok());

impl ConfigReview for LuaPolicy {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let code = lua_code(plugin, config);
        let mut warnings: Vec<String> = match self.access {
            UntrustedLua::Off if !code.is_empty() => {
                vec!["the Lua code does not run, because untrusted_lua is off".into()]
            }
            UntrustedLua::Sandbox => {
                let is_forbidden = |module: &&str| !self.requires.iter().any(|allowed| allowed == module);
                let warning = |module| {
                    format!("require '{module}' fails in the sandbox: add the module to untrusted_lua_sandbox_requires")
                };
                code.into_iter().flat_map(required_modules).filter(is_forbidden).map(warning).collect()
            }
            UntrustedLua::Off | UntrustedLua::On => Vec::new(),
        };
        if is_function(plugin) && config.get("certificate").and_then(|list| list.get(0)).is_some() {
            warnings.push("functions of the phase 'certificate' do not run".to_owned());
        }
        warnings.dedup();
        warnings
    }
}

fn is_function(plugin: &str) -> bool {
    matches!(plugin, "pre-function" | "post-function")
}

/// Returns the functions in the config of a plugin, and the code of the fields that it computes for logs.
fn lua_code<'a>(plugin: &str, config: &'a Doc) -> Vec<&'a str> {
    let functions = config.values().filter(|_| is_function(plugin)).filter_map(Value::as_array).flatten();
    let fields = config.get("custom_fields_by_lua").and_then(Value::as_object).into_iter().flat_map(Doc::values);
    functions.chain(fields).filter_map(Value::as_str).collect()
}

fn required_modules(code: &str) -> impl Iterator<Item = &str> {
    REQUIRE.iter().flat_map(|pattern| pattern.captures_iter(code)).filter_map(|call| Some(call.get(1)?.as_str()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(access: UntrustedLua, plugin: &str, config: Value, expected: &[&str]) {
        let policy = LuaPolicy { access, requires: vec!["bit".to_owned()], globals: Vec::new() };
        let warnings = policy.warnings(plugin, config.as_object().unwrap());
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        assert!(warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)), "{warnings:?}");
    }

    #[test]
    fn code_that_cannot_run_is_named() {
        let code = json!({"access": ["local j = require 'cjson' -- require 'a'\nlocal b = require(\"bit\")"]});
        check(UntrustedLua::Sandbox, "pre-function", code.clone(), &["require 'cjson' fails"]);
        check(UntrustedLua::On, "pre-function", code.clone(), &[]);
        check(UntrustedLua::Off, "post-function", code.clone(), &["untrusted_lua is off"]);
        check(UntrustedLua::Off, "cors", code, &[]);
        let field = json!({"custom_fields_by_lua": {"a": "return require('os')"}});
        check(UntrustedLua::Sandbox, "http-log", field, &["require 'os' fails"]);
        check(UntrustedLua::On, "pre-function", json!({"certificate": ["return"]}), &["'certificate' do not run"]);
    }
}
