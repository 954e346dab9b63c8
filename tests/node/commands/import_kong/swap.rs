//! Tidegate takes the place of Kong with Kong's settings, and never starts empty without saying so.

use serde_json::{Value, json};

use std::thread;

use crate::commands::import_kong::shop::{add_shop, await_keys, await_problem, key, prints, shop};
use crate::commands::import_kong::{ID, contents};

/// Returns the arguments of the release command in `fly.toml`.
fn release_command() -> &'static str {
    let (_, rest) = include_str!("../../../../fly.toml").split_once("release_command = \"tidegate ").unwrap();
    rest.split('"').next().unwrap()
}

#[test]
fn the_release_command_has_the_time_that_the_manual_states() {
    let (_, rest) = include_str!("../../../../fly.toml").split_once("release_command_timeout = \"").unwrap();
    let (minutes, _) = rest.split_once("m\"").unwrap();
    let manual = include_str!("../../../../docs/start/fly-variations.md");
    assert!(manual.contains(&format!("`release_command_timeout` to {minutes} minutes")));
}

#[test]
fn the_release_command_imports_and_then_merges_or_names_the_conflict() {
    let (database, node) = shop("public");
    let before = contents(&database);
    prints(&node, "check --strict", 1, &["the schema 'public' has the tables of Kong"]);
    let outputs = thread::scope(|scope| {
        [(); 3].map(|()| scope.spawn(|| prints(&node, release_command(), 0, &[]))).map(|run| run.join().unwrap())
    });
    assert_eq!(outputs.iter().filter(|text| text.contains("import successful")).count(), 1, "{outputs:?}");
    assert!(!prints(&node, "check", 0, &[]).contains("Kong"));
    let mut node = node.into_ready();
    await_keys(&mut node, &["k1", "k2"]);
    assert_eq!(contents(&database), before);

    node.admin_ok("DELETE", "/consumers/ann/key-auth/k1", &Value::Null);
    database.sql(&format!("DELETE FROM keyauth_credentials WHERE key = 'k2'; {}", key("k3")));
    database.sql("DROP TABLE tidegate.strict_deposits; DELETE FROM tidegate.tidegate_additions WHERE number = 12");
    prints(&node, release_command(), 0, &["0012_strict_deposits", "Changes: 2"]);
    await_keys(&mut node, &["k3"]);

    node.admin_ok("PATCH", "/services/shop", &json!({"port": 2}));
    database.sql("UPDATE services SET port = 3");
    for _ in 0..2 {
        prints(&node, release_command(), 1, &["services 'shop'", "both have changed port"]);
    }
    prints(&node, "migrations import-kong --keep-ours", 0, &[]);
    assert_eq!(prints(&node, release_command(), 0, &[]), "Database already bootstrapped\n");

    database.sql("TRUNCATE services, routes, plugins, consumers, keyauth_credentials");
    prints(&node, release_command(), 1, &["Kong's tables are empty"]);
    await_keys(&mut node, &["k3"]);

    let before = contents(&database);
    prints(&node, "migrations reset --yes", 0, &[]);
    assert_eq!(contents(&database), before);
    prints(&node, "check --strict", 1, &["has the tables of Kong"]);
}

#[test]
fn a_deployment_imports_tokens_and_their_revocation_although_it_left_rows_out() {
    let (database, node) = shop("public");
    database.sql(&format!(
        "INSERT INTO services (id, name, host) VALUES (gen_random_uuid(), 'bad', 'a b');
         INSERT INTO oauth2_credentials (id, name, consumer_id, client_id) VALUES ('{ID}', 'app', '{ID}', 'app')"
    ));
    prints(&node, "migrations deploy --partial", 0, &[]);

    let token = format!(
        "INSERT INTO oauth2_tokens (id, credential_id, access_token, token_type, expires_in)
         VALUES ('{ID}', '{ID}', 't', 'bearer', 0)"
    );
    for (statement, tokens) in [(token.as_str(), "1"), ("DELETE FROM oauth2_tokens", "0")] {
        database.sql(statement);
        prints(&node, "migrations deploy", 0, &[]);
        assert_eq!(database.sql("SELECT count(*) FROM tidegate.entities WHERE kind = 'oauth2_tokens'"), tokens);
    }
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
    prints(&node, "check --strict", 1, &["has the tables of Kong"]);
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
