//! The three kinds in which rollouts are stored. `entity::rollout` explains their fields.

use crate::declare::fields::ID;
use crate::declare::{Declaration, Field, OnDelete};

const ROLLOUT: Field = Field::foreign("rollout", "rollouts", OnDelete::Cascade).required();

pub(super) static ROLLOUTS: Declaration = Declaration {
    name: "rollouts",
    fields: &[
        ID,
        Field::string("name").required().unique(),
        Field::string("actor"),
        Field::integer("created_ms").required(),
    ],
    exported: false,
    ..Declaration::EMPTY
};

pub(super) static CHANGES: Declaration = Declaration {
    name: "rollout_changes",
    fields: &[
        ID,
        ROLLOUT,
        Field::string("kind").required(),
        Field::string("entity").required(),
        Field::string("before"),
        Field::string("after"),
    ],
    exported: false,
    ..Declaration::EMPTY
};

pub(super) static EVENTS: Declaration = Declaration {
    name: "rollout_events",
    fields: &[ID, ROLLOUT, Field::string("event").required()],
    exported: false,
    ..Declaration::EMPTY
};
