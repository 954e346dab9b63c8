//! The fields that a condition reads from entities, and those of a request that nobody has sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::stored::Entity;
use crate::stored::api_key::name_of;
use crate::syntax::condition::field::{ConditionField, EntityMember};
use crate::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use crate::syntax::condition::value::ConditionValue;

/// A source in which all other fields are unknown. A result holds for any values of those.
#[derive(Clone, Default)]
pub struct KnownFields<'a> {
    route: Option<(&'a Entity, Option<&'a Entity>)>,
    is_before_login: bool,
    values: BTreeMap<ConditionField, ConditionValue<'a>>,
}

impl<'a> KnownFields<'a> {
    /// Returns what all requests of a route have in common. `service` is `None` if the route has none.
    pub fn of_route(route: &'a Entity, service: Option<&'a Entity>) -> Self {
        Self { route: Some((route, service)), ..Self::default() }
    }

    /// Makes the fields of the consumer, its groups and its credential null.
    #[must_use]
    pub fn without_login(self) -> Self {
        Self { is_before_login: true, ..self }
    }

    /// Sets the fields of one entity, such as those of `ConditionField::Consumer`. Without an entity, they are null.
    #[must_use]
    pub fn with_entity(mut self, field: fn(EntityMember) -> ConditionField, entity: Option<&Entity>) -> Self {
        for member in [EntityMember::Id, EntityMember::Name, EntityMember::CustomId, EntityMember::Tags] {
            self.values.insert(field(member), member.of(entity).detached());
        }
        self
    }

    /// Sets the consumer groups of the client.
    #[must_use]
    pub fn with_groups(self, groups: &[Arc<Entity>]) -> Self {
        let list =
            |member: EntityMember| ConditionValue::list_or_null(groups.iter().map(|it| member.of(Some(it)).detached()));
        self.with(ConditionField::GroupNames, list(EntityMember::Name))
            .with(ConditionField::GroupIds, list(EntityMember::Id))
    }

    /// Sets one field, in the form of `FieldSource::value`.
    #[must_use]
    pub fn with(mut self, field: ConditionField, value: ConditionValue<'a>) -> Self {
        self.values.insert(field, value);
        self
    }
}

impl FieldSource for KnownFields<'_> {
    fn value(&self, field: &ConditionField, _: &ConditionBudget) -> Result<ConditionValue<'_>, Undecided> {
        if let Some(value) = self.values.get(field) {
            return Ok(value.clone());
        }
        match (field, self.route) {
            (ConditionField::Route(member), Some((route, _))) => Ok(member.of(Some(route))),
            (ConditionField::Service(member), Some((_, service))) => Ok(member.of(service)),
            _ if self.is_before_login && field.is_of_login() => Ok(ConditionValue::Null),
            _ => Err(Undecided::Unknown),
        }
    }
}

impl EntityMember {
    /// Returns the value in an entity; null without an entity.
    pub fn of(self, entity: Option<&Entity>) -> ConditionValue<'_> {
        let Some(entity) = entity else { return ConditionValue::Null };
        let text = match self {
            Self::Id => Some(entity.id().to_string().into()),
            Self::Name if entity.kind().has_hashable_key() => name_of(entity).map(Into::into),
            Self::Name => entity.text_member("name").or_else(|| entity.text_member("username")),
            Self::CustomId => entity.text_member("custom_id"),
            Self::Tags => return ConditionValue::list_or_null(entity.tags().into_iter().map(ConditionValue::text)),
        };
        text.map_or(ConditionValue::Null, ConditionValue::text)
    }
}
