//! The declaration of the record `redis` in the configs of several plugins. Tidegate contacts no Redis server.

use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};

use crate::fields::{flag, host, port, timeout};

pub static RECORD: RecordSchema = RecordSchema::of(&FIELDS);

const SERVER_NAME: &[Check] = &[Check::Format(&format::SNI)];
const FIELDS: [Field; 9] = [
    host("host"),
    port("port").default(Literal::Int(6379)),
    timeout("timeout", 2_000),
    Field::string("username").referenceable(),
    Field::string("password").referenceable().encrypted().checks(&[Check::LenMin(0)]),
    Field::integer("database").default(Literal::Int(0)),
    flag("ssl", false),
    flag("ssl_verify", false),
    Field::string("server_name").checks(SERVER_NAME),
];

/// Returns the fields of the record, followed by `extra`.
pub const fn fields_with(extra: Field) -> [Field; 10] {
    let [host, port, timeout, username, password, database, ssl, ssl_verify, server_name] = FIELDS;
    [host, port, timeout, username, password, database, ssl, ssl_verify, server_name, extra]
}

/// Declares the deprecated flat names of the record's members, such as `redis_host`, for the plugin with this name.
macro_rules! redis_aliases {
    ($plugin:literal) => {{
        macro_rules! alias {
            ($old:literal, $new:literal, $kind:ident) => {
                tidegate_entity::declare::Shorthand::alias(
                    $old,
                    tidegate_entity::declare::FieldType::$kind,
                    &["redis", $new],
                    concat!($plugin, ": config.", $old, " is deprecated, please use config.redis.", $new, " instead"),
                )
            };
        }
        &[
            alias!("redis_host", "host", String),
            alias!("redis_port", "port", Integer),
            alias!("redis_password", "password", String).checks(&[tidegate_entity::declare::Check::LenMin(0)]),
            alias!("redis_username", "username", String),
            alias!("redis_ssl", "ssl", Boolean),
            alias!("redis_ssl_verify", "ssl_verify", Boolean),
            alias!("redis_server_name", "server_name", String),
            alias!("redis_timeout", "timeout", Integer),
            alias!("redis_database", "database", Integer),
        ]
    }};
}
pub(crate) use redis_aliases;
