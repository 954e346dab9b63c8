//! Consumer groups and their members, as in Kong's Enterprise edition.
//!
//! A membership is an entity that refers to one consumer and one group. The Admin API shows memberships from two sides:
//! the consumers of a group, and the groups of a consumer.

use std::io::{self, Write};
use std::sync::Arc;

use http::{Method, StatusCode};
use serde_json::{Value, json};
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_base::pace;
use tidegate_entity::catalog::ListFilter;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::linked::{LinkedEntities, LinkedRows};
use tidegate_entity::validate::foreign_key;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::entities::planned_write::PlanResult;
use crate::entities::{AdminRequest, EntityApi, list};
use crate::handles::AdminHandles;
use crate::long_reply::LongReply;

/// Name of the endpoint `/consumer_groups/{group}`.
pub(crate) const SINGLE: &str = "consumer-group";

const MEMBERSHIPS: Kind = Kind::CONSUMER_GROUP_CONSUMERS;

/// Number of entities on a page if the query has no `size`. It is large because clients of these lists read only the
/// first page.
const PAGE_SIZE: usize = 1_000;

/// One of the two sides from which the Admin API shows memberships.
#[derive(Clone, Copy)]
pub(crate) struct MembershipSide {
    /// The kind of the first entity in the path, whose memberships the endpoint shows.
    owner: Kind,
    /// The foreign key of a membership that refers to the owner; also the owner's name in responses.
    owner_field: &'static str,
    /// The kind of the listed entities.
    member: Kind,
    /// The foreign key of a membership that refers to the listed entity.
    member_field: &'static str,
    /// JSON field in the body of a POST that has the id or name of the entity to add.
    argument: &'static str,
}

impl MembershipSide {
    /// `/consumer_groups/{group}/consumers`
    pub(crate) const GROUP: Self = Self {
        owner: Kind::CONSUMER_GROUPS,
        owner_field: "consumer_group",
        member: Kind::CONSUMERS,
        member_field: "consumer",
        argument: "consumer",
    };
    /// `/consumers/{consumer}/consumer_groups`
    pub(crate) const CONSUMER: Self = Self {
        owner: Kind::CONSUMERS,
        owner_field: "consumer",
        member: Kind::CONSUMER_GROUPS,
        member_field: "consumer_group",
        argument: "group",
    };

    /// GET of `/consumer_groups/{group}/consumers` or `/consumers/{consumer}/consumer_groups`. `owner` is the id or
    /// name in the path.
    pub(crate) fn collection(&self, entities: &EntityApi<'_>, owner: &str, request: &AdminRequest<'_>) -> ReplyResult {
        let owner = EntityAddress::parse(self.owner, owner)?;
        let size = if request.query.first("size").is_some() { request.query.size()? } else { PAGE_SIZE };
        let after = request.query.offset::<[Uuid; 1]>()?;
        let found = entities.read(|draft| {
            let filter =
                ListFilter { parent: Some((self.owner_field, owner.find(self.owner, draft)?.id())), tags: None };
            let page = entities.page(draft, MEMBERSHIPS, &filter, after.map(|[id]| id), size);
            let members = page.entities.iter().filter_map(|membership| self.member_of(draft, membership));
            Some((members.collect::<Vec<_>>(), page.next))
        });
        let Some((members, next)) = found else { return Ok(reply::not_found()) };
        let members = members.iter().map(|member| entities.show(member)).collect();
        Ok(reply::page(members, list::next_of_children(request.path, next)))
    }

    /// Returns the write of a POST, which adds a membership, or of a DELETE. A DELETE removes the membership of
    /// `member`, or all memberships of `owner` if `member` is `None`. Both are ids or names from the path.
    pub(crate) fn plan<'a>(
        self,
        entities: EntityApi<'a>,
        owner: &str,
        member: Option<&str>,
        request: AdminRequest<'_>,
    ) -> PlanResult<'a> {
        let parse = |kind, key| EntityAddress::parse(kind, key).map_err(reply::rejected);
        let owner = parse(self.owner, owner)?;
        if request.method == Method::POST {
            let body = request.body.into_doc();
            let Some(name) = body.get(self.argument).and_then(Value::as_str) else {
                return Err(reply::bad_request(&format!("{} must be an id or a name", self.argument)));
            };
            let member = parse(self.member, name)?;
            return Ok(Box::new(move |draft| self.add(entities, &owner, &member, draft)));
        }
        let member = member.map(|member| parse(self.member, member)).transpose()?;
        Ok(Box::new(move |draft| self.remove(entities, &owner, member.as_ref(), draft)))
    }

    /// GET of one listed entity, such as `/consumer_groups/{group}/consumers/{consumer}`.
    pub(crate) fn single(&self, entities: &EntityApi<'_>, owner: &str, member: &str) -> ReplyResult {
        let owner = EntityAddress::parse(self.owner, owner)?;
        let member = EntityAddress::parse(self.member, member)?;
        Ok(entities.show_found(|draft| {
            let owner = owner.find(self.owner, draft)?;
            let member = member.find(self.member, draft)?;
            self.membership(draft, owner.id(), member.id()).map(|_| member)
        }))
    }

    fn add(
        self,
        entities: EntityApi<'_>,
        owner: &EntityAddress,
        member: &EntityAddress,
        draft: &mut Draft<'_>,
    ) -> ReplyResult {
        let found = owner.find(self.owner, draft).zip(member.find(self.member, draft));
        let found = found.filter(|(_, member)| entities.caller.sees(member, draft));
        let Some((owner, member)) = found else { return Ok(reply::not_found()) };
        let keys = [(self.owner_field, owner.id()), (self.member_field, member.id())];
        let membership = keys.map(|(name, id)| (name.to_owned(), foreign_key(id))).into_iter().collect();
        entities.writer(MEMBERSHIPS).insert(draft, membership)?;
        let members = [entities.show_in(&member, draft)];
        let body = json!({ self.owner_field: entities.show_in(&owner, draft), self.member.name: members });
        Ok(reply::json(StatusCode::CREATED, &body))
    }

    /// Removes one member, or all members if `member` is `None`.
    fn remove(
        self,
        entities: EntityApi<'_>,
        owner: &EntityAddress,
        member: Option<&EntityAddress>,
        draft: &mut Draft<'_>,
    ) -> ReplyResult {
        let Some(owner) = owner.find(self.owner, draft) else { return Ok(reply::not_found()) };
        let writer = entities.writer(MEMBERSHIPS);
        let Some(member) = member else {
            for membership in Draft::children(draft, MEMBERSHIPS, self.owner_field, owner.id()) {
                writer.remove(draft, &EntityAddress::Id(membership.id()))?;
            }
            return Ok(reply::empty(StatusCode::NO_CONTENT));
        };

        let mut outcome = reply::not_found();
        let Some(member) = member.find(self.member, draft) else { return Ok(outcome) };
        // Nodes with the embedded store can each have created the membership.
        while let Some(membership) = self.membership(draft, owner.id(), member.id()) {
            writer.remove(draft, &EntityAddress::Id(membership.id()))?;
            outcome = reply::empty(StatusCode::NO_CONTENT);
        }
        Ok(outcome)
    }

    /// Returns the membership that links the two entities with these ids, or `None` if there is none.
    fn membership(&self, draft: &Draft<'_>, owner: Uuid, member: Uuid) -> Option<Arc<Entity>> {
        let id_of = |field: &str| if field == self.owner_field { owner } else { member };
        let fields = MEMBERSHIPS.unique_together.iter();
        draft.by_unique_together(
            MEMBERSHIPS,
            &fields.map(|name| ((*name).to_owned(), foreign_key(id_of(name)))).collect(),
        )
    }

    /// Returns the listed entity that a membership refers to.
    fn member_of(&self, draft: &Draft<'_>, membership: &Entity) -> Option<Arc<Entity>> {
        draft.get(self.member, membership.reference(self.member_field)?)
    }
}

/// GET of `/consumer_groups/{group}`: as for other kinds, but with the consumers of the group, unless the query has
/// `list_consumers=false`.
pub(crate) fn single(entities: &EntityApi<'_>, group: &str, request: &AdminRequest<'_>) -> ReplyResult {
    let address = EntityAddress::parse(Kind::CONSUMER_GROUPS, group)?;
    let with_consumers = lists_consumers(request);
    let found = entities.read(|draft| {
        let group = address.find(Kind::CONSUMER_GROUPS, draft)?;
        let list = LinkedEntities::of(&group).filter(|_| with_consumers);
        let mut consumers = list.map(|list| list.members(draft)).unwrap_or_default();
        consumers.retain(|consumer| entities.caller.sees(consumer, draft));
        Some((group, consumers))
    });
    let Some((group, consumers)) = found else { return Ok(reply::not_found()) };
    let mut body = json!({ "consumer_group": entities.show(&group) });
    if with_consumers {
        body["consumers"] = consumers.iter().map(|consumer| entities.show(consumer)).collect();
    }
    Ok(reply::ok(&body))
}

/// Whether the response to a GET of `/consumer_groups/{group}` has the consumers.
pub(crate) fn lists_consumers(request: &AdminRequest<'_>) -> bool {
    request.query.first("list_consumers") != Some("false")
}

/// As `single`, for a group with a long list of consumers.
pub(crate) async fn streamed(handles: &AdminHandles, caller: &Caller, group: &str) -> Reply {
    let address = match EntityAddress::parse(Kind::CONSUMER_GROUPS, group) {
        Ok(address) => address,
        Err(rejection) => return reply::rejected(rejection),
    };
    let long_reply = LongReply::begin().await;
    let handles = handles.clone();
    let caller = caller.clone();
    let find = move || {
        let (group, rows) = EntityApi::of(&handles, &caller).read(|draft| {
            // The name may have passed to another group while the request waited.
            let group = address.find(Kind::CONSUMER_GROUPS, draft).filter(|group| caller.sees(group, draft))?;
            LinkedEntities::of(&group).map(|list| (group, list.rows(draft)))
        })?;
        Some(move |out: &mut dyn Write| write_group(EntityApi::of(&handles, &caller), &group, rows, out))
    };
    match pace::run_in_background(find).await {
        Ok(Some(write)) => long_reply.send(write).await,
        Ok(None) => reply::not_found(),
        Err(panic) => reply::unexpected(&panic),
    }
}

fn write_group(entities: EntityApi<'_>, group: &Entity, rows: LinkedRows, out: &mut dyn Write) -> io::Result<()> {
    write!(out, r#"{{"consumer_group":{},"consumers":["#, entities.show(group))?;
    let mut members = rows.into_members().peekable();
    let mut separator = "";
    while members.peek().is_some() {
        let mut consumers = Vec::from_iter(members.by_ref().take(PAGE_SIZE));
        entities.read(|draft| consumers.retain(|consumer| entities.caller.sees(consumer, draft)));
        for consumer in consumers {
            pace::yield_point();
            out.write_all(std::mem::replace(&mut separator, ",").as_bytes())?;
            serde_json::to_writer(&mut *out, &entities.show(&consumer))?;
        }
    }
    out.write_all(b"]}")
}
