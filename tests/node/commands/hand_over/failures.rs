//! A successor that fails leaves the old process serving.

use std::io::{BufRead, BufReader, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::{fs, thread};

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{
    LONG_DRAIN, assert_counted, configuration, serving, status_at, upload, websocket,
};
use crate::harness::fleet::SECRET;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_addresses, settings_of};
use crate::harness::tcp_relay::TcpRelay;

/// Has the node start a shell script as its successor, as the `restart` of another program does. Returns the failures.
fn restart_with_script(node: &Node, script: &str) -> String {
    let program = node.prefix().join("successor.sh");
    fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o700)).unwrap();

    let name = format!("tidegate-{}", record(node, "tidegate.control")["name"].as_str().unwrap());
    let mut socket = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name).unwrap()).unwrap();
    writeln!(socket, "{}", json!({"reload": {"program": program}})).unwrap();
    let report: Value = serde_json::from_str(&BufReader::new(socket).lines().next().unwrap().unwrap()).unwrap();
    report["failures"].to_string()
}

fn record(node: &Node, name: &str) -> Value {
    serde_json::from_slice(&fs::read(node.prefix().join("pids").join(name)).unwrap()).unwrap()
}

#[test]
fn a_crash_before_or_after_the_release_loses_nothing() {
    let node = Node::new([("database", "embedded"), LONG_DRAIN]);
    node.import(&configuration(&node, 2));
    let mut node = node.into_ready();
    let mut websocket = websocket(&node);
    let mut upload = upload(&node);
    assert_eq!(status_at(node.proxy, "strict"), 200);

    let failure = restart_with_script(&node, "exit 3");
    assert!(failure.contains("the old process serves on") && failure.contains("exit status: 3"), "{failure}");

    let prepared = json!({"prepared": {"sockets": record(&node, "listeners.json")["sockets"]}});
    let mut requests = 1;
    let failure = thread::scope(|scope| {
        let crash =
            scope.spawn(|| restart_with_script(&node, &format!("echo '{prepared}' >&0; read -r _; kill -9 $$")));
        while !crash.is_finished() {
            assert_eq!(status_at(node.proxy, "counted"), 200);
            requests += 1;
        }
        crash.join().unwrap()
    });
    assert!(failure.contains("SIGKILL"), "{failure}");

    assert_eq!(serving(&node), node.pid());
    assert_eq!(websocket.ask("still open"), "still open");
    assert_eq!(upload.ask(""), "HTTP/1.1 200 OK");
    assert_counted(&mut node, requests, requests + 1);
    assert_eq!([(); 2].map(|()| status_at(node.proxy, "strict")), [200, 429]);

    node.admin_ok("DELETE", "/consumers/ann/key-auth/ann?wait=all&timeout_ms=60000", &Value::Null);
    assert_eq!(status_at(node.proxy, "free"), 401);
    drop(websocket);
    assert_eq!(node.stop(START_LIMIT), Some(0));
}

#[test]
fn a_setting_that_fails_after_the_release_leaves_the_old_configuration() {
    let mut node = Node::new([("database", "off"), ("cluster_secret", SECRET)]);
    node.change_setting("cluster_listen", &free_addresses(1)[0].to_string());
    node.change_setting("declarative_config_string", &configuration(&node, 1));
    let mut node = node.into_ready();

    // Only the start of the cluster finds that the key is not that of the certificate.
    let pki = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios/pki");
    for (name, file) in [("cluster_ca_cert", "ca.pem"), ("cluster_cert", "ca.pem"), ("cluster_cert_key", "exact.key")] {
        node.change_setting(name, &format!("{pki}/{file}"));
    }
    node.change_setting("cluster_secret", "");
    node.change_setting("declarative_config_string", "_format_version: '3.0'");
    check(&node, "restart", 1, "", "the node keeps running");
    node.wait_for_log("handing the node over");

    assert_eq!(status_at(node.proxy, "free"), 200);
    assert_eq!(node.stop(START_LIMIT), Some(0));
}

#[test]
fn a_missing_migration_or_a_wrong_login_fails_but_an_outage_does_not() {
    let database = Server::shared().create_database();
    let link = TcpRelay::to(database.options().port);
    let mut node = Node::new(settings_of(&database));
    node.change_setting("pg_port", &link.port.to_string());
    node.import(&configuration(&node, 1));
    let mut node = node.into_ready();

    node.change_setting("pg_user", "stranger");
    for command in ["reload", "restart"] {
        check(&node, command, 1, "", "stranger");
    }
    node.change_setting("pg_user", &database.options().user);
    node.change_setting("real_ip_recursive", "on");
    database.sql("DELETE FROM tidegate_migrations WHERE number = (SELECT max(number) FROM tidegate_migrations)");
    for command in ["reload", "restart"] {
        check(&node, command, 1, "", "migrations up");
    }
    assert_eq!(serving(&node), node.pid());
    assert_eq!(status_at(node.proxy, "free"), 200);

    link.close();
    check(&node, "reload", 0, "serves now", "");
    assert_eq!(status_at(node.proxy, "free"), 200);
}
