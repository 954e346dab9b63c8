//! The names and tags that conditions read, in both states of a write, and the edits that change them.
//!
//! A new entity has no earlier labels. It is compared with an *unlabelled* one, whose name and tags no condition names. So
//! a new route `health` escapes `route.name != 'health'`, while none escapes `route.name == 'admin'`.

use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::field::{ConditionField, EntityMember};
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::transition::{Attachment, ScopedWrite, WriteSide, changes};

/// The members of an entity that conditions read, besides its id.
pub(super) const LABELS: &[&str] = &["name", "username", "custom_id", "tags"];

pub(super) type Labels = KnownFields<'static>;

/// A client whose labels or groups an edit changes.
pub(super) struct RelabelledClient<'a> {
    pub edit: &'a EntityEdit,
    /// `None` stands for any client that is only in the edited group.
    pub consumer: Option<Uuid>,
}

/// Returns the labels of a route and its service.
pub(super) fn at(write: &ScopedWrite<'_>, side: WriteSide, place: Attachment) -> Labels {
    let state = write.state(side);
    let service = place.service.and_then(|id| state.get(Kind::SERVICES, id));
    if let Some(route) = place.route.and_then(|id| state.get(Kind::ROUTES, id)) {
        return of_route(&route, service.as_deref());
    }
    let labels = with_unlabelled(write, Labels::default(), ConditionField::Route, None);
    match service {
        Some(service) => labels.with_entity(ConditionField::Service, Some(&service)),
        None => with_unlabelled(write, labels, ConditionField::Service, None),
    }
}

pub(super) fn of_route(route: &Entity, service: Option<&Entity>) -> Labels {
    Labels::default().with_entity(ConditionField::Route, Some(route)).with_entity(ConditionField::Service, service)
}

/// Adds the labels and the groups of a consumer.
pub(super) fn with_consumer(labels: Labels, state: &Draft<'_>, id: Uuid) -> Labels {
    let memberships = state.children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", id);
    let groups = memberships.iter().filter_map(|it| state.get(Kind::CONSUMER_GROUPS, it.reference("consumer_group")?));
    labels
        .with_entity(ConditionField::Consumer, state.get(Kind::CONSUMERS, id).as_deref())
        .with_groups(&Vec::from_iter(groups))
}

/// Returns the routes and services that are new or have other labels, each with the edit that causes this.
pub(super) fn relabelled_places<'a>(write: &ScopedWrite<'a>) -> Vec<(&'a EntityEdit, Attachment)> {
    let mut places = Vec::new();
    for edit in write.edits(Kind::ROUTES).filter(|edit| changes(edit, LABELS) || changes(edit, &["service"])) {
        places.extend(edit.after.as_ref().map(|route| (edit, Attachment::of_route(route))));
    }
    for edit in write.edits(Kind::SERVICES).filter(|edit| edit.after.is_some() && changes(edit, LABELS)) {
        places.extend(write.attachments_of(edit.id).map(|place| (edit, place)));
    }
    places
}

pub(super) fn relabelled_clients<'a>(write: &ScopedWrite<'a>) -> Vec<RelabelledClient<'a>> {
    let after = write.after.draft;
    let mut clients = Vec::new();
    for edit in write.all_edits() {
        let owners = || edit.before.iter().chain(&edit.after).map(|it| it.reference("consumer")).collect();
        let consumers = match edit.kind {
            kind if kind == Kind::CONSUMER_GROUP_CONSUMERS => owners(),
            _ if edit.after.is_none() || !changes(edit, LABELS) => continue,
            kind if kind == Kind::CONSUMERS => vec![Some(edit.id)],
            kind if kind.is_credential() => owners(),
            kind if kind == Kind::CONSUMER_GROUPS && changes(edit, &["name"]) => {
                let members = after.children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer_group", edit.id);
                [None].into_iter().chain(members.iter().map(|it| it.reference("consumer"))).collect()
            }
            _ => continue,
        };
        let remaining = consumers.into_iter().filter(|it| it.is_none_or(|id| after.get(Kind::CONSUMERS, id).is_some()));
        clients.extend(remaining.map(|consumer| RelabelledClient { edit, consumer }));
    }
    clients
}

impl RelabelledClient<'_> {
    /// Adds the labels that the client has in one state.
    pub(super) fn add_to(&self, mut labels: Labels, write: &ScopedWrite<'_>, side: WriteSide) -> Labels {
        let state = write.state(side);
        if let Some(id) = self.consumer {
            labels = with_consumer(labels, state, id);
            if state.get(Kind::CONSUMERS, id).is_none() {
                let created = write.after.draft.get(Kind::CONSUMERS, id);
                labels = with_unlabelled(write, labels, ConditionField::Consumer, created.as_deref());
            }
        }

        let is_credential = self.edit.kind.is_credential();
        match state.get(self.edit.kind, self.edit.id) {
            Some(credential) if is_credential => labels.with_entity(ConditionField::Credential, Some(&credential)),
            None if is_credential => {
                with_unlabelled(write, labels, ConditionField::Credential, self.edit.after.as_deref())
            }
            _ if self.consumer.is_some() => labels,
            Some(group) => labels.with_groups(&[group]),
            None => {
                let unnamed = ConditionValue::List(vec![ConditionValue::text("")]);
                labels.with(ConditionField::GroupNames, unnamed.clone()).with(ConditionField::GroupIds, unnamed)
            }
        }
    }
}

/// Adds the fields of an unlabelled entity. It has the tags that the writer's scope demands, and lacks what `like` lacks.
fn with_unlabelled(
    write: &ScopedWrite<'_>,
    mut labels: Labels,
    field: fn(EntityMember) -> ConditionField,
    like: Option<&Entity>,
) -> Labels {
    for member in [EntityMember::Id, EntityMember::Name, EntityMember::CustomId, EntityMember::Tags] {
        let value = match member {
            _ if like.is_some() && member.of(like) == ConditionValue::Null => ConditionValue::Null,
            EntityMember::Tags => {
                ConditionValue::List(write.after.scope.tags.iter().cloned().map(ConditionValue::text).collect())
            }
            _ => ConditionValue::text(""),
        };
        labels = labels.with(field(member), value);
    }
    labels
}
