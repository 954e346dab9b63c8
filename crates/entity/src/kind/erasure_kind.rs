//! The kind that records whose names were erased. `entity::erasure` explains it.

use crate::declare::fields::ID;
use crate::declare::{Declaration, Field};

pub(super) static ERASURES: Declaration = Declaration {
    name: "erasures",
    fields: &[ID, Field::string("customer").required()],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};
