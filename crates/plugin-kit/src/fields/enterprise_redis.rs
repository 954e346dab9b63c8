//! The declaration of the record `redis` in the plugins of Kong's Enterprise edition. Tidegate contacts no Redis server.

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, Field, FieldType, Literal, RecordSchema, Replacement, Shorthand, format};

use crate::fields::{TEXT, flag, port, timeout};

pub static RECORD: RecordSchema = RecordSchema { shorthands: OLD_NAMES, ..RecordSchema::of(FIELDS.split_at(2).1) };
/// As `RECORD`, with the two further fields of a server that stores sessions.
pub static SESSION_RECORD: RecordSchema = RecordSchema { shorthands: OLD_NAMES, ..RecordSchema::of(FIELDS) };

const OLD_NAMES: &[Shorthand] = &[
    expanded("timeout", FieldType::Integer, |timeout, redis| {
        for name in ["connect_timeout", "send_timeout", "read_timeout"] {
            set_unless_present(redis, name, timeout.clone());
        }
    }),
    expanded("sentinel_addresses", FieldType::Array(&TEXT), |addresses, redis| {
        set_unless_present(redis, "sentinel_nodes", nodes(addresses, "host"));
    }),
    expanded("cluster_addresses", FieldType::Array(&TEXT), |addresses, redis| {
        set_unless_present(redis, "cluster_nodes", nodes(addresses, "ip"));
    }),
];

static FIELDS: &[Field] = &[
    Field::string("prefix"),
    Field::string("socket"),
    host("host"),
    PORT,
    timeout("connect_timeout", 2_000),
    timeout("send_timeout", 2_000),
    timeout("read_timeout", 2_000),
    Field::string("username").referenceable(),
    secret("password"),
    Field::string("sentinel_username").referenceable(),
    secret("sentinel_password"),
    Field::integer("database").default(Literal::Int(0)),
    Field::integer("keepalive_pool_size").default(Literal::Int(256)),
    Field::integer("keepalive_backlog"),
    Field::string("sentinel_master"),
    Field::string("sentinel_role").checks(&[Check::OneOf(&["any", "master", "slave"])]),
    Field::array("sentinel_nodes", &Field::record("", &SENTINEL_NODE)),
    Field::array("cluster_nodes", &Field::record("", &CLUSTER_NODE)),
    Field::integer("cluster_max_redirections").default(Literal::Int(5)),
    flag("ssl", false),
    flag("ssl_verify", true),
    Field::string("server_name").referenceable().checks(&[Check::Format(&format::SNI)]),
    flag("connection_is_proxied", false),
    Field::string("redis_proxy_type").checks(&[Check::OneOf(&["envoy_v1.31"])]),
    Field::record("cloud_authentication", &CLOUD_AUTHENTICATION),
];

const PORT: Field = port("port").default(Literal::Int(6379)).referenceable();
static SENTINEL_NODE: RecordSchema = RecordSchema::of(&[host("host").required(), PORT]);
static CLUSTER_NODE: RecordSchema = RecordSchema::of(&[host("ip").required(), PORT]);
static CLOUD_AUTHENTICATION: RecordSchema = RecordSchema::of(&[
    Field::string("auth_provider").referenceable().checks(&[Check::OneOf(&["aws", "azure", "gcp"])]),
    secret("aws_access_key_id"),
    secret("aws_assume_role_arn"),
    Field::string("aws_cache_name").referenceable(),
    flag("aws_is_serverless", true),
    Field::string("aws_region").referenceable(),
    secret("aws_role_session_name"),
    secret("aws_secret_access_key"),
    secret("azure_client_id"),
    secret("azure_client_secret"),
    secret("azure_tenant_id"),
    secret("gcp_service_account_json"),
]);

const fn host(name: &'static str) -> Field {
    crate::fields::host(name).default(Literal::Str("127.0.0.1")).referenceable()
}

const fn secret(name: &'static str) -> Field {
    Field::string(name).referenceable().encrypted()
}

const fn expanded(name: &'static str, field_type: FieldType, expand: fn(&Value, &mut Doc)) -> Shorthand {
    Shorthand { name, field_type, replacement: Replacement::Expand(expand) }
}

fn set_unless_present(redis: &mut Doc, name: &str, value: Value) {
    if redis.get(name).is_none_or(Value::is_null) {
        redis.insert(name.to_owned(), value);
    }
}

/// Converts addresses of the form `HOST:PORT` to records with the host in `host_member`. Validation reports a port that
/// is no number.
fn nodes(addresses: &Value, host_member: &str) -> Value {
    let node = |address: &str| {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, "6379"));
        json!({ host_member: host, "port": port.parse::<u16>().map_or_else(|_| Value::from(port), Value::from) })
    };
    addresses.as_array().into_iter().flatten().filter_map(Value::as_str).map(node).collect()
}
