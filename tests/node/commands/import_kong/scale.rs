//! An import takes little more memory than its result, refuses what does not fit, and skips a Kong without changes.
//!
//! `ulimit -m` sets the memory. Linux does not enforce that limit, but the command ends when it exceeds it.

use crate::commands::import_kong::ID;
use crate::commands::import_kong::shop::{key, prints, shop};
use crate::harness::postgres::Database;
use crate::harness::process::Node;

const DEPLOY: &str = "migrations deploy";

/// Adds consumers with a key and a group each.
fn add_customers(database: &Database, count: usize) {
    database.sql(&format!(
        "INSERT INTO consumers (id, username) SELECT md5('c' || n)::uuid, 'c' || n FROM generate_series(1, {count}) n;
         INSERT INTO keyauth_credentials (id, consumer_id, key)
             SELECT md5('k' || n)::uuid, md5('c' || n)::uuid, 'key' || n FROM generate_series(1, {count}) n;
         INSERT INTO acls (id, consumer_id, \"group\")
             SELECT md5('a' || n)::uuid, md5('c' || n)::uuid, 'gold' FROM generate_series(1, {count}) n"
    ));
}

fn limit_memory(node: &mut Node, mib: usize) {
    node.limits = Some(format!("ulimit -m {}", mib << 10));
}

fn count(database: &Database, kind: &str) -> String {
    database.sql(&format!("SELECT count(*) FROM tidegate.entities WHERE kind = '{kind}'"))
}

#[test]
fn customers_are_imported_and_merged_without_a_second_copy() {
    let (database, mut node) = shop("public");
    add_customers(&database, 4_000);
    limit_memory(&mut node, 28);
    prints(&node, DEPLOY, 0, &["Importing 12007 entities"]);
    assert_eq!(database.sql("SELECT count(*) FROM tidegate.kong_bases WHERE customer IS NOT NULL"), "12003");

    // Tidegate has revoked one key, and Kong another.
    database.sql("DELETE FROM tidegate.entities WHERE doc ->> 'key' = 'key1'");
    database.sql(&format!("DELETE FROM keyauth_credentials WHERE key = 'key2'; {}", key("k3")));
    prints(&node, DEPLOY, 0, &["Changes: 2"]);
    assert_eq!(count(&database, "keyauth_credentials"), "4001");
}

#[test]
fn a_kong_that_does_not_fit_is_refused_with_the_numbers() {
    let (database, mut node) = shop("public");
    add_customers(&database, 3_000);
    database.sql("UPDATE consumers SET tags = ARRAY[repeat(md5(username), 60)]");

    // The process runs out of memory while it reads.
    limit_memory(&mut node, 8);
    let way_out = "give it more memory";
    prints(&node, DEPLOY, 1, &["entities need ", "this machine has 8 MiB", way_out, "release_command_vm"]);

    // The rows fit into the process, but not into the room of a node.
    limit_memory(&mut node, 32);
    let room = "this machine has room for 6.0 MiB in its 32 MiB";
    prints(&node, DEPLOY, 1, &["with Kong's 9007 entities, the configuration would take", room, way_out]);
    assert_eq!(count(&database, "consumers"), "0");

    node.limits = None;
    prints(&node, DEPLOY, 0, &["import successful"]);
    assert_eq!(count(&database, "consumers"), "3001");
}

#[test]
fn a_deployment_merges_only_if_kong_has_changed_or_another_release_has_imported() {
    let (database, node) = shop("public");
    database.sql(&format!(
        "INSERT INTO oauth2_credentials (id, name, consumer_id, client_id) VALUES ('{ID}', 'app', '{ID}', 'app');
         INSERT INTO oauth2_tokens (id, credential_id, access_token, token_type, expires_in)
             VALUES ('{ID}', '{ID}', 't', 'bearer', 0)"
    ));
    // Each merge takes the next number.
    for (statement, number) in [
        ("SELECT", "1"),
        ("SELECT", "1"),
        ("UPDATE oauth2_tokens SET scope = 'email'", "2"),
        ("UPDATE services SET port = 2", "3"),
        ("SELECT", "3"),
        ("UPDATE tidegate.kong_import SET number = 4", "5"),
        ("SELECT", "5"),
    ] {
        database.sql(statement);
        prints(&node, DEPLOY, 0, &[]);
        assert_eq!(database.sql("SELECT number FROM tidegate.kong_import"), number, "{statement}");
    }
}
