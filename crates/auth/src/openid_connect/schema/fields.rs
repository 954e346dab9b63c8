//! The fields of the config of `openid-connect`.

use serde_json::Value;
use tidegate_entity::declare::{Auto, Check, Field, Literal, RecordSchema, format};
use tidegate_plugin_kit::fields::{HEADER_NAME, TEXT, check_header_name, enterprise_redis, flag, port};

use crate::openid_connect::schema::records::{CERTIFICATE_HEADER, CLIENT_JWK, PRINCIPALS, TOKEN_EXCHANGE};
use crate::session::property::SESSION_PROPERTY;

pub(crate) static FIELDS: &[Field] = &[
    // The provider
    url("issuer").required().referenceable(),
    flag("using_pseudo_issuer", false),
    Field::array("issuers_allowed", &REFERENCEABLE),
    url("jwks_endpoint"),
    Field::array("extra_jwks_uris", &REFERENCEABLE_URL),
    seconds("rediscovery_lifetime", 30),
    header_names("discovery_headers_names"),
    texts("discovery_headers_values"),
    flag("ssl_verify", true),
    seconds("timeout", 10_000),
    flag("keepalive", true),
    Field::number("http_version").default(Literal::Float(1.1)),
    url("http_proxy"),
    Field::string("http_proxy_authorization").referenceable(),
    url("https_proxy"),
    Field::string("https_proxy_authorization").referenceable(),
    Field::string("no_proxy"),
    flag("verify_parameters", false),
    // The gateway as a client of the provider
    Field::array("client_id", &REFERENCEABLE).encrypted(),
    Field::array("client_secret", &REFERENCEABLE).encrypted(),
    Field::array("client_auth", &CLIENT_AUTH),
    text("client_arg", "client_id"),
    Field::array("client_alg", &ALGORITHM),
    Field::array("client_jwk", &Field::record("", &CLIENT_JWK)),
    Field::string("tls_client_auth_cert_id"),
    flag("tls_client_auth_ssl_verify", true),
    url("mtls_token_endpoint"),
    url("mtls_introspection_endpoint"),
    url("mtls_revocation_endpoint"),
    // Methods, and where requests have their credentials
    Field::array("auth_methods", &METHOD).default(Literal::Strs(ALL_METHODS)),
    Field::string("anonymous"),
    flag("run_on_preflight", true),
    flag("hide_credentials", true),
    Field::array("bearer_token_param_type", &TOKEN_PART).default(Literal::Strs(PARTS)),
    Field::string("bearer_token_header_name").checks(&[Check::Format(&format::HEADER_NAME)]),
    Field::string("bearer_token_cookie_name"),
    parts("client_credentials_param_type"),
    parts("password_param_type"),
    Field::string("refresh_token_param_name"),
    parts("refresh_token_param_type"),
    Field::string("id_token_param_name"),
    parts("id_token_param_type"),
    // Checks of tokens
    flag("verify_signature", true),
    flag("verify_claims", true),
    flag("verify_nonce", true),
    Field::boolean("accept_id_tokens").tidegate_only(),
    Field::array("ignore_signature", &UNSIGNED_METHOD).default(Literal::Strs(&[])),
    flag("enable_hs_signatures", false),
    seconds("leeway", 0),
    Field::number("max_age"),
    texts("domains"),
    texts("claims_forbidden"),
    texts("scopes_required"),
    claim("scopes_claim", &["scope"]),
    texts("audience_required"),
    claim("audience_claim", &["aud"]),
    texts("roles_required"),
    claim("roles_claim", &["roles"]),
    texts("groups_required"),
    claim("groups_claim", &["groups"]),
    Field::string("jwt_session_cookie"),
    text("jwt_session_claim", "sid"),
    flag("resolve_distributed_claims", false),
    possession("proof_of_possession_mtls"),
    possession("proof_of_possession_dpop"),
    Field::record("proof_of_possession_mtls_from_header", &CERTIFICATE_HEADER),
    flag("proof_of_possession_auth_methods_validation", true),
    flag("dpop_use_nonce", false),
    seconds("dpop_proof_lifetime", 300),
    // Consumers, credentials and groups
    Field::array("consumer_claims", &Field::array("", &TEXT)),
    texts("consumer_claim"),
    Field::array("consumer_by", &CONSUMER_FIELD).default(Literal::Strs(&["custom_id", "username"])),
    flag("by_username_ignore_case", false),
    flag("consumer_optional", false),
    texts("consumer_groups_claim"),
    flag("consumer_groups_optional", false),
    claim("credential_claim", &["sub"]),
    texts("authenticated_groups_claim"),
    Field::record("principals", &PRINCIPALS),
    // The token endpoint
    url("token_endpoint"),
    client_auth("token_endpoint_auth_method"),
    header_names("token_headers_names"),
    texts("token_headers_values"),
    header_names("token_headers_client"),
    texts("token_headers_replay"),
    Field::string("token_headers_prefix"),
    Field::array("token_headers_grants", &GRANT),
    texts("token_post_args_names"),
    texts("token_post_args_values"),
    texts("token_post_args_client"),
    Field::record("token_exchange", &TOKEN_EXCHANGE),
    url("token_exchange_endpoint"),
    // Introspection and user info
    url("introspection_endpoint").referenceable(),
    client_auth("introspection_endpoint_auth_method"),
    flag("introspect_jwt_tokens", false),
    flag("introspection_check_active", true),
    text("introspection_hint", "access_token"),
    text("introspection_token_param_name", "token"),
    text("introspection_accept", "application/json").checks(&[Check::OneOf(&[
        "application/json",
        "application/jwt",
        "application/token-introspection+jwt",
    ])]),
    header_names("introspection_headers_names"),
    Field::array("introspection_headers_values", &REFERENCEABLE).encrypted(),
    header_names("introspection_headers_client"),
    texts("introspection_post_args_names"),
    texts("introspection_post_args_values"),
    texts("introspection_post_args_client"),
    texts("introspection_post_args_client_headers"),
    url("userinfo_endpoint"),
    flag("search_user_info", false),
    text("userinfo_accept", "application/json").checks(&[Check::OneOf(&["application/json", "application/jwt"])]),
    header_names("userinfo_headers_names"),
    texts("userinfo_headers_values"),
    header_names("userinfo_headers_client"),
    texts("userinfo_query_args_names"),
    texts("userinfo_query_args_values"),
    texts("userinfo_query_args_client"),
    // Caches
    flag("cache_tokens", true),
    flag("cache_introspection", true),
    flag("cache_user_info", true),
    seconds("cache_ttl", 3_600),
    Field::number("cache_ttl_min"),
    Field::number("cache_ttl_max"),
    Field::number("cache_ttl_neg"),
    Field::number("cache_ttl_resurrect"),
    Field::string("cache_tokens_salt").auto(Auto::Secret),
    flag("token_cache_key_include_scope", false),
    flag("cache_token_exchange", true),
    text("cluster_cache_strategy", "off").checks(&[Check::OneOf(&["off", "redis"])]),
    Field::set("cluster_cache_items", &CACHE_ITEM).default(Literal::Strs(&["introspection"])),
    Field::record("cluster_cache_redis", &enterprise_redis::RECORD).required(),
    // The login in a browser
    url("authorization_endpoint"),
    Field::array("redirect_uri", &URL),
    Field::array("scopes", &REFERENCEABLE).default(Literal::Strs(&["openid"])),
    texts("audience"),
    claim("response_type", &["code"]),
    text("response_mode", "query").checks(&[Check::OneOf(&[
        "query",
        "form_post",
        "fragment",
        "query.jwt",
        "form_post.jwt",
        "fragment.jwt",
        "jwt",
    ])]),
    Field::boolean("require_proof_key_for_code_exchange"),
    Field::boolean("require_pushed_authorization_requests"),
    url("pushed_authorization_request_endpoint"),
    client_auth("pushed_authorization_request_endpoint_auth_method"),
    Field::boolean("require_signed_request_object"),
    texts("authorization_query_args_names"),
    texts("authorization_query_args_values"),
    texts("authorization_query_args_client"),
    seconds("authorization_rolling_timeout", 600),
    cookie_name("authorization_cookie_name", "authorization"),
    text("authorization_cookie_path", "/"),
    Field::string("authorization_cookie_domain"),
    same_site("authorization_cookie_same_site", "Default"),
    flag("authorization_cookie_http_only", true),
    Field::boolean("authorization_cookie_secure"),
    flag("preserve_query_args", false),
    text("login_action", "upstream").checks(&[Check::OneOf(&["upstream", "response", "redirect"])]),
    Field::array("login_methods", &METHOD).default(Literal::Strs(&["authorization_code"])),
    Field::array("login_redirect_uri", &REFERENCEABLE_URL),
    text("login_redirect_mode", "fragment").checks(&[Check::OneOf(&["query", "fragment"])]),
    Field::array("login_tokens", &LOGIN_TOKEN).default(Literal::Strs(&["id_token"])),
    // Sessions
    Field::array("disable_session", &METHOD),
    Field::string("session_secret").referenceable().encrypted(),
    text("session_audience", "default"),
    cookie_name("session_cookie_name", "session"),
    text("session_cookie_path", "/"),
    Field::string("session_cookie_domain"),
    same_site("session_cookie_same_site", "Lax"),
    flag("session_cookie_http_only", true),
    Field::boolean("session_cookie_secure"),
    seconds("session_idling_timeout", 900),
    seconds("session_rolling_timeout", 3_600),
    seconds("session_absolute_timeout", 86_400),
    flag("session_remember", false),
    text("session_remember_cookie_name", "remember"),
    seconds("session_remember_rolling_timeout", 604_800),
    seconds("session_remember_absolute_timeout", 2_592_000),
    Field::set("session_bind", &BINDING),
    Field::set("session_request_headers", &SESSION_PROPERTY),
    Field::set("session_response_headers", &SESSION_PROPERTY),
    flag("refresh_tokens", true),
    flag("reverify", false),
    text("session_storage", "cookie").checks(&[Check::OneOf(&["cookie", "memcache", "memcached", "redis"])]),
    flag("session_enforce_same_subject", false),
    flag("session_store_metadata", false),
    flag("session_hash_storage_key", false),
    flag("session_hash_subject", false),
    text("session_memcached_host", "127.0.0.1"),
    port("session_memcached_port").default(Literal::Int(11_211)),
    Field::string("session_memcached_socket"),
    Field::string("session_memcached_prefix"),
    Field::boolean("session_memcached_ssl"),
    flag("session_memcached_ssl_verify", true),
    Field::record("redis", &enterprise_redis::SESSION_RECORD).required(),
    // The logout
    Field::array("logout_methods", &LOGOUT_METHOD).default(Literal::Strs(&["DELETE", "POST"])),
    Field::string("logout_uri_suffix"),
    Field::string("logout_query_arg"),
    Field::string("logout_post_arg"),
    Field::array("logout_redirect_uri", &REFERENCEABLE_URL),
    url("end_session_endpoint"),
    flag("logout_revoke", false),
    flag("logout_revoke_access_token", true),
    flag("logout_revoke_refresh_token", true),
    url("revocation_endpoint"),
    client_auth("revocation_endpoint_auth_method"),
    text("revocation_token_param_name", "token"),
    // Headers for the service
    Field::array("upstream_headers", &Field::record("", &CLAIM_HEADER)),
    Field::array("upstream_headers_names", &SET_HEADER),
    texts("upstream_headers_claims"),
    header("upstream_access_token_header").default(Literal::Str("authorization:bearer")),
    header("upstream_id_token_header"),
    header("upstream_refresh_token_header"),
    header("upstream_introspection_header"),
    header("upstream_user_info_header"),
    header("upstream_session_id_header"),
    header("upstream_access_token_jwk_header"),
    header("upstream_id_token_jwk_header"),
    header("upstream_introspection_jwt_header"),
    header("upstream_user_info_jwt_header"),
    // Headers for the client
    Field::array("downstream_headers", &Field::record("", &CLAIM_HEADER)),
    Field::array("downstream_headers_names", &SET_HEADER),
    texts("downstream_headers_claims"),
    header("downstream_access_token_header"),
    header("downstream_id_token_header"),
    header("downstream_refresh_token_header"),
    header("downstream_introspection_header"),
    header("downstream_user_info_header"),
    header("downstream_session_id_header"),
    header("downstream_access_token_jwk_header"),
    header("downstream_id_token_jwk_header"),
    header("downstream_introspection_jwt_header"),
    header("downstream_user_info_jwt_header"),
    // Refusals
    text("unauthorized_error_message", "Unauthorized"),
    Field::array("unauthorized_redirect_uri", &URL),
    flag("unauthorized_destroy_session", true),
    text("forbidden_error_message", "Forbidden"),
    Field::array("forbidden_redirect_uri", &URL),
    flag("forbidden_destroy_session", true),
    Field::array("unexpected_redirect_uri", &URL),
    flag("expose_error_code", true),
    flag("display_errors", false),
];

pub(crate) const ALL_METHODS: &[&str] = &[
    "authorization_code",
    "bearer",
    "client_credentials",
    "introspection",
    "kong_oauth2",
    "password",
    "refresh_token",
    "session",
    "userinfo",
];
const PARTS: &[&str] = &["body", "header", "query"];
/// Headers that frame or address a message, and cannot take a claim.
const PROTOCOL_HEADERS: &[&str] =
    &["connection", "content-length", "host", "te", "trailer", "transfer-encoding", "upgrade"];

const IS_URL: &[Check] = &[Check::Format(&format::URL)];
const IS_CLIENT_AUTH: &[Check] = &[Check::OneOf(&[
    "client_secret_basic",
    "client_secret_post",
    "client_secret_jwt",
    "private_key_jwt",
    "tls_client_auth",
    "self_signed_tls_client_auth",
    "none",
])];

static URL: Field = url("");
pub(crate) static REFERENCEABLE: Field = Field::string("").referenceable();
static REFERENCEABLE_URL: Field = url("").referenceable();
/// Declares an element of a list: a header that the plugin sets.
pub(crate) static SET_HEADER: Field = header("");
static CLAIM_HEADER: RecordSchema =
    RecordSchema::of(&[header("header").required(), texts("path").required().checks(&[Check::LenMin(1)])]);
static METHOD: Field = one_of(&[Check::OneOf(ALL_METHODS)]);
static UNSIGNED_METHOD: Field = one_of(&[Check::OneOf(&[
    "authorization_code",
    "client_credentials",
    "introspection",
    "password",
    "refresh_token",
    "session",
    "userinfo",
])]);
static GRANT: Field =
    one_of(&[Check::OneOf(&["authorization_code", "client_credentials", "password", "refresh_token"])]);
static PART: Field = one_of(&[Check::OneOf(PARTS)]);
static TOKEN_PART: Field = one_of(&[Check::OneOf(&["body", "cookie", "header", "query"])]);
static CLIENT_AUTH: Field = one_of(IS_CLIENT_AUTH);
static ALGORITHM: Field = one_of(&[Check::OneOf(&[
    "ES256", "ES384", "ES512", "EdDSA", "HS256", "HS384", "HS512", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512",
])]);
static CONSUMER_FIELD: Field = one_of(&[Check::OneOf(&["custom_id", "id", "username"])]);
static CACHE_ITEM: Field = one_of(&[Check::OneOf(&["introspection", "tokens"])]);
static LOGIN_TOKEN: Field =
    one_of(&[Check::OneOf(&["access_token", "id_token", "introspection", "refresh_token", "tokens"])]);
static BINDING: Field = one_of(&[Check::OneOf(&["ip", "scheme", "user-agent"])]);
static LOGOUT_METHOD: Field = one_of(&[Check::OneOf(&["DELETE", "GET", "POST"])]);

const fn one_of(checks: &'static [Check]) -> Field {
    Field::string("").checks(checks)
}

pub(crate) const fn text(name: &'static str, default: &'static str) -> Field {
    Field::string(name).default(Literal::Str(default))
}

const fn texts(name: &'static str) -> Field {
    Field::array(name, &TEXT)
}

/// Declares a list of texts with a default, such as the path of a claim.
const fn claim(name: &'static str, default: &'static [&'static str]) -> Field {
    texts(name).default(Literal::Strs(default))
}

const fn seconds(name: &'static str, default: i64) -> Field {
    Field::number(name).default(Literal::Int(default))
}

const fn url(name: &'static str) -> Field {
    Field::string(name).checks(IS_URL)
}

const fn parts(name: &'static str) -> Field {
    Field::array(name, &PART).default(Literal::Strs(PARTS))
}

const fn client_auth(name: &'static str) -> Field {
    Field::string(name).checks(IS_CLIENT_AUTH)
}

const fn possession(name: &'static str) -> Field {
    text(name, "off").checks(&[Check::OneOf(&["off", "optional", "strict"])])
}

const fn cookie_name(name: &'static str, default: &'static str) -> Field {
    const CHECKS: &[Check] = &[Check::Format(&format::COOKIE_NAME)];
    text(name, default).checks(CHECKS)
}

const fn same_site(name: &'static str, default: &'static str) -> Field {
    text(name, default).checks(&[Check::OneOf(&["Default", "Lax", "None", "Strict"])])
}

const fn header_names(name: &'static str) -> Field {
    Field::array(name, &HEADER_NAME)
}

/// Declares the name of a header that the plugin sets.
pub(crate) const fn header(name: &'static str) -> Field {
    Field::string(name).checks(&[Check::Custom(check_set_header)])
}

/// Splits `NAME:bearer` or `NAME:basic` into the name and the beginning of the header's value.
pub(crate) fn split_scheme(text: &str) -> (&str, &'static str) {
    match text.split_once(':') {
        Some((name, scheme)) if scheme.eq_ignore_ascii_case("bearer") => (name, "Bearer "),
        Some((name, scheme)) if scheme.eq_ignore_ascii_case("basic") => (name, "Basic "),
        _ => (text, ""),
    }
}

fn check_set_header(value: &Value) -> Result<(), String> {
    let (name, _) = split_scheme(value.as_str().unwrap_or_default());
    match PROTOCOL_HEADERS.iter().any(|other| other.eq_ignore_ascii_case(name)) {
        true => Err(format!("'{name}' is a header of HTTP itself: choose another name")),
        false => check_header_name(name),
    }
}
