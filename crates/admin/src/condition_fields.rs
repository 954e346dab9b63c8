//! The fields that conditions read from a route and a consumer, for reports about requests that nobody has sent.

use tidegate_core::plugin::directory::{Directory, Principal};
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_snapshot::plan::RoutePlan;

pub(crate) fn of_route(plan: &RoutePlan) -> KnownFields<'_> {
    KnownFields::of_route(&plan.entity, plan.service.as_ref().map(|service| &*service.entity))
}

pub(crate) fn with_consumer<'a>(known: KnownFields<'a>, consumer: &Principal) -> KnownFields<'a> {
    known.with_entity(ConditionField::Consumer, Some(&consumer.entity))
}

/// Adds the groups of which the consumer is a member. A token may claim further ones.
pub(crate) fn with_groups<'a>(
    known: KnownFields<'a>,
    consumer: &Principal,
    directory: &'a Directory,
) -> KnownFields<'a> {
    let groups = directory.groups.all_groups.get(&consumer.id).map(|it| it.consumer_groups()).unwrap_or_default();
    let names = ConditionValue::list_or_null(groups.iter().map(|(name, _)| ConditionValue::text(&**name)));
    let ids = ConditionValue::list_or_null(groups.iter().map(|(_, id)| ConditionValue::text(id.to_string())));
    known.with(ConditionField::GroupNames, names).with(ConditionField::GroupIds, ids)
}
