//! The kind `admin_tokens`: the named tokens of the Admin API. An entity has only values from which its token cannot be
//! derived.
//!
//! Kong has no such entity, and only `/admin_tokens` of the Admin API writes the kind.

use crate::declare::fields::{CREATED_AT, ID, TAGS};
use crate::declare::format;
use crate::declare::{Check, Declaration, Field, RecordSchema};

/// The values of `role`.
pub const ROLES: &[&str] = &["admin", "write", "consumers", "read"];

/// Maximum length of a name, and maximum number of the elements of each list of a scope.
const LEN_MAX: Check = Check::LenMax(100);

pub static DECLARATION: Declaration = Declaration {
    name: "admin_tokens",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        CREATED_AT,
        Field::string("name").required().unique().checks(&[LEN_MAX, Check::Format(&format::UTF8_NAME)]),
        Field::string("role").required().checks(&[Check::OneOf(ROLES)]),
        Field::record("scope", &SCOPE),
        Field::string("hash").required().unique(),
        Field::string("public_key").required(),
    ],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};

static SCOPE: RecordSchema = RecordSchema::of(&[
    TAGS.checks(&[LEN_MAX]),
    Field::set("hosts", &HOST).checks(&[LEN_MAX]),
    Field::set("paths", &PATH).checks(&[LEN_MAX]),
]);
static HOST: Field = Field::string("").required().checks(&[Check::Format(&format::ROUTE_HOST)]);
static PATH: Field =
    Field::string("").required().checks(&[Check::Format(&format::PATH), Check::Format(&format::ROUTER_PATH)]);
