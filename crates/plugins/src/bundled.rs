//! The plugins that are compiled into this program.

use std::sync::Arc;

use serde_json::Value;
use tidegate_ai::{
    ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy, ai_proxy_advanced, ai_rate_limiting_advanced,
    ai_request_transformer, ai_response_transformer,
};
use tidegate_auth::openid_connect::review::OpenidReview;
use tidegate_auth::{acl, basic_auth, hmac_auth, jwt, key_auth, ldap_auth, mtls_auth, oauth2, openid_connect, session};
use tidegate_core::plugin::directory::tickets::TicketKind;
use tidegate_core::plugin::endpoint::PluginEndpoint;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, PluginDefinition, Scope};
use tidegate_counters::counter::strict::ConfiguredLimit;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
use tidegate_entity::kinds::plugin::PluginInstance;
use tidegate_entity::{Doc, Entity, Reference};
use tidegate_lua::{post_function, pre_function};

use crate::inert;
use crate::logging::{file_log, http_log, loggly, syslog, tcp_log, udp_log};
use crate::monitoring::{datadog, opentelemetry, prometheus, statsd, zipkin};
use crate::reach::Reach::{self, Always, ByConfig, ByFields, OwnRequests};
use crate::reach::{CERTIFICATES, CODE, ERROR_LOG, FILES, LUA_FIELDS, PROTO_FILE, of_lambda, of_models, of_templates};
use crate::security::issuance::config::AcmeReview;
use crate::security::{acme, bot_detection, cors, ip_restriction, standard_webhooks};
use crate::serverless::{aws_lambda, azure_functions};
#[cfg(any(test, feature = "testing"))]
use crate::test_plugins;
use crate::traffic::{
    concurrency_limiting, connection_limiting, metering, proxy_cache, quota, rate_limiting, rate_limiting_advanced,
    redirect, request_size_limiting, request_termination, response_ratelimiting,
};
use crate::transform::transcoding::proto_file::ProtoReview;
use crate::transform::{correlation_id, grpc_gateway, grpc_web, request_transformer, response_transformer};

/// Declares the plugins, so that none lacks its `Reach`. That is no field of `PluginDefinition`, because other programs
/// construct definitions.
macro_rules! plugins {
    ($($definition:expr => $reach:expr,)*) => {
        /// All plugins, in descending order of priority, then of name.
        pub static PLUGINS: &[&PluginDefinition] = &[$(&$definition),*];

        static REACHES: &[(&PluginDefinition, Reach)] = &[$((&$definition, $reach)),*];
    };
}

plugins! {
    pre_function::PLUGIN => Always(CODE),
    correlation_id::PLUGIN => OwnRequests,
    zipkin::PLUGIN => OwnRequests,
    bot_detection::PLUGIN => OwnRequests,
    cors::PLUGIN => OwnRequests,
    session::PLUGIN => OwnRequests,
    acme::PLUGIN => Always(CERTIFICATES),
    mtls_auth::PLUGIN => OwnRequests,
    jwt::PLUGIN => OwnRequests,
    oauth2::PLUGIN => OwnRequests,
    key_auth::PLUGIN => OwnRequests,
    ldap_auth::PLUGIN => OwnRequests,
    basic_auth::PLUGIN => OwnRequests,
    openid_connect::PLUGIN => OwnRequests,
    hmac_auth::PLUGIN => OwnRequests,
    openid_connect::community::PLUGIN => OwnRequests,
    grpc_gateway::PLUGIN => PROTO_FILE,
    ip_restriction::PLUGIN => OwnRequests,
    request_size_limiting::PLUGIN => OwnRequests,
    acl::PLUGIN => OwnRequests,
    rate_limiting_advanced::PLUGIN => OwnRequests,
    rate_limiting::PLUGIN => OwnRequests,
    quota::PLUGIN => OwnRequests,
    ai_rate_limiting_advanced::PLUGIN =>
        ByFields(CODE, &["custom_cost_count_function", "request_prompt_count_function"]),
    rate_limiting_advanced::SERVICE_PROTECTION => OwnRequests,
    response_ratelimiting::PLUGIN => OwnRequests,
    metering::PLUGIN => OwnRequests,
    concurrency_limiting::PLUGIN => OwnRequests,
    connection_limiting::PLUGIN => OwnRequests,
    request_transformer::ADVANCED => ByConfig(of_templates),
    request_transformer::PLUGIN => ByConfig(of_templates),
    response_transformer::ADVANCED => ByFields(CODE, &["functions"]),
    response_transformer::PLUGIN => OwnRequests,
    redirect::PLUGIN => OwnRequests,
    ai_request_transformer::PLUGIN => ByConfig(of_models),
    ai_prompt_template::PLUGIN => OwnRequests,
    ai_prompt_decorator::PLUGIN => OwnRequests,
    ai_prompt_guard::PLUGIN => OwnRequests,
    ai_proxy_advanced::PLUGIN => ByConfig(of_models),
    ai_proxy::PLUGIN => ByConfig(of_models),
    ai_response_transformer::PLUGIN => ByConfig(of_models),
    standard_webhooks::PLUGIN => OwnRequests,
    aws_lambda::PLUGIN => ByConfig(of_lambda),
    azure_functions::PLUGIN => OwnRequests,
    proxy_cache::PLUGIN => OwnRequests,
    opentelemetry::PLUGIN => ByFields(ERROR_LOG, &["logs_endpoint"]),
    prometheus::PLUGIN => OwnRequests,
    http_log::PLUGIN => LUA_FIELDS,
    statsd::PLUGIN => OwnRequests,
    datadog::PLUGIN => OwnRequests,
    file_log::PLUGIN => Always(FILES),
    udp_log::PLUGIN => LUA_FIELDS,
    tcp_log::PLUGIN => LUA_FIELDS,
    loggly::PLUGIN => LUA_FIELDS,
    syslog::PLUGIN => Always(FILES),
    grpc_web::PLUGIN => PROTO_FILE,
    request_termination::PLUGIN => OwnRequests,
    post_function::PLUGIN => Always(CODE),
}

/// The kinds of tickets: entities that plugins create for their clients, such as OAuth 2 tokens and sessions.
pub static TICKETS: &[&TicketKind] =
    &[&oauth2::TOKENS, &oauth2::AUTHORIZATION_CODES, &session::SESSIONS, &acme::CHALLENGES];

/// The endpoints that plugins add to the Admin API.
pub static ENDPOINTS: &[&PluginEndpoint] = &[&proxy_cache::endpoints::ENTRY, &proxy_cache::endpoints::ENTRY_OF_PLUGIN];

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

/// Returns what an instance of a plugin can use beyond its own requests, as the rest of a sentence about it. An unknown
/// plugin may use anything.
pub fn reach(name: &str, config: &Value) -> Option<String> {
    match REACHES.iter().find(|(definition, _)| definition.declaration.name == name) {
        Some((_, reach)) => reach.of(config),
        None => Some("is not one of the bundled plugins".to_owned()),
    }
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
        .with_review(Arc::new(session::secret::SessionReview))
        .with_entity_review(Arc::new(rate_limiting_advanced::tiers::TierReview))
}

/// Returns the config with which a plugin runs although its references have no valid values, for this `reason`. `None`
/// if its requests need them.
pub fn config_without_secrets(declaration: &PluginDeclaration, config: &Doc, reason: &str) -> Option<Doc> {
    let is_quota = std::ptr::eq(declaration, quota::PLUGIN.declaration);
    is_quota.then(|| quota::webhook::with_unusable_receiver(config, reason))?
}
