//! The operations on rollouts.

use crate::answers::rollouts::{RolloutList, RolloutView};
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Named, Object, Text};
use crate::contract::shape::{JsonMember, JsonShape, member, optional, shape_of};
use crate::contract::shared::{ERROR, TIMEOUT_MS, WAIT};

pub(crate) const COLLECTION: PathOperations = &[
    ApiOperation::own(
        "GET",
        "list_rollouts",
        "Lists the rollouts.",
        &[json(200, "All rollouts, the newest first.", shape_of::<RolloutList>())],
    ),
    ApiOperation::own(
        "POST",
        "create_rollout",
        "Creates an empty rollout. Calls with the header `Tidegate-Rollout: NAME` fill it.",
        &[json(201, "The rollout.", ROLLOUT), json(409, "The name is taken, or too many rollouts are open.", ERROR)],
    )
    .query(WAITING)
    .body(Named("RolloutInput", &Object(&[member("name", Text, "Up to 64 letters, digits, `.`, `_` and `-`.")]))),
];

pub(crate) const SINGLE: PathOperations = &[
    ApiOperation::own("GET", "get_rollout", "Shows a rollout.", &[json(200, "The rollout.", ROLLOUT), UNKNOWN])
        .query(&[optional("changes", Boolean, "With `false`, `changes` and `evidence` are empty.")]),
    ApiOperation::own(
        "DELETE",
        "delete_rollout",
        "Deletes a rollout that is not running.",
        &[empty(204, "The rollout is deleted."), UNKNOWN, json(409, "The rollout is running, or is not empty.", ERROR)],
    )
    .query(&[WAIT, TIMEOUT_MS, optional("if_empty", Boolean, "With `true`, a rollout that has changes stays.")]),
];

pub(crate) const START: PathOperations = &[ApiOperation::own(
    "POST",
    "start_rollout",
    "Serves the changes in stages, and commits them after the last one.",
    OUTCOMES,
)
.query(WAITING)
.body(Named(
    "RolloutStart",
    &Object(&[
        member(
            "stages",
            List(&Named(
                "RolloutStageInput",
                &Object(&[
                    optional("regions", List(&Text), "The regions whose nodes serve the changes; all by default."),
                    optional("percent", Integer, "The share of their clients, from 1 to 100; 100 by default."),
                    optional("seconds", Integer, "The minimum duration; 60 by default."),
                ]),
            )),
            "From 1 to 20 stages.",
        ),
        optional(
            "accept",
            List(&Text),
            "What may be committed without evidence: `untried`, `opening`, a kind, `KIND/NAME` or `KIND/ID`.",
        ),
    ]),
))];

pub(crate) const COMMIT: PathOperations =
    &[ApiOperation::own("POST", "commit_rollout", "Makes all changes in one transaction.", OUTCOMES).query(WAITING)];

pub(crate) const ABORT: PathOperations =
    &[ApiOperation::own("POST", "abort_rollout", "Ends a rollout without its changes.", OUTCOMES).query(WAITING)];

const WAITING: &[JsonMember] = &[WAIT, TIMEOUT_MS];

const UNKNOWN: ApiResponse = json(404, "There is no such rollout.", ERROR);

const OUTCOMES: &[ApiResponse] = &[
    json(200, "The rollout.", ROLLOUT),
    UNKNOWN,
    json(409, "The state of the rollout, a node, or a write since does not allow the call.", ERROR),
];

const ROLLOUT: JsonShape = shape_of::<RolloutView>();
