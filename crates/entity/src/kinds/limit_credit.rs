//! The kind `limit_credits`: credits and resets of rate limits; see `tidegate_counters::counter::consumption::credits`.
//!
//! Kong has no such entity, and only `/usage` of the Admin API writes the kind. An entity expires at `until`.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Declaration, Field};

pub static DECLARATION: Declaration = Declaration {
    name: "limit_credits",
    fields: &[
        ID,
        CREATED_AT,
        Field::string("counter").required(),
        Field::integer("window_start").required(),
        Field::integer("until").required(),
        Field::integer("amount").required(),
        Field::boolean("is_reset").required(),
        Field::string("node"),
        Field::integer("created_ms"),
        Field::string("note"),
    ],
    ttl: true,
    ..Declaration::EMPTY
};
