//! Fixtures that build the plugins of this crate.

use std::sync::Arc;

use tidegate_core::plugin::PluginDefinition;
use tidegate_entity::kind::plugin_declaration::Plugins;

use crate::openid_connect::review::OpenidReview;

static PLUGINS: &[&PluginDefinition] = &[
    &crate::acl::PLUGIN,
    &crate::basic_auth::PLUGIN,
    &crate::hmac_auth::PLUGIN,
    &crate::jwt::PLUGIN,
    &crate::key_auth::PLUGIN,
    &crate::ldap_auth::PLUGIN,
    &crate::mtls_auth::PLUGIN,
    &crate::oauth2::PLUGIN,
    &crate::openid_connect::PLUGIN,
    &crate::openid_connect::community::PLUGIN,
    &crate::session::PLUGIN,
];

tidegate_plugin_kit::fixtures!(PLUGINS, definition, declarations());

pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    PLUGINS.iter().copied().find(|plugin| plugin.declaration.name == name)
}

pub fn declarations() -> Plugins {
    Plugins::new(PLUGINS.iter().map(|plugin| plugin.declaration)).with_review(Arc::new(OpenidReview))
}
