//! Tidegate takes the place of Kong with Kong's settings, and never starts empty without saying so.

use std::thread;

use crate::commands::import_kong::contents;
use crate::commands::import_kong::shop::{add_shop, await_keys, await_problem, key, prints, shop};

/// Returns the arguments of the release command in `fly.toml`.
fn release_command() -> &'static str {
    let (_, rest) = include_str!("../../../../fly.toml").split_once("release_command = \"tidegate ").unwrap();
    rest.split('"').next().unwrap()
}

#[test]
fn the_release_command_imports_once_and_then_only_migrates() {
    let (database, node) = shop("public");
    let before = contents(&database);
    prints(&node, "check", 1, &["the schema 'public' has the tables of Kong"]);
    let outputs = thread::scope(|scope| {
        [(); 3].map(|()| scope.spawn(|| prints(&node, release_command(), 0, &[]))).map(|run| run.join().unwrap())
    });
    assert_eq!(outputs.iter().filter(|text| text.contains("import successful")).count(), 1, "{outputs:?}");
    assert!(!prints(&node, "check", 0, &[]).contains("Kong"));
    let mut node = node.into_ready();
    await_keys(&mut node, &["k1", "k2"]);
    assert_eq!(contents(&database), before);

    database.sql(&key("k3"));
    database.sql("DROP TABLE tidegate.strict_deposits; DELETE FROM tidegate.tidegate_additions WHERE number = 12");
    prints(&node, release_command(), 0, &["0012_strict_deposits", "have changes that are not imported"]);
    assert_eq!(database.sql("SELECT number FROM tidegate.kong_import"), "1");

    let before = contents(&database);
    prints(&node, "migrations reset --yes", 0, &[]);
    assert_eq!(contents(&database), before);
    prints(&node, "check", 1, &["has the tables of Kong"]);
}

#[test]
fn kong_is_found_by_the_search_path_and_its_tables_can_be_dropped() {
    let (database, node) = shop("kong");
    prints(&node, "migrations bootstrap", 1, &["the schema 'kong' has the tables of Kong"]);
    prints(&node, "migrations deploy", 0, &["into the schema 'tidegate'"]);
    database.sql("DROP SCHEMA kong CASCADE");
    prints(&node, "migrations deploy", 0, &["already bootstrapped"]);
    prints(&node, "config db_export -", 0, &["username: ann"]);
}

#[test]
fn each_kong_of_a_database_gets_its_own_schema() {
    let (database, mut node) = shop("gw");
    node.change_setting("pg_schema", "gw");
    prints(&node, "migrations deploy", 0, &["into the schema 'tidegate'"]);
    add_shop(&database, r#""It's""#);
    node.change_setting("pg_schema", "It's");
    prints(&node, "check", 1, &["has the tables of Kong"]);
    prints(&node, "migrations deploy", 0, &["into the schema 'tidegate_It's'"]);
    assert!(!prints(&node, "check", 0, &[]).contains("Kong"));

    node.change_setting("pg_schema", "tidegate");
    prints(&node, "migrations import-kong --replace", 0, &["Changes: 0"]);
    prints(&node, "migrations import-kong --kong-schema It's", 1, &["belong to the Kong in the schema 'gw'"]);
    node.change_setting("pg_schema", "mistyped");
    prints(&node, "migrations deploy", 1, &["choose one with --kong-schema"]);
    prints(&node, "migrations deploy --kong-schema gw", 1, &["set TIDEGATE_PG_SCHEMA=tidegate"]);
}

#[test]
fn an_empty_store_beside_kong_is_a_problem() {
    let (database, mut node) = shop("gw");
    node.change_setting("pg_schema", "tidegate");
    for command in ["migrations bootstrap", "check"] {
        prints(&node, command, 0, &["all requests get 404, but the schema 'gw' has the tables of Kong"]);
    }
    let mut node = node.into_ready();
    await_problem(&mut node, "kong_not_imported", true);
    prints(&node, "migrations deploy", 0, &["import successful"]);
    await_keys(&mut node, &["k1", "k2"]);
    await_problem(&mut node, "kong_", false);

    // As after the import of an earlier release.
    database.sql("DELETE FROM tidegate.kong_import; DELETE FROM tidegate.kong_bases");
    prints(&node, "migrations deploy", 0, &["already bootstrapped"]);
    node.change_setting("pg_schema", "gw");
    prints(&node, "migrations deploy", 1, &["already has 7 entities", "TIDEGATE_PG_SCHEMA=tidegate"]);
    prints(&node, "migrations import-kong --replace", 0, &["Changes: 0"]);
    prints(&node, "check", 0, &[]);
}

#[test]
fn a_missing_right_is_named_with_its_grant_also_in_a_dry_run() {
    let (database, mut node) = shop("public");
    let role = &database.name;
    database
        .sql(&format!("CREATE ROLE {role} LOGIN PASSWORD 'x'; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}"));
    node.change_setting("pg_user", role);
    node.change_setting("pg_password", "x");

    let grant = format!("CREATE SCHEMA tidegate AUTHORIZATION {role}");
    for command in ["migrations import-kong --dry-run", "migrations deploy"] {
        prints(&node, command, 1, &[&grant, &format!("GRANT CREATE ON DATABASE {role} TO {role}")]);
    }
    database.sql(&grant);
    prints(&node, "migrations deploy", 0, &["import successful"]);
}
