//! Nodes of a cluster whose store file is replaced by an older copy, or damaged, and nodes beside the restore of a dump.

use serde_json::json;
use tidegate_limits::checkpoint::Checkpoint;
use tidegate_proto::Revision;
use tidegate_store::Store;
use tidegate_store::postgres::{PostgresAccess, PostgresStore};
use uuid::Uuid;

use crate::cluster::consumers;
use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::time_limits::WAIT_MAX;
use crate::lua::plugin_folder::add_route;
use crate::storage::store::postgres_in;

/// Number of writes that `accepted_writes` tries.
const WRITES: usize = 7;

fn add_consumer(fleet: &Fleet, node: usize, name: &str, query: &str) {
    let created = fleet.admin(node, "POST", &format!("/consumers{query}"), json!({ "username": name }));
    assert_eq!(created.status, 201, "{}", created.text());
}

#[test]
#[ignore = "suite endurance: keeps a processor busy for most of a minute"]
fn a_node_with_an_older_copy_of_its_store_loses_no_acknowledged_write() {
    let mut fleet = Fleet::start(3, |_| Vec::new());
    let file = fleet.nodes[1].prefix().join("tidegate.redb");
    let copy = fleet.nodes[1].prefix().join("copy");
    let mut expected = Vec::new();
    let mut write = |fleet: &Fleet, name: String, query: &str| {
        add_consumer(fleet, 1, &name, query);
        expected.push(name);
    };
    for number in 0..5 {
        write(&fleet, format!("before-{number}"), "?wait=all&timeout_ms=20000");
    }
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    std::fs::copy(&file, &copy).unwrap();
    fleet.nodes[1].start_ready();
    fleet.until("the node does not return", |fleet| fleet.is_converged(3));
    for number in 0..5 {
        write(&fleet, format!("after-the-copy-{number}"), "?wait=all&timeout_ms=20000");
    }
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    std::fs::copy(&copy, &file).unwrap();

    // The first writes happen while the node is alone.
    fleet.relay.partition(&[&[0, 2], &[1]]);
    fleet.nodes[1].start_ready();
    for number in 0..1_000 {
        if number == 200 {
            fleet.relay.heal();
        }
        write(&fleet, format!("after-the-restore-{number}"), "");
    }
    expected.sort();
    fleet.until("the nodes do not converge", |fleet| {
        fleet.is_converged(3) && (0..3).all(|node| consumers(fleet, node).len() == expected.len())
    });
    for node in 0..3 {
        assert_eq!(consumers(&fleet, node), expected, "node {node}");
    }
    let notice = "the store of this node is an older copy";
    let log = fleet.nodes[1].wait_for_log(notice);
    assert_eq!(log.matches(notice).count(), 1, "{log}");
}

#[test]
fn a_node_with_an_empty_store_file_does_not_start_and_names_the_choices() {
    let mut fleet = Fleet::start(2, |_| Vec::new());
    add_consumer(&fleet, 1, "a", "?wait=all&timeout_ms=20000");
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    let file = fleet.nodes[1].prefix().join("tidegate.redb");
    std::fs::write(&file, b"").unwrap();
    fleet.nodes[1].start();
    assert_eq!(fleet.nodes[1].wait_for_exit(WAIT_MAX), Some(1), "{}", fleet.nodes[1].log());
    let log = fleet.nodes[1].log();
    let command = format!("mv {0} {0}.damaged", file.display());
    assert!(log.contains(&command), "{log}");

    // The node receives the configuration from its peer after the user ran the command.
    std::fs::rename(&file, file.with_extension("redb.damaged")).unwrap();
    fleet.nodes[1].start();
    fleet.until("the node does not receive the configuration", |fleet| {
        fleet.is_converged(2) && consumers(fleet, 1) == ["a"]
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_between_any_two_steps_of_a_restore() {
    let database = Server::shared().create_database();
    let backend = Backend::responding_ok();
    let mut node = Node::new(settings_of(&database));
    node.change_setting("db_update_frequency", "0.1");
    node.clock.reserve(HOUR / 12, HOUR);
    let mut node = node.into_ready();
    let limit = json!({ "year": 100, "policy": "cluster", "limit_by": "ip" });
    add_route(&node, "shop", &backend.url(), &[("rate-limiting", limit), ("metering", json!({}))]);
    let remaining =
        |node: &Node| node.get(node.proxy, "/shop").unwrap().header("x-ratelimit-remaining-year").unwrap().to_owned();
    assert_eq!(remaining(&node), "99");
    node.wait_for("no count is stored", WAIT_MAX, |_| database.sql("SELECT count(*) FROM counts") != "0");

    // This store makes each kind of write at each step, whatever the timers of the node do. Its connections are open.
    let store = postgres_in(&database);
    assert_eq!(accepted_writes(&*store).await.len(), WRITES);
    let tables = database.dump(&["--section=pre-data"]);
    let rows = database.dump(&["--section=data"]);
    let objects = database.dump(&["--section=post-data"]);
    let whole = database.dump(&["--clean"]);
    let (drops, _) = whole.split_once("\nCREATE FUNCTION ").unwrap();
    database.sql(drops);
    database.sql(&tables);

    assert_eq!(remaining(&node), "98");
    for step in [rows].into_iter().chain(statements(&objects)) {
        assert_eq!(accepted_writes(&*store).await, [""; 0], "before {step}");
        assert!(node.admin("PUT", "/consumers/early", &json!({})).unwrap().status >= 500, "before {step}");
        database.sql(&step);
    }

    assert_eq!(accepted_writes(&*store).await.len(), WRITES);
    node.wait_for("the usage is not stored", WAIT_MAX, |_| database.sql("SELECT sum(requests) FROM usage") == "2");
    node.admin_ok("PUT", "/consumers/late", &json!({}));
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    let mut on_new_disk = Node::new(settings_of(&database));
    on_new_disk.clock = node.clock.clone();
    assert_eq!(remaining(&on_new_disk.into_ready()), "97");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_missing_objects_stop_writes_only_while_pg_restore_is_connected() {
    for (damage, is_complete) in [
        ("", true),
        ("ALTER TABLE counts DROP CONSTRAINT counts_pkey", false),
        ("DROP INDEX writes_by_age", false),
        ("DROP TRIGGER erase_names ON usage_pieces", false),
        ("ALTER TABLE entity_keys DROP CONSTRAINT entity_keys_kind_id_fkey", false),
        ("INSERT INTO counts OVERRIDING SYSTEM VALUE VALUES (9, '')", false),
    ] {
        let database = Server::shared().create_database();
        database.sql(damage);
        let mut access = PostgresAccess::from(database.options());
        access.parameters.application_name = Some("pg_restore".to_owned());
        let restore = PostgresStore::new(access).unwrap();
        restore.load().await.unwrap();

        let store = postgres_in(&database);
        assert_eq!(accepted_writes(&*store).await.len(), if is_complete { WRITES } else { 0 }, "{damage}");

        let disconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
             WHERE datname = current_database() AND application_name = 'pg_restore'";
        while !database.sql(disconnect).is_empty() {}
        assert_eq!(accepted_writes(&*store).await.len(), WRITES, "{damage}");
    }
}

/// Tries a write to each group of tables, and returns the names of those that succeed.
async fn accepted_writes(store: &dyn Store) -> Vec<&'static str> {
    // A separate statement, so that the transaction is dropped here. As a temporary in the array below, it would stay
    // open and block `start_epoch`.
    let can_begin = store.begin(Revision::default()).await.is_ok();
    let results: [_; WRITES] = [
        ("configuration", can_begin),
        ("counts", store.count_table().unwrap().append(&Checkpoint::default().encode()).await.is_ok()),
        ("deposits", store.deposit_table().unwrap().prune().await.is_ok()),
        ("members", store.member_table().unwrap().write(&[]).await.is_ok()),
        ("key uses", store.key_use_table().unwrap().write(&[(Uuid::nil(), 1)]).await.is_ok()),
        ("usage", store.usage_table().unwrap().erase(&[]).await.is_ok()),
        ("epoch", store.start_epoch(Revision::default()).await.is_ok()),
    ];
    results.into_iter().filter(|(_, is_accepted)| *is_accepted).map(|(name, _)| name).collect()
}

/// Returns the statements of a dump that create keys, indexes and triggers.
fn statements(dump: &str) -> impl Iterator<Item = String> {
    let paragraphs = dump.split("\n\n").map(str::trim);
    paragraphs.filter(|text| text.starts_with("ALTER ") || text.starts_with("CREATE ")).map(str::to_owned)
}
