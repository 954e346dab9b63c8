//! The two kinds in which the history is stored. `entity::history::format` explains their fields.

use crate::declare::fields::ID;
use crate::declare::{Declaration, Field};

pub(super) static ENTRIES: Declaration = Declaration {
    name: "history_entries",
    fields: &[
        ID,
        Field::string("previous"),
        Field::string("revision").required(),
        Field::integer("at_ms").required(),
        Field::string("actor"),
        Field::string("client"),
        Field::string("consumer"),
        Field::string("action"),
        Field::integer("count").required(),
        Field::string("changes"),
    ],
    exported: false,
    ..Declaration::EMPTY
};

pub(super) static PARTS: Declaration = Declaration {
    name: "history_parts",
    fields: &[ID, Field::string("changes").required()],
    exported: false,
    ..Declaration::EMPTY
};
