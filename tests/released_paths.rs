//! Every public module and item of the releases, by its path in that release. If this file compiles, programs that use
//! these paths do too. The imports are those of bd12468; `releases/record_paths.py` writes the included files. Never
//! remove a path.
#![allow(unused_imports)]

use tidegate::admin::audit_log::{self as _, AuditEntry as _, AuditLog as _};
use tidegate::admin::node_queries::{self as _, NodeQueries as _};
use tidegate::admin::{self as _, Admin as _, AdminHandles as _, AdminOptions as _, LogLevel as _, web_origin as _};
use tidegate::balancer::address_health::{self as _, AddressHealth as _};
use tidegate::balancer::capacity_queue::{self as _, CapacityQueue as _, QueuePlace as _};
use tidegate::balancer::checks::{self as _, CheckRules as _, ProbeKind as _, ProbeOptions as _, StatusSet as _};
use tidegate::balancer::circuit_breaker::{self as _, CircuitBreaker as _};
use tidegate::balancer::health::{self as _, HealthEvent as _, HealthLimits as _, HealthState as _, HealthStatus as _};
use tidegate::balancer::manual_health::{self as _, ManualHealth as _};
use tidegate::balancer::pool::{
    self as _, AddressPool as _, Algorithm as _, Locality as _, PoolAddress as _, PoolOptions as _, PoolTarget as _,
    TargetResolution as _, UNUSED as _,
};
use tidegate::balancer::probe_schedule::{self as _, ProbeSchedule as _, ProbedAddress as _};
use tidegate::balancer::probe_sharing::{self as _, ProbeFailure as _, ProbeSharing as _};
use tidegate::balancer::region::{self as _, region_of as _};
use tidegate::balancer::resolved_hosts::{self as _, HostAddress as _, HostResult as _};
use tidegate::balancer::retry_budget::{self as _, RetryBudget as _};
use tidegate::balancer::selector::{
    self as _, AddressFull as _, ChoiceInput as _, Selector as _, TargetLease as _, WorkerAddress as _,
};
use tidegate::balancer::shared_pool::{self as _, SharedPool as _};
use tidegate::balancer::xxhash32::{self as _, xxhash32 as _};
use tidegate::balancer::{self as _, AddressSequence as _, RoundRobin as _};
use tidegate::cluster as _;
use tidegate::cluster::core as _;
use tidegate::cluster::core::clock_sync::{self as _, ClockSync as _, OFFSET_MAX_MS as _};
use tidegate::cluster::core::cluster_id::{self as _, CLUSTER_ID as _, is_replaced_by as _};
use tidegate::cluster::core::hybrid_clock::{
    self as _, AHEAD_MAX_MS as _, HybridClock as _, TIMESTAMP_MAX as _, timestamp_at as _, unix_ms_of as _,
};
use tidegate::cluster::core::members::{
    self as _, ClockSample as _, DEAD_MS as _, MemberEvent as _, Members as _, PEERS_MAX as _, RELAY_REQUEST as _,
    SUSPECT_MS as _,
};
use tidegate::cluster::core::plausibility::{
    self as _, AHEAD_MAX_MS as _, COUNT_MAX as _, RETRY_MS as _, heartbeat_violation as _, remove_future_records as _,
    remove_future_spans as _, span_violation as _, spans_violation as _, vector_violation as _,
};
use tidegate::cluster::core::registers::{
    self as _, AdoptionPlan as _, Presence as _, RegisterEntry as _, Registers as _, TOMBSTONE_AGE_MS as _,
    TOMBSTONES_MAX as _,
};
use tidegate::cluster::core::replica::{
    self as _, PULL_NUMBER as _, Replica as _, ReplicaInput as _, ReplicaOutput as _,
};
use tidegate::cluster::core::replica_storage::{self as _, ReplicaStorage as _};
use tidegate::cluster::core::retired_origins::{
    self as _, KIND as _, ORIGINS_KEPT as _, RetiredOrigins as _, SUM as _, can_apply as _, choose as _, document as _,
    parse as _,
};
use tidegate::cluster::core::rights::{
    self as _, AssignmentVersion as _, Now as _, PROMISE as _, PersistedShares as _, Promise as _, Rights as _,
    RightsIdentity as _, RightsInput as _, RightsOutput as _, ShareAssignment as _, StrictStatus as _,
    TransferStats as _,
};
use tidegate::cluster::core::single_node::{self as _, SingleNodeCluster as _};
use tidegate::cluster::core::tally::{
    self as _, PartitionPolicy as _, SHARED_COUNTERS_MAX as _, Tally as _, TallyIdentity as _, TallyInput as _,
    TallyOptions as _, TallyOutput as _,
};
use tidegate::cluster::core::view::{
    self as _, Cluster as _, ClusterStats as _, ClusterView as _, CounterUsage as _, HOSTNAME as _, LimitStats as _,
    Member as _, MemberState as _, PeerAnswer as _, QueryResponder as _, Reachability as _, keep_most_used as _,
};
use tidegate::cluster::core::writer::{
    self as _, Writer as _, WriterComparison as _, is_origin_of as _, origin_of as _, successor as _,
};
use tidegate::cluster::driver::strict::{
    self as _, StrictConfig as _, StrictOptions as _, as_millis as _, config_inputs as _, load as _, log_status as _,
    persist as _, run_standalone as _, write_file as _,
};
use tidegate::cluster::driver::{self as _, ClusterOptions as _, start as _};
use tidegate::cluster::membership::seeds::{self as _, Seeds as _, look_up as _};
use tidegate::cluster::membership::{self as _, Membership as _};
use tidegate::cluster::transport::identity::{
    self as _, CertificateName as _, Credentials as _, Identity as _, LeafCertificate as _, certificate_name as _,
    counter_key as _, crypto_provider as _, ticket_secret as _,
};
use tidegate::cluster::transport::secret::{self as _, ClusterSecret as _, is_weak as _};
use tidegate::cluster::transport::{
    self as _, EventSenders as _, Identity as _, Mesh as _, MeshEvent as _, MeshOptions as _,
};
use tidegate::counter::strict::share::{self as _, SHARE_PLACES as _, SHARE_PLACES_LOG2 as _, Share as _};
use tidegate::counter::strict::{
    self as _, Donation as _, STRICT_LIMIT_MAX as _, ShareSchedule as _, StrictCounters as _, StrictReading as _,
    StrictStats as _, WindowRights as _,
};
use tidegate::counter::{
    self as _, AdmissionMode as _, Consistency as _, CounterHandle as _, CounterName as _, CounterOptions as _,
    CounterReading as _, CounterStats as _, Counters as _, DrainStatus as _, Limit as _, PeerUsage as _, Period as _,
    ScanCursor as _, Verdict as _, Window as _,
};
use tidegate::entity::acl::{self as _, AclMembership as _, DECLARATION as _};
use tidegate::entity::acme_storage::{self as _, DECLARATION as _};
use tidegate::entity::basicauth_credential::{
    self as _, BasicauthCredential as _, DECLARATION as _, password_digest as _, password_hash as _,
};
use tidegate::entity::batch::{self as _, EntityBatch as _};
use tidegate::entity::bounded_regex::{self as _, BoundedRegex as _, SearchBudget as _};
use tidegate::entity::bounded_tree::{self as _, LIST_BYTES_PER_BYTE as _, TreeReader as _, repeated_member as _};
use tidegate::entity::ca_certificate::{self as _, CaCertificate as _, DECLARATION as _};
use tidegate::entity::cache_purge::{self as _, DECLARATION as _, TTL_S as _};
use tidegate::entity::catalog::conflicts::{self as _, DanglingReference as _, EntitiesInForce as _, KeyConflict as _};
use tidegate::entity::catalog::draft::{self as _, Draft as _};
use tidegate::entity::catalog::journal::{self as _, JournalPosition as _};
use tidegate::entity::catalog::{
    self as _, Catalog as _, CatalogPage as _, ListFilter as _, TagFilter as _, references as _, unique_keys as _,
};
use tidegate::entity::certificate::{self as _, CertificatePairs as _, DECLARATION as _};
use tidegate::entity::check::{
    self as _, REQUIRED as _, UNKNOWN as _, all as _, integer as _, is_nonempty as _, matches as _, one as _, uuid as _,
};
use tidegate::entity::checked::{self as _, Checked as _, expired as _};
use tidegate::entity::child_list::{
    self as _, RequestedChildren as _, add as _, check as _, find_parent as _, replace as _, show as _, take as _,
};
use tidegate::entity::consumer::{self as _, Consumer as _, DECLARATION as _};
use tidegate::entity::consumer_group::{self as _, ConsumerGroup as _, DECLARATION as _};
use tidegate::entity::consumer_group_consumer::{self as _, DECLARATION as _, GroupMembership as _};
use tidegate::entity::declarative::{
    self as _, ConfigErrors as _, LoadedConfig as _, check as _, export as _, load as _, parse as _,
};
use tidegate::entity::declare::{
    self as _, Auto as _, Check as _, ChildList as _, CrossEntityCheck as _, Declaration as _, DeletionCheck as _,
    DescribedCheck as _, DocumentRule as _, EntityLookup as _, Field as _, FieldDeprecation as _, FieldMatch as _,
    FieldType as _, ForbiddenValue as _, HashSecrets as _, KindEndpoint as _, LinkedList as _, Literal as _,
    Nesting as _, OnDelete as _, OnKeyConflict as _, Override as _, PluginFields as _, ProposedWrite as _,
    RecordSchema as _, Replacement as _, Rewrite as _, Shorthand as _, StringFormat as _, Variant as _, Variants as _,
    Violation as _,
};
use tidegate::entity::doc::{self as _, Doc as _, Reference as _};
use tidegate::entity::fields::{
    self as _, CREATED_AT as _, ID as _, NAME as _, PROTOCOL as _, PROTOCOLS as _, TAGS as _, UPDATED_AT as _,
    timeout as _,
};
use tidegate::entity::filter_chain::{self as _, DECLARATION as _};
use tidegate::entity::foreign::{self as _, resolve as _};
use tidegate::entity::form::{
    self as _, ARGUMENTS_MAX as _, FormPairs as _, coerce as _, coerce_booleans as _, expand as _,
};
use tidegate::entity::format::{
    self as _, COOKIE_NAME as _, HEADER_NAME as _, HOST as _, HOST_WITH_OPTIONAL_PORT as _, HTTP_METHOD as _,
    IP_OR_CIDR as _, PATH as _, ROUTE_HEADER_NAME as _, ROUTE_HOST as _, ROUTER_PATH as _, SNI as _, TAG as _,
    UPSTREAM_NAME as _, URL as _, UTF8_NAME as _, WILDCARD_HOST as _,
};
use tidegate::entity::hmacauth_credential::{self as _, DECLARATION as _, HmacauthCredential as _};
use tidegate::entity::jwt_secret::{self as _, DECLARATION as _, JwtSecret as _};
use tidegate::entity::key::{self as _, DECLARATION as _};
use tidegate::entity::key_set::{self as _, DECLARATION as _};
use tidegate::entity::keyauth_credential::{self as _, DECLARATION as _, KeyauthCredential as _};
use tidegate::entity::kind::{self as _, Kind as _};
use tidegate::entity::kong_import::{self as _, KongImport as _, RefusedRow as _, SkippedRows as _};
use tidegate::entity::lua_table::{self as _, block as _, line as _, sorted as _};
use tidegate::entity::oauth2_authorization_code::{self as _, DECLARATION as _, Oauth2AuthorizationCode as _};
use tidegate::entity::oauth2_credential::{
    self as _, ClientType as _, DECLARATION as _, Oauth2Credential as _, verify_secret as _,
};
use tidegate::entity::oauth2_token::{self as _, DECLARATION as _, Oauth2Token as _};
use tidegate::entity::path::{
    self as _, decode_unreserved as _, escape as _, escape_into as _, is_rejected as _, normalise as _,
};
use tidegate::entity::plugin::{self as _, DECLARATION as _, PluginInstance as _};
use tidegate::entity::plugin_declaration::{
    self as _, ConfigNotice as _, PluginDeclaration as _, Plugins as _, UnsupportedPlugins as _,
};
use tidegate::entity::recheck::{self as _, recheck as _};
use tidegate::entity::rejection::{self as _, Rejection as _};
use tidegate::entity::route::{
    self as _, DECLARATION as _, Route as _, RouteAddress as _, SNIS_NEED_TLS as _, WITH_EXPRESSIONS as _,
};
use tidegate::entity::rules::{self as _, is_vault_reference as _, run as _, value_at as _};
use tidegate::entity::schema::{self as _, of_config as _, of_kind as _, of_plugin as _, of_required_record as _};
use tidegate::entity::secrets::{self as _, Secrets as _};
use tidegate::entity::service::{self as _, DECLARATION as _, Service as _, TlsSans as _};
use tidegate::entity::session::{self as _, DECLARATION as _, StoredSession as _};
use tidegate::entity::shorthand::{self as _, add_aliases as _, expand as _};
use tidegate::entity::sni::{self as _, DECLARATION as _, Sni as _};
use tidegate::entity::stored::{self as _, Change as _, Entity as _, StampedChange as _};
use tidegate::entity::strict_weights::{self as _, DECLARATION as _, NODES_MAX as _, StrictWeights as _};
use tidegate::entity::target::{self as _, DECLARATION as _, Target as _, normalised as _};
use tidegate::entity::unknown_kind as _;
use tidegate::entity::upstream::{
    self as _, ActiveChecks as _, DECLARATION as _, HealthChecks as _, HealthyRule as _, PassiveChecks as _,
    UnhealthyRule as _, Upstream as _,
};
use tidegate::entity::upstream_tags::{self as _, LocalityTag as _, UpstreamTags as _};
use tidegate::entity::url::{self as _, UrlParts as _};
use tidegate::entity::validate::{
    self as _, EffectiveSchema as _, foreign_id as _, foreign_key as _, merge_and_check as _, validate_value as _,
};
use tidegate::entity::vault::{
    self as _, DECLARATION as _, ENVIRONMENT as _, VAULTS as _, Vault as _, VaultConfig as _,
};
use tidegate::entity::violations::{self as _, Violations as _};
use tidegate::entity::write::{
    self as _, Intent as _, notices as _, prepare as _, prepare_standalone as _, present as _, present_for_export as _,
    random_secret as _, supported as _,
};
use tidegate::entity::x509::{
    self as _, CertificateSummary as _, PublicKeyValue as _, certificate as _, certificate_count as _,
    check_certificate as _, check_private_key as _, hex as _, private_key as _, public_key as _,
};
use tidegate::entity::{self as _, Change as _, Doc as _, Entity as _, Kind as _, Reference as _, StampedChange as _};
use tidegate::http1::added::{self as _, AddedHeaders as _, AddedValue as _, HeaderText as _, append_to_list as _};
use tidegate::http1::body::{
    self as _, BodyDecoder as _, SEGMENTS_MAX as _, Segments as _, Slices as _, slices_at as _,
};
use tidegate::http1::chunked::{self as _, Chunk as _, ChunkReader as _, LAST_CHUNK as _, write_size as _};
use tidegate::http1::edits::{self as _, HeaderEdits as _};
use tidegate::http1::fields::{self as _, HopByHop as _, RequestFields as _, list_contains as _, list_members as _};
use tidegate::http1::framing::{self as _, Framing as _, is_bodiless as _};
use tidegate::http1::head_memory as _;
use tidegate::http1::header_name::{
    self as _, StaticHeaderName as _, bloom_bit as _, capitalise as _, capitalised as _,
};
use tidegate::http1::request::{self as _, HeadScan as _, RequestHead as _, skip_empty_lines as _};
use tidegate::http1::response::{self as _, ResponseHead as _};
use tidegate::http1::spelling::{self as _, Spelling as _};
use tidegate::http1::target::{self as _, RequestTarget as _};
use tidegate::http1::write::{
    self as _, OutgoingRequestHeaders as _, OutgoingResponseHeaders as _, write_line as _, write_request as _,
    write_response as _, write_trailers as _,
};
use tidegate::http1::{
    self as _, FIELDS_MAX as _, HeadLimits as _, InvalidHead as _, ParsedHead as _, is_token as _, parse_decimal as _,
};
use tidegate::listen as _;
use tidegate::listen::access_log::{
    self as _, ADMIN_QUEUE_LINES as _, AccessDetails as _, AccessLine as _, AccessLog as _, LogFormat as _,
    LogOutput as _, LogTarget as _, PROXY_QUEUE_LINES as _, UpstreamTry as _,
};
use tidegate::listen::bind::{self as _, ListenAddress as _, bind as _};
use tidegate::listen::log_interval::{self as _, LogInterval as _};
use tidegate::listen::no_verification::{self as _, NoCertificateVerification as _};
use tidegate::listen::tls::by_name::{self as _, CertificatesByName as _};
use tidegate::listen::tls::certificate_set::{
    self as _, CertificateSet as _, choose_for_client as _, sort_by_cost as _,
};
use tidegate::listen::tls::options::{self as _, ServerTlsOptions as _, TLS12_SUITES as _};
use tidegate::listen::tls::stored_certificate::{
    self as _, ParsedCertificate as _, ParsedCertificates as _, StoredCertificate as _,
};
use tidegate::listen::tls::{
    self as _, CertificateSources as _, Certificates as _, certified_key as _, client_verifier as _, load_first as _,
};
use tidegate::node as _;
use tidegate::node::command::{self as _, run as _};
use tidegate::node::settings::cluster::{self as _, ClusterSettings as _};
use tidegate::node::settings::database::{self as _, Database as _, DeclarativeSettings as _, PostgresSettings as _};
use tidegate::node::settings::dns::{self as _, dns_options as _};
use tidegate::node::settings::edge::{self as _, AdminSettings as _, ClientCertificates as _, ProxySettings as _};
use tidegate::node::settings::general::{self as _, DrainSettings as _, LogSettings as _, NodeSettings as _};
use tidegate::node::settings::listen::{
    self as _, IpOrName as _, ListenEntry as _, host_and_port as _, host_name as _, parse as _,
};
use tidegate::node::settings::raw::{
    self as _, DEFAULT_FILES as _, RawSettings as _, SettingsSources as _, environment as _, without_effect as _,
};
use tidegate::node::settings::reader::{self as _, SettingsReader as _, duration as _, size as _};
use tidegate::node::settings::table::{self as _, PROPERTIES as _, property as _};
use tidegate::node::settings::tls::{self as _, server_options as _};
use tidegate::node::settings::value::{self as _, SettingValue as _, ValueType as _, items as _};
use tidegate::node::settings::{self as _, Settings as _};
use tidegate::pace::{
    self as _, clone_all as _, drop_all as _, run_async_in_background as _, run_in_background as _,
    thread_cpu_time as _, yield_if_due as _, yield_point as _, yielding_reader as _, yielding_writer as _,
};
use tidegate::plugin::acl::{self as _, PLUGIN as _};
use tidegate::plugin::acme::{self as _, PLUGIN as _};
use tidegate::plugin::ai_prompt_decorator::{self as _, PLUGIN as _};
use tidegate::plugin::ai_prompt_guard::{self as _, PLUGIN as _};
use tidegate::plugin::ai_prompt_template::{self as _, PLUGIN as _};
use tidegate::plugin::ai_proxy::{self as _, PLUGIN as _};
use tidegate::plugin::ai_request_transformer::{self as _, PLUGIN as _};
use tidegate::plugin::ai_response_transformer::{self as _, PLUGIN as _};
use tidegate::plugin::authentication::{
    self as _, AUTHORIZATION_HEADERS as _, challenge as _, continue_as_anonymous as _, json_response as _, run as _,
    set_consumer as _, set_identity as _, unauthorized as _,
};
use tidegate::plugin::aws_lambda::{self as _, PLUGIN as _};
use tidegate::plugin::azure_functions::{self as _, PLUGIN as _};
use tidegate::plugin::basic_auth::{self as _, PLUGIN as _};
use tidegate::plugin::body::{self as _, BodyFields as _, MultipartPart as _};
use tidegate::plugin::bot_detection::{self as _, PLUGIN as _};
use tidegate::plugin::broken::{self as _, instance as _};
use tidegate::plugin::bundled::{self as _, PLUGINS as _, TICKETS as _, declarations as _, definition as _};
use tidegate::plugin::chain::{self as _, BodyFilters as _, ChainRun as _, Instance as _, PluginChain as _};
use tidegate::plugin::correlation_id::{self as _, PLUGIN as _};
use tidegate::plugin::cors::{self as _, PLUGIN as _};
use tidegate::plugin::custom_fields::{self as _, CustomFields as _};
use tidegate::plugin::datadog::{self as _, PLUGIN as _};
use tidegate::plugin::directory::{
    self as _, Credential as _, CredentialData as _, CredentialIndex as _, CredentialKind as _, CredentialRef as _,
    Directory as _, Principal as _, VerificationData as _, uuid_header as _,
};
use tidegate::plugin::entry::tls::{self as _, LoggedTls as _};
use tidegate::plugin::entry::{
    self as _, HttpLatencies as _, LogEntry as _, LogSource as _, LoggedCredential as _, LoggedHttp as _,
    LoggedRequest as _, LoggedResponse as _, LoggedSession as _, LoggedTraffic as _, LoggedTry as _, TryFailure as _,
    TryFailureKind as _, WORKSPACE as _,
};
use tidegate::plugin::exchange_details::{self as _, ExchangeDetails as _, ResponseSource as _};
use tidegate::plugin::exchange_metrics::families::{self as _, MetricFamily as _, MetricSample as _};
use tidegate::plugin::exchange_metrics::selection::{self as _, MetricSelection as _};
use tidegate::plugin::exchange_metrics::{self as _, ActiveInstance as _, ExchangeMetrics as _};
use tidegate::plugin::exchange_summary::{self as _, ExchangeSummary as _};
use tidegate::plugin::export_sink::{self as _, ExportSink as _, call_to as _};
use tidegate::plugin::extensions::{self as _, Extensions as _};
use tidegate::plugin::fields::{
    self as _, CUSTOM_FIELDS_BY_LUA as _, HEADER_NAME as _, IS_PAIR as _, PAIR as _, PROPAGATION as _,
    RENAMED_HEADER as _, SAMPLE_RATE_RULE as _, TEXT as _, check_header_name as _, flag as _, list as _, port as _,
    severity as _, split_pair as _, timeout as _,
};
use tidegate::plugin::file_log::{self as _, PLUGIN as _};
use tidegate::plugin::functions::{self as _, AT_LEAST_ONE_PHASE as _, build as _, check_code as _, phase_fields as _};
use tidegate::plugin::groups::{self as _, AuthenticatedGroups as _, GroupDirectory as _, GroupList as _};
use tidegate::plugin::grpc_gateway::{self as _, PLUGIN as _};
use tidegate::plugin::grpc_web::{self as _, PLUGIN as _};
use tidegate::plugin::header_config::{
    self as _, changeable_header as _, changeable_response_header as _, final_status as _, header_name as _,
    header_value as _, is_changeable as _, remove_connection_headers as _,
};
use tidegate::plugin::header_lines::{self as _, HeaderLines as _};
use tidegate::plugin::hmac_auth::{self as _, PLUGIN as _};
use tidegate::plugin::http_log::{self as _, PLUGIN as _};
use tidegate::plugin::ip_restriction::{self as _, PLUGIN as _};
use tidegate::plugin::jwt::{self as _, PLUGIN as _};
use tidegate::plugin::key_auth::{self as _, PLUGIN as _};
use tidegate::plugin::ldap_auth::{self as _, PLUGIN as _};
use tidegate::plugin::lenient_base64::{self as _, STANDARD as _, URL_SAFE as _, decode as _};
use tidegate::plugin::llm::{
    self as _, AUTH as _, LLM_FORMAT as _, LOGGING as _, MAX_REQUEST_BODY_SIZE as _, MODEL as _, RECORD as _,
    ROUTE_TYPE as _, RULES as _, TRANSFORMER_RULES as _,
};
use tidegate::plugin::log_plugin::{self as _, LogBatch as _, LogPlugin as _, milliseconds as _, without_retries as _};
use tidegate::plugin::loggly::{self as _, PLUGIN as _};
use tidegate::plugin::login::{self as _, Login as _};
use tidegate::plugin::lua::call::{self as _, FilteredChunk as _, LuaCall as _, LuaEnd as _, LuaPhase as _};
use tidegate::plugin::lua::chunk::{self as _, LuaChunk as _};
use tidegate::plugin::lua::context::{self as _, ContextTable as _, LuaContext as _};
use tidegate::plugin::lua::{
    self as _, check_available as _, check_functions as _, check_syntax as _, evaluate as _, function as _,
    render as _, run as _,
};
use tidegate::plugin::lua_policy::{self as _, LuaPolicy as _, UntrustedLua as _};
use tidegate::plugin::oauth2::{self as _, AUTHORIZATION_CODES as _, PLUGIN as _, TOKENS as _};
use tidegate::plugin::opentelemetry::{self as _, PLUGIN as _};
use tidegate::plugin::parameter::{
    self as _, ENCODED_ARGUMENT as _, ParameterValue as _, arguments as _, cookie_value as _, form_value as _,
    form_without as _, header_value as _, raw_arguments as _,
};
use tidegate::plugin::post_function::{self as _, PLUGIN as _};
use tidegate::plugin::pre_function::{self as _, PLUGIN as _};
use tidegate::plugin::prometheus::{self as _, PLUGIN as _};
use tidegate::plugin::proxy_cache::{self as _, PLUGIN as _};
use tidegate::plugin::queue as _;
use tidegate::plugin::queue::core::{self as _, QueueCore as _, QueueNotice as _, QueueOutput as _};
use tidegate::plugin::queue::driver::{self as _, DeliveryQueue as _, Sink as _};
use tidegate::plugin::queue::instance::{self as _, InstanceQueue as _};
use tidegate::plugin::queue::options::{self as _, QueueOptions as _, RECORD as _};
use tidegate::plugin::queue_totals::{self as _, CountedQueue as _, QueueDirectory as _, QueueTotals as _};
use tidegate::plugin::rate_limiting::{self as _, PLUGIN as _, is_strict as _};
use tidegate::plugin::redirect::{self as _, PLUGIN as _};
use tidegate::plugin::redis::{self as _, RECORD as _, fields_with as _};
use tidegate::plugin::request_edits::{
    self as _, BODY_LIMIT_EXCEEDED as _, DestinationEdits as _, RequestEdits as _, TargetEdit as _,
};
use tidegate::plugin::request_size_limiting::{self as _, PLUGIN as _};
use tidegate::plugin::request_termination::{self as _, PLUGIN as _};
use tidegate::plugin::request_transformer::{self as _, PLUGIN as _};
use tidegate::plugin::response_cache::key::{self as _, CacheKey as _, KeyHasher as _};
use tidegate::plugin::response_cache::{
    self as _, BODY_BYTES_MAX as _, CACHE_BYTES_MAX as _, CacheContent as _, FetchDecision as _, FetchGuard as _,
    ResponseCache as _, StoredResponse as _,
};
use tidegate::plugin::response_ratelimiting::{self as _, PLUGIN as _};
use tidegate::plugin::response_transformer::{self as _, PLUGIN as _};
use tidegate::plugin::scoped_instances::{self as _, RouteScope as _, ScopedInstances as _};
use tidegate::plugin::session::{self as _, PLUGIN as _, SESSIONS as _};
use tidegate::plugin::severity::{self as _, Severity as _, SeverityConfig as _};
use tidegate::plugin::sharded_map::{self as _, ShardedMap as _};
use tidegate::plugin::short_value::{self as _, after_text as _, number as _, text_of as _};
use tidegate::plugin::standard_webhooks::{self as _, PLUGIN as _};
use tidegate::plugin::stat_line::{
    self as _, ConsumerIdentifier as _, ExchangeFigure as _, ServiceIdentity as _, StatType as _, value_and_type as _,
};
use tidegate::plugin::statsd::{self as _, PLUGIN as _};
use tidegate::plugin::syslog::{self as _, PLUGIN as _};
use tidegate::plugin::tcp_log::{self as _, PLUGIN as _};
use tidegate::plugin::tickets::{self as _, TicketData as _, TicketIndex as _, TicketKind as _};
use tidegate::plugin::tools::entity_writer::{self as _, EntityWriteError as _, EntityWriter as _};
use tidegate::plugin::tools::http_url::{self as _, HttpUrl as _};
use tidegate::plugin::tools::log_feed::{self as _, LogFeed as _, LogLine as _, LogReceiver as _};
use tidegate::plugin::tools::outbound::{
    self as _, HttpCall as _, HttpProxy as _, HttpReply as _, Outbound as _, OutboundError as _, RemoteServer as _,
    SHOWN_BYTES_MAX as _, Security as _, StartTls as _, TcpCall as _, TcpSend as _, UdpSend as _, bracketed as _,
};
use tidegate::plugin::tools::tasks::{self as _, BackgroundTask as _, Tasks as _, TasksEnded as _};
use tidegate::plugin::tools::{self as _, BODY_BUFFER_BYTES as _, NodeIdentity as _, Tools as _};
use tidegate::plugin::trace as _;
use tidegate::plugin::trace::aws::{self as _, extract as _, inject as _};
use tidegate::plugin::trace::b3::{self as _, extract as _, inject as _, inject_single as _};
use tidegate::plugin::trace::context::{self as _, ReceivedContext as _, SentContext as _};
use tidegate::plugin::trace::datadog::{self as _, extract as _, inject as _, number as _};
use tidegate::plugin::trace::gcp::{self as _, extract as _, inject as _};
use tidegate::plugin::trace::jaeger::{self as _, extract as _, inject as _};
use tidegate::plugin::trace::ot::{self as _, extract as _, inject as _, logged_id as _};
use tidegate::plugin::trace::propagation::{self as _, HeaderFormat as _, Propagation as _};
use tidegate::plugin::trace::recorder::{
    self as _, ExchangePart as _, TraceRecorder as _, TracedPhase as _, TracedStep as _,
};
use tidegate::plugin::trace::report::{
    self as _, ExchangeClock as _, TraceReport as _, TryRecord as _, nanoseconds as _,
};
use tidegate::plugin::trace::request_headers::{self as _, RequestHeaders as _, set_baggage as _};
use tidegate::plugin::trace::sampling::{self as _, SpanSelection as _, TraceSettings as _, is_sampled as _};
use tidegate::plugin::trace::w3c::{self as _, extract as _, inject as _};
use tidegate::plugin::trace_ids::{self as _, SpanId as _, TraceId as _};
use tidegate::plugin::udp_log::{self as _, PLUGIN as _, UdpServer as _};
use tidegate::plugin::unique_numbers::{self as _, UniqueNumbers as _, hex as _};
use tidegate::plugin::zipkin::{self as _, PLUGIN as _};
use tidegate::plugin::{
    self as _, BodyFilter as _, BuildContext as _, BuildResult as _, Exchange as _, Phases as _, Plugin as _,
    PluginDefinition as _, PluginResponse as _, PluginState as _, ResponseStream as _, Resume as _, Scope as _,
    Step as _, StreamSession as _,
};
use tidegate::proxy::benchmark::{self as _, HeadRewriter as _};
use tidegate::proxy::options::{
    self as _, ClientLimits as _, ClientTimeouts as _, EnabledHeaders as _, ProxyOptions as _,
};
use tidegate::proxy::stream as _;
use tidegate::proxy::upstream::body_source::{self as _, BodySource as _, ClientFault as _};
use tidegate::proxy::upstream::connection_count::{self as _, UpstreamPermit as _};
use tidegate::proxy::upstream::connector::{self as _, UpstreamConnector as _};
use tidegate::proxy::upstream::dns_options::{
    self as _, CacheTimes as _, DnsOptions as _, OrderEntry as _, RecordOrder as _,
};
use tidegate::proxy::upstream::download::{self as _, Download as _};
use tidegate::proxy::upstream::edited_destinations::{self as _, EditedDestinations as _};
use tidegate::proxy::upstream::failure::{self as _, ResponseFault as _, UpstreamFailure as _, UpstreamTiming as _};
use tidegate::proxy::upstream::monitor::{self as _, start as _};
use tidegate::proxy::upstream::options::{self as _, UpstreamOptions as _, UpstreamTlsDefaults as _};
use tidegate::proxy::upstream::origin::{
    self as _, IoTimeouts as _, Origin as _, OriginCache as _, OriginTarget as _, TargetUse as _,
};
use tidegate::proxy::upstream::stream::{self as _, UpstreamStream as _};
use tidegate::proxy::upstream::tries::{
    self as _, RequestBody as _, UpstreamRequest as _, UpstreamResponse as _, send as _,
};
use tidegate::proxy::upstream::upstream_targets::{self as _, WorkerSelectors as _};
use tidegate::proxy::upstream::{self as _, SharedNameCache as _};
use tidegate::proxy::{self as _, Proxy as _};
use tidegate::router::compiled::{self as _, CompiledRule as _, PathCaptures as _, compile as _};
use tidegate::router::explain::{self as _, ExplainedRule as _};
use tidegate::router::expression::compile::{self as _, ExpressionRule as _, compile as _, restrict as _};
use tidegate::router::expression::{self as _, validate as _};
use tidegate::router::flavor::{self as _, RouterFlavor as _};
use tidegate::router::{
    self as _, RequestOrigin as _, RouteMatch as _, RouteQuery as _, RouteRule as _, RouteRuleError as _, Router as _,
};
use tidegate::snapshot as _;
use tidegate::snapshot::affinity::{
    self as _, AffinityRequest as _, TargetKey as _, sticky_cookie as _, target_key as _,
};
use tidegate::snapshot::build::{self as _, SnapshotBuilder as _};
use tidegate::snapshot::compile_cache::{
    self as _, CachedEntity as _, CompileCache as _, CompileOutput as _, Recompiled as _, compile_output as _,
};
use tidegate::snapshot::compiled::{self as _, BuildError as _, EntityList as _, MatchedRoute as _, Snapshot as _};
use tidegate::snapshot::live::{self as _, LiveSnapshot as _, SnapshotHandle as _, SnapshotReader as _};
use tidegate::snapshot::plan::{self as _, Destination as _, Protocols as _, RoutePlan as _, ServiceBackend as _};
use tidegate::snapshot::target_groups::{self as _, TargetGroups as _};
use tidegate::snapshot::upstream_group::{self as _, HashInput as _, UpstreamGroup as _, UpstreamSettings as _};
use tidegate::snapshot::upstream_path::{self as _, RequestPath as _, UpstreamPath as _, stripped_prefix as _};
use tidegate::snapshot::upstream_tls::{self as _, UpstreamTls as _};
use tidegate::store::declarative::{self as _, DeclarativeStore as _};
use tidegate::store::embedded::{self as _, EmbeddedStore as _};
use tidegate::store::ledger::{self as _, Ledger as _, WAITING_MAX as _, WriteError as _};
use tidegate::store::local_snapshot::{self as _, LoadedSnapshot as _, LocalSnapshot as _};
use tidegate::store::postgres::{
    self as _, KongRelease as _, KongTables as _, MigrationStatus as _, PostgresOptions as _, PostgresStore as _,
    bootstrap as _, status as _, up as _,
};
use tidegate::store::{
    self as _, ConfirmedRevision as _, MergeCommit as _, ReplicatedContents as _, Store as _, StoreContents as _,
    StoreError as _, StoreUpdates as _, Transaction as _,
};
use tidegate::traffic::durations::{self as _, BUCKETS as _, Durations as _, bucket as _};
use tidegate::traffic::history::{
    self as _, HistoryRecorder as _, RouteTraffic as _, SECONDS_MAX as _, TrafficHistory as _,
};
use tidegate::traffic::requests::{
    self as _, FinishedRequest as _, NamedId as _, RequestEvent as _, RequestFeed as _, RequestFilter as _,
    ShownRequest as _,
};
use tidegate::traffic::{self as _, Traffic as _};
use tidegate::{KONG_VERSION as _, VERSION as _};

/// Names the methods of a type.
macro_rules! methods {
    ($type:ty: $($method:ident)*) => {
        const _: () = { $(let _ = <$type>::$method;)* };
    };
}

/// Compiles a file of paths with `released` standing for a crate.
macro_rules! paths_of {
    ($module:ident, $released:path, $file:literal) => {
        mod $module {
            use $released as released;
            include!($file);
        }
    };
}

paths_of!(program, tidegate, "releases/6f5f7513/paths/tidegate.rs.in");
paths_of!(core_through_the_program, tidegate, "releases/6f5f7513/paths/core.rs.in");
paths_of!(core_crate, tidegate_core, "releases/6f5f7513/paths/core.rs.in");
paths_of!(plugins_crate, tidegate_plugins, "releases/6f5f7513/paths/plugins.rs.in");
paths_of!(proto_crate, tidegate_proto, "releases/6f5f7513/paths/proto.rs.in");

mod cc4bbc6f {
    paths_of!(program, tidegate, "releases/cc4bbc6f/paths/tidegate.rs.in");
    paths_of!(admin_crate, tidegate_admin, "releases/cc4bbc6f/paths/admin.rs.in");
    paths_of!(core_crate, tidegate_core, "releases/cc4bbc6f/paths/core.rs.in");
    paths_of!(limits_crate, tidegate_limits, "releases/cc4bbc6f/paths/limits.rs.in");
    paths_of!(plugins_crate, tidegate_plugins, "releases/cc4bbc6f/paths/plugins.rs.in");
    paths_of!(proto_crate, tidegate_proto, "releases/cc4bbc6f/paths/proto.rs.in");
    paths_of!(proxy_crate, tidegate_proxy, "releases/cc4bbc6f/paths/proxy.rs.in");
    paths_of!(snapshot_crate, tidegate_snapshot, "releases/cc4bbc6f/paths/snapshot.rs.in");
    paths_of!(store_crate, tidegate_store, "releases/cc4bbc6f/paths/store.rs.in");

    paths_of!(admin_through_the_program, tidegate::admin, "releases/cc4bbc6f/paths/admin.rs.in");
    paths_of!(cluster_through_the_program, tidegate::cluster, "releases/cc4bbc6f/paths/cluster.rs.in");
    paths_of!(proxy_through_the_program, tidegate::proxy, "releases/cc4bbc6f/paths/proxy.rs.in");
    paths_of!(snapshot_through_the_program, tidegate::snapshot, "releases/cc4bbc6f/paths/snapshot.rs.in");
    paths_of!(store_through_the_program, tidegate::store, "releases/cc4bbc6f/paths/store.rs.in");
    paths_of!(core_through_the_program, crate::cc4bbc6f::core_modules, "releases/cc4bbc6f/paths/core.rs.in");

    /// Stands in for `tidegate-core`. The modules that the crate `tidegate` re-exports are taken from there.
    mod core_modules {
        pub use tidegate::{balancer, counter, entity, http1, listen, pace, plugin, router, traffic};
        pub use tidegate_core::*;
    }
}

paths_of!(eb3eec13, tidegate, "releases/eb3eec13/paths/tidegate.rs.in");
paths_of!(f811cbd6, tidegate, "releases/f811cbd6/paths/tidegate.rs.in");
paths_of!(release_2824fb2d, tidegate, "releases/2824fb2d/paths/tidegate.rs.in");
