//! The kind `automatic_weights`: the nodes that have equal shares of strict limits, unless an operator has written
//! `strict_weights`.
//!
//! There is at most one entity, which the nodes write themselves (`cluster::core::rights`). It is a kind of its own, so
//! that the epochs of `strict_weights` belong to the operator, and so that no export and no list contains it. The Admin
//! API has no endpoint for the kind.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::entity::declare::fields::{CREATED_AT, ID};
use crate::entity::declare::{Check, Declaration, Field};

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
    ],
    exported: false,
    ..Declaration::EMPTY
};

static NODE: Field = Field::string("").required();
static TERM: Field = whole("");

/// The fields of the entity. A *term* is a number that a node takes anew, greater than before, whenever it gets a new
/// disk or returns after it has left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutomaticWeights {
    /// 0, or the epoch of the `strict_weights` that these weights replaced.
    pub epoch: u64,
    /// Number of the change within the epoch.
    pub number: u64,
    /// Shares shrink in windows that start at this Unix time in seconds or later; 0 in the first weights of a cluster.
    pub from_s: u64,
    /// No share grows in windows that start before this Unix time in seconds, because gone nodes may have used them.
    pub floor_s: u64,
    /// The nodes that have a share, with their terms.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub nodes: BTreeMap<String, u64>,
    /// The nodes that have left or were removed, with their last terms.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub gone: BTreeMap<String, u64>,
}

const fn whole(name: &'static str) -> Field {
    Field::integer(name).required().checks(&[Check::Between(0, 1 << 53)])
}

fn null_as_empty<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, u64>, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}
