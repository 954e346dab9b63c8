//! The kind `automatic_weights`: the nodes that have equal shares of strict limits, unless an operator has written
//! `strict_weights`.
//!
//! There is at most one entity, which the nodes write themselves (`tidegate_limits::escrow`). It is a kind of its own,
//! so that the epochs of `strict_weights` belong to the operator, and so that no export and no list contains it. The
//! Admin API has no endpoint for the kind.

use uuid::Uuid;

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Check, Declaration, Field};

#[doc(hidden)]
pub use tidegate_counters::weights::AutomaticWeights;

/// Id of the only entity.
pub const ENTITY_ID: Uuid = Uuid::from_u128(0x7374_7269_6374_4000_8000_0000_0000_0001);

pub static DECLARATION: Declaration = Declaration {
    name: "automatic_weights",
    fields: &[
        ID,
        CREATED_AT,
        whole("epoch"),
        whole("number"),
        whole("from_s"),
        whole("floor_s"),
        Field::map("nodes", &NODE, &TERM),
        Field::map("gone", &NODE, &TERM),
        Field::map("frozen", &NODE, &BOUNDS),
        Field::integer("reclaimed_s").checks(&[Check::Between(0, 1 << 53)]),
    ],
    exported: false,
    ..Declaration::EMPTY
};

static NODE: Field = Field::string("").required();
static TERM: Field = whole("");
static BOUNDS: Field = Field::array("", &TERM).required();

const fn whole(name: &'static str) -> Field {
    Field::integer(name).required().checks(&[Check::Between(0, 1 << 53)])
}
