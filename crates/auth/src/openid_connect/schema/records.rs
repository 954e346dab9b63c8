//! The records in the config of `openid-connect` that are only stored, and the names of fields in earlier versions.

use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, Field, FieldType, Literal, RecordSchema, Replacement, Shorthand};
use tidegate_plugin_kit::fields::{TEXT, flag, port, set_from_old_name};

pub(crate) static CLIENT_JWK: RecordSchema = RecordSchema::of(&[
    Field::string("issuer"),
    Field::string("kty"),
    Field::string("use"),
    Field::array("key_ops", &TEXT),
    Field::string("alg"),
    Field::string("kid"),
    Field::string("x5u"),
    Field::array("x5c", &TEXT),
    Field::string("x5t"),
    Field::string("x5t#S256"),
    Field::string("x"),
    Field::string("y"),
    Field::string("crv"),
    Field::string("n"),
    Field::string("e"),
    secret("k"),
    secret("d"),
    secret("p"),
    secret("q"),
    secret("dp"),
    secret("dq"),
    secret("qi"),
    secret("oth"),
    secret("r"),
    secret("t"),
]);

pub(crate) static PRINCIPALS: RecordSchema = RecordSchema::of(&[
    flag("enabled", false),
    Field::string("directory").default(Literal::Str("default")),
    Field::string("principal_by"),
    Field::array("principal_claim", &TEXT),
    flag("match_consumer", true),
    flag("match_consumer_groups", true),
    flag("error_on_miss", true),
]);

pub(crate) static CERTIFICATE_HEADER: RecordSchema = RecordSchema::of(&[
    Field::string("certificate_header_name").required(),
    Field::string("certificate_header_format")
        .default(Literal::Str("url_encoded"))
        .checks(&[Check::OneOf(&["base64_encoded", "url_encoded"])]),
    Field::array("ca_certificates", &TEXT).required(),
    flag("secure_source", true),
    flag("allow_partial_chain", false),
    Field::string("revocation_check_mode").default(Literal::Str("IGNORE_CA_ERROR")).checks(&[Check::OneOf(&[
        "IGNORE_CA_ERROR",
        "SKIP",
        "STRICT",
    ])]),
    Field::number("cert_cache_ttl").default(Literal::Int(60_000)),
    Field::number("http_timeout").default(Literal::Int(30_000)),
    Field::string("http_proxy_host"),
    port("http_proxy_port"),
    Field::string("https_proxy_host"),
    port("https_proxy_port"),
    flag("ssl_verify", true),
]);

pub(crate) static TOKEN_EXCHANGE: RecordSchema = RecordSchema::of(&[
    Field::array("subject_token_issuers", &Field::record("", &SUBJECT_ISSUER)).required(),
    Field::record("request", &EXCHANGE_REQUEST),
    Field::record("cache", &EXCHANGE_CACHE),
]);
static SUBJECT_ISSUER: RecordSchema = RecordSchema::of(&[
    Field::string("issuer").required(),
    Field::string("jwks_uri"),
    flag("verify_signature", false),
    Field::record("conditions", &EXCHANGE_CONDITIONS),
]);
static EXCHANGE_CONDITIONS: RecordSchema = RecordSchema::of(&[
    Field::array("has_audience", &TEXT),
    Field::array("has_scopes", &TEXT),
    Field::array("missing_audience", &TEXT),
    Field::array("missing_scopes", &TEXT),
]);
static EXCHANGE_REQUEST: RecordSchema = RecordSchema::of(&[
    Field::array("audience", &TEXT),
    Field::array("scopes", &TEXT),
    flag("empty_audience", false),
    flag("empty_scopes", false),
]);
static EXCHANGE_CACHE: RecordSchema = RecordSchema::of(&[flag("enabled", true), Field::integer("ttl")]);

pub(crate) static OLD_NAMES: &[Shorthand] = &[
    renamed("authorization_cookie_lifetime", FieldType::Number, "authorization_rolling_timeout"),
    renamed("authorization_cookie_httponly", FieldType::Boolean, "authorization_cookie_http_only"),
    expanded("authorization_cookie_samesite", FieldType::String, |value, config| {
        same_site(config, "authorization_cookie_same_site", value, "Default");
    }),
    renamed("session_cookie_lifetime", FieldType::Number, "session_rolling_timeout"),
    renamed("session_cookie_idletime", FieldType::Number, "session_idling_timeout"),
    renamed("session_cookie_httponly", FieldType::Boolean, "session_cookie_http_only"),
    expanded("session_cookie_samesite", FieldType::String, |value, config| {
        same_site(config, "session_cookie_same_site", value, "Lax");
    }),
    renamed("session_memcache_prefix", FieldType::String, "session_memcached_prefix"),
    renamed("session_memcache_socket", FieldType::String, "session_memcached_socket"),
    renamed("session_memcache_host", FieldType::String, "session_memcached_host"),
    renamed("session_memcache_port", FieldType::Integer, "session_memcached_port"),
    dropped("session_cookie_renew", FieldType::Number),
    dropped("session_cookie_maxsize", FieldType::Integer),
    dropped("session_strategy", FieldType::String),
    dropped("session_compressor", FieldType::String),
    dropped("session_redis_prefix", FieldType::String),
    dropped("session_redis_socket", FieldType::String),
    dropped("session_redis_host", FieldType::String),
    dropped("session_redis_port", FieldType::Integer),
    dropped("session_redis_username", FieldType::String),
    dropped("session_redis_password", FieldType::String),
    dropped("session_redis_connect_timeout", FieldType::Integer),
    dropped("session_redis_read_timeout", FieldType::Integer),
    dropped("session_redis_send_timeout", FieldType::Integer),
    dropped("session_redis_ssl", FieldType::Boolean),
    dropped("session_redis_ssl_verify", FieldType::Boolean),
    dropped("session_redis_server_name", FieldType::String),
    dropped("session_redis_cluster_nodes", FieldType::Array(&Field::record("", &CLUSTER_NODE))),
    dropped("session_redis_cluster_max_redirections", FieldType::Integer),
    dropped("session_redis_cluster_maxredirections", FieldType::Integer),
];
static CLUSTER_NODE: RecordSchema = RecordSchema::of(&[Field::string("ip"), port("port")]);

const fn secret(name: &'static str) -> Field {
    Field::string(name).referenceable().encrypted()
}

const fn renamed(old: &'static str, field_type: FieldType, name: &'static str) -> Shorthand {
    Shorthand {
        name: old,
        field_type,
        replacement: Replacement::Renamed { name, deprecation: "this field has a new name" },
    }
}

const fn expanded(name: &'static str, field_type: FieldType, expand: fn(&Value, &mut Doc)) -> Shorthand {
    Shorthand { name, field_type, replacement: Replacement::Expand(expand) }
}

/// Declares an old name of a field that has no effect.
const fn dropped(name: &'static str, field_type: FieldType) -> Shorthand {
    expanded(name, field_type, |_, _| {})
}

/// `for_off` is also the default of the field.
fn same_site(config: &mut Doc, name: &'static str, value: &Value, for_off: &'static str) {
    let field = Field::string(name).default(Literal::Str(for_off));
    set_from_old_name(&[field], config, name, &if value == "off" { for_off.into() } else { value.clone() });
}
