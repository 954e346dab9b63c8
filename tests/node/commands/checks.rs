//! `tidegate check` warns and `restart` fails where a start would fail, and Kong's settings start no empty gateway.

use std::fs;

use crate::commands::command::check;
use crate::commands::import_kong::shop::shop;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};

#[test]
fn settings_of_postgres_without_database_are_a_problem() {
    let mut node = Node::new([("pg_host", "127.0.0.1".to_owned()), ("pg_port", free_address().port().to_string())]);
    check(&node, "check", 0, "is valid", "pg_host is set but database is not");
    check(&node, "check --strict", 1, "", "--strict allows no warning");
    check(&node, "migrations bootstrap", 0, "Nothing to migrate", "");

    node = node.into_ready();
    check(&node, "cluster status --check", 2, "pg_host is set but database is not", "");
    node.restart_with("database", "embedded");
    check(&node, "cluster status --check", 0, "", "");
}

#[test]
fn only_an_empty_node_beside_a_filled_database_refuses_to_start() {
    let database = Server::shared().create_database();
    let mut node = Node::new(settings_of(&database));
    fs::write(node.prefix().join("kong.yml"), "{_format_version: '3.0', services: [{host: a.test}]}").unwrap();
    node.change_setting("database", "");
    let mut node = node.into_ready();
    node.stop(START_LIMIT);

    node.change_setting("database", "postgres");
    check(&node, "config db_import kong.yml", 0, "", "");
    node.change_setting("database", "");
    check(&node, "start", 1, "", "set database = postgres");
    check(&node, "config db_import kong.yml", 0, "", "");
    node.into_ready();

    let (_database, mut beside_kong) = shop("public");
    beside_kong.change_setting("database", "");
    check(&beside_kong, "start", 1, "", "set database = postgres");
}

#[test]
fn an_unusable_database_is_a_warning_that_only_strict_fails_on() {
    let database = Server::shared().create_database();
    let mut node = Node::started(settings_of(&database));
    check(&node, "check --strict", 0, "is valid", "");
    node.change_setting("pg_schema", "wrong");
    check(&node, "restart", 1, "", "/wrong: the database has no tidegate schema yet");
    node.change_setting("pg_schema", "");
    check(&node, "health", 0, "", "");

    node.wait_for("no local snapshot", START_LIMIT, |node| node.prefix().join("postgres.snapshot").exists());
    database.sql("DELETE FROM tidegate_additions WHERE number = 14");
    check(&node, "check", 0, "is valid", "the database lacks migrations (0014_kong_imports)");
    Server::shared().database("postgres").sql(&format!("ALTER DATABASE {} ALLOW_CONNECTIONS false", database.name));
    check(&node, "check", 0, "is valid", "would start from its local snapshot");

    node.change_setting("pg_port", &free_address().port().to_string());
    check(&node, "check", 0, "is valid", "cannot connect to the database");
    check(&node, "check --strict", 1, "", "cannot connect to the database");
    check(&node, "check --offline --strict", 0, "is valid", "");
}

#[test]
fn a_declarative_file_is_neither_settings_nor_a_prefix() {
    let node = Node::new([("database", "embedded")]);
    for text in ["_format_version: '3.0'\nx: |\n  a = 1\n", "services:\n- host: 1\n", r#"{"_format_version":"3.0"}"#] {
        fs::write(node.prefix().join("kong.yml"), text).unwrap();
        check(&node, "check kong.yml", 1, "", "check it with `tidegate config parse`");
    }
    check(&node, "check -p kong.yml/data", 0, "is valid", "cannot use the prefix");
    check(&node, "check -p new/data", 0, "is valid", "");
    assert!(!node.prefix().join("new").exists());
}
