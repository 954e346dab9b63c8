//! Handles the additional endpoints that kinds of entities declare (`Declaration::endpoints`), such as
//! `/upstreams/{upstream}/health`. `plan_write` is the entry point for all requests that write entities.

use uuid::Uuid;

use crate::admin::endpoints::consumer_groups::{self, MembershipSide};
use crate::admin::endpoints::info;
use crate::admin::endpoints::schemas;
use crate::admin::endpoints::upstream_health;
use crate::admin::entities::planned_write::PlanResult;
use crate::admin::entities::{AdminRequest, EntityApi};
use crate::admin::message::reply::{self, Reply};
use crate::admin::paths::{AdminEndpoint, PathKey};
use crate::cluster::core::view::Cluster;
use crate::entity::Kind;

/// The parts of the node that some endpoints need besides the entities.
pub(crate) struct EndpointContext<'a> {
    pub node_id: Uuid,
    pub cluster: &'a dyn Cluster,
}

/// Responds to a request for the declared endpoint `name`. `keys` are the keys in its path.
pub(crate) async fn respond(
    name: &str,
    keys: &[PathKey<'_>],
    entities: &EntityApi<'_>,
    context: &EndpointContext<'_>,
    request: AdminRequest<'_>,
) -> Reply {
    match (name, keys) {
        ("plugins-enabled", []) => reply::ok(&info::plugins_enabled(entities.plugins)),
        ("plugin-config-schema", [name]) => schemas::of_config(name, entities.plugins),
        ("upstream-health", [upstream]) => upstream_health::show(entities, upstream, context.node_id, &request),
        ("target-healthy", [upstream, target, address @ ..]) => {
            upstream_health::set(entities, context.cluster, [upstream, target], address.first(), true)
        }
        ("target-unhealthy", [upstream, target, address @ ..]) => {
            upstream_health::set(entities, context.cluster, [upstream, target], address.first(), false)
        }
        ("all-targets", [upstream]) => entities.children_by_id(&upstream_health::targets_of(upstream), &request),
        ("consumer-group", [group]) => consumer_groups::single(entities, group, &request),
        ("group-members", [group]) => MembershipSide::GROUP.collection(entities, group, &request),
        ("group-member", [group, consumer]) => MembershipSide::GROUP.single(entities, group, consumer),
        ("groups-of-consumer", [consumer]) => MembershipSide::CONSUMER.collection(entities, consumer, &request),
        ("group-of-consumer", [consumer, group]) => MembershipSide::CONSUMER.single(entities, consumer, group),
        _ => reply::not_found(),
    }
}

/// Whether requests for an endpoint, other than GET, write entities. These are planned by `plan_write`.
pub(crate) fn writes_entities(endpoint: &AdminEndpoint<'_>) -> bool {
    match endpoint {
        AdminEndpoint::Extra(declared, _) => GROUP_ENDPOINTS.contains(&declared.name),
        AdminEndpoint::Collection(_)
        | AdminEndpoint::Single(..)
        | AdminEndpoint::Children(_)
        | AdminEndpoint::Child(..)
        | AdminEndpoint::Parent { .. } => true,
    }
}

/// Names of the declared endpoints that write entities: those of consumer groups and their members.
const GROUP_ENDPOINTS: [&str; 5] =
    ["consumer-group", "group-members", "group-member", "groups-of-consumer", "group-of-consumer"];

/// Returns the write of a request, or the error response if the request is invalid. Call this only if `writes_entities`
/// is true for the endpoint.
pub(crate) fn plan_write<'a>(
    endpoint: &AdminEndpoint<'_>,
    entities: EntityApi<'a>,
    request: AdminRequest<'_>,
) -> PlanResult<'a> {
    let AdminEndpoint::Extra(declared, keys) = endpoint else {
        return entities.plan(endpoint, request).unwrap_or_else(|| Err(reply::not_found()));
    };
    match (declared.name, &keys[..]) {
        ("consumer-group", [group]) => entities.plan_single(Kind::CONSUMER_GROUPS, group, request),
        ("group-members", [group]) => MembershipSide::GROUP.plan(entities, group, None, request),
        ("group-member", [group, consumer]) => MembershipSide::GROUP.plan(entities, group, Some(consumer), request),
        ("groups-of-consumer", [consumer]) => MembershipSide::CONSUMER.plan(entities, consumer, None, request),
        ("group-of-consumer", [consumer, group]) => {
            MembershipSide::CONSUMER.plan(entities, consumer, Some(group), request)
        }
        _ => Err(reply::not_found()),
    }
}
