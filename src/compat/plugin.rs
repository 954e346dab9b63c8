//! The plugin interface of `tidegate-core`. It and the bundled plugins also have the paths of earlier releases.

pub use tidegate_core::plugin::*;

#[doc(hidden)]
pub use tidegate_core::plugin::chain::scoped_instances;
#[doc(hidden)]
pub use tidegate_core::plugin::directory::{groups, sharded_map, tickets};
#[doc(hidden)]
pub use tidegate_core::plugin::exchange::{
    details as exchange_details, extensions, request_edits, summary as exchange_summary,
};
#[doc(hidden)]
pub use tidegate_core::plugin::tools::{exchange_metrics, lua_policy, queue_totals, response_cache};
#[doc(hidden)]
pub use tidegate_core::plugin::values::{header_lines, parameter, short_value, trace_ids, unique_numbers};
#[doc(hidden)]
pub use tidegate_plugins::ai::{
    ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy, ai_request_transformer,
    ai_response_transformer, llm,
};
#[doc(hidden)]
pub use tidegate_plugins::auth::{
    authentication, basic_auth, hmac_auth, jwt, key_auth, ldap_auth, login, oauth2, session,
};
#[doc(hidden)]
pub use tidegate_plugins::decode::{body, header_config, lenient_base64};
#[doc(hidden)]
pub use tidegate_plugins::delivery::{custom_fields, export_sink, log_plugin, queue};
#[doc(hidden)]
pub use tidegate_plugins::fields::{self, redis};
#[doc(hidden)]
pub use tidegate_plugins::logging::{file_log, http_log, loggly, severity, syslog, tcp_log, udp_log};
#[doc(hidden)]
pub use tidegate_plugins::monitoring::{datadog, opentelemetry, prometheus, stat_line, statsd, zipkin};
#[doc(hidden)]
pub use tidegate_plugins::security::{acl, acme, bot_detection, cors, ip_restriction, standard_webhooks};
#[doc(hidden)]
pub use tidegate_plugins::serverless::{aws_lambda, azure_functions, functions, post_function, pre_function};
#[doc(hidden)]
pub use tidegate_plugins::traffic::{
    proxy_cache, rate_limiting, redirect, request_size_limiting, request_termination, response_ratelimiting,
};
#[doc(hidden)]
pub use tidegate_plugins::transform::{
    correlation_id, grpc_gateway, grpc_web, request_transformer, response_transformer,
};
#[doc(hidden)]
pub use tidegate_plugins::{broken, bundled, lua};
