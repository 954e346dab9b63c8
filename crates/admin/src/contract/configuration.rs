//! The operations on the configuration as a whole: batches, declarative files, the audit log, tags and schemas.

use tidegate_entity::Kind;

use crate::answers::keys::KeySummary;
use crate::contract::cluster::MISSING;
use crate::contract::operation::{ApiOperation, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{
    Any, Boolean, Integer, List, Map, Named, Nullable, Object, Page, Text, Uuid, Word,
};
use crate::contract::shape::{EntityForm, JsonShape, member, optional, shape_of};
use crate::contract::shared::{DRY_RUN, ERROR, MESSAGE, PAGING, SIZE, TIMEOUT_MS, WAIT, WRITING};

pub(crate) const AUDIT: PathOperations = &[ApiOperation::own(
    "GET",
    "list_changes",
    "Lists the last changes that all nodes received through the Admin API.",
    &[json(
        200,
        "The changes. Each node keeps its last 1,000 until it restarts.",
        Named("AuditLog", &Object(&[member("data", List(&AUDIT_ENTRY), "The changes, the newest first."), MISSING])),
    )],
)
.query(&[SIZE])];

pub(crate) const HASH_KEYS: PathOperations = &[ApiOperation::own(
    "POST",
    "hash_api_keys",
    "Replaces all clear keys of `key-auth` by their hashes, which cannot be undone.",
    &[
        json(
            200,
            "The result.",
            Named(
                "KeyHashing",
                &Object(&[
                    member("hashed", Integer, "The number of keys that this request has hashed."),
                    member("failed", List(&Uuid), "The keys that stay clear. A PATCH of `hash_key` shows the reason."),
                ]),
            ),
        ),
        json(409, "The cluster has nodes of a version that rejects hashed keys.", ERROR),
    ],
)
.query(WRITING)];

pub(crate) const LOOK_UP_KEY: PathOperations = &[ApiOperation::own(
    "POST",
    "look_up_api_key",
    "Finds the owner and the last use of an API key, without the key in a URL.",
    &[json(200, "The key.", shape_of::<KeySummary>()), json(404, "No consumer has this key.", ERROR)],
)
.body(Named("KeyLookup", &Object(&[member("key", Text, "The key, or its stored form.")])))];

pub(crate) const BATCH: PathOperations = &[ApiOperation::own(
    "POST",
    "write_batch",
    "Executes up to 1,000 writes of entities in order, in one transaction that takes effect whole or not at all.",
    &[json(
        200,
        "A list with the result of each operation. If one fails, the response has the status of that operation.",
        List(&BATCH_RESULT),
    )],
)
.query(WRITING)
.body(List(&BATCH_OPERATION))];

pub(crate) const CONFIG: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "get_config",
        "Exports the configuration of a node with `database = off`.",
        &[json(200, "The configuration.", Named("ConfigExport", &Object(&[member("config", Text, "YAML.")])))],
    )
    .query(&[optional("export", Boolean, "Also exports the configuration of a node with a database.")]),
    ApiOperation::kong(
        "POST",
        "replace_config",
        "Replaces the configuration of a node with `database = off`.",
        &[
            json(201, "All entities by kind and id.", Named("LoadedConfig", &Map(&Map(&Any)))),
            empty(304, "With `check_hash`: the node has this configuration already."),
            json(429, "Another configuration is being loaded.", ERROR),
        ],
    )
    .query(&[
        optional("check_hash", Boolean, "Loads nothing if the text is that of the current configuration."),
        optional("flatten_errors", Boolean, "Adds `flattened_errors` to the response to an invalid configuration."),
        DRY_RUN,
        WAIT,
        TIMEOUT_MS,
    ])
    .body(Named(
        "ConfigInput",
        &Object(&[
            optional("config", Text, "The configuration as YAML or JSON text."),
            optional("_format_version", Text, "If present, the body itself is the configuration."),
        ]),
    )),
];

pub(crate) const TAGS: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "list_tags",
        "Lists all pairs of a tag and an entity that has it.",
        &[json(200, "A page.", TAG_PAGE)],
    )
    .query(PAGING),
    ApiOperation::kong(
        "POST",
        "create_tag",
        "Is refused, because tags are written as a field of their entity.",
        &[json(400, "The only response.", ERROR)],
    ),
];

pub(crate) const TAG: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_tagged",
    "Lists the entities that have one tag.",
    &[json(200, "A page.", TAG_PAGE)],
)
.query(PAGING)];

pub(crate) const KIND_SCHEMA: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_kind_schema",
    "Shows the fields and rules of a kind of entity, such as `services`.",
    &[json(200, "The schema.", SCHEMA)],
)];

pub(crate) const PLUGIN_SCHEMA: PathOperations =
    &[ApiOperation { id: "get_plugin_schema", summary: "Shows the fields and rules of a plugin.", ..KIND_SCHEMA[0] }];

pub(crate) const VAULT_SCHEMA: PathOperations = &[ApiOperation {
    id: "get_vault_schema",
    summary: "Shows the fields of a vault, such as `env`.",
    ..KIND_SCHEMA[0]
}];

pub(crate) const FILTER_SCHEMA: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_filter_schema",
    "Finds nothing, because tidegate does not run WebAssembly filters.",
    &[json(404, "The only response.", ERROR)],
)];

pub(crate) const VALIDATE: PathOperations = &[ApiOperation::kong(
    "POST",
    "validate_entity",
    "Validates an entity of a kind without storing it; references and unique keys are not checked.",
    &[json(200, "The entity is valid.", MESSAGE)],
)
.body(Map(&Any))];

pub(crate) const VALIDATE_PLUGIN: PathOperations = &[ApiOperation {
    id: "validate_plugin",
    summary: "Validates a plugin entity without storing it; references and unique keys are not checked.",
    ..VALIDATE[0]
}
.body(JsonShape::Entity(Kind::PLUGINS, EntityForm::Input))];

pub(super) const SCHEMA: JsonShape = Named(
    "Schema",
    &Object(&[
        member("fields", List(&Map(&Any)), "One object for each field, whose only key is the name of the field."),
        optional("shorthand_fields", List(&Map(&Any)), "Other names that are accepted for fields."),
        optional("entity_checks", List(&Map(&Any)), "Rules over several fields."),
    ]),
);

const TAG_PAGE: JsonShape = Named(
    "TagPage",
    &Page(&Named(
        "TaggedEntity",
        &Object(&[
            member("entity_name", Text, "The kind of the entity."),
            member("entity_id", Uuid, ""),
            member("tag", Text, ""),
        ]),
    )),
);

const AUDIT_ENTRY: JsonShape = Named(
    "AuditEntry",
    &Object(&[
        member("time_ms", Integer, "The time of the change in Unix milliseconds."),
        member("node", Text, "The node that received the request."),
        member("client", Nullable(&Text), "The client IP."),
        optional("actor", Text, "The name of the token; missing from a node of an earlier release."),
        member("method", Text, "The method of the request."),
        member("path", Text, "The path of the request."),
        member("kind", Nullable(&Text), "The kind of the entity; null for other changes."),
        member("id", Nullable(&Text), "The id of the entity, or else its name."),
        member("fields", List(&Text), "The names of the fields in the request, without their values."),
        member("revision", Nullable(&Text), "The revision that contains the change, as `EPOCH.NUMBER`."),
    ]),
);

const BATCH_OPERATION: JsonShape = Named(
    "BatchOperation",
    &Object(&[
        member("method", Word(&["POST", "PUT", "PATCH", "DELETE"]), "The method of the write."),
        member("path", Text, "The path of the write, such as `/services`."),
        optional("body", Map(&Any), "The body of the write."),
        optional("if_match", Text, "The `ETag` that the entity must have."),
    ]),
);

const BATCH_RESULT: JsonShape = Named(
    "BatchResult",
    &Object(&[
        member("status", Integer, "The status of the write."),
        member("body", Nullable(&Map(&Any)), "The response to the write; null after a DELETE."),
    ]),
);
