//! The plugins that are compiled into this program.

use crate::entity::kind::plugin_declaration::Plugins;
#[cfg(test)]
use crate::plugin::test_plugins;
use crate::plugin::tickets::TicketKind;
use crate::plugin::{
    PluginDefinition, acl, acme, ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy,
    ai_request_transformer, ai_response_transformer, aws_lambda, azure_functions, basic_auth, bot_detection,
    correlation_id, cors, datadog, file_log, grpc_gateway, grpc_web, hmac_auth, http_log, ip_restriction, jwt,
    key_auth, ldap_auth, loggly, oauth2, opentelemetry, post_function, pre_function, prometheus, proxy_cache,
    rate_limiting, redirect, request_size_limiting, request_termination, request_transformer, response_ratelimiting,
    response_transformer, session, standard_webhooks, statsd, syslog, tcp_log, udp_log, zipkin,
};

/// All plugins, in descending order of priority, then of name.
pub static PLUGINS: &[&PluginDefinition] = &[
    &pre_function::PLUGIN,
    &correlation_id::PLUGIN,
    &zipkin::PLUGIN,
    &bot_detection::PLUGIN,
    &cors::PLUGIN,
    &session::PLUGIN,
    &acme::PLUGIN,
    &jwt::PLUGIN,
    &oauth2::PLUGIN,
    &key_auth::PLUGIN,
    &ldap_auth::PLUGIN,
    &basic_auth::PLUGIN,
    &hmac_auth::PLUGIN,
    &grpc_gateway::PLUGIN,
    &ip_restriction::PLUGIN,
    &request_size_limiting::PLUGIN,
    &acl::PLUGIN,
    &rate_limiting::PLUGIN,
    &response_ratelimiting::PLUGIN,
    &request_transformer::PLUGIN,
    &response_transformer::PLUGIN,
    &redirect::PLUGIN,
    &ai_request_transformer::PLUGIN,
    &ai_prompt_template::PLUGIN,
    &ai_prompt_decorator::PLUGIN,
    &ai_prompt_guard::PLUGIN,
    &ai_proxy::PLUGIN,
    &ai_response_transformer::PLUGIN,
    &standard_webhooks::PLUGIN,
    &aws_lambda::PLUGIN,
    &azure_functions::PLUGIN,
    &proxy_cache::PLUGIN,
    &opentelemetry::PLUGIN,
    &prometheus::PLUGIN,
    &http_log::PLUGIN,
    &statsd::PLUGIN,
    &datadog::PLUGIN,
    &file_log::PLUGIN,
    &udp_log::PLUGIN,
    &tcp_log::PLUGIN,
    &loggly::PLUGIN,
    &syslog::PLUGIN,
    &grpc_web::PLUGIN,
    &request_termination::PLUGIN,
    &post_function::PLUGIN,
];

/// The kinds of tickets: entities that plugins create for their clients, such as OAuth 2 tokens and sessions.
pub static TICKETS: &[&TicketKind] = &[&oauth2::TOKENS, &oauth2::AUTHORIZATION_CODES, &session::SESSIONS];

/// Returns the plugin with this name, or `None` if this program does not have it.
pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    let plugins = PLUGINS.iter();
    #[cfg(test)]
    let plugins = plugins.chain(test_plugins::PLUGINS);
    plugins.copied().find(|definition| definition.declaration.name == name)
}

/// Returns the declarations of all plugins, for the validation of plugin entities. Plugins that this version cannot run
/// are marked as unsupported.
pub fn declarations() -> Plugins {
    let unsupported = PLUGINS.iter().filter(|definition| definition.build.is_none());
    Plugins::new(PLUGINS.iter().map(|definition| definition.declaration))
        .with_unsupported(unsupported.map(|definition| definition.declaration.name))
}
