//! The kind in which the earlier billing dates of consumers are stored. `entity::catalog::billing_dates` explains it.

use crate::declare::fields::ID;
use crate::declare::{Declaration, Field};

pub(super) static BILLING_ANCHORS: Declaration = Declaration {
    name: "billing_anchors",
    fields: &[ID, Field::string("replaced").required()],
    ttl: true,
    exported: false,
    ..Declaration::EMPTY
};
