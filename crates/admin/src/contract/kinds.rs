//! The operations that single kinds of entities have in addition to those of all kinds.

use tidegate_entity::Kind;

use crate::contract::configuration::SCHEMA;
use crate::contract::operation::{ApiOperation, PathOperations, empty, json};
use crate::contract::shape::JsonShape::{
    Boolean, Either, Entity, EntityPage, EntityWith, Integer, List, Named, Nullable, Number, Object, Text, Uuid, Word,
};
use crate::contract::shape::{EntityForm, JsonMember, JsonShape, member, optional};
use crate::contract::shared::{NEXT_OFFSET, NEXT_PAGE, OFFSET, PAGING, SIZE, WRITING};

pub(crate) const ENABLED_PLUGINS: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_enabled_plugins",
    "Lists the names of the plugins that this node has enabled.",
    &[json(200, "The names.", Named("EnabledPlugins", &Object(&[member("enabled_plugins", List(&Text), "")])))],
)];

pub(crate) const CONFIG_SCHEMA: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_plugin_config_schema",
    "Shows the fields of a plugin's `config`.",
    &[json(200, "The schema.", SCHEMA)],
)];

pub(crate) const UPSTREAM_HEALTH: PathOperations = &[ApiOperation::kong(
    "GET",
    "get_upstream_health",
    "Shows the health of an upstream's targets as this node sees it.",
    &[json(200, "A page of targets, or the whole upstream.", HEALTH_REPORT)],
)
.query(&[optional("balancer_health", Boolean, "Shows the health of the whole upstream instead."), SIZE, OFFSET])];

pub(crate) const ALL_TARGETS: PathOperations = &[ApiOperation::kong(
    "GET",
    "list_targets_by_id",
    "Lists the targets of an upstream in the order of their ids.",
    &[json(200, "A page.", EntityPage(Kind::TARGETS))],
)
.query(PAGING)];

pub(crate) const TARGET_HEALTHY: PathOperations =
    &[set_health("set_target_healthy", "Marks a target as healthy on all nodes.")];
pub(crate) const TARGET_UNHEALTHY: PathOperations =
    &[set_health("set_target_unhealthy", "Marks a target as unhealthy on all nodes.")];
pub(crate) const ADDRESS_HEALTHY: PathOperations =
    &[set_health("set_address_healthy", "Marks one `IP:PORT` or `NAME:PORT` of a target as healthy on all nodes.")];
pub(crate) const ADDRESS_UNHEALTHY: PathOperations =
    &[set_health("set_address_unhealthy", "Marks one `IP:PORT` or `NAME:PORT` of a target as unhealthy on all nodes.")];

pub(crate) const GROUP: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "get_consumer_group",
        "Shows a consumer group with its consumers.",
        &[json(200, "The group.", GROUP_WITH_CONSUMERS)],
    )
    .query(&[optional("list_consumers", Boolean, "Whether the response has `consumers`; true by default.")])
    .conditional(),
    ApiOperation::kong(
        "PUT",
        "upsert_consumer_group",
        "Creates or replaces a consumer group.",
        &[json(200, "The group.", SHOWN_GROUP)],
    )
    .query(WRITING)
    .body(Entity(Kind::CONSUMER_GROUPS, EntityForm::Input))
    .conditional(),
    ApiOperation::kong(
        "PATCH",
        "update_consumer_group",
        "Changes fields of a consumer group.",
        &[json(200, "The group.", SHOWN_GROUP)],
    )
    .query(WRITING)
    .body(Entity(Kind::CONSUMER_GROUPS, EntityForm::Patch))
    .conditional(),
    remove("delete_consumer_group", "Deletes a consumer group.").conditional(),
];

pub(crate) const MEMBERS: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "list_consumers_of_consumer_group",
        "Lists the consumers of a group.",
        &[json(200, "A page.", EntityPage(Kind::CONSUMERS))],
    )
    .query(MEMBERSHIP_PAGING)
    .conditional(),
    ApiOperation::kong(
        "POST",
        "add_consumer_to_consumer_group",
        "Adds a consumer to a group.",
        &[json(201, "The group and the added consumer.", GROUP_WITH_CONSUMERS)],
    )
    .query(WRITING)
    .body(Named("ConsumerToAdd", &Object(&[member("consumer", Text, "The id or username of the consumer.")])))
    .conditional(),
    remove("remove_consumers_from_consumer_group", "Removes all consumers from a group.").conditional(),
];

pub(crate) const MEMBER: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "get_consumer_of_consumer_group",
        "Shows a consumer if it is in the group.",
        &[json(200, "The consumer.", SHOWN_CONSUMER)],
    )
    .conditional(),
    remove("remove_consumer_from_consumer_group", "Removes a consumer from a group.").conditional(),
];

pub(crate) const GROUPS_OF_CONSUMER: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "list_consumer_groups_of_consumer",
        "Lists the groups of a consumer.",
        &[json(200, "A page.", EntityPage(Kind::CONSUMER_GROUPS))],
    )
    .query(MEMBERSHIP_PAGING),
    ApiOperation::kong(
        "POST",
        "add_consumer_group_to_consumer",
        "Adds a consumer to a group.",
        &[json(
            201,
            "The consumer and the added group.",
            Named(
                "ConsumerWithGroups",
                &Object(&[member("consumer", SHOWN_CONSUMER, ""), member("consumer_groups", List(&SHOWN_GROUP), "")]),
            ),
        )],
    )
    .query(WRITING)
    .body(Named("GroupToAdd", &Object(&[member("group", Text, "The id or name of the group.")]))),
    remove("remove_consumer_groups_from_consumer", "Removes a consumer from all its groups."),
];

pub(crate) const GROUP_OF_CONSUMER: PathOperations = &[
    ApiOperation::kong(
        "GET",
        "get_consumer_group_of_consumer",
        "Shows a group if the consumer is in it.",
        &[json(200, "The group.", SHOWN_GROUP)],
    ),
    remove("remove_consumer_group_from_consumer", "Removes a consumer from a group."),
];

const fn set_health(id: &'static str, summary: &'static str) -> ApiOperation<'static> {
    ApiOperation::kong("PUT", id, summary, const { &[empty(204, "The health is set.")] })
}

const fn remove(id: &'static str, summary: &'static str) -> ApiOperation<'static> {
    ApiOperation::kong("DELETE", id, summary, const { &[empty(204, "Done.")] }).query(WRITING)
}

const MEMBERSHIP_PAGING: &[JsonMember] = &[
    optional("size", Integer, "Maximum number of entities in the response, from 1 to 1000; 1000 by default."),
    OFFSET,
];

const SHOWN_GROUP: JsonShape = Entity(Kind::CONSUMER_GROUPS, EntityForm::Shown);
const SHOWN_CONSUMER: JsonShape = Entity(Kind::CONSUMERS, EntityForm::Shown);

const GROUP_WITH_CONSUMERS: JsonShape = Named(
    "GroupWithConsumers",
    &Object(&[member("consumer_group", SHOWN_GROUP, ""), optional("consumers", List(&SHOWN_CONSUMER), "")]),
);

const HEALTH: JsonShape = Named("Health", &Word(&["HEALTHY", "UNHEALTHY", "DNS_ERROR", "HEALTHCHECKS_OFF"]));

const HEALTH_REPORT: JsonShape = Named(
    "HealthReport",
    &Object(&[
        member(
            "data",
            Either(&[List(&TARGET_HEALTH), BALANCER_HEALTH]),
            "An object with `balancer_health`, else a list.",
        ),
        NEXT_PAGE,
        NEXT_OFFSET,
        member("node_id", Uuid, "The node that responded."),
    ]),
);

const TARGET_HEALTH: JsonShape = Named(
    "TargetHealth",
    &EntityWith(Kind::TARGETS, &[member("health", HEALTH, ""), member("data", Nullable(&RESOLVED_TARGET), "")]),
);

const BALANCER_HEALTH: JsonShape = Named(
    "BalancerHealth",
    &Object(&[
        member("id", Uuid, "The id of the upstream."),
        member("health", HEALTH, ""),
        member("balancer_health", HEALTH, "Also set if the upstream has no health checks."),
        member(
            "details",
            Object(&[
                member("healthy", Boolean, ""),
                member("weight", WEIGHTS, ""),
                member("hosts", List(&RESOLVED_TARGET), ""),
            ]),
            "",
        ),
    ]),
);

const RESOLVED_TARGET: JsonShape = Named(
    "ResolvedTarget",
    &Object(&[
        member("host", Text, ""),
        member("port", Integer, ""),
        member("dns", Nullable(&Text), "The type of the DNS record, or the error of the lookup."),
        member("nodeWeight", Integer, "The weight of the target."),
        member("weight", WEIGHTS, ""),
        member("addresses", List(&ADDRESS), ""),
    ]),
);

const WEIGHTS: JsonShape = Named(
    "WeightSums",
    &Object(&[member("total", Integer, ""), member("available", Integer, ""), member("unavailable", Integer, "")]),
);

const ADDRESS: JsonShape = Named(
    "ResolvedAddress",
    &Object(&[
        member("ip", Text, ""),
        member("port", Integer, ""),
        member("weight", Integer, ""),
        optional("health", HEALTH, "Only without `balancer_health`."),
        optional("healthy", Boolean, "Only with `balancer_health`."),
        optional(
            "tidegate",
            Object(&[
                optional("machine", Text, "The id of the Machine on Fly.io."),
                optional("region", Nullable(&Text), "The region of that Machine."),
                optional("connect_ms", Nullable(&Number), "The time that a connection takes."),
                optional(
                    "priority",
                    Nullable(&Integer),
                    "The priority level, from 0; null if the address gets no requests.",
                ),
                optional("requests_in_progress", Integer, ""),
                optional("is_paused", Boolean, "Whether the address is skipped after failures."),
            ]),
            "The state of the features that the upstream uses and Kong lacks.",
        ),
    ]),
);
