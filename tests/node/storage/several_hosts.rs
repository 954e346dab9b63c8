//! Finding the primary among several hosts, or among the addresses of one name, with a real standby.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::json;

use crate::commands::command::check;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::tcp_relay::TcpRelay;
use crate::storage::connections::check_like_psql;

fn is_written(node: &Node, username: &str) -> bool {
    node.admin("PUT", &format!("/consumers/{username}"), &json!({})).is_ok_and(|response| response.status == 200)
}

#[test]
fn nodes_find_the_primary_before_and_after_a_failover() {
    let primary = Server::start();
    let database = primary.create_database();
    let standby = primary.start_standby(database.port);
    let copy = standby.database(&database.name);
    // One name, whose first address is the standby's.
    let (port, hosts) = (free_address().port(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&hosts, "127.0.0.2 db.test\n127.0.0.3 db.test\n").unwrap();
    let _forwarders = [(2, copy.port), (3, database.port)]
        .map(|(last, to)| TcpRelay::at(SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), port)), to));
    let node_with = |host: String| {
        let own = [("pg_host".to_owned(), host), ("dns_hostsfile".to_owned(), hosts.path().display().to_string())];
        Node::started(settings_of(&database).into_iter().chain(own))
    };
    let mut nodes =
        [format!("127.0.0.1:{}, 127.0.0.1:{}", copy.port, database.port), format!("db.test:{port}")].map(node_with);

    for (node, username) in nodes.iter().zip(["ann", "bob"]) {
        node.admin_ok("POST", "/consumers", &json!({"username": username}));
    }
    check_like_psql(&copy.url(), Ok(()));
    check_like_psql(&format!("{}?target_session_attrs=read-write", copy.url()), Err("the server is read-only"));
    nodes[0].wait_for("the standby lags", START_LIMIT, |_| {
        copy.sql("SELECT count(*) FROM entities WHERE kind = 'consumers'") == "2"
    });

    primary.stop();
    let reasons = format!(
        "at 127.0.0.1:{}: the server is read-only, and the primary is needed; at 127.0.0.1:{}: ",
        copy.port, database.port
    );
    check(&nodes[0], "migrations status", 1, "", &reasons);
    check(&nodes[1], "migrations status", 0, "\"bootstrapped\": true", "");

    standby.promote();
    for (node, username) in nodes.iter_mut().zip(["cat", "dan"]) {
        node.wait_for("no write succeeds", START_LIMIT, |node| is_written(node, username));
    }
    assert_eq!(copy.sql("SELECT count(*) FROM entities WHERE kind = 'consumers'"), "4");
}
