//! Plugins for language models, and the code that they share.
//!
//! A request of a `client` is read into a `chat` and written for a `provider`, unless both have the same format. `model`
//! has what a config says about the provider, `model_rules` says what each model takes, `budget` reserves tokens, and
//! `call` runs these steps in order.

pub mod ai_prompt_decorator;
pub mod ai_prompt_guard;
pub mod ai_prompt_template;
pub mod ai_proxy;
pub mod ai_proxy_advanced;
pub mod ai_rate_limiting_advanced;
pub mod ai_request_transformer;
pub mod ai_response_transformer;
mod budget;
mod call;
mod chat;
mod client;
mod frames;
pub mod llm;
mod model;
mod model_rules;
mod provider;
mod reach;
pub mod review;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

/// The sentences about the plugins of this crate and their fields, for `Descriptions::parse`.
pub const DESCRIPTIONS: &str = include_str!("descriptions.txt");

/// The plugins that the fixtures of `testing` build by name.
#[cfg(test)]
static PLUGINS: &[&tidegate_core::plugin::PluginDefinition] = &[
    &ai_prompt_decorator::PLUGIN,
    &ai_prompt_guard::PLUGIN,
    &ai_prompt_template::PLUGIN,
    &ai_proxy::PLUGIN,
    &ai_proxy_advanced::PLUGIN,
    &ai_rate_limiting_advanced::PLUGIN,
    &ai_request_transformer::PLUGIN,
    &ai_response_transformer::PLUGIN,
];
