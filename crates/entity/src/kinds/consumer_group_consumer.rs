//! The kind `consumer_group_consumers`: the memberships of consumers in consumer groups. The Admin API shows them as
//! lists below consumers and below groups, not as entities of their own.

use crate::declare::fields::{CREATED_AT, ID};
use crate::declare::{Declaration, Field, OnDelete};
use crate::doc::Reference;

pub static DECLARATION: Declaration = Declaration {
    name: "consumer_group_consumers",
    fields: &[
        ID,
        CREATED_AT,
        Field::foreign("consumer_group", "consumer_groups", OnDelete::Cascade).required(),
        Field::foreign("consumer", "consumers", OnDelete::Cascade).required(),
    ],
    unique_together: &["consumer_group", "consumer"],
    cache_key: &["consumer_group", "consumer"],
    ..Declaration::EMPTY
};

/// The lists with which the files of decK state memberships: the kind that has the list, its name, and the listed kind.
pub(crate) const MEMBER_LISTS: [(&str, &str, &str); 2] =
    [("consumers", GROUPS, "consumer_groups"), ("consumer_groups", "consumers", "consumers")];
/// The list in a consumer.
pub(crate) const GROUPS: &str = "groups";

/// The fields of a membership that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct GroupMembership {
    pub consumer_group: Reference,
    pub consumer: Reference,
}
