//! The plugins that are compiled into this program.

use std::sync::Arc;

use tidegate_core::entity::declare::rules::value_at;
use tidegate_core::entity::kind::plugin_declaration::Plugins;
use tidegate_core::entity::kinds::plugin::PluginInstance;
use tidegate_core::entity::{Doc, Entity, Reference};
use tidegate_core::plugin::directory::tickets::TicketKind;
use tidegate_core::plugin::endpoint::PluginEndpoint;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, PluginDefinition, Scope};
use tidegate_limits::counter::strict::ConfiguredLimit;

use crate::ai::{
    ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy, ai_proxy_advanced, ai_rate_limiting_advanced,
    ai_request_transformer, ai_response_transformer,
};
use crate::auth::openid_connect::review::OpenidReview;
use crate::auth::{basic_auth, hmac_auth, jwt, key_auth, ldap_auth, mtls_auth, oauth2, openid_connect, session};
use crate::fields::inert;
use crate::logging::{file_log, http_log, loggly, syslog, tcp_log, udp_log};
use crate::monitoring::{datadog, opentelemetry, prometheus, statsd, zipkin};
use crate::security::issuance::config::AcmeReview;
use crate::security::{acl, acme, bot_detection, cors, ip_restriction, standard_webhooks};
use crate::serverless::{aws_lambda, azure_functions, post_function, pre_function};
#[cfg(any(test, feature = "testing"))]
use crate::test_plugins;
use crate::traffic::{
    concurrency_limiting, connection_limiting, metering, proxy_cache, quota, rate_limiting, rate_limiting_advanced,
    redirect, request_size_limiting, request_termination, response_ratelimiting,
};
use crate::transform::transcoding::proto_file::ProtoReview;
use crate::transform::{correlation_id, grpc_gateway, grpc_web, request_transformer, response_transformer};

/// All plugins, in descending order of priority, then of name.
pub static PLUGINS: &[&PluginDefinition] = &[
    &pre_function::PLUGIN,
    &correlation_id::PLUGIN,
    &zipkin::PLUGIN,
    &bot_detection::PLUGIN,
    &cors::PLUGIN,
    &session::PLUGIN,
    &acme::PLUGIN,
    &mtls_auth::PLUGIN,
    &jwt::PLUGIN,
    &oauth2::PLUGIN,
    &key_auth::PLUGIN,
    &ldap_auth::PLUGIN,
    &basic_auth::PLUGIN,
    &openid_connect::PLUGIN,
    &hmac_auth::PLUGIN,
    &openid_connect::community::PLUGIN,
    &grpc_gateway::PLUGIN,
    &ip_restriction::PLUGIN,
    &request_size_limiting::PLUGIN,
    &acl::PLUGIN,
    &rate_limiting_advanced::PLUGIN,
    &rate_limiting::PLUGIN,
    &quota::PLUGIN,
    &ai_rate_limiting_advanced::PLUGIN,
    &rate_limiting_advanced::SERVICE_PROTECTION,
    &response_ratelimiting::PLUGIN,
    &metering::PLUGIN,
    &concurrency_limiting::PLUGIN,
    &connection_limiting::PLUGIN,
    &request_transformer::ADVANCED,
    &request_transformer::PLUGIN,
    &response_transformer::ADVANCED,
    &response_transformer::PLUGIN,
    &redirect::PLUGIN,
    &ai_request_transformer::PLUGIN,
    &ai_prompt_template::PLUGIN,
    &ai_prompt_decorator::PLUGIN,
    &ai_prompt_guard::PLUGIN,
    &ai_proxy_advanced::PLUGIN,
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
pub static TICKETS: &[&TicketKind] =
    &[&oauth2::TOKENS, &oauth2::AUTHORIZATION_CODES, &session::SESSIONS, &acme::CHALLENGES];

/// The endpoints that plugins add to the Admin API.
pub static ENDPOINTS: &[&PluginEndpoint] =
    &[&proxy_cache::endpoints::ALL, &proxy_cache::endpoints::ENTRY, &proxy_cache::endpoints::ENTRY_OF_PLUGIN];

/// Returns what the instance of an entity declares about its limits, even if it is disabled. Builds the instance, so
/// callers ask only for entities whose config suggests limits.
pub fn declared_limits(entity: &Entity) -> DeclaredLimits {
    let declared = entity.read::<PluginInstance>().ok().and_then(|plugin| {
        let id = |reference: Option<Reference>| reference.map(|reference| reference.id);
        let scope = Scope { route: id(plugin.route), service: id(plugin.service), consumer: id(plugin.consumer) };
        let context =
            BuildContext { id: plugin.id, config: &plugin.config, scope, tools: &Tools::none(), previous_state: None };
        Some(definition(&plugin.name)?.build?(context).ok()?.limits())
    });
    declared.unwrap_or_default()
}

/// Returns the strict limits that a plugin entity configures, even if it is disabled.
pub fn strict_limits(entity: &Entity) -> Vec<ConfiguredLimit> {
    let may_be_strict = |doc: Doc| value_at(&doc, "config.guarantee") == "strict" || value_at(&doc, "name") == "quota";
    let is_strict = entity.contains("\"strict\"") && may_be_strict(entity.doc());
    let declared = is_strict.then(|| declared_limits(entity).strict).into_iter().flatten();
    let plugin = entity.id();
    declared
        .map(|(family, it)| ConfiguredLimit { plugin, family, period: it.period, limit: it.max_requests() })
        .collect()
}

/// Returns the plugin with this name, or `None` if this program does not have it.
pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    let plugins = PLUGINS.iter();
    #[cfg(any(test, feature = "testing"))]
    let plugins = plugins.chain(test_plugins::PLUGINS);
    plugins.copied().find(|definition| definition.declaration.name == name)
}

/// Returns the declarations of all plugins, for the validation of plugin entities. Plugins that this version cannot run
/// are marked as unsupported.
pub fn declarations() -> Plugins {
    let unsupported = PLUGINS.iter().filter(|definition| definition.build.is_none());
    Plugins::new(PLUGINS.iter().map(|definition| definition.declaration))
        .with_unsupported(unsupported.map(|definition| definition.declaration.name))
        .with_inert_fields(inert::FIELDS)
        .with_review(Arc::new(ProtoReview))
        .with_review(Arc::new(AcmeReview))
        .with_review(Arc::new(OpenidReview))
}
