#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::catalog::conflicts::EntitiesInForce;
use crate::catalog::draft::Draft;
use crate::declare::violations::Violations;
use crate::declare::{Declaration, Field, OnDelete};
use crate::doc::Doc;
use crate::stored::checked::{Checked, expired};
use crate::stored::index::sorted_by_id;
use crate::validate::rejection::Rejection;

// Kinds that exist only in these tests: owners have pets, and a lease refers to a pet and to an owner.

static OWNERS: Kind = Kind(&Declaration {
    name: "a_owners",
    fields: &[Field::string("id"), Field::string("name").unique()],
    ..Declaration::EMPTY
});
static PETS: Kind = Kind(&Declaration {
    name: "b_pets",
    fields: &[
        Field::string("id"),
        Field::string("name"),
        Field::string("chip").unique(),
        Field::foreign("owner", "a_owners", OnDelete::Cascade),
    ],
    unique_together: &["name", "owner"],
    ttl: true,
    ..Declaration::EMPTY
});
static LEASES: Kind = Kind(&Declaration {
    name: "c_leases",
    fields: &[
        Field::string("id"),
        Field::foreign("pet", "b_pets", OnDelete::Restrict),
        Field::foreign("owner", "a_owners", OnDelete::Cascade),
        Field::foreign("place", "undeclared", OnDelete::Restrict),
    ],
    ..Declaration::EMPTY
});

const NOW_S: i64 = 1_000;

fn id(number: u8) -> Uuid {
    Uuid::from_u128(u128::from(number))
}

fn reference(number: u8) -> Value {
    json!({"id": id(number)})
}

fn checked(kind: Kind, number: u8, members: Value) -> Checked {
    let mut doc = Doc::from_iter([("id".to_owned(), json!(id(number)))]);
    doc.extend(members.as_object().unwrap().clone());
    Checked::assume_checked(Entity::from_doc(kind, &doc).unwrap())
}

/// Returns a catalog with these entities, inserted in one transaction.
fn catalog(entities: impl IntoIterator<Item = Checked>) -> Catalog {
    let mut catalog = Catalog::default();
    let mut draft = Draft::new(&catalog, NOW_S);
    for entity in entities {
        draft.insert(entity).unwrap();
    }
    let changes = draft.into_changes();
    catalog.apply(&changes, Revision::new(1, 1));
    catalog
}

/// Returns a catalog with the owners 1 and 2, the pets 3 to 5, and the lease 6 of pet 3 to owner 1.
fn household() -> Catalog {
    catalog([
        checked(OWNERS, 1, json!({"name": "ada", "tags": ["x", "y"]})),
        checked(OWNERS, 2, json!({"name": "bob", "tags": ["y"]})),
        checked(PETS, 3, json!({"name": "rex", "chip": "c3", "owner": reference(1), "tags": ["y"]})),
        checked(PETS, 4, json!({"name": "rex", "chip": null, "owner": reference(2)})),
        checked(PETS, 5, json!({"name": "tom", "owner": null})),
        checked(LEASES, 6, json!({"pet": reference(3), "owner": reference(1)})),
    ])
}

fn ids(entities: &[Arc<Entity>]) -> Vec<Uuid> {
    entities.iter().map(|entity| entity.id()).collect()
}

#[test]
fn writes_that_break_a_rule_are_rejected() {
    let base = household();
    let check = |entity: Checked, inserted: Option<Rejection>, put: Option<Rejection>| {
        assert_eq!(Draft::new(&base, NOW_S).insert(entity.clone()).err(), inserted, "insert {entity:?}");
        assert_eq!(Draft::new(&base, NOW_S).put(entity.clone()).err(), put, "put {entity:?}");
    };
    let taken = |members: Value| Some(Rejection::UniqueTaken { key: members.as_object().unwrap().clone() });
    let dangling = |field, kind, number| Some(Rejection::DanglingReference { field, kind, id: id(number) });

    check(checked(OWNERS, 9, json!({"name": "ada"})), taken(json!({"name": "ada"})), taken(json!({"name": "ada"})));
    check(checked(OWNERS, 9, json!({"name": null})), None, None);
    check(checked(OWNERS, 1, json!({"name": "eve"})), Some(Rejection::PrimaryKeyTaken { id: id(1) }), None);
    check(checked(OWNERS, 1, json!({"name": "ada"})), taken(json!({"name": "ada"})), None);

    let together = json!({"name": "rex", "owner": reference(1)});
    check(checked(PETS, 9, together.clone()), taken(together.clone()), taken(together.clone()));
    let both = json!({"name": "rex", "owner": reference(1), "chip": "c3"});
    check(checked(PETS, 9, both.clone()), taken(together.clone()), taken(together));
    let unowned = json!({"name": "tom", "owner": null});
    check(checked(PETS, 9, json!({"name": "tom"})), taken(unowned.clone()), taken(unowned));
    check(checked(PETS, 9, json!({"name": "tom", "owner": reference(1)})), None, None);

    let nobody = json!({"name": "tom", "owner": reference(7)});
    check(checked(PETS, 9, nobody.clone()), dangling("owner", "a_owners", 7), dangling("owner", "a_owners", 7));
    check(checked(PETS, 3, nobody), Some(Rejection::PrimaryKeyTaken { id: id(3) }), dangling("owner", "a_owners", 7));
    let nowhere = checked(LEASES, 9, json!({"place": reference(1)}));
    check(nowhere, dangling("place", "undeclared", 1), dangling("place", "undeclared", 1));

    let nul = Some(Rejection::Schema(Violations::field("name", "must not contain a null character")));
    check(checked(OWNERS, 9, json!({"name": "a\0b"})), nul.clone(), nul);
    check(checked(OWNERS, 9, json!({"name": "a\\u0000b"})), None, None);
}

#[test]
fn a_delete_cascades_and_stops_at_a_restricting_reference() {
    let base = household();
    let mut draft = Draft::new(&base, NOW_S);
    assert_eq!(draft.delete(PETS, id(3)), Err(Rejection::StillReferenced { kind: PETS, by: LEASES }));
    assert!(draft.get(PETS, id(3)).is_some());
    // The lease prevents the deletion of the pet alone. It refers to the owner as well, so it is deleted with the
    // owner.
    assert_eq!(draft.delete(OWNERS, id(1)), Ok(true));
    assert_eq!(draft.delete(OWNERS, id(1)), Ok(false));
    let changes: Vec<_> =
        draft.into_changes().into_iter().map(|change| (change.kind, change.id, change.entity)).collect();
    assert_eq!(changes, [(LEASES, id(6), None), (PETS, id(3), None), (OWNERS, id(1), None)]);
}

#[test]
fn a_rejected_delete_changes_nothing() {
    let base = catalog([
        checked(OWNERS, 1, json!({})),
        checked(PETS, 2, json!({"owner": reference(1)})),
        checked(LEASES, 3, json!({"pet": reference(2)})),
    ]);
    let mut draft = Draft::new(&base, NOW_S);
    assert_eq!(draft.delete(OWNERS, id(1)), Err(Rejection::StillReferenced { kind: PETS, by: LEASES }));
    assert_eq!(draft.into_changes(), []);
}

#[test]
fn a_draft_sees_its_own_writes() {
    let base = household();
    let mut draft = Draft::new(&base, NOW_S);
    draft.put(checked(OWNERS, 1, json!({"name": "eve"}))).unwrap();
    draft.insert(checked(OWNERS, 9, json!({"name": "ada"}))).unwrap();
    assert_eq!(draft.by_key(OWNERS, "name", "ada").unwrap().id(), id(9));
    assert_eq!(draft.by_key(OWNERS, "name", "eve").unwrap().id(), id(1));
    draft.put(checked(PETS, 4, json!({"name": "moved", "owner": reference(1)}))).unwrap();
    assert_eq!(ids(&draft.children(PETS, "owner", id(1))), [id(3), id(4)]);
    assert!(draft.children(PETS, "owner", id(2)).is_empty());
    assert!(draft.children(PETS, "colour", id(2)).is_empty());
    draft.insert(checked(PETS, 10, json!({"name": "brief"}))).unwrap();
    assert_eq!(draft.delete(PETS, id(10)), Ok(true));
    assert!(draft.into_changes().iter().all(|change| change.id != id(10)), "created and deleted in one transaction");
}

#[test]
fn a_unique_key_can_move_to_another_entity_in_one_transaction() {
    let mut base = household();
    let mut draft = Draft::new(&base, NOW_S);
    draft.put(checked(OWNERS, 2, json!({"name": "eve"}))).unwrap();
    draft.put(checked(OWNERS, 1, json!({"name": "bob"}))).unwrap();
    let changes = draft.into_changes();
    base.apply(&changes, Revision::new(1, 2));
    assert_eq!(base.by_key(OWNERS, "name", "bob").unwrap().id(), id(1));
    assert_eq!(base.by_key(OWNERS, "name", "eve").unwrap().id(), id(2));
    assert!(base.by_key(OWNERS, "name", "ada").is_none());
}

#[test]
fn pages_continue_after_the_last_id() {
    let base = household();
    let check = |filter: ListFilter, after: Option<u8>, size: usize, expected: &[u8], next: Option<u8>| {
        let page = base.page(PETS, &filter, after.map(id), size);
        assert_eq!(ids(&page.entities), expected.iter().map(|n| id(*n)).collect::<Vec<_>>(), "{filter:?} {after:?}");
        assert_eq!(page.next, next.map(id), "{filter:?} {after:?}");
    };
    let parent = |number| ListFilter { parent: Some(("owner", id(number))), tags: None };
    check(ListFilter::default(), None, 2, &[3, 4], Some(4));
    check(ListFilter::default(), Some(4), 2, &[5], None);
    check(ListFilter::default(), None, 3, &[3, 4, 5], None);
    check(parent(1), None, 1, &[3], None);
    check(parent(1), Some(3), 1, &[], None);
    check(parent(7), None, 1, &[], None);
    assert!(base.page(Kind::ROUTES, &ListFilter::default(), None, 5).entities.is_empty());
}

#[test]
fn entities_are_found_by_tag() {
    let base = household();
    let check = |tags: TagFilter, after: Option<u8>, expected: &[u8]| {
        let filter = ListFilter { parent: None, tags: Some(tags) };
        let expected: Vec<_> = expected.iter().map(|n| id(*n)).collect();
        assert_eq!(ids(&base.page(OWNERS, &filter, after.map(id), 9).entities), expected, "{filter:?}");
    };
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    check(TagFilter::All(names(&["x", "y"])), None, &[1]);
    check(TagFilter::All(names(&["y"])), None, &[1, 2]);
    check(TagFilter::All(names(&["y"])), Some(1), &[2]);
    check(TagFilter::All(names(&["y", "z"])), None, &[]);
    check(TagFilter::Any(names(&["x", "y", "z"])), None, &[1, 2]);
    check(TagFilter::Any(names(&["x", "y"])), Some(2), &[]);

    let all = [("x", OWNERS, 1), ("y", OWNERS, 1), ("y", OWNERS, 2), ("y", PETS, 3)];
    let all = all.map(|(tag, kind, number)| (tag.to_owned(), kind, id(number)));
    assert_eq!(base.tagged(None, None, 9), all);
    assert_eq!(base.tagged(None, None, 2), all[..2]);
    assert_eq!(base.tagged(None, Some(("y", OWNERS, id(1))), 9), all[2..]);
    assert_eq!(base.tagged(None, Some(("xx", OWNERS, id(1))), 9), all[1..]);
    assert_eq!(base.tagged(Some("x"), None, 9), all[..1]);
    assert_eq!(base.tagged(Some("y"), Some(("y", OWNERS, id(2))), 9), all[3..]);
    assert_eq!(base.tagged(Some("x"), Some(("y", OWNERS, id(2))), 9), []);
    assert_eq!(base.tagged(Some("none"), None, 9), []);
}

#[test]
fn expired_entities_are_absent_and_can_be_replaced() {
    let base = catalog([
        checked(OWNERS, 1, json!({})),
        checked(PETS, 3, json!({"name": "rex", "chip": "c", "owner": reference(1), "expires_at": NOW_S + 5})),
        checked(LEASES, 6, json!({"pet": reference(3)})),
    ]);
    let later_s = NOW_S + 60;
    let draft = Draft::new(&base, later_s);
    assert_eq!(draft.get(PETS, id(3)), None);
    assert_eq!(draft.by_key(PETS, "chip", "c"), None);
    assert_eq!(draft.children(PETS, "owner", id(1)), []);
    assert!(Draft::new(&base, NOW_S).get(PETS, id(3)).is_some());

    let mut draft = Draft::new(&base, later_s);
    assert_eq!(draft.delete(PETS, id(3)), Ok(false));
    let lease = checked(LEASES, 7, json!({"pet": reference(3)}));
    let dangling = Rejection::DanglingReference { field: "pet", kind: "b_pets", id: id(3) };
    assert_eq!(draft.insert(lease), Err(dangling));
    draft.insert(checked(PETS, 8, json!({"name": "rex", "chip": "c", "owner": reference(1)}))).unwrap();
    let changes = draft.into_changes();
    let touched: Vec<_> = changes.iter().map(|change| (change.id, change.entity.is_some())).collect();
    assert_eq!(touched, [(id(3), false), (id(8), true)]);

    let mut draft = Draft::new(&base, later_s);
    draft.insert(checked(PETS, 3, json!({"name": "new"}))).unwrap();
    assert_eq!(draft.into_changes().len(), 1);
}

#[test]
fn delete_expired_deletes_only_expired_candidates() {
    let key = |number: u8, expires_at: Value| {
        checked(Kind::KEYAUTH_CREDENTIALS, number, json!({"key": number.to_string(), "expires_at": expires_at}))
    };
    let base =
        catalog([key(1, json!(NOW_S + 1)), key(2, json!(NOW_S + 1)), key(3, json!(NOW_S + 2)), key(4, Value::Null)]);
    let check = |now_s: i64, candidates: &[u8], expected: &[u8]| {
        let candidates: Vec<_> = candidates.iter().map(|number| (Kind::KEYAUTH_CREDENTIALS, id(*number))).collect();
        let mut draft = Draft::new(&base, now_s);
        assert_eq!(draft.delete_expired(&candidates), expected.len());
        let changes: Vec<_> = draft.into_changes().iter().map(|change| (change.id, change.entity.is_none())).collect();
        assert_eq!(changes, expected.iter().map(|number| (id(*number), true)).collect::<Vec<_>>(), "at {now_s}");
    };
    check(NOW_S, &[1, 2, 3, 4], &[]);
    check(NOW_S + 1, &[1, 2, 3, 4], &[1, 2]);
    check(NOW_S + 9, &[1, 2, 3, 4, 5], &[1, 2, 3]);
    check(NOW_S + 9, &[2], &[2]);
}

/// A second implementation of the rules, without indexes: each operation reads all entities.
#[derive(Clone, Debug, Default)]
struct Model(BTreeMap<(Kind, Uuid), Doc>);

impl Model {
    /// Whether the entity exists and has not expired.
    fn alive(&self, kind: Kind, id: Uuid) -> bool {
        self.0.get(&(kind, id)).is_some_and(|doc| !expired(kind, doc, NOW_S))
    }

    fn write(&mut self, entity: &Checked, insert: bool) -> Result<(), Rejection> {
        let (kind, id) = (entity.kind(), entity.id());
        for (key, members) in unique_keys(kind, &entity.doc()) {
            let holder = self.0.iter().find(|((other_kind, other), doc)| {
                *other_kind == kind
                    && (insert || *other != id)
                    && unique_keys(kind, doc).iter().any(|(other_key, _)| *other_key == key)
            });
            let Some((_, holder)) = holder.map(|(at, _)| *at) else { continue };
            if self.alive(kind, holder) {
                return Err(Rejection::UniqueTaken { key: members });
            }
            self.0.remove(&(kind, holder));
        }
        if insert && self.alive(kind, id) {
            return Err(Rejection::PrimaryKeyTaken { id });
        }
        let doc = entity.doc();
        for (field, parent) in [("pet", PETS), ("owner", OWNERS)] {
            let named = doc.get(field).and_then(|it| it.get("id")).and_then(Value::as_str);
            if let Some(parent_id) = named.and_then(|text| text.parse().ok())
                && !self.alive(parent, parent_id)
            {
                return Err(Rejection::DanglingReference { field, kind: parent.name, id: parent_id });
            }
        }
        self.0.insert((kind, id), entity.doc());
        Ok(())
    }

    fn delete(&mut self, kind: Kind, id: Uuid) -> Result<bool, Rejection> {
        if !self.alive(kind, id) {
            return Ok(false);
        }
        let refers = |doc: &Doc, field: &str, to: Uuid| doc.get(field) == Some(&json!({"id": to}));
        let mut deleted = BTreeSet::from([(kind, id)]);
        loop {
            let before = deleted.len();
            for ((child_kind, child), doc) in &self.0 {
                let owner_is_deleted = deleted.iter().any(|(kind, id)| *kind == OWNERS && refers(doc, "owner", *id));
                if owner_is_deleted {
                    deleted.insert((*child_kind, *child));
                }
            }
            if deleted.len() == before {
                break;
            }
        }
        for ((lease, lease_id), doc) in &self.0 {
            let is_restricted = deleted.iter().any(|(kind, id)| *kind == PETS && refers(doc, "pet", *id));
            if is_restricted && !deleted.contains(&(*lease, *lease_id)) {
                return Err(Rejection::StillReferenced { kind: PETS, by: LEASES });
            }
        }
        self.0.retain(|key, _| !deleted.contains(key));
        Ok(true)
    }
}

/// An operation on a draft.
#[derive(Clone, Debug)]
enum Op {
    Insert(Checked),
    Put(Checked),
    Delete(Kind, Uuid),
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let reference = || prop_oneof![Just(Value::Null), (0u8..3).prop_map(reference)];
    let name = || prop_oneof![Just(Value::Null), "[ab]".prop_map(Value::from)];
    let expires_at = prop_oneof![3 => Just(Value::Null), 1 => Just(json!(NOW_S - 10)), 1 => Just(json!(NOW_S + 10))];
    let tags = proptest::collection::vec("[xyz]", 0..3);
    let owner =
        (0u8..3, name(), tags).prop_map(|(n, name, tags)| checked(OWNERS, n, json!({"name": name, "tags": tags})));
    let pet = (0u8..3, name(), name(), reference(), expires_at).prop_map(|(n, name, chip, owner, expires_at)| {
        checked(PETS, n, json!({"name": name, "chip": chip, "owner": owner, "expires_at": expires_at}))
    });
    let lease = (0u8..3, reference(), reference())
        .prop_map(|(n, pet, owner)| checked(LEASES, n, json!({"pet": pet, "owner": owner})));
    let entity = prop_oneof![owner, pet, lease];
    let kind = prop_oneof![Just(OWNERS), Just(PETS), Just(LEASES)];
    let op = (entity, kind, 0u8..3, 0u8..3).prop_map(|(entity, kind, number, verb)| match verb {
        0 => Op::Insert(entity),
        1 => Op::Put(entity),
        _ => Op::Delete(kind, id(number)),
    });
    proptest::collection::vec(op, 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn drafts_behave_like_the_model_without_indexes(transactions in proptest::collection::vec(ops(), 1..5)) {
        let mut catalog = Catalog::default();
        let mut model = Model::default();
        for (ops, number) in transactions.into_iter().zip(1..) {
            let mut draft = Draft::new(&catalog, NOW_S);
            for op in ops {
                match op {
                    Op::Insert(entity) => {
                        // A rejected write may have removed expired entities, in the draft as well as in the model.
                        let expected = model.write(&entity, true);
                        prop_assert_eq!(draft.insert(entity).map(drop), expected);
                    }
                    Op::Put(entity) => {
                        let expected = model.write(&entity, false);
                        prop_assert_eq!(draft.put(entity).map(drop), expected);
                    }
                    Op::Delete(kind, id) => prop_assert_eq!(draft.delete(kind, id), model.delete(kind, id)),
                }
            }
            let changes = draft.into_changes();
            catalog.apply(&changes, Revision::new(1, number));
            let alive = |(kind, id): &(Kind, Uuid), doc: &Doc| {
                (!expired(*kind, doc, NOW_S)).then_some((*kind, *id, doc.clone()))
            };
            let actual: Vec<_> =
                catalog.everything().filter_map(|entity| alive(&(entity.kind(), entity.id()), &entity.doc())).collect();
            let expected: Vec<_> = model.0.iter().filter_map(|(key, doc)| alive(key, doc)).collect();
            prop_assert_eq!(actual, expected);
            let rebuilt = Catalog::of(catalog.everything().cloned(), catalog.revision());
            prop_assert_eq!(indexes(&catalog), indexes(&rebuilt));
        }
    }
}

/// Returns the indexes of a catalog as text, for comparing an updated catalog with a new one.
fn indexes(catalog: &Catalog) -> String {
    let tables = catalog.tables.values().filter(|table| !table.entities.is_empty());
    let tables: Vec<_> = tables
        .map(|table| (table.by_key.entries(), table.by_parent.entries(), &table.contested, table.totals))
        .collect();
    format!("{tables:?} {:?}", catalog.tagged(None, None, usize::MAX))
}

#[test]
fn the_entity_written_last_owns_a_contested_key() {
    let stamped = |kind: Kind, number: u8, members: Value, time: u64| {
        let entity = Some(checked(kind, number, members).into_entity());
        let stamp = tidegate_proto::Stamp { epoch: 1, time, origin: "o".to_owned() };
        crate::StampedChange { change: Change { kind, id: id(number), entity }, stamp }
    };
    let route = |host: &str| json!({"name": "r", "hosts": [host]});
    let service = |host: &str| json!({"name": "s", "host": host});
    let changes = vec![
        stamped(Kind::SERVICES, 1, service("late"), 9),
        stamped(Kind::SERVICES, 2, service("early"), 5),
        stamped(Kind::ROUTES, 3, route("late"), 9),
        stamped(Kind::ROUTES, 4, route("early"), 5),
        stamped(Kind::ROUTES, 5, json!({"name": "other"}), 1),
    ];
    for changes in [changes.clone(), changes.into_iter().rev().collect()] {
        let mut catalog = Catalog::from_stamped(changes, Revision::new(1, 5));
        let names = |catalog: &Catalog| {
            let EntitiesInForce::All(entities) = catalog.in_force_since(None).0 else { panic!("not all entities") };
            let names = entities.iter().map(|entity| (entity.id(), entity.doc()["name"].clone()));
            names.collect::<BTreeMap<_, _>>()
        };
        let (r, s) = (json!("r"), json!("s"));
        let expected = [(id(1), s), (id(2), Value::Null), (id(3), r.clone()), (id(5), json!("other"))];
        assert_eq!(names(&catalog), BTreeMap::from(expected));
        let conflicts = catalog.conflicts().into_iter();
        let conflicts: Vec<_> = conflicts.map(|conflict| (conflict.kind, conflict.winner, conflict.losers)).collect();
        assert_eq!(conflicts, [(Kind::ROUTES, id(3), vec![id(4)]), (Kind::SERVICES, id(1), vec![id(2)])]);
        // When the owner is deleted, the other entity has the key, even within the same transaction.
        let mut draft = Draft::new(&catalog, NOW_S);
        draft.delete(Kind::ROUTES, id(3)).unwrap();
        assert_eq!(draft.by_key(Kind::ROUTES, "name", "r").map(|entity| entity.id()), Some(id(4)));
        let renamed = stamped(Kind::ROUTES, 3, json!({"name": "renamed"}), 10);
        catalog.merge([renamed], Revision::new(1, 6));
        assert_eq!(names(&catalog).get(&id(4)), Some(&r));
        assert_eq!(catalog.conflicts().len(), 1);
    }
}

#[test]
fn the_stamp_of_a_deleted_entity_is_removed() {
    let entity = checked(OWNERS, 1, json!({"name": "ada"})).into_entity();
    let put = Change { kind: OWNERS, id: id(1), entity: Some(entity) };
    let stamp = tidegate_proto::Stamp { epoch: 1, time: 1, origin: "o".to_owned() };
    let changes = [crate::StampedChange { change: put.clone(), stamp }];
    let stamps = |catalog: &Catalog| catalog.tables.values().map(|table| table.stamps.count()).sum::<usize>();
    let mut catalog = Catalog::from_stamped(changes, Revision::new(1, 1));
    assert_eq!(stamps(&catalog), 1);
    catalog.apply(&[Change { entity: None, ..put }], Revision::new(1, 2));
    assert_eq!(stamps(&catalog), 0);
}

proptest! {
    #[test]
    fn the_order_by_id_is_stable(items: Vec<(u8, u16)>) {
        let id = |(first, _): &(u8, u16)| Uuid::from_u128(u128::from(first % 8) << 120 | u128::from(first / 64));
        let mut expected = items.clone();
        expected.sort_by_key(id);
        prop_assert_eq!(sorted_by_id(items.into_iter(), id).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_view_keeps_its_entities_and_indexes_while_the_catalog_changes() {
    let owner = |name: &str, tag: &str| checked(OWNERS, 1, json!({"name": name, "tags": [tag]})).into_entity();
    let mut catalog = Catalog::of([owner("ada", "x")], Revision::default());
    let view = catalog.view();
    let before = indexes(&catalog);

    catalog.apply(&[Change { kind: OWNERS, id: id(1), entity: Some(owner("bob", "y")) }], Revision::new(1, 1));
    assert_eq!(indexes(&view), before);
    assert!(view.by_key(OWNERS, "name", "ada").is_some() && catalog.by_key(OWNERS, "name", "ada").is_none());
}
