//! The operations on the history.

use crate::answers::history::{EntryPage, HistoryPage, HistoryReturn};
use crate::contract::operation::{ApiOperation, ApiResponse, PathOperations, json};
use crate::contract::shape::JsonShape::{Boolean, Integer, Text};
use crate::contract::shape::{JsonMember, member, optional, shape_of};
use crate::contract::shared::{DRY_RUN, ERROR, OFFSET, SIZE, TIMEOUT_MS, WAIT};

pub(crate) const LIST: PathOperations = &[ApiOperation::own(
    "GET",
    "list_history",
    "Lists who changed what, with the values before and after.",
    &[json(
        200,
        "A page, the newest entry first. It has the first 100 changes of each entry that match `kind` and `entity`.",
        shape_of::<HistoryPage>(),
    )],
)
.query(&[
    optional("kind", Text, "Only changes of this kind, such as `services` or `key-auths`."),
    optional("entity", Text, "Only changes of the entity with this id or name, and of those that belong to it."),
    optional("actor", Text, "Only entries with this `actor`, `consumer` or `client`."),
    optional("since", Text, "Only entries from this time on: `10m`, `7d ago`, a date, RFC 3339, or Unix seconds."),
    SIZE,
    OFFSET,
])];

pub(crate) const SHOW: PathOperations = &[ApiOperation::own(
    "GET",
    "get_history_entry",
    "Shows one entry of the history.",
    &[json(200, "The entry with a page of its changes.", shape_of::<EntryPage>()), NO_ENTRY],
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
}
.query(&[CREDENTIALS, EXPECT, DRY_RUN, WAIT, TIMEOUT_MS, TAG, KIND, ACTOR, CUSTOMERS])];

pub(crate) const RESTORE_TIME: PathOperations = &[ApiOperation::own(
    "POST",
    "restore_history_time",
    "Returns the configuration to its state at a time, as a new change.",
    OUTCOMES,
)
.query(&[
    member("to", Text, "The time: `10m`, `7d ago`, a date, RFC 3339, or Unix seconds."),
    CREDENTIALS,
    EXPECT,
    DRY_RUN,
    WAIT,
    TIMEOUT_MS,
    TAG,
    KIND,
    ACTOR,
    CUSTOMERS,
])];

const TAG: JsonMember = optional("tag", Text, "Only entities with all these tags, separated by commas.");
const KIND: JsonMember = optional("kind", Text, "Only entities of these kinds, such as `routes,plugins`.");
const ACTOR: JsonMember = optional("actor", Text, "Only the changes of this `actor`, `consumer` or `client`.");
const CUSTOMERS: JsonMember =
    optional("customers", Boolean, "`false` leaves out consumers, with their credentials, groups and plugins.");
const CREDENTIALS: JsonMember =
    optional("credentials", Boolean, "Also brings back revoked credentials and secrets, and lifts bans.");
const EXPECT: JsonMember = optional("expect", Text, "The `digest` of a dry run. Other changes than those are refused.");

const NO_ENTRY: ApiResponse = json(404, "The history has no such entry.", ERROR);

const OUTCOMES: &[ApiResponse] = &[
    json(200, "What was changed.", shape_of::<HistoryReturn>()),
    NO_ENTRY,
    json(409, "Entities have changed since, or the history lacks changes that would have to be undone.", ERROR),
];
