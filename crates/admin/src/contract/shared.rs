//! Query arguments and shapes that many operations have.

use crate::contract::shape::JsonShape::{Any, Boolean, Integer, List, Map, Named, Nullable, Object, Text, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};

pub(crate) const SIZE: JsonMember =
    optional("size", Integer, "Maximum number of elements in the response, from 1 to 1000; 100 by default.");
pub(crate) const OFFSET: JsonMember =
    optional("offset", Text, "The `offset` of the previous page; leave it out for the first page.");
pub(crate) const TAGS: JsonMember =
    optional("tags", Text, "Up to five tags: `a,b` selects entities with all of them, `a/b` those with any of them.");
pub(crate) const DRY_RUN: JsonMember =
    optional("dry_run", Boolean, "Validates the write and returns its response, but stores nothing.");
pub(crate) const WAIT: JsonMember =
    optional("wait", Word(&["all"]), "Delays the response until every alive node has applied the write.");
pub(crate) const TIMEOUT_MS: JsonMember =
    optional("timeout_ms", Integer, "Time limit of `wait` in milliseconds, from 1 to 60000; 5000 by default.");

pub(crate) const PAGING: &[JsonMember] = &[SIZE, OFFSET];
/// The query arguments of every write of entities. Kong has none of them.
pub(crate) const WRITING: &[JsonMember] = &[DRY_RUN, WAIT, TIMEOUT_MS];

/// The members of a page besides `data`.
pub(crate) const NEXT_PAGE: JsonMember =
    member("next", Nullable(&Text), "Path and query of the next page; null on the last page.");
pub(crate) const NEXT_OFFSET: JsonMember =
    optional("offset", Text, "The argument `offset` for the next page; absent on the last page.");

pub(crate) const MESSAGE: JsonShape = Named("Message", &Object(&[member("message", Text, "The result in words.")]));

pub(crate) const ERROR: JsonShape = Named(
    "Error",
    &Object(&[
        member("message", Text, "What went wrong."),
        optional("name", Text, "The type of a rejected write or query, such as `schema violation`."),
        optional("code", Integer, "The number of this type."),
        optional("fields", Map(&Any), "The errors by field, in the structure of the entity."),
        optional("options", Map(&Text), "The errors by query argument."),
        optional("flattened_errors", List(&Map(&Any)), "The errors of a declarative configuration by entity."),
        optional("operation", Integer, "The index of the operation of a batch that failed."),
        optional("error", Map(&Any), "The error of this operation."),
        optional("missing", List(&Text), "The nodes that had not applied the write when `wait` timed out."),
        optional("conflicts", List(&Map(&Any)), "The entities that prevent the rollback."),
        optional("node_id", Text, "The node that cannot be removed."),
        optional("request_id", Text, "A random id."),
    ]),
);
