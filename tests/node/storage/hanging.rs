//! A PostgreSQL that hangs delays no reload, stop or start of a node that has a current peer.

use std::fs;

use crate::commands::command::check;
use crate::commands::hand_over::shop::{configuration, status_at};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::tcp_relay::TcpRelay;
use crate::rate_limits::strict_automatic::until_settled;

const STRICT_LIMIT: usize = 30;

/// Returns settings with time limits that are longer than the test, so that a step that waits for the database fails it.
fn patient_settings(database: &Database, link: &TcpRelay) -> Vec<(String, String)> {
    let port = link.port.to_string();
    let own =
        [("pg_port", &*port), ("pg_timeout", "600000"), ("drain_timeout", "600"), ("cluster_join_timeout", "600")];
    let mut settings = settings_of(database);
    settings.retain(|(name, _)| name != "pg_port");
    settings.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
    settings
}

/// Sends one metered request and one under the strict limit.
fn buy(node: &Node) {
    assert_eq!(["counted", "strict"].map(|route| status_at(node.proxy, route)), [200; 2], "{}", node.log());
}

/// Waits until the quota of `/counted` and the report have this number of requests.
fn assert_counted(node: &mut Node, requests: u64) {
    node.wait_for("counts or usage are lost", START_LIMIT, |node| {
        let usage = node.read("/usage?consumer=ann");
        let mut rows = usage["data"].as_array().unwrap().iter();
        rows.any(|row| row["plugin"]["name"] == "quota" && row["counted"] == requests)
            && node.read("/usage/report?from=0")["data"][0]["requests"] == requests
    });
}

#[test]
fn nodes_reload_stop_and_start_while_the_database_hangs_and_lose_nothing() {
    let database = Server::shared().create_database();
    let link = TcpRelay::to(database.options().port);
    let fleet = Fleet::new(3, |_| patient_settings(&database, &link));
    fleet.nodes[0].import(&configuration(&fleet.nodes[0], STRICT_LIMIT));
    let mut fleet = fleet.started();
    until_settled(&fleet, &[0, 1, 2]);
    fleet.nodes.iter().for_each(buy);

    link.freeze();
    fleet.nodes[0].change_setting("real_ip_recursive", "on");
    check(&fleet.nodes[0], "reload", 0, "serves now", "");
    buy(&fleet.nodes[0]);

    buy(&fleet.nodes[1]);
    assert_eq!(fleet.nodes[1].stop(START_LIMIT), Some(0));
    fleet.nodes[1].start_ready();

    // This node returns with an empty disk, so only its peers have its counts, its usage and its permits.
    buy(&fleet.nodes[2]);
    assert_eq!(fleet.nodes[2].stop(START_LIMIT), Some(0));
    fs::remove_dir_all(fleet.nodes[2].prefix()).unwrap();
    fs::create_dir(fleet.nodes[2].prefix()).unwrap();
    fleet.nodes[2].start_ready();
    assert_eq!(status_at(fleet.nodes[2].proxy, "counted"), 200);

    link.thaw();
    until_settled(&fleet, &[0, 1, 2]);
    assert_counted(&mut fleet.nodes[2], 7);
    let admitted = (0..2 * STRICT_LIMIT).filter(|turn| status_at(fleet.nodes[turn % 3].proxy, "strict") == 200);
    assert_eq!(admitted.count(), STRICT_LIMIT - 6);
}

#[test]
fn a_reload_refuses_a_wrong_address_while_the_database_hangs() {
    let database = Server::shared().create_database();
    let link = TcpRelay::to(database.options().port);
    let node = Node::new(patient_settings(&database, &link));
    node.import(&configuration(&node, 1));
    let mut node = node.into_ready();

    link.freeze();
    node.change_setting("pg_port", &free_address().port().to_string());
    check(&node, "reload", 1, "", "refused");
    node.change_setting("pg_port", &link.port.to_string());
    node.change_setting("real_ip_recursive", "on");
    check(&node, "reload", 0, "serves now", "");
    assert_eq!(status_at(node.proxy, "free"), 200);
}
