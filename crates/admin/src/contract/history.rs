//! The operations on the history.

use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, json};
use crate::contract::shape::JsonShape::{Any, Boolean, Integer, List, Map, Named, Nullable, Object, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{DRY_RUN, ERROR, NEXT_OFFSET, NEXT_PAGE, OFFSET, SIZE, TIMEOUT_MS, WAIT};

pub(crate) const LIST: PathOperations = &[ApiOperation::own(
    "GET",
    "list_history",
    "Lists who changed what, with the values before and after.",
    &[json(
        200,
        "A page, the newest entry first. It has the first 100 changes of each entry that match `kind` and `entity`.",
        Named(
            "HistoryPage",
            &Object(&[
                member("data", List(&Named("HistoryEntry", &Object(ENTRY))), "The entries."),
                NEXT_PAGE,
                NEXT_OFFSET,
                member("bytes", Integer, "The size of the whole history."),
                member("bytes_max", Integer, "The setting `history_max_size`."),
            ]),
        ),
    )],
)
.query(&[
    optional("kind", Text, "Only changes of this kind, such as `services` or `key-auths`."),
    optional("entity", Text, "Only changes of the entity with this id or name, and of those that belong to it."),
    optional("actor", Text, "Only entries with this `actor`, `consumer` or `client`."),
    optional("since", Text, "Only entries from this time on: `10m`, `2h`, `7d`, RFC 3339, or Unix seconds."),
    SIZE,
    OFFSET,
])];

pub(crate) const SHOW: PathOperations = &[ApiOperation::own(
    "GET",
    "get_history_entry",
    "Shows one entry of the history.",
    &[json(200, "The entry with a page of its changes.", Named("HistoryEntryPage", &Object(ENTRY))), NO_ENTRY],
)
.query(&[optional("size", Integer, "Maximum number of changes, from 1 to 1000; 1000 by default."), OFFSET])];

pub(crate) const REVERT: PathOperations =
    &[ApiOperation::own("POST", "revert_history_entry", "Undoes one entry, as a new change.", OUTCOMES).query(&[
        CREDENTIALS,
        EXPECT,
        DRY_RUN,
        WAIT,
        TIMEOUT_MS,
    ])];

pub(crate) const RESTORE: PathOperations = &[ApiOperation {
    id: "restore_history_entry",
    summary: "Returns the configuration to the state after an entry, as a new change.",
    ..REVERT[0]
}];

pub(crate) const RESTORE_TIME: PathOperations = &[ApiOperation::own(
    "POST",
    "restore_history_time",
    "Returns the configuration to its state at a time, as a new change.",
    OUTCOMES,
)
.query(&[
    member("to", Text, "The time: `10m`, `2h`, `7d`, RFC 3339, or Unix seconds."),
    CREDENTIALS,
    EXPECT,
    DRY_RUN,
    WAIT,
    TIMEOUT_MS,
])];

const CREDENTIALS: JsonMember = optional("credentials", Boolean, "Also brings back deleted and replaced credentials.");
const EXPECT: JsonMember = optional("expect", Text, "The `digest` of a dry run. Other changes than those are refused.");

const NO_ENTRY: ApiResponse = json(404, "The history has no such entry.", ERROR);

const OUTCOMES: &[ApiResponse] = &[
    json(
        200,
        "What was changed.",
        Named(
            "HistoryReturn",
            &Object(&[
                member("entries", Integer, "The number of entries that were undone."),
                member("count", Integer, "The number of entities that were changed."),
                member("changes", List(&CHANGE), "The first 1,000 changes."),
                member("left_out_count", Integer, "The number of entities that did not go back."),
                member("left_out", List(&LEFT_OUT), "The first 1,000 of them."),
                member("warnings", List(&Text), "What to know about the result."),
                member("digest", Text, "Identifies the changes, for `expect`."),
                member("to", Nullable(&Text), "The argument `to` in RFC 3339."),
            ]),
        ),
    ),
    NO_ENTRY,
    json(409, "Entities have changed since, or the history lacks changes that would have to be undone.", ERROR),
];

const ENTRY: &[JsonMember] = &[
    member("id", Uuid, "The id of the entry."),
    member("revision", Text, "The revision of the change on the node that committed it, as `EPOCH.NUMBER`."),
    member("at", Integer, "The time in Unix seconds."),
    member("actor", Nullable(&Text), "The name of the token, or the user of a command that writes to the store."),
    member("client", Nullable(&Text), "The address of the client."),
    member("consumer", Nullable(&Text), "The consumer, if the request came through a route of this gateway."),
    member("action", Nullable(&Text), "What was done, such as `revert ID` or `db_import`; null for a plain write."),
    member("count", Integer, "The number of entities that were changed."),
    member("complete", Boolean, "Whether all changes are stored. If not, the entry cannot be undone."),
    member("changes", List(&CHANGE), "Some or all of the changes."),
    optional("next", Nullable(&Text), "For a single entry: path and query of its next changes."),
    NEXT_OFFSET,
];

const KIND: JsonMember = member("kind", Text, "The kind of the entity.");
const ID: JsonMember = member("id", Uuid, "The id of the entity.");
const NAME: JsonMember = member("name", Nullable(&Text), "Its name at that time.");
const PARENT: JsonMember = member(
    "parent",
    Nullable(&Named("HistoryParent", &Object(&[KIND, member("name", Text, "Its name at that time.")]))),
    "The entity that it belongs to.",
);

const LEFT_OUT: JsonShape = Named(
    "HistoryLeftOut",
    &Object(&[
        KIND,
        ID,
        NAME,
        PARENT,
        member(
            "reason",
            Word(&["credential", "successor", "not_restorable"]),
            "A `credential` goes back with `credentials=true`, and its `successor` is then deleted.",
        ),
    ]),
);

pub(super) const CHANGE: JsonShape = Named(
    "HistoryChange",
    &Object(&[
        KIND,
        ID,
        NAME,
        PARENT,
        member("operation", Word(&["created", "changed", "deleted"]), "What happened to the entity."),
        member("before", Nullable(&Map(&Any)), "The entity before, with masked secrets."),
        member("after", Nullable(&Map(&Any)), "The entity afterwards, with masked secrets."),
        member("differences", List(&DIFFERENCE), "The values that differ, apart from timestamps."),
    ]),
);

const DIFFERENCE: JsonShape = Named(
    "HistoryDifference",
    &Object(&[
        member("field", Text, "The path of the value, such as `config.minute`."),
        member("before", Any, "The value before."),
        member("after", Any, "The value afterwards."),
    ]),
);
