//! The plugins that are compiled into this program.

use std::sync::Arc;

use serde_json::Value;
use tidegate_ai::review::ModelReview;
use tidegate_ai::{
    ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy, ai_proxy_advanced, ai_rate_limiting_advanced,
    ai_request_transformer, ai_response_transformer,
};
use tidegate_auth::jwt::review::JwtReview;
use tidegate_auth::openid_connect::review::OpenidReview;
use tidegate_auth::{
    acl, basic_auth, forward_auth, hmac_auth, jwt, key_auth, ldap_auth, mtls_auth, oauth2, openid_connect, session,
};
use tidegate_core::plugin::directory::tickets::TicketKind;
use tidegate_core::plugin::endpoint::PluginEndpoint;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, PluginDefinition, Scope};
use tidegate_counters::counter::strict::ConfiguredLimit;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_declaration::{EntityReview, PluginDeclaration, Plugins};
use tidegate_entity::kind::plugin_facts::PluginFacts;
use tidegate_entity::kinds::plugin::PluginInstance;
use tidegate_entity::kinds::streams::has_stream_protocol;
use tidegate_entity::{Doc, Entity, Kind, Reference};
use tidegate_lua::review::LuaCallReview;
use tidegate_lua::{post_function, pre_function};
use tidegate_openapi::plugins::{oas_validation, request_validator};

use crate::inert;
use crate::logging::{file_log, http_log, loggly, syslog, tcp_log, udp_log};
use crate::monitoring::{datadog, opentelemetry, prometheus, statsd, zipkin};
use crate::security::cors::review::CorsReview;
use crate::security::issuance::config::AcmeReview;
use crate::security::pattern_review::PatternReview;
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

/// Declares the plugins, so that none lacks its facts.
macro_rules! plugins {
    ($($definition:expr => $facts:expr,)*) => {
        /// All plugins, in descending order of priority, then of name.
        pub static PLUGINS: &[&PluginDefinition] = &[$(&$definition),*];

        static FACTS: &[(&PluginDefinition, &PluginFacts)] = &[$((&$definition, &$facts)),*];
    };
}

plugins! {
    pre_function::PLUGIN => pre_function::FACTS,
    correlation_id::PLUGIN => correlation_id::FACTS,
    zipkin::PLUGIN => zipkin::FACTS,
    bot_detection::PLUGIN => bot_detection::FACTS,
    cors::PLUGIN => cors::FACTS,
    session::PLUGIN => session::FACTS,
    acme::PLUGIN => acme::FACTS,
    mtls_auth::PLUGIN => mtls_auth::FACTS,
    jwt::PLUGIN => jwt::FACTS,
    oauth2::PLUGIN => oauth2::FACTS,
    key_auth::PLUGIN => key_auth::FACTS,
    ldap_auth::PLUGIN => ldap_auth::FACTS,
    basic_auth::PLUGIN => basic_auth::FACTS,
    openid_connect::PLUGIN => openid_connect::facts::FACTS,
    hmac_auth::PLUGIN => hmac_auth::FACTS,
    openid_connect::community::PLUGIN => openid_connect::community::facts::FACTS,
    forward_auth::PLUGIN => forward_auth::FACTS,
    grpc_gateway::PLUGIN => grpc_gateway::FACTS,
    ip_restriction::PLUGIN => ip_restriction::facts::FACTS,
    request_size_limiting::PLUGIN => request_size_limiting::FACTS,
    acl::PLUGIN => acl::facts::FACTS,
    rate_limiting_advanced::PLUGIN => rate_limiting_advanced::facts::FACTS,
    rate_limiting::PLUGIN => rate_limiting::facts::FACTS,
    quota::PLUGIN => quota::facts::FACTS,
    ai_rate_limiting_advanced::PLUGIN => ai_rate_limiting_advanced::facts::FACTS,
    rate_limiting_advanced::SERVICE_PROTECTION => rate_limiting_advanced::facts::SERVICE_PROTECTION,
    response_ratelimiting::PLUGIN => response_ratelimiting::facts::FACTS,
    metering::PLUGIN => metering::FACTS,
    concurrency_limiting::PLUGIN => concurrency_limiting::FACTS,
    connection_limiting::PLUGIN => connection_limiting::FACTS,
    request_validator::PLUGIN => request_validator::FACTS,
    oas_validation::PLUGIN => oas_validation::FACTS,
    request_transformer::ADVANCED => request_transformer::ADVANCED_FACTS,
    request_transformer::PLUGIN => request_transformer::FACTS,
    response_transformer::ADVANCED => response_transformer::ADVANCED_FACTS,
    response_transformer::PLUGIN => response_transformer::FACTS,
    redirect::PLUGIN => redirect::FACTS,
    ai_request_transformer::PLUGIN => ai_request_transformer::FACTS,
    ai_prompt_template::PLUGIN => ai_prompt_template::FACTS,
    ai_prompt_decorator::PLUGIN => ai_prompt_decorator::FACTS,
    ai_prompt_guard::PLUGIN => ai_prompt_guard::FACTS,
    ai_proxy_advanced::PLUGIN => ai_proxy_advanced::FACTS,
    ai_proxy::PLUGIN => ai_proxy::FACTS,
    ai_response_transformer::PLUGIN => ai_response_transformer::FACTS,
    standard_webhooks::PLUGIN => standard_webhooks::FACTS,
    aws_lambda::PLUGIN => aws_lambda::FACTS,
    azure_functions::PLUGIN => azure_functions::FACTS,
    proxy_cache::PLUGIN => proxy_cache::FACTS,
    opentelemetry::PLUGIN => opentelemetry::FACTS,
    prometheus::PLUGIN => prometheus::FACTS,
    http_log::PLUGIN => http_log::FACTS,
    statsd::PLUGIN => statsd::FACTS,
    datadog::PLUGIN => datadog::FACTS,
    file_log::PLUGIN => file_log::FACTS,
    udp_log::PLUGIN => udp_log::FACTS,
    tcp_log::PLUGIN => tcp_log::FACTS,
    loggly::PLUGIN => loggly::FACTS,
    syslog::PLUGIN => syslog::FACTS,
    grpc_web::PLUGIN => grpc_web::FACTS,
    request_termination::PLUGIN => request_termination::FACTS,
    post_function::PLUGIN => post_function::FACTS,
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
    facts(name).reach.of(config)
}

/// Returns the facts about the bundled plugin with this name, or else `PluginFacts::UNKNOWN`. `installed::facts` also
/// considers a custom plugin that replaces the bundled one.
pub fn facts(name: &str) -> &'static PluginFacts {
    let found = FACTS.iter().find(|(definition, _)| definition.declaration.name == name);
    found.map_or(&PluginFacts::UNKNOWN, |(_, facts)| *facts)
}

/// Whether a plugin entity runs for streams. As in Kong, one protocol of streams selects all of them.
pub fn runs_for_streams(plugin: &Doc) -> bool {
    has_stream_protocol(plugin) && !facts(value_at(plugin, "name").as_str().unwrap_or_default()).skips_streams
}

/// Returns the warning about a plugin entity that has a protocol of streams, but does not run for them.
pub fn stream_notice(kind: Kind, doc: &Doc) -> Option<&'static str> {
    let is_skipped = kind == Kind::PLUGINS && has_stream_protocol(doc) && !runs_for_streams(doc);
    is_skipped.then_some("this plugin has no effect on tcp, tls and udp streams")
}

/// Returns the declarations of all plugins, for the validation of plugin entities. Plugins that this version cannot run
/// are marked as unsupported.
pub fn declarations() -> Plugins {
    let unsupported = PLUGINS.iter().filter(|definition| definition.build.is_none());
    Plugins::new(PLUGINS.iter().map(|definition| definition.declaration))
        .with_unsupported(unsupported.map(|definition| definition.declaration.name))
        .with_facts(facts)
        .with_identification(tidegate_auth::identification::of_plugin)
        .with_inert_fields(inert::FIELDS)
        .with_review(Arc::new(ProtoReview))
        .with_review(Arc::new(AcmeReview))
        .with_review(Arc::new(CorsReview))
        .with_review(Arc::new(PatternReview { plugin: "bot-detection", fields: &["allow", "deny"] }))
        .with_review(Arc::new(PatternReview {
            plugin: "ai-prompt-guard",
            fields: &["allow_patterns", "deny_patterns"],
        }))
        .with_review(Arc::new(JwtReview))
        .with_review(Arc::new(LuaCallReview))
        .with_review(Arc::new(ModelReview))
        .with_review(Arc::new(OpenidReview))
        .with_review(Arc::new(session::secret::SessionReview))
        .with_review(Arc::new(rate_limiting_advanced::small_limits::SmallLimitReview))
        .with_entity_review(Arc::new(StreamReview))
        .with_entity_review(Arc::new(rate_limiting_advanced::tiers::TierReview))
}

/// Returns the config with which a plugin runs although its references have no valid values, for this `reason`. `None`
/// if its requests need them.
pub fn config_without_secrets(declaration: &PluginDeclaration, config: &Doc, reason: &str) -> Option<Doc> {
    let is_quota = std::ptr::eq(declaration, quota::PLUGIN.declaration);
    is_quota.then(|| quota::webhook::with_unusable_receiver(config, reason))?
}

/// Adds `stream_notice` to the warnings about a write.
#[derive(Debug)]
struct StreamReview;

impl EntityReview for StreamReview {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str> {
        stream_notice(kind, doc)
    }
}
