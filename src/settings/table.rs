//! The table of all settings: name, type, default, whether the value is secret, and whether tidegate supports it.
//!
//! All settings of Kong are listed, so that an environment made for Kong is accepted unchanged. Parsing, validation,
//! the member `configuration` of `GET /` and the warning about ignored settings use this table. In a struct with
//! derived parsing, each name would occur four times.

use crate::settings::property::{Effect, Property};
use crate::settings::value::ValueType;

const LEVELS: ValueType = ValueType::OneOf(&["debug", "info", "notice", "warn", "error", "crit", "alert", "emerg"]);
const MEDIA_TYPES: ValueType = ValueType::OneOf(&["text/plain", "application/json", "text/html", "application/xml"]);
const FLAVORS: ValueType = ValueType::OneOf(&["traditional_compatible", "expressions", "traditional"]);

const fn supported(name: &'static str, value_type: ValueType, default: &'static str) -> Property {
    Property { name, value_type, default, secret: false, effect: Effect::Supported }
}

const fn ignored(name: &'static str, value_type: ValueType, default: &'static str) -> Property {
    Property { name, value_type, default, secret: false, effect: Effect::Ignored }
}

const fn secret(property: Property) -> Property {
    Property { secret: true, ..property }
}

/// Returns the declaration of a setting.
pub fn property(name: &str) -> Option<&'static Property> {
    PROPERTIES.iter().find(|property| property.name == name)
}

/// All settings, grouped by topic.
pub static PROPERTIES: &[Property] = &[
    // Node.
    supported("prefix", ValueType::Text, "tidegate-data"),
    supported("node_id", ValueType::Text, ""),
    supported("region", ValueType::Text, ""),
    supported("plugins", ValueType::List, "bundled"),
    supported("lua_package_path", ValueType::Text, ""),
    supported("unsupported_plugins", ValueType::OneOf(&["refuse", "store"]), "refuse"),
    supported("api_key_prefix", ValueType::Text, ""),
    supported("vault_env_prefix", ValueType::Text, ""),
    supported("nginx_worker_processes", ValueType::Text, "auto"),
    supported("drain_delay", ValueType::Number, ""),
    supported("drain_timeout", ValueType::Number, "30"),
    supported("restart_drain_timeout", ValueType::Number, "3600"),
    supported("limit_counters_max", ValueType::Number, ""),
    supported("usage_retention_days", ValueType::Number, "400"),
    supported("usage_max_size", ValueType::Text, ""),
    supported("history_retention_days", ValueType::Number, "90"),
    supported("history_max_size", ValueType::Text, "16m"),
    supported("tombstones_max", ValueType::Number, "200000"),
    supported("role", ValueType::OneOf(&["traditional"]), "traditional"),
    // Logs.
    supported("log_level", LEVELS, "notice"),
    supported("log_format", ValueType::OneOf(&["text", "json"]), "text"),
    supported("proxy_access_log", ValueType::Text, "/dev/stdout"),
    supported("proxy_access_log_format", ValueType::Text, ""),
    supported("nginx_http_log_format", ValueType::Text, ""),
    supported("nginx_proxy_set", ValueType::Text, ""),
    supported("proxy_error_log", ValueType::Text, "/dev/stderr"),
    supported("admin_access_log", ValueType::Text, "/dev/stdout"),
    supported("status_access_log", ValueType::Text, "off"),
    // Listeners and their certificates.
    supported(
        "proxy_listen",
        ValueType::List,
        "0.0.0.0:8000 reuseport backlog=16384, 0.0.0.0:8443 http2 ssl reuseport backlog=16384",
    ),
    supported(
        "admin_listen",
        ValueType::List,
        "127.0.0.1:8001 reuseport backlog=16384, 127.0.0.1:8444 http2 ssl reuseport backlog=16384",
    ),
    supported("status_listen", ValueType::List, "127.0.0.1:8007 reuseport backlog=16384"),
    supported("port_maps", ValueType::List, ""),
    supported("ssl_cert", ValueType::List, ""),
    secret(supported("ssl_cert_key", ValueType::List, "")),
    supported("admin_ssl_cert", ValueType::List, ""),
    secret(supported("admin_ssl_cert_key", ValueType::List, "")),
    supported("status_ssl_cert", ValueType::List, ""),
    secret(supported("status_ssl_cert_key", ValueType::List, "")),
    supported("ssl_cipher_suite", ValueType::Text, "intermediate"),
    supported("ssl_protocols", ValueType::Text, "TLSv1.2 TLSv1.3"),
    supported("ssl_ciphers", ValueType::Text, ""),
    supported("ssl_prefer_server_ciphers", ValueType::Flag, "on"),
    supported("ssl_session_tickets", ValueType::Flag, "on"),
    // Clients: their address, limits and timeouts, and response headers.
    supported("trusted_ips", ValueType::List, ""),
    supported("real_ip_header", ValueType::Text, "X-Real-IP"),
    supported("real_ip_recursive", ValueType::Flag, "off"),
    supported("allow_path_headers", ValueType::List, ""),
    supported("underscores_in_headers", ValueType::Flag, "on"),
    supported("headers", ValueType::List, "server_tokens, latency_tokens, X-Kong-Request-Id"),
    supported("headers_upstream", ValueType::List, "X-Kong-Request-Id"),
    supported("client_max_body_size", ValueType::Text, ""),
    supported("nginx_http_client_max_body_size", ValueType::Text, "0"),
    supported("nginx_http_keepalive_requests", ValueType::Number, "10000"),
    supported("nginx_http_client_body_buffer_size", ValueType::Text, "8k"),
    supported("nginx_http_client_header_timeout", ValueType::Text, ""),
    supported("nginx_http_keepalive_timeout", ValueType::Text, ""),
    supported("nginx_http_client_body_timeout", ValueType::Text, ""),
    supported("nginx_http_send_timeout", ValueType::Text, ""),
    supported("nginx_http_large_client_header_buffers", ValueType::Text, ""),
    supported("proxy_cache_memory_max", ValueType::Text, ""),
    supported("proxy_cache_body_max", ValueType::Text, ""),
    supported("cpu_shedding", ValueType::Flag, "on"),
    supported("client_memory_max", ValueType::Text, ""),
    supported("connection_memory_max", ValueType::Text, "2m"),
    supported("error_default_type", MEDIA_TYPES, "text/plain"),
    supported("error_template_html", ValueType::Text, ""),
    supported("error_template_json", ValueType::Text, ""),
    supported("error_template_xml", ValueType::Text, ""),
    supported("error_template_plain", ValueType::Text, ""),
    supported("allow_debug_header", ValueType::Flag, "off"),
    supported("allow_fly_replay", ValueType::Flag, "off"),
    // Compression of responses.
    supported("nginx_http_charset", ValueType::Text, "UTF-8"),
    supported("nginx_proxy_gzip", ValueType::Flag, "off"),
    supported("nginx_proxy_gzip_types", ValueType::Text, "text/html"),
    supported("nginx_proxy_gzip_comp_level", ValueType::Number, "1"),
    supported("nginx_proxy_gzip_min_length", ValueType::Text, "20"),
    supported("nginx_proxy_gzip_vary", ValueType::Flag, "off"),
    supported("nginx_proxy_gzip_proxied", ValueType::Text, "off"),
    supported("nginx_proxy_gzip_http_version", ValueType::OneOf(&["1.0", "1.1"]), "1.1"),
    supported("nginx_proxy_gzip_disable", ValueType::Text, ""),
    // Upstreams.
    supported("nginx_proxy_proxy_buffer_size", ValueType::Text, ""),
    supported("nginx_proxy_proxy_next_upstream", ValueType::Text, "error timeout"),
    supported("nginx_proxy_proxy_next_upstream_tries", ValueType::Number, "0"),
    supported("nginx_proxy_proxy_next_upstream_timeout", ValueType::Text, "0"),
    supported("nginx_proxy_grpc_next_upstream", ValueType::Text, "error timeout"),
    supported("nginx_proxy_grpc_next_upstream_tries", ValueType::Number, "0"),
    supported("nginx_proxy_grpc_next_upstream_timeout", ValueType::Text, "0"),
    supported("upstream_keepalive_pool_size", ValueType::Number, "512"),
    supported("upstream_keepalive_max_requests", ValueType::Number, "10000"),
    supported("upstream_keepalive_idle_timeout", ValueType::Number, "60"),
    supported("upstream_warm_connections", ValueType::Flag, "on"),
    supported("lua_ssl_trusted_certificate", ValueType::List, "system"),
    supported("client_ssl", ValueType::Flag, "off"),
    supported("client_ssl_cert", ValueType::List, ""),
    secret(supported("client_ssl_cert_key", ValueType::List, "")),
    supported("nginx_proxy_proxy_ssl_verify", ValueType::Flag, "off"),
    supported("nginx_proxy_proxy_ssl_verify_depth", ValueType::Number, "1"),
    supported("nginx_proxy_proxy_ssl_trusted_certificate", ValueType::Text, ""),
    supported("dns_resolver", ValueType::List, ""),
    supported("dns_hostsfile", ValueType::Text, "/etc/hosts"),
    supported("dns_order", ValueType::List, "LAST,SRV,A,CNAME"),
    supported("dns_valid_ttl", ValueType::Number, ""),
    supported("dns_stale_ttl", ValueType::Number, "3600"),
    supported("dns_not_found_ttl", ValueType::Number, "30"),
    supported("dns_error_ttl", ValueType::Number, "1"),
    supported("resolver_address", ValueType::List, ""),
    supported("resolver_valid_ttl", ValueType::Number, ""),
    supported("resolver_stale_ttl", ValueType::Number, ""),
    supported("resolver_error_ttl", ValueType::Number, ""),
    supported("resolver_hosts_file", ValueType::Text, ""),
    // TCP, TLS and UDP streams.
    supported("stream_listen", ValueType::List, "off"),
    supported("proxy_stream_access_log", ValueType::Text, "/dev/stdout"),
    supported("nginx_stream_log_format", ValueType::Text, ""),
    supported("nginx_sproxy_ssl_alpn", ValueType::Text, ""),
    supported("nginx_sproxy_proxy_protocol", ValueType::Flag, "off"),
    supported("nginx_sproxy_proxy_next_upstream", ValueType::Flag, "on"),
    supported("nginx_sproxy_proxy_next_upstream_tries", ValueType::Number, "0"),
    supported("nginx_sproxy_proxy_next_upstream_timeout", ValueType::Text, "0"),
    supported("nginx_sproxy_proxy_ssl_verify", ValueType::Flag, "off"),
    supported("nginx_sproxy_proxy_ssl_verify_depth", ValueType::Number, "1"),
    supported("nginx_sproxy_proxy_ssl_trusted_certificate", ValueType::Text, ""),
    // Traces.
    supported("tracing_instrumentations", ValueType::List, "off"),
    supported("tracing_sampling_rate", ValueType::Number, ""),
    supported("opentelemetry_tracing", ValueType::List, "off"),
    supported("opentelemetry_tracing_sampling_rate", ValueType::Number, ""),
    // Admin API.
    secret(supported("admin_token", ValueType::Text, "")),
    secret(supported("admin_token_readonly", ValueType::Text, "")),
    supported("admin_gui_listen", ValueType::List, "off"),
    supported("admin_gui_ssl_cert", ValueType::List, ""),
    secret(supported("admin_gui_ssl_cert_key", ValueType::List, "")),
    supported("admin_gui_access_log", ValueType::Text, "off"),
    supported("admin_gui_url", ValueType::List, ""),
    supported("admin_hosts", ValueType::List, ""),
    supported("nginx_admin_client_max_body_size", ValueType::Text, "10m"),
    supported("nginx_admin_ssl_client_certificate", ValueType::Text, ""),
    supported("nginx_admin_ssl_verify_client", ValueType::OneOf(&["off", "on", "optional", "optional_no_ca"]), "off"),
    // Database.
    supported("database", ValueType::OneOf(&["embedded", "postgres", "off"]), "embedded"),
    secret(supported("database_url", ValueType::Text, "")),
    supported("pg_host", ValueType::Text, "127.0.0.1"),
    supported("pg_port", ValueType::Number, "5432"),
    supported("pg_user", ValueType::Text, "kong"),
    secret(supported("pg_password", ValueType::Text, "")),
    supported("pg_database", ValueType::Text, "kong"),
    supported("pg_schema", ValueType::Text, ""),
    supported("pg_timeout", ValueType::Number, "5000"),
    supported("pg_ssl", ValueType::Flag, "off"),
    supported("pg_ssl_required", ValueType::Flag, "off"),
    supported("pg_ssl_verify", ValueType::Flag, "off"),
    supported("pg_ssl_cert", ValueType::Text, ""),
    secret(supported("pg_ssl_cert_key", ValueType::Text, "")),
    supported("db_update_frequency", ValueType::Number, "1"),
    supported("declarative_config", ValueType::Text, ""),
    secret(supported("declarative_config_string", ValueType::Text, "")),
    supported("router_flavor", FLAVORS, "traditional_compatible"),
    // Cluster.
    supported("cluster_listen", ValueType::Text, ""),
    supported("cluster_advertise", ValueType::Text, ""),
    supported("cluster_seeds", ValueType::List, ""),
    supported("cluster_join_timeout", ValueType::Number, "10"),
    secret(supported("cluster_secret", ValueType::Text, "")),
    secret(supported("cluster_secret_previous", ValueType::Text, "")),
    supported("cluster_cert", ValueType::Text, ""),
    secret(supported("cluster_cert_key", ValueType::Text, "")),
    supported("cluster_ca_cert", ValueType::Text, ""),
    // Settings of Kong without effect in tidegate.
    ignored("nginx_daemon", ValueType::Flag, "off"),
    ignored("nginx_user", ValueType::Text, ""),
    ignored("anonymous_reports", ValueType::Flag, "off"),
    ignored("vaults", ValueType::List, "bundled"),
    ignored("proxy_stream_error_log", ValueType::Text, ""),
    ignored("admin_error_log", ValueType::Text, "/dev/stderr"),
    ignored("status_error_log", ValueType::Text, "/dev/stderr"),
    ignored("admin_gui_error_log", ValueType::Text, ""),
    ignored("admin_gui_path", ValueType::Text, ""),
    ignored("admin_gui_api_url", ValueType::Text, ""),
    secret(ignored("proxy_server", ValueType::Text, "")),
    ignored("proxy_server_ssl_verify", ValueType::Flag, ""),
    ignored("request_debug", ValueType::Flag, "off"),
    secret(ignored("request_debug_token", ValueType::Text, "")),
    ignored("ssl_dhparam", ValueType::Text, ""),
    ignored("ssl_session_timeout", ValueType::Text, ""),
    ignored("ssl_session_cache_size", ValueType::Text, ""),
    ignored("lua_ssl_verify_depth", ValueType::Number, ""),
    ignored("lua_ssl_protocols", ValueType::Text, ""),
    ignored("lua_package_cpath", ValueType::Text, ""),
    supported("lua_max_req_headers", ValueType::Number, ""),
    supported("lua_max_resp_headers", ValueType::Number, ""),
    supported("lua_max_uri_args", ValueType::Number, ""),
    supported("lua_max_post_args", ValueType::Number, ""),
    supported("lua_time_limit", ValueType::Text, "1s"),
    supported("lua_memory_limit", ValueType::Text, "128m"),
    supported("lua_socket_pool_size", ValueType::Number, "256"),
    supported("untrusted_lua", ValueType::OneOf(&["off", "sandbox", "on"]), "sandbox"),
    supported("untrusted_lua_sandbox_requires", ValueType::List, ""),
    supported("untrusted_lua_sandbox_environment", ValueType::List, ""),
    ignored("pluginserver_names", ValueType::List, ""),
    ignored("nginx_admin_client_body_buffer_size", ValueType::Text, ""),
    ignored("nginx_admin_ssl_verify_depth", ValueType::Number, ""),
    ignored("nginx_http_client_header_buffer_size", ValueType::Text, ""),
    ignored("nginx_main_worker_rlimit_nofile", ValueType::Text, ""),
    ignored("nginx_events_worker_connections", ValueType::Text, ""),
    ignored("nginx_events_multi_accept", ValueType::Text, ""),
    supported("mem_cache_size", ValueType::Text, ""),
    supported("nginx_http_lua_shared_dict", ValueType::Text, ""),
    ignored("worker_consistency", ValueType::Text, ""),
    ignored("worker_state_update_frequency", ValueType::Number, ""),
    ignored("pg_max_concurrent_queries", ValueType::Number, ""),
    ignored("pg_semaphore_timeout", ValueType::Number, ""),
    ignored("pg_keepalive_timeout", ValueType::Number, ""),
    ignored("pg_pool_size", ValueType::Number, ""),
    ignored("pg_backlog", ValueType::Number, ""),
    ignored("pg_ssl_version", ValueType::Text, ""),
    ignored("pg_ro_host", ValueType::Text, ""),
    ignored("pg_ro_port", ValueType::Number, ""),
    ignored("pg_ro_user", ValueType::Text, ""),
    secret(ignored("pg_ro_password", ValueType::Text, "")),
    ignored("pg_ro_database", ValueType::Text, ""),
    ignored("pg_ro_schema", ValueType::Text, ""),
    ignored("pg_ro_timeout", ValueType::Number, ""),
    ignored("pg_ro_ssl", ValueType::Flag, ""),
    ignored("pg_ro_ssl_verify", ValueType::Flag, ""),
    ignored("pg_ro_ssl_version", ValueType::Text, ""),
    ignored("pg_ro_ssl_required", ValueType::Flag, ""),
    ignored("pg_ro_max_concurrent_queries", ValueType::Number, ""),
    ignored("pg_ro_semaphore_timeout", ValueType::Number, ""),
    ignored("pg_ro_keepalive_timeout", ValueType::Number, ""),
    ignored("pg_ro_pool_size", ValueType::Number, ""),
    ignored("pg_ro_backlog", ValueType::Number, ""),
    ignored("lmdb_environment_path", ValueType::Text, ""),
    ignored("lmdb_map_size", ValueType::Text, ""),
    ignored("db_update_propagation", ValueType::Number, ""),
    supported("db_cache_ttl", ValueType::Number, "0"),
    supported("db_cache_neg_ttl", ValueType::Number, ""),
    supported("db_resurrect_ttl", ValueType::Number, "30"),
    ignored("db_cache_warmup_entities", ValueType::List, ""),
    ignored("dns_cache_size", ValueType::Number, ""),
    ignored("dns_no_sync", ValueType::Flag, "off"),
    ignored("new_dns_client", ValueType::Flag, ""),
    ignored("resolver_family", ValueType::List, ""),
    ignored("resolver_lru_cache_size", ValueType::Number, ""),
    ignored("resolver_mem_cache_size", ValueType::Text, ""),
    ignored("cluster_mtls", ValueType::Text, "shared"),
    ignored("cluster_server_name", ValueType::Text, ""),
    ignored("cluster_control_plane", ValueType::Text, ""),
    ignored("cluster_ocsp", ValueType::Text, "off"),
    ignored("cluster_data_plane_purge_delay", ValueType::Number, ""),
    ignored("cluster_max_payload", ValueType::Number, ""),
    ignored("cluster_use_proxy", ValueType::Flag, "off"),
    ignored("cluster_dp_labels", ValueType::List, ""),
    ignored("cluster_rpc", ValueType::Flag, "off"),
    ignored("cluster_incremental_sync", ValueType::Flag, "off"),
    ignored("wasm", ValueType::Flag, "off"),
    ignored("wasm_filters_path", ValueType::Text, ""),
    ignored("wasm_filters", ValueType::List, ""),
    // A setting of tidegate that no longer has an effect.
    ignored("proxy_lean", ValueType::Flag, ""),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::value::SettingValue;

    #[test]
    fn names_are_declared_once() {
        let mut names: Vec<_> = PROPERTIES.iter().map(|property| property.name).collect();
        names.sort_unstable();
        let declared = names.len();
        names.dedup();
        assert_eq!(names.len(), declared);
    }

    #[test]
    fn every_default_has_its_type() {
        for property in PROPERTIES {
            assert!(property.read(property.default).is_ok(), "{}", property.name);
        }
    }

    #[test]
    fn ignored_properties_accept_any_value() {
        for property in PROPERTIES.iter().filter(|property| property.effect == Effect::Ignored) {
            assert_ne!(property.read("?"), Ok(SettingValue::Unset), "{}", property.name);
        }
    }
}
