//! What a plugin may have done to a request before a later condition reads it. An explanation runs no plugin, so such a
//! field is unknown.

use serde_json::Value;
use tidegate_core::http1::header_name::is_alias;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts};
use tidegate_entity::syntax::condition::field::ConditionField::{self, Header, HeaderList, Query, QueryList};

pub(super) struct EarlierPlugin<'a> {
    /// What the caller may call the plugin.
    pub name: &'a str,
    pub facts: &'static PluginFacts,
    pub config: Value,
    pub is_skipped: bool,
}

impl EarlierPlugin<'_> {
    pub(super) fn is_code(&self) -> bool {
        self.facts.protection_kind() == Some(ProtectionKind::Code)
    }

    pub(super) fn is_login(&self) -> bool {
        self.facts.protection_kind() == Some(ProtectionKind::Authentication)
    }

    /// Whether the plugin identifies a client without demanding a login.
    pub(super) fn resumes_sessions(&self) -> bool {
        self.facts.protection.is_none()
            && !(self.forwarding().identity_headers)(ConfigView::from(&self.config)).is_empty()
    }

    pub(super) fn may_change(&self, field: &ConditionField) -> bool {
        let rewrites_target = || (self.forwarding().path)(ConfigView::from(&self.config)) == ForwardedPath::Unknown;
        match field {
            // A skipped login removes these headers too.
            Header(name) | HeaderList(name) if self.controls_header(name) => true,
            _ if self.is_skipped && !self.hides_credentials() => false,
            Header(name) | HeaderList(name) => self.may_edit(name),
            Query(name) | QueryList(name) => self.may_edit(name) || rewrites_target(),
            ConditionField::Method => self.is_code() || rewrites_target(),
            ConditionField::Shared(_) => self.is_code(),
            ConditionField::GroupNames | ConditionField::GroupIds => {
                self.config["consumer_groups_claim"].get(0).is_some()
            }
            _ => false,
        }
    }

    /// Whether the plugin is a login that removes its credentials, which it does even if it is skipped.
    fn hides_credentials(&self) -> bool {
        self.config["hide_credentials"] == true
    }

    fn controls_header(&self, name: &str) -> bool {
        let Forwarding { identity_headers, removed_headers, .. } = self.forwarding();
        let config = ConfigView::from(&self.config);
        [identity_headers(config), removed_headers(config)].concat().iter().any(|entry| is_named_in(entry, name))
    }

    /// Whether the plugin may edit a header or an argument: one that its config names, or that plugins of its kind use.
    fn may_edit(&self, name: &str) -> bool {
        let usual_parts: &[&str] = match self.facts.category {
            PluginCategory::Custom | PluginCategory::Functions | PluginCategory::Ai => return true,
            PluginCategory::Security | PluginCategory::Logs => return false,
            PluginCategory::Limits => return name.starts_with("x_ratelimit_"),
            PluginCategory::Authentication if self.config["hide_credentials"] == false => return false,
            PluginCategory::Authentication => &["authorization", "cookie", "access_token"],
            PluginCategory::Messages => &["content_", "accept_encoding"],
            PluginCategory::Monitoring => &["trace", "b3", "baggage", "datadog", "instana"],
        };
        usual_parts.iter().any(|part| name.contains(part)) || mentions(&self.config, name)
    }

    fn forwarding(&self) -> Forwarding {
        self.facts.forwarding.unwrap_or(Forwarding::UNCHANGED)
    }
}

fn mentions(config: &Value, name: &str) -> bool {
    match config {
        Value::String(entry) => is_named_in(entry, name),
        Value::Array(elements) => elements.iter().any(|element| mentions(element, name)),
        Value::Object(members) => members.values().any(|member| mentions(member, name)),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// An entry is `NAME`, `NAME:VALUE` or `OLD:NEW`.
fn is_named_in(entry: &str, name: &str) -> bool {
    entry.split(':').any(|part| part == name || is_alias(part.trim(), name))
}
