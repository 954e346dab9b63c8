//! The kind `filter_chains`: WebAssembly filters, which tidegate does not run. Clients list them, so the kind exists,
//! but it never has entities.

use crate::declare::fields::{CREATED_AT, ID, NAME, TAGS, UPDATED_AT};
use crate::declare::{Declaration, Field, Literal, OnDelete, RecordSchema};

pub static DECLARATION: Declaration = Declaration {
    name: "filter_chains",
    path: Some("filter-chains"),
    nested_path: "filter-chains",
    endpoint_key: Some("name"),
    fields: &[
        ID,
        NAME,
        Field::boolean("enabled").required().default(Literal::Bool(true)),
        Field::foreign("route", "routes", OnDelete::Cascade),
        Field::foreign("service", "services", OnDelete::Cascade),
        Field::array("filters", &FILTER).required(),
        CREATED_AT,
        UPDATED_AT,
        TAGS,
    ],
    unsupported: Some("filter chains are not supported: tidegate does not run WebAssembly"),
    ..Declaration::EMPTY
};

static FILTER: Field = Field::record(
    "",
    &RecordSchema::of(&[
        Field::string("name").required(),
        Field::boolean("enabled").required().default(Literal::Bool(true)),
        Field::string("config"),
    ]),
);
