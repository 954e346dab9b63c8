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
use tidegate_entity::kind::plugin_facts::labels::Labels::{self, Allowed, Refused};
use tidegate_entity::kinds::plugin::PluginInstance;
use tidegate_entity::kinds::plugin::name::PluginName;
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

/// Declares the plugins, so that each states its facts and whether it can have labels.
macro_rules! plugins {
    ($($definition:expr => $facts:expr, $labels:expr;)*) => {
        /// All plugins, in descending order of priority, then of name.
        pub static PLUGINS: &[&PluginDefinition] = &[$(&$definition),*];

        static FACTS: &[(&PluginDefinition, &PluginFacts, Labels)] = &[$((&$definition, &$facts, $labels)),*];
    };
}

plugins! {
    pre_function::PLUGIN => pre_function::FACTS, Allowed;
    correlation_id::PLUGIN => correlation_id::FACTS, Refused("a request has one id");
    zipkin::PLUGIN => zipkin::FACTS, Labels::TRACER;
    bot_detection::PLUGIN => bot_detection::FACTS, Allowed;
    cors::PLUGIN => cors::FACTS, Refused("a response has one CORS policy");
    session::PLUGIN => session::FACTS, Labels::LOGIN;
    acme::PLUGIN => acme::FACTS, Refused("one instance orders all certificates");
    mtls_auth::PLUGIN => mtls_auth::FACTS, Labels::LOGIN;
    jwt::PLUGIN => jwt::FACTS, Labels::LOGIN;
    oauth2::PLUGIN => oauth2::FACTS, Labels::LOGIN;
    key_auth::PLUGIN => key_auth::FACTS, Labels::LOGIN;
    ldap_auth::PLUGIN => ldap_auth::FACTS, Labels::LOGIN;
    basic_auth::PLUGIN => basic_auth::FACTS, Labels::LOGIN;
    openid_connect::PLUGIN => openid_connect::facts::FACTS, Labels::LOGIN;
    hmac_auth::PLUGIN => hmac_auth::FACTS, Labels::LOGIN;
    openid_connect::community::PLUGIN => openid_connect::community::facts::FACTS, Labels::LOGIN;
    forward_auth::PLUGIN => forward_auth::FACTS, Labels::LOGIN;
    grpc_gateway::PLUGIN => grpc_gateway::FACTS, Labels::TRANSLATOR;
    ip_restriction::PLUGIN => ip_restriction::facts::FACTS, Allowed;
    request_size_limiting::PLUGIN => request_size_limiting::FACTS, Allowed;
    acl::PLUGIN => acl::facts::FACTS, Allowed;
    rate_limiting_advanced::PLUGIN => rate_limiting_advanced::facts::FACTS, Allowed;
    rate_limiting::PLUGIN => rate_limiting::facts::FACTS, Allowed;
    quota::PLUGIN => quota::facts::FACTS, Allowed;
    ai_rate_limiting_advanced::PLUGIN => ai_rate_limiting_advanced::facts::FACTS, Allowed;
    rate_limiting_advanced::SERVICE_PROTECTION => rate_limiting_advanced::facts::SERVICE_PROTECTION, Allowed;
    response_ratelimiting::PLUGIN => response_ratelimiting::facts::FACTS, Allowed;
    metering::PLUGIN => metering::FACTS, Refused("a request is recorded once");
    concurrency_limiting::PLUGIN => concurrency_limiting::FACTS, Allowed;
    connection_limiting::PLUGIN => connection_limiting::FACTS, Allowed;
    request_validator::PLUGIN => request_validator::FACTS, Allowed;
    oas_validation::PLUGIN => oas_validation::FACTS, Allowed;
    request_transformer::ADVANCED => request_transformer::ADVANCED_FACTS, Allowed;
    request_transformer::PLUGIN => request_transformer::FACTS, Allowed;
    response_transformer::ADVANCED => response_transformer::ADVANCED_FACTS, Allowed;
    response_transformer::PLUGIN => response_transformer::FACTS, Allowed;
    redirect::PLUGIN => redirect::FACTS, Allowed;
    ai_request_transformer::PLUGIN => ai_request_transformer::FACTS, Allowed;
    ai_prompt_template::PLUGIN => ai_prompt_template::FACTS, Labels::TRANSLATOR;
    ai_prompt_decorator::PLUGIN => ai_prompt_decorator::FACTS, Allowed;
    ai_prompt_guard::PLUGIN => ai_prompt_guard::FACTS, Allowed;
    ai_proxy_advanced::PLUGIN => ai_proxy_advanced::FACTS, Labels::DESTINATION;
    ai_proxy::PLUGIN => ai_proxy::FACTS, Labels::DESTINATION;
    ai_response_transformer::PLUGIN => ai_response_transformer::FACTS, Refused("it replaces the whole response");
    standard_webhooks::PLUGIN => standard_webhooks::FACTS, Allowed;
    aws_lambda::PLUGIN => aws_lambda::FACTS, Labels::DESTINATION;
    azure_functions::PLUGIN => azure_functions::FACTS, Labels::DESTINATION;
    proxy_cache::PLUGIN => proxy_cache::FACTS, Refused("a response is stored once");
    opentelemetry::PLUGIN => opentelemetry::FACTS, Labels::TRACER;
    prometheus::PLUGIN => prometheus::FACTS, Refused("a node has one set of metrics");
    http_log::PLUGIN => http_log::FACTS, Allowed;
    statsd::PLUGIN => statsd::FACTS, Allowed;
    datadog::PLUGIN => datadog::FACTS, Allowed;
    file_log::PLUGIN => file_log::FACTS, Allowed;
    udp_log::PLUGIN => udp_log::FACTS, Allowed;
    tcp_log::PLUGIN => tcp_log::FACTS, Allowed;
    loggly::PLUGIN => loggly::FACTS, Allowed;
    syslog::PLUGIN => syslog::FACTS, Allowed;
    grpc_web::PLUGIN => grpc_web::FACTS, Labels::TRANSLATOR;
    request_termination::PLUGIN => request_termination::FACTS, Allowed;
    post_function::PLUGIN => post_function::FACTS, Allowed;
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
        let mut instance = definition(&plugin.name)?.build?(context).ok()?;
        if let Some(label) = PluginName::split(&plugin.name).label {
            instance.set_label(label);
        }
        Some(instance.limits())
    });
    declared.unwrap_or_default()
}

/// Returns the strict limits that a plugin entity configures, even if it is disabled.
pub fn strict_limits(entity: &Entity) -> Vec<ConfiguredLimit> {
    let is_quota = || entity.text_member("name").is_some_and(|it| without_label(&it) == quota::PLUGIN.declaration.name);
    let is_strict =
        entity.contains("\"strict\"") && (is_quota() || value_at(&entity.doc(), "config.guarantee") == "strict");
    let declared = is_strict.then(|| declared_limits(entity).strict).into_iter().flatten();
    let plugin = entity.id();
    declared
        .map(|(family, it)| ConfiguredLimit { plugin, family, period: it.period, limit: it.max_requests() })
        .collect()
}

/// Returns the plugin that runs under a name, which may have a label; `None` if this program does not have it.
pub fn definition(name: &str) -> Option<&'static PluginDefinition> {
    let name = without_label(name);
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
    let name = without_label(name);
    let found = FACTS.iter().find(|(definition, ..)| definition.declaration.name == name);
    found.map_or(&PluginFacts::UNKNOWN, |(_, facts, _)| *facts)
}

/// Returns whether the bundled plugin with exactly this name can have labels.
fn labels(plugin: &str) -> Labels {
    let found = FACTS.iter().find(|(definition, ..)| definition.declaration.name == plugin);
    found.map_or(Labels::CUSTOM, |(.., labels)| *labels)
}

/// Returns the name of a bundled plugin without its label. Any other name stays whole.
pub fn without_label(name: &str) -> &str {
    PluginName::labelled_plugin(name).filter(|plugin| labels(plugin) == Allowed).unwrap_or(name)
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
        .with_labels(labels)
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
