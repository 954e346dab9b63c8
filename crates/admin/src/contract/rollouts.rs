//! The operations on rollouts.

use crate::contract::history::CHANGE;
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, List, Named, Nullable, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{ERROR, NEXT_PAGE, TIMEOUT_MS, WAIT};

pub(crate) const COLLECTION: PathOperations = &[
    ApiOperation::own(
        "GET",
        "list_rollouts",
        "Lists the rollouts.",
        &[json(
            200,
            "All rollouts, the newest first.",
            Named("RolloutList", &Object(&[member("data", List(&SUMMARY), "The rollouts."), NEXT_PAGE])),
        )],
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
        .query(&[optional("changes", Boolean, "With `false`, the list of changes is empty.")]),
    ApiOperation::own(
        "DELETE",
        "delete_rollout",
        "Deletes a rollout that is not running.",
        &[empty(204, "The rollout is deleted."), UNKNOWN, json(409, "The rollout is running.", ERROR)],
    )
    .query(WAITING),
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
    &Object(&[member(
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
    )]),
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

const SUMMARY: JsonShape = Named("RolloutSummary", &Object(MEMBERS.split_at(SUMMARY_LEN).0));
const ROLLOUT: JsonShape = Named("Rollout", &Object(MEMBERS));

/// Number of the first `MEMBERS` that a list has.
const SUMMARY_LEN: usize = 11;
const MEMBERS: &[JsonMember] = &[
    member("id", Uuid, "The id of the rollout."),
    member("name", Text, "Its name."),
    member("state", Word(&["draft", "running", "committed", "aborted"]), "Its state."),
    member("reason", Nullable(&Text), "Why it was aborted. For a single rollout also what its stage waits for."),
    member("actor", Text, "Who has created it."),
    member("created_at", Integer, "When it was created, in Unix seconds."),
    member("ended_at", Nullable(&Integer), "When it was committed or aborted."),
    member("change_count", Integer, "The number of entities that it changes."),
    member("stages", List(&STAGE), "Empty before the start."),
    member("stage", Nullable(&Integer), "The number of the current or last stage, from 1."),
    member("stage_started_at", Nullable(&Integer), "When that stage began."),
    member("waiting", Boolean, "Whether the stage needs more than time to end."),
    member("guard", FIGURES, "The sum over all nodes. After the end, the figures that have led to it."),
    member("nodes", List(&NODE), "The nodes that have answered, while it runs."),
    member("missing", List(&Text), "The nodes that have not. After an abort, those that may still serve the changes."),
    member("changes", List(&CHANGE), "The changes that the token may see."),
];

const STAGE: JsonShape = Named(
    "RolloutStage",
    &Object(&[
        member("regions", List(&Text), "The regions whose nodes serve the changes; empty for all."),
        member("percent", Integer, "The share of their clients."),
        member("seconds", Integer, "The minimum duration."),
    ]),
);

const NODE: JsonShape = Named(
    "RolloutNode",
    &Object(&[
        member("node", Text, "The id of the node."),
        member("region", Text, "Its region."),
        member("percent", Integer, "The share of its clients that get the changes; 0 outside of the stage."),
        member("guard", FIGURES, "The figures of its guard."),
    ]),
);

const FIGURES: JsonShape = Named(
    "RolloutFigures",
    &Object(&[
        member("old", COUNTS, "The requests without the changes: at the same time, or else before."),
        member("new", COUNTS, "The requests with the changes."),
    ]),
);

const COUNTS: JsonShape = Named(
    "RolloutCounts",
    &Object(&[
        member("requests", Integer, "All requests."),
        member("server_errors", Integer, "Those with a status from 500 on."),
        member("denied", Integer, "Those with 401 or 403."),
        member("not_found", Integer, "Those with 404."),
        member("limited", Integer, "Those with 429."),
    ]),
);
