//! The option `custom_fields_by_lua` of the log plugins: Lua code that computes members of the log document.
//!
//! As in Kong, the members stay changed for the log plugins that run later. Departure from Kong: code that fails does
//! not end the phase `log`. The member is removed, because the purpose of the code may be to hide the original value.

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::log_throttled;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::{BuildContext, Exchange};
use tidegate_entity::declare::{Check, Field};
use tidegate_lua as lua;
use tidegate_lua::call::{LuaCall, LuaPhase};
use tidegate_lua::chunk::LuaChunk;
use tidegate_lua::context::LuaContext;
use tidegate_plugin_kit::fields::TEXT;
use uuid::Uuid;

/// Declares `custom_fields_by_lua` of the log plugins: a map from the name of a log field to the Lua code that computes
/// its value.
pub const CUSTOM_FIELDS_BY_LUA: Field = Field::map("custom_fields_by_lua", &TEXT, &LUA_CODE);
static LUA_CODE: Field = Field::string("").checks(&[Check::Custom(|code| {
    let code = code.as_str().unwrap_or_default();
    lua::check_syntax(code, code).map_err(|error| format!("Error parsing function: {error}"))?;
    lua::check_functions(code)
})]);

/// The members that one plugin instance computes.
pub struct CustomFields {
    fields: Box<[CustomField]>,
    node: Arc<NodeIdentity>,
    plugin: Uuid,
}

struct CustomField {
    /// The name of the member; dots separate nested members.
    name: Box<str>,
    /// `None`: the code cannot run, and the member is removed.
    code: Option<LuaChunk>,
}

impl CustomFields {
    /// Reads the fields from a validated plugin config. `label` identifies the plugin in log lines.
    pub fn new(build: &BuildContext<'_>, label: &str) -> Self {
        let fields = build.config.get("custom_fields_by_lua").and_then(Value::as_object).into_iter().flatten();
        let field = |(name, code): (&String, &Value)| CustomField {
            name: name.as_str().into(),
            code: lua::function_with(code.as_str().unwrap_or_default(), build.tools)
                .inspect_err(|reason| tracing::warn!(plugin = label, "the log field {name} is left out: {reason}"))
                .ok(),
        };
        Self { fields: fields.map(field).collect(), node: Arc::clone(&build.tools.node), plugin: build.id }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// Sets or removes the members of the log document.
    pub fn apply(&self, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        LuaContext::move_log_members(exchange.extensions, entry);
        for field in &self.fields {
            let value = field.code.as_ref().map_or(Value::Null, |code| {
                let mut call = LuaCall::new(exchange, LuaPhase::Log(entry), &self.node, self.plugin);
                lua::evaluate(code, &mut call).unwrap_or_else(|reason| {
                    log_throttled!(
                        warn, by: (self.plugin, &field.name, &reason), plugin = %self.plugin,
                        "the log field {} is left out: {reason}", field.name
                    );
                    Value::Null
                })
            });
            Arc::make_mut(entry).set_member(&field.name, value);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_core::plugin::Scope;
    use tidegate_core::plugin::tools::Tools;

    use super::*;
    use crate::testing::ExchangeFixture;
    use crate::testing::log::proxied_entry;

    /// Applies these fields.
    fn apply(fields: Value, entry: &mut Arc<LogEntry>) {
        let (config, tools) = (json!({"custom_fields_by_lua": fields}), Tools::none());
        let config = config.as_object().unwrap();
        let build =
            BuildContext { id: Uuid::nil(), config, scope: Scope::default(), tools: &tools, previous_state: None };
        CustomFields::new(&build, "test").apply(&mut ExchangeFixture::get("/a?b=1").exchange(), entry);
    }

    /// Returns the log document of an exchange after `custom_fields_by_lua` was applied.
    fn document(fields: Value) -> Value {
        let mut entry = Arc::new(proxied_entry());
        apply(fields, &mut entry);
        serde_json::from_str(&entry.to_json()).unwrap()
    }

    #[test]
    fn members_are_added_replaced_and_removed() {
        let document = document(json!({
            "who": "return 'me'", "client_ip": "return 'hidden'", "route": "return nil", "a.b": "return 1",
            "request.method": "return nil", "request.headers.x-a": "return 'new'",
        }));
        assert_eq!(document["who"], "me");
        assert_eq!(document["client_ip"], "hidden");
        assert_eq!(document.get("route"), None);
        assert_eq!(document["a"], json!({"b": 1}));
        assert_eq!(document["request"].get("method"), None);
        assert_eq!(document["request"]["headers"], json!({"x-a": "new"}));
        assert_eq!(document["request"]["size"], 220);
    }

    #[test]
    fn code_reads_the_request_the_response_and_the_document() {
        let document = document(json!({
            "query": "return kong.request.get_query_arg('b')",
            "status": "return kong.response.get_status()",
            "proxy": "local doc = kong.log.serialize() return doc.latencies.proxy",
            "tier": "if kong.response.get_status() < 300 then return {good = true} end return 'bad'",
        }));
        assert_eq!(document["query"], "1");
        assert_eq!(document["status"], 200);
        assert_eq!(document["proxy"], 20);
        assert_eq!(document["tier"], json!({"good": true}));
    }

    #[test]
    fn members_whose_code_fails_are_removed() {
        let document = document(json!({"client_ip": "return hash(x)", "source.deep": "return 1"}));
        assert_eq!(document.get("client_ip"), None);
        assert_eq!(document["source"], "upstream");
    }

    #[test]
    fn without_fields_the_entry_is_not_copied() {
        let entry = Arc::new(proxied_entry());
        let mut same = entry.clone();
        apply(json!({}), &mut same);
        assert!(Arc::ptr_eq(&entry, &same));
    }
}
