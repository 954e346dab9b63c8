//! How a node reaches PostgreSQL: URLs compared with `psql`, unusual databases, and the errors.

use std::process::Stdio;

use serde_json::json;
use tidegate::store::Store;
use tidegate::store::postgres::PostgresStore;
use tidegate_proto::Revision;

use crate::commands::command::check;
use crate::harness::postgres::{Database, Server, psql_connects};
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::tools;

/// Part of every password in these tests.
const SECRET: &str = "hush";

/// Returns a node that has only this URL.
pub(super) fn node_with(url: &str) -> Node {
    Node::new([("database", "postgres"), ("database_url", url)])
}

/// Connects with a URL in `DATABASE_URL`. The error is the output of the program.
pub(super) fn connect(url: &str) -> Result<(), String> {
    let node = Node::new([("database", "postgres"), ("log_level", "debug")]);
    let output = node.command("migrations status").env("DATABASE_URL", url).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!text.contains(SECRET), "{url}: {text}");
    if output.status.success() { Ok(()) } else { Err(text) }
}

/// Checks that `psql` and tidegate both connect, or that both fail and tidegate's error contains the expected text.
pub(super) fn check_like_psql(url: &str, expected: Result<(), &str>) {
    assert_eq!(psql_connects(url), expected.is_ok(), "psql with {url}");
    match (connect(url), expected) {
        (Ok(()), Ok(())) => {}
        (Err(error), Err(part)) if error.contains(part) => {}
        (found, _) => panic!("{url}: expected {expected:?}, found {found:?}"),
    }
}

#[test]
fn urls_work_as_in_psql() {
    let database = Server::shared().create_empty_database();
    let Database { port, name } = &database;
    database.sql(&format!("CREATE ROLE {name} LOGIN PASSWORD 'hush/@%ä +:?#&'"));
    let password = "hush%2F%40%25%C3%A4%20+:?#%26";
    let (login, closed) = (format!("{name}:{password}"), free_address());
    let url = format!("postgres://{login}@127.0.0.1:{port}/{name}");
    let at_server = format!("at 127.0.0.1:{port}: ");
    for (url, expected) in [
        (format!("postgresql://{login}@localhost:{port}"), Ok(())),
        (format!("{url}?sslmode=disable&application_name=a%20b&connect_timeout=30&keepalives=1"), Ok(())),
        (format!("{url}?sslmode=require&channel_binding=require&options=-c%20work_mem%3D1MB"), Ok(())),
        (format!("postgres://{login}@[::ffff:127.0.0.1]:{port}/{name}?target_session_attrs=read-write"), Ok(())),
        (
            format!("postgres:///{name}?host=db.test&hostaddr=127.0.0.1&port={port}&user={name}&password={password}"),
            Ok(()),
        ),
        (format!("postgres://{login}@{closed},127.0.0.1:{port}/{name}"), Ok(())),
        (format!("postgres://{login}@{closed}/{name}"), Err(format!("at {closed}: error connecting to server"))),
        (format!("postgres://{name}:hush@127.0.0.1:{port}"), Err(format!("{at_server}password authentication failed"))),
        (format!("postgres://{name}@127.0.0.1:{port}"), Err("set pg_password".to_owned())),
        (format!("{url}_gone"), Err(format!("{at_server}database \"{name}_gone\" does not exist"))),
        (format!("{url}?sslmode=disable&channel_binding=require"), Err("channel_binding".to_owned())),
        (format!("{url}?options=-c%20no_such%3D1"), Err("no_such".to_owned())),
        (format!("{url}?sslmod=require"), Err("DATABASE_URL: the parameter 'sslmod' is not supported".to_owned())),
        (format!("postgres://{name}:hush%@127.0.0.1:{port}"), Err("write '%' as %25".to_owned())),
    ] {
        check_like_psql(&url, expected.as_ref().map_err(String::as_str).copied());
    }
}

#[test]
fn a_node_runs_with_a_url_and_shows_no_password() {
    let database = Server::shared().create_empty_database();
    let Database { port, name } = &database;
    database.sql(&format!("CREATE ROLE {name} LOGIN PASSWORD '{SECRET}'; ALTER DATABASE {name} OWNER TO {name}"));
    let url = format!("postgres://{name}:{SECRET}@127.0.0.1:{port}/{name}");
    let mut node = Node::new([("database", "postgres"), ("database_url", &url), ("log_level", "debug")]);
    check(&node, "migrations bootstrap", 0, "Database is up-to-date", "");
    node.start_ready();
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    check(&node, "config db_export -", 0, "username: ann", &format!("Exported 1 entities from the database '{name}'"));

    let encrypted =
        format!("SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{name}'");
    assert_eq!(database.sql(&encrypted), "t");
    let root = node.read("/");
    assert_eq!((&root["configuration"]["pg_port"], &root["configuration"]["pg_user"]), (&json!(port), &json!(name)));
    let checked = node.command("check").output().unwrap();
    assert!(checked.status.success(), "{checked:?}");
    for text in [root.to_string(), format!("{checked:?}"), node.log()] {
        assert!(!text.contains(SECRET), "{text}");
    }
}

#[test]
fn the_url_of_another_program_is_ignored() {
    let database = Server::shared().create_database();
    let node = Node::new(settings_of(&database));
    let url = format!("postgres://other:{SECRET}@{}/other", free_address());
    let output = node.command("migrations list").env("DATABASE_URL", url).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn concurrent_bootstraps_succeed_with_any_default_isolation() {
    let database = Server::shared().create_empty_database();
    database.sql(&format!("ALTER DATABASE {} SET default_transaction_isolation = serializable", database.name));
    let node = node_with(&database.url());
    let start = |_| node.command("migrations bootstrap").stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    for child in [(); 4].map(start) {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn only_encodings_for_all_characters_are_bootstrapped() {
    let admin = Server::shared().create_empty_database();
    let node_in = |encoding: &str| {
        let name = format!("{}_{encoding}", admin.name);
        admin.sql(&format!("CREATE DATABASE {name} ENCODING '{encoding}' TEMPLATE template0"));
        node_with(&Database { port: admin.port, name }.url())
    };
    check(&node_in("latin1"), "migrations bootstrap", 1, "", "the database has the encoding LATIN1");
    let node = node_in("sql_ascii");
    check(&node, "migrations bootstrap", 0, "Database is up-to-date", "");
    let file = node.prefix().join("names.yml");
    std::fs::write(&file, "_format_version: '3.0'\nconsumers:\n- username: 東京\n").unwrap();
    check(&node, &format!("config db_import {}", file.display()), 0, "import successful", "");
    check(&node, "config db_export -", 0, "東京", "");
}

#[tokio::test]
async fn errors_of_an_open_connection_name_the_server() {
    let database = Server::shared().create_database();
    database.sql(&format!("ALTER DATABASE {} SET default_transaction_read_only = on", database.name));
    let store = PostgresStore::new(database.options()).unwrap();
    let error = store.begin(Revision::new(1, 0)).await.err().unwrap().to_string();
    assert!(error.ends_with(&format!("(25006) (server 127.0.0.1:{})", database.port)), "{error}");
}

#[test]
fn a_session_that_the_server_ended_for_idleness_is_replaced() {
    let database = Server::shared().create_database();
    if database.try_sql("SHOW idle_session_timeout").is_err() {
        tools::missing("PostgreSQL 14 or later");
    }
    database.sql(&format!("ALTER DATABASE {} SET idle_session_timeout = 1000", database.name));
    let admin = Database { port: database.port, name: "postgres".to_owned() };
    let sessions = format!("SELECT count(*) FROM pg_stat_activity WHERE datname = '{}'", database.name);
    // This runtime stands still between its calls, so the store learns of the end only with its next query.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let store = PostgresStore::new(database.options()).unwrap();
    runtime.block_on(store.load()).unwrap();
    node_with(&database.url()).wait_for("the session stays", START_LIMIT, |_| admin.sql(&sessions) == "0");
    runtime.block_on(store.load()).unwrap();
}
