//! A database whose sequences are behind its tables, as after logical replication, loses nothing.

use std::ffi::OsString;

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::tcp_relay::TcpRelay;
use crate::harness::time_limits::until;
use crate::storage::store::postgres_in;

/// Makes the next write trim all earlier entries from the log, as 100,000 changes do.
const AGE_THE_LOG: &str = "ALTER TABLE changes ALTER ordinal RESTART WITH 200000";
const LIMIT: u64 = 1_000;

/// A row for each table that has a sequence.
const INSERTIONS: [(&str, &str); 2] = [
    ("changes", "INSERT INTO changes (number, kind, id) VALUES (0, 'services', gen_random_uuid())"),
    ("counts", "INSERT INTO counts (book) VALUES ('')"),
];

#[test]
fn each_sequence_of_the_schema_catches_up_also_for_a_user_without_privileges_on_it() {
    let database = Server::shared().create_database();
    let columns = database.sql(
        "SELECT table_name, column_name, pg_get_serial_sequence(table_name, column_name) FROM information_schema.columns \
         WHERE table_schema = 'public' AND (is_identity = 'YES' OR column_default LIKE 'nextval%') ORDER BY 1",
    );
    assert_eq!(columns.lines().count(), INSERTIONS.len(), "give each of these a trigger: {columns}");
    assert_eq!(database.sql("SELECT count(*) FROM pg_sequences"), INSERTIONS.len().to_string());

    let user = format!("writer_of_{}", database.name);
    database.sql(&format!("CREATE ROLE {user}; GRANT INSERT ON ALL TABLES IN SCHEMA public TO {user}"));
    for (line, (table, insertion)) in columns.lines().zip(INSERTIONS) {
        let [_, column, sequence] = Vec::from_iter(line.split('|'))[..] else { panic!("{line}") };

        // The sequence is ahead, unused, within the rows, and just behind them.
        for (value, is_used, expected) in [(7, true, "8"), (1, false, "9"), (8, true, "10"), (10, false, "11")] {
            database.sql(&format!("SELECT setval('{sequence}', {value}, {is_used})"));
            database.sql(&format!("SET ROLE {user}; {insertion}"));
            assert_eq!(database.sql(&format!("SELECT max({column}) FROM {table}")), expected, "{sequence} at {value}");
        }
    }
}

#[test]
fn writes_succeed_if_the_owner_of_the_trigger_has_lost_its_privileges() {
    let database = Server::shared().create_database();
    let user = format!("former_owner_of_{}", database.name);
    database.sql(&format!("CREATE ROLE {user}; ALTER FUNCTION tidegate_advance_sequence OWNER TO {user}"));
    for (table, insertion) in INSERTIONS {
        assert_eq!(database.sql(&format!("{insertion}; SELECT count(*) FROM {table}")), "1");
    }
}

#[tokio::test]
async fn concurrent_counts_and_a_merge_get_new_ids() {
    const WRITERS: usize = 8;
    let database = Server::shared().create_database();
    let stores = [(); WRITERS].map(|()| postgres_in(&database));
    let tables = stores.each_ref().map(|store| store.count_table().unwrap());
    let ids = async || Vec::from_iter(tables[0].load().await.unwrap().into_iter().map(|(id, _)| id as usize));

    for round in 1..=3 {
        database.sql("ALTER TABLE counts ALTER id RESTART");
        try_join_all(tables.map(|table| table.append(b"book"))).await.unwrap();
        assert_eq!(ids().await, Vec::from_iter(1..=round * WRITERS));
    }

    database.sql("ALTER TABLE counts ALTER id RESTART");
    tables[0].replace(&Vec::from_iter(1..=3 * WRITERS as i64), b"merge").await.unwrap();
    assert_eq!(ids().await, [3 * WRITERS + 1]);
}

#[test]
fn revocations_and_counts_hold_after_a_move_by_logical_replication() {
    check_move(None, true);
}

#[test]
fn writes_succeed_after_a_move_with_a_short_log() {
    check_move(None, false);
}

/// Replaces the server under a cluster of two nodes and a third node that shares only the database. `other`: the program
/// of the cluster's second node and of the third node.
fn check_move(other: Option<OsString>, has_long_log: bool) {
    let old_server = Server::start();
    old_server.stop();
    old_server.start_again_with(&["wal_level=logical"]);
    let old = old_server.create_database();
    if has_long_log {
        old.sql(AGE_THE_LOG);
    }

    let address = TcpRelay::to(old.port);
    let settings = settings_of(&Database { port: address.port, ..old.clone() });
    let mut fleet = Fleet::new(2, |_| settings.clone());
    fleet.nodes[1].program = other.clone();
    let mut fleet = fleet.started();
    protect(&fleet, &["first", "second", "in-sql", "kept"]);
    let mut apart = Node::new(settings);
    apart.program = other;
    apart.start_ready();
    assert_eq!(fleet.nodes[0].status_of("/?apikey=kept"), 200);
    fleet.until("the count is not stored", |_| old.sql("SELECT count(*) > 0 FROM counts") == "t");

    let new_server = Server::start();
    let new = new_server.create_empty_database();
    assert_eq!(new.name, old.name);
    replicate(&old, &new, || address.close());
    address.move_to(new.port);
    address.open();
    old_server.stop();

    for (node, key) in fleet.nodes.iter().zip(["first", "second"]) {
        node.admin_ok("DELETE", &format!("/key-auths/{key}"), &Value::Null);
    }
    new.sql("DELETE FROM entities WHERE kind = 'keyauth_credentials' AND doc ->> 'key' = 'in-sql'");
    let consumer = json!({"username": "bob", "keyauth_credentials": [{"key": "imported"}]});
    fleet.nodes[0].import(&json!({"_format_version": "3.0", "consumers": [consumer]}).to_string());

    // The import was the last write, so a node that has it must have the revocations too.
    let statuses = |node: &Node| ["first", "second", "in-sql"].map(|key| node.status_of(&format!("/?apikey={key}")));
    for node in fleet.nodes.iter().chain([&apart]) {
        fleet.until("the import does not arrive", |_| node.status_of("/?apikey=imported") == 200);
        assert_eq!(statuses(node), [401; 3]);
    }
    apart.stop(START_LIMIT);
    apart.start_ready();
    assert_eq!(statuses(&apart), [401; 3]);

    // A regular stop stores the counts, and a new node has them only from the new server.
    assert_eq!(fleet.nodes[1].status_of("/?apikey=kept"), 200);
    for node in &mut fleet.nodes {
        assert_eq!(node.stop(START_LIMIT), Some(0));
    }
    Node::started(settings_of(&new)).wait_for("a count is missing", START_LIMIT, |node| {
        node.read("/usage?consumer=ann")["data"][0]["remaining"] == LIMIT - 2
    });
}

/// Creates a route with a limit that responds with 200 to these keys of one consumer.
fn protect(fleet: &Fleet, keys: &[&str]) {
    fleet.create("/routes", json!({"paths": ["/"]}));
    fleet.create("/plugins", json!({"name": "key-auth"}));
    fleet.create("/plugins", json!({"name": "quota", "config": {"limits": [{"limit": LIMIT, "period": "year"}]}}));
    fleet.create("/plugins", json!({"name": "request-termination", "config": {"status_code": 200}}));
    fleet.create("/consumers", json!({"username": "ann"}));
    for key in keys {
        fleet.create("/consumers/ann/key-auth", json!({ "key": key }));
    }
}

/// Follows the steps in docs/operate/postgres.md. `stop_writes` cuts the nodes off from the old server.
fn replicate(old: &Database, new: &Database, stop_writes: impl FnOnce()) {
    new.sql(&old.dump(&["--schema-only"]));
    old.sql("CREATE PUBLICATION move FOR ALL TABLES");
    new.sql(&format!("CREATE SUBSCRIPTION move CONNECTION $${}$$ PUBLICATION move", old.url()));
    until("the tables are not copied", || {
        new.sql("SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'") == "0"
    });

    stop_writes();
    let end = old.sql("SELECT pg_current_wal_lsn()");
    until("the new server does not catch up", || {
        old.sql(&format!("SELECT replay_lsn >= '{end}' FROM pg_stat_replication WHERE application_name = 'move'"))
            == "t"
    });
    new.sql("DROP SUBSCRIPTION move");
    assert_eq!(new.sql("SELECT count(last_value) FROM pg_sequences"), "0", "no sequence was copied");
}

mod upgrade {
    use super::*;
    use crate::harness::process::released_program;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn nodes_of_the_last_release_lose_nothing_in_a_move_by_logical_replication() {
        check_move(Some(released_program()), true);
    }
}
