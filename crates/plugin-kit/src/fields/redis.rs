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
