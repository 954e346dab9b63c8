//! Fixtures that build the plugins of this crate.

use tidegate_core::plugin::PluginDefinition;
use tidegate_entity::kind::plugin_declaration::Plugins;

static PLUGINS: &[&PluginDefinition] = &[
    &crate::ai_prompt_decorator::PLUGIN,
    &crate::ai_prompt_guard::PLUGIN,
    &crate::ai_prompt_template::PLUGIN,
    &crate::ai_proxy::PLUGIN,
    &crate::ai_proxy_advanced::PLUGIN,
    &crate::ai_rate_limiting_advanced::PLUGIN,
    &crate::ai_request_transformer::PLUGIN,
    &crate::ai_response_transformer::PLUGIN,
];

tidegate_plugin_kit::fixtures!(PLUGINS, definition, declarations());

pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    PLUGINS.iter().copied().find(|plugin| plugin.declaration.name == name)
}

pub fn declarations() -> Plugins {
    Plugins::new(PLUGINS.iter().map(|plugin| plugin.declaration))
}
