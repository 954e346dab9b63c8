//! Lists of entities that are linked by entities of a third kind, such as the consumers of a group, and their hashes.
//!
//! The hash of a list is the sum of the hashes of its members. A long list is summed in buckets, by the first byte of
//! each link's id, and the sums are cached. After a change only the buckets of the changed links and members are summed
//! again, so a group that keeps growing is not read anew for each request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use tidegate_base::pace;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::journal::JournalPosition;
use crate::catalog::{Catalog, ListFilter};
use crate::declare::LinkedList;
use crate::kind::Kind;
use crate::stored::Entity;

/// Maximum number of members of a list that is not long. Reading so many takes about a millisecond.
const SHORT_LEN_MAX: usize = 1_000;
/// Maximum number of lists whose sums are cached, 8 KiB each. A further one evicts another.
const CACHED_MAX: usize = 256;
/// Number of links that are read at a time. The last page of a bucket reaches into the next one, so pages are small.
const PAGE_LEN: usize = 64;

/// The list of one entity, as `Declaration::linked` describes it.
#[derive(Clone, Copy)]
pub struct LinkedEntities {
    owner: Uuid,
    links: Kind,
    member: Kind,
    fields: &'static LinkedList,
}

/// Pointers to all links and all members at one revision, such as all memberships and all consumers. Copying them
/// takes far less time under the catalog's lock than looking up each member of a long list.
pub struct LinkedRows {
    list: LinkedEntities,
    links: Vec<Arc<Entity>>,
    members: Vec<Arc<Entity>>,
}

/// The cached sums of long lists, by the id of their owner.
#[derive(Default)]
pub struct LinkedDigests(Mutex<BTreeMap<Uuid, BucketSums>>);

struct BucketSums {
    /// The sums include all changes of the catalog's journal up to this position.
    position: JournalPosition,
    /// `None`: the bucket has not been summed since its last change.
    sums: [Option<u128>; 256],
}

impl LinkedEntities {
    /// Returns `None` if the kind of `owner` has no such list.
    pub fn of(owner: &Entity) -> Option<Self> {
        let fields = owner.kind().declaration().linked.as_ref()?;
        Some(Self { owner: owner.id(), links: Kind::named(fields.links)?, member: Kind::named(fields.member)?, fields })
    }

    /// Whether the list has over `SHORT_LEN_MAX` members, so that reading it at once would block other requests.
    pub fn is_long(self, draft: &Draft<'_>) -> bool {
        draft.page(self.links, &self.filter(), None, SHORT_LEN_MAX).next.is_some()
    }

    /// Returns the members, sorted by the ids of the entities that link them to the owner. If `is_long`, use `rows`.
    pub fn members(self, draft: &Draft<'_>) -> Vec<Arc<Entity>> {
        let links = draft.children(self.links, self.fields.owner_field, self.owner);
        links.iter().filter_map(|link| draft.get(self.member, self.member_id(link)?)).collect()
    }

    /// Returns the rows from which the members can be read later, without the catalog.
    pub fn rows(self, draft: &Draft<'_>) -> LinkedRows {
        let [links, members] = [self.links, self.member].map(|kind| draft.visible(kind).cloned().collect());
        LinkedRows { list: self, links, members }
    }

    fn filter(self) -> ListFilter {
        ListFilter { parent: Some((self.fields.owner_field, self.owner)), tags: None }
    }

    fn member_id(self, link: &Entity) -> Option<Uuid> {
        link.reference(self.fields.member_field)
    }

    fn bucket_sum(self, catalog: &Catalog, bucket: u8) -> u128 {
        let mut after = (u128::from(bucket) << 120).checked_sub(1).map(Uuid::from_u128);
        let mut sum = 0_u128;
        loop {
            let page = catalog.page(self.links, &self.filter(), after, PAGE_LEN);
            let links = page.entities.iter().filter(|link| bucket_of(link.id()) == bucket);
            let members = links.filter_map(|link| catalog.get(self.member, self.member_id(link)?));
            sum = members.fold(sum, |sum, member| sum.wrapping_add(member.digest()));
            after = page.next.filter(|last| bucket_of(*last) == bucket);
            if after.is_none() {
                return sum;
            }
        }
    }
}

impl LinkedRows {
    /// Returns what `LinkedEntities::members` returned at the revision of the rows.
    pub fn into_members(self) -> impl Iterator<Item = Arc<Entity>> {
        let Self { list, mut links, mut members } = self;
        // They are in this order already, unless the draft had changes.
        links.sort_unstable_by_key(|link| link.id());
        members.sort_unstable_by_key(|member| member.id());

        links.into_iter().filter_map(move |link| {
            pace::yield_point();
            let id = list.member_id(&link).filter(|_| link.reference(list.fields.owner_field) == Some(list.owner))?;
            members.get(members.binary_search_by_key(&id, |member| member.id()).ok()?).cloned()
        })
    }
}

impl LinkedDigests {
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Returns the sum of `Entity::digest` of all members.
    pub fn digest(&self, list: LinkedEntities, draft: &Draft<'_>) -> u128 {
        // `Draft::digest` also records that the result depends on these kinds.
        let is_unchanged = |kind| draft.digest(kind) == draft.catalog.digest(kind);
        if !(list.is_long(draft) && is_unchanged(list.links) && is_unchanged(list.member)) {
            return list.members(draft).iter().map(|member| member.digest()).fold(0, u128::wrapping_add);
        }

        self.with_sums(list, draft.catalog, |sums| {
            let buckets = (0..=u8::MAX).zip(sums);
            let sums = buckets.map(|(bucket, sum)| *sum.get_or_insert_with(|| list.bucket_sum(draft.catalog, bucket)));
            sums.fold(0, u128::wrapping_add)
        })
    }

    /// Sums one bucket in advance, so that `digest` has less to do while it holds the lock of the catalog.
    pub fn prepare(&self, list: LinkedEntities, catalog: &Catalog, bucket: u8) {
        self.with_sums(list, catalog, |sums| {
            sums[usize::from(bucket)].get_or_insert_with(|| list.bucket_sum(catalog, bucket));
        });
    }

    /// Calls `read` with the cached sum of each bucket of a list. A sum is `None` if it has to be computed again.
    fn with_sums<T>(
        &self,
        list: LinkedEntities,
        catalog: &Catalog,
        read: impl FnOnce(&mut [Option<u128>; 256]) -> T,
    ) -> T {
        let mut cached = self.0.locked();
        if cached.len() >= CACHED_MAX && !cached.contains_key(&list.owner) {
            cached.pop_first();
        }
        let empty = || BucketSums { position: catalog.journal_position(), sums: [None; 256] };
        let buckets = cached.entry(list.owner).or_insert_with(empty);
        buckets.follow(list, catalog);
        read(&mut buckets.sums)
    }
}

impl BucketSums {
    /// Drops the sums that the changes of the catalog since `position` may affect.
    fn follow(&mut self, list: LinkedEntities, catalog: &Catalog) {
        let changes = catalog.changes_since(&self.position);
        self.position = catalog.journal_position();
        let Some(changes) = changes else { return self.sums.fill(None) };

        for change in changes {
            if change.kind == list.links {
                self.sums[usize::from(bucket_of(change.id))] = None;
            } else if change.kind == list.member {
                for link in Draft::new(catalog, 0).children(list.links, list.fields.member_field, change.id) {
                    self.sums[usize::from(bucket_of(link.id()))] = None;
                }
            }
        }
    }
}

fn bucket_of(link: Uuid) -> u8 {
    link.as_bytes()[0]
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use tidegate_proto::Revision;

    use super::*;
    use crate::stored::Change;

    const MEMBERS: u16 = 1_300;

    /// Spreads numbers over all buckets. Number 0 has the nil UUID.
    fn id(number: u16) -> Uuid {
        Uuid::from_u128(u128::from(number.wrapping_mul(40_503)) << 112)
    }

    fn change(kind: Kind, number: u16, doc: Option<Value>) -> Change {
        let entity = doc.map(|mut doc| {
            doc["id"] = json!(id(number));
            Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
        });
        Change { kind, id: id(number), entity }
    }

    fn consumer(number: u16, version: Option<u16>) -> Change {
        change(Kind::CONSUMERS, number, version.map(|version| json!({"username": format!("{number}-{version}")})))
    }

    fn link(number: u16, group: Option<u16>) -> Change {
        let doc = group.map(|group| json!({"consumer_group": {"id": id(group)}, "consumer": {"id": id(number + 1)}}));
        change(Kind::CONSUMER_GROUP_CONSUMERS, number, doc)
    }

    fn any_change() -> impl Strategy<Value = Change> {
        let arguments = (0..MEMBERS + 20, prop::option::of(1..3_u16), any::<bool>());
        arguments
            .prop_map(|(number, value, is_link)| if is_link { link(number, value) } else { consumer(number, value) })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(6))]

        #[test]
        fn cached_sums_and_rows_equal_the_members_after_any_changes(
            steps in prop::collection::vec(prop::collection::vec(any_change(), 0..4), 1..8),
        ) {
            let group = change(Kind::CONSUMER_GROUPS, 1, Some(json!({"name": "free"})));
            let list = LinkedEntities::of(&group.entity.unwrap()).unwrap();
            let customers = (0..MEMBERS).flat_map(|number| [consumer(number, Some(0)), link(number, Some(1))]);
            let mut catalog = Catalog::of(customers.filter_map(|change| change.entity), Revision::default());
            let digests = LinkedDigests::new();
            let check = |draft: &Draft<'_>| {
                let members = list.members(draft);
                assert!(list.is_long(draft));
                assert!(list.rows(draft).into_members().eq(members.iter().cloned()));
                let sum = members.iter().map(|member| member.digest()).fold(0, u128::wrapping_add);
                assert_eq!(digests.digest(list, draft), sum);
            };

            digests.prepare(list, &catalog, 0);
            for changes in steps {
                check(&Draft::following(&catalog, &changes, 0));
                catalog.apply(&changes, Revision::default());
                check(&Draft::new(&catalog, 0));
            }
            check(&Draft::new(&Catalog::of(catalog.everything().skip(1).cloned(), Revision::default()), 0));
        }
    }
}
