use released::ai::ai_prompt_decorator::{self as _, PLUGIN as _};
use released::ai::ai_prompt_guard::{self as _, PLUGIN as _};
use released::ai::ai_prompt_template::{self as _, PLUGIN as _};
use released::ai::ai_proxy::{self as _, PLUGIN as _};
use released::ai::ai_request_transformer::{self as _, PLUGIN as _};
use released::ai::ai_response_transformer::{self as _, PLUGIN as _};
use released::ai::llm::{
    self as _, AUTH as _, LLM_FORMAT as _, LOGGING as _, MAX_REQUEST_BODY_SIZE as _, MODEL as _, RECORD as _,
    ROUTE_TYPE as _, RULES as _, TRANSFORMER_RULES as _,
};
use released::ai::{self as _};
use released::auth::authentication::{
    self as _, AUTHORIZATION_HEADERS as _, challenge as _, continue_as_anonymous as _, json_response as _, run as _,
    set_consumer as _, set_identity as _, unauthorized as _,
};
use released::auth::basic_auth::{self as _, PLUGIN as _};
use released::auth::hmac_auth::{self as _, PLUGIN as _};
use released::auth::jwt::{self as _, PLUGIN as _};
use released::auth::key_auth::{self as _, PLUGIN as _};
use released::auth::ldap_auth::{self as _, PLUGIN as _};
use released::auth::login::{self as _, Login as _};
use released::auth::{self as _};
use released::{self as _};
methods!(released::auth::login::Login: parse_basic decode user password);
use released::auth::mtls_auth::{self as _, MtlsState as _, PLUGIN as _};
use released::auth::oauth2::{self as _, AUTHORIZATION_CODES as _, PLUGIN as _, TOKENS as _};
use released::auth::openid_connect::community::{self as _, PLUGIN as _};
use released::auth::openid_connect::{self as _, PLUGIN as _};
use released::auth::session::{self as _, PLUGIN as _, SESSIONS as _};
use released::broken::{self as _, instance as _, instance_for_consumers as _};
use released::bundled::{
    self as _, ENDPOINTS as _, PLUGINS as _, TICKETS as _, declarations as _, definition as _, strict_limits as _,
};
use released::decode::body::{self as _, BodyFields as _, MultipartPart as _};
use released::decode::{self as _};
methods!(released::decode::body::BodyFields: parse value into_json without);
use released::decode::header_config::{
    self as _, changeable_header as _, changeable_response_header as _, final_status as _, header_name as _,
    header_value as _, is_changeable as _, remove_connection_headers as _,
};
use released::decode::lenient_base64::{self as _, STANDARD as _, URL_SAFE as _, decode as _};
use released::delivery::custom_fields::{self as _, CustomFields as _};
use released::delivery::{self as _};
methods!(released::delivery::custom_fields::CustomFields: new apply);
use released::delivery::export_sink::{self as _, ExportSink as _, call_to as _};
use released::delivery::log_plugin::{
    self as _, LogBatch as _, LogPlugin as _, milliseconds as _, without_retries as _,
};
methods!(released::delivery::log_plugin::LogPlugin: new);
use released::delivery::queue::core::{self as _, QueueCore as _, QueueNotice as _, QueueOutput as _};
use released::delivery::queue::driver::{self as _, DeliveryOutcome as _, DeliveryQueue as _, Sink as _};
use released::delivery::queue::instance::{self as _, InstanceQueue as _};
use released::delivery::queue::options::{self as _, QueueOptions as _, RECORD as _};
use released::delivery::queue::{self as _};
methods!(released::delivery::queue::options::QueueOptions: from_plugin_config retry_delay);
use released::descriptions::{self as _, of_plugin as _};
use released::fields::redis::{self as _, RECORD as _, fields_with as _};
use released::fields::{
    self as _, CUSTOM_FIELDS_BY_LUA as _, HEADER_NAME as _, IS_PAIR as _, PAIR as _, PROPAGATION as _,
    RENAMED_HEADER as _, SAMPLE_RATE_RULE as _, TEXT as _, check_header_name as _, flag as _, list as _, port as _,
    severity as _, split_pair as _, timeout as _,
};
use released::installed::{
    self as _, can_run as _, common_declarations as _, declarations as _, load as _, warnings as _,
};
use released::logging::file_log::{self as _, PLUGIN as _};
use released::logging::http_log::{self as _, PLUGIN as _};
use released::logging::loggly::{self as _, PLUGIN as _};
use released::logging::severity::{self as _, Severity as _, SeverityConfig as _};
use released::logging::{self as _};
methods!(released::logging::severity::SeverityConfig: of_entry);
use released::logging::syslog::{self as _, PLUGIN as _};
use released::logging::tcp_log::{self as _, PLUGIN as _};
use released::logging::udp_log::{self as _, PLUGIN as _, UdpServer as _};
methods!(released::logging::udp_log::UdpServer: send);
use released::lua::call::{self as _, FilteredChunk as _, LuaCall as _, LuaEnd as _, LuaPhase as _};
use released::lua::{
    self as _, check_available as _, check_functions as _, check_syntax as _, evaluate as _, function as _,
    render as _, run as _, stop_worker as _,
};
methods!(released::lua::call::LuaPhase: name);
use released::lua::chunk::{self as _, LuaChunk as _};
methods!(released::lua::chunk::LuaChunk: template code);
use released::lua::context::{self as _, ContextTable as _, LuaContext as _};
methods!(released::lua::context::LuaContext: of response_headers move_response_headers move_log_members keep_response_body begin_response_body extend_response_body response_body log_members);
use released::lua::custom::configs::{self as _, CustomInstances as _, InstanceConfig as _};
use released::lua::custom::{self as _, build as _, reconfigure_worker as _, start_worker as _, survey as _};
methods!(released::lua::custom::configs::InstanceConfig: new);
use released::lua::custom::registry::{self as _, CustomPlugin as _, HandlerMethod as _, all as _, named as _};
use released::lua::custom::report::{self as _, PluginFinding as _, PluginReport as _};
use released::lua::node::{self as _, LuaHost as _, LuaNode as _, LuaSharedOptions as _, set_worker_number as _};
methods!(released::lua::node::LuaNode: install attach follow_entities receive purge_caches);
use released::lua::node::events::{self as _, CHANNEL_BYTES_MAX as _, EVENT_BYTES_MAX as _, LuaClusterEvent as _};
use released::lua::options::{self as _, LuaOptions as _, current as _, install as _};
use released::monitoring::datadog::{self as _, PLUGIN as _};
use released::monitoring::opentelemetry::{self as _, PLUGIN as _};
use released::monitoring::prometheus::{self as _, PLUGIN as _};
use released::monitoring::stat_line::{
    self as _, ConsumerIdentifier as _, ExchangeFigure as _, ServiceIdentity as _, StatType as _, value_and_type as _,
};
use released::monitoring::{self as _};
methods!(released::monitoring::stat_line::ExchangeFigure: name value);
methods!(released::monitoring::stat_line::ConsumerIdentifier: of);
methods!(released::monitoring::stat_line::ServiceIdentity: name_or_host);
use released::monitoring::statsd::{self as _, PLUGIN as _};
use released::monitoring::zipkin::{self as _, PLUGIN as _};
use released::security::acl::{self as _, PLUGIN as _};
use released::security::acme::{self as _, PLUGIN as _};
use released::security::bot_detection::{self as _, PLUGIN as _};
use released::security::cors::{self as _, PLUGIN as _};
use released::security::ip_restriction::{self as _, PLUGIN as _};
use released::security::issuance::{self as _, AcmeInstance as _};
use released::security::{self as _};
methods!(released::security::issuance::AcmeInstance: set_challenges);
use released::security::issuance::config::{self as _, AcmeConfig as _};
methods!(released::security::issuance::config::AcmeConfig: read listed_names has_patterns allows);
use released::security::issuance::records::{
    self as _, AcmeEntry as _, CHALLENGE_PATH as _, CertificateOrigin as _, NameRecord as _, OrderClaim as _,
    OrderFailure as _, PendingOrder as _, RenewalAdvice as _, account_key as _, challenge_key as _,
    challenge_token as _, name_key as _, recorded_name as _,
};
methods!(released::security::issuance::records::NameRecord: read is_claimed_by issued failed);
use released::security::issuance::schedule::{
    self as _, AcmeJob as _, AcmePlan as _, AcmeScheduler as _, IssuerPeers as _, LEASE_S as _, WantedName as _,
};
methods!(released::security::issuance::schedule::WantedName: order_at_s request_at_s);
methods!(released::security::issuance::schedule::AcmeScheduler: new plan ended);
use released::security::standard_webhooks::{self as _, PLUGIN as _};
use released::serverless::aws_lambda::{self as _, PLUGIN as _};
use released::serverless::azure_functions::{self as _, PLUGIN as _};
use released::serverless::functions::{
    self as _, AT_LEAST_ONE_PHASE as _, build as _, check_code as _, phase_fields as _,
};
use released::serverless::post_function::{self as _, PLUGIN as _};
use released::serverless::pre_function::{self as _, PLUGIN as _};
use released::serverless::{self as _};
use released::traffic::concurrency_limiting::{self as _, PLUGIN as _, is_shared as _};
use released::traffic::connection_limiting::{self as _, PLUGIN as _, is_shared as _};
use released::traffic::proxy_cache::{self as _, PLUGIN as _};
use released::traffic::rate_limiting::{self as _, PLUGIN as _, is_strict as _, strict_limits as _};
use released::traffic::rate_limiting_advanced::{
    self as _, PLUGIN as _, SERVICE_PROTECTION as _, has_shared_queue as _,
};
use released::traffic::redirect::{self as _, PLUGIN as _};
use released::traffic::request_size_limiting::{self as _, PLUGIN as _};
use released::traffic::request_termination::{self as _, PLUGIN as _};
use released::traffic::response_ratelimiting::{self as _, PLUGIN as _};
use released::traffic::{self as _};
use released::transform::correlation_id::{self as _, PLUGIN as _};
use released::transform::grpc_gateway::{self as _, PLUGIN as _};
use released::transform::grpc_web::{self as _, PLUGIN as _};
use released::transform::request_transformer::{self as _, PLUGIN as _};
use released::transform::response_transformer::{self as _, PLUGIN as _};
use released::transform::{self as _};
