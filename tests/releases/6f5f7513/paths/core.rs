use released::balancer::{self as _, AddressSequence as _, RoundRobin as _};
use released::{self as _};
methods!(released::balancer::RoundRobin: start);
methods!(released::balancer::AddressSequence: next_by_weight next_index);
use released::balancer::address_health::{self as _, AddressHealth as _};
methods!(released::balancer::address_health::AddressHealth: new state report set_manually record_connect_time connect_time active record_result resume);
use released::balancer::capacity_queue::{self as _, CapacityQueue as _, QueuePlace as _};
methods!(released::balancer::capacity_queue::CapacityQueue: enter);
methods!(released::balancer::capacity_queue::QueuePlace: woken);
use released::balancer::checks::{
    self as _, CheckRules as _, GRPC_PROBE_HEADER as _, ProbeKind as _, ProbeOptions as _, StatusSet as _,
};
methods!(released::balancer::checks::StatusSet: contains);
methods!(released::balancer::checks::CheckRules: event);
methods!(released::balancer::checks::ProbeOptions: for_streams only_connects is_grpc check_interval interval);
use released::balancer::circuit_breaker::{self as _, CircuitBreaker as _};
methods!(released::balancer::circuit_breaker::CircuitBreaker: record resume);
use released::balancer::health::{self as _, HealthEvent as _, HealthLimits as _, HealthState as _, HealthStatus as _};
methods!(released::balancer::health::HealthState: set_manually paused is_available after to_bits from_bits);
use released::balancer::manual_health::{self as _, ManualHealth as _};
use released::balancer::pool::{
    self as _, AddressPool as _, Algorithm as _, Locality as _, PoolAddress as _, PoolOptions as _, PoolTarget as _,
    TargetResolution as _, UNUSED as _,
};
methods!(released::balancer::pool::PoolAddress: priority);
methods!(released::balancer::pool::AddressPool: new is_pending is_healthy token);
use released::balancer::probe_schedule::{self as _, ProbeSchedule as _, ProbedAddress as _};
methods!(released::balancer::probe_schedule::ProbedAddress: new);
methods!(released::balancer::probe_schedule::ProbeSchedule: finish);
use released::balancer::probe_sharing::{self as _, ProbeFailure as _, ProbeSharing as _};
methods!(released::balancer::probe_sharing::ProbeSharing: set_nodes is_prober report take_failures);
use released::balancer::region::{self as _, region_of as _};
use released::balancer::resolved_hosts::{self as _, HostAddress as _, HostResult as _};
use released::balancer::retry_budget::{self as _, RetryBudget as _, RetryRecord as _};
methods!(released::balancer::retry_budget::RetryBudget: record_request allow_retry used);
methods!(released::balancer::retry_budget::RetryRecord: add used);
use released::balancer::selector::{
    self as _, AddressFull as _, ChoiceInput as _, Selector as _, TargetLease as _, WorkerAddress as _,
};
methods!(released::balancer::selector::WorkerAddress: target);
methods!(released::balancer::selector::Selector: new without_traffic pool choose choose_avoiding take_shared_turn record_latency);
methods!(released::balancer::selector::TargetLease: new);
use released::balancer::shared_pool::{self as _, SharedPool as _};
methods!(released::balancer::shared_pool::SharedPool: current configure names set_addresses suspect resume_paused update_distances set_health reset_health manual_changes next_change_ms generation);
use released::balancer::wheel::{self as _, turns as _};
use released::balancer::xxhash32::{self as _, xxhash32 as _};
use released::counter::{
    self as _, AdmissionMode as _, AnyLimit as _, AnyPeriod as _, AnyReading as _, AnyWindow as _, ChangeMarks as _,
    Charge as _, Consistency as _, CounterHandle as _, CounterName as _, CounterOptions as _, CounterReading as _,
    CounterStats as _, Counters as _, DrainStatus as _, Limit as _, PeerUsage as _, Period as _, ScanCursor as _,
    ShadowRefusals as _, ShadowedSubject as _, Verdict as _, Window as _, WindowCounts as _,
};
use tidegate_core::clock::{self as _, unix_ms as _, unix_s as _, until_next as _};
methods!(released::counter::Counters: new subject hit usage add add_any window_counts name_of drain read read_any find publish_previous scan expire set_offset_ms set_peers on_wakeup arm_wakeup stats shadow strict credits node_usage cluster_ms in_progress);
use released::counter::budget::{
    self as _, Budget as _, BudgetBalance as _, BudgetClaim as _, BudgetShortage as _, Reservation as _,
};
use released::counter::in_progress::{
    self as _, InProgress as _, PeerPlaces as _, Place as _, PlaceLimit as _, PlaceOutcome as _, PlaceReport as _,
    PlaceStats as _, QueuedPlace as _,
};
methods!(released::counter::in_progress::InProgress: take read stats join changed report reported peer);
methods!(released::counter::in_progress::QueuedPlace: wait);
methods!(released::counter::in_progress::PeerPlaces: receive);
use released::counter::strict::{
    self as _, ConfiguredLimit as _, CounterFamily as _, Donation as _, InheritedShare as _, LostWindows as _,
    Lowering as _, Lowerings as _, RecordedFamilies as _, ReservationWait as _, RightProspect as _, RightWait as _,
    STRICT_LIMIT_MAX as _, SavedRights as _, SavedWindow as _, ShareSchedule as _, StrictCounters as _,
    StrictReading as _, StrictStats as _, StrictSubject as _, WindowRights as _, is_long as _,
};
methods!(released::counter::strict::StrictCounters: new timed_out set_schedule set_longest set_families set_lowerings unsettled settle set_ceiling set_limit family is_lost carry_counts_over counted_by lost lose_open_windows set_prospect waiting set_exhausted close restore inherit inherited suspend share take_refused_early take_early_length_s drain_changed drain_changed_any expire stats);
use released::counter::strict::share::{self as _, SHARE_PLACES as _, SHARE_PLACES_LOG2 as _, Share as _};
methods!(released::counter::strict::share::Share: new bounds fraction intersection is_within rights);
use released::counter::usage::{self as _, Meter as _, NodeUsage as _, UsageQuery as _};
methods!(released::counter::usage::Meter: new);
use released::counter::usage::credits::{self as _, CREDITS_MAX as _, Credit as _, Credits as _, WindowCredit as _};
methods!(released::counter::usage::credits::Credit: new);
methods!(released::counter::usage::credits::WindowCredit: on_node);
methods!(released::counter::usage::credits::Credits: in_window);
use released::entity::catalog::{
    self as _, Catalog as _, CatalogPage as _, ListFilter as _, TagFilter as _, references as _, unique_keys as _,
};
use released::entity::{self as _, Change as _, Doc as _, Entity as _, Kind as _, Reference as _, StampedChange as _};
methods!(released::entity::catalog::Catalog: empty revision get by_key all named after everything digest count page tagged apply release);
use released::entity::catalog::conflicts::{self as _, DanglingReference as _, EntitiesInForce as _, KeyConflict as _};
use released::entity::catalog::draft::{self as _, Draft as _};
methods!(released::entity::catalog::draft::Draft: new following recording outcome apply reset get by_key by_unique_together children digest insert put delete delete_expired release into_changes);
use released::entity::catalog::journal::{self as _, JournalPosition as _};
use released::entity::catalog::lookup::{self as _, Lookup as _};
use released::entity::declarative::{
    self as _, ConfigErrors as _, JsonProblem as _, LoadedConfig as _, Outline as _, check as _, export as _,
    load as _, parse as _,
};
methods!(released::entity::declarative::LoadedConfig: entities import warnings);
methods!(released::entity::declarative::Outline: check);
use released::entity::declarative::kong_import::{self as _, KongImport as _, RefusedRow as _, SkippedRows as _};
methods!(released::entity::declarative::kong_import::KongImport: new add_workspace needs_newest_first add into_entities);
use released::entity::declare::check::{
    self as _, REQUIRED as _, UNKNOWN as _, all as _, integer as _, is_nonempty as _, matches as _, one as _, uuid as _,
};
use released::entity::declare::fields::{
    self as _, CREATED_AT as _, ID as _, NAME as _, PROTOCOL as _, PROTOCOLS as _, TAGS as _, UPDATED_AT as _,
    timeout as _,
};
use released::entity::declare::format::{
    self as _, COOKIE_NAME as _, HEADER_NAME as _, HOST as _, HOST_WITH_OPTIONAL_PORT as _, HTTP_METHOD as _,
    IP_OR_CIDR as _, PATH as _, ROUTE_HEADER_NAME as _, ROUTE_HOST as _, ROUTER_PATH as _, SNI as _, TAG as _,
    UPSTREAM_NAME as _, URL as _, UTF8_NAME as _, WILDCARD_HOST as _,
};
use released::entity::declare::rules::{self as _, is_vault_reference as _, run as _, value_at as _};
use released::entity::declare::violations::{self as _, Violation as _, Violations as _};
use released::entity::declare::{
    self as _, Auto as _, Check as _, ChildList as _, CrossEntityCheck as _, Declaration as _, DeletionCheck as _,
    DescribedCheck as _, DocumentRule as _, EntityLookup as _, Field as _, FieldDeprecation as _, FieldMatch as _,
    FieldType as _, ForbiddenValue as _, HashSecrets as _, KindEndpoint as _, LinkedList as _, Literal as _,
    Nesting as _, OnDelete as _, OnKeyConflict as _, Override as _, PluginFields as _, ProposedWrite as _,
    RecordSchema as _, Replacement as _, Rewrite as _, Shorthand as _, StringFormat as _, Variant as _, Variants as _,
    Violation as _,
};
methods!(released::entity::declare::violations::Violations: into_doc message is_empty);
use released::entity::descriptions::{self as _, Descriptions as _, nested_fields as _, of_kind as _};
methods!(released::entity::descriptions::Descriptions: parse find);
use released::entity::doc::{self as _, Doc as _, Reference as _};
use released::entity::kind::{self as _, Kind as _};
methods!(released::entity::kind::Kind: all of declaration named);
use released::entity::kind::plugin_declaration::{
    self as _, ConfigNotice as _, ConfigReview as _, EntityReview as _, PluginDeclaration as _, Plugins as _,
    SchemaProgram as _, UnsupportedPlugins as _,
};
methods!(released::entity::kind::plugin_declaration::PluginDeclaration: notices);
methods!(released::entity::kind::plugin_declaration::Plugins: with_policy only with_kind with_custom with_absent without with_review with_entity_review review declared named iter refusal without_effect);
use released::entity::kind::unknown_kind::{self as _};
use released::entity::kinds::acme_storage::{self as _, DECLARATION as _};
use released::entity::kinds::automatic_weights::{self as _, AutomaticWeights as _, DECLARATION as _, ENTITY_ID as _};
use released::entity::kinds::ca_certificate::{self as _, CaCertificate as _, DECLARATION as _};
use released::entity::kinds::cache_purge::{self as _, DECLARATION as _, TTL_S as _};
use released::entity::kinds::certificate::{self as _, CertificatePairs as _, DECLARATION as _};
use released::entity::kinds::consumer::{self as _, Consumer as _, DECLARATION as _};
use released::entity::kinds::consumer_group::{self as _, ConsumerGroup as _, DECLARATION as _};
use released::entity::kinds::consumer_group_consumer::{self as _, DECLARATION as _, GroupMembership as _};
use released::entity::kinds::credentials::acl::{self as _, AclMembership as _, DECLARATION as _};
use released::entity::kinds::credentials::basicauth_credential::{
    self as _, BasicauthCredential as _, DECLARATION as _, password_digest as _, password_hash as _,
};
use released::entity::kinds::credentials::hmacauth_credential::{self as _, DECLARATION as _, HmacauthCredential as _};
use released::entity::kinds::credentials::jwt_secret::{self as _, DECLARATION as _, JwtSecret as _, public_key as _};
use released::entity::kinds::credentials::keyauth_credential::{self as _, DECLARATION as _, KeyauthCredential as _};
use released::entity::kinds::credentials::mtls_auth_credential::{
    self as _, DECLARATION as _, MtlsAuthCredential as _,
};
use released::entity::kinds::credentials::oauth2_authorization_code::{
    self as _, DECLARATION as _, Oauth2AuthorizationCode as _,
};
use released::entity::kinds::credentials::oauth2_credential::{
    self as _, ClientType as _, DECLARATION as _, Oauth2Credential as _, verify_secret as _,
};
use released::entity::kinds::credentials::{self as _};
use released::entity::kinds::{self as _};
methods!(released::entity::kinds::credentials::oauth2_credential::ClientType: name);
use released::entity::kinds::credentials::oauth2_token::{self as _, DECLARATION as _, Oauth2Token as _};
use released::entity::kinds::credentials::session::{self as _, DECLARATION as _, StoredSession as _};
use released::entity::kinds::filter_chain::{self as _, DECLARATION as _};
use released::entity::kinds::key::{self as _, DECLARATION as _};
use released::entity::kinds::key_set::{self as _, DECLARATION as _};
use released::entity::kinds::plugin::{self as _, DECLARATION as _, PluginInstance as _, is_for_streams_only as _};
use released::entity::kinds::route::{
    self as _, DECLARATION as _, Route as _, RouteAddress as _, SNIS_NEED_TLS as _, WITH_EXPRESSIONS as _,
};
use released::entity::kinds::service::{self as _, DECLARATION as _, Service as _, TlsSans as _};
methods!(released::entity::kinds::service::TlsSans: is_empty);
use released::entity::kinds::service_tags::{self as _, selects_http2 as _};
use released::entity::kinds::sni::{self as _, DECLARATION as _, Sni as _};
use released::entity::kinds::streams::{
    self as _, ProxyProtocol as _, STREAM_MARKERS as _, STREAM_PROTOCOLS as _, has_stream_protocol as _,
    runs_for_streams as _,
};
methods!(released::entity::kinds::streams::ProxyProtocol: of_service);
use released::entity::kinds::strict_weights::{self as _, DECLARATION as _, NODES_MAX as _, StrictWeights as _};
use released::entity::kinds::target::{self as _, DECLARATION as _, Target as _, normalised as _};
use released::entity::kinds::upstream::{
    self as _, ActiveChecks as _, DECLARATION as _, HealthChecks as _, HealthyRule as _, PassiveChecks as _,
    UnhealthyRule as _, Upstream as _, tcp_checks_notice as _,
};
use released::entity::kinds::upstream_tags::{self as _, LocalityTag as _, UpstreamTags as _};
use released::entity::kinds::vault::{
    self as _, DECLARATION as _, ENVIRONMENT as _, VAULTS as _, Vault as _, VaultConfig as _,
};
use released::entity::schema::{self as _, of_config as _, of_kind as _, of_plugin as _, of_required_record as _};
use released::entity::secrets::{self as _, Secrets as _};
methods!(released::entity::secrets::Secrets: new resolve resolve_fields);
use released::entity::stored::{self as _, Change as _, Entity as _, StampedChange as _};
methods!(released::entity::stored::Entity: from_doc from_text kind id text indexed_members may_hold_null_character contains digest doc);
use released::entity::stored::batch::{self as _, EntityBatch as _};
methods!(released::entity::stored::batch::EntityBatch: pack unpack);
use released::entity::stored::checked::{self as _, Checked as _, expired as _};
methods!(released::entity::stored::checked::Checked: kind id doc entity into_entity);
use released::entity::syntax::bounded_regex::{self as _, BoundedRegex as _, SearchBudget as _};
use released::entity::syntax::{self as _};
methods!(released::entity::syntax::bounded_regex::BoundedRegex: compile compile_unanchored regex find captures_at is_match);
methods!(released::entity::syntax::bounded_regex::SearchBudget: enlarged is_exceeded);
use released::entity::syntax::bounded_regex::pcre::{self as _, PatternError as _, PcrePattern as _};
methods!(released::entity::syntax::bounded_regex::pcre::PatternError: message);
methods!(released::entity::syntax::bounded_regex::pcre::PcrePattern: anywhere whole is_match groups_at group_names);
use released::entity::syntax::bounded_tree::{
    self as _, LIST_BYTES_PER_BYTE as _, TreeReader as _, repeated_member as _,
};
methods!(released::entity::syntax::bounded_tree::TreeReader: new rejecting_repeated_members is_exhausted into_repeated);
use released::entity::syntax::invisible::{self as _, name as _, reveal as _};
use released::entity::syntax::lua_table::{self as _, block as _, line as _, sorted as _};
use released::entity::syntax::misspelling::{self as _, distance as _, nearest as _};
use released::entity::syntax::path::{
    self as _, decode_unreserved as _, escape as _, escape_into as _, is_rejected as _, needs_escapes as _,
    normalise as _,
};
use released::entity::syntax::pem::{self as _, certificates as _, private_key as _};
use released::entity::syntax::saved_text::{self as _, decode as _, read as _};
use released::entity::syntax::url::{self as _, UrlParts as _};
methods!(released::entity::syntax::url::UrlParts: split);
use released::entity::syntax::x509::{
    self as _, CertificateSummary as _, PublicKeyValue as _, certificate as _, certificate_count as _,
    check_certificate as _, check_private_key as _, hex as _, private_key as _, public_key as _,
};
methods!(released::entity::syntax::x509::PublicKeyValue: has_same_type);
use released::entity::validate::{
    self as _, EffectiveSchema as _, foreign_id as _, foreign_key as _, merge_and_check as _, validate_value as _,
};
methods!(released::entity::validate::EffectiveSchema: of);
use released::entity::validate::form::{
    self as _, ARGUMENTS_MAX as _, FormPairs as _, coerce as _, coerce_booleans as _, expand as _,
};
use released::entity::validate::recheck::{self as _, recheck as _};
use released::entity::validate::rejection::{self as _, Rejection as _};
methods!(released::entity::validate::rejection::Rejection: code name message body);
use released::entity::validate::shorthand::{self as _, add_aliases as _, expand as _};
use released::entity::write::child_list::{
    self as _, RequestedChildren as _, add as _, check as _, find_parent as _, replace as _, show as _, take as _,
};
use released::entity::write::foreign::{self as _, resolve as _};
use released::entity::write::placeholders::{self as _, is_placeholder as _};
use released::entity::write::{
    self as _, Intent as _, input_warnings as _, link_warning as _, may_have_warnings as _, notices as _, prepare as _,
    prepare_standalone as _, present as _, present_for_export as _, random_secret as _, supported as _, warnings as _,
};
use released::http1::{
    self as _, FIELDS_MAX as _, HeadLimits as _, InvalidHead as _, ParsedHead as _, is_token as _, parse_decimal as _,
};
use tidegate_core::hex::{self as _, hex as _};
methods!(released::http1::InvalidHead: reason);
use released::http1::added::{
    self as _, AddedHeaders as _, AddedValue as _, HeaderText as _, append_to_list as _, append_to_values as _,
};
methods!(released::http1::added::AddedValue: text);
methods!(released::http1::added::AddedHeaders: push set bloom_filter replaces replaces_spelled lines fields drain_into);
use released::http1::body::{
    self as _, BodyDecoder as _, SEGMENTS_MAX as _, Segments as _, Slices as _, slices_at as _,
};
methods!(released::http1::body::BodyDecoder: new decode ready slices consume decoded take_segments is_decoded is_last is_ended ends_with_connection connection_closed remaining take_trailers);
use released::http1::chunked::{self as _, Chunk as _, ChunkReader as _, LAST_CHUNK as _, write_size as _};
methods!(released::http1::chunked::ChunkReader: next trailers);
use released::http1::edits::{self as _, HeaderEdits as _};
methods!(released::http1::edits::HeaderEdits: clear bloom_filter set set_trusted remove append replaces replaces_spelled lines apply values field_values);
use released::http1::field_list::{self as _, FieldLine as _, FieldList as _, write_line as _};
methods!(released::http1::field_list::FieldLine: of is begins_with);
use released::http1::fields::{
    self as _, HopByHop as _, RequestFields as _, has_member as _, list_contains as _, list_members as _, members as _,
};
methods!(released::http1::fields::RequestFields: read of may_have framing announces_body wants_close);
methods!(released::http1::fields::HopByHop: new of bloom_filter contains);
use released::http1::framing::{self as _, Framing as _, is_bodiless as _};
methods!(released::http1::framing::Framing: of_response correct_content_length correct_length_field);
use released::http1::head_fields::{self as _, HeadFields as _, HeadFieldsMut as _};
methods!(released::http1::head_fields::HeadFields: count lines values first has is_repeated may_have_any);
methods!(released::http1::head_fields::HeadFieldsMut: get set set_first remove);
use released::http1::head_memory::{self as _, header_list_bytes as _, mapped_head_bytes as _};
use released::http1::header_name::{
    self as _, NameSet as _, StaticHeaderName as _, bloom_bit as _, capitalise as _, capitalised as _,
    header_name as _, is_spelling_of as _,
};
methods!(released::http1::header_name::NameSet: new bloom_filter contains);
use released::http1::request::{self as _, HeadScan as _, RequestHead as _, skip_empty_lines as _};
methods!(released::http1::request::RequestHead: is_small clear with_headers fields fields_mut header_map fill_map parse parse_lazily salvage);
use released::http1::response::{self as _, ResponseHead as _};
methods!(released::http1::response::ResponseHead: clear fields fields_mut header_map parse parse_lazily);
use released::http1::spelling::{self as _, Spelling as _};
methods!(released::http1::spelling::Spelling: may_have);
use released::http1::target::{self as _, RequestTarget as _};
methods!(released::http1::target::RequestTarget: parse from_uri read_uri path query as_bytes path_and_query authority);
use released::http1::write::{
    self as _, OutgoingRequestHeaders as _, OutgoingResponseHeaders as _, PassedFields as _, write_line as _,
    write_request as _, write_request_line as _, write_response as _, write_response_head as _, write_trailers as _,
};
methods!(released::http1::write::PassedFields: leaves_out edited write);
use released::listen::access_log::{
    self as _, ADMIN_QUEUE_LINES as _, AccessDetails as _, AccessLine as _, AccessLog as _, BorrowedLine as _,
    LogFormat as _, LogOutput as _, LogTarget as _, PROXY_QUEUE_LINES as _, UpstreamTry as _,
};
use released::listen::{self as _};
methods!(released::listen::access_log::AccessLog: open for_worker is_off needs_details needs_tries format write write_with write_borrowed reopen dropped flush);
methods!(released::listen::access_log::LogOutput: open write);
use released::listen::access_log::values::{
    self as _, ExchangeValue as _, LineValues as _, ValueNeeds as _, basic_user as _, joined_header as _,
    query_argument as _, request_cookie as _, response_cookie as _,
};
methods!(released::listen::access_log::values::LineValues: of_user);
methods!(released::listen::access_log::values::ExchangeValue: with_fixed_names);
use released::listen::access_log::variable::{
    self as _, ConstantVariable as _, DeclaredVariables as _, LineVariable as _, NginxVariable as _,
};
methods!(released::listen::access_log::variable::NginxVariable: named);
methods!(released::listen::access_log::variable::DeclaredVariables: parse initial);
use released::listen::address_text::{self as _, write_address as _};
use released::listen::bind::{self as _, ListenAddress as _, bind as _, bind_udp as _};
methods!(released::listen::bind::ListenAddress: plain);
use released::listen::certificate_verifier::{
    self as _, CertificateVerifier as _, TrustedCertificates as _, is_common_name as _, read_bundles as _,
};
methods!(released::listen::certificate_verifier::TrustedCertificates: none of_system_and);
methods!(released::listen::certificate_verifier::CertificateVerifier: new verify_chain verify_name);
use released::listen::directive::{self as _, arguments as _};
use released::listen::log_interval::{self as _, LogInterval as _};
methods!(released::listen::log_interval::LogInterval: is_due);
use released::listen::no_verification::{self as _, NoCertificateVerification as _};
methods!(released::listen::no_verification::NoCertificateVerification: new);
use released::listen::resolver::{self as _, HostLookup as _, addresses as _, install as _};
use released::listen::tls::{
    self as _, CertificateSources as _, Certificates as _, certified_key as _, client_verifier as _, load_first as _,
    problems as _,
};
methods!(released::listen::tls::Certificates: load reload set_ticket_secret server_config server_config_with server_config_for build_config);
use released::listen::tls::by_name::{self as _, CertificatesByName as _};
methods!(released::listen::tls::by_name::CertificatesByName: find);
use released::listen::tls::certificate_set::{
    self as _, CertificateSet as _, choose_for_client as _, sort_by_cost as _,
};
use released::listen::tls::options::{self as _, ServerTlsOptions as _, TLS12_SUITES as _};
use released::listen::tls::stored_certificate::{
    self as _, ParsedCertificate as _, ParsedCertificates as _, StoredCertificate as _,
};
methods!(released::listen::tls::stored_certificate::StoredCertificate: digest parsed);
use released::pace::{
    self as _, clone_all as _, drop_all as _, run_async_in_background as _, run_in_background as _,
    thread_cpu_time as _, yield_if_due as _, yield_point as _, yielding_reader as _, yielding_writer as _,
};
use released::plugin::{
    self as _, BodyFilter as _, BuildContext as _, BuildResult as _, Exchange as _, Phases as _, Plugin as _,
    PluginDefinition as _, PluginResponse as _, PluginState as _, ResponseStream as _, Resume as _, Scope as _,
    Step as _, StreamSession as _, may_hide_any as _, may_hide_fields as _,
};
use tidegate_core::lock::{self as _, Lock as _};
methods!(released::plugin::Phases: union);
methods!(released::plugin::PluginResponse: json relayed);
methods!(released::plugin::Exchange: query method headers header_values header_bytes has_response_header response_map);
methods!(released::plugin::PluginDefinition: declared);
use released::plugin::chain::{self as _, BodyFilters as _, ChainRun as _, Instance as _, PluginChain as _};
methods!(released::plugin::chain::ChainRun: clear);
methods!(released::plugin::chain::PluginChain: is_empty reads_raw_body reads_response_variables reads_request_map phases rewrite access resume response header_filter body_filters trace plugin_name measure measure_model_call measure_session log preread applicable select_without_access has_same_instances);
use released::plugin::chain::scoped_instances::{self as _, RouteScope as _, ScopedInstances as _};
methods!(released::plugin::chain::scoped_instances::ScopedInstances: route_scope chain unmatched);
use released::plugin::directory::{
    self as _, Credential as _, CredentialData as _, CredentialIndex as _, CredentialKind as _, CredentialRef as _,
    Directory as _, Principal as _, VerificationData as _, uuid_header as _,
};
methods!(released::plugin::directory::Directory: consumer consumer_by_custom_id);
methods!(released::plugin::directory::Principal: new custom_id);
methods!(released::plugin::directory::Credential: new);
methods!(released::plugin::directory::CredentialIndex: find of_kind);
use released::plugin::directory::groups::{
    self as _, AuthenticatedGroups as _, ClaimedGroups as _, GroupDirectory as _, GroupList as _,
};
methods!(released::plugin::directory::groups::GroupDirectory: find);
methods!(released::plugin::directory::groups::GroupList: new with_consumer_groups consumer_groups names header);
methods!(released::plugin::directory::groups::ClaimedGroups: new scope_of names);
use released::plugin::directory::sharded_map::{self as _, ShardedMap as _};
use released::plugin::directory::tickets::{self as _, TicketData as _, TicketIndex as _, TicketKind as _};
methods!(released::plugin::directory::tickets::TicketIndex: insert remove);
use released::plugin::diversion::{self as _, AfterTry as _, Diversion as _, TryOutcome as _};
use released::plugin::endpoint::{self as _, EndpointOutcome as _, PluginCall as _, PluginEndpoint as _};
use released::plugin::entry::{
    self as _, HttpLatencies as _, LogEntry as _, LogSource as _, LoggedCredential as _, LoggedHttp as _,
    LoggedRequest as _, LoggedResponse as _, LoggedSession as _, LoggedTraffic as _, LoggedTry as _, TryFailure as _,
    TryFailureKind as _, WORKSPACE as _,
};
methods!(released::plugin::entry::TryFailureKind: name);
methods!(released::plugin::entry::LogEntry: to_json to_doc member set_member memory_bytes http);
use released::plugin::entry::document::{self as _, LoggedArguments as _, LoggedEntity as _, LoggedHeaders as _};
use released::plugin::entry::tls::{self as _, LoggedTls as _};
methods!(released::plugin::entry::tls::LoggedTls: without_client_certificate);
use released::plugin::exchange::body_demand::{self as _, BodyDemand as _};
use released::plugin::exchange::{self as _};
methods!(released::plugin::exchange::body_demand::BodyDemand: make);
use released::plugin::exchange::client_certificate::{self as _, ClientCertificate as _, distinguished_name as _};
methods!(released::plugin::exchange::client_certificate::ClientCertificate: new verify_status chain_pem variable);
use released::plugin::exchange::details::{
    self as _, ExchangeDetails as _, ResponseSource as _, WithoutConnection as _,
};
methods!(released::plugin::exchange::details::ResponseSource: name);
use released::plugin::exchange::extensions::{self as _, Extensions as _};
methods!(released::plugin::exchange::extensions::Extensions: clear);
use released::plugin::exchange::external_consumers::{self as _, ExternalConsumers as _};
methods!(released::plugin::exchange::external_consumers::ExternalConsumers: add find);
use released::plugin::exchange::model_calls::{self as _, ModelCalls as _, OpenModelCall as _};
use released::plugin::exchange::request_edits::{
    self as _, BODY_LIMIT_EXCEEDED as _, DestinationEdits as _, RequestEdits as _, TargetEdit as _,
};
methods!(released::plugin::exchange::request_edits::DestinationEdits: has_own_host);
methods!(released::plugin::exchange::request_edits::RequestEdits: set_path headers_of header_lines_of clear);
use released::plugin::exchange::response_control::{
    self as _, BUFFERED_RESPONSE_BYTES_MAX as _, BufferedResponse as _, ResponseBuffering as _, ResponseInPhase as _,
    ResponseOverride as _,
};
methods!(released::plugin::exchange::response_control::ResponseBuffering: enable is_enabled);
use released::plugin::exchange::summary::{self as _, ExchangeSummary as _};
use released::plugin::exchange::variables::{
    self as _, ExchangeProgress as _, StoredVariables as _, VariableEdits as _, VariableSource as _,
};
methods!(released::plugin::exchange::variables::StoredVariables: of);
methods!(released::plugin::exchange::variables::VariableEdits: find);
use released::plugin::tools::{self as _, BODY_BUFFER_BYTES as _, NodeIdentity as _, Tools as _};
methods!(released::plugin::tools::Tools: none);
use released::plugin::tools::entity_writer::{self as _, EntityWriteError as _, EntityWriter as _};
use released::plugin::tools::exchange_metrics::{self as _, ActiveInstance as _, ExchangeMetrics as _};
methods!(released::plugin::tools::exchange_metrics::ExchangeMetrics: activate is_active shows_upstream_health count count_session count_model_call model_costs families full_labels);
use released::plugin::tools::exchange_metrics::families::{self as _, MetricFamily as _, MetricSample as _};
use released::plugin::tools::exchange_metrics::selection::{self as _, MetricSelection as _};
use released::plugin::tools::http_url::{self as _, HttpUrl as _};
methods!(released::plugin::tools::http_url::HttpUrl: parse target);
use released::plugin::tools::log_feed::{self as _, LogFeed as _, LogLine as _, LogReceiver as _};
use released::plugin::tools::lua_policy::{self as _, LuaPolicy as _, UntrustedLua as _};
methods!(released::plugin::tools::lua_policy::LuaPolicy: check_enabled);
use released::plugin::tools::outbound::{
    self as _, HttpCall as _, HttpProxy as _, HttpReply as _, Outbound as _, OutboundError as _, RemoteServer as _,
    SHOWN_BYTES_MAX as _, Security as _, StartTls as _, TcpCall as _, TcpSend as _, UdpSend as _, bracketed as _,
    secret_header_value as _,
};
methods!(released::plugin::tools::outbound::RemoteServer: plain tls is_encrypted authority);
methods!(released::plugin::tools::outbound::HttpReply: shown_body shown_body_without retry_after);
methods!(released::plugin::tools::outbound::OutboundError: may_have_arrived connect broken);
use released::plugin::tools::queue_totals::{self as _, CountedQueue as _, QueueDirectory as _, QueueTotals as _};
methods!(released::plugin::tools::queue_totals::QueueTotals: dropped);
methods!(released::plugin::tools::queue_totals::QueueDirectory: add totals);
use released::plugin::tools::response_cache::{
    self as _, BODY_BYTES_MAX as _, CACHE_BYTES_MAX as _, CacheContent as _, FetchDecision as _, FetchGuard as _,
    ResponseCache as _, StoredResponse as _,
};
methods!(released::plugin::tools::response_cache::ResponseCache: new response find find_with_version version invalidate remove clear purges insert insert_with_version begin_fetch stop_waiting);
use released::plugin::tools::response_cache::key::{self as _, CacheKey as _, KeyHasher as _};
methods!(released::plugin::tools::response_cache::key::CacheKey: as_bytes parse to_hex);
methods!(released::plugin::tools::response_cache::key::KeyHasher: add finish);
use released::plugin::tools::tasks::{self as _, BackgroundTask as _, Tasks as _, TasksEnded as _};
use released::plugin::trace::aws::{self as _, extract as _, inject as _};
use released::plugin::trace::b3::{self as _, extract as _, inject as _, inject_single as _};
use released::plugin::trace::context::{self as _, ReceivedContext as _, SentContext as _};
use released::plugin::trace::{self as _};
methods!(released::plugin::trace::context::SentContext: trace_id_of_received_length);
use released::plugin::trace::datadog::{self as _, extract as _, inject as _, number as _};
use released::plugin::trace::gcp::{self as _, extract as _, inject as _};
use released::plugin::trace::jaeger::{self as _, extract as _, inject as _};
use released::plugin::trace::ot::{self as _, extract as _, inject as _, logged_id as _};
use released::plugin::trace::propagation::{self as _, HeaderFormat as _, Propagation as _};
methods!(released::plugin::trace::propagation::Propagation: from_config extract forward inject);
use released::plugin::trace::recorder::{
    self as _, ExchangePart as _, TraceRecorder as _, TracedPhase as _, TracedStep as _,
};
methods!(released::plugin::trace::recorder::TraceRecorder: of_trace start stop keep stop_unless_kept is_recording reported_trace begin end steps clear);
use released::plugin::trace::report::{
    self as _, ExchangeClock as _, TraceReport as _, TryRecord as _, nanoseconds as _,
};
methods!(released::plugin::trace::report::ExchangeClock: unix_ns);
methods!(released::plugin::trace::report::TraceReport: times_of);
use released::plugin::trace::request_headers::{self as _, RequestHeaders as _, set_baggage as _};
methods!(released::plugin::trace::request_headers::RequestHeaders: received_with have_context text all has with_prefix);
use released::plugin::trace::sampling::{self as _, SpanSelection as _, TraceSettings as _, is_sampled as _};
use released::plugin::trace::w3c::{self as _, extract as _, inject as _};
use released::plugin::values::header_lines::{self as _, HeaderLines as _};
use released::plugin::values::{self as _};
methods!(released::plugin::values::header_lines::HeaderLines: with_capacity for_head push push_spelled push_redacted push_line to_map memory_bytes);
use released::plugin::values::parameter::{
    self as _, ENCODED_ARGUMENT as _, ParameterValue as _, arguments as _, cookie_value as _, decode as _,
    form_value as _, form_without as _, header_value as _, raw_arguments as _, text_value as _,
};
use released::plugin::values::short_value::{self as _, after_text as _, number as _, text_of as _};
use released::plugin::values::trace_ids::{self as _, SpanId as _, TraceId as _};
methods!(released::plugin::values::trace_ids::TraceId: new parse hex low);
methods!(released::plugin::values::trace_ids::SpanId: new parse hex);
use released::plugin::values::unique_numbers::{self as _, UniqueNumbers as _, hex as _};
methods!(released::plugin::values::unique_numbers::UniqueNumbers: new next);
use released::router::{
    self as _, RequestOrigin as _, RouteMatch as _, RouteQuery as _, RouteRule as _, RouteRuleError as _, Router as _,
};
methods!(released::router::Router: new build with_changes find captures);
use released::router::chunked_vec::{self as _, ChunkedVec as _};
use released::router::compiled::{self as _, CompiledRule as _, PathCaptures as _, compile as _};
methods!(released::router::compiled::PathCaptures: by_name by_number names);
methods!(released::router::compiled::CompiledRule: captures);
use released::router::explain::{self as _, ExplainedRule as _};
use released::router::expression::compile::{self as _, ExpressionRule as _, compile as _, restrict as _};
use released::router::expression::{self as _, validate as _};
use released::router::flavor::{self as _, RouterFlavor as _};
methods!(released::router::flavor::RouterFlavor: route_kind);
use released::router::stream::{self as _, StreamProtocol as _, StreamQuery as _, StreamRouter as _, StreamRule as _};
methods!(released::router::stream::StreamProtocol: name);
methods!(released::router::stream::StreamRule: compile);
use released::traffic::{self as _, Traffic as _};
methods!(released::traffic::Traffic: streams models);
use released::traffic::durations::{self as _, BUCKETS as _, Durations as _, bucket as _};
methods!(released::traffic::durations::Durations: merge histogram percentile);
use released::traffic::history::{
    self as _, HistoryRecorder as _, RouteTraffic as _, SECONDS_MAX as _, Timeline as _, TimelineStep as _,
    TrafficHistory as _,
};
methods!(released::traffic::history::TrafficHistory: recorder routes timeline);
methods!(released::traffic::history::Timeline: merge total);
methods!(released::traffic::history::RouteTraffic: merge);
methods!(released::traffic::history::HistoryRecorder: record);
use released::traffic::models::{
    self as _, HOURS_MAX as _, ModelCall as _, ModelHistory as _, ModelTotals as _, ModelUse as _, TokenCounts as _,
};
methods!(released::traffic::models::TokenCounts: total);
methods!(released::traffic::models::ModelTotals: of add);
methods!(released::traffic::models::ModelHistory: record uses);
use released::traffic::requests::{
    self as _, FinishedRequest as _, NamedId as _, RequestEvent as _, RequestFeed as _, RequestFilter as _,
    ShownRequest as _,
};
methods!(released::traffic::requests::RequestFeed: is_watched watch publish);
use released::traffic::streams::{self as _, SessionCounts as _, StreamTraffic as _};
methods!(released::traffic::streams::StreamTraffic: by_protocol);
use tidegate_core::version::{self as _, KONG_VERSION as _, VERSION as _, split_build as _};
