//! The released names in `tidegate::plugin`.

pub use tidegate_core::plugin::{
    BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, PluginState,
    ResponseStream, Resume, Scope, Step, StreamSession, may_hide_any, may_hide_fields,
};
pub use tidegate_plugins::ai::{
    ai_prompt_decorator, ai_prompt_guard, ai_prompt_template, ai_proxy, ai_request_transformer,
    ai_response_transformer, llm,
};
pub use tidegate_plugins::auth::{
    authentication, basic_auth, hmac_auth, jwt, key_auth, ldap_auth, login, oauth2, session,
};
pub use tidegate_plugins::decode::{body, header_config, lenient_base64};
pub use tidegate_plugins::fields::redis;
pub use tidegate_plugins::serverless::{functions, post_function, pre_function};
pub use tidegate_plugins::{fields, lua};

pub mod acl {
    pub use tidegate_plugins::security::acl::PLUGIN;
}
pub mod acme {
    pub use tidegate_plugins::security::acme::PLUGIN;
}
pub mod aws_lambda {
    pub use tidegate_plugins::serverless::aws_lambda::PLUGIN;
}
pub mod azure_functions {
    pub use tidegate_plugins::serverless::azure_functions::PLUGIN;
}
pub mod body_filter {
    pub use tidegate_core::plugin::body_filter::{BodyFilter, FilterStage};
}
pub mod bot_detection {
    pub use tidegate_plugins::security::bot_detection::PLUGIN;
}
pub mod broken {
    pub use tidegate_plugins::broken::{instance, instance_for_consumers};
}
pub mod bundled {
    pub use tidegate_plugins::bundled::{
        ENDPOINTS, PLUGINS, TICKETS, declarations, declared_limits, definition, strict_limits,
    };
}
pub mod chain {
    pub use tidegate_core::plugin::chain::{BodyFilters, ChainRun, Instance, PluginChain, Selected};

    pub mod held_counts {
        pub use tidegate_core::plugin::chain::held_counts::{HeldCounts, HeldUnits};
    }
    pub mod scoped_instances {
        pub use tidegate_core::plugin::chain::scoped_instances::{RouteScope, ScopedInstances};
    }
    pub mod selection {
        pub use tidegate_core::plugin::chain::selection::InstanceSelection;
    }
}
pub mod correlation_id {
    pub use tidegate_plugins::transform::correlation_id::PLUGIN;
}
pub mod cors {
    pub use tidegate_plugins::security::cors::PLUGIN;
}
pub mod custom_fields {
    pub use tidegate_plugins::delivery::custom_fields::CustomFields;
}
pub mod datadog {
    pub use tidegate_plugins::monitoring::datadog::PLUGIN;
}
pub mod directory {
    pub use tidegate_core::plugin::directory::{
        Credential, CredentialData, CredentialIndex, CredentialKind, CredentialRef, Directory, Principal,
        VerificationData, uuid_header,
    };

    pub mod api_keys {
        pub use tidegate_core::plugin::directory::api_keys::{ClearKey, HashedKey};
    }
    pub mod groups {
        pub use tidegate_core::plugin::directory::groups::{
            AuthenticatedGroups, ClaimedGroups, GroupDirectory, GroupList,
        };
    }
    pub mod sharded_map {
        pub use tidegate_core::plugin::directory::sharded_map::ShardedMap;
    }
    pub mod tickets {
        pub use tidegate_core::plugin::directory::tickets::{TicketData, TicketIndex, TicketKind};
    }
}
pub mod diversion {
    pub use tidegate_core::plugin::diversion::{AfterTry, Diversion, TryOutcome};
}
pub mod endpoint {
    pub use tidegate_core::plugin::endpoint::{EndpointOutcome, PluginCall, PluginEndpoint};
}
pub mod entry {
    pub use tidegate_core::plugin::entry::{
        HttpLatencies, LogEntry, LogSource, LoggedCredential, LoggedHttp, LoggedRequest, LoggedResponse, LoggedSession,
        LoggedTraffic, LoggedTry, TryFailure, TryFailureKind, WORKSPACE,
    };

    pub mod document {
        pub use tidegate_core::plugin::entry::document::{LoggedArguments, LoggedEntity, LoggedHeaders};
    }
    pub mod redaction {
        pub use tidegate_core::plugin::entry::redaction::RequestRedaction;
    }
    pub mod tls {
        pub use tidegate_core::plugin::entry::tls::LoggedTls;
    }
}
pub mod exchange {
    pub mod body_demand {
        pub use tidegate_core::plugin::exchange::body_demand::BodyDemand;
    }
    pub mod body_members {
        pub use tidegate_core::plugin::exchange::body_members::{
            DocumentEditor, EditorsApplied, MemberEdits, MemberUse, MembersRead, RestrictedNames,
        };
    }
    pub mod client_certificate {
        pub use tidegate_core::plugin::exchange::client_certificate::{ClientCertificate, distinguished_name};
    }
    pub mod details {
        pub use tidegate_core::plugin::exchange::details::{ExchangeDetails, ResponseSource, WithoutConnection};
    }
    pub mod extensions {
        pub use tidegate_core::plugin::exchange::extensions::Extensions;
    }
    pub mod external_consumers {
        pub use tidegate_core::plugin::exchange::external_consumers::ExternalConsumers;
    }
    pub mod model_calls {
        pub use tidegate_core::plugin::exchange::model_calls::{ModelCalls, OpenModelCall};
    }
    pub mod request_edits {
        pub use tidegate_core::plugin::exchange::request_edits::{
            BODY_LIMIT_EXCEEDED, DestinationEdits, RequestEdits, TargetEdit,
        };
    }
    pub mod response_control {
        pub use tidegate_core::plugin::exchange::response_control::{
            BUFFERED_RESPONSE_BYTES_MAX, BufferedResponse, BufferedTrailers, ReplayedResponse, ResponseBuffering,
            ResponseInPhase, ResponseOverride,
        };
    }
    pub mod summary {
        pub use tidegate_core::plugin::exchange::summary::ExchangeSummary;
    }
    pub mod variables {
        pub use tidegate_core::plugin::exchange::variables::{
            ExchangeProgress, StoredVariables, VariableEdits, VariableSource,
        };
    }
}
pub mod exchange_details {
    pub use tidegate_core::plugin::exchange::details::{ExchangeDetails, ResponseSource, WithoutConnection};
}
pub mod exchange_metrics {
    pub use tidegate_core::plugin::tools::exchange_metrics::{ActiveInstance, ExchangeMetrics};

    pub mod families {
        pub use tidegate_core::plugin::tools::exchange_metrics::families::{MetricFamily, MetricSample};
    }
    pub mod selection {
        pub use tidegate_core::plugin::tools::exchange_metrics::selection::MetricSelection;
    }
}
pub mod exchange_summary {
    pub use tidegate_core::plugin::exchange::summary::ExchangeSummary;
}
pub mod export_sink {
    pub use tidegate_plugins::delivery::export_sink::{ExportSink, call_to};
}
pub mod extensions {
    pub use tidegate_core::plugin::exchange::extensions::Extensions;
}
pub mod file_log {
    pub use tidegate_plugins::logging::file_log::PLUGIN;
}
pub mod groups {
    pub use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, ClaimedGroups, GroupDirectory, GroupList};
}
pub mod grpc_gateway {
    pub use tidegate_plugins::transform::grpc_gateway::PLUGIN;
}
pub mod grpc_web {
    pub use tidegate_plugins::transform::grpc_web::PLUGIN;
}
pub mod header_lines {
    pub use tidegate_core::plugin::values::header_lines::HeaderLines;
}
pub mod http_log {
    pub use tidegate_plugins::logging::http_log::PLUGIN;
}
pub mod ip_restriction {
    pub use tidegate_plugins::security::ip_restriction::PLUGIN;
}
pub mod limits {
    pub use tidegate_core::plugin::limits::DeclaredLimits;
}
pub mod log_plugin {
    pub use tidegate_plugins::delivery::log_plugin::{LogBatch, LogPlugin, milliseconds, without_retries};
}
pub mod loggly {
    pub use tidegate_plugins::logging::loggly::PLUGIN;
}
pub mod lua_policy {
    pub use tidegate_core::plugin::tools::lua_policy::{LuaPolicy, UntrustedLua};
}
pub mod opentelemetry {
    pub use tidegate_plugins::monitoring::opentelemetry::PLUGIN;
}
pub mod parameter {
    pub use tidegate_core::plugin::values::parameter::{
        ENCODED_ARGUMENT, ParameterValue, arguments, cookie_value, decode, form_value, form_without, header_value,
        raw_arguments, text_value,
    };
}
pub mod prometheus {
    pub use tidegate_plugins::monitoring::prometheus::PLUGIN;
}
pub mod proxy_cache {
    pub use tidegate_plugins::traffic::proxy_cache::PLUGIN;
}
pub mod queue {
    pub mod core {
        pub use tidegate_plugins::delivery::queue::core::{QueueCore, QueueNotice, QueueOutput};
    }
    pub mod driver {
        pub use tidegate_plugins::delivery::queue::driver::{DeliveryOutcome, DeliveryQueue, Sink};
    }
    pub mod instance {
        pub use tidegate_plugins::delivery::queue::instance::InstanceQueue;
    }
    pub mod options {
        pub use tidegate_plugins::delivery::queue::options::{QueueOptions, RECORD};
    }
}
pub mod queue_totals {
    pub use tidegate_core::plugin::tools::queue_totals::{CountedQueue, QueueDirectory, QueueTotals};
}
pub mod rate_limiting {
    pub use tidegate_plugins::traffic::rate_limiting::{PLUGIN, is_strict, strict_limits};
}
pub mod redirect {
    pub use tidegate_plugins::traffic::redirect::PLUGIN;
}
pub mod request_edits {
    pub use tidegate_core::plugin::exchange::request_edits::{
        BODY_LIMIT_EXCEEDED, DestinationEdits, RequestEdits, TargetEdit,
    };
}
pub mod request_size_limiting {
    pub use tidegate_plugins::traffic::request_size_limiting::PLUGIN;
}
pub mod request_termination {
    pub use tidegate_plugins::traffic::request_termination::PLUGIN;
}
pub mod request_transformer {
    pub use tidegate_plugins::transform::request_transformer::{PLUGIN, runs_lua};
}
pub mod response_cache {
    pub use tidegate_core::plugin::tools::response_cache::{
        BODY_BYTES_MAX, CACHE_BYTES_MAX, CacheContent, EntryNotes, FetchDecision, FetchGuard, ResponseCache,
        StoredResponse,
    };

    pub mod key {
        pub use tidegate_core::plugin::tools::response_cache::key::{CacheKey, KeyHasher};
    }
}
pub mod response_ratelimiting {
    pub use tidegate_plugins::traffic::response_ratelimiting::PLUGIN;
}
pub mod response_transformer {
    pub use tidegate_plugins::transform::response_transformer::PLUGIN;
}
pub mod scoped_instances {
    pub use tidegate_core::plugin::chain::scoped_instances::{RouteScope, ScopedInstances};
}
pub mod severity {
    pub use tidegate_plugins::logging::severity::{Severity, SeverityConfig};
}
pub mod sharded_map {
    pub use tidegate_core::plugin::directory::sharded_map::ShardedMap;
}
pub mod short_value {
    pub use tidegate_core::plugin::values::short_value::{after_text, number, text_of};
}
pub mod standard_webhooks {
    pub use tidegate_plugins::security::standard_webhooks::PLUGIN;
}
pub mod stat_line {
    pub use tidegate_plugins::monitoring::stat_line::{
        ConsumerIdentifier, ExchangeFigure, ServiceIdentity, StatType, value_and_type,
    };
}
pub mod statsd {
    pub use tidegate_plugins::monitoring::statsd::PLUGIN;
}
pub mod syslog {
    pub use tidegate_plugins::logging::syslog::PLUGIN;
}
pub mod tcp_log {
    pub use tidegate_plugins::logging::tcp_log::PLUGIN;
}
pub mod tickets {
    pub use tidegate_core::plugin::directory::tickets::{TicketData, TicketIndex, TicketKind};
}
pub mod tools {
    pub use tidegate_core::plugin::tools::{BODY_BUFFER_BYTES, NodeIdentity, Tools};

    pub mod entity_writer {
        pub use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
    }
    pub mod exchange_metrics {
        pub use tidegate_core::plugin::tools::exchange_metrics::{ActiveInstance, ExchangeMetrics};

        pub mod families {
            pub use tidegate_core::plugin::tools::exchange_metrics::families::{MetricFamily, MetricSample};
        }
        pub mod selection {
            pub use tidegate_core::plugin::tools::exchange_metrics::selection::MetricSelection;
        }
    }
    pub mod http_url {
        pub use tidegate_core::plugin::tools::http_url::HttpUrl;
    }
    pub mod log_feed {
        pub use tidegate_core::plugin::tools::log_feed::{LogFeed, LogLine, LogReceiver};
    }
    pub mod lua_policy {
        pub use tidegate_core::plugin::tools::lua_policy::{LuaPolicy, UntrustedLua};
    }
    pub mod outbound {
        pub use tidegate_core::plugin::tools::outbound::{
            HttpCall, HttpProxy, HttpReply, Outbound, OutboundError, RemoteServer, SHOWN_BYTES_MAX, Security, StartTls,
            TcpCall, TcpSend, UdpSend, bracketed, secret_header_value,
        };
    }
    pub mod queue_totals {
        pub use tidegate_core::plugin::tools::queue_totals::{CountedQueue, QueueDirectory, QueueTotals};
    }
    pub mod response_cache {
        pub use tidegate_core::plugin::tools::response_cache::{
            BODY_BYTES_MAX, CACHE_BYTES_MAX, CacheContent, EntryNotes, FetchDecision, FetchGuard, ResponseCache,
            StoredResponse,
        };

        pub mod key {
            pub use tidegate_core::plugin::tools::response_cache::key::{CacheKey, KeyHasher};
        }
    }
    pub mod sessions {
        pub mod file {
            pub use tidegate_core::plugin::tools::sessions::file::{HEADER, append};
        }
        pub mod keeper {
            pub use tidegate_core::plugin::tools::sessions::keeper::{
                ClaimOutcome, PeerUnreachable, RefreshClaim, SessionKeeper, SessionOptions,
            };
        }
        pub mod peers {
            pub use tidegate_core::plugin::tools::sessions::peers::{PeerProcess, SessionPeers};
        }
        pub mod table {
            pub use tidegate_core::plugin::tools::sessions::table::{CONTENT_LEN_MAX, KeptSession};
        }
    }
    pub mod tasks {
        pub use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
    }
}
pub mod trace {
    pub mod aws {
        pub use tidegate_core::plugin::trace::aws::{extract, inject};
    }
    pub mod b3 {
        pub use tidegate_core::plugin::trace::b3::{extract, inject, inject_single};
    }
    pub mod context {
        pub use tidegate_core::plugin::trace::context::{ReceivedContext, SentContext};
    }
    pub mod datadog {
        pub use tidegate_core::plugin::trace::datadog::{extract, inject, number};
    }
    pub mod gcp {
        pub use tidegate_core::plugin::trace::gcp::{extract, inject};
    }
    pub mod jaeger {
        pub use tidegate_core::plugin::trace::jaeger::{extract, inject};
    }
    pub mod ot {
        pub use tidegate_core::plugin::trace::ot::{extract, inject, logged_id};
    }
    pub mod propagation {
        pub use tidegate_core::plugin::trace::propagation::{HeaderFormat, Propagation};
    }
    pub mod recorder {
        pub use tidegate_core::plugin::trace::recorder::{ExchangePart, TraceRecorder, TracedPhase, TracedStep};
    }
    pub mod report {
        pub use tidegate_core::plugin::trace::report::{ExchangeClock, TraceReport, TryRecord, nanoseconds};
    }
    pub mod request_headers {
        pub use tidegate_core::plugin::trace::request_headers::{RequestHeaders, set_baggage};
    }
    pub mod sampling {
        pub use tidegate_core::plugin::trace::sampling::{SpanSelection, TraceSettings, is_sampled};
    }
    pub mod w3c {
        pub use tidegate_core::plugin::trace::w3c::{extract, inject};
    }
}
pub mod trace_ids {
    pub use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};
}
pub mod udp_log {
    pub use tidegate_plugins::logging::udp_log::{PLUGIN, UdpServer};
}
pub mod unique_numbers {
    pub use tidegate_core::plugin::values::unique_numbers::{UniqueNumbers, hex};
}
pub mod values {
    pub mod header_lines {
        pub use tidegate_core::plugin::values::header_lines::HeaderLines;
    }
    pub mod parameter {
        pub use tidegate_core::plugin::values::parameter::{
            ENCODED_ARGUMENT, ParameterValue, arguments, cookie_value, decode, form_value, form_without, header_value,
            raw_arguments, text_value,
        };
    }
    pub mod short_value {
        pub use tidegate_core::plugin::values::short_value::{after_text, number, text_of};
    }
    pub mod trace_ids {
        pub use tidegate_core::plugin::values::trace_ids::{SpanId, TraceId};
    }
    pub mod unique_numbers {
        pub use tidegate_core::plugin::values::unique_numbers::{UniqueNumbers, hex};
    }
}
pub mod zipkin {
    pub use tidegate_plugins::monitoring::zipkin::PLUGIN;
}
