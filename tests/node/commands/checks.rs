//! `tidegate check` and `restart` fail where a start would, and Kong's settings start no empty store.

use std::fs;

use crate::commands::command::check;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};

#[test]
fn settings_of_postgres_without_database_stop_only_a_first_start() {
    let mut node = Node::new([("pg_user", "kong"), ("pg_password", "hush"), ("pg_database", "kong")]);
    fs::write(node.prefix().join("kong.yml"), "_format_version: '3.0'").unwrap();
    for command in ["check", "migrations bootstrap", "migrations deploy", "config db_import kong.yml", "start", "start"]
    {
        check(&node, command, 1, "", "pg_user is set but database is not: set database = postgres");
    }

    node.change_setting("database", "embedded");
    let mut node = node.into_ready();
    node.restart_with("database", "");
    check(&node, "check", 0, "is valid", "pg_user is set but database is not, so the embedded store is used");
}

#[test]
fn the_database_is_tried_and_a_local_snapshot_excuses_only_an_outage() {
    let database = Server::shared().create_database();
    let mut node = Node::started(settings_of(&database));
    check(&node, "check", 0, "is valid", "");
    node.change_setting("pg_schema", "wrong");
    check(&node, "restart", 1, "", "/wrong: the database has no tidegate schema yet");
    node.change_setting("pg_schema", "");
    check(&node, "health", 0, "", "");

    node.wait_for("no local snapshot", START_LIMIT, |node| node.prefix().join("postgres.snapshot").exists());
    database.sql("DELETE FROM tidegate_additions WHERE number = 14");
    check(&node, "check", 1, "", "the database lacks migrations (0014_kong_imports)");
    Server::shared().database("postgres").sql(&format!("ALTER DATABASE {} ALLOW_CONNECTIONS false", database.name));
    check(&node, "check", 0, "is valid", "would start from its local snapshot");

    node.change_setting("pg_port", &free_address().port().to_string());
    check(&node, "check", 1, "", "cannot connect to the database");
    check(&node, "check --offline", 0, "is valid", "");
}

#[test]
fn a_declarative_file_is_neither_settings_nor_a_prefix() {
    let node = Node::new([("database", "embedded")]);
    for text in ["_format_version: '3.0'\nx: |\n  a = 1\n", "services:\n- host: 1\n", r#"{"_format_version":"3.0"}"#] {
        fs::write(node.prefix().join("kong.yml"), text).unwrap();
        check(&node, "check kong.yml", 1, "", "check it with `tidegate config parse`");
    }
    check(&node, "check -p kong.yml/data", 1, "", "cannot use the prefix");
    check(&node, "check -p new/data", 0, "is valid", "");
    assert!(!node.prefix().join("new").exists());
}
