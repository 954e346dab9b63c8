use serde_json::{Value, json};
use tidegate_proto::Revision;

use super::*;
use crate::syntax::key_hash;
use crate::write::{Intent, prepare_standalone};

/// Two gateways after a first import. Entities are numbered.
struct Pair {
    kong: Catalog,
    ours: Catalog,
    bases: ImportBases,
    refused: Vec<RefusedRow>,
}

const KEYS: Kind = Kind::KEYAUTH_CREDENTIALS;

fn id(number: u128) -> Uuid {
    Uuid::from_u128(0x4000_8000_0000_0000_0000 + number)
}

fn to(number: u128) -> Value {
    json!({"id": id(number)})
}

/// Creates or patches an entity. Null deletes it, with its cascade.
fn edit(catalog: &mut Catalog, kind: Kind, number: u128, members: Value) {
    let mut draft = Draft::new(catalog, 0);
    if let Value::Object(members) = members {
        let mut doc = catalog.get(kind, id(number)).map(|entity| entity.doc()).unwrap_or_default();
        doc.extend(members);
        doc.insert("id".to_owned(), json!(id(number)));
        let entity = if kind == Kind::PLUGINS {
            Arc::new(Entity::from_doc(kind, &doc).unwrap())
        } else {
            prepare_standalone(kind, doc, Intent::Copy, &Plugins::default(), 1).unwrap().into_entity()
        };
        draft.apply(&[crate::Change { kind, id: id(number), entity: Some(entity) }]);
    } else {
        draft.delete(kind, id(number)).unwrap();
    }
    let changes = draft.into_changes();
    catalog.apply(&changes, Revision::default());
}

impl Pair {
    fn new() -> Self {
        let mut kong = Catalog::default();
        edit(&mut kong, Kind::SERVICES, 1, json!({"name": "a", "host": "a.test"}));
        edit(&mut kong, Kind::SERVICES, 2, json!({"name": "b", "host": "b.test"}));
        edit(&mut kong, Kind::ROUTES, 1, json!({"paths": ["/"], "service": to(1)}));
        edit(&mut kong, Kind::PLUGINS, 1, json!({"name": "login", "route": to(1), "config": {"a": 1, "b": 1}}));
        edit(&mut kong, Kind::CONSUMERS, 1, json!({"username": "ann"}));
        edit(&mut kong, Kind::ACLS, 1, json!({"group": "banned", "consumer": to(1)}));
        edit(&mut kong, KEYS, 1, json!({"key": "k1", "consumer": to(1)}));
        let mut pair = Self { kong, ours: Catalog::default(), bases: ImportBases::new(), refused: Vec::new() };
        pair.check(&[]);
        pair
    }

    /// Merges twice, and expects conflicts with these texts both times.
    #[track_caller]
    fn check(&mut self, expected: &[&str]) {
        for _ in 0..2 {
            let found = Vec::from_iter(self.merge(ConflictPolicy::Report).conflicts.iter().map(ToString::to_string));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|(found, part)| found.contains(part)), "{found:?}");
        }
    }

    fn merge(&mut self, policy: ConflictPolicy) -> KongMergeReport {
        let Self { kong, ours, bases, refused } = self;
        let mut draft = Draft::new(ours, 0);
        let report = KongMerge { kong, refused, bases, plugins: &Plugins::default(), policy }.run(&mut draft);
        let changes = draft.into_changes();

        // The sparse merge must have the same result in all tests.
        let shared = kong.everything().map(|it| sparse::equal_in(ours, it).unwrap_or_else(|| it.clone()));
        let kong = &Catalog::of(shared, Revision::default());
        let mut sparse_bases = sparse::SparseBases::default();
        for (&(kind, id), base) in bases.iter() {
            sparse_bases.add(kind, id, base.clone(), kong);
        }
        let plugins = &Plugins::default();
        let merge = sparse::SparseMerge { kong, refused, bases: &sparse_bases, plugins, policy, skips_watched: false };
        let mut draft = Draft::new(ours, 0);
        let (mut other, adopted) = merge.run(&mut draft);
        other.bases.extend(adopted.iter().map(|it| (it.kind(), it.id(), Some(ImportBase::of(it, kong)))));
        other.bases.sort_by_key(|(kind, id, _)| (*kind, *id));
        assert_eq!(draft.into_changes(), changes);
        assert_eq!((&other.conflicts, &other.undone, &other.bases), (&report.conflicts, &report.undone, &report.bases));

        ours.apply(&changes, Revision::default());
        for (kind, id, base) in report.bases.clone() {
            bases.remove(&(kind, id));
            bases.extend(base.map(|base| ((kind, id), base)));
        }
        report
    }

    fn own(&self, kind: Kind, number: u128) -> Value {
        self.ours.get(kind, id(number)).map(|entity| entity.doc()).into()
    }
}

#[test]
fn different_fields_merge_and_names_can_swap() {
    let mut pair = Pair::new();
    edit(&mut pair.kong, Kind::SERVICES, 1, json!({"name": "b"}));
    edit(&mut pair.kong, Kind::SERVICES, 2, json!({"name": "a"}));
    edit(&mut pair.ours, Kind::SERVICES, 1, json!({"port": 81}));
    edit(&mut pair.kong, Kind::PLUGINS, 1, json!({"config": {"a": 2, "b": 1}}));
    edit(&mut pair.ours, Kind::PLUGINS, 1, json!({"config": {"b": 3, "a": 1.0}}));
    pair.check(&[]);
    assert_eq!(pair.own(Kind::SERVICES, 1)["name"], "b");
    assert_eq!(pair.own(Kind::SERVICES, 1)["port"], 81);
    assert_eq!(pair.own(Kind::PLUGINS, 1)["config"], json!({"a": 2, "b": 3}));
}

#[test]
fn conflicts_stay_until_they_are_settled() {
    let mut pair = Pair::new();
    edit(&mut pair.kong, Kind::SERVICES, 1, json!({"port": 82}));
    edit(&mut pair.ours, Kind::SERVICES, 1, json!({"port": 81}));
    edit(&mut pair.kong, Kind::SERVICES, 2, json!({"protocol": "tcp"}));
    edit(&mut pair.ours, Kind::SERVICES, 2, json!({"path": "/a"}));
    pair.check(&["both have changed port", "do not fit together"]);
    pair.merge(ConflictPolicy::KeepOurs);
    pair.check(&[]);
    assert_eq!(pair.own(Kind::SERVICES, 1)["port"], 81);
}

#[test]
fn a_route_that_stays_keeps_its_plugins() {
    let mut pair = Pair::new();
    edit(&mut pair.kong, Kind::ROUTES, 1, Value::Null);
    edit(&mut pair.kong, Kind::SERVICES, 1, Value::Null);
    edit(&mut pair.ours, Kind::ROUTES, 1, json!({"paths": ["/new"]}));
    pair.check(&["it belongs to routes", "deleted in Kong, but changed", "refers to it"]);
    assert_eq!(pair.own(Kind::PLUGINS, 1)["name"], "login");
}

#[test]
fn no_route_arrives_and_no_plugin_ends_while_a_plugin_is_missing() {
    let mut pair = Pair::new();
    edit(&mut pair.ours, Kind::PLUGINS, 2, json!({"name": "other", "instance_name": "x"}));
    edit(&mut pair.kong, Kind::PLUGINS, 3, json!({"name": "login", "instance_name": "x", "service": to(1)}));
    edit(&mut pair.kong, Kind::PLUGINS, 1, Value::Null);
    edit(&mut pair.kong, Kind::ROUTES, 2, json!({"paths": ["/2"], "service": to(1)}));
    edit(&mut pair.kong, Kind::ROUTES, 3, json!({"paths": ["/3"], "service": to(2)}));
    pair.check(&["could open access", "the same instance_name", "could open access"]);
    assert_eq!([2, 3].map(|route| pair.own(Kind::ROUTES, route).is_null()), [true, false]);
}

#[test]
fn a_consumer_with_a_later_key_keeps_its_groups_and_loses_the_keys_of_kong() {
    let mut pair = Pair::new();
    edit(&mut pair.kong, Kind::CONSUMERS, 1, Value::Null);
    edit(&mut pair.ours, KEYS, 1, json!({"tags": ["edited"]}));
    edit(&mut pair.ours, KEYS, 2, json!({"key": "k2", "consumer": to(1)}));
    pair.check(&["acls 'banned'", "consumers 'ann'"]);
    assert_eq!([1, 2].map(|key| pair.own(KEYS, key).is_null()), [true, false]);
}

#[test]
fn a_revoked_key_returns_under_no_id_and_with_no_policy() {
    for revocation in [Value::Null, json!({"key": "rotated"})] {
        let mut pair = Pair::new();
        edit(&mut pair.ours, KEYS, 1, revocation);
        pair.check(&[]);
        assert_eq!(pair.merge(ConflictPolicy::Replace).conflicts.len(), 1);
        edit(&mut pair.kong, KEYS, 1, Value::Null);
        pair.merge(ConflictPolicy::KeepOurs);
        edit(&mut pair.kong, KEYS, 2, json!({"key": "k1", "consumer": to(1)}));
        pair.check(&["it was revoked"]);
        pair.merge(ConflictPolicy::Replace);
        assert!(pair.ours.by_key(KEYS, "key", "k1").is_none());
    }
}

#[test]
fn a_hashed_key_stays_hashed() {
    let mut pair = Pair::new();
    edit(&mut pair.ours, KEYS, 1, json!({"hash_key": true}));
    edit(&mut pair.kong, KEYS, 1, json!({"key": "k2"}));
    pair.check(&[]);
    assert_eq!(pair.own(KEYS, 1)["key"], key_hash::hash("k2"));
    edit(&mut pair.kong, KEYS, 1, Value::Null);
    edit(&mut pair.kong, KEYS, 2, json!({"key": "k2", "consumer": to(1)}));
    pair.check(&[]);
    assert_eq!(pair.own(KEYS, 2)["key"], key_hash::hash("k2"));
}

#[test]
fn a_refused_row_is_no_deletion() {
    let mut pair = Pair::new();
    pair.refused.push(RefusedRow::of(pair.kong.get(Kind::PLUGINS, id(1)).unwrap(), String::new()));
    edit(&mut pair.kong, Kind::PLUGINS, 1, Value::Null);
    pair.check(&[]);
    assert_eq!(pair.own(Kind::PLUGINS, 1)["name"], "login");
}

#[test]
fn a_key_that_kong_revokes_ends_also_under_another_id() {
    let mut pair = Pair::new();
    edit(&mut pair.ours, KEYS, 1, Value::Null);
    edit(&mut pair.ours, KEYS, 2, json!({"key": "k1", "consumer": to(1)}));
    pair.check(&[]);
    assert!(pair.ours.get(KEYS, id(2)).is_some());

    edit(&mut pair.kong, KEYS, 1, Value::Null);
    pair.check(&[]);
    assert!(pair.ours.get(KEYS, id(2)).is_none());
}
