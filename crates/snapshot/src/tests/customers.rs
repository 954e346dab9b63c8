//! Customers are data: which instance their groups select, and what a sign-up leaves alone.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

/// Named in the order of their ids.
const GROUPS: [u128; 3] = [30, 31, 32];

/// Whom an instance is scoped to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Whom {
    Consumer,
    Group(u128),
    Anybody,
}

/// Whom an instance is for, and whether it is scoped to the route and to the service.
type InstanceScope = (Whom, bool, bool);

fn group(id: u128) -> Arc<Entity> {
    entity(Kind::CONSUMER_GROUPS, id, json!({"name": format!("g{id}")}))
}

fn membership(id: u128, group: u128, consumer: u128) -> Arc<Entity> {
    let doc = json!({"consumer_group": reference(group), "consumer": reference(consumer)});
    entity(Kind::CONSUMER_GROUP_CONSUMERS, id, doc)
}

/// Returns an instance that answers with the status `id`.
fn termination(id: u128, (whom, has_route, has_service): InstanceScope) -> Arc<Entity> {
    let mut scope =
        json!({"route": has_route.then(|| reference(ROUTE)), "service": has_service.then(|| reference(SERVICE))});
    match whom {
        Whom::Consumer => scope["consumer"] = reference(CONSUMER),
        Whom::Group(group) => scope["consumer_group"] = reference(group),
        Whom::Anybody => {}
    }
    plugin(id, "request-termination", scope, json!({"status_code": id, "echo": false}))
}

/// Returns Kong's twelve scopes in their order. Among groups, the first name comes first.
fn precedence(groups: &BTreeSet<u128>) -> Vec<InstanceScope> {
    let own = |route, service| vec![(Whom::Consumer, route, service)];
    let of_groups = |route, service| groups.iter().map(|id| (Whom::Group(*id), route, service)).collect();
    let general = |route, service| vec![(Whom::Anybody, route, service)];
    [
        own(true, true),
        of_groups(true, true),
        own(true, false),
        own(false, true),
        of_groups(true, false),
        of_groups(false, true),
        general(true, true),
        own(false, false),
        of_groups(false, false),
        general(true, false),
        general(false, true),
        general(false, false),
    ]
    .concat()
}

fn instance_scope() -> impl Strategy<Value = InstanceScope> {
    let of_group = prop::sample::select(&GROUPS[..]).prop_map(Whom::Group);
    (prop_oneof![1 => Just(Whom::Consumer), 3 => of_group, 1 => Just(Whom::Anybody)], any::<bool>(), any::<bool>())
}

proptest! {
    #[test]
    fn the_instance_with_the_highest_precedence_runs_whatever_the_memberships_were_before(
        scopes in prop::collection::btree_set(instance_scope(), 1..7),
        memberships in prop::collection::vec(prop::collection::btree_set(prop::sample::select(&GROUPS[..]), 0..4), 1..4),
    ) {
        let ids: BTreeMap<InstanceScope, u128> = scopes.into_iter().zip(400..).collect();
        let mut builder = SnapshotBuilder::default();
        for groups in memberships {
            let mut entities = configuration();
            entities.extend(GROUPS.map(group));
            entities.extend(ids.iter().map(|(scope, id)| termination(*id, *scope)));
            entities.extend(groups.iter().map(|id| membership(*id, *id, CONSUMER)));
            let (snapshot, errors) = build(&mut builder, entities);
            prop_assert_eq!(errors, Vec::<String>::new());

            let expected = precedence(&groups).iter().find_map(|scope| ids.get(scope).copied());
            let outcome = run_plugins(&snapshot, "/a", "/?apikey=secret");
            prop_assert_eq!(outcome.get(..3).and_then(|status| status.parse().ok()), expected, "{}", outcome);

            let chain = &find(&snapshot, "/a").unwrap().chain;
            let consumer = Some(Uuid::from_u128(CONSUMER));
            let selected = chain.selection("request-termination").and_then(|it| Some(it.select(consumer)?.id.as_u128()));
            prop_assert_eq!(selected, expected);
            let applicable = chain.applicable(consumer).map(|it| it.id.as_u128()).find(|id| *id != AUTH);
            prop_assert_eq!(applicable, expected);
        }
    }

    #[test]
    fn the_journal_has_each_consumer_whose_entity_or_groups_differ_from_an_earlier_snapshot(
        changes in prop::collection::vec((0..5, 50..54_u128, prop::sample::select(&GROUPS[..]), any::<bool>()), 1..30),
    ) {
        let mut entities = configuration();
        let mut builder = SnapshotBuilder::default();
        let mut snapshots = vec![build(&mut builder, entities.clone()).0];
        let mut route_changed_at = 0;
        for (step, (kind, id, group, is_deleted)) in (1..).zip(changes) {
            let changed = match kind {
                0 => consumer(id, &format!("c{step}")),
                1 => key(id, id, &format!("k{step}")),
                2 => membership(60 + id % 2, group, id),
                3 => entity(Kind::CONSUMER_GROUPS, group, json!({"name": format!("g{step}")})),
                _ => {
                    route_changed_at = step;
                    route(ROUTE, &format!("/{step}"), Some(SERVICE), &["http"])
                }
            };
            entities.retain(|it| (it.kind(), it.id()) != (changed.kind(), changed.id()));
            entities.extend((!is_deleted || route_changed_at == step).then_some(changed));
            let (snapshot, _) = build(&mut builder, entities.clone());

            let state = |snapshot: &Snapshot, id: Uuid| {
                let username = snapshot.directory.find_consumer(id).map(|it| it.username.clone());
                (username, snapshot.directory.groups.all_groups.get(&id).cloned())
            };
            for (at, earlier) in snapshots.iter().enumerate() {
                let listed = snapshot.consumer_journal.since(earlier.consumer_journal.position());
                prop_assert_eq!(listed.is_some(), at >= route_changed_at);
                for id in (50..54).map(Uuid::from_u128) {
                    let is_listed = listed.as_ref().is_none_or(|listed| listed.contains(&id));
                    prop_assert!(is_listed || state(earlier, id) == state(&snapshot, id));
                }
            }
            snapshots.push(snapshot);
        }
    }
}

#[test]
fn a_sign_up_keeps_the_plans_of_routes_and_shares_the_list_of_its_groups() {
    let mut entities = configuration();
    entities.extend([group(30), membership(40, 30, CONSUMER), termination(402, (Whom::Group(30), false, true))]);
    let mut builder = SnapshotBuilder::default();
    let (before, _) = build(&mut builder, entities.clone());

    entities.extend([consumer(50, "bob"), key(51, 50, "other"), membership(52, 30, 50)]);
    let (after, _) = build(&mut builder, entities);
    assert!(Arc::ptr_eq(find(&before, "/a").unwrap(), find(&after, "/a").unwrap()));
    let [ann, bob] = [CONSUMER, 50].map(|id| after.directory.groups.find(Uuid::from_u128(id), true).unwrap());
    assert!(std::ptr::eq(ann, bob));
    let changed = after.consumer_journal.since(before.consumer_journal.position()).unwrap();
    assert_eq!(BTreeSet::from_iter(changed), [Uuid::from_u128(50)].into());
    assert!(run_plugins(&after, "/a", "/?apikey=other").starts_with("402"));
    assert!(run_plugins(&before, "/a", "/?apikey=other").starts_with("401"));
}

#[test]
fn a_group_that_has_lost_its_name_keeps_its_instances() {
    let mut entities = configuration();
    let nameless = entity(Kind::CONSUMER_GROUPS, 30, json!({"name": null}));
    entities.extend([nameless, membership(40, 30, CONSUMER), termination(403, (Whom::Group(30), false, false))]);
    let (snapshot, _) = build(&mut SnapshotBuilder::default(), entities);
    assert!(run_plugins(&snapshot, "/a", "/?apikey=secret").starts_with("403"));
    assert_eq!(snapshot.directory.groups.find(Uuid::from_u128(CONSUMER), true), None);
}

#[test]
fn each_key_finds_its_consumer_when_there_are_more_than_a_thread_has_views() {
    let numbers = 100..9_000;
    let customer = |id: u128| [consumer(id, &format!("c{id}")), key(id, id, &format!("k{id}"))];
    let (snapshot, _) = build(&mut SnapshotBuilder::default(), numbers.clone().flat_map(customer).collect());
    for id in numbers.clone().chain(numbers) {
        let credential = snapshot.directory.find_credential(Kind::KEYAUTH_CREDENTIALS, &format!("k{id}")).unwrap();
        assert_eq!(credential.consumer.username_header.as_ref().unwrap(), &format!("c{id}"));
    }
}

#[test]
fn the_journal_does_not_reach_back_beyond_a_large_import() {
    let mut builder = SnapshotBuilder::default();
    let (before, _) = build(&mut builder, Vec::new());
    let (after, _) = build(&mut builder, (100..1_000).map(|id| consumer(id, &format!("c{id}"))).collect());
    assert_eq!(after.consumer_journal.since(before.consumer_journal.position()), None);
}
