//! The operations on named tokens.

use tidegate_entity::kinds::credentials::admin_token::ROLES;

use crate::contract::operation::{ApiOperation, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{Integer, List, Named, Nullable, Object, Page, Text, Uuid, Word};
use crate::contract::shape::{JsonMember, JsonShape, member, optional};
use crate::contract::shared::{PAGING, WRITING};

pub(crate) const TOKENS: PathOperations = &[
    ApiOperation::own("GET", "list_admin_tokens", "Lists the named tokens.", &[json(200, "A page.", Page(&TOKEN))])
        .query(PAGING),
    ApiOperation::own(
        "POST",
        "issue_admin_token",
        "Creates a named token, which is valid on all nodes.",
        &[json(201, "The token, with its secret.", ISSUED)],
    )
    .query(WRITING)
    .body(Object(&[
        NAME,
        ROLE,
        optional("ttl", Nullable(&Integer), "Seconds after which the token expires; by default it never does."),
        JsonMember { is_required: false, ..SCOPE },
    ])),
];

pub(crate) const SINGLE: PathOperations = &[
    ApiOperation::own(
        "GET",
        "get_admin_token",
        "Shows a named token, without its secret.",
        &[json(200, "The token.", TOKEN)],
    ),
    ApiOperation::own(
        "DELETE",
        "revoke_admin_token",
        "Deletes a named token, and ends its sessions of the console and its streams.",
        &[empty(204, "The token is no longer valid.")],
    )
    .query(WRITING),
];

const TOKEN: JsonShape = Named("NamedToken", &Object(&[ID, NAME, ROLE, SCOPE, TTL, CREATED_AT]));

const ISSUED: JsonShape = Named(
    "IssuedToken",
    &Object(&[
        ID,
        NAME,
        ROLE,
        SCOPE,
        TTL,
        CREATED_AT,
        member("token", Text, "The secret that clients send. It cannot be shown again."),
        optional("warning", Text, "Present if the node requires no token at all."),
    ]),
);

const ID: JsonMember = member("id", Uuid, "The id of the token.");
const NAME: JsonMember = member("name", Text, "Unique name, which the history shows as the actor.");
const ROLE: JsonMember = member("role", Word(ROLES), "What the token may do.");
const TTL: JsonMember = member("ttl", Nullable(&Integer), "Seconds until the token expires; null if it never does.");
const CREATED_AT: JsonMember = member("created_at", Integer, "Time of the creation in Unix seconds.");
const SCOPE: JsonMember = member(
    "scope",
    Nullable(&Object(&[
        optional("tags", Nullable(&List(&Text)), "Tags that an entity must all have."),
        optional("hosts", Nullable(&List(&Text)), "Hosts to which routes are limited, such as `*.example.com`."),
        optional("paths", Nullable(&List(&Text)), "Path prefixes to which routes are limited."),
    ])),
    "The entities to which the token is limited; null means all.",
);
