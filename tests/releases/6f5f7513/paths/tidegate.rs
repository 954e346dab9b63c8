use released::admin::{
    self as _, Admin as _, AdminHandles as _, AdminOptions as _, LogLevel as _, audit_log as _, node_queries as _,
    web_origin as _,
};
use released::{
    self as _, KONG_VERSION as _, VERSION as _, balancer as _, counter as _, http1 as _, listen as _, pace as _,
    router as _, traffic as _,
};
methods!(released::admin::Admin: start admin_addresses status_addresses drain);
use released::cli::{self as _, run as _};
use released::cluster::core::clock_sync::{self as _, ClockSync as _, OFFSET_MAX_MS as _};
use released::cluster::core::{self as _};
use released::cluster::{self as _};
methods!(released::cluster::core::clock_sync::ClockSync: on_sample offset_ms skew_ms is_skewed);
use released::cluster::core::cluster_id::{self as _, CLUSTER_ID as _, is_replaced_by as _};
use released::cluster::core::count_book::{
    self as _, CountBook as _, CounterId as _, CountingProcess as _, FOLDED as _, HashKey as _, MergeRules as _,
    ProcessId as _, ProcessTable as _, SIGN_OF_LIFE_MS as _, Total as _,
};
methods!(released::cluster::core::count_book::CountBook: new totals len is_empty totals_of by_key reader includes shared_beyond parts restore_shared restore_local);
use released::cluster::core::databases::{self as _, DatabaseRelation as _, OwnDatabase as _};
methods!(released::cluster::core::databases::DatabaseRelation: name);
use released::cluster::core::hybrid_clock::{
    self as _, AHEAD_MAX_MS as _, HybridClock as _, TIMESTAMP_MAX as _, timestamp_at as _, unix_ms_of as _,
};
methods!(released::cluster::core::hybrid_clock::HybridClock: resume_after stamp observe last);
use released::cluster::core::members::{
    self as _, ClockSample as _, DEAD_MS as _, MemberEvent as _, Members as _, PEERS_MAX as _, RELAY_REQUEST as _,
    SUSPECT_MS as _,
};
methods!(released::cluster::core::members::Members: new on view due_to_dial check_peers wake_ms due_heartbeats clock_sample reports_in to_forward);
use released::cluster::core::plausibility::{
    self as _, AHEAD_MAX_MS as _, COUNT_MAX as _, RETRY_MS as _, heartbeat_violation as _, remove_future_records as _,
    remove_future_spans as _, span_violation as _, spans_frame_violation as _, spans_violation as _,
    vector_violation as _,
};
use released::cluster::core::problems::{self as _, ProblemBoard as _};
methods!(released::cluster::core::problems::ProblemBoard: clear update list);
use released::cluster::core::refusal::{self as _, HandshakeRefusal as _, RefusalCause as _};
use released::cluster::core::registers::{
    self as _, AdoptionPlan as _, Presence as _, RegisterEntry as _, Registers as _, TOMBSTONE_AGE_MS as _,
    TOMBSTONES_MAX as _,
};
methods!(released::cluster::core::registers::Registers: stamp_of timestamp_of winners merge set plan_adoption apply_adoption iter_after purge_tombstones latest_timestamp len is_empty tombstones);
methods!(released::cluster::core::registers::RegisterEntry: age_ms);
use released::cluster::core::replica::{
    self as _, PULL_NUMBER as _, Replica as _, ReplicaInput as _, ReplicaOutput as _,
};
methods!(released::cluster::core::replica::Replica: new on wake_ms vector);
use released::cluster::core::replica_storage::{self as _, ReplicaStorage as _};
use released::cluster::core::retired_origins::{
    self as _, KIND as _, ORIGINS_KEPT as _, RetiredOrigins as _, SUM as _, can_apply as _, choose as _, document as _,
    parse as _,
};
methods!(released::cluster::core::retired_origins::RetiredOrigins: insert contains is_empty count expand reduce);
use released::cluster::core::rights::{
    self as _, AssignmentVersion as _, Estate as _, LEAD_S as _, Now as _, PROMISE as _, PersistedShares as _,
    Promise as _, Rights as _, RightsIdentity as _, RightsInput as _, RightsOutput as _, Roster as _,
    ShareAssignment as _, StrictFacts as _, StrictStatus as _, TransferStats as _,
};
methods!(released::cluster::core::rights::Rights: new on poll wake_ms set_limits confirm_assignment needs_confirmation confirm_first_disk roster status share stats share_at);
use released::cluster::core::single_node::{self as _, SingleNodeCluster as _};
use released::cluster::core::tally::{
    self as _, PartitionPolicy as _, SHARED_COUNTERS_MAX as _, Tally as _, TallyIdentity as _, TallyInput as _,
    TallyOptions as _, TallyOutput as _,
};
methods!(released::cluster::core::tally::Tally: new on on_left poll scan_interval_ms wake_ms);
use released::cluster::core::view::{
    self as _, Cluster as _, ClusterStats as _, ClusterView as _, CounterUsage as _, HOSTNAME as _, LimitStats as _,
    Member as _, MemberState as _, PeerAnswer as _, QueryResponder as _, Reachability as _, keep_most_used as _,
};
methods!(released::cluster::core::view::Reachability: name);
methods!(released::cluster::core::view::MemberState: name);
methods!(released::cluster::core::view::ClusterView: has_mesh);
methods!(released::cluster::core::view::LimitStats: from_counters);
use released::cluster::core::writer::{
    self as _, Writer as _, WriterComparison as _, is_origin_of as _, origin_of as _, successor as _,
};
methods!(released::cluster::core::writer::Writer: new origin set_outdated renewed);
use released::cluster::driver::strict::{
    self as _, StrictConfig as _, StrictOptions as _, as_millis as _, config_inputs as _, load as _, log_status as _,
    persist as _, run_standalone as _, write_file as _,
};
use released::cluster::driver::{self as _, ClusterOptions as _, start as _};
use released::cluster::membership::{self as _, Membership as _};
methods!(released::cluster::membership::Membership: start connected disconnected receive addresses);
use released::cluster::membership::seeds::{self as _, Seeds as _, look_up as _};
methods!(released::cluster::membership::seeds::Seeds: new due_to_look_up due_to_dial);
use released::cluster::transport::{
    self as _, EventSenders as _, Identity as _, Mesh as _, MeshEvent as _, MeshOptions as _, identity as _,
    secret as _,
};
methods!(released::cluster::transport::Mesh: start hello listen dial dial_vacancies send broadcast send_counts fetch query query_peer rtt disconnect count_violation stats close);
use released::cluster::transport::auth::identity::{
    self as _, CertificateName as _, Credentials as _, Identity as _, LeafCertificate as _, certificate_name as _,
    counter_key as _, crypto_provider as _, ticket_secret as _,
};
use released::cluster::transport::auth::{self as _};
methods!(released::cluster::transport::auth::identity::Credentials: load requires_proof);
use released::cluster::transport::auth::secret::{self as _, ClusterSecret as _, is_weak as _};
methods!(released::cluster::transport::auth::secret::ClusterSecret: derive counter_key ticket_secret);
use released::entity::{
    self as _, acl as _, acme_storage as _, basicauth_credential as _, batch as _, bounded_regex as _,
    bounded_tree as _, ca_certificate as _, cache_purge as _, certificate as _, check as _, checked as _,
    child_list as _, consumer as _, consumer_group as _, consumer_group_consumer as _, fields as _, filter_chain as _,
    foreign as _, form as _, format as _, hmacauth_credential as _, jwt_secret as _, key as _, key_set as _,
    keyauth_credential as _, kong_import as _, lua_table as _, oauth2_authorization_code as _, oauth2_credential as _,
    oauth2_token as _, path as _, plugin as _, plugin_declaration as _, recheck as _, rejection as _, route as _,
    rules as _, service as _, session as _, shorthand as _, sni as _, strict_weights as _, target as _,
    unknown_kind as _, upstream as _, upstream_tags as _, url as _, vault as _, violations as _, x509 as _,
};
use released::node::{self as _, command as _, settings as _};
use released::plugin::{
    self as _, acl as _, acme as _, ai_prompt_decorator as _, ai_prompt_guard as _, ai_prompt_template as _,
    ai_proxy as _, ai_request_transformer as _, ai_response_transformer as _, authentication as _, aws_lambda as _,
    azure_functions as _, basic_auth as _, body as _, bot_detection as _, broken as _, bundled as _,
    correlation_id as _, cors as _, custom_fields as _, datadog as _, exchange_details as _, exchange_metrics as _,
    exchange_summary as _, export_sink as _, extensions as _, fields as _, file_log as _, functions as _, groups as _,
    grpc_gateway as _, grpc_web as _, header_config as _, header_lines as _, hmac_auth as _, http_log as _,
    ip_restriction as _, jwt as _, key_auth as _, ldap_auth as _, lenient_base64 as _, llm as _, log_plugin as _,
    loggly as _, login as _, lua as _, lua_policy as _, oauth2 as _, opentelemetry as _, parameter as _,
    post_function as _, pre_function as _, prometheus as _, proxy_cache as _, queue as _, queue_totals as _,
    rate_limiting as _, redirect as _, redis as _, request_edits as _, request_size_limiting as _,
    request_termination as _, request_transformer as _, response_cache as _, response_ratelimiting as _,
    response_transformer as _, scoped_instances as _, session as _, severity as _, sharded_map as _, short_value as _,
    standard_webhooks as _, stat_line as _, statsd as _, syslog as _, tcp_log as _, tickets as _, trace_ids as _,
    udp_log as _, unique_numbers as _, zipkin as _,
};
use released::proxy::{self as _, Proxy as _};
methods!(released::proxy::Proxy: start addresses drain);
use released::proxy::benchmark::{self as _, HeadRewriter as _};
methods!(released::proxy::benchmark::HeadRewriter: rewrite);
use released::proxy::options::{
    self as _, ClientLimits as _, ClientTimeouts as _, EnabledHeaders as _, ProxyOptions as _,
};
use released::proxy::stream::{self as _};
use released::proxy::upstream::body_source::{self as _, BodySource as _, ClientFault as _};
use released::proxy::upstream::connection_count::{self as _, UpstreamPermit as _};
use released::proxy::upstream::connector::{self as _, UpstreamConnector as _};
use released::proxy::upstream::{self as _, SharedNameCache as _};
methods!(released::proxy::upstream::connector::UpstreamConnector: new counted_in);
use released::proxy::upstream::dns_options::{
    self as _, CacheTimes as _, DnsOptions as _, OrderEntry as _, RecordOrder as _,
};
methods!(released::proxy::upstream::dns_options::OrderEntry: parse);
methods!(released::proxy::upstream::dns_options::RecordOrder: types);
use released::proxy::upstream::download::{self as _, Download as _};
methods!(released::proxy::upstream::download::Download: begin ready slices consume is_last is_ended is_upload_finished remaining buffer_bytes take_trailers recycle into_tunnel idle_timeout);
use released::proxy::upstream::edited_destinations::{self as _, EditedDestinations as _};
methods!(released::proxy::upstream::edited_destinations::EditedDestinations: edited);
use released::proxy::upstream::failure::{self as _, ResponseFault as _, UpstreamFailure as _, UpstreamTiming as _};
use released::proxy::upstream::monitor::{self as _, start as _};
use released::proxy::upstream::options::{self as _, UpstreamOptions as _, UpstreamTlsDefaults as _};
use released::proxy::upstream::origin::{
    self as _, IoTimeouts as _, Origin as _, OriginCache as _, OriginTarget as _, TargetUse as _,
};
methods!(released::proxy::upstream::origin::OriginCache: origin_of);
methods!(released::proxy::upstream::origin::Origin: new);
use released::proxy::upstream::stream::{self as _, UpstreamStream as _};
use released::proxy::upstream::tries::{
    self as _, RequestBody as _, UpstreamRequest as _, UpstreamResponse as _, send as _,
};
use released::proxy::upstream::upstream_targets::{self as _, WorkerSelectors as _};
use released::settings::{self as _, Settings as _};
methods!(released::settings::Settings: load warnings);
use released::settings::cluster::{self as _, ClusterSettings as _};
methods!(released::settings::cluster::ClusterSettings: read);
use released::settings::database::{self as _, Database as _, DeclarativeSettings as _, PostgresSettings as _};
methods!(released::settings::database::Database: read name);
use released::settings::dns::{self as _, dns_options as _};
use released::settings::edge::{self as _, AdminSettings as _, ClientCertificates as _, ProxySettings as _};
methods!(released::settings::edge::ProxySettings: read);
methods!(released::settings::edge::AdminSettings: read is_open);
use released::settings::general::{self as _, DrainSettings as _, LogSettings as _, NodeSettings as _};
methods!(released::settings::general::NodeSettings: declarations read);
methods!(released::settings::general::LogSettings: read);
use released::settings::listen::{
    self as _, IpOrName as _, ListenEntry as _, host_and_port as _, host_name as _, parse as _,
};
methods!(released::settings::listen::ListenEntry: is_loopback ssl port document addresses);
use released::settings::raw::{
    self as _, DEFAULT_FILES as _, RawSettings as _, SettingsSources as _, environment as _, without_effect as _,
};
methods!(released::settings::raw::RawSettings: collect text);
use released::settings::reader::{self as _, SettingsReader as _, duration as _, size as _};
methods!(released::settings::reader::SettingsReader: new add_problem into_problems has_problems text flag list number whole seconds listeners document);
use released::settings::table::{self as _, PROPERTIES as _, property as _};
use released::settings::tls::{self as _, server_options as _};
use released::settings::value::{self as _, SettingValue as _, ValueType as _, items as _};
methods!(released::settings::value::SettingValue: to_json);
use released::snapshot::affinity::{
    self as _, AffinityRequest as _, TargetKey as _, sticky_cookie as _, target_key as _,
};
use released::snapshot::build::{self as _, SnapshotBuilder as _};
use released::snapshot::{self as _};
methods!(released::snapshot::build::SnapshotBuilder: new with_router_flavor with_region build update);
use released::snapshot::compile_cache::{
    self as _, CachedEntity as _, CompileCache as _, CompileOutput as _, Recompiled as _, compile_output as _,
};
use released::snapshot::compiled::{self as _, BuildError as _, EntityList as _, MatchedRoute as _, Snapshot as _};
methods!(released::snapshot::compiled::Snapshot: find explain plan captures);
use released::snapshot::live::{self as _, LiveSnapshot as _, SnapshotHandle as _, SnapshotReader as _};
methods!(released::snapshot::live::LiveSnapshot: load publish publications upstream_changes wait_for reader);
methods!(released::snapshot::live::SnapshotReader: load);
use released::snapshot::plan::{self as _, Destination as _, Protocols as _, RoutePlan as _, ServiceBackend as _};
methods!(released::snapshot::plan::Protocols: from_names https_only any_grpc is_empty);
use released::snapshot::target_groups::{self as _, TargetGroups as _};
methods!(released::snapshot::target_groups::TargetGroups: get named iter);
use released::snapshot::upstream_group::{self as _, HashInput as _, UpstreamGroup as _, UpstreamSettings as _};
methods!(released::snapshot::upstream_group::UpstreamGroup: set_health resume_paused log_availability);
methods!(released::snapshot::upstream_group::UpstreamSettings: new);
use released::snapshot::upstream_path::{self as _, RequestPath as _, UpstreamPath as _, stripped_prefix as _};
methods!(released::snapshot::upstream_path::UpstreamPath: new write);
use released::snapshot::upstream_tls::{self as _, UpstreamTls as _};
methods!(released::snapshot::upstream_tls::UpstreamTls: new);
use released::store::declarative::{self as _, DeclarativeStore as _};
use released::store::{
    self as _, ConfirmedRevision as _, CountTable as _, MergeCommit as _, ReplicatedContents as _, Store as _,
    StoreContents as _, StoreError as _, StoreUpdates as _, StoredBook as _, Transaction as _,
};
methods!(released::store::declarative::DeclarativeStore: open);
use released::store::embedded::{self as _, EmbeddedStore as _};
methods!(released::store::embedded::EmbeddedStore: open);
use released::store::ledger::{self as _, Ledger as _, WAITING_MAX as _, WriteError as _};
methods!(released::store::ledger::Ledger: new store problems entities contents announced in_force_since apply_updates replace_all reachable revisions has_unconfirmed);
use released::store::local_snapshot::{self as _, LoadedSnapshot as _, LocalSnapshot as _};
methods!(released::store::local_snapshot::LocalSnapshot: load save_entities save);
use released::store::postgres::{
    self as _, KongRelease as _, KongTables as _, MigrationStatus as _, PostgresAccess as _, PostgresOptions as _,
    PostgresStore as _, bootstrap as _, status as _, up as _,
};
