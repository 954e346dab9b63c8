//! Warns of Lua code in plugin configs that calls a function which neither this node nor Kong has.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::sandbox;

/// Kong loads such code, and the call fails there as it does here. So the config is valid.
#[derive(Debug)]
pub struct LuaCallReview;

impl ConfigReview for LuaCallReview {
    /// Reviews the code of the fields that a plugin computes for logs.
    fn warnings(&self, _: &str, config: &Doc) -> Vec<String> {
        let fields = config.get("custom_fields_by_lua").and_then(Value::as_object);
        code_warnings(fields.into_iter().flat_map(Doc::values))
    }

    fn function_warnings(&self, config: &Doc) -> Vec<String> {
        code_warnings(config.values().filter_map(Value::as_array).flatten())
    }
}

fn code_warnings<'c>(code: impl Iterator<Item = &'c Value>) -> Vec<String> {
    let mut names: Vec<String> = code.filter_map(Value::as_str).flat_map(sandbox::foreign_functions).collect();
    names.sort_unstable();
    names.dedup();
    let warning = |name| format!("the function {name} does not exist, in Kong either, so each call of it fails");
    names.iter().map(warning).collect()
}
