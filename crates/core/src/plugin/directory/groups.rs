//! The groups that each consumer belongs to. The plugin `acl` checks them, and they select a group's plugin instances.

use std::sync::Arc;

use http::HeaderValue;
use uuid::Uuid;

use crate::plugin::directory::sharded_map::ShardedMap;
use crate::plugin::values::utf8_value::utf8_value;

/// The groups of each consumer in one configuration.
#[derive(Clone, Default)]
pub struct GroupDirectory {
    /// Groups from `acls` entities, by consumer id. Consumers without such entities are missing.
    pub acl_groups: ShardedMap<Uuid, Arc<GroupList>>,
    /// Groups from `acls` entities together with the names of consumer groups, by consumer id. Has only the members of
    /// consumer groups.
    pub all_groups: ShardedMap<Uuid, Arc<GroupList>>,
}

impl GroupDirectory {
    /// Returns the groups of a consumer, or `None` if it has none. With `include_consumer_groups`, the names of its
    /// consumer groups are included.
    pub fn find(&self, consumer: Uuid, include_consumer_groups: bool) -> Option<&GroupList> {
        let all = include_consumer_groups.then(|| self.all_groups.get(&consumer)).flatten();
        let named = all.filter(|groups| !groups.names.is_empty());
        named.or_else(|| self.acl_groups.get(&consumer)).map(|groups| &**groups)
    }

    /// Returns the scopes of a consumer's consumer groups, in the order of their names.
    #[inline]
    pub(crate) fn scopes(&self, consumer: Uuid) -> &[Uuid] {
        self.all_groups.get(&consumer).map_or(&[], |groups| &groups.scopes)
    }
}

/// A list of group names, with the header value that contains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupList {
    names: Box<[Box<str>]>,
    /// The names, separated by `, `. Those with control characters, or with spaces at an end, are left out.
    header: HeaderValue,
    /// Name and id of those groups that are consumer groups, in alphabetical order.
    consumer_groups: Box<[(Box<str>, Uuid)]>,
    /// `ClaimedGroups::scope_of` each consumer group, in the order of the names. Those without a name come first.
    scopes: Box<[Uuid]>,
}

impl GroupList {
    /// Creates a list in alphabetical order without duplicates.
    pub fn new(mut names: Vec<Box<str>>) -> Self {
        names.sort_unstable();
        names.dedup();
        let is_valid = |name: &&str| name.trim_ascii() == *name && utf8_value(*name).is_ok();
        let listed: Vec<&str> = names.iter().map(|name| &**name).filter(is_valid).collect();
        let header = utf8_value(listed.join(", ")).unwrap_or(HeaderValue::from_static(""));
        Self { names: names.into(), header, consumer_groups: Box::default(), scopes: Box::default() }
    }

    /// Creates a list of groups from `acls` entities, and of consumer groups with their ids.
    pub fn with_consumer_groups(acls: &[Box<str>], mut groups: Vec<(Box<str>, Uuid)>) -> Self {
        groups.sort_unstable();
        let names = acls.iter().chain(groups.iter().map(|(name, _)| name)).cloned().collect();
        let scopes = groups.iter().map(|(_, id)| ClaimedGroups::scope_of(*id)).collect();
        Self { consumer_groups: groups.into(), scopes, ..Self::new(names) }
    }

    /// As `with_consumer_groups`. A consumer group can have lost its name to a concurrent write; it is then not listed,
    /// but its plugin instances still apply.
    pub fn of_member(acls: &[Box<str>], mut groups: Vec<(Option<&str>, Uuid)>) -> Self {
        groups.sort_unstable();
        let named = groups.iter().filter_map(|(name, id)| Some((Box::from((*name)?), *id))).collect();
        let scopes = groups.iter().map(|(_, id)| ClaimedGroups::scope_of(*id)).collect();
        Self { scopes, ..Self::with_consumer_groups(acls, named) }
    }

    pub fn consumer_groups(&self) -> &[(Box<str>, Uuid)] {
        &self.consumer_groups
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(AsRef::as_ref)
    }

    pub fn header(&self) -> &HeaderValue {
        &self.header
    }
}

/// Groups that were assigned to a request, instead of the groups of its consumer. `acl` reads them from
/// `Exchange::extensions`. Lua functions set them, as in Kong by `kong.ctx.shared.authenticated_groups`.
pub struct AuthenticatedGroups(pub GroupList);

/// Consumer groups that a token names, in `Exchange::extensions`. The request counts as one of a member, also without a
/// consumer.
pub struct ClaimedGroups {
    names: GroupList,
}

impl ClaimedGroups {
    /// Creates the list from names and ids. Returns `None` if there is no group.
    pub fn new(groups: Vec<(&str, Uuid)>) -> Option<Self> {
        let groups: Vec<_> = groups.into_iter().map(|(name, id)| (Box::from(name), id)).collect();
        (!groups.is_empty()).then(|| Self { names: GroupList::with_consumer_groups(&[], groups) })
    }

    /// Returns the id that stands for a group in `Scope::consumer`. Not the group's own, which a consumer may have, too.
    pub fn scope_of(group: Uuid) -> Uuid {
        Uuid::from_u128(!group.as_u128())
    }

    pub fn names(&self) -> &GroupList {
        &self.names
    }

    pub(crate) fn scopes(&self) -> &[Uuid] {
        &self.names.scopes
    }
}
